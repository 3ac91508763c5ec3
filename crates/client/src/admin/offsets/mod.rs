//! Lists partition offsets, and reads and writes the committed offsets of groups.

mod epochs;
mod groups;

use std::collections::{BTreeMap, BTreeSet};

use wire::list_offsets::request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::list_timestamps::request::{ListTimestampsPartition, ListTimestampsTopic};
use wire::offset_commit::request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::offset_delete::request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use wire::{
    ErrorCode, ListOffsetsRequest, ListTimestampsRequest, OffsetCommitRequest, OffsetDeleteRequest,
    Str,
};

use super::Admin;
use crate::TopicPartition;
use crate::consumer::Isolation;
use crate::error::Error;

/// The last version of OffsetCommit and OffsetFetch that identifies topics by name.
pub(crate) const TOPIC_NAME_MAX_VERSION: i16 = 9;
/// The replica ID in the requests of anyone but a follower.
pub(crate) const CONSUMER_REPLICA_ID: i32 = -1;
/// The generation in a commit that comes from outside the group.
const NO_GENERATION: i32 = -1;
/// The timestamp in a ListTimestamps response if offsets remain, but none of them holds a data record.
pub const ONLY_MARKERS: i64 = -2;

/// The offset to look up in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OffsetSpec {
    /// The log start offset.
    Earliest,
    /// The offset after the last record.
    Latest,
    /// The first record at or after this time, in milliseconds since the Unix epoch.
    Time(i64),
    /// The record with the largest timestamp.
    MaxTimestamp,
    /// The first record on the leader's disk (KIP-405).
    EarliestLocal,
    /// The last record in the bucket (KIP-1005).
    LatestTiered,
}

impl OffsetSpec {
    fn number(self) -> i64 {
        match self {
            Self::Latest => -1,
            Self::Earliest => -2,
            Self::MaxTimestamp => -3,
            Self::EarliestLocal => -4,
            Self::LatestTiered => -5,
            // Negative timestamps are Kafka's special values.
            Self::Time(timestamp) => timestamp.max(0),
        }
    }
}

/// The result of an offset lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListedOffset {
    pub offset: i64,
    /// The record's timestamp; -1 if the lookup did not read it.
    pub timestamp: i64,
    /// The leader epoch of the record; -1 if unknown.
    pub leader_epoch: i32,
}

/// An offset that a group has committed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CommittedOffset {
    /// The offset at which the group resumes.
    pub offset: i64,
    /// The leader epoch of the preceding record; -1 if unknown.
    pub leader_epoch: i32,
    /// The metadata stored with the offset.
    pub metadata: String,
}

impl Admin {
    /// Looks up `spec` in each partition. Omits partitions that do not exist or have no matching
    /// record.
    pub async fn list_offsets(
        &self,
        spec: OffsetSpec,
        partitions: &BTreeSet<TopicPartition>,
        isolation: Isolation,
    ) -> Result<BTreeMap<TopicPartition, ListedOffset>, Error> {
        self.cluster.retry(async || self.list_offsets_once(spec, partitions, isolation).await).await
    }

    /// Returns those of `partitions` that exist and have no leader.
    ///
    /// # Errors
    /// If the metadata cannot be read.
    pub async fn offline_partitions(
        &self,
        partitions: &BTreeSet<TopicPartition>,
    ) -> Result<BTreeSet<TopicPartition>, Error> {
        if partitions.is_empty() {
            return Ok(BTreeSet::new());
        }
        let mut names: Vec<_> = partitions.iter().map(|it| it.topic.clone()).collect();
        names.dedup();
        let topics = self.topics(Some(&names)).await?.topics;
        let is_offline = |it: &&TopicPartition| {
            let partition =
                topics.get(&it.topic).and_then(|topic| topic.partitions.get(&it.partition));
            partition.is_some_and(|it| it.leader.is_none())
        };
        Ok(partitions.iter().filter(is_offline).cloned().collect())
    }

    /// Like [`Admin::list_offsets`], but returns the end offset of a partition that has no matching
    /// record.
    ///
    /// # Errors
    /// The errors of [`Admin::list_offsets`].
    pub async fn offsets_or_end(
        &self,
        spec: OffsetSpec,
        partitions: &BTreeSet<TopicPartition>,
        isolation: Isolation,
    ) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        let mut listed = self.list_offsets(spec, partitions, isolation).await?;
        let missing: BTreeSet<_> =
            partitions.iter().filter(|p| !listed.contains_key(*p)).cloned().collect();
        if !missing.is_empty() && !matches!(spec, OffsetSpec::Earliest | OffsetSpec::Latest) {
            listed.extend(self.list_offsets(OffsetSpec::Latest, &missing, isolation).await?);
        }
        Ok(listed.into_iter().map(|(partition, listed)| (partition, listed.offset)).collect())
    }

    async fn list_offsets_once(
        &self,
        spec: OffsetSpec,
        partitions: &BTreeSet<TopicPartition>,
        isolation: Isolation,
    ) -> Result<BTreeMap<TopicPartition, ListedOffset>, Error> {
        let mut offsets = BTreeMap::new();
        let mut requests = Vec::new();
        for (leader, leader_partitions) in self.by_leader(partitions).await? {
            let mut topics: BTreeMap<&str, Vec<ListOffsetsPartition>> = BTreeMap::new();
            for partition in &leader_partitions {
                topics.entry(&partition.topic).or_default().push(ListOffsetsPartition {
                    partition_index: partition.partition,
                    timestamp: spec.number(),
                    ..Default::default()
                });
            }
            let topics = topics.into_iter().map(|(name, leader_partitions)| ListOffsetsTopic {
                name: name.into(),
                partitions: leader_partitions,
                ..Default::default()
            });
            let body = ListOffsetsRequest {
                replica_id: CONSUMER_REPLICA_ID,
                isolation_level: i8::from(isolation == Isolation::Committed),
                topics: topics.collect(),
                ..Default::default()
            };
            requests.push(async move { self.cluster.send_to_broker(leader, &body).await });
        }
        for response in futures_util::future::join_all(requests).await {
            for topic in &response?.topics {
                for result in &topic.partitions {
                    let partition = TopicPartition::new(&*topic.name, result.partition_index);
                    Error::check(result.error_code, || partition.to_string(), None)?;
                    if result.offset >= 0 {
                        let (offset, timestamp) = (result.offset, result.timestamp);
                        let leader_epoch = result.leader_epoch;
                        offsets.insert(partition, ListedOffset { offset, timestamp, leader_epoch });
                    }
                }
            }
        }
        Ok(offsets)
    }

    /// Returns the timestamp of the first committed record at or after each offset, in milliseconds
    /// since the Unix epoch (private API key 10012). Omits partitions that do not exist or have no
    /// such record.
    pub async fn list_timestamps(
        &self,
        offsets: &BTreeMap<TopicPartition, i64>,
    ) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        let mut timestamps =
            self.cluster.retry(async || self.list_timestamps_once(offsets).await).await?;
        timestamps.retain(|_, timestamp| *timestamp >= 0);
        Ok(timestamps)
    }

    /// Returns the partitions in which only transaction markers remain unread. Many consumers never
    /// commit past those.
    ///
    /// Best effort: the result is empty if the brokers do not support ListTimestamps, and long
    /// ranges are not examined.
    pub async fn partitions_with_only_markers(
        &self,
        unread: BTreeMap<TopicPartition, std::ops::Range<i64>>,
    ) -> BTreeSet<TopicPartition> {
        const MARKERS_MAX: i64 = 1000;
        let short_ranges = unread
            .into_iter()
            .filter(|(_, it)| (1..=MARKERS_MAX).contains(&it.end.saturating_sub(it.start)));
        let start_offsets: BTreeMap<_, _> =
            short_ranges.map(|(partition, it)| (partition, it.start)).collect();
        if start_offsets.is_empty()
            || self.cluster.topic(super::transactions::STATE_TOPIC, false).await.is_err()
        {
            return BTreeSet::new();
        }
        let mut timestamps = self.list_timestamps_once(&start_offsets).await.unwrap_or_default();
        timestamps.retain(|_, timestamp| *timestamp == ONLY_MARKERS);
        timestamps.into_keys().collect()
    }

    async fn list_timestamps_once(
        &self,
        offsets: &BTreeMap<TopicPartition, i64>,
    ) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        let mut timestamps = BTreeMap::new();
        let mut requests = Vec::new();
        for (leader, partitions) in self.by_leader(offsets.keys()).await? {
            let mut topics: BTreeMap<&str, Vec<ListTimestampsPartition>> = BTreeMap::new();
            for partition in &partitions {
                topics.entry(&partition.topic).or_default().push(ListTimestampsPartition {
                    index: partition.partition,
                    offset: offsets[partition],
                    ..Default::default()
                });
            }
            let topics = topics.into_iter().map(|(name, partitions)| ListTimestampsTopic {
                name: name.into(),
                partitions,
                ..Default::default()
            });
            let body = ListTimestampsRequest { topics: topics.collect(), ..Default::default() };
            requests.push(async move { self.cluster.send_to_broker(leader, &body).await });
        }
        for response in futures_util::future::join_all(requests).await {
            for topic in &response?.topics {
                for result in &topic.partitions {
                    let partition = TopicPartition::new(&*topic.name, result.index);
                    Error::check(result.error_code, || partition.to_string(), None)?;
                    timestamps.insert(partition, result.timestamp);
                }
            }
        }
        Ok(timestamps)
    }

    /// Groups partitions by leader, omitting those that do not exist.
    pub(super) async fn by_leader<'p>(
        &self,
        partitions: impl IntoIterator<Item = &'p TopicPartition>,
    ) -> Result<BTreeMap<i32, Vec<TopicPartition>>, Error> {
        let partitions: Vec<&TopicPartition> = partitions.into_iter().collect();
        let names = partitions.iter().map(|partition| partition.topic.as_str()).collect();
        let topics = self.cluster.topics(names).await?;
        let mut by_leader: BTreeMap<i32, Vec<TopicPartition>> = BTreeMap::new();
        for partition in partitions {
            let topic = topics.get(&partition.topic);
            let metadata = topic.and_then(|topic| topic.partitions.get(&partition.partition));
            let Some(metadata) = metadata else { continue };
            let leader = metadata.leader.ok_or_else(|| {
                Error::refused(partition.to_string(), ErrorCode::LeaderNotAvailable)
            })?;
            by_leader.entry(leader).or_default().push(partition.clone());
        }
        Ok(by_leader)
    }

    /// Returns all committed offsets of `group`; empty if the group does not exist.
    pub async fn fetch_offsets(
        &self,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, CommittedOffset>, Error> {
        let fetched = self.cluster.retry(async || self.fetch_offsets_once(group).await).await;
        match fetched {
            Err(Error::Refused { code: ErrorCode::GroupIdNotFound, .. }) => Ok(BTreeMap::new()),
            other => other,
        }
    }

    async fn fetch_offsets_once(
        &self,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, CommittedOffset>, Error> {
        let coordinator = self.cluster.coordinator(group).await?;
        self.fetch_offsets_at(coordinator, &[group]).await?.remove(0)
    }

    /// Commits offsets for a group without members.
    ///
    /// # Errors
    /// If the coordinator returns an error, such as [`ErrorCode::UnknownMemberId`] if the group has
    /// members.
    pub async fn commit_offsets(
        &self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, CommittedOffset>,
    ) -> Result<(), Error> {
        let body = OffsetCommitRequest {
            group_id: group.into(),
            generation_id_or_member_epoch: NO_GENERATION,
            topics: commit_topics(offsets),
            ..Default::default()
        };
        self.cluster.retry(async || self.commit_once(group, &body).await).await
    }

    /// Commits offsets that `offsets.retention.minutes` does not expire. They last until their
    /// topic or group is deleted.
    ///
    /// # Errors
    /// The errors of [`Admin::commit_offsets`].
    pub async fn commit_non_expiring_offsets(
        &self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, CommittedOffset>,
    ) -> Result<(), Error> {
        self.commit_non_expiring_as(group, (NO_GENERATION, Str::EMPTY), offsets).await
    }

    /// Like [`Self::commit_non_expiring_offsets`], for a member in its generation.
    pub(crate) async fn commit_non_expiring_as(
        &self,
        group: &str,
        (generation, member_id): (i32, Str),
        offsets: &BTreeMap<TopicPartition, CommittedOffset>,
    ) -> Result<(), Error> {
        const CENTURY_MS: i64 = 100 * 365 * 24 * 60 * 60 * 1000;
        let body = OffsetCommitRequest {
            group_id: group.into(),
            generation_id_or_member_epoch: generation,
            member_id,
            retention_time_ms: CENTURY_MS,
            topics: commit_topics(offsets),
            ..Default::default()
        };
        self.cluster.retry(async || self.commit_once(group, &body).await).await
    }

    /// Sends one OffsetCommit to the coordinator.
    pub(crate) async fn commit_once(
        &self,
        group: &str,
        body: &OffsetCommitRequest,
    ) -> Result<(), Error> {
        let coordinator = self.cluster.coordinator(group).await?;
        let connection = self.cluster.broker(coordinator).await?;
        // Version 4 is the last with a retention time.
        let max_version = if body.retention_time_ms < 0 { TOPIC_NAME_MAX_VERSION } else { 4 };
        let version = connection.version::<OffsetCommitRequest>(max_version)?;
        let timeout = self.cluster.options().request_timeout;
        let response = connection.send_with_version(body, version, timeout).await?;
        for topic in &response.topics {
            for p in &topic.partitions {
                let context = || format!("group {group}, {}-{}", topic.name, p.partition_index);
                Error::check(p.error_code, context, None)?;
            }
        }
        Ok(())
    }

    /// Deletes committed offsets of `group`.
    ///
    /// # Errors
    /// If the coordinator returns an error, for example because the group is subscribed to one of
    /// the topics.
    pub async fn delete_offsets(
        &self,
        group: &str,
        to_delete: &BTreeSet<TopicPartition>,
    ) -> Result<(), Error> {
        let mut topics: BTreeMap<&str, Vec<OffsetDeleteRequestPartition>> = BTreeMap::new();
        for partition in to_delete {
            topics.entry(&partition.topic).or_default().push(OffsetDeleteRequestPartition {
                partition_index: partition.partition,
                ..Default::default()
            });
        }
        let topics = topics.into_iter().map(|(name, partitions)| OffsetDeleteRequestTopic {
            name: name.into(),
            partitions,
            ..Default::default()
        });
        let body = OffsetDeleteRequest {
            group_id: group.into(),
            topics: topics.collect(),
            ..Default::default()
        };
        let timeout = self.cluster.options().request_timeout;
        self.cluster
            .retry(async || {
                let response = self.cluster.send_to_coordinator(group, &body, timeout).await?;
                Error::check(response.error_code, || format!("group {group}"), None)?;
                for topic in &response.topics {
                    for p in &topic.partitions {
                        let context =
                            || format!("group {group}, {}-{}", topic.name, p.partition_index);
                        Error::check(p.error_code, context, None)?;
                    }
                }
                Ok(())
            })
            .await
    }
}

/// Builds the topic list of an OffsetCommit request.
pub(crate) fn commit_topics(
    offsets: &BTreeMap<TopicPartition, CommittedOffset>,
) -> Vec<OffsetCommitRequestTopic> {
    let mut topics: BTreeMap<&str, Vec<OffsetCommitRequestPartition>> = BTreeMap::new();
    for (partition, committed) in offsets {
        topics.entry(&partition.topic).or_default().push(OffsetCommitRequestPartition {
            partition_index: partition.partition,
            committed_offset: committed.offset,
            committed_leader_epoch: committed.leader_epoch,
            committed_metadata: Some(Str::from(&committed.metadata)),
            ..Default::default()
        });
    }
    let topics = topics.into_iter().map(|(name, partitions)| OffsetCommitRequestTopic {
        name: name.into(),
        partitions,
        ..Default::default()
    });
    topics.collect()
}
