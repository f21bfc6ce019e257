//! What the tests share: real databases, the real emulator, real processes.
#![allow(dead_code, unused_imports)]

pub mod browser;
mod pgbouncer;
mod receiver;
mod server;
mod splitter;
mod wire;

use std::future::Future;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use diesel::prelude::*;
use diesel::sql_types::{BigInt, Binary, Text};
use hapax::cmq::{Client, Credentials, Endpoint};
use hapax::config::Config;
use hapax::emulator::{Emulator, EmulatorOptions};
use hapax::store::{Store, StoreError};
use hapax::{Applier, RunningService, Service, ServiceError};
use hapax::{Observation, Observer};
pub use pgbouncer::{PgBouncer, SERVER_CONNECTIONS};
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
pub use receiver::{Mood, Receiver};
pub use server::{PrivateServer, as_user, free_port};
pub use splitter::Splitter;
pub use wire::{Cut, Wire};

/// A generator whose numbers are the same in each run, unless the variable `SEED` begins it elsewhere.
pub fn random() -> StdRng {
    let seed = std::env::var("SEED").map_or(1, |seed| seed.parse().expect("SEED is a number"));
    println!("SEED={seed}");
    StdRng::seed_from_u64(seed)
}

/// Longest wait for anything that a test waits for.
pub const DEADLINE: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    Sqlite,
    Postgres,
    Mysql,
}

#[derive(QueryableByName)]
struct Number {
    #[diesel(sql_type = BigInt)]
    value: i64,
}

/// An empty database of a test's own; it is gone afterwards.
pub struct Database {
    pub kind: Kind,
    pub url: String,
    pub folder: tempfile::TempDir,
    /// Of a database that has to be dropped.
    name: Option<String>,
    /// Of whose pool nothing is used: each has threads, which stay for half a minute, and tests look a hundred times a second.
    looking: OnceLock<Store>,
}

impl Database {
    pub fn new(kind: Kind) -> Self {
        Self::with_options(kind, "")
    }

    /// `options` are appended to CREATE DATABASE.
    pub fn with_options(kind: Kind, options: &str) -> Self {
        static NUMBER: AtomicU32 = AtomicU32::new(0);
        let folder = tempfile::tempdir().unwrap();
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let name = format!("hapax_{}_{number}", std::process::id());
        let url = match kind {
            Kind::Sqlite => format!("sqlite://{}", folder.path().join("test.db").display()),
            Kind::Postgres => {
                execute(&store_at(&postgres_url()), &format!("CREATE DATABASE {name} {options}"));
                format!("{}/{name}", server_of(&postgres_url()))
            }
            Kind::Mysql => {
                execute(&store_at(&mysql_url()), &format!("CREATE DATABASE {name} {options}"));
                format!("{}/{name}", server_of(&mysql_url()))
            }
        };
        Self { kind, url, folder, name: Some(name), looking: OnceLock::new() }
    }

    /// The only database of a server of its own.
    pub fn on(server: &PrivateServer) -> Self {
        Self::at(server.kind(), server.url())
    }

    /// One that is there, and stays.
    pub fn at(kind: Kind, url: String) -> Self {
        let folder = tempfile::tempdir().unwrap();
        Self { kind, url, folder, name: None, looking: OnceLock::new() }
    }

    pub fn store(&self) -> Store {
        store_at(&self.url)
    }

    fn look<T>(&self, work: impl FnOnce(&mut hapax::Tx) -> T) -> Result<T, StoreError> {
        self.looking.get_or_init(|| self.store()).run_alone(work)
    }

    /// The account table with accounts 1 to `accounts`, each with balance 0.
    /// The table appears with its rows: a service that runs meanwhile must not find it without them.
    pub fn with_accounts(self, accounts: i64) -> Self {
        let columns = "id BIGINT PRIMARY KEY, balance BIGINT NOT NULL";
        self.execute(&format!("CREATE TABLE account_in_the_making ({columns})"));
        let rows: Vec<String> = (1..=accounts).map(|id| format!("({id}, 0)")).collect();
        self.execute(&format!("INSERT INTO account_in_the_making VALUES {}", rows.join(", ")));
        self.execute("ALTER TABLE account_in_the_making RENAME TO account");
        self
    }

    pub fn execute(&self, sql: &str) {
        self.look(|connection| diesel::sql_query(sql).execute(connection).unwrap()).unwrap();
    }

    /// Statements that the server takes as text only, such as creating a procedure.
    pub fn batch(&self, sql: &str) {
        use diesel::connection::SimpleConnection;
        self.look(|connection| connection.batch_execute(sql)).unwrap().unwrap();
    }

    pub fn number(&self, sql: &str) -> i64 {
        let integer = match self.kind {
            Kind::Mysql => "SIGNED",
            Kind::Sqlite | Kind::Postgres => "BIGINT",
        };
        let sql = format!("SELECT CAST(({sql}) AS {integer}) AS value");
        let query = |connection: &mut hapax::Tx| {
            diesel::sql_query(&sql).get_result::<Number>(connection).unwrap().value
        };
        self.look(query).unwrap()
    }

    pub fn texts(&self, sql: &str) -> Vec<String> {
        #[derive(QueryableByName)]
        struct Row {
            #[diesel(sql_type = Text)]
            value: String,
        }
        let text = match self.kind {
            Kind::Mysql => "CHAR",
            Kind::Sqlite | Kind::Postgres => "TEXT",
        };
        let sql = format!("SELECT CAST(value AS {text}) AS value FROM ({sql}) AS found");
        let query =
            |connection: &mut hapax::Tx| diesel::sql_query(&sql).load::<Row>(connection).unwrap();
        self.look(query).unwrap().into_iter().map(|row| row.value).collect()
    }

    /// As [`Self::processed`]; nothing while the server is away.
    pub fn try_processed(&self) -> Option<i64> {
        let count = |connection: &mut hapax::Tx| {
            let query = diesel::sql_query("SELECT count(*) AS value FROM processed_event");
            query.get_result::<Number>(connection).ok().map(|row| row.value)
        };
        self.look(count).ok().flatten()
    }

    /// Whether a server of the kind [`Kind::Mysql`] is MariaDB.
    pub fn is_mariadb(&self) -> bool {
        self.kind == Kind::Mysql && self.number("SELECT VERSION() LIKE '%MariaDB%'") == 1
    }

    /// MySQL 5.7 ignores CHECK constraints and has no JSON_TABLE.
    pub fn is_mysql_5_7(&self) -> bool {
        self.kind == Kind::Mysql && self.number("SELECT VERSION() LIKE '5.7.%'") == 1
    }

    pub fn processed(&self) -> i64 {
        self.number("SELECT count(*) FROM processed_event")
    }

    pub fn balance(&self, account: i64) -> i64 {
        self.number(&format!("SELECT balance FROM account WHERE id = {account}"))
    }

    /// `reason` of each held message, oldest first.
    pub fn held(&self) -> Vec<String> {
        self.texts("SELECT reason AS value FROM held_message ORDER BY id")
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        let Some(name) = &self.name else { return };
        if std::thread::panicking() {
            // A second panic would end all tests. The server is a private one, and goes.
            return;
        }
        match self.kind {
            Kind::Sqlite => {}
            Kind::Postgres => {
                // PostgreSQL 13 has WITH (FORCE).
                let store = store_at(&postgres_url());
                let sessions = format!("FROM pg_stat_activity WHERE datname = '{name}'");
                execute(&store, &format!("SELECT pg_terminate_backend(pid) {sessions}"));
                execute(&store, &format!("DROP DATABASE {name}"));
            }
            Kind::Mysql => execute(&store_at(&mysql_url()), &format!("DROP DATABASE {name}")),
        }
    }
}

/// A user of the server's with few rights, and the URL to connect as him; gone with the guard.
pub struct Guest<'a> {
    database: &'a Database,
    name: String,
    pub url: String,
}

impl<'a> Guest<'a> {
    pub fn of(database: &'a Database, most_connections: u32) -> Self {
        let name = format!("g_{}", database.url.rsplit_once('/').unwrap().1);
        let (scheme, rest) = database.url.split_once("://").unwrap();
        let rest = rest.split_once('@').unwrap().1;
        let url = format!("{scheme}://{name}:p@{rest}");
        match database.kind {
            Kind::Mysql => {
                database.execute(&format!(
                    "CREATE USER {name}@'%' IDENTIFIED BY 'p'
                     WITH MAX_USER_CONNECTIONS {most_connections}"
                ));
                database.execute(&format!("GRANT SELECT ON account TO {name}@'%'"));
            }
            _ => {
                database.execute(&format!(
                    "CREATE ROLE {name} LOGIN PASSWORD 'p' CONNECTION LIMIT {most_connections}"
                ));
                database.execute(&format!("GRANT SELECT ON account TO {name}"));
            }
        }
        Self { database, name, url }
    }
}

impl Guest<'_> {
    /// Lets him read and change all tables that there are, and make others.
    pub fn allow_all(self) -> Self {
        let (database, name) = (self.database, &self.name);
        match database.kind {
            Kind::Mysql => {
                let schema = database.url.rsplit_once('/').unwrap().1;
                database.execute(&format!("GRANT ALL ON {schema}.* TO {name}@'%'"));
            }
            _ => {
                database.execute(&format!("GRANT ALL ON SCHEMA public TO {name}"));
                database.execute(&format!("GRANT ALL ON ALL TABLES IN SCHEMA public TO {name}"));
            }
        }
        self
    }
}

impl Drop for Guest<'_> {
    fn drop(&mut self) {
        let name = &self.name;
        match self.database.kind {
            Kind::Mysql => self.database.execute(&format!("DROP USER {name}@'%'")),
            _ => {
                self.database.execute(&format!("DROP OWNED BY {name}"));
                self.database.execute(&format!("DROP ROLE {name}"));
            }
        }
    }
}

fn postgres_url() -> String {
    from_environment("TEST_POSTGRES_URL")
}

fn mysql_url() -> String {
    from_environment("TEST_MYSQL_URL")
}

/// A variable that tests/run sets.
pub fn from_environment(name: &str) -> String {
    std::env::var(name).unwrap_or_else(|_| {
        panic!("{name} is not set: run the tests with tests/run, which starts the servers")
    })
}

fn server_of(url: &str) -> &str {
    url.rsplit_once('/').unwrap().0
}

pub fn store_at(url: &str) -> Store {
    store_with(url, 4)
}

pub fn store_with(url: &str, connections: u32) -> Store {
    Store::with_patience(url.parse().unwrap(), connections, Duration::from_secs(10))
}

pub fn hasty_store(url: &str, connect_timeout: Duration) -> Store {
    Store::with_patience(url.parse().unwrap(), 4, connect_timeout)
}

fn execute(store: &Store, sql: &str) {
    let run = |connection: &mut hapax::Tx| diesel::sql_query(sql).execute(connection).unwrap();
    store.run_alone(run).unwrap();
}

/// Ends a random connection to `database`, if it has one; the killer's own store is spared.
pub fn kill_one(killer: &Store, kind: Kind) -> bool {
    let kill = |connection: &mut hapax::Tx| {
        let sessions = other_sessions(connection, kind, "");
        let Some(id) = sessions.choose(&mut rand::rng()) else { return false };
        let sql = match kind {
            Kind::Mysql => format!("KILL {id}"),
            _ => format!("SELECT pg_terminate_backend({id})"),
        };
        // It may be gone by itself.
        diesel::sql_query(sql).execute(connection).is_ok()
    };
    killer.run_alone(kill).unwrap()
}

/// The database's sessions other than this one, of which the statement has `text` in it.
pub fn other_sessions(connection: &mut hapax::Tx, kind: Kind, text: &str) -> Vec<i64> {
    #[derive(QueryableByName)]
    struct Row {
        #[diesel(sql_type = BigInt, column_name = "Id")]
        id: i64,
        #[diesel(sql_type = diesel::sql_types::Nullable<Text>, column_name = "db")]
        database: Option<String>,
        #[diesel(sql_type = diesel::sql_types::Nullable<Binary>, column_name = "Info")]
        statement: Option<Vec<u8>>,
    }
    let all = match kind {
        Kind::Sqlite => panic!("SQLite has no sessions"),
        Kind::Postgres => {
            r#"SELECT pid::bigint AS "Id", datname::text AS db, query AS "Info" FROM pg_stat_activity"#
        }
        Kind::Mysql => "SHOW FULL PROCESSLIST",
    };
    let own = match kind {
        Kind::Mysql => {
            "SELECT CAST(CONNECTION_ID() AS SIGNED) AS `Id`, DATABASE() AS db, NULL AS `Info`"
        }
        _ => {
            r#"SELECT pg_backend_pid()::bigint AS "Id", current_database()::text AS db, NULL::text AS "Info""#
        }
    };
    let own: Row = diesel::sql_query(own).get_result(connection).unwrap();
    let all: Vec<Row> = diesel::sql_query(all).load(connection).unwrap();
    let is_meant = |row: &Row| {
        let statement = String::from_utf8_lossy(row.statement.as_deref().unwrap_or_default());
        row.database == own.database && row.id != own.id && statement.contains(text)
    };
    all.into_iter().filter(is_meant).map(|row| row.id).collect()
}

/// A derived table `n` whose column `i` holds 1 to `count`. MySQL 5.7 has no recursive queries.
pub fn number_series(count: i64) -> String {
    let digits: Vec<_> = (0..10).map(|digit| format!("SELECT {digit} AS digit")).collect();
    let digits = digits.join(" UNION ALL ");
    let (terms, tables): (Vec<_>, Vec<_>) = (0..=(count - 1).max(1).ilog10())
        .map(|n| (format!("{} * d{n}.digit", 10_i64.pow(n)), format!("({digits}) AS d{n}")))
        .unzip();
    let (sum, tables) = (terms.join(" + "), tables.join(", "));
    format!("(SELECT 1 + {sum} AS i FROM {tables} ORDER BY i LIMIT {count}) AS n")
}

/// Makes a test of each function on each database, in a module a backend.
#[macro_export]
macro_rules! on_each_database {
    ($($name:ident),* $(,)?) => {
        mod sqlite {
            $(#[test] fn $name() { $crate::common::block_on(super::$name($crate::common::Kind::Sqlite)) })*
        }
        mod postgres {
            $(#[test] fn $name() { $crate::common::block_on(super::$name($crate::common::Kind::Postgres)) })*
        }
        mod mysql {
            $(#[test] fn $name() { $crate::common::block_on(super::$name($crate::common::Kind::Mysql)) })*
        }
    };
}

pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    actix::System::new().block_on(future)
}

/// Polls until `condition` holds; fails the test with `what` after [`DEADLINE`].
pub async fn eventually(what: &str, mut condition: impl FnMut() -> bool) {
    let start = Instant::now();
    while !condition() {
        assert!(start.elapsed() < DEADLINE, "not within {DEADLINE:?}: {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

pub const SECRET_ID: &str = "AKIDtest";
pub const SECRET_KEY: &str = "test-secret-key";

pub fn credentials() -> Credentials {
    Credentials::new(SECRET_ID.into(), SECRET_KEY.to_owned().into(), None)
}

/// An emulator that checks signatures, with queues as on the command line.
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

/// How many messages a queue still has, in whatever state.
pub fn left_in(emulator: &Emulator, queue: &str) -> usize {
    emulator.with_broker(|broker, now| {
        let counts = broker.queue(queue).unwrap().queue.counts(now);
        counts.active + counts.inactive + counts.delayed
    })
}

pub async fn until_empty(emulator: &Emulator, queue: &str) {
    eventually("the queue is empty", || left_in(emulator, queue) == 0).await;
}

/// Waits until nothing is left in the queue, and nothing is held that is tried again without a person.
pub async fn until_settled(emulator: &Emulator, queue: &str, database: &Database) {
    until_empty(emulator, queue).await;
    let on_its_way = "SELECT count(*) FROM held_message WHERE next_try IS NOT NULL";
    eventually("what is held waits for a person", || database.number(on_its_way) == 0).await;
}

/// Waits until everything is applied, or waits for a person. An event that met so many kills that it may be what kills is
/// left to a person, too, who tries it again.
pub async fn until_applied(emulator: &Emulator, queue: &str, database: &Database, file: &Path) {
    let start = Instant::now();
    let on_its_way =
        "SELECT count(*) FROM held_message WHERE next_try IS NOT NULL OR reason = 'given_up'";
    let given_up = "SELECT count(*) FROM held_message WHERE reason = 'given_up'";
    while left_in(emulator, queue) > 0 || database.number(on_its_way) > 0 {
        if database.number(given_up) > 0 {
            let mut command = hapax();
            command.args(["held", "retry", "--all", "--reason", "given_up", "--config"]);
            run(command.arg(file));
        }
        let left = left_in(emulator, queue);
        assert!(start.elapsed() < DEADLINE * 10, "{left} messages are left");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Waits until every message was tried, also those that are in the table because they had to wait.
pub async fn until_tried(emulator: &Emulator, queue: &str, database: &Database) {
    until_empty(emulator, queue).await;
    let waiting = "SELECT count(*) FROM held_message
                   WHERE next_try IS NOT NULL AND reason NOT IN ('failing', 'unknown_type')";
    eventually("each held message was tried", || database.number(waiting) == 0).await;
}

/// A configuration of the queue `orders` and one applier that adds points to an account.
pub fn config_text(database: &Database, endpoint: &str, more: &str) -> String {
    format!(
        r#"
        consumer = "points-service"
        [database]
        url = "{}"
        [credentials]
        secret_id = "{SECRET_ID}"
        secret_key = "{SECRET_KEY}"
        [[queue]]
        name = "orders"
        endpoint = "{endpoint}"
        polling_wait = "1s"
        {more}
        "#,
        database.url
    )
}

pub const POINTS_APPLIER: &str = r#"
        [[applier]]
        event_type = "points.awarded"
        sql = "UPDATE account SET balance = balance + :points WHERE id = :account_id"
        rows = 1
"#;

/// The same, with another statement after it.
pub fn points_applier_and(statement: &str) -> String {
    let sql = "\"UPDATE account SET balance = balance + :points WHERE id = :account_id\"";
    POINTS_APPLIER.replace(sql, &format!("[{sql}, \"{statement}\"]"))
}

pub fn parse_config(text: &str) -> Config {
    try_config(text).unwrap()
}

pub fn try_config(text: &str) -> Result<Config, String> {
    Config::parse(Path::new("test.toml"), text, |_| None).map_err(|error| error.to_string())
}

/// A service, and what it is started with.
pub struct Prepared {
    service: Service,
    config: Config,
}

impl Prepared {
    pub fn new(config: Config) -> Self {
        Self { service: Service::new(), config }
    }

    pub fn applier(self, event_type: &str, applier: impl Applier) -> Self {
        Self { service: self.service.applier(event_type, applier), ..self }
    }

    pub fn observe(self, observer: Observer) -> Self {
        Self { service: self.service.observe(observer), ..self }
    }

    pub async fn start(self) -> Result<RunningService, ServiceError> {
        let running = self.service.start(self.config)?;
        running.ready().await?;
        Ok(running)
    }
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

/// Remembers observations as texts like `applied evt-1`.
#[derive(Clone, Default)]
pub struct Diary(Arc<Mutex<Vec<String>>>);

impl Diary {
    pub fn observer(&self) -> Observer {
        let entries = self.0.clone();
        Arc::new(move |observation| entries.lock().unwrap().push(text_of(observation)))
    }

    pub fn entries(&self) -> Vec<String> {
        self.0.lock().unwrap().clone()
    }

    pub fn count(&self, start: &str) -> usize {
        self.entries().iter().filter(|entry| entry.starts_with(start)).count()
    }
}

fn text_of(observation: &Observation<'_>) -> String {
    match observation {
        Observation::Applied { event_id, .. } => format!("applied {event_id}"),
        Observation::Duplicate { event_id, .. } => format!("duplicate {event_id}"),
        Observation::Failed { event_id, reason, .. } => format!("failed {event_id}: {reason}"),
        Observation::Held { reason, detail, .. } => format!("held {}: {detail}", reason.as_str()),
        Observation::HeldAgain { reason, detail, .. } => {
            format!("held again {}: {detail}", reason.as_str())
        }
        Observation::Deleted { message_id, .. } => format!("deleted {message_id}"),
        Observation::NotDeleted { message_id, why, .. } => {
            format!("not deleted {message_id}: {why}")
        }
        Observation::Polled { received, .. } => format!("polled {received}"),
        Observation::PollFailed { reason, .. } => format!("poll failed: {reason}"),
        Observation::Committed { events, .. } => format!("committed {events}"),
        Observation::DeleteFailed { reason, .. } => format!("delete failed: {reason}"),
        Observation::Sent { target, event_id, .. } => format!("sent {event_id} to {target}"),
        Observation::NotSent { target, event_id, reason, .. } => {
            format!("not sent {event_id} to {target}: {reason}")
        }
        Observation::OutboxCounted { target, waiting, dead } => {
            format!("outbox counted: {target}, {waiting} and {dead}")
        }
        Observation::HeldCounted { causes } => format!("held counted: {}", causes.len()),
        Observation::Purged { event_type, claims, .. } => format!("purged {event_type}: {claims}"),
    }
}

/// A hapax process; it is killed when the test ends.
pub struct Process {
    child: Child,
    lines: Arc<Mutex<Vec<String>>>,
}

pub fn hapax() -> Command {
    clean(Command::new(env!("CARGO_BIN_EXE_hapax")))
}

/// Without the variables that would change what hapax does.
pub fn clean(mut command: Command) -> Command {
    for (name, _) in std::env::vars() {
        // Of the last, cargo would build anew what was built without them.
        if ["TENCENTCLOUD_", "CARGO_PKG_", "CARGO_MANIFEST_"].iter().any(|of| name.starts_with(of))
        {
            command.env_remove(name);
        }
    }
    command
}

/// A binary of `examples/`, built by `cargo test`.
pub fn example(name: &str) -> Command {
    let folder = PathBuf::from(env!("CARGO_BIN_EXE_hapax")).parent().unwrap().join("examples");
    clean(Command::new(folder.join(name)))
}

impl Process {
    pub fn start(mut command: Command) -> Self {
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let lines: Arc<Mutex<Vec<String>>> = Arc::default();
        let output: [Box<dyn std::io::Read + Send>; 2] =
            [Box::new(child.stdout.take().unwrap()), Box::new(child.stderr.take().unwrap())];
        for stream in output {
            let lines = lines.clone();
            std::thread::spawn(move || {
                for line in BufReader::new(stream).lines().map_while(Result::ok) {
                    lines.lock().unwrap().push(line);
                }
            });
        }
        Self { child, lines }
    }

    pub fn output(&self) -> String {
        self.lines.lock().unwrap().join("\n")
    }

    pub async fn until_says(&self, text: &str) {
        eventually(&format!("{text:?} in {}", self.output()), || self.output().contains(text))
            .await;
    }

    /// Memory in use, in KiB.
    pub fn resident_kib(&self) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.id())).unwrap();
        let line = status.lines().find(|line| line.starts_with("VmRSS:")).unwrap();
        line.split_whitespace().nth(1).unwrap().parse().unwrap()
    }

    pub fn signal(&self, signal: &str) {
        let id = self.child.id().to_string();
        assert!(Command::new("kill").args([signal, &id]).status().unwrap().success());
    }

    /// Waits for the end and returns the exit code.
    pub async fn ended(&mut self) -> Option<i32> {
        let start = Instant::now();
        loop {
            if let Some(status) = self.child.try_wait().unwrap() {
                return status.code();
            }
            assert!(start.elapsed() < DEADLINE, "still running: {}", self.output());
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        _ = self.child.kill();
        _ = self.child.wait();
    }
}

/// Runs a command to its end: exit code, standard output, standard error.
pub fn run(command: &mut Command) -> (i32, String, String) {
    let output = command.stdin(Stdio::null()).output().unwrap();
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    (output.status.code().unwrap_or(-1), text(output.stdout), text(output.stderr))
}
