//! The append path. Each batch is validated, assigned offsets and queued; one write then appends
//! the whole queue.
//!
//! Queueing a batch immediately updates the sequence numbers and offsets that the next batch is
//! checked against. A failed write must revert those updates, so every queued batch carries an undo
//! record.

use std::io;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use engine::capacity::ReleaseSpare;
use engine::log::AdmitError;
use engine::log::admit::{self, Origin};
use engine::log::producers::{Producers, SequenceCheck, Undo};
use engine::log::roll::{self, IncomingBatch};
use engine::log::snapshot;
use engine::log::transactions::CompletedTransaction;
use engine::{LeaderEpoch, Now, Offset};
use wire::record::{Batch, Batches, EndMarker, Header, batch};
use world::File;

use super::{AppendInfo, PartitionLog, WriteSummary};
use crate::error::{AppendError, is_full};
use crate::job::write::create_empty;
use crate::journal::{self, DurableBy};
use crate::recover;
use crate::segment::scan::end_marker;
use crate::segment::{Segment, name};

/// A queue of at most this capacity is freed after each write, because there may be thousands of
/// mostly idle logs.
const SMALL_QUEUE_CAPACITY: usize = 4;
/// Smaller batches are copied into a shared buffer, so that they are written as one slice and do
/// not keep their request frames alive.
const COALESCE_BELOW_BYTES: usize = 16 << 10;

/// Prepares a batch that was sliced from a request of `request_bytes` for [`PartitionLog::admit`].
/// The log retains the batch, which keeps the whole request in memory, so a batch that is a small
/// part of its request is copied.
pub fn detach_from_request(batch: BytesMut, request_bytes: usize) -> BytesMut {
    // The log itself copies smaller batches.
    let is_small_part = (COALESCE_BELOW_BYTES..request_bytes / 4).contains(&batch.len());
    if is_small_part { BytesMut::from(&batch[..]) } else { batch }
}

/// A batch that is waiting to be written.
pub(super) struct QueuedBatch {
    pub(super) header: Header,
    /// The batch, or `None` if it is the next one in `small_batches`.
    pub(super) bytes: Option<Bytes>,
    undo: Option<Undo>,
    completed_txn: Option<CompletedTransaction>,
}

/// Parses a client's records. Its retries would take a panic to each next leader.
fn reject_on_panic<T>(parse: impl FnOnce() -> Result<T, AdmitError>) -> Result<T, AdmitError> {
    std::panic::catch_unwind(std::panic::AssertUnwindSafe(parse)).unwrap_or_else(|_| {
        let message = "the check of this batch has panicked".to_owned();
        Err(AdmitError::InvalidRecord { message, record_errors: Vec::new() })
    })
}

impl PartitionLog {
    /// Validates one batch from a producer or coordinator, assigns its offsets, and queues it for
    /// the next write.
    ///
    /// `bytes` must be exactly one batch. Its header is updated in place, and a large batch is kept
    /// without copying.
    ///
    /// # Errors
    /// Fails if the batch is rejected. Nothing is queued in that case.
    pub fn admit(
        &mut self,
        mut bytes: BytesMut,
        origin: Origin,
        epoch: LeaderEpoch,
        now: Now,
    ) -> Result<AppendInfo, AppendError> {
        self.check_in_service()?;
        let validated =
            reject_on_panic(|| admit::admit(&mut bytes, origin, &self.config, now.wall_ms))?;
        if let SequenceCheck::Duplicate(original) = self.producers.check(&validated.header)? {
            let with_append_time = validated.append_time_ms.is_some();
            return Ok(AppendInfo {
                base_offset: original.base_offset(),
                last_offset: original.last_offset,
                append_time_ms: with_append_time.then_some(original.timestamp),
                is_duplicate: true,
            });
        }
        if origin.is_client()
            && let Some(recompressed) =
                reject_on_panic(|| admit::recompress(&bytes, &validated, &self.config))?
        {
            bytes = recompressed;
        }
        let base_offset = self.queued_end();
        batch::set_offset_and_epoch(&mut bytes, base_offset, epoch.0);
        let parsed = Batch::parse(&bytes).map_err(AdmitError::Corrupt)?;
        let (header, marker) = (*parsed.header(), end_marker(&parsed));
        if let Some(marker) = marker {
            self.producers.check_marker(&header, marker)?;
        }
        let bytes = bytes.freeze();
        self.enqueue(header, marker, &bytes, || bytes.clone(), now);
        Ok(AppendInfo {
            base_offset,
            last_offset: header.last_offset(),
            append_time_ms: validated.append_time_ms,
            is_duplicate: false,
        })
    }

    /// Records that a producer's batch was rejected temporarily, regardless of its content. The
    /// producer will retry it, and its later batches must not be accepted before that.
    pub fn record_rejected(&mut self, header: &Header, now: Now) {
        self.reserve_producer(header);
        self.producers.on_rejected(header, now.wall_ms);
    }

    /// Initializes the producer state of an empty log with the rejections that were recorded before
    /// the log existed. See [`Self::record_rejected`].
    pub fn seed_producers(&mut self, producers: Producers) {
        self.producers = producers;
        self.producer_share.enforce_limit(&mut self.producers);
    }

    /// Reserves a budget entry for the batch's producer, if the producer is new.
    fn reserve_producer(&mut self, header: &Header) {
        if header.has_producer() && self.producers.get(header.producer_id).is_none() {
            self.producer_share.reserve_one(&mut self.producers);
        }
    }

    /// Queues batches fetched from the leader, keeping their offsets and epochs. Returns the log
    /// end offset after the next write.
    ///
    /// A partial batch at the end is ignored. The others are copied, because the fetch response
    /// holds data for many partitions and should not stay in memory until the slowest of them
    /// releases it.
    ///
    /// # Errors
    /// Fails if a batch is corrupt or does not continue the log. The batches before it stay queued.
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
        to_owned: impl Fn(&[u8]) -> Bytes,
        now: Now,
    ) -> Result<Offset, AppendError> {
        self.check_in_service()?;
        for parsed in Batches::new(batches) {
            let parsed = match parsed {
                Ok(parsed) => parsed,
                Err(wire::record::BatchError::Truncated { .. }) => break,
                Err(error) => return Err(AdmitError::Corrupt(error).into()),
            };
            parsed.verify().map_err(AdmitError::Corrupt)?;
            let header = *parsed.header();
            let expected = self.queued_end();
            let found = header.base_offset;
            let is_in_order = found >= expected || self.starts_within(&header);
            if !is_in_order || header.last_offset_delta < 0 {
                return Err(AppendError::NotContiguous { expected, found });
            }
            if found > expected {
                // The leader's log is or was compacted.
                self.allow_gaps();
            }
            let current = self.queued_epoch();
            if header.leader_epoch < current {
                return Err(AppendError::StaleLeaderEpoch { current, found: header.leader_epoch });
            }
            self.enqueue(
                header,
                end_marker(&parsed),
                parsed.bytes(),
                || to_owned(parsed.bytes()),
                now,
            );
        }
        Ok(self.queued_end())
    }

    /// Whether the log is empty and its end offset is not past this batch. The earlier records of
    /// the batch were deleted or are in remote storage, but the leader sends the complete batch.
    fn starts_within(&self, header: &Header) -> bool {
        let is_empty = self.queue.is_empty() && self.size_bytes() == 0;
        is_empty && header.last_offset() >= self.state.end()
    }

    /// Returns the number of batches queued for the next write.
    pub fn queued_batches(&self) -> usize {
        self.queue.len()
    }

    /// Returns the memory that is allocated for the queue, without its large batches.
    pub fn queue_memory_bytes(&self) -> usize {
        self.queue.capacity() * size_of::<QueuedBatch>() + self.small_batches.capacity()
    }

    /// Returns the number of bytes queued for the next write.
    pub fn queued_bytes(&self) -> usize {
        self.queue.iter().map(|queued| queued.header.size).sum()
    }

    /// Writes all queued batches, with one call per affected segment. After [`Self::write_job`], it
    /// only completes that job.
    ///
    /// # Errors
    /// After an error, [`engine::log::LogState::end`] is the log end offset, and the caller must
    /// treat all queued batches as failed. A full disk leaves the log online; any other error takes
    /// it offline.
    pub fn write(&mut self, now: Now) -> Result<WriteSummary, AppendError> {
        if let Some(pooled_write) = self.pooled_write.take() {
            return self.complete(*pooled_write, now);
        }
        let mut summary = WriteSummary { end: self.state.end(), ..WriteSummary::default() };
        if self.queue.is_empty() {
            return Ok(summary);
        }
        let mut queue = std::mem::take(&mut self.queue);
        let mut small_batches = self.take_small_batches(self.small_batches.len());
        let mut first = 0;
        while first < queue.len() {
            let outcome = self.write_run(&queue[first..], &mut small_batches, now, &mut summary);
            match outcome {
                Ok(count) => first += count,
                Err(error) => return Err(self.roll_back(&queue[first..], &error)),
            }
        }
        if queue.capacity() > SMALL_QUEUE_CAPACITY {
            queue.clear();
            queue.release_spare();
            self.queue = queue;
        }
        summary.end = self.state.end();
        Ok(summary)
    }

    pub(super) fn check_in_service(&self) -> Result<(), AppendError> {
        match &self.failure {
            None => Ok(()),
            Some(reason) => Err(AppendError::Failed(reason.clone())),
        }
    }

    /// Returns the log end offset after the queued batches are written.
    pub fn queued_end(&self) -> Offset {
        self.queue.last().map_or(self.state.end(), |last| last.header.next_offset())
    }

    fn queued_epoch(&self) -> i32 {
        match self.queue.last() {
            Some(last) => last.header.leader_epoch,
            None => self.latest_epoch().map_or(-1, |epoch| epoch.0),
        }
    }

    pub(super) fn enqueue(
        &mut self,
        header: Header,
        marker: Option<EndMarker>,
        bytes: &[u8],
        to_owned: impl FnOnce() -> Bytes,
        now: Now,
    ) {
        self.last_append_ms = now.wall_ms;
        self.reserve_producer(&header);
        let applied = self.producers.apply(&header, marker, now.wall_ms);
        let (undo, completed_txn) =
            applied.map_or((None, None), |(undo, completed_txn)| (Some(undo), completed_txn));
        let bytes = if header.size < COALESCE_BELOW_BYTES {
            self.small_batches.extend_from_slice(bytes);
            None
        } else {
            Some(to_owned())
        };
        self.queue.push(QueuedBatch { header, bytes, undo, completed_txn });
    }

    /// Removes the first `len` bytes of the shared buffer, together with its allocation, so that a
    /// log holds no buffer between writes.
    pub(super) fn take_small_batches(&mut self, len: usize) -> Bytes {
        let rest = self.small_batches.split_off(len);
        let taken = std::mem::replace(&mut self.small_batches, rest);
        // The tail cache counts only the length.
        let is_oversized = self.has_readers && taken.capacity() > len + len / 4;
        if is_oversized { Bytes::copy_from_slice(&taken) } else { taken.into() }
    }

    /// Writes the leading batches that fit into the active segment, or into a new one. Returns
    /// their number.
    fn write_run(
        &mut self,
        queue: &[QueuedBatch],
        small_batches: &mut Bytes,
        now: Now,
        summary: &mut WriteSummary,
    ) -> io::Result<usize> {
        let (new_base, count) = self.plan_run(queue, now);
        if let Some(base) = new_base {
            self.roll_segment(base, queue, now)?;
            summary.rolled += 1;
        }
        let run = &queue[..count];
        let mut remaining = small_batches.clone();
        let buffers = collect_buffers(run, &mut remaining);
        let durable_by = self.write_buffers(&buffers)?;
        *small_batches = remaining;
        summary.bytes += buffers.iter().map(Bytes::len).sum::<usize>();
        self.apply_run(run, buffers, durable_by, now);
        Ok(count)
    }

    /// Returns the base offset of a new segment if the first batch needs one, and how many batches fit its segment.
    pub(super) fn plan_run(&self, queue: &[QueuedBatch], now: Now) -> (Option<Offset>, usize) {
        let needs_roll = |segment: &Segment, pending_bytes: usize, header: &Header| {
            let incoming = IncomingBatch {
                size: header.size,
                last_offset: header.last_offset(),
                max_timestamp: header.max_timestamp,
            };
            let active =
                segment.roll_params(pending_bytes as u64, self.config.index_interval_bytes);
            roll::must_roll(&active, &incoming, &self.config, now.wall_ms)
        };
        let must_roll = self.is_roll_requested();
        let Some(QueuedBatch { header: first, .. }) = queue.first() else {
            return (must_roll.then(|| self.state.end()), 0);
        };
        let count_fitting = |segment: &Segment| {
            let (mut count, mut size) = (1, first.size);
            while let Some(next) = queue.get(count)
                && !needs_roll(segment, size, &next.header)
            {
                size += next.header.size;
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
                (None, count_fitting(active))
            }
            Some(_) | None => {
                let base = self.new_segment_base(first);
                (Some(base), count_fitting(&Segment::new(base, now.wall_ms)))
            }
        }
    }

    /// Returns the base offset for a new segment that starts with the batch `first`.
    ///
    /// This is normally the end of the previous segment, even if the batch starts later, as in a
    /// replica of a compacted log. A gap between segments would look like data that was lost in a
    /// power failure, or that is only in remote storage.
    fn new_segment_base(&self, first: &Header) -> Offset {
        let end = self.state.end();
        let would_overflow = first.last_offset() - end > i64::from(i32::MAX);
        if would_overflow { first.base_offset } else { first.base_offset.min(end) }
    }

    fn write_buffers(&mut self, buffers: &[Bytes]) -> io::Result<DurableBy> {
        let active = self.segments.back_mut().expect("the caller created a segment");
        active.trim(&*self.disk, &self.dir)?;
        let file = active.open(&*self.disk, &self.dir)?;
        let Segment { base, size, .. } = *active;
        let target = self.journal_target(base, size, buffers.iter().map(Bytes::len).sum());
        journal::append(&*file, target.as_ref(), size, buffers)
    }

    /// Adds a run of batches to the log's state, after they were written to the file.
    pub(super) fn apply_run(
        &mut self,
        run: &[QueuedBatch],
        buffers: Vec<Bytes>,
        durable_by: DurableBy,
        now: Now,
    ) {
        let interval = self.config.index_interval_bytes;
        let base = self.state.end();
        let active = self.segments.back_mut().expect("the caller wrote to a segment");
        active.last_modified_ms = now.wall_ms;
        if active.size == 0 {
            // The segment may have been created long before its first record.
            let timestamp = run.first().map(|first| first.header.max_timestamp);
            let written_ms =
                timestamp.filter(|ms| self.is_catching_up && (0..now.wall_ms).contains(ms));
            active.created_ms = written_ms.unwrap_or(now.wall_ms);
        }
        for queued in run {
            let gap = active.end..queued.header.base_offset;
            if self.has_readers && active.direct.is_none() {
                active.cache.add(active.size, &queued.header);
            }
            active.record_batch(&queued.header, interval);
            if let Some(completed_txn) =
                queued.completed_txn.filter(|completed_txn| completed_txn.is_abort)
            {
                active.txn_index.push(completed_txn.into());
            }
            let epoch = LeaderEpoch(queued.header.leader_epoch);
            if epoch.0 >= 0 {
                if !gap.is_empty() {
                    self.flush_state.epochs_dirty |= self.epochs.remove_in_gap(gap, epoch);
                }
                let from = queued.header.base_offset.max(base);
                self.flush_state.epochs_dirty |= self.epochs.assign(epoch, from);
            }
            self.flush_state.bytes_since_snapshot += queued.header.size as u64;
        }
        self.durable.on_append(
            active.end,
            buffers.iter().map(Bytes::len).sum(),
            durable_by == DurableBy::Journal,
        );
        let mut from = base;
        for bytes in buffers {
            let end = end_offset_of(&bytes);
            self.tail.push(from, end, bytes);
            from = end;
        }
        if !self.has_readers {
            self.tail.trim(0);
        }
        self.state.append(active.end);
        assert!(from == self.state.end(), "the buffers must cover the run");
    }

    /// Rolls a new segment at `base`. If there is an active segment, it is sealed, and a snapshot
    /// is taken of the producer state before the batches in `queue`.
    pub(super) fn roll_segment(
        &mut self,
        base: Offset,
        queue: &[QueuedBatch],
        now: Now,
    ) -> io::Result<()> {
        if self.segments.is_empty() {
            self.create_dir()?;
        }
        self.drop_empty_segment(base)?;
        if let Some(active) = self.segments.back_mut() {
            active.trim(&*self.disk, &self.dir)?;
        }
        let file = self.create_log_file(base)?;
        self.add_segment(base, file, queue, now.wall_ms);
        Ok(())
    }

    /// Encodes a producer snapshot without the effects of the batches in `queue`.
    pub(super) fn snapshot_before(&self, queue: &[QueuedBatch]) -> Vec<u8> {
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
        queue: &[QueuedBatch],
        now_ms: i64,
    ) {
        if let Some(sealed) = self.segments.back_mut() {
            sealed.update_time_index();
            self.flush_state.pending_snapshots.push((base, self.snapshot_before(queue)));
            self.flush_state.last_snapshot_offset = base;
            self.flush_state.bytes_since_snapshot = 0;
        }
        let mut segment = Segment::new(base, now_ms);
        segment.file = Some(file);
        if self.segments.is_empty() {
            // Most logs have one segment, and the deque would allocate four.
            self.segments.reserve_exact(1);
        }
        self.segments.push_back(segment);
    }

    /// Deletes the last segment if it is empty and its base offset is not `next_base`.
    pub(super) fn drop_empty_segment(&mut self, next_base: Offset) -> io::Result<()> {
        let is_unused = |last: &Segment| last.size == 0 && last.base != next_base;
        if self.segments.back().is_some_and(is_unused)
            && let Some(unused) = self.segments.pop_back()
        {
            self.flush_state.dir_dirty = true;
            self.flush_state.pending_snapshots.retain(|(offset, _)| *offset != unused.base);
            recover::remove_segment(&*self.disk, &self.dir, unused.base)?;
        }
        Ok(())
    }

    /// Creates the empty file of a segment with the base offset `base`.
    pub(super) fn create_log_file(&mut self, base: Offset) -> io::Result<Arc<dyn File>> {
        let file = create_empty(&*self.disk, &name::file(&self.dir, base, name::LOG))?;
        self.flush_state.dir_dirty = true;
        Ok(file)
    }

    pub(super) fn create_dir(&mut self) -> io::Result<()> {
        self.disk.create_dir_all(&self.dir)?;
        self.metadata_file.create(&*self.disk, &self.dir, self.topic_id)?;
        self.mark_dir_created();
        Ok(())
    }

    pub(super) fn mark_dir_created(&mut self) {
        self.flush_state.parent_dirty = true;
        self.flush_state.dir_dirty = true;
        self.flush_state.epochs_dirty |= !self.epochs.starts().is_empty();
    }

    /// Discards the queued batches, for which no request is waiting any more.
    pub fn discard_queued(&mut self) {
        self.revert_pooled_write();
        self.discard_unsubmitted();
    }

    /// As [`Self::discard_queued`], but never blocks: the batches of a write job stay queued.
    /// Returns whether there is such a job, which [`Self::write`] has to complete.
    pub fn discard_unsubmitted(&mut self) -> bool {
        let submitted_count = self.pooled_write.as_ref().map(|pooled_write| pooled_write.count);
        for queued in self.queue.drain(submitted_count.unwrap_or(0)..).rev() {
            if let Some(undo) = queued.undo {
                self.producers.undo(undo);
            }
        }
        self.small_batches = Vec::new();
        self.queue.release_spare();
        submitted_count.is_some()
    }

    /// Reverts the effects of `queue` on the producer state, and truncates any partially written
    /// bytes.
    pub(super) fn roll_back(&mut self, queue: &[QueuedBatch], error: &io::Error) -> AppendError {
        for queued in queue.iter().rev() {
            if let Some(undo) = &queued.undo {
                self.producers.undo(undo.clone());
                self.producers.on_rejected(&queued.header, self.last_append_ms);
            }
        }
        // An empty segment that starts after a gap would prevent appending the gap's records, which
        // another leader may have.
        let mut truncate_result = self.drop_empty_segment(self.state.end());
        let mut path = self.dir.clone();
        if let Some(active) = self.segments.back_mut() {
            path = name::file(&self.dir, active.base, name::LOG);
            active.was_trimmed = true;
            active.indexes_synced = false;
            if let Some(file) = &active.file {
                truncate_result = truncate_result.and(file.set_len(active.size));
            }
        }
        if let Err(error) = truncate_result {
            self.fail(&format!("cannot truncate {} after a failed write: {error}", path.display()));
        }
        if is_full(error) && self.failure.is_none() {
            return AppendError::DiskFull { path };
        }
        self.fail(&format!("cannot write {}: {error}", path.display()));
        AppendError::Failed(self.failure.clone().unwrap_or_default())
    }
}

/// Returns the buffers of a run: one for each sequence of small batches, and one for each large
/// batch. The bytes used are consumed from `small_batches`.
pub(super) fn collect_buffers(run: &[QueuedBatch], small_batches: &mut Bytes) -> Vec<Bytes> {
    let mut buffers = Vec::new();
    let mut pending = 0;
    for queued in run {
        match &queued.bytes {
            None => pending += queued.header.size,
            Some(bytes) => {
                if pending > 0 {
                    buffers.push(small_batches.split_to(std::mem::take(&mut pending)));
                }
                buffers.push(bytes.clone());
            }
        }
    }
    if pending > 0 {
        buffers.push(small_batches.split_to(pending));
    }
    buffers
}

/// Returns the offset after the last batch in `bytes`.
fn end_offset_of(bytes: &[u8]) -> Offset {
    let last = Batches::new(bytes).last().expect("a buffer has at least one batch");
    last.expect("written batches were validated").header().next_offset()
}
