//! Carries out cut-overs and failovers. A new controller starts each of them again.

use std::sync::Arc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use engine::TopicPartition;
use engine::metadata::{Promotion, Promotions, Topic};
use engine::mirror::{CutOverScope, Verdict, decide_cut_over};

use super::Supervisor;
use super::partitions::Reports;
use crate::lock;

/// How long a failover waits for partitions without a leader, or with too few replicas.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Allows for the clocks of this cluster's brokers, when transactions are compared with the lag.
const CLOCK_MARGIN_MS: i64 = 1000;

fn partition_ids(topic: &Topic) -> impl Iterator<Item = PartitionId> {
    (0..).take(topic.partitions.len()).map(|index| PartitionId { topic: topic.id, index })
}

fn promotion_of(topic: &Topic, reports: &Reports) -> Promotion {
    let mut promotion = Promotion::default();
    for id in partition_ids(topic) {
        let report = reports.get(&id);
        promotion.ends.push(report.map_or(-1, |report| report.end_offset));
        let open = report.iter().flat_map(|report| &report.open_transactions);
        promotion.aborted.extend(open.map(|open| (id.index, open.producer_id, open.first_offset)));
    }
    promotion
}

impl Supervisor {
    /// Promotes the topics if the inventory, which has these `reports`, shows that nothing is missing.
    pub(super) async fn try_cut_over(&self, reports: &Reports) {
        let image = &self.node.state().image;
        let history = &self.mirror.history;
        let moved_groups = history.moved_groups.union(&history.released_groups);
        let accepted = Vec::from_iter(self.mirror.spec.accepted.iter().copied());
        let scope = CutOverScope {
            spec: &self.mirror.spec,
            part: self.part.as_ref(),
            accepted: &accepted,
            promoted_topics: &Vec::from_iter(history.moved_topics.keys().map(String::as_str)),
            moved_groups: &Vec::from_iter(moved_groups.map(String::as_str)),
        };
        let verdict = decide_cut_over(&lock(&self.status).inventory, &scope);
        let (ends, mut promotions) = match verdict {
            Verdict::Wait(obstacles) => return self.report(|status| status.obstacles = obstacles),
            Verdict::Promote { ends, groups, released_groups } => {
                (ends, Promotions { groups, released_groups, ..Promotions::default() })
            }
        };
        for (topic, _) in image.read_only_topics(&self.name) {
            if self.part.as_ref().is_some_and(|part| !part.has_topic(&topic.name)) {
                continue;
            }
            let promotion = promotion_of(topic, reports);
            let judged = partition_ids(topic)
                .map(|id| ends.get(&TopicPartition::new(Arc::clone(&topic.name), id.index)));
            if !judged.eq(promotion.ends.iter().map(Some)) {
                // The topic has changed since the reading.
                return;
            }
            promotions.topics.insert(topic.id, promotion);
        }
        if promotions.topics.values().map(|promotion| promotion.ends.len()).sum::<usize>()
            == ends.len()
        {
            self.promote(promotions).await;
        }
    }

    /// Promotes the topics once their leaders have stopped appending.
    pub(super) async fn fail_over(&self) {
        let clock = &self.node.world.clock;
        let deadline = clock.tick() + SETTLE_TIMEOUT;
        // A transaction that ended before all partitions were last complete is whole.
        let complete_ms =
            lock(&self.status).complete_as_of_ms(&self.node.state().image, &self.name);
        let since_ms = complete_ms.map_or(0, |ms| (ms - CLOCK_MARGIN_MS).max(0));
        loop {
            let reports = self.poll_leaders(&self.topic_ids(), Some(since_ms)).await;
            let image = &self.node.state().image;
            let topics = || image.read_only_topics(&self.name).map(|(topic, _)| topic);
            let is_settled = |id| {
                reports
                    .get(&id)
                    .is_some_and(|it| !it.is_copying && it.high_watermark == it.end_offset)
            };
            if topics().flat_map(|topic| partition_ids(topic)).all(is_settled)
                || clock.tick() >= deadline
            {
                let mut promotions = Promotions::default();
                promotions
                    .topics
                    .extend(topics().map(|topic| (topic.id, promotion_of(topic, &reports))));
                for (id, report) in reports {
                    promotions
                        .recent_producers
                        .entry(id.topic)
                        .or_default()
                        .extend(report.recent_producers);
                }
                return self.promote(promotions).await;
            }
            clock.sleep(POLL_INTERVAL).await;
        }
    }

    async fn promote(&self, mut promotions: Promotions) {
        let name = Arc::clone(&self.name);
        let mirror = Arc::clone(&self.mirror);
        promotions.now_ms = self.node.now().wall_ms;
        if let Err(error) = self
            .decide(move |controller| {
                controller.mirrors().promote_mirror(&name, &mirror, &promotions)
            })
            .await
        {
            tracing::warn!(mirror = %self.name, %error, "cannot promote the mirror's topics; retrying");
        }
    }
}
