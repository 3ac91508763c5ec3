//! Disk capacity as a limit on where replicas go.
//!
//! Local copies of uploaded segments do not count, because a broker deletes them when it needs the
//! space ([`crate::log::reclaim`]). A moving replica counts on its target from the start of the
//! move, and on its source until it is deleted there.

use std::collections::{BTreeMap, BTreeSet};

use crate::ids::{BrokerId, TopicId, TopicPartition};
use crate::log::reclaim::{DiskUsage, percent};

use super::image::Image;

/// How full the controller's own choices may make a broker. The rest is for the records that arrive
/// during a move, and keeps the broker below the alert at 90%.
pub(super) const FILL_MAX_PERCENT: u64 = 85;

type PartitionKey = (TopicId, i32);

/// What the placement of new partitions needs to know about the brokers' disks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Disks {
    /// Whether topic names that differ only in case would share a directory.
    pub ignores_case: bool,
    /// The brokers that are [nearly full](BrokerSpace::is_nearly_full).
    pub nearly_full: BTreeSet<BrokerId>,
}

/// A broker's space for logs, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BrokerSpace {
    /// The size that its logs can reach.
    pub capacity: u64,
    /// The part of that which is in use, and which the broker cannot free.
    pub required: u64,
}

impl BrokerSpace {
    /// Returns the space of a disk with this many bytes of `uploaded` segments, if it is known.
    pub fn of(disk: &DiskUsage, uploaded: u64) -> Option<Self> {
        let required = disk.used.saturating_sub(disk.deleting + uploaded);
        Some(Self { capacity: disk.capacity()?, required })
    }

    /// Whether the broker should get no further replicas.
    pub fn is_nearly_full(&self) -> bool {
        self.required > percent(self.capacity, FILL_MAX_PERCENT)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicaSize {
    /// The bytes on disk.
    pub bytes: u64,
    /// The part of them that is also in the bucket, and can be deleted.
    pub uploaded: u64,
}

impl ReplicaSize {
    fn required(&self) -> u64 {
        self.bytes.saturating_sub(self.uploaded)
    }
}

/// A measurement of the brokers' disks. The default sets no limits.
#[derive(Clone, Debug, Default)]
pub struct Capacities {
    /// The space of each broker that reported it.
    pub brokers: BTreeMap<BrokerId, BrokerSpace>,
    /// The brokers that did not.
    pub unknown: BTreeSet<BrokerId>,
    /// The replicas of each partition on the brokers that reported.
    pub replicas: BTreeMap<PartitionKey, BTreeMap<BrokerId, ReplicaSize>>,
}

impl Capacities {
    /// Returns the space that a new replica of the partition needs.
    pub(super) fn required(&self, partition: PartitionKey) -> u64 {
        let replicas = self.replicas.get(&partition).into_iter().flat_map(BTreeMap::values);
        replicas.map(ReplicaSize::required).max().unwrap_or(0)
    }

    /// Returns what the brokers can take until they are `fill_percent` full, once all their replicas
    /// have caught up.
    pub(super) fn room(&self, image: &Image, fill_percent: u64) -> Room {
        let free = |space: &BrokerSpace| {
            i128::from(percent(space.capacity, fill_percent)) - i128::from(space.required)
        };
        let mut room = Room(self.brokers.iter().map(|(id, space)| (*id, free(space))).collect());
        for (key @ (topic_id, index), sizes) in &self.replicas {
            let partition = image.topic_by_id(*topic_id).and_then(|it| it.partition(*index));
            let Some(partition) = partition else { continue };
            for id in &partition.replicas {
                if !partition.isr.contains(id) || !sizes.contains_key(id) {
                    let copied = sizes.get(id).map_or(0, ReplicaSize::required);
                    room.take(*id, self.required(*key) - copied);
                }
            }
        }
        room
    }
}

/// The bytes that each broker can still take, which are negative if it has too many. A broker that
/// is not listed has no limit.
#[derive(Clone, Debug, Default)]
pub(super) struct Room(BTreeMap<BrokerId, i128>);

impl Room {
    pub(super) fn fits(&self, id: BrokerId, bytes: u64) -> bool {
        self.0.get(&id).is_none_or(|room| *room >= i128::from(bytes))
    }

    pub(super) fn take(&mut self, id: BrokerId, bytes: u64) {
        self.0.entry(id).and_modify(|room| *room -= i128::from(bytes));
    }

    pub(super) fn release(&mut self, id: BrokerId, bytes: u64) {
        self.0.entry(id).and_modify(|room| *room += i128::from(bytes));
    }

    /// Describes a replica that does not fit.
    pub(super) fn refusal(
        &self,
        broker: BrokerId,
        partition: TopicPartition,
        bytes: u64,
    ) -> NoRoom {
        assert!(!self.fits(broker, bytes), "the replica is too large");
        NoRoom { broker, partition, bytes, room: u64::try_from(self.0[&broker]).unwrap_or(0) }
    }
}

/// A replica does not fit on a broker.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "broker {broker} has no room for {partition}: it needs {} MiB, and the broker can take {} MiB",
    bytes.div_ceil(1 << 20), room >> 20
)]
pub struct NoRoom {
    pub broker: BrokerId,
    pub partition: TopicPartition,
    /// The space that the replica needs.
    pub bytes: u64,
    /// The space that the broker has for it.
    pub room: u64,
}

#[cfg(test)]
#[path = "capacity_test.rs"]
mod tests;
