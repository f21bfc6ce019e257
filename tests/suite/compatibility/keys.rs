//! Stored keys and digests match fixed vectors. If one changes, an event can be applied twice.

use super::fixture::{Deployment, vectors};
use crate::common::Kind;

crate::on_each_database!(new_rows_match_the_vectors, released_rows_match_the_vectors);

async fn new_rows_match_the_vectors(kind: Kind) {
    let (deployment, vectors) = (Deployment::empty(kind), vectors());
    deployment.run(&["migrate"]);
    deployment.run(&["pause", "--target", "shipping"]);
    deployment.run(&["pause", "--target", "billing"]);
    deployment.run(&["pause", "--type", "coupon.issued"]);
    let _service = deployment.start().await;
    deployment.deliver(vectors.event.iter().map(|event| (&*event.queue, &event.body))).await;
    deployment.deliver(vectors.held.iter().map(|held| ("native", &held.body))).await;
    assert_vectors(&deployment);
}

/// Shows that the vectors describe what the release really wrote.
async fn released_rows_match_the_vectors(kind: Kind) {
    assert_vectors(&Deployment::restored(kind));
}

fn assert_vectors(deployment: &Deployment) {
    let vectors = vectors();
    for event in vectors.event {
        let claim = format!(
            "processed_event WHERE {} = '{}' AND event_type = {}",
            deployment.hex("event_key"),
            event.key,
            event.type_number
        );
        let digests = deployment.values(&deployment.hex("digest"), &claim);
        assert_eq!(digests, [event.digest].into(), "claim of {:?}", event.id);
    }

    let hold_keys = deployment.values(&deployment.hex("hold_key"), "held_message");
    assert_eq!(hold_keys, vectors.held.into_iter().map(|held| held.key).collect());

    let mut outbox_keys = deployment.values(&deployment.hex("message_key"), "outbox_message");
    outbox_keys.extend(deployment.values("message_id", "held_decision WHERE decision = 'unsent'"));
    assert_eq!(outbox_keys, vectors.outbox.into_iter().map(|message| message.key).collect());
}
