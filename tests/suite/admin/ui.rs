//! The admin UI in a real browser.

use hapax::RunningService;
use reqwest::Client;
use reqwest::redirect::Policy;

use crate::common::browser::Browser;
use crate::common::{
    Database, Kind, Mood, POINTS_APPLIER, Receiver, TestService, block_on, client, config_text,
    emulator, eventually, parse_config, points, required_env, send_all, until_settled,
};

const OPERATOR: &str = "[admin]\nlisten = \"127.0.0.1:0\"\noperator_token = \"opensesame\"\n";
const KEPT: &str = "[payloads]\nkeep = [\"points.awarded\"]\n";

/// Starts a service that has applied `a` and holds a conflict for `a`, the rejected event `b` and a
/// malformed message.
async fn with_held_messages(admin: &str) -> (Database, hapax::emulator::Emulator, RunningService) {
    let database = Database::new(Kind::Sqlite).with_accounts(1);
    let emulator = emulator(&["orders"]);
    let check = r#"sql = ["UPDATE account SET balance = balance + :points WHERE id = :account_id", "INSERT INTO positive VALUES (:points)"]"#;
    let applier = POINTS_APPLIER.replace("rows = 1", "").replace(
        "sql = \"UPDATE account SET balance = balance + :points WHERE id = :account_id\"",
        check,
    );
    database.execute("CREATE TABLE positive (points BIGINT CHECK (points > 0))");
    let text = config_text(&database, &emulator.endpoint(), &format!("{KEPT}{admin}{applier}"));
    let running = TestService::new(parse_config(&text)).start().await.unwrap();
    let client = client(&emulator.endpoint());
    send_all(&client, "orders", &[points("a", 1, 10)]).await;
    until_settled(&emulator, "orders", &database).await;
    let script = r#"{"event_id":"<script>alert(1)</script>""#.to_owned();
    send_all(&client, "orders", &[points("a", 1, 99), points("b", 1, -5), script]).await;
    until_settled(&emulator, "orders", &database).await;
    assert_eq!(database.held().len(), 3);
    (database, emulator, running)
}

fn address(running: &RunningService) -> String {
    format!("http://{}", running.admin_address().unwrap())
}

#[test]
fn links_lead_from_the_overview_to_a_held_message_and_its_event() {
    block_on(async {
        let (database, _emulator, running) = with_held_messages(OPERATOR).await;
        let id = database.number("SELECT id FROM held_message WHERE reason = 'conflict'");
        let browser = Browser::start("en-GB", 1200).await;
        browser.open(&address(&running)).await;
        browser.until_text("1 issue needs attention").await;
        assert!(browser.text().await.contains("Held messages that need operator action: 3."));
        browser.click("View causes").await;
        browser.until_text("Same ID, different content").await;
        browser.click("Same ID, different content").await;
        browser.until_text("The first version stays applied").await;
        browser.click(&id.to_string()).await;
        browser.until_text("Comparison with the applied event").await;
        let marked = browser
            .run("return [...document.querySelectorAll('mark')].map(m => m.textContent.trim())");
        assert_eq!(marked.await, serde_json::json!(["\"points\": 10", "\"points\": 99"]));
        browser.click("Event").await;
        browser.fill("id", "a\u{e007}").await;
        browser.until_text("Held messages for this event").await;
        running.drain().await;
    });
}

#[test]
fn an_operator_can_act_by_keyboard_and_actions_are_audited() {
    block_on(async {
        let (database, _emulator, running) = with_held_messages(OPERATOR).await;
        let browser = Browser::start("en", 1200).await;
        let id = database.number("SELECT id FROM held_message WHERE event_id = 'b'");
        browser.open(&format!("{}/held/{id}", address(&running))).await;
        browser.until_text("Log in as an operator to make changes.").await;
        browser.open(&format!("{}/login", address(&running))).await;
        let (tab, enter) = ("\u{e004}", "\u{e007}");
        browser.press(&format!("Ann{tab}opensesame{enter}")).await;
        browser.until_text("Log out").await;
        browser.open(&format!("{}/held/{id}", address(&running))).await;
        browser.fill("payload", r#"{"account_id":1,"points":5}"#).await;
        browser.press(&format!("{tab}wrong sign{enter}")).await;
        browser.until_text("Applied.").await;
        assert_eq!(database.balance(1), 15);
        browser.open(&format!("{}/activity", address(&running))).await;
        browser.until_text("wrong sign").await;
        assert!(browser.text().await.contains("Ann"));
        browser.open(&address(&running)).await;
        browser.click("Pause").await;
        browser.until_text("Paused. This takes effect").await;
        let paused = "SELECT count(*) FROM hapax_paused WHERE paused_by = 'Ann'";
        assert_eq!(database.number(paused), 1);
        running.drain().await;
    });
}

#[test]
fn an_outbox_dead_letter_can_be_inspected_and_retried() {
    block_on(async {
        let database = Database::new(Kind::Sqlite).with_accounts(1);
        let (emulator, receiver) = (emulator(&["orders"]), Receiver::start());
        receiver.set_mood(Mood::Refuses(422));
        let target = format!("[[target]]\nname = \"payments\"\nurl = \"{}\"\n", receiver.url);
        let emit = "[[applier.emit]]\ntarget = \"payments\"\n";
        let more = format!("{OPERATOR}{target}{POINTS_APPLIER}{emit}");
        let text = config_text(&database, &emulator.endpoint(), &more);
        let running = TestService::new(parse_config(&text)).start().await.unwrap();
        send_all(&client(&emulator.endpoint()), "orders", &[points("a", 1, 10)]).await;
        let refused = "SELECT count(*) FROM outbox_message WHERE next_try IS NULL";
        eventually("the target rejects the message", || database.number(refused) == 1).await;
        let browser = Browser::start("en", 1200).await;
        browser.open(&format!("{}/event?id=a", address(&running))).await;
        browser.until_text("Unsent outbox messages").await;
        browser.click("Message 1").await;
        browser.until_text("422").await;
        browser.click("Log in as an operator").await;
        browser.press("Ann\u{e004}opensesame\u{e007}").await;
        browser.until_text("Discard").await;
        receiver.set_mood(Mood::Accepts);
        browser.click("Retry").await;
        browser.until_text("Retry scheduled").await;
        eventually("the message is sent", || receiver.balance(1) == 10).await;
        let left = "SELECT count(*) FROM outbox_message";
        eventually("the outbox is empty", || database.number(left) == 0).await;
        browser.open(&format!("{}/event?id=a", address(&running))).await;
        browser.until_text("This event has no unsent outbox messages.").await;
        running.drain().await;
    });
}

/// Runs axe-core in the light and dark colour schemes.
#[test]
fn pages_have_no_serious_accessibility_violations() {
    block_on(async {
        let (database, _emulator, running) = with_held_messages(OPERATOR).await;
        let axe = std::fs::read_to_string(required_env("TEST_AXE")).unwrap();
        let check = "return axe.run().then(found => found.violations
            .filter(one => ['serious', 'critical'].includes(one.impact))
            .map(one => one.id + ': ' + one.nodes.map(node => node.html).join(' ')))";
        let cause =
            database.texts("SELECT cause AS value FROM held_message WHERE reason = 'conflict'");
        let id = database.number("SELECT id FROM held_message WHERE reason = 'conflict'");
        let browser = Browser::start("en", 360).await;
        browser.open(&format!("{}/login", address(&running))).await;
        browser.press("Ann\u{e004}opensesame\u{e007}").await;
        browser.until_text("Log out").await;
        let pages = ["/", "/held", &format!("/held/cause/{}", cause[0]), &format!("/held/{id}")];
        for scheme in ["light", "dark"] {
            let features = serde_json::json!([{ "name": "prefers-color-scheme", "value": scheme }]);
            browser
                .devtools("Emulation.setEmulatedMedia", serde_json::json!({ "features": features }))
                .await;
            for path in pages.into_iter().chain(["/event?id=a", "/activity", "/login"]) {
                browser.open(&format!("{}{path}", address(&running))).await;
                browser.run(&axe).await;
                assert_eq!(browser.run(check).await, serde_json::json!([]), "{scheme} {path}");
            }
        }
        running.drain().await;
    });
}

#[test]
fn pages_fit_a_phone_screen_in_both_languages() {
    block_on(async {
        let (database, _emulator, running) = with_held_messages(OPERATOR).await;
        let cause =
            database.texts("SELECT cause AS value FROM held_message WHERE reason = 'conflict'");
        let id = database.number("SELECT id FROM held_message WHERE reason = 'conflict'");
        for (language, title) in [("en", "Overview"), ("zh-CN", "概览")] {
            let browser = Browser::start(language, 360).await;
            let pages =
                ["/", "/held", &format!("/held/cause/{}", cause[0]), &format!("/held/{id}")];
            for path in pages.into_iter().chain(["/event?id=a", "/activity", "/login"]) {
                browser.open(&format!("{}{path}", address(&running))).await;
                browser.until_text(title).await;
                let fits = "return document.documentElement.scrollWidth <= innerWidth";
                assert_eq!(browser.run(fits).await, true, "{language} {path}");
            }
        }
        running.drain().await;
    });
}

#[test]
fn actions_require_authentication_and_a_csrf_token() {
    block_on(async {
        let (database, _emulator, running) = with_held_messages(OPERATOR).await;
        let client = Client::builder().redirect(Policy::none()).build().unwrap();
        let address = address(&running);
        let id = database.number("SELECT id FROM held_message WHERE event_id = 'b'");
        let discard = async |form: &str, cookie: &str, token: &str| {
            let request = client.post(format!("{address}/held/discard")).header("Cookie", cookie);
            let request = if token.is_empty() { request } else { request.bearer_auth(token) };
            let response = request.body(format!("id={id}&note=x{form}")).send().await.unwrap();
            response.status().as_u16()
        };
        assert_eq!(discard("", "", "").await, 403);
        let body = "name=Ann&token=opensesame";
        let response = client.post(format!("{address}/login")).body(body).send().await.unwrap();
        let cookie = response.headers()["set-cookie"].to_str().unwrap().to_owned();
        assert!(cookie.contains("HttpOnly") && cookie.contains("SameSite=Strict"), "{cookie}");
        let cookie = cookie.split(';').next().unwrap();
        // A cross-site form has no valid CSRF token.
        assert_eq!(discard("", cookie, "").await, 403);
        assert_eq!(discard("&form=forged", cookie, "").await, 403);
        assert_eq!(discard("", &cookie.replace("=o.", "=r."), "").await, 403);
        assert_eq!(database.held().len(), 3);
        let page = client.get(format!("{address}/held/{id}")).header("Cookie", cookie);
        let page = page.send().await.unwrap().text().await.unwrap();
        let token = page.split("name=\"form\" value=\"").nth(1).unwrap().split('"').next().unwrap();
        assert_eq!(discard(&format!("&form={token}"), cookie, "").await, 200);
        assert_eq!(database.held().len(), 2);
        assert_eq!(discard("", "", "opensesame").await, 200);

        let foreign = client.get(&address).header("Host", "evil.example").send().await.unwrap();
        assert_eq!(foreign.status().as_u16(), 403);
        let start = std::time::Instant::now();
        let wrong = client.post(format!("{address}/login")).body("name=Ann&token=wrong");
        assert_eq!(wrong.send().await.unwrap().status().as_u16(), 401);
        assert!(start.elapsed() >= std::time::Duration::from_secs(1));
        running.drain().await;
    });
}

#[test]
fn bodies_are_escaped_and_json_is_served_on_request() {
    block_on(async {
        let (database, _emulator, running) =
            with_held_messages("[admin]\nlisten = \"127.0.0.1:0\"\n").await;
        let id = database.number("SELECT id FROM held_message WHERE reason = 'malformed'");
        let url = format!("{}/held/{id}", address(&running));
        let response = Client::new().get(&url).send().await.unwrap();
        let policy = response.headers()["content-security-policy"].to_str().unwrap();
        assert!(policy.contains("default-src 'none'") && !policy.contains("unsafe"), "{policy}");
        let page = response.text().await.unwrap();
        assert!(
            page.contains("&lt;script&gt;alert(1)") && !page.contains("<script>alert"),
            "{page}"
        );
        assert!(page.contains("The admin UI is read-only"));
        let json =
            Client::new().get(&url).header("Accept", "application/json").send().await.unwrap();
        let json: serde_json::Value = serde_json::from_str(&json.text().await.unwrap()).unwrap();
        assert_eq!(json["held"]["reason"], "malformed");
        running.drain().await;
    });
}
