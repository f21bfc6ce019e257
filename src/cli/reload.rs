//! Reloads the configuration on SIGHUP or when a secret file changes. The new configuration is
//! validated while the service keeps running, so an invalid one has no effect.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::oneshot;
use tokio::time::{Interval, interval, timeout_at};

use super::preflight::{check_listen_address, check_queues};
use crate::config::{Config, hash_of};
use crate::service::{RetentionMode, Service, check_retention};

const SECRET_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Delay before retrying a rejected configuration; its database may only have been unavailable.
const REJECTION_BACKOFF: Duration = Duration::from_secs(30);
/// Delay before retrying a configuration that passed validation but failed to start.
const FALLBACK_BACKOFF: Duration = Duration::from_secs(600);
const VALIDATION_TIMEOUT: Duration = Duration::from_secs(30);

pub struct Reloader {
    hangups: Signal,
    poll_timer: Interval,
    /// Secret files, each with the hash of its content when the configuration was loaded.
    files: Vec<(PathBuf, u64)>,
    last_hashes: Vec<Option<u64>>,
    rejection: Option<Rejection>,
    validation: Option<Validation>,
}

struct Validation {
    result: oneshot::Receiver<Result<Config, String>>,
    deadline: Instant,
}

struct Rejection {
    reason: String,
    /// Hashes of the secret files when the configuration was rejected.
    hashes: Vec<Option<u64>>,
    /// When to retry even if no file has changed.
    retry_at: Instant,
}

impl Reloader {
    pub fn new(config: &Config) -> Self {
        let hangups = signal(SignalKind::hangup());
        let hangups = hangups.expect("signal handlers can be installed on a running runtime");
        let (files, last_hashes) = (Vec::new(), Vec::new());
        let poll_timer = interval(SECRET_POLL_INTERVAL);
        let mut reload =
            Self { hangups, poll_timer, files, last_hashes, rejection: None, validation: None };
        reload.watch(config);
        reload
    }

    fn watch(&mut self, config: &Config) {
        self.files.clone_from(&config.secret_files);
        // A pipe can be read only once; reading it again would block.
        self.files.retain(|(file, _)| file.is_file());
        self.rejection = None;
    }

    /// Records a fallback to the previous `config`. Secret files that differ from `config` trigger
    /// another reload after [`FALLBACK_BACKOFF`].
    pub fn record_fallback(&mut self, config: &Config) {
        let newer = std::mem::take(&mut self.files);
        self.watch(config);
        for (file, hash) in newer {
            if !self.files.iter().any(|(known, _)| *known == file) {
                self.files.push((file, hash));
            }
        }
        self.last_hashes = self.files.iter().map(|(file, _)| hash_of_file(file)).collect();
        let (reason, hashes) = (String::new(), self.last_hashes.clone());
        self.rejection =
            Some(Rejection { reason, hashes, retry_at: Instant::now() + FALLBACK_BACKOFF });
    }

    /// Waits for the next valid configuration. Cancel safe: a validation in progress continues in
    /// the next call.
    pub async fn next(&mut self, service: &Service, file: &Path, current: &Config) -> Config {
        loop {
            if self.validation.is_none() {
                self.wait_for_trigger().await;
                self.validation = Some(start_validation(service, file, current));
            }
            let Some(validation) = &mut self.validation else { continue };
            let result = timeout_at(validation.deadline.into(), &mut validation.result).await;
            self.validation = None;
            let timed_out = || Err("loading and validating the configuration timed out".to_owned());
            match result.ok().and_then(Result::ok).unwrap_or_else(timed_out) {
                Ok(config) => {
                    self.watch(&config);
                    return config;
                }
                Err(reason) => self.reject(reason),
            }
        }
    }

    fn reject(&mut self, reason: String) {
        if self.rejection.as_ref().is_none_or(|rejection| rejection.reason != reason) {
            tracing::error!(reason, "reload failed; keeping the current configuration");
        }
        let (hashes, retry_at) = (self.last_hashes.clone(), Instant::now() + REJECTION_BACKOFF);
        self.rejection = Some(Rejection { reason, hashes, retry_at });
    }

    async fn wait_for_trigger(&mut self) {
        loop {
            tokio::select! {
                _ = self.hangups.recv() => {
                    self.rejection = None;
                    return;
                }
                _ = self.poll_timer.tick() => {}
            }
            let hashes: Vec<_> = self.files.iter().map(|(file, _)| hash_of_file(file)).collect();
            let has_changed =
                self.files.iter().map(|(_, hash)| Some(*hash)).ne(hashes.iter().copied());
            let before = std::mem::replace(&mut self.last_hashes, hashes);
            let is_backing_off = |rejection: &Rejection| {
                rejection.hashes == self.last_hashes && Instant::now() < rejection.retry_at
            };
            // Require two identical polls, to avoid loading a half-written file.
            if before == self.last_hashes
                && has_changed
                && !self.rejection.as_ref().is_some_and(is_backing_off)
            {
                return;
            }
        }
    }
}

fn hash_of_file(file: &Path) -> Option<u64> {
    crate::support::file::read_text(file).ok().map(|text| hash_of(text.as_bytes()))
}

/// Uses a detached thread, because reading a secret from a pipe can block forever.
fn start_validation(service: &Service, file: &Path, current: &Config) -> Validation {
    let (service, file, current) = (service.clone(), file.to_owned(), current.clone());
    let (done, result) = oneshot::channel();
    std::thread::spawn(move || _ = done.send(load_and_validate(&service, &file, &current)));
    Validation { result, deadline: Instant::now() + VALIDATION_TIMEOUT }
}

fn load_and_validate(service: &Service, file: &Path, current: &Config) -> Result<Config, String> {
    let config = Config::load(file).map_err(|error| error.to_string())?;
    let registry = service.validated_registry(&config).map_err(|error| error.to_string())?;
    let needs_restart = "cannot be changed by a reload, because existing claims depend on it; \
        restart the service to change it";
    if config.consumer != current.consumer {
        return Err(format!("consumer: {needs_restart}"));
    }
    if config.database.url.location() != current.database.url.location() {
        return Err(format!("database.url: {needs_restart}"));
    }
    let admin_address = |config: &Config| config.admin.as_ref().map(|admin| admin.listen);
    if let Some(listen) =
        admin_address(&config).filter(|listen| admin_address(current) != Some(*listen))
    {
        check_listen_address(listen, admin_address(current))
            .map_err(|reason| format!("admin.listen: {reason}"))?;
    }
    // Connect first, so that a reload cannot switch to an unreachable database.
    let store = config.store_with(1);
    store
        .try_connection()
        .map_err(|(reason, _)| format!("database.url: cannot connect: {reason}"))?;
    let types = registry.event_types();
    check_retention(&store, &config.consumer, &types, &config.retention, RetentionMode::DryRun)
        .map_err(|error| error.to_string())?;
    check_queues(&config, current).map(|()| config)
}
