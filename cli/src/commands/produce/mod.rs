//! `klamm produce`: sends one record per input line.

use std::io::{self, IsTerminal};
use std::path::PathBuf;
use std::time::Duration;

use clap::ValueEnum;
use client::{Acks, Delivered, Producer, ProducerOptions, ProducerRecord};
use indicatif::{ProgressBar, ProgressStyle};
use records::codec::Encoder;
use records::position;
use serde::Serialize;
use tokio::sync::mpsc;
use wire::record::Codec;
use world::tasks::spawn_local;

use super::consume::delimiter;
use super::schema::EncodeArgs;
use crate::failure::Failure;
use crate::options::ConnectionArgs;
use crate::output::{self, Format, FormatParser};
use crate::session;

mod input;
mod json;
mod source;

use input::{Input, Layout};

/// The maximum number of pending deliveries. The producer's buffer separately limits the memory for
/// their records.
const MAX_IN_FLIGHT: usize = 100_000;

/// Produce records, one per input line.
#[derive(Debug, clap::Args)]
#[command(after_help = "Without --file, lines are read from standard input.\n\
                        `klamm consume -e -o json A | klamm produce --json B` copies a topic with \
                        keys, headers and timestamps.")]
pub(crate) struct ProduceArgs {
    /// Topic name
    topic: String,
    /// Read from this file instead of standard input; may be repeated
    #[arg(short, long, value_name = "FILE")]
    file: Vec<PathBuf>,
    /// Key for all records
    #[arg(short, long, conflicts_with = "key_delimiter")]
    key: Option<String>,
    /// Separator between key and value, for example : or \t
    #[arg(short = 'K', long, value_name = "TEXT", value_parser = parse_delimiter)]
    key_delimiter: Option<Delimiter>,
    /// Separator between records
    #[arg(short = 'D', long, value_name = "TEXT", value_parser = parse_delimiter, default_value = "\\n")]
    delimiter: Delimiter,
    /// Header for all records; may be repeated
    #[arg(short = 'H', long, value_name = "NAME=VALUE", value_parser = header)]
    header: Vec<(String, String)>,
    /// Partition for all records [default: chosen by key]
    #[arg(short, long, value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// Timestamp for all records: milliseconds since 1970, or a time such as 2026-11-21T09:00:00Z
    /// [default: now]
    #[arg(short = 'T', long, value_name = "TIME", value_parser = position::parse_time)]
    timestamp: Option<i64>,
    /// Send empty keys and values as null; a null value is a tombstone in a compacted topic
    #[arg(short = 'Z', long)]
    null: bool,
    /// Read one JSON record per line, as written by `klamm consume -o json` or `kcat -J`
    #[arg(long, conflicts_with_all = ["key", "key_delimiter", "delimiter", "null"])]
    json: bool,
    /// Send each file, or all of standard input, unchanged as one record
    #[arg(long, conflicts_with_all = ["json", "key_delimiter", "delimiter", "null"])]
    whole: bool,
    /// Keep a leading byte-order mark, and do not convert UTF-16 input to UTF-8
    #[arg(long, conflicts_with = "json")]
    raw: bool,
    /// Compression codec
    #[arg(short = 'z', long, value_name = "CODEC", default_value = "none")]
    compression: Compression,
    /// Acknowledgements to wait for
    #[arg(short, long, value_name = "ACKS", default_value = "all")]
    acks: AcksArg,
    /// Disable idempotence, so retries may duplicate records; implied by --acks 0 and 1
    #[arg(long)]
    no_idempotence: bool,
    /// Send all records in one transaction, which is committed when the input ends and aborted after an error or a signal
    #[arg(long, value_name = "ID", value_parser = clap::builder::NonEmptyStringValueParser::new(), conflicts_with_all = ["acks", "no_idempotence"])]
    transactional_id: Option<String>,
    /// The time after which brokers abort the transaction
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = crate::options::duration, requires = "transactional_id")]
    transaction_timeout: Duration,
    /// Delivery reports: text prints none, json prints one object per record
    #[arg(short, long, value_name = "FORMAT", default_value = "text", value_parser = FormatParser)]
    output: Format,
    #[command(flatten)]
    encoding: EncodeArgs,
    #[command(flatten)]
    connect: ConnectionArgs,
}

/// A separator between records, or between a key and a value.
#[derive(Clone, Debug)]
struct Delimiter(Vec<u8>);

fn parse_delimiter(text: &str) -> Result<Delimiter, String> {
    delimiter(text).map(Delimiter)
}

fn header(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Compression {
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

impl From<Compression> for Codec {
    fn from(from: Compression) -> Self {
        match from {
            Compression::None => Self::None,
            Compression::Gzip => Self::Gzip,
            Compression::Snappy => Self::Snappy,
            Compression::Lz4 => Self::Lz4,
            Compression::Zstd => Self::Zstd,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum AcksArg {
    #[value(name = "0")]
    None,
    #[value(name = "1")]
    Leader,
    #[value(name = "all", alias = "-1")]
    All,
}

impl From<AcksArg> for Acks {
    fn from(from: AcksArg) -> Self {
        match from {
            AcksArg::None => Self::None,
            AcksArg::Leader => Self::Leader,
            AcksArg::All => Self::All,
        }
    }
}

#[derive(Serialize)]
struct DeliveryReport<'a> {
    topic: &'a str,
    partition: i32,
    offset: Option<i64>,
    timestamp: i64,
}

/// Sends records until the input ends.
pub(crate) fn run(args: &ProduceArgs) -> Result<(), Failure> {
    session::run(async {
        let cluster = session::cluster(&args.connect)?;
        // Dropping the world joins its threads, and one may be blocked on standard input when the command ends early.
        let world = std::mem::ManuallyDrop::new(cluster.world().clone());
        let defaults = ProducerOptions::default();
        let options = ProducerOptions {
            acks: args.acks.into(),
            codec: args.compression.into(),
            idempotent: !args.no_idempotence && args.acks == AcksArg::All,
            delivery_timeout: args.connect.timeout.unwrap_or(defaults.delivery_timeout),
            ..defaults
        };
        // Connect first, so that an error appears before the user types the first line.
        cluster.any_connection().await?;
        let existing =
            cluster.retry(async || cluster.topics([args.topic.as_str()].into()).await).await?;
        let is_new = existing.is_empty();
        let encoder = Box::pin(args.encoding.encoder(&cluster, &args.topic)).await?;
        let producer = match &args.transactional_id {
            Some(id) => {
                let timeout_ms =
                    args.transaction_timeout.as_millis().try_into().unwrap_or(i32::MAX);
                Box::pin(Producer::in_transaction(cluster, options, id, timeout_ms)).await?
            }
            None => Producer::new(cluster, options),
        };
        let is_transactional = args.transactional_id.is_some();
        let (deliveries, deliveries_rx) = mpsc::channel(MAX_IN_FLIGHT);
        let (result_tx, result_rx) = tokio::sync::oneshot::channel();
        let (topic, format) = (args.topic.clone(), args.output);
        // Ends with the input.
        spawn_local(async move {
            // The command may have already ended.
            let _ = result_tx.send(await_deliveries(deliveries_rx, &topic, format).await);
        });
        let sent = tokio::select! {
            biased;
            stopped = session::shutdown_signal() => match is_transactional {
                true => stopped.and(Err(Failure::new("stopped before the input ended"))),
                false => stopped,
            },
            // A delivery failed; `await_deliveries` reports the error.
            () = deliveries.closed() => Ok(()),
            sent = send_all(args, &world, &producer, &deliveries, encoder, is_new) => sent,
        };
        tokio::select! {
            biased;
            () = producer.flush() => {}
            // A signal during the flush abandons the undelivered records.
            signal = session::shutdown_signal() => {
                signal?;
                return Err(Failure::new("stopped before all records were delivered"));
            }
        }
        drop(deliveries);
        let delivered =
            result_rx.await.map_err(|_| Failure::new("the delivery results are unknown"))?;
        if is_transactional {
            let commit = sent.is_ok() && delivered.is_ok();
            let ended = Box::pin(producer.end_transaction(commit)).await;
            if commit {
                ended?;
            } else {
                output::note("the transaction was not committed");
            }
        } else if let (Err(_), Ok(count @ 1..)) = (&sent, &delivered) {
            output::note(format_args!("records sent before the error: {count}"));
        }
        let count = sent.and(delivered)?;
        if io::stderr().is_terminal() {
            output::note(format_args!("{count} records"));
        }
        Ok(())
    })
}

async fn send_all(
    args: &ProduceArgs,
    world: &world::World,
    producer: &Producer,
    deliveries: &mpsc::Sender<client::producer::Delivery>,
    mut encoder: Encoder,
    mut is_new_topic: bool,
) -> Result<(), Failure> {
    let layout = if args.json {
        Layout::Json(json::JsonLines::default())
    } else if args.whole {
        Layout::Whole
    } else {
        Layout::Lines {
            delimiter: args.delimiter.0.clone(),
            key_delimiter: args.key_delimiter.as_ref().map(|delimiter| delimiter.0.clone()),
            null: args.null,
        }
    };
    let mut input = Input::open(world.clone(), &args.file, layout, args.raw)?;
    let progress = progress(input.total_bytes());
    while let Some(line) = input.next().await? {
        if !args.json && encoder.skips(line.key.as_deref(), line.value.as_deref()) {
            continue;
        }
        let mut headers = line.headers;
        let extra_headers = args.header.iter();
        headers.extend(
            extra_headers.map(|(name, value)| (name.clone().into(), Some(value.clone().into()))),
        );
        let record = ProducerRecord {
            topic: args.topic.clone(),
            partition: args.partition,
            key: line.key.or_else(|| args.key.clone().map(Into::into)),
            value: line.value,
            headers,
            timestamp: args.timestamp.or(line.timestamp),
        };
        let delivery = producer.send(encoder.encode(record)?).await?;
        if std::mem::take(&mut is_new_topic) {
            output::warning(format_args!("topic {} did not exist and was created", args.topic));
        }
        if deliveries.send(delivery).await.is_err() {
            // A delivery failed; `await_deliveries` reports the error.
            return Ok(());
        }
        progress.set_position(input.bytes_consumed());
    }
    progress.finish_and_clear();
    Ok(())
}

/// Waits for each delivery in input order and returns their number. Stops at the first failure.
async fn await_deliveries(
    mut deliveries: mpsc::Receiver<client::producer::Delivery>,
    topic: &str,
    format: Format,
) -> Result<u64, Failure> {
    let mut count = 0;
    while let Some(delivery) = deliveries.recv().await {
        let Delivered { partition, offset, timestamp } = delivery.wait().await?;
        if format == Format::Json {
            let line = DeliveryReport { topic, partition, offset, timestamp };
            let line = serde_json::to_string(&line).map_err(io::Error::from)?;
            output::line(line)?;
        }
        count += 1;
    }
    Ok(count)
}

/// Returns a progress bar over the bytes of the input files. It is hidden for standard input, and
/// if stderr is not a terminal.
fn progress(bytes: Option<u64>) -> ProgressBar {
    let Some(bytes) = bytes.filter(|_| io::stderr().is_terminal()) else {
        return ProgressBar::hidden();
    };
    let style =
        ProgressStyle::with_template("{wide_bar} {bytes}/{total_bytes} {bytes_per_sec} {eta}");
    ProgressBar::new(bytes).with_style(style.expect("the template is a constant"))
}
