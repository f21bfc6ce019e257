//! Explores every state of a model of the outbox relay. Two processes lease, send and delete two
//! messages with the same ordering key. A process may crash at any step, stall until its lease
//! expires, or lose a response. Each deliberately broken variant must fail.

use stateright::{Checker, HasDiscoveries, Model, Property};

/// The real protocol, or the protocol with one deliberate bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Variant {
    Correct,
    /// The row is deleted when it is leased, before the message is sent.
    DeleteOnLease,
    /// Each attempt has a new idempotency key, so the target cannot detect duplicates.
    NewKeys,
    /// The second message does not wait for the first.
    WithoutOrder,
    /// The leases of a crashed process never expire.
    LeaseNeverExpires,
}

const MESSAGES: usize = 2;
const PROCESSES: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Row {
    Due,
    Leased,
    Deleted,
}

/// A process's next step for a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Step {
    Send,
    Delete,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    rows: [Row; MESSAGES],
    processes: [[Option<Step>; MESSAGES]; PROCESSES],
    /// The messages that took effect at the target, which deduplicates by key.
    effects: Vec<usize>,
    crashes: u8,
    lost_responses: u8,
    stalls: u8,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Action {
    Lease(usize, usize),
    Proceed(usize, usize),
    LoseResponse(usize, usize),
    Crash(usize),
    EndLease(usize),
}

struct Relays(Variant);

impl Relays {
    fn is(&self, variant: Variant) -> bool {
        self.0 == variant
    }

    /// Whether every earlier message is deleted or leased by this process.
    fn is_next(&self, state: &State, process: usize, message: usize) -> bool {
        let is_free = |before: usize| {
            state.rows[before] == Row::Deleted || state.processes[process][before].is_some()
        };
        self.is(Variant::WithoutOrder) || (0..message).all(is_free)
    }

    fn may_proceed(&self, state: &State, process: usize, message: usize) -> bool {
        let is_sent = |before: usize| state.processes[process][before] != Some(Step::Send);
        match state.processes[process][message] {
            None => false,
            Some(Step::Send) => self.is(Variant::WithoutOrder) || (0..message).all(is_sent),
            Some(Step::Delete) => true,
        }
    }

    fn arrive(&self, state: &mut State, message: usize) {
        if self.is(Variant::NewKeys) || !state.effects.contains(&message) {
            state.effects.push(message);
        }
    }
}

fn is_in_flight(state: &State, message: usize) -> bool {
    state.processes.iter().any(|process| process[message].is_some())
}

impl Model for Relays {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State {
            rows: [Row::Due; MESSAGES],
            processes: [[None; MESSAGES]; PROCESSES],
            effects: Vec::new(),
            crashes: 2,
            lost_responses: 2,
            stalls: 2,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        for message in 0..MESSAGES {
            for process in 0..PROCESSES {
                let is_due = state.rows[message] == Row::Due;
                let is_here = state.processes[process][message].is_some();
                if is_due && !is_here && self.is_next(state, process, message) {
                    actions.push(Action::Lease(process, message));
                }
                if self.may_proceed(state, process, message) {
                    actions.push(Action::Proceed(process, message));
                    let is_sent = state.processes[process][message] == Some(Step::Send);
                    if is_sent && state.lost_responses > 0 {
                        actions.push(Action::LoseResponse(process, message));
                    }
                }
            }
            // An abandoned lease always expires. Any other expiry means that a process stalled.
            let is_abandoned =
                !is_in_flight(state, message) && !self.is(Variant::LeaseNeverExpires);
            if state.rows[message] == Row::Leased && (is_abandoned || state.stalls > 0) {
                actions.push(Action::EndLease(message));
            }
        }
        if state.crashes > 0 {
            actions.extend((0..PROCESSES).map(Action::Crash));
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        match action {
            Action::Lease(process, message) => {
                let deletes = self.is(Variant::DeleteOnLease);
                state.rows[message] = if deletes { Row::Deleted } else { Row::Leased };
                state.processes[process][message] = Some(Step::Send);
            }
            Action::Proceed(process, message) => match state.processes[process][message]? {
                Step::Send => {
                    self.arrive(&mut state, message);
                    state.processes[process][message] = Some(Step::Delete);
                }
                Step::Delete => {
                    state.rows[message] = Row::Deleted;
                    state.processes[process][message] = None;
                }
            },
            // Release this message and all later ones for a retry.
            Action::LoseResponse(process, message) => {
                state.lost_responses -= 1;
                self.arrive(&mut state, message);
                for later in message..MESSAGES {
                    if state.processes[process][later].take().is_some()
                        && state.rows[later] == Row::Leased
                    {
                        state.rows[later] = Row::Due;
                    }
                }
            }
            Action::Crash(process) => {
                state.crashes -= 1;
                state.processes[process] = [None; MESSAGES];
            }
            Action::EndLease(message) => {
                state.stalls -= u8::from(is_in_flight(&state, message));
                state.rows[message] = Row::Due;
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("one effect each, in order", |_, state: &State| {
                state.effects.iter().enumerate().all(|(position, message)| position == *message)
            }),
            Property::always("no row is deleted before delivery", |_, state: &State| {
                let is_lost = |message| {
                    state.rows[message] == Row::Deleted && !state.effects.contains(&message)
                };
                !(0..MESSAGES).any(is_lost)
            }),
            Property::eventually("everything is sent", |_, state: &State| {
                state.rows == [Row::Deleted; MESSAGES]
            }),
        ]
    }
}

#[test]
fn each_message_takes_effect_once() {
    let checker = Relays(Variant::Correct).checker().spawn_bfs().join();
    println!("{} states", checker.unique_state_count());
    checker.assert_properties();
    assert!(checker.unique_state_count() > 1_000, "the model has shrunk");
}

#[test]
fn each_broken_variant_violates_a_property() {
    for (variant, property) in [
        (Variant::DeleteOnLease, "no row is deleted before delivery"),
        (Variant::NewKeys, "one effect each, in order"),
        (Variant::WithoutOrder, "one effect each, in order"),
        (Variant::LeaseNeverExpires, "everything is sent"),
    ] {
        let checker =
            Relays(variant).checker().finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
        assert!(checker.discovery(property).is_some(), "{variant:?} was not caught");
    }
}
