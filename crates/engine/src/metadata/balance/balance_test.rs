//! Tests that plans reach their goals, preserve earlier goals and terminate.

use std::collections::BTreeMap;
use std::time::Duration;

use proptest::prelude::*;

use super::{
    BYTES_TOLERANCE, BalanceBlocker, BalanceRound, Balancer, BrokerUsage, Loads, PartitionSizes,
};
use crate::ids::BrokerId;
use crate::metadata::invariants_test::{Cluster, new_topic, registration};
use crate::metadata::{AlterPartition, Assignment, Drain, Image, Lease, Partition, Registration};

const GIB: u64 = 1 << 30;

/// Creates brokers with IDs from 1 in these racks. An empty string means no rack.
fn with_racks(racks: &[&str]) -> Cluster {
    let mut cluster = Cluster::with_brokers(0);
    (1..).zip(racks).for_each(|(id, rack)| join(&mut cluster, id, rack));
    cluster
}

fn join(cluster: &mut Cluster, id: i32, rack: &str) {
    let rack = (!rack.is_empty()).then(|| rack.into());
    cluster
        .run(|c| c.brokers().register_broker(Registration { rack, ..registration(id, 1) }))
        .unwrap();
    cluster.heartbeat(id);
}

/// Creates a topic with an explicit replica assignment, such as `1,2/2,3`.
fn create_assigned(cluster: &mut Cluster, name: &str, replicas: &str) {
    let ids = |list: &str| list.split(',').map(|id| id.parse().unwrap()).collect();
    let assignments = (0..)
        .zip(replicas.split('/'))
        .map(|(index, list)| Assignment { partition: index, brokers: ids(list) });
    let mut topic = new_topic(name, -1, -1);
    topic.assignments = assignments.collect();
    let reply = cluster.run(|c| c.topic_creation().create_topics(vec![topic], false));
    assert!(reply[0].1.is_ok(), "{reply:?}");
}

fn replicas(cluster: &Cluster, name: &str) -> String {
    let ids =
        |it: &Partition| it.replicas.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    let topic = cluster.image.topic(name).unwrap();
    topic.partitions.iter().map(ids).collect::<Vec<_>>().join("/")
}

fn balancer(cluster: &Cluster) -> Balancer<'_> {
    Balancer::new(&cluster.image, &cluster.settings)
}

/// Assigns sizes in GiB to the partitions, with the topics in name order.
fn sizes(cluster: &Cluster, gib: &[u64]) -> Loads {
    let topics = cluster.image.topics();
    let keys = topics.flat_map(|it| (0..).zip(&it.partitions).map(|(index, _)| (it.id, index)));
    with_sizes(keys.zip(gib).map(|(key, gib)| (key, gib * GIB)).collect())
}

fn with_sizes(sizes: PartitionSizes) -> Loads {
    Loads { sizes, ..Loads::default() }
}

/// Assigns write rates in MiB/s to the partitions, with the topics in name order.
fn rates(cluster: &Cluster, mib: &[u64]) -> Loads {
    let rates =
        sizes(cluster, mib).sizes.into_iter().map(|(key, bytes)| (key, bytes >> 10)).collect();
    Loads { rates, ..Loads::default() }
}

fn set_leader_rack(cluster: &mut Cluster, topic: &str, rack: &str) {
    let resource = crate::metadata::Resource::Topic(topic.into());
    cluster.image.apply(&crate::metadata::Record::Config {
        resource,
        key: "klamm.leader.rack".into(),
        value: Some(rack.into()),
    });
}

fn leaders(cluster: &Cluster, topic: &str) -> Vec<i32> {
    cluster.image.topic(topic).unwrap().partitions.iter().map(|it| it.leader.unwrap().0).collect()
}

/// Runs the balancer to completion, and returns the number of replicas moved.
fn balance(cluster: &mut Cluster, sizes: &Loads, max_moves: usize) -> usize {
    let mut moved = 0;
    for _ in 0..10_000 {
        let BalanceRound { blocker, started } =
            cluster.run(|c| c.balancer().advance_balance(sizes, max_moves));
        assert_eq!(blocker, None);
        if started == 0 {
            return moved;
        }
        let added = cluster.image.reassignments().map(|(_, _, it)| it.adding.len());
        let added: usize = added.sum();
        assert!(added <= max_moves, "{added} replicas at once");
        moved += added;
        cluster.catch_up();
    }
    panic!("balancing does not terminate");
}

fn usage(cluster: &Cluster, sizes: &Loads) -> BTreeMap<BrokerId, BrokerUsage> {
    let plan = balancer(cluster).plan_balance(sizes, 0);
    plan.usage.into_iter().map(|(id, (current, _))| (id, current)).collect()
}

/// Returns the difference between the highest and lowest value among the brokers.
fn spread_of(usage: &BTreeMap<BrokerId, BrokerUsage>, metric: impl Fn(&BrokerUsage) -> u64) -> u64 {
    let (min, max) = (usage.values().map(&metric).min(), usage.values().map(&metric).max());
    max.unwrap_or(0) - min.unwrap_or(0)
}

fn count(share: &BrokerUsage) -> u64 {
    share.replicas as u64
}

fn preferred(share: &BrokerUsage) -> u64 {
    share.preferred as u64
}

/// Returns the number of racks that each partition's replicas span.
fn racks(image: &Image) -> Vec<usize> {
    let rack = |id: &BrokerId| image.broker(*id).unwrap().rack.clone();
    let rack_count = |it: &Partition| {
        it.replicas.iter().map(rack).collect::<std::collections::BTreeSet<_>>().len()
    };
    image.topics().flat_map(|topic| topic.partitions.iter().map(rack_count)).collect()
}

#[test]
fn new_broker_gets_its_share_with_the_fewest_moves() {
    let mut cluster = Cluster::with_brokers(3);
    cluster.create("a", 12, 2);
    cluster.create("b", 12, 2);
    join(&mut cluster, 4, "");
    assert_eq!(balance(&mut cluster, &Loads::default(), 5), 12, "a quarter of 48");
    let usage = usage(&cluster, &Loads::default());
    assert!(usage.values().all(|it| (it.replicas, it.preferred) == (12, 6)), "{usage:?}");
    let leader_count = |id| {
        let all = cluster.image.topics().flat_map(|it| &it.partitions);
        all.filter(|it| it.leader == Some(BrokerId(id))).count()
    };
    assert_eq!([1, 2, 3, 4].map(leader_count), [6; 4]);
    let per_topic = ["a", "b"].map(|name| {
        let partitions = &cluster.image.topic(name).unwrap().partitions;
        partitions.iter().filter(|it| it.replicas.contains(&BrokerId(4))).count()
    });
    assert_eq!(per_topic, [6, 6], "replicas come from both topics");
}

#[test]
fn a_new_topic_is_led_in_its_leader_rack() {
    let mut cluster = with_racks(&["a", "b", "c"]);
    let mut topic = new_topic("t", 6, 2);
    topic.configs = vec![("klamm.leader.rack".into(), Some("b".into()))];
    assert!(cluster.run(|c| c.topic_creation().create_topics(vec![topic], false))[0].1.is_ok());
    assert_eq!(leaders(&cluster, "t"), [2; 6]);
    assert_eq!(racks(&cluster.image), [2; 6]);
}

#[test]
fn replicas_in_the_same_rack_are_spread_first() {
    let mut cluster = with_racks(&["a", "a", "b", "b"]);
    create_assigned(&mut cluster, "t", "1,2/2,1/1,3/2,4");
    balance(&mut cluster, &Loads::default(), 2);
    assert!(racks(&cluster.image).iter().all(|racks| *racks == 2));
    assert_eq!(spread_of(&usage(&cluster, &Loads::default()), count), 0);
}

#[test]
fn sole_broker_of_a_rack_keeps_all_its_replicas() {
    let mut cluster = with_racks(&["a", "b", "b", "b"]);
    create_assigned(&mut cluster, "t", "1,2/1,2/1,2/1,2/1,2/1,2");
    balance(&mut cluster, &Loads::default(), 2);
    assert!(racks(&cluster.image).iter().all(|racks| *racks == 2));
    let per_broker: Vec<usize> =
        usage(&cluster, &Loads::default()).values().map(|it| it.replicas).collect();
    assert_eq!(per_broker, [6, 2, 2, 2]);
}

#[test]
fn large_partitions_are_swapped_with_small_ones() {
    let mut cluster = Cluster::with_brokers(2);
    create_assigned(&mut cluster, "t", "1/1/1/2/2/2");
    let sizes = sizes(&cluster, &[40, 40, 40, 0, 0, 20]);
    assert_eq!(balance(&mut cluster, &sizes, 2), 2, "one swap");
    let usage = usage(&cluster, &sizes);
    assert_eq!((spread_of(&usage, count), spread_of(&usage, |it| it.bytes)), (0, 20 * GIB));
    // A difference within the tolerance causes no move.
    let mut cluster = Cluster::with_brokers(2);
    create_assigned(&mut cluster, "t", "1/2");
    let small = BTreeMap::from([((cluster.image.topic("t").unwrap().id, 0), BYTES_TOLERANCE)]);
    assert_eq!(balance(&mut cluster, &with_sizes(small), 2), 0);
}

#[test]
fn balancing_counts_picks_replicas_that_also_balance_bytes() {
    let mut cluster = Cluster::with_brokers(2);
    create_assigned(&mut cluster, "t", "1/1/1/1");
    let sizes = sizes(&cluster, &[90, 10, 30, 50]);
    assert_eq!(balance(&mut cluster, &sizes, 2), 2);
    let usage = usage(&cluster, &sizes);
    assert_eq!((spread_of(&usage, count), spread_of(&usage, |it| it.bytes)), (0, 20 * GIB));
    let mut cluster = Cluster::with_brokers(2);
    create_assigned(&mut cluster, "t", "1/1/1/1");
    let even = self::sizes(&cluster, &[30, 10, 10, 30]);
    balance(&mut cluster, &even, 2);
    assert_eq!(spread_of(&self::usage(&cluster, &even), |it| it.bytes), 0);
}

#[test]
fn preferred_leadership_moves_along_a_chain_of_brokers() {
    // Broker 1 leads two more partitions than broker 3, and shares none with it.
    let mut cluster = Cluster::with_brokers(4);
    create_assigned(&mut cluster, "t", "1,2/1,2/1,4/4,1/4,3/3,4/2,3/2,3");
    assert_eq!(balance(&mut cluster, &Loads::default(), 2), 0, "no replica is moved");
    assert_eq!(spread_of(&usage(&cluster, &Loads::default()), preferred), 0);
}

#[test]
fn each_topic_is_spread_even_if_the_totals_are_even() {
    let mut cluster = Cluster::with_brokers(2);
    create_assigned(&mut cluster, "a", "1/1");
    create_assigned(&mut cluster, "b", "2/2");
    create_assigned(&mut cluster, "c", "1,2/1,2");
    create_assigned(&mut cluster, "d", "2,1/2,1");
    assert_eq!(balance(&mut cluster, &Loads::default(), 2), 2);
    for topic in ["a", "b", "c", "d"] {
        assert_eq!(leaders(&cluster, topic).iter().sum::<i32>(), 3, "{topic}");
    }
}

#[test]
fn busy_partitions_get_different_leaders_and_noise_moves_nothing() {
    let mut cluster = Cluster::with_brokers(3);
    create_assigned(&mut cluster, "t", &["1,2,3/2,3,1/3,1,2"; 4].join("/"));
    let skewed = rates(&cluster, &[30, 1, 1, 20, 1, 1, 20, 1, 1, 14, 0, 0]);
    assert_eq!(balance(&mut cluster, &skewed, 2), 0);
    let busiest = usage(&cluster, &skewed).values().map(|it| it.bytes_per_second).max().unwrap();
    assert!(busiest <= (30 << 20) * 115 / 100, "{:?}", usage(&cluster, &skewed));
    for noisy in
        [[31, 1, 1, 19, 1, 1, 20, 1, 1, 14, 0, 0], [29, 1, 1, 20, 1, 1, 21, 1, 1, 14, 0, 0]]
    {
        assert_eq!(balancer(&cluster).plan_balance(&rates(&cluster, &noisy), 2).leaders, []);
    }
}

#[test]
fn one_dominant_partition_causes_no_moves_without_a_gain() {
    let mut cluster = Cluster::with_brokers(3);
    create_assigned(&mut cluster, "t", &["1,2,3/2,3,1/3,1,2"; 2].join("/"));
    assert_eq!(
        balancer(&cluster).plan_balance(&rates(&cluster, &[500, 1, 1, 1, 1, 1]), 2).leaders,
        []
    );
}

#[test]
fn a_larger_disk_gets_a_larger_share() {
    let mut cluster = Cluster::with_brokers(2);
    create_assigned(&mut cluster, "t", &["1/2"; 6].join("/"));
    let mut loads = sizes(&cluster, &[10; 12]);
    loads.capacities = [(BrokerId(1), 100 * GIB), (BrokerId(2), 105 * GIB)].into();
    assert_eq!(balance(&mut cluster, &loads, 2), 0);
    loads.capacities.insert(BrokerId(2), 300 * GIB);
    balance(&mut cluster, &loads, 2);
    assert_eq!(
        usage(&cluster, &loads).values().map(|it| it.bytes / GIB).collect::<Vec<_>>(),
        [30, 90]
    );
}

#[test]
fn a_topic_leads_in_its_rack_and_gets_replicas_there() {
    let mut cluster = with_racks(&["a", "b", "c"]);
    create_assigned(&mut cluster, "t", "1,2/2,3/3,1");
    set_leader_rack(&mut cluster, "t", "b");
    assert_eq!(cluster.run(|c| c.balancer().restore_leader_racks()), 1);
    assert_eq!(
        (leaders(&cluster, "t"), cluster.run(|c| c.balancer().restore_leader_racks())),
        (vec![2, 2, 3], 0)
    );
    balance(&mut cluster, &Loads::default(), 2);
    assert_eq!(leaders(&cluster, "t"), [2, 2, 2]);
    set_leader_rack(&mut cluster, "t", "unknown");
    assert_eq!(cluster.run(|c| c.balancer().restore_leader_racks()), 0);
}

#[test]
fn cordoned_fenced_and_drained_brokers_get_no_replicas() {
    let mut cluster = Cluster::with_brokers(6);
    create_assigned(&mut cluster, "t", "1/1/1/1/2/2");
    cluster.run(|c| c.brokers().cordon_broker(BrokerId(3), 3, true)).unwrap();
    cluster.run(|c| c.brokers().fence_broker(BrokerId(4), 4, true)).unwrap();
    cluster.run(|c| c.drains().drain_broker(BrokerId(5), Some(Drain::All))).unwrap();
    balance(&mut cluster, &Loads::default(), 3);
    let per_broker: Vec<usize> =
        usage(&cluster, &Loads::default()).values().map(|it| it.replicas).collect();
    assert_eq!(per_broker, [2, 2, 0, 0, 0, 2]);
}

#[test]
fn balancing_is_blocked_by_leases_drains_reassignments_and_lag() {
    let uneven = || {
        let mut cluster = Cluster::with_brokers(4);
        create_assigned(&mut cluster, "t", "1,2/1,2/1,2/1,2");
        cluster
    };
    let blocker_of = |cluster: &mut Cluster| {
        let before = cluster.image.clone();
        let BalanceRound { blocker, started } =
            cluster.run(|c| c.balancer().advance_balance(&Loads::default(), 9));
        assert_eq!((started, &before), (0, &cluster.image));
        blocker.expect("balancing is blocked").to_string()
    };
    let mut cluster = uneven();
    let lease = Lease { broker: BrokerId(3), holder: "me".into(), ttl_ms: 1000 };
    cluster.run(|c| c.disruptions().acquire_lease(lease, false, &[])).unwrap();
    assert_eq!(blocker_of(&mut cluster), "me holds the disruption lease for broker 3");
    let mut cluster = uneven();
    cluster.run(|c| c.drains().drain_broker(BrokerId(1), Some(Drain::All))).unwrap();
    assert_eq!(blocker_of(&mut cluster), "broker 1 is being drained");
    let mut cluster = uneven();
    cluster.run(|c| c.balancer().advance_balance(&Loads::default(), 2));
    assert_eq!(blocker_of(&mut cluster), "1 partition(s) are being reassigned, including t-0");
    let mut cluster = uneven();
    cluster.run(|c| c.brokers().fence_broker(BrokerId(2), 2, true)).unwrap();
    assert_eq!(blocker_of(&mut cluster), "4 partition(s) are under-replicated, including t-0");
}

#[test]
fn balance_request_is_cleared_when_the_plan_is_empty() {
    let mut cluster = Cluster::with_brokers(2);
    create_assigned(&mut cluster, "t", "1/1");
    cluster.run(|c| c.balancer().request_balance(true));
    assert_eq!(balancer(&cluster).request_balance(true).records, []);
    assert!(cluster.run(|c| c.balancer().advance_balance(&Loads::default(), 2)).started > 0);
    cluster.catch_up();
    assert!(cluster.image.is_balance_requested());
    balance(&mut cluster, &Loads::default(), 2);
    assert!(!cluster.image.is_balance_requested());
    assert_eq!(replicas(&cluster, "t").len(), 3);
}

#[test]
fn a_new_or_returning_broker_is_joining_until_a_balance_has_included_it() {
    use wire::private::Scaling::{Joining, Leaving};
    let mut cluster = Cluster::with_brokers(1);
    create_assigned(&mut cluster, "t", "1/1");
    join(&mut cluster, 2, "");
    let states = |cluster: &Cluster| [1, 2].map(|id| cluster.image.scaling(BrokerId(id)));
    assert_eq!(states(&cluster), [None, Some(Joining)]);
    balance(&mut cluster, &Loads::default(), 2);
    assert_eq!(states(&cluster), [None, None]);
    cluster.run(|c| c.drains().drain_for_removal(BrokerId(2))).unwrap();
    assert_eq!(states(&cluster), [None, Some(Leaving)]);
    cluster.run(|c| c.drains().drain_broker(BrokerId(2), None)).unwrap();
    assert_eq!(states(&cluster), [None, Some(Joining)]);
}

#[test]
fn reassignments_in_progress_count_as_complete() {
    let mut cluster = Cluster::with_brokers(3);
    create_assigned(&mut cluster, "t", "1/1/1/2/2/2");
    let all = balancer(&cluster).plan_balance(&Loads::default(), 100).move_count();
    cluster.run(|c| c.balancer().advance_balance(&Loads::default(), 1));
    let remaining = balancer(&cluster).plan_balance(&Loads::default(), 100).move_count();
    assert_eq!((all, remaining), (2, 1));
    assert!(matches!(
        balancer(&cluster).balance_blocker(),
        Some(BalanceBlocker::Reassigning { .. })
    ));
}

#[test]
fn preferred_leaders_are_restored_above_the_imbalance_percentage() {
    let mut cluster = Cluster::with_brokers(3);
    create_assigned(&mut cluster, "t", &["1,2"; 10].join("/"));
    let bounce = |cluster: &mut Cluster| {
        cluster.run(|c| c.brokers().fence_broker(BrokerId(1), 1, true)).unwrap();
        cluster.run(|c| c.brokers().fence_broker(BrokerId(1), 1, false)).unwrap();
    };
    let leader_count = |cluster: &Cluster| {
        let partitions = &cluster.image.topic("t").unwrap().partitions;
        partitions.iter().filter(|it| it.leader == Some(BrokerId(1))).count()
    };
    bounce(&mut cluster);
    assert_eq!(
        cluster.run(|c| c.balancer().restore_preferred_leaders(10)),
        0,
        "the preferred leader is not in sync"
    );
    let in_sync = |cluster: &mut Cluster, count: usize| {
        let topic = cluster.image.topic("t").unwrap().clone();
        for (index, it) in (0..).zip(&topic.partitions).take(count) {
            let request = AlterPartition {
                skips_syncs: false,
                topic_id: topic.id,
                index,
                leader_epoch: it.leader_epoch,
                partition_epoch: it.partition_epoch,
                isr: vec![(BrokerId(1), 1), (BrokerId(2), 2)],
            };
            cluster
                .run(|c| c.replication().alter_partitions(BrokerId(2), 2, vec![request]))
                .unwrap();
        }
    };
    in_sync(&mut cluster, 9);
    let lease = Lease { broker: BrokerId(1), holder: "me".into(), ttl_ms: 1000 };
    cluster.run(|c| c.disruptions().acquire_lease(lease, true, &[])).unwrap();
    assert_eq!(
        cluster.run(|c| c.balancer().restore_preferred_leaders(10)),
        0,
        "the preferred leader has the disruption lease"
    );
    cluster.run(|c| c.disruptions().release_lease(BrokerId(1), "me")).unwrap();
    assert_eq!(cluster.run(|c| c.balancer().restore_preferred_leaders(100)), 0);
    assert_eq!(
        (cluster.run(|c| c.balancer().restore_preferred_leaders(10)), leader_count(&cluster)),
        (9, 9)
    );
    let last = cluster.image.partition("t", 9).unwrap();
    assert_eq!(last.leader, Some(BrokerId(2)), "not in sync");
    bounce(&mut cluster);
    in_sync(&mut cluster, 10);
    cluster.run(|c| c.drains().drain_broker(BrokerId(1), Some(Drain::Leadership))).unwrap();
    assert_eq!(
        cluster.run(|c| c.balancer().restore_preferred_leaders(0)),
        0,
        "the preferred leader is drained"
    );
    cluster.run(|c| c.drains().drain_broker(BrokerId(1), None)).unwrap();
    assert_eq!(leader_count(&cluster), 10, "canceling a drain restores leadership too");
    // One partition in ten does not exceed 10%.
    let first_partition = Some(vec![("t".to_owned(), 0)]);
    cluster.run(|c| c.brokers().fence_broker(BrokerId(1), 1, true)).unwrap();
    cluster.run(|c| c.brokers().fence_broker(BrokerId(1), 1, false)).unwrap();
    in_sync(&mut cluster, 10);
    let rest = (1..10).map(|index| ("t".to_owned(), index)).collect();
    cluster.run(|c| c.replication().elect_preferred_leaders(Some(rest)));
    assert_eq!(
        (leader_count(&cluster), cluster.run(|c| c.balancer().restore_preferred_leaders(10))),
        (9, 0)
    );
    assert_eq!(cluster.run(|c| c.balancer().restore_preferred_leaders(9)), 1);
    let reply = cluster.run(|c| c.replication().elect_preferred_leaders(first_partition));
    assert!(reply[0].1.is_err());
}

#[test]
#[ignore = "a benchmark; `cargo xtask timings` runs it"]
fn benchmark_ten_thousand_partitions_are_planned_in_milliseconds() {
    let mut cluster = Cluster::with_brokers(3);
    cluster.create("a", 5000, 3);
    cluster.create("b", 5000, 2);
    let keys = cluster.image.topics().flat_map(|it| (0..5000i32).map(|index| (it.id, index)));
    let sizes: PartitionSizes =
        keys.map(|key| (key, u64::from(key.1.unsigned_abs() % 97) << 24)).collect();
    let sizes = with_sizes(sizes);
    let timed_plan = |cluster: &Cluster, max_moves: usize| {
        #[expect(clippy::disallowed_methods, reason = "this test measures real time")]
        let started_at = std::time::Instant::now();
        let plan = balancer(cluster).plan_balance(&sizes, max_moves);
        (plan.move_count(), started_at.elapsed())
    };
    let (moves, balanced) = timed_plan(&cluster, 10);
    assert_eq!(moves, 0);
    join(&mut cluster, 4, "");
    let (moves, round) = timed_plan(&cluster, 10);
    assert_eq!(moves, 10);
    let (moves, all) = timed_plan(&cluster, usize::MAX);
    assert!((6250..6400).contains(&moves), "{moves}");
    // The limits are ten times the duration on a slow machine.
    let timings = format!("balanced {balanced:?}, a round {round:?}, all {all:?}");
    println!("{timings}");
    assert!(balanced.max(round) < Duration::from_millis(500), "{timings}");
    assert!(all < Duration::from_secs(5), "{timings}");
}

/// Generates a cluster of up to six brokers with randomly placed partitions.
fn clusters() -> impl Strategy<Value = (Cluster, Loads)> {
    let racks = prop::collection::vec(prop::sample::select(vec!["", "a", "b", "c"]), 1..7);
    let partition = || (any::<u64>(), prop::option::of(0..50u64));
    let partitions = move || prop::collection::vec(partition(), 1..12);
    let topics = prop::collection::vec((1..4usize, partitions()), 1..4);
    let cordoned = prop::option::of(0..14usize);
    (racks, topics, cordoned).prop_map(|(racks, topics, cordoned)| {
        let mut cluster = with_racks(&racks);
        let mut sizes_gib = Vec::new();
        for (n, (count, partitions)) in topics.iter().enumerate() {
            let assignments = partitions.iter().map(|(random_bits, _)| {
                let mut ids: Vec<i32> = (1..).take(racks.len()).collect();
                // Shuffle the brokers.
                for position in (1..ids.len()).rev() {
                    ids.swap(
                        position,
                        usize::try_from(random_bits >> position).unwrap_or(0) % (position + 1),
                    );
                }
                let ids = ids.iter().take(*count).map(ToString::to_string);
                ids.collect::<Vec<_>>().join(",")
            });
            create_assigned(
                &mut cluster,
                &format!("t{n}"),
                &assignments.collect::<Vec<_>>().join("/"),
            );
            sizes_gib.extend(partitions.iter().map(|(_, gib)| *gib));
        }
        if let Some(id) = cordoned.filter(|id| *id < racks.len()) {
            let id = BrokerId(i32::try_from(id).unwrap() + 1);
            let epoch = cluster.image.broker(id).unwrap().epoch;
            cluster.run(|c| c.brokers().cordon_broker(id, epoch, true)).unwrap();
        }
        let keys = cluster.image.topics();
        let keys = keys.flat_map(|it| (0..).zip(&it.partitions).map(|(index, _)| (it.id, index)));
        let sizes = keys.zip(sizes_gib).filter_map(|(key, gib)| Some((key, gib? * GIB))).collect();
        let mut loads = with_sizes(sizes);
        // Large partitions are the busy ones, in about half of the clusters.
        if loads.sizes.len().is_multiple_of(2) {
            loads.rates = loads.sizes.iter().map(|(key, bytes)| (*key, bytes >> 12)).collect();
        }
        (cluster, loads)
    })
}

proptest! {
    #[test]
    fn plan_keeps_rack_spread_balances_counts_and_converges(
        (mut cluster, sizes) in clusters(),
        max_moves in 2..9usize,
    ) {
        let before = (racks(&cluster.image), usage(&cluster, &sizes));
        let replication_factors: Vec<usize> = cluster.image.topics()
            .flat_map(|it| it.partitions.iter().map(|it| it.replicas.len())).collect();
        let plan = balancer(&cluster).plan_balance(&sizes, usize::MAX);
        prop_assert_eq!(&plan, &balancer(&cluster).plan_balance(&sizes, usize::MAX));
        let cordoned = |id: BrokerId| cluster.image.broker(id).unwrap().cordoned;
        prop_assert!(plan.moves.iter().flatten().all(|it| !cordoned(it.to)));
        balance(&mut cluster, &sizes, max_moves);
        let after = (racks(&cluster.image), usage(&cluster, &sizes));
        prop_assert!(before.0.iter().zip(&after.0).all(|(before, after)| before <= after));
        let is_spread_already = before.0 == after.0;
        let has_cordons = cluster.image.brokers().any(|(_, it)| it.cordoned);
        if is_spread_already && !has_cordons {
            prop_assert!(spread_of(&after.1, count) <= spread_of(&before.1, count).max(1));
        }
        let one_rack = cluster.image.brokers().map(|(_, it)| it.rack.clone())
            .collect::<std::collections::BTreeSet<_>>().len() == 1;
        if one_rack && !has_cordons {
            prop_assert!(spread_of(&after.1, count) <= 1, "{:?}", after.1);
        }
        let plan = balancer(&cluster).plan_balance(&sizes, usize::MAX);
        prop_assert!(plan.is_empty(), "{plan:?}");
        let mut replication_factors = replication_factors.into_iter();
        for partition in cluster.image.topics().flat_map(|it| &it.partitions) {
            prop_assert_eq!(Some(partition.replicas.len()), replication_factors.next());
            prop_assert_eq!(partition.leader, Some(partition.replicas[0]));
            prop_assert!(!partition.is_reassigning());
        }
    }

    #[test]
    fn every_step_reduces_the_imbalance((cluster, sizes) in clusters()) {
        // Measure racks, counts, topics and bytes as sums of squares. Each step must reduce them in
        // lexicographic order.
        let plan = balancer(&cluster).plan_balance(&sizes, usize::MAX);
        let mut image = cluster.image.clone();
        let rack = |image: &Image, id: BrokerId| image.broker(id).unwrap().rack.clone();
        let measure = |image: &Image| {
            let (mut spread, mut per_broker) = (0u128, BTreeMap::<BrokerId, (u128, u128)>::new());
            let mut per_topic = BTreeMap::<_, u128>::new();
            for topic in image.topics() {
                for (index, partition) in (0..).zip(&topic.partitions) {
                    let bytes = sizes.sizes.get(&(topic.id, index)).copied().unwrap_or(0);
                    let mut racks = BTreeMap::<_, u128>::new();
                    for id in &partition.replicas {
                        *racks.entry(rack(image, *id)).or_default() += 1;
                        *per_topic.entry((topic.id, *id)).or_default() += 1;
                        let per_broker = per_broker.entry(*id).or_default();
                        *per_broker = (per_broker.0 + 1, per_broker.1 + u128::from(bytes));
                    }
                    spread += racks.values().map(|count| count * count).sum::<u128>();
                }
            }
            let squares = |metric: fn(&(u128, u128)) -> u128| {
                per_broker.values().map(|per_broker| metric(per_broker) * metric(per_broker)).sum::<u128>()
            };
            (spread, squares(|it| it.0), per_topic.values().map(|it| it * it).sum::<u128>(), squares(|it| it.1))
        };
        for step in &plan.moves {
            let before = measure(&image);
            for replica_move in step {
                let topic = image.topic_by_id(replica_move.topic_id).unwrap();
                let mut partition = topic.partition(replica_move.index).unwrap().clone();
                let position = partition.replicas.iter().position(|id| *id == replica_move.from).unwrap();
                partition.replicas[position] = replica_move.to;
                let (topic_id, index) = (replica_move.topic_id, replica_move.index);
                image.apply(&crate::metadata::Record::Partition { topic_id, index, partition });
            }
            prop_assert!(measure(&image) < before, "{step:?}");
        }
    }
}
