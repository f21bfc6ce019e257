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
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Fill a queue, or send to it at a fixed rate
    Send(send::SendArguments),
    /// Run hapax with a Rust applier and measure event latency
    Serve(serve::ServeArguments),
    /// Measure the baseline of one transaction per event, like pgbench
    OneByOne(one_by_one::OneByOneArguments),
    /// Run a TCP proxy that adds latency
    Delay(delay::DelayArguments),
    /// Run an HTTP server that accepts outbox messages
    Receive(receive::ReceiveArguments),
    /// Measure the minimum latency of a single event
    RoundTrips(round_trips::RoundTripsArguments),
}

fn main() {
    match Arguments::parse().command {
        Command::Send(arguments) => send::send(arguments),
        Command::Serve(arguments) => serve::serve(arguments),
        Command::OneByOne(arguments) => one_by_one::one_by_one(&arguments),
        Command::Delay(arguments) => delay::delay(&arguments),
        Command::Receive(arguments) => receive::receive(&arguments),
        Command::RoundTrips(arguments) => round_trips::round_trips(&arguments),
    }
}
