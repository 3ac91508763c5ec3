//! Fewer brokers than run: those that are too many are emptied first (`operator::kafka::leaving`), and only then stopped
//! and forgotten. Here is what becomes of their folders.

use std::path::{Path, PathBuf};

use world::Disk;

use super::settings::broker_dir;
use crate::status_file::BROKERS_DIR;

/// How many brokers have kept data below `dir`.
pub(super) fn existing_broker_count(disk: &dyn Disk, dir: &Path) -> i32 {
    let entries = disk.read_dir(&dir.join(BROKERS_DIR)).unwrap_or_default();
    let ids = entries.iter().filter_map(|entry| entry.name.parse::<i32>().ok());
    ids.max().unwrap_or(1)
}

/// Sets the directory of a broker aside that is stopped, empty and forgotten: one with its id that comes later
/// is another one.
pub(super) fn archive_broker_dir(disk: &dyn Disk, dir: &Path, id: i32) -> std::io::Result<()> {
    let from: PathBuf = broker_dir(dir, id);
    if !disk.exists(&from) {
        return Ok(());
    }
    let to = from.with_extension("removed");
    disk.remove_dir_all(&to)?;
    disk.rename(&from, &to)?;
    disk.sync_dir(&dir.join(BROKERS_DIR))
}
