//! Compares the records of each mirrored partition, batch by batch.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use client::admin::OffsetSpec;
use client::mirror_source::SettingsKind;
use client::{Isolation, TopicPartition};
use engine::mirror::{
    BatchMatch, KeyDifference, LastValues, compare_batches, is_repartition_topic,
};
use futures_util::{StreamExt, stream};
use indicatif::ProgressBar;
use wire::describe_mirrors::response::MirroredPartition;
use wire::mirror::SourceSettings;
use wire::record::{Batch, ControlType, EndMarker, Limits};

use super::super::batches::Reader;
use super::super::inventory::ranges;
use super::{Outcome, Verification};
use crate::failure::Failure;
use crate::output::{self, pluralize};

const CONCURRENCY: usize = 8;

/// What removes records from a topic. A limit is `None` if there is none, or it could not be read.
#[derive(Clone, Copy, Default)]
struct Cleanup {
    is_compacted: bool,
    retention_ms: Option<i64>,
    retention_bytes: Option<i64>,
}

impl Cleanup {
    fn parse(settings: &SourceSettings) -> Option<Self> {
        let SourceSettings::Read(settings) = settings else { return None };
        let has_policy =
            |policy| settings.get("cleanup.policy").is_some_and(|value| value.contains(policy));
        let limit = |key: &str| match settings.get(key).map(|value| value.parse::<i64>()) {
            Some(Ok(limit @ 0..)) if has_policy("delete") => Some(limit),
            _ => None,
        };
        Some(Self {
            is_compacted: has_policy("compact"),
            retention_ms: limit("retention.ms"),
            retention_bytes: limit("retention.bytes"),
        })
    }
}

/// One partition to compare.
struct Task<'a> {
    name: TopicPartition,
    status: &'a MirroredPartition,
    is_promoted: bool,
    /// The source's retention, and whether either side compacts.
    cleanup: Cleanup,
}

/// The offsets that each cluster has.
struct Ranges {
    copy: Range<i64>,
    source: Range<i64>,
}

/// One cluster's log.
struct Side<'a> {
    label: &'static str,
    reader: Reader<'a>,
    /// Set if the topic is compacted.
    values: Option<LastValues>,
}

impl Side<'_> {
    fn unreadable(&self, cause: impl std::fmt::Display) -> String {
        format!("{} cannot be read: {cause}", self.label)
    }

    async fn next_batch(&mut self, offsets: Range<i64>) -> Result<Option<bytes::Bytes>, String> {
        self.reader
            .batch_from(offsets.start, offsets.end)
            .await
            .map_err(|error| self.unreadable(error))
    }

    /// Verifies a batch of this log, and applies it to the last values.
    fn consume<'b>(&mut self, bytes: &'b [u8]) -> Result<Batch<'b>, String> {
        let batch = Batch::parse(bytes).and_then(|batch| batch.verify().map(|()| batch));
        let batch = batch.map_err(|error| self.unreadable(error))?;
        let applied = self.values.as_mut().map_or(Ok(()), |values| values.apply(&batch));
        applied.map(|()| batch).map_err(|cause| self.unreadable(cause))
    }

    async fn consume_rest(&mut self, mut offset: i64) -> Result<(), String> {
        let end = self.reader.range().await.map_err(|error| self.unreadable(error))?.end;
        while let Some(bytes) = self.next_batch(offset..end).await? {
            offset = self.consume(&bytes)?.header().next_offset();
        }
        Ok(())
    }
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
}

impl Verification<'_> {
    /// Covers the partitions that both clusters have. The others are among the findings.
    pub(super) async fn compare_records(&self) -> Result<BTreeMap<String, Outcome>, Failure> {
        let (mirror, topics) = self.read_topics().await?;
        let names: Vec<String> = mirror.topics.iter().map(|topic| topic.name.to_string()).collect();
        let settings =
            self.local.read_settings(SettingsKind::Topic, &names, &BTreeSet::new()).await;
        let source_settings =
            self.source.read_settings(SettingsKind::Topic, &names, &BTreeSet::new()).await;
        let in_source = topics.listing.partitions();
        let mut tasks = Vec::new();
        for topic in &mirror.topics {
            let here = Cleanup::parse(&settings[&*topic.name].settings);
            let mut cleanup = Cleanup::parse(&source_settings[&*topic.name].settings)
                .or(here)
                .unwrap_or_default();
            cleanup.is_compacted |= here.is_some_and(|here| here.is_compacted);
            cleanup
                .retention_bytes
                .take_if(|limit| here.is_none_or(|here| here.retention_bytes < Some(*limit)));
            for status in &topic.partitions {
                let name = TopicPartition::new(&*topic.name, status.index);
                if in_source.contains(&name) {
                    tasks.push(Task { name, status, is_promoted: topic.is_promoted, cleanup });
                }
            }
        }
        let partitions = tasks.iter().map(|task| task.name.clone()).collect();
        // Read the copy first. Otherwise a growing source could appear to end before its copy.
        let copies = ranges(&self.local, &partitions).await;
        let sources = ranges(&self.source, &partitions).await;
        let progress = output::progress(
            copies.values().flatten().map(|range| range.end.abs_diff(range.start)).sum(),
            "offsets",
        );
        let comparisons = stream::iter(&tasks).map(async |task| {
            let mut outcome = Outcome::default();
            let result = match (copies[&task.name].clone(), sources[&task.name].clone()) {
                (Ok(copy), Ok(source)) => {
                    Box::pin(self.compare_partition(
                        task,
                        Ranges { copy, source },
                        &mut outcome,
                        &progress,
                    ))
                    .await
                }
                (Err(error), _) => Err(format!(
                    "this cluster cannot be read: {}",
                    error.code().map_or(error.to_string(), |code| code.name().to_owned())
                )),
                (_, Err(error)) => Err(format!("it cannot be read: {error}")),
            };
            outcome
                .differences
                .extend(result.err().map(|difference| format!("{}: {difference}", task.name)));
            (task, outcome)
        });
        let mut outcomes: BTreeMap<String, Outcome> = BTreeMap::new();
        for (task, outcome) in comparisons.buffered(CONCURRENCY).collect::<Vec<_>>().await {
            outcomes.entry(task.name.topic.clone()).or_default().add(outcome);
        }
        progress.finish_and_clear();
        Ok(outcomes)
    }

    /// Returns the first difference as the error.
    async fn compare_partition(
        &self,
        task: &Task<'_>,
        ranges: Ranges,
        outcome: &mut Outcome,
        progress: &ProgressBar,
    ) -> Result<(), String> {
        let Ranges { mut copy, source } = ranges;
        if task.is_promoted {
            copy.end = copy.end.min(task.status.end_offset.max(0));
        }
        let shared = copy.start.max(source.start)..copy.end.min(source.end);
        outcome.only_in_source = source.end - source.start - (shared.end - shared.start).max(0);
        if source.end < copy.end {
            return Err(format!(
                "the source ends at offset {}, and the copy at {}",
                source.end, copy.end
            ));
        }
        let mut sides = [("this cluster", &self.local), ("the source", &self.source)].map(
            |(label, cluster)| Side {
                label,
                reader: Reader::new(cluster, &task.name),
                values: task.cleanup.is_compacted.then(LastValues::default),
            },
        );
        compare_logs(&mut sides, shared.clone(), outcome, progress).await?;
        compare_last_values(&mut sides, shared).await?;
        if let Some(reason) = &task.status.stop_reason {
            Err(format!("it is no longer copied: {reason}"))
        } else if task.is_promoted && source.end > copy.end {
            Err(format!("offsets {} to {} were not copied", copy.end, source.end - 1))
        } else if source.start > copy.end && copy.end > 0 {
            Err(format!(
                "the source deleted offsets {} to {} before they were copied",
                copy.end,
                source.start - 1
            ))
        } else if source.start < copy.start.min(source.end)
            && !is_repartition_topic(&task.name.topic)
            && self.compares(super::Kind::Retention)
            && !self.has_expired(task, copy.start.min(source.end)).await?
        {
            Err(format!(
                "this cluster has deleted offsets {} to {}, which the source keeps; --skip retention accepts that",
                source.start,
                copy.start - 1
            ))
        } else {
            Ok(())
        }
    }

    /// Whether the source's retention is about to delete its records before `offset` too.
    async fn has_expired(&self, task: &Task<'_>, offset: i64) -> Result<bool, String> {
        let (None, Some(retention_ms)) = (task.cleanup.retention_bytes, task.cleanup.retention_ms)
        else {
            return Ok(task.cleanup.retention_bytes.is_some());
        };
        let oldest_ms = (self.source.cluster().world().clock.wall_ms() - retention_ms).max(0);
        let names = [task.name.clone()].into();
        let kept = self
            .source
            .admin()
            .offsets_or_end(OffsetSpec::Time(oldest_ms), &names, Isolation::Uncommitted)
            .await;
        Ok(kept.map_err(|error| format!("the source cannot be read: {error}"))?.get(&task.name)
            >= Some(&offset))
    }
}

async fn compare_logs(
    [local, source]: &mut [Side<'_>; 2],
    mut offsets: Range<i64>,
    outcome: &mut Outcome,
    progress: &ProgressBar,
) -> Result<(), String> {
    let is_compacted = local.values.is_some();
    // A batch starts with its base offset, which is big-endian and not negative.
    let base = |bytes: &bytes::Bytes| bytes.first_chunk::<8>().copied();
    while !offsets.is_empty() {
        let ours = local.next_batch(offsets.clone()).await?;
        let theirs = source.next_batch(offsets.clone()).await?;
        let start = local.reader.start.max(source.reader.start);
        let next = match (ours, theirs) {
            // Retention has overtaken this command.
            _ if start > offsets.start => start,
            (None, None) => offsets.end,
            (Some(ours), Some(theirs)) if base(&ours) == base(&theirs) => {
                let ours = local.consume(&ours)?;
                let theirs = source.consume(&theirs)?;
                let counts = [&ours, &theirs].map(|batch| batch.header().record_count);
                match compare_batches(&ours, &theirs) {
                    BatchMatch::Identical => {}
                    BatchMatch::Compacted if is_compacted => {
                        outcome.compacted += i64::from(counts[0].abs_diff(counts[1]));
                    }
                    _ => {
                        return Err(format!(
                            "the batches at offset {} differ",
                            ours.header().base_offset
                        ));
                    }
                }
                outcome.count(&ours, counts[0].min(counts[1]));
                ours.header().next_offset()
            }
            (ours, theirs) => {
                let present = [ours.zip(Some(&mut *local)), theirs.zip(Some(&mut *source))]
                    .into_iter()
                    .flatten();
                let (bytes, side) =
                    present.min_by_key(|(bytes, _)| base(bytes)).expect("one side has a batch");
                let header = *side.consume(&bytes)?.header();
                if !is_compacted {
                    return Err(format!(
                        "only {} has the batch at offset {}",
                        side.label, header.base_offset
                    ));
                }
                outcome.compacted += i64::from(header.record_count);
                header.next_offset()
            }
        };
        progress.inc(next.abs_diff(offsets.start));
        offsets.start = next;
    }
    Ok(())
}

async fn compare_last_values(sides: &mut [Side<'_>; 2], shared: Range<i64>) -> Result<(), String> {
    let differences = |[local, source]: &[Side<'_>; 2]| {
        let shared = shared.start.max(local.reader.start).max(source.reader.start)..shared.end;
        let values = local.values.as_ref().zip(source.values.as_ref());
        values.map_or(Vec::new(), |(local, source)| local.differences(source, &shared))
    };
    if differences(sides).is_empty() {
        return Ok(());
    }
    // Later records explain why compaction has removed a value.
    for side in &mut *sides {
        side.consume_rest(shared.end).await?;
    }
    let differences = differences(sides);
    let Some(KeyDifference { copy, source }) = differences.first() else { return Ok(()) };
    let [here, there] = [copy, source].map(|offset| {
        offset.map_or("none".to_owned(), |offset| format!("that of offset {offset}"))
    });
    Err(format!(
        "the last value differs for {}; one has {here} here, and {there} in the source",
        pluralize(differences.len(), "key")
    ))
}
