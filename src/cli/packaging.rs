//! Generates shell completions and man pages for packages.

use std::path::PathBuf;

use clap::{Args, Command};
use clap_complete::Shell;

use super::failure::Failure;

#[derive(Args)]
pub struct CompletionsArguments {
    /// The shell to generate completions for
    shell: Shell,
}

#[derive(Args)]
pub struct ManArguments {
    /// The directory to write the man pages to
    directory: PathBuf,
}

pub fn completions(mut command: Command, arguments: &CompletionsArguments) {
    let mut text = Vec::new();
    clap_complete::generate(arguments.shell, &mut command, "hapax", &mut text);
    print!("{}", String::from_utf8_lossy(&text));
}

pub fn man(command: Command, ManArguments { directory }: &ManArguments) -> Result<(), Failure> {
    std::fs::create_dir_all(directory)
        .and_then(|()| clap_mangen::generate_to(command, directory))
        .map_err(|error| {
            Failure::runtime(format!("cannot write man pages to {}: {error}", directory.display()))
        })
}
