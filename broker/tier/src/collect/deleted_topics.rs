//! Garbage collection of deleted topics in the bucket, run by the active controller.
//!
//! | Garbage | Found through |
//! | --- | --- |
//! | A deleted topic that had committed remote data | A `PendingRemoteDeletion` in the metadata, kept until the objects are deleted |
//! | A topic deleted before its first commit, or during an upload | A listing of the bucket |
//! | Abandoned multipart uploads | Their start time in the store |
//!
//! A topic's absence from the metadata is not enough to delete its objects: a recovered quorum or a
//! backup may lack it. The metadata must record that it was purged.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_base::metadata::State;
use broker_cluster::controller::ActiveController;
use engine::TopicId;
use engine::metadata::{TopicChange, complete_remote_deletion, use_of_topic_objects};
use engine::tier::deletion::{ObjectUse, ObjectVerdict, judge_object};
use engine::tier::{ObjectName, topic_of, topic_prefix};
use world::bucket::BucketError;

use super::Collector;
use crate::keys::millis;

/// How often to check for due work.
const POLL_INTERVAL: Duration = Duration::from_secs(30);
/// The interval until this node is the active controller.
const STANDBY_INTERVAL: Duration = Duration::from_secs(5);
/// How often to list the bucket and abort old uploads, even if no topic was deleted.
const LISTING_INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// The age at which a multipart upload counts as abandoned.
const UPLOAD_AGE_MAX: Duration = Duration::from_secs(24 * 3600);

/// The state of the collector on the active controller.
struct CollectorState {
    /// When each pending remote deletion was first seen. Readers of the topic finish within the
    /// grace period.
    pending_deletions: BTreeMap<TopicId, Duration>,
    next_listing_at: Duration,
    last_state: Arc<State>,
}

/// Collects garbage while this node is the active controller. Never returns.
pub(crate) async fn collect_deleted_topics(
    collector: &Collector,
    active_controller: &Arc<ActiveController>,
) {
    let mut state: Option<CollectorState> = None;
    loop {
        let delay = if state.is_some() { POLL_INTERVAL } else { STANDBY_INTERVAL };
        active_controller.node.world.clock.sleep(delay).await;
        let is_owner = active_controller.node.state().image.incarnation().is_some();
        if !active_controller.node.leadership().is_active || !is_owner {
            state = None;
            continue;
        }
        let now = active_controller.node.now().tick;
        let state = state.get_or_insert_with(|| CollectorState {
            pending_deletions: BTreeMap::new(),
            next_listing_at: now + collector.grace + POLL_INTERVAL,
            last_state: active_controller.node.state(),
        });
        state.on_metadata(active_controller.node.state(), now, collector.grace);
        if let Err(error) = state.collect_due(collector, active_controller, now).await {
            tracing::debug!(
                %error,
                "cannot remove objects of deleted topics from the bucket; will retry"
            );
        }
    }
}

impl CollectorState {
    /// Records the topics that were deleted since the last state.
    fn on_metadata(&mut self, state: Arc<State>, now: Duration, grace: Duration) {
        let changes = state.image.changed_topics(&self.last_state.image);
        if changes.iter().any(|change| matches!(change, TopicChange::Removed(_))) {
            // An upload that raced with the deletion may leave an object behind.
            self.next_listing_at = self.next_listing_at.min(now + grace + POLL_INTERVAL);
        }
        let previous = std::mem::take(&mut self.pending_deletions);
        let first_seen = |id| (id, previous.get(&id).copied().unwrap_or(now));
        self.pending_deletions = state.image.pending_remote_deletions().map(first_seen).collect();
        self.last_state = state;
    }

    async fn collect_due(
        &mut self,
        collector: &Collector,
        active_controller: &Arc<ActiveController>,
        now: Duration,
    ) -> Result<(), BucketError> {
        let is_expired = |since: &Duration| {
            let age_ms = millis(now.saturating_sub(*since));
            judge_object(ObjectUse::OfPurgedTopic, age_ms, collector.grace) == ObjectVerdict::Delete
        };
        let expired = self.pending_deletions.iter().filter(|(_, since)| is_expired(since));
        let expired: Vec<TopicId> = expired.map(|(id, _)| *id).collect();
        if expired.is_empty() && now < self.next_listing_at {
            return Ok(());
        }
        collector.owner.claim(&active_controller.node).await?;
        for id in expired {
            let count = match collector.remove_topic(active_controller, id, |_| true).await {
                Ok(count) => count,
                Err(error) => {
                    tracing::debug!(topic_id = %id, %error, "cannot remove a deleted topic from the bucket; will retry");
                    continue;
                }
            };
            // If this commit fails, the next attempt just finds no objects.
            let cleared = active_controller
                .control
                .decide(move |controller| complete_remote_deletion(controller.image, id))
                .await;
            tracing::info!(
                topic_id = %id,
                count,
                noted = cleared.is_ok(),
                "removed a deleted topic from the bucket"
            );
        }
        if now >= self.next_listing_at {
            // A listing takes several requests for each topic, and a locked object fails it for a long time.
            self.next_listing_at = now + collector.grace;
            collector.collect_now(active_controller).await?;
            self.next_listing_at = now + LISTING_INTERVAL;
        }
        Ok(())
    }
}

impl Collector {
    /// Lists the bucket and deletes the leftover objects of deleted topics. Returns their number.
    pub async fn collect_now(
        &self,
        active_controller: &ActiveController,
    ) -> Result<usize, BucketError> {
        self.owner.claim(&active_controller.node).await?;
        self.remove_leftovers(active_controller).await
    }

    /// Deletes the objects of topics that were deleted before the quorum knew of those objects, and
    /// aborts old multipart uploads of the other topics.
    async fn remove_leftovers(
        &self,
        active_controller: &ActiveController,
    ) -> Result<usize, BucketError> {
        let (mut after, mut removed) = (None, 0);
        let mut result = Ok(());
        // One key per topic is enough.
        while let Some(first) = self.requests.first_key(after.take()).await? {
            let Some(id) = topic_of(&first) else {
                after = Some(match first.split_once('/') {
                    Some((directory, _)) => format!("{directory}0"),
                    None => first,
                });
                continue;
            };
            // `0` follows `/` in key order, so this skips the rest of the topic.
            let prefix = topic_prefix(id);
            after = Some(format!("{}0", prefix.trim_end_matches('/')));
            // Decide through the quorum: a deposed controller may not know of a new topic.
            let usage = active_controller
                .control
                .decide(move |controller| use_of_topic_objects(controller.image, id))
                .await;
            let usage =
                usage.map_err(|error| BucketError::Unavailable(error.to_string().into()))?;
            if usage == ObjectUse::Referenced {
                self.abort_old_uploads(id, UPLOAD_AGE_MAX).await;
                continue;
            }
            let is_deletable = |name: &ObjectName| self.judge(usage, name) == ObjectVerdict::Delete;
            let count = match self.remove_topic(active_controller, id, is_deletable).await {
                Ok(count) => count,
                Err(error) => {
                    result = Err(error);
                    continue;
                }
            };
            removed += count;
            if count > 0 {
                tracing::info!(
                    topic_id = %id,
                    count,
                    "removed leftover objects of a deleted topic from the bucket"
                );
            }
            let remaining = self.requests.list(prefix).next().await?.unwrap_or_default();
            let is_kept = |key: &String| {
                object_name(key).is_none_or(|name| self.judge(usage, &name) == ObjectVerdict::Keep)
            };
            if remaining.iter().any(is_kept) {
                tracing::warn!(
                    topic_id = %id,
                    "the bucket has objects of an unknown topic; keeping them; hint: if you do \
                     not need them, delete all objects under the topic id prefix"
                );
            }
        }
        result.map(|()| removed)
    }

    /// Deletes the topic's objects that match `should_delete`, as long as this cluster owns the
    /// bucket. Returns their number.
    async fn remove_topic(
        &self,
        active_controller: &ActiveController,
        id: TopicId,
        should_delete: impl Fn(&ObjectName) -> bool,
    ) -> Result<usize, BucketError> {
        let (mut pages, mut count) = (self.requests.list(topic_prefix(id)), 0);
        let mut result = Ok(());
        while let Some(keys) = pages.next().await? {
            self.owner.claim(&active_controller.node).await?;
            let should_delete =
                |key: &String| object_name(key).is_some_and(|name| should_delete(&name));
            let deletable: Vec<String> = keys.into_iter().filter(should_delete).collect();
            count += deletable.len();
            match self.requests.delete(deletable).await {
                Err(failure) if failure.is_isolated => result = Err(failure.error),
                deleted => deleted?,
            }
        }
        // Abort uploads now: without objects, later listings will not find the topic.
        self.abort_old_uploads(id, self.grace).await;
        result.map(|()| count)
    }

    /// Aborts the topic's multipart uploads that are older than `age`, and no others, because other
    /// applications may share the bucket. A failure only wastes storage and blocks nothing.
    async fn abort_old_uploads(&self, id: TopicId, age: Duration) {
        let before_ms = self.requests.clock.wall_ms().saturating_sub(millis(age));
        if let Err(error) = self.requests.abort_uploads(topic_prefix(id), before_ms).await {
            tracing::debug!(topic_id = %id, %error, "cannot abort incomplete multipart uploads");
        }
    }
}

/// Parses the object name from the last component of a key.
fn object_name(key: &str) -> Option<ObjectName> {
    key.rsplit('/').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use world::bucket::PART_BYTES_MIN;
    use world::simulated::{Simulation, SimulationOptions};

    use super::*;

    #[test]
    fn uploads_of_other_applications_are_not_aborted() {
        let simulation = Simulation::new(SimulationOptions::new(1));
        simulation.run(async {
            let (storage, bucket) = crate::TieredStorage::simulated(&simulation);
            let collector = &storage.collector;

            let topic = wire::Uuid([1; 16]);
            let own_key = format!("{}0/segment", topic_prefix(topic));
            for key in [&*own_key, "backups/monday"] {
                let part = Bytes::from(vec![7; PART_BYTES_MIN]);
                bucket.upload(key).add_part(0, part).await.unwrap();
            }
            collector.requests.clock.sleep(POLL_INTERVAL).await;
            collector.abort_old_uploads(topic, Duration::ZERO).await;
            assert_eq!(
                bucket.abort_uploads(&own_key, i64::MAX).await,
                Ok(0),
                "the upload was aborted"
            );
            assert_eq!(
                bucket.abort_uploads("backups/", i64::MAX).await,
                Ok(1),
                "the other application's upload remains"
            );
        });
    }
}
