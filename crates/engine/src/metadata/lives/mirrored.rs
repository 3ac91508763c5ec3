//! A read-only copy: a cluster that shows the topics of another one as they are in its bucket, and leaves the bucket
//! alone. The other one may live on; the copy follows what that writes of itself there.
//!
//! Nobody writes to these topics, so their replicas hold nothing: a leader begins behind what is in the bucket, and
//! does so again, under another epoch, when there is more. Groups are the copy's own.

use std::sync::Arc;

use super::{Life, RestoreError};
use crate::ids::LeaderEpoch;
use crate::metadata::controller::{Controller, Decision};
use crate::metadata::image::{Image, Partition, Topic};
use crate::metadata::internal::{SCHEMA_REGISTRY, is_internal};
use crate::metadata::record::{Record, Resource};

impl Controller<'_> {
    /// Has this cluster show the topics of the one whose state this is, as that has written it last. It is a copy from
    /// then on, for ever.
    pub fn mirror(&self, of: &Image) -> Decision<Result<(), RestoreError>> {
        match self.mirrored(of) {
            Ok(records) => Decision { records, reply: Ok(()) },
            Err(error) => Decision::nothing(Err(error)),
        }
    }

    fn mirrored(&self, of: &Image) -> Result<Vec<Record>, RestoreError> {
        self.can_take(of)?;
        if !self.image.is_copy() && !self.awaits_restore() {
            return Err(RestoreError::NotNew);
        }
        let mut records = Vec::new();
        if !self.image.is_copy() {
            records.push(Record::Life { life: Some(Life::OF_A_COPY) });
        }
        let is_shown =
            |topic: &&Arc<Topic>| !is_internal(&topic.name) || &*topic.name == SCHEMA_REGISTRY;
        let known = self.image.topics().filter(is_shown);
        let gone = known.filter(|topic| of.topic_by_id(topic.id).is_none());
        records.extend(gone.map(|topic| Record::RemoveTopic { id: topic.id }));
        for topic in of.topics().filter(is_shown) {
            records.extend(match self.image.topic_by_id(topic.id) {
                Some(known) => self.caught_up(known, topic),
                None => self.topic_anew(topic, |index| topic.tiers.get(&index).copied()).0,
            });
            records.extend(self.settings_as(topic, of));
        }
        Ok(records)
    }

    /// What has come to a topic since it was looked at.
    fn caught_up(&self, known: &Topic, topic: &Topic) -> Vec<Record> {
        let (topic_id, tier_of) = (topic.id, |index: i32| topic.tiers.get(&index).copied());
        let mut records = self.partitions_anew(topic, known.partitions.len(), tier_of);
        for (index, partition) in (0..).zip(&known.partitions) {
            let Some(tier) = tier_of(index) else { continue };
            let before = known.tiers.get(&index);
            let end = before.map_or(0, |before| before.end);
            // A store may give an older state than the last time: what readers were shown stays.
            if before == Some(&tier) || tier.end < end {
                continue;
            }
            records.push(Record::Tier { topic_id, index, tier });
            if tier.end > end {
                // Whoever takes a role looks whether its log lacks something.
                let last = partition.leader_epoch.max(tier.epoch);
                let partition = Partition {
                    leader_epoch: LeaderEpoch(last.0 + 1),
                    partition_epoch: partition.partition_epoch + 1,
                    ..partition.clone()
                };
                records.push(Record::Partition { topic_id, index, partition });
            }
        }
        records
    }

    /// Gives a topic the settings that it has there.
    fn settings_as(&self, topic: &Topic, of: &Image) -> Vec<Record> {
        let resource = Resource::Topic(Arc::clone(&topic.name));
        let wanted = of.config(&resource);
        // With a topic go its settings, also if another one has its name.
        let known = self.image.topic_by_id(topic.id).map(|_| self.image.config(&resource));
        let known = known.unwrap_or_default();
        let gone = known.keys().filter(|key| !wanted.contains_key(*key)).map(|key| (key, None));
        let changed = wanted.iter().filter(|(key, value)| known.get(*key) != Some(*value));
        let changed = changed.map(|(key, value)| (key, Some(value.as_str().into())));
        let record = |(key, value): (&String, Option<Arc<str>>)| Record::Config {
            resource: resource.clone(),
            key: key.as_str().into(),
            value,
        };
        gone.chain(changed).map(record).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::invariants_test::{Cluster, new_topic};
    use crate::metadata::{
        CONSUMER_OFFSETS, FeatureUpdate, METADATA_VERSION, NewPartitions, TopicRef, UpdateType,
    };
    use crate::tier::{ObjectId, Tier};

    /// What there is of a partition of `orders` becomes this.
    fn copied(of: &mut Image, index: i32, generation: i32, end: i64) -> Tier {
        let topic_id = of.topic("orders").unwrap().id;
        let (epoch, manifest) = (LeaderEpoch(3), ObjectId(generation.unsigned_abs().into()));
        let tier = Tier { start: 0, end, cleaned: 0, generation, epoch, manifest, crc: 5 };
        of.apply(&Record::Tier { topic_id, index, tier });
        tier
    }

    #[test]
    fn a_copy_shows_what_another_cluster_has_and_follows_it() {
        let mut other = Cluster::of(3);
        other.create("orders", 2, 3);
        other.create("old", 1, 1);
        other.create(CONSUMER_OFFSETS, 1, 1);
        copied(&mut other.image, 1, 1, 10);
        let mut copy = Cluster::of(2).with("klamm.tier.restore", "read-only");
        let create = |copy: &mut Cluster, name: &str| {
            let topics = vec![new_topic(name, 1, 1)];
            copy.run(|c| c.create_topics(topics, false)).remove(0).1.is_ok()
        };
        assert!(!create(&mut copy, CONSUMER_OFFSETS), "with a topic it would be no new cluster");
        let follow = |copy: &mut Cluster, other: &Cluster| {
            copy.run(|c| c.mirror(&other.image)).unwrap();
            let records = copy.log.len();
            copy.run(|c| c.mirror(&other.image)).unwrap();
            assert_eq!(copy.log.len(), records, "there is nothing new");
            copy.image.topics().map(|topic| topic.name.to_string()).collect::<Vec<_>>()
        };
        assert_eq!(follow(&mut copy, &other), ["old", "orders"]);
        copy.run(|c| c.begin_life(wire::Uuid([1; 16])));
        assert!(copy.image.is_copy() && copy.image.life().is_none(), "the bucket is another's");
        let epoch = |copy: &Cluster| copy.image.partition("orders", 1).unwrap().leader_epoch.0;
        let before = epoch(&copy);

        let tier = copied(&mut other.image, 1, 2, 30);
        other.run(|c| c.delete_topics(vec![TopicRef::Name("old".to_owned())]));
        let topic = "orders".to_owned();
        let more = NewPartitions { topic, count: 3, assignments: None };
        other.run(|c| c.create_partitions(vec![more], false));
        copied(&mut other.image, 2, 1, 5);
        assert_eq!(follow(&mut copy, &other), ["orders"]);
        let topic = copy.image.topic("orders").unwrap();
        assert_eq!((topic.partitions.len(), topic.tiers.get(&1)), (3, Some(&tier)));
        assert_eq!(epoch(&copy), before + 1, "its leader looks again");
        assert!(topic.partitions[2].leader_epoch > LeaderEpoch(3), "it was led before");
        assert!(!create(&mut copy, "mine") && create(&mut copy, CONSUMER_OFFSETS));
        assert_eq!(follow(&mut copy, &other), [CONSUMER_OFFSETS, "orders"]);

        let mut late = other.image.clone();
        copied(&mut late, 1, 1, 10);
        copy.run(|c| c.mirror(&late)).unwrap();
        assert_eq!(copy.image.topic("orders").unwrap().tiers.get(&1), Some(&tier));
    }

    #[test]
    fn a_level_that_knows_no_copies_ends_none_in_silence() {
        let mut other = Cluster::of(1);
        other.create("orders", 1, 1);
        let mut copy = Cluster::of(1).with("klamm.tier.restore", "read-only");
        copy.run(|c| c.mirror(&other.image)).unwrap();
        let (name, update) = (METADATA_VERSION.to_owned(), UpdateType::SafeDowngrade);
        let update = FeatureUpdate { name, level: 2, update };
        let refused = copy.run(|c| c.update_features(&[update], false)).unwrap_err().to_string();
        assert!(refused.contains("this cluster is a read-only copy; hint: "), "{refused}");
    }

    #[test]
    fn a_cluster_with_topics_of_its_own_becomes_no_copy() {
        let (other, mut old) = (Cluster::of(1), Cluster::of(1));
        old.create("mine", 1, 1);
        let mut old = old.with("klamm.tier.restore", "read-only");
        assert_eq!(old.run(|c| c.mirror(&other.image)), Err(RestoreError::NotNew));
    }
}
