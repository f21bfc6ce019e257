//! A model of claiming and holding, explored completely: a queue with visibility time-outs and handles, the
//! table of held messages, consumers that may crash at any step, an applier that fails, commits of unknown
//! outcome, lost deletes, a producer that sends an event twice and once with another payload, and a purge.
//! What is broken on purpose is found out.

use stateright::{Checker, HasDiscoveries, Model, Property};

/// What is done as hapax does it, or wrongly in one way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Variant {
    AsBuilt,
    /// The message is deleted when its event is applied, not when it is committed.
    DeleteBeforeCommit,
    /// The claim is committed by itself, before the effect.
    ClaimOutsideTransaction,
    /// Claims go without a horizon.
    PurgeWithoutHorizon,
    /// The horizon is looked at before the claim.
    HorizonBeforeClaim,
    /// Who has a message's handle takes himself for the only one, and claims nothing.
    TrustedHandle,
    /// A held message leaves the table when it is taken, not when its event is committed.
    TakenOutOfTable,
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

/// What the table has of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Row {
    None,
    /// To be tried again.
    Due,
    /// Somebody tries it, for a while.
    Taken,
    ForPerson,
}

/// How far a consumer is with a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Step {
    Claim,
    /// The claim was fresh, its transaction is open.
    CheckHorizon,
    Apply,
    Commit,
    /// The applier failed.
    Park,
    /// Only a person can help.
    Hold,
    Delete,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Work {
    message: usize,
    step: Step,
    is_from_table: bool,
    /// Whether its handle is the message's newest, so that it can delete it.
    has_handle: bool,
}

/// What goes wrong, each once at most: so every run ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trouble {
    Crash,
    TimeOut,
    UnknownCommit,
    LostDelete,
    Failure,
}

/// The troubles that a run has had, as bits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Troubles(u8);

impl Troubles {
    fn have(self, trouble: Trouble) -> bool {
        self.0 & (1 << trouble as u8) != 0
    }

    fn come(&mut self, trouble: Trouble) {
        self.0 |= 1 << trouble as u8;
    }
}

/// How many of the troubles a run has at most. `TEST_TROUBLES=5` explores all that can happen, in minutes.
fn most_troubles() -> u32 {
    std::env::var("TEST_TROUBLES").map_or(2, |count| count.parse().expect("a number of troubles"))
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    messages: [Message; MESSAGES.len()],
    consumers: [Option<Work>; 2],
    /// The committed claim.
    claim: Option<Payload>,
    /// Who has an uncommitted claim; others wait.
    claimant: Option<usize>,
    /// Payloads of committed effects.
    effects: Vec<Payload>,
    rows: [Row; MESSAGES.len()],
    has_horizon: bool,
    has_purged: bool,
    troubles: Troubles,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Action {
    Send(usize),
    Receive(usize, usize),
    Proceed(usize),
    CommitOfUnknownOutcome(usize, bool),
    LoseDelete(usize),
    Fail(usize),
    Take(usize, usize),
    EndLease(usize),
    Crash(usize),
    TimeOut(usize),
    AdvanceHorizon,
    Purge,
}

struct Protocol {
    variant: Variant,
    most_troubles: u32,
}

impl Protocol {
    fn new(variant: Variant) -> Self {
        Self { variant, most_troubles: most_troubles() }
    }

    fn is(&self, variant: Variant) -> bool {
        self.variant == variant
    }

    fn may_come(&self, trouble: Trouble, state: &State) -> bool {
        !state.troubles.have(trouble) && state.troubles.0.count_ones() < self.most_troubles
    }

    fn first_step(&self) -> Step {
        match self.variant {
            Variant::HorizonBeforeClaim => Step::CheckHorizon,
            Variant::TrustedHandle => Step::Apply,
            _ => Step::Claim,
        }
    }

    /// Whether the consumer can take its next step: an uncommitted claim of another's is waited for.
    fn can_proceed(&self, state: &State, consumer: usize) -> bool {
        state.consumers[consumer].is_some_and(|work| {
            work.step != Step::Claim || state.claimant.is_none_or(|other| other == consumer)
        })
    }

    fn proceed(&self, state: &mut State, consumer: usize) {
        let mut work = state.consumers[consumer].unwrap();
        let payload = MESSAGES[work.message];
        match work.step {
            Step::Claim => match state.claim {
                Some(applied) => {
                    work.step = if applied == payload { Step::Delete } else { Step::Hold };
                }
                None => {
                    if self.is(Variant::ClaimOutsideTransaction) {
                        state.claim = Some(payload);
                    } else {
                        state.claimant = Some(consumer);
                    }
                    let checked = self.is(Variant::HorizonBeforeClaim);
                    work.step = if checked { Step::Apply } else { Step::CheckHorizon };
                }
            },
            Step::CheckHorizon if state.has_horizon => {
                roll_back(state, consumer);
                work.step = Step::Hold;
            }
            Step::CheckHorizon => {
                let claims_next = self.is(Variant::HorizonBeforeClaim);
                work.step = if claims_next { Step::Claim } else { Step::Apply };
            }
            Step::Apply => {
                if self.is(Variant::DeleteBeforeCommit) {
                    delete(state, work);
                }
                work.step = Step::Commit;
            }
            Step::Commit => {
                commit(state, consumer, payload);
                work.step = Step::Delete;
            }
            Step::Park | Step::Hold => {
                let is_for_person =
                    work.step == Step::Hold || state.rows[work.message] == Row::ForPerson;
                state.rows[work.message] = if is_for_person { Row::ForPerson } else { Row::Due };
                work.step = Step::Delete;
                if work.is_from_table {
                    state.consumers[consumer] = None;
                    return;
                }
            }
            Step::Delete => {
                delete(state, work);
                state.consumers[consumer] = None;
                return;
            }
        }
        state.consumers[consumer] = Some(work);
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

fn is_tried_from_table(state: &State, message: usize) -> bool {
    state.consumers.iter().flatten().any(|work| work.message == message && work.is_from_table)
}

fn is_worked_on(state: &State, message: usize) -> bool {
    state.consumers.iter().flatten().any(|work| work.message == message && work.has_handle)
}

/// A handle that another receive has replaced deletes nothing. A row goes in the transaction of its event, or
/// when that is found to be committed.
fn delete(state: &mut State, work: Work) {
    if work.is_from_table {
        state.rows[work.message] = Row::None;
        return;
    }
    if work.has_handle && state.messages[work.message] == Message::Received {
        state.messages[work.message] = Message::Deleted;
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
            troubles: Troubles::default(),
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
                    // Nobody works on it any more: its time-out is certain. Otherwise it is trouble.
                    if !is_worked_on(state, index) || self.may_come(Trouble::TimeOut, state) {
                        actions.push(Action::TimeOut(index));
                    }
                }
                Message::Deleted => {}
            }
        }
        for consumer in 0..2 {
            let Some(work) = state.consumers[consumer] else {
                let due = (0..MESSAGES.len()).filter(|index| state.rows[*index] == Row::Due);
                actions.extend(due.map(|index| Action::Take(consumer, index)));
                continue;
            };
            if self.can_proceed(state, consumer) {
                actions.push(Action::Proceed(consumer));
            }
            if self.may_come(Trouble::Crash, state) {
                actions.push(Action::Crash(consumer));
            }
            if work.step == Step::Commit && self.may_come(Trouble::UnknownCommit, state) {
                actions.push(Action::CommitOfUnknownOutcome(consumer, true));
                actions.push(Action::CommitOfUnknownOutcome(consumer, false));
            }
            if work.step == Step::Apply && self.may_come(Trouble::Failure, state) {
                actions.push(Action::Fail(consumer));
            }
            if work.step == Step::Delete
                && !work.is_from_table
                && self.may_come(Trouble::LostDelete, state)
            {
                actions.push(Action::LoseDelete(consumer));
            }
        }
        for (index, row) in state.rows.iter().enumerate() {
            if *row == Row::Taken && !is_tried_from_table(state, index) {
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
                let work = Work { message, step, is_from_table: false, has_handle: true };
                state.consumers[consumer] = Some(work);
            }
            Action::Take(consumer, message) => {
                let is_kept = !self.is(Variant::TakenOutOfTable);
                state.rows[message] = if is_kept { Row::Taken } else { Row::None };
                let step = self.first_step();
                let work = Work { message, step, is_from_table: true, has_handle: false };
                state.consumers[consumer] = Some(work);
            }
            Action::EndLease(message) => state.rows[message] = Row::Due,
            Action::Fail(consumer) => {
                state.troubles.come(Trouble::Failure);
                roll_back(&mut state, consumer);
                state.consumers[consumer].as_mut().unwrap().step = Step::Park;
            }
            Action::Proceed(consumer) => self.proceed(&mut state, consumer),
            Action::CommitOfUnknownOutcome(consumer, takes_place) => {
                state.troubles.come(Trouble::UnknownCommit);
                let mut work = state.consumers[consumer].unwrap();
                match takes_place {
                    true => commit(&mut state, consumer, MESSAGES[work.message]),
                    false => roll_back(&mut state, consumer),
                }
                work.step = self.first_step();
                state.consumers[consumer] = Some(work);
            }
            Action::LoseDelete(consumer) => {
                state.troubles.come(Trouble::LostDelete);
                state.consumers[consumer] = None;
            }
            Action::Crash(consumer) => {
                state.troubles.come(Trouble::Crash);
                roll_back(&mut state, consumer);
                state.consumers[consumer] = None;
            }
            Action::TimeOut(message) => {
                if is_worked_on(&state, message) {
                    state.troubles.come(Trouble::TimeOut);
                }
                state.messages[message] = Message::Visible;
                for work in state.consumers.iter_mut().flatten() {
                    work.has_handle &= work.message != message;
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
                    // A payload that was not the applied one is held: no conflict is silent.
                    *message != Message::Deleted
                        || state.effects.contains(&MESSAGES[index])
                        || state.rows[index] != Row::None
                })
            }),
            Property::eventually("everything is settled", |_, state: &State| {
                let is_settled = |row: &Row| matches!(row, Row::None | Row::ForPerson);
                state.messages.iter().all(|message| *message == Message::Deleted)
                    && state.rows.iter().all(is_settled)
            }),
            Property::sometimes("an event is applied and its conflict held", |_, state: &State| {
                state.effects == ['a'] && state.rows == [Row::None, Row::None, Row::ForPerson]
            }),
            Property::sometimes("an old event is refused", |_, state: &State| {
                state.effects.is_empty() && state.rows == [Row::ForPerson; 3]
            }),
        ]
    }
}

#[test]
fn as_built_everything_is_applied_once_or_held() {
    let start = std::time::Instant::now();
    let checker = Protocol::new(Variant::AsBuilt).checker().spawn_bfs().join();
    println!("{} states in {:.1} s", checker.unique_state_count(), start.elapsed().as_secs_f32());
    checker.assert_properties();
    assert!(checker.unique_state_count() > 10_000, "the model has shrunk");
}

#[test]
fn each_broken_variant_is_found_out() {
    let once = "applied at most once";
    let safe = "never deleted before it is safe";
    for (variant, property) in [
        (Variant::DeleteBeforeCommit, safe),
        (Variant::ClaimOutsideTransaction, safe),
        (Variant::PurgeWithoutHorizon, once),
        (Variant::HorizonBeforeClaim, once),
        (Variant::TrustedHandle, once),
        (Variant::TakenOutOfTable, safe),
    ] {
        let checker = Protocol::new(variant)
            .checker()
            .finish_when(HasDiscoveries::AnyFailures)
            .spawn_bfs()
            .join();
        let path = checker.discovery(property).unwrap_or_else(|| panic!("{variant:?} passes"));
        let actions = path.into_actions();
        println!("{variant:?}: {} steps: {actions:?}", actions.len());
    }
}
