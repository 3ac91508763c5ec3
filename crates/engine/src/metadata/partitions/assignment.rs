//! Which brokers may get new replicas, and the first state of a partition on them.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::change::accepts_leadership;
use crate::ids::{BrokerId, LeaderEpoch, TopicId};
use crate::metadata::capacity::Disks;
use crate::metadata::image::{Broker, Drain, Image, Partition, ReplicaDisks};
use crate::metadata::placement::{Candidate, without_full};
use crate::metadata::record::Record;

/// Validates a client's replica assignment for one partition.
pub(in crate::metadata) fn validate_assignment(
    image: &Image,
    brokers: &[i32],
    replicas: usize,
) -> Result<Vec<BrokerId>, String> {
    let ids: Vec<BrokerId> = brokers.iter().copied().map(BrokerId).collect();
    let distinct: BTreeSet<BrokerId> = ids.iter().copied().collect();
    if ids.is_empty() || ids.len() != replicas {
        return Err("every partition must have the same number of replicas, at least 1".to_owned());
    }
    if distinct.len() != ids.len() {
        return Err(format!("duplicate broker in the replica assignment: {brokers:?}"));
    }
    if let Some(unknown) = ids.iter().find(|id| image.broker(**id).is_none()) {
        return Err(format!("broker {unknown} is not registered"));
    }
    let is_controller =
        |id: &&BrokerId| image.broker(**id).is_some_and(|broker| broker.is_controller_only);
    if let Some(controller) = ids.iter().find(is_controller) {
        return Err(format!(
            "node {controller} is a dedicated controller and cannot hold replicas"
        ));
    }
    if !ids.iter().any(|id| image.is_running(*id)) {
        return Err(format!("none of these brokers is live: {brokers:?}"));
    }
    Ok(ids)
}

/// Returns the active brokers that can accept new replicas.
pub(in crate::metadata) fn candidates(image: &Image) -> Vec<Candidate> {
    assignable_brokers(image, true).collect()
}

/// Returns the brokers for new partitions with this many replicas. If too few are active, as
/// while one of three restarts, inactive brokers make up the difference. Their replicas join
/// the ISR when they return.
pub(in crate::metadata) fn candidates_for(
    image: &Image,
    replicas: usize,
    disks: &Disks,
) -> Vec<Candidate> {
    let mut candidates = without_full(candidates(image), &disks.nearly_full, replicas);
    // At least one active broker is needed as the leader.
    if !candidates.is_empty() {
        let missing = replicas.saturating_sub(candidates.len());
        candidates.extend(assignable_brokers(image, false).take(missing));
    }
    candidates
}

/// Returns either the active or the inactive brokers on which replicas may be placed.
fn assignable_brokers(image: &Image, active: bool) -> impl Iterator<Item = Candidate> {
    let is_assignable = move |(id, broker): &(BrokerId, &Arc<Broker>)| {
        let is_fully_drained = image.drain(*id) == Some(Drain::All);
        let may_hold = !broker.cordoned && !broker.is_controller_only;
        image.is_active(*id) == active && may_hold && !is_fully_drained
    };
    let brokers = image.brokers().filter(is_assignable);
    brokers.map(|(id, broker)| Candidate { id, rack: broker.rack.clone() })
}

/// Returns the records that create partitions, starting at index `first`.
pub(in crate::metadata) fn new_partitions(
    image: &Image,
    topic_id: TopicId,
    first: usize,
    replicas: Vec<Vec<BrokerId>>,
) -> Vec<Record> {
    let first = i32::try_from(first).expect("partition counts fit in 32 bits");
    let record = |(index, replicas): (i32, Vec<BrokerId>)| {
        let mut isr: Vec<BrokerId> =
            replicas.iter().copied().filter(|id| image.is_active(*id)).collect();
        if isr.is_empty() {
            isr.extend(replicas.iter().filter(|id| image.is_running(**id)));
        }
        let may_lead = |id: &&BrokerId| accepts_leadership(image, **id);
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
            disks: ReplicaDisks::default(),
        };
        Record::Partition { topic_id, index, partition }
    };
    (first..).zip(replicas).map(record).collect()
}
