//! Stores the epoch of the broker's last registration and the host's boot id. Together they show whether the
//! logs are complete (KIP-966).
//!
//! What a process has written is there for the next one as long as the machine stays up, flushed or not.
//! So the epoch proves something if the last process stopped cleanly, or in the same boot. After a crash of
//! the machine the unflushed tail may be gone, and the broker may not lead before it has caught up. So it may be
//! after a disk has failed: a system that could not write a page forgets that it should.
//!
//! ```text
//! begin(epoch that is proved, incarnation) ─▶ registers ─▶ opens its logs ─▶ keep(new epoch) ─▶ serves
//! ```
//!
//! The registration is decided before the broker knows of it. One that is killed before it has kept the new epoch could
//! prove the one before only, and would count as one that has lost something. So it says beforehand as whom it registers,
//! and the next process goes on as that: it gets the same epoch again.

use std::io;
use std::path::Path;

use wire::Uuid;
use world::Disk;

const FILE: &str = "broker.epoch";

/// What the last process left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PreviousBrokerEpoch {
    /// The epoch under which the logs are whole; -1 if they may have lost something.
    pub(crate) epoch: i64,
    /// As whom it registered, if it did not live to keep the answer.
    pub(crate) incarnation: Option<Uuid>,
}

impl PreviousBrokerEpoch {
    const NONE: Self = Self { epoch: -1, incarnation: None };
}

/// What the logs in `dir` can prove.
pub(crate) fn read(disk: &dyn Disk, dir: &Path, was_clean: bool) -> PreviousBrokerEpoch {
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
            incarnation: lines.next().and_then(|line| line.parse().ok()),
        };
    }
    tracing::warn!(
        "unclean shutdown: the host crashed, so the latest writes may be missing from this disk. \
         They will be fetched from other replicas, but may be lost if all replicas crashed"
    );
    PreviousBrokerEpoch::NONE
}

/// The disk has failed: nothing is proved any more, if it can still be told so.
pub(crate) fn remove(disk: &dyn Disk, dir: &Path) {
    if let Err(error) = disk.remove_file(&dir.join(FILE)).and_then(|()| disk.sync_dir(dir)) {
        tracing::warn!(%error, "cannot remove the broker epoch file after a disk failure");
    }
}

/// The broker is about to register as `incarnation`, with logs that are whole under `epoch`.
pub(crate) fn write_pending(
    disk: &dyn Disk,
    dir: &Path,
    epoch: i64,
    incarnation: Uuid,
) -> io::Result<()> {
    write(disk, dir, epoch, &format!("{incarnation}\n"))
}

/// Keeps the epoch of a new registration.
pub(crate) fn write_registered(disk: &dyn Disk, dir: &Path, epoch: i64) -> io::Result<()> {
    write(disk, dir, epoch, "")
}

fn write(disk: &dyn Disk, dir: &Path, epoch: i64, suffix: &str) -> io::Result<()> {
    let boot_id = disk.boot_id(dir).unwrap_or_default();
    disk.replace(&dir.join(FILE), format!("{epoch}\n{boot_id}\n{suffix}").as_bytes())
}
