//! The health, status and metrics endpoints, and their authentication.

use crate::common;
use crate::common::{
    Cut, Database, Kind, POINTS_APPLIER, SECRET_KEY, TcpProxy, TestService, block_on, client,
    config_text, emulator, parse_config, points, send_all, try_config, until_empty, until_settled,
};
use diesel::connection::SimpleConnection;
use hapax::RunningService;
use hapax::internals::actors::InjectedFault;

crate::on_each_database!(the_service_is_not_ready_while_no_event_can_be_applied);

async fn get(running: &RunningService, path: &str, token: &str) -> (u16, String) {
    let url = format!("http://{}{path}", running.admin_address().unwrap());
    let request =
        reqwest::Client::new().get(url).header("Authorization", format!("Bearer {token}"));
    let response = request.send().await.unwrap();
    let status = response.status().as_u16();
    (status, String::from_utf8(response.bytes().await.unwrap().to_vec()).unwrap())
}

async fn until_response(
    running: &RunningService,
    path: &str,
    condition: impl Fn(u16, &str) -> bool,
) {
    let start = std::time::Instant::now();
    loop {
        let (status, text) = get(running, path, "").await;
        if condition(status, &text) {
            return;
        }
        assert!(start.elapsed() < common::DEADLINE, "{path}: {status} {text}");
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
}

const ADMIN: &str = "[admin]\nlisten = \"127.0.0.1:0\"\n";

#[test]
fn metrics_count_deliveries_and_outcomes() {
    block_on(async {
        let database = Database::new(Kind::Sqlite).with_accounts(1);
        let emulator = emulator(&["orders"]);
        let client = client(&emulator.endpoint());
        for body in [points("a", 1, 1), points("b", 1, 1), points("b", 1, 1), "malformed".into()] {
            client.send_message("orders", &body, 0).await.unwrap();
        }
        let more = format!("max_unacked = \"60s\"\n{ADMIN}{POINTS_APPLIER}");
        let config = parse_config(&config_text(&database, &emulator.endpoint(), &more));
        let running = TestService::new(config).start().await.unwrap();
        until_empty(&emulator, "orders").await;
        until_response(&running, "/metrics", |_, text| text.contains("hapax_empty_polls_total"))
            .await;
        let (status, text) = get(&running, "/metrics", "").await;
        assert_eq!(status, 200);
        for line in [
            "hapax_deliveries_total{queue=\"orders\"} 4",
            "hapax_events_total{event_type=\"points.awarded\",outcome=\"applied\"} 2",
            "hapax_events_total{event_type=\"points.awarded\",outcome=\"duplicate\"} 1",
            "hapax_held_messages_total{queue=\"orders\",reason=\"malformed\"} 1",
            "hapax_deleted_messages_total{queue=\"orders\"} 4",
            "hapax_messages_in_memory ",
            "hapax_closed_event_type{event_type=\"points.awarded\"} 0",
            "hapax_held_messages_now{reason=\"malformed\"} ",
            "hapax_actor_running{actor=\"receiver/orders\"} 1",
            "hapax_receive_to_commit_seconds_count{event_type=\"points.awarded\"} 2",
            "hapax_waiting_events{event_type=\"points.awarded\"} 0",
            "hapax_oldest_message_age_limit_seconds{queue=\"orders\"} 60",
            "hapax_pool_connections ",
            "# UNIT hapax_commit_duration_seconds seconds",
            "# EOF",
        ] {
            assert!(text.contains(line), "{line} is not in\n{text}");
        }
        let (_, status) = get(&running, "/status", "").await;
        let status: serde_json::Value = serde_json::from_str(&status).unwrap();
        assert_eq!(status["actors"].as_array().unwrap().len(), 5, "{status}");
        assert_eq!(status["closed_event_types"].as_array().unwrap().len(), 0);
        assert!(!text.contains(SECRET_KEY) && !status.to_string().contains(SECRET_KEY));
        running.drain().await;
    });
}

#[test]
fn readiness_names_the_failing_component_and_the_reason() {
    block_on(async {
        let database = Database::new(Kind::Sqlite).with_accounts(1);
        let emulator = emulator(&["orders"]);
        let more = format!("{ADMIN}{POINTS_APPLIER}");
        let config = parse_config(&config_text(&database, &emulator.endpoint(), &more));
        let running = TestService::new(config).start().await.unwrap();
        until_response(&running, "/readyz", |status, _| status == 200).await;
        running.board().inject_fault("router", InjectedFault::Panic);
        // The restart is too quick to observe reliably through /readyz.
        until_response(&running, "/status", |_, text| text.contains("panicked: injected fault"))
            .await;
        until_response(&running, "/readyz", |status, _| status == 200).await;
        emulator.with_broker(|broker, _| broker.delete_queue("orders").unwrap());
        until_response(&running, "/readyz", |status, text| {
            status == 503
                && text.contains("queue/orders: BatchReceiveMessage was refused with code 4440")
        })
        .await;
        assert_eq!(get(&running, "/livez", "").await.0, 200);
        running.drain().await;
    });
}

#[test]
fn the_token_is_enforced_and_required_on_non_loopback_addresses() {
    block_on(async {
        let database = Database::new(Kind::Sqlite);
        let emulator = emulator(&["orders"]);
        let more = format!("{ADMIN}token = \"opensesame\"\n{POINTS_APPLIER}");
        let text = config_text(&database, &emulator.endpoint(), &more);
        let running = TestService::new(parse_config(&text)).start().await.unwrap();
        for (token, status) in [("", 401), ("opensesam", 401), ("opensesame", 200)] {
            assert_eq!(get(&running, "/metrics", token).await.0, status, "{token}");
        }
        running.drain().await;
        let open = text.replace("127.0.0.1:0", "0.0.0.0:0").replace("token = \"opensesame\"", "");
        let error = try_config(&open).unwrap_err();
        assert!(error.contains("admin.token: required"), "{error}");
    });
}

/// Another session locks the claims table, which every event needs.
async fn the_service_is_not_ready_while_no_event_can_be_applied(kind: Kind) {
    let database = Database::new(kind).with_accounts(1);
    let emulator = emulator(&["orders"]);
    let more = format!("{ADMIN}{POINTS_APPLIER}");
    let config = parse_config(&config_text(&database, &emulator.endpoint(), &more));
    let running = TestService::new(config).start().await.unwrap();
    until_response(&running, "/readyz", |status, _| status == 200).await;
    let (lock, unlock) = match kind {
        Kind::Sqlite => ("BEGIN IMMEDIATE", "COMMIT"),
        Kind::Postgres => ("BEGIN; LOCK TABLE processed_event", "COMMIT"),
        Kind::Mysql => ("LOCK TABLES processed_event WRITE", "UNLOCK TABLES"),
    };
    let (locked, is_locked) = std::sync::mpsc::channel();
    let (release, is_released) = std::sync::mpsc::channel::<()>();
    let store = database.store();
    let locker = std::thread::spawn(move || {
        let hold = |connection: &mut hapax::Tx| {
            connection.batch_execute(lock).unwrap();
            locked.send(()).unwrap();
            is_released.recv().unwrap();
            connection.batch_execute(unlock).unwrap();
        };
        store.run_alone(hold).unwrap();
    });
    is_locked.recv().unwrap();
    let bodies: Vec<String> = (0..50).map(|n| points(&format!("evt-{n}"), 1, 1)).collect();
    send_all(&client(&emulator.endpoint()), "orders", &bodies).await;
    until_response(&running, "/readyz", |status, text| {
        status == 503 && !text.contains("status request timed out")
    })
    .await;
    release.send(()).unwrap();
    locker.join().unwrap();
    until_response(&running, "/readyz", |status, _| status == 200).await;
    until_settled(&emulator, "orders", &database).await;
    running.drain().await;
    assert_eq!(database.balance(1), 50);
}

/// The proxy stops forwarding without closing connections, as if the host had vanished.
async fn recovers_from_an_unresponsive_database(kind: Kind) {
    let database = Database::new(kind).with_accounts(1);
    let emulator = emulator(&["orders"]);
    let mut url: url::Url = database.url.parse().unwrap();
    let proxy = TcpProxy::start(url.port().unwrap(), Cut::Never, 1);
    url.set_port(Some(proxy.port)).unwrap();
    let text = config_text(&database, &emulator.endpoint(), &format!("{ADMIN}{POINTS_APPLIER}"));
    let config = parse_config(&text.replace(&database.url, url.as_str()));
    let running = TestService::new(config).start().await.unwrap();
    until_response(&running, "/readyz", |status, _| status == 200).await;
    let client = client(&emulator.endpoint());
    client.send_message("orders", &points("a", 1, 1), 0).await.unwrap();
    until_settled(&emulator, "orders", &database).await;
    let start = std::time::Instant::now();
    proxy.set_stalled(true);
    client.send_message("orders", &points("b", 1, 1), 0).await.unwrap();
    until_response(&running, "/readyz", |status, _| status == 503).await;
    let noticed = start.elapsed();
    // Long enough for the service to abandon its connections.
    tokio::time::sleep(std::time::Duration::from_secs(30)).await;
    let back = std::time::Instant::now();
    proxy.set_stalled(false);
    until_settled(&emulator, "orders", &database).await;
    println!("{kind:?}: detected after {noticed:?}, recovered after {:?}", back.elapsed());
    running.drain().await;
    assert_eq!(database.balance(1), 2);
}

#[test]
fn recovers_from_unresponsive_postgres() {
    block_on(recovers_from_an_unresponsive_database(Kind::Postgres));
}

#[test]
fn recovers_from_unresponsive_mysql() {
    block_on(recovers_from_an_unresponsive_database(Kind::Mysql));
}

/// Runs the binary with these `[admin]` keys, and returns it with its admin URL.
async fn serve(database: &Database, endpoint: &str, keys: &str) -> (common::Process, String) {
    let config = config_text(database, endpoint, &format!("{ADMIN}{keys}\n{POINTS_APPLIER}"));
    std::fs::write(database.folder.path().join("hapax.toml"), config).unwrap();
    let mut command = common::hapax();
    command.current_dir(database.folder.path()).arg("run");
    let service = common::Process::start(command);
    service.until_says("serving the admin UI").await;
    let log = service.output();
    let line = log.lines().find(|line| line.contains("serving the admin UI")).unwrap();
    let line: serde_json::Value = serde_json::from_str(line).unwrap();
    (service, format!("http://{}", line["address"].as_str().unwrap()))
}

#[test]
fn weak_tokens_get_a_warning() {
    block_on(async {
        let (database, emulator) =
            (Database::new(Kind::Sqlite).with_accounts(1), emulator(&["orders"]));
        let (long, other) = ("0123456789abcdef", "fedcba9876543210");
        for (reader, operator, expected) in [
            (long, long, [true, false]),
            (long, "hunter2", [false, true]),
            ("hunter2", long, [false, true]),
            (long, other, [false, false]),
        ] {
            let keys = format!("token = {reader:?}\noperator_token = {operator:?}");
            let (service, _) = serve(&database, &emulator.endpoint(), &keys).await;
            let (code, checked, errors) =
                common::run(common::hapax().current_dir(database.folder.path()).arg("check"));
            assert_eq!(code, 0, "{errors}");
            for output in [service.output(), checked] {
                let found = ["equals admin.token", "shorter than 16"].map(|s| output.contains(s));
                assert_eq!(found, expected, "{output}");
                assert!(!output.contains(reader) && !output.contains(operator), "{output}");
            }
        }
    });
}

#[test]
fn wrong_tokens_do_not_lock_out_another_address() {
    use futures_util::stream::{FuturesUnordered, StreamExt};

    block_on(async {
        let (database, emulator) =
            (Database::new(Kind::Sqlite).with_accounts(1), emulator(&["orders"]));
        let (_service, url) = serve(&database, &emulator.endpoint(), "token = 'right'").await;
        let [first, second] = [1, 2].map(|host| {
            let source = std::net::IpAddr::from([127, 0, 0, host]);
            reqwest::Client::builder().local_address(source).build().unwrap()
        });
        let url = format!("{url}/status");
        let mut wrong: FuturesUnordered<_> =
            (0..40).map(|_| first.get(&url).bearer_auth("wrong").send()).collect();
        while wrong.next().await.expect("the limit is reached").unwrap().status() != 429 {}
        assert_eq!(second.get(&url).bearer_auth("right").send().await.unwrap().status(), 200);
    });
}

#[test]
fn the_advice_for_an_unknown_type_covers_messages_already_held() {
    block_on(async {
        let (database, emulator) =
            (Database::new(Kind::Sqlite).with_accounts(1), emulator(&["orders"]));
        let (_service, url) = serve(&database, &emulator.endpoint(), "").await;
        let body = points("a", 1, 1).replace("points.awarded", "other");
        send_all(&client(&emulator.endpoint()), "orders", &[body]).await;
        until_empty(&emulator, "orders").await;
        let page = reqwest::get(format!("{url}/held/1")).await.unwrap().text().await.unwrap();
        assert!(page.contains("discard the messages already held"), "{page}");
    });
}
