//! The libFuzzer entry point. The environment variable `TARGET` selects the fuzz target.
#![no_main]

mod targets;

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use targets::{TARGETS, Target};

static TARGET: LazyLock<Target> = LazyLock::new(|| {
    let name = std::env::var("TARGET").expect("set TARGET to the name of a fuzz target");
    TARGETS.iter().find(|(known, _)| *known == name).expect("unknown fuzz target in TARGET").1
});

fuzz_target!(|bytes: &[u8]| TARGET(bytes));
