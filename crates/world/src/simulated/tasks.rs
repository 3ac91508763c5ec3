//! Simulated tasks. Each shard is a local task of the host's process, and pool work runs after a
//! virtual delay.

use std::convert::Infallible;
use std::future::poll_fn;
use std::ops::Range;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt;
use tokio::sync::oneshot;
use tokio::task::coop::has_budget_remaining;
use tokio::task::spawn_local;

use crate::clock::LocalFuture;
use crate::executor::Executor;
use crate::supervisor::Policy;
use crate::sync::lock;
use crate::tasks::{Pool, ShardHandle, ShardMain, Tasks};
use crate::watch;

use super::host::Process;
use super::random::SeededRng;

/// The ranges from which the delay of each pool job is drawn.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PoolLatency {
    /// The delay of [`Pool::Flush`].
    pub flush: Range<Duration>,
    /// The delay of [`Pool::Read`], the write pools, [`Pool::Schemas`] and [`Pool::Codecs`].
    pub read: Range<Duration>,
    /// The delay of [`Pool::Files`] and [`Pool::Clean`].
    pub files: Range<Duration>,
}

impl Default for PoolLatency {
    fn default() -> Self {
        let micros = |from, to| Duration::from_micros(from)..Duration::from_micros(to);
        Self { flush: micros(100, 10_000), read: micros(50, 2_000), files: micros(50, 5_000) }
    }
}

/// The work of a host that waits until the fault ends. Calls of the simulated disk take no time, so
/// a hung disk is simulated by holding up the threads that would call it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hang {
    /// The pools whose jobs do not run.
    pub pools: &'static [Pool],
    /// Whether the shards do not run.
    pub shards: bool,
}

pub(super) struct SimulatedTasks {
    process: Arc<Process>,
    latency: Arc<Mutex<PoolLatency>>,
    hang: watch::Receiver<Hang>,
    rng: Mutex<SeededRng>,
}

impl SimulatedTasks {
    pub(super) fn new(
        process: Arc<Process>,
        latency: Arc<Mutex<PoolLatency>>,
        hang: watch::Receiver<Hang>,
    ) -> Self {
        let rng = Mutex::new(process.random("pools"));
        Self { process, latency, hang, rng }
    }
}

async fn wait_while(hang: &mut watch::Receiver<Hang>, is_held: impl Fn(&Hang) -> bool) {
    while is_held(&hang.borrow_and_update()) && hang.changed().await.is_ok() {}
}

/// Runs a shard's tasks until its main one ends.
async fn run_shard(main: ShardMain, mut hang: watch::Receiver<Hang>) -> Result<(), String> {
    let (result_tx, mut result_rx) = oneshot::channel();
    let mut executor = Executor::new(move || {
        Box::pin(async move {
            let result = AssertUnwindSafe(async move { main().await }).catch_unwind().await;
            let _ = result_tx.send(result.map_err(|_| "panicked".to_owned()));
        })
    });
    loop {
        poll_fn(|cx| executor.poll_ready(cx)).await;
        wait_while(&mut hang, |it| it.shards).await;
        let is_idle = executor.run(has_budget_remaining);
        if let Ok(result) = result_rx.try_recv() {
            return result;
        }
        if !is_idle {
            tokio::task::yield_now().await;
        }
    }
}

impl Tasks for SimulatedTasks {
    fn cores(&self) -> usize {
        2
    }

    fn start_shard(&self, name: String, main: ShardMain) -> ShardHandle {
        let (handle, exit_tx) = ShardHandle::new();
        self.process.record(format_args!("shard {name} starts"));
        let (process, hang) = (Arc::clone(&self.process), self.hang.clone());
        spawn_local(async move {
            let result = run_shard(main, hang).await;
            process.record(format_args!("shard {name} ends"));
            // The handle may have been dropped.
            let _ = exit_tx.send(result);
        });
        handle
    }

    fn run(&self, pool: Pool, work: Box<dyn FnOnce() + Send>) {
        let latency = {
            let latency = lock(&self.latency);
            let range = match pool {
                Pool::Flush | Pool::Journal => &latency.flush,
                Pool::Read | Pool::Write | Pool::DirectWrite | Pool::Schemas | Pool::Codecs => {
                    &latency.read
                }
                Pool::Files | Pool::Clean => &latency.files,
            };
            lock(&self.rng).duration(range)
        };
        let deadline = self.process.core.instant(self.process.core.elapsed() + latency);
        let mut hang = self.hang.clone();
        spawn_local(async move {
            tokio::time::sleep_until(deadline).await;
            wait_while(&mut hang, |it| it.pools.contains(&pool)).await;
            work();
        });
    }

    fn injected_panic(
        &self,
        name: &'static str,
        policy: Policy,
    ) -> Option<LocalFuture<Infallible>> {
        Some(Box::pin(self.process.panics.receiver(name, policy)))
    }
}
