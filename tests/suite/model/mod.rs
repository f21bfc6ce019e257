//! Exhaustive model checks of the protocols. The models use no hapax code.

mod claims;
mod relay;
