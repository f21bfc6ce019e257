//! The command line: one file a subcommand.

// First, so that its macros apply to the modules below.
#[macro_use]
mod output;

mod apply_again;
mod check;
mod demo;
mod dev;
mod drill;
mod emulator;
mod event_file;
mod explain;
mod held;
mod init;
mod inspect;
mod logging;
mod migrate;
mod new;
mod outbox;
mod packaging;
mod pause;
mod purge;
mod reload;
mod run;
mod sandbox;
mod send;
mod tables;
mod try_event;
mod verify;

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, Subcommand};

use crate::cmq::{Credentials, CredentialsError, Endpoint};
use crate::config::{Config, Log};
use crate::service::Service;

/// Something went wrong while running.
const EXIT_FAILURE: u8 = 1;
/// The configuration or the arguments cannot be used; clap's own code for bad arguments.
const EXIT_USAGE: u8 = 2;
/// A part of the service ended more often than the supervisor allows.
const EXIT_RESTART_LIMIT: u8 = 3;
/// The event that was asked for was not applied.
const EXIT_NOT_APPLIED: u8 = 4;

/// What a shell says of a program that SIGPIPE ended.
const EXIT_BROKEN_PIPE: i32 = 141;

/// Longest wait for the last words to be read.
const LONGEST_FAREWELL: Duration = Duration::from_secs(2);

/// Applies every business event from a TDMQ for CMQ queue to a SQL database once.
#[derive(Parser)]
#[command(name = "hapax", version, max_term_width = 100)]
struct Arguments {
    /// The configuration file (default: hapax.toml)
    #[arg(long, global = true, value_name = "FILE")]
    config: Option<PathBuf>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Write a configuration for your own database, queue and event; asks for what is not given
    Init(init::InitArguments),
    /// Write a program of your own in Rust, with an applier, its table and its tests
    New(new::NewArguments),
    /// Play the whole story on an embedded emulator and SQLite
    Demo,
    /// Run the configured service with emulated queues, to try events by hand; writes a configuration where
    /// there is none
    Dev(sandbox::SandboxArguments),
    /// Consume the configured queues until SIGTERM or SIGINT
    Run,
    /// Serve an in-memory CMQ
    Emulator(emulator::EmulatorArguments),
    /// Send messages to a queue
    Send(send::SendArguments),
    /// Bring hapax's own tables up to date, and those for which the program has migrations
    Migrate,
    /// Check configuration, database and queues, and list what is wrong
    Check,
    /// Show what an event would do: its values, each statement, and the rows; then take all of it back
    Try(try_event::TryArguments),
    /// Play the faults that have to be survived, with real processes, on your own database
    Drill(drill::DrillArguments),
    #[command(hide = true)]
    DrillWorker(drill::WorkerArguments),
    /// Look at held messages, try them again, or give them up
    Held(held::HeldArguments),
    /// Look at messages that were not sent yet, send them again, or give them up
    Outbox(outbox::OutboxArguments),
    /// Stop polling a queue, hold the events of a type untried, or send nothing to a target, until `resume`; lists what
    /// is paused
    Pause(pause::PauseArguments),
    /// Let a paused queue, event type or target go on
    Resume(pause::PauseArguments),
    /// Say what is known of an event: whether it was applied, when, and whether it is held
    Inspect(inspect::InspectArguments),
    /// Check hapax's own tables for inconsistent rows
    Verify(verify::VerifyArguments),
    /// Delete claims that are past their retention now; `run` does this every minute
    #[command(hide = true)]
    Purge,
    /// Apply an event once more that was applied by a wrong statement; what it changed then stays
    ApplyAgain(apply_again::ApplyAgainArguments),
    /// Say what a code means, and what to do: why a message is held, what CMQ answered, how hapax ended
    Explain(explain::ExplainArguments),
    /// Write what a shell needs to complete commands and options
    Completions(packaging::CompletionsArguments),
    #[command(hide = true)]
    Man(packaging::ManArguments),
}

/// Why a subcommand failed: its text for the user, and the exit code.
struct Failure {
    text: String,
    code: u8,
}

impl Failure {
    fn usage(error: impl ToString) -> Self {
        Self { text: error.to_string(), code: EXIT_USAGE }
    }

    fn running(error: impl ToString) -> Self {
        Self { text: error.to_string(), code: EXIT_FAILURE }
    }
}

/// `println!` panics where nobody reads on, as after `head`, or where the disk is full.
fn end_if_unwritable(panic: &str) {
    let Some((_, reason)) = panic.split_once("failed printing to stdout: ") else { return };
    if reason.contains("Broken pipe") {
        std::process::exit(EXIT_BROKEN_PIPE);
    }
    _ = writeln!(std::io::stderr(), "hapax: the output cannot be written: {reason}");
    std::process::exit(EXIT_FAILURE.into());
}

/// The command line of a program that applies events: all that `hapax` can do, with the program's own appliers.
/// Parses the process's arguments and carries them out.
pub fn main(service: Service) -> ExitCode {
    std::panic::set_hook(Box::new(|panic| {
        end_if_unwritable(&panic.to_string());
        eprintln!("{panic}");
    }));
    let Arguments { config, command } = Arguments::parse();
    let is_default_file = config.is_none();
    let file = config.unwrap_or_else(|| "hapax.toml".into());
    let result = match command {
        Command::Init(arguments) => init::init(&file, arguments),
        Command::New(arguments) => new::new(&arguments),
        Command::Demo => demo::demo(),
        Command::Dev(arguments) if arguments.are_given() => {
            sandbox::sandbox(&arguments, is_default_file)
        }
        Command::Dev(_) => dev::dev(service, &file),
        Command::Run => run::run(service, &file),
        Command::Emulator(arguments) => emulator::emulator(arguments),
        Command::Send(arguments) => send::send(&file, arguments),
        Command::Migrate => migrate::migrate(&service, &file),
        Command::Check => check::check(&service, &file),
        Command::Try(arguments) => try_event::try_event(&service, &file, &arguments),
        Command::Drill(arguments) => drill::drill(&service, &file, is_default_file, &arguments),
        Command::DrillWorker(arguments) => drill::worker(service, &file, &arguments),
        Command::Held(arguments) => held::held(&service, &file, arguments),
        Command::Outbox(arguments) => outbox::outbox(&file, &arguments),
        Command::Pause(arguments) => pause::pause(&file, &arguments),
        Command::Resume(arguments) => pause::resume(&file, &arguments),
        Command::Inspect(arguments) => inspect::inspect(&file, &arguments),
        Command::Verify(arguments) => verify::verify(&file, &arguments),
        Command::Purge => purge::purge(&file),
        Command::ApplyAgain(arguments) => apply_again::apply_again(&service, &file, &arguments),
        Command::Explain(arguments) => explain::explain(&arguments),
        Command::Completions(arguments) => {
            packaging::completions(&arguments);
            Ok(())
        }
        Command::Man(arguments) => packaging::man(&arguments),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(Failure { text, code }) => {
            // The exit code says it, too, where nobody reads the text.
            let (said, end) = std::sync::mpsc::channel();
            std::thread::spawn(move || {
                let text = tables::printable_lines(&text);
                let lines = text.lines().filter(|line| !line.is_empty());
                lines.for_each(|line| _ = writeln!(std::io::stderr(), "hapax: {line}"));
                _ = said.send(());
            });
            match end.recv_timeout(LONGEST_FAREWELL) {
                Ok(()) => ExitCode::from(code),
                // Whoever reads the log has stopped, and what is left to do would wait for it, too.
                Err(_) => std::process::exit(code.into()),
            }
        }
    }
}

fn load(file: &std::path::Path) -> Result<Config, Failure> {
    Config::load(file).map_err(Failure::usage)
}

/// The environment's credentials. An endpoint on the loopback (an emulator) needs none: a request
/// must be signed, so a placeholder signs it.
fn credentials_for(endpoint: &Endpoint) -> Result<Credentials, CredentialsError> {
    match Credentials::from_environment() {
        Err(_) if endpoint.loopback().is_some() => Ok(placeholder_credentials()),
        result => result,
    }
}

fn placeholder_credentials() -> Credentials {
    Credentials::new("emulator".into(), "emulator".to_owned().into(), None)
}

fn quiet_log() -> Log {
    Log { filter: "warn".into(), ..Log::default() }
}
