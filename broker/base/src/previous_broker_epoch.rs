//! Stores the epoch of the broker's last registration and the host's boot ID. Together they show
//! whether the logs are complete (KIP-966).
//!
//! Unflushed writes survive a process restart as long as the machine stays up. The epoch is
//! therefore valid if the last process stopped cleanly or ran in the same boot. After a machine
//! crash, the unflushed tail may be lost, and the broker must catch up before it leads. The same
//! holds after a disk error, because the kernel marks pages that it failed to write as clean.
//!
//! ```text
//! write_pending(previous epoch, process_id) ─▶ register ─▶ open the logs
//!                                            ─▶ write_registered(new epoch) ─▶ serve
//! ```
//!
//! A registration is committed before the broker learns of it. A broker that is killed before it
//! stores the new epoch could report only the old one, and would be treated as having lost data. It
//! therefore stores its random process ID before registering. The next process reuses that ID and gets
//! the same epoch again.

use std::io;
use std::path::Path;

use wire::Uuid;
use world::Disk;

const FILE: &str = storage::LogDir::BROKER_EPOCH_FILE;

/// The registration state that the last process stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PreviousBrokerEpoch {
    /// The broker epoch under which the logs are complete, or -1 if they may have lost data.
    pub epoch: i64,
    /// The process ID of the last process, if it died before storing the result of its
    /// registration.
    pub process_id: Option<Uuid>,
}

impl PreviousBrokerEpoch {
    const NONE: Self = Self { epoch: -1, process_id: None };
}

/// Reads the previous broker epoch in `dir`. It is -1 unless the shutdown was clean or the boot ID
/// is unchanged.
pub fn read(disk: &dyn Disk, dir: &Path, was_clean: bool) -> PreviousBrokerEpoch {
    let Ok(bytes) = disk.read(&dir.join(FILE)) else { return PreviousBrokerEpoch::NONE };
    let text = String::from_utf8_lossy(&bytes);
    let mut lines = text.lines();
    let Some(epoch) = lines.next().and_then(|line| line.parse().ok()) else {
        return PreviousBrokerEpoch::NONE;
    };
    let boot_id = lines.next().filter(|boot_id| !boot_id.is_empty());
    let is_same_boot = boot_id.is_some() && boot_id == disk.boot_id(dir).as_deref();
    if was_clean || is_same_boot {
        return PreviousBrokerEpoch {
            epoch,
            process_id: lines.next().and_then(|line| line.parse().ok()),
        };
    }
    tracing::warn!(
        "unclean shutdown: the host crashed, so the latest writes may be missing from this disk. \
         Acknowledged records are recovered, except with `replicated` durability or acks below all"
    );
    PreviousBrokerEpoch::NONE
}

/// Removes the epoch after a disk failure, if that is still possible, so that the next start treats
/// the logs as incomplete.
pub fn remove(disk: &dyn Disk, dir: &Path) {
    if let Err(error) = storage::LogDir::withdraw_broker_epoch(disk, dir) {
        tracing::warn!(%error, "cannot remove the broker epoch file after a disk failure");
    }
}

/// Records that the broker is about to register as `process_id`, with logs that are complete under
/// `epoch`.
pub fn write_pending(disk: &dyn Disk, dir: &Path, epoch: i64, process_id: Uuid) -> io::Result<()> {
    write(disk, dir, epoch, &format!("{process_id}\n"))
}

/// Stores the epoch of a new registration.
pub fn write_registered(disk: &dyn Disk, dir: &Path, epoch: i64) -> io::Result<()> {
    write(disk, dir, epoch, "")
}

fn write(disk: &dyn Disk, dir: &Path, epoch: i64, suffix: &str) -> io::Result<()> {
    let boot_id = disk.boot_id(dir).unwrap_or_default();
    disk.replace(&dir.join(FILE), format!("{epoch}\n{boot_id}\n{suffix}").as_bytes())
}
