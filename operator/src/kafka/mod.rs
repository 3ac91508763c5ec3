//! What the operator asks of the brokers in several requests, or summarizes for its planners.
//! Reconcilers send everything else with [`client::Admin`] itself.
//!
//! Every change is idempotent: it states what it expects (a topic ID, a target count, a token), so a
//! retry after a lost response is safe.

mod error;
pub(crate) mod features;
pub(crate) mod quorum;
pub mod scale_down;
pub(crate) mod topics;
pub(crate) mod voters;

pub(crate) use error::unless_done;
pub use error::{AdminError, RejectionKind};
pub use features::Baseline;
pub use quorum::{ClusterDescription, LEASE_HOLDER, QuorumStatus};
pub use topics::{TopicDescription, TopicSize};

/// Converts a count to the type that statuses use.
pub(crate) fn saturating_i32(count: usize) -> i32 {
    i32::try_from(count).unwrap_or(i32::MAX)
}
