//! The stored form of metadata records.
//!
//! ```text
//! kind u8 │ version u8 │ fields, as `crate::codec` encodes them
//! ```
//!
//! This file lists each kind's fields, and `values` those of the types in them. Records of every
//! version are read. A version that the previous release cannot read is written only for values that need a
//! newer feature level.

mod values;

use std::sync::Arc;

use super::image::ReplicaDisks;
use super::record::Record;
use crate::codec::{Codec, DecodeError, Reader, Result};
use crate::security::SecurityRecord;

/// Gives each variant of [`Record`] its kind, and lists its fields in their stored order.
macro_rules! records {
    ($($kind:tt => $variant:ident $fields:tt,)+) => {
        impl Record {
            #[expect(unused_variables, reason = "the patterns name the fields")]
            fn kind(&self) -> u8 {
                match self {
                    $(Self::$variant $fields => $kind,)+
                }
            }

            fn write_fields(&self, out: &mut Vec<u8>) {
                match self {
                    $(Self::$variant $fields => { records!(@each write out $fields); })+
                }
            }

            fn read_fields(kind: u8, r: &mut Reader<'_>) -> Result<Self> {
                match kind {
                    $($kind => {
                        records!(@each read r $fields);
                        Ok(Self::$variant $fields)
                    })+
                    _ => Err(DecodeError::UnknownRecord { kind, version: r.version }),
                }
            }
        }
    };
    (@each $action:ident $io:ident ($enum:ident::$variant:ident $fields:tt)) => {
        records!(@each $action $io $fields)
    };
    (@each $action:ident $io:ident ($($field:ident),+)) => {
        records!(@each $action $io { $($field),+ })
    };
    (@each write $out:ident { $($field:ident),+ }) => { $($field.write($out);)+ };
    (@each read $r:ident { $($field:ident),+ }) => {
        $(let $field = $r.field(stringify!($field))?;)+
    };
}

// The kinds that have several versions.
const REGISTER_BROKER: u8 = 3;
const PARTITION: u8 = 6;
const MIRROR: u8 = 22;
const MIRROR_LINK: u8 = 23;
const OWNER: u8 = 26;

records! {
    1 => Cluster { cluster_id },
    2 => Feature { name, level },
    REGISTER_BROKER => RegisterBroker { id, broker },
    4 => ChangeBroker { id, epoch, fenced, in_controlled_shutdown, cordoned },
    5 => Topic { id, name },
    PARTITION => Partition { topic_id, index, partition },
    7 => RemoveTopic { id },
    8 => ClaimTopic { topic_id, owner },
    9 => Config { resource, key, value },
    10 => ProducerIds { next },
    11 => UnregisterBroker { id, epoch },
    12 => BrokerEpochs { last },
    13 => Drain { id, drain },
    14 => Lease { lease },
    15 => Balance { is_requested },
    16 => ManifestPointer { topic_id, index, pointer },
    17 => PendingRemoteDeletion { topic_id, is_pending },
    18 => ClusterIncarnation { incarnation },
    19 => Security(SecurityRecord::Acl(acl, is_present)),
    20 => Security(SecurityRecord::Credential(key, credential)),
    21 => Security(SecurityRecord::Quota(entity, quota, rate)),
    MIRROR => Mirror { name, mirror },
    MIRROR_LINK => MirrorLink { topic_id, link },
    24 => ProducerIdJump(jump),
    25 => RenameTopic { id, name, history },
    OWNER => Owner { object, ownership },
    27 => FormerMirror { source, former },
    28 => Degraded { id, degradation },
    29 => Scaling { id, scaling },
}

/// Returns a kind's latest version. `values` marks the fields that each version adds.
fn latest_version(kind: u8) -> u8 {
    match kind {
        REGISTER_BROKER | PARTITION => 2,
        MIRROR | MIRROR_LINK | OWNER => 1,
        _ => 0,
    }
}

impl Record {
    /// Appends the encoded record to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let kind = self.kind();
        // Version 1 of an owner ends with its memory, and cannot express that there is none.
        let memory = match self {
            Self::Owner { ownership: Some(ownership), .. } => ownership.memory.as_ref(),
            _ => None,
        };
        let version = match self {
            Self::Owner { .. } if memory.is_none() => 0,
            Self::Partition { partition, .. } if partition.disks == ReplicaDisks::default() => 1,
            _ => latest_version(kind),
        };
        out.extend([kind, version]);
        self.write_fields(out);
        if let Some(memory) = memory {
            memory.write(out);
        }
    }

    /// Decodes one record, which must span all of `bytes`.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        let mut r = Reader::new(bytes);
        let kind = r.field("kind")?;
        let version = r.field("version")?;
        if version > latest_version(kind) {
            return Err(DecodeError::UnknownRecord { kind, version });
        }
        r.version = version;
        let mut record = Self::read_fields(kind, &mut r)?;
        if let Self::Owner { ownership, .. } = &mut record
            && version >= 1
        {
            let ownership =
                ownership.as_mut().ok_or(DecodeError::Invalid { field: "ownership" })?;
            Arc::make_mut(ownership).memory = Some(r.field("memory")?);
        }
        r.finish()?;
        Ok(record)
    }
}

#[cfg(test)]
mod bytes_test;
#[cfg(test)]
#[path = "codec_test.rs"]
mod tests;
