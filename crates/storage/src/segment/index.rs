//! The sparse indexes of a segment, in Kafka's formats, and what of them is in memory.
//!
//! ```text
//! .index      relative offset u32, position u32     a batch's last offset and where the batch begins
//! .timeindex  timestamp i64, relative offset u32    largest so far, and the last offset of its batch
//! .txnindex   version i16 = 0, producer id, first, last, last stable offset: i64 each
//! ```
//!
//! The files are a cache of the log: they are written behind it, by the flush, and built again when they
//! are missing or wrong. An index has no file before its first entry: most partitions of a large cluster are
//! small, and making files is what takes the time when thousands of them begin. In memory are the entries that
//! are not written yet and, of the active segment, as many more as [`HOT_ENTRIES_MAX`] allows; a look-up below
//! them is a matter for the read pool.

use std::collections::VecDeque;
use std::io;
use std::path::Path;

use engine::Offset;
use engine::log::transactions::CompletedTransaction;
use world::{Disk, File, OpenMode};

use super::mirror;

/// Entries of one index that stay in memory once they are on disk: 64 MiB of log at Kafka's interval.
pub(crate) const CACHED_ENTRIES_MAX: usize = 16_384;

/// An entry of fixed size.
pub(crate) trait Entry: Copy {
    /// Bytes on disk.
    const LEN: usize;
    /// Ascends strictly.
    fn key(&self) -> i64;
    fn encode(&self, out: &mut Vec<u8>);
    /// `bytes` has [`Entry::LEN`].
    fn decode(bytes: &[u8]) -> Self;
    /// Whether it is as space that was set aside.
    fn is_zero(&self) -> bool {
        let mut bytes = Vec::with_capacity(Self::LEN);
        self.encode(&mut bytes);
        bytes.iter().all(|byte| *byte == 0)
    }
}

/// A batch's last offset (relative to the segment) and where the batch begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OffsetEntry {
    pub offset: u32,
    pub position: u32,
}

/// The largest timestamp so far, and the last offset (relative) of the batch that brought it.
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
    *bytes[from..].first_chunk::<N>().expect("an entry has all its bytes")
}

/// The entries of one index: a prefix on disk, a suffix in memory, with an overlap.
#[derive(Clone, Debug)]
pub(crate) struct Index<T> {
    /// Number of the first entry in memory.
    first_cached: usize,
    cached: VecDeque<T>,
    /// Entries in the file.
    written: usize,
    /// The file may hold more than `written` entries: cut it before the next write.
    needs_truncation: bool,
}

impl<T: Entry> Index<T> {
    /// An index without entries. A file that was left behind at its name goes.
    pub(crate) fn replacing_file() -> Self {
        Self::on_disk(0, true)
    }

    /// An index without entries, and without a file.
    pub(crate) fn empty() -> Self {
        Self::on_disk(0, false)
    }

    /// An index whose file holds `written` good entries, and maybe more bytes after them.
    pub(crate) fn on_disk(written: usize, needs_truncation: bool) -> Self {
        Self { first_cached: written, cached: VecDeque::new(), written, needs_truncation }
    }

    /// How many entries there are.
    pub(crate) fn len(&self) -> usize {
        self.first_cached + self.cached.len()
    }

    pub(crate) fn push(&mut self, entry: T) {
        self.cached.push_back(entry);
    }

    /// Whether the file has all entries, and nothing else.
    pub(crate) fn is_written(&self) -> bool {
        self.written >= self.len() && !self.needs_truncation
    }

    /// Whether the file is a valid prefix that lacks fewer than `count` entries.
    pub(crate) fn can_defer(&self, count: usize) -> bool {
        let has_file = self.written > 0 || self.len() == 0;
        has_file && !self.needs_truncation && self.len() - self.written < count
    }

    /// The entries that the file lacks, where they go, and whether it must be cut there first.
    pub(crate) fn pending_write(&self) -> Option<PendingWrite> {
        if self.is_written() {
            return None;
        }
        assert!(self.written >= self.first_cached, "an entry that is not written is in memory");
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

    /// The file holds `written` entries now; lets go of what need not be in memory.
    pub(crate) fn mark_written(&mut self, written: usize, max_cached: usize) {
        assert!(written <= self.len(), "only entries that there are can be written");
        self.written = self.written.max(written);
        self.needs_truncation = false;
        let surplus = self
            .cached
            .len()
            .saturating_sub(max_cached)
            .min(self.written - self.first_cached.min(self.written));
        self.cached.drain(..surplus);
        self.first_cached += surplus;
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

    /// The last entry with a key of at most `key`, if memory can tell: `None` means "ask the file", and
    /// `Some(None)` "there is none".
    pub(crate) fn floor_in_memory(&self, key: i64) -> Option<Option<T>> {
        let after = self.cached.partition_point(|entry| entry.key() <= key);
        match after.checked_sub(1) {
            Some(index) => Some(Some(self.cached[index])),
            None if self.first_cached == 0 => Some(None),
            None => None,
        }
    }

    /// A copy for a job that only needs the entries with a key of at least `key`.
    pub(crate) fn view_from(&self, key: i64) -> IndexView<T> {
        let skipped = self.cached.partition_point(|entry| entry.key() < key);
        let file_entries = if skipped > 0 { 0 } else { self.first_cached.min(self.written) };
        IndexView { file_entries, cached: self.cached.range(skipped..).copied().collect() }
    }

    /// A copy for a job.
    pub(crate) fn view(&self, with_cached: bool) -> IndexView<T> {
        let cached = if with_cached { self.cached.iter().copied().collect() } else { Vec::new() };
        IndexView { file_entries: self.first_cached.min(self.written), cached }
    }
}

/// What a flush writes of one index.
#[derive(Debug)]
pub(crate) struct PendingWrite {
    pub position: u64,
    pub bytes: Vec<u8>,
    pub truncate_first: bool,
}

impl PendingWrite {
    /// Whether nothing stays of the file.
    pub(crate) fn is_empty(&self) -> bool {
        self.position == 0 && self.bytes.is_empty()
    }

    /// Blocks.
    pub(crate) fn write(&self, file: &dyn File) -> io::Result<()> {
        if self.truncate_first {
            file.set_len(self.position)?;
        }
        file.write_all_at(&[io::IoSlice::new(&self.bytes)], self.position)
    }
}

/// An index as a job sees it: so many entries of the file, then those in memory.
#[derive(Clone, Debug)]
pub(crate) struct IndexView<T> {
    file_entries: usize,
    cached: Vec<T>,
}

impl<T: Entry> IndexView<T> {
    /// The last entry with a key of at most `key`. Blocks.
    pub(crate) fn floor(&self, disk: &dyn Disk, path: &Path, key: i64) -> io::Result<Option<T>> {
        if let Some(found) = floor(&self.cached, key) {
            return Ok(Some(found));
        }
        if self.file_entries == 0 {
            return Ok(None);
        }
        let file = mirror::open(disk, path, OpenMode::Read)?;
        let (mut low, mut high) = (0, self.file_entries);
        let mut found = None;
        while low < high {
            let middle = low + (high - low) / 2;
            let entry: Option<T> = match read_entry(&*file, middle) {
                // In a truncated file, the entries before the cut still help.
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

    /// Visits the entries with a key of at least `key` until `is_last` holds, and returns whether it did. Blocks.
    pub(crate) fn scan_from(
        &self,
        disk: &dyn Disk,
        path: &Path,
        key: i64,
        mut is_last: impl FnMut(T) -> bool,
    ) -> io::Result<bool> {
        const ENTRIES_PER_READ: usize = 512;
        if self.file_entries > 0 {
            let file = mirror::open(disk, path, OpenMode::Read)?;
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
                if bytes.chunks_exact(T::LEN).map(T::decode).any(&mut is_last) {
                    return Ok(true);
                }
            }
        }
        Ok(self.cached.iter().copied().filter(|entry| entry.key() >= key).any(is_last))
    }

    /// All entries. Blocks.
    pub(crate) fn read_entries(&self, disk: &dyn Disk, path: &Path) -> io::Result<Vec<T>> {
        let mut entries = Vec::with_capacity(self.file_entries + self.cached.len());
        if self.file_entries > 0 {
            let file = mirror::open(disk, path, OpenMode::Read)?;
            let mut bytes = vec![0; self.file_entries * T::LEN];
            file.read_exact_at(&mut bytes, 0)?;
            entries.extend(bytes.chunks_exact(T::LEN).map(T::decode));
        }
        entries.extend_from_slice(&self.cached);
        Ok(entries)
    }
}

/// The last entry with a key of at most `key`.
pub(crate) fn floor<T: Entry>(entries: &[T], key: i64) -> Option<T> {
    let after = entries.partition_point(|entry| entry.key() <= key);
    after.checked_sub(1).map(|index| entries[index])
}

/// Reads entry number `index`.
pub(crate) fn read_entry<T: Entry>(file: &dyn File, index: usize) -> io::Result<T> {
    let mut bytes = [0; 34];
    file.read_exact_at(&mut bytes[..T::LEN], (index * T::LEN) as u64)?;
    Ok(T::decode(&bytes[..T::LEN]))
}

/// Reads a whole index file for inspection: its entries, and how many bytes are left over.
pub(crate) fn read_index_file<T: Entry>(
    disk: &dyn Disk,
    path: &Path,
) -> io::Result<(Vec<T>, usize)> {
    let bytes = disk.read(path)?;
    let entries = bytes.chunks_exact(T::LEN);
    let trailing_bytes = entries.remainder().len();
    Ok((entries.map(T::decode).collect(), trailing_bytes))
}
