//! `klamm consume`: prints records, of partitions that were named or as a member of a group.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufWriter, IsTerminal, Write};

use client::admin::OffsetAt;
use client::membership::PARTITIONS_EVERY;
use client::{
    Admin, Cluster, ConsumedRecord, Consumer, ConsumerOptions, GroupConsumer, GroupOptions,
    Isolation, TopicPartition,
};
use indicatif::ProgressBar;

use super::schema::{DecodeArgs, Decoder};
use super::topic::select;
use crate::failure::Failure;
use crate::options::Connect;
use crate::output::{self, Format, FormatParser};
use crate::session;

mod format;
pub(crate) mod start;
mod worker;

pub(crate) use format::delimiter;

use format::RecordFormat;
use start::Start;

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
    #[arg(short = 's', long, value_name = "WHERE", value_parser = start::parse, allow_hyphen_values = true)]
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
    #[arg(long, value_name = "WHERE", value_parser = start::parse, allow_hyphen_values = true, conflicts_with = "group")]
    until: Option<Start>,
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
    connect: Connect,
}

/// Prints until told to stop.
pub(crate) fn run(args: &ConsumeArgs) -> Result<(), Failure> {
    session::run(async {
        let cluster = session::cluster(&args.connect)?;
        let topics = &select::names(&Admin::new(cluster.clone()), &args.topics, args.regex).await?;
        let mut printer = Printer::new(args, &cluster);
        let consumed = match &args.group {
            Some(group) if args.worker.queue => {
                Box::pin(worker::run(args, topics, cluster, group, &mut printer)).await
            }
            Some(group) => as_member(args, topics, cluster, group, &mut printer).await,
            None => alone(args, topics, cluster, &mut printer).await,
        };
        let written = printer.finish();
        consumed.and(written)
    })
}

fn reading(args: &ConsumeArgs) -> ConsumerOptions {
    let isolation = if args.uncommitted { Isolation::Uncommitted } else { Isolation::Committed };
    let on_out_of_range = args.group.is_some().then_some(OffsetAt::Earliest);
    let rack = args.rack.clone();
    ConsumerOptions { isolation, on_out_of_range, rack, ..Default::default() }
}

async fn alone(
    args: &ConsumeArgs,
    topics: &[String],
    cluster: Cluster,
    printer: &mut Printer,
) -> Result<(), Failure> {
    let admin = Admin::new(cluster.clone());
    let reading = reading(args);
    let is_bounded = args.exit_at_end || args.until.is_some();
    let default = if is_bounded { Start::Beginning } else { Start::End };
    let from = args.from.unwrap_or(default);
    let mut offsets = BTreeMap::new();
    for topic in topics {
        let of = start::partitions(&admin, topic, &args.partition).await?;
        offsets.extend(start::resolve(&admin, from, &of, reading.isolation).await?);
    }
    let all = offsets.keys().cloned().collect();
    let ends = ends(&admin, args, &all, reading.isolation).await?;
    if is_at_end(&offsets, ends.as_ref()) {
        return Ok(());
    }
    let clock = cluster.world().clock.clone();
    let mut consumer = Consumer::new(cluster, reading);
    consumer.assign(offsets);
    // Whoever named partitions, or wants what there was, wants no others.
    let wants_new = args.partition.is_empty() && !is_bounded;
    let mut look_at = clock.tick() + PARTITIONS_EVERY;
    let work = async {
        loop {
            for record in consumer.poll().await? {
                let partition = TopicPartition::new(&record.topic, record.partition);
                let is_new = ends.as_ref().is_some_and(|ends| {
                    ends.get(&partition).is_some_and(|end| record.offset >= *end)
                });
                // What came after we began does not count as what was there.
                if !is_new && printer.print(&record).await? {
                    return Ok(());
                }
            }
            printer.flush()?;
            if is_at_end(&consumer.positions(), ends.as_ref()) {
                return Ok(());
            }
            if wants_new && clock.tick() >= look_at {
                look_at = clock.tick() + PARTITIONS_EVERY;
                add_partitions(&admin, args, topics, &mut consumer).await?;
            }
        }
    };
    tokio::select! {
        biased;
        stopped = session::stop_asked() => stopped,
        done = work => done,
    }
}

/// Reads partitions that were added meanwhile as well, from their beginning: all that is there is new.
async fn add_partitions(
    admin: &Admin,
    args: &ConsumeArgs,
    topics: &[String],
    consumer: &mut Consumer,
) -> Result<(), Failure> {
    let known = consumer.positions();
    let mut new = BTreeSet::new();
    for topic in topics {
        new.extend(start::partitions(admin, topic, &[]).await?);
    }
    new.retain(|partition| !known.contains_key(partition));
    if new.is_empty() {
        return Ok(());
    }
    let offsets = start::resolve(admin, Start::Beginning, &new, reading(args).isolation).await?;
    for (partition, offset) in offsets {
        consumer.seek(partition, offset);
    }
    Ok(())
}

/// With `--exit-at-end` or `--until`, the offset before which each partition is read.
async fn ends(
    admin: &Admin,
    args: &ConsumeArgs,
    of: &BTreeSet<TopicPartition>,
    isolation: Isolation,
) -> Result<Option<BTreeMap<TopicPartition, i64>>, Failure> {
    if !args.exit_at_end && args.until.is_none() {
        return Ok(None);
    }
    let mut ends = admin.offsets_or_end(OffsetAt::Latest, of, isolation).await?;
    if let Some(until) = args.until {
        for (partition, limit) in start::resolve(admin, until, of, isolation).await? {
            ends.entry(partition).and_modify(|end| *end = limit.min(*end));
        }
    }
    Ok(Some(ends))
}

/// Whether all that was there is read of the partitions that stand at `at`. Who has none has nothing to read.
fn is_at_end(
    at: &BTreeMap<TopicPartition, i64>,
    ends: Option<&BTreeMap<TopicPartition, i64>>,
) -> bool {
    ends.is_some_and(|ends| {
        at.iter().all(|(partition, at)| ends.get(partition).is_none_or(|end| at >= end))
    })
}

async fn as_member(
    args: &ConsumeArgs,
    topics: &[String],
    cluster: Cluster,
    group: &str,
    printer: &mut Printer,
) -> Result<(), Failure> {
    let mut options = GroupOptions::new(group, topics.to_vec());
    options.start = match args.from {
        None | Some(Start::Beginning) => OffsetAt::Earliest,
        Some(Start::End) => OffsetAt::Latest,
        Some(Start::Offset(_) | Start::Last(_) | Start::Time(_) | Start::Ago(_)) => {
            return Err(Failure::usage("with --group, --from must be beginning or end")
                .hint("`klamm group reset` moves a group to an offset or a time"));
        }
    };
    let admin = Admin::new(cluster.clone());
    let reading = reading(args);
    let mut all = BTreeSet::new();
    for topic in topics {
        all.extend(start::partitions(&admin, topic, &[]).await?);
    }
    let ends = ends(&admin, args, &all, reading.isolation).await?;
    let mut member = GroupConsumer::new(cluster, options, reading);
    let mut unprinted = Unprinted::new();
    let worked = {
        let work = work_as_member(&mut member, ends.as_ref(), printer, &mut unprinted);
        tokio::select! {
            biased;
            stopped = session::stop_asked() => stopped,
            done = work => done,
        }
    };
    // Records that were fetched and not printed are not committed: the next member gets them.
    for (partition, offset) in unprinted {
        member.seek(partition, offset);
    }
    let left = member.leave().await.map_err(Failure::from);
    worked.and(left)
}

/// The first record of each partition that was fetched and is not where the output goes.
type Unprinted = BTreeMap<TopicPartition, i64>;

/// Prints what the member gets; with `ends`, until it has read what was there. What came since and was fetched with it is
/// printed as well, since it is committed.
async fn work_as_member(
    member: &mut GroupConsumer,
    ends: Option<&BTreeMap<TopicPartition, i64>>,
    printer: &mut Printer,
    unprinted: &mut Unprinted,
) -> Result<(), Failure> {
    loop {
        let records = member.poll().await?;
        let mut behind = Unprinted::new();
        for record in records.iter().rev() {
            // The last entry to be put in is the first record of each partition.
            behind.insert(TopicPartition::new(&record.topic, record.partition), record.offset);
        }
        unprinted.clone_from(&behind);
        for record in &records {
            let is_enough = printer.print(record).await?;
            let partition = TopicPartition::new(&record.topic, record.partition);
            behind.insert(partition, record.offset + 1);
            if is_enough {
                printer.flush()?;
                *unprinted = behind;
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

/// Writes records, and counts them.
struct Printer {
    out: BufWriter<io::Stdout>,
    format: Option<RecordFormat>,
    decoder: Decoder,
    printed: u64,
    count: Option<u64>,
    progress: Option<ProgressBar>,
}

impl Printer {
    fn new(args: &ConsumeArgs, cluster: &Cluster) -> Self {
        // A bar between the records on one terminal helps nobody.
        let is_shown = io::stderr().is_terminal() && !io::stdout().is_terminal();
        let progress = is_shown.then(|| match args.count {
            Some(count) => ProgressBar::new(count),
            None => ProgressBar::new_spinner(),
        });
        Self {
            out: BufWriter::new(io::stdout()),
            format: (args.output == Format::Text).then(|| args.format.clone()),
            decoder: Decoder::new(&args.decoding, cluster),
            printed: 0,
            count: args.count,
            progress,
        }
    }

    /// Writes a record; says whether that was the last one that was asked for.
    async fn print(&mut self, record: &ConsumedRecord) -> Result<bool, Failure> {
        if self.count == Some(0) {
            return Ok(true);
        }
        let record = &*self.decoder.decode(record).await?;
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
        self.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_has_read_what_was_there_is_done_whatever_others_have_to_read() {
        let of = |all: &[(i32, i64)]| -> BTreeMap<TopicPartition, i64> {
            all.iter().map(|(index, at)| (TopicPartition::new("orders", *index), *at)).collect()
        };
        let ends = of(&[(0, 5), (1, 9)]);
        for (at, is_done) in [
            (of(&[(0, 4)]), false),
            (of(&[(0, 5)]), true),
            (of(&[(0, 7)]), true),
            (of(&[(0, 7), (1, 8)]), false),
            (of(&[(2, 0)]), true),
            (of(&[]), true),
        ] {
            assert_eq!(is_at_end(&at, Some(&ends)), is_done, "{at:?}");
            assert!(!is_at_end(&at, None), "it reads until it is told to stop");
        }
    }
}
