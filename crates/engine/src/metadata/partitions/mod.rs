//! Controller decisions about existing partitions: leaders, ISRs, reassignments and manifest
//! pointers.

mod alter_partition;
mod assignment;
mod change;
mod elections;
mod handover;
mod health;
mod isr_removal;
mod manifest_pointer;
mod reassign;
mod recovery;
#[cfg(test)]
mod speed_test;

pub use alter_partition::{AlterPartition, AlterPartitionError, AlterPartitionReply};
pub(super) use assignment::{candidates, candidates_for, new_partitions, validate_assignment};
pub(super) use change::{PartitionChangeBuilder, accepts_leadership, is_live};
pub use elections::{ElectLeaderError, ElectLeadersReply};
pub use handover::{Handover, HandoverAttempt};
pub use health::{PartitionChangeCounts, PartitionHealth};
pub use isr_removal::PendingIsrRemoval;
pub use manifest_pointer::{
    CommitTier, CommitTierError, commit_tier, complete_remote_deletion, use_of_topic_objects,
};
pub(super) use reassign::begin_reassignment;
pub use reassign::{ReassignError, ReassignReply, Reassignment};
pub use recovery::{
    LogReport, LogReports, LogSummary, RecoveryOutcome, UncleanElectionReply, UncleanRecovery,
};

use config::Settings;

use super::image::{Image, Partition, Topic};
use super::record::Record;
use super::topic_settings::TopicSettings;
use crate::ids::BrokerId;

/// Decides the leaders, ISRs and replicas of existing partitions.
///
/// Invariant: a leader is live and in the ISR, and every change has a new partition epoch.
/// `PartitionChangeBuilder::build` asserts the former and establishes the latter.
#[derive(Clone, Copy, Debug)]
pub struct ReplicationControl<'a> {
    image: &'a Image,
    topic_settings: TopicSettings<'a>,
}

impl<'a> ReplicationControl<'a> {
    pub(super) fn new(image: &'a Image, settings: &'a Settings) -> Self {
        Self { image, topic_settings: TopicSettings::new(image, settings) }
    }

    /// Returns the part that decides on another image.
    pub(super) fn at(self, image: &'a Image) -> Self {
        Self { image, topic_settings: self.topic_settings.at(image) }
    }

    /// Returns `record`, which changes broker `id`, followed by a record for each of that broker's
    /// partitions that changes as a result.
    pub(super) fn with_partition_changes(
        &self,
        id: BrokerId,
        record: Record,
        change: impl Fn(PartitionChangeBuilder<'_>) -> PartitionChangeBuilder<'_>,
    ) -> Vec<Record> {
        self.with_partition_changes_by_topic(id, record, |_, _, it| change(it))
    }

    pub(super) fn with_partition_changes_by_topic(
        &self,
        id: BrokerId,
        record: Record,
        change: impl for<'c> Fn(
            &Topic,
            &Partition,
            PartitionChangeBuilder<'c>,
        ) -> PartitionChangeBuilder<'c>,
    ) -> Vec<Record> {
        let mut image = self.image.clone();
        image.apply(&record);

        let mut records = vec![record];
        records.extend(
            self.at(&image)
                .change_partitions_by_topic(|partition| partition.replicas.contains(&id), change),
        );
        records
    }

    /// Returns the records that move the leaderships of degraded brokers.
    pub(super) fn replace_degraded_leaders(&self) -> Vec<Record> {
        let is_degraded = |id: BrokerId| self.image.degradation(id).is_some();
        self.change_partitions_by_topic(
            |partition| partition.leader.is_some_and(is_degraded),
            |_, _, change| change.replace_degraded_leader(),
        )
    }

    /// Applies `change` to every partition that `is_affected`, and returns a record for each one
    /// that changes.
    fn change_partitions(
        &self,
        is_affected: impl Fn(&Partition) -> bool,
        change: impl Fn(PartitionChangeBuilder<'_>) -> PartitionChangeBuilder<'_>,
    ) -> Vec<Record> {
        self.change_partitions_by_topic(is_affected, |_, _, it| change(it))
    }

    fn change_partitions_by_topic(
        &self,
        is_affected: impl Fn(&Partition) -> bool,
        change: impl for<'c> Fn(
            &Topic,
            &Partition,
            PartitionChangeBuilder<'c>,
        ) -> PartitionChangeBuilder<'c>,
    ) -> Vec<Record> {
        let mut records = Vec::new();
        for topic in self.image.topics() {
            if !topic.partitions.iter().any(&is_affected) {
                continue;
            }
            let min_isr = self.topic_settings.min_isr(topic);
            let partitions = (0..).zip(&topic.partitions);
            records.extend(partitions.filter(|(_, it)| is_affected(it)).filter_map(
                |(index, it)| {
                    let partition =
                        change(topic, it, PartitionChangeBuilder::new(self.image, it, min_isr))
                            .build()?;
                    Some(Record::Partition { topic_id: topic.id, index, partition })
                },
            ));
        }
        records
    }
}
