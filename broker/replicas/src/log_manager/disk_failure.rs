//! Records the first failed write or sync of a log. The contents of the disk are unknown from then on, so the
//! broker stops writing and exits. The quorum reports failures of the metadata log separately.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use tokio::sync::Notify;

/// A shared record of the first disk failure. Cheap to clone.
#[derive(Clone, Default)]
pub struct DiskFailure {
    inner: Arc<Inner>,
}

#[derive(Default)]
struct Inner {
    first_error: OnceLock<String>,
    may_have_lost_writes: AtomicBool,
    failed: Notify,
}

impl DiskFailure {
    /// Reports a disk failure that may have lost writes. Only the first reason is kept.
    pub fn report(&self, error: &(impl ToString + ?Sized)) {
        self.inner.may_have_lost_writes.store(true, Ordering::Relaxed);
        self.report_full(error);
    }

    /// Reports that the disk is too full for a write that the broker cannot continue without.
    /// Earlier writes are intact.
    pub(crate) fn report_full(&self, error: &(impl ToString + ?Sized)) {
        // Later failures are consequences of the first.
        let _ = self.inner.first_error.set(error.to_string());
        self.inner.failed.notify_waiters();
    }

    /// Returns the first failure, if any.
    pub fn reason(&self) -> Option<&str> {
        self.inner.first_error.get().map(String::as_str)
    }

    /// Whether writes may have been lost even though the machine stays up.
    pub(crate) fn may_have_lost_writes(&self) -> bool {
        self.inner.may_have_lost_writes.load(Ordering::Relaxed)
    }

    /// Waits for a failure, and returns its reason.
    pub async fn wait(&self) -> String {
        loop {
            let notified = self.inner.failed.notified();
            if let Some(error) = self.reason() {
                return error.to_owned();
            }
            notified.await;
        }
    }
}
