//! Takes messages to their target, and says what became of them.

use std::time::{Duration, Instant};

use super::http::HttpPlace;
use super::message::{Outcome, Outgoing};
use super::target::{Place, Target};
use crate::cmq::{Client, CmqError, CredentialProvider, Endpoint, ErrorClass, MAX_BATCH_MESSAGES};
use crate::support::http::{Connections, with_causes};

/// The way to one target.
pub enum Transport {
    /// A CMQ queue, by its name.
    Queue(Client, String),
    /// A CMQ topic, by its name.
    Topic(Client, String),
    /// An HTTP URL.
    Http(Connections, Box<HttpPlace>),
}

impl Transport {
    /// The way to `target`. CMQ's credentials are those of the queues.
    ///
    /// # Errors
    /// The TLS library could not be initialised.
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

    /// Messages that one request can have.
    pub fn max_batch(&self) -> usize {
        match self {
            Self::Queue(..) | Self::Topic(..) => MAX_BATCH_MESSAGES,
            Self::Http(..) => 1,
        }
    }

    /// Sends messages, [`Self::max_batch`] at most; the outcomes are in their order.
    pub async fn send(&self, messages: &[&Outgoing]) -> Vec<Outcome> {
        match self {
            Self::Queue(client, name) => {
                let send = async |bodies: &[&str]| client.batch_send_message(name, bodies, 0).await;
                in_parts(messages, client.timeout(), send).await
            }
            Self::Topic(client, name) => {
                let publish =
                    async |bodies: &[&str]| client.batch_publish_message(name, bodies).await;
                in_parts(messages, client.timeout(), publish).await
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

    /// Finds out whether the target is there, without sending anything. An HTTP server tells only that it answers.
    ///
    /// # Errors
    /// It cannot be reached; the text says why.
    pub async fn reach(&self) -> Result<(), String> {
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

/// A queue refuses a batch as a whole, for one message or for the bytes of all: then it goes in halves. All of them have the time
/// of one request: after it others may take these messages, and what became of them would not count.
async fn in_parts<T>(
    messages: &[&Outgoing],
    timeout: Duration,
    send: impl AsyncFn(&[&str]) -> Result<T, CmqError>,
) -> Vec<Outcome> {
    let bodies: Vec<String> = messages.iter().map(|message| message.as_event()).collect();
    let (mut outcomes, mut size) = (Vec::with_capacity(messages.len()), messages.len());
    let begin = Instant::now();
    while outcomes.len() < bodies.len() {
        let end = bodies.len().min(outcomes.len() + size);
        let part: Vec<&str> = bodies[outcomes.len()..end].iter().map(String::as_str).collect();
        let left = timeout.saturating_sub(begin.elapsed());
        let Ok(sent) = tokio::time::timeout(left, send(&part)).await else {
            let reason = format!("there was no answer within {timeout:?}");
            let later = Outcome::Later { reason, wait: Duration::ZERO, is_of_target: true };
            outcomes.resize(bodies.len(), later);
            break;
        };
        match sent {
            Ok(_) => {
                outcomes.extend(part.iter().map(|_| Outcome::Sent));
                size *= 2;
            }
            Err(error) if is_of_message(&error) && part.len() > 1 => size = part.len() / 2,
            Err(error) if is_of_message(&error) => {
                outcomes.push(outcome(&error));
                size = bodies.len();
            }
            // The others would wait for it as long, and their leases end.
            Err(error) => outcomes.resize(bodies.len(), outcome(&error)),
        }
    }
    outcomes
}

fn is_of_message(error: &CmqError) -> bool {
    matches!(error.class(), ErrorClass::TooLarge | ErrorClass::Permanent)
}

fn outcome(error: &CmqError) -> Outcome {
    let reason = error.to_string();
    match is_of_message(error) {
        true => Outcome::Never(reason),
        false => Outcome::Later { reason, wait: error.class().min_pause(), is_of_target: true },
    }
}
