//! Rows, values and errors that the backends and the queries share.

mod claim;
mod column;
mod context;
mod error;
mod held;
mod outbox;
mod value;

pub use claim::{
    Claim, ClaimResults, DatedClaim, EventKey, HASH_BYTES, Hash, KnownClaim, NewClaim, NewPayload,
    StoredClaim, event_type_number,
};
pub use column::{ColumnType, ParameterTarget, Repertoire, TimeType};
pub use context::TxContext;
pub use error::{Abort, Aborted, DatabaseError, ErrorClass, NotCommitted, classify_common};
pub use held::NewHeldMessage;
pub use outbox::{Emission, NewOutboxMessage};
pub use value::{TIME_FORMAT, Value, is_double};
