//! Detects changes to a queue's event id settings. After such a change, a duplicate can get a new
//! id and be applied again.

use crate::config::{Config, Problem, Queue};
use crate::store::{Store, record_id_settings};

/// The queues whose id settings differ from the recorded ones. Writes nothing.
pub(crate) fn id_changes(store: &Store, config: &Config) -> Vec<Problem> {
    changes(config, |queue| {
        let read =
            |tx: &mut _| crate::store::recorded_id_settings(tx, &config.consumer, &queue.name);
        // The table does not exist before the first start.
        store.read_here(read).ok()?
    })
}

pub(super) fn record(store: &Store, config: &Config) {
    let record = |queue: &Queue| {
        let (name, settings) = (queue.name.as_str(), queue.envelope.id_settings());
        let write = |tx: &mut _| record_id_settings(tx, &config.consumer, name, &settings);
        // Instances that start together race to insert the row.
        let recorded = store.transact_here(write).or_else(|_| store.transact_here(write));
        recorded.unwrap_or_else(|error| {
            let text = "cannot record the id settings; check the privileges on hapax_queue";
            tracing::warn!(queue = name, %error, "{text}");
            None
        })
    };
    for change in changes(config, record) {
        tracing::warn!("{}", config.places.tell(&change));
    }
}

fn changes(config: &Config, previous: impl Fn(&Queue) -> Option<String>) -> Vec<Problem> {
    let change = |(index, queue): (usize, &Queue)| {
        let current = queue.envelope.id_settings();
        let previous = previous(queue).filter(|previous| *previous != current)?;
        let reason = format!(
            "the id settings of queue {:?} changed from `{previous}` to `{current}`; a copy of an \
             event that was applied under its old id will be applied again; restore the old \
             settings unless no such copy can be redelivered, resent or retried",
            queue.name
        );
        Some(Problem::new(format!("queue[{index}].envelope.event_id"), reason))
    };
    config.queues.iter().enumerate().filter_map(change).collect()
}
