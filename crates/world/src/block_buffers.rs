//! A pool of aligned buffers for [`crate::File::write_direct`].
//!
//! Each buffer is one huge page if the system allows that. The device then gets a single extent of
//! memory instead of one per 4 KiB, which can multiply its throughput.

use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};

use memmap2::MmapMut;

/// The size of a pooled buffer.
pub const BUFFER_BYTES: usize = 2 << 20;

/// The idle buffers. There are at most as many as were in use at once.
#[derive(Default)]
pub struct BlockBuffers(Mutex<Idle>);

#[derive(Default)]
struct Idle {
    maps: Vec<MmapMut>,
    was_used: bool,
}

impl BlockBuffers {
    fn idle(&self) -> MutexGuard<'_, Idle> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Calls `work` with `len` aligned bytes, which may hold the data of an earlier call.
    ///
    /// # Errors
    /// Fails if `work` does, or if no memory can be mapped.
    pub fn with<T>(
        &self,
        len: usize,
        work: impl FnOnce(&mut [u8]) -> io::Result<T>,
    ) -> io::Result<T> {
        let is_pooled = len <= BUFFER_BYTES;
        let reused = if is_pooled { self.idle().maps.pop() } else { None };
        let mut map = reused.map_or_else(|| map(len.max(BUFFER_BYTES)), Ok)?;
        let start = map.as_ptr().addr().wrapping_neg() % BUFFER_BYTES;
        let result = work(&mut map[start..start + len]);
        if is_pooled {
            let mut idle = self.idle();
            idle.maps.push(map);
            idle.was_used = true;
        }
        result
    }

    /// Frees the buffers if none was used since the last call. Cheap; call it every few seconds.
    pub fn release_idle(&self) {
        let mut idle = self.idle();
        if !std::mem::take(&mut idle.was_used) {
            idle.maps.clear();
        }
    }
}

/// Maps enough memory for `len` bytes from the boundary of a huge page. The rest is never touched.
fn map(len: usize) -> io::Result<MmapMut> {
    let map = MmapMut::map_anon(len + BUFFER_BYTES)?;
    // This is only a hint, so errors are ignored.
    #[cfg(target_os = "linux")]
    let _ = map.advise(memmap2::Advice::HugePage);
    Ok(map)
}

#[cfg(test)]
mod tests {
    use super::{BUFFER_BYTES, BlockBuffers};

    #[test]
    fn a_buffer_is_aligned_and_is_reused_until_the_pool_stays_idle() {
        let pool = BlockBuffers::default();
        let mark = |len: usize| {
            let result = pool.with(len, |bytes| {
                assert_eq!((bytes.as_ptr().addr() % BUFFER_BYTES, bytes.len()), (0, len));
                Ok(std::mem::replace(&mut bytes[0], 1))
            });
            result.unwrap()
        };
        assert_eq!([mark(10), mark(BUFFER_BYTES), mark(BUFFER_BYTES + 1)], [0, 1, 0]);
        pool.release_idle();
        assert_eq!(mark(10), 1);
        pool.release_idle();
        pool.release_idle();
        assert_eq!(mark(10), 0);
    }
}
