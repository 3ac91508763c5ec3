//! Tests of what a degraded broker loses, and what it keeps.
//!
//! Partition states are written as `leader/replicas/ISR/ELR`.

use wire::private::health::DegradedReason::{self, DiskStalled, Unreachable};

use super::DegradedBroker;
use crate::ids::BrokerId;
use crate::metadata::invariants_test::{Cluster, registration};
use crate::metadata::{AlterPartitionError, Degradation};

fn cluster_with(partition: &str) -> Cluster {
    let mut cluster = Cluster::with_brokers(4).with_setting("min.insync.replicas", "2");
    cluster.set_partition(partition);
    cluster
}

fn degrade(cluster: &mut Cluster, ids: &[i32], reason: DegradedReason) {
    let degraded = ids.iter().map(|id| DegradedBroker {
        id: BrokerId(*id),
        epoch: cluster.image.broker(BrokerId(*id)).unwrap().epoch,
        degradation: Degradation { reason, relapses: 0 },
    });
    let degraded: Vec<DegradedBroker> = degraded.collect();
    cluster.run(|c| c.brokers().set_degraded(&degraded));
    cluster.apply_isr_removals();
}

fn degraded_ids(cluster: &Cluster) -> Vec<i32> {
    cluster.image.degradations().map(|(id, _)| id.0).collect()
}

#[test]
fn degraded_broker_loses_only_what_others_can_take() {
    let cases: [(&str, &[i32], DegradedReason, &str); 10] = [
        ("1/1,2,3/1,2,3", &[1], DiskStalled, "2/1,2,3/2,3"),
        ("1/1,2,3/1,2,3", &[2], DiskStalled, "1/1,2,3/1,3"),
        ("1/1,2,3/1,2,3", &[4], DiskStalled, "1/1,2,3/1,2,3"),
        ("1/1,2,3/1,2", &[1], DiskStalled, "2/1,2,3/1,2"),
        ("1/1,2,3/1,2", &[2], DiskStalled, "1/1,2,3/1,2"),
        ("1/1,2,3/1,2,3", &[1, 2], DiskStalled, "3/1,2,3/1,2,3"),
        ("1/1,2/1,2", &[1, 2], DiskStalled, "1/1,2/1,2"),
        ("1/1/1", &[1], Unreachable, "1/1/1"),
        ("1/1,2,3/1/2,3", &[1], DiskStalled, "1/1,2,3/1/2,3"),
        ("1/1,2,3/1/2,3", &[1], Unreachable, "2/1,2,3/2/1,3"),
    ];
    for (before, ids, reason, after) in cases {
        let mut cluster = cluster_with(before);
        degrade(&mut cluster, ids, reason);
        assert_eq!(cluster.partition_state(), after, "{before}, {ids:?}");
        let records = cluster.log.len();
        degrade(&mut cluster, ids, reason);
        assert_eq!(cluster.log.len(), records, "{before}, {ids:?}: the result is stable");
    }
}

#[test]
fn degraded_broker_joins_an_isr_only_where_it_is_needed() {
    let mut cluster = cluster_with("1/1,2,3/1,2,3");
    degrade(&mut cluster, &[3], DiskStalled);
    let refusal = AlterPartitionError::IneligibleReplica { id: BrokerId(3), reason: "degraded" };
    assert_eq!(cluster.propose_isr(1, &[1, 2, 3]), Err(refusal));
    cluster.propose_isr(1, &[1]).unwrap();
    cluster.propose_isr(1, &[1, 3]).unwrap();
    cluster.propose_isr(1, &[1, 3, 2]).unwrap();
    cluster.apply_isr_removals();
    assert_eq!(cluster.partition_state(), "1/1,2,3/1,2");
    degrade(&mut cluster, &[], DiskStalled);
    cluster.propose_isr(1, &[1, 2, 3]).unwrap();
}

#[test]
fn restart_ends_the_degradation() {
    let mut cluster = cluster_with("1/1,2,3/1,2,3");
    degrade(&mut cluster, &[3], DiskStalled);
    cluster.run(|c| c.brokers().register_broker(registration(3, 1))).unwrap();
    assert_eq!(degraded_ids(&cluster), [3], "the same process has registered again");
    cluster.run(|c| c.brokers().register_broker(registration(3, 2))).unwrap();
    assert_eq!(degraded_ids(&cluster), [0; 0]);
}
