//! The current binary continues from a database that the release wrote.

use super::fixture::{Deployment, read, vectors};
use crate::common::{Kind, eventually};

crate::on_each_database!(
    old_events_are_duplicates_and_changed_ones_conflict,
    operator_decisions_still_apply,
    redelivered_copies_fold_into_their_held_rows,
    held_rows_are_retried_and_applied_once,
    outbox_rows_are_sent_with_their_original_keys,
);

/// Everything that applying an event would change.
fn effects(deployment: &Deployment) -> (i64, [i64; 3]) {
    let tables = ["audit", "processed_event", "outbox_message"];
    (deployment.database.balance(1), tables.map(|table| deployment.count(table)))
}

async fn old_events_are_duplicates_and_changed_ones_conflict(kind: Kind) {
    let (deployment, events) = (Deployment::restored(kind), vectors().event);
    let (before, held) = (effects(&deployment), deployment.count("held_message"));
    let _service = deployment.start().await;

    deployment.deliver(events.iter().map(|event| (&*event.queue, &event.body))).await;
    assert_eq!(effects(&deployment), before);
    assert_eq!(deployment.count("held_message"), held);

    deployment.deliver(events.iter().map(|event| (&*event.queue, &event.changed_body))).await;
    assert_eq!(effects(&deployment), before);
    assert_eq!(deployment.count("held_message"), held + events.len() as i64);
    let conflicts = deployment.values("event_id", "held_message WHERE reason = 'conflict'");
    assert_eq!(conflicts, events.into_iter().map(|event| event.id).collect());
}

async fn operator_decisions_still_apply(kind: Kind) {
    let deployment = Deployment::restored(kind);
    let (before, held) = (effects(&deployment), deployment.count("held_message"));
    let _service = deployment.start().await;

    deployment.deliver(vectors().decided.iter().map(|decided| ("native", &decided.body))).await;
    deployment.deliver([("native", &crate::common::points("corrected-1", 1, 100))]).await;
    // The release already ran this command with the same note.
    deployment.run(&["apply-again", "points-1", "--yes", "--note", "replay"]);
    assert_eq!(effects(&deployment), before);
    assert_eq!(deployment.count("held_message"), held);
    assert!(deployment.run(&["inspect", "discarded-1", "--json"]).contains("已人工退款"));

    // A new note applies the payload that the release kept.
    deployment.run(&["apply-again", "points-1", "--yes", "--note", "second replay"]);
    assert_eq!(deployment.database.balance(1), before.0 + 10);
}

async fn redelivered_copies_fold_into_their_held_rows(kind: Kind) {
    let deployment = Deployment::restored(kind);
    let before = effects(&deployment);
    let ids = deployment.values("id", "held_message WHERE copies = 1");
    let _service = deployment.start().await;

    deployment.deliver(vectors().held.iter().map(|held| ("native", &held.body))).await;
    assert_eq!(deployment.values("id", "held_message"), ids);
    assert_eq!(deployment.values("id", "held_message WHERE copies = 2"), ids);
    assert_eq!(effects(&deployment), before);
}

async fn held_rows_are_retried_and_applied_once(kind: Kind) {
    let (deployment, held) = (Deployment::restored(kind), vectors().held);
    let (database, balance) = (&deployment.database, deployment.database.balance(1));
    deployment.run(&["migrate"]);
    for held in &held {
        let exported = deployment.run(&["held", "export", "--reason", &held.reason]);
        let exported: serde_json::Value = serde_json::from_str(&exported).unwrap();
        assert_eq!(exported["body"], held.body);
    }

    // Remove the causes of `failing`, `paused`, `unknown_type`, `rejected` and `in_hand`.
    database.execute("INSERT INTO account VALUES (2, 0)");
    deployment.run(&["resume", "--type", "coupon.issued"]);
    let applier = "[[applier]]\nevent_type = 'user.created'\n\
                   sql = 'INSERT INTO audit (event_id) VALUES (:event_id)'";
    deployment.write("hapax.toml", &(read("hapax.toml") + applier));
    deployment.write("payload.json", r#"{"account_id":1,"points":1000}"#);
    for id in deployment.values("id", "held_message WHERE reason IN ('rejected', 'in_hand')") {
        deployment.run(&["held", "retry", &id, "--payload", "payload.json", "--note", "fixed"]);
    }
    let _service = deployment.start().await;
    eventually("the due rows are applied", || deployment.count("held_message") == 2).await;

    let applied = || {
        let audited = deployment.count("audit WHERE event_id IN ('paused-1', 'unknown-1')");
        (database.balance(1), database.balance(2), audited)
    };
    assert_eq!(applied(), (balance + 2000, 7, 2));
    deployment.deliver(held.iter().map(|held| ("native", &held.body))).await;
    assert_eq!(applied(), (balance + 2000, 7, 2));
    let reasons = deployment.values("reason", "held_message");
    assert_eq!(reasons, ["conflict", "malformed"].map(String::from).into());
    assert_eq!(database.number("SELECT sum(messages) FROM held_cause"), 2);
}

async fn outbox_rows_are_sent_with_their_original_keys(kind: Kind) {
    let deployment = Deployment::restored(kind);
    let audited = deployment.values("event_id", "audit");
    deployment.run(&["migrate"]);
    deployment.run(&["resume", "--target", "shipping"]);
    deployment.run(&["outbox", "retry", "--all", "--target", "billing"]);
    let _service = deployment.start().await;
    eventually("the outbox is empty", || deployment.count("outbox_message") == 0).await;
    deployment.until_queues_are_empty().await;

    let (shipping, billing): (Vec<_>, Vec<_>) =
        vectors().outbox.into_iter().partition(|message| message.target == "shipping");
    let received = &deployment.values("event_id", "audit") - &audited;
    assert_eq!(received, shipping.into_iter().map(|message| message.key).collect());

    // The other billing message was discarded.
    let sent = billing.into_iter().find(|message| message.event_id == "order-1").unwrap();
    assert_eq!(deployment.billing.header("idempotency-key"), Some(sent.key));
    assert_eq!(deployment.billing.header("event-type").as_deref(), Some("order.paid"));
    assert_eq!((deployment.billing.keys(), deployment.billing.total()), (1, 15));
}
