//! The binary as its users type it.

use crate::common;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::common::{
    Cut, Database, Kind, POINTS_APPLIER, Process, SECRET_KEY, Wire, block_on, config_text,
    emulator, eventually, example, free_port, hapax, left_in, points, points_applier_and, run,
    until_empty, until_settled,
};

fn write(database: &Database, text: &str) -> String {
    let file = database.folder.path().join("hapax.toml");
    std::fs::write(&file, text).unwrap();
    file.display().to_string()
}

#[test]
fn the_demo_ends_with_one_effect() {
    let (code, output, errors) = run(hapax().arg("demo"));
    assert_eq!((code, errors.as_str()), (0, ""));
    assert_eq!(output.lines().last(), Some("balance=10, processed=1"), "{output}");
    for part in ["rolled back", "applied before", "(conflict)", "(unknown_type)"] {
        assert!(output.contains(part), "{output}");
    }
}

#[test]
fn bad_arguments_end_with_2_and_a_hint() {
    for (arguments, hint) in [
        (&["frobnicate"][..], "unrecognized subcommand"),
        (&[], "Usage"),
        (&["run", "--config", "no-such-file.toml"], "no-such-file.toml: it cannot be read"),
        (&["check", "--config", "no-such-file.toml"], "no-such-file.toml: it cannot be read"),
        (&["emulator", "--queue", "1bad"], "is not a name"),
        (&["emulator", "--queue", "q:colour=red"], "the keys are visibility_timeout"),
        (&["emulator", "--listen", "nowhere"], "invalid socket address"),
        (&["send", "x"], "--config"),
        (&["send", "--endpoint", "http://127.0.0.1:1", "x"], "--queue"),
        (
            &["send", "--endpoint", "ftp://x", "--queue", "q", "x"],
            "its scheme must be http or https",
        ),
        (
            &["send", "--endpoint", "http://cmq.example", "--queue", "q", "x"],
            "TENCENTCLOUD_SECRET_ID",
        ),
    ] {
        let (code, _, errors) = run(hapax().args(arguments));
        assert_eq!(code, 2, "{arguments:?}: {errors}");
        assert!(errors.contains(hint), "{arguments:?} should say {hint:?}: {errors}");
    }
}

#[test]
fn a_bad_configuration_is_refused_at_the_start_with_file_and_key() {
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
            "consumr: there is no such key; there are consumer, ",
        ),
        (good.replace("secret_key", "#"), "credentials: give secret_id and secret_key"),
        (config_text(&database, "http://127.0.0.1:1", ""), "there is no applier"),
    ] {
        let file = write(&database, &text);
        let (code, _, errors) = run(hapax().args(["run", "--config", &file]));
        assert_eq!(code, 2, "{errors}");
        assert!(errors.contains(hint) && errors.contains(&file), "{errors} should say {hint:?}");
        assert!(!errors.contains(SECRET_KEY), "{errors}");
    }
}

#[test]
fn a_database_that_is_not_there_yet_is_waited_for() {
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
        let mut process = Process::start(run_command(&write(&database, &text)));
        process.until_says("the database cannot be reached; waiting for it").await;
        let output = process.output();
        assert!(output.contains("refused") && !output.contains("hunter2"), "{output}");
        let line = output.lines().find(|line| line.contains("serving ")).unwrap();
        let (_, address) = line.split_once("\"address\":\"").unwrap();
        let url = format!("http://{}/readyz", address.split('"').next().unwrap());
        let answer = reqwest::get(&url).await.unwrap();
        assert_eq!(answer.status().as_u16(), 503);
        // Now it is there.
        let listener = std::net::TcpListener::bind(("127.0.0.1", port)).unwrap();
        let _wire = Wire::of(listener, server, Cut::Never, 1);
        let client = common::client(&emulator.endpoint());
        client.send_message("orders", &points("a", 1, 1), 0).await.unwrap();
        until_empty(&emulator, "orders").await;
        process.signal("-TERM");
        assert_eq!(process.ended().await, Some(0));
        assert_eq!(database.balance(1), 1);
    });
}

#[tokio::test]
async fn a_wrong_password_ends_the_start_at_once_on_mysql() {
    let database = Database::new(Kind::Mysql);
    // The error depends on an authentication plugin that MySQL picks at random for each name.
    for user in 0..12 {
        let url = database.url.replace("root@", &format!("nobody{user}:hunter2@"));
        let text = config_text(&database, "http://127.0.0.1:1", POINTS_APPLIER)
            .replace(&database.url, &url);
        let mut command = hapax();
        command.args(["run", "--config", &write(&database, &text)]);
        let mut process = Process::start(command);
        process.until_says("refuses this user or password").await;
        assert_eq!(process.ended().await, Some(1));
        assert!(!process.output().contains("hunter2"), "{}", process.output());
    }
}

crate::on_each_database!(check_lists_what_is_wrong);

async fn check_lists_what_is_wrong(kind: Kind) {
    {
        let database = Database::new(kind).with_accounts(1);
        let emulator = emulator(&["orders"]);
        let endpoint = emulator.endpoint();
        let good = config_text(&database, &endpoint, POINTS_APPLIER);
        let check = async |text: &str| {
            let file = write(&database, text);
            let command = move || run(hapax().args(["check", "--config", &file]));
            tokio::task::spawn_blocking(command).await.unwrap()
        };
        let (code, output, errors) = check(&good).await;
        assert_eq!((code, errors.as_str()), (0, ""), "{output}");
        assert!(output.contains("queue orders") && output.contains("nothing is wrong"), "{output}");
        let (code, _, errors) = check(&good.replace("\"orders\"", "\"missing\"")).await;
        assert!(
            code == 1 && errors.contains("queue[0].name: QueryQueueRoute was refused"),
            "{errors}"
        );
        let (code, _, errors) = check(&good.replace(SECRET_KEY, "wrong")).await;
        assert!(code == 1 && errors.contains("4100"), "{errors}");
        let (code, _, errors) = check(&good.replace("balance =", "balence =")).await;
        assert!(code == 1 && errors.contains("applier[0].sql: "), "{errors}");
        assert!(errors.contains("balence"), "{errors}");
        let target = "\n[[target]]\nname = \"x\"\nurl = \"http://127.0.0.1:1\"\n";
        let unread = format!(
            "{good}{target}[[applier]]\nevent_type = \"b\"\nsql = \"INSERT INTO nowhere SELECT :batch\"
             emit = [{{ target = \"x\", sql = \"SELECT balance FROM account WHERE id = :id\" }}]"
        );
        let (code, _, errors) = check(&unread).await;
        assert!(code == 1 && errors.contains("applier[1].sql: "), "{errors}");
        assert!(
            errors.contains("nowhere") && errors.contains("applier[1].emit[0].sql"),
            "{errors}"
        );
        let away = good.replace(&database.url, "sqlite:///nonexistent/app.db");
        let (code, _, errors) = check(&away).await;
        assert!(code == 1 && errors.contains("database.url: no connection"), "{errors}");
        let closed = good.replace(&endpoint, "http://127.0.0.1:1");
        let (code, _, errors) = check(&closed).await;
        assert!(code == 1 && errors.contains("queue[0].endpoint"), "{errors}");
    }
}

#[test]
fn migrate_says_what_it_did() {
    let database = Database::new(Kind::Sqlite);
    let file = write(&database, &config_text(&database, "http://127.0.0.1:1", ""));
    let migrate = || run(hapax().args(["migrate", "--config", &file]));
    assert!(migrate().1.contains("applied 2026"));
    assert!(migrate().1.contains("is up to date"));
}

#[test]
fn messages_are_sent_from_arguments_files_and_standard_input() {
    block_on(async {
        let mut command = hapax();
        command.args(["emulator", "--listen", "127.0.0.1:0", "--queue", "q"]);
        command.args(["--queue", "narrow:max_batch_bytes=2000"]);
        let mut process = Process::start(command);
        process.until_says("any signature is accepted").await;
        let output = process.output();
        let endpoint =
            output.lines().find_map(|line| line.strip_prefix("listening on ")).unwrap().to_owned();
        let send_to = |queue: &str| {
            let mut command = hapax();
            command.args(["send", "--endpoint", &endpoint, "--queue", queue]);
            command
        };
        let send = || send_to("q");
        let (code, ids, said) = run(send().args(["one", "two"]));
        assert_eq!((code, ids.lines().count()), (0, 2));
        assert_eq!(said, "sent 2 messages to q\n");
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("lines.jsonl");
        let lines: Vec<String> = (0..40).map(|n| format!("{{\"n\":{n}}}")).collect();
        std::fs::write(&file, lines.join("\n\n")).unwrap();
        let (code, ids, said) = run(send().arg("--file").arg(&file));
        assert_eq!((code, ids.lines().count()), (0, 40), "{said}");
        let mut child = send()
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        std::io::Write::write_all(child.stdin.as_mut().unwrap(), b"a\nb\n").unwrap();
        assert!(child.wait().unwrap().success());
        let client = common::client(&endpoint);
        let mut received = 0;
        loop {
            match client.batch_receive_message("q", 16, 0).await.unwrap().len() {
                0 => break,
                count => received += count,
            }
        }
        assert_eq!(received, 44);
        // What the queue finds too large together goes in smaller parts.
        let large = "x".repeat(600);
        let (code, ids, said) = run(send_to("narrow").args([&large; 9]));
        assert_eq!((code, ids.lines().count()), (0, 9), "{said}");
        let (code, _, errors) = run(send_to("none").arg("x"));
        assert!(code == 1 && errors.contains("queue is not existed"), "{errors}");
        process.signal("-TERM");
        assert_eq!(process.ended().await, Some(0));
    });
}

#[test]
fn dev_writes_a_configuration_and_applies_the_line_that_it_prints() {
    block_on(async {
        let folder = tempfile::tempdir().unwrap();
        let here = |mut command: Command| {
            command.current_dir(folder.path());
            command
        };
        let start = |arguments: &[&str]| {
            let mut command = here(hapax());
            command.args(arguments);
            Process::start(command)
        };
        // The port of the configuration that it writes may be in use here.
        let port = free_port();
        let mut first = start(&["dev", "--config", "first.toml"]);
        eventually("it is written", || folder.path().join("first.toml").exists()).await;
        first.until_says("wrote first.toml").await;
        eventually("its table is there", || folder.path().join("app.db").exists()).await;
        first.signal("-KILL");
        _ = first.ended().await;
        let written = std::fs::read_to_string(folder.path().join("first.toml")).unwrap();
        let text = written.replace("19324", &port.to_string());
        std::fs::write(folder.path().join("hapax.toml"), text).unwrap();

        let mut process = start(&["dev"]);
        process.until_says("hapax send").await;
        let output = process.output();
        let line = output.lines().find(|line| line.trim().starts_with("hapax send")).unwrap();
        let line = line.trim().replacen("hapax", env!("CARGO_BIN_EXE_hapax"), 1);
        for _ in 0..2 {
            let sent =
                here(common::clean(Command::new("sh"))).args(["-c", &line]).status().unwrap();
            assert!(sent.success());
        }
        process.until_says("event \"evt-1\" applied").await;
        process.until_says("was applied before").await;
        let (code, output, _) = run(here(hapax()).args(["inspect", "evt-1"]));
        assert!(code == 0 && output.starts_with("evt-1: applied at"), "{output}");
        process.signal("-INT");
        assert_eq!(process.ended().await, Some(0), "{}", process.output());
    });
}

async fn run_until_applied(kind: Kind, command: impl Fn(&str) -> Command, applier: &str) {
    let database = Database::new(kind).with_accounts(1);
    let emulator = emulator(&["orders"]);
    let file = write(&database, &config_text(&database, &emulator.endpoint(), applier));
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
fn run_applies_until_it_is_asked_to_stop() {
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
fn a_file_takes_values_from_the_environment_and_secrets_stay_out_of_the_log() {
    block_on(async {
        let database = Database::new(Kind::Sqlite).with_accounts(1);
        let emulator = emulator(&["refunds"]);
        let text = config_text(&database, "${ENDPOINT}", POINTS_APPLIER)
            .replace(SECRET_KEY, "${KEY}")
            .replace("\"orders\"", "\"refunds\"")
            + "[log]\nfilter = \"trace\"\n";
        let file = write(&database, &text);
        let mut command = run_command(&file);
        command
            .env("ENDPOINT", emulator.endpoint())
            .env("KEY", SECRET_KEY)
            // As Kubernetes sets for a service of this name.
            .env("HAPAX_PORT", "tcp://10.0.0.1:9464");
        let process = Process::start(command);
        let client = common::client(&emulator.endpoint());
        client.send_message("refunds", &points("evt-1", 1, 10), 0).await.unwrap();
        eventually("the event is applied", || left_in(&emulator, "refunds") == 0).await;
        assert_eq!(database.balance(1), 10);
        assert!(!process.output().contains(SECRET_KEY));
        assert!(process.output().contains("\"level\":\"INFO\""), "logs are JSON off a terminal");
    });
}

/// A process that is killed at any moment leaves either no effect or one, and the next one finishes.
#[test]
fn killed_processes_leave_one_effect_of_each_event() {
    block_on(async {
        for kind in [Kind::Sqlite, Kind::Postgres] {
            let database = Database::new(kind).with_accounts(5);
            let emulator = emulator(&["orders:visibility_timeout=5"]);
            let file =
                write(&database, &config_text(&database, &emulator.endpoint(), POINTS_APPLIER));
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

/// Handlers take longer than the visibility time-out, so the two processes get the same messages.
#[test]
fn two_processes_that_share_messages_apply_each_event_once() {
    block_on(async {
        let database = Database::new(Kind::Postgres).with_accounts(3);
        // A transaction may take half of it, also on a busy machine; what waits behind others is delivered to both.
        let emulator = emulator(&["orders:visibility_timeout=2"]);
        let applier = points_applier_and("SELECT pg_sleep(0.4)");
        let file = write(&database, &config_text(&database, &emulator.endpoint(), &applier));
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

/// The drain settles what was received: nothing is left invisible, and no total is wrong.
#[test]
fn stops_under_load_each_end_with_0_and_leave_nothing_invisible() {
    const STOPS: i64 = 15;
    /// More than one process may have in memory, so that each is stopped under load.
    const EVENTS_A_STOP: i64 = 1_000;
    block_on(async {
        let database = Database::new(Kind::Sqlite).with_accounts(5);
        let emulator = emulator(&["orders"]);
        let file = write(&database, &config_text(&database, &emulator.endpoint(), POINTS_APPLIER));
        let client = common::client(&emulator.endpoint());
        let counts = || {
            emulator.with_broker(|broker, now| broker.queue("orders").unwrap().queue.counts(now))
        };
        let mut stopped_under_load = 0;
        for stop in 1..=STOPS {
            let numbers = (stop - 1) * EVENTS_A_STOP..stop * EVENTS_A_STOP;
            let bodies: Vec<String> =
                numbers.map(|n| points(&format!("evt-{n}"), 1 + n % 5, 1)).collect();
            common::send_all(&client, "orders", &bodies).await;
            let before = common::left_in(&emulator, "orders");
            let mut process = Process::start(run_command(&file));
            eventually("some are deleted", || common::left_in(&emulator, "orders") < before).await;
            process.signal("-TERM");
            assert_eq!(process.ended().await, Some(0), "stop {stop}: {}", process.output());
            assert_eq!(counts().inactive, 0, "stop {stop}");
            stopped_under_load += i64::from(counts().active > 0);
            let held = database.held().len() as i64;
            let done = stop * EVENTS_A_STOP - counts().active as i64 - held;
            let total = database.number("SELECT sum(balance) FROM account");
            assert_eq!((total, database.processed()), (done, done), "stop {stop}");
        }
        assert!(stopped_under_load > STOPS / 2, "{stopped_under_load}");
    });
}

#[test]
fn the_visibility_time_out_is_told_by_the_messages() {
    block_on(async {
        let database = Database::new(Kind::Sqlite).with_accounts(1);
        let emulator = emulator(&["orders:visibility_timeout=3000"]);
        let file = write(&database, &config_text(&database, &emulator.endpoint(), POINTS_APPLIER));
        let client = common::client(&emulator.endpoint());
        client.send_message("orders", &points("a", 1, 1), 0).await.unwrap();
        let process = Process::start(run_command(&file));
        process.until_says("the queue's messages tell its visibility time-out").await;
        process.until_says("the queue brings a message few times before it drops it").await;
        // The queue's clock tells whole seconds.
        let is_told = |seconds| process.output().contains(&format!("timeout\":\"{seconds}s\""));
        assert!((2_999..=3_001).any(is_told), "{}", process.output());
    });
}

#[test]
fn a_second_signal_ends_the_process_at_once() {
    block_on(async {
        let database = Database::new(Kind::Postgres).with_accounts(1);
        let emulator = emulator(&["orders"]);
        let applier = points_applier_and("SELECT pg_sleep(60)");
        let file = write(&database, &config_text(&database, &emulator.endpoint(), &applier));
        let client = common::client(&emulator.endpoint());
        client.send_message("orders", &points("a", 1, 1), 0).await.unwrap();
        let mut process = Process::start(run_command(&file));
        let sleeping = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND
                        datname = current_database()";
        eventually("it is at work", || database.number(sleeping) == 1).await;
        process.signal("-TERM");
        process.until_says("stopping").await;
        process.signal("-TERM");
        assert_eq!(process.ended().await, Some(143));
        assert_eq!((database.balance(1), left_in(&emulator, "orders")), (0, 1));
    });
}

/// A whole process that stood still is no reason to restart anything in it.
#[test]
fn a_process_that_was_suspended_goes_on() {
    block_on(async {
        let database = Database::new(Kind::Sqlite).with_accounts(1);
        let emulator = emulator(&["orders"]);
        let file = write(&database, &config_text(&database, &emulator.endpoint(), POINTS_APPLIER));
        let mut process = Process::start(run_command(&file));
        process.until_says("started").await;
        let client = common::client(&emulator.endpoint());
        client.send_message("orders", &points("a", 1, 1), 0).await.unwrap();
        until_empty(&emulator, "orders").await;
        process.signal("-STOP");
        // An actor counts as frozen after 20 s.
        tokio::time::sleep(std::time::Duration::from_secs(21)).await;
        process.signal("-CONT");
        client.send_message("orders", &points("b", 1, 1), 0).await.unwrap();
        until_empty(&emulator, "orders").await;
        process.signal("-TERM");
        assert_eq!(process.ended().await, Some(0), "{}", process.output());
        assert!(!process.output().contains("an actor ended"), "{}", process.output());
        assert_eq!(database.balance(1), 2);
    });
}

#[test]
fn who_reads_only_the_beginning_meets_no_panic() {
    let database = Database::new(Kind::Sqlite);
    let file = write(&database, &config_text(&database, "http://127.0.0.1:1", POINTS_APPLIER));
    assert_eq!(run(hapax().args(["migrate", "--config", &file])).0, 0);
    let line = format!("{} held list --config {file} | true", env!("CARGO_BIN_EXE_hapax"));
    for _ in 0..20 {
        let (code, _, errors) = run(Command::new("sh").args(["-c", &line]));
        assert_eq!((code, errors.as_str()), (0, ""));
    }
}

#[test]
fn a_proxy_is_not_asked_for_what_is_on_this_machine() {
    let emulator_and_demo = |variable: &str| {
        let mut command = hapax();
        run(command.arg("demo").env(variable, "http://127.0.0.1:1"))
    };
    for variable in ["http_proxy", "ALL_PROXY"] {
        let (code, output, errors) = emulator_and_demo(variable);
        assert!(code == 0 && output.contains("balance=10, processed=1"), "{output}{errors}");
    }
}

/// The tables are made by another role.
#[test]
fn a_role_that_may_not_create_tables_is_told_who_has_to() {
    let database = Database::new(Kind::Postgres).with_accounts(1);
    let (_, name) = database.url.rsplit_once('/').unwrap();
    let role = format!("worker_{name}");
    database.batch(&format!(
        "CREATE ROLE {role} LOGIN; REVOKE CREATE ON SCHEMA public FROM PUBLIC;
         GRANT SELECT, UPDATE ON account TO {role}"
    ));
    let text = config_text(&database, "http://127.0.0.1:1", POINTS_APPLIER);
    let owners = write(&database, &text);
    let url = database.url.replace("hapax@", &format!("{role}@"));
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("hapax.toml");
    std::fs::write(&file, text.replace(&database.url, &url)).unwrap();
    let check = || {
        let (_, output, errors) = run(hapax().args(["check", "--config"]).arg(&file));
        output + &errors
    };
    let without_tables = check();
    assert!(without_tables.contains("hapax migrate"), "{without_tables}");
    assert_eq!(run(hapax().args(["migrate", "--config", &owners])).0, 0);
    let without_rights = check();
    assert!(without_rights.contains("GRANT SELECT, INSERT"), "{without_rights}");
    database.batch(&format!(
        "GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO {role}"
    ));
    let with_all = check();
    assert!(!with_all.contains("GRANT") && !with_all.contains("migrate"), "{with_all}");
    database.batch(&format!("DROP OWNED BY {role}; DROP ROLE {role}"));
}

fn can_look(file: &str) {
    for (arguments, expected) in [
        (&["held", "list"][..], "no message is held"),
        (&["held", "causes"], "no message is held"),
        (&["outbox", "list"], "no message waits to be sent"),
        (&["inspect", "evt-1"], "evt-1: not applied"),
        (&["pause"], "nothing is paused"),
    ] {
        let (_, output, errors) = run(hapax().args(arguments).args(["--config", file]));
        assert!(output.contains(expected), "{file} {arguments:?}: {output}{errors}");
    }
}

/// SQLite has one writer at a time, and a transaction can be long.
#[test]
fn who_looks_does_not_wait_for_who_writes() {
    let database = Database::new(Kind::Sqlite);
    let file = write(&database, &config_text(&database, "http://127.0.0.1:1", POINTS_APPLIER));
    assert_eq!(run(hapax().args(["migrate", "--config", &file])).0, 0);
    let write = |_: &mut hapax::Tx| {
        can_look(&file);
        Ok(())
    };
    database.store().transact_here(write).unwrap();
}

/// On call, one often has a user who may only look.
#[test]
fn a_role_that_may_only_read_can_look_on_postgres_and_mysql() {
    for (kind, make) in [
        (
            Kind::Postgres,
            "CREATE ROLE NAME LOGIN; GRANT SELECT ON ALL TABLES IN SCHEMA public TO NAME",
        ),
        (Kind::Mysql, "CREATE USER NAME@'%'; GRANT SELECT ON DATABASE.* TO NAME@'%'"),
    ] {
        let database = Database::new(kind);
        let text = config_text(&database, "http://127.0.0.1:1", POINTS_APPLIER);
        let file = write(&database, &text);
        assert_eq!(run(hapax().args(["migrate", "--config", &file])).0, 0);
        let (_, name) = database.url.rsplit_once('/').unwrap();
        let role = format!("reader_{name}");
        database.batch(&make.replace("NAME", &role).replace("DATABASE", name));
        let owner = if kind == Kind::Mysql { "root@" } else { "hapax@" };
        let url = database.url.replace(owner, &format!("{role}@"));
        let file = write(&database, &text.replace(&database.url, &url));
        can_look(&file);
        database.batch(&match kind {
            Kind::Mysql => format!("DROP USER {role}@'%'"),
            _ => format!("DROP OWNED BY {role}; DROP ROLE {role}"),
        });
    }
}

/// What it writes is a configuration that applies the event it was given.
#[test]
fn init_writes_a_configuration_for_the_event_and_its_table() {
    let folder = tempfile::tempdir().unwrap();
    let hapax = |arguments: &[&str]| {
        run(hapax().args(arguments).current_dir(folder.path()).stdin(Stdio::null()))
    };
    let file = folder.path().join("app.db");
    let table = "CREATE TABLE orders (id INTEGER, amount INTEGER NOT NULL, \"group\" TEXT)";
    run(Command::new("sqlite3").arg(&file).arg(table));
    for (event, statement) in [
        (
            r#"{"event_id":"e","event_type":"paid","payload":{"id":7,"amount":5,"group":"a"}}"#,
            r#"INSERT INTO "orders" ("id", "amount", "group") VALUES (:id, :amount, :group)"#,
        ),
        (
            r#"{"uuid":"e","type":"order.paid","id":7,"amount":5,"created":"2026-01-01T00:00:00Z"}"#,
            r#"INSERT INTO "orders" ("id", "amount")"#,
        ),
        (
            r#"{"specversion":"1.0","source":"s","id":"e","type":"paid","data":{"id":1,"amount":5}}"#,
            r#"INSERT INTO "orders""#,
        ),
    ] {
        let (code, output, errors) = hapax(&["init", "--event", event]);
        assert_eq!((code, errors.as_str()), (0, ""), "{event}");
        assert!(output.contains("hapax dev"), "{output}");
        let written = std::fs::read_to_string(folder.path().join("hapax.toml")).unwrap();
        assert!(written.contains(statement), "{written}");
        let (code, output, errors) = hapax(&["try", event]);
        assert_eq!(code, 0, "{errors}");
        assert!(output.contains("it would be applied"), "{output}");
        let (code, _, errors) = hapax(&["init", "--event", event]);
        assert_eq!(code, 2);
        assert!(errors.contains("exists already"), "{errors}");
        std::fs::remove_file(folder.path().join("hapax.toml")).unwrap();
    }
    let secret = "postgres://u:hunter2@127.0.0.1:1/app";
    let event = r#"{"event_id":"e","event_type":"order.paid","payload":{"total":1}}"#;
    let arguments = ["init", "--event", event, "--database", secret];
    let (code, output, _) = hapax(&[&arguments[..], &["--config", "other.toml"]].concat());
    assert_eq!(code, 0);
    assert!(output.contains(r#"CREATE TABLE "order_paid" ("total" BIGINT);"#), "{output}");
    assert!(output.contains("try --config other.toml"), "{output}");
    let written = std::fs::read_to_string(folder.path().join("other.toml")).unwrap();
    assert!(written.contains("${DATABASE_URL}") && !(written + &output).contains("hunter2"));
    for (event, hint) in [(r#"{"a":1}"#, "its id"), ("nowhere.json", "nowhere.json"), ("{", "line")]
    {
        let (code, _, errors) = hapax(&["init", "--event", event]);
        assert_eq!(code, 2, "{event}");
        assert!(errors.contains(hint), "{errors}");
    }
}

/// With the table that it proposes, whatever a payload has.
#[test]
fn init_writes_what_applies_its_own_event() {
    let payloads = [
        r#"{"total":119.90,"coupon":null,"user.name":"joe","a/b":1,"Größe":2,"order":"x","transaction":"y"}"#,
        r#"{"customer":{"id":5},"customer_id":7,"Id":1,"id":2,"event_id":"inner","batch":3}"#,
        r#"{"large":123456789012345678901234567890,"paid":true,"items":[{"sku":"a"}]}"#,
        "{}",
    ];
    for payload in payloads {
        let folder = tempfile::tempdir().unwrap();
        let hapax = |arguments: &[&str]| {
            run(hapax().args(arguments).current_dir(folder.path()).stdin(Stdio::null()))
        };
        let event = format!(r#"{{"id":4711,"type":"invoice.paid","data":{payload}}}"#);
        let (code, output, errors) = hapax(&["init", "--event", &event]);
        assert_eq!((code, errors.as_str()), (0, ""), "{payload}");
        let table: String = output.lines().filter(|line| line.contains("CREATE TABLE")).collect();
        run(Command::new("sqlite3").arg(folder.path().join("app.db")).arg(&table));
        let (code, output, errors) = hapax(&["try", &event]);
        assert_eq!((code, errors.as_str()), (0, ""), "{payload}: {table}");
        assert!(output.contains("it would be applied"), "{output}");
    }
}

#[test]
fn codes_are_explained_in_the_users_language() {
    for (language, expected) in [("en_GB.UTF-8", "what to do: "), ("zh_CN.UTF-8", "处理方法：")]
    {
        let (code, output, _) = run(hapax().args(["explain", "4440"]).env("LC_ALL", language));
        assert_eq!(code, 0);
        assert!(output.contains(expected), "{output}");
    }
    let (code, _, errors) = run(hapax().args(["explain", "frobnicated"]));
    assert_eq!(code, 2);
    assert!(errors.contains("`hapax explain` lists all"), "{errors}");
}

const BURNED: &str = r#"
        [[applier]]
        event_type = "points.burned"
        sql = "UPDATE account SET balance = balance - :points WHERE id = :account_id"
        rows = 1
"#;

#[test]
fn a_configuration_is_read_anew_with_sighup_and_a_bad_one_changes_nothing() {
    block_on(async {
        let database = Database::new(Kind::Sqlite).with_accounts(1);
        let emulator = emulator(&["orders"]);
        let text = config_text(&database, &emulator.endpoint(), POINTS_APPLIER);
        let mut process = Process::start(run_command(&write(&database, &text)));
        let client = common::client(&emulator.endpoint());
        client.send_message("orders", &points("a", 1, 9), 0).await.unwrap();
        eventually("it is applied", || database.balance(1) == 9).await;

        // All can be read; none could be gone on with, or only as if nothing had been applied before.
        let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let admin = format!("{text}[admin]\nlisten = \"{}\"\n", taken.local_addr().unwrap());
        for (bad, reason) in [
            (text.replace("UPDATE", "UPDAET"), "UPDAET"),
            (text.replace("test.db", "tst.db"), "database.url: what was applied"),
            (text.replace("points-service", "another"), "consumer: what was applied"),
            (text.replace(SECRET_KEY, "a-wrong-key"), "code 4100"),
            (text.replace("\"orders\"", "\"oders\""), "queue[0].name"),
            (admin, "Address already in use"),
        ] {
            write(&database, &bad);
            process.signal("-HUP");
            process.until_says(reason).await;
        }
        client.send_message("orders", &points("b", 1, 2), 0).await.unwrap();
        eventually("it goes on", || database.balance(1) == 11).await;

        write(&database, &(text + BURNED));
        let burned = points("d", 1, 11).replace("awarded", "burned");
        client.send_message("orders", &burned, 0).await.unwrap();
        eventually("nothing knows it", || database.held() == ["unknown_type"]).await;
        process.signal("-HUP");
        eventually("the new applier has it", || database.balance(1) == 0).await;
        process.signal("-TERM");
        assert_eq!(process.ended().await, Some(0));
        assert_eq!(database.held(), Vec::<String>::new());
    });
}

#[test]
fn a_new_secret_is_used_without_a_word() {
    block_on(async {
        let database = Database::new(Kind::Sqlite).with_accounts(1);
        let emulator = emulator(&["orders"]);
        let secret = database.folder.path().join("secret");
        std::fs::write(&secret, "yesterdays").unwrap();
        let text = config_text(&database, &emulator.endpoint(), POINTS_APPLIER)
            .replace(SECRET_KEY, &format!("${{file:{}}}", secret.display()));
        let mut process = Process::start(run_command(&write(&database, &text)));
        process.until_says("4100").await;
        std::fs::write(&secret, SECRET_KEY).unwrap();
        let client = common::client(&emulator.endpoint());
        client.send_message("orders", &points("a", 1, 1), 0).await.unwrap();
        eventually("it is applied", || database.balance(1) == 1).await;
        process.signal("-TERM");
        assert_eq!(process.ended().await, Some(0));
    });
}

#[test]
fn systemd_is_told_how_things_go() {
    block_on(async {
        let database = Database::new(Kind::Sqlite).with_accounts(1);
        let emulator = emulator(&["orders"]);
        let text = config_text(&database, &emulator.endpoint(), POINTS_APPLIER);
        let path = database.folder.path().join("notify");
        let socket = std::os::unix::net::UnixDatagram::bind(&path).unwrap();
        socket.set_read_timeout(Some(common::DEADLINE)).unwrap();
        let mut command = run_command(&write(&database, &text));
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
        until("STATUS=events are applied").await.unwrap();
        process.signal("-TERM");
        until("STOPPING=1").await.unwrap();
        assert_eq!(process.ended().await, Some(0));
    });
}

#[test]
fn what_packages_install_is_written() {
    for shell in ["bash", "zsh", "fish"] {
        let (code, output, errors) = run(hapax().args(["completions", shell]));
        assert!(code == 0 && output.contains("apply-again"), "{shell}: {errors}");
    }
    let folder = tempfile::tempdir().unwrap();
    let (code, _, errors) = run(hapax().arg("man").arg(folder.path()));
    assert_eq!((code, errors.as_str()), (0, ""));
    let page = std::fs::read_to_string(folder.path().join("hapax-apply-again.1")).unwrap();
    assert!(page.contains("\\-\\-note"), "{page}");
}
