//! `hapax demo`: sends five messages through the real pipeline and explains each outcome.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use diesel::prelude::*;
use diesel::sql_types::{BigInt, Text};
use serde::Deserialize;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use super::context::placeholder_credentials;
use super::emulator::start_embedded;
use super::failure::{Failure, Result};
use super::logging;
use crate::applier::{Error, Event, Tx};
use crate::cmq::{CredentialSource, Endpoint};
use crate::config::{Config, Queue};
use crate::service::Service;
use crate::store::{DatabaseUrl, Store};
use crate::telemetry::Observation;

const QUEUE: &str = "orders";
/// `(id, type, points)`
type SampleEvent = (&'static str, &'static str, i64);
const AWARD: SampleEvent = ("evt-1", "points.awarded", 10);
/// Each step's heading, its event, and how many observations to wait for.
const STEPS: [(&str, SampleEvent, usize); 5] = [
    ("An event awards 10 points. Its first attempt fails before the commit.", AWARD, 3),
    ("The same event is delivered again.", AWARD, 2),
    ("The event is delivered a third time.", AWARD, 2),
    ("The same event id arrives with 99 points instead of 10.", ("evt-1", "points.awarded", 99), 2),
    ("An event arrives whose type has no applier.", ("evt-2", "points.burnt", 5), 2),
];
const STEP_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Deserialize)]
struct PointsAwarded {
    account_id: i64,
    points: i64,
}

fn award(
    tx: &mut Tx,
    event: &Event<'_, PointsAwarded>,
    failed_once: &AtomicBool,
) -> Result<(), Error> {
    let changed = diesel::sql_query("UPDATE account SET balance = balance + ? WHERE id = ?")
        .bind::<BigInt, _>(event.points)
        .bind::<BigInt, _>(event.account_id)
        .execute(tx)?;
    crate::ensure!(changed == 1, "there is no account {}", event.account_id);
    if !failed_once.swap(true, Ordering::SeqCst) {
        return Err(Error::retry("simulated failure just before the commit"));
    }
    Ok(())
}

pub fn demo() -> Result {
    let _log = logging::init_with_filter("error")?;
    let directory = tempfile::tempdir()?;
    actix::System::new().block_on(run_steps(directory.path()))
}

fn event(id: &str, event_type: &str, points: i64) -> String {
    let payload = format!(r#"{{"account_id":1,"points":{points}}}"#);
    format!(r#"{{"event_id":"{id}","event_type":"{event_type}","payload":{payload}}}"#)
}

async fn run_steps(directory: &Path) -> Result {
    let (emulator, client) = start_embedded(vec![QUEUE.parse()?])?;
    let endpoint = Endpoint::parse(&emulator.endpoint())?;
    let config = config(directory, endpoint)?;
    let store = config.store();
    store
        .transact(|connection| {
            diesel::sql_query("CREATE TABLE account (id INTEGER PRIMARY KEY, balance INTEGER)")
                .execute(connection)?;
            diesel::sql_query("INSERT INTO account VALUES (1, 0)").execute(connection)
        })
        .await?;
    let (sender, mut observations) = unbounded_channel();
    let failed_once = AtomicBool::new(false);
    let award = move |tx: &mut Tx, event: &Event<'_, _>| award(tx, event, &failed_once);
    let service =
        Service::new().on("points.awarded", award).observe(Arc::new(move |observation| {
            if let Some(text) = describe(observation) {
                _ = sender.send(text);
            }
        }));
    let running = service.start(config)?;
    running.ready().await?;
    println!("Account 1 has 0 points.");
    for (heading, (id, event_type, points), count) in STEPS {
        println!("\n{}", heading);
        client.send_message(QUEUE, &event(id, event_type, points), 0).await?;
        print_observations(&mut observations, count).await?;
    }
    running.drain().await;
    emulator.stop().await;
    report(&store).await
}

fn config(directory: &Path, endpoint: Endpoint) -> Result<Config> {
    let url: DatabaseUrl = format!("sqlite://{}", directory.join("demo.db").display())
        .parse()
        .map_err(Failure::usage)?;
    let mut config = Config::new("demo", url);
    config.credentials = CredentialSource::Fixed(placeholder_credentials());
    config
        .queues
        .push(Queue { polling_wait: Duration::from_secs(1), ..Queue::new(QUEUE, endpoint) });
    Ok(config)
}

fn describe(observation: &Observation<'_>) -> Option<String> {
    Some(match observation {
        Observation::Applied { event_id, .. } => {
            format!("{event_id} is applied: its claim and the new balance are committed together.")
        }
        Observation::Duplicate { event_id, .. } => {
            format!("{event_id} was applied before: nothing changes.")
        }
        Observation::Failed { reason, .. } => {
            format!("{reason}: the transaction is rolled back and will be retried.")
        }
        Observation::Held { reason, detail, .. } => {
            format!("The message is held ({}): {detail}.", reason.as_str())
        }
        Observation::Deleted { .. } => "Only then is the message deleted from the queue.".into(),
        Observation::NotDeleted { why, .. } => {
            format!("The queue will redeliver the message: {why}.")
        }
        _ => return None,
    })
}

async fn print_observations(observations: &mut UnboundedReceiver<String>, count: usize) -> Result {
    for _ in 0..count {
        match tokio::time::timeout(STEP_TIMEOUT, observations.recv()).await {
            Ok(Some(text)) => println!("  - {text}"),
            _ => return Err(Failure::runtime("the demo timed out; please report this as a bug")),
        }
    }
    Ok(())
}

#[derive(QueryableByName)]
struct Totals {
    #[diesel(sql_type = BigInt)]
    balance: i64,
    #[diesel(sql_type = BigInt)]
    processed: i64,
    #[diesel(sql_type = Text)]
    held: String,
}

async fn report(store: &Store) -> Result {
    let totals = store
        .transact(|connection| {
            diesel::sql_query(
                "SELECT (SELECT balance FROM account WHERE id = 1) AS balance,
                        (SELECT count(*) FROM processed_event) AS processed,
                        (SELECT group_concat(reason, ' and ') FROM
                            (SELECT reason FROM held_message ORDER BY id)) AS held",
            )
            .get_result::<Totals>(connection)
        })
        .await?;
    let Totals { balance, processed, held } = totals;
    println!("\nFive deliveries changed the balance once. Held: {held}.");
    println!("balance={balance}, processed={processed}");
    Ok(())
}
