//! The configuration file that `hapax init` and `hapax dev` generate.

use std::path::Path;

use crate::cli::failure::{Failure, Result};
use crate::cmq::Endpoint;
use crate::config::Config;
use crate::event::Zone;
use crate::store::DatabaseUrl;

pub fn toml_string(text: &str) -> String {
    toml::Value::from(text).to_string()
}

const CREDENTIALS: &str = "
[credentials]
secret_id = \"emulator\"
secret_key = \"emulator\"
";
/// The environment variable used for a database URL that contains a password.
pub const URL_VARIABLE: &str = "DATABASE_URL";

pub struct Template {
    pub database: String,
    pub queue: String,
    pub endpoint: String,
    pub time_zone: Option<Zone>,
}

impl Default for Template {
    /// A SQLite file and a queue emulated by `hapax dev`.
    fn default() -> Self {
        Self {
            database: "sqlite://app.db".into(),
            queue: "orders".into(),
            endpoint: "http://127.0.0.1:19324".into(),
            time_zone: None,
        }
    }
}

impl Template {
    pub fn is_emulated(&self) -> bool {
        Endpoint::parse(&self.endpoint).is_ok_and(|endpoint| endpoint.loopback().is_some())
    }

    pub fn has_password(&self) -> bool {
        self.database.parse().is_ok_and(|url: DatabaseUrl| !url.passwords().is_empty())
    }

    /// Errors name no file, because they come from the arguments.
    pub fn parse(&self, text: &str) -> Result<Config> {
        let variable = |name: &str| match name {
            URL_VARIABLE if self.has_password() => Some(self.database.clone()),
            _ => std::env::var(name).ok(),
        };
        Config::parse(Path::new(""), text, variable).map_err(Failure::usage)
    }

    /// Renders everything except the appliers. `envelope` is the content of `[queue.envelope]`.
    pub fn render(&self, envelope: Option<&str>) -> String {
        let database = if self.has_password() {
            format!("\"${{{URL_VARIABLE}}}\"")
        } else {
            toml_string(&self.database)
        };
        let (credentials, comment) = if self.is_emulated() {
            (CREDENTIALS, "     # emulated by `hapax dev`")
        } else {
            ("", "")
        };
        let envelope = envelope.map(|envelope| format!("\n[queue.envelope]\n{envelope}"));
        let zone =
            self.time_zone.map(|zone| format!("time_zone = \"{zone}\"\n")).unwrap_or_default();
        format!(
            "# See docs/configuration.md for all keys.

consumer = {consumer}             # applied events are recorded under this name

[database]
url = {database}
{zone}{credentials}
[[queue]]
name = {queue}
endpoint = {endpoint}{comment}
{envelope}
",
            consumer = toml_string(&self.queue),
            queue = toml_string(&self.queue),
            endpoint = toml_string(&self.endpoint),
            envelope = envelope.unwrap_or_default(),
        )
    }
}
