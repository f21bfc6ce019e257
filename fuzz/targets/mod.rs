//! Invariants of the parsers that read untrusted input. `scripts/fuzz` runs these targets with
//! coverage guidance, and the test suite runs them on random mutations.

mod answer;
mod body;
mod config;
mod digest;

/// Panics if the input violates an invariant.
pub type Target = fn(&[u8]);

/// Each target's name is also its directory in `fuzz/corpus`.
pub const TARGETS: [(&str, Target); 4] = [
    ("answer", answer::answer),
    ("body", body::body),
    ("config", |bytes| text(bytes, config::config)),
    ("digest", |bytes| text(bytes, digest::digest)),
];

/// Skips input that is not UTF-8.
fn text(bytes: &[u8], target: fn(&str)) {
    if let Ok(text) = std::str::from_utf8(bytes) {
        target(text);
    }
}
