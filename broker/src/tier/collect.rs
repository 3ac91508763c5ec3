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
use super::{Tiers, millis};
use crate::controller::ActiveController;
use crate::metadata::State;

/// How often it is looked at whether something is due.
const LOOK: Duration = Duration::from_secs(30);
/// The same at first, and while the bucket cannot be used: somebody waits for it to be known.
const SOON: Duration = Duration::from_secs(5);
/// How often the bucket is listed though no topic was deleted, and old uploads are ended.
const LIST_EVERY: Duration = Duration::from_secs(24 * 3600);
/// Brokers' clocks are no further apart.
const SKEW_MAX: Duration = Duration::from_secs(60);
/// No segment takes so long.
const UPLOAD_MAX: Duration = Duration::from_secs(24 * 3600);

/// What the active controller remembers.
struct Memory {
    /// When remnants were first seen. Who reads such a topic has ended after a while.
    remnants: BTreeMap<TopicId, Duration>,
    lists_at: Duration,
    last: Arc<State>,
}

/// For ever, if there is a bucket. Brokers that are not the active controller only look whose it is.
pub(crate) async fn collect(tiers: Arc<Tiers>, active: Arc<ActiveController>) {
    if !tiers.is_on() {
        return;
    }
    let (mut memory, mut pause): (Option<Memory>, _) = (None, SOON);
    loop {
        active.node.world.clock.sleep(pause).await;
        // Each broker has to find out that the bucket is another's, or its keys are wrong, though nothing is due: one
        // may not reach it though others do.
        let claimed = tiers.claim(&active.node).await;
        pause = if claimed.is_ok() { LOOK } else { SOON };
        if !active.node.leadership().is_me {
            memory = None;
            continue;
        }
        if let Err(error) = claimed {
            tracing::debug!(%error, "cannot confirm ownership of the bucket");
            continue;
        }
        let now = active.node.now().tick;
        let memory = memory.get_or_insert_with(|| Memory {
            remnants: BTreeMap::new(),
            lists_at: now + tiers.grace + LOOK,
            last: active.node.state(),
        });
        memory.follow(active.node.state(), now, tiers.grace);
        if let Err(error) = memory.collect(&tiers, &active, now).await {
            tracing::debug!(
                %error,
                "cannot remove objects of deleted topics from the bucket; will retry"
            );
        }
    }
}

impl Memory {
    /// Takes note of topics that were deleted.
    fn follow(&mut self, state: Arc<State>, now: Duration, grace: Duration) {
        let changes = state.image.changed_topics(&self.last.image);
        if changes.iter().any(|change| matches!(change, TopicChange::Removed(_))) {
            // One who was copying a segment may leave that.
            self.lists_at = self.lists_at.min(now + grace + LOOK);
        }
        let seen = std::mem::take(&mut self.remnants);
        let since = |id| (id, seen.get(&id).copied().unwrap_or(now));
        self.remnants = state.image.remnants().map(since).collect();
        self.last = state;
    }

    async fn collect(
        &mut self,
        tiers: &Tiers,
        active: &Arc<ActiveController>,
        now: Duration,
    ) -> Result<(), BucketError> {
        let is_over = |since: &Duration| now >= *since + tiers.grace;
        let over = self.remnants.iter().filter(|(_, since)| is_over(since));
        let over: Vec<TopicId> = over.map(|(id, _)| *id).collect();
        if over.is_empty() && now < self.lists_at {
            return Ok(());
        }
        for id in over {
            let count = tiers.remove_topic(active, id, |_| true).await?;
            // If that cannot be noted now, there is nothing to do the next time.
            let forgotten =
                active.control.decide(move |controller| controller.forget_remnant(id)).await;
            tracing::info!(
                topic_id = %id,
                count,
                noted = forgotten.is_ok(),
                "removed a deleted topic from the bucket"
            );
        }
        if now >= self.lists_at {
            tiers.collect_now(active).await?;
            self.lists_at = now + LIST_EVERY;
        }
        Ok(())
    }
}

impl Tiers {
    /// Lists the bucket for what is left of deleted topics, and removes it. Says how many objects there were.
    pub(crate) async fn collect_now(
        &self,
        active: &ActiveController,
    ) -> Result<usize, BucketError> {
        let owner = self.claim(&active.node).await?;
        self.remove_strangers(active, &owner).await
    }

    /// Removes what is there of topics that were deleted before the quorum knew of it, and ends old uploads of the others.
    async fn remove_strangers(
        &self,
        active: &ActiveController,
        owner: &Owner,
    ) -> Result<usize, BucketError> {
        let (mut after, mut removed) = (None, 0);
        // One key of each topic is enough.
        while let Some(first) = self.requests.first(after.take()).await? {
            let Some(id) = topic_of(&first) else {
                after = Some(first);
                continue;
            };
            // In the order of keys, what follows on a slash lies before a zero.
            let prefix = topic_prefix(id);
            after = Some(format!("{}0", prefix.trim_end_matches('/')));
            // Decided with the quorum: a node that has lost it may not have heard of the topic.
            let is_stranger =
                active.control.decide(move |controller| controller.is_stranger(id)).await;
            if !is_stranger.map_err(|error| BucketError::Unavailable(error.to_string()))? {
                self.end_uploads(id, UPLOAD_MAX).await;
                continue;
            }
            let since_ms = owner.since_ms.saturating_add(millis(SKEW_MAX));
            let is_ours = |name: &ObjectName| name.id.made_ms() > since_ms && self.is_old(name);
            let count = self.remove_topic(active, id, is_ours).await?;
            removed += count;
            if count > 0 {
                tracing::info!(
                    topic_id = %id,
                    count,
                    "removed leftover objects of a deleted topic from the bucket"
                );
            }
            let left = self.requests.list(prefix).next().await?.unwrap_or_default();
            if !left.iter().all(|key| is_young(self, key)) {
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
        active: &ActiveController,
        id: TopicId,
        goes: impl Fn(&ObjectName) -> bool,
    ) -> Result<usize, BucketError> {
        let (mut pages, mut count) = (self.requests.list(topic_prefix(id)), 0);
        while let Some(keys) = pages.next().await? {
            self.claim(&active.node).await?;
            let goes = |key: &String| name_of(key).is_some_and(|name| goes(&name));
            let gone: Vec<String> = keys.into_iter().filter(goes).collect();
            count += gone.len();
            self.requests.delete(gone).await?;
        }
        // Once there is no object, nothing tells any more that the topic had uploads.
        self.end_uploads(id, self.grace).await;
        Ok(count)
    }

    /// Ends uploads of a topic that are older than `age`, and no others: other applications may use the same bucket. If that
    /// fails, what stays costs something, and holds up nothing.
    async fn end_uploads(&self, id: TopicId, age: Duration) {
        let before_ms = self.clock.wall_ms().saturating_sub(millis(age));
        if let Err(error) = self.requests.abort_uploads(topic_prefix(id), before_ms).await {
            tracing::debug!(topic_id = %id, %error, "cannot abort incomplete multipart uploads");
        }
    }
}

/// Whether an object may go later.
fn is_young(tiers: &Tiers, key: &str) -> bool {
    name_of(key).is_some_and(|name| !tiers.is_old(&name))
}

/// The object's name, without where it is.
fn name_of(key: &str) -> Option<ObjectName> {
    key.rsplit('/').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use world::bucket::PART_BYTES_MIN;
    use world::simulated::{Simulation, SimulationOptions};

    use super::*;

    #[test]
    fn what_others_send_to_the_same_bucket_is_left_alone() {
        let simulation = Simulation::new(SimulationOptions::new(1));
        simulation.run(async {
            let (tiers, bucket) = Tiers::simulated(&simulation);

            let topic = wire::Uuid([1; 16]);
            let ours = format!("{}0/segment", topic_prefix(topic));
            for key in [&*ours, "backups/monday"] {
                let part = Bytes::from(vec![7; PART_BYTES_MIN]);
                bucket.upload(key).add(part).await.unwrap();
            }
            tiers.clock.sleep(SKEW_MAX).await;
            tiers.end_uploads(topic, Duration::ZERO).await;
            assert_eq!(bucket.abort_uploads(&ours, i64::MAX).await, Ok(0), "it was ended");
            assert_eq!(bucket.abort_uploads("backups/", i64::MAX).await, Ok(1), "it is not ours");
        });
    }
}
