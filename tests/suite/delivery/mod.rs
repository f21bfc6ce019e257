//! Every event is applied exactly once, or its message is held.

mod durability;
mod event_times;
mod expiry;
mod fixture;
mod held;
mod held_text;
mod in_doubt;
mod operators;
mod ordering;
mod ordering_admin;
mod ordering_examples;
mod ordering_fixture;
mod pipeline;
mod retention;
