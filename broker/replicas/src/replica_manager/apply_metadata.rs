//! Applies each new metadata image to the partition table: roles, settings, new and deleted partitions.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use broker_base::metadata::State;
use engine::metadata::{Image, TopicChange};
use storage::DiscoveredPartition;
use world::tasks::spawn_local;

use super::ReplicaManager;
use super::logs::{remove_dir, write_checkpoints_until_stopped};
use super::partition_config::TopicConfigCache;
use crate::partition::{PartitionRef, PartitionUnavailable, Settings, wait_for_jobs};

/// The delay before a re-added replica checks again whether its old directory has been removed.
const DIR_RETRY_BACKOFF: Duration = Duration::from_millis(100);

impl ReplicaManager {
    /// Applies each metadata change: new roles, new settings and deleted topics.
    pub async fn apply_metadata(self: Rc<Self>, mut previous: Arc<State>) {
        let mut states = self.node.states();
        // Compare with an empty image, so that partitions without a log are opened too.
        let empty = State { image: Image::default(), ..State::clone(&previous) };
        self.reconfigure(&previous, &empty);
        self.node.applied.set(self.index, previous.version);
        while states.changed().await.is_ok() {
            let next = Arc::clone(&states.borrow_and_update());
            let mut deleted = Vec::new();
            let mut former_names = Vec::new();
            for change in next.image.changed_topics(&previous.image) {
                match change {
                    TopicChange::Set(topic) => {
                        let old = previous
                            .image
                            .topic_by_id(topic.id)
                            .filter(|old| old.name != topic.name);
                        former_names.extend(old.map(|old| Arc::clone(&old.name)));
                    }
                    TopicChange::Removed(topic) => {
                        for index in 0..topic.partitions.len() {
                            let index = i32::try_from(index).expect("partition indexes are i32");
                            let id = PartitionId { topic: topic.id, index };
                            self.delete(id, &PartitionUnavailable::Unknown);
                        }
                        // Needed even if the topic's partitions had already been reassigned away.
                        self.release_topic_metrics(&topic.name);
                        deleted.push((Arc::clone(&topic.name), topic.id));
                    }
                }
            }
            self.delete_unknown(&next.image);
            self.reconfigure(&next, &previous);
            for name in &former_names {
                self.release_topic_metrics(name);
            }
            if !deleted.is_empty() || !former_names.is_empty() {
                self.notify(|listener| listener.on_topics_deleted(&deleted));
            }
            self.node.applied.set(self.index, next.version);
            self.membership.on_metadata_applied();
            previous = next;
        }
    }

    /// Frees a deleted topic's counters for reuse, unless the topic has been recreated.
    fn release_topic_metrics(&self, topic: &str) {
        let exists = || self.node.state().image.topic_or_deleted(topic).is_some();
        self.logs.metrics.topic_deleted(topic, exists);
    }

    /// Deletes open partitions whose topic was created and deleted between two applied images. A
    /// request may have opened them in between, and they would keep the directory name in use.
    fn delete_unknown(self: &Rc<Self>, image: &Image) {
        let open = self.newly_opened.take();
        for id in open.into_iter().filter(|id| image.topic_by_id(id.topic).is_none()) {
            self.delete(id, &PartitionUnavailable::Unknown);
        }
    }

    /// Applies the new state's roles and settings to the affected partitions of this shard. Most
    /// changes affect only a few of possibly thousands.
    fn reconfigure(self: &Rc<Self>, state: &State, previous: &State) {
        self.logs.storage.set_limit(state.settings.broker.storage_limit_bytes);
        self.notify(|listener| listener.on_settings(&state.settings.broker));
        let mut config_cache = TopicConfigCache::default();
        let mut settings = |id| self.partition_settings_cached(state, id, &mut config_cache);
        // A change of the broker settings, the tiering mode or the default durability affects every partition.
        let has_new_mode = state.image.only_reads_bucket() != previous.image.only_reads_bucket()
            || state.image.syncs_by_default() != previous.image.syncs_by_default();
        if state.settings != previous.settings || has_new_mode {
            for partition in self.open_partitions() {
                let id = partition.borrow().id();
                self.configure(&partition, settings(id));
            }
        }
        for change in state.image.changed_topics(&previous.image) {
            let TopicChange::Set(topic) = change else { continue };
            for index in state.image.changed_partitions(&topic, &previous.image) {
                let id = PartitionId { topic: topic.id, index };
                if id.shard(self.router.len()) != self.index {
                    continue;
                }
                let open = self.partitions.borrow().get(&id).cloned();
                match (open, settings(id)) {
                    (Some(partition), settings) => self.configure(&partition, settings),
                    (None, Some(settings)) => self.open_with_settings(id, &settings),
                    (None, None) => {}
                }
            }
        }
    }

    /// Applies `settings` to a partition, or deletes the replica if there are none.
    fn configure(self: &Rc<Self>, partition: &PartitionRef, settings: Option<Settings>) {
        let Some(settings) = settings else {
            // The controller has reassigned the replica, and other replicas have all committed
            // records.
            tracing::info!(
                partition = %partition.borrow().name(),
                "replica was reassigned away from this broker"
            );
            let id = partition.borrow().id();
            self.delete(id, &PartitionUnavailable::NotLeader);
            return;
        };
        if *partition.borrow().settings() != settings {
            let pointer_changed = settings.tier != partition.borrow().settings().tier;
            partition.borrow_mut().configure(settings);
            // Records that were written under `replicated` may now need a sync.
            self.sync_if_due(partition);
            self.announce_change(partition);
            if pointer_changed {
                // Segments that were just uploaded may now be deleted locally.
                self.apply_retention(partition);
            }
        }
    }

    /// Opens a partition that has no log yet, if the current metadata requires it.
    pub(super) fn open_if_needed(self: &Rc<Self>, id: PartitionId) {
        if let Some(settings) = self.partition_settings(&self.node.state(), id) {
            self.open_with_settings(id, &settings);
        }
    }

    /// Opens a follower immediately. A leader is opened on first use, unless it has remote data.
    fn open_with_settings(self: &Rc<Self>, id: PartitionId, settings: &Settings) {
        let Settings { partition_state, broker_id, tier, .. } = settings;
        if self.is_unreadable(id) {
            // Keep the log while there is no leader: it may be the only copy, and an operator can
            // repair it.
            if settings.is_log_counted_on {
                self.corruption_found.notify_one();
            } else if partition_state.leader.is_some() {
                self.replace_unreadable(id);
            }
            return;
        }
        if partition_state.leader.is_none_or(|leader| leader == *broker_id && tier.is_none()) {
            return;
        }
        match self.partition(id) {
            Ok(_) | Err(PartitionUnavailable::Stopping) => {}
            Err(PartitionUnavailable::BeingRemoved) => {
                // The replica was re-added while its old files are still being deleted.
                let replicas = Rc::clone(self);
                // Ends after one more attempt.
                spawn_local(async move {
                    replicas.node.world.clock.sleep(DIR_RETRY_BACKOFF).await;
                    replicas.open_if_needed(id);
                });
            }
            Err(missing) => tracing::error!(?id, %missing, "cannot start replicating a partition"),
        }
    }

    /// Assigns the partition's metrics slot and notifies the listener, which starts fetching or
    /// coordinating as the role requires.
    pub(crate) fn announce_change(self: &Rc<Self>, partition: &PartitionRef) {
        let metrics_slot = self.logs.metrics.topics.slot(&partition.borrow().name().topic);
        partition.borrow_mut().set_topic_metrics_index(metrics_slot);
        self.notify(|listener| listener.on_changed(partition));
    }

    /// Deletes a partition's log and releases its directory name, after a topic deletion or
    /// reassignment. Pending appends fail with `reason`.
    fn delete(self: &Rc<Self>, id: PartitionId, reason: &PartitionUnavailable) {
        if let Some(offline) = self.offline.borrow_mut().remove(&id) {
            let replicas = Rc::clone(self);
            self.node.supervisor.spawn_essential("set-log-aside", async move {
                replicas.set_aside(offline.partition_dir).await;
            });
        }
        let Some(partition) = self.partitions.borrow_mut().remove(&id) else { return };
        self.notify(|listener| listener.on_removed(&partition));
        self.flushes.periodic.borrow_mut().retain(|other| !Rc::ptr_eq(other, &partition));
        let suffix = self.node.world.rng.next_u64("deleted-folder");
        let listener =
            if *reason == PartitionUnavailable::NotLeader { self.listener.upgrade() } else { None };
        let has_last_copy = listener.map(|it| {
            it.has_bucket_lost(id, partition.borrow().uploads().uploaded_local_offsets())
        });
        let (job, name) = {
            let mut partition = partition.borrow_mut();
            let name = partition.log().dir().partition().clone();
            let placeholder = self.empty_log(&partition);
            let log = partition.detach_log(placeholder, reason);
            (log.delete(u128::from(suffix)), name)
        };
        let replicas = Rc::clone(self);
        if *reason == PartitionUnavailable::NotLeader {
            // The topic still exists, and the replica may be assigned to this broker again.
            replicas.logs.block_dir(&name);
        } else {
            self.release_topic_metrics(&partition.borrow().name().topic);
        }
        self.node.supervisor.spawn_essential("delete-log", async move {
            let _scheduled = replicas.logs.storage.schedule_deletion(job.bytes());
            // Wait for jobs that use the directory. A flush would treat a missing directory as a
            // disk failure, and a removal must not touch the files of the next log with this name.
            wait_for_jobs(&partition).await;
            // The new replica has not copied the uploaded records.
            if let Some(has_last_copy) = has_last_copy
                && has_last_copy.await
            {
                tracing::warn!(partition = %name, "keeping a moved replica for a week: the bucket has lost some of its records");
                replicas.logs.storage.remove(job.bytes());
                replicas
                    .set_aside(DiscoveredPartition { partition: name, topic_id: Some(id.topic) })
                    .await;
            } else if write_checkpoints_until_stopped(&replicas, &name).await {
                remove_dir(&replicas, &name, job).await;
            }
        });
    }
}
