//! Simulated tasks. Shards are local tasks of the host's process, and pool work runs after a
//! virtual delay.

use std::convert::Infallible;
use std::ops::Range;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt;

use crate::clock::LocalFuture;
use crate::supervisor::Policy;
use crate::sync::lock;
use crate::tasks::{Pool, ShardHandle, Tasks, spawn_local};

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

pub(super) struct SimulatedTasks {
    process: Arc<Process>,
    latency: Arc<Mutex<PoolLatency>>,
    rng: Mutex<SeededRng>,
}

impl SimulatedTasks {
    pub(super) fn new(process: Arc<Process>, latency: Arc<Mutex<PoolLatency>>) -> Self {
        let rng = Mutex::new(process.random("pools"));
        Self { process, latency, rng }
    }
}

impl Tasks for SimulatedTasks {
    fn cores(&self) -> usize {
        2
    }

    fn start_shard(
        &self,
        name: String,
        main: Box<dyn FnOnce() -> LocalFuture<()> + Send>,
    ) -> ShardHandle {
        let (handle, exit_tx) = ShardHandle::new();
        self.process.record(format_args!("shard {name} starts"));
        let process = Arc::clone(&self.process);
        spawn_local(async move {
            let result = AssertUnwindSafe(async move { main().await }).catch_unwind().await;
            process.record(format_args!("shard {name} ends"));
            // The handle may have been dropped.
            let _ = exit_tx.send(result.map_err(|_| "panicked".to_owned()));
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
        spawn_local(async move {
            tokio::time::sleep_until(deadline).await;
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
