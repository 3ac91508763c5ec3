//! One segment: a run of batches in a file, and its indexes.
//!
//! | what | file |
//! | --- | --- |
//! | names of files and folders | `name` |
//! | the sparse indexes | `index` |
//! | index lookups, checked against the log | `lookup` |
//! | walking the batches of a file | `scan` |
//! | reading batches for a fetch | `fetch` |
//! | recently verified batches | `cache` |
//! | the copy of the transaction index | `mirror` |
//! | finding a record by its time | `search` |

use std::io;
use std::path::Path;
use std::sync::Arc;

use engine::Offset;
use engine::log::retain::SegmentInfo;
use engine::log::roll::ActiveSegment;
use wire::record::Header;
use world::{Disk, File, OpenMode};

use crate::job::SourceSegment;

pub(crate) mod cache;
pub(crate) mod fetch;
pub(crate) mod index;
pub(crate) mod lookup;
pub(crate) mod mirror;
pub(crate) mod name;
pub(crate) mod scan;
pub(crate) mod search;

use index::{AbortedEntry, Index, OffsetEntry, TimeEntry};

/// The largest timestamp of a batch that a search may find: compaction leaves headers without records, and nobody reads
/// the markers of transactions.
pub(crate) fn searchable_max_timestamp(header: &Header) -> i64 {
    if header.record_count > 0 && !header.is_control() { header.max_timestamp } else { -1 }
}

/// A segment, as its owner sees it.
#[derive(Clone)]
pub(crate) struct Segment {
    /// Offset in its name.
    pub base: Offset,
    /// The offset after its last batch.
    pub end: Offset,
    /// Bytes of whole batches.
    pub size: u64,
    /// Bytes that survive a power loss.
    pub flushed_size: u64,
    /// Largest timestamp, and the last offset of the batch that brought it; -1 if there is none.
    pub max_timestamp_and_offset: (i64, Offset),
    /// Max timestamp of the first batch, if not -1.
    pub first_timestamp: Option<i64>,
    pub created_ms: i64,
    /// Wall clock of the last write.
    pub last_modified_ms: i64,
    pub offset_index: Index<OffsetEntry>,
    pub time_index: Index<TimeEntry>,
    pub txn_index: Index<AbortedEntry>,
    /// Timestamp of the last entry in `times`; -1 if there is none.
    pub last_indexed_timestamp: i64,
    /// Bytes since the last entry in `offsets`.
    pub bytes_since_index_entry: u64,
    /// The index files survive a power loss. Those of the active segment need not: they are built again.
    pub indexes_synced: bool,
    pub file: Option<Arc<dyn File>>,
    pub cache: Arc<cache::ReadCache>,
    /// Bytes below this position were dropped from the page cache.
    pub evicted_size: u64,
}

impl Segment {
    /// A segment without bytes.
    pub(crate) fn new(base: Offset, created_ms: i64) -> Self {
        Self {
            base,
            end: base,
            size: 0,
            flushed_size: 0,
            max_timestamp_and_offset: (-1, base),
            first_timestamp: None,
            created_ms,
            last_modified_ms: created_ms,
            offset_index: Index::replacing_file(),
            time_index: Index::replacing_file(),
            txn_index: Index::empty(),
            last_indexed_timestamp: -1,
            bytes_since_index_entry: 0,
            indexes_synced: false,
            file: None,
            cache: Arc::default(),
            evicted_size: 0,
        }
    }

    /// From the batch on that the last entry of `offsets` names, what is in the file is yet to be taken. `newest` is the last
    /// entry of `times`.
    pub(crate) fn resume_at(&mut self, offset_entry: OffsetEntry, time_entry: Option<TimeEntry>) {
        self.size = u64::from(offset_entry.position);
        if let Some(time_entry) = time_entry {
            self.last_indexed_timestamp = time_entry.timestamp;
            self.max_timestamp_and_offset =
                (time_entry.timestamp, self.base + Offset::from(time_entry.offset));
        }
    }

    /// The batch with this header lies at the end of the file now.
    pub(crate) fn record_batch(&mut self, header: &Header, index_interval: u32) {
        assert!(header.base_offset >= self.end, "offsets ascend within a segment");
        self.indexes_synced = false;
        if self.size == 0 && header.max_timestamp >= 0 {
            self.first_timestamp = Some(header.max_timestamp);
        }
        let last_offset = header.last_offset();
        let max_timestamp = searchable_max_timestamp(header);
        if max_timestamp > self.max_timestamp_and_offset.0 {
            self.max_timestamp_and_offset = (max_timestamp, last_offset);
        }
        if self.bytes_since_index_entry > u64::from(index_interval) {
            let position = u32::try_from(self.size).expect("a segment rolls before 2 GiB");
            self.offset_index
                .push(OffsetEntry { offset: self.relative_offset(last_offset), position });
            self.update_time_index();
            self.bytes_since_index_entry = 0;
        }
        self.bytes_since_index_entry += header.size as u64;
        self.size += header.size as u64;
        self.end = header.next_offset();
    }

    /// Adds the largest timestamp to the time index if it is news: with each offset entry, and when the
    /// segment is sealed or closed. One without offset entries is walked whole whenever it is opened, and needs none.
    pub(crate) fn update_time_index(&mut self) {
        let (timestamp, offset) = self.max_timestamp_and_offset;
        if timestamp > self.last_indexed_timestamp && self.offset_index.len() > 0 {
            self.time_index.push(TimeEntry { timestamp, offset: self.relative_offset(offset) });
            self.last_indexed_timestamp = timestamp;
        }
    }

    pub(crate) fn relative_offset(&self, offset: Offset) -> u32 {
        u32::try_from(offset - self.base).expect("a segment rolls before its offsets overflow")
    }

    pub(crate) fn is_dirty(&self) -> bool {
        self.flushed_size < self.size
    }

    /// Whether no flush, in flight or to come, has anything to do with its files.
    pub(crate) fn is_fully_flushed(&self) -> bool {
        let indexes_written = self.offset_index.is_written()
            && self.time_index.is_written()
            && self.txn_index.is_written();
        self.indexes_synced && indexes_written && !self.is_dirty()
    }

    /// All of it is on disk for ever, and none of it need be in memory.
    pub(crate) fn mark_fully_flushed(&mut self) {
        self.flushed_size = self.size;
        self.offset_index.mark_written(self.offset_index.len(), 0);
        self.time_index.mark_written(self.time_index.len(), 0);
        self.indexes_synced = true;
    }

    /// The file, opened if it was released.
    pub(crate) fn open(&mut self, disk: &dyn Disk, dir: &Path) -> io::Result<Arc<dyn File>> {
        if let Some(file) = &self.file {
            return Ok(file.clone());
        }
        let file = disk.open(&name::file(dir, self.base, name::LOG), OpenMode::Write)?;
        self.file = Some(file.clone());
        Ok(file)
    }

    /// For [`engine::log::roll`], as if `ahead` more bytes had been written.
    pub(crate) fn roll_params(&self, pending_bytes: u64, index_interval: u32) -> ActiveSegment {
        let pending_entries =
            usize::try_from(pending_bytes / u64::from(index_interval.max(1))).unwrap_or(usize::MAX);
        ActiveSegment {
            base: self.base,
            size: self.size + pending_bytes,
            first_timestamp: self.first_timestamp,
            created_ms: self.created_ms,
            index_entries: self.offset_index.len() + pending_entries,
            time_entries: self.time_index.len() + pending_entries,
        }
    }

    /// For a pass over a compacted log.
    pub(crate) fn rewrite_source(&self) -> SourceSegment {
        SourceSegment {
            base: self.base,
            end: self.end,
            size: self.size,
            last_modified_ms: self.last_modified_ms,
        }
    }

    /// For [`engine::log::retain`].
    pub(crate) fn summary(&self) -> SegmentInfo {
        SegmentInfo {
            base: self.base,
            end: self.end,
            size: self.size,
            oldest_ms: self.first_timestamp.unwrap_or(self.created_ms),
            newest_ms: if self.max_timestamp_and_offset.0 >= 0 {
                self.max_timestamp_and_offset.0
            } else {
                self.last_modified_ms
            },
        }
    }
}
