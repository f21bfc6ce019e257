//! `hapax run`: startup, signals, reloading and shutdown.

use std::path::Path;
use std::process::Command;

use super::fixture::write_config;
use crate::common;
use crate::common::{
    Cut, Database, Kind, POINTS_APPLIER, Process, SECRET_KEY, TcpProxy, block_on, config_text,
    emulator, eventually, example, free_port, hapax, left_in, points, points_applier_and, run,
    until_empty, until_settled,
};

#[test]
fn a_configuration_error_names_the_file_and_key() {
    let database = Database::new(Kind::Sqlite);
    let good = config_text(&database, "http://127.0.0.1:1", POINTS_APPLIER);
    for (text, hint) in [
        (good.replace("sqlite:", "oracle:"), "database.url: the scheme \"oracle\" is not known"),
        (
            good.replace("UPDATE account", "TRUNCATE"),
            "applier[0].sql: a statement cannot begin with",
        ),
        (format!("{good}{POINTS_APPLIER}"), "applier[1].event_type: there are two appliers"),
        (
            format!("{good}[payloads]\nkeep = [\"points.awarded\", \"points.burned\"]\n"),
            "payloads.keep: there is no applier for the event type \"points.burned\"",
        ),
        (
            good.replace("consumer =", "consumr ="),
            "consumr: unknown key, expected one of consumer, ",
        ),
        (good.replace("secret_key", "#"), "credentials: set one of: secret_id and secret_key"),
        (config_text(&database, "http://127.0.0.1:1", ""), "there is no applier"),
    ] {
        let file = write_config(&database, &text);
        let (code, _, errors) = run(hapax().args(["run", "--config", &file]));
        assert_eq!(code, 2, "{errors}");
        assert!(errors.contains(hint) && errors.contains(&file), "{errors} should say {hint:?}");
        assert!(!errors.contains(SECRET_KEY), "{errors}");
    }
}

#[test]
fn startup_waits_for_an_unreachable_database() {
    block_on(async {
        let port = free_port();
        let database = Database::new(Kind::Postgres).with_accounts(1);
        let mut url: url::Url = database.url.parse().unwrap();
        let server = url.port().unwrap();
        url.set_port(Some(port)).unwrap();
        url.set_password(Some("hunter2")).unwrap();
        let emulator = emulator(&["orders"]);
        let text = config_text(&database, &emulator.endpoint(), POINTS_APPLIER)
            .replace(&database.url, url.as_str())
            + "[admin]\nlisten = \"127.0.0.1:0\"\n";
        let mut process = Process::start(run_command(&write_config(&database, &text)));
        process.until_says("the database cannot be reached; waiting for it").await;
        let output = process.output();
        assert!(output.contains("refused") && !output.contains("hunter2"), "{output}");
        let line = output.lines().find(|line| line.contains("serving ")).unwrap();
        let (_, address) = line.split_once("\"address\":\"").unwrap();
        let url = format!("http://{}/readyz", address.split('"').next().unwrap());
        let response = reqwest::get(&url).await.unwrap();
        assert_eq!(response.status().as_u16(), 503);
        // Make the database reachable.
        let listener = std::net::TcpListener::bind(("127.0.0.1", port)).unwrap();
        let _proxy = TcpProxy::with_listener(listener, server, Cut::Never, 1);
        let client = common::client(&emulator.endpoint());
        client.send_message("orders", &points("a", 1, 1), 0).await.unwrap();
        until_empty(&emulator, "orders").await;
        process.signal("-TERM");
        assert_eq!(process.ended().await, Some(0));
        assert_eq!(database.balance(1), 1);
    });
}

#[tokio::test]
async fn a_wrong_password_fails_startup_immediately_on_mysql() {
    let database = Database::new(Kind::Mysql);
    // The error depends on an authentication plugin that MySQL picks at random for each name.
    for user in 0..12 {
        let url = database.url.replace("root@", &format!("nobody{user}:hunter2@"));
        let text = config_text(&database, "http://127.0.0.1:1", POINTS_APPLIER)
            .replace(&database.url, &url);
        let mut command = hapax();
        command.args(["run", "--config", &write_config(&database, &text)]);
        let mut process = Process::start(command);
        process.until_says("authentication failed for").await;
        assert_eq!(process.ended().await, Some(1));
        assert!(!process.output().contains("hunter2"), "{}", process.output());
    }
}

async fn run_until_applied(kind: Kind, command: impl Fn(&str) -> Command, applier: &str) {
    let database = Database::new(kind).with_accounts(1);
    let emulator = emulator(&["orders"]);
    let file = write_config(&database, &config_text(&database, &emulator.endpoint(), applier));
    let client = common::client(&emulator.endpoint());
    for body in [points("evt-1", 1, 10), points("evt-1", 1, 10), points("evt-2", 1, 1)] {
        client.send_message("orders", &body, 0).await.unwrap();
    }
    let mut process = Process::start(command(&file));
    until_empty(&emulator, "orders").await;
    process.signal("-TERM");
    assert_eq!(process.ended().await, Some(0), "{}", process.output());
    assert_eq!((database.balance(1), database.processed()), (11, 2));
}

fn run_command(file: &str) -> Command {
    let mut command = hapax();
    command.args(["run", "--config", file]);
    command
}

#[test]
fn run_applies_events_until_sigterm() {
    block_on(run_until_applied(Kind::Sqlite, run_command, POINTS_APPLIER));
    block_on(run_until_applied(Kind::Postgres, run_command, POINTS_APPLIER));
}

#[test]
fn the_example_service_works() {
    let command = |file: &str| {
        let mut command = example("points_service");
        command.args(["run", "--config", file]);
        command
    };
    block_on(run_until_applied(Kind::Sqlite, command, ""));
    block_on(run_until_applied(Kind::Postgres, command, ""));
    let manifest = Path::new(env!("CARGO_MANIFEST_DIR"));
    let source = std::fs::read_to_string(manifest.join("examples/points_service.rs")).unwrap();
    assert!(source.lines().count() < 60);
}

#[test]
fn the_configuration_expands_variables_and_secrets_are_not_logged() {
    block_on(async {
        let database = Database::new(Kind::Sqlite).with_accounts(1);
        let emulator = emulator(&["refunds"]);
        let text = config_text(&database, "${ENDPOINT}", POINTS_APPLIER)
            .replace(SECRET_KEY, "${KEY}")
            .replace("\"orders\"", "\"refunds\"")
            + "[log]\nfilter = \"trace\"\n";
        let file = write_config(&database, &text);
        let mut command = run_command(&file);
        command
            .env("ENDPOINT", emulator.endpoint())
            .env("KEY", SECRET_KEY)
            // Kubernetes sets this variable for a Service named hapax.
            .env("HAPAX_PORT", "tcp://10.0.0.1:9464");
        let process = Process::start(command);
        let client = common::client(&emulator.endpoint());
        client.send_message("refunds", &points("evt-1", 1, 10), 0).await.unwrap();
        eventually("the event is applied", || left_in(&emulator, "refunds") == 0).await;
        assert_eq!(database.balance(1), 10);
        assert!(!process.output().contains(SECRET_KEY));
        assert!(process.output().contains("\"level\":\"INFO\""), "piped logs must be JSON");
    });
}

#[test]
fn events_are_applied_once_across_kills() {
    block_on(async {
        for kind in [Kind::Sqlite, Kind::Postgres] {
            let database = Database::new(kind).with_accounts(5);
            let emulator = emulator(&["orders:visibility_timeout=5"]);
            let file = write_config(
                &database,
                &config_text(&database, &emulator.endpoint(), POINTS_APPLIER),
            );
            let client = common::client(&emulator.endpoint());
            let bodies: Vec<String> =
                (0..1_000).map(|n| points(&format!("evt-{n}"), 1 + n % 5, 1)).collect();
            common::send_all(&client, "orders", &bodies).await;
            let deleted = |share: usize| 1_000 - 100 * share;
            for kill in 1..=5 {
                let process = Process::start(run_command(&file));
                eventually("some messages are deleted", || {
                    left_in(&emulator, "orders") <= deleted(kill)
                })
                .await;
                process.signal("-KILL");
            }
            let mut process = Process::start(run_command(&file));
            until_settled(&emulator, "orders", &database).await;
            process.signal("-TERM");
            assert_eq!(process.ended().await, Some(0));
            let total = database.number("SELECT sum(balance) FROM account");
            assert_eq!((total, database.processed()), (1_000, 1_000), "{kind:?}");
        }
    });
}

/// Processing takes longer than the visibility timeout, so both processes get the same messages.
#[test]
fn two_processes_that_share_messages_apply_each_event_once() {
    block_on(async {
        let database = Database::new(Kind::Postgres).with_accounts(3);
        // One transaction fits in half of this timeout even on a busy machine, but messages that
        // wait behind others are redelivered.
        let emulator = emulator(&["orders:visibility_timeout=2"]);
        let applier = points_applier_and("SELECT pg_sleep(0.4)");
        let file = write_config(&database, &config_text(&database, &emulator.endpoint(), &applier));
        let client = common::client(&emulator.endpoint());
        let bodies: Vec<String> =
            (0..60).map(|n| points(&format!("evt-{n}"), 1 + n % 3, 1)).collect();
        common::send_all(&client, "orders", &bodies).await;
        let mut processes =
            [Process::start(run_command(&file)), Process::start(run_command(&file))];
        until_settled(&emulator, "orders", &database).await;
        for process in &mut processes {
            process.signal("-TERM");
            assert_eq!(process.ended().await, Some(0), "{}", process.output());
        }
        for account in 1..=3 {
            assert_eq!(database.balance(account), 20);
        }
        assert_eq!((database.processed(), database.held().len()), (60, 0));
    });
}

#[test]
fn shutdown_under_load_exits_with_0_and_leaves_no_message_invisible() {
    const STOPS: i64 = 15;
    /// More events than a process keeps in memory, so that every shutdown happens under load.
    const EVENTS_PER_STOP: i64 = 1_000;
    block_on(async {
        let database = Database::new(Kind::Sqlite).with_accounts(5);
        let emulator = emulator(&["orders"]);
        let file =
            write_config(&database, &config_text(&database, &emulator.endpoint(), POINTS_APPLIER));
        let client = common::client(&emulator.endpoint());
        let counts = || {
            emulator.with_broker(|broker, now| broker.queue("orders").unwrap().queue.counts(now))
        };
        let mut stopped_under_load = 0;
        for stop in 1..=STOPS {
            let numbers = (stop - 1) * EVENTS_PER_STOP..stop * EVENTS_PER_STOP;
            let bodies: Vec<String> =
                numbers.map(|n| points(&format!("evt-{n}"), 1 + n % 5, 1)).collect();
            common::send_all(&client, "orders", &bodies).await;
            let before = common::left_in(&emulator, "orders");
            let mut process = Process::start(run_command(&file));
            eventually("some messages are deleted", || {
                common::left_in(&emulator, "orders") < before
            })
            .await;
            process.signal("-TERM");
            assert_eq!(process.ended().await, Some(0), "stop {stop}: {}", process.output());
            assert_eq!(counts().inactive, 0, "stop {stop}");
            stopped_under_load += i64::from(counts().active > 0);
            let held = database.held().len() as i64;
            let done = stop * EVENTS_PER_STOP - counts().active as i64 - held;
            let total = database.number("SELECT sum(balance) FROM account");
            assert_eq!((total, database.processed()), (done, done), "stop {stop}");
        }
        assert!(stopped_under_load > STOPS / 2, "{stopped_under_load}");
    });
}

#[test]
fn the_visibility_timeout_is_inferred_from_messages() {
    block_on(async {
        let database = Database::new(Kind::Sqlite).with_accounts(1);
        let emulator = emulator(&["orders:visibility_timeout=3000"]);
        let file =
            write_config(&database, &config_text(&database, &emulator.endpoint(), POINTS_APPLIER));
        let client = common::client(&emulator.endpoint());
        client.send_message("orders", &points("a", 1, 1), 0).await.unwrap();
        let process = Process::start(run_command(&file));
        process.until_says("detected the visibility timeout").await;
        process.until_says("the visibility timeout allows few redeliveries").await;
        // The queue's timestamps have a resolution of one second.
        let is_reported = |seconds| process.output().contains(&format!("timeout\":\"{seconds}s\""));
        assert!((2_999..=3_001).any(is_reported), "{}", process.output());
    });
}

#[test]
fn a_second_signal_exits_immediately() {
    block_on(async {
        let database = Database::new(Kind::Postgres).with_accounts(1);
        let emulator = emulator(&["orders"]);
        let applier = points_applier_and("SELECT pg_sleep(60)");
        let file = write_config(&database, &config_text(&database, &emulator.endpoint(), &applier));
        let client = common::client(&emulator.endpoint());
        client.send_message("orders", &points("a", 1, 1), 0).await.unwrap();
        let mut process = Process::start(run_command(&file));
        let sleeping = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND
                        datname = current_database()";
        eventually("the statement is running", || database.number(sleeping) == 1).await;
        process.signal("-TERM");
        process.until_says("stopping").await;
        process.signal("-TERM");
        assert_eq!(process.ended().await, Some(143));
        assert_eq!((database.balance(1), left_in(&emulator, "orders")), (0, 1));
    });
}

#[test]
fn suspending_the_process_does_not_restart_actors() {
    block_on(async {
        let database = Database::new(Kind::Sqlite).with_accounts(1);
        let emulator = emulator(&["orders"]);
        let file =
            write_config(&database, &config_text(&database, &emulator.endpoint(), POINTS_APPLIER));
        let mut process = Process::start(run_command(&file));
        process.until_says("started").await;
        let client = common::client(&emulator.endpoint());
        client.send_message("orders", &points("a", 1, 1), 0).await.unwrap();
        until_empty(&emulator, "orders").await;
        process.signal("-STOP");
        // The supervisor considers an actor hung after 20 s.
        tokio::time::sleep(std::time::Duration::from_secs(21)).await;
        process.signal("-CONT");
        client.send_message("orders", &points("b", 1, 1), 0).await.unwrap();
        until_empty(&emulator, "orders").await;
        process.signal("-TERM");
        assert_eq!(process.ended().await, Some(0), "{}", process.output());
        assert!(!process.output().contains("actor exited"), "{}", process.output());
        assert_eq!(database.balance(1), 2);
    });
}

const BURNED: &str = r#"
        [[applier]]
        event_type = "points.burned"
        sql = "UPDATE account SET balance = balance - :points WHERE id = :account_id"
        rows = 1
"#;

#[test]
fn sighup_reloads_the_configuration_and_rejects_a_bad_one() {
    block_on(async {
        let database = Database::new(Kind::Sqlite).with_accounts(1);
        let emulator = emulator(&["orders"]);
        let text = config_text(&database, &emulator.endpoint(), POINTS_APPLIER);
        let mut process = Process::start(run_command(&write_config(&database, &text)));
        let client = common::client(&emulator.endpoint());
        client.send_message("orders", &points("a", 1, 9), 0).await.unwrap();
        eventually("the event is applied", || database.balance(1) == 9).await;

        // Each file is valid TOML, but would either break the service or lose track of existing
        // claims.
        let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let admin = format!("{text}[admin]\nlisten = \"{}\"\n", taken.local_addr().unwrap());
        for (bad, reason) in [
            (text.replace("UPDATE", "UPDAET"), "UPDAET"),
            (text.replace("test.db", "tst.db"), "database.url: cannot be changed by a reload"),
            (text.replace("points-service", "another"), "consumer: cannot be changed by a reload"),
            (text.replace(SECRET_KEY, "a-wrong-key"), "code 4100"),
            (text.replace("\"orders\"", "\"oders\""), "queue[0].name"),
            (admin, "Address already in use"),
        ] {
            write_config(&database, &bad);
            process.signal("-HUP");
            process.until_says(reason).await;
        }
        client.send_message("orders", &points("b", 1, 2), 0).await.unwrap();
        eventually("processing continues", || database.balance(1) == 11).await;

        write_config(&database, &(text + BURNED));
        let burned = points("d", 1, 11).replace("awarded", "burned");
        client.send_message("orders", &burned, 0).await.unwrap();
        eventually("the unknown type is held", || database.held() == ["unknown_type"]).await;
        process.signal("-HUP");
        eventually("the new applier applies the event", || database.balance(1) == 0).await;
        process.signal("-TERM");
        assert_eq!(process.ended().await, Some(0));
        assert_eq!(database.held(), Vec::<String>::new());
    });
}

#[test]
fn a_changed_secret_file_is_picked_up_without_a_signal() {
    block_on(async {
        let database = Database::new(Kind::Sqlite).with_accounts(1);
        let emulator = emulator(&["orders"]);
        let secret = database.folder.path().join("secret");
        std::fs::write(&secret, "yesterdays").unwrap();
        let text = config_text(&database, &emulator.endpoint(), POINTS_APPLIER)
            .replace(SECRET_KEY, &format!("${{file:{}}}", secret.display()));
        let mut process = Process::start(run_command(&write_config(&database, &text)));
        process.until_says("4100").await;
        std::fs::write(&secret, SECRET_KEY).unwrap();
        let client = common::client(&emulator.endpoint());
        client.send_message("orders", &points("a", 1, 1), 0).await.unwrap();
        eventually("the event is applied", || database.balance(1) == 1).await;
        process.signal("-TERM");
        assert_eq!(process.ended().await, Some(0));
    });
}

#[test]
fn systemd_receives_status_notifications() {
    block_on(async {
        let database = Database::new(Kind::Sqlite).with_accounts(1);
        let emulator = emulator(&["orders"]);
        let text = config_text(&database, &emulator.endpoint(), POINTS_APPLIER);
        let path = database.folder.path().join("notify");
        let socket = std::os::unix::net::UnixDatagram::bind(&path).unwrap();
        socket.set_read_timeout(Some(common::DEADLINE)).unwrap();
        let mut command = run_command(&write_config(&database, &text));
        command.env("NOTIFY_SOCKET", &path).env("WATCHDOG_USEC", "400000");
        let mut process = Process::start(command);
        let until = |wanted: &'static str| {
            let socket = socket.try_clone().unwrap();
            let wait = move || {
                let mut bytes = [0; 1_000];
                loop {
                    let length = socket.recv(&mut bytes).unwrap();
                    if String::from_utf8_lossy(&bytes[..length]).contains(wanted) {
                        return;
                    }
                }
            };
            tokio::task::spawn_blocking(wait)
        };
        until("READY=1").await.unwrap();
        until("WATCHDOG=1").await.unwrap();
        until("STATUS=applying events").await.unwrap();
        process.signal("-TERM");
        until("STOPPING=1").await.unwrap();
        assert_eq!(process.ended().await, Some(0));
    });
}
