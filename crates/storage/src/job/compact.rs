//! A pass over a compacted log: keys are read, then the segments written anew, one group after the other.
//!
//! ```text
//! segments   [ 0 ][ 40 ][ 90 ] [ 200 ]      group by group, each no larger than a segment may be
//!               │                           what stays ─► 0.log.cleaned, and its indexes, synced
//!               ▼                           renamed to 0.log.swap: from here on it is done, whatever happens
//! segment    [ 0          ]    [ 200 ]      the group's files go; once they are gone for ever, 0.log.swap becomes 0.log
//! ```
//!
//! The last batch of a group stays, if only as a header: so the new segment spans all that it replaces, and whoever opens
//! the folder after a crash knows which files are to go (`recover/folder.rs`). One that came back could bring a key back
//! whose tombstone is gone.

use std::collections::{BTreeMap, VecDeque};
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

/// Why a pass does not go on. What was replaced stays so.
#[derive(Debug, thiserror::Error)]
pub enum CompactError {
    /// The log is to be cut, closed or removed.
    #[error("compaction was aborted")]
    Interrupted,
    /// A batch is damaged, or cannot be read. Its segment stays as it is.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// What is left of segments cannot be written. They stay as they are.
    #[error("cannot write {path}: {source}")]
    Write {
        /// The new segment.
        path: PathBuf,
        /// The system's answer.
        source: io::Error,
    },
    /// A new segment was taking the place of others, and has taken that of some. Final: the log is out of service
    /// until it is opened again, which finishes it.
    #[error("cannot swap in the compacted segment {path}: {source}")]
    Swap {
        /// The new segment.
        path: PathBuf,
        /// The system's answer.
        source: io::Error,
    },
}

/// A pass over a log, in steps.
pub struct CompactJob {
    pub(crate) rewriter: SegmentRewriter,
    pub(crate) plan: CompactionPlan,
    /// Oldest first.
    pub(crate) segments: VecDeque<SourceSegment>,
    pub(crate) aborted: Vec<(PathBuf, IndexView<AbortedEntry>)>,
    /// The last offset of each producer.
    pub(crate) producer_last_offsets: BTreeMap<i64, Offset>,
    pub(crate) epochs: Epochs,
    /// Once the keys were read: what stays, and up to where that is known.
    pub(crate) state: Option<(CleanerPass, Offset)>,
    /// From here on tombstones stay.
    pub(crate) keep_tombstones_from: Offset,
    /// How many bytes the keys may take.
    pub(crate) offset_map_bytes_max: usize,
    pub(crate) swaps: SwapCounter,
}

/// Segments that one has taken the place of.
pub struct SegmentReplacement {
    pub(crate) segment: Segment,
    /// Where the last of those that went began.
    pub(crate) last_replaced_base: Offset,
    /// How many bytes they had, and how many are left.
    pub bytes: (u64, u64),
    /// Up to where the log is clean, if this was the pass's last step.
    pub(crate) cleaned_offset: Option<Offset>,
}

impl CompactJob {
    /// No tombstone goes, however old it is: somebody who has yet to copy them may have what they cover.
    #[must_use]
    pub fn retaining_tombstones(self) -> Self {
        Self { keep_tombstones_from: 0, ..self }
    }

    /// Reads the keys, the first time, and writes a group of segments anew. Blocks: run it on `Pool::Clean`, and give the result
    /// to [`crate::PartitionLog::compacted`] before the next step. `None` when the pass is over.
    ///
    /// # Errors
    /// As [`CompactError`] says. The next pass begins anew.
    pub fn step(&mut self) -> Result<Option<SegmentReplacement>, CompactError> {
        let (mut cleaner, end_offset) = match self.state.take() {
            Some(state) => state,
            None => self.begin()?,
        };
        let Some(group) = self.next_group() else { return Ok(None) };
        let base = group[0].base;
        let result = self.write_group(&group, &mut cleaner);
        if result.is_err() {
            // Room may be what is lacking.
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
        // The last segment may reach further: what a tombstone there covers has yet to be found out.
        let cleaner =
            cleaner.with_tombstones_retained_from(self.keep_tombstones_from.min(end_offset));
        // However long a leader has told of one, until now readers have found here what it covers.
        Ok((cleaner.with_horizons_ignored_from(self.plan.from), end_offset))
    }

    /// The newest offset of each key of the dirty part, as far as there is room; and up to where that is.
    fn build_offset_map(
        &self,
        aborted: &AbortedTransactions,
    ) -> Result<(OffsetMap, Offset), CompactError> {
        let mut offset_map = self.plan.new_offset_map(self.offset_map_bytes_max);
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

    /// So many of the oldest segments as fit into one.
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

    /// Writes what is left of the group, and its indexes, beside it.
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

    /// Syncs the new segment, and writes its indexes.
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

    /// The new files take the place of the group's.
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
        // As long as one of the old ones may come back, the new one has to tell that it is to go.
        disk.sync_dir(dir)?;
        disk.rename(&swap_path, &self.path_of(new_segment.base, name::LOG, None))?;
        disk.sync_dir(dir)
    }

    /// What was known of producers in the midst of the new segment goes: starts and copies go by what is at its ends. Each
    /// segment that became part of another would else leave a file for ever.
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
