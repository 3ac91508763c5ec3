//! The state that all handles of one segment file share: its runs, and the bytes that are not in the file yet.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, Weak};

use world::File;

use super::format::{Lsn, in_memory};
use super::lock;

/// The segment files that are open or have runs.
#[derive(Default)]
pub(super) struct Segments {
    by_path: Mutex<BTreeMap<PathBuf, Weak<SegmentState>>>,
    /// The memory of all buffers.
    pub buffered_bytes: AtomicUsize,
}

impl Segments {
    pub(super) fn get_or_create(self: &Arc<Self>, path: &Path) -> Arc<SegmentState> {
        let mut by_path = lock(&self.by_path);
        let known = by_path.entry(path.to_owned()).or_default();
        known.upgrade().unwrap_or_else(|| {
            let state = Arc::new(SegmentState {
                path: path.to_owned(),
                segments: Arc::clone(self),
                runs: Mutex::default(),
                buffer: RwLock::default(),
                sync_lock: Mutex::default(),
            });
            *known = Arc::downgrade(&state);
            state
        })
    }

    /// Returns the file at `path`, or those in the directory at `path`.
    pub(super) fn under(&self, path: &Path) -> Vec<Arc<SegmentState>> {
        let by_path = lock(&self.by_path);
        let later = by_path.range::<Path, _>((Bound::Included(path), Bound::Unbounded));
        later
            .take_while(|(other, _)| other.starts_with(path))
            .filter_map(|(_, state)| state.upgrade())
            .collect()
    }

    /// Frees `path` for other files. Handles that are open can still read everything.
    pub(super) fn forget(&self, path: &Path) {
        for state in self.under(path) {
            let mut runs = state.runs();
            assert!(runs.open.is_empty(), "a replay must not write to the next file at this path");
            runs.has_lost_path = true;
            lock(&self.by_path).remove(&state.path);
        }
    }
}

/// A series of appends to one segment, all of which are in the journal.
#[derive(Clone, Copy)]
pub(super) struct Run {
    pub lsn: Lsn,
    /// The position in the segment after its last byte.
    pub end: u64,
}

/// A segment's runs. Their lock is held during every change to the file or the buffer.
#[derive(Default)]
pub(super) struct Runs {
    /// Those that have not ended, oldest first.
    pub open: Vec<Run>,
    /// Whether the last one takes further appends.
    pub is_growing: bool,
    /// The last entry that has named the segment.
    pub named_at: Lsn,
    pub has_lost_path: bool,
    /// How often the file was shortened, and how many of those changes are synced or have a flush coming. A replay would
    /// leave the removed bytes behind its own.
    pub shrinks: u64,
    pub covered_shrinks: u64,
}

/// Bytes of a segment that so far are only in the journal.
#[derive(Default)]
pub(super) struct Buffer {
    pub start: u64,
    pub bytes: Vec<u8>,
}

impl Buffer {
    /// Returns the position after the last byte, unless there is none.
    pub(super) fn end(&self) -> Option<u64> {
        (!self.bytes.is_empty()).then(|| self.start + self.bytes.len() as u64)
    }
}

pub(super) struct SegmentState {
    pub path: PathBuf,
    segments: Arc<Segments>,
    runs: Mutex<Runs>,
    buffer: RwLock<Buffer>,
    /// Held during a sync, because the kernel reports an error to only one of several.
    pub sync_lock: Mutex<()>,
}

impl SegmentState {
    pub(super) fn runs(&self) -> MutexGuard<'_, Runs> {
        lock(&self.runs)
    }

    pub(super) fn buffer(&self) -> RwLockReadGuard<'_, Buffer> {
        self.buffer.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn extend_buffer(&self, position: u64, bytes: &[u8]) {
        self.change_buffer(|buffer| {
            match buffer.end() {
                None => buffer.start = position,
                Some(end) => assert_eq!(end, position, "a buffer has no gap"),
            }
            if buffer.bytes.len() + bytes.len() > buffer.bytes.capacity() {
                // Grow by a quarter. Doubling the capacity would leave a third of the budget unused.
                buffer.bytes.reserve_exact(bytes.len() + buffer.bytes.len() / 4);
            }
            buffer.bytes.extend_from_slice(bytes);
        });
    }

    /// Removes the buffered bytes from `position` on.
    pub(super) fn truncate_buffer(&self, position: u64) {
        self.change_buffer(|buffer| {
            buffer.bytes.truncate(in_memory(position.saturating_sub(buffer.start)));
            buffer.bytes.shrink_to_fit();
        });
    }

    /// Moves the buffer to the file. After an error, the buffer is unchanged.
    pub(super) fn write_buffer(&self, file: &dyn File) -> io::Result<()> {
        let buffer = self.buffer();
        if !buffer.bytes.is_empty() {
            file.write_all_at(&[IoSlice::new(&buffer.bytes)], buffer.start)?;
            drop(buffer);
            self.truncate_buffer(0);
        }
        Ok(())
    }

    fn change_buffer(&self, change: impl FnOnce(&mut Buffer)) {
        let mut buffer = self.buffer.write().unwrap_or_else(PoisonError::into_inner);
        let before = buffer.bytes.capacity();
        change(&mut buffer);
        self.segments
            .buffered_bytes
            .fetch_add(buffer.bytes.capacity().wrapping_sub(before), Ordering::Relaxed);
    }
}

impl Drop for SegmentState {
    fn drop(&mut self) {
        self.truncate_buffer(0);
        let mut by_path = lock(&self.segments.by_path);
        if by_path.get(&self.path).is_some_and(|state| state.strong_count() == 0) {
            by_path.remove(&self.path);
        }
    }
}
