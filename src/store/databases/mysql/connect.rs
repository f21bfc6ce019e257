//! Opens a connection, with a timeout and the encryption that `ssl_mode` asks for.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use diesel::prelude::*;
use diesel::result::ConnectionError;
use url::Url;

use super::Setting;

pub(super) fn connect(target: &str) -> Result<MysqlConnection, ConnectionError> {
    let mut url = Url::parse(target)
        .map_err(|error| ConnectionError::InvalidConnectionUrl(error.to_string()))?;
    // As in diesel, the last of a repeated parameter counts and the mode is case-insensitive.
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

/// Connection errors have no code.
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

/// Longest wait for a new connection: the client library has no limit of its own.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Connections that may be under way at the same time, also such as nobody waits for any more.
const MAX_CONNECTING: usize = 64;

fn establish(url: &str) -> Result<MysqlConnection, ConnectionError> {
    static CONNECTING: AtomicUsize = AtomicUsize::new(0);
    let failed = |text: String| ConnectionError::BadConnection(text);
    if CONNECTING.load(Ordering::Relaxed) >= MAX_CONNECTING {
        return Err(failed("the server does not answer to earlier connections".to_owned()));
    }
    CONNECTING.fetch_add(1, Ordering::Relaxed);
    let (tell, told) = std::sync::mpsc::sync_channel(1);
    let url = url.to_owned();
    std::thread::spawn(move || {
        _ = tell.send(MysqlConnection::establish(&url));
        CONNECTING.fetch_sub(1, Ordering::Relaxed);
    });
    let answer = told.recv_timeout(CONNECT_TIMEOUT);
    answer.map_err(|_| failed(format!("the server has not answered for {CONNECT_TIMEOUT:?}")))?
}
