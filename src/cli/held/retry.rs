use std::path::PathBuf;

use clap::Args;

use super::select::{FilterArgs, for_each_matching, load_by_ids};
use crate::cli::context::operator_name;
use crate::cli::database::Database;
use crate::cli::event_file::read_payload;
use crate::cli::failure::{Failure, Result};
use crate::cli::output::{plural, printable};
use crate::event::Payload;
use crate::executor::{Correction, HeldSource};
use crate::ops::{Operations, RetryOutcome};
use crate::outcome::HoldReason;
use crate::service::Service;
use crate::store::{
    AuditAction, HeldFilter, HeldMessage, Operator, PauseSubject, find_held, list_held, paused,
    record_audit,
};

#[derive(Args)]
pub struct RetryArgs {
    /// Message ids from `hapax held list`
    #[arg(
        required_unless_present = "all",
        conflicts_with_all = ["all", "queue", "event_type", "key", "reason", "cause", "for_a_person", "state", "older_than"]
    )]
    ids: Vec<i64>,
    /// Retry all messages that match the filters
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    filter: FilterArgs,
    /// Confirm that you checked the event was never applied. Required when hapax cannot tell
    /// (reasons past_horizon and unclear)
    #[arg(long)]
    not_applied: bool,
    /// Like --not-applied, but does not cover messages held as unclear
    #[arg(long, hide = true)]
    past_horizon: bool,
    /// Apply the corrected payload in this JSON file. Other held copies of the event are still
    /// compared with the original payload
    #[arg(long, value_name = "FILE", conflicts_with = "all")]
    payload: Option<PathBuf>,
    /// The reason, for the audit log
    #[arg(long, default_value = "")]
    note: String,
}

pub fn retry(service: &Service, db: &Database, args: &RetryArgs) -> Result {
    let ops = db.operations(service)?;
    let read = |file: &PathBuf| read_payload(&ops, file);
    let payload = args.payload.as_ref().map(read).transpose()?;
    if payload.is_some() && args.ids.len() != 1 {
        return Err(Failure::usage("--payload requires exactly one message id"));
    }
    let selected = load_by_ids(db, &args.ids)?;
    if args.all {
        let filter = args.filter.filter();
        if db.read(|tx, consumer| list_held(tx, consumer, &filter, 1))?.is_empty() {
            println!("no held messages match the filters");
            return Ok(());
        }
    }
    if payload.is_none() {
        audit_retry(db, args)?;
    }
    let mut failed = 0;
    // Messages held after `now` are left to the running service.
    let (now, paused) = db.read(|tx, consumer| {
        let now = tx.backend().now()?;
        Ok((now, paused(tx, consumer)?))
    })?;
    let is_paused = |message: &HeldMessage| {
        let subject =
            message.event_type.clone().map(|name| PauseSubject::EventType(name).to_string());
        paused.iter().any(|(paused, ..)| Some(paused) == subject.as_ref())
    };
    let mut process = |listed: HeldMessage| {
        let found = db.read(|tx, consumer| find_held(tx, consumer, listed.id))?;
        let Some(found) = found else {
            println!("{}: no longer held; another copy of its event was settled", listed.id);
            return Ok(());
        };
        // Keep the listed time, so that --not-applied does not cover a newer failure.
        let message = HeldMessage { last_held_at: listed.last_held_at.min(now), ..found };
        if args.all && is_paused(&message) {
            println!("{}: skipped because its type is paused; retry it by id", message.id);
            failed += 1;
            return Ok(());
        }
        if args.all && message.reason == HoldReason::InHand.as_str() {
            println!(
                "{}: skipped because a correction is pending; retry it by id to apply it \
                 uncorrected",
                message.id
            );
            failed += 1;
            return Ok(());
        }
        let (is_settled, text) = retry_one(&ops, &message, args, payload.as_ref())?;
        println!("{}: {text}", message.id);
        failed += usize::from(!is_settled);
        Ok(())
    };
    if args.all {
        let filter = args.filter.filter();
        let held_before = Some(filter.held_before.map_or(now, |before| before.min(now)));
        for_each_matching(db, HeldFilter { held_before, ..filter }, &mut process)?;
    } else {
        selected.into_iter().try_for_each(&mut process)?;
    }
    match failed {
        0 => Ok(()),
        count => Err(Failure::runtime(format!("could not apply {}", plural(count, "message")))),
    }
}

fn audit_retry(db: &Database, args: &RetryArgs) -> Result {
    let ids: Vec<String> = args.ids.iter().map(i64::to_string).collect();
    let subject = match (args.all, args.filter.cause) {
        (false, _) => format!("message/{}", ids.join(", ")),
        (true, Some(cause)) => format!("cause/{cause}"),
        (true, None) => "message/all that filters let through".to_owned(),
    };
    let operator = Operator { name: &operator_name(), note: &args.note };
    db.write(|tx, consumer| record_audit(tx, consumer, operator, AuditAction::Retried, &subject))
}

/// Returns whether the retry succeeded, and the result line to print.
fn retry_one(
    ops: &Operations,
    message: &HeldMessage,
    args: &RetryArgs,
    payload: Option<&Payload>,
) -> Result<(bool, String)> {
    let was_not_applied =
        args.not_applied || args.past_horizon && message.reason != HoldReason::Unclear.as_str();
    let name = operator_name();
    let operator = Operator { name: &name, note: &args.note };
    let correction = payload.map(|payload| Correction { payload, operator });
    let outcome = ops.retry(HeldSource { message, was_not_applied, correction })?;
    Ok(match outcome {
        RetryOutcome::Applied if payload.is_some() => {
            (true, "applied with the corrected payload".to_owned())
        }
        RetryOutcome::Applied => (true, "applied".to_owned()),
        RetryOutcome::Skipped => (true, "skipped by a condition; no longer held".to_owned()),
        RetryOutcome::Duplicate if payload.is_some() => {
            let text = "correction not applied: the event was applied or discarded before; see \
                `hapax inspect`";
            (false, text.to_owned())
        }
        RetryOutcome::Duplicate => (true, "event applied before; no longer held".to_owned()),
        RetryOutcome::Held(reason, detail) => {
            (false, format!("still held ({}): {}", reason.as_str(), printable(&detail)))
        }
        RetryOutcome::HandedOver => {
            let text = "scheduled for retry by a running service; this program has no applier for \
                the event";
            (true, text.to_owned())
        }
        RetryOutcome::Refused(reason) => (false, reason.to_owned()),
    })
}
