//! A URL that requires TLS never connects without it, and certificates are verified.

use std::path::Path;
use std::process::Command;

use crate::common::{
    DEADLINE, Database, Kind, PrivateServer, Process, SECRET_ID, SECRET_KEY, block_on, emulator,
    free_port, hapax, left_in, run, store_at,
};

/// Writes a self-signed certificate and its key to the files `certificate` and `key`.
fn make_certificate(folder: &Path) {
    let mut command = Command::new("openssl");
    command.args(["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2"]);
    command.args(["-subj", "/CN=127.0.0.1", "-addext", "subjectAltName=IP:127.0.0.1"]);
    command.args(["-addext", "basicConstraints=critical,CA:FALSE"]);
    command.arg("-out").arg(folder.join("certificate")).arg("-keyout").arg(folder.join("key"));
    let (code, _, errors) = run(&mut command);
    assert_eq!(code, 0, "{errors}");
}

fn connects(url: &str) -> Result<(), String> {
    store_at(url).run_alone(|_| ()).map_err(|error| error.to_string())
}

#[test]
fn mysql_enforces_ssl_mode() {
    let folder = tempfile::tempdir().unwrap();
    make_certificate(folder.path());
    let certificate = folder.path().join("certificate").display().to_string();
    let server = PrivateServer::start_with(Kind::Mysql, |server_dir| {
        for name in ["certificate", "key"] {
            std::fs::copy(folder.path().join(name), server_dir.join(name)).unwrap();
        }
        let path = |name: &str| server_dir.join(name).display().to_string();
        vec![format!("--ssl-cert={}", path("certificate")), format!("--ssl-key={}", path("key"))]
    });
    let url = server.url();
    connects(&url).unwrap();
    connects(&format!("{url}?ssl_mode=verify_ca&ssl_ca={certificate}")).unwrap();
    let other = tempfile::tempdir().unwrap();
    make_certificate(other.path());
    let wrong_ca = format!("required&ssl_ca={}", other.path().join("certificate").display());
    for mode in ["verify_ca", "verify_identity", &wrong_ca] {
        let unknown = connects(&format!("{url}?ssl_mode={mode}")).unwrap_err();
        assert!(unknown.contains("certificate"), "{mode}: {unknown}");
    }
    Database::on(&server)
        .batch("CREATE USER tls@'%' IDENTIFIED BY 'p' REQUIRE SSL; GRANT SELECT ON *.* TO tls@'%'");
    for mode in ["required", "REQUIRED"] {
        connects(&format!("{}?ssl_mode={mode}", url.replace("root@", "tls:p@"))).unwrap();
    }

    // MySQL, and MariaDB since 11.4, generate a certificate unless TLS is disabled.
    let no_encryption = |_: &Path| vec!["--loose-skip-ssl".into(), "--tls-version=".into()];
    let plaintext = PrivateServer::start_with(Kind::Mysql, no_encryption);
    connects(&format!("{}?ssl_mode=disabled", plaintext.url())).unwrap();
    // An attempt to log in unencrypted would fail with "Access denied" instead.
    let url = plaintext.url().replace("root@", "root:wrong@");
    for mode in ["required", "REQUIRED", "verify_ca", "verify_identity"] {
        let refused = connects(&format!("{url}?ssl_mode={mode}")).unwrap_err();
        assert!(refused.contains("SSL") || refused.contains("not encrypted"), "{refused}");
    }
}

#[test]
fn postgres_enforces_sslmode() {
    let folder = tempfile::tempdir().unwrap();
    make_certificate(folder.path());
    let certificate = folder.path().join("certificate").display().to_string();
    let server = PrivateServer::start_with(Kind::Postgres, |server_dir| {
        for name in ["certificate", "key"] {
            std::fs::copy(folder.path().join(name), server_dir.join(name)).unwrap();
        }
        let mut chmod = Command::new("chmod");
        assert_eq!(run(chmod.arg("600").arg(server_dir.join("key"))).0, 0);
        let path = |name: &str| server_dir.join(name).display().to_string();
        let (certificate, key) = (path("certificate"), path("key"));
        vec![format!("-c ssl=on -c ssl_cert_file={certificate} -c ssl_key_file={key}")]
    });
    let url = server.url();
    connects(&format!("{url}?sslmode=verify-full&sslrootcert={certificate}")).unwrap();
    let unknown = connects(&format!("{url}?sslmode=verify-full&sslrootcert=system")).unwrap_err();
    assert!(unknown.contains("certificate verify failed"), "system roots must load: {unknown}");
    let plaintext = PrivateServer::start_new(Kind::Postgres);
    let refused = connects(&format!("{}?sslmode=require", plaintext.url())).unwrap_err();
    assert!(refused.contains("SSL"), "{refused}");
}

#[test]
fn queue_certificates_are_verified_against_the_system_roots() {
    block_on(async {
        let emulator = emulator(&["orders"]);
        let url: url::Url = emulator.endpoint().parse().unwrap();
        let send = move || send_by_tls(url.port().unwrap());
        tokio::task::spawn_blocking(send).await.unwrap();
        assert_eq!(left_in(&emulator, "orders"), 1);
    });
}

/// Sends two messages through a TLS proxy. Only the second sender trusts its certificate.
fn send_by_tls(plain_port: u16) {
    let folder = tempfile::tempdir().unwrap();
    make_certificate(folder.path());
    let path = |name: &str| folder.path().join(name).display().to_string();
    let port = free_port();
    let listen = format!(
        "OPENSSL-LISTEN:{port},bind=127.0.0.1,reuseaddr,fork,verify=0,cert={},key={}",
        path("certificate"),
        path("key")
    );
    let mut socat = Command::new("socat");
    socat.args([listen, format!("TCP:127.0.0.1:{plain_port}")]);
    let _socat = Process::start(socat);
    let start = std::time::Instant::now();
    while std::net::TcpStream::connect(("127.0.0.1", port)).is_err() {
        assert!(start.elapsed() < DEADLINE, "socat did not start listening");
        std::thread::sleep(std::time::Duration::from_millis(10));
    }
    let send = || {
        let mut command = hapax();
        let endpoint = format!("https://127.0.0.1:{port}");
        command.args(["send", "--endpoint", &endpoint, "--queue", "orders", "x"]);
        command.env("TENCENTCLOUD_SECRET_ID", SECRET_ID).env("TENCENTCLOUD_SECRET_KEY", SECRET_KEY);
        command
    };
    let (code, _, errors) = run(&mut send());
    assert!(code == 1 && errors.contains("certificate"), "{errors}");
    let (code, _, errors) = run(send().env("SSL_CERT_FILE", path("certificate")));
    assert_eq!(code, 0, "{errors}");
}
