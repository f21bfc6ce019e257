//! Embeds hapax in an axum server, with a shared readiness check and graceful shutdown.

use std::error::Error;
use std::future::Future;

use axum::extract::State;
use axum::http::StatusCode;
use axum::{Router, routing::get};
use diesel::prelude::*;
use hapax::{Config, Event, RunningService, Service, Tx};
use tokio::net::TcpListener;

diesel::table! {
    account (id) {
        id -> BigInt,
        balance -> BigInt,
    }
}

#[derive(serde::Deserialize)]
struct Awarded {
    account_id: i64,
    points: i64,
}

fn award(tx: &mut Tx, event: &Event<Awarded>) -> Result<(), hapax::Error> {
    let changed = diesel::update(account::table.find(event.account_id))
        .set(account::balance.eq(account::balance + event.points))
        .execute(tx)?;
    hapax::ensure!(changed == 1, "there is no account {}", event.account_id);
    Ok(())
}

async fn ready(State(events): State<RunningService>) -> Result<&'static str, (StatusCode, String)> {
    let issues = events.troubles().await;
    if issues.is_empty() {
        Ok("ready\n")
    } else {
        Err((StatusCode::SERVICE_UNAVAILABLE, format!("{issues:?}\n")))
    }
}

pub async fn serve(
    config: Config,
    listener: TcpListener,
    stop: impl Future<Output = ()> + Send + 'static,
) -> Result<(), Box<dyn Error>> {
    let events = Service::new().on("points.awarded", award).start(config)?;
    let app = Router::new().route("/readyz", get(ready)).with_state(events.clone());
    // If hapax stops after a fatal error, exit too, so that the process manager restarts both.
    let ended = events.clone();
    let stop = async move {
        tokio::select! {
            () = stop => {}
            _ = ended.ended() => {}
        }
    };
    axum::serve(listener, app).with_graceful_shutdown(stop).await?;
    events.drain().await;
    Ok(events.ended().await?)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let listener = TcpListener::bind("127.0.0.1:8080").await?;
    serve(Config::load("hapax.toml")?, listener, async { _ = tokio::signal::ctrl_c().await }).await
}
