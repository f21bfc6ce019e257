//! Load generators and baselines used by `benches/run`.

mod common;
mod delay;
mod one_by_one;
mod receive;
mod round_trips;
mod send;
mod serve;

use clap::{Parser, Subcommand};

#[derive(Parser)]
#[command(about)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Fill a queue, or send to it at a fixed rate
    Send(send::SendArgs),
    /// Run hapax with a Rust applier and measure event latency
    Serve(serve::ServeArgs),
    /// Measure the baseline of one transaction per event, like pgbench
    OneByOne(one_by_one::OneByOneArgs),
    /// Run a TCP proxy that adds latency
    Delay(delay::DelayArgs),
    /// Run an HTTP server that accepts outbox messages
    Receive(receive::ReceiveArgs),
    /// Measure the minimum latency of a single event
    RoundTrips(round_trips::RoundTripsArgs),
}

fn main() {
    match Cli::parse().command {
        Command::Send(args) => send::send(args),
        Command::Serve(args) => serve::serve(args),
        Command::OneByOne(args) => one_by_one::one_by_one(&args),
        Command::Delay(args) => delay::delay(&args),
        Command::Receive(args) => receive::receive(&args),
        Command::RoundTrips(args) => round_trips::round_trips(&args),
    }
}
