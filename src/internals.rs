//! Internal items for hapax's own tests, benchmarks and fuzz targets. Not a stable API.

pub mod actors {
    pub use crate::actors::{ActorState, ActorStatus, InjectedFault, Purge, SupervisorHandle};
}

pub mod cmq {
    pub use crate::cmq::client::Client;
    pub use crate::cmq::parameters::Parameters;
    pub use crate::cmq::protocol::MAX_BATCH_MESSAGES;
    pub mod response {
        pub use crate::cmq::response::*;
    }
    pub mod signature {
        pub use crate::cmq::signature::*;
    }
}

pub mod event {
    pub use crate::event::decoded::{DecodedEvent, MAX_EVENT_ID_BYTES, MAX_EVENT_TYPE_BYTES};
    pub use crate::event::digest::Digest;
    pub use crate::event::envelope::{Content, MAX_ELEMENTS, Part};
    pub use crate::event::timestamp::{TimeError, TimeFormat, read_time};
    pub mod json {
        pub use crate::event::json::*;
    }
}

pub mod executor {
    pub use crate::executor::{BatchExecutor, Candidate, apply_batch};
    pub use crate::outcome::Verdict;
}

pub mod store {
    pub use crate::outcome::SUSPECT_DELIVERIES;
    pub use crate::store::claim::{claim, store_payloads};
    pub use crate::store::held::{
        Decision, HeldFilter, HeldMessage, HeldUpdate, Operator, decisions, delete_held, find_held,
        held_causes, hold_messages, lease_due_held, list_held, lock_held, reset_far_future_held,
        resolve_held, scan_held, schedule_cause_retries, update_held,
    };
    pub use crate::store::migrations::migrate;
    pub use crate::store::outbox::{
        Lease, LeaseRequest, LeasedMessage, Unsent, lease_outgoing, release_followers,
        settle_outgoing,
    };
    pub use crate::store::retention::{delete_claims, ensure_retention_policy};
    pub use crate::store::server::{connection_limit, server_time_zone, server_warnings};
    pub use crate::store::types::{
        Abort, Aborted, Claim, DatedClaim, ErrorClass, EventKey, KnownClaim, NewClaim,
        NewHeldMessage, NotCommitted, TxContext, event_type_number,
    };
}
