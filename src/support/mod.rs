//! Small utilities that depend on no other module of hapax.

pub mod backoff;
pub mod bounded;
pub mod breaker;
pub mod escape;
pub mod failpoint;
pub mod file;
pub mod http;
pub mod signals;
pub mod sync;
pub mod urlencoded;

pub fn panic_text(panic: &(dyn std::any::Any + Send)) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("no reason given")
}
