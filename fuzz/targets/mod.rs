//! What reads foreign bytes, and what must be true of it whatever they are. `scripts/fuzz` looks for inputs that break it, guided
//! by coverage; the tests try some that are made at random.

mod answer;
mod body;
mod config;
mod digest;

/// Panics where something is not as it must be.
pub type Target = fn(&[u8]);

/// Each by its name, which is also that of its folder in `fuzz/corpus`.
pub const TARGETS: [(&str, Target); 4] = [
    ("answer", answer::answer),
    ("body", body::body),
    ("config", |bytes| text(bytes, config::config)),
    ("digest", |bytes| text(bytes, digest::digest)),
];

/// No text: nothing to try.
fn text(bytes: &[u8], target: fn(&str)) {
    if let Ok(text) = std::str::from_utf8(bytes) {
        target(text);
    }
}
