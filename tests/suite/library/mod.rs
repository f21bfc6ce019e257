//! The Rust API: embedding, the examples and the test kit.

mod embedding;
mod examples;
mod test_kit;
