//! What is done with an event: functions and [`Applier`]s in Rust, and appliers that are declared in the
//! configuration as SQL.

mod convert;
mod declared;
mod emit;
mod input;
mod number;
mod parameter;
mod prepared;
mod registry;
mod rejection;
mod time;

use std::ops::Deref;

use chrono::{DateTime, SubsecRound, Utc};
use serde::de::DeserializeOwned;

use crate::event::{self, MAX_EVENT_TYPE_BYTES, Malformed, Payload, TraceParent, check_key};
use crate::outbox::Emissions;
use crate::store::{Connection, DbConnection, Emission, NotCommitted};

pub use declared::{
    DeclaredApplier, DeclaredApplierError, DeclaredApplierSpec, Rows, RowsOf, StatementSpec,
    StatementsSpec, Trial,
};
pub use emit::EmitSpec;
pub use parameter::{Kind, OF_THE_EVENT, Parameter, ParameterSpec};
pub use registry::{AnyApplier, Registry};

const DEADLOCK: diesel::result::DatabaseErrorKind =
    diesel::result::DatabaseErrorKind::SerializationFailure;

/// As many as the tables have room for.
const MAX_ORDERING_KEY_BYTES: usize = 255;

/// The transaction in which an event is applied: a diesel connection to whatever database is configured. What not all
/// databases have, such as upserts and `RETURNING`, does not compile on it: for that an applier takes `&mut PgConnection`,
/// `&mut SqliteConnection` or `&mut MysqlConnection` instead.
pub type Tx = DbConnection;

/// Applies the events of one type, where a function does not suffice: with many events at once, or with something
/// to be said of them.
///
/// An applier runs in the transaction that also holds the event's claim: what it does through `tx`
/// happens once, or not at all. What it does elsewhere (files, other services) is not covered and may
/// happen more than once; write an outbox row instead. It runs on a thread that may block.
///
/// `impl Applier<PgConnection>` gets diesel's own connection to one database.
pub trait Applier<C: Connection = Tx>: Send + Sync + 'static {
    /// The payload. An event whose payload does not fit this type is held.
    type Payload: DeserializeOwned;

    /// Applies one event. Return every database error: a transaction that went on after one may have
    /// ended on the server, and is then not committed.
    ///
    /// # Errors
    /// An error rolls the event back. See [`Error`] for what follows.
    fn apply(&self, tx: &mut C, event: &Event<'_, Self::Payload>) -> Result<(), Error>;

    /// Applies the events of one transaction, all of them fresh and with distinct ids; by default one
    /// after the other. An applier that changes many rows by one statement is several times faster.
    ///
    /// An error rolls all of them back; then smaller batches find the event that is to blame, at last alone by
    /// [`Self::apply`].
    ///
    /// # Errors
    /// As [`Self::apply`].
    fn apply_batch(&self, tx: &mut C, events: &[Event<'_, Self::Payload>]) -> Result<(), Error> {
        let numbered = events.iter().enumerate();
        numbered.into_iter().try_for_each(|(number, event)| {
            let applied = self.apply(tx, event);
            let applied = match applied {
                // A full disk can end it, too.
                Err(Error { cause: Cause::Database(_), .. }) => applied,
                // What came behind it would be committed by itself, and once more when it is tried again.
                _ if tx.has_ended() => Err(NotCommitted::EndedWithin.into_error().into()),
                _ => applied,
            };
            applied.map_err(|error| Error { event: Some(number), ..error })
        })
    }

    /// What the event changes, such as the number of an account. Every process applies a transaction's events in
    /// this order, so that none waits for another in a circle. Where this says nothing, they go by their payloads' texts,
    /// which serves as well where the payload begins with it.
    fn row(&self, _payload: &Self::Payload) -> String {
        String::new()
    }
}

/// An event, as an applier gets it. The members of its payload can be read from it directly, but for such as are named like one
/// of the event's own.
#[derive(Debug, Clone, Copy)]
pub struct Event<'a, P> {
    /// The idempotency key.
    pub event_id: &'a str,
    /// The event's type.
    pub event_type: &'a str,
    /// When it happened, by the producer's word.
    pub occurred_at: Option<DateTime<Utc>>,
    /// The queue it came from.
    pub queue: &'a str,
    /// The message that brought it.
    pub message_id: &'a str,
    /// What it says.
    pub payload: P,
    /// The producer's trace.
    traceparent: Option<TraceParent>,
    /// The zone of payload times that have none.
    time_zone: event::Zone,
    /// What it sends.
    emissions: &'a Emissions,
}

/// An event whose payload was not read yet.
pub type RawEvent<'a> = Event<'a, &'a Payload>;

impl<P> Deref for Event<'_, P> {
    type Target = P;

    fn deref(&self) -> &P {
        &self.payload
    }
}

impl<'a, P> Event<'a, P> {
    /// The same with another payload.
    pub(crate) fn with<Q>(self, payload: Q) -> Event<'a, Q> {
        let Self {
            event_id,
            event_type,
            occurred_at,
            queue,
            message_id,
            traceparent,
            time_zone,
            emissions,
            ..
        } = self;
        Event {
            event_id,
            event_type,
            occurred_at,
            queue,
            message_id,
            payload,
            traceparent,
            time_zone,
            emissions,
        }
    }

    /// Sends a message to a `[[target]]` of the configuration, once the event is committed. It is written in the same
    /// transaction, and sent until the target has it: at least once, each time with the same key, by which the target can
    /// tell copies. A queue or topic gets an event of this type; an HTTP target gets the payload. A nested transaction that is rolled
    /// back does not take it back: emit after it.
    ///
    /// # Errors
    /// The payload cannot be written as JSON, or the event type is empty or longer than 255 bytes.
    pub fn emit(
        &self,
        target: &str,
        event_type: &str,
        payload: &impl serde::Serialize,
    ) -> Result<(), Error> {
        self.send((target, 0), event_type, None, serde_json::to_string(payload)?)
    }

    /// As [`Self::emit`]; messages with the same ordering key are sent one after the other, in the order of their
    /// transactions. An empty one is none.
    ///
    /// # Errors
    /// As [`Self::emit`]; or the key is longer than 255 bytes.
    pub fn emit_in_order(
        &self,
        ordering_key: impl ToString,
        target: &str,
        event_type: &str,
        payload: &impl serde::Serialize,
    ) -> Result<(), Error> {
        let ordering_key = Some(ordering_key.to_string());
        self.send((target, 0), event_type, ordering_key, serde_json::to_string(payload)?)
    }

    fn send(
        &self,
        (target, place): (&str, u16),
        event_type: &str,
        ordering_key: Option<String>,
        payload: String,
    ) -> Result<(), Error> {
        let ordering_key = ordering_key.filter(|key| !key.is_empty());
        let refuse = |error: Malformed| Error::reject(format!("a message to {target:?}: {error}"));
        check_key("event type", event_type, MAX_EVENT_TYPE_BYTES).map_err(refuse)?;
        if let Some(key) = &ordering_key {
            check_key("ordering key", key, MAX_ORDERING_KEY_BYTES).map_err(refuse)?;
        }
        let (event_id, target, event_type) =
            (self.event_id.to_owned(), target.to_owned(), event_type.to_owned());
        // As exact as the databases keep it: it is part of what is sent.
        let occurred_at = self.occurred_at.map(|time| time.naive_utc().trunc_subsecs(6));
        self.emissions.add(Emission {
            event_id,
            target,
            event_type,
            place,
            ordering_key,
            payload,
            occurred_at,
            traceparent: self.traceparent.map(|parent| parent.to_string()),
        });
        Ok(())
    }
}

impl<'a> RawEvent<'a> {
    /// What an applier may know of an event.
    pub(crate) fn new(
        event: &'a event::Event,
        queue: &'a str,
        message_id: &'a str,
        emissions: &'a Emissions,
    ) -> Self {
        Self {
            event_id: &event.id,
            event_type: &event.event_type,
            occurred_at: event.occurred_at,
            queue,
            message_id,
            payload: &event.payload,
            traceparent: event.traceparent,
            time_zone: event.time_zone,
            emissions,
        }
    }
}

/// Why an event is not applied; it is rolled back.
///
/// `?` makes one of every other error. A database error says by itself what follows; after any other the event is
/// tried again, as after [`Error::retry`].
#[derive(Debug)]
pub struct Error {
    pub(crate) cause: Cause,
    /// The event's place in its batch, where that is known.
    pub(crate) event: Option<usize>,
}

/// What an error is about.
#[derive(Debug)]
pub(crate) enum Cause {
    /// The event.
    Rejected(String),
    /// Something that may pass.
    Retry(String),
    /// The database.
    Database(diesel::result::Error),
}

impl Error {
    /// The business refuses the event, and no waiting mends that: it is held for a person.
    pub fn reject(reason: impl Into<String>) -> Self {
        Self { cause: Cause::Rejected(reason.into()), event: None }
    }

    /// Something is in the way for now, such as an event that has yet to come: it is tried once more, and then from
    /// `held_message`, with growing pauses.
    pub fn retry(reason: impl Into<String>) -> Self {
        Self { cause: Cause::Retry(reason.into()), event: None }
    }
}

impl std::fmt::Display for Error {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.cause {
            Cause::Rejected(reason) | Cause::Retry(reason) => f.write_str(reason),
            Cause::Database(error) => error.fmt(f),
        }
    }
}

/// This is why [`Error`] is no `std::error::Error` itself.
impl<E: std::error::Error + 'static> From<E> for Error {
    fn from(error: E) -> Self {
        let error: Box<dyn std::error::Error> = Box::new(error);
        match error.downcast::<diesel::result::Error>() {
            Ok(error) => Self { cause: Cause::Database(*error), event: None },
            Err(error) => {
                let causes = || std::iter::successors(error.source(), |error| error.source());
                let reasons =
                    causes().fold(error.to_string(), |all, cause| format!("{all}: {cause}"));
                // It has ended the transaction, which is not the applier's doing.
                let is_deadlock = |cause: &(dyn std::error::Error + 'static)| {
                    matches!(
                        cause.downcast_ref(),
                        Some(diesel::result::Error::DatabaseError(DEADLOCK, _))
                    )
                };
                match causes().any(is_deadlock) {
                    true => {
                        let error =
                            diesel::result::Error::DatabaseError(DEADLOCK, Box::new(reasons));
                        Self { cause: Cause::Database(error), event: None }
                    }
                    false => Self::retry(reasons),
                }
            }
        }
    }
}

/// Rejects the event with a reason, as of `format!`, unless a condition holds.
#[macro_export]
macro_rules! ensure {
    ($condition:expr, $($reason:tt)+) => {
        if !$condition {
            return Err($crate::Error::reject(format!($($reason)+)));
        }
    };
}
