//! Replica placement for new partitions.
//!
//! Leaders are assigned round-robin over the brokers, ordered so that neighbors are in different
//! racks. A partition's followers are the next brokers in that order, each from the rack with the
//! fewest of its replicas. After each full round, the followers shift by one, so that the
//! partitions of one leader do not all share a follower.
//!
//! ```text
//! brokers 1 2 3 4, replicas 3     partition 0: 1 2 3      4: 1 3 4
//!                                           1: 2 3 4      5: 2 4 1
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::ids::{BrokerId, TopicId};

/// A broker that can accept replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    pub id: BrokerId,
    /// The broker's rack. All brokers without one count as a single rack.
    pub rack: Option<Arc<str>>,
}

/// Assigns replicas to `partitions` partitions. `start` rotates the first leader, so that topics do
/// not all start at the same broker.
///
/// # Panics
/// If the replication factor is 0 or exceeds the number of candidates. Callers must reject that
/// first.
pub fn assign_replicas(
    candidates: &[Candidate],
    partitions: usize,
    replication_factor: usize,
    start: u64,
) -> Vec<Vec<BrokerId>> {
    assert!(replication_factor > 0, "the replication factor is positive");
    assert!(
        replication_factor <= candidates.len(),
        "the replication factor does not exceed the number of brokers"
    );
    let order = alternate_racks(candidates);
    let len = order.len();
    let start = usize::try_from(start % len as u64).expect("below the number of brokers");
    (0..partitions)
        .map(|partition| {
            let position = start + partition;
            choose_replicas(&order, position % len, partition / len, replication_factor)
        })
        .collect()
}

/// Gives each partition a replica in `rack`, and makes that its preferred leader. The replicas span no
/// fewer racks than before. Nothing changes if no candidate is in that rack.
pub fn lead_in_rack(assignment: &mut [Vec<BrokerId>], candidates: &[Candidate], rack: &str) {
    let in_rack = candidates.iter().filter(|it| it.rack.as_deref() == Some(rack));
    let in_rack: Vec<BrokerId> = in_rack.map(|it| it.id).collect();
    let mut substitutes = in_rack.iter().cycle();
    for replicas in assignment {
        match replicas.iter().position(|it| in_rack.contains(it)) {
            Some(position) => replicas[..=position].rotate_right(1),
            None => replicas[0] = substitutes.next().copied().unwrap_or(replicas[0]),
        }
    }
}

/// Removes the `full` brokers from the candidates, unless a partition needs them to have all its
/// replicas, in as many racks as possible.
pub fn without_full(
    candidates: Vec<Candidate>,
    full: &BTreeSet<BrokerId>,
    replication_factor: usize,
) -> Vec<Candidate> {
    let has_room = |it: &&Candidate| !full.contains(&it.id);
    let racks: BTreeSet<_> = candidates.iter().filter(has_room).map(|it| &it.rack).collect();
    let adds_rack = |it: &Candidate| racks.len() < replication_factor && !racks.contains(&it.rack);
    let chosen: Vec<Candidate> =
        candidates.iter().filter(|it| has_room(it) || adds_rack(it)).cloned().collect();
    if chosen.len() < replication_factor { candidates } else { chosen }
}

/// Replaces each preferred leader that is `full` with a follower that is not.
pub fn lead_with_room(assignment: &mut [Vec<BrokerId>], full: &BTreeSet<BrokerId>) {
    for replicas in assignment {
        replicas.sort_by_key(|id| full.contains(id));
    }
}

/// Orders the brokers so that neighbors are in different racks wherever possible.
fn alternate_racks(candidates: &[Candidate]) -> Vec<&Candidate> {
    let mut racks: BTreeMap<Option<&str>, Vec<&Candidate>> = BTreeMap::new();
    for candidate in candidates {
        racks.entry(candidate.rack.as_deref()).or_default().push(candidate);
    }
    for rack in racks.values_mut() {
        rack.sort_by_key(|candidate| candidate.id);
    }
    let max_rack_size = racks.values().map(Vec::len).max().unwrap_or_default();
    let at_depth = |depth| racks.values().filter_map(move |rack| rack.get(depth).copied());
    (0..max_rack_size).flat_map(at_depth).collect()
}

fn choose_replicas(
    order: &[&Candidate],
    leader: usize,
    shift: usize,
    replication_factor: usize,
) -> Vec<BrokerId> {
    let mut chosen = vec![order[leader]];
    // The other brokers, in order after the leader and rotated by `shift`.
    let other_count = order.len() - 1;
    let mut remaining: Vec<&Candidate> = (0..other_count)
        .map(|step| order[(leader + 1 + (step + shift) % other_count) % order.len()])
        .collect();
    while chosen.len() < replication_factor {
        let replicas_in_rack = |candidate: &Candidate| {
            chosen.iter().filter(|other| other.rack == candidate.rack).count()
        };
        let (position, _) = remaining
            .iter()
            .enumerate()
            .min_by_key(|(position, candidate)| (replicas_in_rack(candidate), *position))
            .expect("there are enough candidates");
        chosen.push(remaining.remove(position));
    }
    chosen.iter().map(|candidate| candidate.id).collect()
}

/// Derives the start of a topic's round-robin placement from its ID.
pub(super) fn placement_start(id: TopicId) -> u64 {
    let [.., a, b, c, d] = id.0;
    u64::from(u32::from_be_bytes([a, b, c, d]))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{Candidate, assign_replicas};
    use crate::ids::BrokerId;

    fn candidates(racks: &[&str]) -> Vec<Candidate> {
        (1..)
            .zip(racks)
            .map(|(id, rack)| Candidate {
                id: BrokerId(id),
                rack: (!rack.is_empty()).then(|| (*rack).into()),
            })
            .collect()
    }

    fn check(racks: &[&str], partitions: usize, replicas: usize, start: u64, expected: &str) {
        let plan = assign_replicas(&candidates(racks), partitions, replicas, start);
        let text: Vec<String> = plan
            .iter()
            .map(|ids| ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(" "))
            .collect();
        assert_eq!(text.join(", "), expected);
    }

    #[test]
    fn single_broker_gets_all_partitions() {
        check(&[""], 3, 1, 12345, "1, 1, 1");
    }

    #[test]
    fn leaders_are_round_robin_and_followers_shift() {
        check(&["", "", "", ""], 8, 3, 0, "1 2 3, 2 3 4, 3 4 1, 4 1 2, 1 3 4, 2 4 1, 3 1 2, 4 2 3");
        check(&["", "", ""], 3, 2, 2, "3 1, 1 2, 2 3");
    }

    #[test]
    fn replicas_are_spread_over_racks() {
        check(&["a", "a", "b", "b", "c", "c"], 3, 3, 0, "1 3 5, 3 5 2, 5 2 4");
        check(&["a", "a", "a", "b"], 4, 2, 0, "1 4, 4 2, 2 4, 3 4");
    }

    proptest! {
        #[test]
        fn leaders_are_balanced_and_replicas_are_distinct(
            racks in prop::collection::vec(prop::sample::select(vec!["", "a", "b", "c"]), 1..9),
            partitions in 0..40usize,
            replicas in 1..9usize,
            start: u64,
        ) {
            let candidates = candidates(&racks);
            let replicas = replicas.min(candidates.len());
            let plan = assign_replicas(&candidates, partitions, replicas, start);
            prop_assert_eq!(plan.len(), partitions);
            let mut leader_counts = vec![0usize; candidates.len() + 1];
            let distinct = racks.iter().collect::<std::collections::BTreeSet<_>>().len();
            for ids in &plan {
                let mut unique = ids.clone();
                unique.sort_unstable();
                unique.dedup();
                prop_assert_eq!(unique.len(), replicas);
                leader_counts[usize::try_from(ids[0].0).unwrap()] += 1;
                let used = unique
                    .iter()
                    .map(|id| racks[usize::try_from(id.0).unwrap() - 1])
                    .collect::<std::collections::BTreeSet<_>>();
                prop_assert_eq!(used.len(), replicas.min(distinct));
            }
            let max = leader_counts[1..].iter().max().unwrap();
            let min = leader_counts[1..].iter().min().unwrap();
            prop_assert!(max - min <= 1);
        }
    }
}
