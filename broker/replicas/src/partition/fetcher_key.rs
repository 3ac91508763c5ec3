//! Determines which replica fetcher serves a follower.

use engine::BrokerId;

/// Identifies a replica fetcher. Partitions with the same key are fetched together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FetcherKey {
    /// The broker to fetch from.
    pub leader: BrokerId,
    pub kind: FetcherKind,
}

/// The kinds of follower that must not wait for each other's responses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FetcherKind {
    /// In-sync replicas of users' topics.
    Direct,
    /// Those whose records may be downloaded from the bucket.
    ViaBucket,
    /// In-sync replicas of the coordinators' logs, for which offset commits and transactions wait.
    Coordinators,
    /// Replicas that are out of sync. No producer waits for them.
    CatchUp,
}
