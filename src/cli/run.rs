//! `hapax run`: until it is asked to stop.

use std::path::Path;
use std::time::Duration;

use sd_notify::NotifyState;
use tokio::time::{Interval, interval};

use super::logging::Logging;
use super::reload::Reload;
use super::{EXIT_RESTART_LIMIT, EXIT_USAGE, Failure, load, logging};
use crate::actors::Received;
use crate::config::Config;
use crate::service::{RunningService, Service, ServiceError};
use crate::support::signals::stop_requested;

/// How often systemd is told how things go, if it does not want to hear it more often.
const USUAL_BEAT: Duration = Duration::from_secs(10);

pub fn run(service: Service, file: &Path) -> Result<(), Failure> {
    let config = load(file)?;
    let logging = logging::set_up(&config.log)?;
    let mut has_reloaded = false;
    let work = consume(&service, file, config, &logging, &mut has_reloaded);
    actix::System::new().block_on(work).map_err(|error| match failure(file, &error) {
        // What is wrong may pass, and whoever started this is to start it again.
        Failure { text, code: EXIT_USAGE } if has_reloaded => Failure::running(text),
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
    let (mut reload, mut systemd) = (Reload::new(&config), Systemd::new());
    // The next one begins with what the one before could neither apply nor hold.
    let received = Received::default();
    let mut running = service.clone().start_with(config.clone(), received.clone())?;
    let mut is_stopping = false;
    // What is begun with when the service has ended, and what worked until the new one does.
    let (mut next, mut former): (Option<Config>, Option<Config>) = (None, None);
    systemd.tell(&[NotifyState::Ready]);
    loop {
        tokio::select! {
            biased;
            signal = &mut stop, if !is_stopping => {
                tracing::info!(signal, "stopping");
                systemd.tell(&[NotifyState::Stopping]);
                (is_stopping, next, former) = (true, None, None);
                running.begin_to_drain();
            }
            end = running.ended() => {
                if let Some(new) = next.take() {
                    logging.change(&new.log);
                    former.get_or_insert(std::mem::replace(&mut config, new));
                } else if let (Err(error), Some(worked)) = (&end, former.take()) {
                    tracing::error!(%error, "the new configuration cannot be used; going on with the one before");
                    config = worked;
                    logging.change(&config.log);
                    reload.fell_back(&config);
                } else {
                    return if is_stopping { Ok(()) } else { end };
                }
                running = service.clone().start_with(config.clone(), received.clone())?;
            }
            Ok(()) = running.ready(), if former.is_some() && next.is_none() => former = None,
            new = reload.next(service, file, &config), if next.is_none() && !is_stopping => {
                tracing::info!("the configuration was read anew; beginning with it when what was received is settled");
                (next, *has_reloaded) = (Some(new), true);
                running.begin_to_drain();
            }
            () = systemd.beat(&running) => {}
        }
    }
}

/// Tells systemd how things go, if it has started this.
struct Systemd(Option<Interval>);

impl Systemd {
    fn new() -> Self {
        let watchdog = sd_notify::watchdog_enabled().map(|time| time / 2);
        let beat = watchdog.map_or(USUAL_BEAT, |beat| beat.min(USUAL_BEAT));
        Self(std::env::var_os("NOTIFY_SOCKET").map(|_| interval(beat)))
    }

    fn tell(&self, what: &[NotifyState<'_>]) {
        if self.0.is_some() {
            _ = sd_notify::notify(what);
        }
    }

    /// While the Router answers, a restart would help nothing.
    async fn beat(&mut self, running: &RunningService) {
        let Some(beat) = &mut self.0 else { return std::future::pending().await };
        beat.tick().await;
        let troubles = running.troubles().await;
        let trouble = troubles.iter().next().map(|(part, reason)| format!("{part}: {reason}"));
        let status = trouble.unwrap_or_else(|| "events are applied".to_owned());
        self.tell(&[NotifyState::Status(&status.replace('\n', " "))]);
        if !troubles.contains_key("router") {
            self.tell(&[NotifyState::Watchdog]);
        }
    }
}

fn failure(file: &Path, error: &ServiceError) -> Failure {
    match error {
        ServiceError::Config(_) => Failure::usage(error),
        // A secret may be changing just now, or the machine's metadata be late: another start can succeed.
        ServiceError::Credentials(_) | ServiceError::Refused(..) => {
            Failure::running(format!("{}: {error}", file.display()))
        }
        ServiceError::NoApplier
        | ServiceError::OtherDatabase { .. }
        | ServiceError::Twice(_)
        | ServiceError::Retention(_) => Failure::usage(format!("{}: {error}", file.display())),
        ServiceError::GivenUp(_) => Failure { text: error.to_string(), code: EXIT_RESTART_LIMIT },
        error => Failure::running(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restart_storm_has_an_exit_code_of_its_own() {
        let code = |error: ServiceError| failure(Path::new("hapax.toml"), &error).code;
        assert_eq!(code(ServiceError::GivenUp("router/q ended 11 times".into())), 3);
        assert_eq!(code(ServiceError::NoApplier), 2);
        assert_eq!(code(ServiceError::Migration("permission denied".into())), 1);
        assert_eq!(code(ServiceError::Refused("db".into(), "a password in rotation".into())), 1);
    }
}
