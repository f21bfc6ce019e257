//! Messages that this process has received but neither applied nor held.
//!
//! The set survives actor restarts and configuration reloads. New actors start from it instead of
//! waiting for redelivery, because the queue may have expired the messages.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use crate::cmq::Message;
use crate::support::sync::lock;

/// By queue name, then by message ID, which is stable across redeliveries.
type ByQueue = HashMap<String, HashMap<String, Arc<Message>>>;

/// Bounded by the scheduler's memory budget. Cheap to clone.
#[derive(Clone, Default)]
pub struct UnsettledMessages(Arc<Mutex<ByQueue>>);

impl UnsettledMessages {
    /// Adds messages. A redelivery replaces the original, whose receipt handle is now invalid.
    pub fn receive(&self, queue: &str, messages: Vec<Message>) -> Vec<Arc<Message>> {
        let mut unsettled = lock(&self.0);
        let of_queue = unsettled.entry(queue.to_owned()).or_default();
        let receive = |message: Message| {
            let message = Arc::new(message);
            of_queue.insert(message.msg_id.clone(), message.clone());
            message
        };
        messages.into_iter().map(receive).collect()
    }

    /// Removes messages that are applied, held or ignored.
    pub fn settle<'a>(&self, queue: &str, messages: impl Iterator<Item = &'a Message>) {
        if let Some(of_queue) = lock(&self.0).get_mut(queue) {
            messages.for_each(|message| _ = of_queue.remove(&message.msg_id));
        }
    }

    pub fn of_queue(&self, queue: &str) -> Vec<Arc<Message>> {
        lock(&self.0)
            .get(queue)
            .map_or_else(Vec::new, |messages| messages.values().cloned().collect())
    }

    /// Counts the messages from queues other than `queues`.
    pub fn count_excluding(&self, queues: &[&str]) -> usize {
        let unsettled = lock(&self.0);
        let others = unsettled.iter().filter(|(queue, _)| !queues.contains(&queue.as_str()));
        others.map(|(_, messages)| messages.len()).sum()
    }

    pub fn count(&self) -> usize {
        lock(&self.0).values().map(HashMap::len).sum()
    }
}
