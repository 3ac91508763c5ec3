//! The group coordinator's errors, with Kafka's names and codes.

/// The reason a request was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
#[repr(i16)]
pub enum GroupError {
    /// The group's metadata does not fit in one batch.
    #[error("UNKNOWN_SERVER_ERROR")]
    UnknownServerError = -1,
    /// An offset's metadata string is too long.
    #[error("OFFSET_METADATA_TOO_LARGE")]
    OffsetMetadataTooLarge = 12,
    /// The client should retry. For example, there is no memory for the member's metadata, or
    /// members loaded from the log have not rejoined, so their supported protocols are unknown.
    #[error("COORDINATOR_NOT_AVAILABLE")]
    CoordinatorNotAvailable = 15,
    /// The request's generation is not the group's current one.
    #[error("ILLEGAL_GENERATION")]
    IllegalGeneration = 22,
    /// The protocol type differs from the group's, or no protocol is common to all members.
    #[error("INCONSISTENT_GROUP_PROTOCOL")]
    InconsistentGroupProtocol = 23,
    /// The group ID is empty or too long.
    #[error("INVALID_GROUP_ID")]
    InvalidGroupId = 24,
    /// The group has no member with this ID.
    #[error("UNKNOWN_MEMBER_ID")]
    UnknownMemberId = 25,
    /// The session timeout is outside the allowed range.
    #[error("INVALID_SESSION_TIMEOUT")]
    InvalidSessionTimeout = 26,
    /// The member must rejoin.
    #[error("REBALANCE_IN_PROGRESS")]
    RebalanceInProgress = 27,
    /// The offsets of one request do not fit a batch.
    #[error("INVALID_COMMIT_OFFSET_SIZE")]
    InvalidCommitOffsetSize = 28,
    /// A field of the request is invalid, or a string is too long to store in a record.
    #[error("INVALID_REQUEST")]
    InvalidRequest = 42,
    /// The group still has members.
    #[error("NON_EMPTY_GROUP")]
    NonEmptyGroup = 68,
    /// The group does not exist. OffsetCommit below version 9 returns `ILLEGAL_GENERATION` instead.
    #[error("GROUP_ID_NOT_FOUND")]
    GroupIdNotFound = 69,
    /// The client must rejoin with the member ID from this response (KIP-394).
    #[error("MEMBER_ID_REQUIRED")]
    MemberIdRequired = 79,
    /// The group has reached its limit on members or on the size of their metadata.
    #[error("GROUP_MAX_SIZE_REACHED")]
    GroupMaxSizeReached = 81,
    /// Another member has taken over this group instance ID (KIP-345).
    #[error("FENCED_INSTANCE_ID")]
    FencedInstanceId = 82,
    /// The group is subscribed to the topic, so its offsets cannot be deleted.
    #[error("GROUP_SUBSCRIBED_TO_TOPIC")]
    GroupSubscribedToTopic = 86,
    /// The member is not authorized to describe a topic in its request.
    #[error("TOPIC_AUTHORIZATION_FAILED")]
    TopicAuthorizationFailed = 29,
    /// The protocol is disabled, or the request is too old for it.
    #[error("UNSUPPORTED_VERSION")]
    UnsupportedVersion = 35,
    /// The member must give up its partitions and rejoin.
    #[error("FENCED_MEMBER_EPOCH")]
    FencedMemberEpoch = 110,
    /// Another member still uses the instance id.
    #[error("UNRELEASED_INSTANCE_ID")]
    UnreleasedInstanceId = 111,
    /// The broker has no such assignor.
    #[error("UNSUPPORTED_ASSIGNOR")]
    UnsupportedAssignor = 112,
    /// The member must retry with its current epoch.
    #[error("STALE_MEMBER_EPOCH")]
    StaleMemberEpoch = 113,
    /// The subscription pattern is malformed or too large.
    #[error("INVALID_REGULAR_EXPRESSION")]
    InvalidRegularExpression = 128,
    /// The topology is inconsistent.
    #[error("STREAMS_INVALID_TOPOLOGY")]
    StreamsInvalidTopology = 130,
    /// The topology differs from the group's, and its epoch is not older than the group's.
    #[error("STREAMS_INVALID_TOPOLOGY_EPOCH")]
    StreamsInvalidTopologyEpoch = 131,
    /// The topology is older than the group's.
    #[error("STREAMS_TOPOLOGY_FENCED")]
    StreamsTopologyFenced = 132,
}

impl GroupError {
    /// Returns the Kafka error code.
    pub fn code(self) -> i16 {
        self as i16
    }
}
