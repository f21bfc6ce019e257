//! A loopback TCP proxy that adds latency without limiting bandwidth.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use clap::Args;

#[derive(Args)]
pub struct DelayArgs {
    /// Loopback port to listen on
    #[arg(long)]
    listen: u16,
    /// Loopback port to forward to
    #[arg(long)]
    to: u16,
    /// Added round-trip latency in microseconds
    #[arg(long)]
    micros: u64,
}

pub fn delay(args: &DelayArgs) {
    let one_way = Duration::from_micros(args.micros / 2);
    let listener = TcpListener::bind(("127.0.0.1", args.listen)).unwrap();
    for client in listener.incoming().map_while(Result::ok) {
        let Ok(server) = TcpStream::connect(("127.0.0.1", args.to)) else { continue };
        for stream in [&client, &server] {
            stream.set_nodelay(true).unwrap();
        }
        let (from, to) = (client.try_clone().unwrap(), server.try_clone().unwrap());
        std::thread::spawn(move || forward(from, to, one_way));
        std::thread::spawn(move || forward(server, client, one_way));
    }
}

/// Forwards each chunk `delay` after it was read.
fn forward(mut from: TcpStream, to: TcpStream, delay: Duration) {
    let (sender, chunks) = channel::<(Instant, Vec<u8>)>();
    let writer = std::thread::spawn(move || {
        for (due, chunk) in chunks {
            std::thread::sleep(due.saturating_duration_since(Instant::now()));
            if (&to).write_all(&chunk).is_err() {
                break;
            }
        }
        _ = to.shutdown(Shutdown::Both);
    });
    let mut buffer = [0; 1 << 16];
    while let Ok(size @ 1..) = from.read(&mut buffer) {
        if sender.send((Instant::now() + delay, buffer[..size].to_vec())).is_err() {
            break;
        }
    }
    drop(sender);
    _ = writer.join();
}
