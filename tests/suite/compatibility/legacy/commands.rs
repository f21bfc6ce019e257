//! Old subcommands and JSON fields.

use super::{Installation, TOUR};
use crate::common::{self, Kind, block_on, points};

crate::on_each_database!(verify_finds_damaged_rows, purge_deletes_expired_claims);

async fn verify_finds_damaged_rows(kind: Kind) {
    let site = Installation::new(kind, TOUR);
    site.consume(&[points("a", 1, 1), points("a", 1, 2), points("no-account", 9, 1)]).await;
    site.run("verify", 0).await;
    let future = if kind == Kind::Sqlite { "4102444800000000" } else { "'2100-01-01'" };
    let damages = [
        ("UPDATE held_message SET next_try = NULL", "retrying"),
        ("UPDATE held_message SET copies = 0 WHERE reason = 'conflict'", "one copy"),
        (&format!("UPDATE processed_event SET processed_at = {future}"), "future"),
        ("DELETE FROM processed_event", "conflict"),
        ("UPDATE processed_event_type SET horizon = '2100-01-01 00:00:00'", "horizon"),
    ];
    for (damage, rule) in damages {
        site.database.execute(damage);
        let findings = site.json("verify", 1).await;
        let finding = findings.iter().find(|one| one["rule"].as_str().unwrap().contains(rule));
        assert_eq!(finding.unwrap()["broken"], 1, "{rule}");
    }
}

async fn purge_deletes_expired_claims(kind: Kind) {
    let retention = "[[retention]]\nevent_type = 'points.awarded'\nevent_time = 'occurred_at'
                     producer_retry_days = 1\nretention_days = 36500";
    let site = Installation::new(kind, &format!("{TOUR}{retention}"));
    let event = |n| {
        let time = format!(r#"{{"occurred_at":"202{}-01-01T00:00:00Z","#, i32::from(n >= 5));
        points(&format!("e{n}"), 1, 1).replacen('{', &time, 1)
    };
    site.consume(&(0..125).map(event).collect::<Vec<_>>()).await;
    // The service's own purge may have set a horizon, which would advance only a day at a time.
    site.database.execute("UPDATE processed_event_type SET horizon = NULL");
    assert_eq!(site.database.processed(), 125);
    let (code, _, errors) =
        common::run(site.command("purge").env("HAPAX_RETENTION__0__RETENTION_DAYS", "90"));
    assert_eq!((code, site.database.processed()), (0, 120), "{errors}");
    site.consume(&[event(0)]).await;
    assert_eq!(site.database.held(), ["past_horizon"]);
}

#[test]
fn drill_needs_no_configuration_unless_one_is_named() {
    let folder = tempfile::tempdir().unwrap();
    let mut drill = common::hapax();
    drill.args(["drill", "--json", "--only", "duplicate"]).current_dir(&folder);
    let (code, output, errors) = common::run(drill.env("HAPAX_DATABASE__URL", "sqlite://live.db"));
    assert!(code == 0 && output.contains("\"passed\":true"), "{output}{errors}");
    assert!(!folder.path().join("live.db").exists());
    assert_eq!(common::run(drill.args(["--config", "hapax.toml"])).0, 2);
}

#[test]
fn json_output_has_the_old_fields() {
    block_on(async {
        let site = Installation::new(Kind::Sqlite, TOUR);
        site.consume(&[points("a", 1, 1), points("a", 1, 2), points("b", 9, 1)]).await;
        let conflict = &site.json("held list --reason conflict", 0).await[0];
        assert!(conflict["state"] == "quarantined" && conflict["attempts"].is_number());
        let failing = &site.json("held list --reason failing", 0).await[0];
        assert!(failing["state"] == "retrying" && failing["next_retry_at"].is_string());
        assert_eq!(site.json("inspect a", 0).await[0]["applied"]["event_id"], "a");

        site.run(&format!("held discard {} --yes --note refunded", failing["id"]), 0).await;
        let record = &site.json("inspect b", 0).await[0];
        assert!(record["applied"].is_null() && record["discarded"][0]["discarded_at"].is_string());
        assert_eq!(record["discarded"][0]["note"], "refunded");
    });
}
