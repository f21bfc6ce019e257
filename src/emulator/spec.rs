//! Parses the `--queue` and `--topic` arguments of the emulator.

use std::str::FromStr;

use super::broker::{Filter, Subscription};
use super::queue::Attributes;
use crate::cmq::is_valid_name;

/// A queue as the command line declares it: `NAME[:KEY=VALUE,…]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueSpec {
    pub name: String,
    pub attributes: Attributes,
}

impl FromStr for QueueSpec {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        const KEYS: &str = "visibility_timeout, max_unacked, polling_wait, rewind, \
                            max_message_bytes, max_batch_bytes, max_messages";
        let (name, settings) = text.split_once(':').unwrap_or((text, ""));
        let mut attributes = Attributes::default();
        for setting in settings.split(',').filter(|setting| !setting.is_empty()) {
            let (key, value) =
                setting.split_once('=').ok_or(format!("{setting:?} is not KEY=VALUE"))?;
            let field = match key {
                "visibility_timeout" => &mut attributes.visibility_timeout_seconds,
                "max_unacked" => &mut attributes.max_unacked_seconds,
                "polling_wait" => &mut attributes.polling_wait_seconds,
                "rewind" => &mut attributes.rewind_seconds,
                "max_message_bytes" => &mut attributes.max_message_bytes,
                "max_batch_bytes" => &mut attributes.max_batch_bytes,
                "max_messages" => &mut attributes.max_messages,
                _ => return Err(format!("unknown key {key:?}; expected one of {KEYS}")),
            };
            *field = value.parse().map_err(|_| format!("{key}={value:?} is not a number"))?;
        }
        attributes.check().map_err(|name| format!("{name} is out of range"))?;
        Ok(Self { name: checked_name(name)?, attributes })
    }
}

/// A topic as the command line declares it: `NAME[:QUEUE[=TAG|TAG… or ~BINDING_KEY|…],…]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicSpec {
    pub name: String,
    pub subscriptions: Vec<Subscription>,
}

impl FromStr for TopicSpec {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, subscriptions) = text.split_once(':').unwrap_or((text, ""));
        let subscriptions = subscriptions
            .split(',')
            .filter(|subscription| !subscription.is_empty())
            .map(|subscription| {
                let listed = |texts: &str| {
                    texts.split('|').filter(|text| !text.is_empty()).map(str::to_owned).collect()
                };
                let (queue, filter) = match subscription.split_once(['=', '~']) {
                    None => (subscription, Filter::Tags(Vec::new())),
                    Some((queue, keys)) if subscription[queue.len()..].starts_with('~') => {
                        (queue, Filter::BindingKeys(listed(keys)))
                    }
                    Some((queue, tags)) => (queue, Filter::Tags(listed(tags))),
                };
                let queue = checked_name(queue)?;
                Ok(Subscription { name: queue.clone(), queue, filter })
            })
            .collect::<Result<_, String>>()?;
        Ok(Self { name: checked_name(name)?, subscriptions })
    }
}

fn checked_name(name: &str) -> Result<String, String> {
    if is_valid_name(name) {
        Ok(name.to_owned())
    } else {
        Err(format!(
            "invalid name {name:?}: use up to 64 letters, digits, - and _, starting with a letter"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::emulator::broker::{Broker, BrokerError, Label};

    #[test]
    fn a_queue_is_declared_by_name_and_settings() {
        let spec: QueueSpec = "orders:visibility_timeout=5,max_unacked=60".parse().unwrap();
        assert_eq!(spec.name, "orders");
        assert_eq!(spec.attributes.visibility_timeout_seconds, 5);
        assert_eq!(spec.attributes.max_unacked_seconds, 60);
        assert_eq!("q".parse::<QueueSpec>().unwrap().attributes, Attributes::default());
        for bad in ["", "1q", "q:visibility_timeout", "q:x=1", "q:rewind=x", "q:max_unacked=1"] {
            assert!(bad.parse::<QueueSpec>().is_err(), "{bad}");
        }
    }

    #[test]
    fn a_topic_passes_messages_on_by_tag() {
        let mut broker = Broker::default();
        for queue in ["all", "points"] {
            broker.create_queue(0, queue, Attributes::default()).unwrap();
        }
        let spec: TopicSpec = "events:all,points=award|refund".parse().unwrap();
        broker.create_topic(&spec.name);
        for subscription in spec.subscriptions {
            broker.subscribe("events", subscription).unwrap();
        }
        let mut publish = |tags: &[&str]| {
            let label = Label { tags, ..Label::default() };
            broker.publish(0, "events", "x", label).unwrap().1
        };
        assert_eq!(publish(&[]), ["all"]);
        assert_eq!(publish(&["refund"]), ["all", "points"]);
        assert_eq!(publish(&["other"]), ["all"]);
        let points = &mut broker.queue("points").unwrap().queue;
        assert_eq!(points.receive(0, 16).len(), 1);
        assert_eq!(broker.publish(0, "none", "x", Label::default()), Err(BrokerError::NoSuchTopic));
    }

    #[test]
    fn a_topic_passes_messages_on_by_the_words_of_their_routing_keys() {
        for (bound, key, expected) in [
            ("order.paid", "order.paid", true),
            ("order.paid", "order.paid.twice", false),
            ("order.*", "order.paid", true),
            ("order.*", "order", false),
            ("order.*", "order.paid.twice", false),
            ("order.#", "order", true),
            ("order.#", "order.paid.twice", true),
            ("#.twice", "order.paid.twice", true),
            ("#.paid", "order.paid.twice", false),
            ("*.paid.#", "order.paid", true),
            ("#", "", true),
            ("x|order.paid", "order.paid", true),
        ] {
            let spec: TopicSpec = format!("events:all~{bound}").parse().unwrap();
            let label = Label { routing_key: key, ..Label::default() };
            let passes = spec.subscriptions[0].filter.passes(label);
            assert_eq!(passes, expected, "{bound} {key}");
        }
    }

    #[test]
    fn making_a_queue_again_is_harmless_unless_it_differs() {
        let mut broker = Broker::default();
        let first = broker.create_queue(0, "q", Attributes::default()).unwrap().id.clone();
        let again = broker.create_queue(0, "q", Attributes::default()).unwrap().id.clone();
        assert_eq!(first, again);
        let other = Attributes { rewind_seconds: 1, ..Attributes::default() };
        let error = broker.create_queue(0, "q", other).err();
        assert_eq!(error, Some(BrokerError::AlreadyExists("queue")));
    }
}
