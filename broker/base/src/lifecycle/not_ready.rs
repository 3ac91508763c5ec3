//! The reason why this broker cannot serve, as reported by `/readyz` and `klamm cluster status`.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The current reason, if any. Clones share it.
#[derive(Clone, Default)]
pub struct NotReadyReason(Arc<Mutex<Option<String>>>);

impl NotReadyReason {
    pub fn set(&self, reason: String) {
        *self.lock() = Some(reason);
    }

    pub fn clear(&self) {
        self.lock().take();
    }

    /// The current reason.
    pub fn get(&self) -> Option<String> {
        self.lock().clone()
    }

    fn lock(&self) -> MutexGuard<'_, Option<String>> {
        // A panic cannot leave the reason inconsistent, so poisoning is ignored.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
