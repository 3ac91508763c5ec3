//! What would follow if brokers were restarted now: an answer, no change.
//!
//! A restart takes a broker away for a while and leaves its disk. What waiting cannot improve is told
//! apart, as accepted: a partition with one replica is away whenever that is.

use std::collections::BTreeSet;
use std::fmt;

use crate::ids::{BrokerId, TopicPartition};

use super::super::brokers::UnknownBroker;
use super::super::controller::Controller;
use super::super::image::{Broker, Drain, Partition, Topic};
use super::super::partitions::{is_active, is_live};

/// Who votes in the quorum, or is to, as its leader knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voter {
    /// The node.
    pub id: BrokerId,
    /// The disk that makes it this voter.
    pub directory: wire::Uuid,
    /// Whether it votes; else the settings say that it shall, and it will once its broker is there.
    pub is_member: bool,
    /// Whether it has what is committed, but for what is under way.
    pub is_caught_up: bool,
}

impl Voter {
    /// Whether the broker that is registered now is this voter: on another disk it has no vote yet.
    pub fn matches(&self, id: BrokerId, broker: &Broker) -> bool {
        self.id == id && self.directory == broker.directory
    }
}

/// What would follow.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestartCheck {
    /// What waiting may improve.
    pub impact: RestartImpact,
    /// What happens with every restart of such a broker, also when all is well.
    pub accepted: RestartImpact,
}

/// What brokers would take away by being away.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestartImpact {
    /// Nobody else has all committed records of these: without the disks of these brokers they are lost.
    /// A restart keeps the disks.
    pub data_loss: Vec<TopicPartition>,
    /// Nobody would lead these any more.
    pub unavailable: Vec<TopicPartition>,
    /// These would be led, and could not commit any more.
    pub under_min_isr: Vec<TopicPartition>,
    /// The voters would have no majority.
    pub loses_quorum: bool,
}

impl fmt::Display for RestartImpact {
    /// For people: `nobody would lead 3 partitions, as orders-0`.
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
        // What only a lost disk would take is no reason against a restart: it is the way back of a broker
        // that is down, and of one that leads it is among the unavailable as well.
        let RestartImpact { unavailable, under_min_isr, loses_quorum, .. } = &self.impact;
        unavailable.is_empty() && under_min_isr.is_empty() && !loses_quorum
    }
}

impl Controller<'_> {
    /// What would follow if the brokers `asked` were restarted together. Of the quorum's `voters`, whoever is
    /// fenced, behind, or has another disk by now, counts as silent.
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
            let min_isr = self.min_isr(topic);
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
            voter.is_caught_up && broker.is_some_and(|broker| voter.matches(voter.id, broker))
        };
        // Who is about to vote, with a new disk for one, is not given up; who gives all away leaves for good.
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
        // Who is about to be moved away stands in for nobody.
        let is_completing_reassignment =
            partition.can_complete_reassignment(min_isr, |id| is_active(self.image, id));
        let stays_available = |id: &BrokerId| {
            !restarting.contains(id)
                && is_active(self.image, *id)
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
