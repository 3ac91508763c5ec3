//! The controller's decision for CreatePartitions.

use crate::metadata::balance::leader_rack;
use crate::metadata::capacity::Disks;
use crate::metadata::decision::Decision;
use crate::metadata::internal::is_internal;
use crate::metadata::partitions::{candidates_for, new_partitions, validate_assignment};
use crate::metadata::placement::{assign_replicas, lead_in_rack, lead_with_room, placement_start};
use crate::metadata::record::Record;

use super::{PartitionBudget, TooManyPartitions, TopicCreation, count_occurrences};

/// A request to add partitions to a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewPartitions {
    /// The topic name.
    pub topic: String,
    /// The new total number of partitions.
    pub count: i32,
    /// An explicit replica assignment for each new partition.
    pub assignments: Option<Vec<Vec<i32>>>,
}

/// The reason no partitions were added.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CreatePartitionsError {
    #[error("duplicate topic in the request")]
    Duplicate,
    #[error("topic {name} does not exist")]
    UnknownTopic {
        /// The topic name.
        name: String,
    },
    #[error("cannot add partitions to an internal topic: its keys are mapped by partition count")]
    Internal,
    #[error("mirror {0} copies the topic; hint: add the partitions in its source")]
    Mirrored(String),
    #[error(
        "the topic has {current} partitions and {found} were requested; the partition count can \
         only be increased"
    )]
    NotIncreased {
        /// The current number of partitions.
        current: usize,
        /// The requested number of partitions.
        found: i32,
    },
    #[error("cannot reach replication factor {found}: {brokers} broker(s) can accept new replicas")]
    ReplicationFactor {
        /// The topic's replication factor.
        found: usize,
        /// The number of brokers that can accept replicas, or 0 if none of them is active and could
        /// lead.
        brokers: usize,
    },
    #[error("{0}")]
    InvalidAssignment(String),
    #[error(transparent)]
    TooManyPartitions(#[from] TooManyPartitions),
}

impl TopicCreation<'_> {
    /// Adds partitions. Returns one result per topic, in request order, and a topic that is listed
    /// twice appears once.
    pub fn create_partitions(
        &self,
        topics: Vec<NewPartitions>,
        validate_only: bool,
    ) -> Decision<Vec<(String, Result<(), CreatePartitionsError>)>> {
        self.create_partitions_on(topics, validate_only, &Disks::default())
    }

    /// Like [`Self::create_partitions`], but avoids full brokers.
    pub fn create_partitions_on(
        &self,
        topics: Vec<NewPartitions>,
        validate_only: bool,
        disks: &Disks,
    ) -> Decision<Vec<(String, Result<(), CreatePartitionsError>)>> {
        self.create_partitions_as(topics, false, disks).unless_validate_only(validate_only)
    }

    /// Like [`Self::create_partitions`]. Only a mirror may add partitions to a mirrored topic.
    pub(in crate::metadata) fn create_partitions_as(
        &self,
        topics: Vec<NewPartitions>,
        is_mirror: bool,
        disks: &Disks,
    ) -> Decision<Vec<(String, Result<(), CreatePartitionsError>)>> {
        let mut occurrences = count_occurrences(topics.iter().map(|topic| topic.topic.clone()));
        let mut budget = PartitionBudget::new(self.image, self.settings);
        let mut decision = Decision::reply_only(Vec::with_capacity(occurrences.len()));
        for topic in topics {
            let result = match occurrences.remove(&topic.topic) {
                None => continue,
                Some(1) => self
                    .add_partitions(&topic, is_mirror, disks, &mut budget)
                    .map(|records| decision.records.extend(records)),
                Some(_) => Err(CreatePartitionsError::Duplicate),
            };
            decision.reply.push((topic.topic, result));
        }
        decision
    }

    fn add_partitions(
        &self,
        request: &NewPartitions,
        is_mirror: bool,
        disks: &Disks,
        budget: &mut PartitionBudget,
    ) -> Result<Vec<Record>, CreatePartitionsError> {
        let topic = self
            .image
            .topic(&request.topic)
            .ok_or_else(|| CreatePartitionsError::UnknownTopic { name: request.topic.clone() })?;
        if is_internal(&topic.name) {
            return Err(CreatePartitionsError::Internal);
        }
        if let Some(link) = topic.active_link()
            && !is_mirror
        {
            return Err(CreatePartitionsError::Mirrored(link.mirror.to_string()));
        }
        let current = topic.partitions.len();
        let added = usize::try_from(request.count)
            .ok()
            .and_then(|count| count.checked_sub(current))
            .filter(|added| *added > 0)
            .ok_or(CreatePartitionsError::NotIncreased { current, found: request.count })?;
        let replicas = topic.replication_factor();
        let candidates = candidates_for(self.image, replicas, disks);
        let new_replicas = match &request.assignments {
            Some(assignments) if assignments.len() != added => {
                let found = assignments.len();
                return Err(CreatePartitionsError::InvalidAssignment(format!(
                    "the request adds {added} partitions, but the assignment lists {found}"
                )));
            }
            Some(assignments) => {
                budget.reserve(added)?;
                let assigned = assignments
                    .iter()
                    .map(|brokers| validate_assignment(self.image, brokers, replicas));
                let assigned: Result<Vec<_>, _> = assigned.collect();
                assigned.map_err(CreatePartitionsError::InvalidAssignment)?
            }
            None if replicas > candidates.len() => {
                let brokers = candidates.len();
                return Err(CreatePartitionsError::ReplicationFactor { found: replicas, brokers });
            }
            None => {
                budget.reserve(added)?;
                let start = placement_start(topic.id).wrapping_add(current as u64);
                let mut assignment = assign_replicas(&candidates, added, replicas, start);
                lead_with_room(&mut assignment, &disks.nearly_full);
                if let Some(rack) = leader_rack(self.image, topic) {
                    lead_in_rack(&mut assignment, &candidates, &rack);
                }
                assignment
            }
        };
        assert_eq!(new_replicas.len(), added, "the added partitions were counted");
        Ok(new_partitions(self.image, topic.id, current, new_replicas))
    }
}
