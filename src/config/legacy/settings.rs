//! Old settings that still take effect, but have no key in the current format.

use std::time::Duration;

use url::Url;

use crate::cmq::CredentialSource;
use crate::config::error::LegacyOptions;
use crate::config::model::Config;
use crate::config::sections::Supervision;

#[derive(Default)]
pub struct Settings {
    pub(super) supervision: Supervision,
    /// The first and the longest delay between retries of a held message.
    pub(super) backoff: Option<(Duration, Duration)>,
    pub(super) metadata_endpoint: Option<Url>,
    pub(super) options: LegacyOptions,
}

impl Settings {
    pub fn apply(self, config: &mut Config) {
        config.supervision = self.supervision;
        config.places.legacy = self.options;
        if let Some(backoff) = self.backoff {
            (config.held.first_pause, config.held.longest_pause) = backoff;
        }
        if let Some(mut endpoint) = self.metadata_endpoint
            && let CredentialSource::InstanceRole(url) = &mut config.credentials
        {
            endpoint.set_path(&format!("{}{}", endpoint.path().trim_end_matches('/'), url.path()));
            *url = endpoint;
        }
    }
}
