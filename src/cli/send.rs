use std::io::{IsTerminal, Write};
use std::path::{Path, PathBuf};

use base64::prelude::{BASE64_STANDARD, Engine};
use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};

use super::context::{load_config, placeholder_credentials};
use super::event_file::{self, Sample};
use super::failure::{Failure, Result};
use super::output::{plural, printable};
use crate::cmq::{
    Client, CredentialProvider, Credentials, Endpoint, ErrorClass, MAX_BATCH_MESSAGES,
    MAX_MESSAGE_BYTES,
};

#[derive(Args)]
pub struct SendArgs {
    /// Message bodies; read from standard input if neither these nor --file are given
    bodies: Vec<String>,
    /// Send the messages in this file: one per line, or JSON, XML or Base64 over several lines;
    /// - is standard input
    #[arg(long, value_name = "FILE", conflicts_with = "bodies")]
    file: Option<PathBuf>,
    /// Send to this endpoint instead of the configured one, for example http://127.0.0.1:19324
    #[arg(long, value_name = "URL", requires = "queue")]
    endpoint: Option<String>,
    /// The queue to send to (default: the first configured queue)
    #[arg(long, value_name = "NAME")]
    queue: Option<String>,
    /// Encode bodies in Base64
    #[arg(long)]
    base64: bool,
    /// Deliver after this many seconds
    #[arg(long, value_name = "SECONDS", default_value_t = 0)]
    delay: u32,
}

struct Sender {
    client: Client,
    queue: String,
    base64: bool,
    /// When visible, the bar replaces the list of message ids.
    progress: ProgressBar,
}

pub fn send(config: &Path, args: SendArgs) -> Result {
    let is_file = |body: &&String| !body.trim_start().starts_with('{') && Path::new(body).is_file();
    if let Some(name) = args.bodies.iter().find(is_file) {
        let text = format!("{name} is a file; send its messages with --file {name}");
        return Err(Failure::usage(text));
    }
    actix::System::new().block_on(async move {
        let sender = sender(config, &args).await?;
        let SendArgs { mut bodies, file, delay, .. } = args;
        bodies.retain(|body| body != "-");
        let sent = if bodies.is_empty() {
            send_all(&sender, messages(file.as_deref().unwrap_or(Path::new("-")))?, delay).await?
        } else {
            send_all(&sender, bodies.iter().map(|body| Ok(Sample::inline(body))), delay).await?
        };
        sender.progress.finish_and_clear();
        eprintln!("sent {} to {}", plural(sent, "message"), sender.queue);
        Ok(())
    })
}

async fn sender(file: &Path, args: &SendArgs) -> Result<Sender> {
    let progress = progress_bar(args.file.as_deref()).unwrap_or_else(ProgressBar::hidden);
    if let Some(url) = &args.endpoint {
        let endpoint = Endpoint::parse(url).map_err(Failure::usage)?;
        let credentials = match Credentials::from_environment() {
            Err(_) if endpoint.loopback().is_some() => placeholder_credentials(),
            result => result.map_err(Failure::usage)?,
        };
        let client = Client::new(endpoint, credentials.into())?;
        let queue = args.queue.clone().expect("clap requires --queue with --endpoint");
        return Ok(Sender { client, queue, base64: args.base64, progress });
    }
    let config = load_config(file)?;
    let queue = match &args.queue {
        None => &config.queues[0],
        Some(name) => config.queue(name).ok_or_else(|| {
            Failure::usage(format!("{}: no [[queue]] has name = {name:?}", file.display()))
        })?,
    };
    let credentials = CredentialProvider::read(config.credentials.clone()).await;
    let credentials = credentials.map_err(Failure::usage)?;
    Ok(Sender {
        client: Client::new(queue.endpoint.clone(), credentials)?,
        queue: queue.name_at_endpoint().to_owned(),
        base64: args.base64 || config.places.legacy.base64_queues.contains(&queue.name),
        progress,
    })
}

/// A bar that counts the bytes of `file`. `None` if a script may be reading the message ids.
fn progress_bar(file: Option<&Path>) -> Option<ProgressBar> {
    let bytes = file.filter(|_| std::io::stdout().is_terminal())?.metadata().ok()?.len();
    let style = ProgressStyle::with_template("[{bar:30}] {msg}").expect("the template is valid");
    Some(ProgressBar::new(bytes).with_style(style.progress_chars("# ")))
}

fn messages(file: &Path) -> Result<impl Iterator<Item = Result<Sample, String>>> {
    if file == Path::new("-") {
        if std::io::stdin().is_terminal() {
            eprintln!("reading messages from the terminal, one per line; end with Ctrl-D");
        }
    } else if file.is_file() && !file.starts_with("/dev") {
        // Sending cannot be undone, so validate the whole file first.
        if let Some(error) = event_file::open(file)?.find_map(Result::err) {
            return Err(Failure::runtime(format!("{error}; nothing was sent")));
        }
    }
    event_file::open(file)
}

/// Sends in batches limited by count and size. Returns the number of messages sent.
async fn send_all(
    sender: &Sender,
    bodies: impl Iterator<Item = Result<Sample, String>>,
    delay: u32,
) -> Result<usize> {
    let (mut batch, mut bytes, mut sent, mut read) = (Vec::new(), 0, 0, 0);
    let mut has_seen_array = false;
    for sample in bodies {
        let Sample { origin, body, warning } = match sample {
            Ok(sample) => sample,
            Err(error) => {
                sent += send_batch(sender, &mut batch, delay, sent).await?;
                return Err(partial_failure(error, sent));
            }
        };
        if let Some(warning) = warning {
            sender
                .progress
                .suspend(|| eprintln!("warning: {origin}: {warning}; sending it unchanged"));
        } else if !has_seen_array && body.trim_ascii_start().starts_with(b"[") {
            has_seen_array = true;
            let note = "an array is sent as one message; envelope.split can split it";
            sender.progress.suspend(|| eprintln!("note: {origin}: {note}"));
        }
        read += body.len() as u64 + 1;
        let body = if sender.base64 { BASE64_STANDARD.encode(body).into_bytes() } else { body };
        if batch.len() == MAX_BATCH_MESSAGES || bytes + body.len() > MAX_MESSAGE_BYTES {
            sent += send_batch(sender, &mut batch, delay, sent).await?;
            sender.progress.set_position(read);
            sender.progress.set_message(plural(sent, "message"));
            bytes = 0;
        }
        bytes += body.len();
        batch.push(body);
    }
    sent += send_batch(sender, &mut batch, delay, sent).await?;
    Ok(sent)
}

fn partial_failure(error: impl std::fmt::Display, sent: usize) -> Failure {
    Failure::runtime(format!("{error}; {} already sent", plural(sent, "message")))
}

/// Halves the batch while the queue rejects it as too large. A queue's limit can be lower than the
/// protocol's.
async fn send_batch(
    sender: &Sender,
    batch: &mut Vec<Vec<u8>>,
    delay: u32,
    sent_before: usize,
) -> Result<usize> {
    let (mut sent, mut size) = (0, batch.len());
    while sent < batch.len() {
        let part = &batch[sent..batch.len().min(sent + size)];
        match sender.client.batch_send_message(&sender.queue, part, delay).await {
            Ok(ids) => {
                if sender.progress.is_hidden() {
                    // Ignore write errors, so that `| head` does not stop the sending.
                    ids.iter().for_each(|id| _ = writeln!(std::io::stdout(), "{}", printable(id)));
                }
                sent += part.len();
            }
            Err(error) if error.class() == ErrorClass::TooLarge && size > 1 => size /= 2,
            Err(error) => return Err(partial_failure(error, sent_before + sent)),
        }
    }
    batch.clear();
    Ok(sent)
}
