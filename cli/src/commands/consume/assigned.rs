//! `klamm consume` without a group: a range, the last records, the latest of each key, or new records.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};
use std::rc::Rc;

use client::{Admin, TopicPartition};
use error_report::{ErrorReport, hinted};
use records::position::Start;
use records::reader::{Gap, Latest, Order, Query, Reader, Reason, Stream};

use super::ConsumeArgs;
use super::printer::Printer;
use crate::failure::Failure;
use crate::output;

const STEP_RECORDS: usize = 10_000;

/// Starts a read of each topic.
pub(super) async fn open_readers<'a>(
    admin: &Admin,
    args: &ConsumeArgs,
    topics: &'a [String],
    from: Start,
) -> Result<Vec<(&'a str, Reader)>, Failure> {
    let query = Query {
        partitions: args.partition.clone(),
        order: if args.tail.is_some() { Order::Newest } else { Order::Oldest },
        from: Some(from),
        group: args.from_group.clone(),
        to: args.until.or(args.is_bounded().then_some(Start::End)),
        isolation: args.consumer_options().isolation,
        ..Query::default()
    };
    let memory = Rc::default();
    let mut readers = Vec::new();
    for topic in topics {
        readers.push((
            topic.as_str(),
            Box::pin(Reader::open(admin, &memory, topic, query.clone())).await?,
        ));
    }
    Ok(readers)
}

/// Prints one warning for each reason why records are left out.
pub(crate) fn report_gaps<'a>(topic: &str, gaps: impl IntoIterator<Item = &'a Gap>) {
    let mut by_reason = BTreeMap::new();
    for gap in gaps {
        by_reason.entry(gap.reason).or_insert((0, gap)).0 += gap.count;
    }
    for (reason, (count, first)) in by_reason {
        let hint = (reason == Reason::OpenTransaction)
            .then(|| "`klamm txn list` shows it, and --uncommitted reads past it".to_owned());
        let message = format!("{topic}: {count} {}, as in {}", reason.meaning(), first.place());
        output::warning(ErrorReport { kind: (), message, hint });
    }
}

pub(super) async fn run(
    args: &ConsumeArgs,
    topics: &[String],
    admin: &Admin,
    printer: &mut Printer,
) -> Result<(), Failure> {
    if let Some(group) = &args.from_group
        && admin.describe_group(group).await?.is_none()
    {
        return Err(Failure::new(format!("group {} does not exist", output::printable(group)))
            .hint("list the groups with `klamm group list`"));
    }
    let reads_stored = args.is_bounded() || args.tail.is_some() || args.from_group.is_some();
    let default = if reads_stored { Start::Beginning } else { Start::End };
    let from = args.from.unwrap_or(default);
    let mut readers = open_readers(admin, args, topics, from).await?;
    for (topic, reader) in &readers {
        // A read that goes on gets the records of open transactions later.
        report_gaps(
            topic,
            reader.known_gaps().filter(|it| it.reason.is_passed() || args.is_bounded()),
        );
    }
    let unread: BTreeMap<_, _> = readers.iter().flat_map(|(_, reader)| reader.unread()).collect();
    let options = args.consumer_options();
    if args.latest {
        return print_latest(Stream::bounded(admin, options, unread), printer).await;
    }
    if args.tail.is_none() && !args.by_time {
        if args.is_bounded() {
            return print_all(Stream::bounded(admin, options, unread), printer).await;
        }
        if from == Start::End && io::stderr().is_terminal() {
            output::note(
                "waiting for new records; -e prints the stored ones, and --tail 10 the last ten",
            );
        }
        let starts = unread.into_iter().map(|(partition, offsets)| (partition, offsets.start));
        return follow(args, topics, admin, starts.collect(), printer).await;
    }
    for (_, reader) in &mut readers {
        match args.tail {
            Some(count) => print_tail(reader, count, args.filter.is_some(), printer).await?,
            None => print_by_time(reader, printer).await?,
        }
    }
    if args.is_bounded() {
        return Ok(());
    }
    let ends = unread.into_iter().map(|(partition, offsets)| (partition, offsets.end));
    follow(args, topics, admin, ends.collect(), printer).await
}

async fn follow(
    args: &ConsumeArgs,
    topics: &[String],
    admin: &Admin,
    offsets: BTreeMap<TopicPartition, i64>,
    printer: &mut Printer,
) -> Result<(), Failure> {
    let growing = if args.partition.is_empty() { topics.to_vec() } else { Vec::new() };
    print_all(Stream::endless(admin, args.consumer_options(), offsets, growing), printer).await
}

async fn print_all(mut stream: Stream, printer: &mut Printer) -> Result<(), Failure> {
    while !printer.is_done()
        && let Some(records) = stream.next().await?
    {
        for record in records {
            if printer.is_done() {
                break;
            }
            printer.offer(record).await?;
        }
        printer.flush()?;
    }
    Ok(())
}

/// The filter applies to the latest records. Applied first, it would bring back values that were replaced.
async fn print_latest(mut stream: Stream, printer: &mut Printer) -> Result<(), Failure> {
    let mut latest = Latest::default();
    while let Some(records) = stream.next().await? {
        records.into_iter().for_each(|record| latest.add(record));
    }
    if let count @ 1.. = latest.keyless() {
        output::warning(format_args!("{count} record(s) have no key, and are left out"));
    }
    if let count @ 1.. = latest.scattered() {
        output::warning(hinted(
            format!("{count} key(s) are in several partitions, where the newest timestamp decides"),
            "producers may use different partitioners, or partitions were added",
        ));
    }
    for record in latest.into_records() {
        printer.offer(record).await?;
    }
    Ok(())
}

async fn print_tail(
    reader: &mut Reader,
    count: usize,
    has_filter: bool,
    printer: &mut Printer,
) -> Result<(), Failure> {
    let mut selected = Vec::new();
    while selected.len() < count && reader.can_continue() {
        let limit =
            if has_filter { STEP_RECORDS } else { STEP_RECORDS.min(count - selected.len()) };
        for found in step(reader, limit).await? {
            if selected.len() < count {
                selected.extend(printer.select(found.record).await?);
            }
        }
    }
    selected.into_iter().rev().try_for_each(|record| printer.print(record))?;
    printer.flush()
}

async fn print_by_time(reader: &mut Reader, printer: &mut Printer) -> Result<(), Failure> {
    while !printer.is_done() && reader.can_continue() {
        for found in step(reader, STEP_RECORDS).await? {
            printer.offer(found.record).await?;
        }
        printer.flush()?;
    }
    Ok(())
}

/// Fails if a partition has become unavailable, because the order would be wrong without it.
async fn step(reader: &mut Reader, limit: usize) -> Result<Vec<records::reader::Found>, Failure> {
    let step = reader.step(limit).await?;
    reader.outage().map_or(Ok(step.records), |error| Err(error.into()))
}
