//! Explores every state of a model of claiming and holding. The model has visibility timeouts,
//! receipt handles, held messages, crashes at any step, applier failures, in-doubt commits, lost
//! deletes, a duplicate, a conflict and a purge. Each deliberately broken variant must fail.

use stateright::{Checker, HasDiscoveries, Model, Property};

/// The real protocol, or the protocol with one deliberate bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Variant {
    Correct,
    /// The message is deleted before its event is committed.
    DeleteBeforeCommit,
    /// The claim is committed separately, before the effect.
    ClaimOutsideTransaction,
    /// Claims are purged without advancing the horizon.
    PurgeWithoutHorizon,
    /// The horizon is checked before the claim is inserted.
    HorizonBeforeClaim,
    /// A consumer treats its receipt handle as exclusive and inserts no claim.
    TrustedHandle,
    /// A held row is deleted when it is leased, before its event is committed.
    DeleteOnLease,
}

type Payload = char;
/// An event, its copy, and the same id with another payload.
const MESSAGES: [Payload; 3] = ['a', 'a', 'b'];

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Message {
    Unsent,
    Visible,
    Received,
    Deleted,
}

/// The state of a message in the `held_message` table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Row {
    None,
    /// Due for a retry.
    Due,
    Leased,
    DeadLetter,
}

/// A consumer's next step for its message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Step {
    Claim,
    /// The claim is new and its transaction is open.
    CheckHorizon,
    Apply,
    Commit,
    /// The applier failed.
    HoldForRetry,
    /// The message needs operator action.
    HoldForOperator,
    Delete,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Attempt {
    message: usize,
    step: Step,
    is_held_retry: bool,
    /// Whether the consumer has the newest receipt handle, which is needed to delete the message.
    has_handle: bool,
}

/// Each fault occurs at most once per run, so that every run terminates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Crash,
    Timeout,
    InDoubtCommit,
    LostDelete,
    Failure,
}

/// A bit set of the faults that have occurred.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Faults(u8);

impl Faults {
    fn contains(self, fault: Fault) -> bool {
        self.0 & (1 << fault as u8) != 0
    }

    fn insert(&mut self, fault: Fault) {
        self.0 |= 1 << fault as u8;
    }
}

/// The maximum number of faults per run. `TEST_TROUBLES=5` allows all of them and takes minutes.
fn max_faults() -> u32 {
    std::env::var("TEST_TROUBLES")
        .map_or(2, |count| count.parse().expect("TEST_TROUBLES must be a number"))
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    messages: [Message; MESSAGES.len()],
    consumers: [Option<Attempt>; 2],
    /// The committed claim.
    claim: Option<Payload>,
    /// The consumer with an uncommitted claim, which blocks the others.
    claimant: Option<usize>,
    /// Payloads of committed effects.
    effects: Vec<Payload>,
    rows: [Row; MESSAGES.len()],
    has_horizon: bool,
    has_purged: bool,
    faults: Faults,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Action {
    Send(usize),
    Receive(usize, usize),
    Proceed(usize),
    CommitInDoubt(usize, bool),
    LoseDelete(usize),
    Fail(usize),
    Lease(usize, usize),
    EndLease(usize),
    Crash(usize),
    Timeout(usize),
    AdvanceHorizon,
    Purge,
}

struct Protocol {
    variant: Variant,
    max_faults: u32,
}

impl Protocol {
    fn new(variant: Variant) -> Self {
        Self { variant, max_faults: max_faults() }
    }

    fn is(&self, variant: Variant) -> bool {
        self.variant == variant
    }

    fn may_occur(&self, fault: Fault, state: &State) -> bool {
        !state.faults.contains(fault) && state.faults.0.count_ones() < self.max_faults
    }

    fn first_step(&self) -> Step {
        match self.variant {
            Variant::HorizonBeforeClaim => Step::CheckHorizon,
            Variant::TrustedHandle => Step::Apply,
            _ => Step::Claim,
        }
    }

    /// A consumer cannot claim while another consumer's claim is uncommitted.
    fn can_proceed(&self, state: &State, consumer: usize) -> bool {
        state.consumers[consumer].is_some_and(|attempt| {
            attempt.step != Step::Claim || state.claimant.is_none_or(|other| other == consumer)
        })
    }

    fn proceed(&self, state: &mut State, consumer: usize) {
        let mut attempt = state.consumers[consumer].unwrap();
        let payload = MESSAGES[attempt.message];
        match attempt.step {
            Step::Claim => match state.claim {
                Some(applied) => {
                    attempt.step =
                        if applied == payload { Step::Delete } else { Step::HoldForOperator };
                }
                None => {
                    if self.is(Variant::ClaimOutsideTransaction) {
                        state.claim = Some(payload);
                    } else {
                        state.claimant = Some(consumer);
                    }
                    let checked = self.is(Variant::HorizonBeforeClaim);
                    attempt.step = if checked { Step::Apply } else { Step::CheckHorizon };
                }
            },
            Step::CheckHorizon if state.has_horizon => {
                roll_back(state, consumer);
                attempt.step = Step::HoldForOperator;
            }
            Step::CheckHorizon => {
                let claims_next = self.is(Variant::HorizonBeforeClaim);
                attempt.step = if claims_next { Step::Claim } else { Step::Apply };
            }
            Step::Apply => {
                if self.is(Variant::DeleteBeforeCommit) {
                    delete(state, attempt);
                }
                attempt.step = Step::Commit;
            }
            Step::Commit => {
                commit(state, consumer, payload);
                attempt.step = Step::Delete;
            }
            Step::HoldForRetry | Step::HoldForOperator => {
                let is_dead_letter = attempt.step == Step::HoldForOperator
                    || state.rows[attempt.message] == Row::DeadLetter;
                state.rows[attempt.message] =
                    if is_dead_letter { Row::DeadLetter } else { Row::Due };
                attempt.step = Step::Delete;
                if attempt.is_held_retry {
                    state.consumers[consumer] = None;
                    return;
                }
            }
            Step::Delete => {
                delete(state, attempt);
                state.consumers[consumer] = None;
                return;
            }
        }
        state.consumers[consumer] = Some(attempt);
    }
}

fn commit(state: &mut State, consumer: usize, payload: Payload) {
    state.effects.push(payload);
    state.claim = Some(payload);
    if state.claimant == Some(consumer) {
        state.claimant = None;
    }
}

fn roll_back(state: &mut State, consumer: usize) {
    if state.claimant == Some(consumer) {
        state.claimant = None;
    }
}

fn is_being_retried(state: &State, message: usize) -> bool {
    state
        .consumers
        .iter()
        .flatten()
        .any(|attempt| attempt.message == message && attempt.is_held_retry)
}

fn is_in_flight(state: &State, message: usize) -> bool {
    state.consumers.iter().flatten().any(|attempt| attempt.message == message && attempt.has_handle)
}

/// A stale receipt handle deletes nothing. A held row is deleted in its event's transaction, or
/// when the event turns out to be committed already.
fn delete(state: &mut State, attempt: Attempt) {
    if attempt.is_held_retry {
        state.rows[attempt.message] = Row::None;
        return;
    }
    if attempt.has_handle && state.messages[attempt.message] == Message::Received {
        state.messages[attempt.message] = Message::Deleted;
    }
}

impl Model for Protocol {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State {
            messages: [Message::Unsent, Message::Unsent, Message::Unsent],
            consumers: [None; 2],
            claim: None,
            claimant: None,
            effects: Vec::new(),
            rows: [Row::None; MESSAGES.len()],
            has_horizon: false,
            has_purged: false,
            faults: Faults::default(),
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        for (index, message) in state.messages.iter().enumerate() {
            match message {
                Message::Unsent => actions.push(Action::Send(index)),
                Message::Visible => {
                    let idle = (0..2).filter(|consumer| state.consumers[*consumer].is_none());
                    actions.extend(idle.map(|consumer| Action::Receive(consumer, index)));
                }
                Message::Received => {
                    // An abandoned message always times out. A timeout during processing counts as
                    // a fault.
                    if !is_in_flight(state, index) || self.may_occur(Fault::Timeout, state) {
                        actions.push(Action::Timeout(index));
                    }
                }
                Message::Deleted => {}
            }
        }
        for consumer in 0..2 {
            let Some(attempt) = state.consumers[consumer] else {
                let due = (0..MESSAGES.len()).filter(|index| state.rows[*index] == Row::Due);
                actions.extend(due.map(|index| Action::Lease(consumer, index)));
                continue;
            };
            if self.can_proceed(state, consumer) {
                actions.push(Action::Proceed(consumer));
            }
            if self.may_occur(Fault::Crash, state) {
                actions.push(Action::Crash(consumer));
            }
            if attempt.step == Step::Commit && self.may_occur(Fault::InDoubtCommit, state) {
                actions.push(Action::CommitInDoubt(consumer, true));
                actions.push(Action::CommitInDoubt(consumer, false));
            }
            if attempt.step == Step::Apply && self.may_occur(Fault::Failure, state) {
                actions.push(Action::Fail(consumer));
            }
            if attempt.step == Step::Delete
                && !attempt.is_held_retry
                && self.may_occur(Fault::LostDelete, state)
            {
                actions.push(Action::LoseDelete(consumer));
            }
        }
        for (index, row) in state.rows.iter().enumerate() {
            if *row == Row::Leased && !is_being_retried(state, index) {
                actions.push(Action::EndLease(index));
            }
        }
        if !state.has_horizon && !self.is(Variant::PurgeWithoutHorizon) {
            actions.push(Action::AdvanceHorizon);
        }
        let may_purge = state.has_horizon || self.is(Variant::PurgeWithoutHorizon);
        if may_purge && !state.has_purged && state.claim.is_some() {
            actions.push(Action::Purge);
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        match action {
            Action::Send(message) => state.messages[message] = Message::Visible,
            Action::Receive(consumer, message) => {
                state.messages[message] = Message::Received;
                let step = self.first_step();
                let attempt = Attempt { message, step, is_held_retry: false, has_handle: true };
                state.consumers[consumer] = Some(attempt);
            }
            Action::Lease(consumer, message) => {
                let is_kept = !self.is(Variant::DeleteOnLease);
                state.rows[message] = if is_kept { Row::Leased } else { Row::None };
                let step = self.first_step();
                let attempt = Attempt { message, step, is_held_retry: true, has_handle: false };
                state.consumers[consumer] = Some(attempt);
            }
            Action::EndLease(message) => state.rows[message] = Row::Due,
            Action::Fail(consumer) => {
                state.faults.insert(Fault::Failure);
                roll_back(&mut state, consumer);
                state.consumers[consumer].as_mut().unwrap().step = Step::HoldForRetry;
            }
            Action::Proceed(consumer) => self.proceed(&mut state, consumer),
            Action::CommitInDoubt(consumer, commits) => {
                state.faults.insert(Fault::InDoubtCommit);
                let mut attempt = state.consumers[consumer].unwrap();
                if commits {
                    commit(&mut state, consumer, MESSAGES[attempt.message]);
                } else {
                    roll_back(&mut state, consumer);
                }
                attempt.step = self.first_step();
                state.consumers[consumer] = Some(attempt);
            }
            Action::LoseDelete(consumer) => {
                state.faults.insert(Fault::LostDelete);
                state.consumers[consumer] = None;
            }
            Action::Crash(consumer) => {
                state.faults.insert(Fault::Crash);
                roll_back(&mut state, consumer);
                state.consumers[consumer] = None;
            }
            Action::Timeout(message) => {
                if is_in_flight(&state, message) {
                    state.faults.insert(Fault::Timeout);
                }
                state.messages[message] = Message::Visible;
                for attempt in state.consumers.iter_mut().flatten() {
                    attempt.has_handle &= attempt.message != message;
                }
            }
            Action::AdvanceHorizon => state.has_horizon = true,
            Action::Purge => {
                state.claim = None;
                state.has_purged = true;
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("applied at most once", |_, state: &State| state.effects.len() <= 1),
            Property::always("never deleted before it is safe", |_, state: &State| {
                state.messages.iter().enumerate().all(|(index, message)| {
                    // A conflicting payload must be held, never silently dropped.
                    *message != Message::Deleted
                        || state.effects.contains(&MESSAGES[index])
                        || state.rows[index] != Row::None
                })
            }),
            Property::eventually("everything is settled", |_, state: &State| {
                let is_settled = |row: &Row| matches!(row, Row::None | Row::DeadLetter);
                state.messages.iter().all(|message| *message == Message::Deleted)
                    && state.rows.iter().all(is_settled)
            }),
            Property::sometimes("an event is applied and its conflict held", |_, state: &State| {
                state.effects == ['a'] && state.rows == [Row::None, Row::None, Row::DeadLetter]
            }),
            Property::sometimes("an old event is refused", |_, state: &State| {
                state.effects.is_empty() && state.rows == [Row::DeadLetter; 3]
            }),
        ]
    }
}

#[test]
fn every_event_is_applied_once_or_held() {
    let start = std::time::Instant::now();
    let checker = Protocol::new(Variant::Correct).checker().spawn_bfs().join();
    println!("{} states in {:.1} s", checker.unique_state_count(), start.elapsed().as_secs_f32());
    checker.assert_properties();
    assert!(checker.unique_state_count() > 10_000, "the model has shrunk");
}

#[test]
fn each_broken_variant_violates_a_property() {
    let once = "applied at most once";
    let safe = "never deleted before it is safe";
    for (variant, property) in [
        (Variant::DeleteBeforeCommit, safe),
        (Variant::ClaimOutsideTransaction, safe),
        (Variant::PurgeWithoutHorizon, once),
        (Variant::HorizonBeforeClaim, once),
        (Variant::TrustedHandle, once),
        (Variant::DeleteOnLease, safe),
    ] {
        let checker = Protocol::new(variant)
            .checker()
            .finish_when(HasDiscoveries::AnyFailures)
            .spawn_bfs()
            .join();
        let path =
            checker.discovery(property).unwrap_or_else(|| panic!("{variant:?} was not caught"));
        let actions = path.into_actions();
        println!("{variant:?}: {} steps: {actions:?}", actions.len());
    }
}
