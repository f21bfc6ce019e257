//! Span export to an OpenTelemetry collector, and trace propagation to outbox targets.

use std::net::TcpListener;
use std::sync::{Arc, Mutex};

use actix_web::{App, HttpRequest, HttpResponse, HttpServer, web};
use serde_json::Value;

use crate::common::{
    Database, Kind, POINTS_APPLIER, TestService, block_on, client, config_text, emulator,
    eventually, parse_config, points, send_all,
};

/// Accepts spans at `/v1/traces` and outbox messages at any other path.
#[derive(Clone, Default)]
struct Collector {
    spans: Arc<Mutex<Vec<Value>>>,
    /// The header `traceparent` of each message.
    parents: Arc<Mutex<Vec<String>>>,
}

impl Collector {
    fn start() -> (Self, String) {
        let collector = Self::default();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let state = collector.clone();
        let app = move || {
            App::new().app_data(web::Data::new(state.clone())).default_service(web::to(collect))
        };
        let server = HttpServer::new(app).workers(1).disable_signals().listen(listener).unwrap();
        actix::spawn(server.run());
        (collector, url)
    }

    fn spans(&self, name: &str) -> Vec<Value> {
        let spans = self.spans.lock().unwrap();
        spans.iter().filter(|span| span["name"] == name).cloned().collect()
    }
}

async fn collect(request: HttpRequest, body: web::Bytes, to: web::Data<Collector>) -> HttpResponse {
    if request.path() != "/v1/traces" {
        let parent =
            request.headers().get("traceparent").map_or("", |value| value.to_str().unwrap());
        to.parents.lock().unwrap().push(parent.to_owned());
        return HttpResponse::Ok().finish();
    }
    assert_eq!(request.headers().get("x-key").unwrap(), "of-collector");
    let body: Value = serde_json::from_slice(&body).unwrap();
    let found = &body["resourceSpans"][0];
    assert_eq!(found["resource"]["attributes"][0]["value"]["stringValue"], "points-service");
    let spans = found["scopeSpans"][0]["spans"].as_array().unwrap().clone();
    to.spans.lock().unwrap().extend(spans);
    HttpResponse::Ok().json(serde_json::json!({}))
}

const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
const PARENT: &str = "00f067aa0ba902b7";

#[test]
fn the_producers_trace_is_propagated_to_the_target() {
    block_on(async {
        let database = Database::new(Kind::Sqlite).with_accounts(1);
        let emulator = emulator(&["orders"]);
        let (collector, url) = Collector::start();
        let more = format!(
            r#"
            [traces]
            endpoint = "{url}"
            sampling = 0
            headers = {{ x-key = "of-collector" }}
            [[target]]
            name = "payments"
            url = "{url}/payments"
            {POINTS_APPLIER}
            [[applier.emit]]
            target = "payments"
            "#
        );
        let config = parse_config(&config_text(&database, &emulator.endpoint(), &more));
        let running = TestService::new(config).start().await.unwrap();
        let traced = |id: &str, account, flags| {
            let field = format!(r#"{{"traceparent":"00-{TRACE}-{PARENT}-{flags}","#);
            points(id, account, 1).replacen('{', &field, 1)
        };
        let bodies = [
            traced("a", 1, "01"),
            traced("missing", 2, "01"),
            traced("b", 1, "00"),
            points("c", 1, 1),
        ];
        send_all(&client(&emulator.endpoint()), "orders", &bodies).await;
        eventually("all messages are sent", || collector.parents.lock().unwrap().len() == 3).await;
        eventually("the bad event fails twice", || {
            collector.spans("apply points.awarded").len() >= 3
        })
        .await;
        running.drain().await;

        let [event] = &collector.spans("process points.awarded")[..] else {
            panic!("expected one span, for the sampled event: {:?}", collector.spans)
        };
        assert_eq!(
            (event["traceId"].as_str(), event["parentSpanId"].as_str()),
            (Some(TRACE), Some(PARENT))
        );
        let [sending] = &collector.spans("send payments")[..] else {
            panic!("{:?}", collector.spans)
        };
        assert_eq!(sending["parentSpanId"], event["spanId"]);
        let start_time =
            |span: &Value| span["startTimeUnixNano"].as_str().unwrap().parse::<u64>().unwrap();
        let attempts = collector.spans("apply points.awarded");
        let (failed, applied): (Vec<_>, Vec<_>) =
            attempts.iter().partition(|span| span["status"]["code"] == 2);
        assert!(failed.len() >= 2, "{attempts:?}");
        assert_eq!(applied.len(), 1);
        assert_eq!(applied[0]["parentSpanId"], event["spanId"]);
        assert!(start_time(event) <= start_time(applied[0]));

        let mut parents = collector.parents.lock().unwrap().clone();
        parents.sort();
        let own = sending["spanId"].as_str().unwrap();
        let unrecorded = format!("00-{TRACE}-{PARENT}-00");
        assert!(parents.contains(&unrecorded), "{parents:?}");
        assert!(parents.contains(&format!("00-{TRACE}-{own}-01")), "{parents:?}");
    });
}

#[test]
fn an_unresponsive_collector_blocks_neither_events_nor_shutdown() {
    block_on(async {
        let database = Database::new(Kind::Sqlite).with_accounts(1);
        let emulator = emulator(&["orders"]);
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let traces = format!(
            "[traces]\nendpoint = \"http://{}\"\nsampling = 1\n",
            silent.local_addr().unwrap()
        );
        let text = config_text(&database, &emulator.endpoint(), &(traces + POINTS_APPLIER));
        let running = TestService::new(parse_config(&text)).start().await.unwrap();
        // More spans than fit in two export requests, each of which would wait for a timeout.
        let bodies: Vec<String> = (0..1_100).map(|n| points(&format!("evt-{n}"), 1, 1)).collect();
        send_all(&client(&emulator.endpoint()), "orders", &bodies).await;
        eventually("all events are applied", || database.balance(1) == 1_100).await;
        let start = std::time::Instant::now();
        running.drain().await;
        assert!(start.elapsed().as_secs() < 8, "{:?}", start.elapsed());
    });
}
