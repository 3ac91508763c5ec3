//! Host and process state, shared by the simulated implementations and the [`super::Simulation`].

use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;

use super::panics::InjectedPanics;
use super::random::SeededRng;
use super::trace::Trace;
use crate::sync::lock;

/// Identifies a host in a simulation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostId(pub(super) u8);

impl HostId {
    pub(super) fn index(self) -> usize {
        usize::from(self.0)
    }

    /// Returns the host's address. The first host has 10.0.0.1.
    pub fn address(self) -> IpAddr {
        IpAddr::V4(Ipv4Addr::new(10, 0, 0, self.0 + 1))
    }
}

/// The seed, virtual time and trace that all parts of a simulation share.
pub(super) struct SimulationCore {
    pub(super) seed: u64,
    start: Mutex<Option<Instant>>,
    trace: Mutex<Trace>,
}

impl SimulationCore {
    pub(super) fn new(seed: u64, lines_max: usize) -> Self {
        Self { seed, start: Mutex::default(), trace: Mutex::new(Trace::new(lines_max)) }
    }

    /// Starts virtual time, which is zero until then.
    pub(super) fn begin(&self) {
        *lock(&self.start) = Some(Instant::now());
    }

    /// Stops virtual time permanently.
    pub(super) fn end(&self) {
        *lock(&self.start) = None;
    }

    /// Returns the virtual time since the simulation started.
    pub(super) fn elapsed(&self) -> Duration {
        lock(&self.start).map_or(Duration::ZERO, |start| Instant::now().duration_since(start))
    }

    /// Returns the instant at which [`SimulationCore::elapsed`] equals `elapsed`.
    pub(super) fn instant(&self, elapsed: Duration) -> Instant {
        let start = lock(&self.start).expect("timers are only used while the simulation runs");
        start.checked_add(elapsed).unwrap_or_else(|| start + Duration::from_secs(1 << 32))
    }

    pub(super) fn record(&self, source: &str, event: std::fmt::Arguments<'_>) {
        let time = self.elapsed();
        lock(&self.trace).record(time, source, event);
    }

    pub(super) fn trace(&self) -> Trace {
        lock(&self.trace).clone()
    }
}

/// One run of a host's process. Once it is dead, the handles that it still holds have no effect.
pub(super) struct Process {
    pub(super) core: Arc<SimulationCore>,
    pub(super) host: HostId,
    pub(super) name: Arc<str>,
    /// The number of this run on its host, which gives each run different random numbers.
    pub(super) run_id: u64,
    pub(super) panics: InjectedPanics,
    alive: AtomicBool,
}

impl Process {
    pub(super) fn new(
        core: Arc<SimulationCore>,
        host: HostId,
        name: Arc<str>,
        run_id: u64,
    ) -> Self {
        Self {
            core,
            host,
            name,
            run_id,
            panics: InjectedPanics::default(),
            alive: AtomicBool::new(true),
        }
    }

    pub(super) fn is_alive(&self) -> bool {
        self.alive.load(Ordering::Relaxed)
    }

    pub(super) fn mark_dead(&self) {
        self.alive.store(false, Ordering::Relaxed);
    }

    /// Records an observable action of this process in the trace.
    pub(super) fn record(&self, event: std::fmt::Arguments<'_>) {
        self.core.record(&self.name, event);
    }

    /// Returns this process's random stream with the given name.
    pub(super) fn random(&self, stream: &str) -> SeededRng {
        SeededRng::new(self.core.seed, &[&self.name, &self.run_id.to_string(), stream])
    }
}
