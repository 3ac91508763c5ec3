//! Old segments are in a bucket: what is left here, what goes there next, and a log that begins behind them.
//!
//! ```text
//! start             local start         copied                          end
//!   │ in the bucket alone │ in both places │ here alone                  │
//! ```

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use engine::log::compact::Compaction;
use engine::log::retain::SegmentFacts;
use engine::log::{Epochs, Producers, snapshot};
use engine::tier::{NextCopy, Tier, next_copy};
use engine::{Now, Offset};

use super::PartitionLog;
use crate::error::AppendError;
use crate::recover;
use crate::segment::{Segment, name};
use crate::tier::{BucketPass, CopyJob, Known};

/// A log of which all that there is lies in the bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Behind {
    /// Where the log starts, unless it is known here to start later.
    pub start: Offset,
    /// Where it goes on here. All below is committed, and in the bucket.
    pub end: Offset,
    /// Which leader wrote what, up to there.
    pub epochs: Epochs,
    /// Who had written up to there.
    pub producers: Producers,
}

/// Up to where tombstones may leave this disk: what they cover has gone from the bucket. Whoever has read it there just
/// before is on the way to them, and has as much time as readers of any other log.
#[derive(Default)]
pub(super) struct Uncovered {
    to: Offset,
    /// Where it is next, and from which monotonic time on.
    next: Option<(Offset, Duration)>,
}

impl Uncovered {
    /// The bucket is known to be clean up to `cleaned`.
    fn look(&mut self, cleaned: Offset, time: Duration, now: Now) -> Offset {
        if cleaned > self.to && self.next.is_none() {
            self.next = Some((cleaned, now.after(time)));
        }
        if let Some((to, _)) = self.next.take_if(|(_, from)| now.tick >= *from) {
            self.to = to;
        }
        // A quorum that was recovered may know less than before.
        self.to = self.to.min(cleaned);
        self.to
    }
}

impl PartitionLog {
    /// The quorum says what is in the bucket: of that, as much stays here as the settings want. Should it know less than
    /// before, or nothing, for it was recovered, what it does not know is copied again.
    pub fn set_tiered(&mut self, tier: Option<&Tier>) {
        (self.tiered, self.tier_cleaned) = tier.map_or((0, 0), |tier| (tier.end, tier.cleaned));
    }

    /// Whether some of the log is in the bucket, or may get there.
    pub(super) fn is_tiered(&self) -> bool {
        self.config.tiering.is_some() || self.state.start() < self.tiered
    }

    /// Tombstones stay here from this offset on: the bucket may have what they cover, or be about to have it, or had it a
    /// moment ago.
    pub(super) fn covers_from(&mut self, now: Now) -> Offset {
        if !self.is_tiered() {
            return Offset::MAX;
        }
        let time = Duration::from_millis(self.config.tombstone_retention_ms.unsigned_abs());
        self.uncovered.look(self.tier_cleaned, time, now)
    }

    /// Begins a pass over what is in the bucket ([`engine::tier::Manifest::compaction`]). The keys may take so many bytes.
    pub fn bucket_pass(&self, plan: Compaction, now: Now, keys_bytes_max: usize) -> BucketPass {
        let rewrite = self.rewrite(crate::tier::KINDS, Arc::new(AtomicBool::new(false)), now);
        BucketPass::new(rewrite, plan, keys_bytes_max)
    }

    /// Begins another segment if the active one holds a record that was written `age_ms` ago or earlier, so that it can be
    /// copied, or compacted. Flush the log then.
    pub fn seal(&mut self, age_ms: i64, now: Now) -> bool {
        self.is_roll_due(age_ms, now) && self.failure.is_none() && self.begin_next_segment(now)
    }

    /// Whether the active segment holds a record that was written at least `age_ms` ago.
    pub fn is_roll_due(&self, age_ms: i64, now: Now) -> bool {
        self.segments.back().is_some_and(|active| {
            // One from the future does not wait until then: a clock was ahead, and nobody knows how old it is.
            let young = active.created_ms..active.created_ms.saturating_add(age_ms);
            active.size > 0 && !young.contains(&now.wall_ms)
        })
    }

    /// The first offset that is here. What lies before it, from the log's start on, is in the bucket.
    pub fn local_start(&self) -> Offset {
        let first = self.segments.front().map_or(self.state.end(), |first| first.base);
        first.max(self.state.start())
    }

    /// Bytes of segments of which nothing is in the bucket.
    pub fn untiered_bytes(&self) -> u64 {
        self.untiered().map(|segment| segment.size).sum()
    }

    /// How many these segments are.
    pub fn untiered_count(&self) -> usize {
        self.untiered().count()
    }

    fn untiered(&self) -> impl Iterator<Item = &Segment> {
        self.segments.iter().filter(|segment| segment.base >= self.tiered)
    }

    /// When the oldest record was written that is not in the bucket, by the wall clock, as far as is known.
    pub fn here_alone_since_ms(&self) -> Option<i64> {
        let mut here_alone = self.segments.iter().filter(|it| it.end > self.tiered && it.size > 0);
        here_alone.next().map(|segment| {
            // A pass may have made one of what is there and what is not.
            let is_new = segment.base >= self.tiered;
            if is_new { segment.created_ms } else { segment.facts().newest_ms }
        })
    }

    /// Offsets that are neither here nor in the bucket, if there should be such: a quorum that was recovered may have forgotten
    /// what is there.
    pub fn hole(&self) -> Option<Range<Offset>> {
        let (from, to) = (self.tiered.max(self.state.start()), self.local_start());
        (from < to).then_some(from..to)
    }

    /// Whether segments wait for a flush to note what was known of producers at their ends: before that they are not copied, and do
    /// not leave this disk for the bucket.
    pub fn owes_snapshots(&self) -> bool {
        !self.unsynced.snapshots.is_empty()
    }

    /// Whether there is something to be copied now.
    pub fn is_copy_due(&self, now: Now) -> bool {
        self.next_copy(now).is_some()
    }

    /// Plans the next copy; `None` if nothing is due. Should the log replace the segment before the copy has begun, let go of
    /// it, or begin anew, the job fails, or the quorum refuses what comes of it.
    pub fn copy_job(&self, now: Now) -> Option<CopyJob> {
        let next = self.next_copy(now)?;
        Some(self.copy_range(next.segment, next.from..self.segments[next.segment].end))
    }

    /// Plans another copy of offsets that are in the bucket; `None` unless this disk still has all of them.
    pub fn recopy_job(&self, offsets: Range<Offset>) -> Option<CopyJob> {
        let is_here =
            self.segments.front()?.base <= offsets.start && offsets.end <= self.state.end();
        let first = self.segments.partition_point(|segment| segment.end <= offsets.start);
        is_here.then(|| self.copy_range(first, offsets))
    }

    fn copy_range(&self, first: usize, offsets: Range<Offset>) -> CopyJob {
        let segment = &self.segments[first];
        let path = name::file(&self.dir, segment.base, name::LOG);
        let known = Known {
            aborted: self.aborted_indexes(first),
            snapshot: name::file(&self.dir, offsets.end, name::SNAPSHOT),
        };
        let following = self.segments.range(first + 1..).take_while(|it| it.base < offsets.end);
        CopyJob::new(self.disk.clone(), path, segment, offsets.start, self.epochs.clone())
            .up_to(offsets.end, following.map(Segment::old).collect())
            .of_log(known, self.swaps.look())
    }

    /// Holds back copies until the old part of the log is compacted. Call it regularly, before planning copies.
    ///
    /// Before tiering was enabled, another replica may have dropped a value together with its tombstone. If this replica
    /// uploaded the value and that one uploaded the rest, the deleted key would return.
    pub fn compact_before_copy(&mut self, is_needed: bool, now: Now) {
        if !is_needed {
            self.compact_first = None;
            return;
        }
        if self.compact_first.is_none() {
            let age_ms = self
                .config
                .tombstone_retention_ms
                .saturating_add(self.config.compaction_lag_min_ms);
            let is_old = |it: &&Segment| {
                it.size > 0
                    && now.wall_ms.saturating_sub(it.facts().oldest_ms.min(it.created_ms)) >= age_ms
            };
            self.compact_first = Some(self.segments.iter().rfind(is_old).map_or(0, |it| it.end));
        }
        let active = self.segments.back().map(|active| active.base);
        if self.compaction_owed() > active {
            self.seal(0, now);
        }
    }

    /// The offset up to which the log must be compacted before the next copy.
    pub(super) fn compaction_owed(&self) -> Option<Offset> {
        let target = self.compact_first?.min(self.state.end());
        // Within one segment, a value and its tombstone are uploaded together.
        let next = self.segments.iter().find(|segment| segment.end > self.tiered)?;
        (next.end < target && self.cleaned? < target).then_some(target)
    }

    fn next_copy(&self, now: Now) -> Option<NextCopy> {
        if self.failure.is_some() || self.compaction_owed().is_some() {
            return None;
        }
        let flushed = self.recovery_point.min(self.noted_offset());
        let bound = self.last_stable_offset().min(flushed);
        let done = self.tiered.max(self.state.start());
        let first = self.segments.partition_point(|segment| segment.end <= done);
        let facts: Vec<SegmentFacts> = self.segments.range(first..).map(Segment::facts).collect();
        let next = next_copy(&facts, self.tiered, bound, &self.config, now.wall_ms)?;
        Some(NextCopy { segment: first + next.segment, ..next })
    }

    /// Empties the log; it goes on behind what is in the bucket. Blocks. The checkpoint files say
    /// [`Self::checkpoint_before_start_at`] of the new start. Write them again before appending.
    ///
    /// # Errors
    /// The log is out of service then.
    pub fn begin_behind(&mut self, behind: Behind) -> Result<(), AppendError> {
        self.drop_queue();
        self.tiered = self.tiered.max(behind.end);
        // What was deleted stays so, though the quorum may not have heard of it yet.
        let start = behind.start.max(self.state.start()).min(behind.end);
        self.begin(Behind { start, ..behind }).map_err(|error| self.failed_cut(&error))
    }

    /// Replaces all that is here by an empty segment, whose name keeps where the log goes on.
    pub(super) fn begin(&mut self, behind: Behind) -> io::Result<()> {
        let Behind { start, end, mut epochs, producers } = behind;
        self.swaps.begin_truncation();
        epochs.truncate_end(end);
        epochs.truncate_start(start);
        let had_files = !self.segments.is_empty();
        while let Some(gone) = self.segments.pop_back() {
            recover::remove_segment(&*self.disk, &self.dir, gone.base)?;
        }
        if had_files {
            recover::remove_snapshots(&*self.disk, &self.dir, |_| true)?;
        } else {
            self.make_folder()?;
        }
        // Nothing that follows tells them again.
        if !producers.is_empty() {
            let path = name::file(&self.dir, end, name::SNAPSHOT);
            self.disk.write_atomic(&path, &snapshot::encode(&producers))?;
        }
        if start < end {
            self.disk.write_atomic(&self.dir.join(name::EPOCHS), epochs.encode().as_bytes())?;
            self.unsynced.has_epochs_file = true;
        }
        let mut segment = Segment::new(end, self.heard_ms);
        segment.file = Some(self.create_log_file(end)?);
        self.segments.push_back(segment);
        self.disk.sync_dir(&self.dir)?;
        self.state = engine::log::LogState::new(start, end, end);
        self.give_compaction_up();
        self.tail.trim(0);
        self.recovery_point = end;
        self.epochs = epochs;
        self.producers = producers;
        self.producer_share.fit(&mut self.producers);
        self.unsynced.epochs = true;
        self.unsynced.snapshots.clear();
        self.unsynced.snapshot_end = end;
        self.unsynced.since_snapshot = 0;
        Ok(())
    }
}
