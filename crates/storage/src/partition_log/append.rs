//! Batches in: each is checked, given offsets and queued; then one write takes all that is queued.
//!
//! What a check learns (sequences, offsets) holds for the next batch of the same round at once, so a
//! failed write must take it back: every queued batch knows how.

use std::io::{self, IoSlice};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use engine::log::AdmitError;
use engine::log::admit::{self, Origin};
use engine::log::producers::{Producers, Undo, Verdict};
use engine::log::roll::{self, Incoming};
use engine::log::snapshot;
use engine::log::transactions::Ended;
use engine::{LeaderEpoch, Now, Offset};
use wire::record::{Batch, Batches, EndMarker, Header, batch};
use world::File;

use super::{Admitted, PartitionLog, Written};
use crate::error::{AppendError, is_full};
use crate::job::write::create_empty;
use crate::recover;
use crate::segment::scan::end_marker;
use crate::segment::{Segment, name};

/// A log with so few batches in a round keeps no room for the next: there may be thousands of them.
const QUIET_QUEUE: usize = 4;
/// Smaller batches are copied together, so that they go to disk as one buffer and do not keep alive the
/// frame in which they came.
const COPY_BELOW: usize = 16 << 10;
/// The most that is set aside for copies of later rounds.
const COPIED_CAPACITY_MAX: usize = 64 << 10;

/// A batch that was cut out of a request of `request_bytes`, to be given to [`PartitionLog::admit`]. The log keeps it, and
/// what it is a slice of stays in memory as long: one that is a small part of its request is copied.
pub fn detached(batch: BytesMut, request_bytes: usize) -> BytesMut {
    // Smaller ones the log copies by itself.
    let is_small_part = (COPY_BELOW..request_bytes / 4).contains(&batch.len());
    if is_small_part { BytesMut::from(&batch[..]) } else { batch }
}

/// A batch that waits for the write.
pub(super) struct Queued {
    pub(super) header: Header,
    /// The batch, or `None` if it is the next one in the copies.
    pub(super) bytes: Option<Bytes>,
    undo: Option<Undo>,
    ended: Option<Ended>,
}

impl PartitionLog {
    /// Checks one batch of a producer or coordinator, gives it offsets, and queues it for the next write.
    /// `bytes` is exactly one batch; it is stamped in place and, if large, kept by reference.
    ///
    /// # Errors
    /// When the batch may not enter; nothing is queued then.
    pub fn admit(
        &mut self,
        mut bytes: BytesMut,
        origin: Origin,
        epoch: LeaderEpoch,
        now: Now,
    ) -> Result<Admitted, AppendError> {
        self.check_in_service()?;
        let accepted = admit::admit(&mut bytes, origin, &self.config, now.wall_ms)?;
        if let Verdict::Duplicate(known) = self.producers.check(&accepted.header)? {
            let with_append_time = accepted.append_time_ms.is_some();
            return Ok(Admitted {
                base_offset: known.base_offset(),
                last_offset: known.last_offset,
                append_time_ms: with_append_time.then_some(known.timestamp),
                is_duplicate: true,
            });
        }
        if origin.is_client()
            && let Some(repacked) = admit::repack(&bytes, &accepted, &self.config)?
        {
            bytes = repacked;
        }
        let base_offset = self.queued_end();
        batch::stamp(&mut bytes, base_offset, epoch.0);
        let parsed = Batch::parse(&bytes).map_err(AdmitError::Damaged)?;
        let (header, marker) = (*parsed.header(), end_marker(&parsed));
        if let Some(marker) = marker {
            self.producers.check_marker(&header, marker)?;
        }
        let bytes = bytes.freeze();
        self.enqueue(header, marker, &bytes, || bytes.clone(), now);
        Ok(Admitted {
            base_offset,
            last_offset: header.last_offset(),
            append_time_ms: accepted.append_time_ms,
            is_duplicate: false,
        })
    }

    /// A producer's batch was refused for now, whatever is in it: it will come again, and none of those that follow it
    /// may enter before.
    pub fn refused(&mut self, header: &Header, now: Now) {
        self.make_room_for(header);
        self.producers.refused(header, now.wall_ms);
    }

    /// As [`Self::refused`], of those who came before there was this log, which is empty.
    pub fn expect_producers(&mut self, producers: Producers) {
        self.producers = producers;
        self.producer_share.fit(&mut self.producers);
    }

    /// The producer of a batch is about to be known, if it is not.
    fn make_room_for(&mut self, header: &Header) {
        if header.has_producer() && self.producers.get(header.producer_id).is_none() {
            self.producer_share.make_room(&mut self.producers);
        }
    }

    /// Queues batches as the leader sent them: one or more, offsets and epochs given. Returns the end
    /// that the log will have. A cut batch at the end is ignored. All others are copied: the answer in which they came
    /// holds those of many partitions, and is not to stay in memory for the slowest of them.
    ///
    /// # Errors
    /// When a batch is damaged or does not continue the log; those before it stay queued.
    pub fn admit_replica(&mut self, batches: &[u8], now: Now) -> Result<Offset, AppendError> {
        self.admit_batches(batches, Bytes::copy_from_slice, now)
    }

    /// As [`Self::admit_replica`], but a log without readers writes large batches straight from the response.
    pub fn admit_fetched(&mut self, batches: &Bytes, now: Now) -> Result<Offset, AppendError> {
        match self.has_readers {
            true => self.admit_replica(batches, now),
            false => self.admit_batches(batches, |batch| batches.slice_ref(batch), now),
        }
    }

    fn admit_batches(
        &mut self,
        batches: &[u8],
        own: impl Fn(&[u8]) -> Bytes,
        now: Now,
    ) -> Result<Offset, AppendError> {
        self.check_in_service()?;
        for parsed in Batches::new(batches) {
            let parsed = match parsed {
                Ok(parsed) => parsed,
                Err(wire::record::BatchError::Cut { .. }) => break,
                Err(error) => return Err(AdmitError::Damaged(error).into()),
            };
            parsed.verify().map_err(AdmitError::Damaged)?;
            let header = *parsed.header();
            let expected = self.queued_end();
            let found = header.base_offset;
            let follows = found >= expected || self.starts_within(&header);
            if !follows || header.last_offset_delta < 0 {
                return Err(AppendError::NotContiguous { expected, found });
            }
            if found > expected {
                // The leader's log is compacted, or was.
                self.expect_gaps();
            }
            let current = self.queued_epoch();
            if header.leader_epoch < current {
                return Err(AppendError::EpochWentBack { current, found: header.leader_epoch });
            }
            self.enqueue(header, end_marker(&parsed), parsed.bytes(), || own(parsed.bytes()), now);
        }
        Ok(self.queued_end())
    }

    /// Whether nothing is here yet, and the log goes on within this batch: records before that were deleted, or are in the
    /// bucket, and a leader sends the batch whole.
    fn starts_within(&self, header: &Header) -> bool {
        let is_blank = self.queue.is_empty() && self.size_bytes() == 0;
        is_blank && header.last_offset() >= self.state.end()
    }

    /// Bytes queued for the next write.
    pub fn queued_bytes(&self) -> usize {
        self.queue.iter().map(|queued| queued.header.size).sum()
    }

    /// Writes all that is queued, with one call per segment touched. After [`Self::write_job`], it only completes that job.
    ///
    /// # Errors
    /// The log ends where [`engine::log::LogState::end`] says; of the round, treat all as failed. A full
    /// disk leaves it in service, anything else does not.
    pub fn write(&mut self, now: Now) -> Result<Written, AppendError> {
        if let Some(staged) = self.staged.take() {
            return self.complete(*staged, now);
        }
        let mut done = Written { end: self.state.end(), ..Written::default() };
        if self.queue.is_empty() {
            return Ok(done);
        }
        let mut queue = std::mem::take(&mut self.queue);
        let mut copied = self.copied.split().freeze();
        let mut first = 0;
        while first < queue.len() {
            let outcome = self.write_run(&queue[first..], &mut copied, now, &mut done);
            match outcome {
                Ok(count) => first += count,
                Err(error) => return Err(self.roll_back(&queue[first..], &error)),
            }
        }
        if queue.capacity() > QUIET_QUEUE {
            queue.clear();
            self.queue = queue;
        }
        done.end = self.state.end();
        Ok(done)
    }

    fn check_in_service(&self) -> Result<(), AppendError> {
        match &self.failure {
            None => Ok(()),
            Some(why) => Err(AppendError::Failed(why.clone())),
        }
    }

    /// The log's end once the queue is written.
    pub fn queued_end(&self) -> Offset {
        self.queue.last().map_or(self.state.end(), |last| last.header.next_offset())
    }

    fn queued_epoch(&self) -> i32 {
        match self.queue.last() {
            Some(last) => last.header.leader_epoch,
            None => self.latest_epoch().map_or(-1, |epoch| epoch.0),
        }
    }

    fn enqueue(
        &mut self,
        header: Header,
        marker: Option<EndMarker>,
        bytes: &[u8],
        own: impl FnOnce() -> Bytes,
        now: Now,
    ) {
        self.heard_ms = now.wall_ms;
        self.make_room_for(&header);
        let applied = self.producers.apply(&header, marker, now.wall_ms);
        let (undo, ended) = applied.map_or((None, None), |(undo, ended)| (Some(undo), ended));
        let bytes = if header.size < COPY_BELOW {
            self.copy(bytes);
            None
        } else {
            Some(own())
        };
        self.queue.push(Queued { header, bytes, undo, ended });
    }

    /// Copies behind the others. What is set aside doubles with use, so a quiet log holds little.
    fn copy(&mut self, bytes: &[u8]) {
        if self.copied.capacity() - self.copied.len() < bytes.len() {
            let more = (2 * self.copied.capacity()).clamp(bytes.len(), COPIED_CAPACITY_MAX);
            self.copied.reserve(more.max(bytes.len()));
        }
        self.copied.extend_from_slice(bytes);
    }

    /// Writes the batches that fit the active segment, or a new one; returns how many.
    fn write_run(
        &mut self,
        queue: &[Queued],
        copied: &mut Bytes,
        now: Now,
        done: &mut Written,
    ) -> io::Result<usize> {
        let (new_base, count) = self.plan_run(queue, now);
        if let Some(base) = new_base {
            self.begin_segment(base, queue, now)?;
            done.rolled += 1;
        }
        let run = &queue[..count];
        let mut rest = copied.clone();
        let buffers = gather(run, &mut rest);
        self.write_buffers(&buffers)?;
        *copied = rest;
        done.bytes += buffers.iter().map(Bytes::len).sum::<usize>();
        self.take_run(run, buffers, now);
        Ok(count)
    }

    /// Returns the base offset of a new segment if the first batch needs one, and how many batches fit its segment.
    pub(super) fn plan_run(&self, queue: &[Queued], now: Now) -> (Option<Offset>, usize) {
        let rolls = |segment: &Segment, ahead: usize, header: &Header| {
            let incoming = Incoming {
                size: header.size,
                last_offset: header.last_offset(),
                max_timestamp: header.max_timestamp,
            };
            let active = segment.active(ahead as u64, self.config.index_interval_bytes);
            roll::must_roll(&active, &incoming, &self.config, now.wall_ms)
        };
        let must_roll = self.is_roll_requested();
        let Some(Queued { header: first, .. }) = queue.first() else {
            return (must_roll.then(|| self.state.end()), 0);
        };
        let fitting = |segment: &Segment| {
            let (mut count, mut size) = (1, first.size);
            while let Some(next) = queue.get(count)
                && !rolls(segment, size, &next.header)
            {
                size += next.header.size;
                count += 1;
            }
            count
        };
        match self.segments.back() {
            // If the log starts within the batch, its empty segment starts too late.
            Some(active)
                if !must_roll && first.base_offset >= active.base && !rolls(active, 0, first) =>
            {
                (None, fitting(active))
            }
            Some(_) | None => {
                let base = self.base_for(first);
                (Some(base), fitting(&Segment::new(base, now.wall_ms)))
            }
        }
    }

    /// Where the segment begins whose first batch this is: where the one before it ends, though in a copy of a compacted log
    /// the batch may come later. A gap before a file is what a loss of power leaves, or what is only in the bucket.
    fn base_for(&self, first: &Header) -> Offset {
        let end = self.state.end();
        let is_far = first.last_offset() - end > i64::from(i32::MAX);
        if is_far { first.base_offset } else { first.base_offset.min(end) }
    }

    fn write_buffers(&mut self, buffers: &[Bytes]) -> io::Result<()> {
        let active = self.segments.back_mut().expect("the caller began one");
        let file = active.open(&*self.disk, &self.dir)?;
        let slices: Vec<IoSlice<'_>> = buffers.iter().map(|bytes| IoSlice::new(bytes)).collect();
        file.write_all_at(&slices, active.size)
    }

    /// The run is in the file: it is part of the log from here on.
    pub(super) fn take_run(&mut self, run: &[Queued], buffers: Vec<Bytes>, now: Now) {
        let interval = self.config.index_interval_bytes;
        let base = self.state.end();
        let active = self.segments.back_mut().expect("the caller wrote to it");
        active.touched_ms = now.wall_ms;
        if active.size == 0 {
            // It may have waited for its first record.
            active.created_ms = now.wall_ms;
        }
        for queued in run {
            let gap = active.end..queued.header.base_offset;
            if self.has_readers {
                active.cache.add(active.size, &queued.header);
            }
            active.take(&queued.header, interval);
            if let Some(ended) = queued.ended.filter(|ended| ended.is_abort) {
                active.aborted.push(ended.into());
            }
            let epoch = LeaderEpoch(queued.header.leader_epoch);
            if epoch.0 >= 0 {
                if !gap.is_empty() {
                    self.unsynced.epochs |= self.epochs.skip(gap, epoch);
                }
                let from = queued.header.base_offset.max(base);
                self.unsynced.epochs |= self.epochs.assign(epoch, from);
            }
            self.unsynced.since_snapshot += queued.header.size as u64;
        }
        let mut from = base;
        for bytes in buffers {
            let end = last_end(&bytes);
            self.tail.push(from, end, bytes);
            from = end;
        }
        if !self.has_readers {
            self.tail.trim(0);
        }
        self.state.append(active.end);
        assert!(from == self.state.end(), "the buffers held the run");
    }

    /// Begins a segment at `base`. The active one, if any, is sealed, and the producers as they were before
    /// what is in `queue` are kept for a snapshot.
    pub(super) fn begin_segment(
        &mut self,
        base: Offset,
        queue: &[Queued],
        now: Now,
    ) -> io::Result<()> {
        if self.segments.is_empty() {
            self.make_folder()?;
        }
        self.drop_empty_segment(base)?;
        let file = self.create_log_file(base)?;
        self.add_segment(base, file, queue, now.wall_ms);
        Ok(())
    }

    /// A snapshot of the producers without the effects of the batches in `queue`.
    pub(super) fn snapshot_before(&self, queue: &[Queued]) -> Vec<u8> {
        let mut producers = self.producers.clone();
        for undo in queue.iter().rev().filter_map(|queued| queued.undo.clone()) {
            producers.undo(undo);
        }
        snapshot::encode(&producers)
    }

    /// Seals the active segment and continues in a file that was just created.
    pub(super) fn add_segment(
        &mut self,
        base: Offset,
        file: Arc<dyn File>,
        queue: &[Queued],
        now_ms: i64,
    ) {
        if let Some(sealed) = self.segments.back_mut() {
            sealed.index_time();
            self.unsynced.snapshots.push((base, self.snapshot_before(queue)));
            self.unsynced.snapshot_end = base;
            self.unsynced.since_snapshot = 0;
        }
        let mut segment = Segment::new(base, now_ms);
        segment.file = Some(file);
        if self.segments.is_empty() {
            // A deque would make room for four, and most logs have one.
            self.segments.reserve_exact(1);
        }
        self.segments.push_back(segment);
    }

    /// Lets go of the last segment if it is empty and the log does not go on at its beginning.
    pub(super) fn drop_empty_segment(&mut self, goes_on_at: Offset) -> io::Result<()> {
        let is_unused = |last: &Segment| last.size == 0 && last.base != goes_on_at;
        if self.segments.back().is_some_and(is_unused)
            && let Some(unused) = self.segments.pop_back()
        {
            self.unsynced.names = true;
            self.unsynced.snapshots.retain(|(offset, _)| *offset != unused.base);
            recover::remove_segment(&*self.disk, &self.dir, unused.base)?;
        }
        Ok(())
    }

    /// The file of a segment that begins at `base`, empty.
    pub(super) fn create_log_file(&mut self, base: Offset) -> io::Result<Arc<dyn File>> {
        let file = create_empty(&*self.disk, &name::file(&self.dir, base, name::LOG))?;
        self.unsynced.names = true;
        Ok(file)
    }

    pub(super) fn make_folder(&mut self) -> io::Result<()> {
        self.disk.create_dir_all(&self.dir)?;
        self.topic_file.make(&*self.disk, &self.dir, self.topic_id)?;
        self.note_new_folder();
        Ok(())
    }

    pub(super) fn note_new_folder(&mut self) {
        self.unsynced.folder = true;
        self.unsynced.names = true;
        self.unsynced.epochs |= !self.epochs.starts().is_empty();
    }

    /// Forgets what is queued for the next write: nobody waits for it any more.
    pub fn forget_queued(&mut self) {
        self.revert_staged();
        self.forget_unstaged();
    }

    /// As [`Self::forget_queued`], but never blocks: the batches of a write job stay queued. Returns whether there is
    /// such a job, which [`Self::write`] has to complete.
    pub fn forget_unstaged(&mut self) -> bool {
        let kept = self.staged.as_ref().map(|staged| staged.count);
        for queued in self.queue.drain(kept.unwrap_or(0)..).rev() {
            if let Some(undo) = queued.undo {
                self.producers.undo(undo);
            }
        }
        self.copied.clear();
        kept.is_some()
    }

    /// Takes back what `queue` did, and cuts off what was written of it.
    pub(super) fn roll_back(&mut self, queue: &[Queued], error: &io::Error) -> AppendError {
        for queued in queue.iter().rev() {
            if let Some(undo) = &queued.undo {
                self.producers.undo(undo.clone());
                self.producers.refused(&queued.header, self.heard_ms);
            }
        }
        // One that was begun behind a gap would be in the way of who has the records in it.
        let mut cut = self.drop_empty_segment(self.state.end());
        let mut path = self.dir.clone();
        if let Some(active) = self.segments.back() {
            path = name::file(&self.dir, active.base, name::LOG);
            if let Some(file) = &active.file {
                cut = cut.and(file.set_len(active.size));
            }
        }
        if let Err(error) = cut {
            self.fail(&format!("cannot truncate {} after a failed write: {error}", path.display()));
        }
        if is_full(error) && self.failure.is_none() {
            return AppendError::DiskFull { path };
        }
        self.fail(&format!("cannot write {}: {error}", path.display()));
        AppendError::Failed(self.failure.clone().unwrap_or_default())
    }
}

/// The buffers of a run: neighbouring copies as one, large batches each for itself. `copied` loses what
/// the run takes of it.
pub(super) fn gather(run: &[Queued], copied: &mut Bytes) -> Vec<Bytes> {
    let mut buffers = Vec::new();
    let mut pending = 0;
    for queued in run {
        match &queued.bytes {
            None => pending += queued.header.size,
            Some(bytes) => {
                if pending > 0 {
                    buffers.push(copied.split_to(std::mem::take(&mut pending)));
                }
                buffers.push(bytes.clone());
            }
        }
    }
    if pending > 0 {
        buffers.push(copied.split_to(pending));
    }
    buffers
}

/// The offset after the last batch in `bytes`.
fn last_end(bytes: &[u8]) -> Offset {
    let last = Batches::new(bytes).last().expect("a buffer holds batches");
    last.expect("what is written was checked").header().next_offset()
}
