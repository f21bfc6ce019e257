use std::path::Path;

use diesel::prelude::*;

use crate::sql::Dialect;
use crate::store::backend::info::BackendInfo;

/// Defaults that detect an unresponsive server within 30 seconds. The URL can override them.
const DEFAULT_TIMEOUTS: &[(&str, u32)] = &[
    ("connect_timeout", 10),
    ("keepalives_idle", 10),
    ("keepalives_interval", 5),
    ("keepalives_count", 3),
    ("tcp_user_timeout", 30_000),
];

pub const KIND: BackendInfo = BackendInfo {
    feature: "postgres",
    dialect: Dialect::Postgres,
    has_time_types: true,
    reads_time_offsets: true,
    counts_upserts_twice: false,
    procedures_commit: false,
    has_one_writer: false,
    is_server: true,
    requires_database_name: false,
    parameters: PARAMETERS,
    connection_string: str::to_owned,
    scratch_url,
    is_auth_failure: |text| text.contains("authentication failed"),
};

/// The relevant subset of "Parameter Key Words" in the PostgreSQL manual.
const PARAMETERS: &[&str] = &[
    "application_name",
    "channel_binding",
    "connect_timeout",
    "host",
    "hostaddr",
    "keepalives",
    "keepalives_count",
    "keepalives_idle",
    "keepalives_interval",
    "load_balance_hosts",
    "options",
    "password",
    "passfile",
    "port",
    "sslcert",
    "sslcrl",
    "sslkey",
    "sslmode",
    "sslnegotiation",
    "sslpassword",
    "sslrootcert",
    "sslsni",
    "ssl_max_protocol_version",
    "ssl_min_protocol_version",
    "target_session_attrs",
    "tcp_user_timeout",
    "user",
];

/// Where distributions keep the server's socket; the bundled client library looks in /tmp.
const SOCKET_DIRECTORY: &str = "/var/run/postgresql";
/// Common locations of the system's CA certificates, which the bundled TLS library does not search.
const SYSTEM_ROOTS: [&str; 3] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
];

const USE_SYSTEM_ROOTS: &str = "sslrootcert=system";

/// Sets both `search_path` and `application_name` to the schema's name.
fn scratch_url(url: &str, name: &str) -> String {
    let separator = if url.contains('?') { '&' } else { '?' };
    format!("{url}{separator}options=-csearch_path%3D{name}&application_name={name}")
}

pub fn open(url: &str) -> Result<PgConnection, ConnectionError> {
    let mut url = url.to_owned();
    // Public CAs issue certificates to anyone, so libpq requires host name verification with them.
    if url.contains(USE_SYSTEM_ROOTS) && !url.contains("sslmode=") {
        url.push_str("&sslmode=verify-full");
    }
    if url.contains("sslmode=verify-full")
        && let Some(roots) = SYSTEM_ROOTS.iter().find(|roots| Path::new(roots).exists())
    {
        url = url.replace(USE_SYSTEM_ROOTS, &format!("sslrootcert={roots}"));
    }
    let has_host = url::Url::parse(&url).is_ok_and(|url| url.has_host());
    let mut add = |key: &str, value: &str| {
        if !url.contains(&format!("{key}=")) {
            let separator = if url.contains('?') { '&' } else { '?' };
            url.push_str(&format!("{separator}{key}={value}"));
        }
    };
    DEFAULT_TIMEOUTS.iter().for_each(|(key, value)| add(key, &value.to_string()));
    if !has_host && Path::new(SOCKET_DIRECTORY).exists() {
        add("host", SOCKET_DIRECTORY);
    }
    PgConnection::establish(&url)
}
