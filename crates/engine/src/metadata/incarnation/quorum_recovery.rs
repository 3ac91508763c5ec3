//! The metadata changes of a quorum recovery, which restarts a cluster from one voter's disk after
//! a majority of the voters is lost. The surviving metadata log may lack committed records.
//!
//! Those lost records may have assigned epochs and producer IDs that are still in use. Recovery
//! therefore advances all epochs and producer IDs by a large margin, so that every new value
//! exceeds any in the lost records.
//!
//! Recovery also starts a new cluster incarnation: a generation number with a random ID, which
//! fences the old cluster's writes to remote storage.

use super::IncarnationControl;
use crate::ids::{BrokerId, LeaderEpoch};
use crate::metadata::brokers::change_broker_record;
use crate::metadata::image::{Broker, Image, Partition};
use crate::metadata::partitions::PartitionChangeBuilder;
use crate::metadata::record::Record;

/// The number of leader and partition epochs to skip. It leaves space for over a thousand
/// recoveries.
const EPOCHS_SKIPPED: i32 = 1 << 20;
/// The number of broker epochs to skip.
const BROKER_EPOCHS_SKIPPED: i64 = 1 << 32;
/// The number of producer IDs to skip.
pub(super) const PRODUCER_IDS_SKIPPED: i64 = 1 << 40;

/// Whether the gap between two leader epochs of a partition shows that metadata records were lost
/// in between, in a quorum recovery or a restore.
pub fn is_epoch_skip(earlier: LeaderEpoch, later: LeaderEpoch) -> bool {
    later.0.saturating_sub(earlier.0) >= EPOCHS_SKIPPED
}

/// Returns the number of leader epochs from `earlier` to `later`, without those that recoveries and
/// restores have skipped.
pub fn epochs_between(earlier: LeaderEpoch, later: LeaderEpoch) -> u32 {
    (later.0 % EPOCHS_SKIPPED).abs_diff(earlier.0 % EPOCHS_SKIPPED)
}

/// Returns an epoch above all that follow `epoch` without a skip, and below all that follow one.
pub(super) fn last_epoch_before_skip(epoch: LeaderEpoch) -> LeaderEpoch {
    LeaderEpoch(epoch.0 | (EPOCHS_SKIPPED - 1))
}

/// Counts the cluster's restores and recoveries. Each can lose a whole topic, and with it the record
/// of its losses.
pub fn recovery_count(image: &Image) -> u64 {
    // Only a cluster with a bucket has incarnations, and a restore starts with new broker epochs.
    let skips = (image.last_broker_epoch() / BROKER_EPOCHS_SKIPPED).unsigned_abs();
    image.incarnation().map_or(0, |it| it.number.saturating_sub(1)).max(skips)
}

impl IncarnationControl<'_> {
    /// Returns the records that recover the cluster from this state, after the disks of
    /// `lost_brokers` were lost. `id` is the random ID of the new cluster incarnation
    /// ([`ClusterIncarnation::id`](super::ClusterIncarnation::id)).
    pub fn quorum_recovery_records(
        &self,
        lost_brokers: &[BrokerId],
        id: wire::Uuid,
    ) -> Vec<Record> {
        let mut records = self.new_history_records(id);
        let mut image = self.image.clone();
        for id in lost_brokers {
            if let Some(broker) = image.broker(*id) {
                let fenced =
                    change_broker_record(*id, &Broker { fenced: true, ..Broker::clone(broker) });
                image.apply(&fenced);
                records.push(fenced);
            }
        }
        for topic in image.topics() {
            let min_isr = self.topic_settings.min_isr(topic);
            records.extend((0..).zip(&topic.partitions).map(|(index, partition)| {
                let next = without_lost_brokers(&image, partition, lost_brokers, min_isr);
                let mut next = mark_for_unclean_recovery(next, lost_brokers);
                if next.replicas.len() > 1 {
                    // The lost records may have said that a disk was replaced.
                    next.distrust(&image, |_| true);
                }
                let partition = skip_partition_epochs(partition, next);
                Record::Partition { topic_id: topic.id, index, partition }
            }));
        }
        records
    }

    /// Returns the records that leave behind whatever the lost ones may have assigned, except for
    /// the partitions' epochs.
    pub(super) fn new_history_records(&self, id: wire::Uuid) -> Vec<Record> {
        let mut records = vec![
            Record::BrokerEpochs { last: self.image.last_broker_epoch() + BROKER_EPOCHS_SKIPPED },
            Record::ProducerIds { next: self.image.next_producer_id() + PRODUCER_IDS_SKIPPED },
        ];
        if self.image.lease().is_some() {
            // The disruption lease (the lock for stopping a broker) may have been released in the
            // lost records, so clear it.
            records.push(Record::Lease { lease: None });
        }
        if let Some(incarnation) = self.image.incarnation() {
            records.push(Record::ClusterIncarnation { incarnation: Some(incarnation.next(id)) });
        }
        records.extend(self.image.cleared_deadlines());
        records
    }
}

/// Returns the `next` state of a partition, with epochs above any that followed `current`.
pub(super) fn skip_partition_epochs(current: &Partition, next: Partition) -> Partition {
    let leader_epoch = LeaderEpoch(skip_epochs(next.leader_epoch.0));
    assert!(
        is_epoch_skip(current.leader_epoch, leader_epoch),
        "replicas can tell that records were lost"
    );
    Partition { leader_epoch, partition_epoch: skip_epochs(next.partition_epoch), ..next }
}

/// Removes the lost brokers from a partition's ISR and ELR. If no other replica has all committed
/// records, the lost brokers stay eligible to lead, because their disks may be recovered.
fn without_lost_brokers(
    image: &Image,
    partition: &Partition,
    lost_brokers: &[BrokerId],
    min_isr: usize,
) -> Partition {
    let mut next = partition.clone();
    for id in lost_brokers {
        let has_survivor = next.isr.iter().chain(&next.elr).any(|id| !lost_brokers.contains(id));
        let change = PartitionChangeBuilder::new(image, &next, min_isr);
        let change = if has_survivor {
            let is_log_empty = true;
            change.mark_log_incomplete(*id, is_log_empty)
        } else {
            change.remove_from_isr(*id)
        };
        next = change.build().unwrap_or(next);
    }
    next
}

/// Makes the partition leaderless, and moves its surviving ISR and ELR members to the last known
/// ELR. The lost records may have removed them from the ISR, so none is known to have all committed
/// records. An unclean recovery then elects the most up-to-date replica, and records its log end
/// offset.
///
/// A partition with one replica, or without a surviving ISR member, is returned unchanged.
fn mark_for_unclean_recovery(mut partition: Partition, lost_brokers: &[BrokerId]) -> Partition {
    let mut candidates = [&partition.last_known_elr[..], &partition.elr, &partition.isr].concat();
    candidates.retain(|id| !lost_brokers.contains(id));
    if partition.replicas.len() == 1 || !partition.isr.iter().any(|id| candidates.contains(id)) {
        return partition;
    }
    // The election waits for the last broker in `last_known_elr`, so sort the previous leader last.
    candidates.sort_by_key(|id| partition.leader == Some(*id));
    partition.last_known_elr = candidates;
    (partition.leader, partition.isr, partition.elr) = (None, Vec::new(), Vec::new());
    partition
}

pub(super) fn skip_epochs(epoch: i32) -> i32 {
    epoch.checked_add(EPOCHS_SKIPPED).expect("epochs last for over a thousand recoveries")
}

#[cfg(test)]
mod tests {
    use crate::ids::BrokerId;
    use crate::metadata::invariants_test::{Cluster, registration};
    use crate::metadata::{ClusterIncarnation, Decision, Lease};

    const INCARNATION_ID: wire::Uuid = wire::Uuid([5; 16]);

    fn recover(cluster: &mut Cluster, lost_brokers: &[i32]) {
        let lost_brokers: Vec<BrokerId> = lost_brokers.iter().copied().map(BrokerId).collect();
        cluster.run(|c| Decision {
            records: c.incarnations().quorum_recovery_records(&lost_brokers, INCARNATION_ID),
            reply: (),
        });
    }

    #[test]
    fn surviving_replicas_wait_for_an_unclean_recovery() {
        // States are `leader/replicas/ISR/ELR`. `candidates` is the expected last known ELR.
        for (before, lost_brokers, after, candidates) in [
            ("2/1,2,3/1,2,3", &[2, 3][..], "-/1,2,3/", &[1][..]),
            ("2/1,2,3/2,1", &[2, 3], "-/1,2,3/", &[1]),
            ("3/2,3,4/2,3,4", &[2, 3], "-/2,3,4/", &[4]),
            // No other replica has the records, and the lost disks may still be found.
            ("2/2,3/2,3", &[2, 3], "-/2,3/3/2", &[]),
            ("2/1,2,3/2,3", &[2, 3], "-/1,2,3/3/2", &[]),
            ("1/1,4/1,4", &[2, 3], "-/1,4/", &[4, 1]),
            ("4/4/4", &[2, 3], "4/4/4", &[]),
        ] {
            let mut cluster = Cluster::with_brokers(4).with_setting("min.insync.replicas", "2");
            cluster.set_partition(before);
            recover(&mut cluster, lost_brokers);
            assert_eq!(cluster.partition_state(), after, "{before} without {lost_brokers:?}");
            let topic = cluster.image.topics().next().unwrap();
            assert!(topic.partitions[0].last_known_elr.iter().map(|it| &it.0).eq(candidates));
            assert!(cluster.image.live_brokers().all(|(id, _)| !lost_brokers.contains(&id.0)));
        }
    }

    #[test]
    fn epochs_and_ids_of_the_lost_majority_are_not_reused() {
        let mut cluster = Cluster::with_brokers(3);
        cluster.create("orders", 2, 3);
        cluster.run(|c| c.brokers().allocate_producer_ids());
        let lease = Lease { broker: BrokerId(1), holder: "a".into(), ttl_ms: 1000 };
        cluster.run(|c| c.disruptions().acquire_lease(lease, false, &[])).unwrap();
        cluster.run(|c| c.incarnations().start_first_incarnation(wire::Uuid([4; 16])));
        let before = cluster.image.clone();
        recover(&mut cluster, &[]);
        let after = &cluster.image;
        for (old, new) in [0, 1].map(|index| {
            let partition_in =
                |image: &crate::metadata::Image| image.partition("orders", index).cloned();
            (partition_in(&before).unwrap(), partition_in(after).unwrap())
        }) {
            assert!(new.leader_epoch.0 > old.leader_epoch.0 + 1_000_000);
            assert!(new.partition_epoch > old.partition_epoch + 1_000_000);
            assert_eq!(new.replicas, old.replicas);
        }
        assert!(after.next_producer_id() > before.next_producer_id() + 1_000_000_000);
        assert!(after.lease().is_none());
        // The higher incarnation number fences the old cluster's writes to remote storage. The
        // random ID distinguishes concurrent recoveries.
        let recovered = after.incarnation().unwrap();
        assert_eq!((recovered.number, &recovered.id.0[8..]), (2, &INCARNATION_ID.0[8..]));
        assert!(recovered.has_history_of(before.incarnation().unwrap()));
        assert!(!recovered.has_history_of(ClusterIncarnation { number: 1, id: INCARNATION_ID }));
        let epoch = cluster.run(|c| c.brokers().register_broker(registration(4, 1))).unwrap();
        assert!(epoch > 1_000_000_000);
    }
}
