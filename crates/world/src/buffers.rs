//! A pool of read buffers. Touching freshly allocated memory costs more than the read itself.

use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;

/// A pool of equally sized read buffers. [`BufferPool::release_idle`] frees those that stay unused.
pub struct BufferPool {
    /// The size of each buffer in bytes.
    size: usize,
    /// The maximum number of idle buffers to keep.
    idle_max: usize,
    idle: Mutex<IdleBuffers>,
}

#[derive(Default)]
struct IdleBuffers {
    buffers: Vec<Vec<u8>>,
    /// The lowest number of idle buffers since the last `release_idle`. That many were never
    /// needed.
    low_watermark: usize,
}

/// A buffer for one read. It returns to its pool when it is dropped, or when the last `Bytes` made
/// from it is.
pub struct Buffer {
    bytes: Vec<u8>,
    /// The pool to return to, if the buffer is pooled.
    pool: Option<Arc<BufferPool>>,
}

impl BufferPool {
    /// Creates a pool of buffers of `size` bytes, which keeps at most `idle_max` idle ones.
    pub fn new(size: usize, idle_max: usize) -> Arc<Self> {
        Arc::new(Self { size, idle_max, idle: Mutex::default() })
    }

    /// Returns a buffer of at least `len` bytes with arbitrary content. A request for less than a
    /// quarter of the pool's buffer size gets its own allocation, so that a few bytes waiting for a
    /// slow consumer do not pin a whole buffer.
    pub fn acquire(self: &Arc<Self>, len: usize) -> Buffer {
        if !(self.size / 4..=self.size).contains(&len) {
            return Buffer { bytes: vec![0; len], pool: None };
        }
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        let reused = idle.buffers.pop();
        idle.low_watermark = idle.low_watermark.min(idle.buffers.len());
        drop(idle);
        let bytes = reused.unwrap_or_else(|| vec![0; self.size]);
        Buffer { bytes, pool: Some(Arc::clone(self)) }
    }

    /// Frees the buffers that were not needed since the last call. Cheap; call it every few
    /// seconds.
    pub fn release_idle(&self) {
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        let keep = idle.buffers.len() - idle.low_watermark;
        idle.buffers.truncate(keep);
        idle.low_watermark = keep;
    }

    fn recycle(&self, bytes: Vec<u8>) {
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        if idle.buffers.len() < self.idle_max {
            idle.buffers.push(bytes);
        }
    }
}

impl Buffer {
    /// Writes `bytes` at `position`. A write past the end grows the buffer, which then no longer
    /// returns to the pool.
    pub fn write_at(&mut self, position: usize, bytes: &[u8]) {
        let end = position + bytes.len();
        if end > self.bytes.len() {
            self.pool = None;
            self.bytes.resize(end.next_power_of_two(), 0);
        }
        self.bytes[position..end].copy_from_slice(bytes);
    }

    /// Converts the buffer into `Bytes`. It returns to the pool when the last reference is dropped.
    pub fn into_bytes(self) -> Bytes {
        Bytes::from_owner(self)
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl AsMut<[u8]> for Buffer {
    fn as_mut(&mut self) -> &mut [u8] {
        &mut self.bytes
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        if let Some(pool) = self.pool.take() {
            pool.recycle(std::mem::take(&mut self.bytes));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::BufferPool;

    const SIZE: usize = 1000;

    fn idle_count(pool: &BufferPool) -> usize {
        pool.idle.lock().unwrap().buffers.len()
    }

    #[test]
    fn buffer_returns_to_the_pool_with_its_last_reference() {
        let pool = BufferPool::new(SIZE, 4);
        let bytes = pool.acquire(SIZE).into_bytes();
        let slice = bytes.slice(10..20);
        drop(bytes);
        assert_eq!(idle_count(&pool), 0);
        drop(slice);
        assert_eq!(idle_count(&pool), 1);
        let _reused = pool.acquire(SIZE);
        assert_eq!(idle_count(&pool), 0);
    }

    #[test]
    fn buffers_unused_between_two_releases_are_freed() {
        let pool = BufferPool::new(SIZE, 4);
        drop((pool.acquire(SIZE), pool.acquire(SIZE)));
        pool.release_idle();
        assert_eq!(idle_count(&pool), 2, "both buffers were used since the last call");
        drop(pool.acquire(SIZE));
        pool.release_idle();
        assert_eq!(idle_count(&pool), 1, "one buffer was used since the last call");
        pool.release_idle();
        assert_eq!(idle_count(&pool), 0);
    }

    #[test]
    fn very_small_and_oversized_requests_bypass_the_pool() {
        let pool = BufferPool::new(SIZE, 4);
        assert_eq!(pool.acquire(100).as_ref().len(), 100);
        assert_eq!(pool.acquire(SIZE + 1).as_ref().len(), SIZE + 1);
        assert_eq!(idle_count(&pool), 0);
    }

    #[test]
    fn grown_buffer_keeps_its_content_and_leaves_the_pool() {
        let pool = BufferPool::new(SIZE, 4);
        let mut buffer = pool.acquire(SIZE);
        buffer.write_at(0, &[1; SIZE]);
        buffer.write_at(SIZE, &[2; 5]);
        let bytes = buffer.into_bytes();
        assert_eq!((&bytes[..SIZE], &bytes[SIZE..SIZE + 5]), (&[1; SIZE][..], &[2; 5][..]));
        drop(bytes);
        assert_eq!(idle_count(&pool), 0);
    }
}
