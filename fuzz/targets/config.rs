//! Any configuration file either parses or yields an error that names the file.

use std::path::Path;

use hapax::config::Config;

/// The first line is the value of every environment variable, and the rest is the file.
pub fn config(text: &str) {
    let Some((value, file)) = text.split_once('\n') else { return };
    let variable = |_: &str| Some(value.to_owned());
    if let Err(error) = Config::parse(Path::new("fuzzed.toml"), file, variable) {
        assert!(error.to_string().contains("fuzzed.toml"));
    }
}
