//! Encodes the state of a partition.

use super::primitives::{Reader, Writer};
use super::{DecodeRecordError, PARTITION, PARTITION_VERSION, VERSION};
use crate::ids::{BrokerId, LeaderEpoch, TopicId};
use crate::metadata::image::{LogTruncation, Partition};

/// The encoded leader of a partition that has none.
const NO_LEADER: i32 = -1;

impl Writer<'_> {
    pub(super) fn partition(&mut self, topic_id: TopicId, index: i32, partition: &Partition) {
        let version = if partition.has_recovery_state() { PARTITION_VERSION } else { VERSION };
        self.bytes(&[PARTITION, version]);
        self.bytes(&topic_id.0);
        self.i32(index);
        self.i32(partition.leader.map_or(NO_LEADER, |leader| leader.0));
        self.i32(partition.leader_epoch.0);
        self.i32(partition.partition_epoch);
        self.broker_ids(&partition.replicas);
        self.broker_ids(&partition.isr);
        self.broker_ids(&partition.elr);
        self.broker_ids(&partition.adding);
        self.broker_ids(&partition.removing);
        if partition.has_recovery_state() {
            self.broker_ids(&partition.last_known_elr);
            self.bytes(&[u8::try_from(partition.truncations.len()).expect("old ones are merged")]);
            for truncation in &partition.truncations {
                self.i32(truncation.leader_epoch.0);
                self.i64(truncation.end_offset);
            }
        }
    }
}

impl Reader<'_> {
    pub(super) fn partition(&mut self, version: u8) -> Result<Partition, DecodeRecordError> {
        let leader = match self.i32("leader")? {
            NO_LEADER => None,
            id if id >= 0 => Some(BrokerId(id)),
            _ => return Err(DecodeRecordError::Invalid { field: "leader" }),
        };
        Ok(Partition {
            leader,
            leader_epoch: LeaderEpoch(self.i32("leader epoch")?),
            partition_epoch: self.i32("partition epoch")?,
            replicas: self.broker_ids("replicas")?,
            isr: self.broker_ids("isr")?,
            elr: self.broker_ids("elr")?,
            adding: self.broker_ids("adding")?,
            removing: self.broker_ids("removing")?,
            last_known_elr: if version > 0 {
                self.broker_ids("last known elr")?
            } else {
                Vec::new()
            },
            truncations: if version > 0 { self.truncations()? } else { Vec::new() },
        })
    }

    fn truncations(&mut self) -> Result<Vec<LogTruncation>, DecodeRecordError> {
        (0..self.u8("truncations")?)
            .map(|_| {
                let leader_epoch = LeaderEpoch(self.i32("truncation epoch")?);
                Ok(LogTruncation { leader_epoch, end_offset: self.i64("truncation offset")? })
            })
            .collect()
    }
}
