//! A pass over what is in the bucket of a log. Nothing there can be changed, so segments come to this disk, and what is
//! left of them goes back, as other objects.
//!
//! ```text
//! bucket   [ 0 ][ 40 ][ 90 ]      learn: the keys of each segment that is dirty, one after the other
//!            │    │               write: group by group
//!          0.fetched.tmp  ─►  0.copy.tmp  ─►  CopyJob
//! ```
//!
//! Of a log that is not compacted all is left: small segments become one.
//!
//! What is on disks is compacted apart from this, by each replica as it suits. The two have one thing in common: a tombstone goes
//! from a disk only after what it covers has gone from the bucket ([`engine::tier::Tier::cleaned`]).

use std::io::{self, IoSlice};
use std::sync::Arc;

use engine::Offset;
use engine::log::Epochs;
use engine::log::compact::{Aborted, Cleaning, Compaction, Keys};
use engine::tier::Stored;
use world::OpenMode;

use super::{BucketSegment, CopyJob};
use crate::job::{CompactError, Kinds, Old, Rewrite};
use crate::segment::index::AbortedEntry;

/// These files are of use to one step only. What a crash leaves of them goes with the next start.
pub(crate) const KINDS: Kinds = Kinds { read: "fetched.tmp", written: "copy.tmp" };

/// A pass, in steps. Whoever knows the bucket brings segments here ([`Self::take`]) and the copies there.
pub struct BucketPass {
    rewrite: Rewrite,
    plan: Compaction,
    /// How many bytes the keys may take.
    keys_bytes_max: usize,
    stage: Stage,
}

enum Stage {
    /// Keys are read.
    Learning { keys: Option<Keys>, aborted: Vec<Aborted> },
    /// All that is to be known is.
    Writing(Cleaning),
    /// No record goes.
    Merging,
}

impl BucketPass {
    pub(crate) fn new(rewrite: Rewrite, plan: Compaction, keys_bytes_max: usize) -> Self {
        let stage = match plan.keeps_all {
            true => Stage::Merging,
            false => Stage::Learning { keys: None, aborted: Vec::new() },
        };
        Self { rewrite, plan, keys_bytes_max, stage }
    }

    /// What the pass is about.
    pub fn plan(&self) -> Compaction {
        self.plan
    }

    /// Bytes of a segment's object, from a position on. Blocks.
    ///
    /// # Errors
    /// When there is no room.
    pub fn take(&self, segment: &Stored, bytes: &[u8], at: u64) -> Result<(), CompactError> {
        let path = self.rewrite.file(segment.base, KINDS.read);
        let write = || {
            let file = self.rewrite.disk.open(&path, OpenMode::Create)?;
            if at == 0 {
                file.set_len(0)?;
            }
            file.write_all_at(&[IoSlice::new(bytes)], at)
        };
        write().map_err(|source| CompactError::Write { path: path.clone(), source })
    }

    /// Takes note of the keys of a segment that is here. If there is no room for all, the pass is about what lies before the first
    /// one that is not known. Says whether there was room. Blocks.
    ///
    /// # Errors
    /// As [`CompactError`] says.
    ///
    /// # Panics
    /// After the first [`Self::write`], or when no record is to go.
    pub fn learn(&mut self, segment: &BucketSegment) -> Result<bool, CompactError> {
        let Stage::Learning { keys, aborted } = &mut self.stage else {
            panic!("keys are learned before anything is written")
        };
        // Not before: it takes a while to get so much memory.
        let keys = keys.get_or_insert_with(|| self.plan.keys(self.keys_bytes_max));
        let its: Vec<Aborted> = segment.all_aborted().collect();
        let (old, from) = (old(segment.stored()), self.plan.from);
        let full = self.rewrite.read_keys(&old, from, &its.iter().copied().collect(), keys)?;
        aborted.extend(its);
        self.plan.to = full.unwrap_or(self.plan.to);
        Ok(full.is_none())
    }

    /// Writes what is left of a group of segments that are here. `epochs` are those of the manifest. Blocks.
    ///
    /// # Errors
    /// As [`CompactError`] says.
    ///
    /// # Panics
    /// When the group is empty.
    pub fn write(
        &mut self,
        group: &[Arc<BucketSegment>],
        epochs: &Epochs,
    ) -> Result<CopyJob, CompactError> {
        let last = group.last().expect("a group has segments");
        if let Stage::Learning { keys, aborted } = &mut self.stage {
            let keys = keys.take().unwrap_or_else(|| Keys::new(0, 0));
            let aborted = std::mem::take(aborted).into_iter().collect();
            // Who had written what is noted of each segment: no header has to stay for that.
            let Rewrite { config, now_ms, .. } = &self.rewrite;
            let cleaning = Cleaning::new(keys, aborted, [].into(), epochs.clone(), config, *now_ms);
            // The last segment may reach further: what a tombstone there covers has yet to be found out.
            let cleaning = cleaning.covering_from(self.plan.to);
            // However old one is, until now readers have found here what it covers.
            self.stage = Stage::Writing(cleaning.meeting_from(self.plan.from));
        }
        let (cleaning, aborted) = match &mut self.stage {
            // What was aborted is gone.
            Stage::Writing(cleaning) => (Some(cleaning), Vec::new()),
            Stage::Merging => (None, aborted_in(group)),
            Stage::Learning { .. } => unreachable!("it has just ended"),
        };
        let olds: Vec<Old> = group.iter().map(|segment| old(segment.stored())).collect();
        let new = self.rewrite.write_group(&olds, cleaning)?;
        let path = self.rewrite.file(new.base, KINDS.written);
        let disk = self.rewrite.disk.clone();
        let copy = CopyJob::new(disk, path, &new, new.base, epochs.clone());
        Ok(copy.with_notes(last.producers_bytes(), aborted))
    }

    /// Removes what a step had here, of segments that begin at these offsets. Blocks.
    pub fn clear(&self, bases: impl IntoIterator<Item = Offset>) {
        for base in bases {
            for path in [KINDS.read, KINDS.written].map(|kind| self.rewrite.file(base, kind)) {
                let _: io::Result<()> = self.rewrite.disk.remove_file(&path);
            }
        }
    }
}

/// The aborted transactions with records in these segments. One that spans several is noted of each, by a later leader
/// perhaps without its beginning.
fn aborted_in(group: &[Arc<BucketSegment>]) -> Vec<AbortedEntry> {
    let mut all = group.iter().flat_map(|it| it.aborted_entries()).copied().collect::<Vec<_>>();
    all.sort_unstable_by_key(|it| (it.last_offset, it.first_offset));
    all.dedup_by_key(|it| it.last_offset);
    all
}

fn old(segment: &Stored) -> Old {
    let Stored { base, end, log_bytes: size, newest_ms: touched_ms, .. } = *segment;
    Old { base, end, size, touched_ms }
}
