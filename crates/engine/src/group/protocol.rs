//! The four types of group, and the operations that the coordinator applies to any of them.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

use super::classic::ClassicGroup;
use super::header::GroupHeader;
use super::incremental::{Consumer, IncrementalGroup, Streams};
use super::offset_store::OffsetStore;
use super::records::GroupRecord;
use super::{
    ClusterView, CommitRequest, GroupConfig, GroupError, GroupListing, GroupState, GroupType,
    HeartbeatRequest, Reply, ShareGroup, Token,
};
use crate::Now;

/// The inputs of one step, and the records and replies that it has produced so far.
pub(super) struct StepContext<'a> {
    pub(super) now: Now,
    pub(super) config: &'a GroupConfig,
    pub(super) cluster: &'a dyn ClusterView,
    pub(super) cluster_version: u64,
    pub(super) offsets: &'a OffsetStore,
    pub(super) records: Vec<GroupRecord>,
    pub(super) replies: Vec<(Token, Reply)>,
}

impl StepContext<'_> {
    pub(super) fn reply(&mut self, token: Token, reply: Reply) {
        self.replies.push((token, reply));
    }
}

/// A group. It dereferences to the operations that all types have.
#[derive(Debug)]
pub(super) enum Group {
    /// A classic group, or a group that only stores offsets.
    Classic(Box<ClassicGroup>),
    Consumer(Box<IncrementalGroup<Consumer>>),
    Streams(Box<IncrementalGroup<Streams>>),
    Share(Box<ShareGroup>),
}

/// The operations of every group type. The defaults suit a type without classic members or committed offsets.
pub(super) trait GroupProtocol {
    fn header(&self) -> &GroupHeader;
    fn header_mut(&mut self) -> &mut GroupHeader;
    fn kind(&self) -> GroupType;
    /// The protocol type that ListGroups reports.
    fn protocol_type(&self) -> Arc<str>;
    fn current_state(&self) -> GroupState;
    fn member_count(&self) -> usize;
    /// Estimated memory of the members.
    fn member_bytes(&self) -> usize;

    /// Starts the timers of members that were loaded from the log.
    fn start_timers(&mut self, step: &mut StepContext<'_>);
    /// Extends all deadlines after a pause in which no request could be served.
    fn extend_timers(&mut self, pause: Duration, step: &StepContext<'_>);
    /// Runs the timers that have expired, and sets the next wake-up time.
    fn run_timers(&mut self, step: &mut StepContext<'_>);
    /// Moves buffered records and timers into the step and the header.
    fn flush(&mut self, _step: &mut StepContext<'_>) {}

    /// Handles a Heartbeat of the classic protocol.
    fn classic_heartbeat(
        &mut self,
        _request: &HeartbeatRequest,
        _step: &StepContext<'_>,
    ) -> Result<(), GroupError> {
        Err(GroupError::UnknownMemberId)
    }
    /// Checks that the sender may commit offsets.
    fn check_commit(&mut self, _request: &CommitRequest, _now: Now) -> Result<(), GroupError> {
        Err(GroupError::GroupIdNotFound)
    }
    /// Whether the members subscribe to `topic`, so that its committed offsets are in use.
    fn reads(&self, _topic: &str) -> bool {
        false
    }
    /// Returns the earliest wall-clock time at which retention starts for the offsets of
    /// unsubscribed topics, or `None` if no offset may expire now.
    fn retention_start_ms(&self) -> Option<i64> {
        None
    }
    /// Removes all members and moves to `generation`, before committed offsets are replaced.
    fn remove_members(&mut self, _generation: i32, _step: &mut StepContext<'_>) {}
    /// Tombstones for the records that only this type has.
    fn tombstones(&self) -> Vec<GroupRecord> {
        Vec::new()
    }
}

impl Deref for Group {
    type Target = dyn GroupProtocol;

    fn deref(&self) -> &Self::Target {
        match self {
            Self::Classic(group) => &**group,
            Self::Consumer(group) => &**group,
            Self::Streams(group) => &**group,
            Self::Share(group) => &**group,
        }
    }
}

impl DerefMut for Group {
    fn deref_mut(&mut self) -> &mut Self::Target {
        match self {
            Self::Classic(group) => &mut **group,
            Self::Consumer(group) => &mut **group,
            Self::Streams(group) => &mut **group,
            Self::Share(group) => &mut **group,
        }
    }
}

impl Group {
    /// Creates a group without members.
    pub(super) fn new(kind: GroupType, header: GroupHeader) -> Self {
        match kind {
            GroupType::Classic => Self::Classic(Box::new(ClassicGroup::new(header))),
            GroupType::Consumer => Self::Consumer(IncrementalGroup::new(header)),
            GroupType::Streams => Self::Streams(IncrementalGroup::new(header)),
            GroupType::Share => Self::Share(Box::new(ShareGroup::new(header))),
        }
    }

    /// Creates a group that only stores offsets.
    pub(super) fn for_offsets(id: &Arc<str>) -> Self {
        Self::new(GroupType::Classic, GroupHeader::new(Arc::clone(id)))
    }

    pub(super) fn id(&self) -> &Arc<str> {
        &self.header().id
    }

    pub(super) fn as_classic(&self) -> Option<&ClassicGroup> {
        if let Self::Classic(group) = self { Some(group) } else { None }
    }

    pub(super) fn as_share(&self) -> Option<&ShareGroup> {
        if let Self::Share(group) = self { Some(group) } else { None }
    }

    pub(super) fn listing(&self) -> GroupListing {
        GroupListing {
            kind: self.kind(),
            group: Arc::clone(self.id()),
            protocol_type: self.protocol_type(),
            state: self.current_state(),
        }
    }
}
