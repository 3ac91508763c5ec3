//! Tests of drains: immediate leadership moves, stepwise replica moves and blockers.
//!
//! Partition states are written as `leader/replicas/ISR/ELR/adding/removing`, with `-` for no
//! leader.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::{Drain, DrainBlocker, broker_loads};
use crate::ids::BrokerId;
use crate::metadata::invariants_test::{Cluster, format_partition, registration};
use crate::metadata::{
    Capacities, Controller, ForgetBrokerError, Registration, UnregisterBrokerError,
};

fn drain(cluster: &mut Cluster, id: i32, drain: impl Into<Option<Drain>>) {
    let drain = drain.into();
    cluster.run(|c| c.drains().drain_broker(BrokerId(id), drain)).unwrap();
}

fn progress(cluster: &Cluster, id: i32) -> super::DrainProgress {
    let controller = Controller::new(&cluster.image, &cluster.settings);
    controller
        .drains()
        .drain_progress(BrokerId(id), &Capacities::default())
        .expect("the broker has a drain")
}

/// Advances drains until no progress is possible, with at most `max_moves` partitions moving at
/// once.
fn run_drains(cluster: &mut Cluster, max_moves: usize) {
    let moving = |cluster: &Cluster| {
        cluster.image.reassignments().filter(|(_, _, it)| it.leader.is_some()).count()
    };
    for _ in 0..200 {
        let before = cluster.log.len();
        cluster.run(|c| c.drains().advance_drains(max_moves, &Capacities::default()));
        assert!(moving(cluster) <= max_moves);
        if cluster.log.len() == before && moving(cluster) == 0 {
            return;
        }
        cluster.catch_up();
    }
    panic!("the drain does not terminate");
}

#[test]
fn leaderships_move_immediately_and_return_when_the_drain_is_canceled() {
    let mut cluster = Cluster::with_brokers(3);
    cluster.set_partition("1/1,2,3/1,2,3");
    drain(&mut cluster, 1, Drain::Leadership);
    assert_eq!(cluster.partition_state(), "2/1,2,3/1,2,3", "the broker stays in the ISR");
    assert!(progress(&cluster, 1).is_done);
    drain(&mut cluster, 2, Drain::Leadership);
    assert_eq!(cluster.partition_state(), "3/1,2,3/1,2,3");
    drain(&mut cluster, 1, None);
    assert_eq!(cluster.partition_state(), "1/1,2,3/1,2,3");
    let before = cluster.log.len();
    drain(&mut cluster, 1, None);
    assert_eq!(cluster.log.len(), before);
    assert!(cluster.run(|c| c.drains().drain_broker(BrokerId(9), None)).is_err());
}

#[test]
fn leadership_stays_until_another_replica_is_in_sync() {
    let mut cluster = Cluster::with_brokers(3);
    cluster.set_partition("1/1,2,3/1");
    drain(&mut cluster, 1, Drain::Leadership);
    cluster.run(|c| c.drains().advance_drains(1, &Capacities::default()));
    assert_eq!(cluster.partition_state(), "1/1,2,3/1");
    let blockers = progress(&cluster, 1).blockers;
    assert_eq!(blockers.keys().collect::<Vec<_>>(), [&DrainBlocker::NoOtherInSyncReplica]);
    cluster.propose_isr(1, &[1, 3]).unwrap();
    cluster.run(|c| c.drains().advance_drains(1, &Capacities::default()));
    assert_eq!(cluster.partition_state(), "3/1,2,3/1,3");
    assert!(progress(&cluster, 1).is_done);
}

#[test]
fn drained_broker_leads_only_if_no_other_replica_can() {
    let mut cluster = Cluster::with_brokers(3);
    cluster.set_partition("3/1,2,3/1,2,3");
    drain(&mut cluster, 1, Drain::Leadership);
    cluster.run(|c| c.brokers().fence_broker(BrokerId(3), 3, true)).unwrap();
    assert_eq!(cluster.partition_state(), "2/1,2,3/1,2");
    cluster.run(|c| c.brokers().fence_broker(BrokerId(2), 2, true)).unwrap();
    assert_eq!(cluster.partition_state(), "1/1,2,3/1", "a drained leader is better than none");
}

#[test]
fn drained_broker_is_not_elected_or_given_new_leaderships() {
    let mut cluster = Cluster::with_brokers(3);
    cluster.set_partition("2/1,2,3/1,2,3");
    drain(&mut cluster, 1, Drain::Leadership);
    let preferred = Some(vec![("t".to_owned(), 0)]);
    let elected = cluster.run(|c| c.replication().elect_preferred_leaders(preferred));
    assert!(elected[0].1.is_err());
    cluster.create("new", 3, 3);
    let new = cluster.image.topic("new").unwrap();
    assert!(new.partitions.iter().all(|it| it.leader != Some(BrokerId(1)) && it.isr.len() == 3));
}

#[test]
fn restart_ends_a_leadership_drain_but_not_a_full_drain() {
    for (kind, after) in [(Drain::Leadership, None), (Drain::All, Some(Drain::All))] {
        let mut cluster = Cluster::with_brokers(2);
        drain(&mut cluster, 1, kind);
        cluster.run(|c| c.brokers().register_broker(registration(1, 1))).unwrap();
        assert_eq!(cluster.image.drain(BrokerId(1)), Some(kind), "the same process");
        let restarted = Registration { previous_epoch: 1, ..registration(1, 2) };
        cluster.run(|c| c.brokers().register_broker(restarted)).unwrap();
        assert_eq!(cluster.image.drain(BrokerId(1)), after);
    }
}

#[test]
fn replicas_move_to_the_least_loaded_broker_in_another_rack() {
    let mut cluster = Cluster::with_brokers(3);
    for (id, rack) in [(4, "a"), (5, "b"), (6, "c")] {
        let rack = Some(rack.into());
        cluster
            .run(|c| c.brokers().register_broker(Registration { rack, ..registration(id, 1) }))
            .unwrap();
        cluster.heartbeat(id);
    }
    cluster.set_partition("4/4,5/4,5");
    drain(&mut cluster, 5, Drain::All);
    cluster.run(|c| c.drains().advance_drains(10, &Capacities::default()));
    // Brokers 1 to 3 have no rack and broker 6 has its own, so all are in a different rack from
    // broker 4.
    assert_eq!(cluster.partition_state(), "4/4,1,5/4,5//1/5");
    cluster.set_partition("6/6,5,4/6,5,4");
    cluster.run(|c| c.brokers().cordon_broker(BrokerId(1), 1, true)).unwrap();
    drain(&mut cluster, 2, Drain::All);
    cluster.run(|c| c.drains().advance_drains(10, &Capacities::default()));
    assert_eq!(cluster.partition_state(), "6/6,3,4,5/6,5,4//3/5");
}

#[test]
fn concurrent_moves_are_limited() {
    let mut cluster = Cluster::with_brokers(4);
    cluster.create("a", 20, 2);
    drain(&mut cluster, 1, Drain::All);
    let replicas = broker_loads(&cluster.image)[&BrokerId(1)].replicas;
    assert_eq!(replicas, 10);
    cluster.run(|c| c.drains().advance_drains(3, &Capacities::default()));
    assert_eq!(cluster.image.reassignments().count(), 3);
    cluster.run(|c| c.drains().advance_drains(3, &Capacities::default()));
    assert_eq!(cluster.image.reassignments().count(), 3);
    cluster.catch_up();
    assert_eq!(broker_loads(&cluster.image)[&BrokerId(1)].replicas, replicas - 3);
    run_drains(&mut cluster, 3);
    assert!(
        progress(&cluster, 1).is_done && !broker_loads(&cluster.image).contains_key(&BrokerId(1))
    );
    let replica_counts: Vec<_> =
        broker_loads(&cluster.image).values().map(|load| load.replicas).collect();
    assert!(
        replica_counts.iter().max().unwrap() - replica_counts.iter().min().unwrap() <= 1,
        "{replica_counts:?}"
    );
    cluster.create("b", 4, 3);
    assert!(
        !broker_loads(&cluster.image).contains_key(&BrokerId(1)),
        "a drained broker gets no new replicas"
    );
}

#[test]
fn move_to_a_failed_broker_gets_a_new_target() {
    let mut cluster = Cluster::with_brokers(3);
    cluster.set_partition("1/1/1");
    drain(&mut cluster, 1, Drain::All);
    cluster.run(|c| c.drains().advance_drains(1, &Capacities::default()));
    assert_eq!(cluster.partition_state(), "1/2,1/1//2/1");
    cluster.run(|c| c.brokers().fence_broker(BrokerId(2), 2, true)).unwrap();
    cluster.run(|c| c.drains().advance_drains(1, &Capacities::default()));
    assert_eq!(cluster.partition_state(), "1/3,2,1/1//3,2/2,1");
    cluster.run(|c| c.brokers().fence_broker(BrokerId(3), 3, true)).unwrap();
    cluster.run(|c| c.drains().advance_drains(1, &Capacities::default()));
    assert_eq!(cluster.partition_state(), "1/3,2,1/1//3,2/2,1", "there is no other broker");
    assert!(progress(&cluster, 1).blockers.contains_key(&DrainBlocker::NoTargetBroker));
    // A reassignment that an administrator requested is left unchanged.
    cluster.set_partition("1/2,1/1//2");
    cluster.run(|c| c.drains().advance_drains(1, &Capacities::default()));
    assert_eq!(cluster.partition_state(), "1/2,1/1//2");
}

/// The reassignment was requested before its target broker was known to be permanently gone.
#[test]
fn failed_reassignment_target_can_be_drained_and_forgotten() {
    let mut cluster = Cluster::with_brokers(4);
    cluster.set_partition("1/1,2,4,3/1,2,3//4/3");
    cluster.run(|c| c.brokers().fence_broker(BrokerId(4), 4, true)).unwrap();
    drain(&mut cluster, 4, Drain::All);
    run_drains(&mut cluster, 1);
    assert_eq!(cluster.partition_state(), "1/1,2,3/1,2,3");
    assert_eq!(cluster.run(|c| c.brokers().forget_broker(BrokerId(4), None)), Ok(()));
}

#[test]
fn progress_reports_blockers() {
    let mut cluster = Cluster::with_brokers(3);
    cluster.create("a", 3, 3);
    drain(&mut cluster, 1, Drain::All);
    run_drains(&mut cluster, 10);
    let status = progress(&cluster, 1);
    let (blocker, (count, first)) = status.blockers.first_key_value().unwrap();
    assert_eq!(
        (*blocker, *count, first.to_string()),
        (DrainBlocker::NoTargetBroker, 3, "a-0".into())
    );
    cluster.run(|c| c.brokers().register_broker(registration(4, 1))).unwrap();
    cluster.heartbeat(4);
    run_drains(&mut cluster, 10);
    assert!(progress(&cluster, 1).is_done);
    let mut cluster = Cluster::with_brokers(3);
    cluster.set_partition("-/2,3/2");
    drain(&mut cluster, 3, Drain::All);
    cluster.run(|c| c.drains().advance_drains(10, &Capacities::default()));
    let blockers = progress(&cluster, 3).blockers;
    assert!(blockers.contains_key(&DrainBlocker::NoLeader), "{blockers:?}");
}

#[test]
fn only_a_stopped_broker_without_replicas_can_be_forgotten() {
    let mut cluster = Cluster::with_brokers(4);
    cluster.create("a", 4, 3);
    let forget = |cluster: &mut Cluster, epoch| {
        cluster.run(|c| c.brokers().forget_broker(BrokerId(4), epoch))
    };
    let id = BrokerId(4);
    assert_eq!(forget(&mut cluster, None), Err(UnregisterBrokerError::Running { id }.into()));
    cluster.run(|c| c.brokers().fence_broker(id, 4, true)).unwrap();
    let has_replicas = ForgetBrokerError::HasReplicas { id, replicas: 3 };
    assert_eq!(forget(&mut cluster, Some(4)), Err(has_replicas));
    // An offline broker can be drained too.
    drain(&mut cluster, 4, Drain::All);
    run_drains(&mut cluster, 2);
    assert!(matches!(forget(&mut cluster, Some(3)), Err(ForgetBrokerError::Unregister(_))));
    assert_eq!(forget(&mut cluster, Some(4)), Ok(()));
    assert!(matches!(forget(&mut cluster, None), Err(ForgetBrokerError::Unregister(_))));
    assert_eq!(cluster.image.drains().count(), 0);
}

proptest! {
    #[test]
    fn drains_terminate_without_reducing_replication(
        racks in prop::collection::vec(prop::sample::select(vec!["", "a", "b", "c"]), 2..7),
        topics in prop::collection::vec((1..6i32, 1..4i16), 1..4),
        drained in prop::collection::btree_set(0..7usize, 1..3),
        fenced in prop::collection::btree_set(0..7usize, 0..2),
        max_moves in 1..5usize,
    ) {
        let mut cluster = Cluster::with_brokers(0);
        for (id, rack) in (1..).zip(&racks) {
            let rack = (!rack.is_empty()).then(|| (*rack).into());
            let broker = Registration { rack, ..registration(id, 1) };
            cluster.run(|c| c.brokers().register_and_bootstrap(&"test".into(), broker)).unwrap();
            cluster.heartbeat(id);
        }
        for (n, (partitions, replicas)) in topics.iter().enumerate() {
            let replicas = (*replicas).min(i16::try_from(racks.len()).unwrap());
            cluster.create(&format!("topic-{n}"), *partitions, replicas);
        }
        let ids = |indexes: BTreeSet<usize>| indexes.into_iter().filter(|index| *index < racks.len()).map(|index| {
            i32::try_from(index).unwrap() + 1
        }).collect::<Vec<_>>();
        for id in ids(fenced) {
            let epoch = cluster.image.broker(BrokerId(id)).unwrap().epoch;
            cluster.run(|c| c.brokers().fence_broker(BrokerId(id), epoch, true)).unwrap();
        }
        let replication_factors: Vec<usize> = cluster.image.topics().map(|it| it.replication_factor()).collect();
        let drained = ids(drained);
        for id in &drained {
            drain(&mut cluster, *id, Drain::All);
        }
        run_drains(&mut cluster, max_moves);
        for id in &drained {
            let status = progress(&cluster, *id);
            prop_assert_eq!(status.is_done, status.blockers.is_empty(), "{:?}", status);
            prop_assert_eq!(status.is_done, !broker_loads(&cluster.image).contains_key(&BrokerId(*id)));
        }
        for (topic, factor) in cluster.image.topics().zip(replication_factors) {
            for partition in &topic.partitions {
                prop_assert!(partition.replicas.len() >= factor, "{}", format_partition(partition));
                prop_assert!(!partition.is_reassigning() || partition.leader.is_none());
            }
        }
    }
}
