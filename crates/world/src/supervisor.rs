//! Names and watches the permanent tasks of a process (ADR 0048).
//!
//! A task that is spawned with [`spawn_local`] ends unnoticed if it panics, which is right only for
//! one request or connection. Every other task has a name and a [`Policy`]. A task that returns has
//! finished its work, under either policy.

use std::any::Any;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt;

use crate::clock::LocalFuture;
use crate::sync::lock;
use crate::tasks::{TaskHandle, spawn_local};
use crate::{Clock, Tasks, World, watch};

/// The delay before a task restarts. It doubles while the task keeps panicking.
const RESTART_DELAY_MIN: Duration = Duration::from_secs(1);
const RESTART_DELAY_MAX: Duration = Duration::from_secs(60);

/// What follows when a task panics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Policy {
    /// The process exits, so that another takes over. This is for a task that may leave shared
    /// state half changed, or that others wait for.
    Exit,
    /// The task starts again from its beginning. This is for a task that can rebuild its state, and
    /// for one that reads users' data, where the same input would end every process.
    Restart,
}

type Panic = Box<dyn Any + Send>;

/// Spawns tasks on the calling thread, and notices their panics. Clones share their state.
#[derive(Clone)]
pub struct TaskSupervisor(Arc<Shared>);

struct Shared {
    clock: Arc<dyn Clock>,
    tasks: Arc<dyn Tasks>,
    /// The first task that has panicked under [`Policy::Exit`].
    failed_task: watch::Sender<Option<&'static str>>,
    /// How often each task with [`Policy::Restart`] has panicked. Tasks of one name count together.
    restarts: Mutex<BTreeMap<&'static str, u64>>,
}

impl TaskSupervisor {
    /// Creates the supervisor of a process, which must exit when [`Self::failed`] completes.
    pub fn new(world: &World) -> Self {
        Self(Arc::new(Shared {
            clock: Arc::clone(&world.clock),
            tasks: Arc::clone(&world.tasks),
            failed_task: watch::channel(None).0,
            restarts: Mutex::default(),
        }))
    }

    /// Spawns a task with [`Policy::Exit`].
    pub fn spawn_essential(
        &self,
        name: &'static str,
        task: impl Future<Output = ()> + 'static,
    ) -> TaskHandle {
        spawn_local(self.clone().run_essential(name, Box::pin(task)))
    }

    /// Applies [`Policy::Exit`] to a task that the caller spawns. Its panic is passed on.
    pub async fn run_essential<T>(self, name: &'static str, task: LocalFuture<T>) -> T {
        let result = self.catch_panic(name, Policy::Exit, task).await;
        result.unwrap_or_else(|panic| self.fail(name, panic))
    }

    /// Applies [`Policy::Exit`] to a part of any task. Its panic is passed on.
    pub fn call_essential<T>(&self, name: &'static str, work: impl FnOnce() -> T) -> T {
        catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| self.fail(name, panic))
    }

    /// Spawns a task with [`Policy::Restart`]. `context` holds what it needs, and outlives a panic.
    pub fn spawn_restarting<C: 'static>(
        &self,
        name: &'static str,
        mut context: C,
        task: impl AsyncFn(&mut C) + 'static,
    ) -> TaskHandle {
        // The count starts at zero, so that a rate of it shows the first restart.
        lock(&self.0.restarts).entry(name).or_default();
        let supervisor = self.clone();
        spawn_local(async move {
            let mut delay = Duration::ZERO;
            while let Some(next) =
                supervisor.attempt(name, Box::pin(task(&mut context)), delay).await
            {
                delay = next;
                supervisor.0.clock.sleep(delay).await;
            }
        })
    }

    /// Spawns a task with [`Policy::Restart`] that waits for `interval` before each `step`.
    pub fn spawn_periodic<C: 'static>(
        &self,
        name: &'static str,
        interval: Duration,
        context: C,
        step: impl AsyncFn(&mut C) + 'static,
    ) -> TaskHandle {
        let clock = Arc::clone(&self.0.clock);
        self.spawn_restarting(name, context, async move |context| {
            loop {
                clock.sleep(interval).await;
                step(context).await;
            }
        })
    }

    /// Returns the name of the task whose panic has failed the process, if any.
    pub fn failed_task(&self) -> Option<&'static str> {
        *self.0.failed_task.borrow()
    }

    /// Completes with the task's name when one with [`Policy::Exit`] has panicked.
    pub async fn failed(&self) -> &'static str {
        let mut failed_task = self.0.failed_task.subscribe();
        loop {
            if let Some(name) = *failed_task.borrow_and_update() {
                return name;
            }
            failed_task.changed().await.expect("this struct holds the sender");
        }
    }

    /// Returns how often each task with [`Policy::Restart`] has been restarted.
    pub fn restarts(&self) -> BTreeMap<&'static str, u64> {
        lock(&self.0.restarts).clone()
    }

    /// Runs a task once. If it panics, returns the delay before the next attempt.
    async fn attempt(
        &self,
        name: &'static str,
        task: Pin<Box<dyn Future<Output = ()> + '_>>,
        previous_delay: Duration,
    ) -> Option<Duration> {
        let started_at = self.0.clock.tick();
        self.catch_panic(name, Policy::Restart, task).await.err()?;
        let delay = restart_delay(previous_delay, self.0.clock.tick().saturating_sub(started_at));
        *lock(&self.0.restarts).entry(name).or_default() += 1;
        tracing::error!(
            task = name,
            ?delay,
            "a background task has panicked, and will restart; hint: report the panic above as a bug"
        );
        Some(delay)
    }

    async fn catch_panic<T>(
        &self,
        name: &'static str,
        policy: Policy,
        task: Pin<Box<dyn Future<Output = T> + '_>>,
    ) -> Result<T, Panic> {
        let Some(injected) = self.0.tasks.injected_panic(name, policy) else {
            return AssertUnwindSafe(task).catch_unwind().await;
        };
        let task = async {
            tokio::select! {
                biased;
                never = injected => match never {},
                result = task => result,
            }
        };
        AssertUnwindSafe(task).catch_unwind().await
    }

    fn fail(&self, name: &'static str, panic: Panic) -> ! {
        // Later panics are often consequences of the first.
        if self.failed_task().is_none() {
            self.0.failed_task.send(Some(name));
        }
        resume_unwind(panic)
    }
}

/// Returns the delay before the restart of a task that has panicked after it ran for `uptime`.
fn restart_delay(previous: Duration, uptime: Duration) -> Duration {
    if uptime > RESTART_DELAY_MAX {
        return RESTART_DELAY_MIN;
    }
    (2 * previous).clamp(RESTART_DELAY_MIN, RESTART_DELAY_MAX)
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::rc::Rc;

    use super::*;
    use crate::simulated::{Simulation, SimulationOptions};

    const SECOND: Duration = Duration::from_secs(1);

    fn simulate(test: impl AsyncFnOnce(World, TaskSupervisor)) {
        let simulation = Simulation::new(SimulationOptions::new(1));
        simulation.run(async {
            let world = simulation.world(simulation.add_host("host"));
            let supervisor = TaskSupervisor::new(&world);
            test(world, supervisor).await;
        });
    }

    #[test]
    fn the_first_panic_of_an_essential_task_fails_the_process() {
        simulate(async |_, supervisor| {
            supervisor.spawn_essential("returns", async {}).await.unwrap();
            assert_eq!(supervisor.failed_task(), None);
            for name in ["first", "second"] {
                supervisor.spawn_essential(name, async { panic!("a bug") }).await.unwrap_err();
            }
            assert_eq!(supervisor.failed().await, "first");
        });
    }

    #[test]
    fn a_restarting_task_keeps_its_context_and_ends_when_it_returns() {
        simulate(async |world, supervisor| {
            let starts = Rc::new(RefCell::new(Vec::new()));
            let context = (Rc::clone(&starts), world.clock, 0);
            let task =
                supervisor.spawn_restarting("flaky", context, async |(starts, clock, runs)| {
                    starts.borrow_mut().push(clock.tick());
                    *runs += 1;
                    assert!(*runs > 3, "a bug");
                });
            assert_eq!(supervisor.restarts(), [("flaky", 0)].into());
            task.await.unwrap();
            let starts = starts.take();
            let delays: Vec<_> = starts.windows(2).map(|it| (it[1] - it[0]).as_secs()).collect();
            assert_eq!(delays, [1, 2, 4]);
            assert_eq!(supervisor.restarts(), [("flaky", 3)].into());
            assert_eq!(supervisor.failed_task(), None);
        });
    }

    #[test]
    fn a_periodic_task_goes_on_after_a_panic_until_it_is_aborted() {
        simulate(async |world, supervisor| {
            let steps = Rc::new(RefCell::new(0));
            let step = async |steps: &mut Rc<RefCell<u32>>| {
                *steps.borrow_mut() += 1;
                assert_ne!(*steps.borrow(), 2, "a bug");
            };
            let task = supervisor.spawn_periodic("steps", 10 * SECOND, Rc::clone(&steps), step);
            world.clock.sleep(45 * SECOND).await;
            drop(task.abort_on_drop());
            world.clock.sleep(45 * SECOND).await;
            assert_eq!(*steps.borrow(), 4);
        });
    }

    #[test]
    fn the_restart_delay_is_bounded_and_forgets_old_panics() {
        for (previous, uptime, expected) in [(0, 0, 1), (4, 60, 8), (60, 0, 60), (60, 61, 1)] {
            assert_eq!(restart_delay(previous * SECOND, uptime * SECOND), expected * SECOND);
        }
    }
}
