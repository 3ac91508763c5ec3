//! Record delivery for share groups (KIP-932), as a partition leader runs it.
//!
//! Membership and the stored snapshots belong to the group coordinator, in [`crate::group`].

mod access;
mod acquire;
mod dead_letter;
mod partition;
mod session;
mod snapshot;
#[cfg(test)]
mod tests;

use wire::ErrorCode;

pub use self::access::{DeadLetterAccess, DeadLetterRoute};
pub use self::acquire::{AcquireLimits, Acquired, LogSlice, MAX_IN_FLIGHT};
pub use self::dead_letter::DeadLetters;
pub use self::partition::{AckType, Acknowledgements, Outcomes, Policy, SharePartition};
pub use self::session::{CLOSE_EPOCH, OPEN_EPOCH, SessionKey, ShareSessions};
pub use self::snapshot::{Cause, PendingRange, Snapshot};
use crate::TopicId;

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

/// Rejects an empty or overlong id.
pub fn check_id(kind: &str, id: &str) -> Result<(), ShareError> {
    if id.trim().is_empty() || id.len() > ID_BYTES_MAX {
        return Err(ShareError::invalid(format!("the {kind} must have 1 to {ID_BYTES_MAX} bytes")));
    }
    Ok(())
}

/// Fails unless the cluster has enabled share groups.
pub fn check_enabled(image: &crate::metadata::Image) -> Result<(), ShareError> {
    image.feature(crate::metadata::SHARE_VERSION).map(drop).ok_or_else(|| {
        ShareError::new(
            ErrorCode::UnsupportedVersion,
            "share groups require share.version 1 or later; hint: upgrade all brokers, then run \
             `klamm cluster finalize`",
        )
    })
}
