//! The phase of the broker process and its shutdown signals.

mod not_ready;
mod startup_wait;

use std::sync::atomic::{AtomicUsize, Ordering};

pub use not_ready::NotReadyReason;
pub use startup_wait::{QUIET_TIME, StartupWait};
use world::watch;

/// The phase of the broker process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    Starting = 0,
    Ready = 1,
    Stopping = 2,
}

impl std::fmt::Display for Phase {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Starting => "starting",
            Self::Ready => "ready",
            Self::Stopping => "stopping",
        })
    }
}

/// Whether the broker is starting, serving or stopping.
pub struct Lifecycle {
    phase: AtomicUsize,
    stopping: watch::Sender<bool>,
    killed: watch::Sender<bool>,
    pub not_ready: NotReadyReason,
    pub startup_wait: StartupWait,
}

impl Lifecycle {
    pub fn new(not_ready: NotReadyReason, startup_wait: StartupWait) -> Self {
        Self {
            phase: AtomicUsize::new(Phase::Starting as usize),
            stopping: watch::channel(false).0,
            killed: watch::channel(false).0,
            not_ready,
            startup_wait,
        }
    }

    pub fn phase(&self) -> Phase {
        match self.phase.load(Ordering::Acquire) {
            0 => Phase::Starting,
            1 => Phase::Ready,
            _ => Phase::Stopping,
        }
    }

    /// Whether the broker serves clients. It continues to do so while stopping.
    pub fn is_serving(&self) -> bool {
        self.phase() != Phase::Starting
    }

    /// Starts serving clients, unless shutdown has begun.
    pub fn set_ready(&self) {
        let (starting, ready) = (Phase::Starting as usize, Phase::Ready as usize);
        let _ = self.phase.compare_exchange(starting, ready, Ordering::AcqRel, Ordering::Relaxed);
    }

    /// Signals all tasks to shut down.
    pub fn begin_stop(&self) {
        self.phase.store(Phase::Stopping as usize, Ordering::Release);
        self.stopping.send(true);
    }

    /// Stops all shards immediately, as in a crash.
    pub fn kill(&self) {
        self.killed.send(true);
    }

    /// Returns a receiver that becomes `true` when the broker is killed.
    pub fn killed(&self) -> watch::Receiver<bool> {
        self.killed.subscribe()
    }

    /// Whether shutdown has begun.
    pub fn is_stopping(&self) -> bool {
        *self.stopping().borrow()
    }

    /// Returns a receiver that becomes `true` when shutdown begins.
    pub fn stopping(&self) -> watch::Receiver<bool> {
        self.stopping.subscribe()
    }
}
