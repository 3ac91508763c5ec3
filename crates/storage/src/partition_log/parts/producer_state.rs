//! The state of a log's idempotent producers, its memory budget and its snapshots.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use engine::log::producers::Undo;
use engine::log::transactions::CompletedTransaction;
use engine::log::{Producers, snapshot};
use engine::{Now, Offset};
use wire::record::{EndMarker, Header};

use super::dir::PartitionDir;
use crate::producer_budget::ProducerShare;
use crate::recover;
use crate::segment::{Segment, name};

/// A snapshot is taken after this many bytes even without a roll, which bounds the replay at startup.
const SNAPSHOT_EVERY_BYTES: u64 = 64 << 20;

/// The offset and the content of a producer snapshot.
pub(crate) type Snapshot = (Offset, Vec<u8>);

/// A log's producers, including the effects of its queued batches.
///
/// A producer enters only through the log's share of the memory budget. A snapshot describes written batches only, and
/// counts as missing from the disk until the flush that took it has completed.
pub struct ProducerState {
    producers: Producers,
    share: ProducerShare,
    snapshots: Snapshots,
}

#[derive(Clone)]
struct Snapshots {
    /// The snapshots that wait for the next flush, oldest first.
    pending: Vec<Snapshot>,
    /// The offset of the first snapshot that the running flush writes.
    in_flight: Option<Offset>,
    last_offset: Offset,
    /// The number of bytes appended since the last snapshot.
    bytes_since_last: u64,
}

impl Snapshots {
    fn new(last_offset: Offset, pending: Vec<Snapshot>) -> Self {
        Self { pending, in_flight: None, last_offset, bytes_since_last: 0 }
    }
}

impl ProducerState {
    /// `missing` are the snapshots that the directory lacks.
    pub(crate) fn new(
        producers: Producers,
        share: ProducerShare,
        last_snapshot_offset: Offset,
        missing: Vec<Snapshot>,
    ) -> Self {
        let snapshots = Snapshots::new(last_snapshot_offset, missing);
        let mut state = Self { producers: Producers::default(), share, snapshots };
        state.replace(producers);
        state
    }

    pub(crate) fn get(&self) -> &Producers {
        &self.producers
    }

    fn replace(&mut self, producers: Producers) {
        self.producers = producers;
        self.share.enforce_limit(&mut self.producers);
    }

    /// Reserves a budget entry for the batch's producer, if the producer is new.
    fn reserve(&mut self, header: &Header) {
        if header.has_producer() && self.producers.get(header.producer_id).is_none() {
            self.share.reserve_one(&mut self.producers);
        }
    }

    /// See [`Producers::apply`].
    pub(crate) fn apply(
        &mut self,
        header: &Header,
        marker: Option<EndMarker>,
        now: Now,
    ) -> Option<(Undo, Option<CompletedTransaction>)> {
        self.reserve(header);
        self.producers.apply(header, marker, now.wall_ms)
    }

    /// Reverts the last applied batch, for which no request is waiting any more.
    pub(crate) fn undo(&mut self, undo: Undo) {
        self.producers.undo(undo);
    }

    /// Reverts the last applied batch, whose write has failed. Its producer will retry it.
    pub(crate) fn undo_and_reject(&mut self, undo: Undo, header: &Header, now_ms: i64) {
        self.producers.undo(undo);
        self.producers.on_rejected(header, now_ms);
    }

    /// Records that a producer's batch was rejected temporarily, regardless of its content. The
    /// producer will retry it, and its later batches must not be accepted before that.
    pub fn record_rejected(&mut self, header: &Header, now: Now) {
        self.reserve(header);
        self.producers.on_rejected(header, now.wall_ms);
    }

    pub(crate) fn commit(&mut self, high_watermark: Offset) {
        self.producers.commit(high_watermark);
    }

    /// Removes the producers that have been idle for `expiration_ms`, or that exceed the memory budget.
    pub fn expire(&mut self, expiration_ms: i64, now: Now) {
        self.producers.expire(expiration_ms, now.wall_ms);
        self.share.enforce_limit(&mut self.producers);
    }

    pub(crate) fn on_written(&mut self, bytes: usize) {
        self.snapshots.bytes_since_last += bytes as u64;
    }

    /// Whether so much was written since the last snapshot that the next flush should have one.
    pub(crate) fn is_snapshot_due(&self) -> bool {
        self.snapshots.bytes_since_last >= SNAPSHOT_EVERY_BYTES
    }

    pub(crate) fn last_snapshot_offset(&self) -> Offset {
        self.snapshots.last_offset
    }

    /// Takes a snapshot for the next flush. `unwritten` reverts the queued batches, newest first.
    pub(crate) fn take_snapshot(&mut self, offset: Offset, unwritten: impl Iterator<Item = Undo>) {
        let mut producers = self.producers.clone();
        unwritten.for_each(|undo| producers.undo(undo));
        self.snapshots.pending.push((offset, snapshot::encode(&producers)));
        self.snapshots.last_offset = offset;
        self.snapshots.bytes_since_last = 0;
    }

    /// Drops the pending snapshot for a segment that was removed again.
    pub(crate) fn discard_snapshot(&mut self, offset: Offset) {
        self.snapshots.pending.retain(|(pending, _)| *pending != offset);
    }

    /// Whether snapshots are waiting for a flush. Until its snapshot is written, a segment is
    /// neither uploaded nor deleted by local retention.
    pub fn has_pending_snapshots(&self) -> bool {
        !self.snapshots.pending.is_empty()
    }

    /// Returns the offset up to which all snapshots are on disk. The snapshot at a segment's end is
    /// written by the first flush after the roll.
    pub(crate) fn snapshotted_offset(&self) -> Offset {
        let first_missing = self.snapshots.in_flight.or(self.first_pending());
        first_missing.map_or(Offset::MAX, |offset| offset - 1)
    }

    fn first_pending(&self) -> Option<Offset> {
        self.snapshots.pending.first().map(|(offset, _)| *offset)
    }

    /// Returns the snapshots that a flush must write.
    pub(crate) fn begin_flush(&mut self) -> Vec<Snapshot> {
        assert!(self.snapshots.in_flight.is_none(), "one flush runs at a time");
        self.snapshots.in_flight = self.first_pending();
        std::mem::take(&mut self.snapshots.pending)
    }

    pub(crate) fn complete_flush(&mut self) {
        self.snapshots.in_flight = None;
    }

    /// Returns the copy that a truncation job updates. It counts against no budget until [`Self::adopt`].
    pub(crate) fn copy_for_truncation(&self) -> Self {
        assert!(self.snapshots.in_flight.is_none(), "a log is not truncated during a flush");
        let share = ProducerShare::new(Arc::default());
        Self { producers: self.producers.clone(), share, snapshots: self.snapshots.clone() }
    }

    pub(crate) fn adopt(&mut self, copy: Self) {
        self.snapshots = copy.snapshots;
        self.replace(copy.producers);
    }

    /// Starts again with `producers`, in an empty log at `end`.
    pub(crate) fn reset(&mut self, producers: Producers, end: Offset) {
        self.snapshots = Snapshots::new(end, Vec::new());
        self.replace(producers);
    }

    /// Removes the snapshots beyond a truncation to `end`, and rebuilds the producers from the remaining ones and
    /// from `segments`. Performs blocking I/O.
    pub(crate) fn reload(
        &mut self,
        dir: &PartitionDir,
        segments: &VecDeque<Segment>,
        end: Offset,
        high_watermark: Offset,
        now_ms: i64,
    ) -> io::Result<()> {
        let (disk, path) = (&**dir.disk(), dir.path());
        for (offset, bytes) in self.snapshots.pending.drain(..).filter(|(offset, _)| *offset <= end)
        {
            disk.write_atomic(&dir.file(offset, name::SNAPSHOT), &bytes)?;
        }
        let mut stored = recover::list_snapshots(disk, path)?;
        recover::prune_snapshots(disk, path, &mut stored, segments)?;
        self.snapshots.last_offset = stored.last().copied().unwrap_or(0);
        // Truncation cannot add producers, so an empty state needs no reload.
        if !self.producers.is_empty() {
            let mut loaded = recover::load_producers(disk, path, &stored, segments, now_ms)?;
            loaded.producers.commit(high_watermark);
            self.snapshots.pending = loaded.missing_snapshots;
            self.replace(loaded.producers);
        }
        Ok(())
    }
}

#[cfg(test)]
impl ProducerState {
    pub(super) fn empty() -> Self {
        Self::new(Producers::default(), ProducerShare::new(Arc::default()), 0, Vec::new())
    }
}

#[cfg(test)]
mod tests {
    use std::iter;

    use super::*;

    #[test]
    fn snapshot_counts_as_missing_until_its_flush_completes() {
        let mut state = ProducerState::empty();
        assert_eq!(state.snapshotted_offset(), Offset::MAX);
        state.take_snapshot(10, iter::empty());
        assert_eq!(state.snapshotted_offset(), 9);
        assert_eq!(state.begin_flush().len(), 1);
        state.take_snapshot(20, iter::empty());
        assert_eq!(state.snapshotted_offset(), 9);
        state.complete_flush();
        assert_eq!(state.snapshotted_offset(), 19);
    }
}
