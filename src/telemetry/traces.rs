//! Exports spans to an OpenTelemetry collector as JSON over HTTP.
//! See <https://opentelemetry.io/docs/specs/otlp/>.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use reqwest::header::CONTENT_TYPE;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::observation::Observation;
use crate::config;
use crate::event::{SpanIds, Tracing};
use crate::support::http::{Connections, with_causes};

/// Capacity of the export buffer. Further spans are dropped.
const BUFFER_CAPACITY: usize = 8_192;
const MAX_BATCH: usize = 1_024;
/// How long to wait for a batch to fill.
const LINGER: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// OTLP `SpanKind` values.
#[derive(Clone, Copy)]
enum Kind {
    Client = 3,
    Producer = 4,
    Consumer = 5,
}

struct Span {
    context: SpanIds,
    kind: Kind,
    name: String,
    took: Duration,
    end: SystemTime,
    attributes: Vec<(&'static str, String)>,
    error: Option<String>,
}

pub struct Traces {
    tracing: Tracing,
    spans: mpsc::Sender<Span>,
}

impl Traces {
    /// Spawns the exporter on the current actix system. The task flushes and exits once `Self` is
    /// dropped. Fails if TLS cannot be initialized.
    pub fn start(
        config: &config::Traces,
        consumer: &str,
    ) -> reqwest::Result<(Self, JoinHandle<()>)> {
        let (sender, spans) = mpsc::channel(BUFFER_CAPACITY);
        let connections =
            Connections::new(&config.endpoint, |builder| builder.timeout(REQUEST_TIMEOUT))?;
        let resource = attributes(&[("service.name", consumer.to_owned())]);
        let exporter = Exporter { connections, config: config.clone(), resource };
        let task = actix::spawn(exporter.run(spans));
        Ok((Self { tracing: config.tracing(consumer), spans: sender }, task))
    }

    /// Queues the spans for an observation without blocking.
    pub fn observe(&self, observation: &Observation<'_>) {
        match observation {
            Observation::Applied {
                event_type,
                event_id,
                message_id,
                queue,
                waited,
                took,
                traceparent,
                ..
            } => {
                let Some(context) = self.tracing.of_event(event_id, *traceparent) else { return };
                self.apply(context, event_type, *took, None);
                let attributes = vec![
                    ("messaging.operation.type", "process".to_owned()),
                    ("messaging.destination.name", (*queue).to_owned()),
                    ("messaging.message.id", (*message_id).to_owned()),
                    ("hapax.event.id", (*event_id).to_owned()),
                ];
                let name = format!("process {event_type}");
                self.add(context, Kind::Consumer, name, *waited, attributes, None);
            }
            Observation::Failed { event_type, event_id, took, traceparent, reason, .. } => {
                if let Some(context) = self.tracing.of_event(event_id, *traceparent) {
                    self.apply(context, event_type, *took, Some((*reason).to_owned()));
                }
            }
            Observation::Sent { target, event_id, key, waited, traceparent } => {
                if let Some(context) = self.tracing.of_message(event_id, *traceparent, key) {
                    self.send(context, target, *waited, None);
                }
            }
            Observation::NotSent { target, event_id, key, traceparent, reason } => {
                if let Some(context) = self.tracing.of_message(event_id, *traceparent, key) {
                    // The message's own span ID is reserved for the successful attempt.
                    let context = SpanIds { span: rand::random(), ..context };
                    self.send(context, target, Duration::ZERO, Some((*reason).to_owned()));
                }
            }
            _ => {}
        }
    }

    /// Records one attempt as a child of the event's span.
    fn apply(&self, parent: SpanIds, event_type: &str, took: Duration, error: Option<String>) {
        let context = SpanIds { span: rand::random(), parent: Some(parent.span), ..parent };
        self.add(context, Kind::Client, format!("apply {event_type}"), took, Vec::new(), error);
    }

    fn send(&self, context: SpanIds, target: &str, took: Duration, error: Option<String>) {
        let attributes = vec![("messaging.operation.type", "send".to_owned())];
        self.add(context, Kind::Producer, format!("send {target}"), took, attributes, error);
    }

    fn add(
        &self,
        context: SpanIds,
        kind: Kind,
        name: String,
        took: Duration,
        attributes: Vec<(&'static str, String)>,
        error: Option<String>,
    ) {
        let span = Span { context, kind, name, took, end: SystemTime::now(), attributes, error };
        // Drop the span if the buffer is full: a slow collector must not delay events.
        _ = self.spans.try_send(span);
    }
}

struct Exporter {
    connections: Connections,
    config: config::Traces,
    resource: Value,
}

impl Exporter {
    async fn run(self, mut spans: mpsc::Receiver<Span>) {
        let (mut batch, mut is_failing) = (Vec::new(), false);
        while spans.recv_many(&mut batch, MAX_BATCH).await > 0 {
            let fill_batch = async {
                while batch.len() < MAX_BATCH && spans.recv_many(&mut batch, MAX_BATCH).await > 0 {}
            };
            _ = tokio::time::timeout(LINGER, fill_batch).await;
            let sent = self.send(&batch).await;
            batch.clear();
            // Log only the start and the end of an outage.
            match (sent, is_failing) {
                (Err(reason), false) => {
                    let endpoint = self.config.endpoint.origin().ascii_serialization();
                    tracing::warn!(endpoint, reason, "trace export failed; dropping spans");
                    is_failing = true;
                }
                (Ok(()), true) => {
                    tracing::info!("trace export recovered");
                    is_failing = false;
                }
                _ => {}
            }
        }
    }

    async fn send(&self, spans: &[Span]) -> Result<(), String> {
        let spans: Vec<Value> = spans.iter().map(Span::json).collect();
        let scope = json!({ "name": "hapax", "version": env!("CARGO_PKG_VERSION") });
        let body = json!({ "resourceSpans": [{
            "resource": { "attributes": self.resource },
            "scopeSpans": [{ "scope": scope, "spans": spans }],
        }] });
        let request = self.connections.client().post(self.config.endpoint.clone());
        let request = request.headers(self.config.headers.clone());
        let request = request.header(CONTENT_TYPE, "application/json").body(body.to_string());
        match request.send().await {
            Ok(response) if response.status().is_success() => Ok(()),
            Ok(response) => Err(format!("the collector returned {}", response.status())),
            Err(error) => Err(with_causes(&error.without_url())),
        }
    }
}

impl Span {
    fn json(&self) -> Value {
        let Self { context, kind, name, took, end, error, .. } = self;
        let end = end.duration_since(UNIX_EPOCH).unwrap_or_default();
        let mut span = json!({
            "traceId": format!("{:032x}", context.trace),
            "spanId": format!("{:016x}", context.span),
            "name": name,
            "kind": *kind as i32,
            "startTimeUnixNano": end.saturating_sub(*took).as_nanos().to_string(),
            "endTimeUnixNano": end.as_nanos().to_string(),
            "attributes": attributes(&self.attributes),
        });
        if let Some(parent) = context.parent {
            span["parentSpanId"] = format!("{parent:016x}").into();
        }
        if let Some(error) = error {
            // `STATUS_CODE_ERROR`
            span["status"] = json!({ "code": 2, "message": error });
        }
        span
    }
}

fn attributes(pairs: &[(&str, String)]) -> Value {
    let pair =
        |(key, value): &(&str, String)| json!({ "key": key, "value": { "stringValue": value } });
    pairs.iter().map(pair).collect()
}
