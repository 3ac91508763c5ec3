//! Why this broker cannot read or change the schema registry now.

use std::fmt::Display;

use engine::BrokerId;
use engine::metadata::SCHEMA_REGISTRY;

/// The reason why the registry's log cannot be used. A later attempt may succeed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Unavailable {
    #[error("the broker is starting")]
    Starting,
    #[error("the broker is stopping")]
    Stopping,
    #[error("cannot create {SCHEMA_REGISTRY}: {0}")]
    NotCreated(String),
    #[error("its topic was deleted")]
    Deleted,
    #[error("{SCHEMA_REGISTRY} has no leader")]
    NoLeader,
    #[error("its leader is changing")]
    LeaderChanging,
    #[error("its last change is not replicated yet")]
    NotReplicated,
    #[error("another change came first")]
    Conflict,
    #[error("timed out waiting for its log")]
    TimedOut,
    #[error("cannot read its log: {0}")]
    Unreadable(String),
    /// This broker's replica has rejected a read or a write.
    #[error("{0}")]
    Replica(String),
    #[error("broker {leader}: {cause}")]
    LeaderUnreachable { leader: BrokerId, cause: String },
    #[error("broker {leader} returned {response}")]
    LeaderFailed { leader: BrokerId, response: String },
}

impl Unavailable {
    pub(super) fn replica(error: impl Display) -> Self {
        Self::Replica(error.to_string())
    }
}

/// Why the cluster accepts no changes to the registry.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("This cluster is a read-only copy")]
pub(super) struct ReadOnly;
