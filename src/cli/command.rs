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

const ERROR_WRITE_TIMEOUT: Duration = Duration::from_secs(2);

/// Applies events from a TDMQ for CMQ queue to a SQL database exactly once.
#[derive(Parser)]
#[command(name = "hapax", version, max_term_width = 100)]
struct Cli {
    /// The configuration file (default: hapax.toml)
    #[arg(long, global = true, value_name = "FILE")]
    config: Option<PathBuf>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Generate a configuration from sample messages, prompting for missing options
    Init(init::InitArgs),
    /// Create a Rust project with an applier, a migration and tests
    New {
        /// The name of the project and its directory
        name: String,
    },
    /// Demonstrate exactly-once processing on an embedded emulator and SQLite
    Demo,
    /// Run the service against emulated queues, creating a sample configuration if none exists
    Dev(sandbox::SandboxArgs),
    /// Consume the configured queues until SIGTERM or SIGINT
    Run,
    /// Run an in-memory CMQ server
    Emulator(emulator::EmulatorArgs),
    /// Send messages to a queue
    Send(send::SendArgs),
    /// Apply pending database migrations, both hapax's and the program's
    Migrate,
    /// Check the configuration, database, queues and targets
    Check,
    /// Dry-run events: show parameters, statements and changed rows, then roll back
    Try(try_event::TryArgs),
    /// Run fault-injection drills with real worker processes against your database
    Drill(drill::DrillArgs),
    #[command(hide = true)]
    DrillWorker(drill::WorkerArgs),
    /// List, inspect, retry, discard or export held messages
    #[command(subcommand)]
    Held(held::HeldCommand),
    /// List, inspect, retry or discard unsent outbox messages
    #[command(subcommand)]
    Outbox(outbox::OutboxCommand),
    /// Pause a queue, event type or target; without options, list what is paused
    Pause(pause::PauseArgs),
    /// Resume a paused queue, event type or target
    Resume(pause::PauseArgs),
    /// Show whether and when an event was applied, with its held and outbox messages
    Inspect(inspect::InspectArgs),
    /// Check hapax's own tables for inconsistent rows
    Verify {
        /// Print one JSON object per line
        #[arg(long)]
        json: bool,
    },
    /// Purge claims that are past their retention period; `run` does this every minute
    #[command(hide = true)]
    Purge,
    /// Reapply an event after fixing its applier; the original changes are not undone
    ApplyAgain(apply_again::ApplyAgainArgs),
    /// Explain a hold reason, CMQ error code or exit code
    Explain {
        /// A code such as `rejected`, `4440` or `3`. Omit to list all codes
        code: Option<String>,
    },
    /// Print a shell completion script
    Completions { shell: clap_complete::Shell },
    #[command(hide = true)]
    Man { directory: PathBuf },
}

/// Runs the full `hapax` command line with the appliers registered on `service`.
///
/// Parses the process arguments, runs the subcommand and returns its exit code.
pub fn main(service: Service) -> ExitCode {
    std::panic::set_hook(Box::new(|panic| {
        exit_if_stdout_failed(&panic.to_string());
        eprintln!("{panic}");
    }));
    let Cli { config, command } = Cli::parse();
    let is_default_file = config.is_none();
    let file = config.unwrap_or_else(|| "hapax.toml".into());
    let result = match command {
        Command::Init(args) => init::init(&file, args),
        Command::New { name } => new::new(&name),
        Command::Demo => demo::demo(),
        Command::Dev(args) if args.is_requested() => sandbox::sandbox(&args, is_default_file),
        Command::Dev(_) => dev::dev(service, &file),
        Command::Run => run::run(service, &file),
        Command::Emulator(args) => emulator::emulator(args),
        Command::Send(args) => send::send(&file, args),
        Command::Migrate => migrate::migrate(&service, &file),
        Command::Check => check::check(&service, &file),
        Command::Try(args) => try_event::try_event(&service, &file, &args),
        Command::Drill(args) => drill::drill(&service, &file, is_default_file, &args),
        Command::DrillWorker(args) => drill::worker(service, &file, &args),
        Command::Held(args) => held::held(&service, &file, args),
        Command::Outbox(args) => outbox::outbox(&file, &args),
        Command::Pause(args) => pause::pause(&file, &args),
        Command::Resume(args) => pause::resume(&file, &args),
        Command::Inspect(args) => inspect::inspect(&file, &args),
        Command::Verify { json } => verify::verify(&file, json),
        Command::Purge => purge::purge(&file),
        Command::ApplyAgain(args) => apply_again::apply_again(&service, &file, &args),
        Command::Explain { code } => explain::explain(code.as_deref()),
        Command::Completions { shell } => packaging::completions(Cli::command(), shell),
        Command::Man { directory } => packaging::man(Cli::command(), &directory),
    };
    let Err(Failure { text, code }) = result else { return ExitCode::SUCCESS };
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
        // Nothing is reading stderr, so a normal exit could block as well.
        Err(_) => std::process::exit(code.into()),
    }
}
