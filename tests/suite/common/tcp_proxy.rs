//! A TCP proxy for a database that counts round trips and can disconnect around COMMIT.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// Fragments that identify the commit of a batch, on PostgreSQL and on MySQL.
const COMMITS: [&[u8]; 2] = [
    b"the rules changed' ELSE '1' END AS integer); COMMIT",
    b"; DELETE FROM processed_event_open WHERE id = ",
];

/// When the proxy cuts the connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cut {
    Never,
    /// The server never sees the COMMIT.
    BeforeCommit,
    /// The server commits, but its response is lost.
    AfterCommit,
}

/// A proxy on a loopback port that cuts the connection at every n-th commit.
pub struct TcpProxy {
    pub port: u16,
    is_stalled: Arc<AtomicBool>,
    cuts: Arc<AtomicUsize>,
    round_trips: Arc<AtomicUsize>,
}

impl TcpProxy {
    pub fn start(server_port: u16, cut: Cut, every: usize) -> Self {
        Self::with_listener(TcpListener::bind("127.0.0.1:0").unwrap(), server_port, cut, every)
    }

    pub fn with_listener(listener: TcpListener, server_port: u16, cut: Cut, every: usize) -> Self {
        let port = listener.local_addr().unwrap().port();
        let (commits, cuts) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
        let round_trips = Arc::new(AtomicUsize::new(0));
        let (counted, trips) = (cuts.clone(), round_trips.clone());
        let is_stalled = Arc::new(AtomicBool::new(false));
        let stalled = is_stalled.clone();
        std::thread::spawn(move || {
            for client in listener.incoming().map_while(Result::ok) {
                let Ok(server) = TcpStream::connect(("127.0.0.1", server_port)) else { continue };
                let (commits, cuts, trips) = (commits.clone(), counted.clone(), trips.clone());
                let stalled = stalled.clone();
                std::thread::spawn(move || {
                    relay(&client, &server, cut, every, &commits, &cuts, &trips, &stalled);
                });
            }
        });
        Self { port, is_stalled, cuts, round_trips }
    }

    /// While stalled, the proxy holds back all traffic but keeps connections open.
    pub fn set_stalled(&self, is_stalled: bool) {
        self.is_stalled.store(is_stalled, Ordering::SeqCst);
    }

    /// The number of connections cut so far.
    pub fn cuts(&self) -> usize {
        self.cuts.load(Ordering::Relaxed)
    }

    pub fn round_trips(&self) -> usize {
        self.round_trips.load(Ordering::SeqCst)
    }
}

#[allow(clippy::too_many_arguments)]
fn relay(
    client: &TcpStream,
    server: &TcpStream,
    cut: Cut,
    every: usize,
    commits: &AtomicUsize,
    cuts: &AtomicUsize,
    round_trips: &AtomicUsize,
    is_stalled: &AtomicBool,
) {
    let wait_while_stalled = || {
        while is_stalled.load(Ordering::SeqCst) {
            std::thread::sleep(std::time::Duration::from_millis(10));
        }
    };
    let is_cut = AtomicUsize::new(0);
    let has_responded = AtomicBool::new(true);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut buffer = [0; 1 << 16];
            while let Ok(size @ 1..) = (&*server).read(&mut buffer) {
                wait_while_stalled();
                has_responded.store(true, Ordering::SeqCst);
                if is_cut.load(Ordering::SeqCst) == 1
                    || (&*client).write_all(&buffer[..size]).is_err()
                {
                    break;
                }
            }
            close(client, server);
        });
        let mut buffer = [0; 1 << 16];
        while let Ok(size @ 1..) = (&*client).read(&mut buffer) {
            wait_while_stalled();
            let chunk = &buffer[..size];
            if has_responded.swap(false, Ordering::SeqCst) {
                round_trips.fetch_add(1, Ordering::SeqCst);
            }
            let is_commit = COMMITS
                .iter()
                .any(|commit| chunk.windows(commit.len()).any(|window| window == *commit));
            if cut != Cut::Never
                && is_commit
                && commits.fetch_add(1, Ordering::SeqCst) % every == every - 1
            {
                cuts.fetch_add(1, Ordering::SeqCst);
                if cut == Cut::BeforeCommit {
                    break;
                }
                is_cut.store(1, Ordering::SeqCst);
            }
            if (&*server).write_all(chunk).is_err() {
                break;
            }
        }
        if is_cut.load(Ordering::SeqCst) == 0 {
            close(client, server);
        }
    });
}

fn close(client: &TcpStream, server: &TcpStream) {
    _ = client.shutdown(Shutdown::Both);
    _ = server.shutdown(Shutdown::Both);
}
