//! Lists, undeletes and purges the deleted topics.

use std::collections::{BTreeMap, BTreeSet};

use error_report::hinted;
use wire::alter_deleted_topic::request::UndeleteSetting;
use wire::describe_log_dirs::request::DescribableLogDirTopic;
pub use wire::list_deleted_topics::response::ListedDeletedTopic as DeletedTopic;
use wire::{
    AlterDeletedTopicRequest, DescribeLogDirsRequest, ErrorCode, ListDeletedTopicsRequest, Uuid,
};

use super::{DeletedTopicOperation, Object, ObjectKind};
use crate::admin::{ConfigResource, OffsetSpec};
use crate::{Admin, Error, Isolation, TopicPartition};

const UNLIMITED_RETENTION: i64 = -1;

/// The topics that can be undeleted.
#[derive(Clone, Debug, Default)]
pub struct DeletedTopics {
    /// How long a topic that is deleted now is kept.
    pub retention_ms: i64,
    /// The topics, oldest deletion first.
    pub topics: Vec<DeletedTopic>,
}

/// What a deleted topic holds. The numbers count offsets, so they include transaction markers and gaps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UndeletePreview {
    pub records: i64,
    /// Those that are older than the retention time, and may be removed on its return.
    pub expired: i64,
    /// The partitions without a leader, which are not counted.
    pub offline_partitions: usize,
}

impl Admin {
    /// Lists the deleted topics that the user could read.
    pub async fn deleted_topics(&self) -> Result<DeletedTopics, Error> {
        self.list_deleted(Uuid::ZERO).await
    }

    /// Whether a topic was deleted and has returned.
    pub async fn was_undeleted(&self, id: Uuid) -> Result<bool, Error> {
        Ok(self.list_deleted(id).await?.topics.iter().any(|it| it.is_undeleted))
    }

    async fn list_deleted(&self, topic_id: Uuid) -> Result<DeletedTopics, Error> {
        if !self.is_klamm().await? {
            return Ok(DeletedTopics::default());
        }
        let request = ListDeletedTopicsRequest { topic_id, ..Default::default() };
        let response = self.call(&request, "cannot list deleted topics").await?;
        Ok(DeletedTopics {
            retention_ms: response.deleted_topic_retention_ms,
            topics: response.topics,
        })
    }

    /// Returns each topic's bytes on the disks of the live brokers, or `None` without Describe on the cluster.
    pub async fn deleted_topic_sizes(
        &self,
        topics: &[DeletedTopic],
    ) -> Result<Option<Vec<i64>>, Error> {
        if topics.is_empty() || !self.may_describe_cluster().await? {
            return Ok(None);
        }
        let named = topics.iter().map(|it| DescribableLogDirTopic {
            topic: it.current_name.clone(),
            partitions: (0..it.partitions).collect(),
            ..Default::default()
        });
        let request =
            DescribeLogDirsRequest { topics: Some(named.collect()), ..Default::default() };
        let mut sizes = BTreeMap::<String, i64>::new();
        for broker in self.describe_cluster().await?.brokers {
            let dirs = self.request_log_dirs(broker.id, request.clone()).await?;
            for (partition, bytes) in dirs.into_iter().flat_map(|it| it.partitions) {
                *sizes.entry(partition.topic).or_default() += bytes;
            }
        }
        Ok(Some(
            topics.iter().map(|it| sizes.get(&*it.current_name).copied().unwrap_or(0)).collect(),
        ))
    }

    /// Returns the shorter of `retention_ms` and the retention that a resource gives to the topic `name`.
    pub async fn retention_on_return(&self, name: &str, retention_ms: i64) -> Result<i64, Error> {
        let owner = self.owner(&Object::new(ObjectKind::Topic, name)).await?;
        if owner.is_none_or(|it| it.is_orphaned)
            || !self.topics(None).await?.topics.contains_key(name)
        {
            return Ok(retention_ms);
        }
        let settings =
            self.describe_configs(&ConfigResource::Topic(name.to_owned()), false).await?;
        let value =
            |key: &str| settings.get(key).and_then(|it| it.value.as_deref()).unwrap_or_default();
        let deletes = value("cleanup.policy").contains("delete");
        let declared = if deletes { value("retention.ms").parse().ok() } else { None };
        let limits = declared.into_iter().chain([retention_ms]).filter(|it| *it >= 0);
        Ok(limits.min().unwrap_or(UNLIMITED_RETENTION))
    }

    /// Returns the deleted topics of which a partition has no leader.
    pub async fn offline_deleted_topics<'a>(
        &self,
        topics: &'a [DeletedTopic],
    ) -> Result<Vec<&'a DeletedTopic>, Error> {
        if topics.is_empty() {
            return Ok(Vec::new());
        }
        let names: Vec<_> = topics.iter().map(|it| it.current_name.to_string()).collect();
        let mut offline = self.topics(Some(&names)).await?.topics;
        offline.retain(|_, topic| topic.partitions.values().any(|it| it.leader.is_none()));
        Ok(topics.iter().filter(|it| offline.contains_key(&*it.current_name)).collect())
    }

    /// Counts the records of a deleted topic, and those that `retention_ms` does not cover. A negative value covers all.
    pub async fn preview_undelete(
        &self,
        topic: &DeletedTopic,
        retention_ms: i64,
    ) -> Result<UndeletePreview, Error> {
        self.count_records(&topic.current_name, retention_ms).await
    }

    /// Counts the records that a swap would hide: those of the topic that has the name now.
    pub async fn preview_swap(&self, name: &str) -> Result<UndeletePreview, Error> {
        self.count_records(name, UNLIMITED_RETENTION).await
    }

    /// Fails while groups read the topic that a swap would replace. Their consumers would keep their positions, and
    /// commit them for the other topic.
    pub async fn check_swap(&self, name: &str) -> Result<(), Error> {
        let mut readers = Vec::new();
        for listed in self.list_groups().await?.into_iter().filter(|it| it.state != "Empty") {
            let group = self.describe_group_as(&listed.id, listed.kind).await?;
            let members = group.map(|it| it.members).unwrap_or_default();
            let mut partitions =
                Vec::from_iter(members.iter().flat_map(|it| it.partitions.clone()));
            // During a rebalance, members have no partitions.
            if !members.is_empty() && partitions.is_empty() {
                match self.fetch_offsets(&listed.id).await {
                    Ok(offsets) => partitions.extend(offsets.into_keys()),
                    // It is a share group, whose members keep no positions, or it was just deleted.
                    Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => {}
                    Err(error) => return Err(error),
                }
            }
            if partitions.iter().any(|it| it.topic == name) {
                readers.push(listed.id);
            }
        }
        if readers.is_empty() {
            return Ok(());
        }
        Err(Error::Refused {
            context: format!("cannot swap {name}"),
            code: ErrorCode::NonEmptyGroup,
            message: Some(hinted(
                format!(
                    "groups read the newer topic, and would lose their place in the deleted \
                     one: {}",
                    readers.join(", ")
                ),
                "stop their consumers first",
            )),
        })
    }

    async fn count_records(&self, name: &str, retention_ms: i64) -> Result<UndeletePreview, Error> {
        let metadata = self.topics(Some(&[name.to_owned()])).await?;
        let partitions = metadata.topics.get(name).into_iter().flat_map(|it| &it.partitions);
        let count = partitions.clone().count();
        let led: BTreeSet<_> = partitions
            .filter(|(_, it)| it.leader.is_some())
            .map(|(index, _)| TopicPartition::new(name, *index))
            .collect();
        let sum = async |spec| -> Result<i64, Error> {
            Ok(self.offsets_or_end(spec, &led, Isolation::Uncommitted).await?.values().sum())
        };
        let start = sum(OffsetSpec::Earliest).await?;
        let cutoff_ms = self.cluster.world().clock.wall_ms().saturating_sub(retention_ms);
        let retained_from = if retention_ms >= 0 && cutoff_ms > 0 {
            sum(OffsetSpec::Time(cutoff_ms)).await?
        } else {
            start
        };
        Ok(UndeletePreview {
            records: sum(OffsetSpec::Latest).await? - start,
            expired: retained_from - start,
            offline_partitions: count - led.len(),
        })
    }

    /// Brings a topic back under `name`, with changed settings. With `may_swap`, a topic that has
    /// the name is deleted, and can come back too.
    pub async fn undelete_topic(
        &self,
        id: Uuid,
        name: &str,
        may_swap: bool,
        settings: &BTreeMap<String, String>,
    ) -> Result<(), Error> {
        let operation =
            if may_swap { DeletedTopicOperation::Swap } else { DeletedTopicOperation::Undelete };
        let settings = settings.iter().map(|(key, value)| UndeleteSetting {
            key: key.as_str().into(),
            value: value.as_str().into(),
            ..Default::default()
        });
        let request = AlterDeletedTopicRequest {
            topic_id: id,
            operation: operation.name().into(),
            name: name.into(),
            settings: settings.collect(),
            ..Default::default()
        };
        self.call(&request, &format!("topic {name}")).await?;
        self.cluster.invalidate_cache();
        Ok(())
    }

    /// Erases a deleted topic.
    pub async fn purge_topic(&self, topic: &DeletedTopic) -> Result<(), Error> {
        let operation = DeletedTopicOperation::Purge.name().into();
        let request =
            AlterDeletedTopicRequest { topic_id: topic.topic_id, operation, ..Default::default() };
        self.call_non_idempotent(&request, &format!("topic {}", topic.name)).await.map(drop)
    }
}
