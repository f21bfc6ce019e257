//! Spans for an OpenTelemetry collector, as JSON over HTTP: <https://opentelemetry.io/docs/specs/otlp/>.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use reqwest::header::CONTENT_TYPE;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::config;
use crate::event::{SpanPlace, Tracing};
use crate::support::http::{Connections, with_causes};
use crate::telemetry::Observation;

/// Spans that wait to be sent; more are left out.
const MAX_WAITING: usize = 8_192;
/// Spans that one request has.
const MAX_BATCH: usize = 1_024;
/// So long spans are gathered.
const PAUSE: Duration = Duration::from_secs(1);
/// Longest time that a request may take.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The numbers of the protocol's `SpanKind`.
#[derive(Clone, Copy)]
enum Kind {
    Client = 3,
    Producer = 4,
    Consumer = 5,
}

struct Span {
    place: SpanPlace,
    kind: Kind,
    name: String,
    took: Duration,
    end: SystemTime,
    attributes: Vec<(&'static str, String)>,
    error: Option<String>,
}

/// Makes spans of what happens.
pub struct Traces {
    tracing: Tracing,
    spans: mpsc::Sender<Span>,
}

impl Traces {
    /// Sends them from the current actix system. The task ends when this is dropped and everything was sent.
    ///
    /// # Errors
    /// The TLS library could not be initialised.
    pub fn start(
        config: &config::Traces,
        consumer: &str,
    ) -> reqwest::Result<(Self, JoinHandle<()>)> {
        let (sender, spans) = mpsc::channel(MAX_WAITING);
        let connections = Connections::new(&config.endpoint, |builder| builder.timeout(TIMEOUT))?;
        let resource = attributes(&[("service.name", consumer.to_owned())]);
        let collector = Collector { connections, config: config.clone(), resource };
        let work = actix::spawn(collector.carry(spans));
        Ok((Self { tracing: config.tracing(consumer), spans: sender }, work))
    }

    /// Adds the spans of what happened. Never waits.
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
                let Some(place) = self.tracing.of_event(event_id, *traceparent) else { return };
                self.apply(place, event_type, *took, None);
                let attributes = vec![
                    ("messaging.operation.type", "process".to_owned()),
                    ("messaging.destination.name", (*queue).to_owned()),
                    ("messaging.message.id", (*message_id).to_owned()),
                    ("hapax.event.id", (*event_id).to_owned()),
                ];
                let name = format!("process {event_type}");
                self.add(place, Kind::Consumer, name, *waited, attributes, None);
            }
            Observation::Failed { event_type, event_id, took, traceparent, reason, .. } => {
                if let Some(place) = self.tracing.of_event(event_id, *traceparent) {
                    self.apply(place, event_type, *took, Some((*reason).to_owned()));
                }
            }
            Observation::Sent { target, event_id, key, waited, traceparent } => {
                if let Some(place) = self.tracing.of_message(event_id, *traceparent, key) {
                    self.send(place, target, *waited, None);
                }
            }
            Observation::NotSent { target, event_id, key, traceparent, reason } => {
                if let Some(place) = self.tracing.of_message(event_id, *traceparent, key) {
                    // That of the message itself is told when it is sent.
                    let place = SpanPlace { span: rand::random(), ..place };
                    self.send(place, target, Duration::ZERO, Some((*reason).to_owned()));
                }
            }
            _ => {}
        }
    }

    /// A try to apply an event, within its span.
    fn apply(&self, of_event: SpanPlace, event_type: &str, took: Duration, error: Option<String>) {
        let place = SpanPlace { span: rand::random(), parent: Some(of_event.span), ..of_event };
        self.add(place, Kind::Client, format!("apply {event_type}"), took, Vec::new(), error);
    }

    fn send(&self, place: SpanPlace, target: &str, took: Duration, error: Option<String>) {
        let attributes = vec![("messaging.operation.type", "send".to_owned())];
        self.add(place, Kind::Producer, format!("send {target}"), took, attributes, error);
    }

    fn add(
        &self,
        place: SpanPlace,
        kind: Kind,
        name: String,
        took: Duration,
        attributes: Vec<(&'static str, String)>,
        error: Option<String>,
    ) {
        let span = Span { place, kind, name, took, end: SystemTime::now(), attributes, error };
        // What has no room is left out: nothing waits for a collector.
        _ = self.spans.try_send(span);
    }
}

struct Collector {
    connections: Connections,
    config: config::Traces,
    resource: Value,
}

impl Collector {
    async fn carry(self, mut spans: mpsc::Receiver<Span>) {
        let (mut batch, mut is_troubled) = (Vec::new(), false);
        while spans.recv_many(&mut batch, MAX_BATCH).await > 0 {
            let gather = async {
                while batch.len() < MAX_BATCH && spans.recv_many(&mut batch, MAX_BATCH).await > 0 {}
            };
            _ = tokio::time::timeout(PAUSE, gather).await;
            let sent = self.send(&batch).await;
            batch.clear();
            // Changes are logged, not repetitions.
            match (sent, is_troubled) {
                (Err(reason), false) => {
                    let endpoint = self.config.endpoint.origin().ascii_serialization();
                    tracing::warn!(endpoint, reason, "traces cannot be sent, and are left out");
                    is_troubled = true;
                }
                (Ok(()), true) => {
                    tracing::info!("traces can be sent again");
                    is_troubled = false;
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
            Ok(answer) if answer.status().is_success() => Ok(()),
            Ok(answer) => Err(format!("it answered {}", answer.status())),
            Err(error) => Err(with_causes(&error.without_url())),
        }
    }
}

impl Span {
    fn json(&self) -> Value {
        let Self { place, kind, name, took, end, error, .. } = self;
        let end = end.duration_since(UNIX_EPOCH).unwrap_or_default();
        let mut span = json!({
            "traceId": format!("{:032x}", place.trace),
            "spanId": format!("{:016x}", place.span),
            "name": name,
            "kind": *kind as i32,
            "startTimeUnixNano": end.saturating_sub(*took).as_nanos().to_string(),
            "endTimeUnixNano": end.as_nanos().to_string(),
            "attributes": attributes(&self.attributes),
        });
        if let Some(parent) = place.parent {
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
