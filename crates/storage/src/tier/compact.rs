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
use engine::log::compact::{AbortedRange, CleanerPass, CompactionPlan, OffsetMap};
use engine::tier::RemoteSegment;
use world::OpenMode;

use super::{CopyJob, RemoteSegmentReader};
use crate::job::{CompactError, FileExtensions, SegmentRewriter, SourceSegment};
use crate::segment::index::AbortedEntry;

/// These files are of use to one step only. What a crash leaves of them goes with the next start.
pub(crate) const EXTENSIONS: FileExtensions =
    FileExtensions { input: "fetched.tmp", output: "copy.tmp" };

/// A pass, in steps. Whoever knows the bucket brings segments here ([`Self::take`]) and the copies there.
pub struct RemoteCompaction {
    rewriter: SegmentRewriter,
    plan: CompactionPlan,
    /// How many bytes the keys may take.
    offset_map_bytes_max: usize,
    phase: Phase,
}

enum Phase {
    /// Keys are read.
    Mapping { offset_map: Option<OffsetMap>, aborted: Vec<AbortedRange> },
    /// All that is to be known is.
    Writing(CleanerPass),
    /// No record goes.
    Merging,
}

impl RemoteCompaction {
    pub(crate) fn new(
        rewriter: SegmentRewriter,
        plan: CompactionPlan,
        offset_map_bytes_max: usize,
    ) -> Self {
        let phase = match plan.merge_only {
            true => Phase::Merging,
            false => Phase::Mapping { offset_map: None, aborted: Vec::new() },
        };
        Self { rewriter, plan, offset_map_bytes_max, phase }
    }

    /// What the pass is about.
    pub fn plan(&self) -> CompactionPlan {
        self.plan
    }

    /// Bytes of a segment's object, from a position on. Blocks.
    ///
    /// # Errors
    /// When there is no room.
    pub fn write_download(
        &self,
        segment: &RemoteSegment,
        bytes: &[u8],
        position: u64,
    ) -> Result<(), CompactError> {
        let path = self.rewriter.path_of(segment.base, EXTENSIONS.input);
        let write = || {
            let file = self.rewriter.disk.open(&path, OpenMode::Create)?;
            if position == 0 {
                file.set_len(0)?;
            }
            file.write_all_at(&[IoSlice::new(bytes)], position)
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
    pub fn add_keys(&mut self, segment: &RemoteSegmentReader) -> Result<bool, CompactError> {
        let Phase::Mapping { offset_map, aborted } = &mut self.phase else {
            panic!("keys are learned before anything is written")
        };
        // Not before: it takes a while to get so much memory.
        let offset_map =
            offset_map.get_or_insert_with(|| self.plan.new_offset_map(self.offset_map_bytes_max));
        let segment_aborts: Vec<AbortedRange> = segment.all_aborted().collect();
        let (source, from) = (rewrite_source(segment.metadata()), self.plan.from);
        let first_unmapped = self.rewriter.fill_offset_map(
            &source,
            from,
            &segment_aborts.iter().copied().collect(),
            offset_map,
        )?;
        aborted.extend(segment_aborts);
        self.plan.to = first_unmapped.unwrap_or(self.plan.to);
        Ok(first_unmapped.is_none())
    }

    /// Writes what is left of a group of segments that are here. `epochs` are those of the manifest. Blocks.
    ///
    /// # Errors
    /// As [`CompactError`] says.
    ///
    /// # Panics
    /// When the group is empty.
    pub fn rewrite_group(
        &mut self,
        group: &[Arc<RemoteSegmentReader>],
        epochs: &Epochs,
    ) -> Result<CopyJob, CompactError> {
        let last = group.last().expect("a group has segments");
        if let Phase::Mapping { offset_map, aborted } = &mut self.phase {
            let offset_map = offset_map.take().unwrap_or_else(|| OffsetMap::new(0, 0));
            let aborted = std::mem::take(aborted).into_iter().collect();
            // Who had written what is noted of each segment: no header has to stay for that.
            let SegmentRewriter { config, now_ms, .. } = &self.rewriter;
            let cleaner =
                CleanerPass::new(offset_map, aborted, [].into(), epochs.clone(), config, *now_ms);
            // The last segment may reach further: what a tombstone there covers has yet to be found out.
            let cleaner = cleaner.with_tombstones_retained_from(self.plan.to);
            // However old one is, until now readers have found here what it covers.
            self.phase = Phase::Writing(cleaner.with_horizons_ignored_from(self.plan.from));
        }
        let (cleaner, aborted) = match &mut self.phase {
            // What was aborted is gone.
            Phase::Writing(cleaner) => (Some(cleaner), Vec::new()),
            Phase::Merging => (None, aborted_in(group)),
            Phase::Mapping { .. } => unreachable!("it has just ended"),
        };
        let sources: Vec<SourceSegment> =
            group.iter().map(|segment| rewrite_source(segment.metadata())).collect();
        let new_segment = self.rewriter.write_group(&sources, cleaner)?;
        let path = self.rewriter.path_of(new_segment.base, EXTENSIONS.output);
        let disk = self.rewriter.disk.clone();
        let job = CopyJob::new(disk, path, &new_segment, new_segment.base, epochs.clone());
        Ok(job.with_state(last.producer_snapshot(), aborted))
    }

    /// Removes what a step had here, of segments that begin at these offsets. Blocks.
    pub fn remove_temp_files(&self, bases: impl IntoIterator<Item = Offset>) {
        for base in bases {
            for path in [EXTENSIONS.input, EXTENSIONS.output]
                .map(|extension| self.rewriter.path_of(base, extension))
            {
                let _: io::Result<()> = self.rewriter.disk.remove_file(&path);
            }
        }
    }
}

/// The aborted transactions with records in these segments. One that spans several is noted of each, by a later leader
/// perhaps without its beginning.
fn aborted_in(group: &[Arc<RemoteSegmentReader>]) -> Vec<AbortedEntry> {
    let mut entries = group.iter().flat_map(|it| it.aborted_entries()).copied().collect::<Vec<_>>();
    entries.sort_unstable_by_key(|it| (it.last_offset, it.first_offset));
    entries.dedup_by_key(|it| it.last_offset);
    entries
}

fn rewrite_source(segment: &RemoteSegment) -> SourceSegment {
    let RemoteSegment { base, end, log_bytes: size, newest_ms: last_modified_ms, .. } = *segment;
    SourceSegment { base, end, size, last_modified_ms }
}
