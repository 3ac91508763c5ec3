//! The reasons why a metadata change was not committed.

use engine::BrokerId;
use wire::ErrorCode;

use crate::errors::KafkaCode;

/// The reason why a change was not committed, or is not known to be.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CommitError {
    /// This node is not the active controller. If it lost leadership during the proposal, the
    /// change may still be committed.
    #[error(
        "this node is not the active controller{}",
        leader.map_or(String::new(), |leader| format!("; node {leader} is"))
    )]
    NotController { leader: Option<BrokerId> },
    /// The metadata log failed, so it is unknown whether the change is on disk.
    #[error("the metadata log cannot be written: {0}")]
    Log(String),
    /// The event queue has stopped.
    #[error("the broker is stopping")]
    Stopping,
    /// The change was rejected because the metadata would exceed its memory limit.
    #[error(
        "the cluster's metadata would exceed its memory limit of {limit} bytes; hint: delete unused topics, group \
         settings, ACLs, users or quotas, purge deleted topics, or raise the brokers' memory limit or klamm.metadata.memory.bytes"
    )]
    MemoryLimit { limit: u64 },
}

impl KafkaCode for CommitError {
    fn code(&self) -> ErrorCode {
        match self {
            // As in Kafka, this code is used even if the change may still be committed. The client
            // retries with the next controller.
            Self::NotController { .. } => ErrorCode::NotController,
            Self::Log(_) | Self::Stopping => ErrorCode::KafkaStorageError,
            Self::MemoryLimit { .. } => ErrorCode::PolicyViolation,
        }
    }
}
