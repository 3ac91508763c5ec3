//! `klamm tier`: what of a cluster's topics is in its bucket, whether it is whole, and what is there besides.

use std::collections::{BTreeMap, BTreeSet};

use clap::Subcommand;
use client::admin::OffsetAt;
use client::{Admin, Isolation, TopicPartition};
use serde::Serialize;

use crate::failure::Failure;
use crate::options::Connect;
use crate::output::{self, Format, FormatParser, Table};
use crate::session;

/// Inspect and maintain tiered storage.
#[derive(Debug, clap::Args)]
pub(crate) struct TierArgs {
    #[command(subcommand)]
    command: TierCommand,
}

#[derive(Debug, Subcommand)]
enum TierCommand {
    /// Show the health of the bucket and the number of records in each tier
    Status(StatusArgs),
    /// Verify the checksums of all segments in the bucket
    Verify(VerifyArgs),
    /// Delete unreferenced objects now instead of waiting for the daily cleanup
    Gc(GcArgs),
}

/// Show the health of the bucket and the number of records in each tier.
#[derive(Debug, clap::Args)]
struct StatusArgs {
    /// Topics to include [default: all]
    topics: Vec<String>,
    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "text", value_parser = FormatParser)]
    output: Format,
    #[command(flatten)]
    connect: Connect,
}

/// Read what is in the bucket, and compare it with its checksums: all that is there, once. Leaders do it, so nothing but
/// the result comes here.
#[derive(Debug, clap::Args)]
struct VerifyArgs {
    /// Topics to include [default: all]
    topics: Vec<String>,
    #[command(flatten)]
    connect: Connect,
}

/// Remove objects that nothing names: what brokers have left that died while they wrote there, and deleted topics. Objects that
/// are younger than `klamm.tier.grace.ms` stay.
#[derive(Debug, clap::Args)]
struct GcArgs {
    #[command(flatten)]
    connect: Connect,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Status {
    /// Why the bucket does not do what brokers ask of it, if so.
    trouble: Option<String>,
    topics: BTreeMap<String, Share>,
}

/// How many records are where.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
struct Share {
    partitions: usize,
    /// In the bucket, and on no disk any more.
    bucket: i64,
    /// In the bucket, and still on disks.
    both: i64,
    /// On disks alone.
    disks: i64,
}

/// Runs the subcommand.
pub(crate) fn run(args: &TierArgs) -> Result<(), Failure> {
    session::run(async {
        match &args.command {
            TierCommand::Status(args) => {
                let status = status(&session::admin(&args.connect)?, &args.topics).await?;
                match args.output {
                    Format::Json => output::json(&status),
                    Format::Text => print(&status),
                }
            }
            TierCommand::Verify(args) => {
                verify(&session::admin(&args.connect)?, &args.topics).await
            }
            TierCommand::Gc(args) => gc(&session::admin(&args.connect)?).await,
        }
    })
}

async fn verify(admin: &Admin, wanted: &[String]) -> Result<(), Failure> {
    let partitions = partitions(admin, wanted).await?;
    let bar = output::progress(partitions.len() as u64, "partitions");
    let (mut segments, mut bytes, mut damaged) = (0, 0, 0);
    for partition in partitions {
        let mut from = 0;
        while let Some(segment) = admin.verify_segment(&partition, from).await? {
            from = segment.next_offset;
            segments += 1;
            bytes += u64::try_from(segment.bytes).unwrap_or(0);
            if let Some(why) = segment.damage {
                damaged += 1;
                bar.suspend(|| output::line(format_args!("{partition}: {why}")))?;
            }
        }
        bar.inc(1);
    }
    bar.finish_and_clear();
    let size = indicatif::HumanBytes(bytes);
    match damaged {
        0 => output::line(format_args!("{segments} segments ({size}) are intact")),
        _ => Err(Failure::new(format!("{damaged} of {segments} segments ({size}) are damaged"))
            .hint(
                "the leader uploads a segment again if its disk still has it, so verify again in a \
                 minute; restore the rest from a bucket version or a backup, or give up their \
                 records with `klamm topic trim`",
            )),
    }
}

async fn gc(admin: &Admin) -> Result<(), Failure> {
    let partitions = partitions(admin, &[]).await?;
    let bar = output::progress(partitions.len() as u64, "partitions");
    let mut removed = 0;
    for partition in partitions {
        removed += admin.sweep_partition(&partition).await?;
        bar.inc(1);
    }
    bar.finish_and_clear();
    let deleted = admin.sweep_deleted_topics().await?;
    output::line(format_args!(
        "removed {removed} unreferenced objects and {deleted} objects of deleted topics"
    ))
}

/// All partitions of these topics, or of all.
async fn partitions(admin: &Admin, wanted: &[String]) -> Result<BTreeSet<TopicPartition>, Failure> {
    let mut metadata = admin.topics((!wanted.is_empty()).then_some(wanted)).await?;
    for name in wanted {
        if !metadata.topics.contains_key(name) {
            metadata.topics.insert(name.clone(), super::topic::select::find(admin, name).await?);
        }
    }
    let partitions = metadata.topics.iter().flat_map(|(name, topic)| {
        topic.partitions.keys().map(move |index| TopicPartition::new(name, *index))
    });
    Ok(partitions.collect())
}

async fn status(admin: &Admin, wanted: &[String]) -> Result<Status, Failure> {
    let trouble = admin.bucket_error().await?;
    let all = partitions(admin, wanted).await?;
    let found = async |at, of| admin.list_offsets(at, of, Isolation::Uncommitted).await;
    let copied = found(OffsetAt::LatestTiered, &all).await?;
    // Those of which nothing was copied yet are not told from those that never will be.
    let tiered: BTreeSet<TopicPartition> = copied.keys().cloned().collect();
    let starts = found(OffsetAt::Earliest, &tiered).await?;
    let local_starts = found(OffsetAt::EarliestLocal, &tiered).await?;
    let ends = found(OffsetAt::Latest, &tiered).await?;
    let mut topics: BTreeMap<String, Share> = BTreeMap::new();
    for partition in tiered {
        let offset = |of: &BTreeMap<TopicPartition, client::admin::FoundOffset>| {
            of.get(&partition).map(|found| found.offset)
        };
        let (Some(start), Some(local), Some(copied), Some(end)) =
            (offset(&starts), offset(&local_starts), offset(&copied), offset(&ends))
        else {
            continue;
        };
        topics.entry(partition.topic.clone()).or_default().add(start, local, copied + 1, end);
    }
    Ok(Status { trouble, topics })
}

impl Share {
    /// A partition from `start` to `end`, of which disks have all from `local` on, and the bucket all below `copied`.
    fn add(&mut self, start: i64, local: i64, copied: i64, end: i64) {
        self.partitions += 1;
        self.bucket += (local - start).max(0);
        self.both += (copied - local.max(start)).max(0);
        self.disks += (end - copied.max(start)).max(0);
    }
}

fn print(status: &Status) -> Result<(), Failure> {
    match &status.trouble {
        Some(why) => output::line(format_args!("requests to the bucket are failing: {why}\n"))?,
        None if status.topics.is_empty() => {
            return output::line("no records are in tiered storage");
        }
        None => output::line(format_args!("the bucket is reachable\n"))?,
    }
    let mut table =
        Table::new(&["TOPIC", "PARTITIONS", "BUCKET ONLY", "BUCKET AND LOCAL", "LOCAL ONLY"]);
    for (name, share) in &status.topics {
        table.row([
            name.clone(),
            share.partitions.to_string(),
            share.bucket.to_string(),
            share.both.to_string(),
            share.disks.to_string(),
        ]);
    }
    table.print()
}

#[cfg(test)]
mod tests {
    use super::Share;

    #[test]
    fn each_record_is_counted_once() {
        for ((start, local, copied, end), (bucket, both, disks)) in [
            // Nothing has left the disks yet.
            ((0, 0, 60, 100), (0, 60, 40)),
            ((10, 40, 60, 100), (30, 20, 40)),
            // The disks have what is not copied, and nothing else.
            ((0, 60, 60, 100), (60, 0, 40)),
            // Records were deleted beyond what was copied.
            ((80, 80, 60, 100), (0, 0, 20)),
        ] {
            let mut share = Share::default();
            share.add(start, local, copied, end);
            assert_eq!(share, Share { partitions: 1, bucket, both, disks });
            assert_eq!(bucket + both + disks, end - start);
        }
    }
}
