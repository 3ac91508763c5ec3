//! openraft's async runtime: single-threaded tokio, with the watch channel of the `world` crate,
//! which abstracts I/O and time so that the broker can run in a deterministic simulation.
//!
//! It differs from openraft-rt-tokio in the watch channel, because tokio's wakes its receivers
//! in an order that cannot be seeded, and in that it notices the panics of tasks. Random numbers
//! come from openraft's wrapper, which has a seed per task.

use std::future::Future;
use std::sync::RwLockReadGuard;
use std::time::Duration;

use openraft_rt::{AsyncRuntime, OptionalSend, watch};
use openraft_rt_tokio::{TokioInstant, TokioMpsc, TokioMutex, TokioOneshot, TokioRuntime};
use world::TaskSupervisor;

tokio::task_local! {
    /// While this is `Some`, new tasks are essential, and so are those that they spawn.
    pub(super) static ESSENTIAL: Option<TaskSupervisor>;
}

/// Provides timers and tasks from the current tokio runtime, real or simulated.
#[derive(Debug)]
pub(crate) struct WorldRuntime(TokioRuntime);

impl AsyncRuntime for WorldRuntime {
    type JoinError = tokio::task::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = tokio::task::JoinHandle<T>;
    type Sleep = tokio::time::Sleep;
    type Instant = TokioInstant;
    type TimeoutError = tokio::time::error::Elapsed;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = tokio::time::Timeout<T>;
    type ThreadLocalRng = <TokioRuntime as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = TokioMpsc;
    type Watch = WorldWatch;
    type Oneshot = TokioOneshot;
    type Mutex<T: OptionalSend + 'static> = TokioMutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        let Ok(Some(supervisor)) = ESSENTIAL.try_with(Clone::clone) else {
            return TokioRuntime::spawn(future);
        };
        let task = supervisor.clone().run_essential("quorum", Box::pin(future));
        TokioRuntime::spawn(ESSENTIAL.scope(Some(supervisor), task))
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        TokioRuntime::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        TokioRuntime::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        TokioRuntime::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        TokioRuntime::timeout_at(deadline, future)
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        join_error.is_panic()
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        unreachable!("the seeded wrapper provides the random numbers")
    }

    fn new(threads: usize) -> Self {
        Self(TokioRuntime::new(threads))
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        self.0.block_on(future)
    }
}

/// Adapts `world::watch` to openraft's watch channel trait.
pub(crate) struct WorldWatch;

pub(crate) struct Sender<T>(world::watch::Sender<T>);

pub(crate) struct Receiver<T>(world::watch::Receiver<T>);

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl watch::Watch for WorldWatch {
    type Sender<T> = Sender<T>;
    type Receiver<T> = Receiver<T>;
    type Ref<'a, T: 'a> = RwLockReadGuard<'a, T>;

    fn channel<T>(init: T) -> (Sender<T>, Receiver<T>) {
        let (sender, receiver) = world::watch::channel(init);
        (Sender(sender), Receiver(receiver))
    }
}

impl<T> watch::WatchSender<WorldWatch, T> for Sender<T> {
    fn send(&self, value: T) -> Result<(), watch::SendError<T>> {
        if self.0.is_closed() {
            return Err(watch::SendError(value));
        }
        self.0.send(value);
        Ok(())
    }

    fn send_if_modified<F>(&self, modify: F) -> bool
    where
        F: FnOnce(&mut T) -> bool,
    {
        self.0.send_if_modified(modify)
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.0.borrow()
    }

    fn subscribe(&self) -> Receiver<T> {
        Receiver(self.0.subscribe())
    }
}

impl<T> watch::WatchReceiver<WorldWatch, T> for Receiver<T> {
    async fn changed(&mut self) -> Result<(), watch::RecvError> {
        self.0.changed().await.map_err(|_| watch::RecvError(()))
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.0.borrow()
    }

    fn borrow_and_update(&mut self) -> RwLockReadGuard<'_, T> {
        self.0.borrow_and_update()
    }
}
