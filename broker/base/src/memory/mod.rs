//! Memory budgets for all data that a client can make the broker hold, including responses that it
//! does not read. [`Share`] has their sizes.
//!
//! A request frame reserves memory before its buffer is allocated. When the pool is exhausted, the
//! connection stops reading and TCP backpressure makes the client wait. No request is rejected, and
//! memory use does not grow.
//!
//! A Produce request is held until followers have replicated it, and their fetches, heartbeats and
//! quorum messages need memory too. Produce therefore has a separate sub-pool, so that it cannot
//! block the requests that would drain it. Internal listeners have another, so that a client that
//! announces a frame and never sends it cannot block a broker's heartbeat.
//!
//! A response to a consumer gets a fraction of the free response budget, which leaves some for the
//! next one, and at least one batch. Only a batch of several MiB waits for memory. Followers are few,
//! and get as much as they request.
//!
//! A group member's metadata is held for as long as it is a member. When that budget is exhausted,
//! joining members get a retriable error.
//!
//! The state of an idempotent producer is held for a day. When that budget is exhausted, the
//! longest idle producers are evicted.

mod shares;

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use bytes::Bytes;
pub use shares::{MetadataBudget, Share};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, TryAcquireError};
use wire::ApiKey;

use crate::metrics::Counter;

/// Memory is counted in units of this size, so that a 32-bit permit count covers any budget.
const UNIT_BYTES: usize = 1024;
/// Requests other than Produce get `1 / NON_PRODUCE_DIVISOR` of the pool, and as much again on
/// internal listeners.
const NON_PRODUCE_DIVISOR: usize = 8;
/// Once half of the Produce sub-pool is in use, a connection gets about `1 / CONNECTION_DIVISOR` of it.
const CONNECTION_DIVISOR: usize = 128;
/// One response may reserve `1 / RESPONSE_DIVISOR` of the free budget.
const RESPONSE_DIVISOR: i64 = 4;
/// A response may always exceed its reservation by this much, so that consumers that do not read cannot stop the others.
const OVERDRAFT_BYTES: usize = 2 << 20;

/// The memory pool for request frames.
#[derive(Clone)]
pub struct MemoryPool {
    produce: SubPool,
    non_produce: SubPool,
    /// Replaces `non_produce` on internal listeners.
    internal: SubPool,
    waits: Arc<Counter>,
}

#[derive(Clone)]
struct SubPool {
    units: Arc<Semaphore>,
    total: usize,
    /// The maximum number of units that one frame is charged.
    frame_max: usize,
}

/// Memory from the pool, released on drop.
pub struct MemoryPermit {
    permit: OwnedSemaphorePermit,
}

impl MemoryPermit {
    pub fn bytes(&self) -> usize {
        self.permit.num_permits() * UNIT_BYTES
    }
}

impl MemoryPool {
    /// Creates a pool of `bytes`.
    pub fn new(bytes: usize) -> Self {
        let share = bytes / NON_PRODUCE_DIVISOR;
        // Long polls hold their memory while they wait. A frame that needed the whole sub-pool
        // could wait forever, and block all frames behind it.
        let non_produce = || SubPool::new(share).with_concurrent_frames(2);
        let produce = SubPool::new(bytes - 2 * share);
        Self { produce, non_produce: non_produce(), internal: non_produce(), waits: Arc::default() }
    }

    /// Returns the pool for internal listeners. It shares the Produce sub-pool, and has its own
    /// sub-pool for other requests.
    pub fn internal(&self) -> Self {
        Self { non_produce: self.internal.clone(), ..self.clone() }
    }

    /// Acquires `bytes` for a request if they are available immediately.
    pub fn try_acquire(&self, api: i16, bytes: usize) -> Option<MemoryPermit> {
        let sub_pool = self.sub_pool(api);
        match Arc::clone(&sub_pool.units).try_acquire_many_owned(sub_pool.units_for(bytes)) {
            Ok(permit) => Some(MemoryPermit { permit }),
            Err(TryAcquireError::NoPermits | TryAcquireError::Closed) => None,
        }
    }

    /// Waits, in FIFO order, until `bytes` are available for a request.
    pub async fn acquire(self, api: i16, bytes: usize) -> MemoryPermit {
        self.waits.inc();
        let sub_pool = self.sub_pool(api);
        let units = sub_pool.units_for(bytes);
        let permit = Arc::clone(&sub_pool.units).acquire_many_owned(units).await;
        MemoryPermit { permit: permit.expect("the semaphore is never closed") }
    }

    /// Returns the bytes in use.
    pub fn used(&self) -> usize {
        self.produce.used() + self.non_produce.used() + self.internal.used()
    }

    /// Returns the capacity in bytes.
    pub fn total(&self) -> usize {
        (self.produce.total + self.non_produce.total + self.internal.total) * UNIT_BYTES
    }

    /// Whether a connection whose Produce requests hold `bytes` must wait for a response before it reads more. Its
    /// writes may be waiting for disk space or a follower, and would otherwise take the memory of all other producers.
    pub(crate) fn exceeds_produce_share(&self, bytes: usize) -> bool {
        let total = self.produce.total * UNIT_BYTES;
        bytes > total / CONNECTION_DIVISOR && self.produce.used() > total / 2
    }

    /// Returns the number of requests that have had to wait for memory since startup.
    pub fn waits(&self) -> u64 {
        self.waits.get()
    }

    fn sub_pool(&self, api: i16) -> &SubPool {
        if api == ApiKey::Produce as i16 { &self.produce } else { &self.non_produce }
    }
}

/// A non-blocking memory budget. When it runs low, callers use less or retry later.
#[derive(Clone)]
pub struct MemoryBudget {
    total: i64,
    free: Arc<AtomicI64>,
}

/// A part of a [`MemoryBudget`], released on drop.
pub struct Reservation {
    bytes: i64,
    free: Arc<AtomicI64>,
}

impl MemoryBudget {
    /// Creates a budget of `bytes`.
    pub fn new(bytes: usize) -> Self {
        let total = i64::try_from(bytes).unwrap_or(i64::MAX);
        Self { total, free: Arc::new(AtomicI64::new(total)) }
    }

    /// Reserves up to `requested` bytes, limited to a fraction of the free budget. The reservation
    /// may be empty.
    pub fn reserve(&self, requested: usize) -> Reservation {
        let mut reservation = Reservation { bytes: 0, free: Arc::clone(&self.free) };
        let limit = self.free.load(Ordering::Relaxed).max(0) / RESPONSE_DIVISOR;
        reservation.resize(requested.min(usize::try_from(limit).unwrap_or(usize::MAX)));
        reservation
    }

    /// Whether a response may take `bytes` more than it has reserved. One large batch may overdraw the budget.
    pub fn allows_excess(&self, bytes: usize) -> bool {
        bytes <= OVERDRAFT_BYTES || self.free() > 0
    }

    /// Returns the bytes that are not in use.
    pub fn free(&self) -> usize {
        usize::try_from(self.free.load(Ordering::Relaxed)).unwrap_or(0)
    }

    /// Returns the capacity in bytes.
    pub fn total(&self) -> usize {
        usize::try_from(self.total).unwrap_or(0)
    }

    /// Returns the bytes in use.
    pub fn used(&self) -> usize {
        let free = self.free.load(Ordering::Relaxed);
        usize::try_from(self.total.saturating_sub(free)).unwrap_or(0)
    }
}

impl Reservation {
    /// Keeps this part of the budget until `bytes` are dropped.
    pub fn attach(self, bytes: Bytes) -> Bytes {
        struct Charged {
            bytes: Bytes,
            _reservation: Reservation,
        }
        impl AsRef<[u8]> for Charged {
            fn as_ref(&self) -> &[u8] {
                &self.bytes
            }
        }
        Bytes::from_owner(Charged { bytes, _reservation: self })
    }

    /// Returns the size of the reservation in bytes.
    pub fn bytes(&self) -> usize {
        usize::try_from(self.bytes).unwrap_or(0)
    }

    /// Changes the reservation to the actual size. This may overdraw the budget, for a batch that
    /// is larger than the free space.
    pub fn resize(&mut self, bytes: usize) {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        self.free.fetch_add(self.bytes - bytes, Ordering::Relaxed);
        self.bytes = bytes;
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.free.fetch_add(self.bytes, Ordering::Relaxed);
    }
}

impl SubPool {
    fn new(bytes: usize) -> Self {
        let total = (bytes / UNIT_BYTES).clamp(1, Semaphore::MAX_PERMITS);
        Self { units: Arc::new(Semaphore::new(total)), total, frame_max: total }
    }

    /// Caps the charge per frame so that `count` of the largest frames fit at once.
    fn with_concurrent_frames(self, count: usize) -> Self {
        Self { frame_max: (self.total / count).max(1), ..self }
    }

    /// Returns the units to charge, capped at `frame_max`. An oversized frame waits for that much,
    /// but does run.
    fn units_for(&self, bytes: usize) -> u32 {
        let units = bytes.div_ceil(UNIT_BYTES).clamp(1, self.frame_max);
        u32::try_from(units).unwrap_or(u32::MAX)
    }

    fn used(&self) -> usize {
        (self.total - self.units.available_permits()) * UNIT_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::{MemoryBudget, MemoryPool};

    const PRODUCE: i16 = 0;
    const FETCH: i16 = 1;

    #[test]
    fn exhausted_pool_admits_nothing_until_memory_is_released() {
        let pool = MemoryPool::new(64 * 1024);
        let permit = pool.try_acquire(PRODUCE, 46 * 1024).expect("fits");
        assert!(pool.try_acquire(PRODUCE, 3 * 1024).is_none());
        assert_eq!(pool.used(), 46 * 1024);
        drop(permit);
        assert!(pool.try_acquire(PRODUCE, 3 * 1024).is_some());
    }

    #[test]
    fn a_frame_larger_than_the_budget_runs_alone() {
        let pool = MemoryPool::new(64 * 1024);
        let oversized = pool.try_acquire(PRODUCE, 1024 * 1024);
        assert!(oversized.is_some());
        assert!(pool.try_acquire(PRODUCE, 1).is_none());
    }

    #[test]
    fn responses_get_a_fraction_of_the_free_budget_and_may_overdraw_it() {
        let responses = MemoryBudget::new(160);
        let mut first = responses.reserve(80);
        let mut second = responses.reserve(80);
        assert_eq!((first.bytes(), second.bytes(), responses.reserve(5).bytes()), (40, 30, 5));
        second.resize(150);
        assert_eq!((responses.reserve(80).bytes(), responses.used()), (0, 190));
        first.resize(2);
        assert_eq!(responses.reserve(80).bytes(), 2);
        drop((first, second));
        assert_eq!(responses.used(), 0);
    }

    #[test]
    fn producers_cannot_starve_replica_fetches() {
        let pool = MemoryPool::new(64 * 1024);
        let _oversized = pool.try_acquire(PRODUCE, 1024 * 1024);
        let fetch = pool.try_acquire(FETCH, 4 * 1024);
        let other = pool.try_acquire(FETCH, 4 * 1024);
        assert!(fetch.is_some() && other.is_some() && pool.try_acquire(FETCH, 1).is_none());
        assert!(
            pool.internal().try_acquire(FETCH, 1).is_some(),
            "internal listeners have their own sub-pool"
        );
    }

    #[test]
    fn large_frame_does_not_wait_for_long_polls() {
        let pool = MemoryPool::new(64 * 1024);
        let _long_poll = pool.try_acquire(FETCH, 1).expect("fits");
        assert!(pool.try_acquire(FETCH, 1024 * 1024).is_some());
    }
}
