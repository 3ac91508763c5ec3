//! A broker fails when work that it cannot do without panics, and does not record a clean shutdown.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use world::World;
use world::real::RealOptions;
use world::tasks::{Pool, ShardHandle, ShardMain, Tasks, spawn_local};

use crate::harness::{TestClient, with_world};

const TIMEOUT: Duration = Duration::from_secs(20);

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

fn assert_broker_fails(
    pools: &'static [Pool],
    request: impl AsyncFnOnce(&mut TestClient) + 'static,
) {
    let is_on = Arc::new(AtomicBool::new(false));
    let change = |world: World| {
        let tasks = PanickingPools { real: world.tasks, pools, is_on: Arc::clone(&is_on) };
        World { tasks: Arc::new(tasks), ..world }
    };
    with_world(change, &[], async |running, mut peer| {
        let World { clock, disk, .. } = World::real(RealOptions::default());
        peer.create("orders", 1).await;
        is_on.store(true, Ordering::SeqCst);
        // The request may fail, or never be answered.
        spawn_local(async move { request(&mut peer).await });
        let reason = clock.timeout(TIMEOUT, running.failed()).await.expect("the broker fails");
        assert!(reason.contains("panicked"), "{reason}");
        is_on.store(false, Ordering::SeqCst);
        let marker = running.data_dir().join(".kafka_cleanshutdown");
        let stopped = clock.timeout(TIMEOUT, running.stop()).await.expect("the stop ends");
        assert!(stopped.is_err());
        assert!(!disk.exists(&marker), "the shutdown counts as clean");
    });
}

#[test]
fn a_panic_in_a_write_fails_the_broker() {
    assert_broker_fails(&[Pool::Write, Pool::DirectWrite], async |peer| {
        peer.produce("orders", 0, &vec![1000; 60_000]).await;
    });
}

#[test]
fn a_panic_in_a_sync_of_the_journal_fails_the_broker() {
    assert_broker_fails(&[Pool::Journal], async |peer| {
        peer.produce("orders", 0, &[1000]).await;
    });
}

#[test]
fn a_panic_in_a_sync_of_the_metadata_fails_the_broker() {
    assert_broker_fails(&[Pool::Flush], async |peer| {
        peer.create("payments", 1).await;
    });
}
