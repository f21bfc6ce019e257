use std::io::Write;

pub const EXIT_FAILURE: u8 = 1;
/// Invalid configuration or arguments. clap uses the same code.
pub const EXIT_USAGE: u8 = 2;
/// The actors restarted more often than the supervisor allows.
pub const EXIT_RESTART_LIMIT: u8 = 3;
/// `hapax inspect` found that the event was not applied.
pub const EXIT_NOT_APPLIED: u8 = 4;
/// The status that a shell reports for a process killed by SIGPIPE.
pub const EXIT_BROKEN_PIPE: i32 = 141;

pub type Result<T = (), E = Failure> = std::result::Result<T, E>;

pub struct Failure {
    pub text: String,
    pub code: u8,
}

impl Failure {
    pub fn usage(error: impl ToString) -> Self {
        Self { text: error.to_string(), code: EXIT_USAGE }
    }

    pub fn runtime(error: impl ToString) -> Self {
        Self { text: error.to_string(), code: EXIT_FAILURE }
    }
}

/// Lets `?` turn any error into a runtime failure.
impl<E: std::fmt::Display> From<E> for Failure {
    fn from(error: E) -> Self {
        Self::runtime(error)
    }
}

pub fn exit_if_stdout_failed(panic: &str) {
    let Some((_, reason)) = panic.split_once("failed printing to stdout: ") else { return };
    if reason.contains("Broken pipe") {
        std::process::exit(EXIT_BROKEN_PIPE);
    }
    _ = writeln!(std::io::stderr(), "hapax: cannot write to standard output: {reason}");
    std::process::exit(EXIT_FAILURE.into());
}
