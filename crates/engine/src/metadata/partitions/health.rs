//! Statistics for monitoring: partition health, and counts of elections and ISR changes.

use crate::ids::BrokerId;

use super::ReplicationControl;
use crate::metadata::image::{Image, Partition};
use crate::metadata::record::Record;

/// Partition counts for one broker and for the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionHealth {
    /// The number of partitions that the broker leads.
    pub leaders: usize,
    /// The number of replicas on the broker, including leaders.
    pub replicas: usize,
    /// The number of partitions led by the broker that have an out-of-sync replica.
    pub under_replicated: usize,
    /// The number of partitions led by the broker that are below the minimum ISR, and so reject
    /// `acks=all` writes.
    pub under_min_isr: usize,
    /// The number of partitions in the cluster that have no leader.
    pub offline: usize,
    /// The number of partitions in the cluster that are being reassigned.
    pub reassigning: usize,
}

/// Counts of the controller's leader elections and ISR changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionChangeCounts {
    /// The number of leader elections.
    pub elections: u64,
    /// The number of elections whose leader may have lacked committed records.
    pub unclean_elections: u64,
    /// The number of ISR shrinks.
    pub isr_shrinks: u64,
    /// The number of ISR expansions.
    pub isr_expands: u64,
}

impl ReplicationControl<'_> {
    /// Computes the partition counts for broker `id` and for the cluster.
    pub fn partition_health(&self, id: BrokerId) -> PartitionHealth {
        let mut health = PartitionHealth::default();
        for topic in self.image.topics() {
            for partition in &topic.partitions {
                health.replicas += usize::from(partition.replicas.contains(&id));
                health.offline += usize::from(partition.leader.is_none());
                health.reassigning += usize::from(partition.is_reassigning());
                if partition.leader != Some(id) {
                    continue;
                }
                health.leaders += 1;
                let has_lagging_replica =
                    partition.replicas.iter().any(|id| partition.is_lagging(*id));
                health.under_replicated += usize::from(has_lagging_replica);
                let in_sync = partition.isr.len();
                let is_under_min_isr = in_sync < partition.replicas.len()
                    && in_sync < partition.effective_min_isr(self.topic_settings.min_isr(topic));
                health.under_min_isr += usize::from(is_under_min_isr);
            }
        }
        health
    }
}

impl PartitionChangeCounts {
    /// Adds the changes in `records`, which were decided against `image`.
    pub fn count(&mut self, records: &[Record], image: &Image) {
        for record in records {
            let Record::Partition { topic_id, index, partition: next } = record else { continue };
            let topic = image.topic_by_id(*topic_id);
            if let Some(before) = topic.and_then(|topic| topic.partition(*index)) {
                self.count_change(before, next);
            }
        }
    }

    fn count_change(&mut self, before: &Partition, next: &Partition) {
        let joined = |id: &BrokerId| !before.isr.contains(id);
        self.isr_expands += u64::from(next.isr.iter().any(joined));
        self.isr_shrinks += u64::from(before.isr.iter().any(|id| !next.isr.contains(id)));
        if next.leader == before.leader {
            return;
        }
        let Some(leader) = next.leader else { return };
        self.elections += 1;
        // A cleanly elected leader was in the ISR or ELR, or joins an ISR that has other members.
        let was_ineligible =
            next.isr == [leader] && joined(&leader) && !before.elr.contains(&leader);
        // An unclean recovery that records no truncation elected a replica with all committed
        // records, so that election counts as clean.
        let is_unclean = was_ineligible
            && (before.last_known_elr.is_empty() || before.truncations != next.truncations);
        self.unclean_elections += u64::from(is_unclean);
    }
}

#[cfg(test)]
mod tests {
    use crate::ids::BrokerId;
    use crate::metadata::Resource;
    use crate::metadata::invariants_test::{Cluster, parse_partition};
    use crate::metadata::*;

    #[test]
    fn partition_health_is_counted_per_broker() {
        let mut cluster = Cluster::with_brokers(3).with_setting("min.insync.replicas", "2");
        cluster.set_partition("1/1,2,3/1,2");
        let health = |cluster: &Cluster, id| {
            let controller = Controller::new(&cluster.image, &cluster.settings);
            controller.replication().partition_health(BrokerId(id))
        };
        let as_leader = PartitionHealth {
            leaders: 1,
            replicas: 1,
            under_replicated: 1,
            ..PartitionHealth::default()
        };
        assert_eq!(health(&cluster, 1), as_leader);
        let as_follower = PartitionHealth { replicas: 1, ..PartitionHealth::default() };
        assert_eq!(health(&cluster, 2), as_follower);
        cluster.run(|c| c.brokers().fence_broker(BrokerId(2), 2, true)).unwrap();
        assert_eq!(health(&cluster, 1), PartitionHealth { under_min_isr: 1, ..as_leader });
        cluster.run(|c| c.brokers().fence_broker(BrokerId(1), 1, true)).unwrap();
        assert_eq!(health(&cluster, 3), PartitionHealth { offline: 1, ..as_follower });
    }

    #[test]
    fn adding_replica_does_not_count_as_under_replicated() {
        let mut cluster = Cluster::with_brokers(2);
        cluster.set_partition("1/1,2/1//2");
        let controller = Controller::new(&cluster.image, &cluster.settings);
        let health = controller.replication().partition_health(BrokerId(1));
        assert_eq!((health.under_replicated, health.reassigning), (0, 1));
    }

    #[test]
    fn topic_with_an_invalid_setting_is_still_counted() {
        let mut cluster = Cluster::with_brokers(2);
        cluster.set_partition("1/1,2/1");
        for (key, value) in [("min.insync.replicas", "2"), ("retention.ms", "soon")] {
            let resource = Resource::Topic("t".into());
            let (key, value) = (key.into(), Some(value.into()));
            cluster.image.apply(&Record::Config { resource, key, value });
        }
        let controller = Controller::new(&cluster.image, &cluster.settings);
        assert_eq!(controller.replication().partition_health(BrokerId(1)).under_min_isr, 1);
    }

    #[test]
    fn elections_and_isr_changes_are_counted() {
        let counts = |before: &str, next: &str| {
            let mut changes = PartitionChangeCounts::default();
            changes.count_change(&parse_partition(before), &parse_partition(next));
            let PartitionChangeCounts { elections, unclean_elections, isr_shrinks, isr_expands } =
                changes;
            [elections, unclean_elections, isr_shrinks, isr_expands]
        };
        assert_eq!(counts("1/1,2/1,2", "2/1,2/2"), [1, 0, 1, 0]);
        assert_eq!(counts("2/1,2/2", "2/1,2/1,2"), [0, 0, 0, 1]);
        assert_eq!(counts("1/1,2/1", "-/1,2/1"), [0; 4], "no leader was elected");
        assert_eq!(counts("-/1,2/1", "2/1,2/2"), [1, 1, 1, 1]);
        assert_eq!(counts("-/1,2/1/2", "2/1,2/2"), [1, 0, 1, 1], "the new leader was in the ELR");
        assert_eq!(counts("1/1,2/1//2/1", "2/1,2/1,2//2/1"), [1, 0, 0, 1], "a reassignment");
    }
}
