//! Controller decisions about topics: creation, adding partitions, deletion, undeletion and purging.
//!
//! This file has their shared parts: partition limits, replica placement and topic references.

mod create;
mod create_partitions;
mod delete;
mod purge;
mod undelete;
#[cfg(test)]
mod undelete_test;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::ids::{BrokerId, LeaderEpoch, TopicId};

use super::capacity::Disks;
use super::controller::Controller;
use super::image::{Broker, Drain, Partition, Topic};
use super::partitions::{accepts_leadership, is_active};
use super::placement::{Candidate, without_full};
use super::record::Record;

pub use create::{Assignment, CreateTopicError, CreatedTopic, NewTopic};
pub use create_partitions::{CreatePartitionsError, NewPartitions};
pub use delete::{DeleteTopicError, DeletedTopic};
pub use undelete::{Undelete, UndeleteError};

/// The maximum number of partitions that one request may create.
pub const MAX_PARTITIONS_PER_REQUEST: usize = 10_000;

/// Identifies a topic to delete.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TopicRef {
    /// By name.
    Name(String),
    /// By ID (KIP-516).
    Id(TopicId),
}

/// A partition limit would be exceeded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{found} partitions exceed the limit of {limit}; hint: {hint}")]
pub struct TooManyPartitions {
    /// The resulting number of partitions.
    pub found: usize,
    /// The limit.
    pub limit: usize,
    /// Advice for the user.
    pub hint: &'static str,
}

/// Tracks the partition limits during one CreateTopics or CreatePartitions request.
struct PartitionBudget {
    /// The number of partitions that this request has added so far.
    in_request: usize,
    /// The number of partitions in the cluster, including those of this request.
    in_cluster: usize,
    cluster_limit: usize,
    has_deleted_topics: bool,
}

impl PartitionBudget {
    fn new(controller: &Controller<'_>) -> Self {
        let limit = controller.settings.broker.max_partitions;
        Self {
            in_request: 0,
            has_deleted_topics: controller.image.hidden_topics().next().is_some(),
            in_cluster: controller.image.partition_count(),
            cluster_limit: usize::try_from(limit).expect("the setting is at least 1"),
        }
    }

    /// Reserves `partitions` more, or returns the limit that they would exceed.
    fn reserve(&mut self, partitions: usize) -> Result<(), TooManyPartitions> {
        let in_request = self.in_request.saturating_add(partitions);
        let in_cluster = self.in_cluster.saturating_add(partitions);
        if in_request > MAX_PARTITIONS_PER_REQUEST {
            return Err(TooManyPartitions {
                found: in_request,
                limit: MAX_PARTITIONS_PER_REQUEST,
                hint: "split them across several requests",
            });
        }
        if in_cluster > self.cluster_limit {
            return Err(TooManyPartitions {
                found: in_cluster,
                limit: self.cluster_limit,
                hint: if self.has_deleted_topics {
                    "deleted topics count too; use `klamm topic purge`, or raise klamm.max.partitions"
                } else {
                    "raise klamm.max.partitions"
                },
            });
        }
        (self.in_request, self.in_cluster) = (in_request, in_cluster);
        Ok(())
    }
}

impl Controller<'_> {
    /// Validates a client's replica assignment for one partition.
    pub(super) fn validate_assignment(
        &self,
        brokers: &[i32],
        replicas: usize,
    ) -> Result<Vec<BrokerId>, String> {
        let ids: Vec<BrokerId> = brokers.iter().copied().map(BrokerId).collect();
        let distinct: BTreeSet<BrokerId> = ids.iter().copied().collect();
        if ids.is_empty() || ids.len() != replicas {
            return Err(
                "every partition must have the same number of replicas, at least 1".to_owned()
            );
        }
        if distinct.len() != ids.len() {
            return Err(format!("duplicate broker in the replica assignment: {brokers:?}"));
        }
        if let Some(unknown) = ids.iter().find(|id| self.image.broker(**id).is_none()) {
            return Err(format!("broker {unknown} is not registered"));
        }
        let is_controller = |id: &&BrokerId| {
            self.image.broker(**id).is_some_and(|broker| broker.is_controller_only)
        };
        if let Some(controller) = ids.iter().find(is_controller) {
            return Err(format!(
                "node {controller} is a dedicated controller and cannot hold replicas"
            ));
        }
        if !ids.iter().any(|id| is_active(self.image, *id)) {
            return Err(format!("none of these brokers is live: {brokers:?}"));
        }
        Ok(ids)
    }

    /// Returns the active brokers that can accept new replicas.
    pub(super) fn candidates(&self) -> Vec<Candidate> {
        self.assignable_brokers(true).collect()
    }

    /// Returns the brokers for new partitions with this many replicas. If too few are active, as
    /// while one of three restarts, inactive brokers make up the difference. Their replicas join
    /// the ISR when they return.
    fn candidates_for(&self, replicas: usize, disks: &Disks) -> Vec<Candidate> {
        let mut candidates = without_full(self.candidates(), &disks.nearly_full, replicas);
        // At least one active broker is needed as the leader.
        if !candidates.is_empty() {
            let missing = replicas.saturating_sub(candidates.len());
            candidates.extend(self.assignable_brokers(false).take(missing));
        }
        candidates
    }

    /// Returns either the active or the inactive brokers on which replicas may be placed.
    fn assignable_brokers(&self, active: bool) -> impl Iterator<Item = Candidate> {
        let is_assignable = move |(id, broker): &(BrokerId, &Arc<Broker>)| {
            let is_fully_drained = self.image.drain(*id) == Some(Drain::All);
            let may_hold = !broker.cordoned && !broker.is_controller_only;
            is_active(self.image, *id) == active && may_hold && !is_fully_drained
        };
        let brokers = self.image.brokers().filter(is_assignable);
        brokers.map(|(id, broker)| Candidate { id, rack: broker.rack.clone() })
    }

    /// Returns the records that create partitions, starting at index `first`.
    pub(super) fn new_partitions(
        &self,
        topic_id: TopicId,
        first: usize,
        replicas: Vec<Vec<BrokerId>>,
    ) -> Vec<Record> {
        let first = i32::try_from(first).expect("partition counts fit in 32 bits");
        let record = |(index, replicas): (i32, Vec<BrokerId>)| {
            let isr: Vec<BrokerId> =
                replicas.iter().copied().filter(|id| is_active(self.image, *id)).collect();
            let may_lead = |id: &&BrokerId| accepts_leadership(self.image, **id);
            let leader = isr.iter().find(may_lead).or(isr.first()).copied();
            assert!(leader.is_some(), "a new partition has a live replica");
            let partition = Partition {
                leader,
                leader_epoch: LeaderEpoch(0),
                partition_epoch: 0,
                replicas,
                isr,
                elr: Vec::new(),
                adding: Vec::new(),
                removing: Vec::new(),
                last_known_elr: Vec::new(),
                truncations: Vec::new(),
            };
            Record::Partition { topic_id, index, partition }
        };
        (first..).zip(replicas).map(record).collect()
    }

    pub(super) fn find_topic(&self, topic: &TopicRef) -> Option<&Arc<Topic>> {
        match topic {
            TopicRef::Name(name) => self.image.topic(name),
            TopicRef::Id(id) => self.image.visible_topic_by_id(*id),
        }
    }
}

/// Counts how often each item occurs.
pub(super) fn count_occurrences<T: Ord>(items: impl Iterator<Item = T>) -> BTreeMap<T, usize> {
    let mut counts = BTreeMap::new();
    for item in items {
        *counts.entry(item).or_default() += 1;
    }
    counts
}

/// Derives the start of a topic's round-robin placement from its ID.
pub(super) fn placement_start(id: TopicId) -> u64 {
    let [.., a, b, c, d] = id.0;
    u64::from(u32::from_be_bytes([a, b, c, d]))
}
