//! Sends work to a component on any shard.
//!
//! A shard has one inbox. Routers for different components share it, so jobs run in the order in which they
//! were sent, and a component needs no knowledge of the others on its shard.

use std::rc::Rc;
use std::sync::Arc;

use tokio::sync::{mpsc, oneshot};

/// A closure that runs on a shard's thread, with that shard's instance of the component `T`.
pub type Job<T> = Box<dyn FnOnce(&Rc<T>) + Send>;

/// Sends jobs to the component `T` of one shard.
pub struct Mailbox<T>(Box<dyn Fn(Job<T>) + Send + Sync>);

impl<T> Mailbox<T> {
    /// Queues a job. A shard that has stopped drops it.
    ///
    /// This never waits: two waiting requests of one connection could be woken out of order. The queue is bounded
    /// by the request memory budget and the limit on requests in flight per connection.
    pub fn send(&self, job: Job<T>) {
        (self.0)(job);
    }

    /// Runs `work` on the shard and returns its result, or `None` if the shard has stopped.
    pub async fn call<R: Send + 'static>(
        &self,
        work: impl FnOnce(&Rc<T>) -> R + Send + 'static,
    ) -> Option<R> {
        let (reply_tx, reply_rx) = oneshot::channel();
        self.send(Box::new(move |shard| {
            let _ = reply_tx.send(work(shard));
        }));
        reply_rx.await.ok()
    }
}

/// Holds a [`Mailbox`] for the component `T` of each shard.
pub struct Router<T>(Arc<[Mailbox<T>]>);

impl<T> Clone for Router<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T: 'static> Router<T> {
    /// `wrap` turns a job into the message type of the inboxes.
    pub fn new<M: Send + 'static>(
        inboxes: &[mpsc::UnboundedSender<M>],
        wrap: fn(Job<T>) -> M,
    ) -> Self {
        let mailboxes = inboxes.iter().cloned().map(|inbox| {
            Mailbox(Box::new(move |job| {
                // The caller of a stopped shard sees its reply channel close.
                let _ = inbox.send(wrap(job));
            }))
        });
        Self(mailboxes.collect())
    }

    /// The number of shards.
    #[expect(clippy::len_without_is_empty, reason = "a broker has at least one shard")]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn shard(&self, index: usize) -> &Mailbox<T> {
        &self.0[index]
    }
}
