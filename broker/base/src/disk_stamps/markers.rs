//! The files that carry a verdict about a copied disk to the next start.

use std::io;
use std::path::{Path, PathBuf};

use wire::Uuid;
use world::Disk;

use super::file::Content;

/// The directory is a copy, and its original was running. Without this file, the copy would take
/// the original's place as soon as that restarts.
const COPY: &str = "klamm-copy";
/// The directory is an older copy that rejoins with a new ID. The content is the old ID.
const REJOIN: &str = "klamm-rejoin";

/// Returns the path of the marker of a copy.
pub fn copy_marker(dir: &Path) -> PathBuf {
    dir.join(COPY)
}

pub(super) fn mark_as_copy(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    disk.write_atomic(&copy_marker(dir), b"")
}

pub(super) fn mark_for_rejoin(disk: &dyn Disk, dir: &Path, directory: Uuid) -> io::Result<()> {
    disk.write_atomic(&dir.join(REJOIN), directory.to_string().as_bytes())
}

/// Whether a rejoin has been decided, and the logs have not been prepared for it yet.
pub fn is_rejoining(disk: &dyn Disk, dir: &Path) -> bool {
    disk.exists(&dir.join(REJOIN))
}

/// Whether a rejoining directory still has the ID that it must give up.
pub fn must_give_up(disk: &dyn Disk, dir: &Path, directory: Uuid) -> io::Result<bool> {
    Ok(is_rejoining(disk, dir) && disk.read(&dir.join(REJOIN))? == directory.to_string().as_bytes())
}

/// Ends a rejoin, if there is one.
pub fn end_rejoin(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    remove(disk, dir, REJOIN)
}

/// Accepts the disk as it is, whatever others have seen of it, and forgets what it has seen of them.
pub fn accept_as_is(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let file_id = Content::read(disk, dir)?.file_id;
    Content { file_id, ..Content::unknown() }.write(disk, dir)?;
    disk.sync_dir(dir)?;
    remove(disk, dir, COPY)
}

fn remove(disk: &dyn Disk, dir: &Path, name: &str) -> io::Result<()> {
    if disk.exists(&dir.join(name)) {
        disk.remove_file(&dir.join(name))?;
        disk.sync_dir(dir)?;
    }
    Ok(())
}
