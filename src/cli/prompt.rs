use std::io::{self, BufRead, IsTerminal, Read, Write};

use serde::de::IgnoredAny;

use super::failure::{Failure, Result};
use crate::cmq::MAX_MESSAGE_BYTES;

pub fn confirm(question: &str) -> Result<bool> {
    print!("{question} Type yes: ");
    io::stdout().flush()?;
    let error = "cannot confirm: standard input is closed; pass --yes to skip the prompt";
    Ok(read_reply().map_err(Failure::usage)?.ok_or_else(|| Failure::usage(error))? == "yes")
}

/// Returns `given` if set. Otherwise prompts for a value, or uses `default` without a terminal.
pub fn ask(given: Option<String>, question: &str, default: &str) -> Result<String> {
    if given.is_some() || !io::stdin().is_terminal() {
        return Ok(given.unwrap_or_else(|| default.to_owned()));
    }
    let hint = if default.is_empty() { String::new() } else { format!(" [{default}]") };
    print!("{question}{hint}: ");
    io::stdout().flush()?;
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

fn read_reply() -> io::Result<Option<String>> {
    const MAX_REPLY_BYTES: usize = 64 << 10;
    let mut reply = String::new();
    let length = io::stdin().lock().take(MAX_REPLY_BYTES as u64 + 1).read_line(&mut reply)?;
    if length > MAX_REPLY_BYTES {
        let limit = MAX_REPLY_BYTES >> 10;
        return Err(io::Error::other(format!("the reply is longer than the limit of {limit} KiB")));
    }
    Ok((length > 0).then(|| reply.trim().to_owned()))
}
