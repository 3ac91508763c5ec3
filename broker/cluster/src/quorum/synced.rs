//! The file `quorum.synced`, which stores a lower bound on the fsynced end of the metadata log.
//!
//! At startup, the log alone cannot distinguish a torn write, which is safe to drop, from the loss
//! of entries that this voter has acknowledged. The bound is raised after each fsync of the log.
//! The file itself is not fsynced: with a stale or unreadable value, a loss may go undetected, but
//! none is falsely reported.

use std::io::{self, IoSlice};
use std::path::Path;

use world::{Disk, File};

use super::codec::Codec;
use super::format::{FileKind, seal, unseal};

/// The index below which all entries were synced; 0 if that is unknown.
pub(super) fn read(disk: &dyn Disk, path: &Path) -> u64 {
    let bytes = disk.read(path).unwrap_or_default();
    unseal(FileKind::Synced, &bytes.into(), path).unwrap_or(0)
}

/// Records that all entries below `next` are synced.
pub(super) fn raise(file: &dyn File, next: u64) {
    if let Err(error) =
        file.write_all_at(&[IoSlice::new(&seal(FileKind::Synced, &next.to_bytes()))], 0)
    {
        tracing::debug!(%error, "cannot record the synced end of the metadata log");
    }
}

/// Removes the bound, durably. Call it before the log is truncated.
pub(super) fn clear(file: &dyn File) -> io::Result<()> {
    file.set_len(0)?;
    file.sync_data()
}
