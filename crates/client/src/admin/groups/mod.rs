//! Lists, describes and deletes groups, and resets their committed offsets exactly once per token.

pub(super) mod kinds;
pub(super) mod survey;

use std::collections::{BTreeMap, BTreeSet};

use wire::embedded::ConsumerProtocolAssignment;
use wire::reset_group_offsets::request::{ResetPartition, ResetTopic};
use wire::{
    DeleteGroupsRequest, DescribeGroupsRequest, ErrorCode, ListGroupsRequest, Message, Reader,
    ResetGroupOffsetsRequest, ResetGroupOffsetsResponse,
};

use super::call::{check_outermost, is_unknown_topic};
use super::{Admin, GroupKind};
use crate::TopicPartition;
use crate::error::Error;

// Special values of the generation that a reset expects.
const ANY_GENERATION: i32 = -1;
const IMPOSSIBLE_GENERATION: i32 = i32::MAX;

/// An entry in the list of groups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupListing {
    pub id: String,
    /// The group state, as Kafka names it; empty from old Kafka brokers.
    pub state: String,
    /// The members' protocol type, such as `consumer`.
    pub protocol_type: String,
    /// The group's type; `None` from old Kafka brokers.
    pub kind: Option<GroupKind>,
    /// The coordinator's broker ID.
    pub coordinator: i32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupDescription {
    /// The group type.
    pub kind: GroupKind,
    /// The group state, as Kafka names it.
    pub state: String,
    /// The members' protocol type, such as `consumer`.
    pub protocol_type: String,
    /// The assignor, such as `range`.
    pub protocol: String,
    /// The coordinator's broker ID.
    pub coordinator: i32,
    pub members: Vec<MemberDescription>,
}

/// A member of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberDescription {
    pub id: String,
    /// The group instance ID of a static member.
    pub instance_id: Option<String>,
    pub client_id: String,
    /// The client's host.
    pub host: String,
    /// The assigned partitions; empty if the group does not use the consumer protocol.
    pub partitions: Vec<TopicPartition>,
}

/// A request to reset committed offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupReset {
    /// The group ID.
    pub group: String,
    /// The idempotency token. A reset is applied once per token.
    pub token: String,
    /// Whether to remove the members first. Otherwise the reset fails if the group has members.
    pub fence: bool,
    /// The new committed offsets.
    pub offsets: BTreeMap<TopicPartition, i64>,
}

/// The result of an offset reset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResetOutcome {
    /// Whether a reset with this token was already applied, so this request changed nothing.
    pub already_done: bool,
    /// The group's generation after the reset.
    pub generation: i32,
    /// The committed offset of each partition before the reset; `None` if there was none.
    pub previous: BTreeMap<TopicPartition, Option<i64>>,
    /// Partitions in which a member has since recommitted its position from before the reset.
    pub overwritten: BTreeSet<TopicPartition>,
}

impl Admin {
    /// Lists the groups of all brokers, sorted by ID.
    pub async fn list_groups(&self) -> Result<Vec<GroupListing>, Error> {
        self.cluster
            .retry(async || {
                let brokers = self.cluster.metadata(Some(&[])).await?.brokers;
                let mut groups = Vec::new();
                let request = ListGroupsRequest::default();
                let responses = brokers.keys().map(|id| self.cluster.send_to_broker(*id, &request));
                for (&id, response) in
                    brokers.keys().zip(futures_util::future::join_all(responses).await)
                {
                    let response = response?;
                    Error::check(response.error_code, || format!("groups of broker {id}"), None)?;
                    groups.extend(response.groups.into_iter().map(|group| GroupListing {
                        id: group.group_id.to_string(),
                        state: group.group_state.to_string(),
                        protocol_type: group.protocol_type.to_string(),
                        kind: GroupKind::parse(&group.group_type),
                        coordinator: id,
                    }));
                }
                groups.sort_by(|a, b| a.id.cmp(&b.id));
                Ok(groups)
            })
            .await
    }

    /// Describes a classic group, or returns `None` if there is no classic group with this ID.
    pub(crate) async fn describe_classic_group(
        &self,
        group: &str,
    ) -> Result<Option<GroupDescription>, Error> {
        let body = DescribeGroupsRequest { groups: vec![group.into()], ..Default::default() };
        let (coordinator, response) = match self.call_coordinator(group, &body).await {
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => return Ok(None),
            result => result?,
        };
        let result = &response.groups[0];
        // Before version 6, an unknown group is reported with the state `Dead`.
        if result.group_state == "Dead" {
            return Ok(None);
        }
        let is_consumer = result.protocol_type == "consumer";
        let members = result.members.iter().map(|member| MemberDescription {
            id: member.member_id.to_string(),
            instance_id: member.group_instance_id.as_ref().map(ToString::to_string),
            client_id: member.client_id.to_string(),
            host: member.client_host.to_string(),
            partitions: match is_consumer {
                true => decode_assignment(member.member_assignment.clone()).unwrap_or_default(),
                false => Vec::new(),
            },
        });
        Ok(Some(GroupDescription {
            kind: GroupKind::Classic,
            state: result.group_state.to_string(),
            protocol_type: result.protocol_type.to_string(),
            protocol: result.protocol_data.to_string(),
            coordinator,
            members: members.collect(),
        }))
    }

    /// Deletes the group and its offsets.
    ///
    /// # Errors
    /// If the coordinator returns an error, such as [`ErrorCode::NonEmptyGroup`] or
    /// [`ErrorCode::GroupIdNotFound`].
    pub async fn delete_group(&self, group: &str) -> Result<(), Error> {
        let body = DeleteGroupsRequest { groups_names: vec![group.into()], ..Default::default() };
        self.call_coordinator(group, &body).await.map(drop)
    }

    /// Resets committed offsets with a private Klamm API, creating the group if necessary. The
    /// request is safe to retry, because each token is applied once.
    ///
    /// # Errors
    /// If the coordinator returns an error, such as [`ErrorCode::NonEmptyGroup`], or is not a Klamm
    /// broker.
    pub async fn reset_group_offsets(&self, reset: &GroupReset) -> Result<ResetOutcome, Error> {
        self.reset(&reset.group, &Self::reset_request(reset)).await
    }

    /// Like [`Self::reset_group_offsets`], but returns `None` at once if the broker closes the connection, as
    /// Kafka and a listener for clients do. The reset has then most likely not been applied.
    ///
    /// # Errors
    /// If the coordinator returns an error.
    pub async fn try_reset_group_offsets(
        &self,
        reset: &GroupReset,
    ) -> Result<Option<ResetOutcome>, Error> {
        let body = Self::reset_request(reset);
        let attempt = async || match self.reset_once(&reset.group, &body).await {
            Err(Error::Disconnected { is_private: true, .. }) => Ok(None),
            other => other.map(Some),
        };
        let response = self.retry_unless(is_unknown_topic, attempt).await?;
        response.as_ref().map(reset_outcome).transpose()
    }

    fn reset_request(reset: &GroupReset) -> ResetGroupOffsetsRequest {
        let mut topics: BTreeMap<&str, Vec<ResetPartition>> = BTreeMap::new();
        for (partition, offset) in &reset.offsets {
            topics.entry(&partition.topic).or_default().push(ResetPartition {
                index: partition.partition,
                offset: *offset,
                ..Default::default()
            });
        }
        let topics = topics.into_iter().map(|(name, partitions)| ResetTopic {
            name: name.into(),
            partitions,
            ..Default::default()
        });
        ResetGroupOffsetsRequest {
            group_id: (&reset.group).into(),
            token: (&reset.token).into(),
            expected_generation: ANY_GENERATION,
            mode: i8::from(reset.fence),
            must_exist: false,
            topics: topics.collect(),
            ..Default::default()
        }
    }

    /// Returns the result of the reset with this token, if it was applied and the coordinator still
    /// has it.
    ///
    /// # Errors
    /// If the coordinator is unreachable or is not a Klamm broker.
    pub async fn find_group_reset(
        &self,
        group: &str,
        token: &str,
    ) -> Result<Option<ResetOutcome>, Error> {
        // The coordinator returns a known token's result before any other check. An unknown token
        // fails, because no group can have this generation. Either way, the request changes
        // nothing.
        let placeholder = ResetTopic {
            name: "-".into(),
            partitions: vec![ResetPartition::default()],
            ..Default::default()
        };
        let body = ResetGroupOffsetsRequest {
            group_id: group.into(),
            token: token.into(),
            expected_generation: IMPOSSIBLE_GENERATION,
            mode: 0,
            topics: vec![placeholder],
            ..Default::default()
        };
        match self.reset(group, &body).await {
            Ok(outcome) => Ok(Some(outcome)),
            Err(Error::Refused {
                code:
                    ErrorCode::IllegalGeneration
                    | ErrorCode::GroupIdNotFound
                    | ErrorCode::NonEmptyGroup
                    | ErrorCode::UnknownTopicOrPartition,
                ..
            }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    async fn reset(
        &self,
        group: &str,
        body: &ResetGroupOffsetsRequest,
    ) -> Result<ResetOutcome, Error> {
        let attempt = async || self.reset_once(group, body).await;
        reset_outcome(&self.retry_unless(is_unknown_topic, attempt).await?)
    }

    async fn reset_once(
        &self,
        group: &str,
        body: &ResetGroupOffsetsRequest,
    ) -> Result<ResetGroupOffsetsResponse, Error> {
        let timeout = self.cluster.options().request_timeout;
        let response = self.cluster.send_to_coordinator(group, body, timeout).await?;
        check_outermost(response, &format!("group {group}"))
    }
}

fn reset_outcome(response: &ResetGroupOffsetsResponse) -> Result<ResetOutcome, Error> {
    let (mut previous, mut overwritten) = (BTreeMap::new(), BTreeSet::new());
    for topic in &response.topics {
        for result in &topic.partitions {
            let partition = TopicPartition::new(&*topic.name, result.index);
            Error::check(result.error_code, || partition.to_string(), None)?;
            if result.overwritten {
                overwritten.insert(partition.clone());
            }
            previous.insert(partition, Some(result.previous_offset).filter(|offset| *offset >= 0));
        }
    }
    let ResetGroupOffsetsResponse { already_done, generation, .. } = *response;
    Ok(ResetOutcome { already_done, generation, previous, overwritten })
}

/// Decodes a member's version-prefixed assignment into its partitions.
pub(crate) fn decode_assignment(bytes: bytes::Bytes) -> Option<Vec<TopicPartition>> {
    if bytes.is_empty() {
        return Some(Vec::new());
    }
    let mut reader = Reader::new(bytes);
    // Newer versions only append fields, so decode them as the latest known version.
    let version = reader.i16().ok()?.min(*ConsumerProtocolAssignment::VERSIONS.end());
    let assigned = ConsumerProtocolAssignment::decode(&mut reader, version).ok()?;
    let partitions = assigned.assigned_partitions.iter().flat_map(|topic| {
        topic.partitions.iter().map(|index| TopicPartition::new(&*topic.topic, *index))
    });
    Some(partitions.collect())
}
