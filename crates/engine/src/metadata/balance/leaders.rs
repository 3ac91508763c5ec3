//! Leader balancing (goal 4 of the balancer): every broker is the preferred leader of equally many
//! partitions, and leads them. This only reorders a partition's replicas, and moves no data.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::LeaderChange;
use super::layout::{BrokerIndex, Layout, PartitionIndex};

/// Plans until no broker can transfer a preferred leadership, directly or through other brokers, to
/// one that has at least two fewer.
pub(super) fn plan(layout: &mut Layout) -> Vec<LeaderChange> {
    let mut graph = TransferGraph::new(layout);
    while let Some(path) = find_path(layout, &graph) {
        for pair in path.windows(2) {
            let partition =
                graph.any_partition(pair[0], pair[1]).expect("the path follows edges of the graph");
            graph.set(layout, partition, false);
            layout.set_preferred_leader(partition, pair[1]);
            graph.set(layout, partition, true);
        }
    }
    layout.leader_changes()
}

/// For each pair of brokers, the partitions for which the first is the preferred leader and the
/// second has a replica.
struct TransferGraph(BTreeMap<(BrokerIndex, BrokerIndex), BTreeSet<PartitionIndex>>);

impl TransferGraph {
    fn new(layout: &Layout) -> Self {
        let mut graph = Self(BTreeMap::new());
        (0..layout.partitions.len()).for_each(|partition| graph.set(layout, partition, true));
        graph
    }

    fn set(&mut self, layout: &Layout, partition: PartitionIndex, is_present: bool) {
        let replicas = &layout.partitions[partition].replicas;
        for other in &replicas[1..] {
            let partitions = self.0.entry((replicas[0], *other)).or_default();
            if is_present {
                partitions.insert(partition);
            } else {
                partitions.remove(&partition);
            }
        }
    }

    fn any_partition(&self, from: BrokerIndex, to: BrokerIndex) -> Option<PartitionIndex> {
        self.0.get(&(from, to))?.first().copied()
    }
}

/// Finds a shortest path from a broker to one with at least two fewer preferred leaderships, trying
/// the most loaded broker first.
fn find_path(layout: &Layout, graph: &TransferGraph) -> Option<Vec<BrokerIndex>> {
    let preferred = |broker: BrokerIndex| layout.brokers[broker].preferred;
    let may_lead = |broker: &BrokerIndex| layout.brokers[*broker].may_lead;
    let brokers: Vec<BrokerIndex> = (0..layout.brokers.len()).filter(may_lead).collect();
    let min_count = brokers.iter().map(|broker| preferred(*broker)).min()?;
    let mut overloaded: Vec<BrokerIndex> =
        brokers.iter().copied().filter(|broker| preferred(*broker) >= min_count + 2).collect();
    overloaded.sort_by_key(|broker| std::cmp::Reverse(preferred(*broker)));
    overloaded.into_iter().find_map(|from| {
        let mut predecessors: BTreeMap<BrokerIndex, BrokerIndex> = BTreeMap::from([(from, from)]);
        let mut queue = VecDeque::from([from]);
        while let Some(current) = queue.pop_front() {
            if preferred(from) >= preferred(current) + 2 {
                return Some(trace_path(&predecessors, from, current));
            }
            for next in brokers.iter().filter(|next| graph.any_partition(current, **next).is_some())
            {
                if !predecessors.contains_key(next) {
                    predecessors.insert(*next, current);
                    queue.push_back(*next);
                }
            }
        }
        None
    })
}

fn trace_path(
    predecessors: &BTreeMap<BrokerIndex, BrokerIndex>,
    from: BrokerIndex,
    to: BrokerIndex,
) -> Vec<BrokerIndex> {
    let mut path = vec![to];
    while let Some(last) = path.last().copied().filter(|last| *last != from) {
        path.push(predecessors[&last]);
    }
    path.reverse();
    path
}
