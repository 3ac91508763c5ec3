//! Creates and deletes topics, adds partitions and deletes records.

use std::collections::{BTreeMap, BTreeSet};

use wire::acl::Operation;
use wire::create_partitions::request::CreatePartitionsTopic;
use wire::create_topics::request::{CreatableTopic, CreatableTopicConfig};
use wire::delete_records::request::{DeleteRecordsPartition, DeleteRecordsTopic};
use wire::delete_topics::request::DeleteTopicState;
use wire::metadata::request::MetadataRequestTopic;
use wire::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest,
    MetadataRequest, Str, Uuid, WatchMetadataRequest,
};

use super::Admin;
use super::call::{Target, check};
use crate::TopicPartition;
use crate::error::Error;
use crate::metadata::ClusterMetadata;

/// The first DeleteTopics version that supports topic IDs.
const TOPIC_ID_MIN_VERSION: i16 = 6;

/// The topics that changed since a metadata version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangedTopics {
    /// The metadata version up to which changes are included.
    pub version: i64,
    /// The topics that were created, or whose partitions or settings changed. `None` means that any
    /// topic may have changed: brokers or their settings changed, or the requested version is too
    /// old.
    pub names: Option<BTreeSet<String>>,
    /// The IDs of deleted topics, as text. Their names are no longer known.
    pub deleted: BTreeSet<String>,
}

/// A topic to be created.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewTopic {
    pub name: String,
    /// The number of partitions; `None` uses the broker default.
    pub partitions: Option<i32>,
    /// The replication factor; `None` uses the broker default.
    pub replicas: Option<i16>,
    /// The topic's setting overrides.
    pub configs: BTreeMap<String, String>,
}

/// A topic that was created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreatedTopic {
    /// The topic ID; zero if the broker does not support topic IDs.
    pub id: Uuid,
    /// The number of partitions.
    pub partitions: i32,
    /// The replication factor.
    pub replicas: i16,
}

impl Admin {
    /// Returns the topics that changed since metadata version `since`. For version 0, any topic may
    /// have changed. Requires an internal listener, and is not retried.
    pub async fn changed_topics(&self, since: i64) -> Result<ChangedTopics, Error> {
        const TOPIC: i8 = 2;
        let body = WatchMetadataRequest { version: since, max_wait_ms: 0, ..Default::default() };
        let response = self.attempt(Target::Any, &body, "the metadata").await?;
        let (deleted, others): (Vec<_>, Vec<_>) =
            response.changed.iter().partition(|it| it.r#type == TOPIC && it.name.is_empty());
        let names = others.iter().map(|it| (it.r#type == TOPIC).then(|| it.name.to_string()));
        Ok(ChangedTopics {
            version: response.version,
            names: if response.needs_full_resync { None } else { names.collect() },
            deleted: deleted.iter().map(|it| it.topic_id.to_string()).collect(),
        })
    }

    /// Returns the metadata of all topics, or of those in `names` that exist.
    pub async fn topics(&self, names: Option<&[String]>) -> Result<ClusterMetadata, Error> {
        self.cluster.retry(async || self.cluster.metadata(names).await).await
    }

    /// Returns what the user may do with a topic. Unlike an attempt, this leaves no denial in the audit log.
    pub async fn allowed_operations(&self, topic: &str) -> Result<BTreeSet<Operation>, Error> {
        let request = MetadataRequest {
            topics: Some(vec![MetadataRequestTopic {
                name: Some(topic.into()),
                ..Default::default()
            }]),
            allow_auto_topic_creation: false,
            include_topic_authorized_operations: true,
            ..Default::default()
        };
        let response = self.call_unchecked(&request).await?;
        let bits = response.topics.first().map_or(0, |it| it.topic_authorized_operations);
        Ok(Operation::ALL.iter().copied().filter(|it| bits & (1 << *it as i32) != 0).collect())
    }

    /// Creates a topic. With `validate_only`, only checks that it can be created.
    ///
    /// # Errors
    /// If the broker returns an error, such as [`wire::ErrorCode::TopicAlreadyExists`].
    pub async fn create_topic(
        &self,
        topic: &NewTopic,
        validate_only: bool,
    ) -> Result<CreatedTopic, Error> {
        let configs = topic.configs.iter().map(|(name, value)| CreatableTopicConfig {
            name: name.into(),
            value: Some(value.into()),
            ..Default::default()
        });
        let body = CreateTopicsRequest {
            topics: vec![CreatableTopic {
                name: Str::from(&topic.name),
                num_partitions: topic.partitions.unwrap_or(-1),
                replication_factor: topic.replicas.unwrap_or(-1),
                configs: configs.collect(),
                ..Default::default()
            }],
            timeout_ms: self.timeout_ms(),
            validate_only,
            ..Default::default()
        };
        let response = self.call_non_idempotent(&body, &format!("topic {}", topic.name)).await?;
        let result = &response.topics[0];
        Ok(CreatedTopic {
            id: result.topic_id,
            partitions: result.num_partitions,
            replicas: result.replication_factor,
        })
    }

    /// Deletes the topic `name` and its records.
    ///
    /// # Errors
    /// If the broker returns an error, such as [`wire::ErrorCode::UnknownTopicOrPartition`].
    pub async fn delete_topic(&self, name: &str) -> Result<(), Error> {
        let state = DeleteTopicState { name: Some(name.into()), ..Default::default() };
        let body = DeleteTopicsRequest {
            topics: vec![state],
            timeout_ms: self.timeout_ms(),
            ..Default::default()
        };
        let by_name = DeleteTopicsRequest {
            topic_names: vec![name.into()],
            timeout_ms: self.timeout_ms(),
            ..Default::default()
        };
        self.delete(&body, &by_name, &format!("topic {name}")).await
    }

    /// Deletes the topic with this ID, and never another topic of the same name. Does not wait for
    /// the files to be removed, so that the broker can remove those of many topics after a single
    /// checkpoint.
    ///
    /// # Errors
    /// If the broker returns an error, such as [`wire::ErrorCode::UnknownTopicId`], or does not support
    /// topic IDs.
    pub async fn delete_topic_by_id(&self, id: Uuid) -> Result<(), Error> {
        let state = DeleteTopicState { name: None, topic_id: id, ..Default::default() };
        let body = DeleteTopicsRequest { topics: vec![state], timeout_ms: 0, ..Default::default() };
        self.delete(&body, &body, &format!("topic {id}")).await
    }

    /// Like [`Self::delete_topic_by_id`], but waits, without which Kafka deletes nothing.
    pub async fn delete_topic_and_wait(&self, id: Uuid) -> Result<(), Error> {
        let state = DeleteTopicState { name: None, topic_id: id, ..Default::default() };
        let body = DeleteTopicsRequest {
            topics: vec![state],
            timeout_ms: self.timeout_ms(),
            ..Default::default()
        };
        self.delete(&body, &body, &format!("topic {id}")).await
    }

    async fn delete(
        &self,
        body: &DeleteTopicsRequest,
        legacy_body: &DeleteTopicsRequest,
        context: &str,
    ) -> Result<(), Error> {
        let attempt = async || {
            let connection = self.cluster.any_connection().await?;
            let version = connection.version::<DeleteTopicsRequest>(i16::MAX)?;
            let body = if version >= TOPIC_ID_MIN_VERSION { body } else { legacy_body };
            let timeout = self.cluster.options().request_timeout;
            check(connection.send_with_version(body, version, timeout).await?, context)
        };
        let deleted = self.retry_non_idempotent(attempt).await;
        self.cluster.invalidate_cache();
        deleted.map(drop)
    }

    /// Increases the partition count of topic `name` to `count`.
    ///
    /// # Errors
    /// If the broker returns an error, such as [`wire::ErrorCode::InvalidPartitions`] if the topic
    /// already has at least that many.
    pub async fn create_partitions(
        &self,
        name: &str,
        count: i32,
        validate_only: bool,
    ) -> Result<(), Error> {
        let topic = CreatePartitionsTopic { name: name.into(), count, ..Default::default() };
        let body = CreatePartitionsRequest {
            topics: vec![CreatePartitionsTopic { assignments: None, ..topic }],
            timeout_ms: self.timeout_ms(),
            validate_only,
            ..Default::default()
        };
        let created = self.call_non_idempotent(&body, &format!("topic {name}")).await;
        self.cluster.invalidate_cache();
        created.map(drop)
    }

    /// Deletes each partition's records before the given offset, or all of them for -1. Returns the
    /// new log start offsets.
    pub async fn delete_records(
        &self,
        offsets: &BTreeMap<TopicPartition, i64>,
    ) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        self.cluster.retry(async || self.delete_records_once(offsets).await).await
    }

    async fn delete_records_once(
        &self,
        offsets: &BTreeMap<TopicPartition, i64>,
    ) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        let mut start_offsets = BTreeMap::new();
        for (leader, partitions) in self.by_leader(offsets.keys()).await? {
            let mut topics: BTreeMap<&str, Vec<DeleteRecordsPartition>> = BTreeMap::new();
            for partition in &partitions {
                topics.entry(&partition.topic).or_default().push(DeleteRecordsPartition {
                    partition_index: partition.partition,
                    offset: offsets[partition],
                    ..Default::default()
                });
            }
            let topics = topics.into_iter().map(|(name, partitions)| DeleteRecordsTopic {
                name: name.into(),
                partitions,
                ..Default::default()
            });
            let body = DeleteRecordsRequest {
                topics: topics.collect(),
                timeout_ms: self.timeout_ms(),
                ..Default::default()
            };
            let response = self.cluster.send_to_broker(leader, &body).await?;
            for topic in &response.topics {
                for result in &topic.partitions {
                    let partition = TopicPartition::new(&*topic.name, result.partition_index);
                    Error::check(result.error_code, || partition.to_string(), None)?;
                    start_offsets.insert(partition, result.low_watermark);
                }
            }
        }
        Ok(start_offsets)
    }
}
