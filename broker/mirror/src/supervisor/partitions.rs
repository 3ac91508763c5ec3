//! Compares the ends of the source's partitions with those that the local leaders report.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;

use broker_base::ids::PartitionId;
use client::mirror_source::{Position, TopicListing, explain};
use engine::metadata::{
    CONSUMER_OFFSETS, CheckedEpoch, Image, LogBounds, Partition, TopicProgress,
};
use engine::mirror::{
    CatchUpEstimate, CopyLog, LedCopy, NameKind, PartitionEvidence, PartitionLag, Progress,
    SourceEpoch, SourceLog, Watched,
};
use engine::{LeaderEpoch, Now, TopicId, TopicPartition};
use wire::SyncMirrorRequest;
use wire::mirror::{MirrorState, Problem, ProblemReason, StopReason};
use wire::sync_mirror::response::PartitionProgress;

use super::groups::{GroupReading, OffsetState};
use super::{CUT_OVER_INTERVAL, PROGRESS_INTERVAL, Supervisor, TOPICS_INTERVAL};
use crate::lock;

/// How many readings follow each other quickly after the mirror has got new partitions.
const QUICK_ROUNDS: u8 = 6;

pub(super) type Reports = BTreeMap<PartitionId, PartitionProgress>;
pub(super) type SourceLogs = BTreeMap<TopicPartition, SourceLog>;

/// What one reading leaves for the next.
#[derive(Default)]
struct ProgressState {
    logs: SourceLogs,
    offsets: OffsetState,
    estimate: CatchUpEstimate,
}

impl Supervisor {
    /// Measures the lag, copies group offsets, and cuts over when that is requested and safe.
    pub(super) async fn follow_progress(&self) {
        let mut state = ProgressState::default();
        let mut quick_rounds = 0;
        loop {
            let started = self.node.now();
            let partitions = state.logs.len();
            let reports = Box::pin(self.read_progress(&mut state, started)).await;
            if self.is_cutting_over() {
                Box::pin(self.try_cut_over(&reports)).await;
            }
            quick_rounds = if state.logs.len() > partitions {
                QUICK_ROUNDS
            } else {
                quick_rounds.saturating_sub(1)
            };
            let interval = match self.mirror.state {
                MirrorState::Paused => TOPICS_INTERVAL,
                _ if self.is_cutting_over() || quick_rounds > 0 => CUT_OVER_INTERVAL,
                _ => PROGRESS_INTERVAL,
            };
            self.pause(started.tick, interval).await;
        }
    }

    async fn read_progress(&self, state: &mut ProgressState, started: Now) -> Reports {
        let read = tokio::select! {
            biased;
            read = Box::pin(self.read_source(&state.logs)) => read,
            never = self.serve_leaders() => match never {},
        };
        let reports = self.poll_leaders(&self.topic_ids(), None).await;
        let completeness = self.update_lag(
            read.as_ref().ok().map(|(_, logs)| logs),
            &reports,
            started.wall_ms,
            &mut state.estimate,
        );
        self.store_reports(&reports, completeness).await;
        let mut progress = Progress { started_at: started.tick, ..Progress::default() };
        let (groups, logs) = match read {
            Ok(read) => read,
            Err(problem) => {
                progress.gaps.push(problem);
                // A failover's preview still names the topics that were never copied, and the groups' hazards.
                progress.partitions = self.evidence(&state.logs, &reports);
                progress.partitions.retain(|_, evidence| evidence.copy == CopyLog::NotMirrored);
                self.report(|status| {
                    let earlier = status.inventory.progress.iter();
                    progress.gaps.extend(earlier.flat_map(Progress::hazards_of_groups));
                    status.inventory.progress = Some(progress);
                });
                return reports;
            }
        };
        progress.partitions = self.evidence(&logs, &reports);
        if let Some(groups) = groups {
            Box::pin(self.copy_offsets(
                groups,
                &state.logs,
                &reports,
                &mut state.offsets,
                &mut progress,
            ))
            .await;
        }
        state.logs = logs;
        self.report(|status| {
            let mut missing = progress
                .partitions
                .iter()
                .filter(|(_, evidence)| evidence.copy == CopyLog::NotMirrored);
            if missing.any(|(name, _)| !status.inventory.is_refused(&name.topic)) {
                self.topics_due.notify_one();
            }
            status.inventory.progress = Some(progress);
        });
        reports
    }

    /// Keeps storing what leaders wait for, while a broker of the source is slow to respond.
    async fn serve_leaders(&self) -> Infallible {
        loop {
            self.node.world.clock.sleep(PROGRESS_INTERVAL).await;
            let reports = Box::pin(self.poll_leaders(&self.topic_ids(), None)).await;
            self.store_reports(&reports, BTreeMap::new()).await;
        }
    }

    /// Reads the groups first, so that the ends cover everything that was written before their commits.
    async fn read_source(
        &self,
        previous: &SourceLogs,
    ) -> Result<(Option<GroupReading>, SourceLogs), Problem> {
        let source = self.connect().await?;
        let copies_groups = self.mirror.state.is_copying() && !self.mirror.spec.groups.is_empty();
        let mut groups = if copies_groups { Some(self.read_groups(&source).await) } else { None };
        let state = self.node.state();
        let mut listing =
            self.list_topics(&source, !self.selection.is_literal(NameKind::Topic)).await?;
        if let (Some(groups), Some(topic)) =
            (&mut groups, listing.metadata.topics.get(CONSUMER_OFFSETS))
            && topic.partitions.values().any(|partition| partition.leader.is_none())
        {
            groups.gaps.push(Problem::new(
                ProblemReason::GroupsNotCopied,
                "some groups have no coordinator in the source",
            ));
        }
        listing.retain(|name| self.should_copy(name));
        let mut logs = self.unreadable_logs(&state.image, &mut listing);
        let partitions = listing.partitions();
        // In this order, the two are only equal if no transaction was open.
        let stable = match self.is_cutting_over() {
            true => source.list_offsets(&listing.metadata, &partitions, Position::LastStable).await,
            false => BTreeMap::new(),
        };
        let (ends, starts) = tokio::join!(
            biased;
            source.list_offsets(&listing.metadata, &partitions, Position::HighWatermark),
            source.list_offsets(&listing.metadata, &partitions, Position::Start),
        );
        let now = self.node.now().tick;
        for ((partition, end), start) in ends.into_iter().zip(starts.into_values()) {
            let name = TopicPartition::new(partition.topic.as_str(), partition.partition);
            let log = match (end, start, stable.get(&partition).cloned().transpose()) {
                (Ok(end), Ok(start), Ok(last_stable)) => SourceLog::Read {
                    start,
                    end: Watched::next(previous.get(&name).and_then(SourceLog::end), end, now),
                    last_stable,
                },
                (Err(error), ..) | (_, Err(error), _) | (.., Err(error)) => {
                    SourceLog::Unknown(explain(&error))
                }
            };
            logs.insert(name, log);
        }
        Ok((groups, logs))
    }

    /// Returns the mirrored partitions that are not in the listing, and removes the topics that were
    /// created again. `image` must be older than the listing.
    fn unreadable_logs(&self, image: &Image, listing: &mut TopicListing) -> SourceLogs {
        let mut logs = SourceLogs::new();
        for (topic, link) in image.read_only_topics(&self.name) {
            let (first, log) =
                match (listing.metadata.topics.get(&*topic.name), listing.errors.get(&*topic.name))
                {
                    (Some(source), _) if link.is_from(source.id) => (
                        source.partitions.len(),
                        SourceLog::Unknown("the source does not list it".into()),
                    ),
                    (Some(_), _) => {
                        listing.metadata.topics.remove(&*topic.name);
                        (0, SourceLog::Unknown(StopReason::SourceRecreated.meaning().into()))
                    }
                    (None, Some(error)) => (0, SourceLog::Unknown(explain(error))),
                    (None, None) => (0, SourceLog::Deleted),
                };
            for index in (0..).take(topic.partitions.len()).skip(first) {
                logs.insert(TopicPartition::new(Arc::clone(&topic.name), index), log.clone());
            }
        }
        logs
    }

    /// Returns a partition's ID, if this mirror copies it.
    pub(super) fn local_id(&self, image: &Image, name: &TopicPartition) -> Option<PartitionId> {
        let topic = image.topic(&name.topic)?;
        let is_copied =
            topic.active_link()?.mirror == self.name && topic.partition(name.partition).is_some();
        is_copied.then_some(PartitionId { topic: topic.id, index: name.partition })
    }

    fn evidence(
        &self,
        logs: &SourceLogs,
        reports: &Reports,
    ) -> BTreeMap<TopicPartition, PartitionEvidence> {
        let image = &self.node.state().image;
        let copy_of = |name: &TopicPartition| {
            let Some(id) = self.local_id(image, name) else { return CopyLog::NotMirrored };
            let stop = image
                .topic_by_id(id.topic)
                .and_then(|topic| topic.active_link()?.stopped.get(&id.index));
            match (stop, reports.get(&id)) {
                (Some(reason), _) => CopyLog::Stopped(*reason),
                (None, None) => CopyLog::NoLeader,
                (None, Some(report)) => CopyLog::Led(LedCopy {
                    start: report.start_offset,
                    high_watermark: report.high_watermark,
                    end: report.end_offset,
                    is_verified: report.is_verified,
                    error: report.last_error.as_deref().map(str::to_owned),
                }),
            }
        };
        logs.iter()
            .map(|(name, log)| {
                (name.clone(), PartitionEvidence { source: log.clone(), copy: copy_of(name) })
            })
            .collect()
    }

    pub(super) fn topic_ids(&self) -> Vec<TopicId> {
        self.node.state().image.read_only_topics(&self.name).map(|(topic, _)| topic.id).collect()
    }

    /// Asks the leaders of `topics` for their partitions, and for the transactions from `since_ms` on.
    pub(super) async fn poll_leaders(&self, topics: &[TopicId], since_ms: Option<i64>) -> Reports {
        let state = self.node.state();
        let mut requests: BTreeMap<_, SyncMirrorRequest> = BTreeMap::new();
        for topic in topics.iter().filter_map(|id| state.image.topic_by_id(*id)) {
            let leaders: BTreeSet<_> =
                topic.partitions.iter().filter_map(|partition| partition.leader).collect();
            for leader in leaders {
                let request = requests.entry(leader).or_default();
                request.topic_ids.push(topic.id);
                request.transactions_since_ms = since_ms.unwrap_or(-1);
            }
        }
        let responses = self.call_brokers(requests).await;
        let state = self.node.state();
        let mut reports = Reports::new();
        for (broker, response) in responses {
            for report in response.partitions {
                let partition = state
                    .image
                    .topic_by_id(report.topic_id)
                    .and_then(|topic| topic.partition(report.index));
                if partition.is_some_and(|it| {
                    it.leader == Some(broker) && it.leader_epoch.0 == report.leader_epoch
                }) {
                    reports.insert(
                        PartitionId { topic: report.topic_id, index: report.index },
                        report,
                    );
                }
            }
        }
        reports
    }

    /// Stores the leaders' stops and checked epochs, with the `progress` that is already known.
    async fn store_reports(
        &self,
        reports: &Reports,
        mut progress: BTreeMap<TopicId, TopicProgress>,
    ) {
        for (id, report) in reports {
            if let Some(reason) = report.stop_reason.as_deref().and_then(StopReason::parse) {
                let topic = progress.entry(id.topic).or_default();
                topic.stopped.insert(id.index, reason);
                topic
                    .diverged_at
                    .extend((report.diverged_at >= 0).then_some((id.index, report.diverged_at)));
            } else if report.awaits_source_epoch {
                let source =
                    SourceEpoch { epoch: report.source_epoch, start: report.source_epoch_start };
                let checked = CheckedEpoch {
                    source,
                    leader_epoch: LeaderEpoch(report.leader_epoch),
                    needs_recount: report.needs_recount,
                };
                progress.entry(id.topic).or_default().epochs.insert(id.index, checked);
            }
        }
        if let Err(error) = self
            .decide(move |controller| controller.mirrors().record_mirror_progress(&progress))
            .await
        {
            tracing::debug!(mirror = %self.name, %error, "cannot store progress; the leaders report it again");
        }
    }

    fn log_bounds(
        &self,
        logs: Option<&SourceLogs>,
        reports: &Reports,
    ) -> BTreeMap<TopicPartition, LogBounds> {
        let image = &self.node.state().image;
        let starts = logs.into_iter().flatten().filter_map(|(name, log)| {
            let SourceLog::Read { start, end, .. } = log else { return None };
            let copy = reports.get(&self.local_id(image, name)?)?;
            Some((
                name.clone(),
                LogBounds {
                    copy_start: copy.start_offset,
                    source_start: *start,
                    copy_end: copy.end_offset,
                    source_end: end.offset,
                    diverged_bytes: (copy.diverged_bytes >= 0)
                        .then(|| copy.diverged_bytes.cast_unsigned()),
                },
            ))
        });
        starts.collect()
    }

    /// Returns for each topic when it was last complete.
    fn update_lag(
        &self,
        logs: Option<&SourceLogs>,
        reports: &Reports,
        asked_ms: i64,
        estimate: &mut CatchUpEstimate,
    ) -> BTreeMap<TopicId, TopicProgress> {
        let image = &self.node.state().image;
        let mut status = lock(&self.status);
        status.partitions.retain(|id, _| image.topic_by_id(id.topic).is_some());
        status.bounds = self.log_bounds(logs, reports);
        let mut progress = BTreeMap::new();
        let mut total = 0;
        for (topic, link) in image.read_only_topics(&self.name) {
            let mut complete_as_of_ms = Some(i64::MAX);
            let mut later_starts = BTreeMap::new();
            for index in (0..).take(topic.partitions.len()) {
                let id = PartitionId { topic: topic.id, index };
                let lag =
                    status.partitions.entry(id).or_insert_with(|| PartitionLag::new(asked_ms));
                lag.on_truncation_epoch(
                    topic.partition(index).and_then(Partition::truncation_epoch),
                );
                let log = logs.and_then(|logs| {
                    logs.get(&TopicPartition::new(Arc::clone(&topic.name), index))
                });
                if let Some(end) = log.and_then(SourceLog::end) {
                    lag.on_source_end(end.offset, asked_ms);
                }
                if let Some(report) = reports.get(&id) {
                    let is_deleted = log == Some(&SourceLog::Deleted);
                    if is_deleted {
                        lag.on_source_deleted(report.high_watermark, asked_ms);
                    }
                    let is_idle = (is_deleted || !report.is_copying) && !link.is_unconfirmed(image);
                    lag.on_end(
                        report.high_watermark,
                        (report.is_verified || is_idle) && !link.stopped.contains_key(&index),
                    );
                }
                // A repair may have removed what was complete.
                let restarted_ms = link.history.restarted_at_ms.get(&index);
                lag.complete_as_of_ms.take_if(|complete_ms| Some(&*complete_ms) < restarted_ms);
                total += lag.records().unwrap_or(0);
                complete_as_of_ms = complete_as_of_ms.min(lag.confirmed_as_of_ms());
                if link.history.adoption.is_some() {
                    match status.bounds.get(&TopicPartition::new(Arc::clone(&topic.name), index)) {
                        Some(bounds) if bounds.source_start > bounds.copy_start => {
                            later_starts.insert(index, bounds.source_start);
                        }
                        Some(_) => {}
                        None => complete_as_of_ms = None,
                    }
                }
            }
            progress.insert(
                topic.id,
                TopicProgress { complete_as_of_ms, later_starts, ..TopicProgress::default() },
            );
        }
        status.remaining = logs.and_then(|_| estimate.update(total, self.node.now().tick));
        progress
    }
}
