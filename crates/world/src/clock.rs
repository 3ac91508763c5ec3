//! The interface for wall-clock time, monotonic time and sleeping.

use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

/// A boxed future that need not be `Send`. It is allocated per timer or connection, never per
/// record batch.
pub type LocalFuture<T> = Pin<Box<dyn Future<Output = T>>>;

/// A source of time.
pub trait Clock: Send + Sync {
    /// Returns the wall-clock time in milliseconds since the Unix epoch. It may jump in either
    /// direction.
    fn wall_ms(&self) -> i64;

    /// Returns the monotonic time since this clock was created.
    fn tick(&self) -> Duration;

    /// Completes when [`Clock::tick`] has reached `tick`.
    fn sleep_until(&self, tick: Duration) -> LocalFuture<()>;

    /// Completes after `duration`.
    fn sleep(&self, duration: Duration) -> LocalFuture<()> {
        self.sleep_until(self.tick().saturating_add(duration))
    }
}
