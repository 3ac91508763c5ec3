//! Determines which replica fetcher serves a follower, and which of its records count as replicated.

use config::Durability;
use engine::BrokerId;

/// Partitions that are copied together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FetcherKey {
    /// From whom.
    pub(crate) leader: BrokerId,
    /// Which copies count.
    pub(crate) counts: Counts,
}

/// When a copy is one that the leader may count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Counts {
    /// When it is written. The others in sync have on disk what is older than a flush interval, and so does
    /// this replica.
    Written,
    /// When it is on disk: of topics whose producers wait for that.
    Flushed,
    /// When it is on disk, once that makes the replica one that may join those in sync. What it has copied may be
    /// old, and must not depend on the power as only the newest records do. A fetcher of its own: who is in sync does
    /// not wait for it.
    FlushedToJoin,
}

impl FetcherKey {
    pub(crate) fn new(leader: BrokerId, durability: Durability, is_in_sync: bool) -> Self {
        let counts = match durability {
            _ if !is_in_sync => Counts::FlushedToJoin,
            Durability::Replicated => Counts::Written,
            Durability::Fsync => Counts::Flushed,
        };
        Self { leader, counts }
    }
}
