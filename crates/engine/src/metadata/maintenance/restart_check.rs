//! The restart check, which predicts the impact of restarting brokers now. It changes nothing.
//!
//! A restart makes a broker unavailable for a while, but keeps its disk. An impact that waiting
//! cannot avoid is reported separately, as accepted. For example, a partition with one replica is
//! unavailable during any restart of its broker.

use std::collections::BTreeSet;
use std::fmt;

use crate::ids::{BrokerId, TopicPartition};

use super::super::image::{Broker, Drain, Partition, Topic, UnknownBroker};
use super::super::partitions::is_live;
use super::DisruptionControl;

/// A current or configured voter of the metadata quorum, as known to the quorum leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voter {
    /// The node ID.
    pub id: BrokerId,
    /// The directory ID that the vote belongs to.
    pub directory: wire::Uuid,
    /// Whether the node is a voter now. If not, it is configured as one, and joins once its broker
    /// is running.
    pub is_member: bool,
    /// Whether the voter has all committed entries, apart from those in flight.
    pub is_caught_up: bool,
}

impl Voter {
    /// Whether the registered broker is this voter. A broker with a new disk has no vote yet.
    pub fn matches(&self, id: BrokerId, broker: &Broker) -> bool {
        self.id == id && self.directory == broker.directory
    }
}

/// The result of a restart check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestartCheck {
    /// The impact that waiting may avoid.
    pub impact: RestartImpact,
    /// The impact that any restart of these brokers has, even in a healthy cluster.
    pub accepted: RestartImpact,
}

/// The effect of making some brokers unavailable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestartImpact {
    /// The partitions for which no other replica has all committed records. They would be lost with
    /// these brokers' disks, but not by a restart.
    pub data_loss: Vec<TopicPartition>,
    /// The partitions that would have no leader.
    pub unavailable: Vec<TopicPartition>,
    /// The partitions that would have a leader but could no longer commit.
    pub under_min_isr: Vec<TopicPartition>,
    /// Whether the quorum would lose its majority.
    pub loses_quorum: bool,
}

impl fmt::Display for RestartImpact {
    /// Formats a summary such as `there would be no leader for 3 partitions, including orders-0`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { data_loss, unavailable, under_min_isr, loses_quorum } = self;
        let lists = [
            (unavailable, "there would be no leader for"),
            (under_min_isr, "there would be too few in-sync replicas for"),
            (data_loss, "no other replica has all records of"),
        ];
        let parts = lists.into_iter().filter_map(|(list, description)| {
            let (first, count) = (list.first()?, list.len());
            Some(match count {
                1 => format!("{description} {first}"),
                _ => format!("{description} {count} partitions, including {first}"),
            })
        });
        let quorum = loses_quorum.then(|| "the quorum would have no majority".to_owned());
        f.write_str(&parts.chain(quorum).collect::<Vec<_>>().join("; "))
    }
}

impl RestartCheck {
    /// Whether the brokers may be restarted now.
    pub fn is_ok(&self) -> bool {
        // `data_loss` does not block a restart, because a restart keeps the disk, and a broker that
        // is down must be allowed to restart. A partition that the broker leads is also listed in
        // `unavailable`, which does block.
        let RestartImpact { unavailable, under_min_isr, loses_quorum, .. } = &self.impact;
        unavailable.is_empty() && under_min_isr.is_empty() && !loses_quorum
    }
}

impl DisruptionControl<'_> {
    /// Predicts the impact of restarting the given brokers together. A voter counts as unavailable
    /// if it is fenced, degraded, lagging or has a new disk.
    pub fn restart_check(
        &self,
        restarting: &BTreeSet<BrokerId>,
        voters: &[Voter],
    ) -> Result<RestartCheck, UnknownBroker> {
        if let Some(id) = restarting.iter().find(|id| self.image.broker(**id).is_none()) {
            return Err(UnknownBroker { id: *id, epoch: -1 });
        }
        let mut check = RestartCheck::default();
        for topic in self.image.topics() {
            let is_affected = |it: &Partition| it.replicas.iter().any(|id| restarting.contains(id));
            if !topic.partitions.iter().any(is_affected) {
                continue;
            }
            let min_isr = self.topic_settings.min_isr(topic);
            for (index, partition) in (0..).zip(&topic.partitions) {
                if is_affected(partition) {
                    self.check_partition(
                        (topic, index, partition),
                        min_isr,
                        restarting,
                        &mut check,
                    );
                }
            }
        }
        let is_restarting = |voter: &Voter| restarting.contains(&voter.id);
        let is_available = |voter: &Voter| {
            let broker = self.image.broker(voter.id).filter(|broker| !broker.fenced);
            voter.is_caught_up
                && self.image.degradation(voter.id).is_none()
                && broker.is_some_and(|broker| voter.matches(voter.id, broker))
        };
        // A node that is about to become a voter, for example with a new disk, counts toward the
        // quorum's size. A fully drained one is leaving permanently, and does not.
        let will_join = |id| is_live(self.image, id) && self.image.drain(id) != Some(Drain::All);
        let is_counted = |voter: &&Voter| voter.is_member || will_join(voter.id);
        let voters: Vec<&Voter> = voters.iter().filter(is_counted).collect();
        let majority = voters.len() / 2 + 1;
        let remaining =
            voters.iter().filter(|voter| !is_restarting(voter) && is_available(voter)).count();
        if voters.iter().any(|voter| is_restarting(voter)) && remaining < majority {
            let is_unavoidable = voters.len() - 1 < majority;
            if is_unavoidable { &mut check.accepted } else { &mut check.impact }.loses_quorum =
                true;
        }
        Ok(check)
    }

    fn check_partition(
        &self,
        (topic, index, partition): (&Topic, i32, &Partition),
        min_isr: usize,
        restarting: &BTreeSet<BrokerId>,
        check: &mut RestartCheck,
    ) {
        let Partition { leader, replicas, isr, elr, removing, .. } = partition;
        // A replica that is about to be reassigned away does not count as available.
        let is_completing_reassignment =
            partition.can_complete_reassignment(min_isr, |id| self.image.is_active(id));
        let stays_available = |id: &BrokerId| {
            !restarting.contains(id)
                && self.image.is_active(*id)
                && !(is_completing_reassignment && removing.contains(id))
        };
        let topic_partition = || TopicPartition::new(topic.name.clone(), index);
        let (is_unreplicated, required_isr) =
            (replicas.len() == 1, partition.effective_min_isr(min_isr));
        let complete_replicas = || isr.iter().chain(elr);
        let needs_all = required_isr == replicas.len();
        if !isr.is_empty() && complete_replicas().all(|id| restarting.contains(id)) {
            if is_unreplicated { &mut check.accepted } else { &mut check.impact }
                .data_loss
                .push(topic_partition());
        }
        if leader.is_none() {
            return;
        }
        if !complete_replicas().any(stays_available) {
            if is_unreplicated { &mut check.accepted } else { &mut check.impact }
                .unavailable
                .push(topic_partition());
        } else if isr.len() >= required_isr
            && isr.iter().any(|id| restarting.contains(id))
            && isr.iter().filter(|id| stays_available(id)).count() < required_isr
        {
            let impact = if needs_all { &mut check.accepted } else { &mut check.impact };
            impact.under_min_isr.push(topic_partition());
        }
    }
}

#[cfg(test)]
#[path = "restart_check_test.rs"]
pub(super) mod tests;
