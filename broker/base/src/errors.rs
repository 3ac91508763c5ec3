//! Maps errors of other crates to Kafka error codes. The matches have no wildcard arms, so that
//! every new variant must be given a code. The broker's own error types implement [`KafkaCode`]
//! next to their definitions.

use engine::group::GroupError;
use engine::log::{AdmitError, SequenceError};
use engine::metadata::{
    AcquireLeaseError, AlterConfigsError, AlterPartitionError, CommitTierError,
    CreatePartitionsError, CreateTopicError, DeleteTopicError, ElectLeaderError, FeatureProblem,
    ForgetBrokerError, MirrorError, ReassignError, Refusal, SecurityError, UndeleteError,
    UnknownBroker, UnregisterBrokerError, UpdateFeaturesError,
};
use engine::txn::TxnError;
use storage::{AppendError, ReadError};
use wire::ErrorCode;
use wire::record::{BatchError, CompressError};

/// Maps an error to the Kafka error code that clients receive.
pub trait KafkaCode {
    fn code(&self) -> ErrorCode;
}

impl KafkaCode for AppendError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Rejected(error) => error.code(),
            Self::Sequence(error) => error.code(),
            Self::NotContiguous { .. }
            | Self::StaleLeaderEpoch { .. }
            | Self::DiskFull { .. }
            | Self::Failed(_) => ErrorCode::KafkaStorageError,
        }
    }
}

impl KafkaCode for AdmitError {
    fn code(&self) -> ErrorCode {
        match self {
            // This code makes the client split the batch.
            Self::Compression(CompressError::TooLarge { .. }) => ErrorCode::MessageTooLarge,
            // Clients retry CORRUPT_MESSAGE, which helps only if the bytes were damaged in transit.
            Self::Corrupt(BatchError::Truncated { .. }) | Self::Compression(_) | Self::Magic(_) => {
                ErrorCode::InvalidRecord
            }
            Self::Corrupt(_) => ErrorCode::CorruptMessage,
            Self::TooLarge { .. } | Self::TooSlowToValidate => ErrorCode::MessageTooLarge,
            Self::ExceedsSegment { .. } => ErrorCode::RecordListTooLarge,
            Self::InvalidRecord { .. } | Self::Records(_) => ErrorCode::InvalidRecord,
            Self::InvalidTimestamp { .. } => ErrorCode::InvalidTimestamp,
        }
    }
}

impl KafkaCode for SequenceError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::OutOfOrder { .. } => ErrorCode::OutOfOrderSequenceNumber,
            Self::StaleEpoch { .. } => ErrorCode::InvalidProducerEpoch,
            Self::OpenTransaction { .. } => ErrorCode::InvalidTxnState,
            Self::StaleCoordinator { .. } => ErrorCode::TransactionCoordinatorFenced,
        }
    }
}

impl KafkaCode for ReadError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
            // The segment was removed between lookup and read, so the client retries.
            Self::SegmentChanged(_) | Self::WouldBlock => ErrorCode::NotLeaderOrFollower,
            // Clients surface this code to the application, whereas they silently retry a storage
            // error.
            Self::Corrupt { .. } | Self::Missing(_) => ErrorCode::CorruptMessage,
            Self::Io { .. } => ErrorCode::KafkaStorageError,
        }
    }
}

impl KafkaCode for TxnError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::InvalidId => ErrorCode::InvalidRequest,
            Self::InvalidTimeout => ErrorCode::InvalidTransactionTimeout,
            Self::UnknownProducer => ErrorCode::InvalidProducerIdMapping,
            Self::Fenced => ErrorCode::ProducerFenced,
            Self::InvalidState => ErrorCode::InvalidTxnState,
            Self::NotAdded => ErrorCode::TransactionAbortable,
            Self::Concurrent => ErrorCode::ConcurrentTransactions,
            Self::TooManyPartitions => ErrorCode::PolicyViolation,
            Self::OutOfMemory => ErrorCode::CoordinatorNotAvailable,
            Self::NeedsProducerId => ErrorCode::CoordinatorLoadInProgress,
        }
    }
}

impl KafkaCode for GroupError {
    fn code(&self) -> ErrorCode {
        // The engine's enum uses Kafka's error numbers as discriminants.
        ErrorCode::from_number(*self as i16).unwrap_or(ErrorCode::UnknownServerError)
    }
}

impl KafkaCode for CreateTopicError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Duplicate | Self::InvalidRequest(_) => ErrorCode::InvalidRequest,
            Self::Name(_) => ErrorCode::InvalidTopic,
            Self::AlreadyExists { .. } => ErrorCode::TopicAlreadyExists,
            Self::InvalidPartitions { .. } => ErrorCode::InvalidPartitions,
            Self::ReplicationFactor { .. } => ErrorCode::InvalidReplicationFactor,
            Self::InvalidAssignment(_) => ErrorCode::InvalidReplicaAssignment,
            Self::TooManyPartitions { .. } => ErrorCode::PolicyViolation,
            Self::NullConfig { .. } | Self::Config(_) => ErrorCode::InvalidConfig,
        }
    }
}

impl KafkaCode for DeleteTopicError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::UnknownName => ErrorCode::UnknownTopicOrPartition,
            Self::UnknownId => ErrorCode::UnknownTopicId,
            Self::Duplicate => ErrorCode::InvalidRequest,
            Self::Disabled => ErrorCode::TopicDeletionDisabled,
            Self::Refused(_) => ErrorCode::PolicyViolation,
        }
    }
}

impl KafkaCode for UndeleteError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::NotFound => ErrorCode::ResourceNotFound,
            Self::Name(error) => error.code(),
            Self::Swap(error) => error.code(),
            Self::Config(_) => ErrorCode::InvalidConfig,
            Self::WasProtected | Self::KeepsLess | Self::Declared(..) | Self::OtherTeam { .. } => {
                ErrorCode::PolicyViolation
            }
        }
    }
}

impl KafkaCode for Refusal {
    fn code(&self) -> ErrorCode {
        ErrorCode::PolicyViolation
    }
}

impl KafkaCode for CreatePartitionsError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Duplicate => ErrorCode::InvalidRequest,
            Self::UnknownTopic { .. } => ErrorCode::UnknownTopicOrPartition,
            Self::Internal | Self::NotIncreased { .. } => ErrorCode::InvalidPartitions,
            Self::Mirrored(_) => ErrorCode::PolicyViolation,
            Self::ReplicationFactor { .. } => ErrorCode::InvalidReplicationFactor,
            Self::InvalidAssignment(_) => ErrorCode::InvalidReplicaAssignment,
            Self::TooManyPartitions { .. } => ErrorCode::PolicyViolation,
        }
    }
}

impl KafkaCode for ElectLeaderError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
            Self::NotNeeded => ErrorCode::ElectionNotNeeded,
            Self::PreferredNotAvailable { .. } | Self::CatchingUp { .. } => {
                ErrorCode::PreferredLeaderNotAvailable
            }
            Self::NoneAvailable | Self::LogNotReported { .. } => {
                ErrorCode::EligibleLeadersNotAvailable
            }
        }
    }
}

impl KafkaCode for ReassignError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
            Self::Duplicate => ErrorCode::InvalidRequest,
            Self::NotInProgress => ErrorCode::NoReassignmentInProgress,
            Self::InvalidAssignment(_) => ErrorCode::InvalidReplicaAssignment,
            Self::ReplicationFactor { .. } => ErrorCode::InvalidReplicationFactor,
        }
    }
}

impl KafkaCode for UnknownBroker {
    fn code(&self) -> ErrorCode {
        ErrorCode::BrokerIdNotRegistered
    }
}

impl KafkaCode for MirrorError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::NotFound(_) => ErrorCode::ResourceNotFound,
            Self::AlreadyExists(_) => ErrorCode::DuplicateResource,
            Self::Invalid(_) => ErrorCode::InvalidRequest,
            Self::Refused(_) => ErrorCode::PolicyViolation,
        }
    }
}

impl KafkaCode for AlterConfigsError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::DuplicateResource | Self::DuplicateKey { .. } | Self::NullValue { .. } => {
                ErrorCode::InvalidRequest
            }
            Self::Config(config::ConfigError::ReadOnly { .. }) => ErrorCode::InvalidRequest,
            Self::Refused(error) => error.code(),
            Self::NotAList { .. } | Self::Config(_) | Self::Subscription(_) => {
                ErrorCode::InvalidConfig
            }
            Self::UnknownTopic { .. } => ErrorCode::UnknownTopicOrPartition,
            Self::UnknownBroker { .. } => ErrorCode::BrokerIdNotRegistered,
        }
    }
}

impl KafkaCode for ForgetBrokerError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Unregister(UnregisterBrokerError::Unknown(unknown)) => unknown.code(),
            Self::Unregister(UnregisterBrokerError::Running { .. }) | Self::HasReplicas { .. } => {
                ErrorCode::InvalidRequest
            }
        }
    }
}

impl KafkaCode for UpdateFeaturesError {
    fn code(&self) -> ErrorCode {
        match self.reason {
            FeatureProblem::Duplicate => ErrorCode::InvalidRequest,
            FeatureProblem::Unknown
            | FeatureProblem::Downgrade(_)
            | FeatureProblem::Controller(_)
            | FeatureProblem::Leaderless(_)
            | FeatureProblem::Broker { .. } => ErrorCode::InvalidUpdateVersion,
        }
    }
}

impl KafkaCode for AlterPartitionError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::UnknownTopicId => ErrorCode::UnknownTopicId,
            Self::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
            Self::NotController => ErrorCode::NotController,
            Self::FencedLeaderEpoch { .. } => ErrorCode::FencedLeaderEpoch,
            Self::InvalidUpdateVersion { .. } => ErrorCode::InvalidUpdateVersion,
            Self::InvalidRequest(_) => ErrorCode::InvalidRequest,
            Self::IneligibleReplica { .. } => ErrorCode::IneligibleReplica,
            Self::NewLeaderElected => ErrorCode::NewLeaderElected,
        }
    }
}

impl KafkaCode for AcquireLeaseError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Held(_) | Self::Unsafe { .. } => ErrorCode::PolicyViolation,
            Self::UnknownBroker(unknown) => unknown.code(),
            Self::InvalidRequest(_) => ErrorCode::InvalidRequest,
        }
    }
}

impl KafkaCode for CommitTierError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::UnknownBroker(_) => ErrorCode::StaleBrokerEpoch,
            Self::UnknownTopicId => ErrorCode::UnknownTopicId,
            Self::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
            Self::NotController => ErrorCode::NotController,
            Self::FencedLeaderEpoch { .. } => ErrorCode::FencedLeaderEpoch,
            Self::InvalidUpdateVersion { .. } => ErrorCode::InvalidUpdateVersion,
            Self::InvalidRequest(_) => ErrorCode::InvalidRequest,
        }
    }
}

impl KafkaCode for SecurityError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Invalid(_) => ErrorCode::InvalidRequest,
            Self::Limit(..) | Self::Refused(_) => ErrorCode::PolicyViolation,
            Self::Unacceptable(_) => ErrorCode::UnacceptableCredential,
            Self::Mechanism => ErrorCode::UnsupportedSaslMechanism,
            Self::Duplicate => ErrorCode::DuplicateResource,
            Self::NotFound => ErrorCode::ResourceNotFound,
        }
    }
}
