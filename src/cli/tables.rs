//! What the subcommands that look at hapax's tables share.

use std::path::Path;

use clap::Args;
use diesel::result::QueryResult;
use serde_json::Value;

use super::{Failure, load};
use crate::config::Config;
use crate::store::{
    DbConnection, Store, TablesState, TransactionError, newer_tables, tables_state,
};
pub use crate::support::escape::{line as printable, lines as printable_lines};

/// The configured database.
pub struct Tables {
    pub config: Config,
    pub store: Store,
}

impl Tables {
    pub fn open(file: &Path) -> Result<Self, Failure> {
        let config = load(file)?;
        let store = config.store();
        let reason = match store.run_alone(tables_state).map_err(Failure::running)? {
            Ok(TablesState::UpToDate) => return Ok(Self { config, store }),
            Ok(TablesState::Newer(version)) => newer_tables(version),
            Ok(TablesState::Old) => {
                "hapax's tables are not there or not up to date; run `hapax migrate`".to_owned()
            }
            Err(error) => error.to_string(),
        };
        Err(Failure::running(format!("{}: {reason}", config.database.url)))
    }

    /// Runs `work` in a transaction, with the consumer's name.
    pub fn change<T>(
        &self,
        mut work: impl FnMut(&mut DbConnection, &str) -> QueryResult<T>,
    ) -> Result<T, Failure> {
        self.told(self.store.transact_here(|tx| work(tx, &self.config.consumer)))
    }

    /// The same for work that only reads. It does not wait for services that write.
    pub fn read<T>(
        &self,
        work: impl FnOnce(&mut DbConnection, &str) -> QueryResult<T>,
    ) -> Result<T, Failure> {
        self.told(self.store.read_here(|tx| work(tx, &self.config.consumer)))
    }

    fn told<T>(&self, worked: Result<T, TransactionError>) -> Result<T, Failure> {
        worked.map_err(|error| match error {
            TransactionError::Store(error) => Failure::running(error),
            TransactionError::Database(error) => {
                Failure::running(format!("{}: {error}", self.config.database.url))
            }
        })
    }
}

/// How much is listed, and how.
#[derive(Args)]
pub struct ListingArguments {
    /// Most messages
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    limit: u32,
    /// One JSON object a line
    #[arg(long)]
    json: bool,
}

impl ListingArguments {
    /// Prints what `read` finds, up to the number that it is given. Returns false where a person got no line, for the caller
    /// to say why.
    pub fn print<T, const N: usize>(
        &self,
        read: impl FnOnce(i64) -> Result<Vec<T>, Failure>,
        json: impl Fn(&T) -> Value,
        heads: [&str; N],
        row: impl Fn(&T) -> [String; N],
    ) -> Result<bool, Failure> {
        let limit = self.limit as usize;
        let mut found = read(i64::from(self.limit) + 1)?;
        let has_more = found.len() > limit;
        found.truncate(limit);
        match self.json {
            true => found.iter().for_each(|one| println!("{}", json(one))),
            false if found.is_empty() => return Ok(false),
            false => print_table(heads, found.iter().map(row)),
        }
        if has_more {
            // No line of what a script reads.
            eprintln!("there are more; raise --limit");
        }
        Ok(true)
    }
}

/// One message.
#[derive(Args)]
pub struct ShowArguments {
    /// As listed
    pub id: i64,
    /// One JSON object
    #[arg(long)]
    pub json: bool,
}

/// Rows below their heads.
pub fn print_table<const N: usize>(heads: [&str; N], rows: impl Iterator<Item = [String; N]>) {
    let heads = heads.map(str::to_owned);
    print_columns(&std::iter::once(heads).chain(rows).map(Vec::from).collect::<Vec<_>>());
}

/// Rows in columns as wide as their widest cell, the first row being the heads.
pub fn print_columns(rows: &[Vec<String>]) {
    let columns = rows.first().map_or(0, Vec::len);
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max();
    let widths: Vec<usize> = (0..columns).map(|column| width(column).unwrap_or(0)).collect();
    for row in rows {
        let cells = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}"));
        println!("{}", cells.collect::<Vec<_>>().join("  ").trim_end());
    }
}
