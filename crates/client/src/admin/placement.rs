//! Plans replica placement when a topic's replication factor changes.

use std::collections::BTreeMap;

use super::{BrokerDetails, DrainMode, OngoingReassignment};
use crate::{PartitionMetadata, TopicMetadata, TopicPartition};

/// The error when too few brokers can accept replicas. Contains the number of eligible brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("only {0} brokers can accept replicas")]
pub struct TooFewBrokers(pub usize);

/// Plans the reassignments that give each partition of topic `name` exactly `count` replicas.
///
/// New replicas go to available brokers, preferring other racks and then the fewest replicas.
/// Out-of-sync replicas are removed first, then those on the brokers with the most replicas, and
/// the leader last. A partition with a reassignment in `moves` is planned from its target replicas.
///
/// # Errors
/// If too few brokers can accept replicas.
pub fn plan_replication_factor(
    name: &str,
    topic: &TopicMetadata,
    moves: &BTreeMap<TopicPartition, OngoingReassignment>,
    brokers: &[BrokerDetails],
    count: usize,
) -> Result<BTreeMap<TopicPartition, Vec<i32>>, TooFewBrokers> {
    let is_eligible = |it: &&BrokerDetails| {
        !it.is_fenced && !it.is_stopping && !it.is_cordoned && it.drain != DrainMode::All
    };
    let eligible: Vec<&BrokerDetails> = brokers.iter().filter(is_eligible).collect();
    let mut replica_counts: BTreeMap<i32, i32> =
        brokers.iter().map(|it| (it.id, it.replicas)).collect();
    let mut reassignments = BTreeMap::new();
    for (index, partition) in &topic.partitions {
        let key = TopicPartition::new(name, *index);
        let is_removing = |id: &i32| moves.get(&key).is_some_and(|it| it.removing.contains(id));
        let target: Vec<i32> =
            partition.replicas.iter().filter(|id| !is_removing(id)).copied().collect();
        let mut replicas = target.clone();
        while replicas.len() > count {
            let position = replica_to_remove(partition, &replicas, &replica_counts);
            *replica_counts.entry(replicas.remove(position)).or_default() -= 1;
        }
        while replicas.len() < count {
            let rack = |id: i32| brokers.iter().find(|it| it.id == id)?.rack.as_ref();
            let cost = |it: &&&BrokerDetails| {
                let in_rack = replicas.iter().filter(|id| rack(**id) == it.rack.as_ref()).count();
                (in_rack, replica_counts.get(&it.id).copied(), it.id)
            };
            let candidates = eligible.iter().filter(|it| !replicas.contains(&it.id));
            let chosen = candidates.min_by_key(cost).ok_or(TooFewBrokers(eligible.len()))?;
            *replica_counts.entry(chosen.id).or_default() += 1;
            replicas.push(chosen.id);
        }
        if replicas != target {
            reassignments.insert(key, replicas);
        }
    }
    Ok(reassignments)
}

/// Returns the index of the replica to remove first: an out-of-sync one, or else the one on the
/// broker with the most replicas. The leader is the last choice.
fn replica_to_remove(
    partition: &PartitionMetadata,
    replicas: &[i32],
    replica_counts: &BTreeMap<i32, i32>,
) -> usize {
    let keep_priority = |(_, id): &(usize, &i32)| {
        let is_leader = partition.leader == Some(**id);
        (is_leader, partition.isr.contains(id), -replica_counts.get(*id).copied().unwrap_or(0))
    };
    let first = replicas.iter().enumerate().min_by_key(keep_priority);
    first.map_or(0, |(position, _)| position)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn broker(id: i32, rack: &str, replicas: i32) -> BrokerDetails {
        BrokerDetails {
            id,
            epoch: 1,
            address: String::new(),
            rack: Some(rack.to_owned()),
            is_fenced: false,
            is_stopping: false,
            degraded: None,
            is_cordoned: false,
            is_voter: true,
            is_controller: false,
            drain: DrainMode::None,
            scaling: None,
            is_drained: false,
            drain_blockers: Vec::new(),
            leaders: 0,
            replicas,
            in_sync: replicas,
            preferred: 0,
            preferred_led: 0,
            lagging: None,
            storage_limit: None,
        }
    }

    fn check(
        brokers: &[BrokerDetails],
        partitions: &[(&[i32], &[i32])],
        count: usize,
        expected: &str,
    ) {
        check_with_moves(&BTreeMap::new(), brokers, partitions, count, expected);
    }

    fn check_with_moves(
        moves: &BTreeMap<TopicPartition, OngoingReassignment>,
        brokers: &[BrokerDetails],
        partitions: &[(&[i32], &[i32])],
        count: usize,
        expected: &str,
    ) {
        let partition = |(replicas, isr): &(&[i32], &[i32])| PartitionMetadata {
            leader: isr.first().copied(),
            replicas: replicas.to_vec(),
            isr: isr.to_vec(),
            ..Default::default()
        };
        let topic = TopicMetadata {
            id: wire::Uuid::ZERO,
            is_internal: false,
            partitions: (0..).zip(partitions.iter().map(partition)).collect(),
        };
        let actual = match plan_replication_factor("t", &topic, moves, brokers, count) {
            Ok(moves) => moves
                .iter()
                .map(|(partition, count)| format!("{partition}:{count:?}"))
                .collect::<Vec<_>>()
                .join(" "),
            Err(error) => error.to_string(),
        };
        assert_eq!(actual, expected);
    }

    #[test]
    fn new_replicas_prefer_other_racks_and_less_loaded_brokers() {
        let brokers = [broker(1, "a", 2), broker(2, "a", 0), broker(3, "b", 1), broker(4, "c", 0)];
        check(&brokers, &[(&[1], &[1])], 2, "t-0:[1, 4]");
        check(&brokers, &[(&[1], &[1]), (&[1], &[1])], 3, "t-0:[1, 4, 3] t-1:[1, 4, 3]");
        let with_fenced =
            [broker(1, "a", 1), BrokerDetails { is_fenced: true, ..broker(2, "b", 0) }];
        check(&with_fenced, &[(&[1], &[1])], 2, "only 1 brokers can accept replicas");
    }

    #[test]
    fn ongoing_reassignment_is_planned_from_its_target() {
        let brokers = [broker(1, "a", 1), broker(2, "b", 1), broker(3, "c", 1)];
        let replicas: &[i32] = &[1, 2, 3];
        let reassignment = OngoingReassignment {
            replicas: replicas.into(),
            adding: Vec::new(),
            removing: vec![3],
        };
        let moves = BTreeMap::from([(TopicPartition::new("t", 0), reassignment)]);
        let partitions = [(replicas, replicas)];
        check_with_moves(&moves, &brokers, &partitions, 2, "");
        check_with_moves(&moves, &brokers, &partitions, 3, "t-0:[1, 2, 3]");
        check_with_moves(&moves, &brokers, &partitions, 1, "t-0:[1]");
    }

    #[test]
    fn shrinking_keeps_the_leader_and_in_sync_replicas() {
        let brokers = [broker(1, "a", 9), broker(2, "b", 1), broker(3, "c", 5)];
        check(&brokers, &[(&[1, 2, 3], &[1, 2, 3])], 2, "t-0:[1, 2]");
        check(&brokers, &[(&[1, 2, 3], &[2, 3])], 2, "t-0:[2, 3]");
        check(&brokers, &[(&[1, 2, 3], &[3, 1, 2])], 1, "t-0:[3]");
        check(&brokers, &[(&[1, 2], &[1, 2])], 2, "");
    }
}
