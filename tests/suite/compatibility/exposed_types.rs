//! Struct literals and exhaustive matches on the types that the documented API exposes.
//!
//! A new field or variant breaks users' builds, and so it breaks this file. Do not add `..` or a
//! wildcard arm. The `const` items are checked by the compiler alone.

use std::net::SocketAddr;
use std::time::Duration;

use chrono::NaiveDateTime;
// The only paths by which a user of the release can name the types of these public fields.
use hapax::config::{
    Admin, Database, Held, Log, LogFormat, Payloads, Problem, Queue, Retention, Supervision, Traces,
};
use hapax::outbox::Target;
use hapax::store::HoldReason;
use hapax::test::Verdict;
use hapax::{Config, ConfigError, Observation, ServiceError};

/// Compiles only if a literal with exactly these fields does.
macro_rules! struct_literals {
    ($($name:ident { $($field:ident),* $(,)? })*) => {
        $(const _: fn($name) -> $name = |value| $name { $($field: value.$field),* };)*
    };
}

struct_literals! {
    Config {
        consumer, database, credentials, queues, appliers, targets, ignored_event_types, held,
        retention, payloads, max_memory_bytes, drain_timeout, admin, supervision, log, traces,
        places, notes, secret_files,
    }
    Database { url, pool_size }
    Queue { name, name_at_endpoint, endpoint, max_unacked, rewind, polling_wait, envelope }
    Target { name, place, timeout, max_requests, per_second, stops_at_dead }
    Held { first_pause, longest_pause, give_up_after, forget_after, max_mib }
    Retention { event_type, event_time, keep, producer_retries, max_held }
    Payloads { keep, forget_after }
    Admin { listen, token, operator_token }
    Supervision { frozen_after, silent_after, max_restarts, restart_window }
    Log { filter, format }
    Traces { endpoint, sampling, headers }
    Problem { key, reason }
}

/// Compiles only if the enum has exactly these variants, with fields of these types.
macro_rules! exhaustive_match {
    ($name:ident: $($variant:ident { $($field:tt: $type:ty),* $(,)? })*) => {
        const _: fn($name) = |value| match value {
            $($name::$variant { $($field: _),* } => {
                $(if let $name::$variant { $field: field, .. } = &value {
                    let _: $type = Clone::clone(field);
                })*
            })*
        };
    };
}

exhaustive_match! { Observation:
    Polled { queue: &str, received: usize, oldest_age: Option<Duration> }
    PollFailed { queue: &str, reason: &str }
    Committed { event_type: &str, events: usize, took: Duration }
    Applied {
        event_type: &str, event_id: &str, message_id: &str, queue: &str, waited: Duration,
        took: Duration, from_table: bool, traceparent: Option<_>,
    }
    Duplicate { event_type: &str, event_id: &str, message_id: &str }
    Failed {
        event_type: &str, event_id: &str, message_id: &str, took: Duration, reason: &str,
        traceparent: Option<_>,
    }
    Held { queue: &str, message_id: &str, reason: HoldReason, detail: &str }
    HeldAgain { queue: &str, message_id: &str, reason: HoldReason, detail: &str }
    Deleted { queue: &str, message_id: &str }
    NotDeleted { queue: &str, message_id: &str, why: &str }
    HeldCounted { causes: &[_] }
    Purged { event_type: &str, horizon: NaiveDateTime, claims: usize }
    Sent { target: &str, event_id: &str, key: &[u8; 16], waited: Duration, traceparent: Option<_> }
    NotSent { target: &str, event_id: &str, key: &[u8; 16], reason: &str, traceparent: Option<_> }
    OutboxCounted { target: &str, waiting: usize, dead: usize }
    DeleteFailed { queue: &str, reason: &str }
}

exhaustive_match! { ServiceError:
    Config { 0: ConfigError }
    Twice { 0: String }
    OtherDatabase { event_type: String, wanted: &'static str, found: String }
    NoApplier {}
    Credentials { 0: _ }
    Client { 0: _ }
    Refused { 0: String, 1: String }
    Store { 0: _ }
    Migration { 0: String }
    OwnMigration { 0: String }
    Retention { 0: String }
    Admin { 0: SocketAddr, 1: String }
    Traces { 0: String }
    GivenUp { 0: String }
}

exhaustive_match! { Verdict:
    Applied {} Duplicate {} Conflict { 0: String } Held { 0: String } Retried { 0: String }
}

exhaustive_match! { HoldReason:
    Malformed {} Conflict {} Rejected {} PastHorizon {} Unclear {} InHand {} GivenUp {} Failing {}
    UnknownType {} TypeClosed {} Paused {} Crowded {} Suspect {} Drained {}
}

exhaustive_match! { LogFormat: Auto {} Human {} Json {} }

const _: fn(Observation) = |observation| {
    if let Observation::Applied { traceparent: Some(parent), .. } = observation {
        let _: (u128, u64, bool) = (parent.trace, parent.span, parent.is_recorded);
    }
    if let Observation::HeldCounted { causes: [cause] } = observation {
        let _: [i64; 3] = [cause.id, cause.messages, cause.bytes];
        let _: (&Option<String>, [&String; 2]) = (&cause.event_type, [&cause.reason, &cause.cause]);
        let _: [NaiveDateTime; 2] = [cause.first_held_at, cause.last_held_at];
    }
};

#[test]
fn a_configuration_can_be_built_in_code() {
    let mut config = Config::new("shop", "sqlite://app.db".parse().unwrap());
    assert_eq!(config.problems()[0].key, "queue");
    config.queues.push(Queue {
        name: "orders".to_owned(),
        name_at_endpoint: None,
        endpoint: "http://127.0.0.1:1".to_owned().try_into().unwrap(),
        max_unacked: Duration::from_secs(3_600),
        rewind: Duration::ZERO,
        polling_wait: Duration::from_secs(1),
        envelope: Default::default(),
    });
    assert!(config.problems().is_empty());
}
