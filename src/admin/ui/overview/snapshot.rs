//! Collects the overview's data from the actors, the metrics and the database.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use chrono::NaiveDateTime;

use crate::admin::history::{History, Trend};
use crate::admin::state::{AppState, ServiceState};
use crate::admin::ui::components::needs_attention;
use crate::outcome::HoldReason;
use crate::store::{DbConnection, HeldCause, PauseSubject, count_outgoing, held_causes, paused};

pub struct Snapshot {
    pub consumer: String,
    /// Why the service is still starting. `None` once it is running.
    pub startup_blocker: Option<String>,
    /// The error of each unhealthy component, as reported by `/readyz`.
    pub health_issues: BTreeMap<String, String>,
    pub queues: Vec<QueueState>,
    pub event_types: Vec<TypeState>,
    pub targets: Vec<TargetState>,
    pub database: DatabaseState,
}

pub struct QueueState {
    pub name: String,
    pub history: History,
    /// The age at which the queue expires a message.
    pub limit: Duration,
    /// Events waiting in memory.
    pub waiting: usize,
}

pub struct TypeState {
    pub name: String,
    pub applied: u64,
    pub waiting: usize,
    pub is_suspended: bool,
    pub is_blocked: bool,
}

pub struct TargetState {
    pub name: String,
    pub waiting: usize,
    pub dead: usize,
    /// The last send error. A successful send clears it.
    pub send_error: Option<String>,
}

pub struct DatabaseState {
    /// The URL without its password.
    pub url: String,
    /// The query results and the time that the queries took.
    pub tables: Result<(Tables, Duration), String>,
}

pub struct Tables {
    pub causes: Vec<HeldCause>,
    /// The subject, operator and start time of each pause.
    pub paused: Vec<(String, String, NaiveDateTime)>,
    /// The counts of waiting messages and dead letters for each target.
    pub outgoing: Vec<(usize, usize)>,
}

impl Snapshot {
    pub(in crate::admin) async fn load(state: &AppState) -> Self {
        let (info, service) = (&state.info, state.service.get());
        let runtime = match &service {
            ServiceState::Running(runtime) => runtime,
            ServiceState::Starting { component, reason } => {
                let database =
                    DatabaseState { url: info.database.clone(), tables: Err(reason.clone()) };
                return Self {
                    consumer: info.consumer.clone(),
                    startup_blocker: Some(format!("{component}: {reason}")),
                    health_issues: BTreeMap::new(),
                    queues: Vec::new(),
                    event_types: Vec::new(),
                    targets: Vec::new(),
                    database,
                };
            }
        };
        let health_issues = service.health_issues().await;
        let start = Instant::now();
        let names = info.targets.clone();
        let read = move |tx: &mut DbConnection, consumer: &str| {
            let outgoing = names.iter().map(|target| count_outgoing(tx, consumer, target));
            let outgoing = outgoing.collect::<Result<_, _>>()?;
            let (causes, paused) = (held_causes(tx, consumer)?, paused(tx, consumer)?);
            Ok(Tables { causes, paused, outgoing })
        };
        let tables = runtime.read(read).await.map_err(|error| error.to_string());
        let elapsed = start.elapsed();
        let router = runtime.router.snapshot().await;
        let status = router.as_ref().map(|router| &router.status);
        let histories = state.histories();
        let queues = runtime.ops.queues.iter().enumerate().map(|(index, queue)| QueueState {
            name: queue.name.clone(),
            history: histories.get(index).cloned().unwrap_or_default(),
            limit: queue.max_unacked,
            waiting: status.and_then(|status| status.queues.get(index)).copied().unwrap_or(0),
        });
        let event_types = runtime.event_types.iter().enumerate().map(|(index, name)| {
            let status = status.and_then(|status| status.types.get(index));
            TypeState {
                name: name.clone(),
                applied: info.metrics.applied(name),
                waiting: status.map_or(0, |status| status.waiting),
                is_suspended: status.is_some_and(|status| status.is_suspended),
                is_blocked: status.is_some_and(|status| status.is_blocked),
            }
        });
        let outgoing = tables.as_ref().map_or(&[][..], |tables| &tables.outgoing);
        let target = |(name, &(waiting, dead)): (&String, &(usize, usize))| TargetState {
            name: name.clone(),
            waiting,
            dead,
            send_error: info.metrics.send_error(name),
        };
        let targets = info.targets.iter().zip(outgoing).map(target).collect();
        Self {
            consumer: info.consumer.clone(),
            startup_blocker: None,
            health_issues,
            queues: queues.collect(),
            event_types: event_types.collect(),
            targets,
            database: DatabaseState {
                url: info.database.clone(),
                tables: tables.map(|tables| (tables, elapsed)),
            },
        }
    }

    pub fn tables(&self) -> Option<&Tables> {
        self.database.tables.as_ref().ok().map(|(tables, _)| tables)
    }

    pub fn pause(&self, subject: &PauseSubject) -> Option<&(String, String, NaiveDateTime)> {
        let subject = subject.to_string();
        self.tables()?.paused.iter().find(|(paused, ..)| *paused == subject)
    }

    pub fn error(&self, component: &str) -> Option<&str> {
        self.health_issues.get(component).map(String::as_str)
    }

    pub fn dead_letters(&self) -> i64 {
        let causes = self.tables().into_iter().flat_map(|tables| &tables.causes);
        causes.filter(|cause| needs_attention(&cause.reason)).map(|cause| cause.messages).sum()
    }

    /// Whether a health issue prevents all events from being applied.
    pub fn is_stopped(&self) -> bool {
        ["database", "router"].iter().any(|component| self.error(component).is_some())
    }

    pub fn has_failing(&self) -> bool {
        self.event_types.iter().any(|event_type| self.top_failure(&event_type.name).is_some())
    }

    /// The most frequent cause among the type's messages that are held as `failing`.
    pub fn top_failure(&self, event_type: &str) -> Option<&HeldCause> {
        let causes = self.tables().into_iter().flat_map(|tables| &tables.causes);
        let of_type = causes.filter(|cause| {
            cause.reason == HoldReason::Failing.as_str()
                && cause.event_type.as_deref() == Some(event_type)
        });
        of_type.max_by_key(|cause| cause.messages)
    }
}

impl QueueState {
    pub fn trend(&self, snapshot: &Snapshot) -> Trend {
        match snapshot.pause(&PauseSubject::Queue(self.name.clone())) {
            Some(_) => Trend::Unknown,
            None => self.history.trend(self.limit),
        }
    }

    /// The age in seconds of the oldest message, or 0 if the queue was empty in the last minute.
    pub fn oldest_age(&self) -> i64 {
        let was_empty = self.history.rate(|counts| counts.empty_polls) > 0.0;
        if was_empty { 0 } else { self.history.newest().oldest_age }
    }
}

impl TargetState {
    pub fn error(&self) -> Option<&str> {
        self.send_error.as_deref().filter(|_| self.waiting > 0)
    }
}
