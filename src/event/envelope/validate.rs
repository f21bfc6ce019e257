//! Finds envelope settings that would merge different events, or that cannot work.

use super::selector::{Selector, Selectors};
use super::settings::{Preset, Settings};
use crate::event::pointer::Pointer;

/// A key below `envelope`, and what is wrong with it.
pub type Finding = (String, String);

impl Settings {
    pub fn errors(&self) -> Vec<Finding> {
        let ids = self.ids().filter_map(|(key, id)| Some((key, self.id_error(id)?.to_owned())));
        let mut errors: Vec<Finding> = ids.collect();
        let mut add = |key: &str, reason: &str| errors.push((key.to_owned(), reason.to_owned()));
        let is_unique = |part: &Selector| matches!(part, Selector::Index | Selector::MessageId);
        if self.event_type.0.is_empty() || self.event_type.0.iter().any(is_unique) {
            add("event_type", "expected a JSON Pointer, { value = \"…\" }, or a list of these");
        }
        if let (None, Some(field)) = (&self.split, self.enclosing_fields().first()) {
            let reason = "refers to the message around a split element; set split, or remove ..";
            add("split", &format!("\"{field}\" {reason}"));
        }
        if self.ignored().any(|pointer| pointer.tokens().is_empty()) {
            add(
                "ignore",
                "\"\" would ignore the whole payload; list the fields that retries change",
            );
        }
        errors
    }

    fn id_error(&self, Selectors(parts): &Selectors) -> Option<&'static str> {
        let fields = || parts.iter().filter_map(Selector::field);
        let has_index = parts.contains(&Selector::Index);
        if parts.is_empty() {
            Some("there is no pointer in the list; give at least one")
        } else if fields().next().is_none() && !parts.contains(&Selector::MessageId) {
            Some("every message would get the same id; add a field or { message_id = true }")
        } else if self.split.is_none() {
            has_index.then_some("\"#\" is the index of a split element; set split, or remove \"#\"")
        } else if !has_index && fields().all(|field| field.is_enclosing) {
            Some(
                "all elements of a message would get the same id; add a field of the element, or \
                 \"#\" for its index",
            )
        } else {
            None
        }
    }

    pub fn warnings(&self) -> Vec<Finding> {
        let mut warnings = Vec::new();
        for (key, Selectors(parts)) in self.ids() {
            if parts.contains(&Selector::MessageId) {
                let reason = "the message id covers redelivery by the queue, but not a producer's \
                              retry: an event that is sent twice gets two message ids and is \
                              applied twice; use a field of the body if one identifies the event";
                warnings.push((key.clone(), reason.to_owned()));
            }
            let may_be_empty = parts.iter().filter_map(Selector::field).any(|field| {
                let is_required = matches!(field.to_string().as_str(), "/source" | "/id");
                !(self.preset == Preset::CloudEvents && is_required)
            });
            if parts.len() > 1 && may_be_empty && self.empty_id_parts.is_none() {
                let reason = "if a part of this id is empty, different events can share the id and \
                              be dropped as duplicates; set envelope.empty_id_parts to \"hold\", or \
                              to \"allow\" if a part may be empty";
                warnings.push((key, reason.to_owned()));
            }
        }
        warnings
    }

    pub fn ignored(&self) -> impl Iterator<Item = &Pointer> {
        self.ignore.as_deref().unwrap_or_default().iter()
    }

    pub fn ignores_time_of(&self, event_type: &str) -> bool {
        let layout = self.layout(event_type);
        let time = &layout.occurred_at;
        let root = Pointer::default();
        let included = self.include.iter().map(|(name, field)| (root.child(name), field));
        let mut sources = included.chain([(root.clone(), &layout.payload)]);
        sources.any(|(target, source)| {
            let below = time.pointer.strip_prefix(&source.pointer);
            below.filter(|_| time.is_enclosing == source.is_enclosing).is_some_and(|below| {
                let path = below.tokens().iter().fold(target, |path, token| path.child(token));
                self.ignored().any(|ignored| ignored.overlaps(&path))
            })
        })
    }
}
