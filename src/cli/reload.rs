//! With SIGHUP, or when a file with a secret has changed, a service goes on with the configuration as it is then. It is tried
//! beside the service that works: one that cannot be used changes nothing.

use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::oneshot;
use tokio::time::{Interval, interval, timeout_at};

use super::check::refusals;
use crate::config::{Config, hash_of};
use crate::service::{Retaining, Service, check_retention};

/// How often files with secrets are looked at.
const LOOK: Duration = Duration::from_secs(2);
/// When a configuration that was refused is tried again, though no secret has changed: perhaps its database was away.
const AGAIN: Duration = Duration::from_secs(30);
/// When a configuration that could be used, and then did not work, is begun with again.
const AFTER_FALL: Duration = Duration::from_secs(600);
/// Longest time to read and try a configuration.
const TRIAL: Duration = Duration::from_secs(30);

/// Sees when the configuration is to be read anew, and reads it.
pub struct Reload {
    hangups: Signal,
    looks: Interval,
    /// Those that hold secrets of the configuration, each with a hash of what it held when it was read.
    files: Vec<(PathBuf, u64)>,
    /// What they held at the last look.
    last: Vec<Option<u64>>,
    refused: Option<Refusal>,
    trial: Option<Trial>,
}

/// A configuration that is being tried.
struct Trial {
    result: oneshot::Receiver<Result<Config, String>>,
    end: Instant,
}

/// A configuration that could not be used.
struct Refusal {
    reason: String,
    /// What the files held then.
    held: Vec<Option<u64>>,
    /// When it is tried again, though nothing has changed.
    until: Instant,
}

impl Reload {
    pub fn new(config: &Config) -> Self {
        let hangups = signal(SignalKind::hangup());
        let hangups = hangups.expect("signal handlers can be installed on a running runtime");
        let (files, last) = (Vec::new(), Vec::new());
        let looks = interval(LOOK);
        let mut reload = Self { hangups, looks, files, last, refused: None, trial: None };
        reload.watch(config);
        reload
    }

    fn watch(&mut self, config: &Config) {
        self.files.clone_from(&config.secret_files);
        // A pipe gives its text once only, and its reader would wait for another.
        self.files.retain(|(file, _)| file.is_file());
        self.refused = None;
    }

    /// The last configuration did not work after all, and `config`, which did, has older secrets than the files: so these count as
    /// changed, and are tried again some time.
    pub fn fell_back(&mut self, config: &Config) {
        let newer = std::mem::take(&mut self.files);
        self.watch(config);
        for (file, hash) in newer {
            if !self.files.iter().any(|(known, _)| *known == file) {
                self.files.push((file, hash));
            }
        }
        self.last = self.files.iter().map(|(file, _)| hash_of_file(file)).collect();
        let (reason, held) = (String::new(), self.last.clone());
        self.refused = Some(Refusal { reason, held, until: Instant::now() + AFTER_FALL });
    }

    /// The next configuration that can be used; `now` is the one that works. What was begun goes on when this is dropped and
    /// called again.
    pub async fn next(&mut self, service: &Service, file: &Path, now: &Config) -> Config {
        loop {
            if self.trial.is_none() {
                self.wanted().await;
                self.trial = Some(begin_trial(service, file, now));
            }
            let Some(trial) = &mut self.trial else { continue };
            let tried = timeout_at(trial.end.into(), &mut trial.result).await;
            self.trial = None;
            let too_long = || Err("it took too long to read and to try it".to_owned());
            match tried.ok().and_then(Result::ok).unwrap_or_else(too_long) {
                Ok(config) => {
                    self.watch(&config);
                    return config;
                }
                Err(reason) => self.refuse(reason),
            }
        }
    }

    /// The reason is said when it changes.
    fn refuse(&mut self, reason: String) {
        if self.refused.as_ref().is_none_or(|refused| refused.reason != reason) {
            tracing::error!(
                reason,
                "the configuration cannot be used as it is now; going on with the one before"
            );
        }
        let (held, until) = (self.last.clone(), Instant::now() + AGAIN);
        self.refused = Some(Refusal { reason, held, until });
    }

    async fn wanted(&mut self) {
        loop {
            tokio::select! {
                _ = self.hangups.recv() => {
                    self.refused = None;
                    return;
                }
                _ = self.looks.tick() => {}
            }
            let now: Vec<_> = self.files.iter().map(|(file, _)| hash_of_file(file)).collect();
            let has_changed =
                self.files.iter().map(|(_, hash)| Some(*hash)).ne(now.iter().copied());
            let before = std::mem::replace(&mut self.last, now);
            let was_refused =
                |refused: &Refusal| refused.held == self.last && Instant::now() < refused.until;
            // Twice the same: nobody is still writing.
            if before == self.last && has_changed && !self.refused.as_ref().is_some_and(was_refused)
            {
                return;
            }
        }
    }
}

fn hash_of_file(file: &Path) -> Option<u64> {
    crate::input::read_text(file).ok().map(|text| hash_of(text.as_bytes()))
}

/// On a thread that nobody waits for: a secret may come from a pipe that says nothing any more.
fn begin_trial(service: &Service, file: &Path, now: &Config) -> Trial {
    let (service, file, now) = (service.clone(), file.to_owned(), now.clone());
    let (done, result) = oneshot::channel();
    std::thread::spawn(move || _ = done.send(try_out(&service, &file, &now)));
    Trial { result, end: Instant::now() + TRIAL }
}

/// Reads the configuration, and finds out whether a service could work with it.
fn try_out(service: &Service, file: &Path, now: &Config) -> Result<Config, String> {
    let config = Config::load(file).map_err(|error| error.to_string())?;
    let registry = service.full_registry(&config).map_err(|error| error.to_string())?;
    let remembers = "what was applied is remembered with it, so a running service keeps it; start the service anew for another";
    if config.consumer != now.consumer {
        return Err(format!("consumer: {remembers}"));
    }
    if config.database.url.place() != now.database.url.place() {
        return Err(format!("database.url: {remembers}"));
    }
    let listens = |config: &Config| config.admin.as_ref().map(|admin| admin.listen);
    if let Some(listen) = listens(&config).filter(|listen| listens(now) != Some(*listen)) {
        can_listen(listen, listens(now)).map_err(|reason| format!("admin.listen: {reason}"))?;
    }
    // A database that is away is waited for; what works would have to stop for that.
    let store = config.store_with(1);
    store
        .try_connection()
        .map_err(|(reason, _)| format!("database.url: no connection: {reason}"))?;
    let types = registry.event_types();
    check_retention(&store, &config.consumer, &types, &config.retention, Retaining::IsAsked)
        .map_err(|error| error.to_string())?;
    refusals(&config, now).map(|()| config)
}

/// Whether this machine has the address, and its port is free, or has the service that runs now.
pub fn can_listen(listen: SocketAddr, now: Option<SocketAddr>) -> Result<(), String> {
    match TcpListener::bind(listen) {
        // By the running service itself, which gives the port free.
        Err(error)
            if error.kind() == ErrorKind::AddrInUse
                && now.is_some_and(|now| now.port() == listen.port()) =>
        {
            Ok(())
        }
        Err(error) => Err(format!("{listen} cannot be used: {error}")),
        Ok(_) => Ok(()),
    }
}
