//! `spec.queue`: a share group and its delivery settings.

use std::collections::BTreeMap;

use crds::ConsumerGroup;
use crds::consumer_group::{GroupReason, GroupType, Position, Queue};

use super::{Observed, Rejection, Step};
use crate::kafka::{Admin, AdminError, RejectionKind};

/// The topic setting with which a topic accepts dead letters.
const OPT_IN: &str = "errors.deadletterqueue.group.enable";

/// The observed state of a queue, as input to the planner.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObservedQueue {
    /// The settings that the group overrides.
    pub overrides: BTreeMap<String, String>,
    /// Why the dead-letter topic cannot be used.
    pub dead_letter_problem: Option<String>,
}

pub(super) async fn observe(
    group: &ConsumerGroup,
    admin: &dyn Admin,
) -> Result<Option<ObservedQueue>, AdminError> {
    if group.spec.queue.is_none() && group.status.as_ref().is_none_or(|it| it.queue.is_none()) {
        return Ok(None);
    }
    let mut observed = ObservedQueue {
        overrides: admin.group_config(group.group_id()).await?,
        dead_letter_problem: None,
    };
    if let Some(topic) = group.spec.queue.as_ref().and_then(|it| it.dead_letter_topic.as_ref()) {
        let problem = match admin.topic_config(topic.clone()).await {
            Ok(config) if config.get(OPT_IN).is_some_and(|it| it.value == "true") => None,
            Ok(_) => Some("does not accept dead letters"),
            Err(error)
                if error.is(RejectionKind::UnknownTopic)
                    || error.is(RejectionKind::InvalidTopic) =>
            {
                Some("does not exist")
            }
            Err(error) => return Err(error),
        };
        observed.dead_letter_problem = problem.map(|it| {
            format!(
                "topic {topic} {it}; hint: declare a Topic with {OPT_IN}: \"true\" in spec.config"
            )
        });
    }
    Ok(Some(observed))
}

impl ObservedQueue {
    /// The step that makes the settings match `queue`, if they differ. Other group settings are left alone.
    pub(super) fn configure(&self, queue: Option<&Queue>) -> Option<Step> {
        let queue = queue.cloned().unwrap_or_default();
        // The brokers reject a duration that is too long to convert.
        let lock = queue.lock_duration.map(|it| it.millis().unwrap_or(i64::MAX).to_string());
        let start =
            queue.start_from.map(|it| if it == Position::Earliest { "earliest" } else { "latest" });
        let desired = [
            ("share.record.lock.duration.ms", lock),
            ("share.delivery.count.limit", queue.delivery_limit.map(|it| it.to_string())),
            ("share.auto.offset.reset", start.map(str::to_owned)),
            (
                "errors.deadletterqueue.copy.record.enable",
                queue.dead_letter_topic.is_some().then(|| "true".to_owned()),
            ),
            ("errors.deadletterqueue.topic.name", queue.dead_letter_topic),
        ];
        let changes =
            desired.into_iter().filter(|(key, value)| self.overrides.get(*key) != value.as_ref());
        let changes: BTreeMap<_, _> = changes.map(|(key, value)| (key.to_owned(), value)).collect();
        (!changes.is_empty()).then_some(Step::Configure(changes))
    }
}

/// The steps that must precede a reset, which would otherwise create a classic group.
pub(super) fn plan(group: &ConsumerGroup, observed: &Observed) -> Result<Vec<Step>, Rejection> {
    let queue = group.spec.queue.as_ref();
    let mut steps = Vec::from_iter(observed.queue.as_ref().and_then(|it| it.configure(queue)));
    match (queue, observed.group.as_ref().map(|it| it.kind)) {
        (None, _) | (_, Some(GroupType::Share)) => {}
        (Some(_), None) => steps.push(Step::CreateShareGroup),
        (Some(_), Some(kind)) => {
            let message = format!(
                "the group has the type {kind:?}; hint: declare the queue with another group id"
            );
            return Err(Rejection { reason: GroupReason::GroupTypeConflict, message });
        }
    }
    Ok(steps)
}
