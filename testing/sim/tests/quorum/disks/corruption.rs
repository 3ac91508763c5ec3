//! Tests of recovery from a bit flip or a truncation in each file of a data directory.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use client::Admin;
use client::admin::OffsetSpec;
use storage::repair::Repair;
use world::OpenMode;

use crate::cluster::{Cluster, NODES, run_with};
use crate::tiers::bucket::{
    TOPIC, alter, assert_records, list_offset, partition, produce, read, value,
};
use crate::topics::{create_on, wait_for_isr};

/// The log start offset after [`prepare`].
const START: usize = 20;
/// The log end offset after [`prepare`].
const END: usize = 100;

#[derive(Clone, Copy, Debug)]
enum Fault {
    /// In a text file, this changes the last number to another valid one.
    FlipNearEnd,
    FlipAnywhere,
    Halve,
}

async fn stop_all(cluster: &Cluster, nodes: &[i32]) {
    nodes.iter().for_each(|id| cluster.stop(*id));
    let stopped = |it: &Cluster| nodes.iter().all(|id| !it.simulation.is_running(it.host(*id)));
    cluster.wait_until(Duration::from_secs(60), "they stop", stopped).await;
}

/// Writes two segments in two leader epochs, deletes the first records, and stops the brokers.
/// Returns the path and size of broker 1's files.
async fn prepare(cluster: &Cluster, nodes: &[i32]) -> Vec<(PathBuf, u64)> {
    if nodes.len() == 1 {
        cluster.keep_only_first();
    }
    cluster.wait_until_ready().await;
    create_on(cluster, 1, TOPIC, nodes).await;
    let admin = Admin::new(cluster.clients());
    alter(&admin, &[("segment.bytes", "1048576"), ("min.insync.replicas", "2")]).await;
    produce(cluster, 0..50).await;
    stop_all(cluster, &[1]).await;
    cluster.start(1);
    cluster.wait_until_ready().await;
    wait_for_isr(cluster, 1, TOPIC, nodes.len()).await;
    produce(cluster, 50..END).await;
    admin
        .delete_records(&[(partition(), START as i64)].into())
        .await
        .expect("the records are deleted");
    // Broker 1 stops last, so that it stays eligible to lead.
    if nodes.len() > 1 {
        stop_all(cluster, &[3]).await;
        cluster.kill(2);
    }
    stop_all(cluster, &[1]).await;
    let mut files = cluster.simulation.disk(cluster.host(1)).files();
    files.retain(|(path, len)| *len > 1 && path.extension().is_none_or(|kind| kind != "tmp"));
    files
}

/// Runs `check` after each kind of fault in each file.
#[expect(clippy::print_stdout, reason = "names the case that fails")]
fn for_each_file(nodes: &[i32], check: &impl AsyncFn(&Cluster, &Path)) {
    let mut kinds = BTreeSet::new();
    for (round, fault) in (1..).zip([Fault::FlipNearEnd, Fault::FlipAnywhere, Fault::Halve]) {
        for index in 0.. {
            let (file_kind, _) = run_with(round, &[], async |cluster| {
                let (path, len) = prepare(cluster, nodes).await.into_iter().nth(index)?;
                println!("{fault:?} {}", path.display());
                let (simulation, host) = (&cluster.simulation, cluster.host(1));
                let random_position = simulation.random(&index.to_string()).in_range(0..len);
                match fault {
                    Fault::FlipNearEnd => simulation.disk(host).corrupt(&path, len - 2, 0),
                    Fault::FlipAnywhere => {
                        simulation.disk(host).corrupt(&path, random_position, index as u8 % 8)
                    }
                    Fault::Halve => simulation
                        .world(host)
                        .disk
                        .open(&path, OpenMode::Write)
                        .and_then(|file| file.set_len(len / 2)),
                }
                .expect("the file exists");
                nodes.iter().for_each(|id| cluster.start(*id));
                let has_outcome = |it: &Cluster| it.is_serving(1) || it.start_failure(1).is_some();
                cluster
                    .wait_until(Duration::from_secs(30), "it starts or refuses", has_outcome)
                    .await;
                if let Some(reason) = cluster.start_failure(1) {
                    assert!(path.starts_with("/data/__cluster_metadata"), "{reason}");
                    assert!(
                        reason.contains(&*path.to_string_lossy()) && reason.contains("hint:"),
                        "{reason}"
                    );
                }
                check(cluster, &path).await;
                Some(path.file_name()?.to_str()?.trim_start_matches(char::is_numeric).to_owned())
            });
            let Some(kind) = file_kind else { break };
            kinds.insert(kind);
        }
    }
    assert!(kinds.len() >= 19, "{kinds:?}");
}

async fn assert_no_loss(cluster: &Cluster) {
    let admin = Admin::new(cluster.clients());
    assert_eq!(list_offset(&admin, OffsetSpec::Earliest).await, START as i64);
    assert_records(cluster, START, END).await;
}

#[test]
fn corruption_of_any_file_of_one_of_three_replicas_loses_nothing() {
    for_each_file(&NODES, &async |cluster, _| {
        if cluster.start_failure(1).is_some() {
            cluster.wipe(1);
            cluster.start(1);
        }
        cluster.wait_until_ready().await;
        wait_for_isr(cluster, 2, TOPIC, 3).await;
        cluster.elect_preferred().await;
        assert_no_loss(cluster).await;
        wait_for_isr(cluster, 2, TOPIC, 3).await;
        stop_all(cluster, &[1]).await;
        assert_no_loss(cluster).await;
    });
}

#[test]
fn corruption_of_any_file_of_the_only_replica_is_harmless_or_repairable() {
    for_each_file(&[1], &async |cluster, path| {
        let world = || cluster.simulation.world(cluster.host(1));
        if cluster.start_failure(1).is_some() {
            let recovery = broker::Recovery::open(&world(), Path::new("/data"));
            let recovery = recovery.expect("the hint works");
            assert_eq!(recovery.info().is_log_damaged, path.ends_with("quorum.log"));
            recovery.execute(broker::RecoveryKind::LostMajority).expect("it is recovered");
            cluster.start(1);
            cluster.wait_until_ready().await;
            let files = cluster.simulation.disk(cluster.host(1)).files();
            assert!(files.iter().any(|(path, _)| path.ends_with("00000000000000000000.log")));
            return;
        }
        if path.extension().is_none_or(|kind| kind != "log") {
            return assert_no_loss(cluster).await;
        }
        stop_all(cluster, &[1]).await;
        let world = world();
        let repair = Repair::plan(&world.disk, Path::new("/data/orders-0")).expect("it is planned");
        let [damage] = &repair.damage[..] else { panic!("{:?}", repair.damage) };
        let lost = damage.offsets.clone();
        assert!((1..=35).contains(&(lost.end - lost.start)), "{damage:?}");
        repair.remove_damage().expect("it is repaired");
        drop(repair);
        cluster.start(1);
        cluster.wait_until_ready().await;
        produce(cluster, END..END + 1).await;
        let actual: BTreeMap<_, _> =
            read(cluster, START as i64).await.into_iter().map(|it| (it.offset, it.value)).collect();
        let expected = (START..=END).filter(|offset| !lost.contains(&(*offset as i64)));
        assert!(
            actual == expected.map(|offset| (offset as i64, Some(value(offset)))).collect(),
            "{:?}",
            actual.keys()
        );
    });
}

#[test]
fn missing_segment_or_directory_is_replicated_again_without_loss() {
    for missing in ["orders-0/00000000000000000000.log", "orders-0", "__cluster_metadata"] {
        run_with(4, &[], async |cluster| {
            prepare(cluster, &NODES).await;
            let (disk, path) =
                (cluster.simulation.world(cluster.host(1)).disk, Path::new("/data").join(missing));
            if missing.ends_with(".log") {
                disk.remove_file(&path).unwrap();
            } else {
                disk.remove_dir_all(&path).unwrap();
            }
            NODES.iter().for_each(|id| cluster.start(*id));
            cluster.simulation.sleep(Duration::from_secs(20)).await;
            if missing == "__cluster_metadata" {
                return assert!(
                    cluster.start_failure(1).unwrap().contains("__cluster_metadata is missing")
                );
            }
            cluster.elect_preferred().await;
            assert_no_loss(cluster).await;
        });
    }
}

#[test]
fn missing_meta_properties_and_a_wrong_leader_epoch_are_repaired_without_loss() {
    run_with(5, &[], async |cluster| {
        prepare(cluster, &[1]).await;
        let (identity, dir) = (cluster.directory(1), Path::new("/data/orders-0"));
        let world = cluster.simulation.world(cluster.host(1));
        world.disk.remove_file(Path::new("/data/meta.properties")).unwrap();
        let mut logs =
            cluster.simulation.disk(cluster.host(1)).files().into_iter().map(|(path, _)| path);
        let last =
            logs.rfind(|it| it.starts_with(dir) && it.extension() == Some("log".as_ref())).unwrap();
        cluster.simulation.disk(cluster.host(1)).corrupt(&last, 15, 6).unwrap();
        Repair::plan(&world.disk, dir).unwrap().remove_damage().unwrap();
        cluster.start(1);
        cluster.wait_until_ready().await;
        assert_eq!(cluster.directory(1), identity);
        assert_no_loss(cluster).await;
    });
}

#[test]
fn recovery_keeps_all_metadata_if_the_header_or_first_entry_is_corrupt() {
    for position in [0, 14, 40] {
        run_with(1, &[], async |cluster| {
            prepare(cluster, &[1]).await;
            let (simulation, host) = (&cluster.simulation, cluster.host(1));
            simulation
                .disk(host)
                .corrupt(Path::new("/data/__cluster_metadata/quorum.log"), position, 0)
                .unwrap();
            let recovery = broker::Recovery::open(&simulation.world(host), Path::new("/data"));
            recovery.unwrap().execute(broker::RecoveryKind::LostMajority).unwrap();
            cluster.start(1);
            cluster.wait_until_ready().await;
            assert_no_loss(cluster).await;
        });
    }
}

#[test]
fn unread_corrupt_batch_is_found_and_replicated_again() {
    run_with(6321, &[("klamm.tail.cache.bytes", "0")], async |cluster| {
        cluster.wait_until_ready().await;
        create_on(cluster, 1, TOPIC, &NODES).await;
        produce(cluster, 0..END).await;
        cluster.simulation.sleep(Duration::from_secs(5)).await;
        let disk = cluster.simulation.world(cluster.host(2)).disk;
        let path = Path::new("/data/orders-0/00000000000000000000.log");
        let intact = disk.read(path).unwrap();
        let (file, position) = (disk.open(path, OpenMode::Write).unwrap(), 1000);
        file.write_all_at(&[std::io::IoSlice::new(&[!intact[position]])], position as u64).unwrap();
        cluster.simulation.sleep(Duration::from_secs(3700)).await;
        assert!(disk.read(path).unwrap() == intact);
    });
}
