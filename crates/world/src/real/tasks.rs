//! Real threads: one per shard, and the thread pools. A pool starts its threads on demand and keeps
//! them until shutdown.

use std::any::Any;
use std::collections::VecDeque;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread::{self, JoinHandle};

use tokio::runtime::Runtime;

use super::{platform, shard_group};
use crate::sync::lock;
use crate::tasks::{Pool, ResourceUsage, ShardHandle, ShardMain, Tasks};

/// The lowest thread limit of a pool. Machines with more cores get one thread per core.
pub const POOL_THREADS_MIN: usize = 4;

/// The capacity of a pool's queue. When it is full, the submitter runs the work itself, which
/// applies backpressure without dropping work.
pub const POOL_QUEUE_MAX: usize = 16 * 1024;

/// The real shard and pool threads. Dropping it completes the pools' queued work and joins their
/// threads. Shards end when their main futures do.
pub struct RealTasks {
    cores: usize,
    pools: [ThreadPool; 9],
}

impl RealTasks {
    /// Creates the pools for a machine with `cores` cores, counted as at least one.
    pub fn new(cores: usize) -> Self {
        let threads = cores.max(POOL_THREADS_MIN);
        let pools = [
            // Flushes wait for the disk, which merges those that arrive together.
            ThreadPool::new("flush", 4 * threads, || {}),
            ThreadPool::new("read", threads, || {}),
            ThreadPool::new("files", threads, || {}),
            ThreadPool::new("clean", POOL_THREADS_MIN, platform::lower_thread_priority),
            ThreadPool::new("write", threads, || {}),
            ThreadPool::new("schemas", threads, || {}),
            ThreadPool::new("codecs", threads, || {}),
            ThreadPool::new("direct-write", 2 * threads, || {}),
            ThreadPool::new("journal", 4 * threads, || {}),
        ];
        Self { cores: cores.max(1), pools }
    }
}

impl Tasks for RealTasks {
    fn cores(&self) -> usize {
        self.cores
    }

    fn start_shard_group(&self, name: &str, mains: Vec<ShardMain>) -> Vec<ShardHandle> {
        shard_group::start(name, mains)
    }

    fn start_shard(&self, name: String, main: ShardMain) -> ShardHandle {
        let (handle, exit_tx) = ShardHandle::new();
        let run = move || {
            let result = catch_unwind(AssertUnwindSafe(|| run_shard(main)));
            let result = result.unwrap_or_else(|panic| Err(panic_message(panic.as_ref())));
            // The handle may have been dropped.
            let _ = exit_tx.send(result);
        };
        // If the thread cannot be started, `exit_tx` is dropped with `run`, and the handle reports
        // an error.
        if let Err(error) = thread::Builder::new().name(name).spawn(run) {
            tracing::error!("cannot start a shard thread: {error}");
        }
        handle
    }

    fn run(&self, pool: Pool, work: Box<dyn FnOnce() + Send>) {
        let thread_pool = match pool {
            Pool::Flush => &self.pools[0],
            Pool::Read => &self.pools[1],
            Pool::Files => &self.pools[2],
            Pool::Clean => &self.pools[3],
            Pool::Write => &self.pools[4],
            Pool::Schemas => &self.pools[5],
            Pool::Codecs => &self.pools[6],
            Pool::DirectWrite => &self.pools[7],
            Pool::Journal => &self.pools[8],
        };
        thread_pool.run(work);
    }

    fn usage(&self) -> Option<ResourceUsage> {
        platform::usage()
    }
}

/// Runs a shard's main future and the tasks that it spawns on the calling thread.
fn run_shard(main: ShardMain) -> Result<(), String> {
    let runtime =
        new_runtime().map_err(|error| format!("cannot start a shard's reactor: {error}"))?;
    let local = tokio::task::LocalSet::new();
    local.block_on(&runtime, async move { main().await });
    Ok(())
}

pub(super) fn new_runtime() -> io::Result<Runtime> {
    // Only name resolution uses tokio's blocking threads.
    tokio::runtime::Builder::new_current_thread().enable_all().max_blocking_threads(1).build()
}

pub(super) fn panic_message(panic: &(dyn Any + Send)) -> String {
    let text = panic
        .downcast_ref::<&str>()
        .map(|text| (*text).to_owned())
        .or_else(|| panic.downcast_ref::<String>().cloned());
    format!("panicked: {}", text.as_deref().unwrap_or("no message"))
}

type Work = Box<dyn FnOnce() + Send>;

/// The threads and queue of one pool.
struct ThreadPool {
    name: &'static str,
    shared: Arc<Shared>,
    threads_max: usize,
    on_thread_start: fn(),
    threads: Mutex<Vec<JoinHandle<()>>>,
}

#[derive(Default)]
struct Shared {
    queue: Mutex<Queue>,
    changed: Condvar,
}

#[derive(Default)]
struct Queue {
    pending: VecDeque<Work>,
    idle: usize,
    threads: usize,
    closed: bool,
}

impl ThreadPool {
    fn new(name: &'static str, threads_max: usize, on_thread_start: fn()) -> Self {
        Self {
            name,
            threads_max,
            on_thread_start,
            shared: Arc::default(),
            threads: Mutex::default(),
        }
    }

    fn run(&self, work: Work) {
        let mut queue = lock(&self.shared.queue);
        if queue.pending.len() >= POOL_QUEUE_MAX {
            drop(queue);
            return work();
        }
        queue.pending.push_back(work);
        // `idle == 0` is not enough, because a thread that was notified may still be counted as
        // idle.
        if queue.pending.len() > queue.idle && queue.threads < self.threads_max {
            queue.threads += 1;
            drop(queue);
            self.start_thread();
        } else {
            drop(queue);
        }
        self.shared.changed.notify_one();
    }

    fn start_thread(&self) {
        let shared = Arc::clone(&self.shared);
        let name = self.name.to_owned();
        let on_start = self.on_thread_start;
        let run = move || {
            on_start();
            shared.run_worker();
        };
        // Schema parsers recurse.
        match thread::Builder::new().name(name).stack_size(8 << 20).spawn(run) {
            Ok(thread) => lock(&self.threads).push(thread),
            Err(error) => {
                tracing::error!(pool = self.name, "cannot start a pool thread: {error}");
                let mut queue = lock(&self.shared.queue);
                queue.threads -= 1;
                if queue.threads == 0 {
                    // The pool has no threads, so run the queued work on this one.
                    let pending: Vec<Work> = queue.pending.drain(..).collect();
                    drop(queue);
                    pending.into_iter().for_each(|work| work());
                }
            }
        }
    }
}

impl Shared {
    /// Runs queued work until the pool is closed.
    fn run_worker(&self) {
        let mut queue = lock(&self.queue);
        loop {
            if let Some(work) = queue.pending.pop_front() {
                drop(queue);
                // The caller learns of a panic when the result's sender is dropped.
                let _ = catch_unwind(AssertUnwindSafe(work));
                queue = lock(&self.queue);
            } else if queue.closed {
                return;
            } else {
                queue.idle += 1;
                queue = self.changed.wait(queue).unwrap_or_else(PoisonError::into_inner);
                queue.idle -= 1;
            }
        }
    }
}

impl Drop for ThreadPool {
    fn drop(&mut self) {
        lock(&self.shared.queue).closed = true;
        self.shared.changed.notify_all();
        let threads = std::mem::take(&mut *lock(&self.threads));
        for thread in threads {
            // A pool thread may drop the last reference to the world, and cannot join itself.
            if thread.thread().id() != thread::current().id() {
                // Pool threads catch all panics, so this cannot fail.
                let _ = thread.join();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;
    use crate::tasks::blocking;

    fn wait(shard: ShardHandle) -> Result<(), String> {
        tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(shard)
    }

    #[test]
    fn shard_panic_is_reported_through_its_handle() {
        let shard = RealTasks::new(1)
            .start_shard("s".to_owned(), Box::new(|| Box::pin(async { panic!("number {}", 7) })));
        assert_eq!(wait(shard), Err("panicked: number 7".to_owned()));
    }

    #[test]
    fn pool_keeps_working_after_a_panic() {
        let tasks = RealTasks::new(1);
        for _ in 0..2 * POOL_THREADS_MIN {
            tasks.run(Pool::Read, Box::new(|| panic!("on purpose")));
        }
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        assert_eq!(runtime.block_on(blocking(&tasks, Pool::Read, || 5)), 5);
    }

    #[test]
    fn full_queue_runs_work_on_the_submitting_thread() {
        let tasks = RealTasks::new(1);
        let (gate_tx, gate) = mpsc::channel::<()>();
        let gate = Arc::new(Mutex::new(gate));
        for _ in 0..POOL_THREADS_MIN {
            let gate = Arc::clone(&gate);
            // Each job blocks until `gate_tx` is dropped.
            tasks.run(Pool::Files, Box::new(move || assert!(lock(&gate).recv().is_err())));
        }
        let (thread_id_tx, thread_id_rx) = mpsc::channel();
        for _ in 0..POOL_QUEUE_MAX + POOL_THREADS_MIN + 1 {
            let thread_id_tx = thread_id_tx.clone();
            tasks.run(
                Pool::Files,
                Box::new(move || {
                    thread_id_tx.send(thread::current().id()).expect("the receiver is alive");
                }),
            );
        }
        assert_eq!(thread_id_rx.recv().unwrap(), thread::current().id());
        drop(gate_tx);
        drop(tasks);
        drop(thread_id_tx);
        assert_eq!(thread_id_rx.into_iter().count(), POOL_QUEUE_MAX + POOL_THREADS_MIN);
    }
}
