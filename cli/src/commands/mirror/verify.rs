//! `klamm mirror verify`: reads both clusters as a consumer, and compares them batch by batch.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use client::admin::OffsetSpec;
use client::{Admin, Isolation, TopicPartition};
use engine::mirror::{BatchMatch, compare_batches};
use futures_util::{StreamExt, stream};
use serde::Serialize;
use wire::fetch::request::{FetchPartition, FetchTopic};
use wire::record::{Batch, ControlType, EndMarker, Header, Limits};
use wire::{ErrorCode, FetchRequest};

use super::{SourceArgs, Target, definition_of, describe, source_failure, state_of};
use crate::failure::Failure;
use crate::output::{self, Format, FormatParser, Table};
use crate::session;

const CONCURRENCY: usize = 8;
const FETCH_BYTES: i32 = 4 << 20;
/// The last version of Fetch that identifies topics by name.
const FETCH_VERSION: i16 = 12;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Every offset that both clusters have is compared, with its record or transaction marker. \
                        In a compacted topic, a record that only one side has counts as compacted."
)]
pub(crate) struct VerifyArgs {
    #[command(flatten)]
    source: SourceArgs,
    /// Only this topic; can be repeated
    #[arg(long, value_name = "NAME")]
    topic: Vec<String>,
    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "text", value_parser = FormatParser)]
    output: Format,
    #[command(flatten)]
    target: Target,
}

/// The result for one topic.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Outcome {
    topic: String,
    /// Records that are the same on both sides, including aborted ones.
    records: i64,
    commits: i64,
    aborts: i64,
    /// Records that compaction has removed from one side.
    compacted: i64,
    /// Offsets of the source before this cluster's start or beyond the copy's end.
    only_in_source: i64,
    /// The first difference of each partition.
    differences: Vec<String>,
}

impl Outcome {
    fn count(&mut self, batch: &Batch<'_>, records: i32) {
        if !batch.header().is_control() {
            self.records += i64::from(records);
        } else if let Ok(records) = batch.records(Limits::default()) {
            let marker = records.iter().flatten().next().and_then(|it| EndMarker::from_record(&it));
            self.commits += i64::from(marker.is_some_and(|it| it.kind == ControlType::Commit));
            self.aborts += i64::from(marker.is_some_and(|it| it.kind == ControlType::Abort));
        }
    }

    fn add(&mut self, other: Self) {
        self.records += other.records;
        self.commits += other.commits;
        self.aborts += other.aborts;
        self.compacted += other.compacted;
        self.only_in_source += other.only_in_source;
        self.differences.extend(other.differences);
    }
}

pub(super) async fn run(args: &VerifyArgs) -> Result<(), Failure> {
    let admin = session::admin(&args.target.connect)?;
    let mirror = describe(&admin, &args.target.name, true).await?;
    let source = args.source.admin(&definition_of(&mirror)?.bootstrap, &args.target.connect)?;
    if let Some(unknown) =
        args.topic.iter().find(|name| mirror.topics.iter().all(|it| *it.name != ***name))
    {
        return Err(Failure::new(format!("the mirror has no topic {unknown}")));
    }
    let topics = mirror
        .topics
        .iter()
        .filter(|it| args.topic.is_empty() || args.topic.iter().any(|name| **name == *it.name));
    let reported: BTreeMap<_, _> = topics
        .flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|it| (TopicPartition::new(&*topic.name, it.index), it.end_offset))
        })
        .collect();
    let partitions: BTreeSet<_> = reported.keys().cloned().collect();
    // In this order, a growing source never seems to end below the copy.
    let mut local = ranges(&admin, &partitions).await?;
    let remote = ranges(&source, &partitions).await.map_err(source_failure)?;
    let stop_reasons: BTreeMap<_, _> = (mirror.topics.iter())
        .flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)))
        .filter_map(|(topic, it)| {
            Some((TopicPartition::new(&*topic.name, it.index), it.stop_reason.as_deref()?))
        })
        .collect();
    let is_promoted = state_of(&mirror)?.is_promoted();
    if is_promoted {
        local
            .iter_mut()
            .for_each(|(partition, range)| range.end = range.end.min(reported[partition].max(0)));
    }
    let names =
        Vec::from_iter(partitions.iter().map(|it| it.topic.clone()).collect::<BTreeSet<_>>());
    let settings = admin.describe_topic_configs(&names).await?;
    let source_settings = source.describe_topic_configs(&names).await.map_err(source_failure)?;
    let is_compacted = |topic: &str| {
        let policies = [&settings, &source_settings]
            .map(|it| it.get(topic)?.get("cleanup.policy")?.value.as_deref());
        policies.into_iter().flatten().any(|it| it.contains("compact"))
    };
    let progress = output::progress(
        local.values().map(|it| (it.end - it.start).max(0).unsigned_abs()).sum(),
        "offsets",
    );
    let mut results = stream::iter(&local)
        .map(async |(partition, range)| {
            let sides = [Reader::new(&admin, partition), Reader::new(&source, partition)];
            let ranges = (range.clone(), remote.get(partition).cloned());
            (partition, compare(sides, ranges, is_compacted(&partition.topic), &progress).await)
        })
        .buffered(CONCURRENCY);
    let mut outcomes: BTreeMap<&str, Outcome> = BTreeMap::new();
    while let Some((partition, result)) = results.next().await {
        let new = || Outcome { topic: partition.topic.clone(), ..Outcome::default() };
        let mut outcome = result?;
        if let Some(source) = remote.get(partition).filter(|_| outcome.differences.is_empty()) {
            let retention = [&settings, &source_settings].map(|all| {
                ["retention.ms", "retention.bytes"]
                    .map(|key| all.get(&partition.topic)?.get(key)?.value.clone())
            });
            let stop_reason = stop_reasons.get(partition).copied();
            let missing = find_missing(
                (&local[partition], source),
                stop_reason,
                is_promoted,
                retention[0] == retention[1],
            );
            outcome.differences.extend(missing.map(|it| format!("{partition}: {it}")));
        }
        outcomes.entry(&partition.topic).or_insert_with(new).add(outcome);
    }
    progress.finish_and_clear();
    for (name, topic) in source.topics(Some(&names)).await.map_err(source_failure)?.topics {
        let copied = partitions.iter().filter(|it| it.topic == name).count();
        if let Some(outcome) =
            outcomes.get_mut(name.as_str()).filter(|_| topic.partitions.len() > copied)
        {
            let count = topic.partitions.len();
            outcome
                .differences
                .push(format!("{name}: the source has {count} partitions, and the copy {copied}"));
        }
    }
    print(&outcomes.into_values().collect::<Vec<_>>(), args.output)
}

/// Describes the source's offsets that the copy lacks, unless they are ordinary lag or have expired on
/// both sides.
fn find_missing(
    (copy, source): (&Range<i64>, &Range<i64>),
    stop_reason: Option<&str>,
    is_promoted: bool,
    has_same_retention: bool,
) -> Option<String> {
    if let Some(reason) = stop_reason {
        Some(format!("it is no longer copied: {reason}"))
    } else if is_promoted && source.end > copy.end {
        Some(format!("offsets {} to {} were not copied", copy.end, source.end - 1))
    } else if source.start > copy.end && copy.end > 0 {
        Some(format!(
            "the source deleted offsets {} to {} before they were copied",
            copy.end,
            source.start - 1
        ))
    } else if source.start < copy.start.min(source.end) && !has_same_retention {
        Some(format!(
            "this cluster's retention has deleted offsets {} to {}",
            source.start,
            copy.start - 1
        ))
    } else {
        None
    }
}

async fn ranges(
    admin: &Admin,
    partitions: &BTreeSet<TopicPartition>,
) -> Result<BTreeMap<TopicPartition, Range<i64>>, client::Error> {
    let starts =
        admin.offsets_or_end(OffsetSpec::Earliest, partitions, Isolation::Uncommitted).await?;
    let ends = admin.offsets_or_end(OffsetSpec::Latest, partitions, Isolation::Uncommitted).await?;
    Ok(ends
        .into_iter()
        .filter_map(|(partition, end)| Some((partition.clone(), *starts.get(&partition)?..end)))
        .collect())
}

fn print(outcomes: &[Outcome], format: Format) -> Result<(), Failure> {
    let differences: Vec<_> = outcomes.iter().flat_map(|it| &it.differences).collect();
    if format == Format::Json {
        output::json(&outcomes)?;
    } else {
        let mut table = Table::new(&[
            "TOPIC",
            "RECORDS",
            "COMMITS",
            "ABORTS",
            "COMPACTED",
            "ONLY IN SOURCE",
            "RESULT",
        ]);
        for it in outcomes {
            let numbers = [it.records, it.commits, it.aborts, it.compacted, it.only_in_source]
                .map(|it| it.to_string());
            let result = match (it.differences.is_empty(), it.only_in_source) {
                (false, _) => "DIFFERENT",
                (true, 0) => "same",
                (true, _) => "same where both have records",
            };
            table.row([it.topic.clone()].into_iter().chain(numbers).chain([result.to_owned()]));
        }
        table.print()?;
        differences.iter().try_for_each(|it| output::line(output::printable(it)))?;
    }
    match differences.len() {
        0 if outcomes.is_empty() => Err(Failure::new("the mirror has no topics")),
        0 => Ok(()),
        count => Err(Failure::new(format!(
            "the clusters differ in {}",
            output::pluralize(count, "partition")
        ))),
    }
}

/// Compares this cluster's log, which comes first, with the source's.
async fn compare(
    [mut local, mut source]: [Reader<'_>; 2],
    (range, source_range): (Range<i64>, Option<Range<i64>>),
    is_compacted: bool,
    progress: &indicatif::ProgressBar,
) -> Result<Outcome, Failure> {
    let (mut outcome, partition) = (Outcome::default(), local.partition);
    let Some(source_range) = source_range else {
        outcome.differences.push(format!("{partition}: the source does not have it"));
        return Ok(outcome);
    };
    let (mut offset, end) = (range.start.max(source_range.start), range.end.min(source_range.end));
    outcome.only_in_source = source_range.end - source_range.start - (end - offset).max(0);
    let mut difference = (source_range.end < range.end).then(|| {
        format!("the source ends at offset {}, and the copy at {}", source_range.end, range.end)
    });
    while offset < end && difference.is_none() {
        let ours = local.batch_from(offset, end).await?;
        let theirs = source.batch_from(offset, end).await.map_err(source_failure)?;
        let before = offset;
        if local.start.max(source.start) > offset {
            // Retention has overtaken this command.
            offset = local.start.max(source.start);
            continue;
        }
        let [ours, theirs] =
            [&ours, &theirs].map(|it| it.as_deref().and_then(|it| Batch::parse(it).ok()));
        match (ours, theirs) {
            (None, None) => offset = end,
            (Some(a), Some(b)) if a.header().base_offset == b.header().base_offset => {
                let counts = [&a, &b].map(|it| it.header().record_count);
                match compare_batches(&a, &b) {
                    BatchMatch::Identical if a.verify().is_ok() && b.verify().is_ok() => {}
                    BatchMatch::Compacted if is_compacted => {
                        outcome.compacted += i64::from(counts[0].abs_diff(counts[1]));
                    }
                    _ => {
                        difference = Some(format!(
                            "the batches at offset {} differ",
                            a.header().base_offset
                        ));
                    }
                }
                outcome.count(&a, counts[0].min(counts[1]));
                offset = a.header().next_offset();
            }
            (a, b) => {
                let sides = [(a, "this cluster"), (b, "the source")].into_iter();
                let present = sides.filter_map(|(batch, side)| Some((*batch?.header(), side)));
                let (first, side) =
                    present.min_by_key(|(it, _)| it.base_offset).expect("one side has a batch");
                outcome.compacted += i64::from(first.record_count) * i64::from(is_compacted);
                difference = (!is_compacted)
                    .then(|| format!("only {side} has the batch at offset {}", first.base_offset));
                offset = first.next_offset();
            }
        }
        progress.inc(offset.abs_diff(before));
    }
    outcome.differences.extend(difference.map(|it| format!("{partition}: {it}")));
    Ok(outcome)
}

/// Reads the batches of one partition, without the empty ones.
struct Reader<'a> {
    admin: &'a Admin,
    partition: &'a TopicPartition,
    buffer: Bytes,
    /// The offset after the batches that have left `buffer`.
    position: i64,
    /// The log start offset, once a fetch was below it.
    start: i64,
}

impl<'a> Reader<'a> {
    fn new(admin: &'a Admin, partition: &'a TopicPartition) -> Self {
        Self { admin, partition, buffer: Bytes::new(), position: 0, start: 0 }
    }

    /// Returns the first batch that has an offset in `from..end`.
    async fn batch_from(&mut self, from: i64, end: i64) -> Result<Option<Bytes>, client::Error> {
        loop {
            match Header::parse(&self.buffer).ok().filter(|it| it.size <= self.buffer.len()) {
                Some(header) if header.base_offset >= end => return Ok(None),
                Some(header) if header.next_offset() > from && header.record_count > 0 => {
                    return Ok(Some(self.buffer.slice(..header.size)));
                }
                Some(header) => {
                    (self.buffer, self.position) =
                        (self.buffer.slice(header.size..), header.next_offset());
                }
                None if self.position.max(from) >= end => return Ok(None),
                None => {
                    let (offset, cluster) = (self.position.max(from), self.admin.cluster());
                    match cluster.retry(async || self.fetch(offset).await).await {
                        Ok(batches) => self.buffer = batches,
                        Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => {
                            let range = ranges(self.admin, &[self.partition.clone()].into())
                                .await?
                                .pop_first();
                            self.start = range
                                .map(|(_, it)| it.start)
                                .filter(|it| *it > offset)
                                .ok_or(error)?;
                            self.position = self.start;
                        }
                        Err(error) => return Err(error),
                    }
                }
            }
        }
    }

    async fn fetch(&self, offset: i64) -> Result<Bytes, client::Error> {
        let (cluster, TopicPartition { topic, partition }) = (self.admin.cluster(), self.partition);
        let refused = |code| client::Error::Refused {
            context: self.partition.to_string(),
            code,
            message: None,
        };
        let leader =
            cluster.topic(topic, false).await?.partitions.get(partition).and_then(|it| it.leader);
        let connection =
            cluster.broker(leader.ok_or_else(|| refused(ErrorCode::LeaderNotAvailable))?).await?;
        let wanted = FetchPartition {
            partition: *partition,
            fetch_offset: offset,
            partition_max_bytes: FETCH_BYTES,
            ..Default::default()
        };
        let request = FetchRequest {
            max_wait_ms: 2000,
            min_bytes: 1,
            max_bytes: FETCH_BYTES,
            topics: vec![FetchTopic {
                topic: topic.into(),
                partitions: vec![wanted],
                ..Default::default()
            }],
            ..Default::default()
        };
        let version = connection.version::<FetchRequest>(FETCH_VERSION)?;
        let response = connection
            .send_with_version(&request, version, cluster.options().request_timeout)
            .await?;
        let data = response.responses.iter().flat_map(|it| &it.partitions).next();
        if let Some(data) = data.filter(|it| it.error_code != 0) {
            return Err(refused(
                ErrorCode::from_number(data.error_code).unwrap_or(ErrorCode::UnknownServerError),
            ));
        }
        let batches = data.and_then(|it| it.records.as_ref()?.chunks().next().cloned());
        let batches = batches
            .filter(|it| !it.is_empty())
            .ok_or_else(|| refused(ErrorCode::OffsetNotAvailable))?;
        let corrupt = |error: wire::record::BatchError| client::Error::CorruptBatch {
            partition: self.partition.to_string(),
            offset,
            reason: error.to_string(),
        };
        Batch::parse(&batches).map_err(corrupt)?;
        Ok(batches)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lag_and_common_retention_explain_missing_offsets() {
        let is_missing = |copy, source, stop, is_promoted, same| {
            find_missing((&copy, &source), stop, is_promoted, same).is_some()
        };
        assert!(!is_missing(0..5, 0..9, None, false, true), "lag");
        assert!(
            !is_missing(3..9, 0..9, None, false, true),
            "the source is about to delete them too"
        );
        assert!(is_missing(3..9, 0..9, None, false, false));
        assert!(is_missing(0..5, 0..9, None, true, true));
        assert!(is_missing(0..5, 7..9, None, false, true));
        assert!(is_missing(0..0, 0..9, Some("UnsupportedFormat"), false, true));
    }
}
