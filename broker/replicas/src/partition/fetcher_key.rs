//! Determines which replica fetcher serves a follower, and which of its records count as replicated.

use config::Durability;
use engine::BrokerId;

/// Identifies a replica fetcher. Partitions with the same key are fetched together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FetcherKey {
    /// The broker to fetch from.
    pub leader: BrokerId,
    /// When fetched records are flushed.
    pub flush_policy: FlushPolicy,
    /// Whether records may come through the bucket. Other partitions must not wait for those downloads.
    pub via_bucket: bool,
}

/// Whether a follower must flush records before its next fetch offset acknowledges them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FlushPolicy {
    /// Records count as replicated once they are written. Like the other in-sync replicas, this one
    /// has flushed everything older than one flush interval.
    NoFlush,
    /// Records count as replicated once they are flushed. Used for `fsync` topics.
    BeforeEachFetch,
    /// An out-of-sync replica flushes once it has caught up enough to join the ISR. The records
    /// that it fetched may be old, and only recent records may be exposed to a power loss. It has a
    /// separate fetcher, so that in-sync replicas do not wait for these flushes.
    BeforeJoiningIsr,
}

impl FetcherKey {
    pub fn new(leader: BrokerId, durability: Durability, is_in_sync: bool) -> Self {
        let flush_policy = match durability {
            _ if !is_in_sync => FlushPolicy::BeforeJoiningIsr,
            Durability::Replicated => FlushPolicy::NoFlush,
            Durability::Fsync => FlushPolicy::BeforeEachFetch,
        };
        Self { leader, flush_policy, via_bucket: false }
    }
}
