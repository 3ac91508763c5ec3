//! Rolling, and writing to the active segment.

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use engine::log::LogConfig;
use engine::log::roll::{self, IncomingBatch};
use engine::{Now, Offset};
use wire::record::Header;
use world::{File, OpenMode};

use super::{DirChanges, SegmentList};
use crate::job::write::{OpenFile, create_empty};
use crate::journal::{self, DurableBy, SegmentId};
use crate::partition_log::parts::queue::QueuedBatch;
use crate::recover;
use crate::segment::direct::DirectWriter;
use crate::segment::{Segment, name};

/// The leading batches of a queue that go into one segment.
#[derive(Clone, Copy)]
pub(crate) struct Run {
    /// The base offset of a new segment, if the run needs one.
    pub new_base: Option<Offset>,
    /// The number of batches.
    pub count: usize,
}

impl SegmentList {
    /// Makes the next [`crate::PartitionLog::write_job`] start a new segment, even if no batch is queued.
    pub fn request_roll(&mut self) {
        self.roll_requested = self.active().filter(|it| it.size > 0).map(|it| it.base);
    }

    pub(crate) fn is_roll_requested(&self) -> bool {
        self.active().is_some_and(|it| Some(it.base) == self.roll_requested && it.size > 0)
    }

    pub(crate) fn clear_roll_request(&mut self) {
        self.roll_requested = None;
    }

    /// Plans the next write for a log that ends at `end`.
    pub(crate) fn plan_run(
        &self,
        queue: &[QueuedBatch],
        must_roll: bool,
        end: Offset,
        config: &LogConfig,
        now: Now,
    ) -> Run {
        let needs_roll = |segment: &Segment, pending_bytes: usize, header: &Header| {
            let incoming = IncomingBatch {
                size: header.size,
                last_offset: header.last_offset(),
                max_timestamp: header.max_timestamp,
            };
            let active = segment.roll_params(pending_bytes as u64, config.index_interval_bytes);
            roll::must_roll(&active, &incoming, config, now.wall_ms)
        };
        let Some(first) = queue.first().map(QueuedBatch::header) else {
            return Run { new_base: must_roll.then_some(end), count: 0 };
        };
        let count_fitting = |segment: &Segment| {
            let (mut count, mut size) = (1, first.size);
            while let Some(next) = queue.get(count)
                && !needs_roll(segment, size, next.header())
            {
                size += next.header().size;
                count += 1;
            }
            count
        };
        match self.segments.back() {
            // If the log starts within the batch, its empty segment starts too late.
            Some(active)
                if !must_roll
                    && first.base_offset >= active.base
                    && !needs_roll(active, 0, first) =>
            {
                Run { new_base: None, count: count_fitting(active) }
            }
            Some(_) | None => {
                let base = new_segment_base(first, end);
                Run { new_base: Some(base), count: count_fitting(&Segment::new(base, now.wall_ms)) }
            }
        }
    }

    /// Creates the directory for the first segment. Performs blocking I/O.
    pub(crate) fn create_dir(&mut self) -> io::Result<()> {
        self.dir.create()?;
        self.mark_names_dirty(DirChanges::Created);
        Ok(())
    }

    /// Returns the base offset of the active segment if that is empty and does not start at `next_base`.
    pub(crate) fn unused_base(&self, next_base: Offset) -> Option<Offset> {
        self.active().filter(|it| it.size == 0 && it.base != next_base).map(|it| it.base)
    }

    /// Deletes the active segment, which is empty. Performs blocking I/O.
    pub(crate) fn remove_unused(&mut self) -> io::Result<()> {
        let unused = self.segments.pop_back().expect("there is an active segment");
        assert_eq!(unused.size, 0, "only a truncation removes the newest records");
        self.mark_names_dirty(DirChanges::Entries);
        recover::remove_segment(&**self.dir.disk(), self.dir.path(), unused.base)
    }

    /// Seals the active segment, if there is one, and continues in a new file. Performs blocking I/O.
    pub(crate) fn roll(&mut self, base: Offset, now_ms: i64) -> io::Result<()> {
        if let Some(active) = self.segments.back_mut() {
            active.trim(&**self.dir.disk(), self.dir.path())?;
        }
        let file = create_empty(&**self.dir.disk(), &self.dir.file(base, name::LOG))?;
        self.push(base, file, now_ms);
        Ok(())
    }

    /// Seals the active segment and continues in a file that was just created.
    fn push(&mut self, base: Offset, file: Arc<dyn File>, now_ms: i64) {
        self.mark_names_dirty(DirChanges::Entries);
        match self.segments.back_mut() {
            Some(sealed) => {
                assert!(sealed.size == 0 || sealed.end <= base, "segments do not overlap");
                sealed.update_time_index();
            }
            // Most logs have one segment, and the deque would allocate four.
            None => self.segments.reserve_exact(1),
        }
        self.segments.push_back(Segment { file: Some(file), ..Segment::new(base, now_ms) });
    }

    /// Returns what opens the active segment's file in a write job.
    pub(crate) fn open_active_later(&self) -> OpenFile {
        let active = self.active().expect("there is an active segment");
        if let Some(file) = active.file.clone() {
            return Box::new(|| Ok(file));
        }
        let (disk, path) = (Arc::clone(self.dir.disk()), self.dir.file(active.base, name::LOG));
        Box::new(move || disk.open(&path, OpenMode::Write))
    }

    /// Returns what creates a segment's file in a write job, and the directory for the first one.
    pub(crate) fn create_later(&self, base: Offset) -> OpenFile {
        let (dir, is_first) = (self.dir.clone(), self.is_empty());
        Box::new(move || {
            if is_first {
                dir.create()?;
            }
            create_empty(&**dir.disk(), &dir.file(base, name::LOG))
        })
    }

    /// Uses `file` as the active segment's file, after a job has opened it. With `new_base`, it starts
    /// a new active segment.
    pub(crate) fn set_active_file(
        &mut self,
        file: Arc<dyn File>,
        new_base: Option<Offset>,
        direct: Option<Arc<DirectWriter>>,
        now_ms: i64,
    ) {
        if (new_base.is_some() || direct.is_none())
            && let Some(previous) = self.segments.back_mut()
        {
            previous.mark_trimmed();
        }
        if let Some(base) = new_base {
            if self.is_empty() {
                self.mark_names_dirty(DirChanges::Created);
            }
            self.push(base, Arc::clone(&file), now_ms);
        }
        if let Some(active) = self.segments.back_mut() {
            (active.file, active.direct) = (Some(file), direct);
        }
    }

    /// Returns the name by which the journal knows the segment at `base`, which is the active one or the next.
    pub(crate) fn journal_id(&self, base: Offset) -> SegmentId {
        SegmentId {
            topic_id: self.dir.topic_id(),
            partition: self.dir.partition().clone(),
            base,
            synced_bytes: self
                .active()
                .filter(|it| it.base == base)
                .map_or(0, |it| it.flushed_size),
        }
    }

    /// Writes to the end of the active segment's file, and to the journal if there is a `target`. The bytes are not
    /// part of the segment until their batches are recorded. Performs blocking I/O.
    pub(crate) fn write(
        &mut self,
        buffers: &[Bytes],
        target: Option<&SegmentId>,
    ) -> io::Result<DurableBy> {
        let active = self.segments.back_mut().expect("the caller created a segment");
        active.trim(&**self.dir.disk(), self.dir.path())?;
        let file = active.open(&**self.dir.disk(), self.dir.path())?;
        journal::append(&*file, target, active.size, buffers)
    }

    /// Records the time of a write. If it is the first one, the segment ages from `start_ms`, because it may have been
    /// created long before.
    pub(crate) fn record_write_time(&mut self, start_ms: i64, now: Now) {
        let active = self.segments.back_mut().expect("the caller wrote to a segment");
        active.last_modified_ms = now.wall_ms;
        if active.size == 0 {
            active.created_ms = start_ms;
        }
    }

    /// Adds a written batch to the active segment, and returns the offset gap before it.
    pub(crate) fn record_batch(
        &mut self,
        queued: &QueuedBatch,
        index_interval: u32,
        has_readers: bool,
    ) -> Range<Offset> {
        let active = self.segments.back_mut().expect("the caller wrote to a segment");
        let gap = active.end..queued.header().base_offset;
        if has_readers && active.direct.is_none() {
            active.cache.add(active.size, queued.header());
        }
        active.record_batch(queued.header(), index_interval);
        if let Some(aborted_txn) = queued.aborted_txn() {
            active.txn_index.push(aborted_txn.into());
        }
        gap
    }

    /// Cuts the bytes of a failed write off the active segment's file. Performs blocking I/O.
    pub(crate) fn remove_partial_write(&mut self) -> io::Result<()> {
        let Some(active) = self.segments.back_mut() else { return Ok(()) };
        active.was_trimmed = true;
        active.indexes_synced = false;
        active.file.as_ref().map_or(Ok(()), |file| file.set_len(active.size))
    }

    /// Returns the path to name in the error of a write.
    pub(crate) fn write_path(&self) -> PathBuf {
        let active = self.active().map(|active| self.dir.file(active.base, name::LOG));
        active.unwrap_or_else(|| self.dir.path().to_owned())
    }
}

/// Returns the base offset for a new segment that starts with the batch `first`, in a log that ends at `end`.
///
/// This is normally the end of the previous segment, even if the batch starts later, as in a
/// replica of a compacted log. A gap between segments would look like data that was lost in a
/// power failure, or that is only in remote storage.
fn new_segment_base(first: &Header, end: Offset) -> Offset {
    let would_overflow = first.last_offset() - end > i64::from(i32::MAX);
    if would_overflow { first.base_offset } else { first.base_offset.min(end) }
}
