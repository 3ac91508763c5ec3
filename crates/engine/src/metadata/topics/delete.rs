//! DeleteTopics, and the claims of `Topic` resources.

use std::sync::Arc;

use crate::ids::TopicId;
use crate::metadata::controller::{Controller, Decision};
use crate::metadata::record::Record;

use super::{TopicRef, count_occurrences};

/// The outcome for one topic of DeleteTopics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletedTopic {
    /// Its name; unknown if only an unknown id was given.
    pub name: Option<Arc<str>>,
    /// Its id; zero if only an unknown name was given.
    pub id: TopicId,
    /// Whether it is deleted.
    pub result: Result<(), DeleteTopicError>,
}

/// Why a topic is not deleted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeleteTopicError {
    /// UNKNOWN_TOPIC_OR_PARTITION.
    #[error("the topic does not exist")]
    UnknownName,
    /// UNKNOWN_TOPIC_ID.
    #[error("unknown topic id")]
    UnknownId,
    /// INVALID_REQUEST.
    #[error("duplicate topic in the request")]
    Duplicate,
    /// TOPIC_DELETION_DISABLED.
    #[error("topic deletion is disabled; hint: set delete.topic.enable=true")]
    Disabled,
}

/// Why a topic cannot be claimed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClaimTopicError {
    /// UNKNOWN_TOPIC_OR_PARTITION.
    #[error("the topic does not exist")]
    UnknownTopic,
    /// Somebody else declares it.
    #[error("the topic is managed by {}", owner.as_deref().unwrap_or("nobody"))]
    Claimed {
        /// The owner that it has now.
        owner: Option<Arc<str>>,
    },
}

impl Controller<'_> {
    /// Deletes topics with their partitions and settings. One result per topic of the request, in its
    /// order.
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

    /// Sets, changes or (`owner: None`) releases the claim on a topic. `expected` is the owner that the
    /// caller has seen; another one means that it lost a race.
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
