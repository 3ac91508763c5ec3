//! The real twins: the kernel's clock, files, sockets, randomness and threads.
//!
//! Nothing here decides anything; each file turns one trait into system calls. Calls that only Linux
//! has are in `linux.rs`, beside `portable.rs` with the same functions for every other Unix.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::World;

mod clock;
mod deferred_close;
mod disk;
mod net;
mod rng;
mod tasks;

#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "linux")]
use linux as platform;
#[cfg(any(test, not(target_os = "linux")))]
mod portable;
#[cfg(not(target_os = "linux"))]
use portable as platform;

pub use clock::RealClock;
pub use disk::RealDisk;
pub use net::RealNet;
pub use rng::RealRng;
pub use tasks::{POOL_QUEUE_MAX, POOL_THREADS_MAX, RealTasks};

/// What a real world is made from. [`Default`] suits a machine that does nothing else.
#[derive(Clone, Debug)]
pub struct RealOptions {
    /// How many shards [`crate::Tasks::cores`] answers; the machine's (cgroup's) cores if `None`.
    pub cores: Option<usize>,
    /// Where the kernel names the current boot.
    pub boot_id_path: PathBuf,
}

impl Default for RealOptions {
    fn default() -> Self {
        Self { cores: None, boot_id_path: PathBuf::from("/proc/sys/kernel/random/boot_id") }
    }
}

impl World {
    /// The real world. Its monotonic clock starts now.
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

/// Lets this process have as many files open as the system allows it. Shells and containers begin with a thousand, for the
/// sake of old programs, and each connection takes one, as does each partition that is written to.
fn raise_open_file_limit() {
    /// macOS names no maximum, and takes no more.
    const FALLBACK_LIMIT: u64 = 10_240;
    let limit = getrlimit(Resource::Nofile);
    let current = limit.maximum.or(limit.current.map(|soft_limit| soft_limit.max(FALLBACK_LIMIT)));
    // If it is refused, all stays as it was.
    let _ = setrlimit(Resource::Nofile, Rlimit { current, ..limit });
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn open_file_limit_is_raised_to_the_hard_limit() {
        let maximum = getrlimit(Resource::Nofile).maximum.expect("Linux has one");
        let lowered = Rlimit { current: Some(maximum - 1), maximum: Some(maximum) };
        setrlimit(Resource::Nofile, lowered).unwrap();
        raise_open_file_limit();
        assert_eq!(getrlimit(Resource::Nofile).current, Some(maximum));
    }
}
