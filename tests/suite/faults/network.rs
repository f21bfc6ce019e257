//! Network faults and error responses from the queue.

use crate::common;
use std::time::Duration;

use crate::common::{
    Database, Kind, POINTS_APPLIER, Process, Recorder, TestService, block_on, client, config_text,
    emulator, eventually, hapax, left_in, parse_config, points, send_all, until_empty,
};
use hapax::RunningService;
use hapax::emulator::{Emulator, Fault};

struct Fixture {
    database: Database,
    emulator: Emulator,
    client: hapax::internals::cmq::Client,
    recorder: Recorder,
}

impl Fixture {
    fn new(visibility_seconds: u32) -> Self {
        let database = Database::new(Kind::Sqlite).with_accounts(1);
        let emulator = emulator(&[&format!("orders:visibility_timeout={visibility_seconds}")]);
        let client = client(&emulator.endpoint());
        Self { database, emulator, client, recorder: Recorder::default() }
    }

    async fn start(&self) -> RunningService {
        let config =
            parse_config(&config_text(&self.database, &self.emulator.endpoint(), POINTS_APPLIER));
        TestService::new(config).observe(self.recorder.observer()).start().await.unwrap()
    }
}

fn faults() -> Vec<Fault> {
    vec![
        Fault::Refuse(4420),
        Fault::Refuse(6000),
        Fault::Gateway(502),
        Fault::Gateway(503),
        Fault::Html,
        Fault::Huge(100 << 20),
        Fault::LoseResponse,
        Fault::Truncate,
        Fault::Drip(Duration::from_millis(1)),
    ]
}

/// Injects each fault into `action` in turn and checks that 40 events are applied once.
async fn survives(action: &str, faults: Vec<Fault>) {
    let fixture = Fixture::new(2);
    let running = fixture.start().await;
    let mut sent = 0;
    for fault in faults {
        fixture.emulator.inject(action, &fault, 3);
        let bodies: Vec<String> =
            (sent..sent + 40).map(|n| points(&format!("evt-{n}"), 1, 1)).collect();
        sent += 40;
        send_all(&fixture.client, "orders", &bodies).await;
        eventually(&format!("{action} survives {fault:?}"), || {
            left_in(&fixture.emulator, "orders") == 0
        })
        .await;
        fixture.emulator.heal();
    }
    running.drain().await;
    assert_eq!((fixture.database.balance(1), fixture.database.processed()), (sent, sent));
    assert_eq!(fixture.database.held(), Vec::<String>::new());
}

#[test]
fn polls_survive_every_fault() {
    block_on(survives("BatchReceiveMessage", faults()));
}

#[test]
fn deletes_survive_every_fault() {
    block_on(survives("BatchDeleteMessage", faults()));
}

#[test]
fn a_poll_without_a_response_times_out() {
    block_on(survives("BatchReceiveMessage", vec![Fault::Silence]));
}

/// Deletes are throttled until the message is redelivered with a new receipt handle.
#[test]
fn the_newest_handle_of_a_message_deletes_it() {
    block_on(async {
        let fixture = Fixture::new(1);
        fixture.emulator.inject("BatchDeleteMessage", &Fault::Refuse(4420), 1_000);
        let running = fixture.start().await;
        send_all(&fixture.client, "orders", &[points("evt", 1, 5)]).await;
        eventually("the message is redelivered", || fixture.recorder.count("duplicate evt") > 0)
            .await;
        assert_eq!(left_in(&fixture.emulator, "orders"), 1, "the delete must have failed");
        fixture.emulator.heal();
        until_empty(&fixture.emulator, "orders").await;
        eventually("the observer is notified", || fixture.recorder.count("deleted") == 1).await;
        running.drain().await;
        assert_eq!((fixture.database.balance(1), fixture.database.processed()), (5, 1));
        assert_eq!(fixture.recorder.count("applied evt"), 1);
    });
}

#[test]
fn failing_deletes_are_a_health_issue() {
    block_on(async {
        let fixture = Fixture::new(30);
        fixture.emulator.inject("BatchDeleteMessage", &Fault::Refuse(4420), 1_000);
        let running = fixture.start().await;
        send_all(&fixture.client, "orders", &[points("evt", 1, 5)]).await;
        let start = std::time::Instant::now();
        let issue = loop {
            assert!(start.elapsed() < common::DEADLINE, "no health issue was reported");
            match running.troubles().await.remove("queue/orders") {
                Some(issue) => break issue,
                None => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        };
        assert!(issue.contains("BatchDeleteMessage") && issue.contains("4420"), "{issue}");
        fixture.emulator.heal();
        until_empty(&fixture.emulator, "orders").await;
        while !running.troubles().await.is_empty() {
            assert!(start.elapsed() < common::DEADLINE, "{:?}", running.troubles().await);
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        running.drain().await;
    });
}

/// The delete succeeds but its response is lost, so the retry uses an invalid receipt handle.
#[test]
fn an_invalid_receipt_handle_is_reported_once() {
    block_on(async {
        let fixture = Fixture::new(30);
        fixture.emulator.inject("BatchDeleteMessage", &Fault::LoseResponse, 1);
        let running = fixture.start().await;
        send_all(&fixture.client, "orders", &[points("evt", 1, 5)]).await;
        eventually("retries stop", || fixture.recorder.count("not deleted") == 1).await;
        running.drain().await;
        assert_eq!(left_in(&fixture.emulator, "orders"), 0);
        assert_eq!(fixture.database.balance(1), 5);
    });
}

#[test]
fn an_endpoint_outage_is_logged_once_and_polling_recovers() {
    block_on(async {
        let database = Database::new(Kind::Sqlite).with_accounts(1);
        let address = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let text = config_text(&database, &format!("http://{address}"), POINTS_APPLIER)
            + "\n[admin]\nlisten = \"127.0.0.1:0\"\n";
        let file = database.folder.path().join("hapax.toml");
        std::fs::write(&file, text).unwrap();
        let mut command = hapax();
        command.args(["run", "--config"]).arg(&file);
        let process = Process::start(command);
        process.until_says("queue requests are failing").await;
        let output = process.output();
        let admin = output.split("\"address\":\"").nth(1).unwrap().split('"').next().unwrap();
        let url = format!("http://{admin}/metrics");
        let failed_polls = async || {
            let response = reqwest::get(&url).await.unwrap().bytes().await.unwrap();
            let text = String::from_utf8(response.to_vec()).unwrap();
            let line = text.lines().find(|line| line.starts_with("hapax_failed_polls_total"));
            line.map_or(0, |line| line.rsplit(' ').next().unwrap().parse::<u32>().unwrap())
        };
        let start = std::time::Instant::now();
        while failed_polls().await < 4 {
            assert!(start.elapsed() < common::DEADLINE);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        assert_eq!(process.output().matches("queue requests are failing").count(), 1);
        let emulator = Emulator::start(hapax::emulator::EmulatorOptions {
            listen: address,
            credentials: None,
            queues: vec!["orders".parse().unwrap()],
            topics: Vec::new(),
        })
        .unwrap();
        send_all(&client(&emulator.endpoint()), "orders", &[points("evt", 1, 5)]).await;
        until_empty(&emulator, "orders").await;
        process.until_says("queue available again").await;
        assert_eq!(database.balance(1), 5);
    });
}

#[test]
fn an_idle_queue_costs_one_poll_at_a_time() {
    block_on(async {
        let fixture = Fixture::new(30);
        let running = fixture.start().await;
        eventually("polling starts", || fixture.recorder.count("polled 0") >= 2).await;
        let (before, start) = (fixture.emulator.requests(), std::time::Instant::now());
        eventually("polling continues", || fixture.emulator.requests() >= before + 3).await;
        assert!(start.elapsed() > Duration::from_millis(1_900), "each poll waits for a second");
        running.drain().await;
    });
}
