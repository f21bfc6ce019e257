//! Helpers shared by the command tests.

use crate::common::Database;

pub fn write_config(database: &Database, text: &str) -> String {
    let file = database.folder.path().join("hapax.toml");
    std::fs::write(&file, text).unwrap();
    file.display().to_string()
}
