//! Tests of starting, completing and canceling reassignments.
//!
//! Partition states are written as `leader/replicas/ISR/ELR/adding/removing`, with `-` for no
//! leader.

use super::{ReassignError as E, Reassignment};
use crate::ids::BrokerId;
use crate::metadata::invariants_test::Cluster;

fn run(cluster: &mut Cluster, replicas: Option<&[i32]>) -> Result<(), E> {
    let replicas = replicas.map(<[i32]>::to_vec);
    let request = Reassignment { topic: "t".to_owned(), index: 0, replicas };
    cluster.run(|c| c.replication().alter_reassignments(vec![request], true)).remove(0).1
}

/// Reassigns the partition to `target`, and checks its state before and after all replicas catch
/// up.
fn check(before: &str, target: &[i32], started: &str, completed: &str) {
    let mut cluster = Cluster::with_brokers(6).with_setting("min.insync.replicas", "2");
    cluster.set_partition(before);
    assert_eq!(run(&mut cluster, Some(target)), Ok(()), "{before}");
    assert_eq!(cluster.partition_state(), started, "{before}");
    if started != completed {
        let reassigning: Vec<i32> =
            cluster.image.reassignments().map(|(_, index, _)| index).collect();
        assert_eq!(reassigning, [0]);
        cluster.catch_up();
        assert_eq!(cluster.partition_state(), completed, "{before}");
    }
    assert_eq!(cluster.image.reassignments().count(), 0);
}

#[test]
fn reassignment_moves_replicas_and_changes_their_number() {
    check("1/1,2,3/1,2,3", &[4, 5, 6], "1/4,5,6,1,2,3/1,2,3//4,5,6/1,2,3", "4/4,5,6/4,5,6");
    check("1/1,2,3/1,2,3", &[2, 3, 4], "1/2,3,4,1/1,2,3//4/1", "2/2,3,4/2,3,4");
    check("1/1/1", &[1, 2, 3], "1/1,2,3/1//2,3", "1/1,2,3/1,2,3");
    check("1/1,2,3/1,2,3", &[2, 3], "1/2,3,1/1,2,3///1", "2/2,3/2,3");
    check("1/1,2,3/1,2,3", &[3, 2, 1], "1/3,2,1/1,2,3", "1/3,2,1/1,2,3");
    // Too few of the remaining replicas are in sync.
    check("1/1,2,3/1,2", &[1, 3], "1/1,3,2/1,2///2", "1/1,3/1,3");
}

/// The remaining replica may be the one whose sync was not awaited.
#[test]
fn reassignment_to_fewer_than_three_replicas_waits_for_the_leaders_confirmation() {
    for before in ["1/1,2,3/1,2,3", "1/1,2,3/1/2"] {
        let mut cluster = Cluster::with_brokers(3).with_setting("min.insync.replicas", "2");
        cluster.set_partition(before);
        assert_eq!(run(&mut cluster, Some(&[1])), Ok(()));
        cluster.apply_isr_removals();
        let partition = cluster.image.partition("t", 0).unwrap();
        assert!(partition.replicas.len() == 3 && !partition.may_skip_slowest_sync(), "{before}");
        let isr: Vec<i32> = partition.isr.iter().map(|id| id.0).collect();
        assert_eq!(cluster.propose_isr(1, &isr), Ok(()));
        cluster.apply_isr_removals();
        assert_eq!(cluster.partition_state(), "1/1/1", "{before}");
    }
}

#[test]
fn second_reassignment_replaces_the_first() {
    let first = "1/4,2,1/1,2//4/1";
    check(first, &[4, 5], "1/4,5,2,1/1,2//4,5/2,1", "4/4,5/4,5");
    check(first, &[1, 2], "1/1,2/1,2", "1/1,2/1,2");
    // A replica that is dropped from the target stays in `adding`, because it is not an original
    // replica.
    check(first, &[5, 2], "1/5,2,4,1/1,2//5,4/4,1", "5/5,2/5,2");
}

#[test]
fn canceled_reassignment_restores_the_original_replicas() {
    for (before, cancelled, completed) in [
        ("1/4,2,1/1,2//4/1", "1/2,1/1,2", "1/2,1/2,1"),
        // An added replica that is in sync may have led, so it is removed like any other reassigned
        // replica.
        ("1/4,5,2,1/1,2,4//4,5/1", "1/2,1,4,5/1,2,4//4,5/4,5", "1/2,1/2,1"),
        ("4/4,5,2,1/1,2,4//4,5/1", "2/2,1,4,5/1,2,4//4,5/4,5", "2/2,1/2,1"),
        // The committed records are on replicas 1 and 3, so 3 is removed only once 2 has them.
        ("1/3,4,1,2/1,3//3,4/1,2", "1/1,2,3,4/1,3//3,4/3,4", "1/1,2/1,2"),
    ] {
        let mut cluster = Cluster::with_brokers(5).with_setting("min.insync.replicas", "2");
        cluster.set_partition(before);
        assert_eq!(run(&mut cluster, None), Ok(()));
        assert_eq!(cluster.partition_state(), cancelled, "{before}");
        if cluster.image.reassignments().count() > 0 {
            assert_eq!(run(&mut cluster, None), Ok(()), "canceling again changes nothing");
            assert_eq!(cluster.partition_state(), cancelled, "{before}");
        }
        cluster.catch_up();
        assert_eq!(cluster.partition_state(), completed, "{before}");
        assert_eq!(run(&mut cluster, None), Err(E::NotInProgress));
    }
}

#[test]
fn invalid_reassignments_are_rejected() {
    let mut cluster = Cluster::with_brokers(3);
    cluster.set_partition("1/1,2/1,2");
    for bad in [&[][..], &[1, 1], &[1, 9]] {
        assert!(matches!(run(&mut cluster, Some(bad)), Err(E::InvalidAssignment(_))), "{bad:?}");
    }
    let request = |topic: &str, index, replicas: &[i32]| Reassignment {
        topic: topic.to_owned(),
        index,
        replicas: Some(replicas.to_vec()),
    };
    let requests = vec![
        request("no", 0, &[1]),
        request("t", 1, &[1]),
        request("t", 0, &[1]),
        request("t", 0, &[3, 1]),
    ];
    let reply = cluster.run(|c| c.replication().alter_reassignments(requests, false));
    let results: Vec<Result<(), E>> = reply.into_iter().map(|(_, result)| result).collect();
    let factor_error = E::ReplicationFactor { current: 2, found: 1 };
    let expected =
        [E::UnknownPartition, E::UnknownPartition, factor_error, E::Duplicate].map(Err::<(), E>);
    assert_eq!(results, expected);
    assert_eq!(cluster.image.partition("t", 0).unwrap().leader, Some(BrokerId(1)));
}
