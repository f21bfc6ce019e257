//! `hapax new`: creates a Rust project that builds, passes its tests and runs without edits.

use std::path::Path;

use crate::cli::failure::{Failure, Result};

/// Must match the diesel version in hapax's `Cargo.toml`.
const DIESEL: &str = "2.4";

/// Templates by path. `NAME` becomes the project name. `NOW` becomes a timestamp, so that two
/// projects sharing a database get distinct migration versions.
const FILES: &[(&str, &str)] = &[
    ("Cargo.toml", include_str!("Cargo.toml.txt")),
    ("src/main.rs", include_str!("src/main.rs")),
    ("build.rs", include_str!("build.rs.txt")),
    ("migrations/NOW_create_account/up.sql", include_str!("migrations/up.sql")),
    ("migrations/NOW_create_account/down.sql", include_str!("migrations/down.sql")),
    ("hapax.toml", include_str!("hapax.toml")),
    ("Dockerfile", include_str!("Dockerfile")),
    (".dockerignore", include_str!("dockerignore")),
    (".gitignore", include_str!("gitignore")),
];

pub fn new(name: &str) -> Result {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    if !name.starts_with(|c: char| c.is_ascii_lowercase()) || !name.chars().all(is_allowed) {
        let text = format!(
            "{name:?} is not a valid project name; use lowercase letters, digits and hyphens, \
             starting with a letter"
        );
        return Err(Failure::usage(text));
    }
    let directory = Path::new(name);
    if directory.exists() {
        return Err(Failure::usage(format!(
            "{name} already exists; remove it, or choose another name"
        )));
    }
    let now = chrono::Local::now().format("%Y-%m-%d-%H%M%S").to_string();
    for (path, text) in FILES {
        let path = path.replace("NOW", &now);
        let text =
            text.replace("HAPAX", &dependency()).replace("DIESEL", DIESEL).replace("NAME", name);
        write(&directory.join(&path), &text)
            .map_err(|error| format!("cannot write {name}/{path}: {error}"))?;
    }
    println!(
        "created {name}: a Rust project with an applier, a migration and tests\n\n  \
         cd {name}\n  \
         cargo test              # checks that events are applied exactly once under faults\n  \
         cargo run -- dev        # runs the service with an emulated queue"
    );
    Ok(())
}

fn write(path: &Path, text: &str) -> std::io::Result<()> {
    path.parent().map(std::fs::create_dir_all).transpose()?;
    std::fs::write(path, text)
}

/// A path dependency if hapax was built from a checkout, otherwise a version. Only a packaged
/// crate contains `Cargo.toml.orig`.
fn dependency() -> String {
    let source = Path::new(env!("CARGO_MANIFEST_DIR"));
    let is_repository =
        source.join("Cargo.toml").exists() && !source.join("Cargo.toml.orig").exists();
    if is_repository {
        format!("{{ path = {:?} }}", source.display().to_string())
    } else {
        format!("{:?}", env!("CARGO_PKG_VERSION"))
    }
}
