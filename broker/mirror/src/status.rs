//! What the active controller has measured of each mirror. A new controller starts without it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use broker_cluster::node::Node;
use engine::TopicPartition;
use engine::metadata::{Image, LogBounds, Mirror, MirrorLink, Topic};
use engine::mirror::{CopyLog, Inventory, PartitionLag};
use wire::Str;
use wire::describe_mirrors::response::{
    AbortedByPromotion, DescribedMirror, DescribedSetting, MirrorProblem, MirroredPartition,
    MirroredTopic,
};
use wire::mirror::{Problem, ProblemReason};

use super::{Mirrors, lock};

/// In a description, stands for an offset, a lag or a time that is not known.
const UNKNOWN: i64 = -1;

/// How many problems with the same reason are listed.
const PROBLEMS_PER_REASON: usize = 10;

#[derive(Default)]
pub(super) struct Status {
    pub(super) partitions: BTreeMap<PartitionId, PartitionLag>,
    /// The partitions that the last reading found in both clusters.
    pub(super) bounds: BTreeMap<TopicPartition, LogBounds>,
    pub(super) remaining: Option<Duration>,
    pub(super) group_count: usize,
    /// When the group offsets were read that have been stored last.
    pub(super) groups_as_of_ms: Option<i64>,
    /// What the current supervisor has found.
    pub(super) inventory: Inventory,
    /// What a cut-over waits for.
    pub(super) obstacles: Vec<Problem>,
    /// The source's records beyond the promotion.
    pub(super) late_writes: BTreeMap<client::TopicPartition, std::ops::Range<engine::Offset>>,
    /// The groups that still run in the source.
    pub(super) consumers: Vec<Problem>,
    /// Why the registry is still in import mode.
    pub(super) registry: Option<Problem>,
    /// The groups that had offsets, and whether each is a share group. A listing can miss one.
    pub(super) known_groups: BTreeMap<String, bool>,
    /// The kinds of problems that have been logged.
    pub(super) logged: BTreeSet<ProblemReason>,
}

impl Mirrors {
    /// Returns where a mirror's partitions start and end, as far as that is known.
    pub fn log_bounds(&self, name: &str) -> BTreeMap<TopicPartition, LogBounds> {
        let status = lock(&self.statuses).get(name).cloned();
        status.map_or_else(BTreeMap::new, |status| lock(&status).bounds.clone())
    }

    /// Describes all mirrors or one. Returns nothing unless this node is the active controller.
    pub fn describe(
        &self,
        node: &Node,
        name: Option<&str>,
        include_topics: bool,
    ) -> Vec<DescribedMirror> {
        if !node.leadership().is_active {
            return Vec::new();
        }
        let state = node.state();
        let now_ms = node.now().wall_ms;
        let mirrors = state.image.mirrors();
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
    pub(super) fn problems(&self) -> Vec<Problem> {
        let mut problems = self.inventory.problems();
        let others = self.obstacles.iter().chain(&self.consumers).chain(&self.registry);
        problems.extend(others.cloned());
        problems.extend(self.late_writes.iter().map(|(name, offsets)| {
            let message = format!(
                "{name}: offsets {} to {} of the source were not copied",
                offsets.start,
                offsets.end - 1
            );
            Problem::new(ProblemReason::LateWrites, message)
        }));
        problems
    }

    /// Whether the source may have records that are older than the measured lag, and missing here.
    fn is_lag_unbounded(&self, image: &Image, name: &str) -> bool {
        let Some(progress) = &self.inventory.progress else { return true };
        self.complete_as_of_ms(image, name).is_none()
            || progress.partitions.values().any(|evidence| evidence.copy == CopyLog::NotMirrored)
            || self
                .inventory
                .problems()
                .iter()
                .any(|problem| problem.reason == ProblemReason::TopicNotMirrored)
    }

    /// Returns a time at which the source had nothing that the read-only topics lack.
    pub(super) fn complete_as_of_ms(&self, image: &Image, name: &str) -> Option<i64> {
        let mut earliest = i64::MAX;
        for (topic, _) in image.read_only_topics(name) {
            for index in 0..count(topic.partitions.len()) {
                earliest = earliest.min(
                    self.partitions
                        .get(&PartitionId { topic: topic.id, index })?
                        .complete_as_of_ms?,
                );
            }
        }
        Some(earliest)
    }

    fn describe(&self, image: &Image, name: &str, mirror: &Mirror, now_ms: i64) -> DescribedMirror {
        let linked: Vec<_> = image.mirrored_topics(name).collect();
        let topics: Vec<_> =
            linked.iter().map(|(topic, link)| self.describe_topic(topic, link, now_ms)).collect();
        let partitions = || topics.iter().flat_map(|it| &it.partitions);
        let read_only =
            || topics.iter().filter(|topic| !topic.is_promoted).flat_map(|topic| &topic.partitions);
        let measured = || read_only().filter(|it| it.end_offset >= 0 && it.source_end_offset >= 0);
        let is_measured =
            measured().next().is_some() || (read_only().next().is_none() && !topics.is_empty());
        let unexamined = if mirror.state.is_promoted() {
            Vec::new()
        } else {
            self.inventory.unexamined(&mirror.spec)
        };
        let is_active = !mirror.state.is_promoted() && self.inventory.progress.is_some();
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
            lag_records: if is_active && is_measured { lag_records } else { UNKNOWN },
            lag_ms: if is_active {
                partitions().map(|it| it.lag_ms).max().unwrap_or(UNKNOWN)
            } else {
                UNKNOWN
            },
            remaining_ms: match self.remaining {
                Some(remaining) if mirror.state.is_copying() => remaining.as_millis() as i64,
                _ => UNKNOWN,
            },
            group_count: count(self.group_count),
            groups_age_ms: match self.groups_as_of_ms {
                Some(as_of_ms) if is_active => (now_ms - as_of_ms).max(0),
                _ => UNKNOWN,
            },
            late_records: self
                .late_writes
                .values()
                .map(|offsets| offsets.end - offsets.start)
                .sum(),
            problems: self.describe_problems(mirror, image.read_only_topics(name)),
            unexamined: abbreviate(unexamined).map(Str::from).collect(),
            is_lag_unbounded: !mirror.state.is_promoted() && self.is_lag_unbounded(image, name),
            is_cutting_over_part: mirror.pending_part().is_some(),
            has_part: mirror.history.part.is_some(),
            moved_groups: mirror.history.moved_groups.iter().map(Str::from).collect(),
            moved_topics: mirror.history.moved_topics.keys().map(Str::from).collect(),
            released_groups: mirror.history.released_groups.iter().map(Str::from).collect(),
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
                end_offset: end.unwrap_or(UNKNOWN),
                source_end_offset: lag.and_then(|it| it.source_end).unwrap_or(UNKNOWN),
                lag_ms: match lag {
                    Some(lag) if link.promotion.is_none() => lag.millis(now_ms),
                    _ => UNKNOWN,
                },
                stop_reason: match link.stopped.get(&index) {
                    Some(reason) if link.promotion.is_none() => Some(reason.name().into()),
                    _ => None,
                },
                ..Default::default()
            }
        };
        let partitions = (0..count(topic.partitions.len())).map(describe).collect();
        MirroredTopic {
            name: Str::from(&*topic.name),
            partitions,
            is_promoted: link.promotion.is_some(),
            recent_producers: link.history.recent_producers.iter().copied().collect(),
            ..Default::default()
        }
    }

    fn describe_problems<'a>(
        &self,
        mirror: &Mirror,
        topics: impl Iterator<Item = (&'a Arc<Topic>, &'a Arc<MirrorLink>)>,
    ) -> Vec<MirrorProblem> {
        let mut problems = self.problems();
        // The metadata has these even while the source cannot be read.
        problems.retain(|problem| problem.reason != ProblemReason::PartitionStopped);
        for (topic, link) in topics {
            for (index, reason) in &link.stopped {
                let from = link
                    .history
                    .diverged_at
                    .get(index)
                    .map_or(String::new(), |offset| format!(", from offset {offset} on"));
                let message = format!(
                    "{}-{index}: {}: {}{from}",
                    topic.name,
                    reason.name(),
                    reason.meaning()
                );
                problems.push(Problem::new(ProblemReason::PartitionStopped, message));
            }
        }
        problems.sort();
        problems.dedup();
        let obstacles: BTreeSet<&Problem> = self.obstacles.iter().collect();
        let is_stopped = |problem: &Problem| problem.reason == ProblemReason::PartitionStopped;
        let waits_for_a_stop = self.obstacles.iter().any(is_stopped);
        let is_unrelated = |problem: &Problem| {
            mirror.is_cutting_over()
                && !obstacles.contains(problem)
                && !(waits_for_a_stop && is_stopped(problem))
        };
        problems.sort_by_key(|problem| (problem.reason, is_unrelated(problem)));
        let mut described = Vec::new();
        for same_reason in problems.chunk_by(|one, next| {
            one.reason == next.reason && is_unrelated(one) == is_unrelated(next)
        }) {
            let messages =
                abbreviate(same_reason.iter().map(|problem| problem.message.to_string()).collect());
            described.extend(messages.map(|message| MirrorProblem {
                reason: same_reason[0].reason.name().into(),
                is_unrelated: is_unrelated(&same_reason[0]),
                message: message.into(),
                ..Default::default()
            }));
        }
        described
    }
}

fn abbreviate(mut items: Vec<String>) -> impl Iterator<Item = String> {
    if items.len() > PROBLEMS_PER_REASON + 1 {
        let omitted = items.drain(PROBLEMS_PER_REASON..).count();
        items.push(format!("and {omitted} more"));
    }
    items.into_iter()
}
