//! The sparse indexes of a segment, in Kafka's formats, and their in-memory entries.
//!
//! ```text
//! .index      relative offset u32, position u32   a batch's last offset and its file position
//! .timeindex  timestamp i64, relative offset u32  the maximum so far and its batch's last offset
//! .txnindex   version i16 = 0, then an i64 each: producer ID, first, last and last stable offset
//! ```
//!
//! The files are derived from the log: a flush writes them after the batches, and recovery rebuilds
//! them if they are missing or invalid. An index has no file until its first entry, because most
//! partitions of a large cluster are small, and file creation dominates when thousands of them
//! start.
//!
//! Memory holds the entries that are not written yet and, for the active segment, up to
//! [`CACHED_ENTRIES_MAX`] recent ones. Lookups below those run in the read pool.

use std::collections::VecDeque;
use std::io;
use std::path::Path;

use engine::Offset;
use engine::capacity::ReleaseSpare;
use engine::log::transactions::CompletedTransaction;
use world::{Disk, File, OpenMode};

use super::index_copy;

/// The number of entries per index that stay in memory after they are written. This covers 64 MiB
/// of log at Kafka's default index interval.
pub(crate) const CACHED_ENTRIES_MAX: usize = 16_384;

/// A fixed-size index entry.
pub(crate) trait Entry: Copy {
    /// The encoded size in bytes.
    const LEN: usize;
    /// Returns the lookup key, which is strictly increasing within an index.
    fn key(&self) -> i64;
    fn encode(&self, out: &mut Vec<u8>);
    /// Decodes an entry from [`Entry::LEN`] bytes.
    fn decode(bytes: &[u8]) -> Self;
    /// Decodes the complete entries in `bytes`.
    #[expect(
        clippy::chunks_exact_to_as_chunks,
        reason = "an array's length cannot depend on `Self`"
    )]
    fn decode_all(bytes: &[u8]) -> impl DoubleEndedIterator<Item = Self> {
        bytes.chunks_exact(Self::LEN).map(Self::decode)
    }
    /// Whether the entry is all zeros, like preallocated space.
    fn is_zero(&self) -> bool {
        let mut bytes = Vec::with_capacity(Self::LEN);
        self.encode(&mut bytes);
        bytes.iter().all(|byte| *byte == 0)
    }
}

/// A batch's last offset, relative to the segment's base offset, and the batch's file position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OffsetEntry {
    pub offset: u32,
    pub position: u32,
}

/// The largest timestamp so far, and the relative last offset of the batch that has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimeEntry {
    pub timestamp: i64,
    pub offset: u32,
}

/// An aborted transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AbortedEntry {
    pub producer_id: i64,
    pub first_offset: Offset,
    pub last_offset: Offset,
    pub last_stable_offset: Offset,
}

impl Entry for OffsetEntry {
    const LEN: usize = 8;

    fn key(&self) -> i64 {
        i64::from(self.offset)
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.offset.to_be_bytes());
        out.extend_from_slice(&self.position.to_be_bytes());
    }

    fn decode(bytes: &[u8]) -> Self {
        Self {
            offset: u32::from_be_bytes(array_at(bytes, 0)),
            position: u32::from_be_bytes(array_at(bytes, 4)),
        }
    }
}

impl Entry for TimeEntry {
    const LEN: usize = 12;

    fn key(&self) -> i64 {
        self.timestamp
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.timestamp.to_be_bytes());
        out.extend_from_slice(&self.offset.to_be_bytes());
    }

    fn decode(bytes: &[u8]) -> Self {
        Self {
            timestamp: i64::from_be_bytes(array_at(bytes, 0)),
            offset: u32::from_be_bytes(array_at(bytes, 8)),
        }
    }
}

impl Entry for AbortedEntry {
    const LEN: usize = 34;

    fn key(&self) -> i64 {
        self.last_offset
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&0i16.to_be_bytes());
        out.extend_from_slice(&self.producer_id.to_be_bytes());
        out.extend_from_slice(&self.first_offset.to_be_bytes());
        out.extend_from_slice(&self.last_offset.to_be_bytes());
        out.extend_from_slice(&self.last_stable_offset.to_be_bytes());
    }

    fn decode(bytes: &[u8]) -> Self {
        Self {
            producer_id: i64::from_be_bytes(array_at(bytes, 2)),
            first_offset: i64::from_be_bytes(array_at(bytes, 10)),
            last_offset: i64::from_be_bytes(array_at(bytes, 18)),
            last_stable_offset: i64::from_be_bytes(array_at(bytes, 26)),
        }
    }
}

impl From<CompletedTransaction> for AbortedEntry {
    fn from(txn: CompletedTransaction) -> Self {
        Self {
            producer_id: txn.producer_id,
            first_offset: txn.first_offset,
            last_offset: txn.last_offset,
            last_stable_offset: txn.last_stable_offset,
        }
    }
}

fn array_at<const N: usize>(bytes: &[u8], from: usize) -> [u8; N] {
    *bytes[from..].first_chunk::<N>().expect("an entry has its full length")
}

/// The entries of one index: a prefix on disk and a suffix in memory, which may overlap.
#[derive(Clone, Debug)]
pub(crate) struct Index<T> {
    /// The number of entries before the first cached one.
    first_cached: usize,
    cached: VecDeque<T>,
    /// The number of valid entries in the file.
    written: usize,
    /// Whether the file may hold more than `written` entries, and must be truncated before the next
    /// write.
    needs_truncation: bool,
}

impl<T: Entry> Index<T> {
    /// Creates an empty index. The next flush discards any stale file at its path.
    pub(crate) fn replacing_file() -> Self {
        Self::on_disk(0, true)
    }

    /// Creates an empty index that is known to have no file.
    pub(crate) fn empty() -> Self {
        Self::on_disk(0, false)
    }

    /// Creates an index whose file starts with `written` valid entries.
    pub(crate) fn on_disk(written: usize, needs_truncation: bool) -> Self {
        Self { first_cached: written, cached: VecDeque::new(), written, needs_truncation }
    }

    /// Returns the total number of entries.
    pub(crate) fn len(&self) -> usize {
        self.first_cached + self.cached.len()
    }

    pub(crate) fn push(&mut self, entry: T) {
        self.cached.push_back(entry);
    }

    /// Whether the file holds exactly the index's entries.
    pub(crate) fn is_written(&self) -> bool {
        self.written >= self.len() && !self.needs_truncation
    }

    /// Whether the file is a valid prefix that lacks fewer than `count` entries.
    pub(crate) fn can_defer(&self, count: usize) -> bool {
        let has_file = self.written > 0 || self.len() == 0;
        has_file && !self.needs_truncation && self.len() - self.written < count
    }

    /// Returns the write that brings the file up to date, or `None` if none is needed.
    pub(crate) fn pending_write(&self) -> Option<PendingWrite> {
        if self.is_written() {
            return None;
        }
        assert!(self.written >= self.first_cached, "unwritten entries must be in memory");
        let mut bytes = Vec::with_capacity((self.len() - self.written) * T::LEN);
        for entry in self.cached.iter().skip(self.written - self.first_cached) {
            entry.encode(&mut bytes);
        }
        Some(PendingWrite {
            position: (self.written * T::LEN) as u64,
            bytes,
            truncate_first: self.needs_truncation,
        })
    }

    /// Records that the file holds `written` entries, and evicts written entries until at most
    /// `max_cached` remain in memory.
    pub(crate) fn mark_written(&mut self, written: usize, max_cached: usize) {
        assert!(written <= self.len(), "cannot mark more entries as written than exist");
        self.written = self.written.max(written);
        self.needs_truncation = false;
        let surplus = self
            .cached
            .len()
            .saturating_sub(max_cached)
            .min(self.written - self.first_cached.min(self.written));
        self.cached.drain(..surplus);
        self.first_cached += surplus;
        self.cached.release_spare();
        if self.cached.is_empty() {
            self.cached.shrink_to_fit();
        }
    }

    /// Keeps the first `len` entries.
    pub(crate) fn truncate(&mut self, len: usize) {
        if len >= self.len() {
            return;
        }
        self.needs_truncation |= len < self.written;
        self.cached.truncate(len.saturating_sub(self.first_cached));
        self.first_cached = self.first_cached.min(len);
        self.written = self.written.min(len);
    }

    /// Returns the last entry whose key is at most `key`, without I/O. `None` means that the file
    /// must be searched, and `Some(None)` that there is no such entry.
    pub(crate) fn floor_in_memory(&self, key: i64) -> Option<Option<T>> {
        let after = self.cached.partition_point(|entry| entry.key() <= key);
        match after.checked_sub(1) {
            Some(index) => Some(Some(self.cached[index])),
            None if self.first_cached == 0 => Some(None),
            None => None,
        }
    }

    /// Returns a view for a job that only needs the entries with a key of at least `key`.
    pub(crate) fn view_from(&self, key: i64) -> IndexView<T> {
        let skipped = self.cached.partition_point(|entry| entry.key() < key);
        let file_entries = if skipped > 0 { 0 } else { self.first_cached.min(self.written) };
        IndexView { file_entries, cached: self.cached.range(skipped..).copied().collect() }
    }

    /// Returns a view for a job, with a copy of the cached entries if `with_cached` is set.
    pub(crate) fn view(&self, with_cached: bool) -> IndexView<T> {
        let cached = if with_cached { self.cached.iter().copied().collect() } else { Vec::new() };
        IndexView { file_entries: self.first_cached.min(self.written), cached }
    }
}

/// The bytes that a flush must write to one index file.
#[derive(Debug)]
pub(crate) struct PendingWrite {
    pub position: u64,
    pub bytes: Vec<u8>,
    pub truncate_first: bool,
}

impl PendingWrite {
    /// Whether the file would be empty after the write.
    pub(crate) fn is_empty(&self) -> bool {
        self.position == 0 && self.bytes.is_empty()
    }

    /// Applies the write to `file`. Performs blocking I/O.
    pub(crate) fn write(&self, file: &dyn File) -> io::Result<()> {
        if self.truncate_first {
            file.set_len(self.position)?;
        }
        file.write_all_at(&[io::IoSlice::new(&self.bytes)], self.position)
    }
}

/// A job's view of an index: the first `file_entries` entries of the file, followed by `cached`.
#[derive(Clone, Debug)]
pub(crate) struct IndexView<T> {
    file_entries: usize,
    cached: Vec<T>,
}

impl<T: Entry> IndexView<T> {
    /// Returns the last entry whose key is at most `key`. Performs blocking I/O.
    pub(crate) fn floor(&self, disk: &dyn Disk, path: &Path, key: i64) -> io::Result<Option<T>> {
        if let Some(found) = floor(&self.cached, key) {
            return Ok(Some(found));
        }
        if self.file_entries == 0 {
            return Ok(None);
        }
        let file = match index_copy::open(disk, path, OpenMode::Read) {
            // The caller then starts at the beginning of the segment.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            result => result?,
        };
        let (mut low, mut high) = (0, self.file_entries);
        let mut found = None;
        while low < high {
            let middle = low + (high - low) / 2;
            let entry: Option<T> = match read_entry(&*file, middle) {
                // The remaining entries of a truncated file are still usable.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => None,
                result => Some(result?),
            };
            if entry.is_some_and(|entry| entry.key() <= key) {
                found = entry;
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Ok(found)
    }

    pub(crate) fn is_in_memory(&self) -> bool {
        self.file_entries == 0
    }

    /// Visits the entries with a key of at least `key` until `is_last` holds, and returns whether it did. Performs blocking I/O.
    pub(crate) fn scan_from(
        &self,
        disk: &dyn Disk,
        path: &Path,
        key: i64,
        mut is_last: impl FnMut(T) -> bool,
    ) -> io::Result<bool> {
        const ENTRIES_PER_READ: usize = 512;
        if self.file_entries > 0 {
            let file = index_copy::open(disk, path, OpenMode::Read)?;
            let (mut low, mut high) = (0, self.file_entries);
            while low < high {
                let middle = low + (high - low) / 2;
                if read_entry::<T>(&*file, middle)?.key() < key {
                    low = middle + 1;
                } else {
                    high = middle;
                }
            }
            for first in (low..self.file_entries).step_by(ENTRIES_PER_READ) {
                let mut bytes = vec![0; ENTRIES_PER_READ.min(self.file_entries - first) * T::LEN];
                file.read_exact_at(&mut bytes, (first * T::LEN) as u64)?;
                if T::decode_all(&bytes).any(&mut is_last) {
                    return Ok(true);
                }
            }
        }
        Ok(self.cached.iter().copied().filter(|entry| entry.key() >= key).any(is_last))
    }

    /// Returns all entries. Performs blocking I/O.
    pub(crate) fn read_entries(&self, disk: &dyn Disk, path: &Path) -> io::Result<Vec<T>> {
        let mut entries = Vec::with_capacity(self.file_entries + self.cached.len());
        if self.file_entries > 0 {
            let file = index_copy::open(disk, path, OpenMode::Read)?;
            let mut bytes = vec![0; self.file_entries * T::LEN];
            file.read_exact_at(&mut bytes, 0)?;
            entries.extend(T::decode_all(&bytes));
        }
        entries.extend_from_slice(&self.cached);
        Ok(entries)
    }
}

/// Returns the last entry whose key is at most `key`.
pub(crate) fn floor<T: Entry>(entries: &[T], key: i64) -> Option<T> {
    let after = entries.partition_point(|entry| entry.key() <= key);
    after.checked_sub(1).map(|index| entries[index])
}

/// Reads the entry at `index`.
pub(crate) fn read_entry<T: Entry>(file: &dyn File, index: usize) -> io::Result<T> {
    let mut bytes = [0; 34];
    file.read_exact_at(&mut bytes[..T::LEN], (index * T::LEN) as u64)?;
    Ok(T::decode(&bytes[..T::LEN]))
}

/// Reads a whole index file for inspection. Returns its entries and the number of trailing bytes.
pub(crate) fn read_index_file<T: Entry>(
    disk: &dyn Disk,
    path: &Path,
) -> io::Result<(Vec<T>, usize)> {
    let bytes = disk.read(path)?;
    let entries = bytes.chunks_exact(T::LEN);
    let trailing_bytes = entries.remainder().len();
    Ok((entries.map(T::decode).collect(), trailing_bytes))
}
