//! The load generator. With `--rate`, event ids include the send time for measuring latency.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use clap::Args;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

#[derive(Args)]
pub struct SendArgs {
    #[arg(long)]
    endpoint: String,
    #[arg(long, default_value = "orders")]
    queue: String,
    /// Number of messages to send
    #[arg(long)]
    messages: u64,
    /// Sequence number of the first event
    #[arg(long, default_value_t = 0)]
    first: u64,
    /// Number of accounts to pick from at random
    #[arg(long, default_value_t = 100_000)]
    accounts: u64,
    /// Number of event types: `points.awarded`, `points.awarded.1` and so on
    #[arg(long, default_value_t = 1)]
    types: u64,
    /// Percentage of messages that duplicate an earlier event
    #[arg(long, default_value_t = 0)]
    duplicates_percent: u64,
    /// Use random UUIDs, which scatter index writes, instead of ascending ids
    #[arg(long)]
    random_ids: bool,
    /// Length of a body in bytes
    #[arg(long, default_value_t = 200)]
    body_bytes: usize,
    /// Messages per second (default: unlimited)
    #[arg(long)]
    rate: Option<f64>,
    /// Maximum number of messages per request
    #[arg(long, default_value_t = 16)]
    batch: u64,
    #[arg(long, default_value_t = 7)]
    seed: u64,
}

/// Number of concurrent requests.
const SENDERS: usize = 4;
/// A duplicate repeats one of this many preceding messages.
const DUPLICATE_WINDOW: u64 = 1_000;

struct Generator {
    args: SendArgs,
    next: AtomicU64,
}

impl Generator {
    /// Reserves up to one batch of message numbers that are due. `None` once all are taken.
    fn take(&self, start: Instant) -> Option<std::ops::Range<u64>> {
        let SendArgs { messages, rate, batch, .. } = self.args;
        let due = match rate {
            None => messages,
            Some(rate) => messages.min((start.elapsed().as_secs_f64() * rate) as u64 + 1),
        };
        let mut taken = 0..0;
        let advance = |next: u64| {
            taken = next..(next + batch).min(due).max(next);
            Some(taken.end)
        };
        let _ = self.next.fetch_update(Ordering::Relaxed, Ordering::Relaxed, advance);
        (taken.start < messages).then_some(taken)
    }

    /// The number of the first message with the same event: `message` unless it is a duplicate.
    fn original(&self, message: u64) -> u64 {
        let SendArgs { seed, duplicates_percent, .. } = self.args;
        let mut random = StdRng::seed_from_u64(seed ^ message);
        if message > 0 && random.random_range(0..100) < duplicates_percent {
            self.original(random.random_range(message.saturating_sub(DUPLICATE_WINDOW)..message))
        } else {
            message
        }
    }

    fn body(&self, message: u64, now_micros: u128) -> String {
        let args = &self.args;
        let number = args.first + self.original(message);
        let mut rng = StdRng::seed_from_u64(number);
        let account = rng.random_range(1..=args.accounts);
        let points = rng.random_range(1..100);
        let kind = match number % args.types {
            0 => String::new(),
            n => format!(".{n}"),
        };
        // Duplicates need identical ids, so only `--rate` runs include the send time.
        let id = match (args.rate, args.random_ids) {
            (Some(_), _) => format!("evt-{number:010}-{now_micros}"),
            (None, true) => uuid(rng.random()),
            (None, false) => format!("evt-{number:010}"),
        };
        let mut body = format!(
            r#"{{"event_id":"{id}","event_type":"points.awarded{kind}","payload":{{"account_id":{account},"points":{points},"note":""#
        );
        while body.len() + 3 < args.body_bytes {
            body.push('x');
        }
        body.push_str("\"}}");
        body
    }
}

/// Formats a version 4 UUID.
fn uuid(random: u128) -> String {
    let bits = |from: u32, count: u32| (random >> from) & ((1 << count) - 1);
    let (time, node) = (bits(96, 32), bits(0, 48));
    format!(
        "{time:08x}-{:04x}-4{:03x}-a{:03x}-{node:012x}",
        bits(80, 16),
        bits(64, 12),
        bits(48, 12)
    )
}

pub fn send(args: SendArgs) {
    assert!(args.rate.is_none() || args.duplicates_percent == 0);
    let client = crate::common::client(&args.endpoint);
    let generator = Arc::new(Generator { args, next: AtomicU64::new(0) });
    let start = Instant::now();
    actix::System::new().block_on(async {
        let senders = (0..SENDERS).map(|_| {
            let (generator, client) = (generator.clone(), client.clone());
            actix::spawn(async move {
                while let Some(numbers) = generator.take(start) {
                    if numbers.is_empty() {
                        tokio::time::sleep(Duration::from_millis(1)).await;
                        continue;
                    }
                    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_micros();
                    let bodies: Vec<String> = numbers.map(|n| generator.body(n, now)).collect();
                    let bodies: Vec<&str> = bodies.iter().map(String::as_str).collect();
                    let queue = &generator.args.queue;
                    client.batch_send_message(queue, &bodies, 0).await.unwrap();
                }
            })
        });
        futures_util::future::join_all(senders).await.into_iter().for_each(|end| end.unwrap());
    });
    println!(r#"{{"seconds":{:.3}}}"#, start.elapsed().as_secs_f64());
}
