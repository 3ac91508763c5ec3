//! Reconciles the declared pools and ordinals with those that exist. Performs no I/O.

use std::ops::Range;
use std::rc::Rc;

use crds::Cluster;
use crds::cluster::NodePool;
use k8s_openapi::api::apps::v1::StatefulSet;

use crate::cluster::render;
use crate::kubernetes::cache::Cache;
use crate::kubernetes::objects::{Object as _, StatefulSetExt as _};

/// Returns the Cluster extended with existing nodes and pools that are no longer in the spec. They
/// must keep running until they are drained, or their data would be lost.
pub(in crate::kubernetes) fn effective_cluster(cluster: &Cluster, cache: &Cache) -> Cluster {
    let sets = cache.stateful_sets(cluster);
    let mut effective =
        map_ordinals(cluster, |set, declared| match existing_ordinals(&sets, set) {
            Some(existing) => declared.start.min(existing.start)..declared.end.max(existing.end),
            None => declared,
        });
    let undeclared = undeclared_pools(cluster, &sets);
    if !undeclared.is_empty() {
        effective.spec.node_pools = [render::pools(&effective.spec), undeclared].concat();
    }
    effective
}

/// Reverts declared ordinal ranges that would leave a gap to the existing pods. Returns the
/// resulting Cluster, and a message if there was a gap.
pub(in crate::kubernetes) fn without_gaps(
    cluster: &Cluster,
    cache: &Cache,
) -> (Cluster, Option<String>) {
    let sets = cache.stateful_sets(cluster);
    let mut gap = None;
    let feasible = map_ordinals(cluster, |set, declared| match existing_ordinals(&sets, set) {
        Some(existing) if declared.start > existing.end || declared.end < existing.start => {
            let min_start = (existing.start - (declared.end - declared.start)).max(0);
            gap = Some(format!(
                "ordinals.start: {} would leave a gap, because the pods of {set} have the \
                 ordinals {} to {}; hint: use {min_start} to {}",
                declared.start,
                existing.start,
                existing.end - 1,
                existing.end
            ));
            existing
        }
        Some(_) | None => declared,
    });
    (feasible, gap)
}

/// Returns the Cluster with changed ordinals. `map` receives each StatefulSet's name and its
/// declared ordinals.
fn map_ordinals(cluster: &Cluster, mut map: impl FnMut(&str, Range<i32>) -> Range<i32>) -> Cluster {
    let name = cluster.metadata.name.as_deref().unwrap_or_default();
    let mut changed = cluster.clone();
    if changed.spec.node_pools.is_empty() {
        changed.spec.set_pods(&map(name, cluster.spec.pods()));
    }
    for pool in &mut changed.spec.node_pools {
        pool.set_pods(&map(&render::stateful_set_name(name, &pool.name), pool.pods()));
    }
    changed
}

/// Returns the ordinals of the StatefulSet with this name, if it has any pods.
fn existing_ordinals(sets: &[Rc<StatefulSet>], name: &str) -> Option<Range<i32>> {
    let set = sets.iter().find(|it| it.name() == name)?;
    Some(set.ordinals()).filter(|it| !it.is_empty())
}

/// Returns the pool recorded on a StatefulSet, with its current ordinals.
fn recorded_pool(cluster: &Cluster, set: &StatefulSet) -> Option<NodePool> {
    if cluster.metadata.name.as_deref() == Some(set.name()) {
        return Some(render::unnamed_pool(&set.ordinals()));
    }
    let annotation = set.annotation(render::POOL_ANNOTATION)?;
    let mut pool: NodePool = serde_json::from_str(annotation).ok()?;
    pool.set_pods(&set.ordinals());
    Some(pool)
}

/// Returns the pools that were removed from the spec, with the nodes that they still have.
fn undeclared_pools(cluster: &Cluster, sets: &[Rc<StatefulSet>]) -> Vec<NodePool> {
    let declared = render::pools(&cluster.spec);
    let recorded = sets.iter().filter_map(|set| recorded_pool(cluster, set));
    recorded.filter(|pool| declared.iter().all(|it| it.name != pool.name)).collect()
}

/// Returns the Cluster without new pools whose name or IDs conflict with leaving nodes, and a
/// message about what those pools wait for.
///
/// # Errors
/// If no other pool is declared. The old nodes could then never be drained.
pub(in crate::kubernetes) fn without_conflicting_pools(
    cluster: &Cluster,
    cache: &Cache,
) -> Result<(Cluster, Option<String>), String> {
    let sets = cache.stateful_sets(cluster);
    let recorded = sets.iter().filter_map(|set| recorded_pool(cluster, set));
    let existing_pools: Vec<NodePool> = recorded.filter(|pool| pool.replicas > 0).collect();
    let find_conflict = |new: &NodePool| {
        existing_pools.iter().find(|old| {
            let (has_name, has_id) = (old.name == new.name, old.first_id == new.first_id);
            let ids_overlap = old.first_id < id_limit(new) && new.first_id < id_limit(old);
            // A pool's roles and IDs are immutable, even if it is removed and added again.
            (has_name || ids_overlap) && !(has_name && has_id && old.roles == new.roles)
        })
    };
    let mut wait_reason = None;
    let mut pools = render::pools(&cluster.spec);
    pools.retain(|new| {
        let Some(old) = find_conflict(new) else { return true };
        wait_reason = Some(format!(
            "the {} is waiting for {} nodes with the same ids or pool name to be removed: \
             they belong to the former {} with firstId {}",
            describe(new),
            old.replicas,
            describe(old),
            old.first_id
        ));
        false
    });
    let mut feasible = cluster.clone();
    feasible.spec.node_pools.retain(|it| pools.contains(it));
    match wait_reason {
        Some(wait_reason) if pools.is_empty() => Err(format!(
            "{wait_reason}; no other pool can take over their data; hint: add a pool with a different \
             name, and a firstId that differs by at least 100"
        )),
        wait_reason => Ok((feasible, wait_reason)),
    }
}

/// Returns the first node ID that a pool leaves to others.
fn id_limit(pool: &NodePool) -> i32 {
    pool.first_id + pool.pods().end.max(100)
}

fn describe(pool: &NodePool) -> String {
    match pool.name.as_str() {
        "" => "pool of spec.replicas".to_owned(),
        name => format!("pool {name}"),
    }
}
