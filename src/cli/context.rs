use std::os::unix::fs::MetadataExt;
use std::path::Path;

use super::failure::{Failure, Result};
use crate::cmq::Credentials;
use crate::config::Config;

pub fn load_config(file: &Path) -> Result<Config> {
    Config::load(file).map_err(Failure::usage)
}

pub fn write_config(file: &Path, text: &str) -> Result {
    std::fs::write(file, text)
        .map_err(|error| Failure::usage(format!("cannot write {}: {error}", file.display())))
}

/// Every request must be signed, even for an emulator that accepts any signature.
pub fn placeholder_credentials() -> Credentials {
    Credentials::new("emulator".into(), "emulator".to_owned().into(), None)
}

/// The name for the audit log: the login name, or else the numeric user id.
pub fn operator_name() -> String {
    let name = |variable| std::env::var(variable).ok().filter(|name| !name.is_empty());
    let uid =
        || std::fs::metadata("/proc/self").map_or(String::new(), |me| format!("user {}", me.uid()));
    ["SUDO_USER", "USER", "LOGNAME"].into_iter().find_map(name).unwrap_or_else(uid)
}
