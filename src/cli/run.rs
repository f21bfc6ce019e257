//! `hapax run`: runs the service until it receives a stop signal, restarting it on each reload.

use std::path::Path;
use std::time::Duration;

use sd_notify::NotifyState;
use tokio::time::{Interval, interval};

use super::context::load_config;
use super::failure::{EXIT_RESTART_LIMIT, EXIT_USAGE, Failure, Result};
use super::logging::{self, Logging};
use super::reload::Reloader;
use crate::actors::UnsettledMessages;
use crate::config::Config;
use crate::service::{RunningService, Service, ServiceError};
use crate::support::signals::stop_requested;

/// Interval between status updates to systemd, unless its watchdog requires a shorter one.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);

pub fn run(service: Service, file: &Path) -> Result {
    let config = load_config(file)?;
    let logging = logging::init(&config.log)?;
    let mut has_reloaded = false;
    let work = consume(&service, file, config, &logging, &mut has_reloaded);
    actix::System::new().block_on(work).map_err(|error| match failure(file, &error) {
        // After a reload the error may be transient, so let the process manager restart hapax.
        Failure { text, code: EXIT_USAGE } if has_reloaded => Failure::runtime(text),
        failure => failure,
    })
}

async fn consume(
    service: &Service,
    file: &Path,
    mut config: Config,
    logging: &Logging,
    has_reloaded: &mut bool,
) -> Result<(), ServiceError> {
    let mut stop = std::pin::pin!(stop_requested());
    let (mut reload, mut systemd) = (Reloader::new(&config), Systemd::new());
    // Passes unsettled messages to the next service instance.
    let received = UnsettledMessages::default();
    let mut running = service.clone().start_with(config.clone(), received.clone())?;
    let mut is_stopping = false;
    // `next` starts once the running service has drained. `fallback` is the last working
    // configuration, kept until its replacement is ready.
    let (mut next, mut fallback): (Option<Config>, Option<Config>) = (None, None);
    systemd.notify(&[NotifyState::Ready]);
    loop {
        tokio::select! {
            biased;
            signal = &mut stop, if !is_stopping => {
                tracing::info!(signal, "stopping");
                systemd.notify(&[NotifyState::Stopping]);
                (is_stopping, next, fallback) = (true, None, None);
                running.request_drain();
            }
            result = running.ended() => {
                if let Some(new) = next.take() {
                    logging.reload_filter(&new.log);
                    fallback.get_or_insert(std::mem::replace(&mut config, new));
                } else if let (Err(error), Some(previous)) = (&result, fallback.take()) {
                    tracing::error!(%error, "cannot start with the new configuration; reverting");
                    config = previous;
                    logging.reload_filter(&config.log);
                    reload.record_fallback(&config);
                } else {
                    return if is_stopping { Ok(()) } else { result };
                }
                running = service.clone().start_with(config.clone(), received.clone())?;
            }
            Ok(()) = running.ready(), if fallback.is_some() && next.is_none() => fallback = None,
            new = reload.next(service, file, &config), if next.is_none() && !is_stopping => {
                tracing::info!("configuration reloaded; restarting after in-flight messages drain");
                (next, *has_reloaded) = (Some(new), true);
                running.request_drain();
            }
            () = systemd.heartbeat(&running) => {}
        }
    }
}

/// Sends status and watchdog notifications. Does nothing unless started by systemd.
struct Systemd(Option<Interval>);

impl Systemd {
    fn new() -> Self {
        let watchdog = sd_notify::watchdog_enabled().map(|time| time / 2);
        let heartbeat = watchdog.map_or(HEARTBEAT_INTERVAL, |time| time.min(HEARTBEAT_INTERVAL));
        Self(std::env::var_os("NOTIFY_SOCKET").map(|_| interval(heartbeat)))
    }

    fn notify(&self, states: &[NotifyState<'_>]) {
        if self.0.is_some() {
            _ = sd_notify::notify(states);
        }
    }

    /// Feeds the watchdog while the Router responds. Only a stuck Router needs a restart.
    async fn heartbeat(&mut self, running: &RunningService) {
        let Some(heartbeat) = &mut self.0 else { return std::future::pending().await };
        heartbeat.tick().await;
        let issues = running.troubles().await;
        let issue = issues.iter().next().map(|(part, reason)| format!("{part}: {reason}"));
        let status = issue.unwrap_or_else(|| "applying events".to_owned());
        self.notify(&[NotifyState::Status(&status.replace('\n', " "))]);
        if !issues.contains_key("router") {
            self.notify(&[NotifyState::Watchdog]);
        }
    }
}

fn failure(file: &Path, error: &ServiceError) -> Failure {
    match error {
        ServiceError::Config(_) => Failure::usage(error),
        // A secret may be mid-rotation or the metadata service slow, so a restart can succeed.
        ServiceError::Credentials(_) | ServiceError::Refused(..) => {
            Failure::runtime(format!("{}: {error}", file.display()))
        }
        ServiceError::NoApplier
        | ServiceError::OtherDatabase { .. }
        | ServiceError::Twice(_)
        | ServiceError::Retention(_) => Failure::usage(format!("{}: {error}", file.display())),
        ServiceError::GivenUp(_) => Failure { text: error.to_string(), code: EXIT_RESTART_LIMIT },
        error => Failure::runtime(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn service_errors_map_to_exit_codes() {
        let code = |error: ServiceError| failure(Path::new("hapax.toml"), &error).code;
        assert_eq!(code(ServiceError::GivenUp("router/q ended 11 times".into())), 3);
        assert_eq!(code(ServiceError::NoApplier), 2);
        assert_eq!(code(ServiceError::Migration("permission denied".into())), 1);
        assert_eq!(code(ServiceError::Refused("db".into(), "a password in rotation".into())), 1);
    }
}
