//! Sends messages to a CMQ queue, a CMQ topic or an HTTP endpoint.

use std::time::{Duration, Instant};

use super::http::HttpPlace;
use super::message::{Outcome, Outgoing};
use super::target::{Place, Target};
use crate::cmq::{Client, CmqError, CredentialProvider, Endpoint, ErrorClass, MAX_BATCH_MESSAGES};
use crate::support::http::{Connections, with_causes};

pub enum Transport {
    Queue(Client, String),
    Topic(Client, String),
    Http(Connections, Box<HttpPlace>),
}

impl Transport {
    /// CMQ targets use the same credentials as the source queues. Fails if TLS cannot be
    /// initialized.
    pub fn new(target: &Target, credentials: &CredentialProvider) -> Result<Self, CmqError> {
        let client = |endpoint: &Endpoint| {
            let client = Client::new(endpoint.clone(), credentials.clone())?;
            Ok(client.with_timeout(target.timeout))
        };
        Ok(match &target.place {
            Place::Queue(endpoint, name) => Self::Queue(client(endpoint)?, name.clone()),
            Place::Topic(endpoint, name) => Self::Topic(client(endpoint)?, name.clone()),
            Place::Http(place) => {
                let connections =
                    place.connections(target.timeout).map_err(|error| CmqError::Transport {
                        action: "(set up HTTP)",
                        endpoint: place.to_string(),
                        reason: with_causes(&error),
                    });
                Self::Http(connections?, place.clone())
            }
        })
    }

    pub fn max_batch(&self) -> usize {
        match self {
            Self::Queue(..) | Self::Topic(..) => MAX_BATCH_MESSAGES,
            Self::Http(..) => 1,
        }
    }

    /// Sends up to [`Self::max_batch`] messages, and returns their outcomes in order.
    pub async fn send(&self, messages: &[&Outgoing]) -> Vec<Outcome> {
        match self {
            Self::Queue(client, name) => {
                let send = async |bodies: &[&str]| client.batch_send_message(name, bodies, 0).await;
                send_in_parts(messages, client.timeout(), send).await
            }
            Self::Topic(client, name) => {
                let publish =
                    async |bodies: &[&str]| client.batch_publish_message(name, bodies).await;
                send_in_parts(messages, client.timeout(), publish).await
            }
            Self::Http(connections, place) => {
                let client = connections.client();
                let mut outcomes = Vec::with_capacity(messages.len());
                for message in messages {
                    outcomes.push(place.send(&client, message).await);
                }
                outcomes
            }
        }
    }

    /// Checks that the target exists, without sending a message. For an HTTP target, checks only
    /// that the server responds.
    pub async fn probe(&self) -> Result<(), String> {
        match self {
            Self::Queue(client, name) => {
                client.query_queue_route(name).await.map(drop).map_err(|error| error.to_string())
            }
            Self::Topic(client, name) => {
                client.query_topic_route(name).await.map(drop).map_err(|error| error.to_string())
            }
            Self::Http(connections, place) => place.reach(&connections.client()).await,
        }
    }
}

/// Sends a batch, and halves it whenever CMQ rejects it for an invalid message or its total size.
/// All parts share one timeout, because other instances may lease the messages after that.
async fn send_in_parts<T>(
    messages: &[&Outgoing],
    timeout: Duration,
    send: impl AsyncFn(&[&str]) -> Result<T, CmqError>,
) -> Vec<Outcome> {
    let bodies: Vec<String> = messages.iter().map(|message| message.as_event()).collect();
    let (mut outcomes, mut size) = (Vec::with_capacity(messages.len()), messages.len());
    let started = Instant::now();
    while outcomes.len() < bodies.len() {
        let end = bodies.len().min(outcomes.len() + size);
        let part: Vec<&str> = bodies[outcomes.len()..end].iter().map(String::as_str).collect();
        let remaining = timeout.saturating_sub(started.elapsed());
        let Ok(sent) = tokio::time::timeout(remaining, send(&part)).await else {
            let reason = format!("no response within {timeout:?}");
            let timed_out =
                Outcome::Transient { reason, wait: Duration::ZERO, is_target_wide: true };
            outcomes.resize(bodies.len(), timed_out);
            break;
        };
        match sent {
            Ok(_) => {
                outcomes.extend(part.iter().map(|_| Outcome::Sent));
                size *= 2;
            }
            Err(error) if is_message_error(&error) && part.len() > 1 => size = part.len() / 2,
            Err(error) if is_message_error(&error) => {
                outcomes.push(outcome(&error));
                size = bodies.len();
            }
            // The remaining parts would fail too, and their leases could expire in the meantime.
            Err(error) => outcomes.resize(bodies.len(), outcome(&error)),
        }
    }
    outcomes
}

fn is_message_error(error: &CmqError) -> bool {
    matches!(error.class(), ErrorClass::TooLarge | ErrorClass::Permanent)
}

fn outcome(error: &CmqError) -> Outcome {
    let reason = error.to_string();
    if is_message_error(error) {
        Outcome::Permanent(reason)
    } else {
        Outcome::Transient { reason, wait: error.class().min_pause(), is_target_wide: true }
    }
}
