//! Settings from environment variables.

use rand::SeedableRng;
use rand::rngs::StdRng;

/// A deterministic generator. The environment variable `SEED` overrides the seed.
pub fn random() -> StdRng {
    let seed = std::env::var("SEED").map_or(1, |seed| seed.parse().expect("SEED must be a number"));
    println!("SEED={seed}");
    StdRng::seed_from_u64(seed)
}

/// Reads an environment variable that `tests/run` sets.
pub fn required_env(name: &str) -> String {
    std::env::var(name).unwrap_or_else(|_| {
        panic!("{name} is not set: run the tests with tests/run, which starts the servers")
    })
}
