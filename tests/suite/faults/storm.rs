//! Everything at once: workers killed, answers lost, sessions ended, the server stopped; events sent more
//! than once, some with another payload, some settled by a person; one worker behind a transaction pooler, one with an
//! older configuration that calls a procedure. Then the books have to balance.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::common::{
    DEADLINE, Database, Kind, Mood, PgBouncer, PrivateServer, Process, Receiver, client,
    config_text, emulator, eventually, hapax, kill_one, left_in, random, run, send_all, store_with,
    until_applied,
};
use hapax::emulator::{Emulator, Fault};
use hapax::store::Store;
use rand::Rng;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};

crate::on_each_database!(nothing_is_lost_or_applied_twice_in_a_storm);

/// Few accounts make many deadlocks, of which each costs PostgreSQL a second; a storm of a million
/// messages needs more of them to come to an end.
fn accounts() -> i64 {
    given("TEST_STORM_ACCOUNTS", 50) as i64
}

fn given(name: &str, otherwise: u64) -> u64 {
    std::env::var(name).map_or(otherwise, |text| text.parse().unwrap())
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

/// The next station of a transfer.
const TELLING: &str = r#"
        [[applier.emit]]
        target = "payments"
        body = { account_id = ":to", points = ":amount" }
"#;

/// What an older configuration does not know: a type, and that claims of it are forgotten one day.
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

/// The transfer as a procedure, where there are any, and the applier that calls it.
fn older_applier(database: &Database) -> String {
    match database.kind {
        Kind::Sqlite => return format!("{TRANSFER}{TELLING}"),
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
    format!("{begin}sql = \"CALL transfer(:from, :to, :amount)\"\n{TELLING}")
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
    let newer = text(&format!("{TRANSFER}{TELLING}{BONUS}"));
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

/// What was sent, and what has to come of it.
#[derive(Default)]
struct Ledger {
    events: i64,
    messages: u64,
    conflicts: i64,
    /// The sum of all bonuses.
    given: i64,
    balances: HashMap<i64, i64>,
    /// What the next station has to have of each account.
    told: HashMap<i64, i64>,
    /// Reused ids are sent when the first payload is surely applied.
    reused: Vec<String>,
    /// To an account that there is not: a person settles them.
    strangers: Vec<String>,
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
    fn more(&mut self, random: &mut StdRng, events: usize) -> Vec<String> {
        let (mut bodies, accounts) = (Vec::new(), accounts());
        for _ in 0..events {
            let mut account = || random.random_range(1..=accounts);
            let (from, to) = (account(), account());
            let amount = random.random_range(1..=9);
            self.events += 1;
            match random.random_range(0..200) {
                0 => {
                    self.strangers.push(body(self.events, from, 0, amount));
                    bodies.push(body(self.events, from, 0, amount));
                    continue;
                }
                1..10 => {
                    *self.balances.entry(to).or_insert(0) += amount;
                    self.given += amount;
                    bodies.extend(vec![bonus(self.events, to, amount); 2]);
                    continue;
                }
                _ => {}
            }
            *self.balances.entry(from).or_insert(0) -= amount;
            *self.balances.entry(to).or_insert(0) += amount;
            *self.told.entry(to).or_insert(0) += amount;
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

/// What was done to the service.
#[derive(Debug, Default)]
struct Harm {
    kills: u64,
    network_faults: u64,
    sessions: u64,
    restarts: u64,
}

impl Harm {
    fn inflict(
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
                let fault = [Fault::Gateway(503), Fault::LoseAnswer, Fault::Truncate, Fault::Html]
                    .choose(random)
                    .unwrap()
                    .clone();
                emulator.inject(action, &fault, 1);
                self.network_faults += 1;
            }
            85..99 => {
                if let Some(server) = server {
                    self.sessions += u64::from(kill_one(killer, server.kind()));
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
    let (kills, messages) = (given("TEST_STORM_KILLS", 15), given("TEST_STORM_MESSAGES", 3_000));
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
    let (mut ledger, mut harm) = (Ledger::default(), Harm::default());
    let began = Instant::now();
    while harm.kills < kills || ledger.messages < messages {
        assert!(began.elapsed() < DEADLINE * 60, "{harm:?} of {kills} kills");
        let share = (messages / kills.max(1)).clamp(100, 5_000) as usize;
        if left_in(&emulator, "orders") < 10 * share {
            let bodies = ledger.more(&mut random, share / 2);
            send_all(&client, "orders", &bodies).await;
        }
        harm.inflict(&mut random, &mut workers, &start, &emulator, server.as_ref(), &killer);
        receiver
            .set_mood(*[Mood::Willing, Mood::Willing, Mood::Moody].choose(&mut random).unwrap());
        tokio::time::sleep(Duration::from_millis(random.random_range(50..400))).await;
    }
    emulator.heal();
    receiver.set_mood(Mood::Willing);
    // Whichever was killed last may not have come back: a start without a database ends.
    workers = (0..files.len()).map(&start).collect();
    settle_by_hand(&database, &files[0], ledger.strangers.len()).await;
    until_applied(&emulator, "orders", &database, &files[0]).await;
    // What a person has settled stays so, also when the account is there and copies come.
    database.execute("INSERT INTO account VALUES (0, 0)");
    send_all(&client, "orders", &ledger.strangers).await;
    ledger.conflicts = ledger.reused.len() as i64;
    let reused = std::mem::take(&mut ledger.reused);
    send_all(&client, "orders", &reused).await;
    until_applied(&emulator, "orders", &database, &files[0]).await;
    let unsent = || database.number("SELECT count(*) FROM outbox_message");
    eventually("all is sent", || unsent() == 0).await;
    drop(workers);
    println!(
        "{kind:?}: {} events, {} messages, {harm:?}, {} ids reused, in {:.0} s",
        ledger.events,
        ledger.messages + reused.len() as u64,
        ledger.conflicts,
        began.elapsed().as_secs_f32()
    );
    balance(&database, &ledger);
    for account in 1..=accounts() {
        let told = ledger.told.get(&account).copied().unwrap_or(0);
        assert_eq!(receiver.balance(account), told, "what the next station has of {account}");
    }
}

/// A person finds the events without an account, and has done by hand what they wanted.
async fn settle_by_hand(database: &Database, file: &Path, strangers: usize) {
    let body = match database.kind {
        Kind::Sqlite => "CAST(body AS TEXT)",
        Kind::Postgres => "convert_from(body, 'UTF8')",
        Kind::Mysql => "CONVERT(body USING utf8mb4)",
    };
    let sql = format!("SELECT id AS value FROM held_message WHERE {body} LIKE '%\"to\":0,%'");
    let (start, mut settled) = (Instant::now(), 0);
    while settled < strangers {
        assert!(start.elapsed() < DEADLINE * 10, "{settled} of {strangers} are settled");
        let ids = database.texts(&sql);
        if !ids.is_empty() {
            let mut command = hapax();
            command.args(["held", "discard", "--yes", "--note", "paid by hand", "--config"]);
            // A copy may be held once more after its event was settled.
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

fn balance(database: &Database, ledger: &Ledger) {
    let mut violations = Vec::new();
    let found = balances(database);
    for account in 1..=accounts() {
        let is = found.get(&account).copied();
        let should = ledger.balances.get(&account).copied().unwrap_or(0);
        if is != Some(should) {
            violations.push(format!("account {account}: {is:?} instead of {should}"));
        }
    }
    let held = database.held();
    let why =
        "SELECT concat_ws(' ', event_id, event_type, reason, detail, tries, failing_since) AS value
               FROM held_message WHERE reason <> 'conflict'";
    println!("{:#?}", database.texts(why));
    if database.processed() != ledger.events {
        violations.push(format!("{} claims of {}", database.processed(), ledger.events));
    }
    if held.len() as i64 != ledger.conflicts || held.iter().any(|reason| reason != "conflict") {
        violations.push(format!("held: {held:?} instead of {} conflicts", ledger.conflicts));
    }
    assert_eq!(violations, Vec::<String>::new());
    assert_eq!(database.number("SELECT sum(balance) FROM account"), ledger.given);
    assert_eq!(database.balance(0), 0, "what a person settled is not applied");
}
