//! The controller's handling of DeleteTopics: a deleted topic is purged at once, or can come back
//! for a time (ADR 0044).

use std::sync::Arc;

use wire::acl::{Acl, AclFilter, Operation, Permission, ResourceType};
use wire::ownership::{Change, Object, ObjectKind};

use crate::ids::{LeaderEpoch, TopicId};
use crate::metadata::decision::Decision;
use crate::metadata::image::{
    Deletion, FormerName, Image, NameHistory, Partition, Topic, deleted_name,
};
use crate::metadata::internal::is_internal;
use crate::metadata::ownership::{Refusal, without_memory};
use crate::metadata::record::Record;

use super::{TopicDeletion, TopicRef, count_occurrences};

/// How many former names a topic keeps. They matter until its transactions have ended and its offsets have followed.
const FORMER_NAMES_MAX: usize = 16;

/// How many ACLs a deletion stores. A deletion is never refused for its memory, so it has to stay small.
const STORED_ACLS_MAX: usize = 32;

/// The result for one topic of a DeleteTopics request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletedTopic {
    /// The topic name, or `None` if the request had an unknown ID.
    pub name: Option<Arc<str>>,
    /// The topic ID, or zero if the request had an unknown name.
    pub id: TopicId,
    /// Whether the topic was deleted.
    pub result: Result<(), DeleteTopicError>,
}

/// The reason a topic was not deleted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeleteTopicError {
    #[error("the topic does not exist")]
    UnknownName,
    #[error("unknown topic id")]
    UnknownId,
    #[error("duplicate topic in the request")]
    Duplicate,
    #[error("topic deletion is disabled; hint: set delete.topic.enable=true")]
    Disabled,
    #[error(transparent)]
    Refused(#[from] Refusal),
}

impl TopicDeletion<'_> {
    /// Deletes topics with their partitions and settings. Returns one result per requested topic,
    /// in request order.
    pub fn delete_topics(&self, topics: Vec<TopicRef>, now_ms: i64) -> Decision<Vec<DeletedTopic>> {
        let existing = topics.iter().filter_map(|topic| self.find_topic(topic));
        let occurrences = count_occurrences(existing.map(|topic| topic.id));
        let mut decision = Decision::reply_only(Vec::with_capacity(topics.len()));
        for requested in topics {
            let found = self.find_topic(&requested);
            let result = match (found, &requested) {
                (None, TopicRef::Name(_)) => Err(DeleteTopicError::UnknownName),
                (None, TopicRef::Id(_)) => Err(DeleteTopicError::UnknownId),
                (Some(topic), _) if occurrences[&topic.id] > 1 => Err(DeleteTopicError::Duplicate),
                (Some(topic), _) => {
                    let retention_ms = self.settings.broker.deleted_topic_retention_ms;
                    self.deletion_records(topic, retention_ms, now_ms)
                        .map(|it| decision.records.extend(it))
                }
            };
            let (name, id) = match (found, requested) {
                (Some(topic), _) => (Some(topic.name.clone()), topic.id),
                (None, TopicRef::Name(name)) => (Some(name.into()), TopicId::ZERO),
                (None, TopicRef::Id(id)) => (None, id),
            };
            decision.reply.push(DeletedTopic { name, id, result });
        }
        decision
    }

    /// Returns the records that delete a topic for `retention_ms`, or purge it if that is 0.
    pub(super) fn deletion_records(
        &self,
        topic: &Topic,
        retention_ms: i64,
        now_ms: i64,
    ) -> Result<Vec<Record>, DeleteTopicError> {
        assert!(!topic.is_deleted(), "a topic is deleted once");
        if !self.settings.broker.delete_topic_enable {
            return Err(DeleteTopicError::Disabled);
        }
        let object = Object::new(ObjectKind::Topic, &topic.name);
        self.image.check_change(self.actor, &object, Change::Delete)?;
        let ownership = self.image.ownership(&object).map(|it| Arc::new(without_memory(it)));
        // An owner that is gone protected this topic, and not its name.
        let release = ownership
            .as_ref()
            .filter(|it| it.is_orphaned)
            .map(|_| Record::Owner { object, ownership: None });
        if retention_ms == 0 || is_internal(&topic.name) || self.image.is_read_only_copy() {
            return Ok(erase_records(topic).into_iter().chain(release).collect());
        }
        let deletion = Deletion {
            deleted_at_ms: now_ms,
            retention_ms,
            purge_at_ms: Some(now_ms.saturating_add(retention_ms)),
            ownership,
            acls: self.acls_to_store(&topic.name),
        };
        let mut former_names = topic.former_names().to_vec();
        former_names.retain(|it| it.name != topic.name);
        former_names.push(FormerName { name: Arc::clone(&topic.name), until_ms: now_ms });
        former_names.drain(..former_names.len().saturating_sub(FORMER_NAMES_MAX));
        let history = NameHistory {
            log_name: Arc::clone(topic.log_name()),
            former_names,
            returned_at_ms: None,
            deletion: Some(deletion),
        };
        let mut records = rename_records(topic, deleted_name(&topic.name, topic.id), history);
        // Its mirror starts again with a new topic.
        if let Some(link) = &topic.link {
            records.push(Record::MirrorLink {
                topic_id: topic.id,
                link: Some(Arc::new(link.without_mirror())),
            });
        }
        records.extend(release);
        Ok(records)
    }

    /// Returns the ACLs that decide who may read or delete a topic. If there are too many, they allow nothing.
    fn acls_to_store(&self, name: &str) -> Vec<Arc<Acl>> {
        let acls = self.image.security().acls.for_resource(ResourceType::Topic, name);
        let mut all = acls.flat_map(|by_principal| by_principal.values().flatten()).peekable();
        let Some(first) = all.peek().map(|it| Acl::clone(it)) else { return Vec::new() };
        let relevant = all.filter(|it| {
            matches!(it.operation, Operation::Read | Operation::Delete | Operation::All)
        });
        let relevant: Vec<_> = relevant.take(STORED_ACLS_MAX + 1).cloned().collect();
        if (1..=STORED_ACLS_MAX).contains(&relevant.len()) {
            return relevant;
        }
        nothing_allowed(&first)
    }

    fn find_topic(&self, topic: &TopicRef) -> Option<&Arc<Topic>> {
        match topic {
            TopicRef::Name(name) => self.image.topic(name),
            TopicRef::Id(id) => self.image.visible_topic_by_id(*id),
        }
    }
}

/// Without any ACL, `allow.everyone.if.no.acl.found` would apply.
fn nothing_allowed(like: &Acl) -> Vec<Arc<Acl>> {
    vec![Arc::new(Acl { permission: Permission::Deny, ..like.clone() })]
}

impl Image {
    /// Returns the records that remove the Allow ACLs that the filters select from all deleted topics. A later user
    /// of the same name would otherwise inherit them.
    pub(in crate::metadata) fn revoked_copies(&self, filters: &[AclFilter]) -> Vec<Record> {
        let is_revoked = |acl: &Arc<Acl>| {
            acl.permission == Permission::Allow && filters.iter().any(|it| it.matches(acl))
        };
        let revoke = |topic: &Arc<Topic>| {
            let first = topic.deletion()?.acls.iter().find(|it| is_revoked(it))?;
            let mut history = NameHistory::clone(topic.history.as_ref()?);
            let acls = &mut history.deletion.as_mut()?.acls;
            acls.retain(|it| !is_revoked(it));
            if acls.is_empty() {
                *acls = nothing_allowed(first);
            }
            let (name, history) = (Arc::clone(&topic.name), Some(Arc::new(history)));
            Some(Record::RenameTopic { id: topic.id, name, history })
        };
        self.deleted_topics().filter_map(revoke).collect()
    }
}

/// Returns the records that remove a topic from the brokers and the bucket.
pub(super) fn erase_records(topic: &Topic) -> Vec<Record> {
    let mut records = vec![Record::RemoveTopic { id: topic.id }];
    if !topic.manifest_pointers.is_empty() {
        records.push(Record::PendingRemoteDeletion { topic_id: topic.id, is_pending: true });
    }
    records
}

/// Returns the records that delete or undelete a topic. New leader epochs end the requests and queue locks that clients
/// have under the old name.
pub(super) fn rename_records(topic: &Topic, name: Arc<str>, history: NameHistory) -> Vec<Record> {
    assert_eq!(history.log_name, *topic.log_name(), "directories are never renamed");
    let mut records =
        vec![Record::RenameTopic { id: topic.id, name, history: Some(Arc::new(history)) }];
    let led = (0..).zip(&topic.partitions).filter(|(_, it)| it.leader.is_some());
    records.extend(led.map(|(index, partition)| {
        let partition = Partition {
            leader_epoch: LeaderEpoch(partition.leader_epoch.0 + 1),
            partition_epoch: partition.partition_epoch + 1,
            ..partition.clone()
        };
        Record::Partition { topic_id: topic.id, index, partition }
    }));
    records
}
