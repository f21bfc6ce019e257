//! Structured logging to standard error. A background thread does the writing and drops lines if
//! the reader is slow, so that logging never blocks the service.

use std::io::{IsTerminal, Write};

use tracing_appender::non_blocking::{NonBlocking, WorkerGuard};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::format::{DefaultFields, FormatFields, Writer};
use tracing_subscriber::layer::{Layer, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Registry, reload};

use super::failure::{Failure, Result, exit_if_stdout_failed};
use crate::config::{Log, LogFormat};
use crate::support::escape;

/// Dropping this handle flushes the log, waiting at most one second.
pub struct Logging {
    filter: reload::Handle<Targets, Registry>,
    _guard: WorkerGuard,
}

pub fn init_with_filter(filter: &str) -> Result<Logging> {
    init(&Log { filter: filter.into(), ..Log::default() })
}

pub fn init(config: &Log) -> Result<Logging> {
    let (filter, handle) = reload::Layer::new(filter(config)?);
    let (writer, guard) = tracing_appender::non_blocking(std::io::stderr());
    let terminal = std::io::stderr().is_terminal();
    let is_human = match config.format {
        LogFormat::Auto => terminal,
        LogFormat::Human => true,
        LogFormat::Json => false,
    };
    let layer = tracing_subscriber::fmt::layer().with_ansi(terminal).with_target(false);
    let layer = if is_human {
        layer.fmt_fields(EscapedFields).with_writer(writer).with_filter(filter).boxed()
    } else {
        let layer = layer.with_writer(move || EscapedJson(writer.clone()));
        layer.json().flatten_event(true).with_filter(filter).boxed()
    };
    // Fails only if the program installed its own subscriber, which is then kept.
    _ = tracing_subscriber::registry().with(layer).try_init();
    std::panic::set_hook(Box::new(|panic| {
        exit_if_stdout_failed(&panic.to_string());
        tracing::error!("{panic}");
    }));
    Ok(Logging { filter: handle, _guard: guard })
}

impl Logging {
    pub fn reload_filter(&self, config: &Log) {
        // Has no effect if the program installed its own subscriber.
        _ = filter(config).map(|filter| self.filter.reload(filter));
    }
}

/// Escapes log fields to keep each record on one line. Leaves the line's colour codes intact.
struct EscapedFields;

impl<'w> FormatFields<'w> for EscapedFields {
    fn format_fields<R: RecordFields>(
        &self,
        mut writer: Writer<'w>,
        fields: R,
    ) -> std::fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&escape::line(&text))
    }
}

/// Escapes control characters that JSON leaves raw. Each write is one complete record.
struct EscapedJson(NonBlocking);

impl Write for EscapedJson {
    fn write(&mut self, record: &[u8]) -> std::io::Result<usize> {
        self.0.write_all(escape::lines(&String::from_utf8_lossy(record)).as_bytes())?;
        Ok(record.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        self.0.flush()
    }
}

fn filter(config: &Log) -> Result<Targets> {
    let filter: String = config.filter.split_whitespace().collect();
    filter.parse().map_err(|error| {
        Failure::usage(format!(
            "log.filter: invalid filter {filter:?}: {error}; use a level (error, warn, info, \
             debug, trace) or a list such as \"warn,hapax=debug\""
        ))
    })
}
