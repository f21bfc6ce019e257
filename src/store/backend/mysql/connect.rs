//! Opens MySQL and MariaDB connections, with a timeout and the encryption set by `ssl_mode`.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use diesel::prelude::*;
use url::Url;

use super::sql_mode;
use crate::sql::Dialect;
use crate::store::backend::info::BackendInfo;
use crate::store::backend::rows::{NumberRow, Setting, on_primary};
use crate::store::backend::traits::TransactionOps;

pub const KIND: BackendInfo = BackendInfo {
    feature: "mysql",
    dialect: Dialect::Mysql,
    has_time_types: true,
    reads_time_offsets: false,
    counts_upserts_twice: true,
    procedures_commit: true,
    has_one_writer: false,
    is_server: true,
    requires_database_name: true,
    parameters: &["unix_socket", "ssl_mode", "ssl_ca", "ssl_cert", "ssl_key"],
    connection_string,
    scratch_url,
    // MySQL assigns an unknown user a random authentication plugin, which 8.4 may have disabled.
    is_auth_failure: |text| text.contains("Access denied") || text.contains("' is not loaded"),
};

/// The client library treats `localhost` as a Unix socket and ignores the port, so a URL with a
/// port is rewritten to use 127.0.0.1.
fn connection_string(url: &str) -> String {
    let url = match url.strip_prefix("mariadb:") {
        Some(rest) => format!("mysql:{rest}"),
        None => url.to_owned(),
    };
    match url::Url::parse(&url) {
        Ok(mut parsed) if parsed.host_str() == Some("localhost") && parsed.port().is_some() => {
            _ = parsed.set_host(Some("127.0.0.1"));
            parsed.into()
        }
        _ => url,
    }
}

pub fn open(url: &str) -> Result<MysqlConnection, ConnectionError> {
    let mut connection = connect(url)?;
    sql_mode::disable_oracle_parser(&mut connection)
        .map_err(ConnectionError::CouldntSetupConfiguration)?;
    match reads_from_replica(&mut connection) {
        Ok(false) => Ok(connection),
        Ok(true) => {
            let reason = "a proxy sends reads inside transactions to a replica, which lags \
                behind; disable transaction splitting in the proxy (TencentDB has an \
                option for this)";
            Err(ConnectionError::BadConnection(reason.to_owned()))
        }
        Err(error) => Err(ConnectionError::CouldntSetupConfiguration(error)),
    }
}

/// Whether a proxy sends a transaction's reads to a replica and its writes to the primary.
fn reads_from_replica(connection: &mut MysqlConnection) -> QueryResult<bool> {
    let sql = diesel::sql_query(
        "SELECT CAST(CAST(@@global.read_only AS CHAR) NOT IN ('0', 'OFF') AS SIGNED) AS number",
    );
    let read: NumberRow = on_primary(connection, |connection| sql.get_result(connection))?;
    Ok(read.number > 0 && connection.verify("").is_ok())
}

fn scratch_url(url: &str, name: &str) -> String {
    let (path, query) =
        url.split_once('?').map_or((url, None), |(path, query)| (path, Some(query)));
    let server = path.rsplit_once('/').map_or(path, |(server, _)| server);
    let query = query.map(|query| format!("?{query}")).unwrap_or_default();
    format!("{server}/{name}{query}")
}

fn connect(target: &str) -> Result<MysqlConnection, ConnectionError> {
    let mut url = Url::parse(target)
        .map_err(|error| ConnectionError::InvalidConnectionUrl(error.to_string()))?;
    // Match diesel: the last duplicate parameter wins, and `ssl_mode` ignores case.
    let mut parameters: HashMap<String, String> = url.query_pairs().into_owned().collect();
    let mode = parameters.remove("ssl_mode").unwrap_or_default().to_lowercase();
    let accepts_any_certificate = mode == "required" && !parameters.contains_key("ssl_ca");
    // With MariaDB's client library, `required` verifies the certificate, and `preferred` logs in
    // unencrypted if the server has no TLS. So `preferred` is used only after the server has
    // presented a certificate.
    let mut connection = match establish(target) {
        Err(error) if accepts_any_certificate && is_certificate_error(&error) => {
            parameters.insert("ssl_mode".to_owned(), "preferred".to_owned());
            url.query_pairs_mut().clear().extend_pairs(parameters);
            establish(url.as_str())?
        }
        result => result?,
    };
    if matches!(mode.as_str(), "required" | "verify_ca" | "verify_identity") {
        require_encryption(&mut connection)?;
    }
    Ok(connection)
}

/// Matches the message, because connection errors have no code.
fn is_certificate_error(error: &ConnectionError) -> bool {
    let text = error.to_string().to_lowercase();
    text.contains("ssl") && (text.contains("certificate") || text.contains("verification"))
}

fn require_encryption(connection: &mut MysqlConnection) -> Result<(), ConnectionError> {
    let cipher: Setting = diesel::sql_query("SHOW SESSION STATUS LIKE 'Ssl_cipher'")
        .get_result(connection)
        .map_err(ConnectionError::CouldntSetupConfiguration)?;
    if cipher.value.is_empty() {
        let reason = "the connection is not encrypted, but the URL's ssl_mode requires it; enable \
                      TLS on the server";
        return Err(ConnectionError::BadConnection(reason.to_owned()));
    }
    Ok(())
}

/// The client library has no connection timeout of its own.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Limits the threads that are connecting, including those whose caller has timed out.
const MAX_CONNECTING: usize = 64;

fn establish(url: &str) -> Result<MysqlConnection, ConnectionError> {
    static CONNECTING: AtomicUsize = AtomicUsize::new(0);
    let failed = |text: String| ConnectionError::BadConnection(text);
    if CONNECTING.load(Ordering::Relaxed) >= MAX_CONNECTING {
        return Err(failed("too many connection attempts are still waiting for the server".into()));
    }
    CONNECTING.fetch_add(1, Ordering::Relaxed);
    let (sender, receiver) = std::sync::mpsc::sync_channel(1);
    let url = url.to_owned();
    std::thread::spawn(move || {
        _ = sender.send(MysqlConnection::establish(&url));
        CONNECTING.fetch_sub(1, Ordering::Relaxed);
    });
    let result = receiver.recv_timeout(CONNECT_TIMEOUT);
    result.map_err(|_| failed(format!("the server did not respond within {CONNECT_TIMEOUT:?}")))?
}
