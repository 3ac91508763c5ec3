//! Has the controller purge deleted topics whose disk space this broker needs.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_cluster::controller::LocalSizes;
use broker_cluster::controller_client::ControllerChannel;
use broker_replicas::partition::TieredReplica;
use broker_replicas::replica_manager::ReplicaManager;
use engine::TopicId;
use engine::log::reclaim::TieredLog;
use engine::metadata::Topic;
use wire::AlterDeletedTopicRequest;
use wire::ownership::{DeletedTopicOperation, Protection};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause after a purge, in which the shards schedule the deletion of its files.
const PAUSE: Duration = Duration::from_millis(300);

/// A deleted topic, and the local bytes that only its purge frees.
pub(super) struct Purgeable {
    topic: Arc<Topic>,
    pub(super) bytes: u64,
}

pub(super) struct Purger {
    replicas: Rc<ReplicaManager>,
    controller: Rc<ControllerChannel>,
    is_busy: Cell<bool>,
}

impl Purger {
    pub(super) fn new(replicas: Rc<ReplicaManager>, controller: Rc<ControllerChannel>) -> Rc<Self> {
        Rc::new(Self { replicas, controller, is_busy: Cell::new(false) })
    }

    /// Returns the deleted topics that take up space here, oldest first. Those that would also lose records in the bucket
    /// come later, and those that were protected last.
    pub(super) async fn measure(
        &self,
        tiered: &[TieredReplica],
        logs: &[TieredLog],
        are_uploads_working: bool,
    ) -> Vec<Purgeable> {
        let state = self.replicas.node.state();
        if state.image.deleted_topics().next().is_none() {
            return Vec::new();
        }
        // A topic that was just purged must not count as used space that the next one has to make up for.
        self.replicas.node.applied.wait_for(state.version).await;
        let mut sizes = self.replicas.router.partition_sizes().await;
        for (replica, log) in tiered.iter().zip(logs) {
            let backlog = if are_uploads_working { log.closed_bytes + log.active_bytes } else { 0 };
            sizes
                .entry(replica.id)
                .and_modify(|it| *it = it.saturating_sub(log.uploaded_bytes() + backlog));
        }
        let mut by_topic = BTreeMap::<TopicId, u64>::new();
        for (id, bytes) in sizes.into_iter().filter(|(_, bytes)| *bytes > 0) {
            *by_topic.entry(id.topic).or_default() += bytes;
        }
        let mut deleted: Vec<_> = state.image.deleted_topics().collect();
        deleted.sort_by_key(|topic| {
            let ownership = topic.deletion().and_then(|it| it.ownership.as_ref());
            let was_protected = ownership.is_some_and(|it| it.protection != Protection::None);
            (was_protected, !topic.manifest_pointers.is_empty())
        });
        deleted
            .into_iter()
            .filter_map(|topic| {
                Some(Purgeable { topic: Arc::clone(topic), bytes: *by_topic.get(&topic.id)? })
            })
            .collect()
    }

    /// Purges the first topics that add up to `bytes`, unless an earlier purge is still running.
    pub(super) fn start(self: &Rc<Self>, topics: Vec<Purgeable>, mut bytes: u64) {
        if bytes == 0 || self.is_busy.replace(true) {
            return;
        }
        let purger = Rc::clone(self);
        self.replicas.node.supervisor.spawn_essential("purge-for-space", async move {
            for topic in topics {
                if bytes == 0 || !purger.purge(&topic).await {
                    break;
                }
                bytes = bytes.saturating_sub(topic.bytes);
            }
            purger.replicas.node.world.clock.sleep(PAUSE).await;
            purger.is_busy.set(false);
        });
    }

    async fn purge(&self, Purgeable { topic, bytes }: &Purgeable) -> bool {
        let operation = DeletedTopicOperation::PurgeForSpace.name().into();
        let request =
            AlterDeletedTopicRequest { topic_id: topic.id, operation, ..Default::default() };
        let is_purged =
            self.controller.send(request, REQUEST_TIMEOUT).await.is_ok_and(|it| it.error_code == 0);
        if is_purged {
            tracing::warn!(topic = topic.visible_name(), id = %topic.id, bytes, "freeing disk space: purged a deleted topic before its time");
        }
        is_purged
    }
}
