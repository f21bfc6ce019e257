//! Commands with limited database access.

use super::fixture::write_config;
use crate::common::{Database, Kind, POINTS_APPLIER, config_text, hapax, run};

/// Another role owns the tables.
#[test]
fn check_explains_missing_tables_and_privileges() {
    let database = Database::new(Kind::Postgres).with_accounts(1);
    let (_, name) = database.url.rsplit_once('/').unwrap();
    let role = format!("worker_{name}");
    database.batch(&format!(
        "CREATE ROLE {role} LOGIN; REVOKE CREATE ON SCHEMA public FROM PUBLIC;
         GRANT SELECT, UPDATE ON account TO {role}"
    ));
    let text = config_text(&database, "http://127.0.0.1:1", POINTS_APPLIER);
    let owner_config = write_config(&database, &text);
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
    assert_eq!(run(hapax().args(["migrate", "--config", &owner_config])).0, 0);
    let without_rights = check();
    assert!(without_rights.contains("GRANT SELECT, INSERT"), "{without_rights}");
    database.batch(&format!(
        "GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO {role}"
    ));
    let with_all = check();
    assert!(!with_all.contains("GRANT") && !with_all.contains("migrate"), "{with_all}");
    database.batch(&format!("DROP OWNED BY {role}; DROP ROLE {role}"));
}

fn assert_read_commands_work(file: &str) {
    for (arguments, expected) in [
        (&["held", "list"][..], "no held messages"),
        (&["held", "causes"], "no held messages"),
        (&["outbox", "list"], "no unsent messages found"),
        (&["inspect", "evt-1"], "evt-1: not applied"),
        (&["pause"], "nothing is paused"),
    ] {
        let (_, output, errors) = run(hapax().args(arguments).args(["--config", file]));
        assert!(output.contains(expected), "{file} {arguments:?}: {output}{errors}");
    }
}

/// SQLite has one writer at a time, and a transaction can be long.
#[test]
fn read_commands_do_not_wait_for_a_writer() {
    let database = Database::new(Kind::Sqlite);
    let file =
        write_config(&database, &config_text(&database, "http://127.0.0.1:1", POINTS_APPLIER));
    assert_eq!(run(hapax().args(["migrate", "--config", &file])).0, 0);
    let while_locked = |_: &mut hapax::Tx| {
        assert_read_commands_work(&file);
        Ok(())
    };
    database.store().transact_here(while_locked).unwrap();
}

/// On-call operators often have read-only access.
#[test]
fn read_commands_work_with_a_read_only_role_on_postgres_and_mysql() {
    for (kind, make) in [
        (
            Kind::Postgres,
            "CREATE ROLE NAME LOGIN; GRANT SELECT ON ALL TABLES IN SCHEMA public TO NAME",
        ),
        (Kind::Mysql, "CREATE USER NAME@'%'; GRANT SELECT ON DATABASE.* TO NAME@'%'"),
    ] {
        let database = Database::new(kind);
        let text = config_text(&database, "http://127.0.0.1:1", POINTS_APPLIER);
        let file = write_config(&database, &text);
        assert_eq!(run(hapax().args(["migrate", "--config", &file])).0, 0);
        let (_, name) = database.url.rsplit_once('/').unwrap();
        let role = format!("reader_{name}");
        database.batch(&make.replace("NAME", &role).replace("DATABASE", name));
        let owner = if kind == Kind::Mysql { "root@" } else { "hapax@" };
        let url = database.url.replace(owner, &format!("{role}@"));
        let file = write_config(&database, &text.replace(&database.url, &url));
        assert_read_commands_work(&file);
        database.batch(&match kind {
            Kind::Mysql => format!("DROP USER {role}@'%'"),
            _ => format!("DROP OWNED BY {role}; DROP ROLE {role}"),
        });
    }
}
