//! The drill scenarios. Each returns its expected and actual final state as text.

use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use super::harness::{Fixture, State, VISIBILITY_SECONDS};
use crate::cli::failure::Result;
use crate::emulator::Fault;
use crate::support::failpoint::FailPoint;

/// How long a worker leases an outbox message: the target's timeout plus 5 s.
const OUTBOX_LEASE: Duration = Duration::from_secs(6);

/// `(expected, found)`
type Outcome = Result<(String, String)>;

pub struct Drill {
    /// Appears in `--json` output and is matched by `--only`, so it must not change.
    pub name: &'static str,
    pub description: &'static str,
    pub needs_sessions: bool,
    pub run: for<'a> fn(&'a Fixture<'a>) -> Pin<Box<dyn Future<Output = Outcome> + 'a>>,
}

macro_rules! drills {
    ($($name:literal, $description:literal, $run:ident $(, $needs_sessions:literal)?;)*) => {
        pub const DRILLS: &[Drill] =
            &[$(Drill {
                name: $name,
                description: $description,
                needs_sessions: false $(|| $needs_sessions)?,
                run: |fixture| Box::pin($run(fixture)),
            }),*];
    };
}

drills! {
    "kill before the commit",
        "a worker is killed before it commits, and another takes over",
        kill_before_the_commit;
    "kill between commit and delete",
        "a worker is killed after the commit but before it deletes the message",
        kill_between_commit_and_delete;
    "kill between send and mark",
        "a worker is killed after sending an outbox message but before marking it sent",
        kill_between_send_and_mark;
    "paused between send and mark",
        "a worker stalls after sending an outbox message, and continues after another takes over",
        paused_between_send_and_mark;
    "next service in trouble",
        "the outbox target returns errors, invalid responses and no response",
        failing_target;
    "past the visibility time-out",
        "a worker exceeds the visibility timeout, so a second worker also receives the message",
        visibility_timeout_exceeded;
    "lost commit answer",
        "the commit succeeds, but the worker sees an error",
        lost_commit_response;
    "lost delete answer",
        "the delete succeeds, but its response is lost",
        lost_delete_response;
    "duplicate sends",
        "the producer sends an event 50 times",
        duplicate_sends;
    "id reused",
        "the id of an applied event arrives with a different payload",
        id_reused;
    "sessions killed",
        "database sessions are terminated repeatedly under load",
        sessions_killed, true;
    "two processes",
        "two workers share 200 events, each sent twice",
        two_processes;
    "poison message",
        "a malformed message and a rejected event arrive among valid events",
        poison_message;
}

fn state(balance: i64, claims: i64, held: &[&str]) -> String {
    let held = held.iter().map(|reason| (*reason).to_owned()).collect();
    State { balance, claims, held, queued: 0, forwarded: claims as usize }.to_string()
}

async fn kill_before_the_commit(fixture: &Fixture<'_>) -> Outcome {
    fixture.send(&[fixture.event("evt", 10)]).await?;
    let mut first = fixture.worker(&["--halt-at", "before-commit"])?;
    first.wait_for(FailPoint::BeforeCommit).await?;
    first.kill();
    let after_kill = fixture.state()?;
    let _second = fixture.worker(&[])?;
    let found = format!("{} after the kill, then {}", after_kill.balance, fixture.drain().await?);
    Ok((format!("0 after the kill, then {}", state(10, 1, &[])), found))
}

async fn kill_between_commit_and_delete(fixture: &Fixture<'_>) -> Outcome {
    fixture.send(&[fixture.event("evt", 10)]).await?;
    let mut first = fixture.worker(&["--halt-at", "after-commit"])?;
    first.wait_for(FailPoint::AfterCommit).await?;
    first.kill();
    let after_kill = fixture.state()?;
    let _second = fixture.worker(&[])?;
    let found = format!(
        "{} after the kill with {} queued, then {}",
        after_kill.balance,
        after_kill.queued,
        fixture.drain().await?
    );
    Ok((format!("10 after the kill with 1 queued, then {}", state(10, 1, &[])), found))
}

/// The outbox message is sent twice with the same idempotency key.
async fn kill_between_send_and_mark(fixture: &Fixture<'_>) -> Outcome {
    fixture.send(&[fixture.event("evt", 10)]).await?;
    let mut first = fixture.worker(&["--halt-at", "after-send"])?;
    first.wait_for(FailPoint::AfterSend).await?;
    first.kill();
    let _second = fixture.worker(&[])?;
    let (final_state, copies) = (fixture.drain().await?, fixture.copies());
    Ok((format!("{} in 2 copies", state(10, 1, &[])), format!("{final_state} in {copies} copies")))
}

async fn paused_between_send_and_mark(fixture: &Fixture<'_>) -> Outcome {
    fixture.send(&[fixture.event("evt", 10)]).await?;
    let pause = OUTBOX_LEASE + Duration::from_secs(2);
    let millis = pause.as_millis().to_string();
    let mut first = fixture.worker(&["--pause-at", "after-send", "--pause-millis", &millis])?;
    first.wait_for(FailPoint::AfterSend).await?;
    let wakes_at = tokio::time::Instant::now() + pause;
    let _second = fixture.worker(&[])?;
    fixture.drain().await?;
    tokio::time::sleep_until(wakes_at + Duration::from_secs(1)).await;
    let (final_state, copies) = (fixture.drain().await?, fixture.copies());
    Ok((format!("{} in 2 copies", state(10, 1, &[])), format!("{final_state} in {copies} copies")))
}

async fn failing_target(fixture: &Fixture<'_>) -> Outcome {
    const EVENTS: i64 = 50;
    let bodies: Vec<String> = (0..EVENTS).map(|n| fixture.event(&format!("evt-{n}"), 1)).collect();
    fixture.send(&bodies).await?;
    let emulator = &fixture.harness.emulator;
    for fault in [Fault::Gateway(503), Fault::Html, Fault::LoseResponse, Fault::Truncate] {
        emulator.inject("BatchSendMessage", &fault, 1);
    }
    let _worker = fixture.worker(&[])?;
    let found = fixture.drain().await?;
    emulator.heal();
    Ok((state(EVENTS, EVENTS, &[]), found.to_string()))
}

async fn visibility_timeout_exceeded(fixture: &Fixture<'_>) -> Outcome {
    fixture.send(&[fixture.event("evt", 10)]).await?;
    let pause = Duration::from_secs(VISIBILITY_SECONDS + 2).as_millis().to_string();
    let args = ["--pause-at", "before-commit", "--pause-millis", &pause];
    let mut slow = fixture.worker(&args)?;
    slow.wait_for(FailPoint::BeforeCommit).await?;
    let _second = fixture.worker(&[])?;
    Ok((state(10, 1, &[]), fixture.drain().await?.to_string()))
}

async fn lost_commit_response(fixture: &Fixture<'_>) -> Outcome {
    fixture.send(&[fixture.event("evt", 10)]).await?;
    let mut worker = fixture.worker(&["--lose-answer-at", "after-commit"])?;
    worker.wait_for(FailPoint::AfterCommit).await?;
    Ok((state(10, 1, &[]), fixture.drain().await?.to_string()))
}

async fn lost_delete_response(fixture: &Fixture<'_>) -> Outcome {
    let emulator = &fixture.harness.emulator;
    emulator.inject("BatchDeleteMessage", &Fault::LoseResponse, 1);
    fixture.send(&[fixture.event("evt", 10)]).await?;
    let _worker = fixture.worker(&[])?;
    let found = fixture.drain().await?;
    emulator.heal();
    Ok((state(10, 1, &[]), found.to_string()))
}

async fn duplicate_sends(fixture: &Fixture<'_>) -> Outcome {
    fixture.send(&vec![fixture.event("evt", 10); 50]).await?;
    let _worker = fixture.worker(&[])?;
    Ok((state(10, 1, &[]), fixture.drain().await?.to_string()))
}

async fn id_reused(fixture: &Fixture<'_>) -> Outcome {
    let _worker = fixture.worker(&[])?;
    fixture.send(&[fixture.event("evt", 10)]).await?;
    fixture.drain().await?;
    fixture.send(&[fixture.event("evt", 99)]).await?;
    Ok((state(10, 1, &["conflict"]), fixture.drain().await?.to_string()))
}

async fn sessions_killed(fixture: &Fixture<'_>) -> Outcome {
    const EVENTS: i64 = 200;
    let bodies: Vec<String> = (0..EVENTS).map(|n| fixture.event(&format!("evt-{n}"), 1)).collect();
    let _worker = fixture.worker(&[])?;
    // Let the worker start first: losing the database during startup would make it exit.
    let (first, rest) = bodies.split_at(20);
    fixture.send(first).await?;
    fixture.drain().await?;
    for batch in rest.chunks(20) {
        fixture.send(batch).await?;
        tokio::time::sleep(Duration::from_millis(50)).await;
        fixture.harness.end_sessions()?;
    }
    Ok((state(EVENTS, EVENTS, &[]), fixture.drain().await?.to_string()))
}

async fn two_processes(fixture: &Fixture<'_>) -> Outcome {
    const EVENTS: i64 = 200;
    let bodies: Vec<String> =
        (0..2 * EVENTS).map(|n| fixture.event(&format!("evt-{}", n % EVENTS), 1)).collect();
    fixture.send(&bodies).await?;
    let _workers = (fixture.worker(&[])?, fixture.worker(&[])?);
    Ok((state(EVENTS, EVENTS, &[]), fixture.drain().await?.to_string()))
}

async fn poison_message(fixture: &Fixture<'_>) -> Outcome {
    let _worker = fixture.worker(&[])?;
    fixture.send(&["not an event".to_owned()]).await?;
    fixture.drain().await?;
    let fractional = fixture.event("evt-bad", 1).replace("\"points\":1", "\"points\":1.5");
    fixture.send(&[fixture.event("evt-1", 1), fractional, fixture.event("evt-2", 1)]).await?;
    Ok((state(2, 2, &["malformed", "rejected"]), fixture.drain().await?.to_string()))
}
