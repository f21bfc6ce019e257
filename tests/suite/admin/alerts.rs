//! Evaluates the alert rules on the metrics of a real service during and after failures.

use std::collections::BTreeMap;
use std::process::Command;
use std::rc::Rc;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::common::{
    DEADLINE, Database, Kind, Mood, POINTS_APPLIER, Receiver, TestService, block_on, client,
    config_text, emulator, eventually, free_port, parse_config, points, required_env, run,
    send_all,
};
use hapax::RunningService;
use hapax::emulator::Emulator;
use hapax::internals::actors::InjectedFault;

/// The rules see each second as 30 s, because the slowest rule waits ten minutes.
const SCRAPE_INTERVAL: Duration = Duration::from_secs(1);
const SIMULATED_INTERVAL: &str = "30s";
/// Scrapes during which actors are restarted. A restart resets all circuit breakers.
const RESTART_SCRAPES: usize = 30;
/// Scrapes during the failures. Some rules need 20 to fire.
const FAILURE_SCRAPES: usize = RESTART_SCRAPES + 23;
/// Minimum scrapes after recovery. The restart alert needs 30 to clear, and the outbox must be
/// counted again.
const RECOVERY_SCRAPES: usize = 45;

/// The samples that Prometheus would have collected.
#[derive(Default)]
struct Samples {
    /// The values of each series; `_` marks a missing sample.
    series: BTreeMap<String, Vec<String>>,
    scrapes: usize,
}

impl Samples {
    async fn scrape(&mut self, addresses: &[(&str, String)]) {
        tokio::time::sleep(SCRAPE_INTERVAL).await;
        for (instance, address) in addresses {
            let text = match reqwest::get(format!("http://{address}/metrics")).await {
                Ok(response) => response.text().await.unwrap(),
                Err(_) => String::new(),
            };
            let labels = format!("job=\"hapax\",instance=\"{instance}\"");
            self.add(format!("up{{{labels}}}"), u8::from(!text.is_empty()).to_string());
            for line in text.lines().filter(|line| !line.starts_with('#')) {
                let (series, value) = line.rsplit_once(' ').unwrap();
                let name = series.split('{').next().unwrap();
                if RULES.contains(name) {
                    let series = match series.split_once('{') {
                        Some((_, more)) => format!("{name}{{{labels},{more}"),
                        None => format!("{name}{{{labels}}}"),
                    };
                    self.add(series, value.to_owned());
                }
            }
        }
        self.scrapes += 1;
    }

    fn add(&mut self, series: String, value: String) {
        let values = self.series.entry(series).or_default();
        values.resize(self.scrapes, "_".to_owned());
        values.push(value);
    }

    /// Checks with promtool that exactly the `expected` alerts fired and that all have cleared.
    fn assert_alerts(&self, expected: &[&str]) {
        let input: Vec<Value> = self
            .series
            .iter()
            .map(|(series, values)| json!({ "series": series, "values": values.join(" ") }))
            .collect();
        let end = format!("{}s", self.scrapes * 30);
        // Ignore the `events` part: on a busy machine a Router restart delays events by seconds,
        // which the rules see as minutes.
        let fired = "count by (alertname, instance, part, queue, event_type, target) \
                     (count_over_time(ALERTS{alertstate=\"firing\",part!=\"events\"}[1d]))";
        let samples: Vec<Value> =
            expected.iter().map(|labels| json!({ "labels": labels, "value": 1 })).collect();
        let tests = json!({
            "rule_files": [concat!(env!("CARGO_MANIFEST_DIR"), "/deploy/alerts.yml")],
            "evaluation_interval": SIMULATED_INTERVAL,
            "tests": [{
                "interval": SIMULATED_INTERVAL,
                "input_series": input,
                "promql_expr_test": [
                    { "expr": fired, "eval_time": end, "exp_samples": samples },
                    { "expr": "ALERTS{alertstate=\"firing\"}", "eval_time": end },
                ],
            }],
        });
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), tests.to_string()).unwrap();
        let promtool = required_env("TEST_PROMTOOL");
        let (code, out, err) = run(Command::new(promtool).args(["test", "rules"]).arg(file.path()));
        assert_eq!(code, 0, "{out}{err}");
    }
}

const RULES: &str = include_str!("../../../deploy/alerts.yml");

const SETTINGS: &str = r#"
    max_unacked = "30s"
    [admin]
    listen = "127.0.0.1:0"
    operator_token = "opensesame"
    [[queue]]
    name = "gone"
    endpoint = "EMULATOR"
    polling_wait = "1s"
    [[target]]
    name = "payments"
    url = "RECEIVER"
    [[applier]]
    event_type = "table.missing"
    sql = "DELETE FROM missing"
"#;

/// Posts an operator action, retrying while the message is in flight.
async fn post_action(running: &RunningService, path: &str, id: i64) {
    let url = format!("http://{}{path}", running.admin_address().unwrap());
    let form = [("id", id.to_string()), ("note", "recovered".to_owned())];
    let start = Instant::now();
    loop {
        let request = reqwest::Client::new().post(&url).form(&form);
        let request = request.header("Accept", "application/json").bearer_auth("opensesame");
        let response = request.send().await.unwrap().text().await.unwrap();
        if response.contains(r#""is_done":true"#) {
            return;
        }
        assert!(start.elapsed() < DEADLINE, "{path}: {response}");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// Keeps the queue supplied with messages older than half of `max_unacked`.
async fn send_late(emulator: Rc<Emulator>) {
    for number in 0.. {
        emulator.with_broker(|broker, now| {
            let body = points(&format!("late-{number}"), 1, 1);
            broker.send(now - 20_000, "orders", &body, 0).unwrap();
        });
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[test]
fn each_alert_fires_during_its_failure_and_clears_afterwards() {
    block_on(async {
        let database = Database::new(Kind::Sqlite).with_accounts(1);
        let emulator = Rc::new(emulator(&["orders:visibility_timeout=5", "gone"]));
        let receiver = Receiver::start();
        let settings =
            SETTINGS.replace("EMULATOR", &emulator.endpoint()).replace("RECEIVER", &receiver.url);
        let settings = format!("{settings}{POINTS_APPLIER}emit = [{{ target = \"payments\" }}]");
        let text = config_text(&database, &emulator.endpoint(), &settings);
        let running = TestService::new(parse_config(&text)).start().await.unwrap();
        let other = format!("127.0.0.1:{}", free_port());
        let addresses = [("a", running.admin_address().unwrap().to_string()), ("b", other.clone())];
        let client = client(&emulator.endpoint());

        receiver.set_mood(Mood::Refuses(422));
        send_all(&client, "orders", &[points("a", 1, 1)]).await;
        let dead = "SELECT count(*) FROM outbox_message WHERE next_try IS NULL";
        eventually("the target rejects the message", || database.number(dead) == 1).await;
        receiver.set_mood(Mood::Accepts);
        send_all(&client, "orders", &[points("a", 1, 2)]).await;
        let attributes = emulator.with_broker(|broker, _| {
            let attributes = *broker.queue("gone").unwrap().queue.attributes();
            broker.delete_queue("gone").unwrap();
            attributes
        });
        let late = actix::spawn(send_late(emulator.clone()));
        let mut collected = Samples::default();
        for number in 0..FAILURE_SCRAPES {
            if number + 5 < RESTART_SCRAPES && number % 6 == 0 {
                running.board().inject_fault("router", InjectedFault::Panic);
            }
            if number == RESTART_SCRAPES {
                let missing = |n| {
                    format!(r#"{{"event_id":"m-{n}","event_type":"table.missing","payload":{{}}}}"#)
                };
                send_all(&client, "orders", &(0..30).map(missing).collect::<Vec<_>>()).await;
            }
            collected.scrape(&addresses).await;
        }

        late.abort();
        emulator.with_broker(|broker, now| {
            broker.create_queue(now, "gone", attributes).map(drop).unwrap();
        });
        database.execute("CREATE TABLE missing (id BIGINT)");
        let unsent = "SELECT id FROM outbox_message WHERE next_try IS NULL";
        let conflict = database.number("SELECT id FROM held_message WHERE reason = 'conflict'");
        post_action(&running, "/held/discard", conflict).await;
        post_action(&running, "/outbox/discard", database.number(unsent)).await;
        let second = TestService::new(parse_config(&text.replace("127.0.0.1:0", &other)));
        let second = second.start().await.unwrap();
        let is_suspended = |collected: &Samples| {
            let mut series = collected.series.iter();
            series.any(|(name, values)| name.contains("closed") && values.last().unwrap() == "1")
        };
        let mut scrapes = 0;
        while scrapes < RECOVERY_SCRAPES || is_suspended(&collected) {
            collected.scrape(&addresses).await;
            scrapes += 1;
            assert!(scrapes < 3 * RECOVERY_SCRAPES, "the event type is still suspended");
        }
        second.drain().await;
        running.drain().await;
        collected.assert_alerts(&[
            r#"{alertname="HapaxDown", instance="b"}"#,
            r#"{alertname="HapaxNotReady", instance="a", part="queue/gone"}"#,
            r#"{alertname="HapaxNotPolled", instance="a", queue="gone"}"#,
            r#"{alertname="HapaxFallsBehind", instance="a", queue="orders"}"#,
            r#"{alertname="HapaxTypeClosed", event_type="table.missing"}"#,
            r#"{alertname="HapaxNeedsDecision"}"#,
            r#"{alertname="HapaxUnsent", target="payments"}"#,
            r#"{alertname="HapaxRestarts", instance="a"}"#,
        ]);
    });
}
