//! A model of sending, explored completely: two messages of one ordering key in the outbox, and two processes that take
//! them for a while, send them, and delete their rows; that may crash at any step, stand still until others have taken
//! over, or lose an answer. What is broken on purpose is found out.

use stateright::{Checker, HasDiscoveries, Model, Property};

/// What is done as hapax does it, or wrongly in one way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Variant {
    AsBuilt,
    /// The row goes when the message is taken, not when it is sent.
    DeleteWhenTaken,
    /// Each try has a key of its own, so the target cannot tell copies.
    NewKeys,
    /// The first is not waited for.
    WithoutOrder,
    /// A process that dies keeps what it had taken.
    TakenForEver,
}

const MESSAGES: usize = 2;
const PROCESSES: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Row {
    Due,
    Taken,
    Gone,
}

/// How far a process is with a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Step {
    Send,
    Delete,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    rows: [Row; MESSAGES],
    processes: [[Option<Step>; MESSAGES]; PROCESSES],
    /// What took effect at the target, which keeps the keys.
    effects: Vec<usize>,
    crashes: u8,
    lost_answers: u8,
    pauses: u8,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Action {
    Take(usize, usize),
    Proceed(usize, usize),
    LoseAnswer(usize, usize),
    Crash(usize),
    EndLease(usize),
}

struct Relays(Variant);

impl Relays {
    fn is(&self, variant: Variant) -> bool {
        self.0 == variant
    }

    /// The first of the key has gone, or this process sends it before.
    fn is_next(&self, state: &State, process: usize, message: usize) -> bool {
        let is_free = |before: usize| {
            state.rows[before] == Row::Gone || state.processes[process][before].is_some()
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

fn is_held(state: &State, message: usize) -> bool {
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
            lost_answers: 2,
            pauses: 2,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        for message in 0..MESSAGES {
            for process in 0..PROCESSES {
                let is_due = state.rows[message] == Row::Due;
                let is_here = state.processes[process][message].is_some();
                if is_due && !is_here && self.is_next(state, process, message) {
                    actions.push(Action::Take(process, message));
                }
                if self.may_proceed(state, process, message) {
                    actions.push(Action::Proceed(process, message));
                    let is_sent = state.processes[process][message] == Some(Step::Send);
                    if is_sent && state.lost_answers > 0 {
                        actions.push(Action::LoseAnswer(process, message));
                    }
                }
            }
            // Nobody works on it any more: that its lease ends is certain. Otherwise somebody stands still.
            let is_certain = !is_held(state, message) && !self.is(Variant::TakenForEver);
            if state.rows[message] == Row::Taken && (is_certain || state.pauses > 0) {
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
            Action::Take(process, message) => {
                let goes = self.is(Variant::DeleteWhenTaken);
                state.rows[message] = if goes { Row::Gone } else { Row::Taken };
                state.processes[process][message] = Some(Step::Send);
            }
            Action::Proceed(process, message) => match state.processes[process][message]? {
                Step::Send => {
                    self.arrive(&mut state, message);
                    state.processes[process][message] = Some(Step::Delete);
                }
                Step::Delete => {
                    state.rows[message] = Row::Gone;
                    state.processes[process][message] = None;
                }
            },
            // It is left to its row, and so are those behind it.
            Action::LoseAnswer(process, message) => {
                state.lost_answers -= 1;
                self.arrive(&mut state, message);
                for behind in message..MESSAGES {
                    if state.processes[process][behind].take().is_some()
                        && state.rows[behind] == Row::Taken
                    {
                        state.rows[behind] = Row::Due;
                    }
                }
            }
            Action::Crash(process) => {
                state.crashes -= 1;
                state.processes[process] = [None; MESSAGES];
            }
            Action::EndLease(message) => {
                state.pauses -= u8::from(is_held(&state, message));
                state.rows[message] = Row::Due;
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("one effect each, in order", |_, state: &State| {
                state.effects.iter().enumerate().all(|(place, message)| place == *message)
            }),
            Property::always("no row goes before its message arrived", |_, state: &State| {
                let is_lost =
                    |message| state.rows[message] == Row::Gone && !state.effects.contains(&message);
                !(0..MESSAGES).any(is_lost)
            }),
            Property::eventually("everything is sent", |_, state: &State| {
                state.rows == [Row::Gone; MESSAGES]
            }),
        ]
    }
}

#[test]
fn as_built_each_message_has_one_effect() {
    let checker = Relays(Variant::AsBuilt).checker().spawn_bfs().join();
    println!("{} states", checker.unique_state_count());
    checker.assert_properties();
    assert!(checker.unique_state_count() > 1_000, "the model has shrunk");
}

#[test]
fn each_broken_variant_is_found_out() {
    for (variant, property) in [
        (Variant::DeleteWhenTaken, "no row goes before its message arrived"),
        (Variant::NewKeys, "one effect each, in order"),
        (Variant::WithoutOrder, "one effect each, in order"),
        (Variant::TakenForEver, "everything is sent"),
    ] {
        let checker =
            Relays(variant).checker().finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
        assert!(checker.discovery(property).is_some(), "{variant:?} passes");
    }
}
