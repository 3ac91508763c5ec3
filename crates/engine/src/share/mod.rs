//! Record delivery for share groups (KIP-932), as a partition leader runs it.
//!
//! Membership and the stored snapshots belong to the group coordinator, in [`crate::group`].

mod access;
mod acknowledgements;
mod acquire;
mod counts;
mod dead_letter;
mod delay;
mod delivery;
mod fetch_size;
mod partition;
mod policy;
mod session;
mod snapshot;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use wire::ErrorCode;

pub use self::access::{DeadLetterAccess, DeadLetterRoute};
pub use self::acknowledgements::{AckType, Acknowledgements};
pub use self::acquire::{AcquireLimits, Acquired, LogSlice, MAX_IN_FLIGHT};
pub use self::counts::{LogBounds, Outcomes};
pub use self::dead_letter::DeadLetters;
pub use self::delivery::Ending;
pub use self::fetch_size::FetchSize;
pub use self::partition::SharePartition;
pub use self::policy::Policy;
pub use self::session::{CLOSE_EPOCH, OPEN_EPOCH, SessionKey, ShareSessions};
pub use self::snapshot::{Cause, PendingRange, Snapshot};
use crate::TopicId;
use crate::metadata::{Image, Resource};

/// A partition by topic id and index.
pub type PartitionKey = (TopicId, i32);

/// The most bytes of a share group id, member id or rack.
pub const ID_BYTES_MAX: usize = 255;

/// Why a share group request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ShareError {
    /// The code for the client.
    pub code: ErrorCode,
    /// The cause.
    pub message: String,
}

impl ShareError {
    /// An error with a specific message.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    /// An `INVALID_REQUEST`.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::InvalidRequest, message)
    }
}

impl From<ErrorCode> for ShareError {
    fn from(code: ErrorCode) -> Self {
        Self::new(code, code.text())
    }
}

impl From<wire::DecodeError> for ShareError {
    fn from(error: wire::DecodeError) -> Self {
        Self::invalid(format!("a tagged field is malformed: {error}"))
    }
}

/// Rejects an empty or overlong id.
pub fn check_id(kind: &str, id: &str) -> Result<(), ShareError> {
    if id.trim().is_empty() || id.len() > ID_BYTES_MAX {
        return Err(ShareError::invalid(format!("the {kind} must have 1 to {ID_BYTES_MAX} bytes")));
    }
    Ok(())
}

/// The existing topics that a queue was declared for.
pub fn declared_topics(image: &Image, group: &str) -> BTreeSet<TopicId> {
    let overrides = image.config(&Resource::Group(group.into()));
    let names =
        overrides.get(wire::queue::TOPICS_SETTING).into_iter().flat_map(|list| list.split(','));
    names.filter_map(|name| Some(image.topic(name.trim())?.id)).collect()
}
