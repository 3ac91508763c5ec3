//! A broker fails when work that it cannot do without panics, and does not record a clean shutdown.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use wire::ErrorCode;
use wire::record::{BatchBuilder, Codec, NewRecord};
use world::disk::{DirEntry, LockGuard, Space};
use world::real::RealOptions;
use world::tasks::{Pool, ShardHandle, ShardMain, Tasks, spawn_local};
use world::{Disk, File, OpenMode, World};

use crate::harness::{TestClient, with_world};

const TIMEOUT: Duration = Duration::from_secs(60);
const SETTINGS: [(&str, &str); 2] =
    [("metadata.log.max.record.bytes.between.snapshots", "1"), ("log.cleaner.backoff.ms", "50")];

/// Drops the work of some pools without a result, as a panic in it does.
struct PanickingPools {
    real: Arc<dyn Tasks>,
    pools: &'static [Pool],
    is_on: Arc<AtomicBool>,
}

impl Tasks for PanickingPools {
    fn cores(&self) -> usize {
        self.real.cores()
    }

    fn start_shard(&self, name: String, main: ShardMain) -> ShardHandle {
        self.real.start_shard(name, main)
    }

    fn run(&self, pool: Pool, work: Box<dyn FnOnce() + Send>) {
        if !(self.is_on.load(Ordering::SeqCst) && self.pools.contains(&pool)) {
            self.real.run(pool, work);
        }
    }
}

/// Panics the next time that it opens a file with this text in its path.
struct PanickingDisk {
    real: Arc<dyn Disk>,
    file: &'static str,
    is_on: Arc<AtomicBool>,
}

macro_rules! forward {
    ($($name:ident($($path:ident),+) -> $result:ty;)+) => {
        $(fn $name(&self, $($path: &Path),+) -> $result {
            self.real.$name($($path),+)
        })+
    };
}

impl Disk for PanickingDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let matches = path.to_string_lossy().contains(self.file);
        assert!(!(matches && self.is_on.swap(false, Ordering::SeqCst)), "an injected panic");
        self.real.open(path, mode)
    }

    forward! {
        remove_file(path) -> io::Result<()>;
        remove_dir_all(path) -> io::Result<()>;
        rename(from, to) -> io::Result<()>;
        exchange(from, to) -> io::Result<()>;
        create_dir_all(path) -> io::Result<()>;
        read_dir(path) -> io::Result<Vec<DirEntry>>;
        exists(path) -> bool;
        sync_dir(path) -> io::Result<()>;
        sync_volume(path) -> io::Result<()>;
        space(path) -> io::Result<Space>;
        lock(path) -> io::Result<Box<dyn LockGuard>>;
        is_locked(path) -> bool;
        boot_id(path) -> Option<String>;
    }
}

#[derive(Clone, Copy)]
enum PanicIn {
    Pools(&'static [Pool]),
    File(&'static str),
}

impl PanicIn {
    fn inject(self, world: World, is_on: &Arc<AtomicBool>) -> World {
        let is_on = Arc::clone(is_on);
        match self {
            Self::Pools(pools) => World {
                tasks: Arc::new(PanickingPools { real: world.tasks, pools, is_on }),
                ..world
            },
            Self::File(file) => {
                World { disk: Arc::new(PanickingDisk { real: world.disk, file, is_on }), ..world }
            }
        }
    }
}

fn assert_broker_fails(place: PanicIn, request: impl AsyncFnOnce(&mut TestClient) + 'static) {
    let is_on = Arc::new(AtomicBool::new(false));
    let change = |world| place.inject(world, &is_on);
    with_world(change, &SETTINGS, async |running, mut peer| {
        let World { clock, disk, .. } = World::real(RealOptions::default());
        peer.create("orders", 1).await;
        is_on.store(true, Ordering::SeqCst);
        // The request may fail, or never be answered.
        spawn_local(async move { request(&mut peer).await });
        let reason = clock.timeout(TIMEOUT, running.failed()).await.expect("the broker fails");
        assert!(reason.message.contains("panicked"), "{reason}");
        is_on.store(false, Ordering::SeqCst);
        let marker = running.data_dir().join(".kafka_cleanshutdown");
        let stopped = clock.timeout(TIMEOUT, running.stop()).await.expect("the stop ends");
        assert!(stopped.is_err());
        assert!(!disk.exists(&marker), "the shutdown counts as clean");
    });
}

#[test]
fn a_panic_in_a_write_fails_the_broker() {
    assert_broker_fails(PanicIn::Pools(&[Pool::Write, Pool::DirectWrite]), async |peer| {
        peer.produce("orders", 0, &vec![1000; 60_000]).await;
    });
}

#[test]
fn a_panic_in_a_sync_of_the_journal_fails_the_broker() {
    assert_broker_fails(PanicIn::Pools(&[Pool::Journal]), async |peer| {
        peer.produce("orders", 0, &[1000]).await;
    });
}

#[test]
fn a_panic_in_a_sync_of_the_metadata_fails_the_broker() {
    assert_broker_fails(PanicIn::Pools(&[Pool::Flush]), async |peer| {
        peer.create("payments", 1).await;
    });
}

/// Makes the quorum write snapshots, and then purge its log.
async fn change_metadata(peer: &mut TestClient) {
    for retention in 1_000_000..1_001_000 {
        peer.set("orders", &[("retention.ms", &retention.to_string())]).await;
    }
}

#[test]
fn a_panic_in_a_snapshot_of_the_metadata_fails_the_broker() {
    assert_broker_fails(PanicIn::File("quorum.snapshot"), change_metadata);
}

#[test]
fn a_panic_of_the_raft_core_fails_the_broker() {
    assert_broker_fails(PanicIn::File("quorum.log"), change_metadata);
}

async fn write_one_key_nine_times(peer: &mut TestClient) {
    peer.create("prices", 1).await;
    peer.set("prices", &[("cleanup.policy", "compact"), ("max.compaction.lag.ms", "500")]).await;
    for _ in 0..9 {
        let mut batch = BatchBuilder::new(Codec::None);
        batch.push(&NewRecord::new("often", "x", 1));
        assert_eq!(peer.append("prices", 0, &batch).await.error_code, 0);
    }
}

#[test]
fn a_panic_in_an_unknown_part_of_compaction_fails_the_broker() {
    assert_broker_fails(PanicIn::Pools(&[Pool::Clean]), write_one_key_nine_times);
}

#[test]
fn a_panic_before_compaction_changes_the_log_fails_only_that_pass() {
    let is_on = Arc::new(AtomicBool::new(true));
    let change = |world| PanicIn::File(".cleaned").inject(world, &is_on);
    with_world(change, &SETTINGS, async |running, mut peer| {
        write_one_key_nine_times(&mut peer).await;
        assert_eq!(super::compaction::wait_until_compacted(&mut peer, 9, 2).await, [8]);
        assert!(!is_on.load(Ordering::SeqCst), "no pass has panicked");
        drop(peer);
        running.stop().await.expect("the shutdown is clean");
    });
}

#[test]
fn a_panic_in_a_check_rejects_the_batch_and_keeps_its_place() {
    let is_on = Arc::new(AtomicBool::new(true));
    let change = |world| PanicIn::Pools(&[Pool::Codecs]).inject(world, &is_on);
    with_world(change, &[], async |running, mut peer| {
        peer.create("orders", 1).await;
        let batch = |sequence| {
            let mut batch = BatchBuilder::new(Codec::Zstd).producer(7, 0, sequence);
            batch.push(&NewRecord::new("key", "x".repeat(8 << 20), 1));
            batch
        };
        let mut append = async |sequence| peer.append("orders", 0, &batch(sequence)).await;
        assert_eq!(append(0).await.error_code, ErrorCode::NotEnoughReplicas.number());
        is_on.store(false, Ordering::SeqCst);
        assert_eq!(append(1).await.error_code, ErrorCode::NotEnoughReplicas.number());
        assert_eq!(append(0).await.base_offset, 0);
        assert_eq!(append(2).await.error_code, ErrorCode::OutOfOrderSequenceNumber.number());
        drop(peer);
        running.stop().await.expect("the shutdown is clean");
    });
}
