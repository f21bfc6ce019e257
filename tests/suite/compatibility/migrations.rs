//! Migrations are additive, so the release keeps working during a rolling upgrade.

use std::collections::BTreeSet;
use std::path::Path;

use sha2::{Digest, Sha256};

use super::fixture::{Deployment, assert_subset, read};
use crate::common::Kind;

crate::on_each_database!(
    migrating_preserves_columns_and_values,
    starting_on_old_tables_runs_every_migration,
    the_release_can_write_to_migrated_tables,
);

#[test]
fn released_migrations_are_unchanged() {
    let checksums = read("migrations.sha256");
    assert_eq!(checksums.lines().count(), 18);
    for line in checksums.lines() {
        let (checksum, file) = line.split_once("  ").unwrap();
        let sql = std::fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join(file)).expect(file);
        let actual = format!("{:x}", Sha256::digest(sql));
        assert_eq!(actual, checksum, "{file} is released: revert it and add a new migration");
    }
}

/// "table column type nullability" for every column.
fn columns(deployment: &Deployment) -> BTreeSet<String> {
    match deployment.database.kind {
        Kind::Sqlite => deployment.values(
            "concat_ws(' ', t.name, c.name, c.type, c.\"notnull\")",
            "sqlite_schema t, pragma_table_info(t.name) c WHERE t.type = 'table'",
        ),
        Kind::Postgres => deployment.values(
            "concat_ws(' ', table_name, column_name, data_type, is_nullable)",
            "information_schema.columns WHERE table_schema = 'public'",
        ),
        Kind::Mysql => deployment.values(
            "concat_ws(' ', table_name, column_name, data_type, character_maximum_length,
                       is_nullable)",
            "information_schema.columns WHERE table_schema = DATABASE()",
        ),
    }
}

async fn migrating_preserves_columns_and_values(kind: Kind) {
    let deployment = Deployment::restored(kind);
    let values = |definition: &str| {
        let mut words = definition.split(' ');
        let (table, column) = (words.next().unwrap(), words.next().unwrap());
        let value = if kind == Kind::Postgres { column.to_owned() } else { deployment.hex(column) };
        deployment.values(&value, &format!("{table} WHERE {column} IS NOT NULL"))
    };
    let released = columns(&deployment);
    assert!(released.iter().any(|column| column.starts_with("processed_event digest ")));
    let before: Vec<_> = released.iter().map(|column| (column, values(column))).collect();

    deployment.run(&["migrate"]);
    assert_subset("columns", &released, &columns(&deployment));
    for (column, old_values) in before {
        assert_subset(column, &old_values, &values(column));
    }
}

/// Additive migrations leave `hapax_tables.version` alone, so it cannot show that one is pending.
async fn starting_on_old_tables_runs_every_migration(kind: Kind) {
    let (fresh, upgraded) = (Deployment::empty(kind), Deployment::restored(kind));
    fresh.run(&["migrate"]);
    let _service = upgraded.start().await;
    assert_subset("columns", &columns(&fresh), &columns(&upgraded));
    let history = |deployment: &Deployment| deployment.values("version", "hapax_migration");
    assert_eq!(history(&upgraded), history(&fresh));
}

async fn the_release_can_write_to_migrated_tables(kind: Kind) {
    for deployment in [Deployment::restored(kind), Deployment::empty(kind)] {
        deployment.run(&["migrate"]);
        let versions = deployment.database.texts("SELECT version AS value FROM hapax_tables");
        assert_eq!(versions, ["6"], "the release refuses to start on a higher version");

        // The second row catches a new unique constraint.
        for (table, rest) in [1, 2].into_iter().flat_map(|row| released_inserts(kind, row)) {
            let before = deployment.count(table);
            deployment.database.execute(&format!("INSERT INTO {table} {rest}"));
            assert_eq!(deployment.count(table), before + 1, "{table}");
        }
    }
}

/// The release's INSERT statements with their column lists, as (table, rest of the statement).
fn released_inserts(kind: Kind, row: u8) -> Vec<(&'static str, String)> {
    let bytes = |length: usize| {
        let hex = format!("{row:02x}").repeat(length);
        if kind == Kind::Postgres { format!(r"'\x{hex}'") } else { format!("x'{hex}'") }
    };
    let (key, hash, time) = (bytes(16), bytes(32), "'2026-01-01 00:00:00'");
    let (claim_key, claim_time, on_conflict) = match kind {
        Kind::Sqlite => (key.clone(), "1767225600000000", "ON CONFLICT (event_key) DO NOTHING"),
        Kind::Postgres => (
            format!("'{row:032x}'"),
            time,
            "ON CONFLICT ON CONSTRAINT processed_event_key DO NOTHING",
        ),
        Kind::Mysql => (key.clone(), time, ""),
    };
    let (detail, detail_value) = if kind == Kind::Mysql { (", detail", ", ''") } else { ("", "") };
    let mut inserts = vec![
        (
            "processed_event_type",
            format!("(id, consumer, event_type, event_time) VALUES ({row}, 'c', 't{row}', NULL)"),
        ),
        (
            "processed_event",
            format!(
                "(event_key, digest, event_type, message_id, occurred_at, event_time, processed_at)
                 VALUES ({claim_key}, {claim_key}, 1, 'm', NULL, NULL, {claim_time}) {on_conflict}"
            ),
        ),
        (
            "processed_event_payload",
            format!("(event_key, payload, kept_at) VALUES ({key}, '1', {time})"),
        ),
        (
            "held_cause",
            format!(
                "(id, consumer, event_type, reason, cause, messages, bytes, first_held_at,
                  last_held_at)
                 VALUES ({row}, 'c', NULL, 'malformed', 'cause {row}', 1, 1, {time}, {time})"
            ),
        ),
        (
            "held_message",
            format!(
                "(consumer, queue, hold_key, message_id, event_id, event_type, reason, detail, body,
                  enqueued_at, first_held_at, last_held_at, tries, next_try, failing_since, copies,
                  cause)
                 VALUES ('c', 'q', {hash}, 'm', NULL, NULL, 'malformed', '', {key},
                         NULL, {time}, {time}, 0, NULL, NULL, 1, 1)"),
        ),
        (
            "held_decision",
            format!(
                "(held_id, consumer, queue, message_id, event_id, event_type, reason, detail,
                  copies, body_digest, decided_by, note, decided_at, decision, payload)
                 VALUES (1, 'c', 'q', 'm', NULL, NULL, 'malformed', '',
                         1, {hash}, 'operator', '', {time}, 'dismissed', NULL)"
            ),
        ),
        (
            "outbox_message",
            format!(
                "(message_key, consumer, target, event_id, event_type, ordering_key, payload,
                  occurred_at, created_at, next_try, traceparent{detail})
                 VALUES ({key}, 'c', 'billing', 'e', 't', NULL, '1',
                         NULL, {time}, {time}, NULL{detail_value})"
            ),
        ),
        (
            "hapax_paused",
            format!(
                "(consumer, subject, paused_by, paused_at)
                 VALUES ('c', 'queue/q{row}', 'operator', {time})"
            ),
        ),
        (
            "hapax_activity",
            format!(
                "(consumer, action, subject, done_by, note, done_at)
                 VALUES ('c', 'paused', 'queue/q', 'operator', '', {time})"
            ),
        ),
    ];
    if kind == Kind::Mysql {
        // These have no column list, so even a new nullable column would break the release.
        inserts.push(("processed_event_open", format!("VALUES ({row}, {key})")));
        inserts.push(("processed_event_time", format!("VALUES (1, {time}, {key})")));
    }
    inserts
}
