//! The server-side `uniform` and `range` assignors (KIP-848). Topics and members are identified by
//! index.
//!
//! Running either assignor again on its own result changes nothing, so target assignments need not
//! be stored.

use std::collections::{BTreeSet, BinaryHeap};

use config::Settings;

/// The maximum number of balancing passes. One is enough if all members have the same subscription.
pub(super) const MAX_BALANCE_PASSES: usize = 16;

/// A partition, as (partition index, topic index). Sorting by partition index first makes any
/// contiguous run of slots cover all topics evenly.
pub(super) type Slot = (i32, usize);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Assignor {
    #[default]
    Uniform,
    Range,
}

impl Assignor {
    /// Returns the assignors in `group.consumer.assignors`. The first is the default.
    pub(super) fn enabled(settings: &Settings) -> impl Iterator<Item = Self> {
        config::value::list(&settings.groups.consumer_assignors).map(|name| {
            if name == "range" || name.ends_with("RangeAssignor") {
                Self::Range
            } else {
                Self::Uniform
            }
        })
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }
}

/// The input of an assignor.
#[derive(Debug)]
pub(super) struct Subscriptions {
    /// The partition count of each topic.
    pub(super) partitions: Vec<i32>,
    /// The distinct sets of subscribed topics.
    pub(super) sets: Vec<BTreeSet<usize>>,
    /// For each member, the index of its subscription in `sets`.
    pub(super) members: Vec<usize>,
}

impl Subscriptions {
    /// Gives each subscriber of a topic a contiguous range, in the given order of members.
    pub(super) fn range(&self, order: &[usize]) -> Vec<Vec<Slot>> {
        let mut result = vec![Vec::new(); self.members.len()];
        for (topic, count) in self.partitions.iter().enumerate() {
            let subscribers =
                order.iter().filter(|it| self.sets[self.members[**it]].contains(&topic));
            let subscribers: Vec<_> = subscribers.take(*count as usize).collect();
            let mut rest = 0..*count;
            for (done, member) in subscribers.iter().enumerate() {
                let share = rest.len().div_ceil(subscribers.len() - done);
                result[**member].extend(rest.by_ref().take(share).map(|index| (index, topic)));
            }
        }
        result
    }

    /// Balances the members' partition counts, and moves only as many of the `assigned` partitions
    /// as that needs.
    pub(super) fn uniform(&self, mut assigned: Vec<Vec<Slot>>) -> Vec<Vec<Slot>> {
        let mut is_free: Vec<_> =
            self.partitions.iter().map(|it| vec![true; *it as usize]).collect();
        for (slots, set) in assigned.iter_mut().zip(&self.members) {
            slots.retain(|(index, topic)| {
                self.sets[*set].contains(topic)
                    && is_free[*topic].get_mut(*index as usize).is_some_and(std::mem::take)
            });
            slots.sort_unstable();
        }
        let mut loads = MemberLoads::new(self, &assigned);
        // Assign the topics that are in the fewest subscription sets first.
        let mut topics: Vec<usize> = (0..self.partitions.len()).collect();
        topics.sort_by_key(|topic| loads.sets_of_topic[*topic].len());
        for topic in topics {
            for (index, _) in (0..).zip(&is_free[topic]).filter(|(_, is_free)| **is_free) {
                let Some((_, member)) = loads.least_loaded(topic) else { break };
                assigned[member].push((index, topic));
                loads.change(member, 1);
            }
        }
        for _ in 0..MAX_BALANCE_PASSES {
            if !loads.balance(&mut assigned) {
                break;
            }
        }
        assigned
    }
}

/// Tracks how many partitions each member has (its load), to find the least loaded one.
struct MemberLoads<'a> {
    set_of_member: &'a [usize],
    sets_of_topic: Vec<Vec<usize>>,
    counts: Vec<usize>,
    /// For each subscription set, its members as sorted (partition count, member) pairs.
    ordered: Vec<BTreeSet<(usize, usize)>>,
}

impl<'a> MemberLoads<'a> {
    fn new(input: &'a Subscriptions, assigned: &[Vec<Slot>]) -> Self {
        let mut sets_of_topic = vec![Vec::new(); input.partitions.len()];
        for (set, topics) in input.sets.iter().enumerate() {
            topics.iter().for_each(|topic| sets_of_topic[*topic].push(set));
        }
        let mut ordered = vec![BTreeSet::new(); input.sets.len()];
        for (member, set) in input.members.iter().enumerate() {
            ordered[*set].insert((assigned[member].len(), member));
        }
        Self {
            set_of_member: &input.members,
            sets_of_topic,
            counts: assigned.iter().map(Vec::len).collect(),
            ordered,
        }
    }

    /// The count and index of a topic's least loaded subscriber.
    fn least_loaded(&self, topic: usize) -> Option<(usize, usize)> {
        self.sets_of_topic[topic].iter().filter_map(|set| self.ordered[*set].first().copied()).min()
    }

    fn change(&mut self, member: usize, delta: isize) {
        let (ordered, count) =
            (&mut self.ordered[self.set_of_member[member]], &mut self.counts[member]);
        ordered.remove(&(*count, member));
        *count = count.strict_add_signed(delta);
        ordered.insert((*count, member));
    }

    /// Runs one balancing pass, starting with the most loaded member. A partition moves to its
    /// topic's least loaded subscriber if that evens the counts. Returns whether any moved.
    fn balance(&mut self, assigned: &mut Vec<Vec<Slot>>) -> bool {
        let mut offered = std::mem::replace(assigned, vec![Vec::new(); self.counts.len()]);
        let mut donors: BinaryHeap<(usize, usize)> = self.counts.iter().copied().zip(0..).collect();
        let mut has_moved = false;
        while let Some((_, donor)) = donors.pop() {
            let Some(slot) = offered[donor].pop() else { continue };
            match self.least_loaded(slot.1).filter(|(count, _)| count + 1 < self.counts[donor]) {
                Some((_, receiver)) => {
                    assigned[receiver].push(slot);
                    self.change(donor, -1);
                    self.change(receiver, 1);
                    has_moved = true;
                }
                None => assigned[donor].push(slot),
            }
            donors.push((self.counts[donor], donor));
        }
        has_moved
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sets(result: &[Vec<Slot>]) -> Vec<BTreeSet<Slot>> {
        result.iter().map(|it| it.iter().copied().collect()).collect()
    }

    #[test]
    fn a_new_member_takes_only_its_share() {
        let mut input = Subscriptions {
            partitions: vec![70, 1, 29],
            sets: vec![(0..3).collect()],
            members: Vec::new(),
        };
        let mut assigned = Vec::new();
        for count in 1..=110 {
            input.members.push(0);
            let before = sets(&assigned);
            assigned.push(Vec::new());
            assigned = input.uniform(assigned);
            assert_eq!(assigned[count - 1].len(), 100 / count);
            assert!(assigned.iter().all(|it| it.len() - 100 / count <= 1));
            assert!(
                sets(&assigned).iter().zip(&before).all(|(after, before)| after.is_subset(before))
            );
        }
    }

    #[test]
    fn every_mix_of_subscriptions_is_complete_and_stable() {
        let topic_sets: Vec<BTreeSet<usize>> =
            (0..8).map(|bits| (0..3).filter(|topic| bits >> topic & 1 == 1).collect()).collect();
        let mut assigned = vec![Vec::new(); 4];
        for mix in 0..4096 {
            let members = (0..4).map(|member| mix >> (3 * member) & 7).collect();
            let input =
                Subscriptions { partitions: vec![9, 2, 5], sets: topic_sets.clone(), members };
            assigned = input.uniform(assigned);
            assert_eq!(sets(&input.uniform(assigned.clone())), sets(&assigned));
            let topics: BTreeSet<_> =
                input.members.iter().flat_map(|set| &topic_sets[*set]).collect();
            let total = topics.iter().map(|it| input.partitions[**it] as usize).sum();
            for result in [&assigned, &input.range(&[0, 1, 2, 3])] {
                assert_eq!(
                    (result.concat().len(), BTreeSet::from_iter(result.concat()).len()),
                    (total, total)
                );
                assert!(
                    result.iter().zip(&input.members).all(|(slots, set)| slots
                        .iter()
                        .all(|it| topic_sets[*set].contains(&it.1)))
                );
            }
        }
    }

    #[test]
    fn range_copartitions_topics() {
        let input = Subscriptions {
            partitions: vec![3, 3],
            sets: vec![(0..2).collect()],
            members: vec![0, 0],
        };
        assert_eq!(
            input.range(&[1, 0]),
            [vec![(2, 0), (2, 1)], vec![(0, 0), (1, 0), (0, 1), (1, 1)]]
        );
    }
}
