//! The queues and topics of one emulator. Does no I/O; the caller supplies the time.

use std::collections::BTreeMap;

use super::queue::{Attributes, Queue, SendError, UnixMillis};

pub struct NamedQueue {
    pub queue: Queue,
    pub id: String,
    pub created_at: UnixMillis,
    pub modified_at: UnixMillis,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Subscription {
    /// Name of the subscription, unique within its topic.
    pub name: String,
    pub queue: String,
    pub filter: Filter,
}

/// Selects the messages that a subscription forwards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Filter {
    /// Messages with one of these tags. An empty list matches every message.
    Tags(Vec<String>),
    /// Messages whose routing key matches one of these patterns, such as `order.*.paid`.
    /// `*` matches one word and `#` any number of words.
    BindingKeys(Vec<String>),
}

#[derive(Debug, Clone, Copy, Default)]
pub struct Label<'a> {
    pub tags: &'a [&'a str],
    /// Dot-separated words.
    pub routing_key: &'a str,
}

impl Filter {
    pub(super) fn passes(&self, label: Label<'_>) -> bool {
        match self {
            Self::Tags(tags) if tags.is_empty() => true,
            Self::Tags(tags) => tags.iter().any(|tag| label.tags.contains(&tag.as_str())),
            Self::BindingKeys(keys) => {
                let words: Vec<&str> = label.routing_key.split('.').collect();
                keys.iter().any(|key| is_bound(&key.split('.').collect::<Vec<_>>(), &words))
            }
        }
    }
}

fn is_bound(key: &[&str], words: &[&str]) -> bool {
    match (key, words) {
        ([], []) => true,
        (["#", later @ ..], _) => (0..=words.len()).any(|taken| is_bound(later, &words[taken..])),
        ([first, later @ ..], [word, others @ ..]) => {
            (*first == "*" || first == word) && is_bound(later, others)
        }
        _ => false,
    }
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BrokerError {
    #[error("queue is not existed")]
    NoSuchQueue,
    #[error("topic is not existed")]
    NoSuchTopic,
    /// A queue or subscription with this name exists with different settings.
    #[error("{0} is already existed")]
    AlreadyExists(&'static str),
    #[error("no subscription matches the message")]
    NoSubscriber,
    #[error(transparent)]
    Send(#[from] SendError),
}

#[derive(Default)]
pub struct Broker {
    queues: BTreeMap<String, NamedQueue>,
    topics: BTreeMap<String, Vec<Subscription>>,
    next_id: u64,
}

impl Broker {
    /// Creates a queue. Succeeds if the queue already exists with the same attributes.
    pub fn create_queue(
        &mut self,
        now: UnixMillis,
        name: &str,
        attributes: Attributes,
    ) -> Result<&NamedQueue, BrokerError> {
        if !self.queues.contains_key(name) {
            let id = format!("queue-{}", self.fresh_id());
            let queue = Queue::new(attributes);
            let named = NamedQueue { queue, id, created_at: now, modified_at: now };
            self.queues.insert(name.to_owned(), named);
        }
        let named = &self.queues[name];
        if named.queue.attributes() == &attributes {
            Ok(named)
        } else {
            Err(BrokerError::AlreadyExists("queue"))
        }
    }

    pub fn queue(&mut self, name: &str) -> Result<&mut NamedQueue, BrokerError> {
        self.queues.get_mut(name).ok_or(BrokerError::NoSuchQueue)
    }

    pub fn delete_queue(&mut self, name: &str) -> Result<(), BrokerError> {
        self.queues.remove(name).ok_or(BrokerError::NoSuchQueue)?;
        for subscriptions in self.topics.values_mut() {
            subscriptions.retain(|subscription| subscription.queue != name);
        }
        Ok(())
    }

    pub fn queues(&self) -> impl Iterator<Item = (&str, &NamedQueue)> {
        self.queues.iter().map(|(name, queue)| (name.as_str(), queue))
    }

    pub fn send(
        &mut self,
        now: UnixMillis,
        queue: &str,
        body: &(impl AsRef<[u8]> + ?Sized),
        delay_seconds: u32,
    ) -> Result<String, BrokerError> {
        let id = self.fresh_message_id();
        self.queue(queue)?.queue.send(now, id.clone(), body.as_ref().to_vec(), delay_seconds)?;
        Ok(id)
    }

    pub fn create_topic(&mut self, name: &str) {
        self.topics.entry(name.to_owned()).or_default();
    }

    pub fn has_topic(&self, name: &str) -> bool {
        self.topics.contains_key(name)
    }

    /// Adds a subscription. Succeeds if an identical one exists.
    pub fn subscribe(
        &mut self,
        topic: &str,
        subscription: Subscription,
    ) -> Result<(), BrokerError> {
        self.queue(&subscription.queue)?;
        let subscriptions = self.topics.get_mut(topic).ok_or(BrokerError::NoSuchTopic)?;
        match subscriptions.iter().find(|existing| existing.name == subscription.name) {
            Some(existing) if *existing == subscription => Ok(()),
            Some(_) => Err(BrokerError::AlreadyExists("subscription")),
            None => {
                subscriptions.push(subscription);
                Ok(())
            }
        }
    }

    /// Copies a message to each matching subscription. Returns the message id and the queue names.
    pub fn publish(
        &mut self,
        now: UnixMillis,
        topic: &str,
        body: &(impl AsRef<[u8]> + ?Sized),
        label: Label<'_>,
    ) -> Result<(String, Vec<String>), BrokerError> {
        let subscriptions = self.topics.get(topic).ok_or(BrokerError::NoSuchTopic)?;
        let queues: Vec<String> = subscriptions
            .iter()
            .filter(|subscription| subscription.filter.passes(label))
            .map(|subscription| subscription.queue.clone())
            .collect();
        if queues.is_empty() {
            return Err(BrokerError::NoSubscriber);
        }
        let id = self.fresh_message_id();
        for queue in &queues {
            self.queue(queue)?.queue.send(now, id.clone(), body.as_ref().to_vec(), 0)?;
        }
        Ok((id, queues))
    }

    fn fresh_message_id(&mut self) -> String {
        format!("Msg-{}", self.fresh_id())
    }

    fn fresh_id(&mut self) -> String {
        self.next_id += 1;
        format!("{:08X}", self.next_id)
    }
}
