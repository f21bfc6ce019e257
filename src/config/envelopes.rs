use super::error::Problem;
use super::model::Config;
use super::sections::Queue;
use crate::applier::Registry;
use crate::event::EventTimeSource;

impl Config {
    /// The queues, with the database zone, ignored types and decoders set on each envelope.
    pub(crate) fn queues_for(&self, registry: &Registry) -> Vec<Queue> {
        let applied = registry.event_types();
        let ignored = self.ignored_event_types.iter().filter(|name| !applied.contains(name));
        let mut queues = self.queues.clone();
        for Queue { name, envelope, .. } in &mut queues {
            envelope.default_zone = self.database.url.time_zone().unwrap_or_default();
            envelope.ignored_types = ignored.clone().cloned().collect();
            envelope.decoder = registry.decoders.get(name).cloned();
        }
        queues
    }

    pub(super) fn envelope_errors(&self) -> Vec<Problem> {
        self.for_envelopes(|Queue { envelope, .. }| {
            let mut errors = envelope.errors();
            for rule in &self.retention {
                let name = &rule.event_type;
                if rule.event_time == EventTimeSource::OccurredAt
                    && envelope.may_have_type(name)
                    && envelope.ignores_time_of(name)
                {
                    let reason = format!(
                        "occurred_at is ignored, but retention for {name:?} needs it; a retry \
                         with a new time could be applied twice; set occurred_at to a field that \
                         retries do not change"
                    );
                    errors.push(("ignore".to_owned(), reason));
                }
            }
            errors
        })
    }

    /// Envelope settings that work, but weaken deduplication or look like a mistake.
    pub(crate) fn envelope_warnings(&self, registry: &Registry) -> Vec<Problem> {
        let known = [registry.event_types(), self.ignored_event_types.clone()].concat();
        let mut warnings = self.for_envelopes(|queue| {
            let mut warnings = queue.envelope.warnings();
            for (key, name) in queue.envelope.named_types() {
                if !known.iter().any(|known| known == name) {
                    let reason = format!("no applier has the event type {name:?}; check the name");
                    warnings.push((key, reason));
                }
            }
            warnings.extend(self.uses_of_ignored(queue).map(|reason| ("ignore".into(), reason)));
            warnings
        });
        for name in registry.decoders.keys().filter(|name| self.queue(name).is_none()) {
            let reason =
                format!("the program has a decoder for {name:?}, but no queue has that name");
            warnings.push(Problem::new("queue", reason));
        }
        warnings
    }

    fn uses_of_ignored(&self, Queue { envelope, .. }: &Queue) -> impl Iterator<Item = String> {
        let appliers = self.appliers.iter();
        appliers.filter(|applier| envelope.may_have_type(applier.event_type())).flat_map(
            |applier| {
                let used = envelope.ignored_fields().filter(|ignored| {
                    applier.payload_fields().any(|field| ignored.overlaps(field))
                });
                used.map(|field| {
                format!(
                    "the applier for {:?} uses the ignored field {field}; if its values differ, \
                     the first value is stored and no conflict is reported",
                    applier.event_type()
                )
            })
            },
        )
    }

    fn for_envelopes(&self, find: impl Fn(&Queue) -> Vec<(String, String)>) -> Vec<Problem> {
        let problems = self.queues.iter().enumerate().flat_map(|(index, queue)| {
            find(queue).into_iter().map(move |(key, reason)| {
                Problem::new(format!("queue[{index}].envelope.{key}"), reason)
            })
        });
        problems.collect()
    }
}
