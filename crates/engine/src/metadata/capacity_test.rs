//! Tests that balancing, drains, reassignments and placement respect the brokers' capacity.

use proptest::prelude::*;

use super::*;
use crate::metadata::balance::{BalanceBlocker, Loads};
use crate::metadata::invariants_test::{Cluster, new_topic, registration};
use crate::metadata::{
    Assignment, Controller, Drain, DrainBlocker, NewPartitions, Reassignment, Registration,
};

const GIB: u64 = 1 << 30;

/// Brokers of 100 GiB, and topics `t0`, `t1` and so on with one partition each.
struct Fixture {
    cluster: Cluster,
    gib: Vec<u64>,
}

impl Fixture {
    fn new(racks: &[&str], topics: &[(&[i32], u64)]) -> Self {
        let mut cluster = Cluster::with_brokers(0);
        for (id, rack) in (1..).zip(racks) {
            let registration = Registration { rack: Some((*rack).into()), ..registration(id, 1) };
            cluster
                .run(|c| c.brokers().register_and_bootstrap(&"test".into(), registration))
                .unwrap();
            cluster.heartbeat(id);
        }
        for (number, (brokers, _)) in topics.iter().enumerate() {
            let mut topic = new_topic(&format!("t{number}"), -1, -1);
            topic.assignments = vec![Assignment { partition: 0, brokers: brokers.to_vec() }];
            cluster
                .run(|c| c.topic_creation().create_topics(vec![topic], false))
                .remove(0)
                .1
                .unwrap();
        }
        Self { cluster, gib: topics.iter().map(|(_, gib)| *gib).collect() }
    }

    fn controller(&self) -> Controller<'_> {
        Controller::new(&self.cluster.image, &self.cluster.settings)
    }

    /// Measures the disks. Replicas that are not in sync are still empty.
    fn measure(&self) -> Loads {
        let mut loads = Loads::default();
        let empty = BrokerSpace { capacity: 100 * GIB, required: 0 };
        loads.space.brokers = self.cluster.image.brokers().map(|(id, _)| (id, empty)).collect();
        for (topic, gib) in self.cluster.image.topics().zip(&self.gib) {
            let size = ReplicaSize { bytes: gib * GIB, uploaded: 0 };
            loads.sizes.insert((topic.id, 0), size.bytes);
            for id in &topic.partitions[0].isr {
                loads.space.brokers.get_mut(id).unwrap().required += size.bytes;
                loads.space.replicas.entry((topic.id, 0)).or_default().insert(*id, size);
            }
        }
        loads
    }

    /// Returns each broker's GiB when all moves have copied everything, and deleted nothing.
    fn peaks(&self) -> Vec<u64> {
        let peak = |id| {
            let topics = self.cluster.image.topics().zip(&self.gib);
            let held = topics.filter(|(topic, _)| topic.partitions[0].replicas.contains(&id));
            held.map(|(_, gib)| gib).sum()
        };
        self.cluster.image.brokers().map(|(id, _)| peak(id)).collect()
    }

    fn drain_first(&mut self, space: &Capacities) -> Vec<DrainBlocker> {
        self.cluster.run(|c| c.drains().drain_broker(BrokerId(1), Some(Drain::All))).unwrap();
        self.cluster.run(|c| c.drains().advance_drains(9, space));
        self.controller()
            .drains()
            .drain_progress(BrokerId(1), space)
            .unwrap()
            .blockers
            .into_keys()
            .collect()
    }
}

#[test]
fn balancer_names_the_replica_that_does_not_fit() {
    let it = Fixture::new(&["a"; 2], &[(&[1], 80), (&[2], 25), (&[2], 25), (&[2], 25)]);
    let mut loads = it.measure();
    let plan = it.controller().balancer().plan_balance(&loads, 9);
    assert_eq!(plan.move_count(), 0);
    assert_eq!(
        plan.no_room.unwrap().to_string(),
        "broker 1 has no room for t1-0: it needs 25600 MiB, and the broker can take 5120 MiB"
    );
    for size in loads.space.replicas.values_mut().flat_map(BTreeMap::values_mut) {
        size.uploaded = size.bytes - GIB;
    }
    assert!(
        it.controller().balancer().plan_balance(&loads, 9).move_count() > 0,
        "copies need no room"
    );
}

#[test]
fn nothing_moves_to_or_from_an_unmeasured_broker() {
    for unknown in [1, 2].map(BrokerId) {
        let mut it = Fixture::new(&["a"; 2], &[(&[1], 1), (&[1], 1)]);
        let mut loads = it.measure();
        loads.space.unknown.insert(unknown);
        let round = it.cluster.run(|c| c.balancer().advance_balance(&loads, 9));
        assert_eq!(round.blocker, Some(BalanceBlocker::UnknownSpace(unknown)));
        assert_eq!(it.drain_first(&loads.space), [DrainBlocker::UnknownSpace]);
        assert_eq!(it.peaks(), [2, 0]);
    }
}

#[test]
fn drain_counts_moves_in_progress_and_keeps_the_rack_spread() {
    let mut it = Fixture::new(&["a", "a", "b", "b"], &[(&[1, 3], 40), (&[1, 3], 40), (&[2], 40)]);
    for _ in 0..2 {
        assert_eq!(it.drain_first(&it.measure().space), [DrainBlocker::NoRoom]);
        assert_eq!(it.peaks(), [80, 80, 80, 0]);
    }
}

#[test]
fn requested_reassignments_may_fill_a_broker_but_not_overfill_it() {
    let mut it = Fixture::new(&["a"; 2], &[(&[1], 45), (&[1], 45), (&[2], 50)]);
    for _ in 0..2 {
        let to_second =
            |topic: &str| Reassignment { topic: topic.into(), index: 0, replicas: Some(vec![2]) };
        let requests = vec![to_second("t0"), to_second("t1")];
        let space = it.measure().space;
        let reply =
            it.cluster.run(|c| c.replication().alter_reassignments_within(requests, true, &space));
        assert_eq!(reply[0].1, Ok(()));
        let error = reply[1].1.as_ref().unwrap_err().to_string();
        assert!(error.starts_with("broker 2 has no room for t1-0"), "{error}");
    }
}

#[test]
fn new_partitions_use_a_full_broker_only_as_a_necessary_follower() {
    let disks = Disks { nearly_full: [BrokerId(1)].into(), ..Disks::default() };
    for (racks, replicas, is_needed) in [
        (["a", "a", "a"], 2, false),
        (["a", "b", "c"], 2, false),
        (["a", "b", "b"], 2, true),
        (["a", "a", "a"], 3, true),
    ] {
        let mut cluster = Fixture::new(&racks, &[]).cluster;
        cluster.run(|c| {
            c.topic_creation().create_topics_on(vec![new_topic("t", 3, replicas)], false, &disks)
        });
        let more = NewPartitions { topic: "t".to_owned(), count: 6, assignments: None };
        cluster
            .run(|c| c.topic_creation().create_partitions_on(vec![more], false, &disks))
            .remove(0)
            .1
            .unwrap();
        for partition in &cluster.image.topic("t").unwrap().partitions {
            assert_eq!(partition.replicas.contains(&BrokerId(1)), is_needed, "{racks:?}");
            assert_ne!(partition.leader, Some(BrokerId(1)));
        }
    }
}

proptest! {
    #[test]
    fn no_move_overfills_its_target_even_temporarily(
        racks in prop::collection::vec(prop::sample::select(vec!["a", "b"]), 4),
        topics in prop::collection::vec((prop::sample::subsequence(vec![1, 2, 3, 4], 1..3), 0..45u64), 1..10),
        is_drain: bool,
    ) {
        let topics: Vec<_> = topics.iter().map(|(brokers, gib)| (&brokers[..], *gib)).collect();
        let mut it = Fixture::new(&racks, &topics);
        for round in 0.. {
            prop_assert!(round < 100, "the moves end");
            let before = it.peaks();
            let loads = it.measure();
            if is_drain {
                it.drain_first(&loads.space);
            } else {
                it.cluster.run(|c| c.balancer().advance_balance(&loads, 9));
            }
            for (before, peak) in before.into_iter().zip(it.peaks()) {
                prop_assert!(peak <= before.max(FILL_MAX_PERCENT), "{before} to {peak}");
            }
            if it.cluster.image.reassignments().next().is_none() {
                break;
            }
            it.cluster.catch_up();
        }
        if is_drain {
            let progress = it.controller().drains().drain_progress(BrokerId(1), &it.measure().space).unwrap();
            prop_assert_eq!(progress.is_done, progress.blockers.is_empty());
        }
    }
}
