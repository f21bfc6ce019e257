//! Describes health issues for operators, and logs when each one starts and ends.

use std::collections::{BTreeMap, BTreeSet};

use super::messages::Completion;
use crate::scheduler::{Input, Status, TypeStatus, Unready};

pub const CONNECTIONS_HUNG: &str = "database connections are hung";

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Component {
    Database,
    Events,
    HeldTable,
    Queue(usize),
    Startup,
    Shutdown,
}

impl Component {
    /// The log lines for failure and recovery. The service logs startup and shutdown itself.
    fn log_lines(self) -> Option<(&'static str, &'static str)> {
        Some(match self {
            Self::Database => ("database unavailable; retrying", "database available again"),
            Self::Events => ("no events are being applied", "events are being applied again"),
            Self::HeldTable => ("cannot store held messages", "held messages can be stored again"),
            Self::Queue(_) => ("queue requests are failing; retrying", "queue available again"),
            Self::Startup | Self::Shutdown => return None,
        })
    }
}

#[derive(Default)]
pub struct Health {
    queues: Vec<String>,
    event_types: Vec<String>,
    last_database_error: String,
    last_queue_errors: Vec<String>,
    logged_issues: BTreeMap<Component, String>,
    logged_hung_count: usize,
    logged_blocked_types: BTreeSet<usize>,
}

impl Health {
    /// The names must be in the order of the scheduler's indexes.
    pub fn new(queues: Vec<String>, event_types: Vec<String>) -> Self {
        let last_queue_errors = vec![String::new(); queues.len()];
        Self { queues, event_types, last_queue_errors, ..Self::default() }
    }

    pub fn record_error(&mut self, Completion { input, error_message }: &Completion) {
        match *input {
            Input::PollFailed { queue, .. } | Input::NotDeleted { queue, .. } => {
                self.last_queue_errors[queue].clone_from(error_message);
            }
            _ if !error_message.is_empty() => self.last_database_error.clone_from(error_message),
            _ => {}
        }
    }

    /// Descriptions of the current issues, by component name.
    pub fn issues(&self, status: &Status) -> BTreeMap<String, String> {
        let issues = self.describe(status).into_iter();
        issues.map(|(component, reason)| (self.name(component), reason)).collect()
    }

    pub fn log_changes(&mut self, status: &Status) {
        let hung_count = status.types.iter().map(|state| state.hung).sum();
        if hung_count > std::mem::replace(&mut self.logged_hung_count, hung_count) {
            let event_types = self.types_where(status, |state| state.hung > 0);
            tracing::error!(
                ?event_types,
                "a transaction is hung and its events are held; its connection stays in use until \
                 the transaction ends or hapax restarts; add timeouts to blocking applier calls"
            );
        }
        let issues = self.describe(status);
        for (component, reason) in &issues {
            if !self.logged_issues.contains_key(component)
                && let Some((failure, _)) = component.log_lines()
            {
                tracing::warn!(part = self.name(*component), reason, "{failure}");
            }
        }
        for component in self.logged_issues.keys() {
            if !issues.contains_key(component)
                && let Some((_, recovery)) = component.log_lines()
            {
                tracing::info!(part = self.name(*component), "{recovery}");
            }
        }
        self.logged_issues = issues;
        self.log_blocked_types(status);
    }

    fn log_blocked_types(&mut self, status: &Status) {
        for (index, (event_type, state)) in self.event_types.iter().zip(&status.types).enumerate() {
            if state.is_blocked && self.logged_blocked_types.insert(index) {
                tracing::warn!(
                    event_type,
                    "event type blocked: its events keep failing; run `hapax held causes` and \
                     look for a missing predecessor or a wrong statement"
                );
            } else if !state.is_blocked && self.logged_blocked_types.remove(&index) {
                tracing::info!(event_type, "event type no longer blocked");
            }
        }
    }

    /// These names are keys in the health endpoints' JSON and must not change.
    fn name(&self, component: Component) -> String {
        match component {
            Component::Database => "database".into(),
            Component::Events => "events".into(),
            Component::HeldTable => "held_message".into(),
            Component::Queue(index) => format!("queue/{}", self.queues[index]),
            Component::Startup => "start".into(),
            Component::Shutdown => "service".into(),
        }
    }

    fn describe(&self, status: &Status) -> BTreeMap<Component, String> {
        use Component::{Database, Events, HeldTable, Queue, Shutdown, Startup};
        let describe = |reason: &Unready| match *reason {
            Unready::DatabaseDown => (Database, self.last_database_error.clone()),
            Unready::DatabaseUnresponsive => (Database, "the database is not responding".into()),
            Unready::ConnectionsHung => (Database, CONNECTIONS_HUNG.into()),
            Unready::Stalled => {
                let types =
                    self.types_where(status, |state| state.is_suspended || state.waiting > 0);
                let types = types.join(", ");
                (Events, format!("no progress on {types}; run `hapax held causes` to see why"))
            }
            Unready::QueueFailing(index) => (Queue(index), self.last_queue_errors[index].clone()),
            Unready::TableFull => {
                let reason = "the table has reached held.max_mib; raise the limit, or retry or \
                              discard held messages (see `hapax held causes`)";
                (HeldTable, reason.into())
            }
            Unready::HoldRefused => (HeldTable, self.last_database_error.clone()),
            Unready::Starting => (Startup, "waiting for every queue to respond".into()),
            Unready::Draining => (Shutdown, "the service is shutting down".into()),
        };
        status.unready.iter().map(describe).collect()
    }

    fn types_where(&self, status: &Status, matches: impl Fn(&TypeStatus) -> bool) -> Vec<&str> {
        let types = self.event_types.iter().zip(&status.types);
        types.filter(|(_, state)| matches(state)).map(|(name, _)| name.as_str()).collect()
    }
}
