//! The group coordinator's requests. Those for classic groups and offsets are independent of the
//! API version.

use std::sync::Arc;

use bytes::Bytes;

use super::Caller;
use crate::{Offset, TopicId, TopicPartition};

/// A request that may write records. Classic heartbeats and reads are methods of [`super::Groups`]
/// instead.
#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    /// ConsumerGroupHeartbeat.
    ConsumerHeartbeat(Box<wire::ConsumerGroupHeartbeatRequest>, Caller),
    /// StreamsGroupHeartbeat.
    StreamsHeartbeat(Box<wire::StreamsGroupHeartbeatRequest>, Caller),
    /// JoinGroup.
    Join(JoinRequest),
    /// SyncGroup.
    Sync(SyncRequest),
    /// LeaveGroup.
    Leave(LeaveRequest),
    /// OffsetCommit.
    Commit(CommitRequest),
    DeleteOffsets(DeleteOffsetsRequest),
    DeleteGroup(Arc<str>),
    /// ResetGroupOffsets, a Klamm API.
    Reset(ResetRequest),
    /// The offsets that a mirror has read from its source.
    Import(super::ImportRequest),
}

impl Request {
    /// Returns the group, if the request is one that its running members send.
    pub(super) fn sender_group(&self) -> Option<&str> {
        match self {
            Self::ConsumerHeartbeat(it, _) => Some(&it.group_id),
            Self::StreamsHeartbeat(it, _) => Some(&it.group_id),
            Self::Join(it) => Some(&it.group),
            Self::Commit(it) => Some(&it.group),
            _ => None,
        }
    }
}

/// A JoinGroup request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinRequest {
    /// The group ID.
    pub group: Arc<str>,
    /// The member ID; empty on the first join.
    pub member_id: Arc<str>,
    /// The instance ID of a static member (KIP-345).
    pub instance_id: Option<Arc<str>>,
    /// The client ID, which is the prefix of a new dynamic member's ID.
    pub client_id: Arc<str>,
    /// The client's address, as shown by DescribeGroups.
    pub client_host: Arc<str>,
    /// The time without a heartbeat after which the member is removed, in milliseconds.
    pub session_timeout_ms: i32,
    /// The time that the member may take to rejoin, in milliseconds. Version 0 uses the session
    /// timeout.
    pub rebalance_timeout_ms: i32,
    /// The protocol type, such as `consumer` or `connect`.
    pub protocol_type: Arc<str>,
    /// The name and metadata of each supported protocol, in order of preference.
    pub protocols: Vec<(Arc<str>, Bytes)>,
    /// Whether a new dynamic member must first obtain an ID and then rejoin with it (from version
    /// 4, KIP-394).
    pub require_member_id: bool,
    /// Whether a leader can be asked to skip the assignment (from version 9, KIP-814).
    pub supports_skip_assignment: bool,
    /// Random bits for a new member ID.
    pub random_id: u128,
    /// The unused part of the memory budget for the members of all groups
    /// ([`super::Groups::member_bytes`]).
    pub available_bytes: usize,
}

/// Identifies the member that sent a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberRef {
    pub member_id: Arc<str>,
    /// The instance ID of a static member.
    pub instance_id: Option<Arc<str>>,
    /// The member's generation, or -1 if it has none.
    pub generation: i32,
}

/// A SyncGroup request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncRequest {
    /// The group ID.
    pub group: Arc<str>,
    /// The sender.
    pub member: MemberRef,
    /// If set, must match the group's protocol type (from version 5, KIP-559).
    pub protocol_type: Option<Arc<str>>,
    /// If set, must match the group's protocol (from version 5).
    pub protocol_name: Option<Arc<str>>,
    /// The assignment for each member ID. Only the leader sends these.
    pub assignments: Vec<(Arc<str>, Bytes)>,
}

/// A classic Heartbeat request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeartbeatRequest {
    /// The group ID.
    pub group: Arc<str>,
    /// The sender.
    pub member: MemberRef,
}

/// A LeaveGroup request. Versions 0 to 2 have exactly one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaveRequest {
    /// The group ID.
    pub group: Arc<str>,
    /// The members to remove.
    pub members: Vec<LeavingMember>,
}

/// One member of a [`LeaveRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeavingMember {
    /// The member ID; empty when an administrator removes a static member by its instance ID.
    pub member_id: Arc<str>,
    /// The instance ID of a static member.
    pub instance_id: Option<Arc<str>>,
}

/// An OffsetCommit request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommitRequest {
    /// The group ID.
    pub group: Arc<str>,
    /// The sender. A consumer that is not a group member has generation -1 and an empty member ID.
    pub member: MemberRef,
    /// How long to retain the offsets, in milliseconds (versions 2 to 4); `None` for the broker's
    /// setting.
    pub retention_ms: Option<i64>,
    pub offsets: Vec<OffsetToCommit>,
}

/// One partition of a [`CommitRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetToCommit {
    pub partition: TopicPartition,
    /// The topic ID, or zero if unknown.
    pub topic_id: TopicId,
    /// The next offset to read.
    pub offset: Offset,
    /// The leader epoch of the last record read, or -1 if unknown.
    pub leader_epoch: i32,
    /// The client's metadata to store with the offset.
    pub metadata: Arc<str>,
}

/// The offsets that an OffsetFetch requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OffsetSelection {
    /// All of the group's offsets.
    All,
    /// The given partitions. One without a commit gets offset -1. If the topic ID is not zero, an
    /// offset committed for another topic of the same name is ignored.
    Partitions(Vec<(TopicPartition, TopicId)>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteOffsetsRequest {
    /// The group ID.
    pub group: Arc<str>,
    /// The partitions whose offsets to delete.
    pub partitions: Vec<TopicPartition>,
}

/// How a reset treats a group that has members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ResetMode {
    /// Fails with `NON_EMPTY_GROUP`.
    Fail,
    /// Removes the members and starts a new generation. Their late commits are rejected, and they
    /// rejoin through the normal protocol.
    Fence,
}

/// A ResetGroupOffsets request, which changes committed offsets exactly once per token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResetRequest {
    /// The group ID.
    pub group: Arc<str>,
    /// The idempotency token, of 1 to 64 bytes. A reset whose token is in the journal is not
    /// executed again.
    pub token: Arc<str>,
    /// How to treat existing members.
    pub mode: ResetMode,
    /// Whether to fail with `GROUP_ID_NOT_FOUND` instead of creating the group.
    pub must_exist: bool,
    /// If set, the reset fails with `ILLEGAL_GENERATION` unless the group is at this generation.
    pub expected_generation: Option<i32>,
    /// The new offsets.
    pub targets: Vec<ResetTarget>,
}

/// One partition of a [`ResetRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResetTarget {
    pub partition: TopicPartition,
    /// The topic ID, or zero if unknown.
    pub topic_id: TopicId,
    /// The offset to commit.
    pub offset: Offset,
    /// The offset's leader epoch, or -1 if unknown.
    pub leader_epoch: i32,
    /// The metadata to store with the offset.
    pub metadata: Arc<str>,
}
