//! Tests of when a broker has a journal, and of restarts with an intact or a damaged one.

use std::path::Path;
use std::time::Duration;

use crate::cluster::{Cluster, NODES, run_with};
use crate::tiers::bucket::{TOPIC, assert_records, produce};
use crate::topics::{create_on, reassign, wait_for_isr};

const SETTINGS: [(&str, &str); 2] =
    [("klamm.durability", "fsync"), ("klamm.journal.buffer.min.partitions", "0")];
const SETTLE_TIME: Duration = Duration::from_secs(10);

/// Creates a topic whose four records are only in the journals.
async fn write_to_journals(cluster: &Cluster, replicas: &[i32]) {
    create_on(cluster, cluster.wait_until_ready().await, TOPIC, replicas).await;
    cluster.simulation.sleep(SETTLE_TIME).await;
    produce(cluster, 0..4).await;
    let segment = format!("/data/{TOPIC}-0/{:020}.log", 0);
    assert_eq!(
        cluster
            .simulation
            .disk(cluster.host(1))
            .read(Path::new(&segment))
            .expect("it exists")
            .len(),
        0
    );
}

fn has_file(cluster: &Cluster, name: &str) -> bool {
    cluster.simulation.disk(cluster.host(1)).files().iter().any(|(path, _)| path.ends_with(name))
}

/// Asserts that broker 1 has a journal, and a format that older versions refuse, or neither.
fn assert_journal(cluster: &Cluster, is_expected: bool) {
    let meta = cluster
        .simulation
        .disk(cluster.host(1))
        .read(Path::new("/data/meta.properties"))
        .expect("it exists");
    assert_eq!(String::from_utf8_lossy(&meta).contains("klamm.format=2"), is_expected);
    assert_eq!(has_file(cluster, "klamm.journal"), is_expected);
}

#[test]
fn acknowledged_records_are_replayed_after_a_kill_or_a_power_loss() {
    for (seed, crash) in
        (8200..).zip([Cluster::kill, Cluster::power_loss, Cluster::power_loss, Cluster::power_loss])
    {
        run_with(seed, &SETTINGS, async |cluster| {
            write_to_journals(cluster, &[1]).await;
            crash(cluster, 1);
            assert_journal(cluster, true);
            cluster.start(1);
            assert_records(cluster, 0, 4).await;
        });
    }
}

#[test]
fn a_clean_stop_leaves_no_journal() {
    run_with(8204, &SETTINGS, async |cluster| {
        write_to_journals(cluster, &[1]).await;
        cluster.stop(1);
        cluster.simulation.sleep(SETTLE_TIME).await;
        cluster.power_loss(1);
        assert_journal(cluster, false);
        cluster.start(1);
        assert_records(cluster, 0, 4).await;
        assert_journal(cluster, true);
    });
}

#[test]
fn leader_with_a_damaged_journal_reports_it_and_gets_the_records_from_a_follower() {
    run_with(
        8205,
        &[SETTINGS[0], SETTINGS[1], ("klamm.http.listener", "{address}:9644")],
        async |cluster| {
            write_to_journals(cluster, &NODES).await;
            NODES.into_iter().for_each(|id| cluster.kill(id));
            for header in [0, 4096] {
                cluster
                    .simulation
                    .disk(cluster.host(1))
                    .corrupt(Path::new("/data/klamm.journal"), header + 20, 0)
                    .unwrap();
            }
            NODES.into_iter().for_each(|id| cluster.start(id));
            cluster.simulation.sleep(SETTLE_TIME).await;
            cluster.elect_preferred().await;
            assert_records(cluster, 0, 4).await;
            assert!(cluster.metrics(1).await.contains("klamm_journal_damaged 1"));
            assert!(has_file(cluster, "klamm.journal.damaged"));
        },
    );
}

#[test]
fn stray_that_a_full_disk_keeps_in_place_is_moved_before_its_name_is_used() {
    run_with(8206, &SETTINGS, async |cluster| {
        write_to_journals(cluster, &[1, 2]).await;
        let space =
            cluster.simulation.world(cluster.host(1)).disk.space(Path::new("/data")).unwrap();
        cluster.kill(1);
        let disk = cluster.simulation.disk(cluster.host(1));
        disk.set_capacity(space.total - space.available + (40 << 10));
        cluster.simulation.sleep(SETTLE_TIME).await;
        reassign(cluster, 2, TOPIC, &[2]).await;
        cluster.start(1);
        cluster.simulation.sleep(SETTLE_TIME).await;
        let has_stray =
            || disk.files().iter().any(|(path, _)| path.to_string_lossy().contains("-stray"));
        assert!(cluster.is_serving(1) && !has_stray());
        disk.set_capacity(space.total);
        reassign(cluster, 2, TOPIC, &[2, 1]).await;
        cluster.simulation.sleep(3 * SETTLE_TIME).await;
        wait_for_isr(cluster, 2, TOPIC, 2).await;
        assert!(has_stray());
    });
}

#[test]
fn acknowledged_records_are_served_after_a_kill_on_a_full_disk() {
    run_with(8207, &SETTINGS, async |cluster| {
        write_to_journals(cluster, &[1]).await;
        cluster.kill(1);
        let files = cluster.simulation.world(cluster.host(1)).disk;
        // Its flush then needs space.
        files.remove_file(Path::new(&format!("/data/{TOPIC}-0/partition.metadata"))).unwrap();
        cluster.simulation.disk(cluster.host(1)).set_capacity(0);
        cluster.start(1);
        cluster.simulation.sleep(SETTLE_TIME).await;
        assert_records(cluster, 0, 4).await;
    });
}

#[test]
fn clean_stop_does_not_copy_a_damaged_identity() {
    run_with(8208, &SETTINGS, async |cluster| {
        write_to_journals(cluster, &[1]).await;
        let disk = cluster.simulation.disk(cluster.host(1));
        let path = Path::new("/data/meta.properties");
        let text = String::from_utf8(disk.read(path).unwrap()).unwrap();
        disk.corrupt(path, text.find("cluster.id").unwrap() as u64, 0).unwrap();
        cluster.stop(1);
        cluster.simulation.sleep(SETTLE_TIME).await;
        cluster.start(1);
        assert_records(cluster, 0, 4).await;
    });
}
