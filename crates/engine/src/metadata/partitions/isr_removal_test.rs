//! Tests of which live replicas are removed from the ISR, when, and with what result.
//!
//! Partition states are written as `leader/replicas/ISR/ELR/adding/removing`, with `-` for no
//! leader.

use super::PendingIsrRemoval;
use crate::ids::BrokerId;
use crate::metadata::Controller;
use crate::metadata::invariants_test::Cluster;

fn pending_removals(cluster: &Cluster) -> Vec<PendingIsrRemoval> {
    Controller::new(&cluster.image, &cluster.settings).replication().pending_isr_removals()
}

/// In a cluster of brokers 1 to 4, checks which removals are pending, and the partition's state
/// after they are applied.
fn check(before: &str, stopping: &[i32], expected: &[i32], after: &str) {
    let mut cluster = Cluster::with_brokers(4).with_setting("min.insync.replicas", "2");
    cluster.set_partition(before);
    stopping.iter().for_each(|id| cluster.begin_shutdown(*id));
    let ids: Vec<i32> = pending_removals(&cluster).iter().map(|it| it.broker.0).collect();
    assert_eq!(ids, expected, "{before}");
    cluster.apply_isr_removals();
    assert_eq!(cluster.partition_state(), after, "{before}");
    assert_eq!(pending_removals(&cluster), [], "{before}");
}

#[test]
fn stopping_follower_is_removed() {
    check("1/1,2,3/1,2,3", &[], &[], "1/1,2,3/1,2,3");
    check("1/1,2,3/1,2,3", &[3], &[3], "1/1,2,3/1,2");
    check("1/1,2,3/1,2,3", &[1], &[], "1/1,2,3/1,2,3");
    check("1/1,2,3/1,2,3", &[1, 2, 3], &[2, 3], "1/1,2,3/1/2,3");
    check("1/1,2,3/1,2", &[3], &[], "1/1,2,3/1,2");
}

#[test]
fn reassigned_replica_is_removed_when_enough_remain() {
    check("4/4,2,1/1,2,4//4/1", &[], &[1], "4/4,2/2,4");
    check("4/4,2,1/1,4//4/1", &[], &[], "4/4,2,1/1,4//4/1");
    check("2/4,2,1/1,2//4/1", &[], &[], "2/4,2,1/1,2//4/1");
    check("4/4,3,2,1/1,2,3,4//3,4/1,2", &[], &[1, 2], "4/4,3/3,4");
    // A leader is not removed. Its leadership must move first.
    check("1/4,2,1/1,2,4//4/1", &[], &[], "1/4,2,1/1,2,4//4/1");
    // A stopping broker does not count toward the remaining ISR, even while it is still live.
    check("4/4,2,1/1,2,4//4/1", &[2], &[2], "4/4,2,1/1,4//4/1");
    check("4/4,2,1/1,2,4//4/1", &[1], &[1], "4/4,2/2,4");
}

#[test]
fn removal_from_an_older_leader_epoch_is_ignored() {
    let mut cluster = Cluster::with_brokers(3);
    cluster.set_partition("1/1,2,3/1,2,3");
    cluster.begin_shutdown(3);
    let removals = pending_removals(&cluster);
    cluster.run(|c| c.brokers().fence_broker(BrokerId(1), 1, true)).unwrap();
    assert_eq!(cluster.partition_state(), "2/1,2,3/2,3");
    cluster.run(|c| c.replication().remove_from_isr(&removals));
    assert_eq!(cluster.partition_state(), "2/1,2,3/2,3", "the broker may have led in between");
    cluster.apply_isr_removals();
    assert_eq!(cluster.partition_state(), "2/1,2,3/2");
}

#[test]
fn reassigned_replicas_are_removed_together() {
    let mut cluster = Cluster::with_brokers(4).with_setting("min.insync.replicas", "2");
    cluster.set_partition("4/4,3,2,1/1,2,3,4//3,4/1,2");
    let removals = pending_removals(&cluster);
    for removal in &removals {
        cluster.run(|c| c.replication().remove_from_isr(&[*removal]));
        assert_eq!(cluster.partition_state(), "4/4,3,2,1/1,2,3,4//3,4/1,2", "{removal:?}");
    }
    // A stopping broker is removed without waiting for the others, which then no longer wait for
    // it.
    cluster.begin_shutdown(1);
    cluster.run(|c| c.replication().remove_from_isr(&removals[..1]));
    assert_eq!(cluster.partition_state(), "4/4,3,2,1/2,3,4//3,4/1,2");
    cluster.apply_isr_removals();
    assert_eq!(cluster.partition_state(), "4/4,3/3,4");
}
