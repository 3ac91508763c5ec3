//! Deleted topics, and the names that topics have had (ADR 0044).
//!
//! A deleted topic can come back until it is purged. Its name is `NAME~ID`, which no client can
//! give to a topic. It is replicated, moved and tiered like any other. The directories of a topic
//! are never renamed.

use std::sync::Arc;

use wire::acl::{Acl, Operation, ResourceType};
use wire::ownership::Ownership;

use super::topics::collision_entry;
use super::{Image, Topic};
use crate::ids::TopicId;
use crate::metadata::record::Resource;
use crate::security::{Acls, Requester};

/// Separates the former name of a deleted topic from its ID.
const ID_SEPARATOR: char = '~';

/// The names of a topic that was deleted at some time, or that shares its name with such a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NameHistory {
    /// The name of its directories and checkpoints. It never changes, and no other topic has it.
    pub log_name: Arc<str>,
    /// The names under which it was deleted, oldest first. Offsets and transactions may still refer to them.
    pub former_names: Vec<FormerName>,
    /// When it was undeleted. The retention of its groups' offsets starts again then.
    pub returned_at_ms: Option<i64>,
    /// Set while it is deleted.
    pub deletion: Option<Deletion>,
}

/// A name that a topic has had.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormerName {
    pub name: Arc<str>,
    /// When the topic last lost it.
    pub until_ms: i64,
}

/// A deletion that can still be undone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Deletion {
    /// When the topic was deleted.
    pub deleted_at_ms: i64,
    /// `klamm.deleted.topic.retention.ms` at that time.
    pub retention_ms: i64,
    /// When the topic is erased. A recovery clears it, because an undelete may be among the lost changes, and the
    /// controller then starts the period again.
    pub purge_at_ms: Option<i64>,
    /// Who declared the topic.
    pub ownership: Option<Arc<Ownership>>,
    /// The ACLs that applied to it. A user who is granted the name later gets no access to these records.
    pub acls: Vec<Arc<Acl>>,
}

/// Returns the *deleted name* of a topic, which it has while it is deleted.
pub fn deleted_name(name: &str, id: TopicId) -> Arc<str> {
    format!("{}{ID_SEPARATOR}{id}", visible_name(name)).into()
}

/// Returns the former name within a [deleted name](deleted_name). Other names stay as they are.
pub fn visible_name(name: &str) -> &str {
    name.split_once(ID_SEPARATOR).map_or(name, |(name, _)| name)
}

impl NameHistory {
    fn index_keys(&self, id: TopicId) -> impl Iterator<Item = (Arc<str>, TopicId)> {
        let names = self.former_names.iter().map(|it| &it.name).chain([&self.log_name]);
        names.map(move |name| (name.to_ascii_lowercase().into(), id))
    }
}

impl Topic {
    /// Returns the deletion, while the topic is deleted.
    pub fn deletion(&self) -> Option<&Deletion> {
        self.history.as_ref()?.deletion.as_ref()
    }

    /// Whether the topic is deleted, and can come back.
    pub fn is_deleted(&self) -> bool {
        self.deletion().is_some()
    }

    /// Returns the name that clients see, or saw last.
    pub fn visible_name(&self) -> &str {
        visible_name(&self.name)
    }

    /// Returns the name of the topic's directories, without the partition index.
    pub fn log_name(&self) -> &Arc<str> {
        self.history.as_ref().map_or(&self.name, |it| &it.log_name)
    }

    /// Returns the names under which the topic was deleted, oldest first.
    pub fn former_names(&self) -> &[FormerName] {
        self.history.as_ref().map_or(&[], |it| &it.former_names)
    }

    /// Whether the topic is deleted, and the requester could perform the operation at its deletion.
    pub fn was_allowed(&self, requester: &Requester<'_>, operation: Operation) -> bool {
        let Some(deletion) = self.deletion() else { return false };
        let mut acls = Acls::default();
        for acl in &deletion.acls {
            acls.set(acl, true);
        }
        acls.allows(requester, operation, ResourceType::Topic, self.visible_name())
    }
}

impl Image {
    /// Returns the topic if it exists, and no other has `name`.
    pub(super) fn renamable(&self, id: TopicId, name: &str) -> Option<&Arc<Topic>> {
        let is_free = self.topics.get(name).is_none_or(|it| it.id == id);
        if is_free { self.topic_by_id(id) } else { None }
    }

    pub(super) fn rename_topic(
        &mut self,
        id: TopicId,
        name: &Arc<str>,
        history: Option<&Arc<NameHistory>>,
    ) {
        let Some(old) = self.renamable(id, name).cloned() else { return };
        self.forget_history(&old);
        self.topics.remove(&old.name);
        self.similar_names.remove(&collision_entry(&old.name));
        if let Some(overrides) = self.configs.remove(&Resource::Topic(Arc::clone(&old.name))) {
            self.configs.insert(Resource::Topic(Arc::clone(name)), overrides);
        }
        let topic = Topic {
            name: Arc::clone(name),
            history: history.cloned(),
            ..Arc::unwrap_or_clone(old)
        };
        self.other_names.extend(history.iter().flat_map(|it| it.index_keys(id)));
        self.deleted_topics.extend(topic.deletion().map(|it| (it.deleted_at_ms, id)));
        self.topic_names_by_id.insert(id, Arc::clone(name));
        self.similar_names.insert(collision_entry(name));
        self.topics.insert(Arc::clone(name), Arc::new(topic));
    }

    pub(super) fn forget_history(&mut self, topic: &Topic) {
        for key in topic.history.iter().flat_map(|it| it.index_keys(topic.id)) {
            self.other_names.remove(&key);
        }
        if let Some(deletion) = topic.deletion() {
            self.deleted_topics.remove(&(deletion.deleted_at_ms, topic.id));
        }
    }

    /// Returns the deleted topics, in the order of their deletion.
    pub fn deleted_topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.deleted_topics.iter().filter_map(|(_, id)| self.topic_by_id(*id))
    }

    /// Returns the topics that clients see, in name order.
    pub fn visible_topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.topics().filter(|it| !it.is_deleted())
    }

    /// Returns a topic by ID, unless it is deleted.
    pub fn visible_topic_by_id(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.topic_by_id(id).filter(|it| !it.is_deleted())
    }

    /// Like [`Self::topic`], but also accepts a deleted name.
    pub fn topic_or_deleted(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics.get(name)
    }

    /// Returns the topics with this log name or former name, in any case.
    fn with_other_name(&self, name: &str) -> impl Iterator<Item = &Arc<Topic>> + use<'_> {
        let key: Arc<str> = name.to_ascii_lowercase().into();
        let entries = self.other_names.range((Arc::clone(&key), TopicId::ZERO)..);
        entries
            .take_while(move |(other, _)| *other == key)
            .filter_map(|(_, id)| self.topic_by_id(*id))
    }

    /// Returns the topic whose directories have this name.
    pub fn topic_by_log_name(&self, name: &str) -> Option<&Arc<Topic>> {
        let mut candidates = self.topics.get(name).into_iter().chain(self.with_other_name(name));
        candidates.find(|it| **it.log_name() == *name)
    }

    /// Whether a new topic with this name needs another name for its directories.
    pub(crate) fn is_log_name_taken(&self, name: &str) -> bool {
        self.with_other_name(name).any(|it| it.log_name().eq_ignore_ascii_case(name))
    }

    /// Returns the topics that were deleted under this name, with the time. They may have been undeleted since.
    pub fn formerly_named(&self, name: &str) -> Vec<(&Arc<Topic>, i64)> {
        if !self.has_name_histories() {
            return Vec::new();
        }
        let until_ms = |topic: &Topic| {
            Some(topic.former_names().iter().find(|it| *it.name == *name)?.until_ms)
        };
        self.with_other_name(name).filter_map(|topic| Some((topic, until_ms(topic)?))).collect()
    }

    /// Whether any topic has a [`NameHistory`].
    pub fn has_name_histories(&self) -> bool {
        !self.other_names.is_empty()
    }

    /// Whether a topic may have been deleted or undeleted since an `older` image.
    pub fn may_have_renamed(&self, older: &Self) -> bool {
        self.has_name_histories() && !self.other_names.ptr_eq(&older.other_names)
    }
}
