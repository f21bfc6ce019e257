//! Replaces the standard print macros in all commands with ones that escape control characters.
//!
//! Newlines and tabs pass, so use `printable` for a value that must stay on one line. `eprint!` is
//! left alone for the progress bar, which moves the cursor on purpose.

pub fn escaped(arguments: std::fmt::Arguments<'_>) -> String {
    crate::support::escape::lines(&arguments.to_string())
}

macro_rules! print {
    ($($arg:tt)+) => { std::print!("{}", $crate::cli::output::escaped(format_args!($($arg)+))) };
}

macro_rules! println {
    () => { std::println!() };
    ($($arg:tt)+) => { std::println!("{}", $crate::cli::output::escaped(format_args!($($arg)+))) };
}

macro_rules! eprintln {
    () => { std::eprintln!() };
    ($($arg:tt)+) => { std::eprintln!("{}", $crate::cli::output::escaped(format_args!($($arg)+))) };
}
