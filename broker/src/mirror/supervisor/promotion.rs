//! Cut-over, failover, and the watch on the source afterwards. A new controller starts each of them again.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use client::TopicPartition;
use engine::metadata::Promotion;
use engine::mirror::PartitionLag;
use engine::{Offset, TopicId};
use wire::mirror::ProblemReason;

use super::Supervisor;
use super::groups::SourceGroup;
use super::partitions::{Measured, Reports};
use crate::ids::PartitionId;
use crate::mirror::lock;
use crate::mirror::source::{self, Position, Problem};
use crate::mirror::status::Stage;

/// How long the source must not change before a cut-over.
const QUIET_PERIOD: Duration = Duration::from_secs(2);
/// How long a failover waits for partitions without a leader, or with too few replicas.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

fn in_use(cause: String) -> Option<Problem> {
    Some((ProblemReason::SourceInUse, cause))
}

fn catching_up(cause: String) -> Option<Problem> {
    Some((ProblemReason::CatchingUp, cause))
}

impl Supervisor {
    /// Promotes the topics if the source stays idle for a while, and everything has been copied.
    pub(super) async fn try_cut_over(&self) {
        let clock = &self.node.world.clock;
        let Some(before) = self.measure().await else {
            return self.report(Stage::Promotion, Vec::new());
        };
        let groups_before = self.sync_groups(&before).await;
        tokio::join!(biased; self.sync_topics(), self.sync_schemas(), clock.sleep(QUIET_PERIOD));
        let Some(after) = self.measure().await else { return };
        let groups = self.sync_groups(&after).await;
        let obstacle = match find_activity((&before, &groups_before), (&after, &groups)) {
            Some(problem) => Some(problem),
            None => self
                .find_open_transaction(&after)
                .await
                .or_else(|| self.find_missing_records(&after)),
        };
        self.report(Stage::Promotion, Vec::from_iter(obstacle));
        if lock(&self.status).problems.values().flatten().all(|(reason, _)| reason.is_notice()) {
            self.promote(&after.reports).await;
        }
    }

    async fn find_open_transaction(&self, Measured { source, .. }: &Measured) -> Option<Problem> {
        let partitions = source.partitions.keys().cloned().collect();
        let (stable, error) = source::list_offsets(
            &source.cluster,
            &source.metadata,
            &partitions,
            Position::LastStable,
        )
        .await;
        if let Some(error) = error {
            return Some(source::unavailable(error));
        }
        let (partition, _) = source.ends.iter().find(|(it, end)| stable.get(*it) != Some(*end))?;
        in_use(format!(
            "{partition} has an open transaction in the source; hint: wait for it to end or time out"
        ))
    }

    fn find_missing_records(&self, Measured { source, reports }: &Measured) -> Option<Problem> {
        for (partition, id) in &source.partitions {
            let (end, report) = (source.ends.get(partition).copied(), reports.get(id));
            match report {
                None => {
                    return catching_up(format!("{partition} has no leader on this cluster yet"));
                }
                Some(it) if Some(it.high_watermark) != end || Some(it.end_offset) != end => {
                    let (here, there) = (it.high_watermark, end.unwrap_or(-1));
                    return catching_up(format!(
                        "{partition} ends at offset {here} here and at {there} in the source"
                    ));
                }
                Some(it) if !it.is_verified => {
                    return catching_up(format!("{partition} is being compared with the source"));
                }
                Some(_) => {}
            }
        }
        // The two reads of the source's metadata can disagree, so a missing topic must be confirmed.
        let state = self.node.state();
        let mut topics = state.image.mirrored_topics(&self.name).map(|(topic, _)| topic);
        let deleted = self.deleted_topics.borrow();
        let unseen = topics.find(|topic| {
            !source.partitions.contains_key(&TopicPartition::new(&*topic.name, 0))
                && !deleted.contains(&*topic.name)
        })?;
        catching_up(format!("topic {} has not been compared with the source", unseen.name))
    }

    /// Promotes the topics once their leaders have stopped appending.
    pub(super) async fn fail_over(&self) {
        let clock = &self.node.world.clock;
        let deadline = clock.tick() + SETTLE_TIMEOUT;
        loop {
            let (state, reports) = (self.node.state(), self.poll_leaders(&self.topic_ids()).await);
            let expected: usize =
                state.image.mirrored_topics(&self.name).map(|(it, _)| it.partitions.len()).sum();
            let settled =
                reports.values().filter(|it| !it.is_copying && it.high_watermark == it.end_offset);
            if settled.count() == expected || clock.tick() >= deadline {
                return self.promote(&reports).await;
            }
            clock.sleep(POLL_INTERVAL).await;
        }
    }

    async fn promote(&self, reports: &Reports) {
        let (state, mut promotions) = (self.node.state(), BTreeMap::<TopicId, Promotion>::new());
        for (topic, _) in state.image.mirrored_topics(&self.name) {
            let promotion = promotions.entry(topic.id).or_default();
            for index in (0..).take(topic.partitions.len()) {
                let report = reports.get(&PartitionId { topic: topic.id, index });
                promotion.ends.push(report.map_or(-1, |it| it.end_offset));
                let open = report.iter().flat_map(|it| &it.open_transactions);
                promotion.aborted.extend(open.map(|it| (index, it.producer_id, it.first_offset)));
            }
        }
        let (name, mirror, now_ms) =
            (Arc::clone(&self.name), Arc::clone(&self.mirror), self.node.now().wall_ms);
        if let Err(error) =
            self.decide(move |it| it.promote_mirror(&name, &mirror, &promotions, now_ms)).await
        {
            tracing::warn!(mirror = %self.name, %error, "cannot promote the mirror's topics; retrying");
        }
    }

    /// Reports records that the source has beyond the promotion. A source that is gone is no problem.
    pub(super) async fn watch_late_writes(&self) {
        let Ok(source) = self.source_ends().await else { return };
        let Ok(mut late) = self.writes_to_new_topics().await else { return };
        let (state, now_ms) = (self.node.state(), self.node.now().wall_ms);
        let mut status = lock(&self.status);
        for (partition, id) in &source.partitions {
            let lag = status.partitions.entry(*id).or_insert_with(|| PartitionLag::new(now_ms));
            lag.source_end = source.ends.get(partition).copied().or(lag.source_end);
            let promotion = state
                .image
                .topic_by_id(id.topic)
                .and_then(|it| it.link.as_ref()?.promotion.as_ref());
            // A partition that the source added later has no entry.
            let end =
                promotion.map_or(-1, |it| it.ends.get(id.index as usize).copied().unwrap_or(0));
            if let Some(source_end) = lag.source_end.filter(|it| end >= 0 && *it > end) {
                late.insert(partition.clone(), end..source_end);
            }
        }
        status.late_records = late.values().map(|it| it.end - it.start).sum();
        drop(status);
        let problems = late.into_iter().map(|(partition, Range { start, end })| {
            let message = format!(
                "{partition}: offsets {start} to {} of the source were not copied",
                end - 1
            );
            (ProblemReason::LateWrites, message)
        });
        self.report(Stage::Promotion, problems.collect());
    }

    /// Finds records since the promotion in matching topics that the mirror does not have.
    async fn writes_to_new_topics(
        &self,
    ) -> Result<BTreeMap<TopicPartition, Range<Offset>>, Problem> {
        let (cluster, metadata) = self.source_metadata(None).await?;
        let state = self.node.state();
        let is_linked = |name: &str| state.image.topic(name).is_some_and(|it| it.link.is_some());
        let topics = metadata
            .topics
            .iter()
            .filter(|(name, _)| self.selection.has_topic(name) && !is_linked(name));
        let partitions = topics.flat_map(|(name, it)| {
            it.partitions.keys().map(move |index| TopicPartition::new(name, *index))
        });
        let since = Position::Since(self.mirror.state_since_ms);
        let (starts, _) =
            source::list_offsets(&cluster, &metadata, &partitions.collect(), since).await;
        let written = starts.keys().cloned().collect();
        let (ends, _) =
            source::list_offsets(&cluster, &metadata, &written, Position::HighWatermark).await;
        Ok(ends
            .into_iter()
            .filter_map(|(it, end)| Some((it.clone(), *starts.get(&it)?..end)))
            .collect())
    }
}

/// Looks for a producer or consumer that still uses the source.
fn find_activity(
    (before, groups_before): (&Measured, &[SourceGroup]),
    (after, groups): (&Measured, &[SourceGroup]),
) -> Option<Problem> {
    for (partition, end) in &after.source.ends {
        match before.source.ends.get(partition) {
            None => return catching_up(format!("{partition} has not been watched long enough")),
            Some(earlier) if earlier != end => {
                return in_use(format!(
                    "{partition} is still written to in the source; hint: stop its producers"
                ));
            }
            Some(_) => {}
        }
    }
    let earlier: BTreeMap<_, _> =
        groups_before.iter().map(|it| (&it.listing.id, &it.offsets)).collect();
    let active = groups.iter().find(|SourceGroup { listing, offsets }| {
        let has_members = !matches!(listing.state.as_str(), "Empty" | "Dead");
        let has_unread = offsets
            .iter()
            .any(|(it, committed)| after.source.ends.get(it) > Some(&committed.offset));
        (has_members && has_unread) || earlier.get(&listing.id).is_some_and(|it| *it != offsets)
    })?;
    in_use(format!(
        "group {} is still reading in the source; hint: stop its consumers",
        active.listing.id
    ))
}
