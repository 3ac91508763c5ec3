//! Who is let go, when, and what becomes of the partition.

use super::PendingIsrRemoval;
use crate::ids::BrokerId;
use crate::metadata::Controller;
use crate::metadata::invariants_test::Cluster;

fn pending_removals(cluster: &Cluster) -> Vec<PendingIsrRemoval> {
    Controller { image: &cluster.image, settings: &cluster.settings }.pending_isr_removals()
}

/// Brokers 1 to 4, of which `stopping` are about to stop: who is due, and what follows if they are let go.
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
    // Who leads is not let go: it is given no more than a successor.
    check("1/4,2,1/1,2,4//4/1", &[], &[], "1/4,2,1/1,2,4//4/1");
    // Who is about to stop does not stay, however long it is still there.
    check("4/4,2,1/1,2,4//4/1", &[2], &[2], "4/4,2,1/1,4//4/1");
    check("4/4,2,1/1,2,4//4/1", &[1], &[1], "4/4,2/2,4");
}

#[test]
fn removal_from_an_older_leader_epoch_is_ignored() {
    let mut cluster = Cluster::with_brokers(3);
    cluster.set_partition("1/1,2,3/1,2,3");
    cluster.begin_shutdown(3);
    let removals = pending_removals(&cluster);
    cluster.run(|c| c.fence_broker(BrokerId(1), 1, true)).unwrap();
    assert_eq!(cluster.partition_state(), "2/1,2,3/2,3");
    cluster.run(|c| c.remove_from_isr(&removals));
    assert_eq!(cluster.partition_state(), "2/1,2,3/2,3", "it may have led in between");
    cluster.apply_isr_removals();
    assert_eq!(cluster.partition_state(), "2/1,2,3/2");
}

#[test]
fn reassigned_replicas_are_removed_together() {
    let mut cluster = Cluster::with_brokers(4).with_setting("min.insync.replicas", "2");
    cluster.set_partition("4/4,3,2,1/1,2,3,4//3,4/1,2");
    let removals = pending_removals(&cluster);
    for removal in &removals {
        cluster.run(|c| c.remove_from_isr(&[*removal]));
        assert_eq!(cluster.partition_state(), "4/4,3,2,1/1,2,3,4//3,4/1,2", "{removal:?}");
    }
    // One that stops does not wait for the others, and these wait for it no more.
    cluster.begin_shutdown(1);
    cluster.run(|c| c.remove_from_isr(&removals[..1]));
    assert_eq!(cluster.partition_state(), "4/4,3,2,1/2,3,4//3,4/1,2");
    cluster.apply_isr_removals();
    assert_eq!(cluster.partition_state(), "4/4,3/3,4");
}
