//! Tests of requested and automatic balancing, and of preferred leader election.

use std::time::Duration;

use wire::{BalanceClusterRequest, BalanceClusterResponse};

use super::cluster::{Cluster, run, run_with};
use super::maintenance::{create, describe, is_recovered, lease, others, send_to, wait_for_broker};

const DESCRIBE: i8 = 0;
const START: i8 = 1;
const STOP: i8 = 2;

async fn balance(cluster: &Cluster, via: i32, operation: i8) -> BalanceClusterResponse {
    let request = BalanceClusterRequest { operation, ..Default::default() };
    let response = send_to(cluster, via, request).await;
    assert_eq!(response.error_code, 0, "{:?}", response.error_message);
    response
}

/// Creates 24 replicas on three brokers, and adds an empty fourth broker. Returns the controller.
async fn add_empty_broker(cluster: &Cluster) -> i32 {
    let leader = cluster.wait_until_ready().await;
    create(cluster, leader, 12, 2).await;
    cluster.start(4);
    cluster.wait_until(Duration::from_secs(20), "broker 4 serves", |it| it.is_serving(4)).await;
    for id in 1..=3 {
        wait_for_broker(cluster, (leader, id), "all replicas are in sync", is_recovered).await;
    }
    leader
}

/// Polls until the plan is empty and no reassignment is in progress.
async fn wait_until_balanced(cluster: &Cluster, via: i32) -> BalanceClusterResponse {
    let mut response = BalanceClusterResponse::default();
    for _ in 0..400 {
        response = balance(cluster, via, DESCRIBE).await;
        if response.moves.is_empty()
            && response.leaders.is_empty()
            && response.active_reassignments == 0
        {
            return response;
        }
        cluster.simulation.sleep(Duration::from_millis(100)).await;
    }
    panic!("not balanced in time: {response:?}");
}

async fn assert_even(cluster: &Cluster, via: i32) {
    for id in 1..=4 {
        let broker = wait_for_broker(
            cluster,
            (via, id),
            "the broker leads its preferred partitions",
            |it| it.preferred == it.preferred_led,
        );
        let broker = broker.await;
        assert_eq!((broker.replicas, broker.in_sync, broker.preferred), (6, 6, 3), "{broker:?}");
    }
}

#[test]
fn plan_can_be_described_before_it_is_executed() {
    run(120, async |cluster| {
        let leader = add_empty_broker(cluster).await;
        let other = others(leader, leader)[0];
        let response = balance(cluster, other, DESCRIBE).await;
        assert_eq!(
            (response.is_running, &response.paused_reason, response.active_reassignments),
            (false, &None, 0)
        );
        assert_eq!(response.moves.len(), 6);
        assert!(
            response.moves.iter().all(|it| it.to == 4 && &*it.topic == "orders"),
            "{response:?}"
        );
        let added =
            response.brokers.iter().find(|it| it.broker_id == 4).expect("broker 4 is registered");
        assert_eq!((added.replicas, added.planned_replicas, added.planned_preferred), (0, 6, 3));
        cluster.simulation.sleep(Duration::from_secs(10)).await;
        assert_eq!(describe(cluster, leader, 4).await.replicas, 0, "balancing was not requested");
        assert!(balance(cluster, other, START).await.is_running);
        wait_until_balanced(cluster, other).await;
        assert_even(cluster, leader).await;
        cluster.simulation.sleep(Duration::from_secs(3)).await;
        assert!(!balance(cluster, other, DESCRIBE).await.is_running, "balancing has finished");
    });
}

#[test]
fn balancing_waits_for_the_lease_and_stops_on_request() {
    run_with(121, &[("klamm.balance.moves.max", "2")], async |cluster| {
        let leader = add_empty_broker(cluster).await;
        let wait = || cluster.simulation.sleep(Duration::from_secs(5));
        assert_eq!(lease(cluster, leader, 0, (leader, "a", 60_000)).await.error_code, 0);
        let response = balance(cluster, leader, START).await;
        assert!(
            response
                .paused_reason
                .is_some_and(|reason| reason.contains("a holds the disruption lease"))
        );
        wait().await;
        assert_eq!(describe(cluster, leader, 4).await.replicas, 0);
        assert_eq!(lease(cluster, leader, 2, (leader, "a", 0)).await.error_code, 0);
        let first =
            wait_for_broker(cluster, (leader, 4), "balancing has started", |it| it.replicas > 0)
                .await;
        assert!(first.replicas <= 2, "at most two concurrent moves: {first:?}");
        balance(cluster, leader, STOP).await;
        let stopped = describe(cluster, leader, 4).await.replicas;
        wait().await;
        assert_eq!(describe(cluster, leader, 4).await.replicas, stopped);
        assert!(stopped < 6, "balancing was stopped before it finished");
    });
}

#[test]
fn new_controller_continues_requested_balancing() {
    run_with(122, &[("klamm.balance.moves.max", "2")], async |cluster| {
        let leader = add_empty_broker(cluster).await;
        let survivor = others(leader, leader)[0];
        balance(cluster, leader, START).await;
        wait_for_broker(cluster, (survivor, 4), "balancing has started", |it| it.replicas > 0)
            .await;
        cluster.kill(leader);
        let other = |cluster: &Cluster| cluster.leader_excluding(&[leader]).is_some();
        cluster.wait_until(Duration::from_secs(5), "another leader", other).await;
        cluster.start(leader);
        wait_until_balanced(cluster, survivor).await;
        let shares = balance(cluster, survivor, DESCRIBE).await.brokers;
        assert!(shares.iter().all(|it| (it.replicas, it.preferred) == (6, 3)), "{shares:?}");
    });
}

#[test]
fn balancing_runs_automatically_when_enabled() {
    let settings = [("klamm.balance.enable", "true"), ("klamm.balance.interval.ms", "1000")];
    run_with(123, &settings, async |cluster| {
        let leader = add_empty_broker(cluster).await;
        wait_until_balanced(cluster, leader).await;
        assert_even(cluster, leader).await;
        assert!(balance(cluster, leader, DESCRIBE).await.is_running);
    });
}

#[test]
fn restarted_broker_regains_preferred_leadership() {
    let settings = [("leader.imbalance.check.interval.seconds", "5")];
    run_with(124, &settings, async |cluster| {
        let leader = cluster.wait_until_ready().await;
        create(cluster, leader, 6, 3).await;
        let victim = others(leader, leader)[0];
        assert_eq!(describe(cluster, leader, victim).await.preferred_led, 2);
        cluster.kill(victim);
        wait_for_broker(cluster, (leader, victim), "leadership has moved", |it| it.leaders == 0)
            .await;
        cluster.start(victim);
        wait_for_broker(cluster, (leader, victim), "the broker has recovered", is_recovered).await;
        wait_for_broker(cluster, (leader, victim), "the broker leads again", |it| {
            it.preferred_led == 2
        })
        .await;
    });
    // Nothing happens if automatic leader rebalancing is disabled.
    run_with(125, &[settings[0], ("auto.leader.rebalance.enable", "false")], async |cluster| {
        let leader = cluster.wait_until_ready().await;
        create(cluster, leader, 6, 3).await;
        let victim = others(leader, leader)[0];
        cluster.kill(victim);
        wait_for_broker(cluster, (leader, victim), "leadership has moved", |it| it.leaders == 0)
            .await;
        cluster.start(victim);
        wait_for_broker(cluster, (leader, victim), "the broker has recovered", is_recovered).await;
        cluster.simulation.sleep(Duration::from_secs(15)).await;
        assert_eq!(describe(cluster, leader, victim).await.leaders, 0);
    });
}
