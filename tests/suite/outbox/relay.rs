//! Sending outbox messages through target failures, kills and failovers.

use std::collections::BTreeMap;
use std::time::Duration;

use hapax::emulator::TopicSpec;
use hapax::internals::store::migrate;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::common::{
    Database, Kind, Mood, POINTS_APPLIER, PrivateServer, Process, Receiver, Recorder,
    RestrictedUser, TestService, block_on, client, config_text, emulator, eventually, hapax,
    parse_config, points, run, send_all, until_applied, until_settled,
};

crate::on_each_database!(
    a_chain_of_services_applies_each_event_once,
    a_failing_target_eventually_receives_every_message,
    killed_processes_leave_nothing_unsent,
    an_ordered_backlog_is_sent_without_stalling,
    messages_of_a_key_keep_their_order,
    a_rejected_message_becomes_a_dead_letter,
    messages_are_sent_under_a_low_connection_limit
);

const EVENTS: i64 = 500;

/// The points applier, emitting to a queue and to an HTTP target.
fn emit_settings(endpoint: &str, url: &str) -> String {
    format!(
        r#"
        [[target]]
        name = "ledger"
        queue = "ledger"
        endpoint = "{endpoint}"
        [[target]]
        name = "payments"
        url = "{url}"
        timeout = "1s"
        {POINTS_APPLIER}
        [[applier.emit]]
        target = "ledger"
        event_type = "points.booked"
        body = {{ account_id = ":account_id", points = ":points", cause = ":event_id" }}
        [[applier.emit]]
        target = "payments"
        "#
    )
}

fn bodies(from: i64, count: i64) -> Vec<String> {
    (from..from + count).map(|n| points(&format!("evt-{n}"), 1 + n % 10, 1)).collect()
}

/// The configuration of the downstream service, which shares the database.
fn ledger_config(database: &Database, endpoint: &str) -> String {
    let text =
        config_text(database, endpoint, "").replace("name = \"orders\"", "name = \"ledger\"");
    let text = text.replace("points-service", "ledger-service");
    format!(
        r#"{text}
        [[applier]]
        event_type = "points.booked"
        sql = "UPDATE ledger SET total = total + :points WHERE account_id = :account_id"
        rows = 1
        "#
    )
}

fn with_ledger(database: Database) -> Database {
    let database = database.with_accounts(10);
    database.execute("CREATE TABLE ledger (account_id BIGINT PRIMARY KEY, total BIGINT NOT NULL)");
    database.execute("INSERT INTO ledger SELECT id, 0 FROM account");
    database
}

fn unsent(database: &Database) -> i64 {
    database.number("SELECT count(*) FROM outbox_message")
}

async fn a_chain_of_services_applies_each_event_once(kind: Kind) {
    let database = with_ledger(Database::new(kind));
    let emulator = emulator(&["orders:visibility_timeout=10", "ledger:visibility_timeout=10"]);
    let (endpoint, receiver) = (emulator.endpoint(), Receiver::start());
    let news: TopicSpec = "news:ledger".parse().unwrap();
    emulator.with_broker(|broker, _| {
        broker.create_topic(&news.name);
        news.subscriptions.into_iter().for_each(|to| broker.subscribe(&news.name, to).unwrap());
    });
    let recorder = Recorder::default();
    let emit_settings =
        emit_settings(&endpoint, &receiver.url).replace("queue = \"ledger\"", "topic = \"news\"");
    let config = parse_config(&config_text(&database, &endpoint, &emit_settings));
    let first = TestService::new(config).observe(recorder.observer()).start().await.unwrap();
    let second =
        TestService::new(parse_config(&ledger_config(&database, &endpoint))).start().await.unwrap();
    // Send some events twice.
    let client = client(&endpoint);
    send_all(&client, "orders", &bodies(0, EVENTS)).await;
    send_all(&client, "orders", &bodies(0, EVENTS / 5)).await;
    until_settled(&emulator, "orders", &database).await;
    eventually("the outbox is empty", || unsent(&database) == 0).await;
    until_settled(&emulator, "ledger", &database).await;
    first.drain().await;
    second.drain().await;
    for account in 1..=10 {
        let total =
            database.number(&format!("SELECT total FROM ledger WHERE account_id = {account}"));
        let balances = (database.balance(account), total, receiver.balance(account));
        assert_eq!(balances, (EVENTS / 10, EVENTS / 10, EVENTS / 10), "account {account}");
    }
    assert_eq!(receiver.keys() as i64, EVENTS);
    assert_eq!(database.held(), Vec::<String>::new());
    assert_eq!(recorder.count("sent"), 2 * EVENTS as usize, "without faults, nothing is resent");
}

/// Starts a proxy for `url`. Its first connection gets a response that is not HTTP, its second is
/// closed during the request, and the rest are forwarded.
fn flaky_proxy(url: &str) -> String {
    let mut url: url::Url = url.parse().unwrap();
    let upstream = url.socket_addrs(|| None).unwrap()[0];
    let proxy = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    url.set_port(Some(proxy.local_addr().unwrap().port())).unwrap();
    proxy.set_nonblocking(true).unwrap();
    let proxy = tokio::net::TcpListener::from_std(proxy).unwrap();
    tokio::spawn(async move {
        for number in 0.. {
            let Ok((mut client, _)) = proxy.accept().await else { return };
            tokio::spawn(async move {
                match number {
                    0 => {
                        _ = client.read(&mut [0; 64]).await;
                        _ = client.write_all(b"220 this is no web server\r\n").await;
                    }
                    1 => _ = client.read(&mut [0; 64]).await,
                    _ => {
                        let mut server = tokio::net::TcpStream::connect(upstream).await.unwrap();
                        _ = tokio::io::copy_bidirectional(&mut client, &mut server).await;
                    }
                }
            });
        }
    });
    url.into()
}

async fn a_failing_target_eventually_receives_every_message(kind: Kind) {
    let database = with_ledger(Database::new(kind));
    let emulator = emulator(&["orders:visibility_timeout=10", "ledger"]);
    let (endpoint, receiver) = (emulator.endpoint(), Receiver::start());
    let proxy = flaky_proxy(&receiver.url);
    let config =
        parse_config(&config_text(&database, &endpoint, &emit_settings(&endpoint, &proxy)));
    let running = TestService::new(config).start().await.unwrap();
    let client = client(&endpoint);
    let mut sent = 0;
    for mood in
        [Mood::Flaky, Mood::LosesResponses, Mood::Refuses(503), Mood::Hangs, Mood::Refuses(401)]
    {
        receiver.set_mood(mood);
        send_all(&client, "orders", &bodies(sent, 20)).await;
        sent += 20;
        eventually("the events are applied", || database.processed() == sent).await;
        let ledger_rows = "SELECT count(*) FROM outbox_message WHERE target = 'ledger'";
        eventually("the other target has its messages", || database.number(ledger_rows) == 0).await;
    }
    receiver.set_mood(Mood::Accepts);
    eventually("the outbox is empty", || unsent(&database) == 0).await;
    running.drain().await;
    assert_eq!((receiver.total(), receiver.keys() as i64), (sent, sent));
}

/// Kills and replaces the two services of a chain in turn. The last process of each is suspended
/// instead, and resumes after its replacement has done its work. For a long run, set
/// `TEST_KILLS=1000` and `TEST_EVENTS=1000000`.
async fn killed_processes_leave_nothing_unsent(kind: Kind) {
    let number = |name, default| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let kills: i64 = number("TEST_KILLS", 6);
    let events_per_kill = number("TEST_EVENTS", 100 * kills) / kills;
    let database = with_ledger(Database::new(kind));
    let emulator = emulator(&["orders:visibility_timeout=3", "ledger:visibility_timeout=3"]);
    let (endpoint, receiver) = (emulator.endpoint(), Receiver::start());
    let first = config_text(&database, &endpoint, &emit_settings(&endpoint, &receiver.url));
    let files = [first, ledger_config(&database, &endpoint)].map(|text| {
        let file = database.folder.path().join(format!("{}.toml", text.len()));
        std::fs::write(&file, text).unwrap();
        file
    });
    let start = |service: usize| {
        let mut command = hapax();
        command.args(["run", "--config"]).arg(&files[service]);
        Process::start(command)
    };
    let (mut services, mut suspended) = ([start(0), start(1)], Vec::new());
    let client = client(&endpoint);
    for kill in 0..kills {
        let before = receiver.requests();
        receiver.set_mood(Mood::Flaky);
        send_all(&client, "orders", &bodies(kill * events_per_kill, events_per_kill)).await;
        eventually("sending starts", || receiver.requests() > before + 20).await;
        receiver.set_mood(Mood::Accepts);
        let threshold = before + events_per_kill as u64 * 9 / 10;
        eventually("most messages are sent", || receiver.requests() > threshold).await;
        let service = (kill % 2) as usize;
        let last = std::mem::replace(&mut services[service], start(service));
        // On SQLite, a process suspended during a write would block all others.
        if kill + 2 >= kills && kind != Kind::Sqlite {
            last.signal("-STOP");
            suspended.push(last);
        }
    }
    let sent = kills * events_per_kill;
    until_applied(&emulator, "orders", &database, &files[0]).await;
    // A long run takes minutes, so the timeout applies to each step of progress.
    while unsent(&database) > 0 {
        let before = unsent(&database);
        eventually("the outbox shrinks", || unsent(&database) < before.max(1)).await;
    }
    until_applied(&emulator, "ledger", &database, &files[1]).await;
    suspended.iter().for_each(|process| process.signal("-CONT"));
    for mut service in services.into_iter().chain(suspended) {
        service.signal("-TERM");
        assert_eq!(service.ended().await, Some(0));
    }
    println!("{kind:?}: {kills} kills, {sent} events, {} requests", receiver.requests());
    for account in 1..=10 {
        let balance = database.balance(account);
        let total =
            database.number(&format!("SELECT total FROM ledger WHERE account_id = {account}"));
        let events = (sent + 10 - account) / 10;
        assert_eq!((balance, total, receiver.balance(account)), (events, events, events));
    }
    assert_eq!(receiver.keys() as i64, sent);
}

/// Two services share a backlog with one ordering key. Sending a message must make the next one
/// due, even if the other service is about to postpone it.
async fn an_ordered_backlog_is_sent_without_stalling(kind: Kind) {
    const MESSAGES: i64 = 600;
    let database = Database::new(kind).with_accounts(1);
    let emulator = emulator(&["orders", "ledger"]);
    let (endpoint, receiver) = (emulator.endpoint(), Receiver::start());
    let text = config_text(&database, &endpoint, &emit_settings(&endpoint, &receiver.url));
    database.store().run_alone(migrate).unwrap().unwrap();
    let row = |number: i64| {
        let key = match kind {
            Kind::Postgres => format!("'\\x{number:032x}'"),
            Kind::Mysql | Kind::Sqlite => format!("x'{number:032x}'"),
        };
        let payload = r#"{"account_id":1,"points":1}"#;
        format!(
            "({key}, 'points-service', 'payments', 'e{number}', 'e', 'k', '{payload}', '', '2026-01-01 00:00:00', '2026-01-01 00:00:00')"
        )
    };
    let rows: Vec<String> = (0..MESSAGES).map(row).collect();
    database.execute(&format!(
        "INSERT INTO outbox_message (message_key, consumer, target, event_id, event_type, ordering_key, payload, detail, created_at, next_try)
         VALUES {}",
        rows.join(", ")
    ));
    let start = async || TestService::new(parse_config(&text)).start().await.unwrap();
    let (one, other) = (start().await, start().await);
    let begin = std::time::Instant::now();
    while unsent(&database) > 0 {
        let before = unsent(&database);
        eventually("the outbox shrinks", || unsent(&database) < before.max(1)).await;
    }
    let took = begin.elapsed();
    println!("{kind:?}: {MESSAGES} messages in {took:?}");
    // A missed wake-up would wait for the next full scan, which runs every 30 s.
    assert!(took < Duration::from_secs(25), "{took:?}");
    one.drain().await;
    other.drain().await;
    assert_eq!(receiver.keys() as i64, MESSAGES);
}

/// Two services emit and send messages for the same three ordering keys.
async fn messages_of_a_key_keep_their_order(kind: Kind) {
    let database = Database::new(kind).with_accounts(3);
    let emulator = emulator(&["orders:visibility_timeout=20", "ledger"]);
    let endpoint = emulator.endpoint();
    let more = format!(
        r#"
        [[target]]
        name = "ledger"
        queue = "ledger"
        endpoint = "{endpoint}"
        {POINTS_APPLIER}
        [[applier.emit]]
        target = "ledger"
        sql = "SELECT 1000 * id + balance AS body FROM account WHERE id = :account_id"
        ordering_key = ":account_id"
        "#
    );
    let config = || parse_config(&config_text(&database, &endpoint, &more));
    let one = TestService::new(config()).start().await.unwrap();
    let other = TestService::new(config()).start().await.unwrap();
    let client = client(&endpoint);
    let bodies: Vec<String> = (0..150).map(|n| points(&format!("evt-{n}"), 1 + n % 3, 1)).collect();
    send_all(&client, "orders", &bodies).await;
    until_settled(&emulator, "orders", &database).await;
    eventually("the outbox is empty", || unsent(&database) == 0).await;
    one.drain().await;
    other.drain().await;
    // Each payload encodes the account and its balance after the event.
    let mut seen: BTreeMap<i64, Vec<i64>> = BTreeMap::new();
    loop {
        let messages = client.batch_receive_message("ledger", 16, 0).await.unwrap();
        if messages.is_empty() {
            break;
        }
        for message in messages {
            let event: serde_json::Value = serde_json::from_slice(&message.msg_body).unwrap();
            let reported = event["payload"].as_i64().unwrap();
            seen.entry(reported / 1_000).or_default().push(reported % 1_000);
        }
    }
    let in_order: Vec<i64> = (1..=50).collect();
    assert_eq!(seen, (1..=3).map(|account| (account, in_order.clone())).collect());
}

async fn a_rejected_message_becomes_a_dead_letter(kind: Kind) {
    let database = with_ledger(Database::new(kind));
    let emulator = emulator(&["orders", "ledger"]);
    let (endpoint, receiver) = (emulator.endpoint(), Receiver::start());
    receiver.set_mood(Mood::Refuses(422));
    let file = database.folder.path().join("hapax.toml");
    let text = config_text(&database, &endpoint, &emit_settings(&endpoint, &receiver.url));
    std::fs::write(&file, &text).unwrap();
    let running = TestService::new(parse_config(&text)).start().await.unwrap();
    send_all(&client(&endpoint), "orders", &bodies(1, 2)).await;
    let dead = "SELECT count(*) FROM outbox_message WHERE next_try IS NULL";
    eventually("both messages are rejected", || database.number(dead) == 2).await;
    let hapax = |arguments: &[&str]| {
        let mut command = hapax();
        command.args(arguments).arg("--config").arg(&file);
        run(&mut command)
    };
    let (code, output, _) = hapax(&["outbox", "list", "--for-a-person"]);
    assert_eq!((code, output.lines().count()), (0, 3), "{output}");
    assert!(output.contains("422") && output.contains("no, thank you"), "{output}");
    let (_, output, _) = hapax(&["inspect", "evt-1"]);
    assert!(output.contains("to payments") && output.contains("needs operator action"), "{output}");
    receiver.set_mood(Mood::Accepts);
    let ids = database.texts("SELECT id AS value FROM outbox_message ORDER BY id");
    let (code, output, error) = hapax(&["outbox", "retry", &ids[0]]);
    assert_eq!(
        (code, output.as_str()),
        (0, "1 message scheduled for retry by the running service\n"),
        "{error}"
    );
    eventually("the message is sent", || unsent(&database) == 1).await;
    let (_, output, _) = hapax(&["inspect", "evt-1"]);
    assert!(
        output.contains("message to ledger (key ") && output.contains("): not in the outbox"),
        "{output}"
    );
    for (command, yes) in [("retry", &[][..]), ("discard", &["--yes"]), ("show", &[])] {
        let (code, _, error) = hapax(&[&["outbox", command][..], &[&ids[0]], yes].concat());
        assert!(
            code == 1 && error.contains("may have been sent or discarded"),
            "{command}: {error}"
        );
    }
    let (_, output, _) = hapax(&["outbox", "discard", "--all", "--yes", "--note", "told by phone"]);
    assert_eq!(output, "discarded 1 message\n");
    let reported = |id: &str| hapax(&["inspect", id]).1.contains("(payments) unsent");
    assert!(reported("evt-1") || reported("evt-2"));
    receiver.set_mood(Mood::Refuses(410));
    send_all(&client(&endpoint), "orders", &bodies(3, 1)).await;
    let paused = "SELECT count(*) FROM hapax_paused WHERE subject = 'target/payments'";
    eventually("the target is paused", || database.number(paused) == 1).await;
    receiver.set_mood(Mood::Accepts);
    let (code, ..) = hapax(&["resume", "--target", "payments"]);
    assert_eq!(code, 0);
    eventually("processing continues", || unsent(&database) == 0).await;
    running.drain().await;
    assert_eq!(receiver.total(), 2);
}

/// Appliers must leave connections for the relay and the admin UI.
async fn messages_are_sent_under_a_low_connection_limit(kind: Kind) {
    if kind == Kind::Sqlite {
        return;
    }
    let database = with_ledger(Database::new(kind));
    let user = RestrictedUser::new(&database, 5).allow_all();
    let emulator = emulator(&["orders:visibility_timeout=20", "ledger"]);
    let (endpoint, receiver) = (emulator.endpoint(), Receiver::start());
    let text = config_text(&database, &endpoint, &emit_settings(&endpoint, &receiver.url));
    let text = text.replace(&database.url, &user.url);
    let running = TestService::new(parse_config(&text)).start().await.unwrap();
    send_all(&client(&endpoint), "orders", &bodies(0, EVENTS)).await;
    until_settled(&emulator, "orders", &database).await;
    eventually("the outbox is empty", || unsent(&database) == 0).await;
    running.drain().await;
    assert_eq!((database.processed(), receiver.total()), (EVENTS, EVENTS));
}

/// Also checks that messages that may be in flight cannot be discarded.
#[test]
fn a_paused_target_with_large_messages_does_not_block_others() {
    block_on(async {
        let database = with_ledger(Database::new(Kind::Sqlite));
        let emulator = emulator(&["orders:visibility_timeout=60", "ledger"]);
        let (endpoint, receiver) = (emulator.endpoint(), Receiver::start());
        let file = database.folder.path().join("hapax.toml");
        let text = config_text(&database, &endpoint, &emit_settings(&endpoint, &receiver.url));
        std::fs::write(&file, &text).unwrap();
        let hapax = |arguments: &[&str]| run(hapax().args(arguments).arg("--config").arg(&file));
        assert_eq!(hapax(&["migrate"]).0, 0);
        assert_eq!(hapax(&["pause", "--target", "payments"]).0, 0);
        let running = TestService::new(parse_config(&text)).start().await.unwrap();
        let large = format!("\"points\":1,\"text\":\"{}\"", "x".repeat(900_000));
        let client = client(&endpoint);
        for body in bodies(0, 40) {
            client.send_message("orders", &body.replace("\"points\":1", &large), 0).await.unwrap();
        }
        let ledger_rows = "SELECT count(*) FROM outbox_message WHERE target = 'ledger'";
        eventually("all events are applied", || database.processed() == 40).await;
        eventually("the other target has its messages", || database.number(ledger_rows) == 0).await;
        let (code, output, errors) = hapax(&["outbox", "discard", "--all", "--yes"]);
        let discarded: i64 = output.split(' ').nth(1).unwrap().parse().unwrap();
        let left = format!("may be in flight ({} skipped)", 40 - discarded);
        assert_eq!(
            (code == 1, errors.contains(&left)),
            (discarded < 40, discarded < 40),
            "{output}{errors}"
        );
        assert_eq!(hapax(&["resume", "--target", "payments"]).0, 0);
        eventually("the outbox is empty", || unsent(&database) == 0).await;
        running.drain().await;
        assert_eq!((receiver.total(), receiver.keys() as i64), (40 - discarded, 40 - discarded));
        // Once a target has been paused long enough, none of its messages can be in flight.
        database.execute(
            "INSERT INTO outbox_message
                 (consumer, message_key, target, event_id, event_type, payload, created_at, next_try)
             VALUES ('points-service', x'01', 'payments', 'late', 'paid', '{}',
                     datetime('now'), datetime('now', '30 seconds'))",
        );
        assert_eq!(hapax(&["pause", "--target", "payments"]).0, 0);
        assert_eq!(hapax(&["outbox", "discard", "--all", "--yes"]).0, 1);
        database.execute("UPDATE hapax_paused SET paused_at = datetime('now', '-66 seconds')");
        assert_eq!(hapax(&["outbox", "discard", "--all", "--yes"]).0, 0);
    });
}

/// A message may have been postponed for ten minutes while it waited for its predecessor.
#[test]
fn the_next_messages_of_each_ordering_key_become_due() {
    let database = Database::new(Kind::Sqlite);
    database.store().run_alone(hapax::internals::store::migrate).unwrap().unwrap();
    for (key, count) in [("a", 1_500), ("b", 1)] {
        database.execute(&format!(
            "WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {count})
             INSERT INTO outbox_message
                 (consumer, message_key, target, event_id, event_type, payload, ordering_key, created_at, next_try)
             SELECT 'c', '{key}' || i, 't', i, 'paid', '{{}}', '{key}', datetime('now'), datetime('now', '1 hour')
             FROM n"
        ));
    }
    let wake = |tx: &mut hapax::store::DbConnection| {
        let keys = [("t", "a"), ("t", "b")].into_iter();
        hapax::internals::store::release_followers(tx, "c", keys, chrono::TimeDelta::zero())
    };
    database.store().transact_here(wake).unwrap();
    let due = |key: &str| {
        database.number(&format!(
            "SELECT count(*) FROM outbox_message WHERE ordering_key = '{key}' AND next_try < datetime('now', '1 minute')"
        ))
    };
    assert_eq!((due("a"), due("b")), (1_024, 1));
}

/// The primary crashes under load, and its standby takes over at the same address.
#[test]
fn messages_take_effect_once_across_a_database_failover() {
    let primary = PrivateServer::start_new(Kind::Postgres);
    let mut standby = primary.standby();
    block_on(async {
        let database = with_ledger(Database::on(&primary));
        let emulator = emulator(&["orders:visibility_timeout=5", "ledger"]);
        let (endpoint, receiver) = (emulator.endpoint(), Receiver::start());
        let file = database.folder.path().join("hapax.toml");
        let text = config_text(&database, &endpoint, &emit_settings(&endpoint, &receiver.url));
        std::fs::write(&file, text).unwrap();
        let mut command = hapax();
        command.args(["run", "--config"]).arg(&file);
        let mut service = Process::start(command);
        let client = client(&endpoint);
        send_all(&client, "orders", &bodies(0, EVENTS)).await;
        eventually("some messages are sent", || receiver.requests() > EVENTS as u64 / 5).await;
        primary.stop();
        send_all(&client, "orders", &bodies(EVENTS, EVENTS)).await;
        standby.take_over_from(&primary);
        eventually("the standby responds", || database.try_processed().is_some()).await;
        until_settled(&emulator, "orders", &database).await;
        eventually("the outbox is empty", || unsent(&database) == 0).await;
        service.signal("-TERM");
        assert_eq!(service.ended().await, Some(0));
        let total = database.number("SELECT CAST(sum(balance) AS BIGINT) FROM account");
        assert_eq!((total, receiver.total()), (2 * EVENTS, 2 * EVENTS));
        println!("{} requests for {} messages", receiver.requests(), receiver.keys());
    });
}

#[test]
fn an_idle_relay_sends_each_message_once_with_its_headers() {
    block_on(async {
        let database = with_ledger(Database::new(Kind::Postgres));
        let emulator = emulator(&["orders", "ledger"]);
        let (endpoint, receiver) = (emulator.endpoint(), Receiver::start());
        let text = config_text(&database, &endpoint, &emit_settings(&endpoint, &receiver.url));
        let text = text.replace(
            "timeout = \"1s\"",
            "token = \"hunter2\"\nsigning_keys = [\"whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw\"]",
        );
        let recorder = Recorder::default();
        let running = TestService::new(parse_config(&text))
            .observe(recorder.observer())
            .start()
            .await
            .unwrap();
        for n in 0..20 {
            send_all(&client(&endpoint), "orders", &bodies(n, 1)).await;
            eventually("the message arrives", || receiver.keys() as i64 == n + 1).await;
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        assert_eq!(receiver.header("authorization").unwrap(), "Bearer hunter2");
        assert!(receiver.header("webhook-signature").unwrap().starts_with("v1,"));
        assert_eq!(receiver.header("webhook-id"), receiver.header("idempotency-key"));
        assert_eq!(receiver.header("event-type").unwrap(), "points.awarded");
        running.drain().await;
        assert_eq!(receiver.requests(), 20);
    });
}
