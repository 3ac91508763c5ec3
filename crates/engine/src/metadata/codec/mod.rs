//! The binary encoding of metadata records.
//!
//! ```text
//! kind u8 │ version u8 │ fields, big-endian; strings and lists have a u32 length prefix
//! ```
//!
//! A field that a later version adds is read only from that version on. Lengths are checked against
//! the remaining bytes before anything is allocated.

mod brokers;
mod configs;
mod maintenance;
mod mirror_history;
mod mirrors;
mod partition;
mod primitives;
mod protection;
mod remote_storage;
mod security;

use self::primitives::{Reader, Writer};
use super::image::ProducerIdJump;
use super::record::Record;

/// The reason a metadata record cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeRecordError {
    /// The input ends inside a field.
    #[error("the record is truncated in field {field}")]
    Truncated {
        /// The field's name.
        field: &'static str,
    },
    /// There are bytes after the end of the record.
    #[error("{0} unexpected bytes at the end of the record")]
    TrailingBytes(usize),
    /// The kind or version is unknown, so a newer build wrote the record.
    #[error(
        "unknown metadata record: kind {kind} version {version}; hint: it was written by a newer \
         version of klamm; upgrade this node"
    )]
    Unknown {
        /// The record kind.
        kind: u8,
        /// The record version.
        version: u8,
    },
    /// A field has an invalid value.
    #[error("invalid value in field {field}")]
    Invalid {
        /// The field's name.
        field: &'static str,
    },
}

/// The version of every kind that has no constant of its own.
const VERSION: u8 = 0;
/// The latest version of [`REGISTER_BROKER`]. Version 1 adds supported features, and version 2 the
/// dedicated controller flag.
const REGISTER_BROKER_VERSION: u8 = 2;
/// The latest version of [`PARTITION`]. Version 1 adds the last known ELR and truncations, and is
/// written only if there are any.
const PARTITION_VERSION: u8 = 1;
/// The latest version of [`MIRROR`] and [`MIRROR_LINK`]. Version 1 adds their history, and is written
/// only if there is any.
const MIRROR_VERSION: u8 = 1;
/// The latest version of [`OWNER`]. Version 1 adds the memory, and is written only if there is one.
const OWNER_VERSION: u8 = 1;

const CLUSTER: u8 = 1;
const FEATURE: u8 = 2;
const REGISTER_BROKER: u8 = 3;
const CHANGE_BROKER: u8 = 4;
const TOPIC: u8 = 5;
const PARTITION: u8 = 6;
const REMOVE_TOPIC: u8 = 7;
const CLAIM_TOPIC: u8 = 8;
const CONFIG: u8 = 9;
const PRODUCER_IDS: u8 = 10;
const UNREGISTER_BROKER: u8 = 11;
const BROKER_EPOCHS: u8 = 12;
const DRAIN: u8 = 13;
const LEASE: u8 = 14;
const BALANCE: u8 = 15;
const MANIFEST_POINTER: u8 = 16;
const PENDING_REMOTE_DELETION: u8 = 17;
const CLUSTER_INCARNATION: u8 = 18;
const ACL: u8 = 19;
const CREDENTIAL: u8 = 20;
const QUOTA: u8 = 21;
const MIRROR: u8 = 22;
const MIRROR_LINK: u8 = 23;
const PRODUCER_ID_JUMP: u8 = 24;
const RENAME_TOPIC: u8 = 25;
const OWNER: u8 = 26;
const FORMER_MIRROR: u8 = 27;
const DEGRADED: u8 = 28;
const SCALING: u8 = 29;

impl Record {
    /// Appends the encoded record to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let mut w = Writer { out };
        match self {
            Self::Cluster { cluster_id } => {
                w.header(CLUSTER);
                w.string(cluster_id);
            }
            Self::Feature { name, level } => {
                w.header(FEATURE);
                w.string(name);
                w.bytes(&level.to_be_bytes());
            }
            Self::RegisterBroker { id, broker } => w.register_broker(*id, broker),
            Self::ChangeBroker { id, epoch, fenced, in_controlled_shutdown, cordoned } => {
                w.header(CHANGE_BROKER);
                w.i32(id.0);
                w.i64(*epoch);
                w.bool(*fenced);
                w.bool(*in_controlled_shutdown);
                w.bool(*cordoned);
            }
            Self::UnregisterBroker { id, epoch } => {
                w.header(UNREGISTER_BROKER);
                w.i32(id.0);
                w.i64(*epoch);
            }
            Self::Drain { id, drain } => {
                w.header(DRAIN);
                w.i32(id.0);
                w.drain(*drain);
            }
            Self::Scaling { id, scaling } => w.scaling(*id, *scaling),
            Self::Degraded { id, degradation } => w.degraded(*id, *degradation),
            Self::Lease { lease } => {
                w.header(LEASE);
                w.lease(lease.as_ref());
            }
            Self::Balance { is_requested } => {
                w.header(BALANCE);
                w.bool(*is_requested);
            }
            Self::BrokerEpochs { last } => {
                w.header(BROKER_EPOCHS);
                w.i64(*last);
            }
            Self::Topic { id, name } => {
                w.header(TOPIC);
                w.bytes(&id.0);
                w.string(name);
            }
            Self::Partition { topic_id, index, partition } => {
                w.partition(*topic_id, *index, partition);
            }
            Self::RemoveTopic { id } => {
                w.header(REMOVE_TOPIC);
                w.bytes(&id.0);
            }
            Self::ClaimTopic { topic_id, owner } => {
                w.header(CLAIM_TOPIC);
                w.bytes(&topic_id.0);
                w.optional_string(owner.as_deref());
            }
            Self::Config { resource, key, value } => {
                w.header(CONFIG);
                w.resource(resource);
                w.string(key);
                w.optional_string(value.as_deref());
            }
            Self::ProducerIds { next } => {
                w.header(PRODUCER_IDS);
                w.i64(*next);
            }
            Self::ManifestPointer { topic_id, index, pointer } => {
                w.header(MANIFEST_POINTER);
                w.bytes(&topic_id.0);
                w.i32(*index);
                w.manifest_pointer(pointer);
            }
            Self::PendingRemoteDeletion { topic_id, is_pending } => {
                w.header(PENDING_REMOTE_DELETION);
                w.bytes(&topic_id.0);
                w.bool(*is_pending);
            }
            Self::RenameTopic { id, name, history } => {
                w.rename_topic(*id, name, history.as_deref());
            }
            Self::Owner { object, ownership } => w.owner(object, ownership.as_deref()),
            Self::Security(record) => w.security(record),
            Self::Mirror { name, mirror } => w.mirror(name, mirror.as_deref()),
            Self::MirrorLink { topic_id, link } => w.mirror_link(*topic_id, link.as_deref()),
            Self::FormerMirror { source, former } => w.former_mirror(source, former.as_deref()),
            Self::ProducerIdJump(jump) => w.producer_id_jump(*jump),
            Self::ClusterIncarnation { incarnation } => {
                w.header(CLUSTER_INCARNATION);
                w.incarnation(*incarnation);
            }
        }
    }

    /// Decodes one record, which must span all of `bytes`.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeRecordError> {
        let mut r = Reader { remaining: bytes };
        let kind = r.u8("kind")?;
        let version = r.u8("version")?;
        let max_version = match kind {
            REGISTER_BROKER => REGISTER_BROKER_VERSION,
            PARTITION => PARTITION_VERSION,
            MIRROR | MIRROR_LINK => MIRROR_VERSION,
            OWNER => OWNER_VERSION,
            _ => VERSION,
        };
        if version > max_version {
            return Err(DecodeRecordError::Unknown { kind, version });
        }
        let record = match kind {
            CLUSTER => Self::Cluster { cluster_id: r.string("cluster id")? },
            FEATURE => Self::Feature { name: r.string("feature")?, level: r.i16("level")? },
            REGISTER_BROKER => {
                Self::RegisterBroker { id: r.broker_id("broker")?, broker: r.broker(version)? }
            }
            CHANGE_BROKER => Self::ChangeBroker {
                id: r.broker_id("broker")?,
                epoch: r.i64("epoch")?,
                fenced: r.bool("fenced")?,
                in_controlled_shutdown: r.bool("in controlled shutdown")?,
                cordoned: r.bool("cordoned")?,
            },
            UNREGISTER_BROKER => {
                Self::UnregisterBroker { id: r.broker_id("broker")?, epoch: r.i64("epoch")? }
            }
            DRAIN => Self::Drain { id: r.broker_id("broker")?, drain: r.drain()? },
            DEGRADED => {
                Self::Degraded { id: r.broker_id("broker")?, degradation: r.degradation()? }
            }
            SCALING => Self::Scaling { id: r.broker_id("broker")?, scaling: r.scaling()? },
            LEASE => Self::Lease { lease: r.lease()? },
            BALANCE => Self::Balance { is_requested: r.bool("balance")? },
            BROKER_EPOCHS => Self::BrokerEpochs { last: r.i64("last")? },
            TOPIC => Self::Topic { id: r.uuid("topic id")?, name: r.string("topic")? },
            PARTITION => Self::Partition {
                topic_id: r.uuid("topic id")?,
                index: r.i32("index")?,
                partition: r.partition(version)?,
            },
            REMOVE_TOPIC => Self::RemoveTopic { id: r.uuid("topic id")? },
            CLAIM_TOPIC => Self::ClaimTopic {
                topic_id: r.uuid("topic id")?,
                owner: r.optional_string("owner")?,
            },
            CONFIG => Self::Config {
                resource: r.resource()?,
                key: r.string("key")?,
                value: r.optional_string("value")?,
            },
            PRODUCER_IDS => Self::ProducerIds { next: r.i64("next")? },
            MANIFEST_POINTER => Self::ManifestPointer {
                topic_id: r.uuid("topic id")?,
                index: r.i32("index")?,
                pointer: r.manifest_pointer()?,
            },
            MIRROR => Self::Mirror {
                name: r.string("mirror")?,
                mirror: r.optional(|r| r.mirror(version))?,
            },
            MIRROR_LINK => Self::MirrorLink {
                topic_id: r.uuid("topic id")?,
                link: r.optional(|r| r.mirror_link(version))?,
            },
            PRODUCER_ID_JUMP => {
                Self::ProducerIdJump(ProducerIdJump { from: r.i64("from")?, to: r.i64("to")? })
            }
            FORMER_MIRROR => r.former_mirror()?,
            RENAME_TOPIC => r.rename_topic()?,
            OWNER => r.owner(version)?,
            ACL => Self::Security(r.acl()?),
            CREDENTIAL => Self::Security(r.credential()?),
            QUOTA => Self::Security(r.quota()?),
            CLUSTER_INCARNATION => Self::ClusterIncarnation { incarnation: r.incarnation()? },
            PENDING_REMOTE_DELETION => Self::PendingRemoteDeletion {
                topic_id: r.uuid("topic id")?,
                is_pending: r.bool("is pending")?,
            },
            _ => return Err(DecodeRecordError::Unknown { kind, version }),
        };
        match r.remaining.len() {
            0 => Ok(record),
            trailing => Err(DecodeRecordError::TrailingBytes(trailing)),
        }
    }
}

#[cfg(test)]
#[path = "codec_test.rs"]
mod tests;
