//! Which nodes a Cluster has. Pure.

use std::ops::Range;

use crds::ClusterSpec;
use crds::cluster::{NodePool, PoolRoles};

/// From so many nodes on that may vote, three do at first.
const MIN_NODES_FOR_THREE_VOTERS: usize = 3;
/// From so many on, five.
const MIN_NODES_FOR_FIVE_VOTERS: usize = 9;

/// One node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// Its id in Kafka's words.
    pub id: i32,
    /// Its place in its StatefulSet.
    pub ordinal: i32,
    /// Its pool; `None` without pools.
    pub pool: Option<String>,
    /// What it is.
    pub roles: PoolRoles,
    /// Whether a new cluster begins with its vote.
    pub is_voter: bool,
}

impl Node {
    /// The name of its StatefulSet.
    pub fn stateful_set(&self, cluster: &str) -> String {
        match &self.pool {
            None => cluster.to_owned(),
            Some(pool) => format!("{cluster}-{pool}"),
        }
    }

    /// The name of its pod.
    pub fn pod(&self, cluster: &str) -> String {
        format!("{}-{}", self.stateful_set(cluster), self.ordinal)
    }

    /// Whether it holds partitions.
    pub fn is_broker(&self) -> bool {
        self.roles != PoolRoles::Controller
    }
}

/// The pod that the node `id` of `cluster` has, or had when more were declared.
pub fn pod_name(cluster: &str, spec: &ClusterSpec, id: i32) -> Option<String> {
    if spec.node_pools.is_empty() {
        return Some(format!("{cluster}-{id}"));
    }
    // Pools lie so far apart that the nearest one below is the one.
    let candidates = spec.node_pools.iter().filter(|pool| pool.first_id <= id);
    let pool = candidates.max_by_key(|pool| pool.first_id)?;
    Some(format!("{cluster}-{}-{}", pool.name, id - pool.first_id))
}

/// The nodes that `spec` declares, by id.
pub fn nodes(spec: &ClusterSpec) -> Vec<Node> {
    let pool_nodes = |pool: Option<&NodePool>, ordinals: Range<i32>| -> Vec<Node> {
        let first = pool.map_or(0, |it| it.first_id);
        let roles = pool.map(|it| it.roles).unwrap_or_default();
        let name = pool.map(|it| it.name.clone());
        let node = |ordinal| {
            let pool = name.clone();
            Node { id: first + ordinal, ordinal, pool, roles, is_voter: false }
        };
        ordinals.map(node).collect()
    };
    let mut nodes: Vec<Node> = match spec.node_pools.as_slice() {
        [] => pool_nodes(None, spec.pods()),
        pools => pools.iter().flat_map(|pool| pool_nodes(Some(pool), pool.pods())).collect(),
    };
    nodes.sort_by_key(|node| node.id);
    assign_voters(&mut nodes);
    nodes
}

/// Says who of `nodes` votes if there are no others.
pub fn assign_voters(nodes: &mut [Node]) {
    nodes.iter_mut().for_each(|node| node.is_voter = false);
    // Controllers of their own vote before brokers do.
    let mut eligible: Vec<&mut Node> =
        nodes.iter_mut().filter(|node| node.roles != PoolRoles::Broker).collect();
    eligible.sort_by_key(|node| (node.roles != PoolRoles::Controller, node.id));
    let voter_count = match eligible.len() {
        0..MIN_NODES_FOR_THREE_VOTERS => 1,
        MIN_NODES_FOR_THREE_VOTERS..MIN_NODES_FOR_FIVE_VOTERS => 3,
        MIN_NODES_FOR_FIVE_VOTERS.. => 5,
    };
    eligible.into_iter().take(voter_count).for_each(|node| node.is_voter = true);
}
