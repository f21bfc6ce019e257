use tokio::signal::unix::{SignalKind, signal};

/// Waits for SIGTERM or SIGINT and returns its name. A second signal then exits the process
/// immediately, with status 128 plus the signal number.
pub async fn stop_requested() -> &'static str {
    const INSTALL_FAILED: &str = "cannot install a signal handler";
    let mut terminate = signal(SignalKind::terminate()).expect(INSTALL_FAILED);
    let mut interrupt = signal(SignalKind::interrupt()).expect(INSTALL_FAILED);
    let name = tokio::select! {
        _ = terminate.recv() => "SIGTERM",
        _ = interrupt.recv() => "SIGINT",
    };
    actix::spawn(async move {
        let code = tokio::select! {
            _ = terminate.recv() => 143,
            _ = interrupt.recv() => 130,
        };
        tracing::warn!("received a second signal; exiting immediately");
        std::process::exit(code);
    });
    name
}
