//! Runs work for many partitions on their owning shards, with one message per shard.

use std::rc::Rc;

use broker_base::ids::PartitionId;
use broker_replicas::replica_manager::ReplicaManager;

use super::super::context::RequestContext;

/// Runs `work` for each partition on the shard that owns it. Returns the results in the order of
/// `items`, with `None` where the shard has stopped.
pub(super) async fn run_on_owners<T, R>(
    ctx: &RequestContext,
    items: Vec<(PartitionId, T)>,
    work: impl Fn(&Rc<ReplicaManager>, PartitionId, T) -> R + Clone + Send + 'static,
) -> Vec<Option<R>>
where
    T: Send + 'static,
    R: Send + 'static,
{
    let shards = ctx.replicas().router.len();
    let mut by_owner: Vec<Vec<(usize, PartitionId, T)>> = (0..shards).map(|_| Vec::new()).collect();
    let mut results: Vec<Option<R>> = Vec::with_capacity(items.len());
    for (slot, (id, item)) in items.into_iter().enumerate() {
        by_owner[id.shard(shards)].push((slot, id, item));
        results.push(None);
    }
    for shard_items in by_owner {
        let Some((_, first, _)) = shard_items.first() else { continue };
        let (first, work) = (*first, work.clone());
        let run_all = move |replicas: &Rc<ReplicaManager>| -> Vec<(usize, R)> {
            shard_items
                .into_iter()
                .map(|(slot, id, item)| (slot, work(replicas, id, item)))
                .collect()
        };
        let shard_results = ctx.replicas().on_owner(first, run_all).await;
        for (slot, result) in shard_results.into_iter().flatten() {
            results[slot] = Some(result);
        }
    }
    results
}
