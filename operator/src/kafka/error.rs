//! The errors of the brokers, by what the operator does about them.

/// The error of an admin request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AdminError {
    /// The brokers are unreachable or timed out, or a leader or coordinator election is in
    /// progress. Retriable.
    #[error("the brokers are not responding: {0}")]
    Unreachable(String),
    /// The brokers rejected the request.
    #[error("{message}")]
    Rejected {
        /// The kind of error.
        kind: RejectionKind,
        /// The brokers' error message.
        message: String,
    },
}

impl AdminError {
    /// Returns a [`Self::Rejected`] error.
    pub fn rejected(kind: RejectionKind, message: impl Into<String>) -> Self {
        Self::Rejected { kind, message: message.into() }
    }

    /// Whether the brokers rejected the request with this kind of error.
    pub fn is(&self, expected: RejectionKind) -> bool {
        match self {
            Self::Rejected { kind, .. } => *kind == expected,
            Self::Unreachable(_) => false,
        }
    }
}

impl From<client::Error> for AdminError {
    fn from(error: client::Error) -> Self {
        let Some(code) = error.code() else { return Self::Unreachable(error.to_string()) };
        let kind = match code.name() {
            "TOPIC_ALREADY_EXISTS" => RejectionKind::TopicExists,
            "UNKNOWN_TOPIC_OR_PARTITION" | "UNKNOWN_TOPIC_ID" => RejectionKind::UnknownTopic,
            "INVALID_TOPIC_EXCEPTION" => RejectionKind::InvalidTopic,
            "INVALID_PARTITIONS" => RejectionKind::InvalidPartitions,
            "INVALID_REPLICATION_FACTOR" => RejectionKind::InvalidReplicas,
            "INVALID_CONFIG" => RejectionKind::InvalidConfig,
            "NON_EMPTY_GROUP" => RejectionKind::GroupNotEmpty,
            "GROUP_ID_NOT_FOUND" => RejectionKind::GroupNotFound,
            name if name.ends_with("_AUTHORIZATION_FAILED") => RejectionKind::Forbidden,
            _ if code.is_retriable() => return Self::Unreachable(error.to_string()),
            _ => RejectionKind::Other(code.number()),
        };
        Self::rejected(kind, error.to_string())
    }
}

/// Treats one kind of rejection as success, because it means that the change has been made.
pub(crate) fn unless_done(
    result: Result<(), client::Error>,
    done: RejectionKind,
) -> Result<(), AdminError> {
    match result.map_err(AdminError::from) {
        Err(error) if error.is(done) => Ok(()),
        other => other,
    }
}

/// The broker errors that the operator distinguishes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RejectionKind {
    /// `TOPIC_ALREADY_EXISTS`.
    TopicExists,
    /// `UNKNOWN_TOPIC_OR_PARTITION`, `UNKNOWN_TOPIC_ID`.
    UnknownTopic,
    /// `INVALID_TOPIC_EXCEPTION`.
    InvalidTopic,
    /// `INVALID_PARTITIONS`.
    InvalidPartitions,
    /// `INVALID_REPLICATION_FACTOR`.
    InvalidReplicas,
    /// `INVALID_CONFIG`, or a configuration that failed validation.
    InvalidConfig,
    /// `NON_EMPTY_GROUP`.
    GroupNotEmpty,
    /// `GROUP_ID_NOT_FOUND`.
    GroupNotFound,
    /// Another holder has the disruption lease, or the restart check failed.
    DisruptionDenied,
    /// `*_AUTHORIZATION_FAILED`.
    Forbidden,
    /// A majority of the voters have lost their disks. The cluster is unavailable until an
    /// administrator recovers it.
    QuorumLost,
    /// Any other error code.
    Other(i16),
}
