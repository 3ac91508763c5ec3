//! What Klamm's private protocol needs beyond its messages, which are generated from `specs/`.
//!
//! | Element | Code |
//! | --- | --- |
//! | Tagged fields that Klamm adds to Kafka's messages | [`Tag`] |
//! | Health reports and demotions in heartbeats | [`health`] |
//! | What nodes have seen of each other's disks | [`stamps`] |
//! | The operations of TendTier, and their results | [`tier`] |
//! | The operations of other private APIs | [`DrainMode`], [`LeaseOperation`], [`BalanceOperation`], [`MirrorOperation`](crate::mirror::MirrorOperation) |
//!
//! Releases run side by side during an upgrade, so a number never changes its meaning.

pub mod health;
pub mod stamps;
mod tags;
pub mod tier;

pub use self::tags::Tag;

use crate::named_enum::{named_enum, numbered_enum};

/// An election type in ElectLeaders that computes an unclean election without running it. Other
/// brokers reject it.
pub const PREVIEW_UNCLEAN_ELECTION: i8 = 101;

/// A request has an operation code that this build does not know.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown operation {0}")]
pub struct UnknownOperation(pub i8);

named_enum! {
    /// What is still to happen to a broker that is being added or removed.
    Scaling {
        /// It is new or its drain was canceled, and no balancing has finished since.
        Joining,
        /// It is being drained in order to be removed.
        Leaving,
    }
}

numbered_enum! {
    /// The extent to which a broker is drained.
    DrainMode {
        /// No drain. Setting this cancels a drain.
        None = 0,
        /// Move leaderships off the broker, until it restarts.
        Leadership = 1,
        /// Move all replicas off the broker.
        All = 2,
    }
}

numbered_enum! {
    /// The operation of a DisruptionLease request.
    LeaseOperation {
        /// Takes the lease, if the broker can be stopped safely.
        Acquire = 0,
        /// Restarts the lease's timer.
        Renew = 1,
        /// Gives the lease up.
        Release = 2,
        /// Returns the holder.
        Describe = 3,
    }
}

numbered_enum! {
    /// The operation of a BalanceCluster request.
    BalanceOperation {
        /// Returns the plan.
        Describe = 0,
        /// Runs the balancer until its plan is complete.
        Start = 1,
        /// Starts no further moves.
        Stop = 2,
    }
}
