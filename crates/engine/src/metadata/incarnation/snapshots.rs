//! Starts a cluster from snapshots of its volumes (ADR 0053): as the next incarnation of the
//! original, or as a clone beside it.
//!
//! Both are a quorum recovery in which no disk is lost, but every log may lack its end. A clone has
//! its own cluster ID and no incarnation, so it only reads the original's bucket.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::TopicConfig;
use wire::mirror::MirrorState;

use super::quorum_recovery::{last_epoch_before_skip, skip_partition_epochs};
use super::restore::record_restore_truncations;
use super::{ClusterIncarnation, IncarnationControl, RestoreError, RestoreSource};
use crate::ids::{BrokerId, TopicId};
use crate::metadata::decision::Decision;
use crate::metadata::image::{Broker, Image, Mirror, Partition, Topic};
use crate::metadata::record::{Record, Resource};
use crate::tier::ManifestPointer;

impl IncarnationControl<'_> {
    /// Returns the records that continue the cluster from this state, which is in the snapshot of
    /// `survivor`. `id` is the random ID of the new incarnation.
    pub fn snapshot_recovery_records(&self, survivor: BrokerId, id: wire::Uuid) -> Vec<Record> {
        let mut records = self.new_history_records(id);
        records.extend(self.stopped_brokers(|broker| broker));
        // An election waits for the last candidate, so the survivor's log is not the only one compared.
        records.extend(self.leaderless_partitions(|id| id != survivor));
        records
    }

    /// Returns the records that make this state, which is in the snapshot of `first`, that of a clone.
    pub fn clone_records(&self, first: BrokerId, cluster_id: &str) -> Vec<Record> {
        let mut records = self.new_history_records(wire::Uuid::ZERO);
        records.push(Record::Cluster { cluster_id: cluster_id.into() });
        if !self.image.is_read_only_copy() {
            let incarnation = Some(ClusterIncarnation::CLONE);
            records.push(Record::ClusterIncarnation { incarnation });
        }
        // These are the original's addresses.
        records.extend(self.stopped_brokers(|broker| Broker { listeners: Vec::new(), ..broker }));
        // A clone may have fewer brokers than the original.
        records.extend(self.leaderless_partitions(|id| id == first));
        for (name, mirror) in self.image.mirrors().filter(|(_, it)| it.state.is_copying()) {
            let paused = Mirror { state: MirrorState::Paused, ..Mirror::clone(mirror) };
            records.push(Record::Mirror { name: Arc::clone(name), mirror: Some(Arc::new(paused)) });
        }
        records
    }

    /// Ends every registration. A node whose last start was interrupted would otherwise continue with its old broker
    /// epoch, which the lost history may have used too.
    fn stopped_brokers(&self, change: fn(Broker) -> Broker) -> impl Iterator<Item = Record> {
        self.image.brokers().map(move |(id, broker)| {
            let process_id = wire::Uuid::ZERO;
            let broker = change(Broker { fenced: true, process_id, ..Broker::clone(broker) });
            Record::RegisterBroker { id, broker }
        })
    }

    /// Leaves every partition to an unclean recovery, which elects the best log and records where it
    /// ends. The replicas for which `is_last` is true come last among the candidates.
    fn leaderless_partitions(&self, is_last: impl Fn(BrokerId) -> bool) -> Vec<Record> {
        let mut records = Vec::new();
        for topic in self.image.topics() {
            for (index, current) in (0..).zip(&topic.partitions) {
                let mut next = Partition { leader: None, ..current.clone() };
                let mut candidates = std::mem::take(&mut next.last_known_elr);
                for id in next.elr.drain(..).chain(next.isr.drain(..)) {
                    candidates.retain(|other| *other != id);
                    candidates.push(id);
                }
                if candidates.is_empty() {
                    // The partition was waiting for an administrator, who has now decided.
                    candidates.clone_from(&next.replicas);
                }
                candidates.sort_by_key(|id| (is_last(*id), current.leader == Some(*id)));
                next.last_known_elr = candidates;
                next.distrust(self.image, |_| true);
                let partition = skip_partition_epochs(current, next);
                records.push(Record::Partition { topic_id: topic.id, index, partition });
            }
        }
        records
    }

    /// Points a clone at the original's current manifests, because the original deletes the older ones.
    pub fn follow_original(&self, original: &Image) -> Decision<()> {
        if !self.image.is_clone() {
            return Decision::reply_only(());
        }
        let mut records = Vec::new();
        for topic in self.image.topics() {
            let Some(source) = original.topic_by_id(topic.id) else { continue };
            for (&index, newer) in &source.manifest_pointers {
                let Some(partition) = topic.partition(index) else { continue };
                let current = topic.manifest_pointers.get(&index);
                let pointer = pointer_of_clone(partition, current, newer);
                if let Some(pointer) = pointer.filter(|it| Some(it) != current) {
                    records.push(Record::ManifestPointer { topic_id: topic.id, index, pointer });
                }
            }
        }
        Decision { records, reply: () }
    }

    /// Returns the partitions of `previous` that a recovery has lost, with their manifest pointers.
    /// A topic counts only if it has records in the bucket, and its name is free.
    pub fn forgotten_partitions(
        &self,
        previous: &Image,
    ) -> BTreeMap<(TopicId, i32), Option<ManifestPointer>> {
        let mut forgotten = BTreeMap::new();
        for (topic, known_count) in self.forgotten_topics(previous) {
            for index in (0..).take(topic.partitions.len()).skip(known_count) {
                forgotten.insert((topic.id, index), topic.manifest_pointers.get(&index).copied());
            }
        }
        forgotten
    }

    /// Returns the topics with forgotten partitions, and how many of their partitions are known.
    fn forgotten_topics<'s>(&self, previous: &'s Image) -> Vec<(&'s Topic, usize)> {
        let is_free = |topic: &Topic| {
            !topic.is_deleted()
                && !self.image.purged_topics().any(|id| id == topic.id)
                && self.image.topic(&topic.name).is_none()
                && self.image.topic_by_log_name(&topic.name).is_none()
        };
        let with_known_count = |topic: &'s Arc<Topic>| {
            let known = self.image.topic_by_id(topic.id).map(|it| it.partitions.len());
            let known_count = known.or_else(|| is_free(topic).then_some(0))?;
            (known_count < topic.partitions.len()).then_some((&**topic, known_count))
        };
        let uploaded = previous.topics().filter(|topic| !topic.manifest_pointers.is_empty());
        uploaded.filter_map(with_known_count).collect()
    }

    /// Takes back what a recovery has lost, from the metadata that the previous incarnation last
    /// uploaded: the [forgotten partitions](Self::forgotten_partitions), and any longer retention of
    /// a tiered topic. Returns the names of the topics that have changed.
    pub fn take_back(
        &self,
        source: &RestoreSource,
    ) -> Decision<Result<Vec<Arc<str>>, RestoreError>> {
        let previous = &source.image;
        if let Err(error) = self.check_restorable(previous) {
            return Decision::reply_only(Err(error));
        }
        let (mut records, mut names) = (Vec::new(), Vec::new());
        for (topic, known_count) in self.forgotten_topics(previous) {
            let pointer_of = |index: i32| source.manifest_pointers.get(&(topic.id, index)).copied();
            if known_count == 0 {
                records.push(Record::Topic { id: topic.id, name: Arc::clone(&topic.name) });
                records.extend(self.sync_topic_configs(topic, previous));
            }
            let mut partitions = self.recreate_partitions(topic, known_count, pointer_of);
            record_restore_truncations(topic, &mut partitions, pointer_of);
            records.extend(partitions);
            names.push(Arc::clone(&topic.name));
        }
        for topic in previous.topics().filter(|topic| !topic.manifest_pointers.is_empty()) {
            let Some(known) = self.image.topic_by_id(topic.id) else { continue };
            let later = self.topic_settings.at(previous).of(topic);
            for (key, value) in longer_retention(&self.topic_settings.of(known), &later) {
                let resource = Resource::Topic(Arc::clone(&known.name));
                let value = Some(value.to_string().into());
                records.push(Record::Config { resource, key: key.into(), value });
                names.push(Arc::clone(&known.name));
            }
        }
        names.sort();
        names.dedup();
        Decision { records, reply: Ok(names) }
    }
}

/// Returns the original's pointer `newer`, limited to the records that a clone has in common with it.
///
/// Those end where the clone's elected log did. That log may be from a later snapshot than the
/// pointer `current`, and so may have deleted local copies that `current` does not cover.
fn pointer_of_clone(
    partition: &Partition,
    current: Option<&ManifestPointer>,
    newer: &ManifestPointer,
) -> Option<ManifestPointer> {
    let (generation, known_end) = current.map_or((0, 0), |it| (it.generation, it.end));
    let elected_end = partition.truncated_since(Some(last_epoch_before_skip(newer.epoch)));
    let end = newer.end.min(elected_end.unwrap_or(0).max(known_end));
    let is_empty = current.map_or(end == 0, |it| it.start == end);
    (newer.generation >= generation && end >= known_end && !is_empty).then(|| ManifestPointer {
        start: newer.start.min(end),
        end,
        cleaned_offset: newer.cleaned_offset.min(end),
        ..*newer
    })
}

/// Returns the limits in `later` that keep more than those in `known`.
fn longer_retention(known: &TopicConfig, later: &TopicConfig) -> Vec<(&'static str, i64)> {
    let limits = [
        ("retention.ms", known.retention_ms, later.retention_ms),
        ("retention.bytes", known.retention_bytes, later.retention_bytes),
    ];
    let is_longer = |known: i64, later: i64| known >= 0 && (later < 0 || later > known);
    let longer = limits.into_iter().filter(|(_, known, later)| is_longer(*known, *later));
    longer.map(|(key, _, later)| (key, later)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::LeaderEpoch;
    use crate::metadata::invariants_test::{Cluster, registration};
    use crate::metadata::{Controller, TopicRef, is_epoch_skip};
    use crate::tier::ObjectId;

    fn apply(cluster: &mut Cluster, records: impl FnOnce(&Controller<'_>) -> Vec<Record>) {
        cluster.run(|controller| Decision { records: records(&controller), reply: () });
    }

    fn upload(cluster: &mut Cluster, topic: &str, generation: i32, offsets: [i64; 2]) {
        let topic_id = cluster.image.topic(topic).unwrap().id;
        let [start, end] = offsets;
        let (epoch, manifest) = (LeaderEpoch(0), ObjectId(generation.unsigned_abs().into()));
        let pointer =
            ManifestPointer { start, end, cleaned_offset: 0, generation, epoch, manifest, crc: 5 };
        apply(cluster, |_| vec![Record::ManifestPointer { topic_id, index: 0, pointer }]);
    }

    fn set(cluster: &mut Cluster, topic: &str, key: &str, value: &str) {
        let resource = Resource::Topic(topic.into());
        apply(cluster, |_| {
            vec![Record::Config { resource, key: key.into(), value: Some(value.into()) }]
        });
    }

    fn candidates(cluster: &Cluster) -> Vec<i32> {
        let topic = cluster.image.topics().next().unwrap();
        topic.partitions[0].last_known_elr.iter().map(|id| id.0).collect()
    }

    #[test]
    fn a_start_that_was_interrupted_before_the_recovery_gets_a_new_epoch() {
        let mut cluster = Cluster::with_brokers(3);
        let register = |cluster: &mut Cluster| {
            cluster.run(|c| c.brokers().register_broker(registration(4, 1))).unwrap()
        };
        let before = register(&mut cluster);
        apply(&mut cluster, |c| {
            c.incarnations().snapshot_recovery_records(BrokerId(1), wire::Uuid([5; 16]))
        });
        assert!(register(&mut cluster) > before + (1 << 32));
    }

    #[test]
    fn every_partition_waits_for_a_comparison_of_its_logs() {
        for (before, restored, cloned) in [
            ("2/1,2,3/1,2,3", &[1, 3, 2][..], &[3, 2, 1][..]),
            ("1/1,2,3/1,2", &[1, 2], &[2, 1]),
            ("3/3/3", &[3], &[3]),
            ("-/2,1,3/", &[1, 2, 3], &[2, 3, 1]),
        ] {
            for is_clone in [false, true] {
                let mut cluster = Cluster::with_brokers(3);
                cluster.set_partition(before);
                let epoch = |cluster: &Cluster| {
                    cluster.image.topics().next().unwrap().partitions[0].leader_epoch
                };
                let earlier = epoch(&cluster);
                apply(&mut cluster, |c| match is_clone {
                    true => c.incarnations().clone_records(BrokerId(1), "other"),
                    false => {
                        c.incarnations().snapshot_recovery_records(BrokerId(1), wire::Uuid([5; 16]))
                    }
                });
                assert_eq!(candidates(&cluster), if is_clone { cloned } else { restored });
                assert!(cluster.partition_state().starts_with('-'));
                assert!(is_epoch_skip(earlier, epoch(&cluster)));
                assert_eq!(cluster.image.live_brokers().count(), 0);
                assert_eq!(cluster.image.is_clone(), is_clone);
            }
        }
    }

    #[test]
    fn clone_has_no_address_and_no_incarnation_of_the_original() {
        let mut cluster = Cluster::with_brokers(2);
        cluster.run(|c| c.incarnations().start_first_incarnation(wire::Uuid([4; 16])));
        apply(&mut cluster, |c| c.incarnations().clone_records(BrokerId(1), "other"));
        cluster.run(|c| c.incarnations().start_first_incarnation(wire::Uuid([6; 16])));
        let image = Image::from_records(&cluster.image.to_records());
        assert_eq!(image.cluster_id().map(ToString::to_string).as_deref(), Some("other"));
        assert!(image.is_clone() && image.incarnation().is_none());
        assert!(image.brokers().all(|(_, broker)| broker.listeners.is_empty()));
    }

    #[test]
    fn clone_reads_the_originals_newest_manifest_up_to_its_own_end() {
        let mut clone = Cluster::with_brokers(1);
        clone.create("orders", 1, 1);
        upload(&mut clone, "orders", 2, [0, 10]);
        let mut original = Cluster::with_brokers(1);
        original.image = clone.image.clone();
        original.log = clone.log.clone();
        apply(&mut clone, |c| c.incarnations().clone_records(BrokerId(1), "other"));
        for (generation, offsets, expected) in
            [(1, [0, 5], (2, 0, 10)), (3, [4, 30], (3, 4, 10)), (4, [20, 40], (4, 10, 10))]
        {
            upload(&mut original, "orders", generation, offsets);
            clone.run(|c| c.incarnations().follow_original(&original.image));
            let pointer = clone.image.topic("orders").unwrap().manifest_pointers[&0];
            assert_eq!((pointer.generation, pointer.start, pointer.end), expected);
        }
    }

    #[test]
    fn clone_reads_the_bucket_up_to_the_end_of_its_elected_log() {
        let mut cluster = Cluster::with_brokers(1);
        cluster.create("orders", 1, 1);
        upload(&mut cluster, "orders", 1, [0, 10]);
        let topic = cluster.image.topic("orders").unwrap();
        let pointer = |generation, start, end| ManifestPointer {
            generation,
            start,
            end,
            ..topic.manifest_pointers[&0]
        };
        let waiting = skip_partition_epochs(&topic.partitions[0], topic.partitions[0].clone());
        let mut elected = waiting.clone();
        elected.record_truncation(25);
        let old = Some(pointer(2, 0, 10));
        for (partition, current, newer, expected) in [
            (&waiting, old, pointer(5, 0, 40), Some(pointer(5, 0, 10))),
            (&waiting, None, pointer(5, 0, 40), None),
            (&elected, Some(pointer(5, 0, 10)), pointer(5, 0, 40), Some(pointer(5, 0, 25))),
            (&elected, None, pointer(5, 3, 40), Some(pointer(5, 3, 25))),
            (&elected, old, pointer(3, 0, 20), Some(pointer(3, 0, 20))),
            (&elected, old, pointer(1, 0, 5), None),
            (&elected, Some(pointer(5, 25, 25)), pointer(9, 60, 90), None),
        ] {
            let actual = pointer_of_clone(partition, current.as_ref(), &newer);
            assert_eq!(actual, expected, "{current:?}, {newer:?}");
        }
    }

    #[test]
    fn recovery_takes_back_uploaded_topics_and_longer_retention() {
        let mut cluster = Cluster::with_brokers(1);
        for name in ["longer", "shorter", "purged"] {
            cluster.create(name, 1, 1);
            upload(&mut cluster, name, 1, [0, 5]);
        }
        let (image, log) = (cluster.image.clone(), cluster.log.clone());
        cluster.create("later", 2, 1);
        cluster.create("local", 1, 1);
        upload(&mut cluster, "later", 1, [0, 7]);
        set(&mut cluster, "later", "retention.ms", "5");
        set(&mut cluster, "longer", "retention.ms", "-1");
        set(&mut cluster, "shorter", "retention.ms", "5");
        let previous = cluster.image.clone();
        (cluster.image, cluster.log) = (image, log);
        cluster.run(|c| c.topic_deletion().delete_topics(vec![TopicRef::Name("purged".into())], 0));

        let controller = Controller::new(&cluster.image, &cluster.settings);
        let forgotten = controller.incarnations().forgotten_partitions(&previous);
        assert_eq!(forgotten.len(), 2);
        let manifest_pointers =
            forgotten.into_iter().filter_map(|(id, pointer)| Some((id, pointer?))).collect();
        let source = RestoreSource { image: previous, manifest_pointers };
        let changed = cluster.run(|c| c.incarnations().take_back(&source)).unwrap();
        assert_eq!(changed, ["later".into(), "longer".into()]);
        let retention = |name: &str| {
            cluster.image.config(&Resource::Topic(name.into())).get("retention.ms").cloned()
        };
        assert_eq!(retention("later").as_deref(), Some("5"));
        assert_eq!((retention("longer").as_deref(), retention("shorter")), (Some("-1"), None));
        let later = cluster.image.topic("later").unwrap();
        assert_eq!(later.partitions[0].truncated_since(None), Some(7));
        assert_eq!(cluster.run(|c| c.incarnations().take_back(&source)), Ok(Vec::new()));
    }
}
