//! Resolves a partition's configuration from its topic's settings, the broker's settings and its assignment.

use std::sync::Arc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use broker_base::log_config::log_config;
use broker_base::metadata::State;
use config::{ReplicaSelector, TopicConfig};
use engine::metadata::TRANSACTION_STATE;
use engine::metadata::{Resource, SCHEMA_REGISTRY, Topic, is_internal};
use engine::{TopicId, TopicPartition};

use super::ReplicaManager;
use crate::partition::{MirrorRole, Settings};

/// Default settings that tier the internal topics whenever there is a bucket, so that a restore
/// recovers group offsets that are about a minute old.
const INTERNAL_TIERING: [(&str, &str); 2] =
    [("remote.storage.enable", "true"), ("klamm.remote.copy.max.lag.ms", "60000")];

/// A restored queue is past its failed jobs, so their dead letters must be at least as recent as the offsets.
/// A deleted topic whose records are all uploaded is not purged for space.
const SHORT_COPY_LAG_MS: i64 = 30_000;

/// The resolved configuration of the most recently requested topic, valid for one metadata state. A
/// topic may have thousands of partitions, which are resolved consecutively.
#[derive(Default)]
pub(crate) struct TopicConfigCache(Option<(TopicId, TopicConfig)>);

impl ReplicaManager {
    /// Returns a partition's settings, or `None` if it has no replica on this broker.
    pub(crate) fn partition_settings(&self, state: &State, id: PartitionId) -> Option<Settings> {
        self.partition_settings_cached(state, id, &mut TopicConfigCache::default())
    }

    /// Like [`Self::partition_settings`], but reuses the topic's configuration across calls.
    pub(crate) fn partition_settings_cached(
        &self,
        state: &State,
        id: PartitionId,
        cache: &mut TopicConfigCache,
    ) -> Option<Settings> {
        let topic = state.image.topic_by_id(id.topic)?;
        let partition = topic.partition(id.index)?;
        if !partition.replicas.contains(&self.node.id) {
            return None;
        }
        cache.0 = cache.0.take().filter(|(topic, _)| *topic == id.topic);
        let (_, topic_config) =
            cache.0.get_or_insert_with(|| (id.topic, resolve_topic_config(state, topic)));
        let mut log = log_config(topic_config, &state.settings.broker, id);
        log.undeleted_at_ms = topic.history.as_ref().and_then(|history| history.returned_at_ms);
        if let Some(tiering) = log.tiering.as_mut()
            && state.image.is_clone()
        {
            tiering.copy_enabled = false;
        }
        if topic.is_deleted() {
            log.retention_ms = None;
            log.retention_bytes = None;
        }
        Some(Settings {
            name: TopicPartition::new(Arc::clone(&topic.name), id.index),
            is_deleted: topic.is_deleted(),
            log: Arc::new(log),
            commit_rule: topic.commit_rule(&state.image, topic_config, partition),
            flush_records: topic_config.flush_messages,
            flush_after: u64::try_from(topic_config.flush_ms)
                .ok()
                .filter(|ms| *ms < state.settings.broker.flush_interval_ms.unsigned_abs())
                .map(Duration::from_millis),
            min_insync_replicas: topic_config.min_insync_replicas,
            leader_throttled: topic_config
                .leader_throttled_replicas
                .contains(id.index, self.node.id.0),
            follower_throttled: topic_config
                .follower_throttled_replicas
                .contains(id.index, self.node.id.0),
            follower_fetch_enabled: state.settings.broker.replica_selector
                == ReplicaSelector::RackAware,
            replicates_via_bucket: topic_config.replication_path == "bucket"
                && state.settings.broker.tier_bucket.is_some()
                && !state.image.is_clone()
                && !is_internal(&topic.name)
                && partition.replicas.iter().any(|id| self.node.is_in_other_rack(state, *id)),
            broker_id: self.node.id,
            partition_state: partition.clone(),
            is_log_counted_on: partition.counts_on_log(&state.image, self.node.id),
            delete_delay: Duration::from_millis(topic_config.file_delete_delay_ms.unsigned_abs()),
            tier: topic.manifest_pointers.get(&id.index).copied(),
            copy_lag_max_ms: match topic_config.dead_letter_enable || topic.is_deleted() {
                true => topic_config.remote_copy_max_lag_ms.min(SHORT_COPY_LAG_MS),
                false => topic_config.remote_copy_max_lag_ms,
            },
            // Require both, so that unreadable settings never cause a deletion.
            delete_remote_data: !topic_config.remote_storage_enable
                && topic_config.remote_log_delete_on_disable,
            is_read_only: state.image.is_read_only_copy(),
            only_reads_bucket: state.image.only_reads_bucket(),
            mirror: MirrorRole::of(topic, &state.image),
            may_be_rewound: topic.may_be_rewound(id.index),
            rewind: topic
                .link
                .as_ref()
                .and_then(|link| link.history.rewinds.get(&id.index))
                .copied(),
        })
    }
}

fn resolve_topic_config(state: &State, topic: &Topic) -> TopicConfig {
    let mut overrides = state.image.config(&Resource::Topic(Arc::clone(&topic.name)));
    let has_bucket = state.settings.broker.tier_bucket.is_some();
    let may_upload = !state.image.is_read_only_copy();
    if &*topic.name == SCHEMA_REGISTRY {
        // Retention must never remove a schema, however the topic was created.
        Arc::make_mut(&mut overrides).insert("cleanup.policy".to_owned(), "compact".to_owned());
    }
    if &*topic.name == TRANSACTION_STATE {
        // Never tier the transaction log. After a restore, its producer epochs could be older than
        // those in the data partitions, which would then reject the producers.
        Arc::make_mut(&mut overrides)
            .insert("remote.storage.enable".to_owned(), "false".to_owned());
    } else if is_internal(&topic.name) && has_bucket && may_upload {
        let overrides = Arc::make_mut(&mut overrides);
        for (key, value) in INTERNAL_TIERING {
            overrides.entry(key.to_owned()).or_insert_with(|| value.to_owned());
        }
    }
    // Overrides were validated when they were set, but a newer version may have accepted one that
    // this version rejects.
    state.settings.topic(&overrides).unwrap_or_else(|error| {
        tracing::error!(topic = %topic.name, %error, "ignoring an invalid topic setting");
        state.settings.topic_lenient(&overrides)
    })
}
