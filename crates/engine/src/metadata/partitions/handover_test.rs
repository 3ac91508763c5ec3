//! Tests of which leader changes are deferred, and when they are completed.
//!
//! Partition states are written as `leader/replicas/ISR/ELR/adding/removing`.

use super::{Handover, HandoverAttempt};
use crate::ids::BrokerId;
use crate::metadata::invariants_test::Cluster;
use crate::metadata::{Controller, Record, ReplicationControl};

fn cluster_with(partition: &str) -> Cluster {
    let mut cluster = Cluster::with_brokers(4).with_setting("min.insync.replicas", "2");
    cluster.set_partition(partition);
    cluster
}

fn replication(cluster: &Cluster) -> ReplicationControl<'_> {
    ReplicationControl::new(&cluster.image, &cluster.settings)
}

/// Applies a decision without its handovers, and returns them.
fn decide(
    cluster: &mut Cluster,
    decision: impl Fn(Controller<'_>) -> Vec<Record>,
) -> Vec<Handover> {
    let mut records = decision(Controller::new(&cluster.image, &cluster.settings));
    let handovers = replication(cluster).defer_handovers(&mut records);
    records.iter().for_each(|record| cluster.image.apply(record));
    handovers
}

fn elect(cluster: &mut Cluster) -> HandoverAttempt {
    let handovers = decide(cluster, |it| it.replication().elect_preferred_leaders(None).records);
    handovers[0].attempt(&cluster.image).unwrap()
}

fn fence(cluster: &mut Cluster, id: i32) -> Vec<Handover> {
    let epoch = cluster.image.broker(BrokerId(id)).unwrap().epoch;
    decide(cluster, |it| it.brokers().fence_broker(BrokerId(id), epoch, true).records)
}

fn complete(cluster: &mut Cluster, attempt: HandoverAttempt) -> String {
    let records = replication(cluster).complete_handovers(&[attempt]).records;
    records.iter().for_each(|record| cluster.image.apply(record));
    cluster.partition_state()
}

#[test]
fn election_takes_effect_when_the_leader_has_confirmed() {
    let mut cluster = cluster_with("1/2,1,3/1,2,3");
    let attempt = elect(&mut cluster);
    assert_eq!(cluster.partition_state(), "1/2,1,3/1,2,3");
    assert_eq!(elect(&mut cluster), attempt, "repeating it keeps the confirmation valid");
    assert_eq!(complete(&mut cluster, attempt), "2/2,1,3/1,2,3");
    assert_eq!(attempt.handover.attempt(&cluster.image), None);
}

#[test]
fn failover_is_not_deferred() {
    let mut cluster = cluster_with("1/1,2,3/1,2,3");
    assert_eq!(fence(&mut cluster, 1), []);
    assert_eq!(cluster.partition_state(), "2/1,2,3/2,3");
}

#[test]
fn confirmation_does_not_outlive_its_partition_epoch() {
    let mut cluster = cluster_with("1/2,1,3/1,2,3");
    let stale = elect(&mut cluster);
    fence(&mut cluster, 3);
    assert_eq!(complete(&mut cluster, stale), "1/2,1,3/1,2");
    let fresh = stale.handover.attempt(&cluster.image).unwrap();
    assert_eq!(complete(&mut cluster, fresh), "2/2,1,3/1,2");
}

#[test]
fn handover_ends_when_the_successor_fails() {
    let mut cluster = cluster_with("1/2,1,3/1,2,3");
    let attempt = elect(&mut cluster);
    fence(&mut cluster, 2);
    assert_eq!(attempt.handover.attempt(&cluster.image), None);
}

#[test]
fn new_controller_finds_the_handover_of_a_reassignment() {
    let mut cluster = cluster_with("1/4,3,2,1/1,2,3,4//3,4/1,2");
    assert_eq!(replication(&cluster).pending_isr_removals(), []);
    let handovers = decide(&mut cluster, |it| it.replication().reevaluate_partitions().records);
    let attempt = handovers[0].attempt(&cluster.image).unwrap();
    assert_eq!(complete(&mut cluster, attempt), "4/4,3,2,1/1,2,3,4//3,4/1,2");
}
