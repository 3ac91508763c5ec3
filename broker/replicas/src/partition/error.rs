//! Why a partition is unavailable or rejects a batch, and the Kafka error codes for that.

use std::sync::Arc;

use broker_base::errors::KafkaCode;
use storage::AppendError;
use wire::ErrorCode;

/// The reason why this broker cannot serve a partition.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PartitionUnavailable {
    /// The topic or partition does not exist, or was deleted.
    #[error("the partition does not exist")]
    Unknown,
    /// The log could not be opened.
    #[error("the partition is offline: {0}")]
    Offline(String),
    /// The directory of a deleted topic with the same name is still being removed.
    #[error("a deleted topic of this name is still being removed")]
    BeingRemoved,
    /// Another broker is the leader, or there is no leader.
    #[error("this broker is not the leader of the partition")]
    NotLeader,
    #[error("the broker is stopping")]
    Stopping,
}

impl KafkaCode for PartitionUnavailable {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Unknown => ErrorCode::UnknownTopicOrPartition,
            Self::Offline(_) => ErrorCode::KafkaStorageError,
            // These are transient: the client refreshes its metadata and retries.
            Self::BeingRemoved | Self::NotLeader | Self::Stopping => ErrorCode::NotLeaderOrFollower,
        }
    }
}

/// The reason why a batch was not appended.
#[derive(Debug, thiserror::Error)]
pub enum AppendRejection {
    #[error(transparent)]
    Append(#[from] AppendError),
    #[error(transparent)]
    Unavailable(#[from] PartitionUnavailable),
    /// `klamm.storage.limit.bytes` is reached.
    #[error(
        "the broker's storage limit is reached{}; hint: raise the Cluster's storage.size \
         (klamm.storage.limit.bytes); `klamm doctor` lists other remedies",
        bucket.as_ref().map_or(String::new(), |reason| format!(
            ", and segments cannot be uploaded to the bucket: {reason}"
        ))
    )]
    StorageLimit {
        /// The upload error, if old segments should be moving to the bucket and cannot.
        bucket: Option<String>,
    },
    /// The transaction coordinator did not confirm that the partition is part of the transaction.
    #[error("cannot verify the transaction: {}", .0.name())]
    Unverified(ErrorCode),
    /// The batch cannot be validated at present.
    #[error("cannot validate the batch: {0}")]
    Unvalidated(String),
    #[error("this cluster is a read-only copy; hint: produce to the cluster that owns the bucket")]
    ReadOnlyCopy,
    /// The topic belongs to the mirror with this name.
    #[error(
        "the topic is read-only while mirror {0} copies it; hint: produce to the source, or cut over"
    )]
    Mirrored(Arc<str>),
    /// The topic may have copied batches with this producer's ID.
    #[error(
        "the producer's id is older than the mirror that copied this topic; hint: restart the producer"
    )]
    RetiredProducer,
    /// The batch continues the sequence of a producer that the log does not know.
    #[error("the partition has no earlier batch of this producer, and accepts this one on retry")]
    UnknownProducer,
    /// The batch follows one that was rejected and has not been retried yet.
    #[error("an earlier batch of this producer was rejected, and must be retried first")]
    BehindRetry,
    /// The ISR is smaller than `min.insync.replicas`.
    #[error("{in_sync} replica(s) are in sync, but min.insync.replicas is {min_isr}")]
    NotEnoughReplicas { in_sync: usize, min_isr: i32 },
}

impl KafkaCode for AppendRejection {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Append(error) => error.code(),
            Self::Unavailable(error) => error.code(),
            // Retriable: a retry succeeds once retention has freed space.
            Self::StorageLimit { .. } => ErrorCode::KafkaStorageError,
            Self::ReadOnlyCopy | Self::Mirrored(_) | Self::RetiredProducer => {
                ErrorCode::PolicyViolation
            }
            Self::Unverified(ErrorCode::ProducerFenced) => ErrorCode::InvalidProducerEpoch,
            // As in Kafka: not all producers retry a coordinator's errors in a Produce response.
            Self::Unverified(code) if code.is_retriable() => ErrorCode::NotEnoughReplicas,
            Self::Unverified(code) => *code,
            Self::NotEnoughReplicas { .. }
            | Self::Unvalidated(_)
            | Self::UnknownProducer
            | Self::BehindRetry => ErrorCode::NotEnoughReplicas,
        }
    }
}
