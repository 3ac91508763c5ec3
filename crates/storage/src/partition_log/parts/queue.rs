//! The batches that wait to be written.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use engine::capacity::ReleaseSpare;
use engine::log::producers::Undo;
use engine::log::transactions::CompletedTransaction;
use engine::{Now, Offset};
use wire::record::{EndMarker, Header};

use super::producer_state::ProducerState;
use crate::job::WriteJob;
use crate::segment::direct::DirectWriter;

/// A queue of at most this capacity is freed after each write, because there may be thousands of
/// mostly idle logs.
const SMALL_QUEUE_CAPACITY: usize = 4;
/// Smaller batches are copied into a shared buffer, so that they are written as one slice and do
/// not keep their request frames alive.
const COALESCE_BELOW_BYTES: usize = 16 << 10;

/// Prepares a batch that was sliced from a request of `request_bytes` for [`crate::PartitionLog::admit`].
/// The log retains the batch, which keeps the whole request in memory, so a batch that is a small
/// part of its request is copied.
pub fn detach_from_request(batch: BytesMut, request_bytes: usize) -> BytesMut {
    // The log itself copies smaller batches.
    let is_small_part = (COALESCE_BELOW_BYTES..request_bytes / 4).contains(&batch.len());
    if is_small_part { BytesMut::from(&batch[..]) } else { batch }
}

/// A batch that is waiting to be written.
pub(crate) struct QueuedBatch {
    header: Header,
    /// The batch, or `None` if it is the next one in `small_batches`.
    bytes: Option<Bytes>,
    undo: Option<Undo>,
    completed_txn: Option<CompletedTransaction>,
}

impl QueuedBatch {
    pub(crate) fn header(&self) -> &Header {
        &self.header
    }

    /// Returns the transaction that this batch aborts, if it is such a marker.
    pub(crate) fn aborted_txn(&self) -> Option<CompletedTransaction> {
        self.completed_txn.filter(|completed_txn| completed_txn.is_abort)
    }
}

/// A write job whose result has not been applied to the log yet.
pub(crate) struct PooledWrite {
    pub job: WriteJob,
    /// The base offset of the segment that the job creates, if it creates one.
    pub new_base: Option<Offset>,
    /// The number of batches that the job writes, from the front of the queue.
    pub count: usize,
    pub buffers: Vec<Bytes>,
    /// Set if the job bypasses the page cache.
    pub direct: Option<Arc<DirectWriter>>,
}

/// The batches that are admitted but not part of the log yet, in offset order.
///
/// Queueing a batch immediately updates the producer state that the next batch is checked against. So a batch leaves
/// the queue either because it was written, oldest first, or with that update reverted, newest first. At most one job
/// writes batches from the front of the queue, and they stay queued until it is completed.
pub struct WriteQueue {
    batches: Vec<QueuedBatch>,
    /// The concatenated bytes of the small batches whose write has not begun.
    small_batches: Vec<u8>,
    pooled_write: Option<Box<PooledWrite>>,
    /// The wall-clock time of the last append, or of loading the log.
    last_append_ms: i64,
}

impl WriteQueue {
    pub(crate) fn new(now_ms: i64) -> Self {
        Self {
            batches: Vec::new(),
            small_batches: Vec::new(),
            pooled_write: None,
            last_append_ms: now_ms,
        }
    }

    /// Returns the number of queued batches.
    pub fn len(&self) -> usize {
        self.batches.len()
    }

    /// Whether no batch is queued.
    pub fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// Returns the memory that is allocated for the queue, without its large batches.
    pub fn memory_bytes(&self) -> usize {
        self.batches.capacity() * size_of::<QueuedBatch>() + self.small_batches.capacity()
    }

    /// Whether a write job was started, and [`crate::PartitionLog::write`] has not completed it yet.
    pub fn has_write_job(&self) -> bool {
        self.pooled_write.is_some()
    }

    pub(crate) fn batches(&self) -> &[QueuedBatch] {
        &self.batches
    }

    pub(crate) fn last_append_ms(&self) -> i64 {
        self.last_append_ms
    }

    /// Returns the base offset of the segment that the write job creates, if it creates one.
    pub(crate) fn new_segment_base(&self) -> Option<Offset> {
        self.pooled_write.as_ref()?.new_base
    }

    /// Queues a batch and applies it to `producers`. `to_owned` is called if the batch is too large to be copied.
    pub(crate) fn push(
        &mut self,
        (header, marker): (Header, Option<EndMarker>),
        bytes: &[u8],
        to_owned: impl FnOnce() -> Bytes,
        producers: &mut ProducerState,
        now: Now,
    ) {
        assert!(
            self.batches.last().is_none_or(|last| last.header.next_offset() <= header.base_offset),
            "batches are queued in offset order"
        );
        self.last_append_ms = now.wall_ms;
        let (undo, completed_txn) = producers.apply(&header, marker, now).unzip();
        let bytes = if header.size < COALESCE_BELOW_BYTES {
            self.small_batches.extend_from_slice(bytes);
            None
        } else {
            Some(to_owned())
        };
        self.batches.push(QueuedBatch {
            header,
            bytes,
            undo,
            completed_txn: completed_txn.flatten(),
        });
    }

    /// Returns what reverts the queued batches in a copy of the producer state, newest first.
    pub(crate) fn undo_records(&self) -> impl Iterator<Item = Undo> {
        self.batches.iter().rev().filter_map(|queued| queued.undo.clone())
    }

    /// Begins a write of the first `count` batches. Returns one buffer for each sequence of small batches, and one
    /// for each large batch. `will_be_cached` is whether the tail cache keeps them.
    pub(crate) fn take_buffers(&mut self, count: usize, will_be_cached: bool) -> Vec<Bytes> {
        assert!(!self.has_write_job(), "one write runs at a time");
        let small = self.batches[..count].iter().filter(|queued| queued.bytes.is_none());
        let small_bytes = small.map(|queued| queued.header.size).sum();
        let mut small_batches = self.take_small_batches(small_bytes, will_be_cached);
        let mut buffers = Vec::new();
        let mut pending = 0;
        for queued in &self.batches[..count] {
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

    /// Removes the first `len` bytes of the shared buffer, together with its allocation, so that a
    /// log holds no buffer between writes.
    fn take_small_batches(&mut self, len: usize, will_be_cached: bool) -> Bytes {
        let rest = self.small_batches.split_off(len);
        let taken = std::mem::replace(&mut self.small_batches, rest);
        // The tail cache counts only the length.
        let is_oversized = will_be_cached && taken.capacity() > len + len / 4;
        if is_oversized { Bytes::copy_from_slice(&taken) } else { taken.into() }
    }

    /// Records that a job writes the buffers from [`Self::take_buffers`].
    pub(crate) fn submit(&mut self, pooled_write: PooledWrite) {
        assert!(!self.has_write_job(), "one write runs at a time");
        assert!(pooled_write.count <= self.len(), "a job writes queued batches");
        self.pooled_write = Some(Box::new(pooled_write));
    }

    /// Takes the write job. The caller must then remove its batches, as written or as unwritten.
    pub(crate) fn take_pooled_write(&mut self) -> Option<PooledWrite> {
        self.pooled_write.take().map(|pooled_write| *pooled_write)
    }

    /// Removes the first `count` batches, which were written inline. A busy log keeps the allocation.
    pub(crate) fn remove_written(&mut self, count: usize) {
        if self.batches.capacity() <= SMALL_QUEUE_CAPACITY {
            return self.remove_written_and_free(count);
        }
        self.batches.drain(..count);
        self.batches.release_spare();
        self.assert_no_stray_bytes();
    }

    /// Removes the first `count` batches, which were written, and frees their part of the queue.
    pub(crate) fn remove_written_and_free(&mut self, count: usize) {
        self.batches = self.batches.drain(count..).collect();
        self.assert_no_stray_bytes();
    }

    fn assert_no_stray_bytes(&self) {
        assert!(
            !self.is_empty() || self.small_batches.is_empty(),
            "the shared buffer holds only queued batches"
        );
    }

    /// Removes the batches that no job writes, for which no request is waiting any more.
    pub(crate) fn discard_unsubmitted(&mut self, producers: &mut ProducerState) {
        let submitted = self.pooled_write.as_ref().map_or(0, |pooled_write| pooled_write.count);
        for undo in self.batches.drain(submitted..).rev().filter_map(|queued| queued.undo) {
            producers.undo(undo);
        }
        self.small_batches = Vec::new();
        self.batches.release_spare();
    }

    /// Removes all batches after a failed write. Their producers will retry them.
    pub(crate) fn reject_all(&mut self, producers: &mut ProducerState) {
        assert!(!self.has_write_job(), "the write has ended");
        for queued in std::mem::take(&mut self.batches).into_iter().rev() {
            if let Some(undo) = queued.undo {
                producers.undo_and_reject(undo, &queued.header, self.last_append_ms);
            }
        }
        self.small_batches = Vec::new();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use wire::record::filter::gap_batch;

    use super::*;

    /// Queues a batch of `size` bytes, all of which are `offset`, from a producer with that ID.
    fn push(queue: &mut WriteQueue, producers: &mut ProducerState, offset: u8, size: usize) {
        let empty = Header::parse(&gap_batch(offset.into(), 1, 0)).unwrap();
        let header = Header {
            size,
            producer_id: offset.into(),
            producer_epoch: 0,
            base_sequence: 0,
            record_count: 1,
            ..empty
        };
        let bytes = Bytes::from(vec![offset; size]);
        let now = Now { wall_ms: 0, tick: Duration::ZERO };
        queue.push((header, None), &bytes, || bytes.clone(), producers, now);
    }

    #[test]
    fn neighboring_small_batches_share_a_buffer() {
        let (mut queue, mut producers) = (WriteQueue::new(0), ProducerState::empty());
        for (offset, size) in (0..).zip([1, 2, COALESCE_BELOW_BYTES, 1, 2]) {
            push(&mut queue, &mut producers, offset, size);
        }
        let large = vec![2; COALESCE_BELOW_BYTES];
        assert_eq!(queue.take_buffers(4, false), [vec![0, 1, 1], large, vec![3]]);
        queue.remove_written(4);
        assert_eq!(queue.take_buffers(1, false), [vec![4, 4]]);
    }

    #[test]
    fn discarding_reverts_only_the_unwritten_batches() {
        let (mut queue, mut producers) = (WriteQueue::new(0), ProducerState::empty());
        (0..3).for_each(|offset| push(&mut queue, &mut producers, offset, 10));
        queue.take_buffers(1, false);
        queue.remove_written(1);
        queue.discard_unsubmitted(&mut producers);
        assert!(queue.is_empty());
        assert_eq!(producers.get().iter().map(|(id, _)| id).collect::<Vec<_>>(), [0]);
    }
}
