//! Tests of observers, of adding and removing voters, and of voters whose disk is replaced.

use std::time::Duration;

use client::Admin;
use wire::add_raft_voter::request::Listener;
use wire::describe_quorum::request::{PartitionData, TopicData};
use wire::describe_quorum::response::{PartitionData as Described, ReplicaState};
use wire::{
    AddRaftVoterRequest, DescribeQuorumRequest, ErrorCode, RemoveRaftVoterRequest, Str, Uuid,
};
use world::simulated::PoolLatency;

use super::cluster::{CLUSTER_ID, Cluster, NODES, PORT, run, run_with};
use super::maintenance::restart_check;

/// The timeout of a voter change.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(40);

fn names(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("topic-{number:03}")).collect()
}

/// Returns the leader's description of the quorum.
async fn describe_quorum(cluster: &Cluster) -> Described {
    let partition = PartitionData { partition_index: 0, ..Default::default() };
    let topic = TopicData {
        topic_name: Str::from("__cluster_metadata"),
        partitions: vec![partition],
        ..Default::default()
    };
    let request = DescribeQuorumRequest { topics: vec![topic], ..Default::default() };
    let leader = cluster.wait_until_ready().await;
    let connection = cluster.connect(leader).await.expect("the leader is listening");
    let mut response =
        connection.send(&request, CHANGE_TIMEOUT).await.expect("the leader responds");
    response.topics.remove(0).partitions.remove(0)
}

/// Returns the node ID and directory ID of each voter.
async fn voters(cluster: &Cluster) -> Vec<(i32, Uuid)> {
    let voters = describe_quorum(cluster).await.current_voters.into_iter();
    let mut voters: Vec<_> =
        voters.map(|voter| (voter.replica_id, voter.replica_directory_id)).collect();
    voters.sort();
    voters
}

/// Waits until exactly these nodes are observers, and all are caught up.
async fn wait_for_observers(cluster: &Cluster, ids: &[i32]) {
    for _ in 0..200 {
        let quorum = describe_quorum(cluster).await;
        let is_caught_up = |it: &ReplicaState| it.log_end_offset == quorum.high_watermark;
        let observers: Vec<i32> = quorum.observers.iter().map(|it| it.replica_id).collect();
        if observers == ids && quorum.observers.iter().all(is_caught_up) {
            return;
        }
        cluster.simulation.sleep(Duration::from_millis(25)).await;
    }
    panic!("{:?}", describe_quorum(cluster).await);
}

async fn voter_ids(cluster: &Cluster) -> Vec<i32> {
    voters(cluster).await.into_iter().map(|(id, _)| id).collect()
}

/// Adds node `id` as a voter, through broker `via`.
async fn add(cluster: &Cluster, via: i32, id: i32, directory: Uuid) -> ErrorCode {
    add_at(cluster, via, (id, id), directory).await
}

/// Like [`add`], but with the address of node `host_id`.
async fn add_at(
    cluster: &Cluster,
    via: i32,
    (id, host_id): (i32, i32),
    directory: Uuid,
) -> ErrorCode {
    let host = cluster.host(host_id).address().to_string();
    let listener = Listener {
        name: Str::from("PLAINTEXT"),
        host: Str::from(host.as_str()),
        port: PORT,
        ..Default::default()
    };
    let request = AddRaftVoterRequest {
        cluster_id: Some(Str::from(CLUSTER_ID)),
        voter_id: id,
        voter_directory_id: directory,
        listeners: vec![listener],
        ..Default::default()
    };
    let connection = cluster.connect(via).await.expect("the broker is listening");
    let response = connection.send(&request, CHANGE_TIMEOUT).await.expect("the broker responds");
    ErrorCode::from_number(response.error_code).expect("the error code is known")
}

/// Removes node `id` from the voters, retrying if the leader changes.
async fn remove(cluster: &Cluster, id: i32, directory: Uuid) {
    for _ in 0..20 {
        let leader = cluster.wait_until_ready().await;
        let request = RemoveRaftVoterRequest {
            cluster_id: Some(Str::from(CLUSTER_ID)),
            voter_id: id,
            voter_directory_id: directory,
            ..Default::default()
        };
        let connection = cluster.connect(leader).await.expect("the broker is listening");
        let response =
            connection.send(&request, CHANGE_TIMEOUT).await.expect("the broker responds");
        match ErrorCode::from_number(response.error_code) {
            Some(ErrorCode::None) => return,
            Some(ErrorCode::NotController) => {}
            other => panic!("{other:?}: {:?}", response.error_message),
        }
    }
    panic!("node {id} is still a voter");
}

/// A leader that is being removed transfers leadership first.
#[test]
fn leadership_transfer_is_retried_if_its_first_message_is_lost() {
    for seed in 45..50 {
        run(seed, async |cluster| {
            let leader = cluster.wait_until_ready().await;
            let request = RemoveRaftVoterRequest {
                cluster_id: Some(Str::from(CLUSTER_ID)),
                voter_id: leader,
                voter_directory_id: cluster.directory(leader),
                ..Default::default()
            };
            let connection = cluster.connect(leader).await.expect("the broker is listening");
            for other in NODES.into_iter().filter(|id| *id != leader) {
                cluster.simulation.block_link(cluster.host(leader), cluster.host(other));
            }
            let heal = async {
                cluster.simulation.sleep(Duration::from_millis(200)).await;
                cluster.simulation.heal_all();
                let other = |cluster: &Cluster| cluster.leader_excluding(&[leader]).is_some();
                cluster.wait_until(Duration::from_secs(2), "another leader", other).await
            };
            let (response, elapsed) = tokio::join!(connection.send(&request, CHANGE_TIMEOUT), heal);
            response.expect("the broker responds");
            let election_time = Duration::from_millis(300);
            assert!(
                elapsed < election_time,
                "seed {seed}: an election would take longer than {elapsed:?}"
            );
        });
    }
}

#[test]
fn observer_follows_the_current_leader() {
    run(50, async |cluster| {
        cluster.wait_until_ready().await;
        cluster.create("topic-000").await;
        cluster.start(4);
        cluster.wait_until_ready().await;
        cluster.wait_for_topics(4, &names(1)).await;
        cluster.create("topic-001").await;
        cluster.wait_for_topics(4, &names(2)).await;
        let leader = cluster.leader().expect("there is a leader");
        cluster.kill(leader);
        cluster.wait_until_ready().await;
        cluster.create("topic-002").await;
        cluster.wait_for_topics(4, &names(3)).await;
        assert_eq!(voter_ids(cluster).await, NODES, "the observer is not a voter");
        wait_for_observers(cluster, &[4]).await;
        // An observer stores no metadata, and fetches all of it after a restart.
        cluster.power_loss(4);
        cluster.create("topic-003").await;
        cluster.start(4);
        cluster.wait_until_ready().await;
        cluster.wait_for_topics(4, &names(4)).await;
    });
}

#[test]
fn five_voters_tolerate_two_failures() {
    run(51, async |cluster| {
        cluster.start(4);
        cluster.start(5);
        cluster.wait_until_ready().await;
        cluster.create("topic-000").await;
        for id in [4, 5] {
            // Any broker forwards the request.
            assert_eq!(add(cluster, 5, id, cluster.directory(id)).await, ErrorCode::None);
        }
        assert_eq!(voter_ids(cluster).await, [1, 2, 3, 4, 5]);
        assert_eq!(add(cluster, 1, 5, cluster.directory(5)).await, ErrorCode::DuplicateVoter);
        let leader = cluster.wait_until_ready().await;
        let other = NODES.into_iter().find(|id| *id != leader).expect("there is another node");
        cluster.kill(leader);
        cluster.kill(other);
        cluster.create("topic-001").await;
        for id in [4, 5] {
            cluster.wait_for_topics(id, &names(2)).await;
        }
        // Their membership is on disk, so they remain voters after a restart regardless of their
        // settings.
        cluster.power_loss(4);
        cluster.power_loss(5);
        cluster.start(4);
        cluster.start(5);
        cluster.create("topic-002").await;
        cluster.wait_for_topics(4, &names(3)).await;
    });
}

#[test]
fn all_voters_can_be_replaced() {
    const NEW_VOTERS: [i32; 3] = [4, 5, 6];
    run(64, async |cluster| {
        NEW_VOTERS.into_iter().for_each(|id| cluster.start(id));
        cluster.wait_until_ready().await;
        let admin = Admin::new(cluster.clients());
        let observers = admin.describe_quorum().await.expect("the quorum is described").observers;
        for id in NEW_VOTERS {
            assert_eq!(observers.get(&id), Some(&cluster.directory(id)));
            let host = cluster.host(id).address().to_string();
            admin.add_voter(id, observers[&id], (&host, PORT)).await.expect("the voter is added");
        }
        for id in NODES {
            admin.remove_voter(id).await.expect("the voter is removed");
        }
        NODES.into_iter().for_each(|id| cluster.kill(id));
        cluster.create("topic-000").await;
        // Their settings still list only the original voters.
        NEW_VOTERS.into_iter().for_each(|id| cluster.power_loss(id));
        NEW_VOTERS.into_iter().for_each(|id| cluster.start(id));
        cluster.wait_until_ready().await;
        cluster.create("topic-001").await;
        for id in NEW_VOTERS {
            cluster.wait_for_topics(id, &names(2)).await;
        }
    });
}

#[test]
fn removed_voter_continues_as_an_observer() {
    for seed in 52..55 {
        run(seed, async |cluster| {
            let leader = cluster.wait_until_ready().await;
            cluster.create("topic-000").await;
            // Removing the leader also works, because it transfers leadership first.
            remove(cluster, leader, cluster.directory(leader)).await;
            let remaining: Vec<i32> = NODES.into_iter().filter(|id| *id != leader).collect();
            assert_eq!(voter_ids(cluster).await, remaining);
            cluster.create("topic-001").await;
            cluster.wait_for_topics(leader, &names(2)).await;
            cluster.kill(leader);
            cluster.create("topic-002").await;
            cluster.start(leader);
            cluster.wait_until_ready().await;
            cluster.wait_for_topics(leader, &names(3)).await;
            assert_eq!(
                voter_ids(cluster).await,
                remaining,
                "a removed voter does not rejoin automatically"
            );
            assert_eq!(
                add(cluster, remaining[0], leader, cluster.directory(leader)).await,
                ErrorCode::None
            );
            assert_eq!(voter_ids(cluster).await, NODES);
        });
    }
}

#[test]
fn replaced_disk_becomes_a_new_voter_and_cannot_vote_as_the_old_one() {
    for seed in 55..60 {
        run(seed, async |cluster| {
            let leader = cluster.wait_until_ready().await;
            cluster.create("topic-000").await;
            let wiped = NODES.into_iter().find(|id| *id != leader).expect("there is another node");
            let old_directory = cluster.directory(wiped);
            cluster.power_loss(wiped);
            cluster.wipe(wiped);
            // No leader is left to add the new disk. If it could vote as the old one, the third
            // node would be elected.
            cluster.kill(leader);
            cluster.start(wiped);
            cluster.simulation.sleep(Duration::from_secs(10)).await;
            assert_eq!(cluster.leader_excluding(&[wiped]), None);
            cluster.start(leader);
            cluster.wait_until_ready().await;
            let new_directory = cluster.directory(wiped);
            assert_ne!(old_directory, new_directory);
            let mut current = voters(cluster).await;
            for _ in 0..40 {
                if current.contains(&(wiped, new_directory)) {
                    break;
                }
                cluster.simulation.sleep(Duration::from_millis(500)).await;
                current = voters(cluster).await;
            }
            assert!(current.contains(&(wiped, new_directory)) && current.len() == 3, "{current:?}");
            // The new voter counts toward the majority.
            let other = NODES.into_iter().find(|id| ![leader, wiped].contains(id));
            cluster.kill(other.expect("there is a third node"));
            cluster.create("topic-001").await;
            cluster.wait_for_topics(wiped, &names(2)).await;
        });
    }
}

#[test]
fn the_restart_check_waits_until_a_voter_change_is_committed() {
    for seed in 70..76 {
        run(seed, async |cluster| {
            let leader = cluster.wait_until_ready().await;
            let mut followers = NODES.into_iter().filter(|id| *id != leader);
            let (replaced, other) = (followers.next().unwrap(), followers.next().unwrap());
            cluster.power_loss(replaced);
            cluster.wipe(replaced);
            // Slow flushes stretch each step of the change.
            let flush = Duration::from_millis(40)..Duration::from_millis(60);
            let latency = PoolLatency { flush, ..PoolLatency::default() };
            cluster.simulation.set_pool_latency(cluster.host(other), latency);
            cluster.start(replaced);
            cluster
                .wait_until(CHANGE_TIMEOUT, "the broker serves", |it| it.is_serving(replaced))
                .await;

            let next = if seed % 2 == 0 { leader } else { other };
            let mut rejections = 0;
            while !restart_check(cluster, leader, &[next]).await.is_ok {
                rejections += 1;
                assert!(rejections < 10_000, "seed {seed}: the restart is never allowed");
                cluster.simulation.sleep(Duration::from_millis(1)).await;
            }
            cluster.power_loss(next);
            cluster.create("topic-000").await;
            cluster.wait_for_topics(replaced, &names(1)).await;
        });
    }
}

#[test]
fn node_keeps_asking_to_join_the_voters_if_the_leader_fails_midway() {
    // More than the log retains before a snapshot.
    const TOPICS: usize = 450;
    let settings = [("metadata.log.max.record.bytes.between.snapshots", "2000")];
    for seed in 61..63 {
        run_with(seed, &settings, async |cluster| {
            let leader = cluster.wait_until_ready().await;
            for name in names(TOPICS) {
                cluster.create(&name).await;
            }
            let wiped = NODES.into_iter().find(|id| *id != leader).expect("there is another node");
            cluster.power_loss(wiped);
            cluster.wipe(wiped);
            let slow = Duration::from_millis(300)..Duration::from_millis(400);
            let slow = PoolLatency { flush: slow, ..PoolLatency::default() };
            cluster.simulation.set_pool_latency(cluster.host(wiped), slow);
            cluster.start(wiped);
            let has_snapshot = |cluster: &Cluster| cluster.has_file(wiped, "quorum.snapshot");
            cluster
                .wait_until(Duration::from_secs(30), "the node has a snapshot", has_snapshot)
                .await;
            cluster.kill(leader);
            // The node finds no leader for longer than its retry interval.
            cluster.simulation.sleep(Duration::from_secs(5)).await;
            if seed % 2 == 0 {
                cluster.power_loss(wiped);
                cluster.start(wiped);
            }
            cluster.start(leader);
            let voter = (wiped, cluster.directory(wiped));
            for _ in 0..60 {
                if voters(cluster).await.contains(&voter) {
                    let has_no_marker = |it: &Cluster| !it.has_file(wiped, "quorum.enlisting");
                    let timeout = Duration::from_secs(5);
                    cluster
                        .wait_until(timeout, "the enlisting marker is removed", has_no_marker)
                        .await;
                    return;
                }
                cluster.simulation.sleep(Duration::from_secs(1)).await;
            }
            panic!("seed {seed}: the voters are {:?}", voters(cluster).await);
        });
    }
}

/// Its configured voter list dates from when it was the only voter.
#[test]
fn former_single_voter_takes_part_in_elections_without_delay() {
    const SINGLE_VOTER: &[(&str, &str)] = &[("controller.quorum.voters", "1@10.0.0.1:9092")];
    for seed in 67..70 {
        run_with(seed, SINGLE_VOTER, async |cluster| {
            cluster.wait_until_ready().await;
            for id in [2, 3] {
                let added = add(cluster, 1, id, cluster.directory(id)).await;
                assert_eq!(added, ErrorCode::None, "seed {seed}");
            }
            // A stopping leader transfers leadership.
            cluster.stop(1);
            let has_exited = |it: &Cluster| !it.simulation.is_running(it.host(1));
            cluster.wait_until(Duration::from_secs(20), "the broker stops", has_exited).await;
            cluster.start(1);
            let leader = cluster.wait_until_ready().await;
            assert_ne!(leader, 1, "seed {seed}");
            cluster.kill(leader);
            let other = |it: &Cluster| it.leader_excluding(&[leader]).is_some();
            cluster.wait_until(Duration::from_secs(2), "another leader", other).await;
        });
    }
}

#[test]
fn voter_with_an_unknown_directory_is_rejected() {
    run(60, async |cluster| {
        cluster.start(4);
        cluster.wait_until_ready().await;
        let unknown_directory = Uuid([7; 16]);
        assert_eq!(add(cluster, 1, 4, unknown_directory).await, ErrorCode::InvalidVoterKey);
        assert_eq!(
            add(cluster, 1, 5, unknown_directory).await,
            ErrorCode::RequestTimedOut,
            "node 5 is not running"
        );
        assert_eq!(add_at(cluster, 1, (-4, 4), unknown_directory).await, ErrorCode::InvalidRequest);
        assert_eq!(voter_ids(cluster).await, NODES);
    });
}
