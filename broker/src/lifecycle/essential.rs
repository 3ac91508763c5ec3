//! The tasks without which a broker cannot serve. If one panics, the broker exits, so that other
//! brokers take over its partitions. Any other panic ends only its task, such as one connection.
//! Coordinators, compaction and the checks of records recover from their panics, or one group or
//! record could end every broker that has it.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;

use futures_util::FutureExt;
use world::clock::LocalFuture;
use world::tasks::{TaskHandle, spawn_local};
use world::watch;

pub(crate) const PANIC_MESSAGE: &str = "an essential task has panicked; hint: restart the broker, and report the panic in its log as a bug";

/// Notices the panics of essential tasks.
#[derive(Clone)]
pub(crate) struct EssentialTasks {
    has_panicked: Arc<watch::Sender<bool>>,
}

impl EssentialTasks {
    pub(crate) fn new() -> Self {
        Self { has_panicked: Arc::new(watch::channel(false).0) }
    }

    /// Spawns a task on the calling thread.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + 'static) -> TaskHandle {
        spawn_local(self.clone().run(Box::pin(task)))
    }

    /// Runs a task. Its panic is passed on.
    pub(crate) async fn run<T>(self, task: LocalFuture<T>) -> T {
        self.pass_on(AssertUnwindSafe(task).catch_unwind().await)
    }

    /// Runs an essential part of any task. Its panic is passed on.
    pub(crate) fn call<T>(&self, work: impl FnOnce() -> T) -> T {
        self.pass_on(catch_unwind(AssertUnwindSafe(work)))
    }

    fn pass_on<T>(&self, result: std::thread::Result<T>) -> T {
        result.unwrap_or_else(|panic| {
            self.has_panicked.send(true);
            resume_unwind(panic)
        })
    }

    pub(crate) fn has_panicked(&self) -> bool {
        *self.has_panicked.borrow()
    }

    /// Completes when a task has panicked.
    pub(crate) async fn panicked(&self) {
        let mut has_panicked = self.has_panicked.subscribe();
        while !*has_panicked.borrow_and_update() {
            has_panicked.changed().await.expect("this struct holds the sender");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_is_noticed_and_a_normal_end_is_not() {
        let tasks = EssentialTasks::new();
        for panics in [false, true] {
            let task = tasks.clone().run(Box::pin(async move { assert!(!panics) }));
            let result = AssertUnwindSafe(task).catch_unwind().now_or_never().unwrap();
            assert_eq!(result.is_err(), panics);
            assert_eq!(tasks.panicked().now_or_never().is_some(), panics);
        }
    }
}
