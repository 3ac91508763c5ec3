//! Restores a new cluster from an earlier cluster's bucket: its topics, its settings and all
//! uploaded data. Brokers are not restored, so the partitions are assigned to this cluster's
//! brokers. A cluster that only serves the data is handled in `read_only_copy.rs`.
//!
//! No data is downloaded: a leader whose log is behind the bucket starts at the remote end offset.
//!
//! A *manifest pointer* identifies the manifest that lists a partition's remote segments. The
//! restored cluster is a new *incarnation* (generation) of the earlier one, and takes over its
//! bucket.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use config::{ConfigError, Restore};

use super::quorum_recovery::{PRODUCER_IDS_SKIPPED, skip_epochs};
use super::{ClusterIncarnation, IncarnationControl};
use crate::ids::{LeaderEpoch, Offset, TopicId};
use crate::metadata::decision::Decision;
use crate::metadata::image::{Image, Partition, Topic};
use crate::metadata::partitions::{candidates, new_partitions};
use crate::metadata::placement::{assign_replicas, placement_start};
use crate::metadata::record::{Record, Resource};
use crate::tier::ManifestPointer;

/// The state that an earlier cluster left in its bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestoreSource {
    /// The metadata that the cluster last uploaded.
    pub image: Image,
    /// The newest manifest pointer of each partition, which may be newer than the one in `image`.
    pub manifest_pointers: BTreeMap<(TopicId, i32), ManifestPointer>,
}

/// A summary of a restored topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoredTopic {
    pub name: Arc<str>,
    /// Each partition's offset range, by index. It is empty for a partition that was never
    /// uploaded.
    pub offsets: Vec<Range<Offset>>,
    /// How many replicas each partition is missing because there are too few brokers.
    pub replicas_missing: usize,
}

/// The reason a restore failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    /// The cluster is not new, so a restore would overwrite its state.
    #[error("the cluster has or previously had topics; hint: restore into a new cluster")]
    NotNew,
    /// No broker can accept replicas.
    #[error("no broker is available for new replicas yet")]
    NoBrokers,
    /// A topic has an invalid setting, which a newer build may have written.
    #[error(
        "topic {topic}: {error}; hint: use the version of klamm that wrote this setting, or a \
         newer one"
    )]
    Settings {
        /// The topic name.
        topic: Arc<str>,
        /// The validation error.
        error: ConfigError,
    },
}

impl IncarnationControl<'_> {
    /// Whether this cluster is new and configured to start from its bucket. It has no topics until
    /// then.
    pub fn awaits_restore(&self) -> bool {
        self.settings.broker.tier_restore != Restore::Disabled && self.is_new()
    }

    /// Checks that this cluster can host the topics of another one.
    pub(super) fn check_restorable(&self, previous: &Image) -> Result<(), RestoreError> {
        if candidates(self.image).is_empty() {
            return Err(RestoreError::NoBrokers);
        }
        for topic in previous.topics() {
            let overrides = previous.config(&Resource::Topic(Arc::clone(&topic.name)));
            // The controller assumes that stored settings are valid.
            self.settings.topic(&overrides).map_err(|error| {
                let topic = Arc::clone(&topic.name);
                RestoreError::Settings { topic, error }
            })?;
        }
        Ok(())
    }

    fn is_new(&self) -> bool {
        let was_initialized = self.image.incarnation().is_some() || self.image.only_reads_bucket();
        !was_initialized && self.image.topics().next().is_none()
    }

    /// Returns how many more brokers are needed to give each partition of an earlier cluster its
    /// original number of replicas.
    pub fn brokers_missing(&self, previous: &Image) -> usize {
        let required =
            previous.topics().map(|topic| replication_factor_of(topic)).max().unwrap_or(1);
        required.saturating_sub(candidates(self.image).len())
    }

    /// Restores an earlier cluster's state into this new one, as `incarnation`, which must already
    /// own the bucket.
    pub fn restore(
        &self,
        source: &RestoreSource,
        incarnation: ClusterIncarnation,
    ) -> Decision<Result<Vec<RestoredTopic>, RestoreError>> {
        match self.restore_records(source, incarnation) {
            Ok((records, restored)) => Decision { records, reply: Ok(restored) },
            Err(error) => Decision::reply_only(Err(error)),
        }
    }

    fn restore_records(
        &self,
        source: &RestoreSource,
        incarnation: ClusterIncarnation,
    ) -> Result<(Vec<Record>, Vec<RestoredTopic>), RestoreError> {
        let previous = &source.image;
        self.check_restorable(previous)?;
        if !self.is_new() {
            return Err(RestoreError::NotNew);
        }
        let next = previous.next_producer_id() + PRODUCER_IDS_SKIPPED;
        let mut records = vec![
            Record::ClusterIncarnation { incarnation: Some(incarnation) },
            Record::ProducerIds { next },
        ];
        let mut restored = Vec::new();
        for topic in previous.topics() {
            let pointer_of = |index: i32| source.manifest_pointers.get(&(topic.id, index)).copied();
            let (mut topic_records, summary) = self.recreate_topic(topic, pointer_of);
            record_restore_truncations(topic, &mut topic_records, pointer_of);
            records.extend(topic_records);
            restored.push(summary);
        }
        let is_restored = |record: &Record| match record {
            // Per-broker settings do not apply to the new brokers.
            Record::Config { resource, .. } => !matches!(resource, Resource::Broker(_)),
            Record::PendingRemoteDeletion { .. }
            | Record::Security(_)
            | Record::RenameTopic { .. }
            | Record::Owner { .. }
            | Record::Mirror { .. }
            | Record::MirrorLink { .. }
            | Record::FormerMirror { .. }
            | Record::ProducerIdJump(_) => true,
            _ => false,
        };
        records.extend(previous.to_records().into_iter().filter(is_restored));
        records.extend(previous.cleared_deadlines());
        Ok((records, restored))
    }

    /// Recreates a topic on this cluster's brokers.
    pub(super) fn recreate_topic(
        &self,
        topic: &Topic,
        pointer_of: impl Fn(i32) -> Option<ManifestPointer>,
    ) -> (Vec<Record>, RestoredTopic) {
        assert!(self.image.topic_by_id(topic.id).is_none(), "no topic is replaced");
        let mut records = vec![Record::Topic { id: topic.id, name: topic.name.clone() }];
        records.extend(self.recreate_partitions(topic, 0, &pointer_of));
        let offsets = |index| pointer_of(index).map_or(0..0, |pointer| pointer.start..pointer.end);
        let restored = RestoredTopic {
            name: topic.name.clone(),
            offsets: (0..).take(topic.partitions.len()).map(offsets).collect(),
            replicas_missing: replication_factor_of(topic)
                .saturating_sub(candidates(self.image).len()),
        };
        (records, restored)
    }

    /// Recreates a topic's partitions from index `first` on, with epochs above any that their
    /// earlier leaders used.
    pub(super) fn recreate_partitions(
        &self,
        topic: &Topic,
        first: usize,
        pointer_of: impl Fn(i32) -> Option<ManifestPointer>,
    ) -> Vec<Record> {
        let (topic_id, candidates) = (topic.id, candidates(self.image));
        let old_partitions = topic.partitions.get(first..).unwrap_or_default();
        let replicas = replication_factor_of(topic).min(candidates.len());
        let assignments =
            assign_replicas(&candidates, old_partitions.len(), replicas, placement_start(topic_id));
        let mut records = Vec::with_capacity(2 * old_partitions.len());
        for (record, old) in
            new_partitions(self.image, topic_id, first, assignments).into_iter().zip(old_partitions)
        {
            let Record::Partition { index, partition, .. } = record else { continue };
            let pointer = pointer_of(index);
            // The uploaded metadata may be older than the manifest.
            let last_epoch =
                pointer.map_or(old.leader_epoch, |pointer| pointer.epoch.max(old.leader_epoch));
            let leader_epoch = LeaderEpoch(skip_epochs(last_epoch.0));
            let partition_epoch = skip_epochs(old.partition_epoch);
            let partition = Partition { leader_epoch, partition_epoch, ..partition };
            records.push(Record::Partition { topic_id, index, partition });
            records.extend(pointer.map(|pointer| Record::ManifestPointer {
                topic_id,
                index,
                pointer,
            }));
        }
        records
    }
}

/// Records that recreated partitions end where their uploads do. Groups may have read later records.
pub(super) fn record_restore_truncations(
    topic: &Topic,
    records: &mut [Record],
    pointer_of: impl Fn(i32) -> Option<ManifestPointer>,
) {
    for record in records {
        if let Record::Partition { index, partition, .. } = record {
            let earlier = topic.partition(*index).map(|it| it.truncations.clone());
            partition.truncations = earlier.unwrap_or_default();
            partition.record_truncation(pointer_of(*index).map_or(0, |pointer| pointer.end));
        }
    }
}

fn replication_factor_of(topic: &Topic) -> usize {
    let counts = topic.partitions.iter().map(Partition::min_replica_count);
    counts.max().unwrap_or(1).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::Controller;
    use crate::metadata::invariants_test::Cluster;
    use crate::tier::ObjectId;

    #[test]
    fn new_cluster_restores_the_topics_of_an_earlier_one() {
        let mut old = Cluster::with_brokers(3);
        old.create("orders", 4, 3);
        let topic_id = old.image.topic("orders").unwrap().id;
        let incarnation = |number| ClusterIncarnation { number, id: wire::Uuid([9; 16]) };
        let (epoch, manifest) = (LeaderEpoch(1 << 21), ObjectId(7));
        // This manifest is newer than the uploaded metadata.
        let pointer = ManifestPointer {
            start: 2,
            end: 9,
            cleaned_offset: 0,
            generation: 3,
            epoch,
            manifest,
            crc: 5,
        };
        let manifest_pointers = [((topic_id, 1), pointer)].into();
        let source = RestoreSource { image: old.image.clone(), manifest_pointers };
        let mut new = Cluster::with_brokers(2);
        let controller = Controller::new(&new.image, &new.settings);
        assert_eq!(controller.incarnations().brokers_missing(&old.image), 1);
        let restored = new.run(|c| c.incarnations().restore(&source, incarnation(2))).unwrap();
        let offsets = vec![0..0, 2..9, 0..0, 0..0];
        let expected = RestoredTopic { name: "orders".into(), offsets, replicas_missing: 1 };
        assert_eq!(restored, [expected]);
        let topic = new.image.topic("orders").unwrap();
        assert_eq!((topic.id, topic.manifest_pointers.get(&1)), (topic_id, Some(&pointer)));
        for partition in &topic.partitions {
            assert_eq!((partition.replicas.len(), partition.isr.len()), (2, 2));
            assert!(partition.leader.is_some() && partition.leader_epoch > LeaderEpoch(1000));
        }
        assert!(
            topic.partitions[1].leader_epoch > epoch,
            "no object has a later epoch than the new leader"
        );
        let reused = topic.partitions.iter().map(|it| it.truncated_since(None));
        assert_eq!(reused.collect::<Vec<_>>(), [0, 9, 0, 0].map(Some));
        assert_eq!(new.image.incarnation(), Some(incarnation(2)));
        assert!(new.image.next_producer_id() > old.image.next_producer_id());
        let result = new.run(|c| c.incarnations().restore(&source, incarnation(3)));
        assert_eq!(result, Err(RestoreError::NotNew));
    }

    #[test]
    fn restore_fails_on_an_invalid_topic_setting() {
        let mut old = Cluster::with_brokers(1);
        old.create("orders", 1, 1);
        let (resource, key) = (Resource::Topic("orders".into()), "cleanup.policy".into());
        old.image.apply(&Record::Config { resource, key, value: Some("of a newer build".into()) });
        let source = RestoreSource { image: old.image, manifest_pointers: BTreeMap::new() };
        let mut new = Cluster::with_brokers(1);
        let incarnation = ClusterIncarnation { number: 2, id: wire::Uuid([9; 16]) };
        let error =
            new.run(|c| c.incarnations().restore(&source, incarnation)).unwrap_err().to_string();
        assert!(error.starts_with("topic orders: "), "{error}");
        assert_eq!(new.image.topic_count(), 0);
    }
}
