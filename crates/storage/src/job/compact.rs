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
use engine::log::compact::{Aborted, Aborts, Cleaning, Compaction, Keys};
use world::OpenMode;

use super::rewrite::{Old, Rewrite, unread};
use crate::error::ReadError;
use crate::recover::{remove_segment, remove_snapshots};
use crate::segment::index::{AbortedEntry, EntriesView};
use crate::segment::{Segment, name};
use crate::swaps::Swaps;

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
    pub(crate) rewrite: Rewrite,
    pub(crate) plan: Compaction,
    /// Oldest first.
    pub(crate) segments: VecDeque<Old>,
    pub(crate) aborted: Vec<(PathBuf, EntriesView<AbortedEntry>)>,
    /// The last offset of each producer.
    pub(crate) producers: BTreeMap<i64, Offset>,
    pub(crate) epochs: Epochs,
    /// Once the keys were read: what stays, and up to where that is known.
    pub(crate) begun: Option<(Cleaning, Offset)>,
    /// From here on tombstones stay.
    pub(crate) covers_from: Offset,
    /// How many bytes the keys may take.
    pub(crate) keys_bytes_max: usize,
    pub(crate) swaps: Swaps,
}

/// Segments that one has taken the place of.
pub struct Replaced {
    pub(crate) by: Segment,
    /// Where the last of those that went began.
    pub(crate) last: Offset,
    /// How many bytes they had, and how many are left.
    pub bytes: (u64, u64),
    /// Up to where the log is clean, if this was the pass's last step.
    pub(crate) cleaned: Option<Offset>,
}

impl CompactJob {
    /// No tombstone goes, however old it is: somebody who has yet to copy them may have what they cover.
    #[must_use]
    pub fn keeping_tombstones(self) -> Self {
        Self { covers_from: 0, ..self }
    }

    /// Reads the keys, the first time, and writes a group of segments anew. Blocks: run it on `Pool::Clean`, and give the result
    /// to [`crate::PartitionLog::compacted`] before the next step. `None` when the pass is over.
    ///
    /// # Errors
    /// As [`CompactError`] says. The next pass begins anew.
    pub fn step(&mut self) -> Result<Option<Replaced>, CompactError> {
        let (mut cleaning, to) = match self.begun.take() {
            Some(begun) => begun,
            None => self.begin()?,
        };
        let Some(group) = self.next_group() else { return Ok(None) };
        let base = group[0].base;
        let written = self.write_group(&group, &mut cleaning);
        if written.is_err() {
            // Room may be what is lacking.
            for kind in [name::LOG, name::INDEX, name::TIME_INDEX] {
                let _ = self.rewrite.disk.remove_file(&self.file(base, kind, Some(name::CLEANED)));
            }
        }
        let by = written?;
        self.swap(&group, &by).map_err(|source| CompactError::Swap {
            path: self.file(base, name::LOG, None),
            source,
        })?;
        self.forget_snapshots(&by);
        let bytes = (group.iter().map(|one| one.size).sum(), by.size);
        let last = group[group.len() - 1].base;
        let cleaned = self.segments.is_empty().then_some(to);
        self.begun = Some((cleaning, to));
        Ok(Some(Replaced { by, last, bytes, cleaned }))
    }

    fn begin(&mut self) -> Result<(Cleaning, Offset), CompactError> {
        let aborted = self.aborted()?;
        let (keys, to) = self.read_keys(&aborted)?;
        while self.segments.back().is_some_and(|last| last.base >= to) {
            self.segments.pop_back();
        }
        let (producers, epochs) = (mem::take(&mut self.producers), mem::take(&mut self.epochs));
        let Rewrite { config, now_ms, .. } = &self.rewrite;
        let cleaning = Cleaning::new(keys, aborted, producers, epochs, config, *now_ms);
        // The last segment may reach further: what a tombstone there covers has yet to be found out.
        let cleaning = cleaning.covering_from(self.covers_from.min(to));
        // However long a leader has told of one, until now readers have found here what it covers.
        Ok((cleaning.meeting_from(self.plan.from), to))
    }

    /// The newest offset of each key of the dirty part, as far as there is room; and up to where that is.
    fn read_keys(&self, aborted: &Aborts) -> Result<(Keys, Offset), CompactError> {
        let mut keys = self.plan.keys(self.keys_bytes_max);
        for segment in self.segments.iter().filter(|one| one.end > self.plan.from) {
            let full = self.rewrite.read_keys(segment, self.plan.from, aborted, &mut keys)?;
            if let Some(full) = full {
                return Ok((keys, full));
            }
        }
        Ok((keys, self.plan.to))
    }

    fn aborted(&self) -> Result<Aborts, ReadError> {
        let mut all = Vec::new();
        for (path, view) in &self.aborted {
            all.extend(view.all(&*self.rewrite.disk, path).map_err(|error| unread(path, error))?);
        }
        let aborted = all.into_iter().map(|one| Aborted {
            producer_id: one.producer_id,
            first: one.first_offset,
            last: one.last_offset,
        });
        Ok(aborted.collect())
    }

    /// So many of the oldest segments as fit into one.
    fn next_group(&mut self) -> Option<Vec<Old>> {
        let first = self.segments.pop_front()?;
        let (base, mut size) = (first.base, first.size);
        let mut group = vec![first];
        while let Some(next) = self.segments.front()
            && size + next.size <= u64::from(self.rewrite.config.segment_bytes)
            && next.end - base <= i64::from(i32::MAX)
        {
            size += next.size;
            group.extend(self.segments.pop_front());
        }
        Some(group)
    }

    /// Writes what is left of the group, and its indexes, beside it.
    fn write_group(&self, group: &[Old], cleaning: &mut Cleaning) -> Result<Segment, CompactError> {
        let mut new = self.rewrite.write_group(group, Some(cleaning))?;
        let path = self.file(new.base, name::LOG, Some(name::CLEANED));
        self.finish(&mut new).map_err(|source| CompactError::Write { path, source })?;
        Ok(new)
    }

    /// Syncs the new segment, and writes its indexes.
    fn finish(&self, new: &mut Segment) -> io::Result<()> {
        if let Some(file) = new.file.take() {
            file.sync_data()?;
        }
        let indexes =
            [(name::INDEX, new.offsets.unwritten()), (name::TIME_INDEX, new.times.unwritten())];
        for (kind, unwritten) in indexes {
            if let Some(unwritten) = unwritten.filter(|unwritten| !unwritten.is_empty()) {
                let path = self.file(new.base, kind, Some(name::CLEANED));
                let file = self.rewrite.disk.open(&path, OpenMode::Create)?;
                unwritten.write(&*file)?;
                file.sync_data()?;
            }
        }
        new.settle();
        Ok(())
    }

    /// The new files take the place of the group's.
    fn swap(&self, group: &[Old], new: &Segment) -> io::Result<()> {
        let Rewrite { disk, dir, .. } = &self.rewrite;
        let swap = self.file(new.base, name::LOG, Some(name::SWAP));
        disk.rename(&self.file(new.base, name::LOG, Some(name::CLEANED)), &swap)?;
        disk.sync_dir(dir)?;
        self.swaps.begin();
        for old in group {
            remove_segment(&**disk, dir, old.base)?;
        }
        for (kind, len) in [(name::INDEX, new.offsets.len()), (name::TIME_INDEX, new.times.len())] {
            if len > 0 {
                let cleaned = self.file(new.base, kind, Some(name::CLEANED));
                disk.rename(&cleaned, &self.file(new.base, kind, None))?;
            }
        }
        // As long as one of the old ones may come back, the new one has to tell that it is to go.
        disk.sync_dir(dir)?;
        disk.rename(&swap, &self.file(new.base, name::LOG, None))?;
        disk.sync_dir(dir)
    }

    /// What was known of producers in the midst of the new segment goes: starts and copies go by what is at its ends. Each
    /// segment that became part of another would else leave a file for ever.
    fn forget_snapshots(&self, new: &Segment) {
        let Rewrite { disk, dir, .. } = &self.rewrite;
        let is_within = |offset: Offset| new.base < offset && offset < new.end;
        if let Err(error) = remove_snapshots(&**disk, dir, is_within) {
            let path = dir.display();
            tracing::warn!(
                %path,
                %error,
                "cannot delete old producer snapshots; will retry at the next start"
            );
        }
    }

    fn file(&self, base: Offset, kind: &str, suffix: Option<&str>) -> PathBuf {
        match suffix {
            Some(suffix) => name::file(&self.rewrite.dir, base, &format!("{kind}.{suffix}")),
            None => name::file(&self.rewrite.dir, base, kind),
        }
    }
}
