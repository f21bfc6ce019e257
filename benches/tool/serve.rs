//! Runs hapax with a row-by-row Rust applier, and times its commits and deletes.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use clap::Args;
use diesel::prelude::*;
use hapax::Observation;
use hapax::{Config, Error, Event, Service, Tx};

use crate::common::{account, quantile};

#[derive(Args)]
pub struct ServeArgs {
    #[arg(long)]
    config: std::path::PathBuf,
    /// Register the Rust applier for `points.awarded`
    #[arg(long)]
    in_rust: bool,
    /// Measure latencies, and print them at the end
    #[arg(long)]
    latencies: bool,
}

#[derive(serde::Deserialize)]
struct PointsAwarded {
    account_id: i64,
    points: i64,
}

fn award(tx: &mut Tx, event: &Event<'_, PointsAwarded>) -> Result<(), Error> {
    let changed = diesel::update(account::table.find(event.account_id))
        .set(account::balance.eq(account::balance + event.points))
        .execute(tx)?;
    hapax::ensure!(changed == 1, "there is no account {}", event.account_id);
    Ok(())
}

/// Latency samples in microseconds.
#[derive(Default)]
struct Latencies {
    send_to_commit: Vec<u64>,
    commit_to_delete: Vec<u64>,
    committed: HashMap<String, Instant>,
}

impl Latencies {
    fn observe(&mut self, observation: &Observation<'_>) {
        match observation {
            Observation::Applied { event_id, message_id, .. } => {
                let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_micros() as u64;
                let sent = event_id.rsplit('-').next().and_then(|micros| micros.parse().ok());
                self.send_to_commit.extend(sent.map(|sent| now.saturating_sub(sent)));
                self.committed.insert((*message_id).to_owned(), Instant::now());
            }
            Observation::Deleted { message_id, .. } => {
                let committed = self.committed.remove(*message_id);
                self.commit_to_delete.extend(committed.map(|at| at.elapsed().as_micros() as u64));
            }
            _ => {}
        }
    }

    fn print(&mut self) {
        self.send_to_commit.sort_unstable();
        self.commit_to_delete.sort_unstable();
        let part = |times: &[u64]| {
            format!(
                r#"{{"count":{},"p50":{},"p99":{}}}"#,
                times.len(),
                quantile(times, 0.5),
                quantile(times, 0.99)
            )
        };
        println!(
            r#"{{"send_to_commit_micros":{},"commit_to_delete_micros":{}}}"#,
            part(&self.send_to_commit),
            part(&self.commit_to_delete)
        );
    }
}

pub fn serve(args: ServeArgs) {
    let mut service = Service::new();
    if args.in_rust {
        service = service.on("points.awarded", award);
    }
    let latencies: Arc<Mutex<Latencies>> = Arc::default();
    if args.latencies {
        let latencies = latencies.clone();
        service = service.observe(Arc::new(move |observation: &Observation<'_>| {
            latencies.lock().unwrap().observe(observation);
        }));
    }
    service.run(Config::load(&args.config).unwrap()).unwrap();
    if args.latencies {
        latencies.lock().unwrap().print();
    }
}
