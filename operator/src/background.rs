//! Work that goes on between reconciles, so that nothing waits for it.

use tokio::sync::oneshot::{self, error::TryRecvError};
use world::tasks::{TaskGuard, spawn_local};

/// A task with a result. Dropping it cancels the task.
pub(crate) struct Background<T> {
    _task: TaskGuard,
    result: oneshot::Receiver<T>,
}

impl<T: 'static> Background<T> {
    pub(crate) fn start(work: impl Future<Output = T> + 'static) -> Self {
        let (sender, result) = oneshot::channel();
        let work = Box::pin(work);
        // Ends with its result. The owner notices a panic when it asks for that.
        let task = spawn_local(async move {
            // The receiver is gone only if the task was cancelled.
            let _ = sender.send(work.await);
        });
        Self { _task: task.abort_on_drop(), result }
    }

    /// If the task in `slot` has finished, removes it and returns its result.
    pub(crate) fn take_result(slot: &mut Option<Self>) -> Option<T> {
        match slot.as_mut()?.result.try_recv() {
            Ok(result) => {
                *slot = None;
                Some(result)
            }
            Err(TryRecvError::Empty) => None,
            Err(TryRecvError::Closed) => panic!("a background task has panicked"),
        }
    }
}
