//! Messages that appliers emit take effect once at each target.

mod emit;
mod relay;
