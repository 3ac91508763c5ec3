//! Describes a group of any type. Kafka has one API per type.

use std::collections::BTreeMap;

use wire::{ConsumerGroupDescribeRequest, ErrorCode, StreamsGroupDescribeRequest};

use crate::admin::{Admin, GroupDescription, MemberDescription, ShareOffset};
use crate::{Error, TopicPartition};

/// The type of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupKind {
    /// JoinGroup and SyncGroup, or only offsets.
    Classic,
    /// KIP-848.
    Consumer,
    /// KIP-932.
    Share,
    /// KIP-1071.
    Streams,
}

impl GroupKind {
    pub(in crate::admin) fn parse(name: &str) -> Option<Self> {
        [Self::Classic, Self::Consumer, Self::Share, Self::Streams]
            .into_iter()
            .find(|it| it.name().eq_ignore_ascii_case(name))
    }

    /// Returns the type's name in Kafka.
    pub fn name(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Consumer => "consumer",
            Self::Share => "share",
            Self::Streams => "streams",
        }
    }
}

impl Admin {
    /// Describes a group of any type, or returns `None` if it does not exist.
    pub async fn describe_group(&self, group: &str) -> Result<Option<GroupDescription>, Error> {
        self.describe_group_as(group, None).await
    }

    /// Tries the `likely` type first.
    pub(in crate::admin) async fn describe_group_as(
        &self,
        group: &str,
        likely: Option<GroupKind>,
    ) -> Result<Option<GroupDescription>, Error> {
        use GroupKind::{Classic, Consumer, Share, Streams};
        // A group may become classic between two of these requests.
        for kind in likely.into_iter().chain([Classic, Consumer, Share, Streams, Classic]) {
            let result = match kind {
                Classic => Ok(self.describe_classic_group(group).await?),
                Consumer => self.describe_consumer_group(group).await.map(Some),
                Share => self.describe_share_group(group).await,
                Streams => self.describe_streams_group(group).await.map(Some),
            };
            match result {
                Ok(None) | Err(Error::Unsupported { .. }) => {}
                Err(error)
                    if matches!(
                        error.code(),
                        Some(
                            ErrorCode::GroupIdNotFound
                                | ErrorCode::UnsupportedVersion
                                | ErrorCode::InvalidGroupId
                        )
                    ) => {}
                result => return result,
            }
        }
        Ok(None)
    }

    /// Returns the start offsets of a share group, or the committed offsets of any other group.
    /// Only share groups report a lag.
    pub async fn group_offsets(
        &self,
        group: &str,
        kind: GroupKind,
    ) -> Result<BTreeMap<TopicPartition, ShareOffset>, Error> {
        if kind == GroupKind::Share {
            return self.share_jobs(group).await;
        }
        Ok(positions(self.fetch_offsets(group).await?))
    }

    async fn describe_consumer_group(&self, group: &str) -> Result<GroupDescription, Error> {
        let request =
            ConsumerGroupDescribeRequest { group_ids: vec![group.into()], ..Default::default() };
        let (coordinator, response) = self.call_coordinator(group, &request).await?;
        let described = &response.groups[0];
        let members = described.members.iter().map(|member| MemberDescription {
            id: member.member_id.to_string(),
            instance_id: member.instance_id.as_ref().map(ToString::to_string),
            client_id: member.client_id.to_string(),
            host: member.client_host.to_string(),
            partitions: member
                .assignment
                .topic_partitions
                .iter()
                .flat_map(|it| partitions(&it.topic_name, &it.partitions))
                .collect(),
        });
        Ok(GroupDescription {
            kind: GroupKind::Consumer,
            state: described.group_state.to_string(),
            protocol_type: "consumer".to_owned(),
            protocol: described.assignor_name.to_string(),
            coordinator,
            members: members.collect(),
        })
    }

    /// A member's partitions are the inputs of its active tasks.
    async fn describe_streams_group(&self, group: &str) -> Result<GroupDescription, Error> {
        let request =
            StreamsGroupDescribeRequest { group_ids: vec![group.into()], ..Default::default() };
        let (coordinator, response) = self.call_coordinator(group, &request).await?;
        let described = &response.groups[0];
        let subtopologies =
            described.topology.iter().flat_map(|it| it.subtopologies.iter().flatten());
        let members = described.members.iter().map(|member| {
            let mut inputs = Vec::new();
            for tasks in &member.assignment.active_tasks {
                for it in
                    subtopologies.clone().filter(|it| it.subtopology_id == tasks.subtopology_id)
                {
                    let topics = it
                        .source_topics
                        .iter()
                        .chain(it.repartition_source_topics.iter().map(|it| &it.name));
                    inputs.extend(topics.flat_map(|topic| partitions(topic, &tasks.partitions)));
                }
            }
            MemberDescription {
                id: member.member_id.to_string(),
                instance_id: member.instance_id.as_ref().map(ToString::to_string),
                client_id: member.client_id.to_string(),
                host: member.client_host.to_string(),
                partitions: inputs,
            }
        });
        Ok(GroupDescription {
            kind: GroupKind::Streams,
            state: described.group_state.to_string(),
            protocol_type: "streams".to_owned(),
            protocol: described.assignor_name.as_deref().unwrap_or_default().to_owned(),
            coordinator,
            members: members.collect(),
        })
    }
}

fn partitions(topic: &str, indexes: &[i32]) -> impl Iterator<Item = TopicPartition> {
    indexes.iter().map(move |index| TopicPartition::new(topic, *index))
}

pub(in crate::admin) fn positions(
    committed: BTreeMap<TopicPartition, crate::admin::CommittedOffset>,
) -> BTreeMap<TopicPartition, ShareOffset> {
    let position = |start| ShareOffset { start, lag: None, pending_dead_letters: 0, jobs: None };
    committed.into_iter().map(|(partition, it)| (partition, position(it.offset))).collect()
}
