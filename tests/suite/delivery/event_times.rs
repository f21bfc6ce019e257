//! Event times in claims, and their effect on the horizon.

use chrono::{DateTime, TimeDelta, Utc};

use super::fixture::Fixture;
use crate::common::{Kind, POINTS_APPLIER, points, until_empty};

crate::on_each_database!(
    the_claim_keeps_the_time_of_the_first_copy,
    an_instance_without_retention_settings_obeys_the_stored_policy,
    future_event_times_do_not_purge_recent_claims
);

fn dated(id: &str, at: DateTime<Utc>) -> String {
    let at = at.to_rfc3339();
    points(id, 1, 1).replace("\"payload\"", &format!("\"occurred_at\":\"{at}\",\"payload\""))
}

async fn the_claim_keeps_the_time_of_the_first_copy(kind: Kind) {
    let fixture = Fixture::new(kind);
    let first = Utc::now() - TimeDelta::days(30);
    fixture.deliver(&[dated("evt-1", first)]).await;
    fixture.deliver(&[dated("evt-1", Utc::now())]).await;
    assert_eq!((fixture.database.balance(1), fixture.database.held().len()), (1, 0));
    let (_, output) = fixture.run(&["inspect", "evt-1"]);
    assert!(output.contains(&first.format("%FT%T").to_string()), "{output}");
    assert!(output.contains("from the first copy"), "{output}");
}

const RETENTION: &str = r#"
        [[retention]]
        event_type = "points.awarded"
        keep = "2 days"
        event_time = "occurred_at"
        producer_retries = "0s"
        max_held = "0s"
"#;

/// Enough current events to let the horizon advance.
fn current_events() -> Vec<String> {
    (0..=100).map(|n| dated(&format!("today-{n}"), Utc::now())).collect()
}

async fn an_instance_without_retention_settings_obeys_the_stored_policy(kind: Kind) {
    let mut fixture = Fixture::new(kind);
    let old_instance = fixture.start().await;
    let old = dated("old", Utc::now() - TimeDelta::days(5));
    fixture.send(std::slice::from_ref(&old)).await;
    until_empty(&fixture.emulator, "orders").await;
    fixture.settings =
        format!("rewind = \"0s\"\nmax_unacked = \"60s\"\n{POINTS_APPLIER}{RETENTION}");
    let newer_instance = fixture.start().await;
    newer_instance.drain().await;
    // The old instance must now record event times too, or its claims would never be purged.
    fixture.send(&[dated("old-2", Utc::now() - TimeDelta::days(5))]).await;
    fixture.send(&current_events()).await;
    until_empty(&fixture.emulator, "orders").await;
    assert_eq!(fixture.purge().await, 1);
    let balance = fixture.database.balance(1);
    fixture.send(&[dated("old-2", Utc::now() - TimeDelta::days(5))]).await;
    until_empty(&fixture.emulator, "orders").await;
    assert_eq!(fixture.database.balance(1), balance, "the old instance must obey the horizon");
    assert_eq!(fixture.database.held(), ["past_horizon"]);
    old_instance.drain().await;
}

/// The test sends enough future events to advance the horizon if their times were trusted.
async fn future_event_times_do_not_purge_recent_claims(kind: Kind) {
    let mut fixture = Fixture::new(kind);
    let settings = "rewind = \"0s\"\nmax_unacked = \"60s\"\n";
    fixture.settings = format!("{settings}{POINTS_APPLIER}{RETENTION}");
    let recent = dated("recent", Utc::now() - TimeDelta::hours(3));
    let bodies = [vec![recent.clone()], current_events()].concat();
    fixture.deliver(&bodies).await;
    let next_year = Utc::now() + TimeDelta::days(365);
    let ahead = (0..=100).map(|number| dated(&format!("ahead-{number}"), next_year));
    fixture.deliver(&ahead.collect::<Vec<_>>()).await;
    assert_eq!(fixture.database.held().len(), 0, "future events must be applied");
    fixture.purge().await;
    fixture.deliver(&[recent, dated("new", Utc::now())]).await;
    assert_eq!(fixture.database.balance(1), 204, "{kind:?}");
    assert_eq!(fixture.database.held().len(), 0);
}
