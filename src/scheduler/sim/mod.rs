//! Deterministic simulation of schedulers, queues, a database and faults, in virtual time.
//!
//! `SEED` selects the run. Invariants are asserted at the steps that could violate them, for
//! example when a queue deletes or expires a message.

mod database;
mod model;
mod queue;
mod routing;
mod scenarios;
mod world;
