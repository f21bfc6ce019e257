//! A real browser, driven through the W3C WebDriver protocol.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

use reqwest::Client;
use serde_json::{Value, json};

use super::waiting::DEADLINE;

/// The JSON key of an element reference in WebDriver responses.
const ELEMENT: &str = "element-6066-11e4-a52e-4f735466cecf";

/// Returns the driver and its port. Returns `None` if the driver exits, which happens when its IPv4
/// port is already in use on IPv6.
fn start_driver() -> Option<(Child, String)> {
    let mut command = Command::new("chromedriver");
    let mut driver = command.arg("--port=0").stdout(Stdio::piped()).spawn().unwrap();
    let lines = BufReader::new(driver.stdout.take().unwrap()).lines().map_while(Result::ok);
    let parse_port = |line: String| {
        let (_, port) = line.split_once("successfully on port ")?;
        Some(port.trim_end_matches('.').to_owned())
    };
    match lines.into_iter().find_map(parse_port) {
        Some(port) => Some((driver, port)),
        None => {
            driver.wait().unwrap();
            None
        }
    }
}

/// Chromium with a temporary profile. Dropping this value closes the browser.
pub struct Browser {
    driver: Child,
    client: Client,
    session: String,
    _profile: tempfile::TempDir,
}

impl Browser {
    /// Opens a window `width` pixels wide with a preferred language, for example `zh-CN`.
    pub async fn start(language: &str, width: u32) -> Self {
        let (driver, port) = std::iter::repeat_with(start_driver).flatten().next().unwrap();
        let profile = tempfile::tempdir().unwrap();
        let mut arguments = vec![
            "--headless=new".to_owned(),
            "--disable-gpu".to_owned(),
            "--disable-quic".to_owned(),
            "--no-first-run".to_owned(),
            "--disable-background-networking".to_owned(),
            "--disable-component-update".to_owned(),
            "--disable-sync".to_owned(),
            format!("--user-data-dir={}", profile.path().display()),
        ];
        if std::fs::metadata("/proc/self")
            .is_ok_and(|me| std::os::unix::fs::MetadataExt::uid(&me) == 0)
        {
            // Chromium does not start as root otherwise.
            arguments.push("--no-sandbox".to_owned());
        }
        let options = json!({ "args": arguments, "prefs": { "intl.accept_languages": language } });
        let capabilities =
            json!({ "capabilities": { "alwaysMatch": { "goog:chromeOptions": options } } });
        let mut browser = Self {
            driver,
            client: Client::new(),
            session: format!("http://127.0.0.1:{port}/session"),
            _profile: profile,
        };
        let id = browser.post("", capabilities).await["sessionId"].as_str().unwrap().to_owned();
        browser.session = format!("{}/{id}", browser.session);
        let size =
            json!({ "width": width, "height": 900, "deviceScaleFactor": 1, "mobile": false });
        browser.devtools("Emulation.setDeviceMetricsOverride", size).await;
        browser
    }

    async fn post(&self, path: &str, body: Value) -> Value {
        self.try_post(path, &body)
            .await
            .unwrap_or_else(|response| panic!("{path} {body}: {response}"))
    }

    async fn try_post(&self, path: &str, body: &Value) -> Result<Value, Value> {
        let request = self.client.post(format!("{}{path}", self.session)).body(body.to_string());
        let response = request.send().await.unwrap();
        let is_success = response.status().is_success();
        let mut response: Value = serde_json::from_slice(&response.bytes().await.unwrap()).unwrap();
        if is_success { Ok(response["value"].take()) } else { Err(response) }
    }

    /// Sends a Chrome DevTools Protocol command.
    pub async fn devtools(&self, command: &str, parameters: Value) {
        self.post("/goog/cdp/execute", json!({ "cmd": command, "params": parameters })).await;
    }

    pub async fn open(&self, url: &str) {
        self.post("/url", json!({ "url": url })).await;
    }

    /// Runs JavaScript in the page and returns the result.
    pub async fn run(&self, script: &str) -> Value {
        self.post("/execute/sync", json!({ "script": script, "args": [] })).await
    }

    /// The visible text of the page.
    pub async fn text(&self) -> String {
        let text = self.run("return document.body.innerText").await;
        text.as_str().unwrap_or_default().to_owned()
    }

    async fn element(&self, xpath: &str) -> String {
        let found = self.post("/element", json!({ "using": "xpath", "value": xpath })).await;
        format!("/element/{}", found[ELEMENT].as_str().unwrap())
    }

    /// Clicks a link or a button by its text.
    pub async fn click(&self, text: &str) {
        let xpath = format!("//*[self::a or self::button][contains(normalize-space(.), '{text}')]");
        loop {
            let element = self.element(&xpath).await;
            match self.try_post(&format!("{element}/click"), &json!({})).await {
                Ok(_) => return,
                // The page refreshed between the lookup and the click.
                Err(response) => assert_eq!(response["value"]["error"], "stale element reference"),
            }
        }
    }

    pub async fn fill(&self, name: &str, text: &str) {
        let element = self.element(&format!("//*[@name='{name}'][not(@type='hidden')]")).await;
        self.post(&format!("{element}/clear"), json!({})).await;
        self.post(&format!("{element}/value"), json!({ "text": text })).await;
    }

    /// Sends keystrokes to the focused element. WebDriver encodes special keys as characters.
    pub async fn press(&self, keys: &str) {
        let step = |key: char| {
            ["keyDown", "keyUp"].map(|kind| json!({ "type": kind, "value": key.to_string() }))
        };
        let steps: Vec<Value> = keys.chars().flat_map(step).collect();
        let keyboard = json!({ "type": "key", "id": "keyboard", "actions": steps });
        self.post("/actions", json!({ "actions": [keyboard] })).await;
    }

    /// Waits until the page contains `text`.
    pub async fn until_text(&self, text: &str) {
        let start = std::time::Instant::now();
        loop {
            let output = self.text().await;
            if output.contains(text) {
                return;
            }
            assert!(start.elapsed() < DEADLINE, "{text:?} is not in\n{output}");
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    }
}

impl Drop for Browser {
    /// Deletes the session first, because killing the driver would leave the browser running.
    fn drop(&mut self) {
        let session: url::Url = self.session.parse().unwrap();
        let address = ("127.0.0.1", session.port().unwrap());
        if let Ok(mut connection) = TcpStream::connect(address) {
            let head = format!("DELETE {} HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n", session.path());
            _ = connection.write_all(head.as_bytes());
            _ = connection.read(&mut [0; 1]);
        }
        _ = self.driver.kill();
        _ = self.driver.wait();
    }
}
