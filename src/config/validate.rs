//! Checks that deserialization cannot do. They also cover configurations built in code.

use std::collections::HashSet;
use std::time::Duration;

use secrecy::ExposeSecret;

use super::error::Problem;
use super::model::Config;
use super::sections::{Admin, DAY, Queue};
use crate::cmq::is_valid_name;
use crate::support::bounded::NAME_RULE;

pub const MAX_CONSUMER_BYTES: usize = 64;
const MIN_TOKEN_CHARS: usize = 16;

/// Records an error, given its key and reason.
type Report<'a> = &'a mut dyn FnMut(&str, &str);

impl Config {
    /// Returns all validation errors. The configuration is usable if there are none.
    pub fn problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        let report: Report<'_> = &mut |key, reason| problems.push(Problem::new(key, reason));
        self.check_settings(report);
        self.check_queues(report);
        self.check_targets_and_appliers(report);
        self.check_retention(report);
        problems.extend(self.envelope_errors());
        problems
    }

    pub(crate) fn warnings(&self) -> Vec<Problem> {
        self.notes.iter().cloned().chain(self.admin.iter().flat_map(Admin::warnings)).collect()
    }

    fn check_settings(&self, report: Report<'_>) {
        if !(1..=MAX_CONSUMER_BYTES).contains(&self.consumer.len()) {
            report("consumer", &format!("must be 1 to {MAX_CONSUMER_BYTES} bytes long"));
        }
        if self.queues.is_empty() {
            report("queue", "no queue is configured; declare at least one [[queue]]");
        }
        if let Some(Admin { listen, token, operator_token }) = &self.admin {
            let token = token.as_ref().map_or("", ExposeSecret::expose_secret);
            if !listen.ip().is_loopback() && token.is_empty() {
                report("admin.token", "required when admin.listen is not a loopback address");
            }
            if operator_token.as_ref().is_some_and(|token| token.expose_secret().is_empty()) {
                report("admin.operator_token", "must not be empty; remove it for read-only access");
            }
        }
        if let Some(word) = self.log.filter.split(',').find(|word| !is_level(word)) {
            let reason = format!(
                "{word:?} is not a log level (error, warn, info, debug, trace, off) or a \
                 directive like hapax=debug"
            );
            report("log.filter", &reason);
        }
        if self.held.forget_after.is_some_and(|after| after <= self.held.give_up_after) {
            let reason = "must be longer than held.give_up_after, or messages would be purged \
                          while they are still being retried";
            report("held.forget_after", reason);
        }
    }

    fn check_queues(&self, report: Report<'_>) {
        let (mut names, mut addresses) = (HashSet::new(), HashSet::new());
        for (index, queue) in self.queues.iter().enumerate() {
            let key = |suffix: &str| format!("queue[{index}]{suffix}");
            if !is_valid_name(&queue.name) {
                report(&key(".name"), NAME_RULE);
            } else if !is_valid_name(queue.name_at_endpoint()) {
                report(&key(".name_at_endpoint"), NAME_RULE);
            }
            if !names.insert(&queue.name) {
                let reason = "two queues have this name; rename one and set its name_at_endpoint";
                report(&key(".name"), reason);
            }
            if !addresses.insert((queue.name_at_endpoint(), queue.endpoint.to_string())) {
                report(&key(""), "the queue is declared twice; keep one of the entries");
            }
        }
    }

    fn check_targets_and_appliers(&self, report: Report<'_>) {
        let (mut targets, mut types) = (HashSet::new(), HashSet::new());
        for (index, target) in self.targets.iter().enumerate() {
            if !targets.insert(target.name.as_str()) {
                report(&format!("target[{index}].name"), "two targets have this name; rename one");
            }
        }
        for (index, applier) in self.appliers.iter().enumerate() {
            let key = format!("applier[{index}].event_type");
            if self.ignored_event_types.iter().any(|ignored| ignored == applier.event_type()) {
                report(&key, "also listed in ignored_event_types; remove one of the entries");
            }
            for (emit, (name, _)) in applier.sends().enumerate() {
                if !targets.contains(name) {
                    let reason = format!("there is no [[target]] named {name:?}; declare it");
                    report(&format!("applier[{index}].emit[{emit}].target"), &reason);
                }
            }
            if !types.insert(applier.event_type()) {
                report(&key, "there are two appliers for this event type; keep one of them");
            }
        }
    }

    fn check_retention(&self, report: Report<'_>) {
        let longest =
            |of: fn(&Queue) -> Duration| self.queues.iter().map(of).max().unwrap_or_default();
        let days = |time: Duration| format!("{:.2}", time.as_secs_f64() / DAY.as_secs_f64());
        let mut types = HashSet::new();
        for (index, rule) in self.retention.iter().enumerate() {
            if !types.insert(&rule.event_type) {
                let reason = "there are two entries for this event type; keep one of them";
                report(&format!("retention[{index}].event_type"), reason);
            }
            let delays = [
                (longest(|queue| queue.max_unacked), "the longest max_unacked of a queue"),
                (longest(|queue| queue.rewind), "the longest rewind of a queue"),
                (rule.max_held, "max_held"),
                (rule.producer_retries, "producer_retries"),
            ];
            let total: Duration = delays.iter().map(|(delay, _)| *delay).sum();
            if rule.keep <= total {
                let reason = format!(
                    "{} days is too short; it must exceed the {} days during which a copy of an \
                     event can arrive: {}",
                    days(rule.keep),
                    days(total),
                    delays.map(|(delay, name)| format!("{} ({name})", days(delay))).join(" + ")
                );
                report(&format!("retention[{index}].keep"), &reason);
            }
        }
    }
}

impl Admin {
    fn warnings(&self) -> Vec<Problem> {
        let [reader, operator] = [&self.token, &self.operator_token]
            .map(|token| token.as_ref().map_or("", ExposeSecret::expose_secret));
        let mut warnings = Vec::new();
        for (key, token) in [("admin.token", reader), ("admin.operator_token", operator)] {
            if (1..MIN_TOKEN_CHARS).contains(&token.chars().count()) {
                let reason = format!(
                    "the token is shorter than {MIN_TOKEN_CHARS} characters and may be guessed; \
                     generate one with `openssl rand -hex 16`"
                );
                warnings.push(Problem::new(key, reason));
            }
        }
        if !reader.is_empty() && reader == operator {
            let reason = "the token equals admin.token, so every reader can discard messages and \
                          pause queues; use two different tokens";
            warnings.push(Problem::new("admin.operator_token", reason));
        }
        warnings
    }
}

/// Accepts a level (`info`) or a module with a level (`hapax::actors=debug`).
fn is_level(word: &str) -> bool {
    let level = word.split_once('=').map_or(word, |(_, level)| level).trim();
    ["error", "warn", "info", "debug", "trace", "off"]
        .contains(&level.to_ascii_lowercase().as_str())
}
