//! The memory that a shard's connections read into.
//!
//! The allocator soon returns freed memory to the kernel, so a new large buffer costs a page fault for every page.
//! This pool keeps an empty handle to each one, and reuses it once the request and its batches have been dropped.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use bytes::BytesMut;

/// The number of bytes to read at a time while the frame's length is unknown.
const SCRATCH_BYTES: usize = 16 << 10;
/// The lengths of the frames whose buffers are reused.
const POOLED_FRAME_SIZES: RangeInclusive<usize> = 64 << 10..=4 << 20;
/// The maximum size of a shard's pool, including buffers in use.
const POOL_BYTES_MAX: usize = 24 << 20;

pub struct FrameBuffers {
    pub(super) scratch: Vec<u8>,
    /// The capacity of each pooled buffer and an empty handle to it. The most recently used is
    /// last.
    handles: VecDeque<(usize, BytesMut)>,
    bytes: usize,
    bytes_max: usize,
}

impl FrameBuffers {
    /// Creates a pool of at most `budget` bytes.
    pub fn new(budget: usize) -> Self {
        let bytes_max = budget.min(POOL_BYTES_MAX);
        Self { scratch: vec![0; SCRATCH_BYTES], handles: VecDeque::new(), bytes: 0, bytes_max }
    }

    /// Returns an empty buffer with a capacity of `len` bytes, or up to an eighth more.
    pub(super) fn take(&mut self, len: usize) -> BytesMut {
        if !POOLED_FRAME_SIZES.contains(&len) {
            return BytesMut::with_capacity(len);
        }
        let capacity = len.next_multiple_of(len.next_power_of_two() / 16);
        let free = self
            .handles
            .iter_mut()
            .rposition(|(size, handle)| *size == capacity && handle.try_reclaim(capacity));
        let mut buffer = match free.and_then(|index| self.handles.remove(index)) {
            Some((_, buffer)) => buffer,
            None if self.bytes + capacity > self.bytes_max => return BytesMut::with_capacity(len),
            None => {
                self.bytes += capacity;
                BytesMut::with_capacity(capacity)
            }
        };
        self.handles.push_back((capacity, buffer.split_to(0)));
        buffer
    }

    /// Empties the pool. Unused buffers are freed now, and the others when their requests are
    /// dropped. Call it periodically, so that the pool shrinks when traffic drops.
    pub fn clear(&mut self) {
        self.handles.clear();
        self.bytes = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::FrameBuffers;

    const LEN: usize = 100_000;

    #[test]
    fn a_buffer_is_reused_only_after_its_last_part_is_dropped() {
        let mut pool = FrameBuffers::new(1 << 20);
        let mut first = pool.take(LEN);
        first.resize(LEN, 1);
        let (address, batch) = (first.as_ptr(), first.split_off(10).freeze());
        drop(first);
        let second = pool.take(LEN);
        assert_ne!(second.as_ptr(), address);
        drop(batch);
        let third = pool.take(LEN + 1);
        assert_eq!((third.as_ptr(), third.len(), pool.handles.len()), (address, 0, 2));
        assert!(third.capacity() > LEN);
    }

    #[test]
    fn the_pool_stays_within_its_budget() {
        let mut pool = FrameBuffers::new(3 * LEN);
        let _used: Vec<_> = (0..10).map(|_| pool.take(LEN)).collect();
        assert_eq!(pool.handles.len(), 2);
    }
}
