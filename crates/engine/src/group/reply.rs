//! The group coordinator's replies. Those for classic groups and offsets are independent of the API
//! version.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

use super::{GroupError, HeartbeatError, StreamsReply};
use crate::{Offset, TopicId, TopicPartition};

/// The reply to a [`super::Request`], with a variant for each kind of request.
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    /// ConsumerGroupHeartbeat.
    ConsumerHeartbeat(Result<wire::ConsumerGroupHeartbeatResponse, HeartbeatError>),
    /// StreamsGroupHeartbeat.
    StreamsHeartbeat(Result<Box<StreamsReply>, HeartbeatError>),
    /// JoinGroup.
    Join(JoinReply),
    /// SyncGroup.
    Sync(Result<SyncReply, GroupError>),
    /// LeaveGroup.
    Leave(LeaveReply),
    /// OffsetCommit.
    Commit(CommitReply),
    /// OffsetDelete. `Err` is the top-level error.
    DeleteOffsets(Result<DeleteOffsetsReply, GroupError>),
    DeleteGroup(Result<(), GroupError>),
    /// ResetGroupOffsets.
    Reset(Result<ResetReply, GroupError>),
    /// The reply to an import of a mirror's offsets.
    Import(Result<super::ImportReply, GroupError>),
    /// Signals that the result of [`Groups::share_step`](super::Groups::share_step) may now be
    /// sent.
    Share,
}

/// The reply to JoinGroup. On an error, `generation` is -1 and all other fields except `member_id`
/// are empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinReply {
    /// The error, if the join failed.
    pub error: Option<GroupError>,
    /// The generation that the member joined.
    pub generation: i32,
    /// The group's protocol type; `None` on an error.
    pub protocol_type: Option<Arc<str>>,
    /// The selected protocol; `None` on an error, which versions 0 to 6 encode as an empty string.
    pub protocol_name: Option<Arc<str>>,
    /// The leader's member ID; empty on an error.
    pub leader: Arc<str>,
    /// Whether the leader should skip computing the assignment (version 9, KIP-814).
    pub skip_assignment: bool,
    pub member_id: Arc<str>,
    /// All members if the reply is for the leader, otherwise empty.
    pub members: Vec<JoinedMember>,
}

/// A member in the leader's JoinGroup reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinedMember {
    pub member_id: Arc<str>,
    /// The instance ID of a static member.
    pub instance_id: Option<Arc<str>>,
    /// The member's metadata for the selected protocol.
    pub metadata: Bytes,
}

/// The reply to SyncGroup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncReply {
    /// The group's protocol type.
    pub protocol_type: Option<Arc<str>>,
    /// The selected protocol.
    pub protocol_name: Option<Arc<str>>,
    /// The member's assignment, as computed by the leader.
    pub assignment: Bytes,
}

/// The reply to LeaveGroup. Versions 0 to 2 report the single member's error as the top-level
/// error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaveReply {
    /// The top-level error.
    pub error: Option<GroupError>,
    /// The result for each member, in request order.
    pub members: Vec<(super::LeavingMember, Option<GroupError>)>,
}

/// The reply to OffsetCommit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommitReply {
    /// The result for each partition, in request order.
    pub partitions: Vec<(TopicPartition, Option<GroupError>)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteOffsetsReply {
    /// The result for each partition, in request order.
    pub partitions: Vec<(TopicPartition, Option<GroupError>)>,
}

/// One partition's result in OffsetFetch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchedOffset {
    pub partition: TopicPartition,
    /// The topic ID at the time of the commit, or zero if unknown.
    pub topic_id: TopicId,
    /// The next offset to read, or -1 if none is committed.
    pub offset: Offset,
    /// The leader epoch, or -1 if unknown.
    pub leader_epoch: i32,
    /// The metadata that the client committed with the offset.
    pub metadata: Arc<str>,
    /// The wall-clock time of the commit in milliseconds, or -1 if there is none.
    pub committed_at_ms: i64,
}

/// The state of a group. `Display` uses Kafka's names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupState {
    /// The group has no members.
    Empty,
    /// Waiting for the members to join.
    PreparingRebalance,
    /// Waiting for the leader's assignment.
    CompletingRebalance,
    /// Every member has its assignment, or can fetch it with SyncGroup.
    Stable,
    /// A consumer or streams group waits for a new target assignment.
    Assigning,
    /// Some members have not reached their targets.
    Reconciling,
    /// The topics of a streams group are missing or incorrectly partitioned.
    NotReady,
}

impl fmt::Display for GroupState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Stable => "Stable",
            Self::Assigning => "Assigning",
            Self::Reconciling => "Reconciling",
            Self::NotReady => "NotReady",
        })
    }
}

/// A classic group's DescribeGroups result, with the additional fields of Klamm's own API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupDescription {
    pub state: GroupState,
    /// The current generation.
    pub generation: i32,
    /// The protocol type; empty if it was never set.
    pub protocol_type: Arc<str>,
    /// The selected protocol; empty unless the group is `Stable`.
    pub protocol_name: Arc<str>,
    pub members: Vec<MemberDescription>,
    /// The latest offset reset, if any.
    pub last_reset: Option<LastReset>,
}

/// One member in a [`GroupDescription`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberDescription {
    pub member_id: Arc<str>,
    /// The instance ID of a static member.
    pub instance_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    /// The client's address.
    pub client_host: Arc<str>,
    /// The member's metadata for the selected protocol; empty unless the group is `Stable`.
    pub metadata: Bytes,
    /// The member's assignment; empty unless the group is `Stable`.
    pub assignment: Bytes,
}

/// The protocol of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupType {
    /// A group that uses JoinGroup and SyncGroup, or only stores offsets.
    Classic,
    /// A consumer group (KIP-848).
    Consumer,
    /// A share group (KIP-932).
    Share,
    /// A streams group (KIP-1071).
    Streams,
}

impl GroupType {
    /// The name in ListGroups.
    pub fn name(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Consumer => "consumer",
            Self::Share => "share",
            Self::Streams => "streams",
        }
    }
}

/// One group in ListGroups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupListing {
    pub kind: GroupType,
    /// The group ID.
    pub group: Arc<str>,
    /// The protocol type; empty for an offsets-only group.
    pub protocol_type: Arc<str>,
    pub state: GroupState,
}

/// The result of an offset reset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResetReply {
    /// Whether the token was already in the journal, so that this request changed nothing.
    pub already_done: bool,
    /// The generation that the reset started.
    pub generation: i32,
    /// The wall-clock time of the reset, in milliseconds.
    pub at_ms: i64,
    /// The offset changes, in the order of the request that performed the reset.
    pub moves: Vec<OffsetMove>,
    /// The partitions for which a member of a later generation committed its position from before
    /// the reset (`ResetOverwritten`).
    pub overwritten: Vec<TopicPartition>,
}

/// The change that a reset made to one partition's offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetMove {
    pub partition: TopicPartition,
    /// The previous offset, or -1 if there was none.
    pub from: Offset,
    /// The previous leader epoch, or -1 if there was none.
    pub from_leader_epoch: i32,
    pub to: Offset,
}

/// A group's latest offset reset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LastReset {
    /// The reset's idempotency token.
    pub token: Arc<str>,
    /// The recorded result.
    pub result: ResetReply,
}
