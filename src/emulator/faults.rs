use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Mutex;
use std::time::Duration;

use actix_web::HttpResponse;
use actix_web::http::StatusCode;
use actix_web::web::Bytes;
use futures_util::{StreamExt, stream};

use crate::support::sync::lock;

const CHUNK_BYTES: usize = 64 << 10;
/// A silent server responds after this time, so that no test waits forever.
const MAX_SILENCE: Duration = Duration::from_secs(120);

/// A fault in one request. Only the last three variants execute the request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    /// An API error with this code.
    Refuse(i64),
    /// A gateway's HTML page with this HTTP status.
    Gateway(u16),
    Html,
    /// A response of this many bytes.
    Huge(usize),
    Silence,
    /// The connection is reset before the response body.
    LoseResponse,
    /// The connection is reset halfway through the response body.
    Truncate,
    /// The response arrives byte by byte at this interval.
    Drip(Duration),
}

impl Fault {
    pub(super) fn executes_request(&self) -> bool {
        matches!(self, Self::LoseResponse | Self::Truncate | Self::Drip(_))
    }
}

#[derive(Default)]
pub(super) struct Faults(Mutex<VecDeque<(String, Fault)>>);

impl Faults {
    pub fn add(&self, action: &str, fault: &Fault, times: usize) {
        let mut faults = lock(&self.0);
        faults.extend(std::iter::repeat_n((action.to_owned(), fault.clone()), times));
    }

    pub fn clear(&self) {
        lock(&self.0).clear();
    }

    pub fn take(&self, action: &str) -> Option<Fault> {
        let mut faults = lock(&self.0);
        let index = faults.iter().position(|(of, _)| of == action)?;
        faults.remove(index).map(|(_, fault)| fault)
    }
}

pub(super) async fn respond(fault: Fault, response: String) -> HttpResponse {
    match fault {
        Fault::Refuse(code) => {
            HttpResponse::Ok().body(format!(r#"{{"code":{code},"message":"injected"}}"#))
        }
        Fault::Gateway(status) => {
            let status = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY);
            HttpResponse::build(status).content_type("text/html").body("<h1>bad gateway</h1>")
        }
        Fault::Html => HttpResponse::Ok().content_type("text/html").body("<h1>welcome</h1>"),
        Fault::Huge(bytes) => {
            let chunks = bytes.div_ceil(CHUNK_BYTES);
            let chunk = Bytes::from(vec![b' '; CHUNK_BYTES]);
            let body = stream::iter(std::iter::repeat_n(Ok::<_, Infallible>(chunk), chunks));
            HttpResponse::Ok().streaming(body)
        }
        Fault::Silence => {
            tokio::time::sleep(MAX_SILENCE).await;
            HttpResponse::Ok().finish()
        }
        Fault::LoseResponse => reset_after(String::new()),
        Fault::Truncate => reset_after(response[..response.len() / 2].to_owned()),
        Fault::Drip(pause) => {
            let bytes = stream::iter(response.into_bytes()).then(move |byte| async move {
                tokio::time::sleep(pause).await;
                Ok::<_, Infallible>(Bytes::from(vec![byte]))
            });
            HttpResponse::Ok().streaming(bytes)
        }
    }
}

/// A body that ends in an error, so actix-web drops the connection.
fn reset_after(start: String) -> HttpResponse {
    let error = std::io::Error::from(std::io::ErrorKind::ConnectionReset);
    HttpResponse::Ok().streaming(stream::iter([Ok(Bytes::from(start)), Err(error)]))
}
