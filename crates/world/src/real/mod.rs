//! The real implementations: the kernel's clock, files, sockets, random numbers and threads.
//!
//! Most modules map one trait to system calls. Linux-specific calls are in
//! `linux.rs`, and `portable.rs` provides the same functions for other Unix systems.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::World;

mod clock;
mod closer;
mod disk;
mod net;
mod reclaimer;
mod rng;
mod shard_group;
mod shard_load;
mod tasks;

#[cfg(target_os = "linux")]
mod linux;
mod platform;
mod portable;

pub use clock::RealClock;
pub use disk::RealDisk;
pub use net::RealNet;
pub use platform::uses_linux_calls;
pub use rng::RealRng;
pub use tasks::{POOL_QUEUE_MAX, POOL_THREADS_MIN, RealTasks};

/// The options of a real world. [`Default`] suits a dedicated machine.
#[derive(Clone, Debug)]
pub struct RealOptions {
    /// The value of [`crate::Tasks::cores`]. If `None`, the number of cores available to the
    /// process or its cgroup.
    pub cores: Option<usize>,
    /// The file in which the kernel exposes the boot ID.
    pub boot_id_path: PathBuf,
}

impl Default for RealOptions {
    fn default() -> Self {
        Self { cores: None, boot_id_path: PathBuf::from("/proc/sys/kernel/random/boot_id") }
    }
}

impl World {
    /// Creates the real world. Its monotonic clock starts at zero.
    pub fn real(options: RealOptions) -> Self {
        raise_open_file_limit();
        let cores = options
            .cores
            .unwrap_or_else(|| std::thread::available_parallelism().map_or(1, NonZeroUsize::get));
        Self {
            clock: Arc::new(RealClock::new()),
            disk: Arc::new(RealDisk::new(options.boot_id_path)),
            net: Arc::new(RealNet::new()),
            rng: Arc::new(RealRng::new()),
            tasks: Arc::new(RealTasks::new(cores)),
        }
    }
}

/// Removes the executable's pages from the process's resident memory, until they are used again.
/// Call it once after startup, which touches much that a running broker does not need. The kernel
/// can then reclaim those pages first.
pub fn release_startup_pages() {
    // On failure, the pages stay mapped.
    let _ = platform::unmap_executable_pages();
}

/// Restricts transparent huge pages to the buffers that ask for them. Returns `false` if the kernel
/// cannot do that.
#[cfg(target_os = "linux")]
pub fn use_huge_pages_on_request() -> bool {
    linux::use_huge_pages_on_request()
}

/// Raises the soft limit on open files to the hard limit. Shells and containers default to about a
/// thousand for compatibility with old programs, but every connection and every active partition
/// needs a descriptor.
fn raise_open_file_limit() {
    /// The limit to request if there is no hard limit. macOS reports none, but rejects higher
    /// values.
    const FALLBACK_LIMIT: u64 = 10_240;
    let limit = getrlimit(Resource::Nofile);
    let current = limit.maximum.or(limit.current.map(|soft_limit| soft_limit.max(FALLBACK_LIMIT)));
    // On failure, the current limit stays in effect.
    let _ = setrlimit(Resource::Nofile, Rlimit { current, ..limit });
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn open_file_limit_is_raised_to_the_hard_limit() {
        let maximum = getrlimit(Resource::Nofile).maximum.expect("Linux has a hard limit");
        let lowered = Rlimit { current: Some(maximum - 1), maximum: Some(maximum) };
        setrlimit(Resource::Nofile, lowered).unwrap();
        raise_open_file_limit();
        assert_eq!(getrlimit(Resource::Nofile).current, Some(maximum));
    }
}
