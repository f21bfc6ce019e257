//! The messages that the Router exchanges with other actors.

use std::collections::BTreeMap;
use std::time::Duration;

use super::delivery::Delivery;
use crate::scheduler::{Input, Message, Status};

/// To a Receiver. Completed by [`Input::Polled`] or [`Input::PollFailed`].
#[derive(actix::Message)]
#[rtype(result = "()")]
pub struct Poll {
    pub count: usize,
}

/// To an Applier. Completed by [`Input::BatchFinished`].
#[derive(actix::Message)]
#[rtype(result = "()")]
pub struct Apply {
    pub batch: u64,
    pub messages: Vec<Message<Delivery>>,
    pub timeout: Duration,
}

/// To an Acker. Each message is eventually counted in [`Input::Deleted`] or [`Input::NotDeleted`].
#[derive(actix::Message)]
#[rtype(result = "()")]
pub struct Delete(pub Vec<Message<Delivery>>);

/// To the Router: an input for the scheduler, usually the result of a command.
#[derive(actix::Message)]
#[rtype(result = "()")]
pub struct Completion {
    pub input: Input<Delivery>,
    /// Shown to operators in health issues. Empty on success.
    pub error_message: String,
}

impl Completion {
    pub fn new(input: Input<Delivery>, error_message: String) -> Self {
        Self { input, error_message }
    }

    pub fn ok(input: Input<Delivery>) -> Self {
        Self::new(input, String::new())
    }
}

pub struct GetStatus;

impl actix::Message for GetStatus {
    type Result = RouterStatus;
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RouterStatus {
    pub status: Status,
    /// Descriptions by component name. Empty when the service is ready.
    pub health_issues: BTreeMap<String, String>,
    /// Whether no message is in memory, requested or being deleted.
    pub is_empty: bool,
}
