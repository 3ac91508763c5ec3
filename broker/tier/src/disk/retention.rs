//! Lets local retention delete an uploaded segment once the store has confirmed that it still has the object.

use std::rc::Rc;
use std::time::Duration;

use broker_replicas::partition::PartitionRef;
use broker_replicas::replica_manager::ReplicaManager;
use engine::tier::deletion::DeletionCause;
use futures_util::{StreamExt, stream};

use crate::storage::TieredStorage;

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The maximum number of a shard's partitions whose objects are probed at once.
const CONCURRENT_MAX: usize = 32;

/// Confirms what the retention checks of a shard's leaders and followers have left.
pub(crate) async fn confirm_expired_copies(replicas: &Rc<ReplicaManager>, tiers: &TieredStorage) {
    let now = replicas.now();
    let due = replicas.open_partitions().into_iter().filter_map(|partition| {
        let offsets = partition.borrow_mut().take_unconfirmed(now)?;
        Some((partition, offsets))
    });
    let confirm = async |(partition, offsets): (PartitionRef, _)| {
        let id = partition.borrow().id();
        let end = tiers.auditor.deletable_until(id, offsets, DeletionCause::Retention).await;
        if end > partition.borrow().offsets().local_start
            && replicas.partition(id).is_ok_and(|it| Rc::ptr_eq(&it, &partition))
        {
            partition.borrow_mut().confirm_remote_copies(end);
            replicas.check_retention(&partition).await;
            // What is still unconfirmed waits for the next regular check.
            partition.borrow_mut().take_unconfirmed(now);
        }
    };
    stream::iter(due).for_each_concurrent(CONCURRENT_MAX, &confirm).await;
}
