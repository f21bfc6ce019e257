//! What appliers send: once in effect at each station, whatever happens on the way.

use std::collections::BTreeMap;
use std::time::Duration;

use hapax::emulator::TopicSpec;
use hapax::store::migrate;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::common::{
    Database, Diary, Guest, Kind, Mood, POINTS_APPLIER, Prepared, PrivateServer, Process, Receiver,
    block_on, client, config_text, emulator, eventually, hapax, parse_config, points, run,
    send_all, until_applied, until_settled,
};

crate::on_each_database!(
    a_chain_of_services_has_each_effect_once,
    a_target_in_trouble_gets_everything_in_the_end,
    killed_processes_leave_nothing_unsent,
    an_old_backlog_is_sent_in_its_order,
    messages_of_a_key_keep_their_order,
    what_a_target_refuses_waits_for_a_person,
    a_message_is_known_before_the_first_event,
    a_user_with_few_connections_sends_all_the_same,
);

const EVENTS: i64 = 500;

/// The points applier, which also tells a queue and an HTTP interface.
fn sending(endpoint: &str, url: &str) -> String {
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

/// The next service of the chain, with tables of its own names in the same database.
fn ledger_text(database: &Database, endpoint: &str) -> String {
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

async fn a_chain_of_services_has_each_effect_once(kind: Kind) {
    let database = with_ledger(Database::new(kind));
    let emulator = emulator(&["orders:visibility_timeout=10", "ledger:visibility_timeout=10"]);
    let (endpoint, receiver) = (emulator.endpoint(), Receiver::start());
    let news: TopicSpec = "news:ledger".parse().unwrap();
    emulator.with_broker(|broker, _| {
        broker.create_topic(&news.name);
        news.subscriptions.into_iter().for_each(|to| broker.subscribe(&news.name, to).unwrap());
    });
    let diary = Diary::default();
    let sending =
        sending(&endpoint, &receiver.url).replace("queue = \"ledger\"", "topic = \"news\"");
    let config = parse_config(&config_text(&database, &endpoint, &sending));
    let first = Prepared::new(config).observe(diary.observer()).start().await.unwrap();
    let second =
        Prepared::new(parse_config(&ledger_text(&database, &endpoint))).start().await.unwrap();
    // Some come twice.
    let client = client(&endpoint);
    send_all(&client, "orders", &bodies(0, EVENTS)).await;
    send_all(&client, "orders", &bodies(0, EVENTS / 5)).await;
    until_settled(&emulator, "orders", &database).await;
    eventually("all is sent", || unsent(&database) == 0).await;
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
    assert_eq!(diary.count("sent"), 2 * EVENTS as usize, "each once: nothing was in the way");
}

/// The first connection to it gets an answer that is none, the second ends within the request, all others lead to `url`.
fn door_that_sticks(url: &str) -> String {
    let mut url: url::Url = url.parse().unwrap();
    let behind = url.socket_addrs(|| None).unwrap()[0];
    let door = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    url.set_port(Some(door.local_addr().unwrap().port())).unwrap();
    door.set_nonblocking(true).unwrap();
    let door = tokio::net::TcpListener::from_std(door).unwrap();
    tokio::spawn(async move {
        for number in 0.. {
            let Ok((mut guest, _)) = door.accept().await else { return };
            tokio::spawn(async move {
                match number {
                    0 => {
                        _ = guest.read(&mut [0; 64]).await;
                        _ = guest.write_all(b"220 this is no web server\r\n").await;
                    }
                    1 => _ = guest.read(&mut [0; 64]).await,
                    _ => {
                        let mut host = tokio::net::TcpStream::connect(behind).await.unwrap();
                        _ = tokio::io::copy_bidirectional(&mut guest, &mut host).await;
                    }
                }
            });
        }
    });
    url.into()
}

async fn a_target_in_trouble_gets_everything_in_the_end(kind: Kind) {
    let database = with_ledger(Database::new(kind));
    let emulator = emulator(&["orders:visibility_timeout=10", "ledger"]);
    let (endpoint, receiver) = (emulator.endpoint(), Receiver::start());
    let door = door_that_sticks(&receiver.url);
    let config = parse_config(&config_text(&database, &endpoint, &sending(&endpoint, &door)));
    let running = Prepared::new(config).start().await.unwrap();
    let client = client(&endpoint);
    let mut sent = 0;
    for mood in
        [Mood::Moody, Mood::LosesAnswers, Mood::Refuses(503), Mood::Hangs, Mood::Refuses(401)]
    {
        receiver.set_mood(mood);
        send_all(&client, "orders", &bodies(sent, 20)).await;
        sent += 20;
        eventually("the events are applied", || database.processed() == sent).await;
        let of_others = "SELECT count(*) FROM outbox_message WHERE target = 'ledger'";
        eventually("the other target has its messages", || database.number(of_others) == 0).await;
    }
    receiver.set_mood(Mood::Willing);
    eventually("all is sent", || unsent(&database) == 0).await;
    running.drain().await;
    assert_eq!((receiver.total(), receiver.keys() as i64), (sent, sent));
}

/// Both services of a chain are killed in turns while they work, and others go on. The last of each was stopped instead,
/// and wakes up when others have done what it was about to do. The long form: `TEST_KILLS=1000` and `TEST_EVENTS=1000000`.
async fn killed_processes_leave_nothing_unsent(kind: Kind) {
    let number = |name, usual| std::env::var(name).map_or(usual, |text| text.parse().unwrap());
    let kills: i64 = number("TEST_KILLS", 6);
    let of_a_kill = number("TEST_EVENTS", 100 * kills) / kills;
    let database = with_ledger(Database::new(kind));
    let emulator = emulator(&["orders:visibility_timeout=3", "ledger:visibility_timeout=3"]);
    let (endpoint, receiver) = (emulator.endpoint(), Receiver::start());
    let first = config_text(&database, &endpoint, &sending(&endpoint, &receiver.url));
    let files = [first, ledger_text(&database, &endpoint)].map(|text| {
        let file = database.folder.path().join(format!("{}.toml", text.len()));
        std::fs::write(&file, text).unwrap();
        file
    });
    let start = |service: usize| {
        let mut command = hapax();
        command.args(["run", "--config"]).arg(&files[service]);
        Process::start(command)
    };
    let (mut services, mut sleepers) = ([start(0), start(1)], Vec::new());
    let client = client(&endpoint);
    for kill in 0..kills {
        let before = receiver.requests();
        receiver.set_mood(Mood::Moody);
        send_all(&client, "orders", &bodies(kill * of_a_kill, of_a_kill)).await;
        eventually("it sends", || receiver.requests() > before + 20).await;
        receiver.set_mood(Mood::Willing);
        let most = before + of_a_kill as u64 * 9 / 10;
        eventually("it sends on", || receiver.requests() > most).await;
        let service = (kill % 2) as usize;
        let last = std::mem::replace(&mut services[service], start(service));
        // On SQLite whoever is stopped while he writes keeps all others out.
        if kill + 2 >= kills && kind != Kind::Sqlite {
            last.signal("-STOP");
            sleepers.push(last);
        }
    }
    let sent = kills * of_a_kill;
    until_applied(&emulator, "orders", &database, &files[0]).await;
    // In the long form it takes minutes.
    while unsent(&database) > 0 {
        let before = unsent(&database);
        eventually("more is sent", || unsent(&database) < before.max(1)).await;
    }
    until_applied(&emulator, "ledger", &database, &files[1]).await;
    sleepers.iter().for_each(|sleeper| sleeper.signal("-CONT"));
    for mut service in services.into_iter().chain(sleepers) {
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

/// Two services find what waits since long ago, each message behind another. Whichever of them sends one has to wake the next,
/// also where the other one was about to put that off.
async fn an_old_backlog_is_sent_in_its_order(kind: Kind) {
    const MESSAGES: i64 = 600;
    let database = Database::new(kind).with_accounts(1);
    let emulator = emulator(&["orders", "ledger"]);
    let (endpoint, receiver) = (emulator.endpoint(), Receiver::start());
    let text = config_text(&database, &endpoint, &sending(&endpoint, &receiver.url));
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
    let start = async || Prepared::new(parse_config(&text)).start().await.unwrap();
    let (one, other) = (start().await, start().await);
    let begin = std::time::Instant::now();
    while unsent(&database) > 0 {
        let before = unsent(&database);
        eventually("more is sent", || unsent(&database) < before.max(1)).await;
    }
    let took = begin.elapsed();
    println!("{kind:?}: {MESSAGES} messages in {took:?}");
    // All that is due is looked for every 30 s only.
    assert!(took < Duration::from_secs(25), "{took:?}");
    one.drain().await;
    other.drain().await;
    assert_eq!(receiver.keys() as i64, MESSAGES);
}

/// Two services write and send messages of few keys; the target sees each key's in their order.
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
    let one = Prepared::new(config()).start().await.unwrap();
    let other = Prepared::new(config()).start().await.unwrap();
    let client = client(&endpoint);
    let bodies: Vec<String> = (0..150).map(|n| points(&format!("evt-{n}"), 1 + n % 3, 1)).collect();
    send_all(&client, "orders", &bodies).await;
    until_settled(&emulator, "orders", &database).await;
    eventually("all is sent", || unsent(&database) == 0).await;
    one.drain().await;
    other.drain().await;
    // Each message says whose balance its event left, and how much it was.
    let mut seen: BTreeMap<i64, Vec<i64>> = BTreeMap::new();
    loop {
        let messages = client.batch_receive_message("ledger", 16, 0).await.unwrap();
        if messages.is_empty() {
            break;
        }
        for message in messages {
            let event: serde_json::Value = serde_json::from_slice(&message.msg_body).unwrap();
            let told = event["payload"].as_i64().unwrap();
            seen.entry(told / 1_000).or_default().push(told % 1_000);
        }
    }
    let in_order: Vec<i64> = (1..=50).collect();
    assert_eq!(seen, (1..=3).map(|account| (account, in_order.clone())).collect());
}

async fn what_a_target_refuses_waits_for_a_person(kind: Kind) {
    let database = with_ledger(Database::new(kind));
    let emulator = emulator(&["orders", "ledger"]);
    let (endpoint, receiver) = (emulator.endpoint(), Receiver::start());
    receiver.set_mood(Mood::Refuses(422));
    let file = database.folder.path().join("hapax.toml");
    let text = config_text(&database, &endpoint, &sending(&endpoint, &receiver.url));
    std::fs::write(&file, &text).unwrap();
    let running = Prepared::new(parse_config(&text)).start().await.unwrap();
    send_all(&client(&endpoint), "orders", &bodies(1, 2)).await;
    let dead = "SELECT count(*) FROM outbox_message WHERE next_try IS NULL";
    eventually("both are refused", || database.number(dead) == 2).await;
    let hapax = |arguments: &[&str]| {
        let mut command = hapax();
        command.args(arguments).arg("--config").arg(&file);
        run(&mut command)
    };
    let (code, output, _) = hapax(&["outbox", "list", "--for-a-person"]);
    assert_eq!((code, output.lines().count()), (0, 3), "{output}");
    assert!(output.contains("422") && output.contains("no, thank you"), "{output}");
    let (_, output, _) = hapax(&["inspect", "evt-1"]);
    assert!(output.contains("to payments") && output.contains("next try by a person"), "{output}");
    receiver.set_mood(Mood::Willing);
    let ids = database.texts("SELECT id AS value FROM outbox_message ORDER BY id");
    let (code, output, error) = hapax(&["outbox", "retry", &ids[0]]);
    assert_eq!(
        (code, output.as_str()),
        (0, "1 message can be sent now, by a running service\n"),
        "{error}"
    );
    eventually("it is sent", || unsent(&database) == 1).await;
    let (_, output, _) = hapax(&["inspect", "evt-1"]);
    assert!(
        output.contains("message to ledger (key ") && output.contains("): none waits"),
        "{output}"
    );
    for (command, yes) in [("retry", &[][..]), ("discard", &["--yes"]), ("show", &[])] {
        let (code, _, error) = hapax(&[&["outbox", command][..], &[&ids[0]], yes].concat());
        assert!(code == 1 && error.contains("it was sent, or given up"), "{command}: {error}");
    }
    let (_, output, _) = hapax(&["outbox", "discard", "--all", "--yes", "--note", "told by phone"]);
    assert_eq!(output, "gave 1 message up\n");
    let told = |id: &str| hapax(&["inspect", id]).1.contains("(payments) unsent");
    assert!(told("evt-1") || told("evt-2"));
    receiver.set_mood(Mood::Refuses(410));
    send_all(&client(&endpoint), "orders", &bodies(3, 1)).await;
    let paused = "SELECT count(*) FROM hapax_paused WHERE subject = 'target/payments'";
    eventually("the target is paused", || database.number(paused) == 1).await;
    receiver.set_mood(Mood::Willing);
    let (code, ..) = hapax(&["resume", "--target", "payments"]);
    assert_eq!(code, 0);
    eventually("it goes on", || unsent(&database) == 0).await;
    running.drain().await;
    assert_eq!(receiver.total(), 2);
}

/// Its members are in the example that a newcomer sends, and the database has read its query.
async fn a_message_is_known_before_the_first_event(kind: Kind) {
    let database = Database::new(kind).with_accounts(1);
    let more = format!(
        r#"{POINTS_APPLIER}
        [applier.parameters]
        bonus = {{ type = "decimal" }}
        [[applier.emit]]
        target = "ledger"
        body = {{ currency = ":currency" }}
        [[applier.emit]]
        target = "ledger"
        sql = "SELECT balance + :bonus AS body FROM account WHERE id = :account_id"
        [[target]]
        name = "ledger"
        url = "http://127.0.0.1:1"
        "#
    );
    let applier = |text: &str| {
        parse_config(&config_text(&database, "http://127.0.0.1:1", text)).appliers.remove(0)
    };
    let right = applier(&more);
    assert_eq!(right.check(&database.store()), []);
    let example = right.example();
    assert_eq!(
        example,
        serde_json::json!({ "account_id": 1, "bonus": 1, "currency": 1, "points": 1 })
    );
    let wrong =
        applier(&more.replace("balance + :bonus", "blance + :bonus")).check(&database.store());
    assert_eq!(wrong.len(), 1);
    assert!(wrong[0].key == "emit[1].sql" && wrong[0].reason.contains("blance"), "{wrong:?}");
}

/// Those who apply events leave some to those who send, and to the page.
async fn a_user_with_few_connections_sends_all_the_same(kind: Kind) {
    if kind == Kind::Sqlite {
        return;
    }
    let database = with_ledger(Database::new(kind));
    let guest = Guest::of(&database, 5).allow_all();
    let emulator = emulator(&["orders:visibility_timeout=20", "ledger"]);
    let (endpoint, receiver) = (emulator.endpoint(), Receiver::start());
    let text = config_text(&database, &endpoint, &sending(&endpoint, &receiver.url));
    let text = text.replace(&database.url, &guest.url);
    let running = Prepared::new(parse_config(&text)).start().await.unwrap();
    send_all(&client(&endpoint), "orders", &bodies(0, EVENTS)).await;
    until_settled(&emulator, "orders", &database).await;
    eventually("all is sent", || unsent(&database) == 0).await;
    running.drain().await;
    assert_eq!((database.processed(), receiver.total()), (EVENTS, EVENTS));
}

/// What cannot be sent to one target takes nothing from others, and what may be on its way is not called given up.
#[test]
fn a_paused_target_with_large_messages_holds_up_nobody() {
    block_on(async {
        let database = with_ledger(Database::new(Kind::Sqlite));
        let emulator = emulator(&["orders:visibility_timeout=60", "ledger"]);
        let (endpoint, receiver) = (emulator.endpoint(), Receiver::start());
        let file = database.folder.path().join("hapax.toml");
        let text = config_text(&database, &endpoint, &sending(&endpoint, &receiver.url));
        std::fs::write(&file, &text).unwrap();
        let hapax = |arguments: &[&str]| run(hapax().args(arguments).arg("--config").arg(&file));
        assert_eq!(hapax(&["migrate"]).0, 0);
        assert_eq!(hapax(&["pause", "--target", "payments"]).0, 0);
        let running = Prepared::new(parse_config(&text)).start().await.unwrap();
        let large = format!("\"points\":1,\"text\":\"{}\"", "x".repeat(900_000));
        let client = client(&endpoint);
        for body in bodies(0, 40) {
            client.send_message("orders", &body.replace("\"points\":1", &large), 0).await.unwrap();
        }
        let of_ledger = "SELECT count(*) FROM outbox_message WHERE target = 'ledger'";
        eventually("all are applied", || database.processed() == 40).await;
        eventually("the other target has all", || database.number(of_ledger) == 0).await;
        let (code, output, errors) = hapax(&["outbox", "discard", "--all", "--yes"]);
        let given_up: i64 = output.split(' ').nth(1).unwrap().parse().unwrap();
        let left = format!("{} of them may be on their way", 40 - given_up);
        assert_eq!(
            (code == 1, errors.contains(&left)),
            (given_up < 40, given_up < 40),
            "{output}{errors}"
        );
        assert_eq!(hapax(&["resume", "--target", "payments"]).0, 0);
        eventually("all is sent", || unsent(&database) == 0).await;
        running.drain().await;
        assert_eq!((receiver.total(), receiver.keys() as i64), (40 - given_up, 40 - given_up));
        // What was on its way to a target has arrived when that has been paused for a while.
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

/// It may have been put off for ten minutes behind one that is sent now.
#[test]
fn the_next_message_of_each_key_is_woken() {
    let database = Database::new(Kind::Sqlite);
    database.store().run_alone(hapax::store::migrate).unwrap().unwrap();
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
        hapax::store::release_followers(tx, "c", keys, chrono::TimeDelta::zero())
    };
    database.store().transact_here(wake).unwrap();
    let due = |key: &str| {
        database.number(&format!(
            "SELECT count(*) FROM outbox_message WHERE ordering_key = '{key}' AND next_try < datetime('now', '1 minute')"
        ))
    };
    assert_eq!((due("a"), due("b")), (1_024, 1));
}

/// Their place is in their keys, and has to be the same whenever the event comes.
#[test]
fn several_messages_of_a_query_need_an_order() {
    let database = Database::new(Kind::Sqlite).with_accounts(2);
    let file = database.folder.path().join("hapax.toml");
    for (order, expected) in [("", 1), (" ORDER BY id", 0)] {
        let more = format!(
            r#"
            [[target]]
            name = "ledger"
            queue = "ledger"
            endpoint = "http://127.0.0.1:1"
            {POINTS_APPLIER}
            [[applier.emit]]
            target = "ledger"
            sql = "SELECT id AS body FROM account{order}"
            "#
        );
        std::fs::write(&file, config_text(&database, "http://127.0.0.1:1", &more)).unwrap();
        let event = points("evt-1", 1, 1);
        let (code, output, errors) = run(hapax().args(["try", &event, "--config"]).arg(&file));
        assert_eq!(code, expected, "{output}{errors}");
        assert_eq!(errors.contains("has no ORDER BY"), order.is_empty(), "{errors}");
    }
}

/// MySQL compares a text and a number as floating-point numbers, which are alike after 17 digits.
#[test]
fn the_query_of_a_message_finds_the_rows_that_its_event_means_on_mysql() {
    let database = Database::new(Kind::Mysql).with_accounts(1);
    database.batch(
        "CREATE TABLE item (order_no VARCHAR(40), cents BIGINT);
         INSERT INTO item VALUES ('1541815603606036481', 7), ('1541815603606036480', 100)",
    );
    let more = format!(
        r#"
        [[target]]
        name = "ledger"
        url = "http://127.0.0.1:1"
        {POINTS_APPLIER}
        [[applier.emit]]
        target = "ledger"
        sql = "SELECT JSON_OBJECT('cents', sum(cents)) AS body FROM item WHERE order_no = :order_no"
        "#
    );
    let file = database.folder.path().join("hapax.toml");
    std::fs::write(&file, config_text(&database, "http://127.0.0.1:1", &more)).unwrap();
    let event = points("evt-1", 1, 1)
        .replace("{\"account_id", "{\"order_no\":1541815603606036481,\"account_id");
    let (code, output, errors) = run(hapax().args(["try", &event, "--config"]).arg(&file));
    assert!(code == 0 && output.contains("\"cents\": 7"), "{output}{errors}");
}

/// The server crashes while events are applied and messages sent, and its standby goes on at the same address.
#[test]
fn a_failover_of_the_database_changes_no_sum() {
    let primary = PrivateServer::start_new(Kind::Postgres);
    let mut standby = primary.standby();
    block_on(async {
        let database = with_ledger(Database::on(&primary));
        let emulator = emulator(&["orders:visibility_timeout=5", "ledger"]);
        let (endpoint, receiver) = (emulator.endpoint(), Receiver::start());
        let file = database.folder.path().join("hapax.toml");
        let text = config_text(&database, &endpoint, &sending(&endpoint, &receiver.url));
        std::fs::write(&file, text).unwrap();
        let mut command = hapax();
        command.args(["run", "--config"]).arg(&file);
        let mut service = Process::start(command);
        let client = client(&endpoint);
        send_all(&client, "orders", &bodies(0, EVENTS)).await;
        eventually("it is in the middle", || receiver.requests() > EVENTS as u64 / 5).await;
        primary.stop();
        send_all(&client, "orders", &bodies(EVENTS, EVENTS)).await;
        standby.take_the_place_of(&primary);
        eventually("the standby answers", || database.try_processed().is_some()).await;
        until_settled(&emulator, "orders", &database).await;
        eventually("all is sent", || unsent(&database) == 0).await;
        service.signal("-TERM");
        assert_eq!(service.ended().await, Some(0));
        let total = database.number("SELECT CAST(sum(balance) AS BIGINT) FROM account");
        assert_eq!((total, receiver.total()), (2 * EVENTS, 2 * EVENTS));
        println!("{} requests for {} messages", receiver.requests(), receiver.keys());
    });
}

/// From the commit to the target, while there is nothing else to do.
#[test]
fn a_lone_message_is_sent_at_once() {
    block_on(async {
        let database = with_ledger(Database::new(Kind::Postgres));
        let emulator = emulator(&["orders", "ledger"]);
        let (endpoint, receiver) = (emulator.endpoint(), Receiver::start());
        let text = config_text(&database, &endpoint, &sending(&endpoint, &receiver.url));
        let text = text.replace(
            "timeout = \"1s\"",
            "token = \"hunter2\"\nsigning_keys = [\"whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw\"]",
        );
        let diary = Diary::default();
        let running =
            Prepared::new(parse_config(&text)).observe(diary.observer()).start().await.unwrap();
        for n in 0..20 {
            send_all(&client(&endpoint), "orders", &bodies(n, 1)).await;
            eventually("it is there", || receiver.keys() as i64 == n + 1).await;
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
