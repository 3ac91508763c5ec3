//! The reasons why a metadata change was not committed.

use engine::BrokerId;
use wire::ErrorCode;

use crate::errors::KafkaCode;

/// Why a change is not committed, or not known to be.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CommitError {
    /// This node is not the active controller, or ceased to be it meanwhile: then the change may still
    /// come about.
    #[error(
        "this node is not the active controller{}",
        leader.map_or(String::new(), |leader| format!("; node {leader} is"))
    )]
    NotController { leader: Option<BrokerId> },
    /// It is not known whether the change is on disk.
    #[error("the metadata log cannot be written: {0}")]
    Log(String),
    /// Nobody decides any more.
    #[error("the broker is stopping")]
    Stopping,
    /// Nothing was changed.
    #[error(
        "the cluster's metadata would exceed its memory limit of {limit} bytes; hint: delete unused topics, group \
         settings, ACLs, users or quotas, or raise the brokers' memory limit or klamm.metadata.memory.bytes"
    )]
    MemoryLimit { limit: u64 },
}

impl KafkaCode for CommitError {
    fn code(&self) -> ErrorCode {
        match self {
            // As in Kafka, also for what may still come about: a client asks the next one.
            Self::NotController { .. } => ErrorCode::NotController,
            Self::Log(_) | Self::Stopping => ErrorCode::KafkaStorageError,
            Self::MemoryLimit { .. } => ErrorCode::PolicyViolation,
        }
    }
}
