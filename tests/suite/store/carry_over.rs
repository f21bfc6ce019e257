//! Claims in older table versions are migrated, and newer table versions are refused.

use std::path::Path;
use std::time::Duration;

use crate::common::{
    Database, Kind, POINTS_APPLIER, TestService, client, config_text, emulator, hapax,
    number_series, points, run, send_all, until_empty,
};
use hapax::Config;
use hapax::event::Envelope;

crate::on_each_database!(
    claims_of_an_older_version_are_carried_over,
    a_killed_carry_over_resumes,
    tables_of_a_newer_version_are_refused,
);

const CONSUMER: &str = "points-service";

fn folder(kind: Kind) -> &'static str {
    match kind {
        Kind::Sqlite => "sqlite",
        Kind::Postgres => "postgres",
        Kind::Mysql => "mysql",
    }
}

/// A database with the tables of version 2.
fn old_tables(kind: Kind) -> Database {
    let database = Database::new(kind).with_accounts(2);
    for (version, name) in [
        ("20261201000001", "2026-12-01-000001_create_tables"),
        ("20261202000001", "2026-12-02-000001_held_retries_and_retention"),
    ] {
        let file = Path::new("migrations").join(folder(kind)).join(name).join("up.sql");
        database.batch(&std::fs::read_to_string(file).unwrap());
        database.batch(&format!(
            "CREATE TABLE IF NOT EXISTS __diesel_schema_migrations (
                 version VARCHAR(50) PRIMARY KEY NOT NULL,
                 run_on TIMESTAMP NOT NULL DEFAULT CURRENT_TIMESTAMP);
             INSERT INTO __diesel_schema_migrations (version) VALUES ('{version}')"
        ));
    }
    database
}

/// The INSERT with which version 2 wrote a claim.
fn old_claim(database: &Database, body: &str, event_time: &str) -> String {
    let event = Envelope::default().read(body).unwrap();
    let digest = match database.kind {
        Kind::Postgres => format!("'\\x{}'", event.digest),
        Kind::Sqlite | Kind::Mysql => format!("x'{}'", event.digest),
    };
    format!(
        "INSERT INTO processed_event (consumer, event_id, event_type, payload_digest, message_id,
             processed_at, event_time, payload)
         VALUES ('{CONSUMER}', '{}', '{}', {digest}, 'Msg-old', '2025-12-01 00:00:00', {event_time}, '{{}}')",
        event.id, event.event_type
    )
}

async fn claims_of_an_older_version_are_carried_over(kind: Kind) {
    let database = old_tables(kind);
    let bodies: Vec<String> = (0..20).map(|n| points(&format!("evt-{n}"), 1, 1)).collect();
    for body in &bodies {
        database.batch(&old_claim(&database, body, "'2025-12-01 00:00:00'"));
    }
    database.batch(&format!(
        "INSERT INTO horizon VALUES
             ('{CONSUMER}', 'points.awarded', '2025-06-01 00:00:00', 'occurred_at')"
    ));
    let emulator = emulator(&["orders"]);
    let file = database.folder.path().join("hapax.toml");
    let text = config_text(&database, &emulator.endpoint(), POINTS_APPLIER);
    std::fs::write(&file, &text).unwrap();
    let (code, output, errors) = run(hapax().args(["migrate", "--config"]).arg(&file));
    assert!(code == 0 && output.contains("migrated 20 claims"), "{output}{errors}");
    let in_users_history = database.number("SELECT count(*) FROM __diesel_schema_migrations");
    assert_eq!(in_users_history, 0, "hapax must use its own migration history");
    let refused = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
        database.batch(&old_claim(&database, &points("evt-20", 1, 1), "NULL"));
    }));
    assert!(refused.is_err(), "an older version must not be able to write claims");

    let running = TestService::new(Config::load(&file).unwrap()).start().await.unwrap();
    let dated = |body: &String, at: &str| {
        body.replace("\"payload\"", &format!("\"occurred_at\":\"{at}\",\"payload\""))
    };
    let mut sent: Vec<String> =
        bodies.iter().map(|body| dated(body, "2025-12-01T00:00:00Z")).collect();
    sent.push(dated(&points("evt-3", 1, 2), "2025-12-01T00:00:00Z"));
    sent.push(dated(&points("forgotten", 1, 2), "2025-05-01T00:00:00Z"));
    sent.push(dated(&points("new", 2, 1), "2025-12-02T00:00:00Z"));
    send_all(&client(&emulator.endpoint()), "orders", &sent).await;
    until_empty(&emulator, "orders").await;
    running.drain().await;
    assert_eq!((database.balance(1), database.balance(2), database.processed()), (0, 1, 21));
    let mut held = database.held();
    held.sort();
    assert_eq!(held, ["conflict", "past_horizon"]);
    let (_, output, _) = run(hapax().args(["inspect", "evt-3", "--json", "--config"]).arg(&file));
    assert!(output.contains("Msg-old") && output.contains(r#""payload":"{}""#), "{output}");
}

async fn a_killed_carry_over_resumes(kind: Kind) {
    const CLAIMS: i64 = 12_000;
    let database = old_tables(kind);
    let columns = "consumer, event_id, event_type, payload_digest, message_id, processed_at";
    let row = format!("'{CONSUMER}', {{}}, 'points.awarded', {{}}, 'Msg', '2025-12-01 00:00:00'");
    let row = |id: &str, digest: &str| row.replacen("{}", id, 1).replacen("{}", digest, 1);
    database.batch(&match kind {
        Kind::Sqlite => format!(
            "INSERT INTO processed_event ({columns})
             WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {CLAIMS})
             SELECT {} FROM n",
            row("'old-' || i", "zeroblob(32)")
        ),
        Kind::Postgres => format!(
            "INSERT INTO processed_event ({columns}) SELECT {} FROM generate_series(1, {CLAIMS}) AS i",
            row("'old-' || i", "decode(repeat('00', 32), 'hex')")
        ),
        Kind::Mysql => format!(
            "INSERT INTO processed_event ({columns})
             SELECT {} FROM {}",
row("CONCAT('old-', i)", "REPEAT(CHAR(0), 32)"), number_series(CLAIMS)
        ),
    });
    let file = database.folder.path().join("hapax.toml");
    std::fs::write(&file, config_text(&database, "http://127.0.0.1:1", POINTS_APPLIER)).unwrap();
    let mut kills = 0;
    for milliseconds in (0..).map(|n| 40 + 15 * n) {
        let mut child = hapax().args(["migrate", "--config"]).arg(&file).spawn().unwrap();
        std::thread::sleep(Duration::from_millis(milliseconds));
        match child.try_wait().unwrap() {
            Some(status) => {
                assert!(status.success());
                break;
            }
            None => {
                child.kill().unwrap();
                child.wait().unwrap();
                kills += 1;
            }
        }
    }
    println!("{kind:?}: killed {kills} times");
    assert!(kills > 0);
    assert_eq!(database.processed(), CLAIMS);
}

async fn tables_of_a_newer_version_are_refused(kind: Kind) {
    let database = Database::new(kind).with_accounts(1);
    let file = database.folder.path().join("hapax.toml");
    std::fs::write(&file, config_text(&database, "http://127.0.0.1:1", POINTS_APPLIER)).unwrap();
    let program = |command: &str| run(hapax().args([command, "--config"]).arg(&file));
    assert_eq!(program("migrate").0, 0);
    database.execute("UPDATE hapax_tables SET version = 99");
    for command in ["migrate", "run", "check"] {
        let (code, _, errors) = program(command);
        assert!(code != 0 && errors.contains("made by a newer hapax"), "{command}: {errors}");
    }
}
