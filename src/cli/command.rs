//! Parses the command line and dispatches to a subcommand.

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{CommandFactory, Parser, Subcommand};

use super::failure::{Failure, exit_if_stdout_failed};
use super::output::printable_lines;
use super::{
    apply_again, check, demo, dev, drill, emulator, explain, held, init, inspect, migrate, new,
    outbox, packaging, pause, purge, run, sandbox, send, try_event, verify,
};
use crate::service::Service;

/// How long to wait for the final error message to be written to standard error.
const ERROR_WRITE_TIMEOUT: Duration = Duration::from_secs(2);

/// Applies events from a TDMQ for CMQ queue to a SQL database exactly once.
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
    /// Generate a configuration from sample messages, prompting for missing options
    Init(init::InitArguments),
    /// Create a Rust project with an applier, a migration and tests
    New(new::NewArguments),
    /// Demonstrate exactly-once processing on an embedded emulator and SQLite
    Demo,
    /// Run the service against emulated queues, creating a sample configuration if none exists
    Dev(sandbox::SandboxArguments),
    /// Consume the configured queues until SIGTERM or SIGINT
    Run,
    /// Run an in-memory CMQ server
    Emulator(emulator::EmulatorArguments),
    /// Send messages to a queue
    Send(send::SendArguments),
    /// Apply pending database migrations, both hapax's and the program's
    Migrate,
    /// Check the configuration, database, queues and targets
    Check,
    /// Dry-run events: show parameters, statements and changed rows, then roll back
    Try(try_event::TryArguments),
    /// Run fault-injection drills with real worker processes against your database
    Drill(drill::DrillArguments),
    #[command(hide = true)]
    DrillWorker(drill::WorkerArguments),
    /// List, inspect, retry, discard or export held messages
    Held(held::HeldArguments),
    /// List, inspect, retry or discard unsent outbox messages
    Outbox(outbox::OutboxArguments),
    /// Pause a queue, event type or target; without options, list what is paused
    Pause(pause::PauseArguments),
    /// Resume a paused queue, event type or target
    Resume(pause::PauseArguments),
    /// Show whether and when an event was applied, with its held and outbox messages
    Inspect(inspect::InspectArguments),
    /// Check hapax's own tables for inconsistent rows
    Verify(verify::VerifyArguments),
    /// Purge claims that are past their retention period; `run` does this every minute
    #[command(hide = true)]
    Purge,
    /// Reapply an event after fixing its applier; the original changes are not undone
    ApplyAgain(apply_again::ApplyAgainArguments),
    /// Explain a hold reason, CMQ error code or exit code
    Explain(explain::ExplainArguments),
    /// Print a shell completion script
    Completions(packaging::CompletionsArguments),
    #[command(hide = true)]
    Man(packaging::ManArguments),
}

/// Runs the full `hapax` command line with the appliers registered on `service`.
///
/// Parses the process arguments, runs the subcommand and returns its exit code.
pub fn main(service: Service) -> ExitCode {
    std::panic::set_hook(Box::new(|panic| {
        exit_if_stdout_failed(&panic.to_string());
        eprintln!("{panic}");
    }));
    let Arguments { config, command } = Arguments::parse();
    let is_default_file = config.is_none();
    let file = config.unwrap_or_else(|| "hapax.toml".into());
    let result = match command {
        Command::Init(arguments) => init::init(&file, arguments),
        Command::New(arguments) => new::new(&arguments),
        Command::Demo => demo::demo(),
        Command::Dev(arguments) if arguments.is_requested() => {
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
            packaging::completions(Arguments::command(), &arguments);
            Ok(())
        }
        Command::Man(arguments) => packaging::man(Arguments::command(), &arguments),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(Failure { text, code }) => {
            // Write from another thread, because a full stderr pipe would block forever.
            let (done, written) = std::sync::mpsc::channel();
            std::thread::spawn(move || {
                let text = printable_lines(&text);
                let lines = text.lines().filter(|line| !line.is_empty());
                lines.for_each(|line| _ = writeln!(std::io::stderr(), "hapax: {line}"));
                _ = done.send(());
            });
            match written.recv_timeout(ERROR_WRITE_TIMEOUT) {
                Ok(()) => ExitCode::from(code),
                // The log reader has stalled, and a normal exit could block on it too.
                Err(_) => std::process::exit(code.into()),
            }
        }
    }
}
