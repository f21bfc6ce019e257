//! An observer that records the activity of a service.

use std::sync::{Arc, Mutex};

use hapax::{Observation, Observer};

/// Records observations as strings, for example `applied evt-1`.
#[derive(Clone, Default)]
pub struct Recorder(Arc<Mutex<Vec<String>>>);

impl Recorder {
    pub fn observer(&self) -> Observer {
        let entries = self.0.clone();
        Arc::new(move |observation| entries.lock().unwrap().push(describe(observation)))
    }

    pub fn entries(&self) -> Vec<String> {
        self.0.lock().unwrap().clone()
    }

    pub fn count(&self, start: &str) -> usize {
        self.entries().iter().filter(|entry| entry.starts_with(start)).count()
    }
}

fn describe(observation: &Observation<'_>) -> String {
    match observation {
        Observation::Applied { event_id, .. } => format!("applied {event_id}"),
        Observation::Duplicate { event_id, .. } => format!("duplicate {event_id}"),
        Observation::Failed { event_id, reason, .. } => format!("failed {event_id}: {reason}"),
        Observation::Held { reason, detail, .. } => format!("held {}: {detail}", reason.as_str()),
        Observation::HeldAgain { reason, detail, .. } => {
            format!("held again {}: {detail}", reason.as_str())
        }
        Observation::Deleted { message_id, .. } => format!("deleted {message_id}"),
        Observation::NotDeleted { message_id, why, .. } => {
            format!("not deleted {message_id}: {why}")
        }
        Observation::Polled { received, .. } => format!("polled {received}"),
        Observation::PollFailed { reason, .. } => format!("poll failed: {reason}"),
        Observation::Committed { events, .. } => format!("committed {events}"),
        Observation::DeleteFailed { reason, .. } => format!("delete failed: {reason}"),
        Observation::Sent { target, event_id, .. } => format!("sent {event_id} to {target}"),
        Observation::NotSent { target, event_id, reason, .. } => {
            format!("not sent {event_id} to {target}: {reason}")
        }
        Observation::OutboxCounted { target, waiting, dead } => {
            format!("outbox counted: {target}, {waiting} and {dead}")
        }
        Observation::HeldCounted { causes } => format!("held counted: {}", causes.len()),
        Observation::Purged { event_type, claims, .. } => format!("purged {event_type}: {claims}"),
    }
}
