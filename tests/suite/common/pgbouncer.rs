//! A pooling proxy that may run each transaction on a different server connection.

use std::net::TcpStream;
use std::process::{Child, Stdio};
use std::time::Instant;

use super::process::run;
use super::server::{as_user, free_port};
use super::waiting::DEADLINE;

/// Connections to the server that all clients share.
pub const SERVER_CONNECTIONS: i64 = 3;

/// A PgBouncer in transaction mode, on a free loopback port.
pub struct PgBouncer {
    process: Child,
    pub port: u16,
    _folder: tempfile::TempDir,
}

impl PgBouncer {
    pub fn in_front_of(url: &url::Url) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let port = free_port();
        let path = folder.path().display();
        let users = format!("\"{}\" \"\"\n", url.username());
        std::fs::write(folder.path().join("users.txt"), users).unwrap();
        let server_port = url.port().unwrap();
        let settings = format!(
            "[databases]\n* = host=127.0.0.1 port={server_port}\n[pgbouncer]\n\
             listen_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\n\
             auth_type = trust\nauth_file = {path}/users.txt\n\
             pool_mode = transaction\ndefault_pool_size = {SERVER_CONNECTIONS}\n\
             ignore_startup_parameters = extra_float_digits,options\n"
        );
        let file = folder.path().join("pgbouncer.ini");
        std::fs::write(&file, settings).unwrap();
        let open = ["-R", "a+rX"].map(str::to_owned);
        assert_eq!(run(std::process::Command::new("chmod").args(open).arg(folder.path())).0, 0);
        let mut command = as_user("postgres", "/usr/sbin/pgbouncer".into());
        command.arg("--quiet").arg(file).stdout(Stdio::null()).stderr(Stdio::null());
        let process = command.spawn().unwrap();
        let start = Instant::now();
        while TcpStream::connect(("127.0.0.1", port)).is_err() {
            assert!(start.elapsed() < DEADLINE, "PgBouncer did not start listening");
            std::thread::sleep(std::time::Duration::from_millis(10));
        }
        Self { process, port, _folder: folder }
    }
}

impl Drop for PgBouncer {
    fn drop(&mut self) {
        _ = self.process.kill();
        _ = self.process.wait();
    }
}
