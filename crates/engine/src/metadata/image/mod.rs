//! An immutable snapshot of the cluster metadata.
//!
//! Every part is an `Arc` or a persistent map. A clone only increments a few reference counts, and
//! applying a record to a clone copies only the part that it changes. One thread can therefore
//! build the next image while all others read the current one.

mod brokers;
mod configs;
mod disks;
mod health;
mod maintenance;
mod memory;
mod mirror_history;
mod mirrors;
mod name_history;
mod partition;
mod remote_storage;
mod topics;

pub use brokers::{Broker, BrokerLoad, UnknownBroker, broker_loads};
pub use disks::ReplicaDisks;
pub use health::Degradation;
pub use maintenance::{Drain, Lease};
pub use mirror_history::{
    Adoption, CommonEnd, FormerMirror, LinkHistory, MirrorHistory, MirrorPart, TombstoneRetention,
};
pub use mirrors::{Mirror, MirrorLink, ProducerIdJump, Promotion};
pub use name_history::{Deletion, FormerName, NameHistory, deleted_name, visible_name};
pub use partition::{LogTruncation, Partition};
pub use topics::{Topic, TopicChange};

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use config::Properties;
use imbl::{OrdMap, OrdSet};
use wire::ownership::{Object, Ownership};
use wire::private::Scaling;

use super::incarnation::ClusterIncarnation;
use super::record::{Record, Resource};
use crate::ids::{BrokerId, TopicId};
use crate::security::SecurityImage;

/// The metadata after some prefix of the metadata log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Image {
    cluster_id: Option<Arc<str>>,
    features: Arc<BTreeMap<Arc<str>, i16>>,
    brokers: Arc<BTreeMap<BrokerId, Arc<Broker>>>,
    drains: Arc<BTreeMap<BrokerId, Drain>>,
    scalings: Arc<BTreeMap<BrokerId, Scaling>>,
    degradations: Arc<BTreeMap<BrokerId, Degradation>>,
    lease: Option<Arc<Lease>>,
    /// Whether a rebalance of replicas and leaders over the brokers was requested.
    is_balance_requested: bool,
    topics: OrdMap<Arc<str>, Arc<Topic>>,
    topic_names_by_id: OrdMap<TopicId, Arc<str>>,
    /// Pairs of a collision key and a topic name, ordered by key. The key is the name in lowercase,
    /// with `.` replaced by `_`.
    similar_names: OrdSet<(Arc<str>, Arc<str>)>,
    /// The log names and former names of the topics that have a [`NameHistory`], in lowercase.
    other_names: OrdSet<(Arc<str>, TopicId)>,
    /// The deleted topics, by the time of their deletion.
    deleted_topics: OrdSet<(i64, TopicId)>,
    owners: OrdMap<Object, Arc<Ownership>>,
    /// The most recently purged topics, oldest first. See [`Image::purged_topics`].
    purged_topics: Arc<VecDeque<TopicId>>,
    pending_remote_deletions: Arc<BTreeSet<TopicId>>,
    configs: OrdMap<Resource, Arc<Properties>>,
    /// The number of partitions in all topics.
    partitions: usize,
    next_producer_id: i64,
    producer_id_jump: ProducerIdJump,
    mirrors: OrdMap<Arc<str>, Arc<Mirror>>,
    /// By the cluster ID of their source.
    former_mirrors: OrdMap<Arc<str>, Arc<FormerMirror>>,
    /// The generation of the cluster that owns remote storage. See [`Image::incarnation`].
    incarnation: Option<ClusterIncarnation>,
    last_broker_epoch: i64,
    security: SecurityImage,
    /// The estimated memory usage of this image.
    footprint: memory::Footprint,
}

impl Image {
    /// Builds an image by applying the records to an empty one.
    pub fn from_records<'a>(records: impl IntoIterator<Item = &'a Record>) -> Self {
        let mut image = Self::default();
        for record in records {
            image.apply(record);
        }
        image
    }

    /// Applies one record. This never fails: a record that refers to something missing, or creates
    /// something that already exists, is ignored.
    pub fn apply(&mut self, record: &Record) {
        self.footprint = self.footprint.plus(self.footprint_change(record));
        match record {
            Record::Cluster { cluster_id } => self.cluster_id = Some(cluster_id.clone()),
            Record::Feature { name, level: 0 } => {
                Arc::make_mut(&mut self.features).remove(name);
            }
            Record::Feature { name, level } => {
                Arc::make_mut(&mut self.features).insert(name.clone(), *level);
            }
            Record::RegisterBroker { id, broker } => self.register_broker(*id, broker),
            Record::ChangeBroker { id, epoch, fenced, in_controlled_shutdown, cordoned } => {
                if let Some(broker) = Arc::make_mut(&mut self.brokers).get_mut(id)
                    && broker.epoch == *epoch
                {
                    let broker = Arc::make_mut(broker);
                    broker.fenced = *fenced;
                    broker.in_controlled_shutdown = *in_controlled_shutdown;
                    broker.cordoned = *cordoned;
                }
            }
            Record::UnregisterBroker { id, epoch } => self.unregister_broker(*id, *epoch),
            Record::Degraded { id, degradation } => self.set_degradation(*id, *degradation),
            Record::Drain { id, drain } => self.set_drain(*id, *drain),
            Record::Scaling { id, scaling } => self.set_scaling(*id, *scaling),
            Record::Lease { lease } => self.lease = lease.clone().map(Arc::new),
            Record::Balance { is_requested } => self.is_balance_requested = *is_requested,
            Record::BrokerEpochs { last } => {
                self.last_broker_epoch = self.last_broker_epoch.max(*last);
            }
            Record::Topic { id, name } => self.add_topic(*id, name),
            Record::Partition { topic_id, index, partition } => {
                self.set_partition(*topic_id, *index, partition);
            }
            Record::RemoveTopic { id } => self.remove_topic(*id),
            Record::RenameTopic { id, name, history } => {
                self.rename_topic(*id, name, history.as_ref());
            }
            Record::Owner { object, ownership: Some(ownership) } => {
                self.owners.insert(object.clone(), Arc::clone(ownership));
            }
            Record::Owner { object, ownership: None } => {
                self.owners.remove(object);
            }
            Record::ClaimTopic { .. } => {}
            Record::Config { resource, key, value } => {
                self.set_config(resource, key, value.as_deref());
            }
            Record::ProducerIds { next } => {
                self.next_producer_id = self.next_producer_id.max(*next);
            }
            Record::ManifestPointer { topic_id, index, pointer } => {
                if let Some(topic) = self.topic_mut(*topic_id)
                    && topic.partition(*index).is_some()
                {
                    topic.manifest_pointers.insert(*index, *pointer);
                }
            }
            Record::ClusterIncarnation { incarnation } => self.incarnation = *incarnation,
            Record::Security(record) => self.security.apply(record),
            Record::Mirror { name, mirror } => self.set_mirror(name, mirror.as_ref()),
            Record::MirrorLink { topic_id, link } => {
                if let Some(topic) = self.topic_mut(*topic_id) {
                    topic.link.clone_from(link);
                }
            }
            Record::FormerMirror { source, former } => {
                self.set_former_mirror(source, former.as_ref());
            }
            Record::ProducerIdJump(jump) => self.producer_id_jump = *jump,
            Record::PendingRemoteDeletion { topic_id, is_pending: true } => {
                Arc::make_mut(&mut self.pending_remote_deletions).insert(*topic_id);
            }
            Record::PendingRemoteDeletion { topic_id, is_pending: false } => {
                Arc::make_mut(&mut self.pending_remote_deletions).remove(topic_id);
            }
        }
    }

    /// Returns the records that rebuild this image, in an order that [`Image::apply`] accepts.
    pub fn to_records(&self) -> Vec<Record> {
        let mut records = Vec::with_capacity(self.partitions + 2 * self.topics.len() + 16);
        let cluster_id = self.cluster_id.iter().cloned();
        records.extend(cluster_id.map(|cluster_id| Record::Cluster { cluster_id }));
        let features = self.features.iter();
        records.extend(
            features.map(|(name, level)| Record::Feature { name: name.clone(), level: *level }),
        );
        records.extend(
            self.brokers()
                .map(|(id, broker)| Record::RegisterBroker { id, broker: (**broker).clone() }),
        );
        let drains = self.drains.iter();
        records.extend(drains.map(|(id, drain)| Record::Drain { id: *id, drain: Some(*drain) }));
        records.extend(self.scalings().map(|(id, it)| Record::Scaling { id, scaling: Some(it) }));
        let degradations = self.degradations();
        records.extend(degradations.map(|(id, it)| Record::Degraded { id, degradation: Some(it) }));
        let lease = self.lease.iter().map(|lease| Lease::clone(lease));
        records.extend(lease.map(|lease| Record::Lease { lease: Some(lease) }));
        if self.is_balance_requested {
            records.push(Record::Balance { is_requested: true });
        }
        if self.last_broker_epoch > 0 {
            records.push(Record::BrokerEpochs { last: self.last_broker_epoch });
        }
        if self.next_producer_id > 0 {
            records.push(Record::ProducerIds { next: self.next_producer_id });
        }
        if self.incarnation.is_some() {
            records.push(Record::ClusterIncarnation { incarnation: self.incarnation });
        }
        // These remove nothing, and only record that the topics were purged.
        records.extend(self.purged_topics.iter().map(|id| Record::RemoveTopic { id: *id }));
        for topic in self.topics() {
            records.push(Record::Topic { id: topic.id, name: topic.name.clone() });
            records.extend((0..).zip(&topic.partitions).map(|(index, partition)| {
                Record::Partition { topic_id: topic.id, index, partition: partition.clone() }
            }));
            if topic.history.is_some() {
                records.push(Record::RenameTopic {
                    id: topic.id,
                    name: topic.name.clone(),
                    history: topic.history.clone(),
                });
            }
            if topic.link.is_some() {
                records.push(Record::MirrorLink { topic_id: topic.id, link: topic.link.clone() });
            }
            let pointers = topic.manifest_pointers.iter();
            records.extend(pointers.map(|(index, pointer)| Record::ManifestPointer {
                topic_id: topic.id,
                index: *index,
                pointer: *pointer,
            }));
        }
        if self.producer_id_jump != ProducerIdJump::default() {
            records.push(Record::ProducerIdJump(self.producer_id_jump));
        }
        records.extend(self.former_mirrors.iter().map(|(source, former)| Record::FormerMirror {
            source: Arc::clone(source),
            former: Some(Arc::clone(former)),
        }));
        records.extend(self.mirrors().map(|(name, mirror)| Record::Mirror {
            name: Arc::clone(name),
            mirror: Some(Arc::clone(mirror)),
        }));
        records.extend(self.security.records().map(Record::Security));
        records.extend(self.owners().map(|(object, ownership)| Record::Owner {
            object: object.clone(),
            ownership: Some(Arc::clone(ownership)),
        }));
        let pending_remote_deletions = self.pending_remote_deletions();
        records.extend(
            pending_remote_deletions
                .map(|topic_id| Record::PendingRemoteDeletion { topic_id, is_pending: true }),
        );
        for (resource, overrides) in &self.configs {
            records.extend(overrides.iter().map(|(key, value)| Record::Config {
                resource: resource.clone(),
                key: key.as_str().into(),
                value: Some(value.as_str().into()),
            }));
        }
        records
    }

    /// Whether no owner has changed since the `earlier` image. It may be false although none has.
    pub fn has_same_owners(&self, earlier: &Self) -> bool {
        self.owners.ptr_eq(&earlier.owners)
    }

    /// Returns the owner of an object, if a resource declares it.
    pub fn ownership(&self, object: &Object) -> Option<&Arc<Ownership>> {
        self.owners.get(object)
    }

    /// Returns all declared objects, ordered by kind and name.
    pub fn owners(&self) -> impl ExactSizeIterator<Item = (&Object, &Arc<Ownership>)> {
        self.owners.iter()
    }

    /// Returns the ACLs, credentials and quotas.
    pub fn security(&self) -> &SecurityImage {
        &self.security
    }

    /// Removes the SCRAM credentials. Call this before exporting an image outside the cluster.
    pub fn remove_credentials(&mut self) {
        self.security.credentials = Arc::default();
    }

    /// Returns the cluster ID, once the cluster is bootstrapped.
    pub fn cluster_id(&self) -> Option<&Arc<str>> {
        self.cluster_id.as_ref()
    }

    /// Returns the finalized features and their levels.
    pub fn features(&self) -> impl Iterator<Item = (&str, i16)> {
        self.features.iter().map(|(name, level)| (&**name, *level))
    }

    /// Returns a feature's finalized level, if it has one.
    pub fn feature(&self, name: &str) -> Option<i16> {
        self.features.get(name).copied()
    }

    /// Returns the first producer ID that has not been allocated.
    pub fn next_producer_id(&self) -> i64 {
        self.next_producer_id
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::LeaderEpoch;
    use crate::metadata::invariants_test::Cluster;
    use crate::tier::{ManifestPointer, ObjectId};

    #[test]
    fn changed_partitions_omits_unchanged_partitions() {
        let mut cluster = Cluster::with_brokers(2);
        cluster.create("t", 100, 2);
        cluster.create("other", 3, 2);
        let (before, image) = (cluster.image.clone(), &mut cluster.image);
        let changed = |image: &Image, older: &Image| {
            image.changed_partitions(image.topic("t").unwrap(), older).len()
        };
        assert_eq!((changed(image, &Image::default()), changed(image, &before)), (100, 0));
        let topic = before.topic("t").unwrap();
        let (topic_id, index) = (topic.id, 7);
        let partition = Partition { partition_epoch: 9, ..topic.partitions[7].clone() };
        image.apply(&Record::Partition { topic_id, index, partition });
        let pointer = ManifestPointer {
            start: 0,
            end: 1,
            cleaned_offset: 0,
            generation: 1,
            epoch: LeaderEpoch(0),
            manifest: ObjectId(1),
            crc: 0,
        };
        image.apply(&Record::ManifestPointer { topic_id, index: 42, pointer });
        let topic = image.topic("t").unwrap();
        assert_eq!(image.changed_partitions(topic, &before), [7, 42]);
        for (name, expected) in [("other", 2), ("t", 100)] {
            let (resource, value) = (Resource::Topic(name.into()), Some("1".into()));
            image.apply(&Record::Config { resource, key: "retention.ms".into(), value });
            assert_eq!(changed(image, &before), expected, "settings of {name}");
        }
    }
}
