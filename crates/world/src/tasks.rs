//! The interface for running work: shards for non-blocking tasks, and small bounded pools for
//! blocking ones.

use std::convert::Infallible;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::sync::oneshot;

use crate::clock::LocalFuture;
use crate::executor;
use crate::supervisor::Policy;

/// Builds a shard's main future, on that shard.
pub type ShardMain = Box<dyn FnOnce() -> LocalFuture<()> + Send>;

/// A thread pool for blocking work. The pools are small, bounded and separate, so that one slow
/// kind of work cannot starve the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pool {
    /// `fdatasync` of log segments for group commit, and checkpoints.
    Flush,
    /// Reads that miss the page cache, and index lookups.
    Read,
    /// Opening, recovering, renaming.
    Files,
    /// Compaction and deletion, at a lower CPU priority.
    Clean,
    /// Appends that are large or may block.
    Write,
    /// Appends that bypass the page cache. They wait for the disk, and must not hold up the others.
    DirectWrite,
    /// Parsing schemas and validating records.
    Schemas,
    /// Checking and converting batches that are large once they are decompressed.
    Codecs,
    /// Syncs of the journal, which must not wait behind those of segments.
    Journal,
}

/// Runs shards and blocking work. None of a broker's work outlives its `Tasks`.
pub trait Tasks: Send + Sync {
    /// Returns the number of available CPU cores.
    fn cores(&self) -> usize;

    /// Starts a shard: a dedicated thread with a current-thread runtime, or a local task in the
    /// simulator. The shard runs the future that `main` returns to completion, and may start more
    /// tasks with [`spawn_local`].
    fn start_shard(&self, name: String, main: ShardMain) -> ShardHandle;

    /// Starts shards that share one thread while their combined load is light, and otherwise have
    /// a thread each (ADR 0007). They are named `name-0`, `name-1` and so on.
    fn start_shard_group(&self, name: &str, mains: Vec<ShardMain>) -> Vec<ShardHandle> {
        let start = |(index, main)| self.start_shard(format!("{name}-{index}"), main);
        mains.into_iter().enumerate().map(start).collect()
    }

    /// Runs `work` on `pool`. Prefer [`blocking`], which returns the result.
    fn run(&self, pool: Pool, work: Box<dyn FnOnce() + Send>);

    /// Returns the resource usage of the process, or `None` if it is unavailable. This reads files,
    /// so call it through [`blocking`].
    fn usage(&self) -> Option<ResourceUsage> {
        None
    }

    /// In the simulator, returns a future that panics when a test asks for a panic in this
    /// supervised task.
    fn injected_panic(
        &self,
        _name: &'static str,
        _policy: Policy,
    ) -> Option<LocalFuture<Infallible>> {
        None
    }
}

/// The resource usage of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ResourceUsage {
    /// The resident set size in bytes.
    pub resident_bytes: u64,
    /// The CPU time of all threads since the process started.
    pub cpu: Duration,
    /// The number of open files and sockets.
    pub open_files: u64,
    /// The limit on open files and sockets.
    pub open_files_max: u64,
}

/// A future that completes when a shard exits, with `Err` if it panicked.
pub struct ShardHandle {
    exit_rx: oneshot::Receiver<Result<(), String>>,
}

impl ShardHandle {
    /// Returns a handle, and the sender through which the shard reports its exit.
    pub fn new() -> (Self, oneshot::Sender<Result<(), String>>) {
        let (exit_tx, exit_rx) = oneshot::channel();
        (Self { exit_rx }, exit_tx)
    }
}

impl Future for ShardHandle {
    type Output = Result<(), String>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.exit_rx)
            .poll(cx)
            .map(|result| result.unwrap_or_else(|_| Err("the shard was dropped".to_owned())))
    }
}

/// Runs `work` on `pool` and returns its result.
///
/// The calling thread runs the work itself only if the pool's queue is full, which applies
/// backpressure, and in the simulator, after a virtual delay.
///
/// # Panics
/// Panics if `work` panicked or the world was shut down.
pub async fn blocking<T: Send + 'static>(
    tasks: &dyn Tasks,
    pool: Pool,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    let (result_tx, result_rx) = oneshot::channel();
    tasks.run(
        pool,
        Box::new(move || {
            // The receiver is dropped if the caller was cancelled.
            let _ = result_tx.send(work());
        }),
    );
    result_rx.await.expect("blocking work panicked or the world was shut down")
}

/// Spawns a task on the calling shard, or on the calling thread's `LocalSet`. The task ends with it.
///
/// Nothing notices if it panics, so it is only for work that ends by itself, such as a request or a
/// connection. [`crate::TaskSupervisor`] spawns all other tasks.
pub fn spawn_local(future: impl Future<Output = ()> + 'static) -> TaskHandle {
    spawn_boxed(Box::pin(future))
}

/// Not generic, so that tokio's task code is compiled once.
fn spawn_boxed(future: LocalFuture<()>) -> TaskHandle {
    TaskHandle(if executor::is_running() {
        Spawned::OnExecutor(executor::spawn(future))
    } else {
        Spawned::OnLocalSet(tokio::task::spawn_local(future))
    })
}

/// A future that completes when a task has ended. Dropping it leaves the task running.
pub struct TaskHandle(Spawned);

enum Spawned {
    OnExecutor(Arc<executor::TaskState>),
    OnLocalSet(tokio::task::JoinHandle<()>),
}

/// A task ended without completing.
#[derive(Debug, thiserror::Error)]
#[error("the task panicked or was aborted")]
pub struct TaskFailed;

impl TaskHandle {
    /// Drops the task instead of polling it again.
    pub fn abort(&self) {
        match &self.0 {
            Spawned::OnExecutor(task) => task.abort(),
            Spawned::OnLocalSet(task) => task.abort(),
        }
    }

    /// Ties the task's life to the returned guard.
    pub fn abort_on_drop(self) -> TaskGuard {
        TaskGuard(self)
    }
}

/// Aborts a task when it is dropped.
#[must_use = "dropping the guard aborts the task"]
pub struct TaskGuard(TaskHandle);

impl TaskGuard {
    /// Aborts the task, and waits until it has been dropped.
    pub async fn abort(mut self) {
        self.0.abort();
        // The result is the expected cancellation error.
        let _ = (&mut self.0).await;
    }
}

impl Drop for TaskGuard {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Future for TaskHandle {
    type Output = Result<(), TaskFailed>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        match &mut self.0 {
            Spawned::OnExecutor(task) => task.poll_end(cx),
            Spawned::OnLocalSet(task) => Pin::new(task).poll(cx).map_err(|_| TaskFailed),
        }
    }
}

/// Yields periodically in a long loop, so that the thread's other tasks and I/O make progress. A
/// quorum leader that stayed silent while creating thousands of files would be considered dead.
#[derive(Debug)]
pub struct PeriodicYield {
    interval: u32,
    remaining: u32,
}

impl PeriodicYield {
    /// Creates a counter that yields after every `interval` steps.
    pub fn every(interval: u32) -> Self {
        Self { interval, remaining: interval }
    }

    /// Counts one step, and yields if the interval has elapsed.
    pub async fn step(&mut self) {
        self.remaining = self.remaining.saturating_sub(1);
        if self.remaining == 0 {
            self.remaining = self.interval;
            tokio::task::yield_now().await;
        }
    }
}
