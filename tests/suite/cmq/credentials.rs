//! Credentials that change while the service runs.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, SystemTime};

use crate::common::{
    DEADLINE, Database, Kind, POINTS_APPLIER, TestService, block_on, client_with, config_text,
    credentials, emulator, eventually, parse_config, points, until_empty,
};
use actix_web::{App, HttpServer, web};
use hapax::cmq::{CredentialSource, Credentials};
use hapax::emulator::Emulator;

fn rotated_credentials() -> Credentials {
    Credentials::new("AKIDother".into(), "other-key".to_owned().into(), Some("t".to_owned().into()))
}

fn config(database: &Database, emulator: &Emulator, source: &str) -> hapax::config::Config {
    let text = config_text(database, &emulator.endpoint(), POINTS_APPLIER);
    let lines = text.lines().filter(|line| !line.trim().starts_with("secret_"));
    let text: Vec<&str> = lines.collect();
    parse_config(&text.join("\n").replace("[credentials]", &format!("[credentials]\n{source}")))
}

async fn send(emulator: &Emulator, credentials: Credentials, id: &str) {
    let client = client_with(&emulator.endpoint(), credentials);
    client.send_message("orders", &points(id, 1, 1), 0).await.unwrap();
}

#[test]
fn a_credentials_file_is_reloaded_after_an_authentication_failure() {
    block_on(async {
        let database = Database::new(Kind::Sqlite).with_accounts(1);
        let emulator = emulator(&["orders"]);
        let file = database.folder.path().join("credentials.json");
        std::fs::write(&file, r#"{"secret_id":"AKIDtest","secret_key":"test-secret-key"}"#)
            .unwrap();
        let config = config(&database, &emulator, &format!("file = {file:?}"));
        let running = TestService::new(config).start().await.unwrap();
        send(&emulator, credentials(), "a").await;
        until_empty(&emulator, "orders").await;
        emulator.set_credentials(Some(rotated_credentials()));
        send(&emulator, rotated_credentials(), "b").await;
        let text = r#"{"secret_id":"AKIDother","secret_key":"other-key","token":"t"}"#;
        std::fs::write(&file, text).unwrap();
        until_empty(&emulator, "orders").await;
        running.drain().await;
        assert_eq!(database.balance(1), 2);
    });
}

/// An instance metadata response with credentials that expire in one minute.
fn role_response(id: &str, key: &str, token: &str) -> String {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs();
    format!(
        r#"{{"TmpSecretId":"{id}","TmpSecretKey":"{key}","Token":"{token}","ExpiredTime":{},"Code":"Success"}}"#,
        now + 60
    )
}

#[test]
fn role_credentials_are_refreshed_before_they_expire() {
    block_on(async {
        let database = Database::new(Kind::Sqlite).with_accounts(1);
        let emulator = emulator(&["orders"]);
        let response = Arc::new(Mutex::new(role_response("AKIDtest", "test-secret-key", "")));
        let served = response.clone();
        let server = HttpServer::new(move || {
            let served = served.clone();
            App::new().route(
                "/latest/meta-data/cam/security-credentials/consumer",
                web::get().to(move || std::future::ready(served.lock().unwrap().clone())),
            )
        })
        .workers(1)
        .bind("127.0.0.1:0")
        .unwrap();
        let address = server.addrs()[0];
        actix::spawn(server.run());
        let mut config = config(&database, &emulator, "role = \"consumer\"");
        let CredentialSource::InstanceRole(url) = &mut config.credentials else { panic!() };
        assert_eq!(url.host_str(), Some("metadata.tencentyun.com"));
        url.set_host(Some("127.0.0.1")).unwrap();
        url.set_port(Some(address.port())).unwrap();
        let running = TestService::new(config).start().await.unwrap();
        send(&emulator, credentials(), "a").await;
        until_empty(&emulator, "orders").await;
        *response.lock().unwrap() = role_response("AKIDother", "other-key", "t");
        emulator.set_credentials(Some(rotated_credentials()));
        send(&emulator, rotated_credentials(), "b").await;
        until_empty(&emulator, "orders").await;
        running.drain().await;
        assert_eq!(database.balance(1), 2);
    });
}

#[test]
fn wrong_credentials_are_reported_and_retried_with_backoff() {
    block_on(async {
        let database = Database::new(Kind::Sqlite).with_accounts(1);
        let emulator = emulator(&["orders"]);
        emulator.set_credentials(Some(rotated_credentials()));
        let text = config_text(&database, &emulator.endpoint(), POINTS_APPLIER)
            + "\n[admin]\nlisten = \"127.0.0.1:0\"\n";
        let start = Instant::now();
        let running = TestService::new(parse_config(&text)).start().await.unwrap();
        eventually("polling starts", || emulator.requests() > 0).await;
        let url = format!("http://{}/readyz", running.admin_address().unwrap());
        let mut response = reqwest::get(&url).await.unwrap();
        while response.status().as_u16() != 503 {
            assert!(start.elapsed() < DEADLINE, "/readyz never reported the failure");
            response = reqwest::get(&url).await.unwrap();
        }
        let text = String::from_utf8(response.bytes().await.unwrap().to_vec()).unwrap();
        assert!(text.contains("4100") && text.contains("unknown secret id"), "{text}");
        eventually("the poll is retried", || emulator.requests() > 1).await;
        assert!(start.elapsed() > Duration::from_secs(4), "the retry must back off");
        running.drain().await;
    });
}

#[test]
fn unreadable_credentials_fail_startup() {
    block_on(async {
        let database = Database::new(Kind::Sqlite);
        let emulator = emulator(&["orders"]);
        for (source, hint) in [
            ("file = \"/nonexistent/file.json\"", "/nonexistent/file.json: No such file"),
            (
                "secret_id = \"a\"\nsecret_key = \"${NO_SUCH_KEY}\"",
                "variable NO_SUCH_KEY is not set",
            ),
        ] {
            let started = TestService::new(config(&database, &emulator, source)).start().await;
            let error = started.err().unwrap().to_string();
            assert!(
                error.starts_with("cannot load CMQ credentials: ") && error.contains(hint),
                "{error}"
            );
        }
    });
}
