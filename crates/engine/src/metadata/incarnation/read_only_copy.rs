//! A read-only copy: a cluster that serves another cluster's topics from its remote storage bucket,
//! without modifying the bucket. The source cluster may still be running, and the copy follows the
//! metadata state that it uploads.
//!
//! These topics accept no writes, so their replicas are empty. A leader starts at the remote end
//! offset, and does so again in a new epoch whenever that offset advances. Consumer groups are
//! local to the copy.

use std::sync::Arc;

use super::{ClusterIncarnation, IncarnationControl, RestoreError};
use crate::ids::LeaderEpoch;
use crate::metadata::decision::Decision;
use crate::metadata::image::{Image, Partition, Topic};
use crate::metadata::internal::{SCHEMA_REGISTRY, is_internal};
use crate::metadata::record::{Record, Resource};

impl IncarnationControl<'_> {
    /// Updates this cluster's topics to match `source`, the state that the other cluster last
    /// uploaded. The first call permanently makes this cluster a read-only copy.
    pub fn sync_read_only_copy(&self, source: &Image) -> Decision<Result<(), RestoreError>> {
        match self.read_only_copy_records(source) {
            Ok(records) => Decision { records, reply: Ok(()) },
            Err(error) => Decision::reply_only(Err(error)),
        }
    }

    fn read_only_copy_records(&self, source: &Image) -> Result<Vec<Record>, RestoreError> {
        self.check_restorable(source)?;
        if !self.image.is_read_only_copy() && !self.awaits_restore() {
            return Err(RestoreError::NotNew);
        }
        let mut records = Vec::new();
        if !self.image.is_read_only_copy() {
            records.push(Record::ClusterIncarnation {
                incarnation: Some(ClusterIncarnation::READ_ONLY_COPY),
            });
        }
        let is_exposed =
            |topic: &&Arc<Topic>| !is_internal(&topic.name) || &*topic.name == SCHEMA_REGISTRY;
        let existing = self.image.topics().filter(is_exposed);
        let removed =
            existing.filter(|topic| source.topic(&topic.name).is_none_or(|it| it.id != topic.id));
        records.extend(removed.map(|topic| Record::RemoveTopic { id: topic.id }));
        for topic in source.visible_topics().filter(is_exposed) {
            records.extend(match self.image.topic_by_id(topic.id) {
                // It was undeleted under another name. The next call adds it again.
                Some(existing) if existing.name != topic.name => continue,
                Some(existing) => self.update_topic(existing, topic),
                None => {
                    self.recreate_topic(topic, |index| topic.manifest_pointers.get(&index).copied())
                        .0
                }
            });
            records.extend(self.sync_topic_configs(topic, source));
        }
        Ok(records)
    }

    /// Returns the records that apply a topic's new partitions and manifest pointers.
    fn update_topic(&self, existing: &Topic, topic: &Topic) -> Vec<Record> {
        let (topic_id, pointer_of) =
            (topic.id, |index: i32| topic.manifest_pointers.get(&index).copied());
        let mut records = self.recreate_partitions(topic, existing.partitions.len(), pointer_of);
        for (index, partition) in (0..).zip(&existing.partitions) {
            let Some(pointer) = pointer_of(index) else { continue };
            let current_pointer = existing.manifest_pointers.get(&index);
            let end = current_pointer.map_or(0, |current_pointer| current_pointer.end);
            // The object store may return an older state than last time. Records that consumers
            // have seen must not disappear.
            if current_pointer == Some(&pointer) || pointer.end < end {
                continue;
            }
            records.push(Record::ManifestPointer { topic_id, index, pointer });
            if pointer.end > end {
                // A new leader epoch makes the replicas compare their logs with the bucket again.
                let last_epoch = partition.leader_epoch.max(pointer.epoch);
                let partition = Partition {
                    leader_epoch: LeaderEpoch(last_epoch.0 + 1),
                    partition_epoch: partition.partition_epoch + 1,
                    ..partition.clone()
                };
                records.push(Record::Partition { topic_id, index, partition });
            }
        }
        records
    }

    /// Returns the records that give a topic the settings that it has in `source`.
    pub(super) fn sync_topic_configs(&self, topic: &Topic, source: &Image) -> Vec<Record> {
        let resource = Resource::Topic(Arc::clone(&topic.name));
        let source_configs = source.config(&resource);
        // Settings are deleted with their topic, so a recreated topic of the same name starts with
        // none.
        let existing = self.image.topic_by_id(topic.id).map(|_| self.image.config(&resource));
        let existing = existing.unwrap_or_default();
        let removed =
            existing.keys().filter(|key| !source_configs.contains_key(*key)).map(|key| (key, None));
        let changed =
            source_configs.iter().filter(|(key, value)| existing.get(*key) != Some(*value));
        let changed = changed.map(|(key, value)| (key, Some(value.as_str().into())));
        let record = |(key, value): (&String, Option<Arc<str>>)| Record::Config {
            resource: resource.clone(),
            key: key.as_str().into(),
            value,
        };
        removed.chain(changed).map(record).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::invariants_test::{Cluster, new_topic};
    use crate::metadata::{CONSUMER_OFFSETS, NewPartitions, TopicRef};
    use crate::tier::{ManifestPointer, ObjectId};

    /// Sets the manifest pointer of a partition of `orders`.
    fn set_pointer(source: &mut Image, index: i32, generation: i32, end: i64) -> ManifestPointer {
        let topic_id = source.topic("orders").unwrap().id;
        let (epoch, manifest) = (LeaderEpoch(3), ObjectId(generation.unsigned_abs().into()));
        let pointer = ManifestPointer {
            start: 0,
            end,
            cleaned_offset: 0,
            generation,
            epoch,
            manifest,
            crc: 5,
        };
        source.apply(&Record::ManifestPointer { topic_id, index, pointer });
        pointer
    }

    #[test]
    fn read_only_copy_follows_the_source_cluster() {
        let mut source = Cluster::with_brokers(3);
        source.create("orders", 2, 3);
        source.create("old", 1, 1);
        source.create(CONSUMER_OFFSETS, 1, 1);
        set_pointer(&mut source.image, 1, 1, 10);
        let mut copy = Cluster::with_brokers(2).with_setting("klamm.tier.restore", "read-only");
        let create = |copy: &mut Cluster, name: &str| {
            let topics = vec![new_topic(name, 1, 1)];
            copy.run(|c| c.topic_creation().create_topics(topics, false)).remove(0).1.is_ok()
        };
        assert!(
            !create(&mut copy, CONSUMER_OFFSETS),
            "a cluster with a topic could not become a copy"
        );
        let sync = |copy: &mut Cluster, source: &Cluster| {
            copy.run(|c| c.incarnations().sync_read_only_copy(&source.image)).unwrap();
            let records = copy.log.len();
            copy.run(|c| c.incarnations().sync_read_only_copy(&source.image)).unwrap();
            assert_eq!(copy.log.len(), records, "a repeated sync writes no records");
            copy.image.topics().map(|topic| topic.name.to_string()).collect::<Vec<_>>()
        };
        assert_eq!(sync(&mut copy, &source), ["old", "orders"]);
        copy.run(|c| c.incarnations().start_first_incarnation(wire::Uuid([1; 16])));
        assert!(
            copy.image.is_read_only_copy() && copy.image.incarnation().is_none(),
            "another cluster owns the bucket"
        );
        let epoch = |copy: &Cluster| copy.image.partition("orders", 1).unwrap().leader_epoch.0;
        let epoch_before = epoch(&copy);

        let pointer = set_pointer(&mut source.image, 1, 2, 30);
        source.run(|c| c.topic_deletion().delete_topics(vec![TopicRef::Name("old".to_owned())], 0));
        let topic = "orders".to_owned();
        let request = NewPartitions { topic, count: 3, assignments: None };
        source.run(|c| c.topic_creation().create_partitions(vec![request], false));
        set_pointer(&mut source.image, 2, 1, 5);
        assert_eq!(sync(&mut copy, &source), ["orders"]);
        let topic = copy.image.topic("orders").unwrap();
        assert_eq!((topic.partitions.len(), topic.manifest_pointers.get(&1)), (3, Some(&pointer)));
        assert_eq!(epoch(&copy), epoch_before + 1, "a new epoch makes the leader check the bucket");
        assert!(
            topic.partitions[2].leader_epoch > LeaderEpoch(3),
            "the epoch exceeds those of the source cluster"
        );
        assert!(!create(&mut copy, "mine") && create(&mut copy, CONSUMER_OFFSETS));
        assert_eq!(sync(&mut copy, &source), [CONSUMER_OFFSETS, "orders"]);

        let mut stale = source.image.clone();
        set_pointer(&mut stale, 1, 1, 10);
        copy.run(|c| c.incarnations().sync_read_only_copy(&stale)).unwrap();
        assert_eq!(copy.image.topic("orders").unwrap().manifest_pointers.get(&1), Some(&pointer));
    }

    #[test]
    fn cluster_with_its_own_topics_cannot_become_a_copy() {
        let (source, mut old) = (Cluster::with_brokers(1), Cluster::with_brokers(1));
        old.create("mine", 1, 1);
        let mut old = old.with_setting("klamm.tier.restore", "read-only");
        assert_eq!(
            old.run(|c| c.incarnations().sync_read_only_copy(&source.image)),
            Err(RestoreError::NotNew)
        );
    }
}
