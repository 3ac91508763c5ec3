//! Estimates the memory that the cluster metadata uses, so that the controller can reject requests
//! that would exceed the limit (ADR 0030).

use std::sync::Arc;

use wire::ownership::Ownership;

use super::{Image, Mirror, MirrorLink, NameHistory, Partition, Topic};
use crate::metadata::internal::is_internal;
use crate::metadata::record::{Record, Resource};
use crate::security::SecurityRecord;

/// The estimated memory of one replica: an open log with its replication state and metrics.
const REPLICA_BYTES: i64 = 8 << 10;
/// The estimated memory of one topic. This and the next three estimates include the copies made by
/// taking a snapshot and by updating the image.
const TOPIC_BYTES: usize = 2048;
/// The estimated memory of one partition's metadata.
const PARTITION_BYTES: usize = 512;
/// The estimated memory of one config, ACL, credential or quota, excluding its strings.
const ENTRY_BYTES: usize = 1024;
/// The estimated memory of an owner, or of an ACL that is stored with a deleted topic.
const SMALL_ENTRY_BYTES: usize = 384;
/// How many copies of each string are assumed to be in memory.
const STRING_COPIES: usize = 4;

/// The estimated memory usage of an image, or the difference that a change makes to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Footprint {
    /// The bytes of metadata, of which every node holds a full copy.
    bytes: i64,
    /// The number of replicas, whose memory is divided among the brokers.
    replicas: i64,
}

impl Footprint {
    fn from_bytes(bytes: usize) -> Self {
        Self { bytes: bytes as i64, replicas: 0 }
    }

    fn entry(texts: &[&str]) -> Self {
        Self::from_bytes(
            ENTRY_BYTES + STRING_COPIES * texts.iter().map(|it| it.len()).sum::<usize>(),
        )
    }

    fn partition(partition: &Partition) -> Self {
        Self { bytes: PARTITION_BYTES as i64, replicas: partition.replicas.len() as i64 }
    }

    fn mirror(mirror: Option<&Mirror>) -> Self {
        let settings = mirror.into_iter().flat_map(|it| it.spec.to_settings());
        settings.map(|(_, value)| Self::entry(&[&value])).fold(Self::default(), Self::plus)
    }

    /// Only counts what is there from the start, so that the limit never prevents a promotion.
    fn link(link: Option<&MirrorLink>) -> Self {
        Self::from_bytes(ENTRY_BYTES).presence_change(false, link.is_some())
    }

    fn history(history: Option<&NameHistory>) -> Self {
        let Some(history) = history else { return Self::default() };
        let acls = history.deletion.as_ref().map_or(0, |it| it.acls.len());
        Self::from_bytes(ENTRY_BYTES + acls * SMALL_ENTRY_BYTES)
    }

    pub(super) fn plus(self, other: Self) -> Self {
        Self { bytes: self.bytes + other.bytes, replicas: self.replicas + other.replicas }
    }

    fn times(self, factor: i64) -> Self {
        Self { bytes: self.bytes * factor, replicas: self.replicas * factor }
    }

    /// Returns the change in usage when an entry of this size is added or removed.
    fn presence_change(self, was_present: bool, is_present: bool) -> Self {
        self.times(i64::from(is_present) - i64::from(was_present))
    }
}

impl Image {
    /// Returns the estimated memory per broker: all metadata, plus an equal share of the replicas.
    pub fn memory_bytes(&self) -> u64 {
        self.bytes_per_broker(self.footprint)
    }

    /// Whether a client's request may append these records under the memory `limit`.
    ///
    /// Records that do not grow the metadata are always allowed. So are those that the cluster
    /// needs to run: internal topics, reassignments, owners, deletions and a restore. Topic and broker configs may
    /// exceed the limit by a quarter, so that an administrator can still change them.
    pub fn admits(&self, records: &[Record], limit: u64) -> bool {
        let (mut growth, mut may_use_reserve) = (Footprint::default(), true);
        for record in records {
            let change = match record {
                Record::ClusterIncarnation { .. } => return true,
                Record::RenameTopic { .. } | Record::Owner { .. } => Footprint::default(),
                Record::Topic { name, .. } if is_internal(name) => return true,
                Record::Partition { topic_id, index, partition } => {
                    let existing = self.topic_by_id(*topic_id).and_then(|it| it.partition(*index));
                    Footprint::partition(partition).presence_change(false, existing.is_none())
                }
                Record::Config { resource: Resource::Topic(name), key, value: Some(value) }
                    if self.topic_or_deleted(name).is_none() =>
                {
                    Footprint::entry(&[name, key, value])
                }
                _ => self.footprint_change(record),
            };
            let is_topic_or_broker_config = matches!(
                record,
                Record::Config {
                    resource: Resource::Topic(_) | Resource::Broker(_) | Resource::AllBrokers,
                    ..
                }
            );
            may_use_reserve &= is_topic_or_broker_config || change.bytes <= 0;
            growth = growth.plus(change);
        }
        // Deleted topics may fill the budget for a day, and must not prevent an ACL or a password meanwhile.
        let is_crowded_out = growth.replicas == 0 && !self.deleted_topics.is_empty();
        let reserve = match (may_use_reserve, is_crowded_out) {
            (true, _) => limit / 4,
            (false, true) => limit / 8,
            (false, false) => 0,
        };
        let limit = limit.saturating_add(reserve);
        growth.bytes <= 0 || self.bytes_per_broker(self.footprint.plus(growth)) <= limit
    }

    fn bytes_per_broker(&self, footprint: Footprint) -> u64 {
        let brokers = self.brokers.values().filter(|it| !it.is_controller_only).count().max(1);
        (footprint.bytes + footprint.replicas * REPLICA_BYTES / brokers as i64).unsigned_abs()
    }

    /// Returns how much applying a record changes the estimate.
    pub(super) fn footprint_change(&self, record: &Record) -> Footprint {
        let change = match record {
            Record::Topic { id, name } => {
                let is_new =
                    self.topic_by_id(*id).is_none() && self.topic_or_deleted(name).is_none();
                is_new.then_some(Footprint::from_bytes(TOPIC_BYTES))
            }
            Record::RemoveTopic { id } => self
                .topic_by_id(*id)
                .map(|it| self.topic_footprint(it, &it.name, it.history.as_deref()).times(-1)),
            Record::RenameTopic { id, name, history } => self.renamable(*id, name).map(|it| {
                let before = self.topic_footprint(it, &it.name, it.history.as_deref());
                self.topic_footprint(it, name, history.as_deref()).plus(before.times(-1))
            }),
            Record::Owner { object, ownership } => {
                let size = |ownership: Option<&Arc<Ownership>>| {
                    let text = |it: &Ownership| {
                        object.name.len() + it.memory.as_deref().map_or(0, str::len)
                    };
                    let bytes = ownership.map(|it| SMALL_ENTRY_BYTES + STRING_COPIES * text(it));
                    Footprint::from_bytes(bytes.unwrap_or(0))
                };
                Some(size(ownership.as_ref()).plus(size(self.owners.get(object)).times(-1)))
            }
            Record::Partition { topic_id, index, partition } => {
                let topic = self.topic_by_id(*topic_id);
                let topic = topic
                    .filter(|it| (0..=it.partitions.len() as i64).contains(&i64::from(*index)));
                topic.map(|it| {
                    let before = it.partition(*index).map(Footprint::partition);
                    Footprint::partition(partition).plus(before.unwrap_or_default().times(-1))
                })
            }
            Record::Config { resource: Resource::Topic(name), .. }
                if self.topic_or_deleted(name).is_none() =>
            {
                None
            }
            Record::Config { resource, key, value } => {
                let name = resource.name();
                let size = |value: Option<&str>| {
                    value.map(|value| Footprint::entry(&[&name, key, value])).unwrap_or_default()
                };
                let before = self.configs.get(resource).and_then(|it| it.get(&**key));
                Some(size(value.as_deref()).plus(size(before.map(String::as_str)).times(-1)))
            }
            Record::Security(record) => Some(self.security_change(record)),
            Record::Mirror { name, mirror } => {
                let before = Footprint::mirror(self.mirror(name).map(AsRef::as_ref));
                Some(Footprint::mirror(mirror.as_deref()).plus(before.times(-1)))
            }
            Record::MirrorLink { topic_id, link } => self.topic_by_id(*topic_id).map(|topic| {
                let before = Footprint::link(topic.link.as_deref());
                Footprint::link(link.as_deref()).plus(before.times(-1))
            }),
            _ => None,
        };
        change.unwrap_or_default()
    }

    fn topic_footprint(
        &self,
        topic: &Topic,
        name: &str,
        history: Option<&NameHistory>,
    ) -> Footprint {
        let config = self.config(&Resource::Topic(topic.name.clone()));
        let settings = config.iter().map(|(key, value)| Footprint::entry(&[name, key, value]));
        let partitions = topic.partitions.iter().map(Footprint::partition);
        let link = Footprint::link(topic.link.as_deref());
        settings
            .chain(partitions)
            .chain([link, Footprint::history(history)])
            .fold(Footprint::from_bytes(TOPIC_BYTES), Footprint::plus)
    }

    fn security_change(&self, record: &SecurityRecord) -> Footprint {
        let security = &self.security;
        match record {
            // An ACL has entries in three nested maps.
            SecurityRecord::Acl(acl, is_present) => {
                Footprint::entry(&[&acl.resource_name, &acl.principal, &acl.host])
                    .plus(Footprint::from_bytes(ENTRY_BYTES))
                    .presence_change(security.acls.contains(acl), *is_present)
            }
            SecurityRecord::Credential(key, credential) => {
                let size = |it: Option<&Arc<crate::security::Credential>>| {
                    let salt = it.map(|it| Footprint::from_bytes(STRING_COPIES * it.salt.len()));
                    salt.map(|it| it.plus(Footprint::entry(&[&key.0]))).unwrap_or_default()
                };
                size(credential.as_ref()).plus(size(security.credentials.get(key)).times(-1))
            }
            SecurityRecord::Quota(entity, kind, rate) => {
                let names: Vec<&str> = entity.components().filter_map(|(_, name)| name).collect();
                Footprint::entry(&names)
                    .presence_change(security.quotas.get(entity, *kind).is_some(), rate.is_some())
            }
        }
    }
}
