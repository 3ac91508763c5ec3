//! Purges deleted topics: on request, or at their deadline.

use std::sync::Arc;

use wire::ownership::{Change, Object, ObjectKind};

use super::TopicDeletion;
use super::delete::erase_records;
use super::undelete::UndeleteError;
use crate::ids::TopicId;
use crate::metadata::decision::Decision;
use crate::metadata::image::{Image, NameHistory, Topic};
use crate::metadata::ownership::{Facts, decide};
use crate::metadata::record::Record;

/// The maximum number of topics that expire in one decision.
const EXPIRED_MAX: usize = 256;

impl TopicDeletion<'_> {
    /// Purges a deleted topic, and returns its deleted name.
    pub fn purge_topic(&self, id: TopicId) -> Decision<Result<Arc<str>, UndeleteError>> {
        let checked = self.find_deleted(id).and_then(|(topic, deletion)| {
            let facts = Facts { ownership: deletion.ownership.as_deref(), ..Facts::default() };
            let object = Object::new(ObjectKind::Topic, topic.visible_name());
            decide(self.actor, &object, Change::Delete, &facts)
                .map_err(|_| UndeleteError::WasProtected)?;
            Ok(topic)
        });
        match checked {
            Ok(topic) => {
                Decision { records: erase_records(topic), reply: Ok(Arc::clone(&topic.name)) }
            }
            Err(error) => Decision::reply_only(Err(error)),
        }
    }

    /// Purges the topics whose time is up, and returns their deleted names. Sets the deadlines that
    /// a recovery has cleared.
    pub fn purge_expired_topics(&self, now_ms: i64) -> Decision<Vec<Arc<str>>> {
        let mut decision = Decision::reply_only(Vec::new());
        for topic in self.image.deleted_topics() {
            let deletion = topic.deletion().expect("a deleted topic has a deletion");
            match deletion.purge_at_ms {
                None => decision.records.push(deadline_record(
                    topic,
                    Some(now_ms.saturating_add(deletion.retention_ms)),
                )),
                Some(at) if at <= now_ms && decision.reply.len() < EXPIRED_MAX => {
                    decision.records.extend(erase_records(topic));
                    decision.reply.push(Arc::clone(&topic.name));
                }
                Some(_) => {}
            }
        }
        decision
    }
}

impl Image {
    /// Returns the records that clear the deadlines of all deleted topics.
    pub(in crate::metadata) fn cleared_deadlines(&self) -> impl Iterator<Item = Record> {
        self.deleted_topics().map(|topic| deadline_record(topic, None))
    }
}

fn deadline_record(topic: &Topic, purge_at_ms: Option<i64>) -> Record {
    let mut history = NameHistory::clone(topic.history.as_ref().expect("the topic is deleted"));
    history.deletion.as_mut().expect("the topic is deleted").purge_at_ms = purge_at_ms;
    Record::RenameTopic {
        id: topic.id,
        name: Arc::clone(&topic.name),
        history: Some(Arc::new(history)),
    }
}
