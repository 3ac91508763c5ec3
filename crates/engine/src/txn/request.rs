//! The requests, replies and errors of the transaction coordinator, independent of wire versions.

use std::sync::Arc;

use crate::{ProducerEpoch, TopicPartition};

/// An operation on one transactional id.
#[derive(Clone, Debug)]
pub struct Request {
    /// The transactional id.
    pub id: Arc<str>,
    /// The operation to perform.
    pub operation: Operation,
    /// An unused producer id. The caller supplies one after [`TxnError::NeedsProducerId`].
    pub spare_producer_id: Option<i64>,
    /// Whether the memory budget allows a new transactional id or more partitions.
    pub may_grow: bool,
}

/// The operation that a request performs.
#[derive(Clone, Debug)]
pub enum Operation {
    /// InitProducerId: fences earlier instances and aborts their transaction.
    Init {
        /// The timeout of this producer's transactions.
        timeout_ms: i32,
        /// Set by a producer that is recovering from an error (KIP-360).
        expected: Option<ProducerEpoch>,
    },
    /// Adds partitions, starting a transaction if none is open.
    Add(ProducerEpoch, Vec<TopicPartition>),
    /// Checks that a partition belongs to the open transaction (KIP-890).
    Verify(ProducerEpoch, TopicPartition),
    /// EndTxn.
    End {
        /// The sender.
        producer: ProducerEpoch,
        /// Whether to commit or abort.
        commit: bool,
        /// Transaction version 2: the next transaction gets a new epoch.
        bump: bool,
    },
    /// All [`Markers`] of the transaction are replicated.
    Complete,
}

/// The id and epoch that the producer uses from now on.
pub type Reply = Result<ProducerEpoch, TxnError>;

/// The markers that end one transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Markers {
    /// The transactional id.
    pub id: Arc<str>,
    /// The id and epoch to write.
    pub producer: ProducerEpoch,
    /// Whether the transaction commits or aborts.
    pub commit: bool,
    /// Whether the epoch is higher than that of the transaction's records.
    pub is_bumped: bool,
    /// The partitions to write the markers to.
    pub partitions: Vec<TopicPartition>,
}

/// Why a request was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TxnError {
    /// `INVALID_REQUEST`.
    #[error("a transactional id must have 1 to 32767 bytes")]
    InvalidId,
    /// `INVALID_TRANSACTION_TIMEOUT`.
    #[error("the timeout must be between 1 and transaction.max.timeout.ms")]
    InvalidTimeout,
    /// `INVALID_PRODUCER_ID_MAPPING`.
    #[error("the producer id does not belong to the transactional id")]
    UnknownProducer,
    /// `PRODUCER_FENCED`.
    #[error("the producer was fenced by a newer instance or by a timeout")]
    Fenced,
    /// `INVALID_TXN_STATE`.
    #[error("the transaction's state does not allow this request")]
    InvalidState,
    /// `TRANSACTION_ABORTABLE`.
    #[error("the partition was not added to the transaction")]
    NotAdded,
    /// `CONCURRENT_TRANSACTIONS`.
    #[error("the previous transaction is still completing")]
    Concurrent,
    /// `POLICY_VIOLATION`.
    #[error("the transaction's partition list exceeds 512 KiB")]
    TooManyPartitions,
    /// `COORDINATOR_NOT_AVAILABLE`.
    #[error("the transaction coordinator's memory limit is reached")]
    OutOfMemory,
    /// Nothing has changed. The caller repeats the request with [`Request::spare_producer_id`].
    #[error("a new producer id is required")]
    NeedsProducerId,
}
