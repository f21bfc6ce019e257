//! A read/write splitting proxy like that of TencentDB for MySQL: reads go to the replica.

use std::io::{ErrorKind, Read, Result, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// The bit set in the IDs of statements that were prepared on the replica.
const REPLICA_BIT: u8 = 0x40;

/// The first byte of a packet from the client.
mod command {
    pub const QUERY: u8 = 0x03;
    pub const PREPARE: u8 = 0x16;
    /// Most commands from `EXECUTE` to `FETCH` carry a prepared statement ID.
    pub const EXECUTE: u8 = 0x17;
    pub const FETCH: u8 = 0x1c;
}

/// The proxy runs until the test process exits.
pub struct Splitter {
    pub port: u16,
    reads: Arc<AtomicUsize>,
}

impl Splitter {
    /// With `split_transactions`, reads inside a transaction also go to the replica.
    pub fn start(primary: u16, replica: u16, split_transactions: bool) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let reads = Arc::new(AtomicUsize::new(0));
        let counted = reads.clone();
        std::thread::spawn(move || {
            for client in listener.incoming().map_while(Result::ok) {
                let reads = counted.clone();
                std::thread::spawn(move || {
                    let socket = client.try_clone()?;
                    let ended = split(client, [primary, replica], split_transactions, &reads);
                    socket.shutdown(Shutdown::Both).and(ended)
                });
            }
        });
        Self { port, reads }
    }

    /// The number of statements sent to the replica.
    pub fn reads(&self) -> usize {
        self.reads.load(Ordering::SeqCst)
    }
}

fn split(
    mut client: TcpStream,
    ports: [u16; 2],
    split_transactions: bool,
    reads: &AtomicUsize,
) -> Result<()> {
    let connect = |port| TcpStream::connect(("127.0.0.1", port));
    let (mut primary, mut replica) = (connect(ports[0])?, connect(ports[1])?);
    // Without a password, the same handshake response is valid for both servers.
    client.write_all(&packet(&mut primary)?)?;
    packet(&mut replica)?;
    let response = packet(&mut client)?;
    primary.write_all(&response)?;
    replica.write_all(&response)?;
    client.write_all(&packet(&mut primary)?)?;
    packet(&mut replica)?;

    let expects_statement_id = Arc::new(AtomicBool::new(false));
    relay(&primary, &client, Arc::default())?;
    relay(&replica, &client, expects_statement_id.clone())?;
    let mut is_in_transaction = false;
    loop {
        let mut packet = packet(&mut client)?;
        let text = String::from_utf8_lossy(&packet[5..]).to_ascii_uppercase();
        let is_read = match packet[4] {
            command::QUERY | command::PREPARE => {
                is_read_only(&text) && (split_transactions || !is_in_transaction)
            }
            command::EXECUTE..=command::FETCH => {
                packet.get(8).is_some_and(|number| number & REPLICA_BIT != 0)
            }
            _ => false,
        };
        if packet[4] == command::QUERY {
            text.split(';')
                .for_each(|statement| track_transaction(statement.trim(), &mut is_in_transaction));
        }
        if !is_read {
            primary.write_all(&packet)?;
            continue;
        }
        match packet[4] {
            command::QUERY => {}
            command::PREPARE => expects_statement_id.store(true, Ordering::SeqCst),
            _ => packet[8] &= !REPLICA_BIT,
        }
        reads.fetch_add(1, Ordering::SeqCst);
        replica.write_all(&packet)?;
    }
}

fn is_read_only(text: &str) -> bool {
    let locks = ["FOR UPDATE", "FOR SHARE", "LOCK IN SHARE MODE", "/*FORCE_MASTER*/"];
    text.trim_start().starts_with("SELECT")
        && !text.contains(';')
        && !locks.iter().any(|lock| text.contains(lock))
}

fn track_transaction(statement: &str, is_in_transaction: &mut bool) {
    if statement.starts_with("START TRANSACTION") || statement == "BEGIN" {
        *is_in_transaction = true;
    }
    let is_partial_rollback = statement.starts_with("ROLLBACK TO");
    if statement.starts_with("COMMIT") || statement.starts_with("ROLLBACK") && !is_partial_rollback
    {
        *is_in_transaction = false;
    }
}

/// Forwards a server's responses to the client. Responses of the two servers cannot interleave,
/// because the client sends one request at a time.
fn relay(
    server: &TcpStream,
    client: &TcpStream,
    expects_statement_id: Arc<AtomicBool>,
) -> Result<()> {
    let (mut server, mut client) = (server.try_clone()?, client.try_clone()?);
    std::thread::spawn(move || -> Result<()> {
        loop {
            let mut packet = match packet(&mut server) {
                Ok(packet) => packet,
                Err(error) => {
                    _ = client.shutdown(Shutdown::Both);
                    return Err(error);
                }
            };
            if expects_statement_id.swap(false, Ordering::SeqCst) && packet[4] == 0 {
                packet[8] |= REPLICA_BIT;
            }
            client.write_all(&packet)?;
        }
    });
    Ok(())
}

/// Reads one packet, including its header: a 3-byte length and a sequence number.
fn packet(from: &mut TcpStream) -> Result<Vec<u8>> {
    let mut packet = vec![0; 4];
    from.read_exact(&mut packet)?;
    let length = u32::from_le_bytes([packet[0], packet[1], packet[2], 0]) as usize;
    if length == 0xff_ffff {
        return Err(ErrorKind::Unsupported.into());
    }
    packet.resize(4 + length, 0);
    from.read_exact(&mut packet[4..])?;
    Ok(packet)
}
