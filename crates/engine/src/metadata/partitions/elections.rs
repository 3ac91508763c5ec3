//! Controller decisions about requested leader elections (ElectLeaders), and about the effect of
//! changed settings on partitions.

use crate::ids::BrokerId;

use super::super::decision::Decision;
use super::super::image::{Image, Partition, Topic};
use super::super::record::Record;
use super::ReplicationControl;
use super::change::{PartitionChangeBuilder, accepts_leadership};

/// The reason no leader was elected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ElectLeaderError {
    #[error("the partition does not exist")]
    UnknownPartition,
    #[error("leader election is not needed")]
    NotNeeded,
    #[error("the preferred leader {id} is out of sync, offline, degraded or drained")]
    PreferredNotAvailable {
        /// The preferred leader.
        id: BrokerId,
    },
    #[error(
        "the preferred leader {id} has not caught up yet; it takes over when it has, unless it \
         leaves the ISR first"
    )]
    CatchingUp {
        /// The preferred leader.
        id: BrokerId,
    },
    #[error("no replica of the partition is available")]
    NoneAvailable,
    #[error(
        "broker {id} is running but has not reported its log; hint: retry, or stop that broker"
    )]
    LogNotReported {
        /// The broker that has not reported its log.
        id: BrokerId,
    },
}

/// One result per partition.
pub type ElectLeadersReply = Vec<((String, i32), Result<(), ElectLeaderError>)>;

impl ReplicationControl<'_> {
    /// Elects the first replica of the given partitions, if it is in sync. With `None`, does so for
    /// all partitions, and omits those from the reply that needed no election.
    pub fn elect_preferred_leaders(
        &self,
        partitions: Option<Vec<(String, i32)>>,
    ) -> Decision<ElectLeadersReply> {
        let is_all = partitions.is_none();
        let mut requested = partitions.unwrap_or_else(|| all_partitions(self.image));
        requested.sort();
        requested.dedup();
        let mut decision = Decision::reply_only(Vec::new());
        for (name, index) in requested {
            let topic = self.image.topic_or_deleted(&name);
            let found = topic.and_then(|topic| Some((topic, topic.partition(index)?)));
            let result = found.ok_or(ElectLeaderError::UnknownPartition);
            let result = result.and_then(|(topic, partition)| {
                let partition = self.elect_preferred(topic, partition)?;
                decision.records.push(Record::Partition { topic_id: topic.id, index, partition });
                Ok(())
            });
            if !(is_all && result == Err(ElectLeaderError::NotNeeded)) {
                decision.reply.push(((name, index), result));
            }
        }
        decision
    }

    fn elect_preferred(
        &self,
        topic: &Topic,
        partition: &Partition,
    ) -> Result<Partition, ElectLeaderError> {
        let id = partition.replicas[0];
        if partition.leader == Some(id) {
            return Err(ElectLeaderError::NotNeeded);
        }
        let not_available = ElectLeaderError::PreferredNotAvailable { id };
        if !partition.isr.contains(&id) || !accepts_leadership(self.image, id) {
            return Err(not_available);
        }
        let min_isr = self.topic_settings.min_isr(topic);
        let change = PartitionChangeBuilder::new(self.image, partition, min_isr);
        change.set_leader(id).build().ok_or(not_available)
    }

    /// Re-evaluates partitions after a change of settings. With a lower `min.insync.replicas`, the
    /// ISR may be large enough to clear the ELR or to complete a reassignment.
    pub fn reevaluate_partitions(&self) -> Decision<()> {
        let records = self.change_partitions(
            |partition| {
                !partition.elr.is_empty()
                    || !partition.last_known_elr.is_empty()
                    || partition.is_reassigning()
            },
            |change| change,
        );
        Decision { records, reply: () }
    }
}

pub(super) fn all_partitions(image: &Image) -> Vec<(String, i32)> {
    let topics = image.topics();
    let partitions = topics.flat_map(|topic| {
        (0..).zip(&topic.partitions).map(|(index, _)| (topic.name.to_string(), index))
    });
    partitions.collect()
}

#[cfg(test)]
#[path = "elections_test.rs"]
mod tests;
