//! Measures the end of a log.

use std::path::PathBuf;
use std::sync::Arc;

use world::Disk;

use crate::segment::index::{IndexView, OffsetEntry};

/// Finds how many bytes a log has from an offset on.
pub struct SizeSearch {
    pub(crate) disk: Arc<dyn Disk>,
    /// The size of the segment with that offset, and of all later ones.
    pub(crate) segment_bytes: u64,
    pub(crate) index_path: PathBuf,
    pub(crate) index: IndexView<OffsetEntry>,
    /// The offset, relative to its segment.
    pub(crate) relative: i64,
}

impl SizeSearch {
    /// Counts from the preceding index entry, or from the start of the segment if the index cannot
    /// be read. Performs blocking I/O.
    pub fn run(self) -> u64 {
        match self.index.floor(&*self.disk, &self.index_path, self.relative) {
            Ok(Some(entry)) => self.segment_bytes.saturating_sub(entry.position.into()),
            Ok(None) | Err(_) => self.segment_bytes,
        }
    }
}
