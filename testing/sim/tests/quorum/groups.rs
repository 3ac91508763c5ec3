//! Tests of group coordinators during failover, loading and ISR changes.

use std::collections::BTreeMap;
use std::time::Duration;

use client::admin::CommittedOffset;
use client::{Admin, TopicPartition};
use wire::join_group::request::JoinGroupRequestProtocol;
use wire::offset_commit::request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::sync_group::request::SyncGroupRequestAssignment;
use wire::{
    ErrorCode, HeartbeatRequest, JoinGroupRequest, MetadataRequest, OffsetCommitRequest,
    OffsetFetchRequest, ResetGroupOffsetsRequest, Str, SyncGroupRequest, reset_group_offsets,
};
use world::simulated::PoolLatency;

use super::cluster::{Cluster, NODES, TIMEOUT, run_with};
use super::maintenance::{ACQUIRE, DESCRIBE, create, lease, others, send_to, wait_for_broker};
use super::topics::{reassign, wait_for_isr};

const GROUP: &str = "readers";
const OFFSETS: &str = "__consumer_offsets";
/// A broker that is not a voter.
const OBSERVER: i32 = 4;
const ONE_PARTITION: (&str, &str) = ("offsets.topic.num.partitions", "1");
/// Lets the first member complete its join without waiting for others.
const NO_INITIAL_DELAY: (&str, &str) = ("group.initial.rebalance.delay.ms", "0");
/// API versions that identify topics by name.
const COMMIT_VERSION: i16 = 8;
const FETCH_VERSION: i16 = 7;
/// A version that accepts members without a member ID.
const JOIN_VERSION: i16 = 3;

/// Commits an offset for the group. Returns its coordinator and the other brokers.
async fn set_up(cluster: &Cluster) -> (i32, Vec<i32>) {
    let via = cluster.wait_until_ready().await;
    create(cluster, via, 1, 3).await;
    commit(cluster).await;
    cluster.simulation.sleep(Duration::from_secs(2)).await;
    let coordinator = coordinator(cluster, via).await;
    (coordinator, NODES.into_iter().filter(|id| *id != coordinator).collect())
}

async fn commit(cluster: &Cluster) {
    let admin = Admin::new(cluster.clients());
    let committed = BTreeMap::from([(
        TopicPartition::new("orders", 0),
        CommittedOffset { offset: 0, leader_epoch: -1, metadata: String::new() },
    )]);
    admin.commit_offsets(GROUP, &committed).await.expect("the offset is committed");
}

/// Returns the leader of the only `__consumer_offsets` partition, according to broker `via`.
async fn coordinator(cluster: &Cluster, via: i32) -> i32 {
    let request = MetadataRequest { topics: None, ..Default::default() };
    let response = send_to(cluster, via, request).await;
    let is_offsets_topic = |name: &Str| &**name == OFFSETS;
    let topic = response.topics.iter().find(|it| it.name.as_ref().is_some_and(is_offsets_topic));
    topic.expect("the offsets topic exists").partitions[0].leader_id
}

fn block_link(cluster: &Cluster, a: i32, b: i32) {
    cluster.simulation.block_link(cluster.host(a), cluster.host(b));
    cluster.simulation.block_link(cluster.host(b), cluster.host(a));
}

/// Returns one of `others` that is not the quorum leader.
fn non_controller(cluster: &Cluster, others: &[i32]) -> i32 {
    *others
        .iter()
        .find(|id| cluster.leader() != Some(**id))
        .expect("only one node leads the quorum")
}

/// Returns the commit request of a consumer without group membership.
fn commit_request(offset: i64) -> OffsetCommitRequest {
    let partition = OffsetCommitRequestPartition { committed_offset: offset, ..Default::default() };
    let topic = OffsetCommitRequestTopic {
        name: Str::from_static("orders"),
        partitions: vec![partition],
        ..Default::default()
    };
    OffsetCommitRequest {
        group_id: Str::from_static(GROUP),
        generation_id_or_member_epoch: -1,
        topics: vec![topic],
        ..Default::default()
    }
}

async fn commit_at(cluster: &Cluster, broker: i32, offset: i64) -> Option<ErrorCode> {
    let connection = cluster.connect(broker).await.expect("the broker is listening");
    let response =
        connection.send_with_version(&commit_request(offset), COMMIT_VERSION, TIMEOUT).await;
    ErrorCode::from_number(
        response.expect("the broker responds").topics[0].partitions[0].error_code,
    )
}

fn fetch_all(require_stable: bool) -> OffsetFetchRequest {
    let group_id = Str::from_static(GROUP);
    OffsetFetchRequest { group_id, topics: None, require_stable, ..Default::default() }
}

/// Returns the committed offset that a broker reports.
async fn committed(cluster: &Cluster, broker: i32) -> Result<i64, ErrorCode> {
    let connection = cluster.connect(broker).await.expect("the broker is listening");
    let response = connection
        .send_with_version(&fetch_all(false), FETCH_VERSION, TIMEOUT)
        .await
        .expect("the broker responds");
    match ErrorCode::from_number(response.error_code) {
        Some(ErrorCode::None) => Ok(response.topics[0].partitions[0].committed_offset),
        code => Err(code.expect("Kafka's")),
    }
}

/// Returns a JoinGroup with session and rebalance timeouts of ten seconds.
fn join(member_id: &Str) -> JoinGroupRequest {
    let name = Str::from_static("range");
    JoinGroupRequest {
        group_id: Str::from_static(GROUP),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 10_000,
        member_id: member_id.clone(),
        protocol_type: Str::from_static("consumer"),
        protocols: vec![JoinGroupRequestProtocol { name, ..Default::default() }],
        ..Default::default()
    }
}

/// Joins and syncs the group's first member, and returns its heartbeat request.
async fn become_stable(cluster: &Cluster, broker: i32) -> HeartbeatRequest {
    let connection = cluster.connect(broker).await.expect("the broker is listening");
    let joined = connection
        .send_with_version(&join(&Str::EMPTY), JOIN_VERSION, TIMEOUT)
        .await
        .expect("the broker responds");
    assert_eq!(ErrorCode::from_number(joined.error_code), Some(ErrorCode::None));
    let (group_id, member_id) = (Str::from_static(GROUP), joined.member_id);
    let generation_id = joined.generation_id;
    let assignment =
        SyncGroupRequestAssignment { member_id: member_id.clone(), ..Default::default() };
    let sync = SyncGroupRequest {
        group_id: group_id.clone(),
        generation_id,
        member_id: member_id.clone(),
        assignments: vec![assignment],
        ..Default::default()
    };
    let synced = connection
        .send_with_version(&sync, JOIN_VERSION, TIMEOUT)
        .await
        .expect("the broker responds");
    assert_eq!(ErrorCode::from_number(synced.error_code), Some(ErrorCode::None));
    HeartbeatRequest { group_id, generation_id, member_id, ..Default::default() }
}

/// Sends a member's heartbeat, and returns the error code.
async fn heartbeat(cluster: &Cluster, broker: i32, member: &HeartbeatRequest) -> Option<ErrorCode> {
    ErrorCode::from_number(send_to(cluster, broker, member.clone()).await.error_code)
}

async fn wait_until_coordinator(cluster: &Cluster, id: i32) {
    for _ in 0..400 {
        if committed(cluster, id).await.is_ok() {
            return;
        }
        cluster.simulation.sleep(Duration::from_millis(50)).await;
    }
    panic!("broker {id} does not coordinate the group");
}

/// The first client triggers the creation of `__consumer_offsets`, possibly before all brokers are
/// up.
#[test]
fn offsets_topic_gains_replicas_when_more_brokers_are_available() {
    run_with(65, &[ONE_PARTITION], async |cluster| {
        let leader = cluster.wait_until_ready().await;
        let down = others(leader, leader)[0];
        cluster.kill(down);
        wait_for_broker(cluster, (leader, down), "the broker is fenced", |it| it.is_fenced).await;
        create(cluster, leader, 1, 1).await;
        commit(cluster).await;
        wait_for_isr(cluster, leader, OFFSETS, 2).await;
        cluster.start(down);
        wait_for_isr(cluster, leader, OFFSETS, 3).await;
    });
}

#[test]
fn new_coordinator_does_not_serve_uncommitted_offsets() {
    run_with(180, &[ONE_PARTITION], async |cluster| {
        set_up(cluster).await;
        // Keep the replicas off the active controller, so that the faults do not affect it.
        let controller = cluster.leader().expect("there is a controller");
        cluster.start(OBSERVER);
        cluster.wait_until_ready().await;
        let voters: Vec<i32> = NODES.into_iter().filter(|id| *id != controller).collect();
        let replicas = [voters, vec![OBSERVER]].concat();
        reassign(cluster, controller, OFFSETS, &replicas).await;
        wait_for_isr(cluster, controller, OFFSETS, 3).await;
        cluster.simulation.sleep(Duration::from_secs(2)).await;
        let old = coordinator(cluster, controller).await;
        let new = if replicas[0] == old { replicas[1] } else { replicas[0] };
        block_link(cluster, OBSERVER, old);
        let connection = cluster.connect(old).await.expect("the broker is listening");
        let request = commit_request(7);
        let commit =
            connection.send_with_version(&request, COMMIT_VERSION, Duration::from_millis(300));
        assert!(commit.await.is_err(), "an in-sync replica lacks the commit");
        block_link(cluster, OBSERVER, new);
        cluster.kill(old);
        for _ in 0..100 {
            if coordinator(cluster, controller).await == new {
                break;
            }
            cluster.simulation.sleep(Duration::from_millis(50)).await;
        }
        assert_eq!(
            coordinator(cluster, new).await,
            new,
            "the wrong replica leads; use another seed"
        );
        for _ in 0..20 {
            let result = committed(cluster, new).await;
            assert!(result.is_err(), "{result:?} may be lost");
            cluster.simulation.sleep(Duration::from_millis(50)).await;
        }
        cluster.simulation.heal_all();
        cluster.simulation.sleep(Duration::from_secs(5)).await;
        assert_eq!(committed(cluster, new).await, Ok(7));
    });
}

#[test]
fn below_min_isr_only_writes_are_rejected() {
    run_with(182, &[ONE_PARTITION, ("min.insync.replicas", "3")], async |cluster| {
        let (coordinator, others) = set_up(cluster).await;
        let down = non_controller(cluster, &others);
        cluster.kill(down);
        wait_for_isr(cluster, coordinator, OFFSETS, 2).await;
        let member = HeartbeatRequest { group_id: Str::from_static(GROUP), ..Default::default() };
        for _ in 0..3 {
            let rejected = commit_at(cluster, coordinator, 7).await;
            assert_eq!(rejected, Some(ErrorCode::CoordinatorNotAvailable));
            assert_eq!(committed(cluster, coordinator).await, Ok(0));
            let code = send_to(cluster, coordinator, member.clone()).await.error_code;
            assert_eq!(ErrorCode::from_number(code), Some(ErrorCode::UnknownMemberId));
        }
        cluster.start(down);
        wait_for_isr(cluster, coordinator, OFFSETS, 3).await;
        assert_eq!(commit_at(cluster, coordinator, 7).await, Some(ErrorCode::None));
        assert_eq!(committed(cluster, coordinator).await, Ok(7));
    });
}

#[test]
fn rebalance_timeout_is_paused_below_min_isr() {
    run_with(
        184,
        &[ONE_PARTITION, NO_INITIAL_DELAY, ("min.insync.replicas", "3")],
        async |cluster| {
            let (coordinator, others) = set_up(cluster).await;
            let member = become_stable(cluster, coordinator).await;
            let connection = cluster.connect(coordinator).await.expect("the broker is listening");
            let (second, timeout) = (join(&Str::EMPTY), Duration::from_millis(300));
            let joined = connection.send_with_version(&second, JOIN_VERSION, timeout).await;
            assert!(joined.is_err(), "the join waits for the first member");
            let down = non_controller(cluster, &others);
            cluster.kill(down);
            wait_for_isr(cluster, coordinator, OFFSETS, 2).await;
            let connection = cluster.connect(coordinator).await.expect("the broker is listening");
            let rejoin = join(&member.member_id);
            for _ in 0..12 {
                let rejected = connection
                    .send_with_version(&rejoin, JOIN_VERSION, TIMEOUT)
                    .await
                    .expect("the broker responds");
                let rejected = ErrorCode::from_number(rejected.error_code);
                assert_eq!(rejected, Some(ErrorCode::CoordinatorNotAvailable));
                let result = heartbeat(cluster, coordinator, &member).await;
                assert_eq!(result, Some(ErrorCode::RebalanceInProgress));
                cluster.simulation.sleep(Duration::from_secs(1)).await;
            }
            cluster.start(down);
            wait_for_isr(cluster, coordinator, OFFSETS, 3).await;
            // The timers resume within a second.
            cluster.simulation.sleep(Duration::from_secs(2)).await;
            let result = heartbeat(cluster, coordinator, &member).await;
            assert_eq!(
                result,
                Some(ErrorCode::RebalanceInProgress),
                "the rebalance still waits for the member"
            );
        },
    );
}

/// The coordinator's leader lease has expired. No other replica can take over, so it waits for a
/// controller.
#[test]
fn members_do_not_expire_while_the_coordinator_has_no_lease() {
    let settings = [ONE_PARTITION, NO_INITIAL_DELAY, ("offsets.topic.replication.factor", "1")];
    run_with(185, &settings, async |cluster| {
        let (via, _) = set_up(cluster).await;
        cluster.start(OBSERVER);
        cluster.wait_until_ready().await;
        reassign(cluster, via, OFFSETS, &[OBSERVER]).await;
        wait_for_broker(cluster, (via, OBSERVER), "the broker leads", |it| it.leaders == 1).await;
        wait_for_isr(cluster, via, OFFSETS, 1).await;
        wait_until_coordinator(cluster, OBSERVER).await;
        let member = become_stable(cluster, OBSERVER).await;
        for (a, b) in [(1, 2), (2, 3), (3, 1)] {
            block_link(cluster, a, b);
        }
        let mut result = None;
        for _ in 0..30 {
            result = heartbeat(cluster, OBSERVER, &member).await;
            cluster.simulation.sleep(Duration::from_millis(500)).await;
        }
        assert_eq!(result, Some(ErrorCode::NotCoordinator));
        cluster.simulation.heal_all();
        wait_until_coordinator(cluster, OBSERVER).await;
        // The timers resume within a second, before the member's next heartbeat.
        cluster.simulation.sleep(Duration::from_secs(2)).await;
        assert_eq!(heartbeat(cluster, OBSERVER, &member).await, Some(ErrorCode::None));
    });
}

#[test]
fn unreplicated_commit_delays_only_require_stable_fetches() {
    run_with(183, &[ONE_PARTITION], async |cluster| {
        let (coordinator, others) = set_up(cluster).await;
        block_link(cluster, coordinator, non_controller(cluster, &others));
        let timeout = Duration::from_millis(300);
        let connection = cluster.connect(coordinator).await.expect("the broker is listening");
        let commit =
            connection.send_with_version(&commit_request(7), COMMIT_VERSION, timeout).await;
        assert!(commit.is_err(), "an in-sync replica lacks the commit");
        assert_eq!(committed(cluster, coordinator).await, Ok(0));
        let connection = cluster.connect(coordinator).await.expect("the broker is listening");
        let stable = connection.send_with_version(&fetch_all(true), FETCH_VERSION, timeout).await;
        assert!(stable.is_err(), "the commit is still pending");
        cluster.simulation.heal_all();
        cluster.simulation.sleep(Duration::from_secs(5)).await;
        assert_eq!(committed(cluster, coordinator).await, Ok(7));
    });
}

#[test]
fn reset_on_another_broker_returns_not_coordinator() {
    run_with(181, &[ONE_PARTITION], async |cluster| {
        let (coordinator, others) = set_up(cluster).await;
        let topic = reset_group_offsets::request::ResetTopic {
            name: Str::from_static("missing"),
            partitions: vec![Default::default()],
            ..Default::default()
        };
        let request = ResetGroupOffsetsRequest {
            group_id: Str::from_static(GROUP),
            token: Str::from_static("once"),
            topics: vec![topic],
            ..Default::default()
        };
        for (broker, expected) in [
            (coordinator, ErrorCode::UnknownTopicOrPartition),
            (others[0], ErrorCode::NotCoordinator),
        ] {
            let response = send_to(cluster, broker, request.clone()).await;
            assert_eq!(
                ErrorCode::from_number(response.error_code),
                Some(expected),
                "broker {broker}"
            );
        }
    });
}

/// Runs `test` while broker [`OBSERVER`] loads its groups, which takes five seconds. `test` gets
/// the ID of another broker.
fn while_coordinator_loads(seed: u64, test: impl AsyncFnOnce(&Cluster, i32)) {
    // Roll the log, so that loading must read a closed segment from disk.
    let settings =
        [ONE_PARTITION, ("offsets.topic.replication.factor", "1"), ("log.roll.ms", "1000")];
    run_with(seed, &settings, async |cluster| {
        let (via, _) = set_up(cluster).await;
        commit(cluster).await;
        cluster.start(OBSERVER);
        cluster.wait_until_ready().await;
        reassign(cluster, via, OFFSETS, &[OBSERVER]).await;
        wait_for_broker(cluster, (via, OBSERVER), "the broker leads", |it| it.leaders == 1).await;
        cluster.kill(OBSERVER);
        wait_for_broker(cluster, (via, OBSERVER), "the broker is fenced", |it| it.is_fenced).await;
        let slow = Duration::from_secs(5)..Duration::from_millis(5001);
        let slow = PoolLatency { read: slow, ..PoolLatency::default() };
        cluster.simulation.set_pool_latency(cluster.host(OBSERVER), slow);
        cluster.start(OBSERVER);
        wait_for_broker(cluster, (via, OBSERVER), "the broker leads again", |it| it.leaders == 1)
            .await;
        assert!(!cluster.is_serving(OBSERVER), "the broker has not loaded its groups yet");
        test(cluster, via).await;
    });
}

async fn assert_stops_cleanly(cluster: &Cluster) {
    let has_exited = |it: &Cluster| !it.simulation.is_running(it.host(OBSERVER));
    cluster.wait_until(Duration::from_secs(20), "the broker stops", has_exited).await;
    assert_eq!((cluster.failure(OBSERVER), cluster.is_marked_clean(OBSERVER)), (None, true));
}

/// Other brokers depend on a leader. If it exited without a controlled shutdown, failover would
/// take as long as after a crash.
#[test]
fn broker_stopped_while_loading_groups_shuts_down_cleanly() {
    while_coordinator_loads(164, async |cluster, _| {
        cluster.stop(OBSERVER);
        assert_stops_cleanly(cluster).await;
    });
}

#[test]
fn broker_stopped_during_startup_keeps_its_disruption_lease() {
    while_coordinator_loads(165, async |cluster, via| {
        let own_lease = (OBSERVER, "broker-4", 60_000);
        assert_eq!(lease(cluster, via, ACQUIRE, own_lease).await.error_code, 0);
        // The shutdown waits for the new follower, and loading finishes in the meantime.
        reassign(cluster, via, OFFSETS, &[OBSERVER, via]).await;
        cluster.stop(OBSERVER);
        assert_stops_cleanly(cluster).await;
        assert_eq!(lease(cluster, via, DESCRIBE, (-1, "", 0)).await.broker_id, OBSERVER);
    });
}
