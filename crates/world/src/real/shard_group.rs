//! The threads of a group of shards (ADR 0007).
//!
//! Waking another thread costs more than a small request. So all shards run on the group's first
//! thread while their load is light, and each moves to its own when it grows. A shard is one tokio
//! task that drives an [`Executor`]. Its sockets follow it when they are next used, and its running
//! timers stay behind, so every thread lives as long as any shard.

use std::future::poll_fn;
use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::thread;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::coop::has_budget_remaining;

use super::RealClock;
use super::shard_load::GroupLoad;
use super::tasks::{new_runtime, panic_message};
use crate::clock::Clock;
use crate::executor::Executor;
use crate::tasks::{ShardHandle, ShardMain};

/// After this many tasks, a shard lets its thread poll for I/O and run other shards.
const TASKS_PER_TURN: usize = 61;
/// A running shard reports its busy time this often, which limits contention for the group's lock.
const REPORT_INTERVAL: Duration = Duration::from_millis(5);

type Exit = Result<(), String>;

struct Group {
    /// Each thread's runtime, and a sender whose drop ends the thread.
    threads: Vec<(Handle, oneshot::Sender<()>)>,
    clock: RealClock,
    load: Mutex<GroupLoad>,
    is_spread: AtomicBool,
}

struct Shard {
    index: usize,
    executor: Executor,
    main_result: oneshot::Receiver<Exit>,
    exit_tx: oneshot::Sender<Exit>,
    group: Arc<Group>,
    unreported_busy: Duration,
    reported_at: Duration,
}

/// Starts a thread for each shard, and all shards on the first one.
pub(super) fn start(name: &str, mains: Vec<ShardMain>) -> Vec<ShardHandle> {
    let (handles, exits): (Vec<_>, Vec<_>) = mains.iter().map(|_| ShardHandle::new()).unzip();
    let threads = (0..mains.len()).map(|index| start_thread(format!("{name}-{index}"))).collect();
    let threads = match threads {
        Ok(threads) => threads,
        Err(error) => {
            for exit_tx in exits {
                let _ = exit_tx.send(Err(format!("cannot start a shard thread: {error}")));
            }
            return handles;
        }
    };
    let group = Arc::new(Group {
        threads,
        clock: RealClock::new(),
        load: Mutex::default(),
        is_spread: AtomicBool::new(false),
    });
    for (index, (main, exit_tx)) in mains.into_iter().zip(exits).enumerate() {
        Shard::new(index, main, exit_tx, Arc::clone(&group)).continue_on(0);
    }
    handles
}

fn start_thread(name: String) -> io::Result<(Handle, oneshot::Sender<()>)> {
    let (started_tx, started) = mpsc::sync_channel(1);
    let (stop_tx, stopped) = oneshot::channel();
    thread::Builder::new().name(name).spawn(move || {
        // The starting thread waits for one of these messages.
        match new_runtime() {
            Ok(runtime) => {
                let _ = started_tx.send(Ok(runtime.handle().clone()));
                let _ = runtime.block_on(stopped);
            }
            Err(error) => drop(started_tx.send(Err(error))),
        }
    })?;
    Ok((started.recv().map_err(io::Error::other)??, stop_tx))
}

impl Shard {
    fn new(
        index: usize,
        main: ShardMain,
        exit_tx: oneshot::Sender<Exit>,
        group: Arc<Group>,
    ) -> Self {
        let (result_tx, main_result) = oneshot::channel();
        let executor = Executor::new(move || {
            Box::pin(async move {
                let result = AssertUnwindSafe(async move { main().await }).catch_unwind().await;
                let _ = result_tx.send(result.map_err(|panic| panic_message(panic.as_ref())));
            })
        });
        let (unreported_busy, reported_at) = (Duration::ZERO, Duration::ZERO);
        Self { index, executor, main_result, exit_tx, group, unreported_busy, reported_at }
    }

    fn continue_on(self, thread: usize) {
        let runtime = self.group.threads[thread].0.clone();
        runtime.spawn(self.run(thread));
    }

    /// Runs the shard on this thread, until it ends or belongs on another.
    async fn run(mut self, thread: usize) {
        loop {
            poll_fn(|cx| self.executor.poll_ready(cx)).await;
            let target = if self.group.is_spread.load(Ordering::Relaxed) { self.index } else { 0 };
            if target != thread {
                return self.continue_on(target);
            }
            let is_idle = self.run_turn();
            if let Ok(result) = self.main_result.try_recv() {
                drop(self.executor);
                // The handle may have been dropped.
                let _ = self.exit_tx.send(result);
                return;
            }
            if !is_idle {
                tokio::task::yield_now().await;
            }
        }
    }

    /// Runs woken tasks and records the time taken. Returns whether none is left.
    fn run_turn(&mut self) -> bool {
        let mut turns = 0..TASKS_PER_TURN;
        let may_continue = || turns.next().is_some() && has_budget_remaining();
        if self.group.threads.len() == 1 {
            return self.executor.run(may_continue);
        }
        let start = self.group.clock.tick();
        let is_idle = self.executor.run(may_continue);
        let now = self.group.clock.tick();
        self.unreported_busy += now - start;
        if now - self.reported_at >= REPORT_INTERVAL {
            self.reported_at = now;
            let mut load = self.group.load.lock().unwrap_or_else(PoisonError::into_inner);
            let is_spread = load.record(std::mem::take(&mut self.unreported_busy), now);
            if self.group.is_spread.swap(is_spread, Ordering::Relaxed) != is_spread {
                tracing::debug!(is_spread, "moving shards between threads after a change in load");
            }
        }
        is_idle
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::rc::Rc;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::net::Net;
    use crate::real::RealNet;
    use crate::tasks::spawn_local;

    fn wait(shards: Vec<ShardHandle>) -> Vec<Exit> {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        shards.into_iter().map(|shard| runtime.block_on(shard)).collect()
    }

    fn shard<F: Future<Output = ()> + 'static>(
        main: impl FnOnce() -> F + Send + 'static,
    ) -> ShardMain {
        Box::new(move || Box::pin(main()))
    }

    /// Keeps the shard busy or idle until it runs on the thread with this name.
    async fn move_to(name: &str, is_busy: bool) {
        let clock = RealClock::new();
        while thread::current().name() != Some(name) {
            assert!(clock.tick() < Duration::from_secs(60), "the shard did not move to {name}");
            if is_busy {
                thread::sleep(Duration::from_millis(20));
                tokio::task::yield_now().await;
            } else {
                clock.sleep(Duration::from_millis(20)).await;
            }
        }
    }

    #[test]
    fn a_panic_ends_only_its_shard() {
        let mains = vec![shard(async || panic!("number {}", 7)), shard(async || {})];
        assert_eq!(wait(start("s", mains)), [Err("panicked: number 7".to_owned()), Ok(())]);
    }

    #[test]
    fn a_shard_moves_with_its_load_and_keeps_its_sockets_and_timers() {
        let moving = shard(async || {
            let net = RealNet::new();
            let mut listener = net.listen("127.0.0.1:0".parse().unwrap(), 1).unwrap();
            let client = net.connect("127.0.0.1", listener.local().port()).await.unwrap();
            let mut server = poll_fn(|cx| listener.poll_accept(cx)).await.unwrap().open().unwrap();
            // The reader waits during each move, and the writer is the first to use the socket after it.
            let (mut reader, mut writer) = tokio::io::split(client);
            let echoed = Rc::new(Cell::new(0));
            let counter = Rc::clone(&echoed);
            let reading = spawn_local(async move {
                while let Ok(byte) = reader.read_u8().await {
                    counter.set(counter.get() + byte);
                }
            });
            let timer = spawn_local(RealClock::new().sleep(Duration::from_secs(1)));
            let clock = RealClock::new();
            for (round, (name, is_busy)) in
                (1..).zip([("s-0", false), ("s-1", true), ("s-0", false)])
            {
                move_to(name, is_busy).await;
                writer.write_u8(1).await.unwrap();
                let byte = server.read_u8().await.unwrap();
                server.write_u8(byte).await.unwrap();
                while echoed.get() < round {
                    assert!(clock.tick() < Duration::from_secs(60), "the reader was not woken");
                    clock.sleep(Duration::from_millis(1)).await;
                }
            }
            drop(server);
            reading.await.unwrap();
            timer.await.unwrap();
        });
        assert_eq!(wait(start("s", vec![shard(async || {}), moving])), [Ok(()), Ok(())]);
    }
}
