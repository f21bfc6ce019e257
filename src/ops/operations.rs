use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::applier::Registry;
use crate::config::{Config, Queue};
use crate::event::{DecodedEvent, Envelope, Payload};
use crate::executor::{BatchExecutor, executors};
use crate::outbox::OutboxWriter;
use crate::outcome::HoldReason;
use crate::store::{
    DbConnection, HeldMessage, HeldUpdate, Store, recheck_held_copies, update_held,
};

pub(super) const APPLY_TIMEOUT: Duration = Duration::from_secs(60);

/// The entry point for operator actions, shared by the CLI and the admin UI.
pub struct Operations {
    pub consumer: String,
    pub store: Store,
    /// Keyed by event type.
    pub executors: BTreeMap<String, Arc<BatchExecutor>>,
    pub queues: Vec<Queue>,
    pub targets: Vec<String>,
}

impl Operations {
    pub fn new(registry: &Registry, config: &Config, store: Store) -> Self {
        let outbox = OutboxWriter::to_table(&config.targets);
        Self {
            consumer: config.consumer.clone(),
            executors: executors(config, &store, registry, &outbox),
            queues: config.queues_for(registry),
            targets: config.target_names(),
            store,
        }
    }

    pub fn event(&self, message: &HeldMessage) -> Result<DecodedEvent, String> {
        self.envelope(message)?
            .read_held(&message.body, &message.message_id, message.element_index())
            .map_err(|error| error.0)
    }

    pub(super) fn envelope(&self, message: &HeldMessage) -> Result<&Envelope, String> {
        let queue = self.queues.iter().find(|queue| queue.name == message.queue);
        let unknown = || format!("the queue {:?} is not configured", message.queue);
        Ok(&queue.ok_or_else(unknown)?.envelope)
    }

    /// Parses a payload supplied by an operator. Rejects invalid JSON and complete events.
    pub fn payload(&self, text: &str) -> Result<Payload, String> {
        let payload = Payload::new(text.trim()).map_err(|error| error.0)?;
        let is_event = |queue: &Queue| queue.envelope.wraps_payload(payload.as_str());
        if self.queues.iter().any(is_event) {
            return Err("expected only the payload, but got a whole event".to_owned());
        }
        Ok(payload)
    }

    /// Schedules the event's other held messages for comparison with its claim. Errors are ignored,
    /// because those messages then simply stay held.
    pub(super) fn recheck_duplicates(
        &self,
        DecodedEvent { id, event_type, .. }: &DecodedEvent,
        only_pending_correction: bool,
    ) {
        if self.executors.contains_key(event_type) {
            let compare = |tx: &mut _| {
                recheck_held_copies(tx, &self.consumer, id, event_type, only_pending_correction)
            };
            _ = self.store.transact_here(compare);
        }
    }

    /// Updates the hold reason and detail. `is_due` also resets the attempt count and schedules an
    /// immediate retry.
    pub(super) fn update_hold(
        &self,
        message: &HeldMessage,
        event: &DecodedEvent,
        reason: HoldReason,
        detail: &str,
        is_due: bool,
    ) -> Result<(), String> {
        let event = Some((event.id.as_str(), event.event_type.as_str()));
        let next_try = if reason.is_for_a_person() { None } else { message.next_try };
        let update =
            HeldUpdate { event, detail, next_try, ..HeldUpdate::dead_letter(message, reason) };
        let write = |tx: &mut DbConnection| {
            let mut update = update.clone();
            if is_due {
                let next_try = Some(tx.backend().now()?);
                update = HeldUpdate { tries: 0, next_try, failing_since: None, ..update };
            }
            update_held(tx, &self.consumer, &[update])
        };
        self.store.transact_here(write).map_err(|error| error.to_string())
    }
}

pub(super) fn hold_reason(message: &HeldMessage) -> HoldReason {
    HoldReason::named(&message.reason).unwrap_or(HoldReason::UnknownType)
}
