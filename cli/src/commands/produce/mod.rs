//! `klamm produce`: sends the records of files or standard input.

use std::io::{self, IsTerminal};
use std::path::Path;
use std::time::Duration;

use clap::ValueEnum;
use client::partitioner::Partitioner;
use client::{Acks, Admin, Cluster, Producer, ProducerOptions};
use error_report::hinted;
use records::time::Time;
use records::writer::{Load, MissingTopic, Options, Placement, Writer};
use wire::record::Codec;

use super::schema::EncodeArgs;
use crate::failure::Failure;
use crate::output::{self, Format};
use crate::session::{self, Session};
use crate::user_file;

mod layout;
mod send;
mod source;

use layout::LayoutArgs;
use send::Sender;

const OUTPUT_HELP: &str = "Delivery reports: text prints none, json prints one object per record";

const EXAMPLES: &str = "Without --file, records are read from standard input.

Examples:
  klamm produce orders -f orders.jsonl --key-field id     JSON Lines or a JSON array
  klamm produce orders -f orders.csv --key-field id       CSV rows as JSON objects
  klamm produce users --tombstone -k user-7               delete a key
  klamm consume A -e -o json | klamm produce B --json --keep-partitions
                                                          copy a topic";

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
#[command(mut_arg("output", |arg| arg.help(OUTPUT_HELP)))]
pub(crate) struct ProduceArgs {
    /// Topic name
    topic: String,
    /// Key for all records
    #[arg(short, long)]
    key: Option<String>,
    /// Header for all records; may be repeated
    #[arg(short = 'H', long, value_name = "NAME=VALUE", value_parser = header)]
    header: Vec<(String, String)>,
    /// Partition for all records [default: chosen by key]
    #[arg(short, long, value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// With --json, send each record to the partition that it came from. The topic must exist and have those partitions
    #[arg(long, requires = "json", conflicts_with = "partition")]
    keep_partitions: bool,
    /// How a key selects its partition. Use that of the topic's other producers [default: java]
    #[arg(long, value_name = "NAME", value_parser = crate::options::partitioner(), conflicts_with = "partition")]
    partitioner: Option<Partitioner>,
    /// Timestamp for all records: now, a time such as 2026-11-21T09:00:00Z or -1h, or milliseconds since 1970
    /// [default: now, or with --json the record's]
    #[arg(short = 'T', long, value_name = "TIME", value_parser = crate::options::time, allow_hyphen_values = true)]
    timestamp: Option<Time>,
    /// Delete --key, or else each key of the input, by sending a null value
    #[arg(long, conflicts_with_all = ["whole", "null", "json"])]
    tombstone: bool,
    /// Skip this many records of the input, to resume a load that has failed
    #[arg(long, value_name = "RECORDS", default_value_t = 0, hide_default_value = true)]
    skip: u64,
    /// Read and encode the whole input, but send nothing
    #[arg(long, conflicts_with = "transactional_id")]
    dry_run: bool,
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
    #[command(flatten)]
    output: Format,
    #[command(flatten)]
    layout: LayoutArgs,
    #[command(flatten)]
    encoding: EncodeArgs,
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

impl ProduceArgs {
    fn is_compressed(&self) -> bool {
        !matches!(self.compression, Compression::None)
    }

    fn writer_options(&self) -> Options {
        Options {
            placement: match self.partition {
                Some(partition) => Placement::Fixed(partition),
                None if self.keep_partitions => Placement::Named,
                None => Placement::ByKey,
            },
            partitioner: self.partitioner,
            inspects_topic: true,
            missing_topic: match (self.keep_partitions, self.dry_run) {
                (true, _) => MissingTopic::Refuse,
                (false, true) => MissingTopic::Assume,
                (false, false) => MissingTopic::Create,
            },
        }
    }

    async fn producer(&self, cluster: Cluster, session: &Session) -> Result<Producer, Failure> {
        let defaults = ProducerOptions::default();
        let options = ProducerOptions {
            acks: self.acks.into(),
            codec: self.compression.into(),
            idempotent: !self.no_idempotence && self.acks == AcksArg::All,
            delivery_timeout: session.timeout().unwrap_or(defaults.delivery_timeout),
            ..defaults
        };
        let Some(id) = &self.transactional_id else { return Ok(Producer::new(cluster, options)) };
        let timeout_ms = self.transaction_timeout.as_millis().try_into().unwrap_or(i32::MAX);
        Ok(Box::pin(Producer::in_transaction(cluster, options, id, timeout_ms)).await?)
    }
}

/// Sends records until the input ends.
pub(crate) async fn run(args: &ProduceArgs, session: &Session) -> Result<(), Failure> {
    let layout = args.layout.layout()?;
    if args.tombstone && args.key.is_some() && !args.layout.file.is_empty() {
        return Err(Failure::usage("--tombstone takes its keys from either --key or --file"));
    } else if args.tombstone && args.layout.lacks_key_field(&layout) {
        return Err(Failure::usage(
            "with JSON or CSV, --tombstone needs --key-field, or --input lines for a list of keys",
        ));
    }
    let is_from_file =
        !args.layout.file.is_empty() || user_file::length(Path::new("/dev/stdin")).is_some();
    let cluster = session.cluster()?;
    // Dropping the world joins its threads, and one may be blocked on standard input when the command ends early.
    let world = std::mem::ManuallyDrop::new(cluster.world().clone());
    let admin = Admin::new(cluster.clone());
    // Connect first, so that an error appears before the user types the first line.
    let mut writer = Box::pin(Writer::open(&admin, &args.topic, args.writer_options())).await?;
    writer.set_encoder(Box::pin(args.encoding.encoder(&admin, &args.topic)).await?);
    let producer = args.producer(cluster, session).await?;
    let load = Load::new(writer, (!args.dry_run).then_some(&producer), args.output == Format::Json);
    let mut sender = Sender::new(args, layout, load);
    let is_transactional = args.transactional_id.is_some();
    let mut ended = tokio::select! {
        biased;
        // A signal is the usual way to end what is typed or piped.
        stopped = session::shutdown_signal() => match is_transactional || is_from_file {
            true => stopped.and(Err(Failure::new("stopped before the input ended"))),
            false => stopped,
        },
        sent = Box::pin(sender.send_all(&world)) => sent,
    };
    tokio::select! {
        biased;
        settled = sender.settle() => ended = ended.and(settled),
        // A signal during the flush abandons the undelivered records.
        signal = session::shutdown_signal() => {
            signal?;
            return sender.finish(Err(Failure::new("stopped before all records were delivered"))).map(drop);
        }
    }
    if is_transactional {
        let commit = ended.is_ok() && !sender.has_failed();
        let result = Box::pin(producer.end_transaction(commit)).await;
        if commit {
            result?;
        } else {
            output::note("the transaction was not committed");
        }
    }
    match sender.finish(ended)? {
        count if args.dry_run => output::note(format_args!("{count} records would be sent")),
        0 if args.key.is_some() && args.skip == 0 => {
            output::warning(hinted(
                "the input is empty, so nothing was sent",
                "--tombstone deletes the key",
            ));
        }
        0 if !args.layout.file.is_empty() && args.skip == 0 => {
            output::warning("the input has no records");
        }
        count if io::stderr().is_terminal() => output::note(format_args!("{count} records")),
        _ => {}
    }
    Ok(())
}
