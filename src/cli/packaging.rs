use std::path::Path;

use clap::Command;
use clap_complete::Shell;

use super::failure::{Failure, Result};

pub fn completions(mut command: Command, shell: Shell) -> Result {
    let mut text = Vec::new();
    clap_complete::generate(shell, &mut command, "hapax", &mut text);
    print!("{}", String::from_utf8_lossy(&text));
    Ok(())
}

pub fn man(command: Command, directory: &Path) -> Result {
    std::fs::create_dir_all(directory)
        .and_then(|()| clap_mangen::generate_to(command, directory))
        .map_err(|error| {
            Failure::runtime(format!("cannot write man pages to {}: {error}", directory.display()))
        })
}
