//! Remembers across a clean stop that the log has records which were acknowledged with `acks=1`, but which no other
//! replica has confirmed. If another replica leads next, they are set aside instead of being discarded.

use std::io;
use std::path::Path;

use engine::Offset;
use world::Disk;

use super::PartitionLog;
use crate::sealed;

/// Holds the end offset of those records.
const FILE: &str = "unreplicated";

impl PartitionLog {
    /// Marks the records below `end` as acknowledged, whether or not they are committed.
    pub fn mark_unreplicated(&mut self, end: Offset) {
        self.unreplicated_end = self.unreplicated_end.max(end);
    }

    /// Returns the end offset of the marked records, unless all of them are committed.
    pub fn unreplicated_end(&self) -> Option<Offset> {
        Some(self.unreplicated_end).filter(|end| *end > self.state.high_watermark())
    }

    /// Takes over the mark that the last stop has left. Performs blocking I/O.
    pub(crate) fn load_unreplicated(&mut self) -> io::Result<()> {
        let disk = self.segments.dir().disk();
        let path = self.dir().path().join(FILE);
        if !disk.exists(&path) {
            return Ok(());
        }
        let end = sealed::unseal(&disk.read(&path)?).and_then(|text| text.trim().parse().ok());
        self.unreplicated_end = end.unwrap_or(Offset::MAX).min(self.state.end());
        if self.unreplicated_end().is_none() {
            disk.remove_file(&path)?;
        }
        Ok(())
    }
}

pub(crate) fn store(disk: &dyn Disk, dir: &Path, end: Offset) -> io::Result<()> {
    disk.write_atomic(&dir.join(FILE), sealed::seal(&format!("{end}\n")).as_bytes())
}
