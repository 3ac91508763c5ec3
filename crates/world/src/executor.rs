//! Runs the tasks of one shard. Unlike tokio's `LocalSet`, it is not tied to a thread, so a shard
//! can move between threads with all of its tasks (ADR 0007).

use std::cell::RefCell;
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::task::AtomicWaker;
use slab::Slab;

use crate::clock::LocalFuture;
use crate::tasks::TaskFailed;

thread_local! {
    /// The tasks of the executor that is running on this thread.
    static CURRENT: RefCell<Option<Rc<TaskTable>>> = const { RefCell::new(None) };
}

/// A set of tasks that run one at a time, in the order in which they were woken.
pub(crate) struct Executor(Rc<TaskTable>);

#[expect(
    unsafe_code,
    reason = "the compiler cannot see that the tasks share nothing with a thread"
)]
// SAFETY: the tasks are not `Send` because they share `Rc`s and cells with each other. The first
// task is built from a `Send` closure, only tasks can spawn tasks, and nothing is returned from
// them. So those values are reachable only through the executor, unless a task keeps one in a
// thread-local, or holds a guard of its thread across an await. `clippy.toml` forbids both.
unsafe impl Send for Executor {}

struct TaskTable {
    /// A task's slot is `None` while it runs.
    tasks: RefCell<Slab<Option<Task>>>,
    queue: Arc<RunQueue>,
}

struct Task {
    future: LocalFuture<()>,
    waker: Waker,
    state: Arc<TaskState>,
}

#[derive(Default)]
struct RunQueue(Mutex<ReadyTasks>);

#[derive(Default)]
struct ReadyTasks {
    keys: VecDeque<usize>,
    /// Set only while the executor waits, so that waking a task of a running executor is cheap.
    idle_executor: Option<Waker>,
}

impl RunQueue {
    fn lock(&self) -> MutexGuard<'_, ReadyTasks> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The part of a task that its wakers and its handle share.
pub(crate) struct TaskState {
    key: usize,
    queue: Arc<RunQueue>,
    /// Stays set once the task has ended, so that a late wake-up does nothing.
    is_queued: AtomicBool,
    is_aborted: AtomicBool,
    has_completed: AtomicBool,
    has_ended: AtomicBool,
    joiner: AtomicWaker,
}

impl Wake for TaskState {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.is_queued.swap(true, Ordering::AcqRel) {
            return;
        }
        let idle_executor = {
            let mut ready = self.queue.lock();
            ready.keys.push_back(self.key);
            ready.idle_executor.take()
        };
        if let Some(executor) = idle_executor {
            executor.wake();
        }
    }
}

impl TaskState {
    pub(crate) fn abort(self: &Arc<Self>) {
        self.is_aborted.store(true, Ordering::Release);
        self.wake_by_ref();
    }

    pub(crate) fn poll_end(&self, cx: &Context<'_>) -> Poll<Result<(), TaskFailed>> {
        self.joiner.register(cx.waker());
        if !self.has_ended.load(Ordering::Acquire) {
            return Poll::Pending;
        }
        Poll::Ready(if self.has_completed.load(Ordering::Acquire) {
            Ok(())
        } else {
            Err(TaskFailed)
        })
    }
}

impl Task {
    /// Polls the task once. Returns whether it has more to do. As in tokio, a panic ends only the
    /// task.
    fn poll(&mut self) -> bool {
        self.state.is_queued.swap(false, Ordering::AcqRel);
        if self.state.is_aborted.load(Ordering::Acquire) {
            return false;
        }
        let mut cx = Context::from_waker(&self.waker);
        let result = catch_unwind(AssertUnwindSafe(|| self.future.as_mut().poll(&mut cx)));
        if matches!(result, Ok(Poll::Ready(()))) {
            self.state.has_completed.store(true, Ordering::Release);
        }
        matches!(result, Ok(Poll::Pending))
    }

    fn end(self) {
        let Self { future, state, .. } = self;
        state.is_queued.store(true, Ordering::Release);
        // The panic hook reports a destructor that panics.
        let _ = catch_unwind(AssertUnwindSafe(|| drop(future)));
        state.has_ended.store(true, Ordering::Release);
        state.joiner.wake();
    }
}

impl TaskTable {
    fn spawn(&self, future: LocalFuture<()>) -> Arc<TaskState> {
        let mut tasks = self.tasks.borrow_mut();
        let slot = tasks.vacant_entry();
        let state = Arc::new(TaskState {
            key: slot.key(),
            queue: Arc::clone(&self.queue),
            is_queued: AtomicBool::new(false),
            is_aborted: AtomicBool::new(false),
            has_completed: AtomicBool::new(false),
            has_ended: AtomicBool::new(false),
            joiner: AtomicWaker::new(),
        });
        let waker = Waker::from(Arc::clone(&state));
        slot.insert(Some(Task { future, waker, state: Arc::clone(&state) }));
        state.wake_by_ref();
        state
    }

    /// A key may be stale, if its task was woken just before it ended. The task that has the key
    /// now is then polled once without need.
    fn run_task(&self, key: usize) {
        let task = self.tasks.borrow_mut().get_mut(key).and_then(Option::take);
        let Some(mut task) = task else { return };
        if task.poll() {
            self.tasks.borrow_mut()[key] = Some(task);
        } else {
            self.tasks.borrow_mut().remove(key);
            task.end();
        }
    }
}

/// Whether the caller is a task of an [`Executor`].
pub(crate) fn is_running() -> bool {
    CURRENT.with_borrow(Option::is_some)
}

/// Adds a task to the calling task's executor.
///
/// # Panics
/// Panics unless [`is_running`].
pub(crate) fn spawn(future: LocalFuture<()>) -> Arc<TaskState> {
    CURRENT.with_borrow(|table| table.as_ref().expect("an executor is running").spawn(future))
}

impl Executor {
    /// Creates an executor whose first task is the future that `main` returns.
    pub(crate) fn new(main: impl FnOnce() -> LocalFuture<()> + Send + 'static) -> Self {
        let table = TaskTable { tasks: RefCell::default(), queue: Arc::default() };
        table.spawn(Box::pin(async move { main().await }));
        Self(Rc::new(table))
    }

    /// Is ready when a task can run.
    pub(crate) fn poll_ready(&mut self, cx: &Context<'_>) -> Poll<()> {
        let mut ready = self.0.queue.lock();
        if !ready.keys.is_empty() {
            return Poll::Ready(());
        }
        ready.idle_executor = Some(cx.waker().clone());
        Poll::Pending
    }

    /// Runs woken tasks for as long as `may_continue` allows. Returns whether none is left.
    pub(crate) fn run(&mut self, mut may_continue: impl FnMut() -> bool) -> bool {
        self.enter(|table| {
            while may_continue() {
                let Some(key) = table.queue.lock().keys.pop_front() else { return true };
                table.run_task(key);
            }
            false
        })
    }

    fn enter<T>(&mut self, work: impl FnOnce(&TaskTable) -> T) -> T {
        let outer = CURRENT.replace(Some(Rc::clone(&self.0)));
        let result = work(&self.0);
        CURRENT.set(outer);
        result
    }
}

impl Drop for Executor {
    fn drop(&mut self) {
        // A destructor may spawn another task.
        self.enter(|table| {
            while !table.tasks.borrow().is_empty() {
                let tasks = table.tasks.take();
                tasks.into_iter().filter_map(|(_, task)| task).for_each(Task::end);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::sync::mpsc;

    use super::Executor;
    use crate::tasks::spawn_local;

    struct OnDrop<F: FnMut()>(F);

    impl<F: FnMut()> Drop for OnDrop<F> {
        fn drop(&mut self) {
            (self.0)();
        }
    }

    #[test]
    fn tasks_run_in_spawn_order_and_a_panic_ends_only_its_task() {
        let (events, received) = mpsc::channel();
        let mut executor = Executor::new(move || {
            Box::pin(async move {
                let report = |name: &'static str| {
                    let events = events.clone();
                    spawn_local(async move { events.send(name).unwrap() })
                };
                let first = report("first");
                let panicked = spawn_local(async { panic!("on purpose") });
                let aborted = report("aborted");
                aborted.abort();
                let last = report("last");
                let results = [first.await, panicked.await, aborted.await, last.await];
                assert_eq!(results.map(|it| it.is_ok()), [true, false, false, true]);
                events.send("joined").unwrap();
            })
        });
        assert!(executor.run(|| true));
        assert_eq!(received.try_iter().collect::<Vec<_>>(), ["first", "last", "joined"]);
    }

    #[test]
    fn dropping_the_executor_drops_tasks_that_destructors_spawn() {
        let (events, received) = mpsc::channel();
        let mut executor = Executor::new(move || {
            Box::pin(async move {
                let _outer = OnDrop(move || {
                    let events = events.clone();
                    let inner = OnDrop(move || events.send("dropped").unwrap());
                    spawn_local(async move { drop(inner) });
                });
                pending::<()>().await;
            })
        });
        assert!(executor.run(|| true));
        drop(executor);
        assert_eq!(received.try_iter().collect::<Vec<_>>(), ["dropped"]);
    }
}
