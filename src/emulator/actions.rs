//! One function per CMQ action. Receiving has two steps, so that the HTTP server can wait for
//! messages between them.

use serde_json::{Value, json};

use super::broker::{Broker, BrokerError, Filter, Label, NamedQueue, Subscription};
use super::queue::{Attributes, SendError, UnixMillis};
use super::response::{ApiError, Delivered, Fields};
use crate::cmq::{
    ApiErrorCode, MAX_BATCH_MESSAGES, MAX_POLLING_WAIT_SECONDS, Parameters, is_valid_name,
};

const MAX_DELAY_SECONDS: u32 = 43_200;

/// Limit on the tags of a message, and on the tags or binding keys of a subscription.
const MAX_TAGS: usize = 5;
const MAX_TAG_CHARACTERS: usize = 16;

/// An action's response fields, and the queues that may have new messages.
pub struct Done {
    pub fields: Value,
    pub woken_queues: Vec<String>,
}

impl From<Value> for Done {
    fn from(fields: Value) -> Self {
        Self { fields, woken_queues: Vec::new() }
    }
}

pub struct ReceiveRequest {
    pub queue: String,
    pub limit: usize,
    pub polling_wait_seconds: u32,
    batch: bool,
}

impl ReceiveRequest {
    /// Parses a receive request. Returns `None` for any other action.
    pub fn read(
        broker: &mut Broker,
        action: &str,
        parameters: &Parameters,
    ) -> Result<Option<Self>, ApiError> {
        let batch = match action {
            "ReceiveMessage" => false,
            "BatchReceiveMessage" => true,
            _ => return Ok(None),
        };
        let queue = queue_name(parameters)?.to_owned();
        let limit = if batch {
            required(parameters, "numOfMsg")?;
            number(parameters, "numOfMsg", 1, 1..=MAX_BATCH_MESSAGES as u32)? as usize
        } else {
            1
        };
        let default_wait = broker.queue(&queue)?.queue.attributes().polling_wait_seconds;
        let waits = 0..=MAX_POLLING_WAIT_SECONDS;
        let polling_wait_seconds = number(parameters, "pollingWaitSeconds", default_wait, waits)?;
        Ok(Some(Self { queue, limit, polling_wait_seconds, batch }))
    }

    pub fn try_receive(
        &self,
        broker: &mut Broker,
        now: UnixMillis,
    ) -> Result<Option<Fields>, ApiError> {
        let messages = broker.queue(&self.queue)?.queue.receive(now, self.limit);
        let list: Vec<Delivered> = messages.into_iter().map(Delivered::from).collect();
        Ok(match (list.is_empty(), self.batch) {
            (true, _) => None,
            (false, true) => Some(Fields::Messages { msg_info_list: list }),
            (false, false) => list.into_iter().next().map(Fields::Message),
        })
    }
}

/// Executes any action except a receive.
pub fn perform(
    broker: &mut Broker,
    now: UnixMillis,
    action: &str,
    parameters: &Parameters,
    address: &str,
) -> Result<Done, ApiError> {
    match action {
        "SendMessage" => send(broker, now, parameters),
        "BatchSendMessage" => batch_send(broker, now, parameters),
        "DeleteMessage" => delete(broker, now, parameters),
        "BatchDeleteMessage" => batch_delete(broker, now, parameters),
        "PublishMessage" => publish(broker, now, parameters),
        "BatchPublishMessage" => batch_publish(broker, now, parameters),
        "QueryQueueRoute" => {
            broker.queue(queue_name(parameters)?)?;
            Ok(json!({ "addr": [address] }).into())
        }
        "QueryTopicRoute" => {
            if broker.has_topic(topic_name(parameters)?) {
                Ok(json!({ "addr": [address] }).into())
            } else {
                Err(BrokerError::NoSuchTopic.into())
            }
        }
        "CreateQueue" => create_queue(broker, now, parameters),
        "SetQueueAttributes" => set_attributes(broker, now, parameters),
        "GetQueueAttributes" => get_attributes(broker, now, parameters),
        "ListQueue" => list_queues(broker, parameters),
        "DeleteQueue" => {
            broker.delete_queue(queue_name(parameters)?)?;
            Ok(json!({}).into())
        }
        "RewindQueue" => rewind(broker, now, parameters),
        "CreateTopic" => {
            let topic = topic_name(parameters)?;
            broker.create_topic(topic);
            Ok(json!({ "topicId": format!("topic-{topic}") }).into())
        }
        "Subscribe" => subscribe(broker, parameters),
        _ => Err(ApiError::unknown_action()),
    }
}

fn send(broker: &mut Broker, now: UnixMillis, parameters: &Parameters) -> Result<Done, ApiError> {
    let queue = queue_name(parameters)?;
    let body = body(parameters)?;
    let delay = delay(broker, queue, parameters)?;
    let id = broker.send(now, queue, body, delay)?;
    Ok(Done { fields: json!({ "msgId": id }), woken_queues: vec![queue.to_owned()] })
}

/// Refuses a delay beyond the retention period, because the message would never be delivered.
fn delay(broker: &mut Broker, queue: &str, parameters: &Parameters) -> Result<u32, ApiError> {
    let delay = number(parameters, "delaySeconds", 0, 0..=MAX_DELAY_SECONDS)?;
    if delay > broker.queue(queue)?.queue.attributes().max_unacked_seconds {
        Err(ApiError::parameters(10692, "delaySeconds exceeds the retention period"))
    } else {
        Ok(delay)
    }
}

fn batch_send(
    broker: &mut Broker,
    now: UnixMillis,
    parameters: &Parameters,
) -> Result<Done, ApiError> {
    let queue = queue_name(parameters)?;
    let bodies = parameters.byte_array("msgBody")?;
    let delay = delay(broker, queue, parameters)?;
    // Validate first, so that the batch is stored completely or not at all.
    let attributes = broker.queue(queue)?.queue.attributes();
    let limit = attributes.max_message_bytes as usize;
    if bodies.iter().any(|body| body.is_empty() || body.len() > limit) {
        return Err(ApiError::out_of_range("msgBody"));
    }
    if bodies.iter().map(|body| body.len()).sum::<usize>() > attributes.max_batch_bytes as usize {
        return Err(ApiError::batch_too_large());
    }
    if !broker.queue(queue)?.queue.has_capacity(now, bodies.len()) {
        return Err(BrokerError::Send(SendError::QueueFull).into());
    }
    let ids: Vec<Value> = bodies
        .iter()
        .map(|body| Ok(json!({ "msgId": broker.send(now, queue, body, delay)? })))
        .collect::<Result<_, ApiError>>()?;
    Ok(Done { fields: json!({ "msgList": ids }), woken_queues: vec![queue.to_owned()] })
}

fn delete(broker: &mut Broker, now: UnixMillis, parameters: &Parameters) -> Result<Done, ApiError> {
    let handle = required(parameters, "receiptHandle")?;
    let queue = &mut broker.queue(queue_name(parameters)?)?.queue;
    queue.delete(now, handle).map_err(|_| ApiError::invalid_handle())?;
    Ok(json!({}).into())
}

fn batch_delete(
    broker: &mut Broker,
    now: UnixMillis,
    parameters: &Parameters,
) -> Result<Done, ApiError> {
    let handles = parameters.array("receiptHandle")?;
    let queue = &mut broker.queue(queue_name(parameters)?)?.queue;
    let dead = ApiError::invalid_handle();
    let failures: Vec<Value> = handles
        .iter()
        .filter(|handle| queue.delete(now, handle).is_err())
        .map(|handle| {
            json!({ "code": dead.code, "message": dead.message(), "receiptHandle": handle })
        })
        .collect();
    let code = match failures.len() {
        0 => return Ok(json!({}).into()),
        failed if failed == handles.len() => ApiErrorCode::BATCH_DELETE_FAILED,
        _ => ApiErrorCode::BATCH_DELETE_PARTLY_FAILED,
    };
    let message = format!("delete message {} handles failed", failures.len());
    Ok(json!({ "code": code, "message": message, "errorList": failures }).into())
}

fn publish(
    broker: &mut Broker,
    now: UnixMillis,
    parameters: &Parameters,
) -> Result<Done, ApiError> {
    let body = body(parameters)?;
    let tags = tags(parameters, "msgTag")?;
    let label = label(parameters, &tags);
    let (id, woken_queues) = broker.publish(now, topic_name(parameters)?, body, label)?;
    Ok(Done { fields: json!({ "msgId": id }), woken_queues })
}

fn batch_publish(
    broker: &mut Broker,
    now: UnixMillis,
    parameters: &Parameters,
) -> Result<Done, ApiError> {
    let topic = topic_name(parameters)?;
    let tags = tags(parameters, "msgTag")?;
    let label = label(parameters, &tags);
    let mut ids = Vec::new();
    let mut woken_queues = Vec::new();
    for body in parameters.byte_array("msgBody")? {
        let (id, queues) = broker.publish(now, topic, body, label)?;
        ids.push(json!({ "msgId": id }));
        woken_queues.extend(queues);
    }
    Ok(Done { fields: json!({ "msgList": ids }), woken_queues })
}

fn label<'a>(parameters: &'a Parameters, tags: &'a [&'a str]) -> Label<'a> {
    Label { tags, routing_key: parameters.get("routingKey").unwrap_or_default() }
}

fn tags<'a>(parameters: &'a Parameters, name: &str) -> Result<Vec<&'a str>, ApiError> {
    let tags = optional_array(parameters, name)?;
    let is_too_long = |tag: &&str| tag.chars().count() > MAX_TAG_CHARACTERS;
    if tags.len() > MAX_TAGS || tags.iter().any(is_too_long) {
        Err(ApiError::out_of_range(name))
    } else {
        Ok(tags)
    }
}

fn create_queue(
    broker: &mut Broker,
    now: UnixMillis,
    parameters: &Parameters,
) -> Result<Done, ApiError> {
    let attributes = attributes(parameters, Attributes::default())?;
    let queue = broker.create_queue(now, queue_name(parameters)?, attributes)?;
    Ok(json!({ "queueId": queue.id }).into())
}

fn set_attributes(
    broker: &mut Broker,
    now: UnixMillis,
    parameters: &Parameters,
) -> Result<Done, ApiError> {
    let named = broker.queue(queue_name(parameters)?)?;
    named.queue.set_attributes(attributes(parameters, *named.queue.attributes())?);
    named.modified_at = now;
    Ok(json!({}).into())
}

fn get_attributes(
    broker: &mut Broker,
    now: UnixMillis,
    parameters: &Parameters,
) -> Result<Done, ApiError> {
    let NamedQueue { queue, created_at, modified_at, .. } =
        broker.queue(queue_name(parameters)?)?;
    let counts = queue.counts(now);
    let attributes = queue.attributes();
    Ok(json!({
        "maxMsgHeapNum": attributes.max_messages,
        "pollingWaitSeconds": attributes.polling_wait_seconds,
        "visibilityTimeout": attributes.visibility_timeout_seconds,
        "maxMsgSize": attributes.max_message_bytes,
        "msgRetentionSeconds": attributes.max_unacked_seconds,
        "rewindSeconds": attributes.rewind_seconds,
        "createTime": *created_at / 1_000,
        "lastModifyTime": *modified_at / 1_000,
        "activeMsgNum": counts.active,
        "inactiveMsgNum": counts.inactive,
        "delayMsgNum": counts.delayed,
        "rewindmsgNum": counts.rewindable,
        "minMsgTime": queue.oldest_sent_at().unwrap_or(0) / 1_000,
        "expiredMsgNum": counts.expired,
    })
    .into())
}

fn list_queues(broker: &Broker, parameters: &Parameters) -> Result<Done, ApiError> {
    const DEFAULT_LIMIT: u32 = 20;
    const MAX_LIMIT: u32 = 50;
    let offset = number(parameters, "offset", 0, 0..=u32::MAX)? as usize;
    let limit = number(parameters, "limit", DEFAULT_LIMIT, 1..=MAX_LIMIT)? as usize;
    let word = parameters.get("searchWord").unwrap_or("");
    let matching: Vec<Value> = broker
        .queues()
        .filter(|(name, _)| name.contains(word))
        .map(|(name, queue)| json!({ "queueId": queue.id, "queueName": name }))
        .collect();
    let total = matching.len();
    let page: Vec<Value> = matching.into_iter().skip(offset).take(limit).collect();
    Ok(json!({ "totalCount": total, "queueList": page }).into())
}

fn rewind(broker: &mut Broker, now: UnixMillis, parameters: &Parameters) -> Result<Done, ApiError> {
    let name = queue_name(parameters)?;
    let from: u64 = required(parameters, "startConsumeTime")?
        .parse()
        .map_err(|_| wrong_type("startConsumeTime"))?;
    let queue = &mut broker.queue(name)?.queue;
    if queue.attributes().rewind_seconds == 0 {
        return Err(ApiError::parameters(10110, "the queue has no rewind window"));
    }
    queue.rewind(now, from.saturating_mul(1_000));
    Ok(Done { fields: json!({}), woken_queues: vec![name.to_owned()] })
}

fn subscribe(broker: &mut Broker, parameters: &Parameters) -> Result<Done, ApiError> {
    if parameters.get("protocol").is_some_and(|protocol| protocol != "queue") {
        return Err(ApiError::parameters(10110, "only the queue protocol is supported"));
    }
    let name = required(parameters, "subscriptionName")?.to_owned();
    let queue = required(parameters, "endpoint")?.to_owned();
    let owned = |texts: Vec<&str>| texts.into_iter().map(str::to_owned).collect();
    let keys = optional_array(parameters, "bindingKey")?;
    let filter = match keys.len() {
        0 => Filter::Tags(owned(tags(parameters, "filterTag")?)),
        1..=MAX_TAGS => Filter::BindingKeys(owned(keys)),
        _ => return Err(ApiError::out_of_range("bindingKey")),
    };
    let fields = json!({ "subscriptionId": format!("subsc-{name}") });
    broker.subscribe(topic_name(parameters)?, Subscription { name, queue, filter })?;
    Ok(fields.into())
}

fn attributes(parameters: &Parameters, mut attributes: Attributes) -> Result<Attributes, ApiError> {
    let fields = [
        ("maxMsgHeapNum", &mut attributes.max_messages),
        ("pollingWaitSeconds", &mut attributes.polling_wait_seconds),
        ("visibilityTimeout", &mut attributes.visibility_timeout_seconds),
        ("maxMsgSize", &mut attributes.max_message_bytes),
        ("msgRetentionSeconds", &mut attributes.max_unacked_seconds),
        ("rewindSeconds", &mut attributes.rewind_seconds),
    ];
    for (name, field) in fields {
        *field = number(parameters, name, *field, 0..=u32::MAX)?;
    }
    attributes.check().map_err(ApiError::out_of_range)?;
    Ok(attributes)
}

fn queue_name(parameters: &Parameters) -> Result<&str, ApiError> {
    name(parameters, "queueName")
}

fn topic_name(parameters: &Parameters) -> Result<&str, ApiError> {
    name(parameters, "topicName")
}

fn name<'a>(parameters: &'a Parameters, key: &str) -> Result<&'a str, ApiError> {
    let name = required(parameters, key)?;
    if is_valid_name(name) { Ok(name) } else { Err(ApiError::out_of_range(key)) }
}

fn body(parameters: &Parameters) -> Result<&[u8], ApiError> {
    parameters.bytes("msgBody").ok_or_else(|| ApiError::missing("msgBody"))
}

fn required<'a>(parameters: &'a Parameters, name: &str) -> Result<&'a str, ApiError> {
    parameters.get(name).ok_or_else(|| ApiError::missing(name))
}

fn number(
    parameters: &Parameters,
    name: &str,
    default: u32,
    range: std::ops::RangeInclusive<u32>,
) -> Result<u32, ApiError> {
    let Some(text) = parameters.get(name) else { return Ok(default) };
    let number: u32 = text.parse().map_err(|_| wrong_type(name))?;
    if range.contains(&number) { Ok(number) } else { Err(ApiError::out_of_range(name)) }
}

fn wrong_type(name: &str) -> ApiError {
    ApiError::parameters(10360, format!("parameter {name} error type"))
}

fn optional_array<'a>(parameters: &'a Parameters, name: &str) -> Result<Vec<&'a str>, ApiError> {
    match parameters.array(name) {
        Err(crate::cmq::ArrayError::Missing(_)) => Ok(Vec::new()),
        result => Ok(result?),
    }
}
