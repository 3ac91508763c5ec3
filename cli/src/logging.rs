//! Logs: to standard error, as text or as JSON lines, filtered by `KLAMM_LOG`.

use std::io::{self, IsTerminal};
use std::sync::OnceLock;

use clap::ValueEnum;
use tracing_subscriber::EnvFilter;

use crate::failure::Failure;

/// How logs are written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum LogFormat {
    /// Human-readable lines.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

static FORMAT: OnceLock<LogFormat> = OnceLock::new();

/// Reports a step of a server's startup or shutdown: as a plain line, or as a log entry if logs are JSON.
pub(crate) fn announce(text: impl std::fmt::Display) {
    match FORMAT.get() {
        Some(LogFormat::Json) => tracing::info!("{text}"),
        _ => crate::output::note(text),
    }
}

/// Starts logging. `KLAMM_LOG` (`info`, `debug`, `broker=debug,info`, …) wins over `default`.
pub(crate) fn start(format: LogFormat, default: &str) -> Result<(), Failure> {
    let filter = match std::env::var("KLAMM_LOG") {
        Ok(text) if !text.is_empty() => EnvFilter::try_new(quietly(&text)).map_err(|error| {
            Failure::usage(format!("invalid filter KLAMM_LOG={text:?}: {error}")).hint(
                "use a level such as info or debug, or levels per module such as \
                     broker=debug,info",
            )
        })?,
        Ok(_) | Err(_) => EnvFilter::new(quietly(default)),
    };
    let builder = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(io::stderr)
        .with_ansi(io::stderr().is_terminal());
    FORMAT.get_or_init(|| format);
    let started = match format {
        LogFormat::Text => builder.with_target(false).try_init(),
        LogFormat::Json => builder.json().flatten_event(true).try_init(),
    };
    started.map_err(|error| Failure::new(format!("cannot start logging: {error}")))
}

/// What the quorum's library tells of itself is for its authors, unless somebody asks for it by name.
fn quietly(filter: &str) -> String {
    format!("apache_avro=off,openraft=error,{filter}")
}
