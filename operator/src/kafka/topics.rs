//! The sizes and replication factors of topics.

use std::collections::{BTreeMap, BTreeSet};

use client::admin::{OffsetSpec, placement};
use client::{Admin, Isolation, TopicPartition};

use super::{AdminError, RejectionKind, saturating_i32};

/// A topic's usage, as counted against its namespace's limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicSize {
    /// The number of partitions.
    pub partitions: i32,
    /// The `retention.bytes` in effect; `None` if it is unlimited.
    pub retention_bytes: Option<i64>,
}

/// The ID and size of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicDescription {
    /// The topic ID, in Kafka's text form.
    pub id: String,
    /// The number of partitions.
    pub partitions: i32,
    /// The smallest replica count of any partition.
    pub replicas: i32,
    /// The largest replica count. During a reassignment, both the adding and the removing replicas
    /// count.
    pub max_replicas: i32,
}

/// Describes the topics in `names` that exist.
pub(crate) async fn describe(
    admin: &Admin,
    names: BTreeSet<String>,
) -> Result<BTreeMap<String, TopicDescription>, AdminError> {
    let names: Vec<String> = names.into_iter().collect();
    let response = admin.topics(Some(&names)).await?;
    let describe = |topic: client::TopicMetadata| {
        let counts = || topic.partitions.values().map(|it| saturating_i32(it.replicas.len()));
        TopicDescription {
            id: topic.id.to_string(),
            partitions: saturating_i32(topic.partitions.len()),
            replicas: counts().min().unwrap_or(0),
            max_replicas: counts().max().unwrap_or(0),
        }
    };
    Ok(response.topics.into_iter().map(|(name, topic)| (name, describe(topic))).collect())
}

/// Returns the sizes of all topics whose names `filter` accepts.
pub(crate) async fn sizes(
    admin: &Admin,
    filter: impl Fn(&str) -> bool,
) -> Result<BTreeMap<String, TopicSize>, AdminError> {
    let mut topics = admin.topics(None).await?.topics;
    topics.retain(|name, _| filter(name));
    let names: Vec<String> = topics.keys().cloned().collect();
    let configs = admin.describe_topic_configs(&names).await?;
    // A topic without settings is unknown to the broker that responded, and counts as not created yet.
    let sizes = topics.into_iter().filter_map(|(name, topic)| {
        let bytes = configs.get(&name)?.get("retention.bytes");
        let bytes = bytes.and_then(|it| it.value.as_ref()?.parse().ok());
        let retention_bytes = bytes.filter(|bytes| *bytes >= 0);
        Some((
            name,
            TopicSize { partitions: saturating_i32(topic.partitions.len()), retention_bytes },
        ))
    });
    Ok(sizes.collect())
}

/// Returns the former name and the size of each deleted topic that can still come back.
pub(crate) async fn deleted_sizes(admin: &Admin) -> Result<Vec<(String, TopicSize)>, AdminError> {
    let topics = admin.deleted_topics().await?.topics;
    Ok(topics.iter().map(|it| (it.name.to_string(), deleted_size(it))).collect())
}

/// Returns the size that a deleted topic would have on its return.
pub(crate) fn deleted_size(topic: &client::admin::protection::DeletedTopic) -> TopicSize {
    let retention_bytes = (topic.retention_bytes >= 0).then_some(topic.retention_bytes);
    TopicSize { partitions: topic.partitions, retention_bytes }
}

/// Whether any partition has records in the bucket.
pub(crate) async fn has_tiered_records(admin: &Admin) -> Result<bool, AdminError> {
    let topics = admin.topics(None).await?.topics;
    let partitions = topics.iter().flat_map(|(name, topic)| {
        topic.partitions.keys().map(move |index| TopicPartition::new(name, *index))
    });
    let partitions: BTreeSet<TopicPartition> = partitions.collect();
    let offsets =
        admin.list_offsets(OffsetSpec::LatestTiered, &partitions, Isolation::Uncommitted).await?;
    Ok(offsets.values().any(|it| it.offset >= 0))
}

/// Returns the users' topics of which a partition has one replica.
pub(crate) async fn single_replica(admin: &Admin) -> Result<Vec<String>, AdminError> {
    let mut topics = admin.topics(None).await?.topics;
    topics.retain(|name, topic| {
        !crds::topic::INTERNAL_TOPICS.contains(&name.as_str())
            && topic.partitions.values().any(|it| it.replicas.len() == 1)
    });
    Ok(topics.into_keys().collect())
}

/// Returns the non-internal topic with the highest replication factor, and that factor after ongoing
/// reassignments.
pub(crate) async fn most_replicated(admin: &Admin) -> Result<Option<(String, i32)>, AdminError> {
    // A replica that is being reassigned appears twice. Reassignments can start and finish
    // concurrently, so list them both before and after reading the metadata.
    let mut reassignments = admin.list_reassignments().await?;
    let metadata = admin.topics(None).await?;
    reassignments.extend(admin.list_reassignments().await?);
    let user_topics = metadata
        .topics
        .into_iter()
        .filter(|(name, _)| !crds::topic::INTERNAL_TOPICS.contains(&name.as_str()));
    let factors = user_topics.map(|(name, topic)| {
        let counts = topic.partitions.iter().map(|(index, partition)| {
            let reassignment = reassignments.get(&TopicPartition::new(&*name, *index));
            reassignment
                .map_or(partition.replicas.len(), |it| it.replicas.len() - it.removing.len())
        });
        let max_replicas = counts.max();
        (saturating_i32(max_replicas.unwrap_or(0)), name)
    });
    Ok(factors.max().map(|(replicas, name)| (name, replicas)))
}

/// Starts changing the replication factor of `topic`. Fails with [`RejectionKind::InvalidReplicas`]
/// if there are too few brokers. Succeeds if the topic already has that factor.
pub(crate) async fn set_replicas(admin: &Admin, topic: String, to: i32) -> Result<(), AdminError> {
    let names = [topic.clone()];
    let mut response = admin.topics(Some(&names)).await?;
    let Some(metadata) = response.topics.remove(&topic) else {
        let message = format!("topic {topic} does not exist");
        return Err(AdminError::rejected(RejectionKind::UnknownTopic, message));
    };
    let brokers = admin.describe_brokers().await?;
    let brokers = super::scale_down::without_controllers(admin, brokers).await?;
    let reassignments = admin.list_reassignments().await?;
    let to = usize::try_from(to).unwrap_or(0);
    let assignments =
        placement::plan_replication_factor(&topic, &metadata, &reassignments, &brokers, to);
    let assignments = assignments
        .map_err(|error| AdminError::rejected(RejectionKind::InvalidReplicas, error.to_string()))?;
    if assignments.is_empty() {
        return Ok(());
    }
    let reassignments =
        assignments.into_iter().map(|(partition, to)| (partition, Some(to))).collect();
    let results = admin.alter_reassignments(&reassignments).await?;
    Ok(results.into_values().try_for_each(|result| result)?)
}
