//! The CMQ emulator, its client and sample events.

use hapax::cmq::{Credentials, Endpoint};
use hapax::emulator::{Emulator, EmulatorOptions};
use hapax::internals::cmq::Client;

use super::waiting::eventually;

pub const SECRET_ID: &str = "AKIDtest";
pub const SECRET_KEY: &str = "test-secret-key";

pub fn credentials() -> Credentials {
    Credentials::new(SECRET_ID.into(), SECRET_KEY.to_owned().into(), None)
}

/// Starts an emulator that checks signatures. `queues` use the syntax of `--queue`.
pub fn emulator(queues: &[&str]) -> Emulator {
    Emulator::start(EmulatorOptions {
        listen: ([127, 0, 0, 1], 0).into(),
        credentials: Some(credentials()),
        queues: queues.iter().map(|queue| queue.parse().unwrap()).collect(),
        topics: Vec::new(),
    })
    .unwrap()
}

pub fn client(endpoint: &str) -> Client {
    client_with(endpoint, credentials())
}

pub fn client_with(endpoint: &str, credentials: Credentials) -> Client {
    Client::new(Endpoint::parse(endpoint).unwrap(), credentials.into()).unwrap()
}

/// The number of messages in a queue, including invisible and delayed ones.
pub fn left_in(emulator: &Emulator, queue: &str) -> usize {
    emulator.with_broker(|broker, now| {
        let counts = broker.queue(queue).unwrap().queue.counts(now);
        counts.active + counts.inactive + counts.delayed
    })
}

pub async fn until_empty(emulator: &Emulator, queue: &str) {
    eventually("the queue is empty", || left_in(emulator, queue) == 0).await;
}

pub fn points(event_id: &str, account: i64, points: i64) -> String {
    format!(
        r#"{{"event_id":"{event_id}","event_type":"points.awarded","payload":{{"account_id":{account},"points":{points}}}}}"#
    )
}

pub async fn send_all(client: &Client, queue: &str, bodies: &[String]) {
    let bodies: Vec<&str> = bodies.iter().map(String::as_str).collect();
    for batch in bodies.chunks(16) {
        client.batch_send_message(queue, batch, 0).await.unwrap();
    }
}
