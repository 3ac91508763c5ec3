//! Identifies the consumer or follower that reads, and checks whether this replica may serve it.

use std::sync::Arc;

use broker_replicas::partition::{DirtyPartitions, FetchIsolation, Partition};
use broker_replicas::replica_manager::ReplicaManager;
use engine::fetch_session::PartitionFetch;
use engine::replication::via_bucket::Fallback;
use engine::{BrokerId, LeaderEpoch};
use wire::ErrorCode;

/// The kind of client that reads.
#[derive(Clone)]
pub enum Reader {
    Consumer {
        read_committed: bool,
        /// The consumer's rack, or empty if it has none. `None` if its Fetch version cannot read
        /// from followers.
        rack: Option<Arc<str>>,
        /// The partitions that have changed for its fetch session, if it has one.
        dirty_partitions: Option<Arc<DirtyPartitions>>,
    },
    /// A tool that compares replicas (replica id -2). It may read from any replica, and gets the
    /// records that this replica knows to be committed.
    Debugging,
    /// The broker itself, rebuilding state from an internal topic. It needs no leader lease, and waits for remote storage.
    Loader {
        /// How far the log is read.
        view: FetchIsolation,
        /// The expected leader epoch, or -1 for any. The read fails if the epoch differs.
        leader_epoch: i32,
    },
    /// A follower, with its broker epoch.
    Replica {
        id: BrokerId,
        epoch: i64,
        /// The partitions that have changed for its fetch session.
        dirty_partitions: Arc<DirtyPartitions>,
        /// Set if it is in another rack: whether it can get records through the bucket, or why not.
        cross_rack: Option<Result<(), Fallback>>,
    },
}

impl Reader {
    pub fn isolation(&self) -> FetchIsolation {
        match self {
            Self::Consumer { read_committed: false, .. } | Self::Debugging => {
                FetchIsolation::HighWatermark
            }
            Self::Consumer { read_committed: true, .. } => FetchIsolation::TxnCommitted,
            Self::Replica { .. } => FetchIsolation::LogEnd,
            Self::Loader { view, .. } => *view,
        }
    }

    pub fn is_replica(&self) -> bool {
        self.replica().is_some()
    }

    pub fn replica(&self) -> Option<BrokerId> {
        match self {
            Self::Consumer { .. } | Self::Debugging | Self::Loader { .. } => None,
            Self::Replica { id, .. } => Some(*id),
        }
    }

    pub fn dirty_partitions(&self) -> Option<&Arc<DirtyPartitions>> {
        match self {
            Self::Debugging | Self::Loader { .. } => None,
            Self::Consumer { dirty_partitions, .. } => dirty_partitions.as_ref(),
            Self::Replica { dirty_partitions, .. } => Some(dirty_partitions),
        }
    }

    /// Returns the rack of a consumer that may be redirected to followers.
    pub fn rack(&self) -> Option<&str> {
        match self {
            Self::Consumer { rack, .. } => rack.as_deref(),
            Self::Replica { .. } | Self::Debugging | Self::Loader { .. } => None,
        }
    }
}

/// The replica id of [`Reader::Debugging`].
pub const DEBUGGING_REPLICA_ID: i32 = -2;

/// Whether this replica is a follower that can serve [`Reader::Debugging`].
pub fn is_readable_follower(partition: &Partition) -> bool {
    !partition.is_leader() && !partition.role().is_truncating()
}

/// Returns an error code if this broker may not serve the partition as its leader.
pub fn check_leader_read(
    replicas: &ReplicaManager,
    partition: &Partition,
    request_epoch: i32,
) -> Option<ErrorCode> {
    let epoch = partition.leader_epoch();
    check_epoch(request_epoch, epoch).or_else(|| {
        let is_current = replicas.membership.lease.covers(partition.assignment(), replicas.now());
        (!partition.is_leader() || !is_current).then_some(ErrorCode::NotLeaderOrFollower)
    })
}

/// Like [`check_leader_read`], for a follower. Without a controller, it does not wait for the others
/// to confirm this leader.
pub(super) fn check_replica_read(
    replicas: &ReplicaManager,
    partition: &Partition,
    follower: BrokerId,
    request_epoch: i32,
) -> Option<ErrorCode> {
    let (lease, now) = (&replicas.membership.lease, replicas.now());
    check_epoch(request_epoch, partition.leader_epoch()).or_else(|| {
        let is_current = lease.is_valid(now) || lease.is_confirmed_by(follower, now);
        (!partition.is_leader() || !is_current).then_some(ErrorCode::NotLeaderOrFollower)
    })
}

/// Returns an error code if this broker may not serve the partition as a follower.
pub fn check_follower_read(
    replicas: &ReplicaManager,
    partition: &Partition,
    request_epoch: i32,
) -> Option<ErrorCode> {
    // A broker without a controller session may be unaware that it lags. Check this before the
    // epoch: after `UNKNOWN_LEADER_EPOCH`, the Java consumer would stay with this broker for
    // minutes, retrying without delay.
    if !replicas.membership.lease.is_valid(replicas.now()) {
        return Some(ErrorCode::NotLeaderOrFollower);
    }
    check_epoch(request_epoch, partition.leader_epoch())
}

/// Returns the follower that a consumer should fetch from instead, if any.
pub(crate) fn preferred_read_replica(
    replicas: &ReplicaManager,
    partition: &Partition,
    params: &PartitionFetch,
    reader: &Reader,
) -> Option<BrokerId> {
    let rack = reader.rack().filter(|rack| !rack.is_empty())?;
    // Followers serve no consumers without a controller.
    if !replicas.membership.lease.is_valid(replicas.now()) {
        return None;
    }
    let state = replicas.node.state();
    let rack_of = |id: BrokerId| state.image.broker(id)?.rack.as_deref();
    partition.preferred_read_replica(rack, params.fetch_offset, rack_of)
}

/// Compares the client's leader epoch with the current one (KIP-320).
pub(super) fn check_epoch(requested: i32, current: LeaderEpoch) -> Option<ErrorCode> {
    match requested {
        ..0 => None,
        requested if requested < current.0 => Some(ErrorCode::FencedLeaderEpoch),
        requested if requested > current.0 => Some(ErrorCode::UnknownLeaderEpoch),
        _ => None,
    }
}
