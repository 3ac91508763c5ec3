//! The end goes back: a follower drops what its leader does not have.
//!
//! Blocks, once per leader change. Not while a flush is in flight: it would write down what is cut. The
//! checkpoints let go of what is cut first ([`PartitionLog::checkpoint_before_cut`]): a recovery point beyond
//! the end would make damage of a log that was killed after its cut, or of a torn tail. The index files are
//! cut again before anything is added to them.

use std::io;
use std::path::Path;

use engine::Offset;
use world::{Disk, File, OpenMode};

use super::{Behind, PartitionLog};
use crate::error::AppendError;
use crate::log_dir::Checkpoint;
use crate::recover;
use crate::segment::lookup::check_entry;
use crate::segment::mirror;
use crate::segment::scan::{Depth, Scan};
use crate::segment::{Segment, name};

impl PartitionLog {
    /// What the checkpoint files are to say before [`Self::truncate_to`]: true of the log before it, after it,
    /// wherever a kill ends it, and when more is appended.
    pub fn checkpoint_before_cut(&self, to: Offset) -> Checkpoint {
        let known = self.checkpoint();
        // The end comes to lie anywhere in the last segment that stays: `to` may be within a batch.
        let kept = self.segments.iter().rfind(|segment| segment.base < to);
        Checkpoint {
            recovery_point: known.recovery_point.min(kept.map_or(to, |segment| segment.base)),
            high_watermark: known.high_watermark.min(to),
            cleaned: known.cleaned.map(|cleaned| cleaned.min(to)),
            ..known
        }
    }

    /// What the checkpoint files are to say before [`Self::truncate_fully_and_start_at`]: true of the log
    /// before it, after it, and wherever a kill ends it.
    pub fn checkpoint_before_start_at(&self, start: Offset) -> Checkpoint {
        let start = start.min(self.state.start());
        Checkpoint { log_start: start, ..self.checkpoint_before_cut(start) }
    }

    /// Cuts the log back so that it ends at `to`, or before it if `to` lies within a batch; returns the
    /// end. Blocks. The checkpoint files say [`Self::checkpoint_before_cut`] of `to`.
    ///
    /// # Errors
    /// The log is out of service then.
    pub fn truncate_to(&mut self, to: Offset) -> Result<Offset, AppendError> {
        self.drop_queue();
        if to >= self.state.end() {
            return Ok(self.state.end());
        }
        if to <= self.state.start() {
            let start = self.state.start();
            self.truncate_fully_and_start_at(start)?;
            return Ok(start);
        }
        let cut = match to < self.local_start() {
            // What lies before it is in the bucket.
            true => {
                let (start, epochs) = (self.state.start(), self.epochs.clone());
                self.begin(Behind { start, end: to, epochs, ..Behind::default() })
            }
            false => self.cut(to),
        };
        match cut {
            Ok(()) => Ok(self.state.end()),
            Err(error) => Err(self.failed_cut(&error)),
        }
    }

    /// Empties the log; the next record gets `start`. Blocks. The checkpoint files say
    /// [`Self::checkpoint_before_start_at`]. Write them again before appending: next to older segments that
    /// are yet to be removed, the new one would be taken for a gap.
    ///
    /// # Errors
    /// The log is out of service then.
    pub fn truncate_fully_and_start_at(&mut self, start: Offset) -> Result<(), AppendError> {
        self.drop_queue();
        match self.empty(start) {
            Ok(()) => Ok(()),
            Err(error) => Err(self.failed_cut(&error)),
        }
    }

    pub(super) fn drop_queue(&mut self) {
        assert!(self.queue.is_empty(), "a round is written before the log is cut");
        assert!(!self.unsynced.in_flight, "a flush has ended before the log is cut");
        self.copied.clear();
    }

    pub(super) fn failed_cut(&mut self, error: &io::Error) -> AppendError {
        self.fail(&format!("cannot truncate {}: {error}", self.dir.display()));
        AppendError::Failed(error.to_string())
    }

    fn cut(&mut self, to: Offset) -> io::Result<()> {
        self.swaps.begin_truncation();
        while self.segments.len() > 1 && self.segments.back().is_some_and(|last| last.base >= to) {
            let gone = self.segments.pop_back().expect("there is more than one");
            recover::remove_segment(&*self.disk, &self.dir, gone.base)?;
        }
        let interval = self.config.index_interval_bytes;
        let segment = self.segments.back_mut().expect("a log that has an end has a segment");
        let file = segment.open(&*self.disk, &self.dir)?;
        let mut kept = indexed_before(&*self.disk, &self.dir, segment, &*file, to)?;
        let offsets = segment.base..segment.end;
        let mut scan = Scan::new(&*file, kept.size, segment.size, offsets, Depth::Headers);
        while let Ok(seen) = scan.step()? {
            if seen.header.last_offset() >= to {
                break;
            }
            kept.take(&seen.header, interval);
        }
        if kept.end < self.state.start() {
            // The start lies within the batch that goes.
            return self.empty(self.state.start());
        }
        file.set_len(kept.size)?;
        file.sync_data()?;
        // A removed segment that a power loss brings back would be taken for what follows.
        self.disk.sync_dir(&self.dir)?;
        kept.file = Some(file);
        kept.touched_ms = segment.touched_ms;
        kept.flushed_size = kept.size;
        kept.aborted = segment.aborted.clone();
        *segment = kept;
        self.after_cut()
    }

    fn after_cut(&mut self) -> io::Result<()> {
        let segment = self.segments.back_mut().expect("the caller kept one");
        let end = segment.end;
        let path = name::file(&self.dir, segment.base, name::TXN_INDEX);
        if segment.aborted.len() > 0 {
            let all = segment.aborted.view(true).all(&*self.disk, &path)?;
            let good = all.iter().take_while(|entry| entry.last_offset < end).count();
            segment.aborted.truncate(good);
        }
        self.sync_transaction_indexes()?;
        self.state.truncate(end);
        self.give_compaction_up();
        self.tail.trim(0);
        self.recovery_point = self.recovery_point.min(end);
        self.unsynced.names = true;
        self.unsynced.epochs |= self.epochs.truncate_end(end);
        for (offset, bytes) in
            self.unsynced.snapshots.drain(..).filter(|(offset, _)| *offset <= end)
        {
            let path = name::file(&self.dir, offset, name::SNAPSHOT);
            self.disk.write_atomic(&path, &bytes)?;
        }
        let mut snapshots = recover::list_snapshots(&*self.disk, &self.dir)?;
        recover::keep_snapshots(&*self.disk, &self.dir, &mut snapshots, &self.segments)?;
        self.unsynced.snapshot_end = snapshots.last().copied().unwrap_or(0);
        // Nobody comes to be known by a cut.
        if !self.producers.is_empty() {
            let loaded = recover::load_producers(
                &*self.disk,
                &self.dir,
                &snapshots,
                &self.segments,
                self.heard_ms,
            )?;
            (self.producers, self.unsynced.snapshots) = (loaded.producers, loaded.owed);
            self.producers.commit(self.state.high_watermark());
            self.producer_share.fit(&mut self.producers);
        }
        Ok(())
    }

    /// Must precede a producer snapshot, because recovery trusts the index entries below it.
    fn sync_transaction_indexes(&self) -> io::Result<()> {
        for segment in &self.segments {
            let Some(unwritten) = segment.aborted.unwritten() else { continue };
            let path = name::file(&self.dir, segment.base, name::TXN_INDEX);
            let file = mirror::open(&*self.disk, &path, OpenMode::Create)?;
            unwritten.write(&*file)?;
            file.sync_data()?;
            self.disk.sync_dir(&self.dir)?;
        }
        Ok(())
    }

    /// The next record gets `start`, and nothing is before it.
    fn empty(&mut self, start: Offset) -> io::Result<()> {
        self.begin(Behind { start, end: start, ..Behind::default() })
    }
}

/// A segment as it was before the last batch came that its index names and that ends before `to`: only what follows has to be
/// walked. Without such a batch, or if the index is not right, it is as it was before the first.
fn indexed_before(
    disk: &dyn Disk,
    dir: &Path,
    segment: &Segment,
    file: &dyn File,
    to: Offset,
) -> io::Result<Segment> {
    let base = segment.base;
    let mut before = Segment::new(base, segment.created_ms);
    let offsets = segment.offsets.view(true).all(disk, &name::file(dir, base, name::INDEX));
    let times = segment.times.view(true).all(disk, &name::file(dir, base, name::TIME_INDEX));
    let (Ok(offsets), Ok(times)) = (offsets, times) else { return Ok(before) };
    let count = offsets.partition_point(|entry| base + Offset::from(entry.offset) < to);
    let Some(last) = offsets[..count].last() else { return Ok(before) };
    if check_entry(file, base, segment.size, *last)?.is_err() {
        return Ok(before);
    }
    before.offsets = segment.offsets.clone();
    before.offsets.truncate(count);
    let count = times.partition_point(|entry| entry.offset <= last.offset);
    before.times = segment.times.clone();
    before.times.truncate(count);
    before.first_timestamp = segment.first_timestamp;
    before.resume_at(*last, times[..count].last().copied());
    Ok(before)
}
