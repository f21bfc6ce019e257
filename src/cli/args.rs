//! Arguments shared by `hapax held` and `hapax outbox`.

use clap::Args;
use serde_json::Value;

use super::failure::Result;
use super::output::print_table;

#[derive(Args)]
pub struct ListingArgs {
    /// Maximum number of messages to list
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    limit: u32,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
}

impl ListingArgs {
    /// Prints the rows from `read(limit)`. Returns `false` if there are none, unless printing JSON.
    pub fn print<T, const N: usize>(
        &self,
        read: impl FnOnce(i64) -> Result<Vec<T>>,
        json: impl Fn(&T) -> Value,
        headings: [&str; N],
        row: impl Fn(&T) -> [String; N],
    ) -> Result<bool> {
        let limit = self.limit as usize;
        let mut found = read(i64::from(self.limit) + 1)?;
        let has_more = found.len() > limit;
        found.truncate(limit);
        if self.json {
            found.iter().for_each(|item| println!("{}", json(item)));
        } else if found.is_empty() {
            return Ok(false);
        } else {
            print_table(headings, found.iter().map(row));
        }
        if has_more {
            // On stderr, to keep stdout parseable.
            eprintln!("more messages match; increase --limit to see them");
        }
        Ok(true)
    }
}

#[derive(Args)]
pub struct ShowArgs {
    /// A message id from the `list` subcommand
    pub id: i64,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}
