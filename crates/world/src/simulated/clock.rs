//! The simulated clock. Time is virtual, and the simulation controls the skew and jumps of each
//! host's wall clock.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use crate::clock::{Clock, LocalFuture};

use super::host::{Process, SimulationCore};

/// The true wall-clock time at the start of a simulation: 2026-01-01, midnight UTC.
const EPOCH_MS: i64 = 1_767_225_600_000;

pub(super) struct SimulatedClock {
    pub(super) process: Arc<Process>,
    /// The virtual time at which the process started, which is the zero of its monotonic clock.
    pub(super) started_at: Duration,
    /// The number of milliseconds by which the host's wall clock is ahead. It outlives the process.
    pub(super) skew_ms: Arc<AtomicI64>,
}

/// Returns the current wall-clock time without any skew.
pub(super) fn true_wall_ms(core: &SimulationCore) -> i64 {
    let elapsed = i64::try_from(core.elapsed().as_millis()).unwrap_or(i64::MAX);
    EPOCH_MS.saturating_add(elapsed)
}

impl Clock for SimulatedClock {
    fn wall_ms(&self) -> i64 {
        true_wall_ms(&self.process.core).saturating_add(self.skew_ms.load(Ordering::Relaxed))
    }

    fn tick(&self) -> Duration {
        self.process.core.elapsed().saturating_sub(self.started_at)
    }

    fn sleep_until(&self, tick: Duration) -> LocalFuture<()> {
        let deadline = self.process.core.instant(self.started_at.saturating_add(tick));
        Box::pin(tokio::time::sleep_until(deadline))
    }
}
