//! `hapax dev --listen` and `--data`: a built-in service that needs no configuration file.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use diesel::connection::SimpleConnection;

use super::dev::print_observation;
use super::failure::{Failure, Result};
use super::{emulator, logging};
use crate::config::Config;
use crate::emulator::EmulatorOptions;
use crate::service::Service;
use crate::support::signals::stop_requested;

const CONFIGURATION: &str = r#"
consumer = "dev"
database.url = "${DATABASE}"
credentials = { secret_id = "emulator", secret_key = "emulator" }
queue = [{ name = "orders", endpoint = "${ENDPOINT}" }]
[[applier]]
event_type = "points.awarded"
sql = """INSERT INTO account (id, balance) VALUES (:account_id, :points)
         ON CONFLICT (id) DO UPDATE SET balance = balance + :points"""
rows = 1
"#;
const TABLE: &str =
    "CREATE TABLE IF NOT EXISTS account (id INTEGER PRIMARY KEY, balance INTEGER NOT NULL)";
const EXAMPLE: &str =
    r#"{"event_id":"evt-1","event_type":"points.awarded","payload":{"account_id":1,"points":10}}"#;

#[derive(Args)]
pub struct SandboxArgs {
    /// Address of the emulator; port 0 picks a free one
    #[arg(long, hide = true, value_name = "ADDRESS")]
    listen: Option<SocketAddr>,
    /// Keep the database in this directory instead of a temporary one
    #[arg(long, hide = true, value_name = "DIRECTORY")]
    data: Option<PathBuf>,
}

impl SandboxArgs {
    pub fn is_requested(&self) -> bool {
        self.listen.is_some() || self.data.is_some()
    }
}

pub fn sandbox(args: &SandboxArgs, is_default_file: bool) -> Result {
    if !is_default_file {
        return Err(Failure::usage("--listen and --data cannot be used with --config"));
    }
    let _log = logging::init_with_filter("warn")?;
    let temporary = tempfile::tempdir()?;
    let directory = args.data.as_deref().unwrap_or(temporary.path());
    std::fs::create_dir_all(directory).map_err(|error| {
        Failure::usage(format!("cannot create {}: {error}", directory.display()))
    })?;
    let listen = args.listen.unwrap_or(SocketAddr::from(([127, 0, 0, 1], 19324)));
    actix::System::new().block_on(serve(listen, directory))
}

async fn serve(listen: SocketAddr, directory: &Path) -> Result {
    let queues = vec!["orders:visibility_timeout=30".parse()?];
    let options = EmulatorOptions { listen, credentials: None, queues, topics: Vec::new() };
    let emulator = emulator::start(options).map_err(|error| format!("{error}; change --listen"))?;
    let endpoint = emulator.endpoint();
    let database = format!("sqlite://{}", directory.join("dev.db").display());
    let variable =
        |name: &str| Some(if name == "ENDPOINT" { &endpoint } else { &database }.clone());
    let config = Config::parse(Path::new(""), CONFIGURATION, variable).map_err(Failure::usage)?;
    config.store().run_alone(|connection| connection.batch_execute(TABLE))??;

    let service = Service::new().observe(Arc::new(print_observation));
    let running = service.start(config)?;
    running.ready().await?;
    let stop = stop_requested();
    println!("emulator: {endpoint}, queue orders, any credentials");
    println!("database: {database}, table account");
    println!("service:  running, applies points.awarded; Ctrl-C stops it");
    println!("\nSend an event from another terminal:\n");
    println!("  hapax send --endpoint {endpoint} --queue orders '{EXAMPLE}'\n");
    stop.await;
    running.drain().await;
    emulator.stop().await;
    Ok(())
}
