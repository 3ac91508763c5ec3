//! `klamm consume`: prints records, either from assigned partitions or as a member of a group.

use std::time::Duration;

use client::admin::OffsetSpec;
use client::{Admin, ConsumerOptions, Isolation};
use records::filter::{Column, Filter};
use records::position::Start;

use super::schema::DecodeArgs;
use super::topic::select;
use crate::failure::Failure;
use crate::output::Format;
use crate::session::{self, Session};

mod assigned;
mod command;
mod format;
mod group;
mod printer;
mod worker;

pub(crate) use assigned::report_gaps;
pub(crate) use format::delimiter;

use format::RecordFormat;
use printer::Printer;

const OUTPUT_HELP: &str = "Output format: text uses --format, json prints one object per line";

const EXAMPLES: &str = r#"Without -e, --until, --count, --latest or --wait, the command keeps waiting for new records.

Format placeholders are those of kcat: %s value, %k key, %t topic, %p partition, %o offset, %T timestamp in milliseconds, %T{iso} as a date and time, %h headers, %S value length, %K key length, and the escapes \n \t \xHH. For binary data, add {hex}, {base64} or {int} to %s or %k. Use --from beginning where kcat and rpk use -o beginning. Here, -o is the output format.

Examples:
  klamm consume orders -e                          everything that is stored
  klamm consume orders -e --tail 10                the last ten records
  klamm consume orders -e --from -1h -w ORD-20931  search the last hour
  klamm consume orders -e --csv key,value.total    fields of JSON values, as CSV
  klamm consume orders -e --nested | jq .value     for jq, which may round numbers above 2^53
  klamm consume users --latest -f '%k %s\n'        the current value of each key"#;

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
#[command(mut_arg("output", |arg| arg.help(OUTPUT_HELP)))]
pub(crate) struct ConsumeArgs {
    /// Topics to read
    #[arg(required = true)]
    topics: Vec<String>,
    /// Read the names as regular expressions that match whole names, except those of internal topics. Topics that are created later are not read
    #[arg(short, long)]
    regex: bool,
    /// Join this consumer group and resume from its committed offsets
    #[arg(short, long)]
    group: Option<String>,
    /// Start position: beginning, end, an offset, -N (the last N of each partition), or a time such as 2026-11-21T09:00:00Z,
    /// -1h or @MILLISECONDS. With --group: beginning or end, for partitions without a committed offset [default: end;
    /// beginning with --group, --until or --exit-at-end]
    #[arg(short = 's', long, value_name = "WHERE", value_parser = crate::options::position, allow_hyphen_values = true)]
    from: Option<Start>,
    /// Start at this group's committed offsets, without joining it or committing
    #[arg(long, value_name = "GROUP", conflicts_with_all = ["group", "tail", "latest"])]
    from_group: Option<String>,
    /// Start with the last N records of each topic, across its partitions and in the order of time. With --where, the last N that match
    #[arg(long, value_name = "N", visible_alias = "last", conflicts_with = "group")]
    tail: Option<usize>,
    /// Print only the latest record of each key, without deleted keys, and exit
    #[arg(long, conflicts_with_all = ["group", "tail"])]
    latest: bool,
    /// Merge the stored records of a topic's partitions by timestamp, which is slower
    #[arg(long, conflicts_with_all = ["group", "latest"])]
    by_time: bool,
    /// Only these partitions, separated by commas; not with --group
    #[arg(short, long, value_name = "PARTITIONS", value_delimiter = ',', conflicts_with = "group")]
    partition: Vec<i32>,
    /// Stop after this many records
    #[arg(short, long, short_alias = 'n', alias = "num", value_name = "RECORDS")]
    count: Option<u64>,
    /// Stop after this time, and fail if --count has not been reached by then
    #[arg(long, value_name = "TIME", value_parser = crate::options::duration, conflicts_with_all = ["exit_at_end", "until", "latest", "queue"])]
    wait: Option<Duration>,
    /// Exit at the current end of each partition
    #[arg(short, long)]
    exit_at_end: bool,
    /// Exit before this position, written as for --from, or at the current end if that comes first
    #[arg(long, value_name = "WHERE", value_parser = crate::options::position, allow_hyphen_values = true, conflicts_with = "group")]
    until: Option<Start>,
    /// Print only the records that contain a text or match a condition, such as 'value.total > 100 and header.source = "web"'. Add
    /// --decode for fields of records with a schema. A group also commits the other records
    #[arg(short = 'w', long = "where", value_name = "FILTER", value_parser = Filter::parse, conflicts_with = "queue")]
    filter: Option<Filter>,
    #[command(flatten)]
    output: Format,
    /// Like -o json, but keys and values that are JSON objects or arrays are not put in strings. A value loses its line breaks
    #[arg(long, conflicts_with_all = ["format", "exec"])]
    nested: bool,
    /// Print these fields as CSV with a header, such as key,timestamp,value.id,header.source. Numbers keep all their digits.
    /// Text that a spreadsheet would run as a formula gets an apostrophe first
    #[arg(long, value_name = "FIELDS", value_delimiter = ',', value_parser = Column::parse, conflicts_with_all = ["format", "output", "nested", "exec"])]
    csv: Vec<Column>,
    /// Template for each record
    #[arg(short, long, value_name = "FORMAT", default_value = "%s\\n", value_parser = format::parse, conflicts_with = "output")]
    format: RecordFormat,
    /// Include records of open and aborted transactions
    #[arg(long)]
    uncommitted: bool,
    /// Prefer replicas in this rack; requires replica.selector.class on the brokers
    #[arg(long, value_name = "NAME")]
    rack: Option<String>,
    #[command(flatten)]
    decoding: DecodeArgs,
    #[command(flatten)]
    worker: worker::WorkerArgs,
}

impl ConsumeArgs {
    /// Whether `--exec` is given.
    pub(crate) fn runs_programs(&self) -> bool {
        self.worker.exec.is_some()
    }

    /// Whether the read ends by itself.
    fn is_bounded(&self) -> bool {
        self.exit_at_end || self.until.is_some() || self.latest
    }

    /// Returns at a signal, or when `--wait` has passed.
    async fn stopped(&self, admin: &Admin) -> Result<(), Failure> {
        if self.latest {
            return session::shutdown_signal()
                .await
                .and(Err(Failure::new("stopped before all records were read")));
        }
        let Some(wait) = self.wait else { return session::shutdown_signal().await };
        match admin
            .cluster()
            .world()
            .clock
            .timeout(wait, Box::pin(session::shutdown_signal()))
            .await
        {
            Some(stopped) => stopped,
            None if self.count.is_some() => {
                Err(Failure::new("--wait has passed before --count was reached"))
            }
            None => Ok(()),
        }
    }

    fn consumer_options(&self) -> ConsumerOptions {
        ConsumerOptions {
            isolation: if self.uncommitted { Isolation::Uncommitted } else { Isolation::Committed },
            on_out_of_range: self.group.is_some().then_some(OffsetSpec::Earliest),
            rack: self.rack.clone(),
            ..Default::default()
        }
    }
}

/// Prints records until a signal arrives or a limit given on the command line is reached.
pub(crate) async fn run(args: &ConsumeArgs, session: &Session) -> Result<(), Failure> {
    let cluster = session.cluster()?;
    let admin = &Admin::new(cluster.clone());
    let mut printer = Printer::new(args, admin)?;
    if let Some(name) = args.topics.iter().find(|it| !args.regex && it.contains(['*', '|', '^'])) {
        return Err(Failure::usage(format!("{name:?} is not a topic name"))
            .hint("add --regex to read a pattern such as 'orders-.*'"));
    }
    let topics = &select::names(admin, &args.topics, args.regex).await?;
    let result = match &args.group {
        Some(group) if args.worker.queue => {
            Box::pin(worker::run(args, topics, cluster, group, &mut printer)).await
        }
        Some(group) => Box::pin(group::run(args, topics, admin, group, &mut printer)).await,
        None => tokio::select! {
            biased;
            stopped = args.stopped(admin) => stopped,
            result = Box::pin(assigned::run(args, topics, admin, &mut printer)) => result,
        },
    };
    let flushed = printer.finish();
    result.and(flushed)
}
