//! What the active controller has measured of each mirror. A new controller starts without it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use engine::metadata::{Image, Mirror, MirrorLink, Topic};
use engine::mirror::PartitionLag;
use wire::Str;
use wire::describe_mirrors::response::{
    AbortedByPromotion, DescribedMirror, DescribedSetting, MirrorProblem, MirroredPartition,
    MirroredTopic,
};
use wire::mirror::ProblemReason;

use super::source::Problem;
use super::{Mirrors, lock};
use crate::ids::PartitionId;
use crate::node::Node;

/// How many problems with the same reason are listed.
const PROBLEMS_PER_REASON: usize = 10;

/// A part of the supervisor's work. Each run replaces the problems of the one before.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    Topics,
    Partitions,
    Groups,
    Acls,
    Schemas,
    Promotion,
}

#[derive(Default)]
pub(super) struct Status {
    pub(super) partitions: BTreeMap<PartitionId, PartitionLag>,
    pub(super) remaining: Option<Duration>,
    pub(super) group_count: usize,
    /// When the group offsets were read that have been stored last.
    pub(super) groups_as_of_ms: Option<i64>,
    pub(super) late_records: i64,
    pub(super) problems: BTreeMap<Stage, Vec<Problem>>,
}

impl Mirrors {
    /// Describes all mirrors or one. Returns nothing unless this node is the active controller.
    pub(crate) fn describe(
        &self,
        node: &Node,
        name: Option<&str>,
        include_topics: bool,
    ) -> Vec<DescribedMirror> {
        let (state, now_ms) = (node.state(), node.now().wall_ms);
        let mirrors = state.image.mirrors().filter(|_| node.leadership().is_active);
        let describe = |(name, mirror): (&Arc<str>, &Arc<Mirror>)| {
            let status = lock(&self.statuses).get(name).cloned().unwrap_or_default();
            let mut described = lock(&status).describe(&state.image, name, mirror, now_ms);
            if !include_topics {
                described.topics = Vec::new();
            }
            described
        };
        mirrors.filter(|(it, _)| name.is_none_or(|name| ***it == *name)).map(describe).collect()
    }
}

fn count(value: usize) -> i32 {
    i32::try_from(value).unwrap_or(i32::MAX)
}

impl Status {
    fn describe(&self, image: &Image, name: &str, mirror: &Mirror, now_ms: i64) -> DescribedMirror {
        let linked: Vec<_> = image.mirrored_topics(name).collect();
        let topics: Vec<_> =
            linked.iter().map(|(topic, link)| self.describe_topic(topic, link, now_ms)).collect();
        let partitions = || topics.iter().flat_map(|it| &it.partitions);
        let measured = || partitions().filter(|it| it.end_offset >= 0 && it.source_end_offset >= 0);
        let is_active =
            !mirror.state.is_promoted() && self.problems.contains_key(&Stage::Partitions);
        let lag_records = measured().map(|it| (it.source_end_offset - it.end_offset).max(0)).sum();
        let settings = mirror.spec.to_settings().into_iter();
        let aborted = linked.iter().flat_map(|(topic, link)| {
            let aborted = link.promotion.iter().flat_map(|it| &it.aborted);
            aborted.map(|&(index, producer_id, first_offset)| AbortedByPromotion {
                topic: Str::from(&*topic.name),
                index,
                producer_id,
                first_offset,
                ..Default::default()
            })
        });
        DescribedMirror {
            name: name.into(),
            state: mirror.state.name().into(),
            state_since_ms: mirror.state_since_ms,
            owner: mirror.owner.as_deref().map(Str::from),
            settings: settings
                .map(|(key, value)| DescribedSetting {
                    key: key.into(),
                    value: value.into(),
                    ..Default::default()
                })
                .collect(),
            source_cluster_id: mirror.source_cluster_id.as_deref().map(Str::from),
            topic_count: count(topics.len()),
            partition_count: count(partitions().count()),
            stopped_partitions: count(partitions().filter(|it| it.stop_reason.is_some()).count()),
            copied_records: partitions().map(|it| it.end_offset.max(0)).sum(),
            lag_records: if is_active && measured().next().is_some() { lag_records } else { -1 },
            lag_ms: partitions().map(|it| it.lag_ms).max().filter(|_| is_active).unwrap_or(-1),
            remaining_ms: self
                .remaining
                .filter(|_| mirror.state.is_copying())
                .map_or(-1, |it| it.as_millis() as i64),
            group_count: count(self.group_count),
            groups_age_ms: self
                .groups_as_of_ms
                .filter(|_| is_active)
                .map_or(-1, |it| (now_ms - it).max(0)),
            late_records: self.late_records,
            problems: self
                .describe_problems(linked.iter().copied().filter(|_| !mirror.state.is_promoted())),
            aborted: aborted.collect(),
            topics,
            ..Default::default()
        }
    }

    fn describe_topic(&self, topic: &Topic, link: &MirrorLink, now_ms: i64) -> MirroredTopic {
        let describe = |index: i32| {
            let lag = self.partitions.get(&PartitionId { topic: topic.id, index });
            let end = match &link.promotion {
                Some(promotion) => promotion.ends.get(index as usize).copied(),
                None => lag.and_then(|it| it.end),
            };
            MirroredPartition {
                index,
                end_offset: end.unwrap_or(-1),
                source_end_offset: lag.and_then(|it| it.source_end).unwrap_or(-1),
                lag_ms: lag.filter(|_| link.promotion.is_none()).map_or(-1, |it| it.millis(now_ms)),
                stop_reason: link
                    .stopped
                    .get(&index)
                    .filter(|_| link.promotion.is_none())
                    .map(|it| it.name().into()),
                ..Default::default()
            }
        };
        let partitions = (0..count(topic.partitions.len())).map(describe).collect();
        MirroredTopic { name: Str::from(&*topic.name), partitions, ..Default::default() }
    }

    fn describe_problems<'a>(
        &self,
        topics: impl Iterator<Item = (&'a Arc<Topic>, &'a Arc<MirrorLink>)>,
    ) -> Vec<MirrorProblem> {
        let stopped = topics.flat_map(|(topic, link)| {
            link.stopped.iter().map(|(index, reason)| {
                let message =
                    format!("{}-{index}: {}: {}", topic.name, reason.name(), reason.meaning());
                (ProblemReason::PartitionStopped, message)
            })
        });
        let mut by_reason: BTreeMap<ProblemReason, Vec<String>> = BTreeMap::new();
        for (reason, message) in self.problems.values().flatten().cloned().chain(stopped) {
            by_reason.entry(reason).or_default().push(message);
        }
        let mut problems = Vec::new();
        for (reason, mut messages) in by_reason {
            messages.dedup();
            if messages.len() > PROBLEMS_PER_REASON + 1 {
                let omitted = messages.drain(PROBLEMS_PER_REASON..).count();
                messages.push(format!("and {omitted} more"));
            }
            problems.extend(messages.into_iter().map(|message| MirrorProblem {
                reason: reason.name().into(),
                message: message.into(),
                ..Default::default()
            }));
        }
        problems
    }
}
