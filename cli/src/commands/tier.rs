//! `klamm tier`: shows how much of each topic is in the bucket, verifies remote segments and
//! deletes orphans.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use clap::Subcommand;
use client::admin::{OffsetSpec, Restorability};
use client::{Admin, Isolation, TopicPartition};
use futures_util::future::try_join_all;
use serde::Serialize;

use crate::failure::Failure;
use crate::output::{self, Format, Table};
use crate::session::{Connected, Session};

const RESTORE_FAILS: &str = "a restore would fail or be incomplete";
/// The number of partitions that are verified or cleaned up at once.
const WORKERS: usize = 8;

#[derive(Debug, clap::Args)]
pub(crate) struct TierArgs {
    #[command(subcommand)]
    command: TierCommand,
}

#[derive(Debug, Subcommand)]
enum TierCommand {
    /// Show the health of the bucket and the number of records in each tier
    Status(Connected<StatusArgs>),
    /// Verify the checksums of all segments in the bucket, and check that a restore would work
    Verify(Connected<VerifyArgs>),
    /// Delete unreferenced objects now instead of waiting for the daily cleanup
    Gc(Connected<GcArgs>),
}

#[derive(Debug, clap::Args)]
struct StatusArgs {
    /// Topics to include [default: all]
    topics: Vec<String>,
    #[command(flatten)]
    output: Format,
}

/// Verify the checksums of all segments in the bucket. The leaders read each segment once and
/// return only the result.
#[derive(Debug, clap::Args)]
struct VerifyArgs {
    /// Topics to include [default: all]
    topics: Vec<String>,
}

/// Delete unreferenced objects: those left by brokers that crashed during an upload, and those of
/// deleted topics. Objects younger than `klamm.tier.grace.ms` are kept.
#[derive(Debug, clap::Args)]
struct GcArgs {}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Status {
    /// The error with which bucket requests are failing, if any.
    #[serde(rename = "trouble")]
    bucket_error: Option<String>,
    /// The errors of single objects that keep failing; `None` if the brokers did not say.
    failing_objects: Option<Vec<String>>,
    restore: RestoreStatus,
    topics: BTreeMap<String, RecordCounts>,
    /// The partitions whose records could not be counted.
    leaderless: Vec<String>,
}

/// The result of the controller's latest check.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct RestoreStatus {
    /// `None` if that is unknown.
    would_work: Option<bool>,
    until_ms: Option<i64>,
    problems: Vec<String>,
    /// Whether the request for the result failed.
    #[serde(skip)]
    has_failed: bool,
}

impl From<Restorability> for RestoreStatus {
    fn from(restore: Restorability) -> Self {
        let unknown = Self::default();
        match restore {
            Restorability::Works { until_ms } => {
                Self { would_work: Some(true), until_ms, ..unknown }
            }
            Restorability::Fails(problems) => Self { would_work: Some(false), problems, ..unknown },
            Restorability::NotChecked(reason) => {
                Self { problems: vec![reason.to_owned()], ..unknown }
            }
            Restorability::Unknown(error) => {
                Self { problems: vec![error], has_failed: true, ..unknown }
            }
        }
    }
}

/// The number of a topic's records in each tier.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
struct RecordCounts {
    partitions: usize,
    /// Records that are only in the bucket.
    #[serde(rename = "bucket")]
    remote_only: i64,
    /// Records that are both in the bucket and on local disk.
    both: i64,
    /// Records that are only on local disk.
    #[serde(rename = "disks")]
    local_only: i64,
}

pub(crate) fn run(args: &TierArgs) -> Result<(), Failure> {
    match &args.command {
        TierCommand::Status(args) => args.run(show_status),
        TierCommand::Verify(args) => args.run(verify),
        TierCommand::Gc(args) => args.run(gc),
    }
}

async fn show_status(args: &StatusArgs, session: &Session) -> Result<(), Failure> {
    let status = status(&session.admin()?, &args.topics).await?;
    args.output.print(&status, print)?;
    let Some(first) = status.leaderless.first() else { return Ok(()) };
    let count = output::pluralize(status.leaderless.len(), "partition");
    Err(Failure::new(format!("the counts leave out {count} without a leader, such as {first}"))
        .hint("see `klamm doctor`"))
}

/// The totals of a verification.
#[derive(Default)]
struct Verified {
    segments: u64,
    bytes: u64,
    damaged: u64,
    /// The partitions that could not be read to their end.
    unfinished: u64,
}

async fn verify(args: &VerifyArgs, session: &Session) -> Result<(), Failure> {
    let names = &args.topics;
    let admin = &session.admin()?;
    let Verified { segments, bytes, damaged, unfinished } =
        verify_segments(session, partitions(admin, names).await?).await?;
    let size = output::bytes(bytes.cast_signed());
    if damaged == 0 {
        output::line(format_args!("{segments} segments ({size}) are intact"))?;
    }
    let restore = admin.check_restore().await?.restore;
    match &restore {
        Restorability::Works { .. } if damaged > 0 => {
            output::line("a restore would lack the damaged segments")?;
        }
        Restorability::Works { .. } if unfinished > 0 => {
            output::line("a restore may lack the segments that were not verified")?;
        }
        Restorability::Works { until_ms: Some(ms) } => {
            output::line(format_args!(
                "a restore would work, with the records of tiered topics up to {}",
                output::time(*ms)
            ))?;
        }
        Restorability::Works { until_ms: None } => {
            output::line(
                "a restore would work; up to what time is unknown while a broker or partition is down",
            )?;
        }
        Restorability::Fails(problems) => print_list(RESTORE_FAILS, problems)?,
        Restorability::Unknown(error) => {
            output::line(format_args!("the check of a restore failed: {error}"))?;
        }
        Restorability::NotChecked(reason) => {
            output::line(format_args!("a restore was not checked: {reason}"))?;
        }
    }
    if damaged > 0 {
        return Err(Failure::new(format!("{damaged} of {segments} segments ({size}) are damaged")).hint(
            "the leader uploads a damaged segment again if its disk still has it, so verify again in a minute; if a \
             follower has it, make that the leader; restore the rest from the archive, a bucket version or a backup, or give up their \
             records with `klamm topic trim`",
        ));
    }
    if unfinished > 0 {
        return Err(Failure::new(format!("partitions that were not verified: {unfinished}")));
    }
    // If topics were named, do not fail: the restore may fail because of a different topic.
    if names.is_empty() { require_restorable(&restore) } else { Ok(()) }
}

fn require_restorable(restore: &Restorability) -> Result<(), Failure> {
    match restore {
        Restorability::Works { .. } | Restorability::NotChecked(_) => Ok(()),
        Restorability::Fails(_) => Err(Failure::new(RESTORE_FAILS)),
        Restorability::Unknown(_) => {
            Err(Failure::new("it is unknown whether a restore would work"))
        }
    }
}

async fn verify_segments(
    session: &Session,
    partitions: BTreeSet<TopicPartition>,
) -> Result<Verified, Failure> {
    let verified = RefCell::new(Verified::default());
    let unfinished = for_each_partition(session, partitions, async |admin, partition, bar| {
        let mut from = 0;
        while let Some(segment) = admin.verify_segment(partition, from).await? {
            if std::mem::replace(&mut from, segment.next_offset) == segment.next_offset {
                // The segment was replaced while it was read.
                continue;
            }
            let mut verified = verified.borrow_mut();
            verified.segments += 1;
            verified.bytes += u64::try_from(segment.bytes).unwrap_or(0);
            if let Some(error) = segment.corruption {
                verified.damaged += 1;
                // If the output is closed, the summary fails too.
                let _ = bar.suspend(|| output::line(format_args!("{partition}: {error}")));
            }
        }
        Ok(())
    });
    let unfinished = unfinished.await?;
    Ok(Verified { unfinished, ..verified.into_inner() })
}

/// Runs `work` for several partitions at once, and returns for how many it has failed.
async fn for_each_partition(
    session: &Session,
    partitions: BTreeSet<TopicPartition>,
    work: impl AsyncFn(&Admin, &TopicPartition, &indicatif::ProgressBar) -> Result<(), client::Error>,
) -> Result<u64, Failure> {
    let bar = output::progress(partitions.len() as u64, "partitions");
    let remaining = RefCell::new(partitions.iter());
    let next = || remaining.borrow_mut().next();
    let worker = async |_| {
        // A connection runs one request at a time.
        let admin = session.admin()?;
        let mut failed = 0;
        while let Some(partition) = next() {
            if let Err(error) = work(&admin, partition, &bar).await {
                skip_partition(&admin, &bar, error).await?;
                failed += 1;
            }
            bar.inc(1);
        }
        Ok::<u64, Failure>(failed)
    };
    let failed = try_join_all((0..WORKERS.min(partitions.len())).map(&worker)).await;
    bar.finish_and_clear();
    Ok(failed?.into_iter().sum())
}

/// Prints a partition's error, so that the others can follow. Returns it if they would all fail too.
async fn skip_partition(
    admin: &Admin,
    bar: &indicatif::ProgressBar,
    error: client::Error,
) -> Result<(), Failure> {
    if !error.is_retriable() || admin.bucket_error().await?.is_some() {
        return Err(error.into());
    }
    bar.suspend(|| output::line(&error))
}

async fn gc(_: &GcArgs, session: &Session) -> Result<(), Failure> {
    let admin = session.admin()?;
    let removed = Cell::new(0);
    let unfinished =
        for_each_partition(session, partitions(&admin, &[]).await?, async |admin, partition, _| {
            let count = admin.delete_orphans(partition).await?;
            removed.set(removed.get() + count);
            Ok(())
        });
    let unfinished = unfinished.await?;
    let removed = removed.get();
    let deleted = admin.purge_deleted_topics().await?;
    output::line(format_args!(
        "removed {removed} unreferenced objects and {deleted} objects of deleted topics"
    ))?;
    match unfinished {
        0 => Ok(()),
        _ => Err(Failure::new(format!("partitions that were not cleaned up: {unfinished}"))),
    }
}

fn print_list(heading: &str, items: &[String]) -> Result<(), Failure> {
    output::line(format_args!("{heading}:"))?;
    items.iter().try_for_each(|item| output::line(format_args!("  {item}")))
}

/// Returns the partitions of the named topics, or of all topics if `names` is empty.
async fn partitions(admin: &Admin, names: &[String]) -> Result<BTreeSet<TopicPartition>, Failure> {
    let mut metadata = admin.topics((!names.is_empty()).then_some(names)).await?;
    for name in names {
        if !metadata.topics.contains_key(name) {
            metadata.topics.insert(name.clone(), records::position::find_topic(admin, name).await?);
        }
    }
    let partitions = metadata.topics.iter().flat_map(|(name, topic)| {
        topic.partitions.keys().map(move |index| TopicPartition::new(name, *index))
    });
    Ok(partitions.collect())
}

/// Removes the partitions that have no leader, and returns their names.
async fn take_leaderless(
    admin: &Admin,
    names: &[String],
    all: &mut BTreeSet<TopicPartition>,
) -> Result<Vec<String>, Failure> {
    let metadata = admin.topics((!names.is_empty()).then_some(names)).await?;
    let lacks_leader = |it: &TopicPartition| {
        let state =
            metadata.topics.get(&it.topic).and_then(|topic| topic.partitions.get(&it.partition));
        state.is_some_and(|state| state.leader.is_none())
    };
    Ok(all.extract_if(.., lacks_leader).map(|it| it.to_string()).collect())
}

async fn status(admin: &Admin, names: &[String]) -> Result<Status, Failure> {
    let bucket_error = admin.bucket_error().await?;
    let mut all = partitions(admin, names).await?;
    let mut leaderless = take_leaderless(admin, names, &mut all).await?;
    let list_offsets = async |spec, partitions: &BTreeSet<TopicPartition>| {
        admin.list_offsets(spec, partitions, Isolation::Uncommitted).await
    };
    let remote_end = match list_offsets(OffsetSpec::LatestTiered, &all).await {
        // A leader that has just stopped was still listed.
        Err(error) if error.code() == Some(wire::ErrorCode::LeaderNotAvailable) => {
            leaderless.extend(take_leaderless(admin, names, &mut all).await?);
            list_offsets(OffsetSpec::LatestTiered, &all).await?
        }
        listed => listed?,
    };
    // A partition with no uploads yet cannot be distinguished from one that is not tiered, so both
    // are omitted.
    let tiered: BTreeSet<TopicPartition> = remote_end.keys().cloned().collect();
    let starts = list_offsets(OffsetSpec::Earliest, &tiered).await?;
    let local_starts = list_offsets(OffsetSpec::EarliestLocal, &tiered).await?;
    let ends = list_offsets(OffsetSpec::Latest, &tiered).await?;
    let mut topics: BTreeMap<String, RecordCounts> = BTreeMap::new();
    for partition in tiered {
        let offset = |partitions: &BTreeMap<TopicPartition, client::admin::ListedOffset>| {
            partitions.get(&partition).map(|list_offsets| list_offsets.offset)
        };
        let (Some(start), Some(local_start), Some(remote_end), Some(end)) =
            (offset(&starts), offset(&local_starts), offset(&remote_end), offset(&ends))
        else {
            continue;
        };
        topics.entry(partition.topic.clone()).or_default().add(
            start,
            local_start,
            remote_end + 1,
            end,
        );
    }
    // Counting records needs no rights on the cluster.
    let (failing_objects, restore) = match admin.bucket_report().await {
        Ok(report) => (Some(report.object_errors), report.restore),
        Err(error) => (None, Restorability::Unknown(error.to_string())),
    };
    Ok(Status { bucket_error, failing_objects, restore: restore.into(), topics, leaderless })
}

impl RecordCounts {
    /// Adds a partition with the offsets `start..end`. Local disk has those from `local_start` on,
    /// and the bucket those below `remote_end`.
    fn add(&mut self, start: i64, local_start: i64, remote_end: i64, end: i64) {
        self.partitions += 1;
        self.remote_only += (local_start - start).max(0);
        self.both += (remote_end - local_start.max(start)).max(0);
        self.local_only += (end - remote_end.max(start)).max(0);
    }
}

fn print(status: &Status) -> Result<(), Failure> {
    match &status.bucket_error {
        Some(error) => output::line(format_args!("requests to the bucket are failing: {error}"))?,
        None if status.failing_objects.is_none() => {
            print_list("the state of the bucket is unknown", &status.restore.problems)?;
        }
        None if status.topics.is_empty() && status.leaderless.is_empty() => {
            output::line("no records are in tiered storage")?;
        }
        None => output::line("the bucket is reachable")?,
    }
    if let Some(objects) = status.failing_objects.as_ref().filter(|it| !it.is_empty()) {
        print_list("requests for these objects are failing", objects)?;
    }
    if status.restore.would_work == Some(false) {
        print_list(RESTORE_FAILS, &status.restore.problems)?;
    }
    if status.restore.has_failed && status.failing_objects.is_some() {
        print_list("it is unknown whether a restore would work", &status.restore.problems)?;
    }
    if status.topics.is_empty() {
        return Ok(());
    }
    output::line("")?;
    let mut table =
        Table::new(&["TOPIC", "PARTITIONS", "BUCKET ONLY", "BUCKET AND LOCAL", "LOCAL ONLY"]);
    for (name, counts) in &status.topics {
        table.row([
            name.clone(),
            counts.partitions.to_string(),
            counts.remote_only.to_string(),
            counts.both.to_string(),
            counts.local_only.to_string(),
        ]);
    }
    table.print()
}

#[cfg(test)]
mod tests {
    use super::{RecordCounts, Restorability, require_restorable};

    #[test]
    fn verification_fails_if_the_restore_check_does_not_run() {
        assert!(require_restorable(&Restorability::Unknown("timed out".to_owned())).is_err());
        assert!(require_restorable(&Restorability::NotChecked("no topics")).is_ok());
    }

    #[test]
    fn each_record_is_counted_once() {
        for ((start, local_start, remote_end, end), (remote_only, both, local_only)) in [
            // No local segment has been deleted yet.
            ((0, 0, 60, 100), (0, 60, 40)),
            ((10, 40, 60, 100), (30, 20, 40)),
            // Local disk has exactly the records that are not uploaded.
            ((0, 60, 60, 100), (60, 0, 40)),
            // Records were deleted beyond the uploaded range.
            ((80, 80, 60, 100), (0, 0, 20)),
        ] {
            let mut counts = RecordCounts::default();
            counts.add(start, local_start, remote_end, end);
            assert_eq!(counts, RecordCounts { partitions: 1, remote_only, both, local_only });
            assert_eq!(remote_only + both + local_only, end - start);
        }
    }
}
