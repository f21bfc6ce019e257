use std::collections::HashSet;
use std::time::Duration;

use chrono::{TimeDelta, Utc};
use clap::Args;

use crate::cli::database::Database;
use crate::cli::failure::Result;
use crate::outcome::HoldReason;
use crate::store::{HeldFilter, HeldMessage, list_held};

const PAGE_SIZE: i64 = 500;

#[derive(Args)]
pub struct FilterArgs {
    /// Only messages from this queue
    #[arg(long)]
    queue: Option<String>,
    /// Only messages of this event type
    #[arg(long = "type", value_name = "EVENT_TYPE")]
    event_type: Option<String>,
    /// Only messages with this value of the applier's ordering_key, such as an order id
    #[arg(long, allow_negative_numbers = true)]
    key: Option<String>,
    /// Only messages held for this reason
    #[arg(long, value_parser = parse_reason)]
    reason: Option<&'static str>,
    /// Only messages with this cause id from `hapax held causes` (ids can be negative)
    #[arg(long, allow_hyphen_values = true)]
    pub cause: Option<i64>,
    /// Only dead letters: messages that need operator action
    #[arg(long)]
    for_a_person: bool,
    /// Only messages in this state
    #[arg(long, hide = true, value_parser = ["retrying", "quarantined"])]
    state: Option<String>,
    /// Only messages held for longer than this, such as 30m, 2h or 7d
    #[arg(long, value_name = "AGE", value_parser = humantime::parse_duration)]
    older_than: Option<Duration>,
}

fn parse_reason(text: &str) -> Result<&'static str, String> {
    let error =
        || format!("expected one of {}", HoldReason::ALL.map(HoldReason::as_str).join(", "));
    let legacy = ["rescued", "retries_exhausted"].into_iter().find(|name| *name == text);
    HoldReason::named(text).map(HoldReason::as_str).or(legacy).ok_or_else(error)
}

impl FilterArgs {
    pub fn filter(&self) -> HeldFilter {
        let before = |age: Duration| {
            Utc::now().naive_utc().checked_sub_signed(TimeDelta::from_std(age).ok()?)
        };
        HeldFilter {
            queue: self.queue.clone(),
            event_type: self.event_type.clone(),
            cause: self.cause,
            ordering_key: self.key.clone(),
            only_dead_letters: self.for_a_person,
            is_retrying: self.state.as_ref().map(|state| state == "retrying"),
            reason: self.reason,
            held_before: self.older_than.and_then(before),
            ..HeldFilter::default()
        }
    }
}

pub fn for_each_matching(
    db: &Database,
    mut filter: HeldFilter,
    mut work: impl FnMut(HeldMessage) -> Result,
) -> Result {
    loop {
        let page = db.read(|tx, consumer| list_held(tx, consumer, &filter, PAGE_SIZE))?;
        let Some(last) = page.last() else { return Ok(()) };
        filter.after_id = Some(last.id);
        page.into_iter().try_for_each(&mut work)?;
    }
}

/// Loads all messages up front, so that an unknown id fails before anything changes.
pub fn load_by_ids(db: &Database, ids: &[i64]) -> Result<Vec<HeldMessage>> {
    // Drop repeated ids, or the repeat would be reported as already settled.
    let mut seen = HashSet::new();
    ids.iter().filter(|id| seen.insert(**id)).map(|id| db.held_message(*id)).collect()
}
