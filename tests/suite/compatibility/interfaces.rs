//! Released commands, flags, exit codes, routes, JSON fields and metrics still exist.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use serde::Deserialize;
use serde_json::{Value, json};

use super::fixture::{Deployment, assert_subset, read, vectors};
use crate::common::{self, DEADLINE, Kind, Mood, block_on};

#[derive(Deserialize)]
struct Interfaces {
    flags: BTreeMap<String, BTreeSet<String>>,
    command: Vec<Invocation>,
    route: Vec<Route>,
}

#[derive(Deserialize)]
struct Invocation {
    arguments: String,
    exit_code: i32,
    #[serde(default)]
    fields: BTreeSet<String>,
}

#[derive(Deserialize)]
struct Route {
    path: String,
    form: Option<String>,
    status: u16,
    #[serde(default)]
    fields: BTreeSet<String>,
}

fn released() -> Interfaces {
    toml::from_str(&read("interfaces.toml")).unwrap()
}

/// The release's database, with the account that its `failing` event is waiting for.
fn deployment() -> Deployment {
    let deployment = Deployment::restored(Kind::Sqlite);
    deployment.database.execute("INSERT INTO account VALUES (2, 0)");
    deployment.run(&["migrate"]);
    deployment
}

/// Every path in a JSON or JSON Lines text, with and without its type: `.a[].b`, `.a[].b:string`.
fn json_fields(text: &str) -> BTreeSet<String> {
    let documents = serde_json::Deserializer::from_str(text).into_iter::<Value>();
    let mut pending: Vec<_> = documents.map(|value| (String::new(), value.expect(text))).collect();
    let mut fields = BTreeSet::new();
    while let Some((path, value)) = pending.pop() {
        let kind = match value {
            Value::Null => "null",
            Value::Bool(_) => "boolean",
            Value::Number(_) => "number",
            Value::String(_) => "string",
            Value::Array(items) => {
                pending.extend(items.into_iter().map(|item| (format!("{path}[]"), item)));
                "array"
            }
            Value::Object(map) => {
                pending.extend(map.into_iter().map(|(key, item)| (format!("{path}.{key}"), item)));
                "object"
            }
        };
        fields.extend([format!("{path}:{kind}"), path]);
    }
    fields
}

/// Asks the parser instead of reading the help text, so a flag may become a hidden alias.
#[test]
fn commands_accept_their_flags() {
    for (command, flags) in released().flags {
        let exit_code = |flag: &str| {
            let mut hapax = common::hapax();
            common::run(hapax.args(command.split_whitespace()).args([flag, "--help"])).0
        };
        assert_eq!(exit_code("--unknown-flag"), 2, "hapax {command}");
        for flag in flags {
            assert_eq!(exit_code(&flag), 0, "hapax {command} {flag}");
        }
    }
}

#[test]
fn commands_keep_their_exit_codes_and_json_fields() {
    block_on(async {
        let deployment = deployment();
        for Invocation { arguments, exit_code, fields } in released().command {
            let words: Vec<_> = arguments.split(' ').collect();
            let mut command = deployment.command(&words);
            // `check` calls the emulator, which needs this thread to start.
            let output = tokio::task::spawn_blocking(move || common::run(&mut command));
            let (code, stdout, stderr) = output.await.unwrap();
            assert_eq!(code, exit_code, "hapax {arguments}\n{stdout}{stderr}");
            if !fields.is_empty() {
                assert_subset(&arguments, &fields, &json_fields(&stdout));
            }
        }

        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let status = deployment.command(&["held", "list"]).stdout(writer).status().unwrap();
        assert_eq!(status.code(), Some(141));
    });
}

#[test]
fn routes_keep_their_status_codes_and_json_fields() {
    block_on(async {
        let deployment = deployment();
        let mut service = deployment.start().await;
        for Route { path, form, status, fields } in released().route {
            let start = Instant::now();
            let (actual_status, actual_fields) = loop {
                let request = deployment
                    .request(if form.is_some() { "POST" } else { "GET" }, &path)
                    .bearer_auth("operator-token")
                    .header("accept", "application/json")
                    .header("content-type", "application/x-www-form-urlencoded")
                    .body(form.clone().unwrap_or_default());
                let response = request.send().await.unwrap();
                let code = response.status().as_u16();
                let text = response.text().await.unwrap();
                let found = if fields.is_empty() { BTreeSet::new() } else { json_fields(&text) };
                // These report state that is gathered in the background after startup.
                let may_lag = ["/", "/readyz", "/status"].contains(&path.as_str());
                let matches = code == status && fields.is_subset(&found);
                if matches || !may_lag || start.elapsed() > DEADLINE {
                    break (code, found);
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            };
            assert_eq!(actual_status, status, "{path}");
            assert_subset(&path, &fields, &actual_fields);
        }
        service.signal("-TERM");
        assert_eq!(service.ended().await, Some(0));
    });
}

/// "name type" for each family; "name label" and "name label=value" for each sample.
fn metric_facts(text: &str) -> BTreeSet<String> {
    let mut facts = BTreeSet::new();
    for line in text.lines() {
        facts.extend(line.strip_prefix("# TYPE ").map(str::to_owned));
        let Some((name, rest)) = line.split_once('{') else { continue };
        let labels = rest.split('}').next().unwrap().replace('"', "");
        for (label, value) in labels.split(',').filter_map(|pair| pair.split_once('=')) {
            facts.extend([format!("{name} {label}"), format!("{name} {label}={value}")]);
        }
    }
    facts
}

/// Serves a queue that delivers one message and fails all other requests. Returns its `[[queue]]`.
async fn broken_queue() -> String {
    let delivered = Arc::new(AtomicBool::new(false));
    let respond = move |form: String| async move {
        if !form.contains("ReceiveMessage") || delivered.swap(true, Ordering::Relaxed) {
            return json!({ "code": 6000, "message": "internal error" }).to_string();
        }
        let now = chrono::Utc::now().timestamp();
        let message = json!({
            "msgId": "1", "msgBody": "malformed", "receiptHandle": "1", "dequeueCount": 1,
            "enqueueTime": now, "firstDequeueTime": now, "nextVisibleTime": now + 3,
        });
        json!({ "code": 0, "message": "", "msgInfoList": [message] }).to_string()
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(axum::serve(listener, axum::Router::new().fallback(respond)).into_future());
    format!("[[queue]]\nname = 'broken'\nendpoint = 'http://{address}'")
}

/// A labeled metric appears only once it has a sample, so this provokes every kind of outcome.
#[test]
fn metrics_keep_their_names_types_and_labels() {
    block_on(async {
        let (deployment, vectors) = (Deployment::restored(Kind::Sqlite), vectors());
        deployment.write("hapax.toml", &(read("hapax.toml") + &broken_queue().await));
        deployment.database.execute(
            "UPDATE processed_event_type SET horizon = '2020-01-01 00:00:00'
             WHERE event_time IS NOT NULL",
        );
        deployment.billing.set_mood(Mood::Refuses(422));
        deployment.run(&["migrate"]);
        deployment.run(&["resume", "--target", "shipping"]);
        deployment.run(&["resume", "--type", "coupon.issued"]);
        deployment.run(&["outbox", "retry", "--all", "--target", "billing"]);
        let _service = deployment.start().await;
        let event = &vectors.event[0];
        deployment.deliver([("native", &event.body), ("native", &event.changed_body)]).await;

        let released: BTreeSet<_> = read("metrics.txt").lines().map(str::to_owned).collect();
        let (start, mut current) = (Instant::now(), BTreeSet::new());
        while !released.is_subset(&current) && start.elapsed() < DEADLINE {
            tokio::time::sleep(Duration::from_millis(50)).await;
            current.extend(metric_facts(&deployment.metrics().await.unwrap()));
        }
        assert_subset("metrics", &released, &current);
    });
}
