//! The controller's handling of DeleteTopics and of topic claims. A claim records which Kubernetes
//! `Topic` resource owns a topic.

use std::sync::Arc;

use crate::ids::TopicId;
use crate::metadata::controller::{Controller, Decision};
use crate::metadata::record::Record;

use super::{TopicRef, count_occurrences};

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
    /// Maps to `UNKNOWN_TOPIC_OR_PARTITION`.
    #[error("the topic does not exist")]
    UnknownName,
    /// Maps to `UNKNOWN_TOPIC_ID`.
    #[error("unknown topic id")]
    UnknownId,
    /// Maps to `INVALID_REQUEST`.
    #[error("duplicate topic in the request")]
    Duplicate,
    /// Maps to `TOPIC_DELETION_DISABLED`.
    #[error("topic deletion is disabled; hint: set delete.topic.enable=true")]
    Disabled,
}

/// The reason a topic cannot be claimed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClaimTopicError {
    /// Maps to `UNKNOWN_TOPIC_OR_PARTITION`.
    #[error("the topic does not exist")]
    UnknownTopic,
    /// The topic's owner is not the expected one.
    #[error("the topic is managed by {}", owner.as_deref().unwrap_or("nobody"))]
    Claimed {
        /// The current owner.
        owner: Option<Arc<str>>,
    },
}

impl Controller<'_> {
    /// Deletes topics with their partitions and settings. Returns one result per requested topic,
    /// in request order.
    pub fn delete_topics(&self, topics: Vec<TopicRef>) -> Decision<Vec<DeletedTopic>> {
        let existing = topics.iter().filter_map(|topic| self.find_topic(topic));
        let occurrences = count_occurrences(existing.map(|topic| topic.id));
        let mut decision = Decision::reply_only(Vec::with_capacity(topics.len()));
        for requested in topics {
            let found = self.find_topic(&requested);
            let result = match (found, &requested) {
                (None, TopicRef::Name(_)) => Err(DeleteTopicError::UnknownName),
                (None, TopicRef::Id(_)) => Err(DeleteTopicError::UnknownId),
                (Some(topic), _) if occurrences[&topic.id] > 1 => Err(DeleteTopicError::Duplicate),
                (Some(_), _) if !self.settings.broker.delete_topic_enable => {
                    Err(DeleteTopicError::Disabled)
                }
                (Some(topic), _) => {
                    decision.records.push(Record::RemoveTopic { id: topic.id });
                    if !topic.manifest_pointers.is_empty() {
                        let (topic_id, is_pending) = (topic.id, true);
                        decision
                            .records
                            .push(Record::PendingRemoteDeletion { topic_id, is_pending });
                    }
                    Ok(())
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

    /// Sets or changes a topic's owner, or releases the claim if `owner` is `None`. `expected` is
    /// the owner that the caller last saw. A different one means that the caller lost a race.
    pub fn claim_topic(
        &self,
        topic: &TopicRef,
        expected: Option<&str>,
        owner: Option<&str>,
    ) -> Decision<Result<(), ClaimTopicError>> {
        let Some(topic) = self.find_topic(topic) else {
            return Decision::reply_only(Err(ClaimTopicError::UnknownTopic));
        };
        let current_owner = topic.owner.as_deref();
        if current_owner == owner {
            return Decision::reply_only(Ok(()));
        }
        if current_owner != expected {
            let owner = topic.owner.clone();
            return Decision::reply_only(Err(ClaimTopicError::Claimed { owner }));
        }
        let record = Record::ClaimTopic { topic_id: topic.id, owner: owner.map(Arc::from) };
        Decision { records: vec![record], reply: Ok(()) }
    }
}
