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
    /// The node's pool; `None` for the brokers of `spec.replicas`.
    pub pool: Option<String>,
    /// The node's process roles.
    pub roles: PoolRoles,
    /// Whether the node is an initial voter of a new cluster.
    pub is_voter: bool,
}

impl Node {
    /// Returns the name of the node's StatefulSet.
    pub fn stateful_set(&self, cluster: &str) -> String {
        stateful_set_name(cluster, self.pool.as_deref().unwrap_or_default())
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

/// Returns the brokers of `spec.replicas` as a pool. Only this pool has an empty name.
pub fn unnamed_pool(ordinals: &Range<i32>) -> NodePool {
    let mut pool = NodePool {
        name: String::new(),
        replicas: 0,
        first_id: 0,
        ordinals: None,
        roles: PoolRoles::Combined,
        storage: None,
        template: None,
    };
    pool.set_pods(ordinals);
    pool
}

/// Returns the pools of `spec`, or else its unnamed one.
pub fn pools(spec: &ClusterSpec) -> Vec<NodePool> {
    match spec.node_pools.as_slice() {
        [] => vec![unnamed_pool(&spec.pods())],
        pools => pools.to_vec(),
    }
}

/// Returns the name of a pool's StatefulSet.
pub fn stateful_set_name(cluster: &str, pool: &str) -> String {
    if pool.is_empty() { cluster.to_owned() } else { format!("{cluster}-{pool}") }
}

/// Returns the pod name of node `id` in `cluster`, even if the node has been removed from the spec.
pub fn pod_name(cluster: &str, spec: &ClusterSpec, id: i32) -> Option<String> {
    // The pools' ID ranges do not overlap, so the node is in the pool with the nearest lower
    // `firstId`.
    let candidates = pools(spec).into_iter().filter(|pool| pool.first_id <= id);
    let pool = candidates.max_by_key(|pool| pool.first_id)?;
    Some(format!("{}-{}", stateful_set_name(cluster, &pool.name), id - pool.first_id))
}

/// Returns the nodes that `spec` declares, sorted by ID.
pub fn nodes(spec: &ClusterSpec) -> Vec<Node> {
    let pool_nodes = |pool: NodePool| {
        pool.pods().map(move |ordinal| Node {
            id: pool.first_id + ordinal,
            ordinal,
            pool: Some(pool.name.clone()).filter(|name| !name.is_empty()),
            roles: pool.roles,
            is_voter: false,
        })
    };
    let mut nodes: Vec<Node> = pools(spec).into_iter().flat_map(pool_nodes).collect();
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
