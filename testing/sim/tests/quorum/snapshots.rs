//! Tests of the metadata log on disk: snapshots, and waiting for disk space.

use std::time::Duration;

use super::cluster::{NODES, run, run_with};
use super::maintenance::others;
use super::throttles::set_config;

fn names(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("topic-{number:03}")).collect()
}

#[test]
fn lagging_voter_receives_a_snapshot() {
    // More than the log retains before a snapshot, and enough for several snapshots.
    const TOPICS: usize = 450;
    let settings = [
        ("metadata.log.max.record.bytes.between.snapshots", "2000"),
        // This limit applies only to clients. The snapshot is larger.
        ("socket.request.max.bytes", "4096"),
    ];
    run_with(60, &settings, async |cluster| {
        let leader = cluster.wait_until_ready().await;
        let down = NODES.into_iter().find(|id| *id != leader).expect("there is another node");
        cluster.kill(down);
        let names = names(TOPICS);
        for name in &names {
            cluster.create(name).await;
        }
        assert!(cluster.has_file(leader, "quorum.snapshot"));
        assert!(!cluster.has_file(down, "quorum.snapshot"));
        cluster.start(down);
        cluster.wait_until_ready().await;
        cluster.wait_for_topics(down, &names).await;
        assert!(
            cluster.has_file(down, "quorum.snapshot"),
            "the entries were purged, so the voter needs a snapshot"
        );
        // The files on disk are sufficient for a restart.
        NODES.into_iter().for_each(|id| cluster.power_loss(id));
        NODES.into_iter().for_each(|id| cluster.start(id));
        cluster.wait_until_ready().await;
        for id in NODES {
            cluster.wait_for_topics(id, &names).await;
        }
    });
}

/// If the voter exited instead, its next process would receive the same entries before anything
/// could free space.
#[test]
fn voter_with_a_full_disk_waits_for_space() {
    // Together they exceed the preallocated blocks of the metadata log.
    const METADATA_CHANGES: usize = 200;
    for (seed, is_leader) in [(135, false), (136, true)] {
        run(seed, async |cluster| {
            let leader = cluster.wait_until_ready().await;
            cluster.create("topic-000").await;
            let full_node = if is_leader { leader } else { others(leader, leader)[0] };
            let disk = cluster.simulation.disk(cluster.host(full_node));
            disk.set_capacity(0);
            for first in 0..METADATA_CHANGES {
                let replicas = (first..first + 4000).map(|index| format!("{index}:1"));
                let replicas = replicas.collect::<Vec<_>>().join(",");
                let key = "leader.replication.throttled.replicas";
                set_config(cluster, leader, (2, "topic-000"), key, &replicas).await;
            }
            cluster.simulation.sleep(Duration::from_secs(2)).await;
            // The node must keep learning of metadata changes, because deletions are what frees
            // space.
            cluster.create("topic-001").await;
            cluster.wait_for_topics(full_node, &names(2)).await;
            if !is_leader {
                cluster.kill(full_node);
                cluster.start(full_node);
                cluster.wait_until_ready().await;
                cluster.wait_for_topics(full_node, &names(2)).await;
            }
            assert_eq!(cluster.failure(full_node), None, "seed {seed}");
            disk.set_capacity(1 << 30);
            cluster.create("topic-002").await;
            cluster.wait_for_topics(full_node, &names(3)).await;
        });
    }
}
