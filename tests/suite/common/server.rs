//! A database server that belongs to one test, which may stop and restart it.

use std::cell::RefCell;
use std::fs::File;
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use super::environment::required_env;
use super::kind::Kind;
use super::waiting::DEADLINE;

pub struct PrivateServer {
    kind: Kind,
    folder: tempfile::TempDir,
    port: u16,
    /// Extra command-line options.
    options: Vec<String>,
    /// Set for MySQL and MariaDB only; PostgreSQL runs as a daemon.
    process: RefCell<Option<Child>>,
}

impl PrivateServer {
    /// An empty server that runs on a free loopback port.
    pub fn start_new(kind: Kind) -> Self {
        Self::start_with(kind, |_| Vec::new())
    }

    /// `options` receives the server's directory and returns extra command-line options.
    pub fn start_with(kind: Kind, options: impl FnOnce(&Path) -> Vec<String>) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let options = options(folder.path());
        let port = free_port();
        let server = Self { kind, folder, port, options, process: RefCell::new(None) };
        if kind == Kind::Mysql {
            let new = required_env("TEST_MYSQL_DATA");
            run(Command::new("cp").args(["-r", &new, &server.data()]));
        }
        if is_root() {
            let path = server.folder.path().display().to_string();
            run(Command::new("chown").args(["-R", server.user(), &path]));
        }
        let data = server.data();
        match kind {
            Kind::Sqlite => panic!("SQLite has no server"),
            Kind::Postgres => {
                let options = ["--auth=trust", "--encoding=UTF8", "--locale=C.UTF-8"];
                run(server.postgres("initdb").args(["-D", &data, "-U", "hapax"]).args(options));
            }
            Kind::Mysql => {}
        }
        server.start();
        server
    }

    /// Starts a synchronous standby of this PostgreSQL server.
    pub fn standby(&self) -> Self {
        let folder = tempfile::tempdir().unwrap();
        if is_root() {
            run(Command::new("chown").arg(self.user()).arg(folder.path()));
        }
        let (options, process) = (Vec::new(), RefCell::new(None));
        let standby = Self { kind: self.kind, folder, port: free_port(), options, process };
        let (data, port) = (standby.data(), self.port.to_string());
        let source = ["-h", "127.0.0.1", "-p", &port, "-U", "hapax"];
        run(standby.postgres("pg_basebackup").args(["-D", &data, "-R"]).args(source));
        // The backup includes the primary's socket lock file, which is in the data directory.
        std::fs::remove_file(format!("{data}/.s.PGSQL.{port}.lock")).unwrap();
        standby.start();
        for sql in ["ALTER SYSTEM SET synchronous_standby_names = '*'", "SELECT pg_reload_conf()"] {
            run(self.postgres("psql").args(source).args(["-d", "postgres", "-qc", sql]));
        }
        standby
    }

    /// Promotes this standby and moves it to the port of the stopped primary.
    pub fn take_over_from(&mut self, primary: &Self) {
        self.promote();
        self.stop();
        self.port = primary.port;
        self.start();
    }

    pub fn kind(&self) -> Kind {
        self.kind
    }

    pub fn url(&self) -> String {
        let port = self.port;
        match self.kind {
            Kind::Mysql => format!("mysql://root@127.0.0.1:{port}/mysql"),
            _ => format!("postgres://hapax@127.0.0.1:{port}/postgres"),
        }
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    pub fn start(&self) {
        let (data, port) = (self.data(), self.port);
        if self.kind == Kind::Mysql {
            let mut command = self.as_user(required_env("TEST_MYSQL_SERVER").into());
            command.args(["--no-defaults", "--bind-address=127.0.0.1", "--skip-log-bin"]);
            command.args([format!("--port={port}"), format!("--datadir={data}")]);
            command.args([format!("--socket={data}/socket"), self.tmpdir()]).args(&self.options);
            command.stdout(Stdio::null()).stderr(File::create(self.log()).unwrap());
            *self.process.borrow_mut() = Some(command.spawn().unwrap());
            return self.wait_until_listening();
        }
        let more = self.options.join(" ");
        let options = format!("-p {port} -k {data} -c listen_addresses=127.0.0.1 {more}");
        let log = format!("{data}/log");
        let mut command = self.postgres("pg_ctl");
        run(command.args(["-D", &data, "-w", "-l", &log, "-o", &options, "start"]));
    }

    /// Each server needs its own directory: at startup MariaDB deletes all temporary table files
    /// there, even those of another running server.
    fn tmpdir(&self) -> String {
        format!("--tmpdir={}", self.folder.path().display())
    }

    /// Stops the server without a clean shutdown, to simulate a crash.
    pub fn stop(&self) {
        if let Some(mut process) = self.process.borrow_mut().take() {
            process.kill().unwrap();
            process.wait().unwrap();
        } else {
            run(self.postgres("pg_ctl").args(["-D", &self.data(), "-m", "immediate", "stop"]));
        }
    }

    /// Makes PostgreSQL a standby from its next start on.
    pub fn become_standby(&self) {
        std::fs::write(PathBuf::from(self.data()).join("standby.signal"), "").unwrap();
    }

    /// Makes a PostgreSQL standby a primary.
    pub fn promote(&self) {
        run(self.postgres("pg_ctl").args(["-D", &self.data(), "-w", "promote"]));
    }

    fn wait_until_listening(&self) {
        let start = Instant::now();
        while TcpStream::connect(("127.0.0.1", self.port)).is_err() {
            let log = || std::fs::read_to_string(self.log()).unwrap();
            let exit = self.process.borrow_mut().as_mut().unwrap().try_wait().unwrap();
            assert!(exit.is_none(), "the server exited during startup: {}", log());
            assert!(start.elapsed() < DEADLINE, "the server does not listen: {}", log());
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    fn data(&self) -> String {
        self.folder.path().join("data").display().to_string()
    }

    fn log(&self) -> PathBuf {
        self.folder.path().join("log")
    }

    fn user(&self) -> &'static str {
        match self.kind {
            Kind::Mysql => "mysql",
            _ => "postgres",
        }
    }

    fn postgres(&self, name: &str) -> Command {
        self.as_user(PathBuf::from(required_env("TEST_POSTGRES_BIN")).join(name))
    }

    fn as_user(&self, program: PathBuf) -> Command {
        let mut command = as_user(self.user(), program);
        command.current_dir(self.folder.path());
        command
    }
}

/// Runs `program` as `user` when the tests run as root, because the servers refuse to run as root.
/// `setpriv` does not fork, so killing the child kills the server.
pub fn as_user(user: &str, program: PathBuf) -> Command {
    if !is_root() {
        return Command::new(program);
    }
    let mut command = Command::new("setpriv");
    command.args(["--reuid", user, "--regid", user, "--init-groups", "--"]).arg(program);
    command
}

impl Drop for PrivateServer {
    fn drop(&mut self) {
        if let Some(mut process) = self.process.borrow_mut().take() {
            _ = process.kill();
            _ = process.wait();
        } else if self.kind == Kind::Postgres {
            let mut command = self.postgres("pg_ctl");
            command.args(["-D", &self.data(), "-m", "immediate", "stop"]);
            _ = command.stdout(Stdio::null()).stderr(Stdio::null()).status();
        }
    }
}

fn run(command: &mut Command) {
    let output = command.stdin(Stdio::null()).stdout(Stdio::null()).output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{command:?}: {errors}");
}

pub fn free_port() -> u16 {
    TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port()
}

fn is_root() -> bool {
    Command::new("id").arg("-u").output().unwrap().stdout == b"0\n"
}
