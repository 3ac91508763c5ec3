//! A compaction pass over a local log. It builds the offset map, then rewrites the segments in
//! groups, each no larger than `segment.bytes`.
//!
//! ```text
//! before  [ 0 ][ 40 ][ 90 ] [ 200 ]  1. Write 0.log.cleaned and its indexes, and sync them.
//!               │                    2. Rename it to 0.log.swap. This is the commit point.
//!               ▼                    3. Delete the group's files, and sync the directory.
//! after   [ 0             ] [ 200 ]  4. Rename 0.log.swap to 0.log.
//! ```
//!
//! The last batch of a group is always kept, at least as a header. The new segment therefore spans
//! all the offsets that it replaces, and recovery can determine which files to delete after a crash
//! (`recover/listing.rs`). An old segment that reappeared could restore a key whose tombstone has
//! been removed.

use std::collections::{BTreeMap, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::{io, mem};

use engine::Offset;
use engine::log::Epochs;
use engine::log::compact::{
    AbortedRange, AbortedTransactions, CleanerPass, CompactionPlan, OffsetMap,
};
use world::OpenMode;

use super::rewrite::{SegmentRewriter, SourceSegment, read_error};
use crate::error::ReadError;
use crate::recover::{remove_segment, remove_snapshots};
use crate::segment::index::{AbortedEntry, IndexView};
use crate::segment::{Segment, name};
use crate::swaps::SwapCounter;

/// An error that ends a compaction pass. Completed replacements stay in effect.
#[derive(Debug, thiserror::Error)]
pub enum CompactError {
    /// The log is about to be truncated, closed or deleted.
    #[error("compaction was aborted")]
    Interrupted,
    /// A batch is corrupt or cannot be read. Its segment is unchanged.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The compacted segment cannot be written. The original segments are unchanged.
    #[error("cannot write {path}: {source}")]
    Write {
        /// The path of the new segment.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// The swap failed and may be partially applied. Fatal: the log stays offline until it is
    /// reopened, which completes the swap.
    #[error("cannot swap in the compacted segment {path}: {source}")]
    Swap {
        /// The path of the new segment.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
}

/// A compaction pass over a log, run in steps.
pub struct CompactJob {
    pub(crate) rewriter: SegmentRewriter,
    pub(crate) plan: CompactionPlan,
    /// The segments that remain to be compacted, oldest first.
    pub(crate) segments: VecDeque<SourceSegment>,
    pub(crate) aborted: Vec<(PathBuf, IndexView<AbortedEntry>)>,
    /// The last offset of each producer, by producer ID.
    pub(crate) producer_last_offsets: BTreeMap<i64, Offset>,
    pub(crate) epochs: Epochs,
    /// The retention filter and the end offset of its offset map, once the map is built.
    pub(crate) state: Option<(CleanerPass, Offset)>,
    /// The offset from which all tombstones are retained.
    pub(crate) keep_tombstones_from: Offset,
    /// The memory limit of the offset map.
    pub(crate) offset_map_bytes_max: usize,
    pub(crate) swaps: SwapCounter,
}

/// The result of a step: a compacted segment that has replaced a group of segments.
pub struct SegmentReplacement {
    pub(crate) segment: Segment,
    /// The base offset of the last replaced segment.
    pub(crate) last_replaced_base: Offset,
    /// The size in bytes before and after compaction.
    pub bytes: (u64, u64),
    /// The offset up to which the log is compacted, if this was the last step of the pass.
    pub(crate) cleaned_offset: Option<Offset>,
}

impl CompactJob {
    /// Retains all tombstones regardless of age, because a replica that has not fetched them yet
    /// may still have the values that they delete.
    #[must_use]
    pub fn retaining_tombstones(self) -> Self {
        Self { keep_tombstones_from: 0, ..self }
    }

    /// Rewrites the next group of segments. The first step also builds the offset map. Returns
    /// `None` when the pass is complete.
    ///
    /// Blocks, so run it on `Pool::Clean`. Pass the result to
    /// [`crate::PartitionLog::apply_compaction`] before the next step.
    ///
    /// # Errors
    /// See [`CompactError`]. The next pass starts from the beginning.
    pub fn step(&mut self) -> Result<Option<SegmentReplacement>, CompactError> {
        let (mut cleaner, end_offset) = match self.state.take() {
            Some(state) => state,
            None => self.catch_panic(Self::begin)?,
        };
        let Some(group) = self.next_group() else { return Ok(None) };
        let base = group[0].base;
        let result = self.catch_panic(|job| job.write_group(&group, &mut cleaner));
        if result.is_err() {
            // Free the space, because the disk may be full.
            for kind in [name::LOG, name::INDEX, name::TIME_INDEX] {
                let _ =
                    self.rewriter.disk.remove_file(&self.path_of(base, kind, Some(name::CLEANED)));
            }
        }
        let new_segment = result?;
        self.swap(&group, &new_segment).map_err(|source| CompactError::Swap {
            path: self.path_of(base, name::LOG, None),
            source,
        })?;
        self.remove_inner_snapshots(&new_segment);
        let bytes = (group.iter().map(|segment| segment.size).sum(), new_segment.size);
        let last_replaced_base = group[group.len() - 1].base;
        let cleaned_offset = self.segments.is_empty().then_some(end_offset);
        self.state = Some((cleaner, end_offset));
        Ok(Some(SegmentReplacement {
            segment: new_segment,
            last_replaced_base,
            bytes,
            cleaned_offset,
        }))
    }

    /// Runs work that parses records and leaves the log unchanged. One record could make it panic
    /// on every replica, so that fails only the pass.
    fn catch_panic<T>(
        &mut self,
        work: impl FnOnce(&mut Self) -> Result<T, CompactError>,
    ) -> Result<T, CompactError> {
        catch_unwind(AssertUnwindSafe(|| work(self))).unwrap_or_else(|_| {
            let source = io::Error::other("compaction has panicked");
            Err(CompactError::Write { path: self.rewriter.dir.to_path_buf(), source })
        })
    }

    fn begin(&mut self) -> Result<(CleanerPass, Offset), CompactError> {
        let aborted = self.aborted()?;
        let (offset_map, end_offset) = self.build_offset_map(&aborted)?;
        while self.segments.back().is_some_and(|last| last.base >= end_offset) {
            self.segments.pop_back();
        }
        let (producers, epochs) =
            (mem::take(&mut self.producer_last_offsets), mem::take(&mut self.epochs));
        let SegmentRewriter { config, now_ms, .. } = &self.rewriter;
        let cleaner = CleanerPass::new(offset_map, aborted, producers, epochs, config, *now_ms);
        // The last segment may extend beyond the offset map. Tombstones there must stay, because
        // the values that they delete have not been removed yet.
        let cleaner =
            cleaner.with_tombstones_retained_from(self.keep_tombstones_from.min(end_offset));
        // Ignore delete horizons that a leader set in the dirty range. Consumers of this replica
        // could read the deleted values until this pass.
        Ok((cleaner.with_horizons_ignored_from(self.plan.from), end_offset))
    }

    /// Maps each key in the dirty range to its latest offset, until the map is full. Returns the
    /// map and the offset up to which it is complete.
    fn build_offset_map(
        &self,
        aborted: &AbortedTransactions,
    ) -> Result<(OffsetMap, Offset), CompactError> {
        let mut offset_map = OffsetMap::new(self.offset_map_bytes_max);
        for segment in self.segments.iter().filter(|segment| segment.end > self.plan.from) {
            let first_unmapped =
                self.rewriter.fill_offset_map(segment, self.plan.from, aborted, &mut offset_map)?;
            if let Some(first_unmapped) = first_unmapped {
                return Ok((offset_map, first_unmapped));
            }
        }
        Ok((offset_map, self.plan.to))
    }

    fn aborted(&self) -> Result<AbortedTransactions, ReadError> {
        let mut entries = Vec::new();
        for (path, view) in &self.aborted {
            entries.extend(
                view.read_entries(&*self.rewriter.disk, path)
                    .map_err(|error| read_error(path, error))?,
            );
        }
        let aborted = entries.into_iter().map(|entry| AbortedRange {
            producer_id: entry.producer_id,
            first_offset: entry.first_offset,
            last_offset: entry.last_offset,
        });
        Ok(aborted.collect())
    }

    /// Takes as many of the oldest segments as fit into one segment.
    fn next_group(&mut self) -> Option<Vec<SourceSegment>> {
        let first = self.segments.pop_front()?;
        let (base, mut size) = (first.base, first.size);
        let mut group = vec![first];
        while let Some(next) = self.segments.front()
            && size + next.size <= u64::from(self.rewriter.config.segment_bytes)
            && next.end - base <= i64::from(i32::MAX)
        {
            size += next.size;
            group.extend(self.segments.pop_front());
        }
        Some(group)
    }

    /// Writes the group's retained records and their indexes to `.cleaned` files.
    fn write_group(
        &self,
        group: &[SourceSegment],
        cleaner: &mut CleanerPass,
    ) -> Result<Segment, CompactError> {
        let mut new_segment = self.rewriter.write_group(group, Some(cleaner))?;
        let path = self.path_of(new_segment.base, name::LOG, Some(name::CLEANED));
        self.sync_and_index(&mut new_segment)
            .map_err(|source| CompactError::Write { path, source })?;
        Ok(new_segment)
    }

    /// Syncs the new segment, then writes and syncs its indexes.
    fn sync_and_index(&self, new_segment: &mut Segment) -> io::Result<()> {
        if let Some(file) = new_segment.file.take() {
            file.sync_data()?;
        }
        let indexes = [
            (name::INDEX, new_segment.offset_index.pending_write()),
            (name::TIME_INDEX, new_segment.time_index.pending_write()),
        ];
        for (kind, pending) in indexes {
            if let Some(pending) = pending.filter(|pending| !pending.is_empty()) {
                let path = self.path_of(new_segment.base, kind, Some(name::CLEANED));
                let file = self.rewriter.disk.open(&path, OpenMode::Create)?;
                pending.write(&*file)?;
                file.sync_data()?;
            }
        }
        new_segment.mark_fully_flushed();
        Ok(())
    }

    /// Replaces the group's files with the new segment's.
    fn swap(&self, group: &[SourceSegment], new_segment: &Segment) -> io::Result<()> {
        let SegmentRewriter { disk, dir, .. } = &self.rewriter;
        let swap_path = self.path_of(new_segment.base, name::LOG, Some(name::SWAP));
        disk.rename(&self.path_of(new_segment.base, name::LOG, Some(name::CLEANED)), &swap_path)?;
        disk.sync_dir(dir)?;
        self.swaps.begin();
        for old_segment in group {
            remove_segment(&**disk, dir, old_segment.base)?;
        }
        for (kind, len) in [
            (name::INDEX, new_segment.offset_index.len()),
            (name::TIME_INDEX, new_segment.time_index.len()),
        ] {
            if len > 0 {
                let cleaned_path = self.path_of(new_segment.base, kind, Some(name::CLEANED));
                disk.rename(&cleaned_path, &self.path_of(new_segment.base, kind, None))?;
            }
        }
        // The `.swap` name must persist until the deletions are durable, so that recovery deletes
        // any old segment that reappears.
        disk.sync_dir(dir)?;
        disk.rename(&swap_path, &self.path_of(new_segment.base, name::LOG, None))?;
        disk.sync_dir(dir)
    }

    /// Deletes the producer snapshots strictly inside the new segment. Recovery and uploads use
    /// only those at segment boundaries, and each merged segment would otherwise leak a file.
    fn remove_inner_snapshots(&self, new_segment: &Segment) {
        let SegmentRewriter { disk, dir, .. } = &self.rewriter;
        let is_within = |offset: Offset| new_segment.base < offset && offset < new_segment.end;
        if let Err(error) = remove_snapshots(&**disk, dir, is_within) {
            let path = dir.display();
            tracing::warn!(
                %path,
                %error,
                "cannot delete old producer snapshots; will retry at the next start"
            );
        }
    }

    fn path_of(&self, base: Offset, kind: &str, suffix: Option<&str>) -> PathBuf {
        match suffix {
            Some(suffix) => name::file(&self.rewriter.dir, base, &format!("{kind}.{suffix}")),
            None => name::file(&self.rewriter.dir, base, kind),
        }
    }
}
