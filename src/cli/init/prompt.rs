//! Asks on a terminal for what the flags do not give.

use std::io::{IsTerminal, Write};

use serde::de::IgnoredAny;

use crate::cli::Failure;
use crate::cli::event_file::{Sample, read_argument};
use crate::cmq::MAX_MESSAGE_BYTES;
use crate::input::read_reply;

/// Returns the arguments that name the samples, and the samples.
pub fn samples(given: Vec<String>) -> Result<(Vec<String>, Vec<Sample>), Failure> {
    if !given.is_empty() {
        let samples = given.iter().map(|argument| read_argument(argument));
        let samples = samples
            .collect::<Result<Vec<_>, _>>()
            .map_err(|failure| Failure::usage(failure.text))?;
        return Ok((given, samples.into_iter().flatten().collect()));
    }
    loop {
        let reply = ask(None, "A sample message, or a file of them", "")?;
        if reply.is_empty() {
            return Err(Failure::usage("a sample message is required: --event EVENT"));
        }
        match read_argument(&reply) {
            Ok(samples) => return Ok((vec![reply], samples)),
            Err(Failure { text, .. }) => println!("{text}"),
        }
    }
}

pub fn ask(given: Option<String>, question: &str, default: &str) -> Result<String, Failure> {
    if given.is_some() || !std::io::stdin().is_terminal() {
        return Ok(given.unwrap_or_else(|| default.to_owned()));
    }
    let hint = if default.is_empty() { String::new() } else { format!(" [{default}]") };
    print!("{question}{hint}: ");
    std::io::stdout().flush().map_err(Failure::running)?;
    let mut reply = String::new();
    // Pasted JSON may span lines.
    while let Some(line) = read_reply().map_err(Failure::usage)? {
        reply.push_str(&line);
        if reply.len() > MAX_MESSAGE_BYTES {
            return Err(Failure::usage(format!("the reply exceeds {MAX_MESSAGE_BYTES} bytes")));
        }
        let is_open = serde_json::from_str::<IgnoredAny>(&reply).is_err_and(|error| error.is_eof());
        if !(reply.starts_with(['{', '[']) && is_open) {
            break;
        }
    }
    Ok(if reply.is_empty() { default.to_owned() } else { reply })
}
