//! The drill environment: a scratch database, an emulated queue and worker processes.

use std::cell::RefCell;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use diesel::prelude::*;
use diesel::result::QueryResult;
use diesel::sql_types::BigInt;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use crate::cli::emulator::start_embedded;
use crate::cli::failure::{Failure, Result};
use crate::cli::output::plural;
use crate::cmq::{Client, MAX_BATCH_MESSAGES};
use crate::config::Config;
use crate::emulator::queue::Attributes;
use crate::emulator::{Emulator, QueueSpec};
use crate::event::Envelope;
use crate::store::{
    DatabaseUrl, DbConnection, HeldFilter, OutboxFilter, Scratch, Store, list_held, list_outgoing,
    migrate,
};
use crate::support::failpoint::{FailPoint, announcement};

const POOL_SIZE: u32 = 4;
const STEP_TIMEOUT: Duration = Duration::from_secs(30);
const DATABASE_VARIABLE: &str = "HAPAX_DRILL_DATABASE";
/// A killed worker's message is redelivered after this visibility timeout.
pub const VISIBILITY_SECONDS: u64 = 2;

pub struct Harness {
    directory: tempfile::TempDir,
    scratch: Scratch,
    /// Connects to the user's database, to create and drop the scratch schema.
    parent: Store,
    store: Store,
    pub emulator: Emulator,
    client: Client,
}

impl Harness {
    /// Uses a temporary SQLite file if `config` is `None`.
    pub fn set_up(config: Option<&Config>) -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let name = format!("hapax_drill_{}", std::process::id());
        let parent = match config {
            Some(config) => config.database.url.clone(),
            None => {
                let url = format!("sqlite://{}", directory.path().join("app.db").display());
                url.parse::<DatabaseUrl>().map_err(Failure::usage)?
            }
        };
        let scratch = Scratch::new(&parent, &name);
        let (parent, store) =
            (Store::new(parent, POOL_SIZE), Store::new(scratch.url.clone(), POOL_SIZE));
        let (emulator, client) = start_embedded(Vec::new())?;
        let harness = Self { directory, scratch, parent, store, emulator, client };
        let hint = "drills need permission to create a schema (PostgreSQL) or a database (MySQL)";
        let created = harness.with_parent(|parent| harness.scratch.create(parent));
        created.map_err(|failure| format!("{}; {hint}", failure.text))?;
        let remove = |_: &Failure| _ = harness.with_parent(|parent| harness.scratch.remove(parent));
        harness.create_tables().inspect_err(remove)?;
        Ok(harness)
    }

    fn create_tables(&self) -> Result {
        let table = "CREATE TABLE drill_account (id BIGINT PRIMARY KEY, balance BIGINT NOT NULL)";
        let work = |connection: &mut DbConnection| {
            migrate(connection)?;
            diesel::sql_query(table).execute(connection).map(drop).map_err(Failure::runtime)
        };
        self.store.run_alone(work)?
    }

    pub fn has_sessions(&self) -> bool {
        self.scratch.url.kind().is_server
    }

    pub async fn tear_down(self) -> Result {
        let Self { scratch, parent, store, emulator, .. } = self;
        emulator.stop().await;
        drop(store);
        parent.run_alone(|connection| scratch.remove(connection))?.map_err(Failure::runtime)
    }

    pub fn fixture(&self, number: i64) -> Result<Fixture<'_>> {
        let queue = format!("drill-{number}");
        let spec = format!("{queue}:visibility_timeout={VISIBILITY_SECONDS}");
        let QueueSpec { name, attributes } = spec.parse()?;
        self.emulator.with_broker(|broker, now| {
            broker.create_queue(now, &target_queue(&name), Attributes::default())?;
            broker.create_queue(now, &name, attributes).map(drop)
        })?;
        let insert = format!("INSERT INTO drill_account VALUES ({number}, 0)");
        self.store.transact_here(|tx| diesel::sql_query(&insert).execute(tx))?;
        Ok(Fixture { harness: self, number, queue, forwarded: RefCell::default() })
    }

    pub fn end_sessions(&self) -> Result<usize> {
        self.with_parent(|parent| self.scratch.end_sessions(parent))
    }

    fn with_parent<T>(&self, work: impl FnOnce(&mut DbConnection) -> QueryResult<T>) -> Result<T> {
        self.parent.run_alone(work)?.map_err(Failure::runtime)
    }
}

pub struct Fixture<'a> {
    pub harness: &'a Harness,
    number: i64,
    queue: String,
    /// Event ids received by the outbox target, including duplicates.
    forwarded: RefCell<Vec<String>>,
}

fn target_queue(queue: &str) -> String {
    format!("{queue}-next")
}

pub struct State {
    pub balance: i64,
    pub claims: i64,
    /// Hold reasons, sorted.
    pub held: Vec<String>,
    pub queued: usize,
    /// Number of distinct messages received by the outbox target.
    pub forwarded: usize,
}

impl std::fmt::Display for State {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { balance, claims, held, queued, forwarded } = self;
        let held = if held.is_empty() { "nothing".to_owned() } else { held.join(" and ") };
        let claims = plural(claims, "claim");
        write!(
            f,
            "balance {balance}, {claims}, {held} held, {queued} queued, {forwarded} forwarded"
        )
    }
}

impl Fixture<'_> {
    pub fn event(&self, id: &str, points: i64) -> String {
        let account = self.number;
        format!(
            r#"{{"event_id":"{id}","event_type":"drill","payload":{{"account":{account},"points":{points}}}}}"#
        )
    }

    pub async fn send(&self, bodies: &[String]) -> Result {
        for batch in bodies.chunks(MAX_BATCH_MESSAGES) {
            self.harness.client.batch_send_message(&self.queue, batch, 0).await?;
        }
        Ok(())
    }

    /// Starts a worker. `args` select the fault to inject.
    pub fn worker(&self, args: &[&str]) -> Result<Worker> {
        let file = self.write_config()?;
        let program = std::env::current_exe()?;
        let mut command = Command::new(program);
        // The URL may contain a password, so keep it out of the file.
        command.env(DATABASE_VARIABLE, self.harness.scratch.url.expose());
        command.arg("drill-worker").args(args).arg("--config").arg(file);
        Worker::start(command)
    }

    fn write_config(&self) -> Result<PathBuf> {
        let text = format!(
            r#"
            consumer = "{queue}"
            [database]
            url = "${{{DATABASE_VARIABLE}}}"
            pool_size = {POOL_SIZE}
            [credentials]
            secret_id = "emulator"
            secret_key = "emulator"
            [[queue]]
            name = "{queue}"
            endpoint = "{endpoint}"
            polling_wait = "1s"
            [[applier]]
            event_type = "drill"
            sql = "UPDATE drill_account SET balance = balance + :points WHERE id = :account"
            rows = 1
            [[applier.emit]]
            target = "next"
            [[target]]
            name = "next"
            queue = "{target_queue}"
            endpoint = "{endpoint}"
            timeout = "1s"
            "#,
            queue = self.queue,
            target_queue = target_queue(&self.queue),
            endpoint = self.harness.emulator.endpoint(),
        );
        let file = self.harness.directory.path().join(format!("{}.toml", self.queue));
        std::fs::write(&file, text)?;
        Ok(file)
    }

    pub fn state(&self) -> Result<State> {
        #[derive(QueryableByName)]
        struct Row {
            #[diesel(sql_type = BigInt)]
            balance: i64,
            #[diesel(sql_type = BigInt)]
            claims: i64,
        }
        let (number, consumer) = (self.number, self.queue.as_str());
        let sql = format!(
            "SELECT balance, (SELECT count(*) FROM processed_event p JOIN processed_event_type t
                 ON t.id = p.event_type WHERE t.consumer = '{consumer}') AS claims
             FROM drill_account WHERE id = {number}"
        );
        let (row, held) = self.harness.store.read_here(|tx| {
            let row: Row = diesel::sql_query(&sql).get_result(tx)?;
            Ok((row, list_held(tx, consumer, &HeldFilter::default(), 100)?))
        })?;
        let mut held: Vec<String> = held.into_iter().map(|message| message.reason).collect();
        held.sort_unstable();
        let mut forwarded = self.receive_forwarded();
        forwarded.sort_unstable();
        forwarded.dedup();
        let (queued, forwarded) = (self.queued(), forwarded.len());
        Ok(State { balance: row.balance, claims: row.claims, held, queued, forwarded })
    }

    fn has_pending_work(&self) -> Result<bool> {
        let (held, unsent) = self.harness.store.read_here(|tx| {
            let held = list_held(tx, &self.queue, &HeldFilter::default(), 100)?;
            Ok((held, list_outgoing(tx, &self.queue, &OutboxFilter::default(), 1)?))
        })?;
        Ok(held.iter().any(|message| message.next_try.is_some()) || !unsent.is_empty())
    }

    /// Number of messages received by the outbox target, including duplicates.
    pub fn copies(&self) -> usize {
        self.receive_forwarded().len()
    }

    fn receive_forwarded(&self) -> Vec<String> {
        let mut forwarded = self.forwarded.borrow_mut();
        self.harness.emulator.with_broker(|broker, now| {
            let Ok(target_queue) = broker.queue(&target_queue(&self.queue)) else { return };
            loop {
                let received = target_queue.queue.receive(now, MAX_BATCH_MESSAGES);
                if received.is_empty() {
                    return;
                }
                for message in received {
                    _ = target_queue.queue.delete(now, &message.receipt_handle);
                    let event = Envelope::default().read(&String::from_utf8_lossy(&message.body));
                    forwarded.push(event.map_or("malformed".to_owned(), |event| event.id));
                }
            }
        });
        forwarded.clone()
    }

    fn queued(&self) -> usize {
        self.harness.emulator.with_broker(|broker, now| {
            broker.queue(&self.queue).map_or(0, |queue| {
                let counts = queue.queue.counts(now);
                counts.active + counts.inactive + counts.delayed
            })
        })
    }

    /// Waits for the queue, the retries and the outbox to drain, and returns the final state.
    pub async fn drain(&self) -> Result<State> {
        // Progress resets the timeout, so that a slow machine does not fail the drill.
        let (mut left, mut last_progress) = (self.queued(), Instant::now());
        while (left > 0 || self.has_pending_work()?) && last_progress.elapsed() < STEP_TIMEOUT {
            tokio::time::sleep(Duration::from_millis(20)).await;
            let before = std::mem::replace(&mut left, self.queued());
            if left != before {
                last_progress = Instant::now();
            }
        }
        self.state()
    }
}

/// A worker process, killed on drop.
pub struct Worker {
    child: Child,
    lines: UnboundedReceiver<String>,
}

impl Worker {
    fn start(mut command: Command) -> Result<Self> {
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut child = command.spawn()?;
        let (sender, lines) = unbounded_channel();
        if let Some(output) = child.stdout.take() {
            std::thread::spawn(move || {
                let lines = BufReader::new(output).lines().map_while(Result::ok);
                lines.for_each(|line| _ = sender.send(line));
            });
        }
        Ok(Self { child, lines })
    }

    pub async fn wait_for(&mut self, point: FailPoint) -> Result {
        let expected = announcement(point);
        let deadline = (Instant::now() + STEP_TIMEOUT).into();
        while let Ok(Some(line)) = tokio::time::timeout_at(deadline, self.lines.recv()).await {
            if line == expected {
                return Ok(());
            }
        }
        Err(Failure::runtime(format!("the worker did not reach {point:?}")))
    }

    pub fn kill(&mut self) {
        _ = self.child.kill();
        _ = self.child.wait();
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.kill();
    }
}
