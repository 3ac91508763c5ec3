//! Decisions about leaders that people ask for (ElectLeaders), and what follows from changed settings.

use crate::ids::BrokerId;

use super::super::controller::{Controller, Decision};
use super::super::image::{Partition, Topic};
use super::super::record::Record;
use super::change::{PartitionChangeBuilder, accepts_leadership};

/// Who may be elected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ElectionType {
    /// The first replica, if it is in sync.
    Preferred,
    /// Where nobody leads, the first live replica: committed records that it lacks are lost. This is the fallback of
    /// [`Controller::elect_unclean`] for brokers that cannot report their logs.
    Unclean,
}

/// Why no leader was elected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ElectLeaderError {
    /// UNKNOWN_TOPIC_OR_PARTITION.
    #[error("the partition does not exist")]
    UnknownPartition,
    /// ELECTION_NOT_NEEDED.
    #[error("leader election is not needed")]
    NotNeeded,
    /// PREFERRED_LEADER_NOT_AVAILABLE.
    #[error("the preferred leader {id} is out of sync, offline or drained")]
    PreferredNotAvailable {
        /// The preferred leader.
        id: BrokerId,
    },
    /// ELIGIBLE_LEADERS_NOT_AVAILABLE.
    #[error("no replica of the partition is available")]
    NoneAvailable,
    /// ELIGIBLE_LEADERS_NOT_AVAILABLE.
    #[error(
        "broker {id} is running but has not reported its log; hint: retry, or stop that broker"
    )]
    LogNotReported {
        /// The broker.
        id: BrokerId,
    },
}

/// One result per partition.
pub type ElectLeadersReply = Vec<((String, i32), Result<(), ElectLeaderError>)>;

impl Controller<'_> {
    /// Elects leaders of these partitions, or of all, and then names only those that needed it.
    pub fn elect_leaders(
        &self,
        election: ElectionType,
        partitions: Option<Vec<(String, i32)>>,
    ) -> Decision<ElectLeadersReply> {
        let is_all = partitions.is_none();
        let mut requested = partitions.unwrap_or_else(|| self.all_partitions());
        requested.sort();
        requested.dedup();
        let mut decision = Decision::reply_only(Vec::new());
        for (name, index) in requested {
            let topic = self.image.topic(&name);
            let found = topic.and_then(|topic| Some((topic, topic.partition(index)?)));
            let result = found.ok_or(ElectLeaderError::UnknownPartition);
            let result = result.and_then(|(topic, partition)| {
                let partition = self.elect_leader(election, topic, partition)?;
                decision.records.push(Record::Partition { topic_id: topic.id, index, partition });
                Ok(())
            });
            if !(is_all && result == Err(ElectLeaderError::NotNeeded)) {
                decision.reply.push(((name, index), result));
            }
        }
        decision
    }

    pub(super) fn all_partitions(&self) -> Vec<(String, i32)> {
        let topics = self.image.topics();
        let partitions = topics.flat_map(|topic| {
            (0..).zip(&topic.partitions).map(|(index, _)| (topic.name.to_string(), index))
        });
        partitions.collect()
    }

    pub(super) fn elect_leader(
        &self,
        election: ElectionType,
        topic: &Topic,
        partition: &Partition,
    ) -> Result<Partition, ElectLeaderError> {
        // Most partitions need none when all are meant.
        let change = || PartitionChangeBuilder::new(self.image, partition, self.min_isr(topic));
        match election {
            ElectionType::Preferred => {
                let id = partition.replicas[0];
                let is_ready = partition.isr.contains(&id) && accepts_leadership(self.image, id);
                if partition.leader == Some(id) {
                    return Err(ElectLeaderError::NotNeeded);
                }
                let elected = is_ready.then(|| change().set_leader(id).build()).flatten();
                elected.ok_or(ElectLeaderError::PreferredNotAvailable { id })
            }
            ElectionType::Unclean if partition.leader.is_some() => Err(ElectLeaderError::NotNeeded),
            ElectionType::Unclean => {
                let elected =
                    change().allow_unclean_election().build().filter(|next| next.leader.is_some());
                elected.ok_or(ElectLeaderError::NoneAvailable)
            }
        }
    }

    /// What follows for partitions from settings that have changed: with a smaller `min.insync.replicas`
    /// the replicas in sync may be enough, and then nobody else is eligible any more.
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

#[cfg(test)]
#[path = "elections_test.rs"]
mod tests;
