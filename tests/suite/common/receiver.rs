//! An idempotent payment API that serves as an HTTP outbox target.

use std::collections::HashMap;
use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use actix_web::dev::ServerHandle;
use actix_web::{App, HttpRequest, HttpResponse, HttpServer, web};

/// The same limit as in CMQ.
const MAX_BODY_BYTES: usize = 1 << 20;

/// How the server handles requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mood {
    /// Applies the payment once per idempotency key.
    Accepts,
    /// Applies the payment but responds with 502.
    LosesResponses,
    /// Fails every second request, alternately before and after applying the payment.
    Flaky,
    /// Responds with this status without applying the payment.
    Refuses(u16),
    /// Responds with 503 after 30 s.
    Hangs,
}

#[derive(Default)]
struct Ledger {
    /// The first body received with each idempotency key.
    keys: HashMap<String, web::Bytes>,
    balances: HashMap<i64, i64>,
    requests: u64,
    headers: Vec<(String, String)>,
}

pub struct Receiver {
    pub url: String,
    ledger: Arc<Mutex<Ledger>>,
    mood: Arc<Mutex<Mood>>,
    server: ServerHandle,
}

type State = (Arc<Mutex<Ledger>>, Arc<Mutex<Mood>>);

impl Receiver {
    pub fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/payments", listener.local_addr().unwrap());
        let (ledger, mood) = (Arc::<Mutex<Ledger>>::default(), Arc::new(Mutex::new(Mood::Accepts)));
        let state: State = (ledger.clone(), mood.clone());
        let (started, handle) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            actix_web::rt::System::new().block_on(async move {
                let app = move || {
                    App::new()
                        .app_data(web::Data::new(state.clone()))
                        .app_data(web::PayloadConfig::new(MAX_BODY_BYTES))
                        .route("/payments", web::post().to(pay))
                };
                let server = HttpServer::new(app)
                    .workers(1)
                    .disable_signals()
                    .listen(listener)
                    .unwrap()
                    .run();
                started.send(server.handle()).unwrap();
                server.await.unwrap();
            });
        });
        Self { url, ledger, mood, server: handle.recv().unwrap() }
    }

    pub fn set_mood(&self, mood: Mood) {
        *self.mood.lock().unwrap() = mood;
    }

    pub fn total(&self) -> i64 {
        self.ledger.lock().unwrap().balances.values().sum()
    }

    pub fn balance(&self, account: i64) -> i64 {
        self.ledger.lock().unwrap().balances.get(&account).copied().unwrap_or(0)
    }

    /// The number of distinct idempotency keys applied.
    pub fn keys(&self) -> usize {
        self.ledger.lock().unwrap().keys.len()
    }

    pub fn requests(&self) -> u64 {
        self.ledger.lock().unwrap().requests
    }

    /// A header of the last request.
    pub fn header(&self, name: &str) -> Option<String> {
        let ledger = self.ledger.lock().unwrap();
        ledger.headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.clone())
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        // `stop` sends its command immediately; the future only waits for completion.
        drop(self.server.stop(false));
    }
}

async fn pay(request: HttpRequest, body: web::Bytes, state: web::Data<State>) -> HttpResponse {
    let (ledger, mood) = state.get_ref();
    let mood = *mood.lock().unwrap();
    let number = {
        let mut ledger = ledger.lock().unwrap();
        ledger.requests += 1;
        let headers = request.headers().iter();
        ledger.headers = headers
            .map(|(name, value)| (name.to_string(), value.to_str().unwrap().to_owned()))
            .collect();
        ledger.requests
    };
    let (fails_before, fails_after) = match mood {
        Mood::Accepts | Mood::LosesResponses => (false, mood == Mood::LosesResponses),
        Mood::Flaky => (number % 4 == 1, number % 4 == 3),
        Mood::Refuses(status) => {
            let status = actix_web::http::StatusCode::from_u16(status).unwrap();
            return HttpResponse::build(status).body("no, thank you");
        }
        Mood::Hangs => {
            actix_web::rt::time::sleep(Duration::from_secs(30)).await;
            (true, false)
        }
    };
    if fails_before {
        return HttpResponse::ServiceUnavailable().finish();
    }
    let key = request.headers().get("idempotency-key").unwrap().to_str().unwrap().to_owned();
    let payment: serde_json::Value = serde_json::from_slice(&body).unwrap();
    {
        let mut ledger = ledger.lock().unwrap();
        match ledger.keys.get(&key) {
            // The key was reused for a different payment.
            Some(known) if *known != body => return HttpResponse::UnprocessableEntity().finish(),
            Some(_) => {}
            None => {
                let number = |name: &str| payment[name].as_i64().unwrap();
                let (account, amount) = (number("account_id"), number("points"));
                *ledger.balances.entry(account).or_default() += amount;
                ledger.keys.insert(key, body);
            }
        }
    }
    if fails_after {
        return HttpResponse::BadGateway().finish();
    }
    HttpResponse::Ok().finish()
}
