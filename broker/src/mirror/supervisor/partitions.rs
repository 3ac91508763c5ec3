//! Compares the ends of the source's partitions with those that the local leaders report.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use client::{Cluster, ClusterMetadata, TopicPartition};
use engine::metadata::TopicProgress;
use engine::mirror::PartitionLag;
use engine::{Offset, TopicId};
use wire::SyncMirrorRequest;
use wire::mirror::{ProblemReason, StopReason};
use wire::sync_mirror::response::PartitionProgress;

use super::Supervisor;
use crate::ids::PartitionId;
use crate::mirror::lock;
use crate::mirror::source::{self, Position, Problem};
use crate::mirror::status::Stage;

pub(super) type Reports = BTreeMap<PartitionId, PartitionProgress>;

/// The source's side of a mirror at one moment.
pub(super) struct SourceEnds {
    pub(super) cluster: Cluster,
    pub(super) metadata: ClusterMetadata,
    /// The mirrored partitions whose topics the source still has.
    pub(super) partitions: BTreeMap<TopicPartition, PartitionId>,
    /// The high watermarks of those whose leaders responded.
    pub(super) ends: BTreeMap<TopicPartition, Offset>,
    pub(super) error: Option<String>,
}

/// Both sides. The source was asked first.
pub(super) struct Measured {
    pub(super) source: SourceEnds,
    pub(super) reports: Reports,
}

impl Supervisor {
    pub(super) fn topic_ids(&self) -> Vec<TopicId> {
        self.node.state().image.mirrored_topics(&self.name).map(|(topic, _)| topic.id).collect()
    }

    pub(super) async fn poll_leaders(&self, topics: &[TopicId]) -> Reports {
        let (state, mut requests) = (self.node.state(), BTreeMap::<_, SyncMirrorRequest>::new());
        for topic in topics.iter().filter_map(|id| state.image.topic_by_id(*id)) {
            for leader in
                topic.partitions.iter().filter_map(|it| it.leader).collect::<BTreeSet<_>>()
            {
                requests.entry(leader).or_default().topic_ids.push(topic.id);
            }
        }
        let responses = self.call_brokers(requests).await.into_iter();
        let reports = responses
            .flat_map(|(broker, it)| it.partitions.into_iter().map(move |it| (broker, it)));
        let by_id = reports
            .map(|(broker, it)| (broker, PartitionId { topic: it.topic_id, index: it.index }, it));
        by_id
            .filter(|(broker, id, _)| self.node.leader_of(*id) == Some(*broker))
            .map(|(_, id, it)| (id, it))
            .collect()
    }

    pub(super) async fn source_ends(&self) -> Result<SourceEnds, Problem> {
        let state = self.node.state();
        let names: Vec<_> =
            state.image.mirrored_topics(&self.name).map(|(it, _)| it.name.to_string()).collect();
        let (cluster, metadata) = self.source_metadata(Some(&names)).await?;
        let mut partitions = BTreeMap::new();
        for (topic, link) in state.image.mirrored_topics(&self.name) {
            let source = metadata.topics.get(&*topic.name);
            let source = source.filter(|it| {
                it.id == link.source_id || it.id.is_zero() || link.source_id.is_zero()
            });
            for &index in source.iter().flat_map(|it| it.partitions.keys()) {
                partitions.insert(
                    TopicPartition::new(&*topic.name, index),
                    PartitionId { topic: topic.id, index },
                );
            }
        }
        let wanted = partitions.keys().cloned().collect();
        let (ends, error) =
            source::list_offsets(&cluster, &metadata, &wanted, Position::HighWatermark).await;
        Ok(SourceEnds { cluster, metadata, partitions, ends, error })
    }

    /// Updates the lag, and stores what the leaders have stopped. Returns `None` without the source.
    pub(super) async fn measure(&self) -> Option<Measured> {
        let asked_ms = self.node.now().wall_ms;
        let source = self.source_ends().await;
        let reports = self.poll_leaders(&self.topic_ids()).await;
        let progress = self.update_lag(source.as_ref().ok(), &reports, asked_ms);
        // A failure leaves the partitions stopped on their leaders, which report them again.
        let _ = self.decide(move |it| it.record_mirror_progress(&progress)).await;
        let mut problems = match &source {
            Ok(source) => Vec::from_iter(source.error.as_ref().map(source::unavailable)),
            Err(problem) => vec![problem.clone()],
        };
        let (state, mut failing) = (self.node.state(), BTreeMap::<_, Vec<_>>::new());
        for (id, report) in reports.iter().filter(|_| source.is_ok()) {
            if let Some((error, topic)) =
                report.last_error.as_deref().zip(state.image.topic_by_id(id.topic))
            {
                failing.entry(error).or_default().push((Arc::clone(&topic.name), id.index));
            }
        }
        problems.extend(failing.into_iter().map(|(error, partitions)| {
            let ((topic, index), others) = (&partitions[0], partitions.len() - 1);
            let others = if others > 0 { format!(" and {others} more") } else { String::new() };
            (ProblemReason::PartitionFailing, format!("{topic}-{index}{others}: {error}"))
        }));
        self.report(Stage::Partitions, problems);
        Some(Measured { source: source.ok()?, reports })
    }

    fn update_lag(
        &self,
        source: Option<&SourceEnds>,
        reports: &Reports,
        asked_ms: i64,
    ) -> BTreeMap<TopicId, TopicProgress> {
        let (state, mut status) = (self.node.state(), lock(&self.status));
        let (mut previous, mut progress) =
            (std::mem::take(&mut status.partitions), BTreeMap::new());
        for (topic, link) in state.image.mirrored_topics(&self.name) {
            let mut topic_progress =
                TopicProgress { complete_as_of_ms: Some(i64::MAX), ..Default::default() };
            let is_deleted =
                source.is_some_and(|it| !it.metadata.topics.contains_key(&*topic.name));
            let mut name = TopicPartition::new(&*topic.name, 0);
            for index in (0..).take(topic.partitions.len()) {
                let id = PartitionId { topic: topic.id, index };
                let (mut lag, report) = (
                    previous.remove(&id).unwrap_or_else(|| PartitionLag::new(asked_ms)),
                    reports.get(&id),
                );
                name.partition = index;
                let end = source.and_then(|it| it.ends.get(&name).copied());
                if let Some(end) = end.or(report.filter(|_| is_deleted).map(|it| it.high_watermark))
                {
                    lag.on_source_end(end, asked_ms);
                }
                if let Some(report) = report {
                    let stop = report.stop_reason.as_deref().and_then(StopReason::parse);
                    topic_progress.stopped.extend(stop.map(|it| (index, it)));
                    lag.on_end(
                        report.high_watermark,
                        stop.is_none() && !link.stopped.contains_key(&index),
                    );
                }
                topic_progress.complete_as_of_ms =
                    topic_progress.complete_as_of_ms.min(lag.complete_as_of_ms);
                status.partitions.insert(id, lag);
            }
            progress.insert(topic.id, topic_progress);
        }
        let total = status.partitions.values().filter_map(PartitionLag::records).sum();
        status.remaining =
            source.and_then(|_| self.estimate.borrow_mut().update(total, self.node.now().tick));
        progress
    }
}
