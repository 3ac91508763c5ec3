//! What is left of topics that are gone: removed by the active controller.
//!
//! | what | how it is known |
//! | --- | --- |
//! | a deleted topic of which the quorum knew something there | a `Remnant` in the metadata, until nothing is left |
//! | one that was deleted before that, or while somebody still wrote | by listing the bucket |
//! | uploads that nobody ends | the bucket knows when they were begun |
//!
//! That the metadata do not know a topic is no order to remove it: a quorum that was recovered may have forgotten it.
//! So only what was made since this life of the cluster owns the bucket goes: of that time it knows all topics that
//! there were.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use engine::TopicId;
use engine::metadata::TopicChange;
use engine::tier::{ObjectName, topic_of, topic_prefix};
use world::bucket::BucketError;

use super::owner::Owner;
use super::{TieredStorage, millis};
use crate::controller::ActiveController;
use crate::metadata::State;

/// How often it is looked at whether something is due.
const POLL_INTERVAL: Duration = Duration::from_secs(30);
/// The same at first, and while the bucket cannot be used: somebody waits for it to be known.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// How often the bucket is listed though no topic was deleted, and old uploads are ended.
const LISTING_INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// Brokers' clocks are no further apart.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(60);
/// No segment takes so long.
const UPLOAD_AGE_MAX: Duration = Duration::from_secs(24 * 3600);

/// What the active controller remembers.
struct CollectorState {
    /// When remnants were first seen. Who reads such a topic has ended after a while.
    pending_deletions: BTreeMap<TopicId, Duration>,
    next_listing_at: Duration,
    last_state: Arc<State>,
}

/// For ever, if there is a bucket. Brokers that are not the active controller only look whose it is.
pub(crate) async fn collect_deleted_topics(
    tiers: Arc<TieredStorage>,
    active_controller: Arc<ActiveController>,
) {
    if !tiers.is_enabled() {
        return;
    }
    let (mut collector, mut delay): (Option<CollectorState>, _) = (None, RETRY_INTERVAL);
    loop {
        active_controller.node.world.clock.sleep(delay).await;
        // Each broker has to find out that the bucket is another's, or its keys are wrong, though nothing is due: one
        // may not reach it though others do.
        let claimed = tiers.claim(&active_controller.node).await;
        delay = if claimed.is_ok() { POLL_INTERVAL } else { RETRY_INTERVAL };
        if !active_controller.node.leadership().is_active {
            collector = None;
            continue;
        }
        if let Err(error) = claimed {
            tracing::debug!(%error, "cannot confirm ownership of the bucket");
            continue;
        }
        let now = active_controller.node.now().tick;
        let collector = collector.get_or_insert_with(|| CollectorState {
            pending_deletions: BTreeMap::new(),
            next_listing_at: now + tiers.grace + POLL_INTERVAL,
            last_state: active_controller.node.state(),
        });
        collector.on_metadata(active_controller.node.state(), now, tiers.grace);
        if let Err(error) = collector.collect_due(&tiers, &active_controller, now).await {
            tracing::debug!(
                %error,
                "cannot remove objects of deleted topics from the bucket; will retry"
            );
        }
    }
}

impl CollectorState {
    /// Takes note of topics that were deleted.
    fn on_metadata(&mut self, state: Arc<State>, now: Duration, grace: Duration) {
        let changes = state.image.changed_topics(&self.last_state.image);
        if changes.iter().any(|change| matches!(change, TopicChange::Removed(_))) {
            // One who was copying a segment may leave that.
            self.next_listing_at = self.next_listing_at.min(now + grace + POLL_INTERVAL);
        }
        let previous = std::mem::take(&mut self.pending_deletions);
        let first_seen = |id| (id, previous.get(&id).copied().unwrap_or(now));
        self.pending_deletions = state.image.pending_remote_deletions().map(first_seen).collect();
        self.last_state = state;
    }

    async fn collect_due(
        &mut self,
        tiers: &TieredStorage,
        active_controller: &Arc<ActiveController>,
        now: Duration,
    ) -> Result<(), BucketError> {
        let is_expired = |since: &Duration| now >= *since + tiers.grace;
        let expired = self.pending_deletions.iter().filter(|(_, since)| is_expired(since));
        let expired: Vec<TopicId> = expired.map(|(id, _)| *id).collect();
        if expired.is_empty() && now < self.next_listing_at {
            return Ok(());
        }
        for id in expired {
            let count = tiers.remove_topic(active_controller, id, |_| true).await?;
            // If that cannot be noted now, there is nothing to do the next time.
            let cleared = active_controller
                .control
                .decide(move |controller| controller.complete_remote_deletion(id))
                .await;
            tracing::info!(
                topic_id = %id,
                count,
                noted = cleared.is_ok(),
                "removed a deleted topic from the bucket"
            );
        }
        if now >= self.next_listing_at {
            tiers.collect_now(active_controller).await?;
            self.next_listing_at = now + LISTING_INTERVAL;
        }
        Ok(())
    }
}

impl TieredStorage {
    /// Lists the bucket for what is left of deleted topics, and removes it. Says how many objects there were.
    pub(crate) async fn collect_now(
        &self,
        active_controller: &ActiveController,
    ) -> Result<usize, BucketError> {
        let owner = self.claim(&active_controller.node).await?;
        self.remove_unknown_topics(active_controller, &owner).await
    }

    /// Removes what is there of topics that were deleted before the quorum knew of it, and ends old uploads of the others.
    async fn remove_unknown_topics(
        &self,
        active_controller: &ActiveController,
        owner: &Owner,
    ) -> Result<usize, BucketError> {
        let (mut after, mut removed) = (None, 0);
        // One key of each topic is enough.
        while let Some(first) = self.requests.first_key(after.take()).await? {
            let Some(id) = topic_of(&first) else {
                after = Some(first);
                continue;
            };
            // In the order of keys, what follows on a slash lies before a zero.
            let prefix = topic_prefix(id);
            after = Some(format!("{}0", prefix.trim_end_matches('/')));
            // Decided with the quorum: a node that has lost it may not have heard of the topic.
            let is_unknown = active_controller
                .control
                .decide(move |controller| controller.is_unknown_topic(id))
                .await;
            if !is_unknown.map_err(|error| BucketError::Unavailable(error.to_string()))? {
                self.abort_old_uploads(id, UPLOAD_AGE_MAX).await;
                continue;
            }
            let since_ms = owner.since_ms.saturating_add(millis(CLOCK_SKEW_MAX));
            let is_deletable =
                |name: &ObjectName| name.id.created_ms() > since_ms && self.is_past_grace(name);
            let count = self.remove_topic(active_controller, id, is_deletable).await?;
            removed += count;
            if count > 0 {
                tracing::info!(
                    topic_id = %id,
                    count,
                    "removed leftover objects of a deleted topic from the bucket"
                );
            }
            let remaining = self.requests.list(prefix).next().await?.unwrap_or_default();
            if !remaining.iter().all(|key| is_in_grace_period(self, key)) {
                tracing::warn!(
                    topic_id = %id,
                    "the bucket has objects of an unknown topic; keeping them; hint: if you do \
                     not need them, delete all objects under the topic id prefix"
                );
            }
        }
        Ok(removed)
    }

    /// Removes the objects of a topic that `goes` names, as long as the bucket is this cluster's; says how many.
    async fn remove_topic(
        &self,
        active_controller: &ActiveController,
        id: TopicId,
        should_delete: impl Fn(&ObjectName) -> bool,
    ) -> Result<usize, BucketError> {
        let (mut pages, mut count) = (self.requests.list(topic_prefix(id)), 0);
        while let Some(keys) = pages.next().await? {
            self.claim(&active_controller.node).await?;
            let should_delete =
                |key: &String| object_name(key).is_some_and(|name| should_delete(&name));
            let deletable: Vec<String> = keys.into_iter().filter(should_delete).collect();
            count += deletable.len();
            self.requests.delete(deletable).await?;
        }
        // Once there is no object, nothing tells any more that the topic had uploads.
        self.abort_old_uploads(id, self.grace).await;
        Ok(count)
    }

    /// Ends uploads of a topic that are older than `age`, and no others: other applications may use the same bucket. If that
    /// fails, what stays costs something, and holds up nothing.
    async fn abort_old_uploads(&self, id: TopicId, age: Duration) {
        let before_ms = self.clock.wall_ms().saturating_sub(millis(age));
        if let Err(error) = self.requests.abort_uploads(topic_prefix(id), before_ms).await {
            tracing::debug!(topic_id = %id, %error, "cannot abort incomplete multipart uploads");
        }
    }
}

/// Whether an object may go later.
fn is_in_grace_period(tiers: &TieredStorage, key: &str) -> bool {
    object_name(key).is_some_and(|name| !tiers.is_past_grace(&name))
}

/// The object's name, without where it is.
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
            let (tiers, bucket) = TieredStorage::simulated(&simulation);

            let topic = wire::Uuid([1; 16]);
            let own_key = format!("{}0/segment", topic_prefix(topic));
            for key in [&*own_key, "backups/monday"] {
                let part = Bytes::from(vec![7; PART_BYTES_MIN]);
                bucket.upload(key).add_part(part).await.unwrap();
            }
            tiers.clock.sleep(CLOCK_SKEW_MAX).await;
            tiers.abort_old_uploads(topic, Duration::ZERO).await;
            assert_eq!(bucket.abort_uploads(&own_key, i64::MAX).await, Ok(0), "it was ended");
            assert_eq!(bucket.abort_uploads("backups/", i64::MAX).await, Ok(1), "it is not ours");
        });
    }
}
