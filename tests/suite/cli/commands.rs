//! Arguments, output and exit codes of the commands other than `run`.

use std::process::{Command, Stdio};

use super::fixture::write_config;
use crate::common;
use crate::common::{
    Database, Kind, POINTS_APPLIER, Process, SECRET_KEY, block_on, config_text, emulator,
    eventually, free_port, hapax, run,
};

crate::on_each_database!(check_reports_each_problem);

#[test]
fn the_demo_applies_its_event_once() {
    let (code, output, errors) = run(hapax().arg("demo"));
    assert_eq!((code, errors.as_str()), (0, ""));
    assert_eq!(output.lines().last(), Some("balance=10, processed=1"), "{output}");
    for part in ["rolled back", "applied before", "(conflict)", "(unknown_type)"] {
        assert!(output.contains(part), "{output}");
    }
}

#[test]
fn bad_arguments_exit_with_2_and_a_hint() {
    for (arguments, hint) in [
        (&["frobnicate"][..], "unrecognized subcommand"),
        (&[], "Usage"),
        (&["run", "--config", "no-such-file.toml"], "no-such-file.toml: cannot read the file"),
        (&["check", "--config", "no-such-file.toml"], "no-such-file.toml: cannot read the file"),
        (&["emulator", "--queue", "1bad"], "invalid name"),
        (&["emulator", "--queue", "q:colour=red"], "expected one of visibility_timeout"),
        (&["emulator", "--listen", "nowhere"], "invalid socket address"),
        (&["send", "x"], "--config"),
        (&["send", "--endpoint", "http://127.0.0.1:1", "x"], "--queue"),
        (
            &["send", "--endpoint", "ftp://x", "--queue", "q", "x"],
            "the scheme must be http or https",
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

async fn check_reports_each_problem(kind: Kind) {
    let database = Database::new(kind).with_accounts(1);
    let emulator = emulator(&["orders"]);
    let endpoint = emulator.endpoint();
    let good = config_text(&database, &endpoint, POINTS_APPLIER);
    let check = async |text: &str| {
        let file = write_config(&database, text);
        let command = move || run(hapax().args(["check", "--config", &file]));
        tokio::task::spawn_blocking(command).await.unwrap()
    };
    let (code, output, errors) = check(&good).await;
    assert_eq!((code, errors.as_str()), (0, ""), "{output}");
    assert!(output.contains("queue orders") && output.contains("no problems found"), "{output}");
    let (code, _, errors) = check(&good.replace("\"orders\"", "\"missing\"")).await;
    assert!(code == 1 && errors.contains("queue[0].name: QueryQueueRoute was refused"), "{errors}");
    let (code, _, errors) = check(&good.replace(SECRET_KEY, "wrong")).await;
    assert!(code == 1 && errors.contains("4100"), "{errors}");
    let (code, _, errors) = check(&good.replace("balance =", "balence =")).await;
    assert!(code == 1 && errors.contains("applier[0].sql: "), "{errors}");
    assert!(errors.contains("balence"), "{errors}");
    let target = "\n[[target]]\nname = \"x\"\nurl = \"http://127.0.0.1:1\"\n";
    let invalid_sql = format!(
        "{good}{target}[[applier]]\nevent_type = \"b\"\nsql = \"INSERT INTO nowhere SELECT :batch\"
             emit = [{{ target = \"x\", sql = \"SELECT balance FROM account WHERE id = :id\" }}]"
    );
    let (code, _, errors) = check(&invalid_sql).await;
    assert!(code == 1 && errors.contains("applier[1].sql: "), "{errors}");
    assert!(errors.contains("nowhere") && errors.contains("applier[1].emit[0].sql"), "{errors}");
    let unreachable = good.replace(&database.url, "sqlite:///nonexistent/app.db");
    let (code, _, errors) = check(&unreachable).await;
    assert!(code == 1 && errors.contains("database.url: no connection"), "{errors}");
    let closed = good.replace(&endpoint, "http://127.0.0.1:1");
    let (code, _, errors) = check(&closed).await;
    assert!(code == 1 && errors.contains("queue[0].endpoint"), "{errors}");
}

#[test]
fn migrate_reports_the_applied_migrations() {
    let database = Database::new(Kind::Sqlite);
    let file = write_config(&database, &config_text(&database, "http://127.0.0.1:1", ""));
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
        let (code, ids, errors) = run(send().args(["one", "two"]));
        assert_eq!((code, ids.lines().count()), (0, 2));
        assert_eq!(errors, "sent 2 messages to q\n");
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("lines.jsonl");
        let lines: Vec<String> = (0..40).map(|n| format!("{{\"n\":{n}}}")).collect();
        std::fs::write(&file, lines.join("\n\n")).unwrap();
        let (code, ids, errors) = run(send().arg("--file").arg(&file));
        assert_eq!((code, ids.lines().count()), (0, 40), "{errors}");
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
        // A batch over the queue's size limit is split.
        let large = "x".repeat(600);
        let (code, ids, errors) = run(send_to("narrow").args([&large; 9]));
        assert_eq!((code, ids.lines().count()), (0, 9), "{errors}");
        let (code, _, errors) = run(send_to("none").arg("x"));
        assert!(code == 1 && errors.contains("queue is not existed"), "{errors}");
        process.signal("-TERM");
        assert_eq!(process.ended().await, Some(0));
    });
}

#[test]
fn dev_writes_a_configuration_and_prints_a_working_send_command() {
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
        // The default port in the generated configuration may be in use.
        let port = free_port();
        let mut first = start(&["dev", "--config", "first.toml"]);
        eventually("the configuration is written", || folder.path().join("first.toml").exists())
            .await;
        first.until_says("wrote first.toml").await;
        eventually("the database file exists", || folder.path().join("app.db").exists()).await;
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

#[test]
fn a_closed_output_pipe_does_not_cause_a_panic() {
    let database = Database::new(Kind::Sqlite);
    let file =
        write_config(&database, &config_text(&database, "http://127.0.0.1:1", POINTS_APPLIER));
    assert_eq!(run(hapax().args(["migrate", "--config", &file])).0, 0);
    let line = format!("{} held list --config {file} | true", env!("CARGO_BIN_EXE_hapax"));
    for _ in 0..20 {
        let (code, _, errors) = run(Command::new("sh").args(["-c", &line]));
        assert_eq!((code, errors.as_str()), (0, ""));
    }
}

#[test]
fn loopback_requests_bypass_the_http_proxy() {
    let emulator_and_demo = |variable: &str| {
        let mut command = hapax();
        run(command.arg("demo").env(variable, "http://127.0.0.1:1"))
    };
    for variable in ["http_proxy", "ALL_PROXY"] {
        let (code, output, errors) = emulator_and_demo(variable);
        assert!(code == 0 && output.contains("balance=10, processed=1"), "{output}{errors}");
    }
}

#[test]
fn codes_are_explained_in_the_users_language() {
    for (language, expected) in [("en_GB.UTF-8", "What to do: "), ("zh_CN.UTF-8", "处理方法：")]
    {
        let (code, output, _) = run(hapax().args(["explain", "4440"]).env("LC_ALL", language));
        assert_eq!(code, 0);
        assert!(output.contains(expected), "{output}");
    }
    let (code, _, errors) = run(hapax().args(["explain", "frobnicated"]));
    assert_eq!(code, 2);
    assert!(errors.contains("`hapax explain` lists all"), "{errors}");
}

#[test]
fn completions_and_man_pages_are_generated() {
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
