//! `spec.queue`: a share group, its start offsets and its delivery settings.

use std::collections::{BTreeMap, BTreeSet};

use client::admin::share::TOPICS_SETTING;
use client::admin::{ConfigResource, JobCounts, OffsetSpec};
use client::{Admin, Isolation, TopicPartition};
use crds::ConsumerGroup;
use crds::consumer_group::{GroupReason, GroupType, Jobs, Position, Queue};
use crds::duration::Span;

use super::{Observed, Rejection, Step};
use crate::kafka::{AdminError, RejectionKind, topics};

/// The topic setting with which a topic accepts dead letters.
const OPT_IN: &str = "errors.deadletterqueue.group.enable";

/// The observed state of a queue, as input to the planner.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObservedQueue {
    /// The settings that the group overrides.
    pub overrides: BTreeMap<String, String>,
    /// Why the dead-letter topic cannot be used.
    pub dead_letter_problem: Option<String>,
    /// The declared topics that exist.
    pub topics: BTreeSet<String>,
    /// The last stable offsets of their partitions in which the queue has no start offset.
    pub stable_ends: BTreeMap<TopicPartition, i64>,
}

pub(super) async fn observe(
    group: &ConsumerGroup,
    admin: &Admin,
) -> Result<Option<ObservedQueue>, AdminError> {
    if group.spec.queue.is_none() && group.status.as_ref().is_none_or(|it| it.queue.is_none()) {
        return Ok(None);
    }
    let mut observed = ObservedQueue {
        overrides: admin.group_overrides(&group.group_id()).await?,
        ..ObservedQueue::default()
    };
    if let names @ [_, ..] = declared_topics(group) {
        let topics = topics::describe(admin, names.iter().cloned().collect()).await?;
        observed.topics = topics.into_keys().collect();
    }
    if let Some(topic) = group.spec.queue.as_ref().and_then(|it| it.dead_letter_topic.as_ref()) {
        let opt_in = format!("hint: declare a Topic with {OPT_IN}: \"true\" in spec.config");
        let config = admin.describe_configs(&ConfigResource::Topic(topic.clone()), false).await;
        let problem = match config.map_err(AdminError::from) {
            Ok(_) if observed.topics.contains(topic) => {
                Some("is among the queue's own topics; hint: use another one".to_owned())
            }
            Ok(config)
                if config.get(OPT_IN).is_none_or(|it| it.value.as_deref() != Some("true")) =>
            {
                Some(format!("does not accept dead letters; {opt_in}"))
            }
            Ok(config)
                if config
                    .get("cleanup.policy")
                    .and_then(|it| it.value.as_ref())
                    .is_some_and(|it| it.contains("compact")) =>
            {
                Some(
                    "is compacted, which loses dead letters; hint: set cleanup.policy: delete"
                        .to_owned(),
                )
            }
            Ok(_) => None,
            Err(error)
                if error.is(RejectionKind::UnknownTopic)
                    || error.is(RejectionKind::InvalidTopic) =>
            {
                Some(format!("does not exist; {opt_in}"))
            }
            Err(error) => return Err(error),
        };
        observed.dead_letter_problem = problem.map(|it| format!("topic {topic} {it}"));
    }
    Ok(Some(observed))
}

pub(super) async fn observe_stable_ends(
    observed: &mut Observed,
    admin: &Admin,
) -> Result<(), AdminError> {
    let Some(queue) = &mut observed.queue else { return Ok(()) };
    let missing = observed.positions.iter().filter(|(partition, it)| {
        it.committed.is_none() && queue.topics.contains(&partition.topic)
    });
    let missing: BTreeSet<_> = missing.map(|(partition, _)| partition.clone()).collect();
    if !missing.is_empty() {
        queue.stable_ends =
            admin.offsets_or_end(OffsetSpec::Latest, &missing, Isolation::Committed).await?;
    }
    Ok(())
}

impl ObservedQueue {
    /// The step that makes the settings match `queue`, if they differ. Other group settings are left alone.
    pub(super) fn configure(&self, queue: Option<&Queue>) -> Option<Step> {
        let queue = queue.cloned().unwrap_or_default();
        // The brokers reject a duration that is too long to convert.
        let millis = |span: Span| span.millis().unwrap_or(i64::MAX).to_string();
        let start =
            queue.start_from.map(|it| if it == Position::Earliest { "earliest" } else { "latest" });
        let is_paused = queue.is_paused();
        let desired = [
            ("share.record.lock.duration.ms", queue.lock_duration.map(millis)),
            ("klamm.share.retry.backoff.ms", queue.retry.clone().map(|it| millis(it.after))),
            ("klamm.share.retry.backoff.max.ms", queue.retry.and_then(|it| it.max).map(millis)),
            ("klamm.share.delivery.delay.ms", queue.delay.map(millis)),
            ("klamm.share.paused", is_paused.then(|| "true".to_owned())),
            ("share.delivery.count.limit", queue.delivery_limit.map(|it| it.to_string())),
            ("share.auto.offset.reset", start.map(str::to_owned)),
            (
                "errors.deadletterqueue.copy.record.enable",
                queue.dead_letter_topic.is_some().then(|| "true".to_owned()),
            ),
            ("errors.deadletterqueue.topic.name", queue.dead_letter_topic),
        ];
        let no_topics = queue.topics.is_empty().then_some((TOPICS_SETTING, None));
        let changes = desired
            .into_iter()
            .chain(no_topics)
            .filter(|(key, value)| self.overrides.get(*key) != value.as_ref());
        let changes: BTreeMap<_, _> = changes.map(|(key, value)| (key.to_owned(), value)).collect();
        (!changes.is_empty()).then_some(Step::Configure(changes))
    }

    /// The step that tells the brokers of the queue's topics. It must follow the one that sets the
    /// start offsets, or the brokers would start at the beginning.
    fn declare(&self, topics: &[String]) -> Option<Step> {
        let list = topics.join(",");
        let is_changed = !list.is_empty() && self.overrides.get(TOPICS_SETTING) != Some(&list);
        is_changed.then(|| Step::Configure([(TOPICS_SETTING.to_owned(), Some(list))].into()))
    }
}

/// The steps that must precede a reset, which would otherwise create a classic group.
pub(super) fn plan(group: &ConsumerGroup, observed: &Observed) -> Result<Vec<Step>, Rejection> {
    let queue = group.spec.queue.as_ref();
    let mut steps = Vec::from_iter(observed.queue.as_ref().and_then(|it| it.configure(queue)));
    let starts = missing_starts(group, observed);
    match (queue, observed.group.as_ref().map(|it| it.kind)) {
        (None, _) => {}
        (Some(_), Some(GroupType::Share)) if starts.is_empty() => {}
        (Some(_), None | Some(GroupType::Share)) => steps.push(Step::CreateShareGroup(starts)),
        (Some(_), Some(kind)) => {
            let message = format!(
                "the group has the type {kind:?}; hint: declare the queue with another group id"
            );
            return Err(Rejection { reason: GroupReason::GroupTypeConflict, message });
        }
    }
    steps.extend(observed.queue.as_ref().and_then(|it| it.declare(declared_topics(group))));
    Ok(steps)
}

fn declared_topics(group: &ConsumerGroup) -> &[String] {
    group.spec.queue.as_ref().map_or(&[], |it| &it.topics)
}

fn starts_earliest(group: &ConsumerGroup) -> bool {
    group.spec.queue.as_ref().is_some_and(|it| it.start_from == Some(Position::Earliest))
}

/// The start offsets for those partitions of the declared topics that have none.
fn missing_starts(group: &ConsumerGroup, observed: &Observed) -> BTreeMap<TopicPartition, i64> {
    let Some(queue) = &observed.queue else { return BTreeMap::new() };
    let starts = queue.stable_ends.iter().filter_map(|(partition, end)| {
        let start =
            if starts_earliest(group) { observed.positions.get(partition)?.start } else { *end };
        Some((partition.clone(), start))
    });
    starts.collect()
}

fn has_started(observed: &Observed, topic: &str) -> bool {
    let mut partitions = observed.positions.iter().filter(|(it, _)| it.topic == topic).peekable();
    partitions.peek().is_some() && partitions.all(|(_, it)| it.committed.is_some())
}

/// Why the queue cannot keep its promise for one of its topics.
pub(super) fn topic_problem(group: &ConsumerGroup, observed: &Observed) -> Option<String> {
    group.spec.queue.as_ref()?;
    if let Some(topic) = declared_topics(group).iter().find(|it| !has_started(observed, it)) {
        return Some(match observed.queue.as_ref()?.topics.get(topic) {
            None => format!("topic {topic} does not exist"),
            Some(_) => format!(
                "topic {topic} has no start offset yet; hint: if it is mirrored, mirror the group too, \
                 or set startFrom: Earliest"
            ),
        });
    }
    observed.positions.iter().find_map(|(TopicPartition { topic, .. }, position)| match position.jobs? {
        JobCounts { lacks_append_time: true, .. } => Some(format!(
            "a delay needs the brokers' timestamps; hint: set message.timestamp.type: LogAppendTime on topic {topic}"
        )),
        JobCounts { outlasts_retention: true, .. } => Some(format!(
            "the retention of topic {topic} can delete a job during its delay and backoffs; hint: raise it, or min.compaction.lag.ms if the topic is compacted"
        )),
        _ => None,
    })
}

/// The message of a group that is ready.
pub(super) fn ready_message(group: &ConsumerGroup, observed: &Observed) -> &'static str {
    match &group.spec.queue {
        Some(_) if observed.positions.is_empty() && !starts_earliest(group) => {
            "the queue will skip the jobs that are sent before its first worker; hint: set spec.queue.topics"
        }
        Some(queue) if queue.is_paused() => "the queue is paused",
        Some(_) | None => "",
    }
}

/// `status.jobs`.
pub(super) fn jobs(observed: &Observed) -> Option<Jobs> {
    let started = observed.positions.values().filter(|it| it.committed.is_some());
    JobCounts::sum(started.map(|it| it.jobs)).map(|it| Jobs {
        ready: it.ready,
        running: it.running,
        waiting: it.waiting(),
        accepted: it.totals.accepted,
        dead: it.dead(),
        discarded: it.totals.discarded.count,
        expired: it.totals.expired.count,
    })
}
