//! Determines which replica fetcher serves a follower, and which of its records count as replicated.

use config::Durability;
use engine::BrokerId;

/// Partitions that are copied together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FetcherKey {
    /// From whom.
    pub(crate) leader: BrokerId,
    /// Which copies count.
    pub(crate) flush_policy: FlushPolicy,
}

/// When a copy is one that the leader may count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FlushPolicy {
    /// When it is written. The others in sync have on disk what is older than a flush interval, and so does
    /// this replica.
    NoFlush,
    /// When it is on disk: of topics whose producers wait for that.
    BeforeEachFetch,
    /// When it is on disk, once that makes the replica one that may join those in sync. What it has copied may be
    /// old, and must not depend on the power as only the newest records do. A fetcher of its own: who is in sync does
    /// not wait for it.
    BeforeJoiningIsr,
}

impl FetcherKey {
    pub(crate) fn new(leader: BrokerId, durability: Durability, is_in_sync: bool) -> Self {
        let flush_policy = match durability {
            _ if !is_in_sync => FlushPolicy::BeforeJoiningIsr,
            Durability::Replicated => FlushPolicy::NoFlush,
            Durability::Fsync => FlushPolicy::BeforeEachFetch,
        };
        Self { leader, flush_policy }
    }
}
