//! Passes emitted messages from an event's transaction to the relay.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use chrono::Utc;

use super::budget::{MemoryPermit, TargetBudgets};
use super::emissions::message_key;
use super::target::Target;
use crate::store::{Emission, NewOutboxMessage};

#[derive(Default)]
pub struct OutboxBatch {
    pub rows: Vec<NewOutboxMessage>,
    /// One entry per row. A row without a permit is left in the table for any instance to lease.
    pub permits: Vec<Option<MemoryPermit>>,
}

/// Turns emitted messages into rows, and passes them to the relay after commit. Cheap to clone.
#[derive(Clone)]
pub struct OutboxWriter {
    leases: Arc<HashMap<String, Duration>>,
    /// Lease duration for unconfigured targets. With `None`, emitting to one is an error.
    default_lease: Option<Duration>,
    relay: Option<Relay>,
}

#[derive(Clone)]
struct Relay {
    budgets: TargetBudgets,
    notify: Arc<dyn Fn(OutboxBatch) + Send + Sync>,
}

impl OutboxWriter {
    /// Leaves messages in the table for a running instance to send.
    pub fn to_table(targets: &[Target]) -> Self {
        let leases = targets.iter().map(|target| (target.name.clone(), target.lease()));
        Self { leases: Arc::new(leases.collect()), default_lease: None, relay: None }
    }

    /// Accepts any target name, and leaves messages in the table for a test to inspect.
    pub fn to_test() -> Self {
        Self { default_lease: Some(Duration::ZERO), ..Self::to_table(&[]) }
    }

    /// Passes committed messages to `notify`, so that this process can send them immediately.
    pub fn to_relay(
        targets: &[Target],
        budgets: TargetBudgets,
        notify: impl Fn(OutboxBatch) + Send + Sync + 'static,
    ) -> Self {
        Self { relay: Some(Relay { budgets, notify: Arc::new(notify) }), ..Self::to_table(targets) }
    }

    /// Builds the rows to insert. Fails with the event id and an error message if an event emits to
    /// an unknown target or emits too many messages.
    pub fn prepare(
        &self,
        consumer: &str,
        emissions: Vec<Emission>,
    ) -> Result<OutboxBatch, (String, String)> {
        let created_at = Utc::now().naive_utc();
        let mut numbers: HashMap<(String, String, u16), u16> = HashMap::new();
        let mut outgoing = OutboxBatch::default();
        for emission in emissions {
            let Emission { event_id, target, emit_index: place, ordering_key, payload, .. } =
                &emission;
            let lease = self.leases.get(target).copied().or(self.default_lease);
            let Some(lease) = lease else {
                let reason = format!(
                    "the applier emits to {target:?}, but no [[target]] has that name; add it to \
                     the configuration"
                );
                return Err((emission.event_id, reason));
            };
            // Number each emit separately: an earlier emit's query may return a different number of
            // rows when the event is reapplied.
            let number = numbers.entry((event_id.clone(), target.clone(), *place)).or_default();
            let key = message_key(consumer, event_id, target, (*place, *number));
            let Some(next) = number.checked_add(1) else {
                let reason = format!("the event emits over {} messages to {target:?}", u16::MAX);
                return Err((emission.event_id, reason));
            };
            *number = next;
            // Ordered messages go through the table, because another instance may have their
            // predecessors.
            let relay = self.relay.as_ref().filter(|_| ordering_key.is_none());
            let permit =
                relay.and_then(|relay| relay.budgets.reserve_direct(target, payload.len()));
            let lease = if permit.is_some() { lease } else { Duration::ZERO };
            outgoing.permits.push(permit);
            outgoing.rows.push(NewOutboxMessage { key, emission, created_at, lease });
        }
        Ok(outgoing)
    }

    /// Must be called after the transaction that inserted the rows has committed.
    pub fn committed(&self, outgoing: OutboxBatch) {
        if let Some(relay) = self.relay.as_ref().filter(|_| !outgoing.rows.is_empty()) {
            (relay.notify)(outgoing);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::Hash;

    fn writer() -> OutboxWriter {
        let leases = ["x", "y"].map(|name| (name.to_owned(), Duration::ZERO));
        OutboxWriter { leases: Arc::new(leases.into()), default_lease: None, relay: None }
    }

    fn emission(event_id: &str, target: &str) -> Emission {
        Emission {
            event_id: event_id.into(),
            target: target.into(),
            event_type: "t".into(),
            emit_index: 0,
            ordering_key: None,
            payload: "{}".into(),
            occurred_at: None,
            traceparent: None,
        }
    }

    #[test]
    fn keys_depend_only_on_the_event() {
        let keys = |emissions: &[(&str, &str)]| -> Vec<Hash> {
            let emissions = emissions.iter().map(|(event, target)| emission(event, target));
            let outgoing = writer().prepare("c", emissions.collect()).ok().unwrap();
            outgoing.rows.iter().map(|row| row.key).collect()
        };
        let batch = [("a", "x"), ("b", "x"), ("a", "x"), ("a", "y")];
        let first = keys(&batch);
        assert_eq!(first, keys(&batch));
        let distinct: std::collections::HashSet<&Hash> = first.iter().collect();
        assert_eq!(distinct.len(), 4, "two messages to one target differ");
        let alone = keys(&[("a", "x"), ("a", "x")]);
        assert_eq!([alone[0], alone[1]], [first[0], first[2]], "independent of other events");
    }

    #[test]
    fn keys_do_not_depend_on_other_emits() {
        let last_key = |emissions: Vec<Emission>| {
            writer().prepare("c", emissions).ok().unwrap().rows.pop().unwrap().key
        };
        let refund = || Emission { emit_index: 1, ..emission("a", "x") };
        let with_warning = last_key(vec![emission("a", "x"), refund()]);
        assert_eq!(with_warning, last_key(vec![refund()]));
        assert_ne!(with_warning, last_key(vec![emission("a", "x")]));
    }

    #[test]
    fn an_unknown_target_is_an_error() {
        let refused = writer().prepare("c", vec![emission("a", "x"), emission("b", "z")]);
        let (event_id, reason) = refused.err().unwrap();
        assert_eq!(event_id, "b");
        assert!(reason.contains("no [[target]] has that name"), "{reason}");
    }
}
