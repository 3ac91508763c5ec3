//! The simulated implementations. A [`Simulation`] runs a set of hosts on one thread from one seed.
//!
//! Each host has a disk that loses unsynced writes, a clock that can jump, its own random numbers,
//! and a process that can be killed, paused or lose power. The hosts share one bucket and a network
//! with delays and partitions. Time is tokio's paused clock, which advances only when all tasks are
//! idle.
//!
//! Every observable event is hashed into a [`Trace`]. The same seed must produce the same trace; if
//! it does not, the code under test has bypassed [`crate::World`].
//!
//! ```text
//! driver ── Simulation ──┬─ host "broker-1" ── process (World, tasks) ── kill, power_loss, pause
//! (faults, checks)       │        └─ volume, wall clock, boot ID: outlive the process
//!                        ├─ network: streams, listeners, partitions
//!                        ├─ bucket
//!                        └─ trace
//! ```
//!
//! The simulation has no scheduler of its own. Tasks run in tokio's order, which depends only on
//! the seed because nothing else wakes them.

mod bucket;
mod clock;
mod content;
mod disk;
mod host;
mod net;
mod network;
mod panics;
mod random;
mod rng;
mod simulation;
mod tasks;
mod trace;
mod volume;

pub use bucket::{BucketFaults, ResponseHold};
pub use disk::{DiskControl, DiskSnapshot};
pub use host::HostId;

pub use network::{HostNetFaults, NetFaults};
pub use random::SeededRng;
pub use simulation::{Simulation, SimulationOptions};
pub use tasks::{Hang, PoolLatency};
pub use trace::Trace;
