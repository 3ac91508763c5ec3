//! Tests of ElectLeaders, and of the effect of changed settings on partitions.

use super::ElectLeaderError as E;
use crate::ids::BrokerId;
use crate::metadata::invariants_test::Cluster;
use crate::metadata::{AlterConfigs, Resource};

fn elect(cluster: &mut Cluster) -> Result<(), E> {
    let partitions = Some(vec![("t".to_owned(), 0)]);
    cluster.run(|c| c.replication().elect_preferred_leaders(partitions)).remove(0).1
}

fn elect_unclean(cluster: &mut Cluster) -> Result<(), E> {
    cluster.elect_unclean(Some(vec![("t".to_owned(), 0)])).remove(0).1.map(drop)
}

#[test]
fn preferred_leader_is_elected_if_it_is_in_sync() {
    let mut cluster = Cluster::with_brokers(3);
    cluster.set_partition("2/1,2,3/1,2,3");
    assert_eq!(elect(&mut cluster), Ok(()));
    assert_eq!(cluster.partition_state(), "1/1,2,3/1,2,3");
    assert_eq!(elect(&mut cluster), Err(E::NotNeeded));
    cluster.set_partition("2/1,2,3/2,3");
    let not_available = E::PreferredNotAvailable { id: BrokerId(1) };
    assert_eq!(elect(&mut cluster), Err(not_available));
    assert_eq!(cluster.partition_state(), "2/1,2,3/2,3");
}

#[test]
fn unclean_election_applies_only_to_a_leaderless_partition() {
    let mut cluster = Cluster::with_brokers(2);
    cluster.set_partition("1/1,2/1");
    assert_eq!(elect_unclean(&mut cluster), Err(E::NotNeeded));
    cluster.run(|c| c.brokers().fence_broker(BrokerId(1), 1, true)).unwrap();
    assert_eq!(cluster.partition_state(), "-/1,2/1");
    assert_eq!(elect_unclean(&mut cluster), Ok(()));
    assert_eq!(cluster.partition_state(), "2/1,2/2");
    cluster.run(|c| c.brokers().fence_broker(BrokerId(2), 2, true)).unwrap();
    assert_eq!(elect_unclean(&mut cluster), Err(E::NoneAvailable));
}

#[test]
fn electing_all_partitions_omits_those_that_need_no_election() {
    let mut cluster = Cluster::with_brokers(2);
    cluster.create("a", 2, 1);
    cluster.set_partition("2/1,2/1,2");
    let reply = cluster.run(|c| c.replication().elect_preferred_leaders(None));
    assert_eq!(reply, [(("t".to_owned(), 0), Ok(()))]);
    let unknown = Some(vec![("t".to_owned(), 1), ("no".to_owned(), 0)]);
    let reply = cluster.run(|c| c.replication().elect_preferred_leaders(unknown));
    assert!(reply.iter().all(|(_, result)| *result == Err(E::UnknownPartition)));
}

#[test]
fn lowering_min_isr_clears_the_elr() {
    let mut cluster = Cluster::with_brokers(2).with_setting("min.insync.replicas", "2");
    cluster.set_partition("1/1,2/1/2");
    assert_eq!(cluster.run(|c| c.replication().reevaluate_partitions()), ());
    assert_eq!(cluster.partition_state(), "1/1,2/1/2");
    let configs = vec![("min.insync.replicas".to_owned(), Some("1".to_owned()))];
    let request = AlterConfigs { resource: Resource::Topic("t".into()), configs };
    assert_eq!(cluster.run(|c| c.configs().alter_configs(vec![request], false))[0].1, Ok(()));
    cluster.run(|c| c.replication().reevaluate_partitions());
    assert_eq!(cluster.partition_state(), "1/1,2/1");
}
