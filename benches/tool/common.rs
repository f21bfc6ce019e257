//! Helpers shared by the subcommands.

use hapax::cmq::{Credentials, Endpoint};
use hapax::internals::cmq::Client;

diesel::table! {
    account (id) {
        id -> BigInt,
        balance -> BigInt,
    }
}

/// The emulator accepts any signature, so the credentials are placeholders.
pub fn client(endpoint: &str) -> Client {
    let credentials = Credentials::new("bench".into(), "bench".to_owned().into(), None);
    Client::new(Endpoint::parse(endpoint).unwrap(), credentials.into()).unwrap()
}

/// `fraction` ranges from 0 to 1. Returns 0 for an empty list.
pub fn quantile(sorted: &[u64], fraction: f64) -> u64 {
    let last = sorted.len().saturating_sub(1);
    sorted.get((last as f64 * fraction).round() as usize).copied().unwrap_or_default()
}
