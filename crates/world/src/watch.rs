//! A deterministic watch channel: senders set a value, and receivers wait for changes.
//!
//! It replaces `tokio::sync::watch`, which wakes receivers in an order drawn from an unseeded
//! generator and would make simulation runs irreproducible. This channel wakes receivers in the
//! order in which they started to wait.

use std::fmt;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use tokio::sync::Notify;

/// All senders were dropped, so the value will not change again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("all senders were dropped")]
pub struct Closed;

struct Shared<T> {
    value: RwLock<T>,
    version: AtomicU64,
    senders: AtomicUsize,
    changed: Notify,
}

impl<T> Shared<T> {
    fn read(&self) -> RwLockReadGuard<'_, T> {
        // Ignore poisoning. A writer that panicked left either the old or the new value, and both
        // are valid.
        self.value.read().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The sending half of a watch channel.
pub struct Sender<T> {
    shared: Arc<Shared<T>>,
}

/// The receiving half of a watch channel.
pub struct Receiver<T> {
    shared: Arc<Shared<T>>,
    seen_version: u64,
}

/// Creates a channel with the initial `value`.
pub fn channel<T>(value: T) -> (Sender<T>, Receiver<T>) {
    let shared = Arc::new(Shared {
        value: RwLock::new(value),
        version: AtomicU64::new(0),
        senders: AtomicUsize::new(1),
        changed: Notify::new(),
    });
    (Sender { shared: Arc::clone(&shared) }, Receiver { shared, seen_version: 0 })
}

impl<T> Sender<T> {
    /// Sets the value and wakes all waiting receivers.
    pub fn send(&self, value: T) {
        self.send_if_modified(|current| {
            *current = value;
            true
        });
    }

    /// Modifies the value in place, and wakes all waiting receivers if `modify` returns `true`.
    /// Returns the result of `modify`.
    pub fn send_if_modified(&self, modify: impl FnOnce(&mut T) -> bool) -> bool {
        let modified = {
            let mut value = self.shared.value.write().unwrap_or_else(PoisonError::into_inner);
            let modified = modify(&mut value);
            if modified {
                self.shared.version.fetch_add(1, Ordering::Release);
            }
            modified
        };
        if modified {
            self.shared.changed.notify_waiters();
        }
        modified
    }

    /// Borrows the value. The guard blocks senders, so do not hold it across an await.
    pub fn borrow(&self) -> RwLockReadGuard<'_, T> {
        self.shared.read()
    }

    /// Creates a receiver that has already seen the current value.
    pub fn subscribe(&self) -> Receiver<T> {
        let shared = Arc::clone(&self.shared);
        let seen_version = shared.version.load(Ordering::Acquire);
        Receiver { shared, seen_version }
    }

    /// Whether all receivers were dropped.
    pub fn is_closed(&self) -> bool {
        Arc::strong_count(&self.shared) == self.shared.senders.load(Ordering::Acquire)
    }
}

impl<T> Receiver<T> {
    /// Borrows the value. The guard blocks senders, so do not hold it across an await.
    pub fn borrow(&self) -> RwLockReadGuard<'_, T> {
        self.shared.read()
    }

    /// Borrows the value and marks it as seen.
    pub fn borrow_and_update(&mut self) -> RwLockReadGuard<'_, T> {
        let value = self.shared.read();
        self.seen_version = self.shared.version.load(Ordering::Acquire);
        value
    }

    /// Waits for a value that this receiver has not seen, and marks it as seen.
    ///
    /// # Errors
    /// Returns [`Closed`] if the current value was seen and all senders were dropped.
    pub async fn changed(&mut self) -> Result<(), Closed> {
        loop {
            // Register before checking the version, so that a concurrent change is not missed.
            let changed = self.shared.changed.notified();
            let version = self.shared.version.load(Ordering::Acquire);
            if version != self.seen_version {
                self.seen_version = version;
                return Ok(());
            }
            if self.shared.senders.load(Ordering::Acquire) == 0 {
                return Err(Closed);
            }
            changed.await;
        }
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        self.shared.senders.fetch_add(1, Ordering::AcqRel);
        Self { shared: Arc::clone(&self.shared) }
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared), seen_version: self.seen_version }
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        if self.shared.senders.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.shared.changed.notify_waiters();
        }
    }
}

impl<T: fmt::Debug> fmt::Debug for Sender<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Sender").field(&*self.borrow()).finish()
    }
}

impl<T: fmt::Debug> fmt::Debug for Receiver<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Receiver").field(&*self.borrow()).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::rc::Rc;

    use super::*;
    use crate::tasks::spawn_local;

    fn run(main: impl Future<Output = ()>) {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        tokio::task::LocalSet::new().block_on(&runtime, main);
    }

    #[test]
    fn receivers_wake_in_the_order_they_started_waiting() {
        run(async {
            let (sender, receiver) = channel(0);
            let woken = Rc::new(RefCell::new(Vec::new()));
            let waiters: Vec<_> = (0..20)
                .map(|number| {
                    let (mut receiver, woken) = (receiver.clone(), Rc::clone(&woken));
                    spawn_local(async move {
                        receiver.changed().await.unwrap();
                        woken.borrow_mut().push((number, *receiver.borrow()));
                    })
                })
                .collect();
            tokio::task::yield_now().await;
            sender.send(7);
            for waiter in waiters {
                waiter.await.unwrap();
            }
            assert_eq!(*woken.borrow(), (0..20).map(|number| (number, 7)).collect::<Vec<_>>());
        });
    }

    #[test]
    fn change_is_seen_once_and_before_the_channel_closes() {
        run(async {
            let (sender, mut receiver) = channel(0);
            let mut subscriber = sender.subscribe();
            assert!(!sender.send_if_modified(|_| false));
            sender.send(1);
            assert!(!sender.is_closed());
            drop(sender);
            assert_eq!(receiver.changed().await, Ok(()));
            assert_eq!(receiver.changed().await, Err(Closed));
            assert_eq!(*subscriber.borrow_and_update(), 1);
            assert_eq!(subscriber.changed().await, Err(Closed));
        });
    }

    #[test]
    fn sender_detects_that_all_receivers_were_dropped() {
        let (sender, receiver) = channel(0);
        let other = sender.clone();
        assert!(!sender.is_closed());
        drop(receiver);
        assert!(sender.is_closed());
        drop(other);
        assert!(sender.is_closed());
    }
}
