//! The abstraction over all I/O, time and randomness.
//!
//! The broker reaches the clock, disk, network, random numbers, threads and object store only
//! through these traits, most of them bundled in [`World`]. With the [`simulated`] implementations,
//! it runs deterministically on one thread from one seed, under torn writes, lost syncs, network
//! partitions and clock jumps (ADR 0002).
//!
//! | Trait | Provides | Real | Simulated |
//! | --- | --- | --- | --- |
//! | [`Clock`] | Wall-clock and monotonic time | The kernel | Virtual, with skew and jumps per host |
//! | [`Disk`] | Files, positional I/O, explicit syncs | The file system | Unsynced bytes can be lost or torn |
//! | [`Net`] | Ordered, polled byte streams | TCP | In memory, with delays and partitions |
//! | [`Rng`] | Random numbers | The kernel | One seeded stream per purpose |
//! | [`Tasks`] | Shards, blocking pools, resource usage | Threads | Local tasks on one thread |
//! | [`Bucket`] | Objects with conditional writes | The `bucket` crate (S3) | In memory |

#![expect(
    clippy::disallowed_macros,
    reason = "the executor resets its thread-local before a shard can move"
)]

use std::sync::Arc;

pub mod block_buffers;
pub mod bucket;
pub mod buffers;
pub mod clock;
pub mod disk;
mod executor;
pub mod net;
pub mod real;
mod report;
pub mod rng;
pub mod simulated;
pub mod supervisor;
pub mod sync;
pub mod tasks;
pub mod watch;

pub use bucket::Bucket;
pub use clock::Clock;
pub use disk::{Disk, File, OpenMode};
pub use net::{Closer, Incoming, Listener, Net, Stream};
pub use report::Report;
pub use rng::Rng;
pub use supervisor::TaskSupervisor;
pub use tasks::{Pool, ResourceUsage, Tasks};

/// A broker's interfaces to its environment. Cheap to clone.
#[derive(Clone)]
pub struct World {
    pub clock: Arc<dyn Clock>,
    /// The file system.
    pub disk: Arc<dyn Disk>,
    /// The network.
    pub net: Arc<dyn Net>,
    /// The random number generator.
    pub rng: Arc<dyn Rng>,
    /// The shard threads and blocking pools.
    pub tasks: Arc<dyn Tasks>,
}
