//! Leader elections and partition reassignments.

use std::collections::BTreeMap;

use wire::alter_partition_reassignments::request::{ReassignablePartition, ReassignableTopic};
use wire::elect_leaders::request::TopicPartitions;
use wire::private::PREVIEW_UNCLEAN_ELECTION;
use wire::{
    AlterPartitionReassignmentsRequest, ElectLeadersRequest, ListPartitionReassignmentsRequest,
};

use super::Admin;
use crate::TopicPartition;
use crate::error::Error;

/// The result of an operation for each partition.
pub type PartitionResults = BTreeMap<TopicPartition, Result<(), Error>>;

/// The result of each partition's election, with the broker's description of the data loss, if it
/// gave one.
pub type ElectionResults = BTreeMap<TopicPartition, Result<Option<String>, Error>>;

/// A partition reassignment in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OngoingReassignment {
    /// All replicas of the partition until the reassignment completes.
    pub replicas: Vec<i32>,
    /// The replicas being added.
    pub adding: Vec<i32>,
    /// The replicas being removed.
    pub removing: Vec<i32>,
}

impl Admin {
    /// Elects the preferred leaders of `partitions`. With `None`, covers all partitions and reports
    /// only those that needed an election. With `unclean`, elects the replica with the best log in
    /// leaderless partitions, which may lose records.
    pub async fn elect_leaders(
        &self,
        unclean: bool,
        partitions: Option<&[TopicPartition]>,
    ) -> Result<ElectionResults, Error> {
        self.elect(i8::from(unclean), partitions).await
    }

    /// Returns the outcome that an unclean election would have.
    ///
    /// # Errors
    /// If no broker responds, or the controller does not support previews.
    pub async fn preview_unclean_election(
        &self,
        partitions: Option<&[TopicPartition]>,
    ) -> Result<ElectionResults, Error> {
        self.elect(PREVIEW_UNCLEAN_ELECTION, partitions).await
    }

    async fn elect(
        &self,
        election_type: i8,
        partitions: Option<&[TopicPartition]>,
    ) -> Result<ElectionResults, Error> {
        let topic_partitions = partitions.map(|partitions| {
            let topics = by_topic(partitions.iter().map(|it| (it, it.partition)));
            let topics = topics.into_iter().map(|(topic, partitions)| TopicPartitions {
                topic: topic.into(),
                partitions,
                ..Default::default()
            });
            topics.collect()
        });
        let body = ElectLeadersRequest {
            election_type,
            topic_partitions,
            timeout_ms: self.timeout_ms(),
            ..Default::default()
        };
        let response = self.call_batch(&body, "leader election").await?;
        let mut results = ElectionResults::new();
        for topic in &response.replica_election_results {
            for entry in &topic.partition_result {
                let partition = TopicPartition::new(&*topic.topic, entry.partition_id);
                let context = || partition.to_string();
                let result = Error::check(entry.error_code, context, entry.error_message.as_ref());
                let outcome = entry.error_message.as_ref().map(ToString::to_string);
                results.insert(partition, result.map(|()| outcome));
            }
        }
        Ok(results)
    }

    /// Starts reassigning partitions to the target replicas, preferred leader first. A target of
    /// `None` cancels a reassignment. Reassignments run in the background;
    /// [`Admin::list_reassignments`] returns the unfinished ones.
    pub async fn alter_reassignments(
        &self,
        targets: &BTreeMap<TopicPartition, Option<Vec<i32>>>,
    ) -> Result<PartitionResults, Error> {
        let topics = by_topic(targets.iter().map(|(partition, replicas)| {
            let index = partition.partition;
            let replicas = replicas.clone();
            let entry =
                ReassignablePartition { partition_index: index, replicas, ..Default::default() };
            (partition, entry)
        }));
        let topics = topics.into_iter().map(|(name, partitions)| ReassignableTopic {
            name: name.into(),
            partitions,
            ..Default::default()
        });
        let body = AlterPartitionReassignmentsRequest {
            topics: topics.collect(),
            timeout_ms: self.timeout_ms(),
            ..Default::default()
        };
        let response = self.call_batch(&body, "reassignment").await?;
        let mut results = PartitionResults::new();
        for topic in &response.responses {
            for entry in &topic.partitions {
                let partition = TopicPartition::new(&*topic.name, entry.partition_index);
                let context = || partition.to_string();
                let result = Error::check(entry.error_code, context, entry.error_message.as_ref());
                results.insert(partition, result);
            }
        }
        Ok(results)
    }

    /// Lists the reassignments in progress.
    pub async fn list_reassignments(
        &self,
    ) -> Result<BTreeMap<TopicPartition, OngoingReassignment>, Error> {
        let body = ListPartitionReassignmentsRequest {
            topics: None,
            timeout_ms: self.timeout_ms(),
            ..Default::default()
        };
        let response = self.call(&body, "reassignment").await?;
        let reassignments = response.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|entry| {
                let partition = TopicPartition::new(&*topic.name, entry.partition_index);
                let entry = OngoingReassignment {
                    replicas: entry.replicas.clone(),
                    adding: entry.adding_replicas.clone(),
                    removing: entry.removing_replicas.clone(),
                };
                (partition, entry)
            })
        });
        Ok(reassignments.collect())
    }
}

/// Groups per-partition values by topic.
fn by_topic<'a, T>(
    partitions: impl Iterator<Item = (&'a TopicPartition, T)>,
) -> BTreeMap<&'a str, Vec<T>> {
    let mut topics: BTreeMap<&str, Vec<T>> = BTreeMap::new();
    for (partition, entry) in partitions {
        topics.entry(&partition.topic).or_default().push(entry);
    }
    topics
}
