//! Runs the tests contained in `examples/`.

#![allow(dead_code, reason = "the examples' `main` functions are not called")]

#[path = "../../../examples/inventory.rs"]
mod inventory;
#[path = "../../../examples/orders.rs"]
mod orders;
#[path = "../../../examples/within_axum.rs"]
pub mod within_axum;
