//! Records the first failed write or sync of a log. The contents of the disk are unknown from then on, so the
//! broker stops writing and exits. The quorum reports failures of the metadata log separately.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use tokio::sync::Notify;

/// The first failure, for all who ask. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct DiskFailure {
    inner: Arc<Inner>,
}

#[derive(Default)]
struct Inner {
    first_error: OnceLock<String>,
    may_have_lost_writes: AtomicBool,
    failed: Notify,
}

impl DiskFailure {
    /// The disk has failed. The first failure is the one to tell.
    pub(crate) fn report(&self, error: &(impl ToString + ?Sized)) {
        self.inner.may_have_lost_writes.store(true, Ordering::Relaxed);
        self.report_full(error);
    }

    /// There is no room for what has to be written before anything else can be. What was written is there.
    pub(crate) fn report_full(&self, error: &(impl ToString + ?Sized)) {
        // A later one follows from the first.
        let _ = self.inner.first_error.set(error.to_string());
        self.inner.failed.notify_waiters();
    }

    /// Why, if it has.
    pub(crate) fn reason(&self) -> Option<&str> {
        self.inner.first_error.get().map(String::as_str)
    }

    /// Whether what was written may be gone, though the machine stays up.
    pub(crate) fn may_have_lost_writes(&self) -> bool {
        self.inner.may_have_lost_writes.load(Ordering::Relaxed)
    }

    /// Completes when it has.
    pub(crate) async fn wait(&self) -> String {
        loop {
            let notified = self.inner.failed.notified();
            if let Some(error) = self.reason() {
                return error.to_owned();
            }
            notified.await;
        }
    }
}
