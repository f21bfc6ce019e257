use std::net::{SocketAddr, TcpListener};

use actix_web::dev::ServerHandle;
use actix_web::{App, HttpServer, web};

use super::history::SAMPLE_INTERVAL;
use super::routes;
use super::state::{AppState, ServiceInfo, StateHandle};
use crate::config::Admin;

/// Further clients wait until a connection closes.
const MAX_CONNECTIONS: usize = 256;

pub struct AdminServer {
    address: SocketAddr,
    handle: ServerHandle,
    sampler: tokio::task::JoinHandle<()>,
}

impl AdminServer {
    /// Binds `admin.listen` and serves in the background on the current actix system.
    pub fn start(config: &Admin, info: ServiceInfo, service: StateHandle) -> std::io::Result<Self> {
        let listener = TcpListener::bind(config.listen)?;
        let address = listener.local_addr()?;
        let state = web::Data::new(AppState::new(config, info, service, routes::form_paths()));
        let app_state = state.clone();
        let app = move || App::new().app_data(app_state.clone()).configure(routes::configure);
        let server = HttpServer::new(app).workers(1).max_connections(MAX_CONNECTIONS);
        let server = server.disable_signals().listen(listener)?.run();
        let handle = server.handle();
        actix::spawn(server);
        let sampler = actix::spawn(async move {
            loop {
                state.sample_queues();
                tokio::time::sleep(SAMPLE_INTERVAL).await;
            }
        });
        tracing::info!(%address, "serving the admin UI, /metrics, /livez, /readyz and /status");
        Ok(Self { address, handle, sampler })
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub async fn stop(self) {
        self.sampler.abort();
        self.handle.stop(false).await;
    }
}
