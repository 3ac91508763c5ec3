//! `klamm topic count` and `locate`.

use client::partitioner::Partitioner;
use client::{Admin, Isolation};
use records::position::{self, Start};
use records::reader::{Query, Reader};
use records::writer::KeySample;
use serde::Serialize;
use wire::acl::Operation;

use crate::commands::consume::report_gaps;
use crate::failure::Failure;
use crate::options;
use crate::output::{self, Format, Table};
use crate::session::Session;

const OUTPUT_HELP: &str = "Output format: text prints the total, json also each partition's count";

#[derive(Debug, clap::Args)]
#[command(mut_arg("output", |arg| arg.help(OUTPUT_HELP)))]
pub(super) struct CountArgs {
    /// Topic name
    topic: String,
    /// Count from this position: an offset, or a time such as 2026-11-21 or -1h [default: beginning]
    #[arg(short = 's', long, value_name = "WHERE", value_parser = options::position, allow_hyphen_values = true)]
    from: Option<Start>,
    /// Count up to this position [default: end]
    #[arg(long, value_name = "WHERE", value_parser = options::position, allow_hyphen_values = true)]
    until: Option<Start>,
    /// Only these partitions, separated by commas
    #[arg(short, long, value_name = "PARTITIONS", value_delimiter = ',')]
    partition: Vec<i32>,
    /// Include records of open and aborted transactions
    #[arg(long)]
    uncommitted: bool,
    #[command(flatten)]
    output: Format,
}

#[derive(Serialize)]
struct Count {
    records: i64,
    partitions: Vec<PartitionCount>,
}

#[derive(Serialize)]
struct PartitionCount {
    partition: i32,
    records: i64,
}

pub(super) async fn count(args: &CountArgs, session: &Session) -> Result<(), Failure> {
    let admin = session.admin()?;
    let isolation = if args.uncommitted { Isolation::Uncommitted } else { Isolation::Committed };
    let query = Query {
        partitions: args.partition.clone(),
        from: args.from,
        to: args.until.or(Some(Start::End)),
        isolation,
        ..Query::default()
    };
    let reader = Box::pin(Reader::open(&admin, &Default::default(), &args.topic, query)).await?;
    report_gaps(&args.topic, reader.known_gaps());
    let progress = output::progress(reader.remaining().unsigned_abs(), "offsets");
    let mut partitions = Vec::new();
    for (partition, offsets) in reader.unread() {
        let records =
            position::count_records(&admin, &partition, offsets.clone(), isolation).await?;
        partitions.push(PartitionCount { partition: partition.partition, records });
        progress.inc(offsets.end.abs_diff(offsets.start));
    }
    progress.finish_and_clear();
    let records = partitions.iter().map(|it| it.records).sum();
    match args.output {
        Format::Json => output::json(&Count { records, partitions }),
        Format::Text => output::line(records),
    }
}

#[derive(Debug, clap::Args)]
pub(super) struct LocateArgs {
    /// Topic name
    topic: String,
    /// Keys
    #[arg(required = true)]
    keys: Vec<String>,
    /// How a key selects its partition [default: the one that has placed the topic's newest keys, or else java]
    #[arg(long, value_name = "NAME", value_parser = options::partitioner())]
    partitioner: Option<Partitioner>,
    #[command(flatten)]
    output: Format,
}

#[derive(Serialize)]
struct Location<'a> {
    key: &'a str,
    /// `None` if the partitioner chooses at random.
    partition: Option<u32>,
    partitioner: &'static str,
}

/// Returns the partitioner of the topic's newest keys, and warns of `keys` that it does not explain.
async fn usual_partitioner(
    admin: &Admin,
    args: &LocateArgs,
    partitions: u32,
) -> Result<Partitioner, Failure> {
    if !admin.allowed_operations(&args.topic).await?.contains(&Operation::Read) {
        return Ok(Partitioner::default());
    }
    let sample = Box::pin(KeySample::read(admin, &args.topic)).await;
    let partitioner = sample.foreign_partitioner.unwrap_or_default();
    for key in &args.keys {
        if let Some(expected) = partitioner.partition(key.as_bytes(), partitions)
            && let Some(stored) = sample.other_partition(key.as_bytes(), expected)
        {
            output::warning(format_args!(
                "{} is stored in partition {stored}; its producer uses another partitioner, or partitions were added",
                output::printable(key)
            ));
        }
    }
    Ok(partitioner)
}

pub(super) async fn locate(args: &LocateArgs, session: &Session) -> Result<(), Failure> {
    let admin = session.admin()?;
    let count = position::find_topic(&admin, &args.topic).await?.partitions.len().max(1) as u32;
    let partitioner = match args.partitioner {
        Some(partitioner) => partitioner,
        None => usual_partitioner(&admin, args, count).await?,
    };
    let locations = args.keys.iter().map(|key| Location {
        key,
        partition: partitioner.partition(key.as_bytes(), count),
        partitioner: partitioner.name(),
    });
    if args.output == Format::Json {
        return output::json(&Vec::from_iter(locations));
    }
    let mut table = Table::new(&["KEY", "PARTITION", "PARTITIONER"]);
    for Location { key, partition, partitioner } in locations {
        table.row([key, &partition.map_or("any".to_owned(), |it| it.to_string()), partitioner]);
    }
    table.print()
}
