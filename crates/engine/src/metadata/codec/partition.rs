//! Encodes the state of a partition.

use super::DecodeRecordError;
use super::primitives::{Reader, Writer};
use crate::ids::{BrokerId, LeaderEpoch};
use crate::metadata::image::Partition;

/// How "no leader" is written.
const NOBODY: i32 = -1;

impl Writer<'_> {
    pub(super) fn partition(&mut self, partition: &Partition) {
        self.i32(partition.leader.map_or(NOBODY, |leader| leader.0));
        self.i32(partition.leader_epoch.0);
        self.i32(partition.partition_epoch);
        self.broker_ids(&partition.replicas);
        self.broker_ids(&partition.isr);
        self.broker_ids(&partition.elr);
        self.broker_ids(&partition.adding);
        self.broker_ids(&partition.removing);
    }
}

impl Reader<'_> {
    pub(super) fn partition(&mut self) -> Result<Partition, DecodeRecordError> {
        let leader = match self.i32("leader")? {
            NOBODY => None,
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
        })
    }
}
