//! `klamm consume`: prints records, either from assigned partitions or as a member of a group.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufWriter, IsTerminal, Write};

use client::admin::OffsetSpec;
use client::membership::PARTITION_REFRESH_INTERVAL;
use client::{
    Admin, Cluster, ConsumedRecord, Consumer, ConsumerOptions, GroupConsumer, GroupOptions,
    Isolation, TopicPartition,
};
use indicatif::ProgressBar;
use records::filter::{Doubt, Filter, Verdict};

use super::schema::{DecodeArgs, Decoder};
use super::topic::select;
use crate::failure::Failure;
use crate::options::ConnectionArgs;
use crate::output::{self, Format, FormatParser};
use crate::session;

mod command;
mod format;
mod worker;

pub(crate) use format::delimiter;

use format::RecordFormat;
use records::position::{self, Start};

/// Consume records and print them.
#[derive(Debug, clap::Args)]
#[command(after_help = "Format placeholders are those of kcat: %s value, %k key, %t topic, %p \
                        partition, %o offset, %T timestamp, %h headers, %S value length, %K key \
                        length, and the escapes \\n \\t \\xHH.\nUse --from beginning where kcat \
                        and rpk use -o beginning. Here, -o is the output format.")]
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
    /// Start position: beginning, end, an offset, -N (the last N of each partition), or @TIME such as @2026-11-21 or @-1h. With
    /// --group: beginning or end, for partitions without a committed offset [default: end;
    /// beginning with --group, --until or --exit-at-end]
    #[arg(short = 's', long, value_name = "WHERE", value_parser = position::parse, allow_hyphen_values = true)]
    from: Option<Start>,
    /// Only these partitions, separated by commas
    #[arg(short, long, value_name = "PARTITIONS", value_delimiter = ',', conflicts_with = "group")]
    partition: Vec<i32>,
    /// Stop after this many records
    #[arg(short, long, short_alias = 'n', alias = "num", value_name = "RECORDS")]
    count: Option<u64>,
    /// Exit at the current end of each partition
    #[arg(short, long)]
    exit_at_end: bool,
    /// Exit before this position, written as for --from, or at the current end if that comes first
    #[arg(long, value_name = "WHERE", value_parser = position::parse, allow_hyphen_values = true, conflicts_with = "group")]
    until: Option<Start>,
    /// Print only the records that match, such as 'value.total > 100 and header.source = "web"'. Add
    /// --decode for fields of records with a schema. A group also commits the other records
    #[arg(short = 'w', long = "where", value_name = "FILTER", value_parser = Filter::parse, conflicts_with = "queue")]
    filter: Option<Filter>,
    /// Output format: text uses --format, json prints one object per line
    #[arg(short, long, value_name = "FORMAT", default_value = "text", value_parser = FormatParser)]
    output: Format,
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
    #[command(flatten)]
    connect: ConnectionArgs,
}

impl ConsumeArgs {
    /// Whether `--exec` is given.
    pub(crate) fn runs_programs(&self) -> bool {
        self.worker.exec.is_some()
    }
}

/// Prints records until a signal arrives or a limit given on the command line is reached.
pub(crate) fn run(args: &ConsumeArgs) -> Result<(), Failure> {
    session::run(async {
        let cluster = session::cluster(&args.connect)?;
        let topics = &select::names(&Admin::new(cluster.clone()), &args.topics, args.regex).await?;
        let mut printer = Printer::new(args, &cluster);
        let result = match &args.group {
            Some(group) if args.worker.queue => {
                Box::pin(worker::run(args, topics, cluster, group, &mut printer)).await
            }
            Some(group) => consume_in_group(args, topics, cluster, group, &mut printer).await,
            None => consume_assigned(args, topics, cluster, &mut printer).await,
        };
        let flushed = printer.finish();
        result.and(flushed)
    })
}

fn consumer_options(args: &ConsumeArgs) -> ConsumerOptions {
    let isolation = if args.uncommitted { Isolation::Uncommitted } else { Isolation::Committed };
    let on_out_of_range = args.group.is_some().then_some(OffsetSpec::Earliest);
    let rack = args.rack.clone();
    ConsumerOptions { isolation, on_out_of_range, rack, ..Default::default() }
}

async fn consume_assigned(
    args: &ConsumeArgs,
    topics: &[String],
    cluster: Cluster,
    printer: &mut Printer,
) -> Result<(), Failure> {
    let admin = Admin::new(cluster.clone());
    let read_options = consumer_options(args);
    let is_bounded = args.exit_at_end || args.until.is_some();
    let default = if is_bounded { Start::Beginning } else { Start::End };
    let from = args.from.unwrap_or(default);
    let mut offsets = BTreeMap::new();
    for topic in topics {
        let partitions = position::partitions(&admin, topic, &args.partition).await?;
        offsets.extend(position::resolve(&admin, from, &partitions, read_options.isolation).await?);
    }
    let all_partitions = offsets.keys().cloned().collect();
    let ends = ends(&admin, args, &all_partitions, read_options.isolation).await?;
    if is_at_end(&offsets, ends.as_ref()) {
        return Ok(());
    }
    let clock = cluster.world().clock.clone();
    let mut consumer = Consumer::new(cluster, read_options);
    consumer.assign(offsets);
    // New partitions are not followed if partitions were selected or the read is bounded.
    let follows_new_partitions = args.partition.is_empty() && !is_bounded;
    let mut next_refresh_at = clock.tick() + PARTITION_REFRESH_INTERVAL;
    let work = async {
        loop {
            for record in consumer.poll().await? {
                let partition = TopicPartition::new(&record.topic, record.partition);
                let is_past_end = ends.as_ref().is_some_and(|ends| {
                    ends.get(&partition).is_some_and(|end| record.offset >= *end)
                });
                // Skip records at or beyond the end offset that was fixed at startup.
                if !is_past_end && printer.print(&record).await? {
                    return Ok(());
                }
            }
            printer.flush()?;
            if is_at_end(&consumer.positions(), ends.as_ref()) {
                return Ok(());
            }
            if follows_new_partitions && clock.tick() >= next_refresh_at {
                next_refresh_at = clock.tick() + PARTITION_REFRESH_INTERVAL;
                add_partitions(&admin, args, topics, &mut consumer).await?;
            }
        }
    };
    tokio::select! {
        biased;
        stopped = session::shutdown_signal() => stopped,
        result = work => result,
    }
}

/// Assigns partitions that were added since the start. They are read from the beginning, because
/// all their records are new.
async fn add_partitions(
    admin: &Admin,
    args: &ConsumeArgs,
    topics: &[String],
    consumer: &mut Consumer,
) -> Result<(), Failure> {
    let known = consumer.positions();
    let mut added = BTreeSet::new();
    for topic in topics {
        added.extend(position::partitions(admin, topic, &[]).await?);
    }
    added.retain(|partition| !known.contains_key(partition));
    if added.is_empty() {
        return Ok(());
    }
    let offsets =
        position::resolve(admin, Start::Beginning, &added, consumer_options(args).isolation)
            .await?;
    for (partition, offset) in offsets {
        consumer.seek(partition, offset);
    }
    Ok(())
}

/// With `--exit-at-end` or `--until`, the offset before which each partition is read.
async fn ends(
    admin: &Admin,
    args: &ConsumeArgs,
    partitions: &BTreeSet<TopicPartition>,
    isolation: Isolation,
) -> Result<Option<BTreeMap<TopicPartition, i64>>, Failure> {
    if !args.exit_at_end && args.until.is_none() {
        return Ok(None);
    }
    let mut ends = admin.offsets_or_end(OffsetSpec::Latest, partitions, isolation).await?;
    if let Some(until) = args.until {
        for (partition, limit) in position::resolve(admin, until, partitions, isolation).await? {
            ends.entry(partition).and_modify(|end| *end = limit.min(*end));
        }
    }
    Ok(Some(ends))
}

/// Whether every position has reached its end offset. Always false without `ends`; otherwise true
/// if no partition is assigned.
fn is_at_end(
    positions: &BTreeMap<TopicPartition, i64>,
    ends: Option<&BTreeMap<TopicPartition, i64>>,
) -> bool {
    ends.is_some_and(|ends| {
        positions
            .iter()
            .all(|(partition, positions)| ends.get(partition).is_none_or(|end| positions >= end))
    })
}

async fn consume_in_group(
    args: &ConsumeArgs,
    topics: &[String],
    cluster: Cluster,
    group: &str,
    printer: &mut Printer,
) -> Result<(), Failure> {
    let mut options = GroupOptions::new(group, topics.to_vec());
    options.start = match args.from {
        None | Some(Start::Beginning) => OffsetSpec::Earliest,
        Some(Start::End) => OffsetSpec::Latest,
        Some(Start::Offset(_) | Start::Last(_) | Start::Time(_) | Start::Ago(_)) => {
            return Err(Failure::usage("with --group, --from must be beginning or end")
                .hint("`klamm group reset` moves a group to an offset or a time"));
        }
    };
    let admin = Admin::new(cluster.clone());
    let read_options = consumer_options(args);
    let mut all_partitions = BTreeSet::new();
    for topic in topics {
        all_partitions.extend(position::partitions(&admin, topic, &[]).await?);
    }
    let ends = ends(&admin, args, &all_partitions, read_options.isolation).await?;
    let mut member = GroupConsumer::new(cluster, options, read_options);
    let mut unprinted = Unprinted::new();
    let result = {
        let work = poll_group(&mut member, ends.as_ref(), printer, &mut unprinted);
        tokio::select! {
            biased;
            stopped = session::shutdown_signal() => stopped,
            result = work => result,
        }
    };
    // Do not commit records that were fetched but not printed, so that the next member receives
    // them.
    for (partition, offset) in unprinted {
        member.seek(partition, offset);
    }
    let leave_result = member.leave().await.map_err(Failure::from);
    result.and(leave_result)
}

/// For each partition, the offset of the first record that was fetched but not yet flushed to the
/// output.
type Unprinted = BTreeMap<TopicPartition, i64>;

/// Prints the records that the member receives, up to `ends` if given. Newer records in the same
/// fetch are printed too, because their offsets get committed.
async fn poll_group(
    member: &mut GroupConsumer,
    ends: Option<&BTreeMap<TopicPartition, i64>>,
    printer: &mut Printer,
    unprinted: &mut Unprinted,
) -> Result<(), Failure> {
    loop {
        let records = member.poll().await?;
        let mut next_offsets = Unprinted::new();
        for record in records.iter().rev() {
            // In reverse order, the last insert for each partition is its first record.
            next_offsets
                .insert(TopicPartition::new(&record.topic, record.partition), record.offset);
        }
        unprinted.clone_from(&next_offsets);
        for record in &records {
            let is_last = printer.print(record).await?;
            let partition = TopicPartition::new(&record.topic, record.partition);
            next_offsets.insert(partition, record.offset + 1);
            if is_last {
                printer.flush()?;
                *unprinted = next_offsets;
                return Ok(());
            }
        }
        printer.flush()?;
        unprinted.clear();
        if is_at_end(&member.positions(), ends) {
            return Ok(());
        }
    }
}

/// Writes records to standard output and counts them.
struct Printer {
    out: BufWriter<io::Stdout>,
    format: Option<RecordFormat>,
    decoder: Decoder,
    filter: Option<Filter>,
    /// How many records the filter could not be applied to.
    unsure: u64,
    printed: u64,
    count: Option<u64>,
    progress: Option<ProgressBar>,
}

impl Printer {
    fn new(args: &ConsumeArgs, cluster: &Cluster) -> Self {
        // A progress bar would be interleaved with the records if both went to the terminal.
        let is_shown = io::stderr().is_terminal() && !io::stdout().is_terminal();
        let progress = is_shown.then(|| match args.count {
            Some(count) => ProgressBar::new(count),
            None => ProgressBar::new_spinner(),
        });
        Self {
            out: BufWriter::new(io::stdout()),
            format: (args.output == Format::Text).then(|| args.format.clone()),
            decoder: Decoder::new(&args.decoding, cluster),
            filter: args.filter.clone(),
            unsure: 0,
            printed: 0,
            count: args.count,
            progress,
        }
    }

    /// Writes a record that matches the filter. Returns whether `--count` has been reached.
    async fn print(&mut self, record: &ConsumedRecord) -> Result<bool, Failure> {
        if self.count == Some(0) {
            return Ok(true);
        }
        let record = &*self.decoder.decode(record).await?;
        match self.filter.as_ref().map_or(Verdict::Match, |it| it.judge(record)) {
            Verdict::Match => {}
            Verdict::NoMatch => return Ok(false),
            Verdict::Unsure(doubt) => {
                if self.unsure == 0 {
                    let ConsumedRecord { topic, partition, offset, .. } = record;
                    let hint = if matches!(doubt, Doubt::Encoded(_)) {
                        "; hint: add --decode"
                    } else {
                        ""
                    };
                    output::warning(format_args!(
                        "cannot apply --where to {topic}-{partition} offset {offset}: {doubt}{hint}"
                    ));
                }
                self.unsure += 1;
                return Ok(false);
            }
        }
        match &self.format {
            Some(format) => format.write(record, &mut self.out)?,
            None => format::write_json(record, &mut self.out)?,
        }
        self.printed += 1;
        if let Some(progress) = &self.progress {
            progress.inc(1);
        }
        Ok(self.count == Some(self.printed))
    }

    fn flush(&mut self) -> Result<(), Failure> {
        Ok(self.out.flush()?)
    }

    fn finish(mut self) -> Result<(), Failure> {
        if let Some(progress) = &self.progress {
            progress.finish_and_clear();
            output::note(format_args!("{} records", self.printed));
        }
        if self.unsure > 1 {
            output::warning(format_args!(
                "--where could not be applied to {} records",
                self.unsure
            ));
        }
        self.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_is_at_end_once_its_own_partitions_are_read() {
        let offsets = |entries: &[(i32, i64)]| -> BTreeMap<TopicPartition, i64> {
            entries
                .iter()
                .map(|(index, position)| (TopicPartition::new("orders", *index), *position))
                .collect()
        };
        let ends = offsets(&[(0, 5), (1, 9)]);
        for (position, is_done) in [
            (offsets(&[(0, 4)]), false),
            (offsets(&[(0, 5)]), true),
            (offsets(&[(0, 7)]), true),
            (offsets(&[(0, 7), (1, 8)]), false),
            (offsets(&[(2, 0)]), true),
            (offsets(&[]), true),
        ] {
            assert_eq!(is_at_end(&position, Some(&ends)), is_done, "{position:?}");
            assert!(!is_at_end(&position, None), "without end offsets, reading never ends");
        }
    }
}
