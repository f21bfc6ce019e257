//! The trait for appliers written in Rust.

use serde::de::DeserializeOwned;

use super::error::{Cause, Error};
use super::event::Event;
use crate::store::{Connection, DbConnection, NotCommitted, check_deadline};

/// The transaction in which an event is applied: a diesel connection to the configured database.
/// For database-specific features like upserts and `RETURNING`, take `&mut PgConnection`, `&mut
/// SqliteConnection` or `&mut MysqlConnection` instead.
pub type Tx = DbConnection;

/// Applies the events of one type. Implement this trait instead of registering a function to
/// process whole batches or to control the lock order.
///
/// An applier runs in the transaction that stores the event's claim, so changes made through `tx`
/// are committed at most once. Other side effects (files, remote calls) may be repeated; use
/// [`Event::emit`] for those. An applier may block its thread.
///
/// Implement `Applier<PgConnection>`, for example, to get a database-specific connection.
pub trait Applier<C: Connection = Tx>: Send + Sync + 'static {
    /// The payload type. An event whose payload cannot be deserialized into it is held.
    type Payload: DeserializeOwned;

    /// Applies one event. Propagate every database error: the server may have aborted the
    /// transaction, which then cannot be committed.
    ///
    /// # Errors
    /// An error rolls the event back. See [`Error`] for whether the event is retried.
    fn apply(&self, tx: &mut C, event: &Event<'_, Self::Payload>) -> Result<(), Error>;

    /// Applies a batch of new events with distinct ids in one transaction. The default calls
    /// [`Self::apply`] for each; one statement for the whole batch can be several times faster.
    ///
    /// # Errors
    /// An error rolls the batch back. The batch is then split until the failing event is isolated
    /// and passed to [`Self::apply`].
    fn apply_batch(&self, tx: &mut C, events: &[Event<'_, Self::Payload>]) -> Result<(), Error> {
        events.iter().enumerate().try_for_each(|(index, event)| {
            check_deadline()?;
            let applied = self.apply(tx, event);
            let applied = match applied {
                // The error itself (a full disk, for example) may have ended the transaction.
                Err(Error { cause: Cause::Database(_), .. }) => applied,
                // The applier ended the transaction. Stop, or later events would autocommit and be
                // applied twice.
                _ if tx.has_ended() => Err(NotCommitted::EndedByApplier.into_error().into()),
                _ => applied,
            };
            applied.map_err(|error| Error { event: Some(index), ..error })
        })
    }

    /// The lock-ordering key: identifies the row that the event changes, for example an account
    /// number. Batches are sorted by this key to avoid deadlocks. Ties are sorted by payload text,
    /// so the default is enough if payloads begin with the row's key.
    fn row(&self, _payload: &Self::Payload) -> String {
        String::new()
    }
}
