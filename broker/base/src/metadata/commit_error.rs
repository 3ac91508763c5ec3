//! The reasons why a metadata change was not committed.

use engine::BrokerId;
use error_report::{ErrorReport, ToReport, hinted};
use wire::ErrorCode;

use crate::errors::KafkaCode;

/// The reason why a change was not committed, or is not known to be.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.to_report())]
pub enum CommitError {
    /// This node is not the active controller. If it lost leadership during the proposal, the
    /// change may still be committed.
    NotController { leader: Option<BrokerId> },
    /// The metadata log failed, so it is unknown whether the change is on disk.
    Log(String),
    /// The event queue has stopped.
    Stopping,
    /// The change was rejected because the metadata would exceed its memory limit.
    MemoryLimit { limit: u64 },
}

impl ToReport for CommitError {
    fn to_report(&self) -> ErrorReport {
        match self {
            Self::NotController { leader } => format!(
                "this node is not the active controller{}",
                leader.map_or(String::new(), |leader| format!("; node {leader} is"))
            )
            .into(),
            Self::Log(cause) => format!("the metadata log cannot be written: {cause}").into(),
            Self::Stopping => "the broker is stopping".into(),
            Self::MemoryLimit { limit } => hinted(
                format!("the cluster's metadata would exceed its memory limit of {limit} bytes"),
                "delete unused topics, group settings, ACLs, users or quotas, purge deleted \
                 topics, or raise the brokers' memory limit or klamm.metadata.memory.bytes",
            ),
        }
    }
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
