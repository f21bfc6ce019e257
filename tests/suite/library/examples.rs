//! The examples, with the tests that they bring.

#![allow(dead_code, reason = "nobody calls their `main`")]

#[path = "../../../examples/inventory.rs"]
mod inventory;
#[path = "../../../examples/orders.rs"]
mod orders;
#[path = "../../../examples/within_axum.rs"]
pub mod within_axum;
