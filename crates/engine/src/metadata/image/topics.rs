//! Topics, and how they differ between two images.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::{Durability, TopicConfig};
use imbl::ordmap::DiffItem;

use super::{Image, MirrorLink, NameHistory, Partition};
use crate::commit_rule::CommitRule;
use crate::ids::TopicId;
use crate::metadata::internal::is_internal;
use crate::metadata::names::metric_name;
use crate::metadata::record::Resource;
use crate::tier::ManifestPointer;

/// How many purged topics are remembered for brokers that were down at the time.
const PURGED_TOPICS_MAX: usize = 4096;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    /// The topic ID. A recreated topic gets a new one.
    pub id: TopicId,
    pub name: Arc<str>,
    /// The partitions, by index.
    pub partitions: Vec<Partition>,
    /// Set if the topic was deleted at some time, or its directories have another name.
    pub history: Option<Arc<NameHistory>>,
    /// For each partition that has ever had data in remote storage, the pointer to the manifest
    /// that lists its remote segments.
    pub manifest_pointers: BTreeMap<i32, ManifestPointer>,
    /// Set if a mirror copies or has copied the topic.
    pub link: Option<Arc<MirrorLink>>,
}

impl Topic {
    /// Returns a partition, or `None` if the index is negative or out of range.
    pub fn partition(&self, index: i32) -> Option<&Partition> {
        self.partitions.get(usize::try_from(index).ok()?)
    }

    /// Returns the replication factor: the first partition's replica count once its reassignment
    /// completes.
    pub fn replication_factor(&self) -> usize {
        self.partitions.first().map_or(0, |Partition { replicas, removing, .. }| {
            replicas.iter().filter(|id| !removing.contains(id)).count()
        })
    }

    /// Returns the rule by which a partition commits records. `config` is the topic's effective configuration.
    pub fn commit_rule(
        &self,
        image: &Image,
        config: &TopicConfig,
        partition: &Partition,
    ) -> CommitRule {
        match config.durability {
            Some(Durability::Replicated)
                if image.syncs_by_default() && !partition.disks.skips_syncs =>
            {
                CommitRule::SyncedUntilRecorded
            }
            Some(Durability::Replicated) => CommitRule::Written,
            _ if image.syncs_by_default() => CommitRule::SyncedByAllButOne,
            Some(Durability::Fsync) => CommitRule::SyncedByAll,
            // Brokers of 0.4.0 may still be running, and all must agree on its defaults.
            None if config.flush_messages == 1 || config.flush_ms == 0 => CommitRule::SyncedByAll,
            None if is_internal(&self.name) || partition.min_replica_count() == 1 => {
                CommitRule::SyncedByAll
            }
            None => CommitRule::Written,
        }
    }
}

/// How one topic differs between two images.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TopicChange {
    /// The topic was created, or its name, state or settings changed.
    Set(Arc<Topic>),
    /// The topic was erased.
    Removed(Arc<Topic>),
}

impl Image {
    pub(super) fn add_topic(&mut self, id: TopicId, name: &Arc<str>) {
        if self.topic_names_by_id.contains_key(&id) || self.topics.contains_key(name) {
            return;
        }
        let (name, partitions, manifest_pointers) = (name.clone(), Vec::new(), BTreeMap::new());
        let topic = Topic {
            id,
            name: name.clone(),
            partitions,
            history: None,
            manifest_pointers,
            link: None,
        };
        self.topic_names_by_id.insert(id, name.clone());
        self.similar_names.insert(collision_entry(&name));
        self.topics.insert(name, Arc::new(topic));
    }

    pub(super) fn topic_mut(&mut self, id: TopicId) -> Option<&mut Topic> {
        let name = self.topic_names_by_id.get(&id)?;
        self.topics.get_mut(name).map(Arc::make_mut)
    }

    pub(super) fn set_partition(&mut self, topic_id: TopicId, index: i32, partition: &Partition) {
        let (Some(topic), Ok(index)) = (self.topic_mut(topic_id), usize::try_from(index)) else {
            return;
        };
        if let Some(existing) = topic.partitions.get_mut(index) {
            *existing = partition.clone();
        } else if index == topic.partitions.len() {
            topic.partitions.push(partition.clone());
            self.partitions += 1;
        }
    }

    pub(super) fn remove_topic(&mut self, id: TopicId) {
        let purged = Arc::make_mut(&mut self.purged_topics);
        if purged.len() == PURGED_TOPICS_MAX {
            purged.pop_front();
        }
        purged.push_back(id);
        let Some(name) = self.topic_names_by_id.remove(&id) else { return };
        let removed = self.topics.remove(&name).expect("every indexed name has a topic");
        self.partitions -= removed.partitions.len();
        self.forget_history(&removed);
        self.similar_names.remove(&collision_entry(&name));
        let resource = Resource::Topic(name);
        if self.configs.contains_key(&resource) {
            self.configs.remove(&resource);
        }
    }

    /// Returns the most recently purged topics. Only this proves a purge: a topic can also be
    /// absent because a quorum recovery or a restore has lost it.
    pub fn purged_topics(&self) -> impl Iterator<Item = TopicId> {
        // A restore creates topics with their former IDs.
        self.purged_topics.iter().copied().filter(|id| self.topic_by_id(*id).is_none())
    }

    /// Returns a topic by name, unless it is deleted.
    pub fn topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics.get(name).filter(|it| !it.is_deleted())
    }

    /// Returns the topic names that differ from `name` only in case, periods and underscores.
    pub(crate) fn similar_names(&self, name: &str) -> impl Iterator<Item = &str> {
        let (key, _) = collision_entry(&name.into());
        let entries = self.similar_names.range((Arc::clone(&key), Arc::from(""))..);
        entries.take_while(move |(other, _)| *other == key).map(|(_, name)| &**name)
    }

    /// Returns a topic by ID, even if it is deleted. For a client, use [`Self::visible_topic_by_id`].
    pub fn topic_by_id(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.topics.get(self.topic_names_by_id.get(&id)?)
    }

    /// Returns all topics in name order, including the deleted ones that [`Self::visible_topics`] omits.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.topics.values()
    }

    /// Returns a partition by topic name and index.
    pub fn partition(&self, topic: &str, index: i32) -> Option<&Partition> {
        self.topic(topic)?.partition(index)
    }

    /// Returns the partitions that are being reassigned, with their topics and indexes.
    pub fn reassignments(&self) -> impl Iterator<Item = (&Arc<Topic>, i32, &Partition)> {
        self.topics().flat_map(|topic| {
            let indexed = (0..).zip(&topic.partitions);
            let reassigning = indexed.filter(|(_, partition)| partition.is_reassigning());
            reassigning.map(move |(index, partition)| (topic, index, partition))
        })
    }

    /// Returns the number of topics that clients see.
    pub fn topic_count(&self) -> usize {
        self.topics.len() - self.deleted_topics.len()
    }

    /// Returns the number of partitions, including those of deleted topics.
    pub fn partition_count(&self) -> usize {
        self.partitions
    }

    /// Returns the topics that differ from an `older` image, which a broker must then apply. For a
    /// recreated topic, the removal comes first.
    pub fn changed_topics(&self, older: &Self) -> Vec<TopicChange> {
        let mut changes = Vec::new();
        let mut changed = BTreeMap::new();
        // A diff skips the nodes that both maps share.
        for item in older.topics.diff(&self.topics) {
            let (old, new) = match item {
                DiffItem::Add(_, new) => (None, Some(new)),
                DiffItem::Update { old, new } => (Some(old.1), Some(new.1)),
                DiffItem::Remove(_, old) => (Some(old), None),
            };
            let removed = old.filter(|old| {
                self.topic_by_id(old.id).is_none_or(|it| it.log_name() != old.log_name())
            });
            changes.extend(removed.cloned().map(TopicChange::Removed));
            changed.extend(new.map(|new| (&new.name, new)));
        }
        for item in older.configs.diff(&self.configs) {
            let (DiffItem::Add(resource, _)
            | DiffItem::Update { new: (resource, _), .. }
            | DiffItem::Remove(resource, _)) = item;
            if let Resource::Topic(name) = resource {
                changed.extend(self.topic_or_deleted(name).map(|topic| (&topic.name, topic)));
            }
        }
        changes.extend(changed.into_values().cloned().map(TopicChange::Set));
        changes
    }

    /// Returns the indexes of the topic's partitions that differ from an `older` image, or all of
    /// them if the topic's settings changed. A topic may have thousands of partitions, and most
    /// changes affect one.
    pub fn changed_partitions(&self, topic: &Topic, older: &Self) -> Vec<i32> {
        let is_promoted = |it: &Topic| it.link.as_ref().map(|link| link.promotion.is_some());
        let old = older.topic_by_id(topic.id).filter(|old| {
            old.name == topic.name
                && self.has_same_config(topic, older)
                && is_promoted(old) == is_promoted(topic)
        });
        let is_same = |old: &Topic, index: i32| {
            let (state, pointer) = (topic.partition(index), topic.manifest_pointers.get(&index));
            old.partition(index) == state
                && old.manifest_pointers.get(&index) == pointer
                && old.may_be_rewound(index) == topic.may_be_rewound(index)
        };
        let indexes = (0..).zip(&topic.partitions).map(|(index, _)| index);
        indexes.filter(|index| old.is_none_or(|old| !is_same(old, *index))).collect()
    }
}

pub(super) fn collision_entry(name: &Arc<str>) -> (Arc<str>, Arc<str>) {
    let key = metric_name(name).to_ascii_lowercase();
    (if key == **name { Arc::clone(name) } else { key.into() }, Arc::clone(name))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{Image, TopicChange};

    fn id(number: u16) -> wire::Uuid {
        wire::Uuid(u128::from(number).to_be_bytes())
    }

    proptest! {
        #[test]
        fn changes_match_a_full_comparison(
            edits in prop::collection::vec((0..600_u16, any::<bool>()), 0..200),
        ) {
            let mut old = Image::default();
            (0..400).for_each(|number| old.add_topic(id(number), &number.to_string().into()));
            let mut new = old.clone();
            for (number, adds) in edits {
                new.remove_topic(id(number));
                if adds {
                    new.add_topic(id(number + 1000), &number.to_string().into());
                }
            }
            let removed = old.topics().filter(|it| new.topic_by_id(it.id).is_none());
            let added = new.topics().filter(|it| old.topic_by_id(it.id).is_none());
            let removed = removed.cloned().map(TopicChange::Removed);
            let expected: Vec<_> = removed.chain(added.cloned().map(TopicChange::Set)).collect();
            prop_assert_eq!(new.changed_topics(&old), expected);
            prop_assert_eq!(new.similar_names.len(), new.topic_count());
        }
    }
}
