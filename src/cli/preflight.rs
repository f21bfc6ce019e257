//! Connectivity checks shared by `hapax check` and configuration reloads.

use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener};
use std::time::Duration;

use crate::cmq::{Client, CmqError, CredentialProvider, CredentialSource, ErrorClass};
use crate::config::{Config, Queue};

const QUEUE_CHECK_TIMEOUT: Duration = Duration::from_secs(10);

/// Checks that `listen` can be bound. The running service's own port (`current`) counts as free.
pub fn check_listen_address(listen: SocketAddr, current: Option<SocketAddr>) -> Result<(), String> {
    let is_own_port = current.is_some_and(|current| current.port() == listen.port());
    match TcpListener::bind(listen) {
        Ok(_) => Ok(()),
        Err(error) if error.kind() == ErrorKind::AddrInUse && is_own_port => Ok(()),
        Err(error) => Err(format!("cannot listen on {listen}: {error}")),
    }
}

pub async fn probe_queue(queue: &Queue, credentials: &CredentialProvider) -> Result<(), CmqError> {
    let client = Client::new(queue.endpoint.clone(), credentials.clone())?;
    client.query_queue_route(queue.name_at_endpoint()).await.map(drop)
}

/// Fails if `config` causes a permanent queue error, such as bad credentials, and `current` does
/// not. Blocks the thread. A timeout counts as success.
pub fn check_queues(config: &Config, current: &Config) -> Result<(), String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let read = async |config: &Config| {
        let credentials = CredentialProvider::read(config.credentials.clone()).await;
        credentials.map_err(|error| format!("credentials: {error}"))
    };
    let check = async {
        let credentials = read(config).await?;
        for (index, queue) in config.queues.iter().enumerate() {
            let Err(error) = probe_queue(queue, &credentials).await else { continue };
            let Some(key) = key_at_fault(&error) else { continue };
            // File and role credentials may have rotated since the service read them.
            let is_static = !matches!(
                current.credentials,
                CredentialSource::File(_) | CredentialSource::InstanceRole(_)
            );
            let previous = current
                .queue(&queue.name)
                .filter(|_| is_static || error.class() != ErrorClass::Authentication);
            if let (Some(previous), Ok(credentials)) = (previous, read(current).await)
                && probe_queue(previous, &credentials)
                    .await
                    .is_err_and(|error| key_at_fault(&error) == Some(key))
            {
                continue;
            }
            return Err(format!("queue[{index}].{key}: {error}"));
        }
        Ok(())
    };
    let runtime = runtime.map_err(|error| error.to_string())?;
    runtime
        .block_on(async { tokio::time::timeout(QUEUE_CHECK_TIMEOUT, check).await })
        .unwrap_or(Ok(()))
}

/// The configuration key to fix, if the queue's response identifies one.
pub fn key_at_fault(error: &CmqError) -> Option<&'static str> {
    match error.class() {
        ErrorClass::NoSuchQueue => Some("name"),
        ErrorClass::Authentication | ErrorClass::NotPermitted => Some("endpoint (credentials)"),
        _ => None,
    }
}
