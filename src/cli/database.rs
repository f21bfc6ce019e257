use std::path::Path;

use diesel::result::QueryResult;

use super::context::load_config;
use super::failure::{Failure, Result};
use crate::config::Config;
use crate::ops::Operations;
use crate::service::Service;
use crate::store::{
    DbConnection, HeldMessage, Store, TablesState, TransactionError, find_held,
    newer_tables_message, tables_state,
};

/// The configured database, verified to have no pending migrations.
pub struct Database {
    pub config: Config,
    pub store: Store,
}

impl Database {
    pub fn open(file: &Path) -> Result<Self> {
        let config = load_config(file)?;
        let store = config.store();
        let reason = match store.run_alone(tables_state)? {
            Ok(TablesState::UpToDate) => return Ok(Self { config, store }),
            Ok(TablesState::Newer(version)) => newer_tables_message(version),
            Ok(TablesState::Old) => {
                "hapax's tables are missing or out of date; run `hapax migrate`".to_owned()
            }
            Err(error) => error.to_string(),
        };
        Err(Failure::runtime(format!("{}: {reason}", config.database.url)))
    }

    pub fn operations(&self, service: &Service) -> Result<Operations> {
        service.ops(&self.config, self.store.clone()).map_err(Failure::usage)
    }

    pub fn held_message(&self, id: i64) -> Result<HeldMessage> {
        self.read(|tx, consumer| find_held(tx, consumer, id))?.ok_or_else(|| {
            let consumer = &self.config.consumer;
            Failure::runtime(format!(
                "consumer {consumer:?} has no held message {id}; see `hapax held list`"
            ))
        })
    }

    pub fn write<T>(
        &self,
        mut work: impl FnMut(&mut DbConnection, &str) -> QueryResult<T>,
    ) -> Result<T> {
        self.map_error(self.store.transact_here(|tx| work(tx, &self.config.consumer)))
    }

    /// Like [`Self::write`], but read-only, so it does not wait for writers.
    pub fn read<T>(
        &self,
        work: impl FnOnce(&mut DbConnection, &str) -> QueryResult<T>,
    ) -> Result<T> {
        self.map_error(self.store.read_here(|tx| work(tx, &self.config.consumer)))
    }

    fn map_error<T>(&self, result: Result<T, TransactionError>) -> Result<T> {
        result.map_err(|error| match error {
            TransactionError::Store(error) => Failure::runtime(error),
            TransactionError::Database(error) => {
                Failure::runtime(format!("{}: {error}", self.config.database.url))
            }
        })
    }
}
