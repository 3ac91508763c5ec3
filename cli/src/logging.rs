//! Logging to standard error, as text or JSON lines, filtered by `KLAMM_LOG`.

use std::io::{self, IsTerminal};
use std::sync::{Arc, OnceLock};

use broker::LogLevels;
use clap::ValueEnum;
use tracing::{Event, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, fmt, reload};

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
static LEVELS: OnceLock<Arc<LogLevels>> = OnceLock::new();

/// Returns the levels that brokers of this process may change, once logging has started.
pub(crate) fn levels() -> Option<Arc<LogLevels>> {
    LEVELS.get().cloned()
}

/// Reports a step of a server's startup or shutdown: as a plain line, or as a log entry if logs are JSON.
pub(crate) fn announce(text: impl std::fmt::Display) {
    match FORMAT.get() {
        Some(LogFormat::Json) => tracing::info!("{text}"),
        _ => crate::output::note(text),
    }
}

/// Starts logging. `KLAMM_LOG`, such as `debug` or `broker=debug,info`, overrides `default`.
pub(crate) fn start(format: LogFormat, default: &str) -> Result<(), Failure> {
    let configured = std::env::var("KLAMM_LOG").ok().filter(|it| !it.is_empty());
    let text = configured.as_deref().unwrap_or(default);
    let targets = LogLevels::target_filter(&with_quiet_dependencies(text));
    let filter = EnvFilter::try_new(targets).map_err(|error| {
        Failure::usage(format!("invalid filter KLAMM_LOG={text:?}: {error}")).hint(
            "use a level such as info or debug, or levels per module such as broker=debug,info",
        )
    })?;
    let (filter, handle) = reload::Layer::new(filter);
    LEVELS.get_or_init(|| {
        Arc::new(LogLevels::new(with_quiet_dependencies(text), move |text| {
            if let Err(error) = handle.reload(EnvFilter::new(text)) {
                tracing::error!(%error, "cannot change the log levels");
            }
        }))
    });
    let subscriber = tracing_subscriber::registry().with(filter);
    let writer = fmt::layer().with_writer(io::stderr).with_ansi(io::stderr().is_terminal());
    FORMAT.get_or_init(|| format);
    let started = match format {
        LogFormat::Text => subscriber.with(writer.with_target(false)).try_init(),
        LogFormat::Json => {
            let writer = writer.json().flatten_event(true).with_target(false);
            subscriber.with(writer.map_event_format(WithLoggerName)).try_init()
        }
    };
    started.map_err(|error| Failure::new(format!("cannot start logging: {error}")))
}

/// Adds `target` to a JSON entry, with the name that filters use for the module.
struct WithLoggerName<F>(F);

impl<S, N, F> FormatEvent<S, N> for WithLoggerName<F>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> std::fmt::Result {
        let mut entry = String::new();
        self.0.format_event(context, Writer::new(&mut entry), event)?;
        let fields = entry.trim_end().strip_suffix('}').ok_or(std::fmt::Error)?;
        let target = LogLevels::logger_name(event.metadata().target());
        writeln!(writer, "{fields},\"target\":\"{target}\"}}")
    }
}

/// Silences the internal logs of the Avro and Raft libraries, unless `filter` names them
/// explicitly.
fn with_quiet_dependencies(filter: &str) -> String {
    format!("apache_avro=off,openraft=error,{filter}")
}
