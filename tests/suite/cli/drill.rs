//! `hapax drill` on each database.

use crate::common::{Database, Kind, POINTS_APPLIER, PgBouncer, config_text, hapax, points, run};

crate::on_each_database!(all_drills_pass_and_clean_up);

async fn all_drills_pass_and_clean_up(kind: Kind) {
    let database = Database::new(kind);
    let file = database.folder.path().join("hapax.toml");
    std::fs::write(&file, config_text(&database, "http://127.0.0.1:1", "")).unwrap();
    let mut command = hapax();
    let (code, output, errors) = run(command.args(["drill", "--json", "--config"]).arg(&file));
    assert_eq!((code, errors.as_str()), (0, ""), "{output}");
    let passed = output.lines().filter(|line| line.contains("\"passed\":true")).count();
    assert_eq!(passed, if kind == Kind::Sqlite { 12 } else { 13 }, "{output}");
    let left = match kind {
        Kind::Sqlite => std::fs::read_dir(database.folder.path())
            .unwrap()
            .filter(|entry| entry.as_ref().unwrap().file_name().to_string_lossy().contains("drill"))
            .count() as i64,
        Kind::Postgres => database
            .number("SELECT count(*) FROM pg_namespace WHERE nspname LIKE 'hapax_drill_%'"),
        Kind::Mysql => database.number(
            "SELECT count(*) FROM information_schema.schemata WHERE schema_name LIKE 'hapax_drill_%'",
        ),
    };
    assert_eq!(left, 0);
}

#[test]
fn user_events_are_drilled_with_the_configured_appliers() {
    let database = Database::new(Kind::Sqlite);
    let write = |name: &str, text: &str| {
        let file = database.folder.path().join(name);
        std::fs::write(&file, text).unwrap();
        file
    };
    let events = write("events", &[points("evt-1", 1, 5), points("evt-2", 1, 3)].join("\n"));
    let accounts = "CREATE TABLE account (id BIGINT PRIMARY KEY, balance BIGINT NOT NULL);
                    INSERT INTO account VALUES (1, 0)";
    let schema = write("schema", accounts);
    let drill = |applier: &str| {
        let file = write("hapax.toml", &config_text(&database, "http://127.0.0.1:1", applier));
        let mut command = hapax();
        command.args(["drill", "--events"]).arg(&events).arg("--schema").arg(&schema);
        run(command.arg("--config").arg(file))
    };
    let (code, output, errors) = drill(POINTS_APPLIER);
    assert_eq!((code, errors.as_str()), (0, ""), "{output}");
    assert_eq!(output, "2 events applied exactly once in every drill\n");
    let nondeterministic = POINTS_APPLIER
        .replace("rows = 1", "")
        .replace(":points WHERE id = :account_id", "random() WHERE id = :account_id");
    let (code, output, errors) = drill(&nondeterministic);
    assert_eq!((code, errors.as_str()), (0, ""), "{output}");
    assert!(output.starts_with("note: account.balance differs between runs"), "{output}");
}

/// PgBouncer ignores the connection option that selects the drill's scratch schema.
#[test]
fn drills_never_run_in_the_users_schema() {
    let mut database = Database::new(Kind::Postgres);
    let mut url: url::Url = database.url.parse().unwrap();
    let pooler = PgBouncer::in_front_of(&url);
    url.set_port(Some(pooler.port)).unwrap();
    let direct = std::mem::replace(&mut database.url, url.to_string());
    let file = database.folder.path().join("hapax.toml");
    std::fs::write(&file, config_text(&database, "http://127.0.0.1:1", "")).unwrap();
    database.url = direct;
    let (code, _, errors) = run(hapax().args(["drill", "--config"]).arg(&file));
    assert!(code == 1 && errors.contains("give the address of the database itself"), "{errors}");
    let tables = "SELECT count(*) FROM pg_tables WHERE schemaname = 'public'";
    let schemas = "SELECT count(*) FROM pg_namespace WHERE nspname LIKE 'hapax_%'";
    assert_eq!((database.number(tables), database.number(schemas)), (0, 0));
}

/// The qualified name would bypass the scratch schema and change the real account.
#[test]
fn a_statement_that_names_its_schema_is_not_drilled() {
    let database = Database::new(Kind::Postgres).with_accounts(1);
    let (events, file) =
        (database.folder.path().join("events"), database.folder.path().join("hapax.toml"));
    std::fs::write(&events, points("evt-1", 1, 5)).unwrap();
    let applier = POINTS_APPLIER.replace("UPDATE account", "UPDATE public.account");
    std::fs::write(&file, config_text(&database, "http://127.0.0.1:1", &applier)).unwrap();
    let (code, _, errors) =
        run(hapax().args(["drill", "--events"]).arg(events).arg("--config").arg(file));
    assert!(code == 1 && errors.contains("names the schema public"), "{errors}");
    assert_eq!(database.balance(1), 0);
}

#[test]
fn failpoints_cannot_be_enabled_by_accident() {
    let (code, _, errors) = run(hapax().args(["run", "--halt-at", "before-commit"]));
    assert_eq!(code, 2, "{errors}");
    let (_, help, _) = run(hapax().arg("--help"));
    assert!(help.contains("drill") && !help.contains("drill-worker"), "{help}");
}
