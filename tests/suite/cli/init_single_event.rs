//! `hapax init` with one event on the command line.

use std::process::{Command, Stdio};

use crate::common::{hapax, run};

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
        assert!(output.contains("the event would be applied"), "{output}");
        let (code, _, errors) = hapax(&["init", "--event", event]);
        assert_eq!(code, 2);
        assert!(errors.contains("already exists"), "{errors}");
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

#[test]
fn init_proposes_a_working_table_for_unusual_payloads() {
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
        assert!(output.contains("the event would be applied"), "{output}");
    }
}
