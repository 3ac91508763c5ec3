//! Tests that a schema ID gets no second meaning after the registry's log has lost records.

use std::path::Path;
use std::time::Duration;

use storage::repair::Repair;

use super::{ENABLED, get, leader_of, pause, register};
use crate::cluster::{Cluster, run_with};

const DIR: &str = "/data/__schema_registry-0";

async fn stop(cluster: &Cluster, id: i32) {
    cluster.stop(id);
    let is_stopped = |it: &Cluster| !it.simulation.is_running(it.host(id));
    cluster.wait_until(Duration::from_secs(60), "it stops", is_stopped).await;
}

async fn start(cluster: &Cluster, id: i32) {
    cluster.start(id);
    cluster.wait_until_ready().await;
    pause(cluster, 5).await;
}

#[test]
fn a_repair_skips_ids_and_a_restart_does_not() {
    run_with(1, &ENABLED, async |cluster| {
        cluster.keep_only_first();
        cluster.wait_until_ready().await;
        let mut last = register(cluster, 1, "first").await.unwrap();
        for name in ["second", "third"] {
            stop(cluster, 1).await;
            let disk = cluster.simulation.world(cluster.host(1)).disk;
            let segment = Path::new(DIR).join("00000000000000000000.log");
            let end = disk.read(&segment).unwrap().len() as u64;
            cluster.simulation.disk(cluster.host(1)).corrupt(&segment, end - 10, 0).unwrap();
            Repair::plan(&disk, Path::new(DIR)).unwrap().remove_damage().unwrap();
            start(cluster, 1).await;
            assert_eq!(get(cluster, 1, &format!("/schemas/ids/{last}")).await["error_code"], 40403);
            let next = register(cluster, 1, name).await.unwrap();
            assert!(next > last, "{next} follows {last}");
            last = next;
        }
        stop(cluster, 1).await;
        start(cluster, 1).await;
        assert_eq!(register(cluster, 1, "fourth").await, Some(last + 1));
    });
}

#[test]
fn losing_the_only_replica_twice_repeats_no_id() {
    let settings = [&ENABLED[..], &[("offsets.topic.replication.factor", "1")]].concat();
    run_with(2, &settings, async |cluster| {
        cluster.wait_until_ready().await;
        let mut last = register(cluster, 1, "first").await.unwrap();
        let leader = leader_of(cluster, "__schema_registry").await;
        for name in ["second", "third"] {
            cluster.kill(leader);
            cluster.wipe(leader);
            pause(cluster, 10).await;
            start(cluster, leader).await;
            let next = register(cluster, 1, name).await.unwrap();
            assert!(next > last, "{next} follows {last}");
            last = next;
        }
    });
}

#[test]
fn a_recovery_from_snapshots_repeats_no_id() {
    run_with(5, &ENABLED, async |cluster| {
        cluster.wait_until_ready().await;
        // The first snapshots lack even the registry's topic.
        for (lost, next) in [("first", "second"), ("third", "fourth")] {
            let snapshots = cluster.snapshots();
            let lost = register(cluster, 1, lost).await.unwrap();
            cluster.restore(&snapshots);
            cluster.recover_from_snapshots().await;
            pause(cluster, 5).await;
            assert!(register(cluster, 1, next).await > Some(lost));
            pause(cluster, 5).await;
        }
    });
}

#[test]
fn a_segment_that_is_cut_right_after_a_registration_repeats_no_id() {
    run_with(3, &[&ENABLED[..], &[("klamm.journal.bytes", "0")]].concat(), async |cluster| {
        cluster.keep_only_first();
        cluster.wait_until_ready().await;
        register(cluster, 1, "first").await.unwrap();
        let segment = Path::new(DIR).join("00000000000000000000.log");
        let len = cluster.simulation.disk(cluster.host(1)).read(&segment).unwrap().len() as u64;
        let lost = register(cluster, 1, "second").await.unwrap();
        cluster.kill(1);
        let disk = cluster.simulation.world(cluster.host(1)).disk;
        disk.open(&segment, world::OpenMode::Write).unwrap().set_len(len).unwrap();
        Repair::plan(&disk, Path::new(DIR)).unwrap().remove_damage().unwrap();
        start(cluster, 1).await;
        assert!(register(cluster, 1, "third").await > Some(lost));
    });
}

#[test]
fn the_registry_works_again_after_a_repair_has_given_up_its_whole_log() {
    run_with(4, &ENABLED, async |cluster| {
        cluster.keep_only_first();
        cluster.wait_until_ready().await;
        let lost = register(cluster, 1, "first").await.unwrap();
        stop(cluster, 1).await;
        let disk = cluster.simulation.world(cluster.host(1)).disk;
        disk.remove_dir_all(Path::new(DIR)).unwrap();
        Repair::plan(&disk, Path::new(DIR)).unwrap().advance_start().unwrap();
        start(cluster, 1).await;
        assert!(register(cluster, 1, "second").await > Some(lost));
    });
}
