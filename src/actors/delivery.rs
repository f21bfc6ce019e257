//! One decoded event, together with the queue message or held row that it came from.

use std::borrow::Cow;
use std::collections::HashSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;

use super::routes::Routes;
use crate::cmq;
use crate::config::Queue;
use crate::event::{Content, DecodedEvent, Element, Part};
use crate::outcome::HoldReason;
use crate::scheduler::{EventType, Message, Source};
use crate::store::HeldMessage;
use crate::support::sync::lock;

/// The body of a scheduler [`Message`]. Cheap to clone.
#[derive(Clone)]
pub struct Delivery {
    /// For a held row, the queue that originally delivered the message.
    pub queue: Arc<Queue>,
    /// A message read from `held_message` has no receipt handle.
    pub message: Arc<cmq::Message>,
    /// The decoded event, or the decoding error.
    pub event: Result<Arc<DecodedEvent>, String>,
    /// Whether to delete the message without applying it: an ignored type, or an empty split array.
    pub is_ignored: bool,
    split: Option<Arc<SplitElement>>,
    pub received_at: Instant,
    /// The leased row, if the message came from `held_message`.
    pub held: Option<Arc<HeldMessage>>,
    /// A failure after this time makes the message a dead letter.
    pub retry_deadline: Option<Instant>,
    /// The latest error message.
    pub detail: String,
}

/// An element of a split message that is still in its queue.
struct SplitElement {
    element: Element,
    /// Indexes of the elements not yet applied or held. Each delivery of the message has its own
    /// set.
    unsettled: Arc<Mutex<HashSet<u32>>>,
}

impl Delivery {
    fn new(
        queue: Arc<Queue>,
        message: Arc<cmq::Message>,
        content: Content,
        received_at: Instant,
    ) -> Self {
        let is_ignored = matches!(content, Content::Ignored(_));
        let event = content.into_event().map(Arc::new).map_err(|error| error.0);
        Self {
            queue,
            message,
            detail: event.as_ref().err().cloned().unwrap_or_default(),
            event,
            is_ignored,
            split: None,
            received_at,
            held: None,
            retry_deadline: None,
        }
    }

    /// Decodes a received message into at least one delivery. Calls `on_empty` with the queue's
    /// name if the message has no elements.
    pub fn received(
        queue: &Arc<Queue>,
        message: Arc<cmq::Message>,
        received_at: Instant,
        on_empty: &dyn Fn(&str),
    ) -> impl Iterator<Item = Self> {
        let whole = |content| vec![Part { element: None, content }];
        let parts = match queue.envelope.decode(&message.msg_body, &message.msg_id) {
            Ok(parts) if parts.is_empty() => {
                on_empty(&queue.name);
                whole(Content::Ignored(String::new()))
            }
            Ok(parts) => parts,
            Err(error) => whole(Content::Malformed(error)),
        };
        let indexes = parts.iter().filter_map(|part| Some(part.element.as_ref()?.index));
        let unsettled = queue.envelope.splits().then(|| Arc::new(Mutex::new(indexes.collect())));
        parts.into_iter().map(move |Part { element, content }| {
            let split = element.zip(unsettled.clone());
            let split =
                split.map(|(element, unsettled)| Arc::new(SplitElement { element, unsettled }));
            Self { split, ..Self::new(queue.clone(), message.clone(), content, received_at) }
        })
    }

    pub fn leased(
        queue: Arc<Queue>,
        row: HeldMessage,
        received_at: Instant,
        retry_deadline: Option<Instant>,
    ) -> Self {
        let event = queue.envelope.read_held(&row.body, &row.message_id, row.element_index());
        let detail = event.as_ref().map_or_else(|error| error.0.clone(), |_| row.detail.clone());
        let content = event.map_or_else(Content::Malformed, Content::Event);
        let message = Arc::new(cmq::Message::kept(row.message_id.clone(), row.body.clone()));
        let held = Some(Arc::new(row));
        Self { detail, held, retry_deadline, ..Self::new(queue, message, content, received_at) }
    }

    pub fn element_index(&self) -> Option<u32> {
        let received = self.split.as_ref().map(|split| split.element.index);
        received.or_else(|| self.held.as_ref()?.element_index())
    }

    /// The bytes to store in `held_message`.
    pub fn stored_body(&self) -> Cow<'_, [u8]> {
        match &self.split {
            Some(split) => split.element.excerpt().into_bytes().into(),
            None => (&self.message.msg_body).into(),
        }
    }

    /// Marks this event as settled. Returns whether all events of the message are now settled, so
    /// that the message may be deleted.
    pub fn settle(&self) -> bool {
        let Some(split) = &self.split else { return true };
        let mut unsettled = lock(&split.unsettled);
        unsettled.remove(&split.element.index) && unsettled.is_empty()
    }

    /// The size charged to the memory budget. A decompressed payload can be larger than the body.
    fn bytes(&self) -> usize {
        let stored = match &self.split {
            Some(split) => split.element.excerpt_len(),
            None => self.message.msg_body.len(),
        };
        stored.max(self.event.as_ref().map_or(0, |event| event.payload.as_str().len()))
    }

    /// Adds the scheduling metadata. `visible_after` is the visibility timeout or lease duration.
    pub fn into_message(
        self,
        source: Source,
        routes: &Routes,
        deliveries: u32,
        visible_after: Duration,
    ) -> Message<Self> {
        let (event_type, position) = match &self.event {
            Ok(event) => routes.route(event),
            Err(_) if self.is_ignored => (EventType::Ignored, None),
            Err(_) => (EventType::Malformed, None),
        };
        Message {
            position,
            source,
            event_type,
            event_hash: self.event.as_ref().map_or(0, |event| hash(&event.id)),
            message_hash: match self.element_index() {
                Some(index) => hash(&format!("{}\0{index}", self.message.msg_id)),
                None => hash(&self.message.msg_id),
            },
            bytes: self.bytes(),
            visible_at: (self.received_at + visible_after).into_std(),
            deliveries,
            has_failed: false,
            is_in_doubt: self
                .held
                .as_ref()
                .is_some_and(|row| row.reason == HoldReason::Unclear.as_str()),
            body: self,
        }
    }
}

/// 64-bit FNV-1a.
fn hash(id: &str) -> u64 {
    const OFFSET_BASIS: u64 = 0xcbf2_9ce4_8422_2325;
    const PRIME: u64 = 0x0000_0100_0000_01b3;
    id.bytes().fold(OFFSET_BASIS, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(PRIME))
}
