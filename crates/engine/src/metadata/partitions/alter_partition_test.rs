//! Tests of ISR proposals and their compare-and-set checks.
//!
//! Partition states are written as `leader/replicas/ISR/ELR/adding/removing`, with `-` for no
//! leader.

use super::{AlterPartition, AlterPartitionError as E};
use crate::ids::{BrokerId, LeaderEpoch};
use crate::metadata::invariants_test::{Cluster, registration};

/// Creates three brokers, with broker 1 as the leader and broker 3 out of sync.
fn cluster() -> Cluster {
    let mut cluster = Cluster::with_brokers(3).with_setting("min.insync.replicas", "2");
    cluster.set_partition("1/1,2,3/1,2");
    cluster
}

fn proposal(cluster: &Cluster, isr: &[(i32, i64)]) -> AlterPartition {
    let topic = cluster.image.topic("t").unwrap();
    AlterPartition {
        skips_syncs: false,
        topic_id: topic.id,
        index: 0,
        leader_epoch: topic.partitions[0].leader_epoch,
        partition_epoch: topic.partitions[0].partition_epoch,
        isr: isr.iter().map(|(id, epoch)| (BrokerId(*id), *epoch)).collect(),
    }
}

fn run(cluster: &mut Cluster, request: AlterPartition) -> Result<(), E> {
    let reply = cluster.run(|c| c.replication().alter_partitions(BrokerId(1), 1, vec![request]));
    reply.unwrap().remove(0).1.map(|_| ())
}

#[test]
fn leader_expands_and_shrinks_the_isr() {
    let mut cluster = cluster();
    let expand = proposal(&cluster, &[(1, 1), (2, 2), (3, 3)]);
    assert_eq!(run(&mut cluster, expand), Ok(()));
    assert_eq!(cluster.partition_state(), "1/1,2,3/1,2,3");
    let shrink = proposal(&cluster, &[(1, -1)]);
    assert_eq!(run(&mut cluster, shrink), Ok(()));
    assert_eq!(cluster.partition_state(), "1/1,2,3/1/2,3");
    assert_eq!(cluster.image.partition("t", 0).unwrap().leader_epoch, LeaderEpoch(5));
}

#[test]
fn stale_or_invalid_proposal_is_rejected() {
    let mut cluster = cluster();
    let valid = proposal(&cluster, &[(1, 1)]);
    let mut check = |change: &dyn Fn(&mut AlterPartition), expected| {
        let mut request = valid.clone();
        change(&mut request);
        assert_eq!(run(&mut cluster, request), Err(expected));
        assert_eq!(cluster.partition_state(), "1/1,2,3/1,2");
    };
    check(&|it| it.topic_id = wire::Uuid([1; 16]), E::UnknownTopicId);
    check(&|it| it.index = 1, E::UnknownPartition);
    check(&|it| it.leader_epoch.0 += 1, E::NotController);
    check(&|it| it.partition_epoch += 1, E::NotController);
    check(&|it| it.leader_epoch.0 -= 1, E::FencedLeaderEpoch { current: LeaderEpoch(5) });
    check(&|it| it.partition_epoch -= 1, E::InvalidUpdateVersion { current: 7 });
    let with_isr = |isr: &'static [(i32, i64)]| {
        move |it: &mut AlterPartition| {
            it.isr = isr.iter().map(|(id, epoch)| (BrokerId(*id), *epoch)).collect();
        }
    };
    check(
        &with_isr(&[(1, 1), (4, 4)]),
        E::InvalidRequest("the ISR must contain only assigned replicas, without duplicates"),
    );
    check(
        &with_isr(&[(1, 1), (1, 1)]),
        E::InvalidRequest("the ISR must contain only assigned replicas, without duplicates"),
    );
    check(&with_isr(&[(2, 2)]), E::InvalidRequest("the ISR must contain the leader"));
    let ineligible = |id, reason| E::IneligibleReplica { id: BrokerId(id), reason };
    let wrong_epoch = "registered with a different broker epoch";
    check(&with_isr(&[(1, 1), (2, -1)]), ineligible(2, wrong_epoch));
    check(&with_isr(&[(1, 1), (2, 1)]), ineligible(2, wrong_epoch));
    check(&with_isr(&[(1, 2), (2, 2)]), ineligible(1, wrong_epoch));
}

#[test]
fn only_the_leader_with_its_current_broker_epoch_may_propose() {
    let mut cluster = cluster();
    let valid = proposal(&cluster, &[(1, 1)]);
    let from_follower =
        cluster.run(|c| c.replication().alter_partitions(BrokerId(2), 2, vec![valid.clone()]));
    let expected = E::InvalidRequest("only the leader can change the ISR");
    assert_eq!(from_follower.unwrap().remove(0).1, Err(expected));
    assert!(
        cluster
            .run(|c| c.replication().alter_partitions(BrokerId(1), 9, vec![valid.clone()]))
            .is_err()
    );
    let twice = cluster
        .run(|c| c.replication().alter_partitions(BrokerId(1), 1, vec![valid.clone(), valid]));
    let results: Vec<bool> = twice.unwrap().iter().map(|(_, result)| result.is_ok()).collect();
    assert_eq!(results, [true, false]);
}

#[test]
fn delayed_proposal_does_not_add_a_restarted_replica() {
    let mut cluster = cluster();
    let delayed = proposal(&cluster, &[(1, 1), (2, 2), (3, 3)]);
    cluster.run(|c| c.brokers().register_broker(registration(3, 2))).unwrap();
    let id = BrokerId(3);
    let fenced = E::IneligibleReplica { id, reason: "fenced" };
    assert_eq!(run(&mut cluster, delayed.clone()), Err(fenced));
    cluster.heartbeat(3);
    let wrong_epoch =
        E::IneligibleReplica { id, reason: "registered with a different broker epoch" };
    assert_eq!(run(&mut cluster, delayed), Err(wrong_epoch));
    cluster.begin_shutdown(3);
    let stopping = proposal(&cluster, &[(1, 1), (2, 2), (3, 4)]);
    let expected = E::IneligibleReplica { id, reason: "shutting down" };
    assert_eq!(run(&mut cluster, stopping), Err(expected));
}

#[test]
fn proposing_the_current_isr_invalidates_older_proposals() {
    let mut cluster = cluster();
    let delayed = proposal(&cluster, &[(1, 1), (2, 2), (3, 3)]);
    let barrier = proposal(&cluster, &[(1, 1), (2, 2)]);
    assert_eq!(run(&mut cluster, barrier), Ok(()));
    assert_eq!(run(&mut cluster, delayed), Err(E::InvalidUpdateVersion { current: 8 }));
}

#[test]
fn leader_being_reassigned_is_replaced_but_stays_in_the_isr() {
    let mut cluster = Cluster::with_brokers(3).with_setting("min.insync.replicas", "2");
    cluster.set_partition("1/3,2,1/1,2//3/1");
    let last = proposal(&cluster, &[(1, 1), (2, 2), (3, 3)]);
    assert_eq!(run(&mut cluster, last), Err(E::NewLeaderElected));
    assert_eq!(cluster.partition_state(), "3/3,2,1/1,2,3//3/1");
    cluster.propose_isr(3, &[1, 2, 3]).unwrap();
    assert_eq!(
        cluster.partition_state(),
        "3/3,2,1/1,2,3//3/1",
        "the old leader may not know of the change yet"
    );
}

#[test]
fn stopping_broker_may_stay_in_the_isr_but_not_join_it() {
    let mut cluster = Cluster::with_brokers(3);
    cluster.set_partition("1/1,2,3/1,2");
    cluster.begin_shutdown(2);
    cluster.propose_isr(1, &[1, 2, 3]).unwrap();
    assert_eq!(cluster.partition_state(), "1/1,2,3/1,2,3");
    cluster.propose_isr(1, &[1, 3]).unwrap();
    let result = cluster.propose_isr(1, &[1, 2, 3]);
    assert!(matches!(result, Err(E::IneligibleReplica { .. })), "{result:?}");
}

#[test]
fn damaged_replica_leaves_isr_and_elr_if_others_remain() {
    for (before, id, after) in [
        ("1/1,2,3/1,2,3", 3, "1/1,2,3/1,2"),
        ("1/1,2,3/1,2", 3, "1/1,2,3/1,2"),
        ("1/1,2,3/1/2", 2, "1/1,2,3/1"),
        ("3/1,2,3/3/1,2", 1, "3/1,2,3/3/2"),
    ] {
        let mut cluster = Cluster::with_brokers(3).with_setting("min.insync.replicas", "2");
        cluster.set_partition(before);
        // A damage report is accepted even with a stale partition epoch.
        let damaged = AlterPartition { partition_epoch: 0, ..proposal(&cluster, &[]) };
        let epoch = i64::from(id);
        let reply =
            cluster.run(|c| c.replication().alter_partitions(BrokerId(id), epoch, vec![damaged]));
        assert!(reply.unwrap().remove(0).1.is_ok());
        assert_eq!(cluster.partition_state(), after, "{id} of {before}");
    }
    let mut cluster = Cluster::with_brokers(4);
    cluster.set_partition("1/1,2,3/1,2,3");
    let damaged = proposal(&cluster, &[]);
    let reply = cluster.run(|c| c.replication().alter_partitions(BrokerId(4), 4, vec![damaged]));
    let expected = E::InvalidRequest("the broker is not a replica of the partition");
    assert_eq!(reply.unwrap().remove(0).1, Err(expected));
}

/// If the replica stayed leader, the partition would appear available, and an administrator could
/// not elect another leader.
#[test]
fn unreadable_replica_loses_leadership_even_as_the_last_isr_member() {
    for (before, after) in [
        ("1/1,2,3/1", "-/1,2,3/"),
        ("1/1,2,3/1/2", "2/1,2,3/2"),
        ("1/1,2,3/1,2", "2/1,2,3/2"),
        ("2/1,2,3/2,3", "2/1,2,3/2,3"),
        ("1/1/1", "1/1/1"),
    ] {
        let mut cluster = Cluster::with_brokers(3).with_setting("min.insync.replicas", "2");
        cluster.set_partition(before);
        let partition_epoch = AlterPartition::UNREADABLE;
        let unreadable = AlterPartition { partition_epoch, ..proposal(&cluster, &[]) };
        assert_eq!(run(&mut cluster, unreadable), Ok(()), "{before}");
        assert_eq!(cluster.partition_state(), after, "{before}");
        let elected = cluster.elect_unclean(None);
        assert_eq!(elected.len(), usize::from(after.starts_with('-')), "{before}");
        assert!(!cluster.partition_state().starts_with('-'), "{before}");
    }
}

#[test]
fn damaged_leader_leaves_the_isr_after_learning_of_its_successor() {
    let mut cluster = Cluster::with_brokers(3).with_setting("min.insync.replicas", "2");
    cluster.set_partition("1/1,2,3/1,2,3");
    let as_leader = proposal(&cluster, &[]);
    assert_eq!(run(&mut cluster, as_leader.clone()), Ok(()));
    assert_eq!(
        cluster.partition_state(),
        "2/1,2,3/1,2,3",
        "the old leader may still report its high watermark"
    );
    // The response is lost, and the broker retries.
    let current = LeaderEpoch(as_leader.leader_epoch.0 + 1);
    assert_eq!(run(&mut cluster, as_leader), Err(E::FencedLeaderEpoch { current }));
    assert_eq!(cluster.partition_state(), "2/1,2,3/1,2,3");
    let as_follower = proposal(&cluster, &[]);
    assert_eq!(run(&mut cluster, as_follower), Ok(()));
    assert_eq!(cluster.partition_state(), "2/1,2,3/2,3");
    for sole_isr_member in ["1/1,2,3/1", "1/1,2,3/1/2"] {
        cluster.set_partition(sole_isr_member);
        let as_leader = proposal(&cluster, &[]);
        assert_eq!(
            run(&mut cluster, as_leader),
            Err(E::InvalidRequest("no other replica is eligible to become leader"))
        );
        assert_eq!(cluster.partition_state(), sole_isr_member);
    }
}
