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
mod dice;
mod disk;
mod net;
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
pub use dice::RealDice;
pub use disk::RealDisk;
pub use net::RealNet;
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
        allow_open_files();
        let cores = options
            .cores
            .unwrap_or_else(|| std::thread::available_parallelism().map_or(1, NonZeroUsize::get));
        Self {
            clock: Arc::new(RealClock::new()),
            disk: Arc::new(RealDisk::new(options.boot_id_path)),
            net: Arc::new(RealNet::new()),
            dice: Arc::new(RealDice::new()),
            tasks: Arc::new(RealTasks::new(cores)),
        }
    }
}

/// Lets this process have as many files open as the system allows it. Shells and containers begin with a thousand, for the
/// sake of old programs, and each connection takes one, as does each partition that is written to.
fn allow_open_files() {
    /// macOS names no maximum, and takes no more.
    const ENOUGH: u64 = 10_240;
    let limit = getrlimit(Resource::Nofile);
    let current = limit.maximum.or(limit.current.map(|few| few.max(ENOUGH)));
    // If it is refused, all stays as it was.
    let _ = setrlimit(Resource::Nofile, Rlimit { current, ..limit });
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn a_process_may_open_as_many_files_as_it_is_allowed() {
        let maximum = getrlimit(Resource::Nofile).maximum.expect("Linux has one");
        let less = Rlimit { current: Some(maximum - 1), maximum: Some(maximum) };
        setrlimit(Resource::Nofile, less).unwrap();
        allow_open_files();
        assert_eq!(getrlimit(Resource::Nofile).current, Some(maximum));
    }
}
