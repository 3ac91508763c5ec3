//! Share groups: members, start offsets and lag. Listing, deleting and resetting work as for other groups.

use std::collections::{BTreeMap, BTreeSet};

use wire::alter_share_group_offsets::request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use wire::delete_share_group_offsets::request::DeleteShareGroupOffsetsRequestTopic;
use wire::describe_share_group_offsets::request::DescribeShareGroupOffsetsRequestGroup;
use wire::queue::JobCounts;
pub use wire::queue::TOPICS_SETTING;
use wire::{
    AlterShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest, ErrorCode,
    ShareGroupDescribeRequest, Tag, TaggedFields,
};

use super::{Admin, ConfigResource, GroupDescription, MemberDescription, OffsetSpec};
use crate::{Error, Isolation, TopicPartition};

/// A share group's progress in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareOffset {
    /// The first offset whose delivery is not complete.
    pub start: i64,
    /// The number of offsets whose delivery is not complete, if the leader could be reached.
    pub lag: Option<i64>,
    /// The number of records waiting to be written to the dead-letter topic. Only Klamm reports it.
    pub pending_dead_letters: u64,
    /// The jobs by state, if they were asked for and the leader has counted them.
    pub jobs: Option<JobCounts>,
}

pub(crate) fn pending_dead_letters(fields: &TaggedFields) -> u64 {
    let field = fields.get(Tag::PendingDeadLetters);
    field.and_then(|it| it[..].try_into().ok()).map_or(0, u64::from_be_bytes)
}

impl Admin {
    /// Describes a share group, or returns `None` if there is no share group with this ID.
    pub async fn describe_share_group(
        &self,
        group: &str,
    ) -> Result<Option<GroupDescription>, Error> {
        let request =
            ShareGroupDescribeRequest { group_ids: vec![group.into()], ..Default::default() };
        let (coordinator, response) = match self.call_coordinator(group, &request).await {
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => return Ok(None),
            result => result?,
        };
        let described = &response.groups[0];
        let members = described.members.iter().map(|member| {
            let topics = member.assignment.topic_partitions.iter();
            let partitions = topics.flat_map(|topic| {
                topic.partitions.iter().map(|index| TopicPartition::new(&*topic.topic_name, *index))
            });
            MemberDescription {
                id: member.member_id.to_string(),
                instance_id: None,
                client_id: member.client_id.to_string(),
                host: member.client_host.to_string(),
                partitions: partitions.collect(),
            }
        });
        Ok(Some(GroupDescription {
            kind: super::GroupKind::Share,
            state: described.group_state.to_string(),
            protocol_type: "share".to_owned(),
            protocol: described.assignor_name.to_string(),
            coordinator,
            members: members.collect(),
        }))
    }

    /// Returns the group's progress in each partition that has a start offset.
    pub async fn share_offsets(
        &self,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, ShareOffset>, Error> {
        self.describe_share_offsets(group, TaggedFields::EMPTY).await
    }

    /// Like [`Self::share_offsets`], but also has the leaders count the jobs by state.
    pub async fn share_jobs(
        &self,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, ShareOffset>, Error> {
        self.describe_share_offsets(group, TaggedFields::flag(Tag::Jobs)).await
    }

    async fn describe_share_offsets(
        &self,
        group: &str,
        unknown: TaggedFields,
    ) -> Result<BTreeMap<TopicPartition, ShareOffset>, Error> {
        let all_topics =
            DescribeShareGroupOffsetsRequestGroup { group_id: group.into(), topics: None, unknown };
        let request =
            DescribeShareGroupOffsetsRequest { groups: vec![all_topics], ..Default::default() };
        let (_, response) = self.call_coordinator(group, &request).await?;
        let mut offsets = BTreeMap::new();
        for topic in &response.groups[0].topics {
            for it in &topic.partitions {
                let partition = TopicPartition::new(&*topic.topic_name, it.partition_index);
                Error::check(it.error_code, || partition.to_string(), it.error_message.as_ref())?;
                let jobs = it.unknown.read(Tag::Jobs, JobCounts::read).map_err(|source| {
                    let address = format!("the coordinator of group {group}");
                    Error::MalformedResponse {
                        address,
                        api: wire::ApiKey::DescribeShareGroupOffsets,
                        source,
                    }
                })?;
                if it.start_offset >= 0 {
                    offsets.insert(
                        partition,
                        ShareOffset {
                            start: it.start_offset,
                            lag: (it.lag >= 0).then_some(it.lag),
                            pending_dead_letters: pending_dead_letters(&it.unknown),
                            jobs,
                        },
                    );
                }
            }
        }
        Ok(offsets)
    }

    /// Returns the number of records, across all topics, waiting to be written to the group's
    /// dead-letter topic. Only Klamm reports it.
    pub async fn pending_dead_letters(&self, group: &str) -> Result<u64, Error> {
        let no_topics = DescribeShareGroupOffsetsRequestGroup {
            group_id: group.into(),
            topics: Some(Vec::new()),
            ..Default::default()
        };
        let request =
            DescribeShareGroupOffsetsRequest { groups: vec![no_topics], ..Default::default() };
        let (_, response) = self.call_coordinator(group, &request).await?;
        Ok(pending_dead_letters(&response.groups[0].unknown))
    }

    /// Sets start offsets of a group without members. Creates the group if needed.
    pub async fn alter_share_offsets(
        &self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, i64>,
    ) -> Result<(), Error> {
        self.set_share_offsets(group, offsets, None).await
    }

    /// Sets start offsets that are still missing, even if the group has members. Other brokers
    /// treat this as [`Self::alter_share_offsets`], so pass only partitions that seem to have none.
    pub async fn initialize_share_offsets(
        &self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, i64>,
    ) -> Result<(), Error> {
        let partitions = offsets.keys().cloned().collect();
        let ends =
            self.offsets_or_end(OffsetSpec::Latest, &partitions, Isolation::Uncommitted).await?;
        self.set_share_offsets(group, offsets, Some(&ends)).await
    }

    async fn set_share_offsets(
        &self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, i64>,
        initial_ends: Option<&BTreeMap<TopicPartition, i64>>,
    ) -> Result<(), Error> {
        let mut topics: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for (partition, offset) in offsets {
            topics.entry(&partition.topic).or_default().push(
                AlterShareGroupOffsetsRequestPartition {
                    partition_index: partition.partition,
                    start_offset: *offset,
                    unknown: initial_ends
                        .and_then(|ends| ends.get(partition))
                        .map_or(TaggedFields::EMPTY, |end| {
                            TaggedFields::with(Tag::Initialize, |w| w.i64(*end))
                        }),
                },
            );
        }
        let topics =
            topics.into_iter().map(|(name, partitions)| AlterShareGroupOffsetsRequestTopic {
                topic_name: name.into(),
                partitions,
                ..Default::default()
            });
        let request = AlterShareGroupOffsetsRequest {
            group_id: group.into(),
            topics: topics.collect(),
            unknown: initial_ends
                .map_or(TaggedFields::EMPTY, |_| TaggedFields::flag(Tag::Initialize)),
        };
        let (_, response) = self.call_coordinator(group, &request).await?;
        for topic in response.responses {
            for it in topic.partitions {
                let context = || format!("{}-{}", topic.topic_name, it.partition_index);
                Error::check(it.error_code, context, it.error_message.as_ref())?;
            }
        }
        Ok(())
    }

    /// Deletes a group's state in a topic. The group must have no members.
    pub async fn delete_share_offsets(&self, group: &str, topic: &str) -> Result<(), Error> {
        let topics = vec![DeleteShareGroupOffsetsRequestTopic {
            topic_name: topic.into(),
            ..Default::default()
        }];
        let request = wire::DeleteShareGroupOffsetsRequest {
            group_id: group.into(),
            topics,
            ..Default::default()
        };
        let (_, response) = self.call_coordinator(group, &request).await?;
        response.responses.iter().try_for_each(|it| {
            Error::check(it.error_code, || format!("topic {topic}"), it.error_message.as_ref())
        })
    }

    /// Returns the topics that a queue was declared for.
    pub async fn queue_topics(&self, group: &str) -> Result<BTreeSet<String>, Error> {
        let list = self.group_overrides(group).await?.remove(TOPICS_SETTING).unwrap_or_default();
        Ok(list
            .split(',')
            .map(str::trim)
            .filter(|name| !name.is_empty())
            .map(str::to_owned)
            .collect())
    }

    /// Replaces those topics. The queue starts at the beginning of any that it has not used yet.
    pub async fn set_queue_topics(
        &self,
        group: &str,
        topics: BTreeSet<String>,
    ) -> Result<(), Error> {
        let list = Some(Vec::from_iter(topics).join(",")).filter(|list| !list.is_empty());
        self.alter_configs(
            &ConfigResource::Group(group.into()),
            &[(TOPICS_SETTING.to_owned(), list)].into(),
            false,
        )
        .await
    }
}
