//! A log's local segments and their files.
//!
//! | Topic | Module |
//! | --- | --- |
//! | Rolling, and writing to the active segment | `append` |
//! | What a flush writes and syncs | `flush` |
//! | Locating records, and searches | `read` |
//! | Removing the newest records, and keeping a copy of them | `truncate`, `set_aside` |

mod append;
mod flush;
mod read;
mod set_aside;
mod truncate;

use std::collections::VecDeque;
use std::path::Path;

use engine::log::LogState;
use engine::log::retain::SegmentInfo;
use engine::{Now, Offset};

pub(super) use self::append::Run;
use super::PartitionDir;
use crate::job::{RemoveJob, WriteJob};
use crate::segment::{Segment, name};
use crate::swaps::{Retained, SwapCounter, SwapSnapshot};

/// The segments of a log in offset order. The last one is active, and there is none until the first append.
///
/// A new segment starts at or after the last record. Each file that is created or removed is remembered until a flush
/// syncs the directory. Whatever puts other bytes at a segment's path goes through the swap counter, which tells the
/// reads that are in progress.
#[derive(Clone)]
pub struct SegmentList {
    dir: PartitionDir,
    segments: VecDeque<Segment>,
    unsynced: DirChanges,
    /// Those of the changes without which the newest records would not be found, and that no sync has covered yet.
    unsynced_names: DirChanges,
    swaps: SwapCounter,
    retained: Retained,
    /// The base offset of a segment that the next write job seals.
    roll_requested: Option<Offset>,
}

/// The changes of the directory that the next flush must sync. Each includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum DirChanges {
    None,
    /// Files were created, renamed or removed.
    Entries,
    /// The directory is new, so its parent and its topic ID must be synced too.
    Created,
}

impl SegmentList {
    /// `is_dir_dirty` is whether the entries of the files and of the directory itself may not be synced.
    pub(crate) fn new(dir: PartitionDir, segments: VecDeque<Segment>, is_dir_dirty: bool) -> Self {
        assert!(segments.iter().is_sorted_by_key(|it| it.base), "segments are loaded in order");
        let unsynced = if is_dir_dirty { DirChanges::Created } else { DirChanges::None };
        let (swaps, retained) = (SwapCounter::default(), Retained::default());
        Self {
            dir,
            segments,
            unsynced,
            unsynced_names: unsynced,
            swaps,
            retained,
            roll_requested: None,
        }
    }

    pub(crate) fn dir(&self) -> &PartitionDir {
        &self.dir
    }

    pub(crate) fn swaps(&self) -> &SwapCounter {
        &self.swaps
    }

    /// Returns what a read needs to detect that the log has changed its files.
    pub(crate) fn swap_snapshot(&self) -> SwapSnapshot {
        self.swaps.snapshot().with_retained(&self.retained)
    }

    pub(crate) fn all(&self) -> &VecDeque<Segment> {
        &self.segments
    }

    pub(crate) fn active(&self) -> Option<&Segment> {
        self.segments.back()
    }

    /// Returns each closed segment with the one that follows it.
    pub(crate) fn closed(&self) -> impl Iterator<Item = (&Segment, &Segment)> {
        self.segments.iter().zip(self.segments.iter().skip(1))
    }

    pub(crate) fn summaries(&self) -> Vec<SegmentInfo> {
        self.segments.iter().map(Segment::summary).collect()
    }

    /// Returns the index of the first segment that ends after `offset`, or the number of segments.
    pub(crate) fn first_ending_after(&self, offset: Offset) -> usize {
        self.segments.partition_point(|segment| segment.end <= offset)
    }

    /// Returns the first offset on local disk, for a log with these offsets.
    pub(crate) fn local_start(&self, state: &LogState) -> Offset {
        self.segments.front().map_or(state.end(), |first| first.base).max(state.start())
    }

    /// Returns the number of segments.
    pub fn len(&self) -> usize {
        self.segments.len()
    }

    /// Whether there is no segment, not even an empty one.
    pub fn is_empty(&self) -> bool {
        self.segments.is_empty()
    }

    /// Returns the total size of the segments.
    pub fn size_bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.size).sum()
    }

    /// Returns the base offsets.
    pub fn bases(&self) -> impl Iterator<Item = Offset> {
        self.segments.iter().map(|segment| segment.base)
    }

    /// Whether the active segment has records below `offset`.
    pub fn is_active_below(&self, offset: Offset) -> bool {
        self.segments.back().is_some_and(|active| active.size > 0 && active.base < offset)
    }

    /// Whether the active segment holds a record that was written at least `age_ms` ago.
    pub fn is_roll_due(&self, age_ms: i64, now: Now) -> bool {
        self.segments.back().is_some_and(|active| {
            // A segment created in the future is due immediately: the clock was ahead, so its real
            // age is unknown.
            let not_due = active.created_ms..active.created_ms.saturating_add(age_ms);
            active.size > 0 && !not_due.contains(&now.wall_ms)
        })
    }

    /// Closes the files of an idle log. They are reopened on demand.
    pub fn release_files(&mut self) {
        for segment in &mut self.segments {
            // Keep a file with unflushed bytes open: the kernel reliably reports writeback errors
            // only to descriptors that stay open.
            if !segment.is_dirty() {
                segment.file = None;
            }
        }
    }

    pub(crate) fn open_files(&self) -> usize {
        self.segments.iter().filter(|segment| segment.file.is_some()).count()
    }

    /// Makes the next flush sync the directory.
    pub(crate) fn mark_dir_dirty(&mut self) {
        self.unsynced = self.unsynced.max(DirChanges::Entries);
    }

    /// Makes both the next flush and the next sync of records cover a change at the end of the log.
    fn mark_names_dirty(&mut self, changes: DirChanges) {
        self.unsynced = self.unsynced.max(changes);
        self.unsynced_names = self.unsynced_names.max(changes);
    }

    pub(crate) fn is_dir_dirty(&self) -> bool {
        self.unsynced != DirChanges::None
    }

    /// Whether the directory has unsynced changes other than its creation with a first segment, which a replay of the
    /// journal repeats.
    pub(crate) fn has_unjournaled_dir_changes(&self) -> bool {
        self.is_dir_dirty() && (self.unsynced != DirChanges::Created || self.len() > 1)
    }

    /// Switches to a segment that compaction has written, which replaces those up to the one at `last_replaced_base`.
    pub(crate) fn replace(&mut self, mut new_segment: Segment, last_replaced_base: Offset) {
        let from = self.segments.partition_point(|segment| segment.base < new_segment.base);
        let to = self.segments.partition_point(|segment| segment.base <= last_replaced_base);
        assert!(from < to, "segments must not be deleted during compaction");
        // Compaction does not change the age of the retained records.
        new_segment.created_ms = self.segments[from].created_ms;
        self.segments.drain(from..to);
        self.segments.insert(from, new_segment);
        self.swaps.end();
    }

    /// Removes the oldest `count` segments, and returns a job that deletes their files.
    pub(crate) fn remove_oldest(&mut self, count: usize) -> RemoveJob {
        assert!(count < self.len(), "the active segment preserves the log end offset");
        let removed = self.segments.drain(..count).map(|it| (it.base, it.size)).collect();
        self.retained = Retained::default();
        // A running flush may still hold their files. It then syncs deleted data, which is
        // harmless.
        self.mark_dir_dirty();
        RemoveJob {
            disk: self.dir.disk().clone(),
            dir: self.dir.path().to_owned(),
            segments: removed,
            deleted_dir: None,
            pending_write: None,
        }
    }

    /// Returns a job that waits for `pending_write`, renames the directory with the number `unique`, and deletes it.
    pub(crate) fn remove_dir(self, unique: u128, pending_write: Option<WriteJob>) -> RemoveJob {
        let parent = self.dir.path().parent().map(Path::to_owned).unwrap_or_default();
        let suffix = format!(".{unique:032x}{}", name::DELETED_DIR);
        RemoveJob {
            disk: self.dir.disk().clone(),
            dir: self.dir.path().to_owned(),
            segments: self.segments.iter().map(|segment| (segment.base, segment.size)).collect(),
            deleted_dir: Some(parent.join(name::dir_with_suffix(self.dir.partition(), &suffix))),
            pending_write,
        }
    }
}
