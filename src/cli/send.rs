//! `hapax send`

use std::io::{IsTerminal, Write};
use std::path::{Path, PathBuf};

use base64::prelude::{BASE64_STANDARD, Engine};
use clap::Args;

use super::event_file::{self, Sample};
use super::{Failure, credentials_for, load};
use crate::cmq::{
    Client, CredentialProvider, Endpoint, ErrorClass, MAX_BATCH_MESSAGES, MAX_MESSAGE_BYTES,
};

#[derive(Args)]
pub struct SendArguments {
    /// Bodies to send; without any, and without --file, they are read from standard input
    bodies: Vec<String>,
    /// Send the messages in this file: one per line, or JSON, XML or Base64 over several lines;
    /// - is standard input
    #[arg(long, value_name = "FILE", conflicts_with = "bodies")]
    file: Option<PathBuf>,
    /// The endpoint, for example http://127.0.0.1:19324, instead of the configuration's
    #[arg(long, value_name = "URL", requires = "queue")]
    endpoint: Option<String>,
    /// The queue; by default the first one of the configuration
    #[arg(long, value_name = "NAME")]
    queue: Option<String>,
    /// Encode bodies in Base64
    #[arg(long)]
    base64: bool,
    /// Deliver after this many seconds
    #[arg(long, value_name = "SECONDS", default_value_t = 0)]
    delay: u32,
}

/// Where messages go.
struct Target {
    client: Client,
    queue: String,
    base64: bool,
    /// Length of the file that is sent, if somebody watches: how far it is shows instead of the messages' ids.
    watched_bytes: Option<u64>,
}

/// Characters of the bar that shows how far a file is.
const BAR_CHARS: u64 = 30;

pub fn send(config: &Path, arguments: SendArguments) -> Result<(), Failure> {
    let is_file = |body: &&String| !body.trim_start().starts_with('{') && Path::new(body).is_file();
    if let Some(name) = arguments.bodies.iter().find(is_file) {
        let text = format!("{name} is a file; send its messages with --file {name}");
        return Err(Failure::usage(text));
    }
    actix::System::new().block_on(async move {
        let target = target(config, &arguments).await?;
        let length = |file: &PathBuf| Some(std::fs::metadata(file).ok()?.len());
        let watched_bytes =
            arguments.file.as_ref().and_then(length).filter(|_| std::io::stdout().is_terminal());
        let target = Target { watched_bytes, ..target };
        let SendArguments { mut bodies, file, delay, .. } = arguments;
        // As elsewhere, standard input.
        bodies.retain(|body| body != "-");
        let sent = match (bodies.is_empty(), file) {
            (false, _) => {
                send_all(&target, bodies.iter().map(|body| Ok(Sample::inline(body))), delay).await?
            }
            (true, file) => {
                send_all(&target, messages(file.as_deref().unwrap_or(Path::new("-")))?, delay)
                    .await?
            }
        };
        let queue = &target.queue;
        target.show(0, 0);
        eprintln!("sent {sent} message{} to {queue}", if sent == 1 { "" } else { "s" });
        Ok(())
    })
}

async fn target(file: &Path, arguments: &SendArguments) -> Result<Target, Failure> {
    if let Some(url) = &arguments.endpoint {
        let endpoint = Endpoint::parse(url).map_err(Failure::usage)?;
        let credentials = credentials_for(&endpoint).map_err(Failure::usage)?;
        let client = Client::new(endpoint, credentials.into()).map_err(Failure::running)?;
        let queue = arguments.queue.clone().expect("clap demands it with --endpoint");
        return Ok(Target { client, queue, base64: arguments.base64, watched_bytes: None });
    }
    let config = load(file)?;
    let queue = match &arguments.queue {
        None => &config.queues[0],
        Some(name) => config.queue(name).ok_or_else(|| {
            Failure::usage(format!("{}: queue: there is none of the name {name:?}", file.display()))
        })?,
    };
    let credentials = CredentialProvider::read(config.credentials.clone()).await;
    let credentials = credentials.map_err(Failure::usage)?;
    Ok(Target {
        client: Client::new(queue.endpoint.clone(), credentials).map_err(Failure::running)?,
        queue: queue.name_at_endpoint().to_owned(),
        base64: arguments.base64 || config.places.legacy.base64_queues.contains(&queue.name),
        watched_bytes: None,
    })
}

impl Target {
    /// Shows how far a file is, in the line that it was shown in before; with nothing sent, the line goes.
    fn show(&self, read: u64, sent: usize) {
        let Some(length) = self.watched_bytes else { return };
        if sent == 0 {
            return eprint!("\r\x1b[K");
        }
        let done = (BAR_CHARS * read / length.max(1)).min(BAR_CHARS) as usize;
        let (done, left) = ("#".repeat(done), " ".repeat(BAR_CHARS as usize - done));
        eprint!("\r[{done}{left}] {sent} messages");
    }
}

/// The messages in a file or in standard input.
fn messages(file: &Path) -> Result<impl Iterator<Item = Result<Sample, String>>, Failure> {
    if file == Path::new("-") {
        if std::io::stdin().is_terminal() {
            eprintln!("reading messages from the terminal, one per line; end with Ctrl-D");
        }
    } else if file.is_file() && !file.starts_with("/dev") {
        // Sending cannot be undone, so check a file that can be read twice before starting.
        if let Some(error) = event_file::open(file)?.find_map(Result::err) {
            return Err(Failure::running(format!("{error}; nothing was sent")));
        }
    }
    event_file::open(file)
}

/// Sends in batches, bounded by number and by bytes; prints a message id a line. Returns how many.
async fn send_all(
    target: &Target,
    bodies: impl Iterator<Item = Result<Sample, String>>,
    delay: u32,
) -> Result<usize, Failure> {
    let (mut batch, mut bytes, mut sent, mut read) = (Vec::new(), 0, 0, 0);
    let mut has_seen_array = false;
    for sample in bodies {
        let Sample { origin, body, warning } = match sample {
            Ok(sample) => sample,
            Err(error) => {
                sent += send_batch(target, &mut batch, delay, sent).await?;
                return Err(Failure::running(format!("{error}; messages sent before it: {sent}")));
            }
        };
        if let Some(warning) = warning {
            eprintln!("warning: {origin}: {warning}; sending it unchanged");
        } else if !has_seen_array && body.trim_ascii_start().starts_with(b"[") {
            has_seen_array = true;
            eprintln!("note: {origin}: an array is one message; envelope.split reads its elements");
        }
        read += body.len() as u64 + 1;
        let body = if target.base64 { BASE64_STANDARD.encode(body).into_bytes() } else { body };
        if batch.len() == MAX_BATCH_MESSAGES || bytes + body.len() > MAX_MESSAGE_BYTES {
            sent += send_batch(target, &mut batch, delay, sent).await?;
            target.show(read, sent);
            bytes = 0;
        }
        bytes += body.len();
        batch.push(body);
    }
    sent += send_batch(target, &mut batch, delay, sent).await?;
    Ok(sent)
}

/// A queue may take less at once than the protocol allows: then the batch goes in halves.
async fn send_batch(
    target: &Target,
    batch: &mut Vec<Vec<u8>>,
    delay: u32,
    sent_before: usize,
) -> Result<usize, Failure> {
    let (mut sent, mut size) = (0, batch.len());
    while sent < batch.len() {
        let part = &batch[sent..batch.len().min(sent + size)];
        match target.client.batch_send_message(&target.queue, part, delay).await {
            Ok(ids) => {
                // Whoever reads no more ids wants the messages sent all the same.
                let told = ids.iter().filter(|_| target.watched_bytes.is_none());
                told.for_each(|id| _ = writeln!(std::io::stdout(), "{id}"));
                sent += part.len();
            }
            Err(error) if error.class() == ErrorClass::TooLarge && size > 1 => size /= 2,
            Err(error) => {
                let before = sent_before + sent;
                let text = format!("{error}; {before} messages were sent before");
                return Err(Failure::running(text));
            }
        }
    }
    batch.clear();
    Ok(sent)
}
