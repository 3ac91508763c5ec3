//! Derives a Cluster's nodes from its spec. Performs no I/O.

use std::ops::Range;

use crds::ClusterSpec;
use crds::cluster::{NodePool, PoolRoles};

/// The number of eligible nodes from which a cluster starts with three voters.
const MIN_NODES_FOR_THREE_VOTERS: usize = 3;
/// The number of eligible nodes from which a cluster starts with five voters.
const MIN_NODES_FOR_FIVE_VOTERS: usize = 9;

/// A broker or controller node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// The Kafka node ID.
    pub id: i32,
    /// The ordinal of the node's pod in its StatefulSet.
    pub ordinal: i32,
    /// The node's pool; `None` if the Cluster has no pools.
    pub pool: Option<String>,
    /// The node's process roles.
    pub roles: PoolRoles,
    /// Whether the node is an initial voter of a new cluster.
    pub is_voter: bool,
}

impl Node {
    /// Returns the name of the node's StatefulSet.
    pub fn stateful_set(&self, cluster: &str) -> String {
        match &self.pool {
            None => cluster.to_owned(),
            Some(pool) => format!("{cluster}-{pool}"),
        }
    }

    /// Returns the name of the node's pod.
    pub fn pod(&self, cluster: &str) -> String {
        format!("{}-{}", self.stateful_set(cluster), self.ordinal)
    }

    /// Whether the node has the broker role, and so hosts partitions.
    pub fn is_broker(&self) -> bool {
        self.roles != PoolRoles::Controller
    }
}

/// Returns the pod name of node `id` in `cluster`, even if the node has been removed from the spec.
pub fn pod_name(cluster: &str, spec: &ClusterSpec, id: i32) -> Option<String> {
    if spec.node_pools.is_empty() {
        return Some(format!("{cluster}-{id}"));
    }
    // The pools' ID ranges do not overlap, so the node is in the pool with the nearest lower
    // `firstId`.
    let candidates = spec.node_pools.iter().filter(|pool| pool.first_id <= id);
    let pool = candidates.max_by_key(|pool| pool.first_id)?;
    Some(format!("{cluster}-{}-{}", pool.name, id - pool.first_id))
}

/// Returns the nodes that `spec` declares, sorted by ID.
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

/// Chooses the voters among `nodes`, as if they were the whole cluster.
pub fn assign_voters(nodes: &mut [Node]) {
    nodes.iter_mut().for_each(|node| node.is_voter = false);
    // Prefer dedicated controllers to combined nodes.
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
