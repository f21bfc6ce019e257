//! Combines killed workers, lost responses, killed sessions and server crashes with duplicate,
//! conflicting and discarded events. One worker runs behind a transaction pooler, and one has an
//! older configuration that calls a procedure. At the end, every balance must be correct.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::common::{
    DEADLINE, Database, Kind, Mood, PgBouncer, PrivateServer, Process, Receiver, client,
    config_text, emulator, eventually, hapax, kill_random_session, left_in, random, run, send_all,
    store_with, until_applied,
};
use hapax::emulator::{Emulator, Fault};
use hapax::store::Store;
use rand::Rng;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};

crate::on_each_database!(nothing_is_lost_or_applied_twice_in_a_storm);

/// Few accounts cause many deadlocks, and each costs PostgreSQL a second. A run with a million
/// messages needs more accounts to finish.
fn accounts() -> i64 {
    env_or("TEST_STORM_ACCOUNTS", 50) as i64
}

fn env_or(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap())
}

/// Moves an amount from one account to another.
const TRANSFER: &str = r#"
        [[applier]]
        event_type = "transfer"
        sql = [
            "UPDATE account SET balance = balance - :amount WHERE id = :from",
            "UPDATE account SET balance = balance + :amount WHERE id = :to",
        ]
        rows = 1
"#;

/// Reports each transfer to the outbox target.
const EMIT: &str = r#"
        [[applier.emit]]
        target = "payments"
        body = { account_id = ":to", points = ":amount" }
"#;

/// An event type and retention policy that the older configuration lacks.
const BONUS: &str = r#"
        [[applier]]
        event_type = "bonus"
        sql = "UPDATE account SET balance = balance + :amount WHERE id = :to"
        rows = 1
        [[retention]]
        event_type = "bonus"
        keep = "60 days"
        event_time = "occurred_at"
        producer_retries = "1 day"
"#;

/// Creates the transfer procedure and returns an applier that calls it. SQLite uses plain SQL.
fn older_applier(database: &Database) -> String {
    match database.kind {
        Kind::Sqlite => return format!("{TRANSFER}{EMIT}"),
        Kind::Postgres => database.batch(
            "CREATE PROCEDURE transfer(a bigint, b bigint, n bigint) LANGUAGE plpgsql AS $$ BEGIN
                 UPDATE account SET balance = balance - n WHERE id = a;
                 UPDATE account SET balance = balance + n WHERE id = b;
                 IF NOT FOUND THEN RAISE EXCEPTION 'there is no account %', b; END IF;
             END $$",
        ),
        Kind::Mysql => database.batch(
            "CREATE PROCEDURE transfer(a BIGINT, b BIGINT, n BIGINT) BEGIN
                 UPDATE account SET balance = balance - n WHERE id = a;
                 UPDATE account SET balance = balance + n WHERE id = b;
                 IF ROW_COUNT() <> 1 THEN
                     SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'there is no such account';
                 END IF;
             END",
        ),
    }
    let (begin, _) = TRANSFER.split_once("sql = ").unwrap();
    format!("{begin}sql = \"CALL transfer(:from, :to, :amount)\"\n{EMIT}")
}

/// A configuration for each worker.
fn configurations(
    database: &Database,
    emulator: &Emulator,
    receiver: &Receiver,
    pooler: Option<&PgBouncer>,
) -> Vec<PathBuf> {
    let url = &receiver.url;
    let common = format!(
        "[log]\nfilter = \"warn\"\n[[target]]\nname = \"payments\"\nurl = \"{url}\"\ntimeout = \"1s\"\n"
    );
    let text =
        |applier: &str| config_text(database, &emulator.endpoint(), &format!("{applier}{common}"));
    let newer = text(&format!("{TRANSFER}{EMIT}{BONUS}"));
    let pooled = match pooler {
        Some(pooler) => {
            let mut url: url::Url = database.url.parse().unwrap();
            url.set_port(Some(pooler.port)).unwrap();
            newer.replace(&database.url, url.as_str())
        }
        None => newer.clone(),
    };
    let files = [("newer", newer), ("pooled", pooled), ("older", text(&older_applier(database)))];
    let write = |(name, text): (&str, String)| {
        let file = database.folder.path().join(format!("{name}.toml"));
        std::fs::write(&file, text).unwrap();
        file
    };
    files.into_iter().map(write).collect()
}

/// The events sent and their expected results.
#[derive(Default)]
struct Ledger {
    events: i64,
    messages: u64,
    conflicts: i64,
    /// The sum of all bonuses.
    bonus_total: i64,
    balances: HashMap<i64, i64>,
    /// The expected balances at the outbox target.
    emitted: HashMap<i64, i64>,
    /// Conflicting bodies, sent only after the originals have been applied.
    reused: Vec<String>,
    /// Transfers to a missing account, which an operator discards.
    orphans: Vec<String>,
}

fn body(id: i64, from: i64, to: i64, amount: i64) -> String {
    format!(
        r#"{{"event_id":"evt-{id}","event_type":"transfer","payload":{{"from":{from},"to":{to},"amount":{amount}}}}}"#
    )
}

fn bonus(id: i64, to: i64, amount: i64) -> String {
    let now = chrono::Utc::now().date_naive();
    format!(
        r#"{{"event_id":"evt-{id}","event_type":"bonus","occurred_at":"{now}T00:00:00Z","payload":{{"to":{to},"amount":{amount}}}}}"#
    )
}

impl Ledger {
    /// Bodies of new events, one to three copies of each.
    fn generate(&mut self, random: &mut StdRng, events: usize) -> Vec<String> {
        let (mut bodies, accounts) = (Vec::new(), accounts());
        for _ in 0..events {
            let mut account = || random.random_range(1..=accounts);
            let (from, to) = (account(), account());
            let amount = random.random_range(1..=9);
            self.events += 1;
            match random.random_range(0..200) {
                0 => {
                    self.orphans.push(body(self.events, from, 0, amount));
                    bodies.push(body(self.events, from, 0, amount));
                    continue;
                }
                1..10 => {
                    *self.balances.entry(to).or_insert(0) += amount;
                    self.bonus_total += amount;
                    bodies.extend(vec![bonus(self.events, to, amount); 2]);
                    continue;
                }
                _ => {}
            }
            *self.balances.entry(from).or_insert(0) -= amount;
            *self.balances.entry(to).or_insert(0) += amount;
            *self.emitted.entry(to).or_insert(0) += amount;
            let body_of = |amount| body(self.events, from, to, amount);
            bodies.extend(vec![body_of(amount); random.random_range(1..=3)]);
            if random.random_range(0..100) == 0 {
                self.reused.push(body_of(amount + 1));
            }
        }
        bodies.shuffle(random);
        self.messages += bodies.len() as u64;
        bodies
    }
}

/// The number of faults injected, by kind.
#[derive(Debug, Default)]
struct Faults {
    kills: u64,
    network_faults: u64,
    sessions: u64,
    restarts: u64,
}

impl Faults {
    fn inject_one(
        &mut self,
        random: &mut StdRng,
        workers: &mut [Process],
        start: &dyn Fn(usize) -> Process,
        emulator: &Emulator,
        server: Option<&PrivateServer>,
        killer: &Store,
    ) {
        match random.random_range(0..100) {
            0..60 => {
                let victim = random.random_range(0..workers.len());
                workers[victim] = start(victim);
                self.kills += 1;
            }
            60..85 => {
                let action = ["BatchReceiveMessage", "BatchDeleteMessage"].choose(random).unwrap();
                let fault =
                    [Fault::Gateway(503), Fault::LoseResponse, Fault::Truncate, Fault::Html]
                        .choose(random)
                        .unwrap()
                        .clone();
                emulator.inject(action, &fault, 1);
                self.network_faults += 1;
            }
            85..99 => {
                if let Some(server) = server {
                    self.sessions += u64::from(kill_random_session(killer, server.kind()));
                }
            }
            _ => {
                if let Some(server) = server {
                    server.stop();
                    server.start();
                    self.restarts += 1;
                }
            }
        }
    }
}

async fn nothing_is_lost_or_applied_twice_in_a_storm(kind: Kind) {
    let (kills, messages) = (env_or("TEST_STORM_KILLS", 15), env_or("TEST_STORM_MESSAGES", 3_000));
    let mut random = random();
    let server = (kind != Kind::Sqlite).then(|| PrivateServer::start_new(kind));
    let database = match &server {
        Some(server) => Database::on(server),
        None => Database::new(kind),
    };
    let database = database.with_accounts(accounts());
    let emulator = emulator(&["orders:visibility_timeout=3"]);
    let client = client(&emulator.endpoint());
    let pooler =
        (kind == Kind::Postgres).then(|| PgBouncer::in_front_of(&database.url.parse().unwrap()));
    let receiver = Receiver::start();
    let files = configurations(&database, &emulator, &receiver, pooler.as_ref());
    let start = |worker: usize| {
        let mut command = hapax();
        command.args(["run", "--config"]).arg(&files[worker]);
        Process::start(command)
    };
    let mut workers: Vec<Process> = (0..files.len()).map(&start).collect();
    let killer = store_with(&database.url, 1);
    let (mut ledger, mut faults) = (Ledger::default(), Faults::default());
    let began = Instant::now();
    while faults.kills < kills || ledger.messages < messages {
        assert!(began.elapsed() < DEADLINE * 60, "{faults:?} of {kills} kills");
        let share = (messages / kills.max(1)).clamp(100, 5_000) as usize;
        if left_in(&emulator, "orders") < 10 * share {
            let bodies = ledger.generate(&mut random, share / 2);
            send_all(&client, "orders", &bodies).await;
        }
        faults.inject_one(&mut random, &mut workers, &start, &emulator, server.as_ref(), &killer);
        receiver
            .set_mood(*[Mood::Accepts, Mood::Accepts, Mood::Flaky].choose(&mut random).unwrap());
        tokio::time::sleep(Duration::from_millis(random.random_range(50..400))).await;
    }
    emulator.heal();
    receiver.set_mood(Mood::Accepts);
    // Restart all workers, because one that started while the database was down may have exited.
    workers = (0..files.len()).map(&start).collect();
    discard_orphans(&database, &files[0], ledger.orphans.len()).await;
    until_applied(&emulator, "orders", &database, &files[0]).await;
    // Copies of discarded events must not be applied, even after the account is created.
    database.execute("INSERT INTO account VALUES (0, 0)");
    send_all(&client, "orders", &ledger.orphans).await;
    ledger.conflicts = ledger.reused.len() as i64;
    let reused = std::mem::take(&mut ledger.reused);
    send_all(&client, "orders", &reused).await;
    until_applied(&emulator, "orders", &database, &files[0]).await;
    let unsent = || database.number("SELECT count(*) FROM outbox_message");
    eventually("the outbox is empty", || unsent() == 0).await;
    drop(workers);
    println!(
        "{kind:?}: {} events, {} messages, {faults:?}, {} ids reused, in {:.0} s",
        ledger.events,
        ledger.messages + reused.len() as u64,
        ledger.conflicts,
        began.elapsed().as_secs_f32()
    );
    assert_balanced(&database, &ledger);
    for account in 1..=accounts() {
        let emitted = ledger.emitted.get(&account).copied().unwrap_or(0);
        assert_eq!(receiver.balance(account), emitted, "account {account} at the target");
    }
}

/// Discards the transfers to the missing account, as an operator would.
async fn discard_orphans(database: &Database, file: &Path, orphans: usize) {
    let body = match database.kind {
        Kind::Sqlite => "CAST(body AS TEXT)",
        Kind::Postgres => "convert_from(body, 'UTF8')",
        Kind::Mysql => "CONVERT(body USING utf8mb4)",
    };
    let sql = format!("SELECT id AS value FROM held_message WHERE {body} LIKE '%\"to\":0,%'");
    let (start, mut settled) = (Instant::now(), 0);
    while settled < orphans {
        assert!(start.elapsed() < DEADLINE * 10, "{settled} of {orphans} are settled");
        let ids = database.texts(&sql);
        if !ids.is_empty() {
            let mut command = hapax();
            command.args(["held", "discard", "--yes", "--note", "paid by hand", "--config"]);
            // A copy may be held again after its event was discarded.
            let (_, output, _) = run(command.arg(file).args(&ids));
            settled += output.lines().filter(|line| line.contains("discarded; no copy")).count();
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

fn balances(database: &Database) -> HashMap<i64, i64> {
    let concat = match database.kind {
        Kind::Mysql => "concat(id, ' ', balance)",
        _ => "id || ' ' || balance",
    };
    let rows = database.texts(&format!("SELECT {concat} AS value FROM account"));
    let pair = |row: &String| {
        let (account, balance) = row.split_once(' ').unwrap();
        (account.parse().unwrap(), balance.parse().unwrap())
    };
    rows.iter().map(pair).collect()
}

fn assert_balanced(database: &Database, ledger: &Ledger) {
    let mut violations = Vec::new();
    let found = balances(database);
    for account in 1..=accounts() {
        let actual = found.get(&account).copied();
        let expected = ledger.balances.get(&account).copied().unwrap_or(0);
        if actual != Some(expected) {
            violations.push(format!("account {account}: {actual:?} instead of {expected}"));
        }
    }
    let held = database.held();
    let details =
        "SELECT concat_ws(' ', event_id, event_type, reason, detail, tries, failing_since) AS value
               FROM held_message WHERE reason <> 'conflict'";
    println!("{:#?}", database.texts(details));
    if database.processed() != ledger.events {
        violations.push(format!("{} claims of {}", database.processed(), ledger.events));
    }
    if held.len() as i64 != ledger.conflicts || held.iter().any(|reason| reason != "conflict") {
        violations.push(format!("held: {held:?} instead of {} conflicts", ledger.conflicts));
    }
    assert_eq!(violations, Vec::<String>::new());
    assert_eq!(database.number("SELECT sum(balance) FROM account"), ledger.bonus_total);
    assert_eq!(database.balance(0), 0, "discarded events must not be applied");
}
