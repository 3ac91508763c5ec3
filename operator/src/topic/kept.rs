//! A deleted topic of the same name that the brokers still keep: `spec.undelete` and the condition `RecordsKept`.

use std::collections::BTreeSet;

use client::admin::OffsetSpec;
use client::admin::protection::{DeletedTopic, Owner};
use client::{Admin, Isolation, TopicPartition, Uuid};
use crds::conditions::{self, Condition, ConditionStatus, RECORDS_KEPT};
use crds::topic::TopicReason;
use crds::{Kind, Topic, TopicStatus};

use super::{Observed, Step};
use crate::kafka::topics::{self, TopicSize};
use crate::kafka::{AdminError, TopicDescription};
use crate::now::{Now, rfc3339};

const UNLIMITED_RETENTION_MS: i64 = -1;

/// The most recently deleted topic of a name that has records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeptTopic {
    id: Uuid,
    size: TopicSize,
    records: i64,
    purge_at_ms: i64,
    /// Whether it can come back without hiding records.
    can_return: bool,
}

pub(super) async fn observe(
    topic: &Topic,
    current: Option<&TopicDescription>,
    admin: &Admin,
) -> Result<Option<KeptTopic>, AdminError> {
    // The name of a topic that stays the same gains no deleted ones.
    let is_known_absent = topic.status.as_ref().is_some_and(|status| {
        current.is_some_and(|it| status.topic_id.as_ref() == Some(&it.id))
            && status.observed_generation == topic.metadata.generation
            && conditions::get(&status.conditions, RECORDS_KEPT).is_none()
    });
    if is_known_absent || topic.spec.undelete == Some(false) {
        return Ok(None);
    }
    let name = topic.topic_name();
    let deleted = admin.deleted_topics().await?.topics;
    let named = deleted.iter().rev().filter(|it| *it.name == *name && !it.is_undeleted);
    for candidate in named.filter(|it| is_own(topic, it)) {
        let preview = admin.preview_undelete(candidate, UNLIMITED_RETENTION_MS).await?;
        if preview.records > 0 || preview.offline_partitions > 0 {
            let can_return = match current {
                Some(current) => is_unused(&name, current, admin).await?,
                None => true,
            };
            return Ok(Some(KeptTopic {
                id: candidate.topic_id,
                size: topics::deleted_size(candidate),
                records: preview.records,
                purge_at_ms: candidate.purge_at_ms,
                can_return,
            }));
        }
    }
    Ok(None)
}

/// Whether a deleted topic belonged to the Topic's namespace. One without a resource belongs to the Cluster's. The
/// operator sees all of them, and a team that inherits a name must not inherit its records.
fn is_own(topic: &Topic, deleted: &DeletedTopic) -> bool {
    let namespace = crds::resource::key(Kind::Topic, &topic.metadata).namespace;
    match deleted.owner.as_deref() {
        Some(owner) => Owner::parse(owner).is_some_and(|it| *it.namespace == namespace),
        None => {
            crds::resource::cluster_key(&topic.spec.cluster_ref, &topic.metadata).namespace
                == namespace
        }
    }
}

/// Returns the size of the topic that is about to be undeleted.
pub(super) fn returning_size(topic: &Topic, observed: &Observed) -> Option<TopicSize> {
    step(topic, observed).and(observed.kept.as_ref()).map(|it| it.size)
}

/// Whether a topic has never had a record.
async fn is_unused(
    name: &str,
    topic: &TopicDescription,
    admin: &Admin,
) -> Result<bool, AdminError> {
    let partitions: BTreeSet<_> =
        (0..topic.partitions).map(|index| TopicPartition::new(name, index)).collect();
    let ends =
        admin.offsets_or_end(OffsetSpec::Latest, &partitions, Isolation::Uncommitted).await?;
    Ok(ends.values().all(|end| *end == 0))
}

/// Returns the step that brings the kept topic back, if the spec asks for that.
pub(super) fn step(topic: &Topic, observed: &Observed) -> Option<Step> {
    let kept = observed.kept.as_ref().filter(|it| it.can_return)?;
    let step = Step::Undelete { topic_id: kept.id, may_swap: observed.topic.is_some() };
    (topic.spec.undelete == Some(true)).then_some(step)
}

pub(super) fn update_status(
    status: &mut TopicStatus,
    topic: &Topic,
    observed: &Observed,
    now: Now,
) {
    let Some(kept) = &observed.kept else {
        return conditions::clear(&mut status.conditions, RECORDS_KEPT);
    };
    let name = topic.topic_name();
    let KeptTopic { id, records, .. } = kept;
    let remedy = match kept.can_return {
        true => "set undelete: true".to_owned(),
        false => format!(
            "run `klamm topic undelete {name} --id={id}` with --as NEW, or with --swap to hide the current topic's records instead"
        ),
    };
    let condition = Condition {
        type_: RECORDS_KEPT.to_owned(),
        status: ConditionStatus::True,
        reason: TopicReason::NotUndeleted.as_str().to_owned(),
        message: format!(
            "the {records} records of a deleted topic {name} (id {id}) will be erased at {}; hint: to get them back, \
             {remedy}; to let them go, set undelete: false",
            rfc3339(kept.purge_at_ms)
        ),
        observed_generation: topic.metadata.generation,
        last_transition_time: now.rfc3339(),
    };
    conditions::set(&mut status.conditions, condition);
}
