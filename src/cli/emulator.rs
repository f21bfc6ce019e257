use std::net::SocketAddr;

use clap::Args;

use super::context::placeholder_credentials;
use super::failure::Result;
use super::logging;
use crate::cmq::{Client, Credentials, Endpoint};
use crate::emulator::{Emulator, EmulatorOptions, QueueSpec, TopicSpec};
use crate::support::signals::stop_requested;

#[derive(Args)]
pub struct EmulatorArgs {
    /// Address to listen on; port 0 picks a free one
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:19324")]
    listen: SocketAddr,
    /// A queue: NAME[:KEY=VALUE,…] with the keys visibility_timeout, max_unacked, polling_wait,
    /// rewind (seconds), max_message_bytes, max_batch_bytes, max_messages; may be repeated
    #[arg(long = "queue", value_name = "QUEUE")]
    queues: Vec<QueueSpec>,
    /// A topic: NAME[:QUEUE[=TAG|TAG… or ~BINDING_KEY|…],…]; may be repeated
    #[arg(long = "topic", value_name = "TOPIC")]
    topics: Vec<TopicSpec>,
    /// Check signatures against this secret id
    #[arg(long, env = "TENCENTCLOUD_SECRET_ID", hide_env_values = true, requires = "secret_key")]
    secret_id: Option<String>,
    /// Check signatures against this secret key
    #[arg(long, env = "TENCENTCLOUD_SECRET_KEY", hide_env_values = true, requires = "secret_id")]
    secret_key: Option<String>,
    /// Require this session token
    #[arg(long, env = "TENCENTCLOUD_TOKEN", hide_env_values = true)]
    token: Option<String>,
}

pub fn emulator(args: EmulatorArgs) -> Result {
    let _log = logging::init_with_filter("warn")?;
    let EmulatorArgs { listen, queues, topics, secret_id, secret_key, token } = args;
    let credentials = secret_id
        .zip(secret_key)
        .map(|(id, key)| Credentials::new(id, key.into(), token.map(Into::into)));
    let checked = match &credentials {
        Some(credentials) => format!("signatures are checked for {}", credentials.secret_id),
        None => "no credentials configured, so any signature is accepted".to_owned(),
    };
    let names: Vec<String> = queues.iter().map(|queue| queue.name.clone()).collect();
    actix::System::new().block_on(async move {
        let emulator = start(EmulatorOptions { listen, credentials, queues, topics })?;
        println!("listening on {}", emulator.endpoint());
        println!("queues: {}", if names.is_empty() { "none yet".into() } else { names.join(", ") });
        println!("{checked}");
        if !listen.ip().is_loopback() {
            eprintln!("hapax: warning: {listen} is reachable from other machines");
        }
        stop_requested().await;
        emulator.stop().await;
        Ok(())
    })
}

/// Starts an emulator that accepts any signature, on a free loopback port.
pub fn start_embedded(queues: Vec<QueueSpec>) -> Result<(Emulator, Client)> {
    let listen = ([127, 0, 0, 1], 0).into();
    let emulator = start(EmulatorOptions { listen, credentials: None, queues, topics: vec![] })?;
    let endpoint = Endpoint::parse(&emulator.endpoint())?;
    Ok((emulator, Client::new(endpoint, placeholder_credentials().into())?))
}

pub fn start(options: EmulatorOptions) -> Result<Emulator, String> {
    let listen = options.listen;
    Emulator::start(options).map_err(|e| format!("the emulator cannot listen on {listen}: {e}"))
}
