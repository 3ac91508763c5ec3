//! Validates ConsumerGroupHeartbeat and StreamsGroupHeartbeat, and finds, creates or converts their group.

use std::net::IpAddr;
use std::sync::Arc;

use config::value::list;
use wire::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, Str,
    StreamsGroupHeartbeatRequest,
};

use super::StreamsReply;
use super::assignor::Assignor;
use super::membership::{JOIN_EPOCH, MEMBER_BYTES, STATIC_LEAVE_EPOCH};
use super::pattern::Pattern;
use super::topology::Topology;
use crate::Now;
use crate::group::protocol::Group;
use crate::group::protocol::StepContext;
use crate::group::{GroupError, GroupType, Groups, StepOutput};

/// The maximum number of partitions or tasks that a heartbeat may report as owned.
const MAX_OWNED: usize = 200_000;

/// The client that sent a heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Caller {
    /// The request's client id.
    pub client_id: Str,
    /// The client's address, as shown when the group is described.
    pub client_host: Str,
    /// The client's principal, or `None` if no ACLs apply to the client.
    pub principal: Option<Principal>,
    /// The unused part of the broker's memory budget for members.
    pub available_bytes: usize,
}

/// The identity whose ACLs filter the topics of a subscription pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Principal {
    /// The principal name, as `User:NAME`.
    pub name: String,
    /// A second principal of the same client.
    pub alias: Option<String>,
    /// The client's address.
    pub address: IpAddr,
    /// Whether access is allowed to a topic that has no ACLs.
    pub allow_by_default: bool,
}

/// A rejected heartbeat.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeartbeatError {
    /// The error code.
    pub error: GroupError,
    /// The cause, if the code does not say it.
    pub message: Option<String>,
}

impl HeartbeatError {
    pub(super) fn out_of_memory() -> Self {
        GroupError::CoordinatorNotAvailable
            .with_message("the broker's memory for group members is used up")
    }
}

impl From<GroupError> for HeartbeatError {
    fn from(error: GroupError) -> Self {
        Self { error, message: None }
    }
}

impl GroupError {
    pub(in crate::group) fn with_message(self, message: impl Into<String>) -> HeartbeatError {
        let mut message = message.into();
        // The message may quote the request, so truncate it to fit in the response.
        message.truncate(message.floor_char_boundary(1024));
        HeartbeatError { error: self, message: Some(message) }
    }
}

fn require(condition: bool, message: &str) -> Result<(), HeartbeatError> {
    if condition { Ok(()) } else { Err(GroupError::InvalidRequest.with_message(message)) }
}

/// The fields that are validated in both ConsumerGroupHeartbeat and StreamsGroupHeartbeat.
struct CommonFields<'a> {
    kind: GroupType,
    group_id: &'a str,
    member_id: &'a str,
    instance_id: Option<&'a str>,
    epoch: i32,
    rebalance_timeout_ms: i32,
    owned: Option<usize>,
}

impl CommonFields<'_> {
    fn check(&self) -> Result<(), HeartbeatError> {
        let is_valid = |id: &str| !id.trim().is_empty() && id.len() <= i16::MAX as usize;
        require(is_valid(self.group_id), "GroupId must have 1 to 32767 bytes")?;
        require(is_valid(self.member_id), "MemberId must have 1 to 32767 bytes")?;
        require(self.instance_id.is_none_or(is_valid), "InstanceId must have 1 to 32767 bytes")?;
        if self.owned > Some(MAX_OWNED) {
            return require(
                false,
                &format!("a member may own at most {MAX_OWNED} partitions or tasks"),
            );
        }
        match self.epoch {
            // librdkafka can send a partial heartbeat right after leaving. This error makes it send a full one.
            JOIN_EPOCH if self.rebalance_timeout_ms < 0 && self.owned.is_none() => {
                Err(GroupError::UnknownMemberId
                    .with_message("a joining member must send a full heartbeat"))
            }
            JOIN_EPOCH => {
                require(
                    self.rebalance_timeout_ms >= 0,
                    "a joining member must set RebalanceTimeoutMs",
                )?;
                require(self.owned == Some(0), "a joining member must report an empty assignment")
            }
            STATIC_LEAVE_EPOCH => {
                require(self.instance_id.is_some(), "MemberEpoch -2 requires an InstanceId")
            }
            epoch => require(epoch > STATIC_LEAVE_EPOCH, "MemberEpoch must be at least -2"),
        }
    }
}

type Outcome<T> = (Result<T, HeartbeatError>, StepOutput);

impl Groups {
    pub(in crate::group) fn consumer_heartbeat(
        &mut self,
        request: &ConsumerGroupHeartbeatRequest,
        caller: &Caller,
        now: Now,
    ) -> Outcome<ConsumerGroupHeartbeatResponse> {
        let fields = CommonFields {
            kind: GroupType::Consumer,
            group_id: &request.group_id,
            member_id: &request.member_id,
            instance_id: request.instance_id.as_deref(),
            epoch: request.member_epoch,
            rebalance_timeout_ms: request.rebalance_timeout_ms,
            owned: request
                .topic_partitions
                .as_ref()
                .map(|list| list.iter().map(|it| it.partitions.len()).sum()),
        };
        if let Err(error) = self
            .check_subscription(request)
            .and_then(|()| self.check_common_fields(&fields, caller))
        {
            return (Err(error), StepOutput::default());
        }
        self.with_incremental(&fields, now, |group, step| match group {
            Group::Consumer(group) => group.membership.heartbeat(request, caller, step),
            _ => unreachable!("the group was converted"),
        })
    }

    pub(in crate::group) fn streams_heartbeat(
        &mut self,
        request: &StreamsGroupHeartbeatRequest,
        caller: &Caller,
        now: Now,
    ) -> Outcome<StreamsReply> {
        let lists = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks];
        let fields = CommonFields {
            kind: GroupType::Streams,
            group_id: &request.group_id,
            member_id: &request.member_id,
            instance_id: request.instance_id.as_deref(),
            epoch: request.member_epoch,
            rebalance_timeout_ms: request.rebalance_timeout_ms,
            owned: lists
                .iter()
                .map(|list| {
                    Some(list.as_ref()?.iter().map(|it| it.partitions.len()).sum::<usize>())
                })
                .sum(),
        };
        let topology = self.check_common_fields(&fields, caller).and_then(|()| {
            require(
                fields.owned.is_some() || lists.iter().all(|it| it.is_none()),
                "the task lists must be all set or all null",
            )?;
            require(
                request.topology.is_some() == (fields.epoch == JOIN_EPOCH),
                "Topology must be set when joining, and only then",
            )?;
            let parsed = request
                .topology
                .as_ref()
                .map(|it| Topology::from_request(it, self.config.max_batch_bytes));
            parsed
                .transpose()
                .map_err(|cause| GroupError::StreamsInvalidTopology.with_message(cause))
        });
        match topology {
            Err(error) => (Err(error), StepOutput::default()),
            Ok(topology) => self.with_incremental(&fields, now, |group, step| match group {
                Group::Streams(group) => {
                    group.membership.heartbeat(request, topology, caller, step)
                }
                _ => unreachable!("the group was converted"),
            }),
        }
    }

    fn check_subscription(
        &self,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<(), HeartbeatError> {
        let subscribes =
            request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some();
        require(
            subscribes || request.member_epoch != JOIN_EPOCH,
            "a joining member must set SubscribedTopicNames or SubscribedTopicRegex",
        )?;
        if let Some(pattern) = request.subscribed_topic_regex.as_ref().filter(|it| !it.is_empty()) {
            Pattern::new(pattern)?;
        }
        let enabled = || Assignor::enabled(self.cluster.settings()).map(Assignor::name);
        match &request.server_assignor {
            Some(name) if !enabled().any(|it| *name == it) => {
                let supported = enabled().collect::<Vec<_>>().join(", ");
                Err(GroupError::UnsupportedAssignor
                    .with_message(format!("unsupported assignor {name:?}; supported: {supported}")))
            }
            _ => Ok(()),
        }
    }

    fn check_common_fields(
        &self,
        fields: &CommonFields<'_>,
        caller: &Caller,
    ) -> Result<(), HeartbeatError> {
        let name = fields.kind.name();
        if !list(&self.cluster.settings().groups.protocols).any(|it| it == name) {
            let message = format!("group.coordinator.rebalance.protocols does not include {name}");
            return Err(GroupError::UnsupportedVersion.with_message(message));
        }
        fields.check()?;
        if self.groups.get(fields.group_id).is_some_and(|it| it.kind() == fields.kind) {
            Ok(())
        } else if self.is_share_group(fields.group_id) {
            Err(GroupError::GroupIdNotFound.with_message("the id belongs to a share group"))
        } else if fields.epoch != JOIN_EPOCH {
            // The group was deleted or converted after this member's session expired. This error makes it rejoin.
            Err(GroupError::UnknownMemberId.into())
        } else if caller.available_bytes < 2 * MEMBER_BYTES {
            Err(HeartbeatError::out_of_memory())
        } else {
            Ok(())
        }
    }

    fn with_incremental<T>(
        &mut self,
        fields: &CommonFields<'_>,
        now: Now,
        act: impl FnOnce(&mut Group, &StepContext<'_>) -> Result<T, HeartbeatError>,
    ) -> Outcome<T> {
        let id = Arc::from(fields.group_id);
        self.group_mut(&id);
        self.with_group(&id, now, |group, step| {
            group.convert_to(fields.kind, step)?;
            act(group, step)
        })
    }
}
