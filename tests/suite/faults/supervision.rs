//! Actors that end in every way, in a service that goes on.

use std::sync::Mutex;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use diesel::RunQueryDsl;

use crate::common::{
    DEADLINE, Database, Diary, Kind, POINTS_APPLIER, Prepared, block_on, client, config_text,
    emulator, eventually, left_in, parse_config, points, send_all, until_settled,
};
use hapax::actors::{ActorState, ActorStatus, InjectedFault, SupervisorHandle};
use hapax::emulator::Emulator;
use hapax::{Applier, Error, Event, RunningService, Tx};

const ACTORS: [&str; 4] = ["receiver/orders", "router", "applier/points.awarded", "acker/orders"];

/// Restarts that are never too many.
const OFTEN: usize = 1_000;

struct Setting {
    database: Database,
    emulator: Emulator,
    diary: Diary,
    running: RunningService,
    board: SupervisorHandle,
}

async fn start(max_restarts: usize, frozen_after: Duration) -> Setting {
    let database = Database::new(Kind::Sqlite).with_accounts(1);
    let emulator = emulator(&["orders:visibility_timeout=2"]);
    let mut config = parse_config(&config_text(&database, &emulator.endpoint(), POINTS_APPLIER));
    config.supervision.frozen_after = frozen_after;
    config.supervision.max_restarts = max_restarts;
    if max_restarts == OFTEN {
        // Each ending is the first, so the pauses do not grow.
        config.supervision.restart_window = Duration::from_millis(1);
    }
    config.drain_timeout = Duration::from_secs(1);
    let diary = Diary::default();
    let service = Prepared::new(config).observe(diary.observer());
    let running = service.start().await.unwrap();
    let board = running.board();
    let runs = |actor: &&str| board.statuses().iter().any(|status| status.name == **actor);
    eventually("the actors run", || ACTORS.iter().all(runs)).await;
    eventually("they have looked", || diary.count("held counted") > 0).await;
    Setting { database, emulator, diary, running, board }
}

fn restarts(board: &SupervisorHandle, actor: &str) -> (u64, String) {
    let status = board.statuses().into_iter().find(|status| status.name == actor).unwrap();
    (status.restarts, status.last_ending.unwrap_or_default())
}

/// How often the actors were started anew.
fn rounds(board: &SupervisorHandle) -> u64 {
    board.statuses().iter().map(|status| status.restarts).sum()
}

/// Each actor ends once in this way while events flow; all of them are applied once.
fn every_actor_survives(disturbance: InjectedFault, ending: &str) {
    block_on(async {
        let setting = start(OFTEN, Duration::from_secs(1)).await;
        let client = client(&setting.emulator.endpoint());
        let mut sent = 0;
        for actor in ACTORS {
            let before = rounds(&setting.board);
            setting.board.disturb(actor, disturbance);
            eventually(&format!("after {actor} all are restarted"), || {
                rounds(&setting.board) > before
            })
            .await;
            let bodies: Vec<String> =
                (sent..sent + 40).map(|n| points(&format!("evt-{n}"), 1, 1)).collect();
            sent += 40;
            send_all(&client, "orders", &bodies).await;
            client.send_message("orders", &format!("malformed: {actor}"), 0).await.unwrap();
            eventually(&format!("after {actor} the queue is empty"), || {
                left_in(&setting.emulator, "orders") == 0
            })
            .await;
            let states = setting.board.statuses();
            let mut endings = states.iter().filter_map(|status| status.last_ending.as_ref());
            assert!(endings.any(|last| last.starts_with(ending)), "{actor}: {states:?}");
            let is_running = |status: &ActorStatus| status.state == ActorState::Running;
            let all_run = || setting.board.statuses().iter().all(is_running);
            eventually(&format!("after {actor} all run"), all_run).await;
        }
        until_settled(&setting.emulator, "orders", &setting.database).await;
        setting.running.drain().await;
        assert_eq!((setting.database.balance(1), setting.database.processed()), (sent, sent));
        assert_eq!(setting.database.held().len(), ACTORS.len());
        assert_eq!(setting.diary.count("applied"), sent as usize);
    });
}

#[test]
fn an_actor_that_stops_is_restarted() {
    every_actor_survives(InjectedFault::Stop, "stopped");
}

#[test]
fn an_actor_that_fails_is_restarted() {
    every_actor_survives(InjectedFault::Fail, "failed: disturbed on purpose");
}

#[test]
fn an_actor_that_panics_is_restarted() {
    every_actor_survives(InjectedFault::Panic, "panicked: disturbed on purpose");
}

#[test]
fn an_actor_that_hangs_is_restarted() {
    every_actor_survives(InjectedFault::Hang, "frozen");
}

#[test]
fn an_actor_that_blocks_its_thread_is_restarted_in_another() {
    every_actor_survives(InjectedFault::Block, "frozen");
}

#[test]
fn events_under_way_survive_their_actors() {
    block_on(async {
        let setting = start(OFTEN, Duration::from_secs(1)).await;
        let client = client(&setting.emulator.endpoint());
        let mut sent = 0;
        for actor in ACTORS.iter().cycle().take(2 * ACTORS.len()) {
            let before = restarts(&setting.board, actor).0;
            setting.board.disturb(actor, InjectedFault::Panic);
            let start = Instant::now();
            while restarts(&setting.board, actor).0 == before {
                assert!(start.elapsed() < DEADLINE, "{actor} is not restarted");
                if left_in(&setting.emulator, "orders") > 200 {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                    continue;
                }
                let bodies: Vec<String> =
                    (sent..sent + 16).map(|n| points(&format!("evt-{n}"), 1, 1)).collect();
                sent += 16;
                send_all(&client, "orders", &bodies).await;
            }
        }
        until_settled(&setting.emulator, "orders", &setting.database).await;
        setting.running.drain().await;
        assert_eq!((setting.database.balance(1), setting.database.processed()), (sent, sent));
    });
}

#[test]
fn what_was_received_survives_its_actors_even_if_the_queue_has_dropped_it() {
    block_on(async {
        const EVENTS: i64 = 40;
        let setting = start(OFTEN, Duration::from_secs(1)).await;
        let store = setting.database.store();
        let (unlock, wait) = std::sync::mpsc::channel::<()>();
        let (says, locked) = std::sync::mpsc::channel();
        let lock = std::thread::spawn(move || {
            store.transact_here(|tx| {
                diesel::sql_query("UPDATE account SET balance = balance").execute(tx)?;
                says.send(()).unwrap();
                _ = wait.recv();
                Ok(())
            })
        });
        locked.recv().unwrap();
        let bodies: Vec<String> = (0..EVENTS).map(|n| points(&format!("evt-{n}"), 1, 1)).collect();
        send_all(&client(&setting.emulator.endpoint()), "orders", &bodies).await;
        let received = || {
            let entries = setting.diary.entries();
            let polled = entries.iter().filter_map(|entry| entry.strip_prefix("polled "));
            polled.map(|count| count.parse::<i64>().unwrap()).sum::<i64>()
        };
        eventually("all are received", || received() >= EVENTS).await;
        setting.emulator.with_broker(|broker, now| {
            let attributes = *broker.queue("orders").unwrap().queue.attributes();
            broker.delete_queue("orders").unwrap();
            broker.create_queue(now, "orders", attributes).unwrap();
        });
        for actor in ACTORS {
            let before = rounds(&setting.board);
            setting.board.disturb(actor, InjectedFault::Panic);
            eventually("all are started anew", || rounds(&setting.board) > before).await;
        }
        assert_eq!(setting.diary.count("applied"), 0, "the lock held");
        drop(unlock);
        lock.join().unwrap().unwrap();
        eventually("all are applied", || setting.database.processed() == EVENTS).await;
        setting.running.drain().await;
        assert_eq!(setting.database.balance(1), EVENTS);
    });
}

/// Waits without a time limit.
struct Patient {
    says: Mutex<Sender<()>>,
    waits: Mutex<Receiver<()>>,
}

impl Applier for Patient {
    type Payload = serde_json::Value;

    fn apply(&self, _: &mut Tx, _: &Event<'_, Self::Payload>) -> Result<(), Error> {
        _ = self.says.lock().unwrap().send(());
        _ = self.waits.lock().unwrap().recv();
        Ok(())
    }
}

/// The process ends with its transaction, and the queue may not have the message any more.
async fn what_an_applier_keeps_for_ever_is_held_at_the_end(kind: Kind) {
    let (database, emulator) = (Database::new(kind), emulator(&["orders"]));
    let (says, begins) = channel();
    let (opens, waits) = channel();
    let mut config = parse_config(&config_text(&database, &emulator.endpoint(), ""));
    config.drain_timeout = Duration::from_secs(8);
    let applier = Patient { says: Mutex::new(says), waits: Mutex::new(waits) };
    let service = Prepared::new(config.clone()).applier("points.awarded", applier);
    let running = service.start().await.unwrap();
    send_all(&client(&emulator.endpoint()), "orders", &[points("evt-1", 1, 1)]).await;
    eventually("it is tried", || begins.try_recv().is_ok()).await;
    running.drain().await;
    assert_eq!((database.held(), left_in(&emulator, "orders")), (vec!["drained".to_owned()], 0));
    drop(opens);
    eventually("it is committed after all", || database.processed() == 1).await;
    let (says, _) = channel();
    let (_, waits) = channel();
    let applier = Patient { says: Mutex::new(says), waits: Mutex::new(waits) };
    let running = Prepared::new(config).applier("points.awarded", applier).start().await.unwrap();
    eventually("it is found to be applied", || database.held().is_empty()).await;
    running.drain().await;
    assert_eq!(database.processed(), 1);
}

#[test]
fn what_an_applier_keeps_for_ever_is_held_at_the_end_on_postgres() {
    block_on(what_an_applier_keeps_for_ever_is_held_at_the_end(Kind::Postgres));
}

#[test]
fn what_an_applier_keeps_for_ever_is_held_at_the_end_on_mysql() {
    block_on(what_an_applier_keeps_for_ever_is_held_at_the_end(Kind::Mysql));
}

/// The thread that hangs keeps the file's lock, which only the end of the process gives back.
#[test]
fn an_applier_that_hangs_on_sqlite_ends_the_service() {
    block_on(async {
        let (database, emulator) =
            (Database::new(Kind::Sqlite), emulator(&["orders:visibility_timeout=2"]));
        let (says, _begins) = channel();
        let (_opens, waits) = channel();
        let mut config = parse_config(&config_text(&database, &emulator.endpoint(), ""));
        config.drain_timeout = Duration::from_secs(1);
        let applier = Patient { says: Mutex::new(says), waits: Mutex::new(waits) };
        let service = Prepared::new(config).applier("points.awarded", applier);
        let running = service.start().await.unwrap();
        send_all(&client(&emulator.endpoint()), "orders", &[points("evt-1", 1, 1)]).await;
        let error = running.ended().await.unwrap_err().to_string();
        assert!(error.contains("connections to the database do not come back"), "{error}");
    });
}

#[test]
fn an_actor_that_ends_too_often_is_given_up() {
    block_on(async {
        // On a busy machine an actor would seem frozen sooner, and end once more than it is told to.
        let setting = start(2, Duration::from_secs(10)).await;
        for round in 1..=3 {
            setting.board.disturb("router", InjectedFault::Panic);
            eventually("it is restarted", || {
                let (restarts, _) = restarts(&setting.board, "router");
                let all_run =
                    setting.board.statuses().iter().all(|s| s.state == ActorState::Running);
                restarts == round && all_run
            })
            .await;
        }
        let given_up = tokio::time::timeout(Duration::from_secs(10), setting.board.given_up());
        let reason = given_up.await.unwrap();
        assert!(
            reason.starts_with("actors ended 3 times within 900s, at last router: panicked"),
            "{reason}"
        );
        assert!(reason.contains("disturbed on purpose"), "{reason}");
    });
}
