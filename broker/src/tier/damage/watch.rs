//! Keeps the list of damaged segments current.

use std::sync::Arc;
use std::time::Duration;

use engine::Offset;
use engine::tier::{ManifestPointer, RemoteSegment};

use super::markers::LISTING_TTL;
use crate::ids::PartitionId;
use crate::node::Node;
use crate::tier::{RemoteReadError, TieredStorage, key};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const BUCKET_RECHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Verifies suspected and damaged segments, and forgets those that were replaced or deleted. Never returns.
pub(crate) async fn watch_damage(tiers: &Arc<TieredStorage>, node: &Node) {
    let verify = async {
        loop {
            tiers.clock.sleep(POLL_INTERVAL).await;
            if let Some((id, segment)) = tiers.damage.take_due(tiers.clock.tick())
                && let Err(error) = tiers.verify_segment(id, segment).await
            {
                tracing::debug!(%error, "cannot verify a remote segment; will retry");
            }
        }
    };
    let forget = async {
        loop {
            tiers.clock.sleep(POLL_INTERVAL).await;
            tiers.forget_unlisted().await;
        }
    };
    // A broker that only follows may send no other request that would end its doubt about the bucket.
    let recheck = async {
        loop {
            tiers.clock.sleep(BUCKET_RECHECK_INTERVAL).await;
            if tiers.is_bucket_in_doubt()
                && !node.state().image.is_read_only_copy()
                && let Err(error) = tiers.claim(node).await
            {
                tracing::debug!(%error, "the bucket still cannot be used");
            }
        }
    };
    let share = async {
        loop {
            tiers.clock.sleep(POLL_INTERVAL).await;
            let mut result = tiers.write_damage_markers(node).await;
            if !tiers.damage.entries().is_empty() {
                result = result.and(tiers.read_damage_markers(LISTING_TTL).await);
            }
            if let Err(error) = result {
                tracing::debug!(%error, "cannot update the markers of damaged segments; will retry");
                tiers.clock.sleep(BUCKET_RECHECK_INTERVAL).await;
            }
        }
    };
    futures_util::future::join4(verify, forget, recheck, share).await;
}

impl TieredStorage {
    /// Records a segment's damage. Returns `false` if the segment is no longer part of the log, which explains that
    /// its object is gone.
    pub(in crate::tier) async fn report_damage(
        self: &Arc<Self>,
        id: PartitionId,
        segment: RemoteSegment,
        damage: &str,
    ) -> bool {
        if matches!(self.is_listed(id, segment).await, Ok(false)) {
            return false;
        }
        let partition = self.requests.partition_name(&key(id, &segment.name())).unwrap_or_default();
        let problem = self.describe_damage(id, &segment, damage);
        if self.damage.record(id, segment, problem, self.clock.tick()) {
            self.metrics.damaged_objects.inc();
            tracing::error!(
                %partition, from = segment.base, to = segment.end, damage,
                "a segment in the bucket is damaged; it is uploaded again if the leader's disk still has it; hint: \
                 otherwise make a replica that has it the leader, or restore it from an object version or a backup"
            );
        }
        true
    }

    pub(super) fn describe_damage(
        &self,
        id: PartitionId,
        segment: &RemoteSegment,
        damage: &str,
    ) -> String {
        let partition = self.requests.partition_name(&key(id, &segment.name())).unwrap_or_default();
        format!("{partition}, offsets {} to {}: {damage}", segment.base, segment.end - 1)
    }

    async fn forget_unlisted(self: &Arc<Self>) {
        self.damage.unconfirmed().retain(|id| self.current_pointer(*id).is_some());
        let known: Vec<_> = self
            .damage
            .entries()
            .iter()
            .map(|((id, _), it)| (*id, it.segment, it.listed_in))
            .collect();
        for (id, segment, listed_in) in known {
            let pointer = self.current_pointer(id);
            if pointer.is_some() && pointer == listed_in {
                continue;
            }
            match self.is_listed(id, segment).await {
                Ok(true) => self.damage.update(id, &segment, |entry| entry.listed_in = pointer),
                Ok(false) => self.damage.clear(id, &segment),
                Err(error) => {
                    tracing::debug!(%error, "cannot look up a damaged segment; will retry");
                }
            }
        }
    }

    async fn is_listed(
        self: &Arc<Self>,
        id: PartitionId,
        segment: RemoteSegment,
    ) -> Result<bool, RemoteReadError> {
        Ok(self.listed_segment(id, segment.base).await? == Some(segment))
    }

    /// Returns the first segment of the current manifest that ends after `offset`.
    pub(super) async fn listed_segment(
        self: &Arc<Self>,
        id: PartitionId,
        offset: Offset,
    ) -> Result<Option<RemoteSegment>, RemoteReadError> {
        let Some(pointer) = self.current_pointer(id) else { return Ok(None) };
        let find = move |tiers: &Arc<Self>| {
            let manifest = tiers.manifest(id, &pointer)?;
            tiers.find_segment(id, &manifest, offset, i64::MIN)
        };
        self.retry_until_loaded(find).await
    }

    /// Returns the manifest pointer in this node's latest metadata.
    pub(in crate::tier) fn current_pointer(&self, id: PartitionId) -> Option<ManifestPointer> {
        let state = self.requests.node.get()?.state();
        state.image.topic_by_id(id.topic)?.manifest_pointers.get(&id.index).copied()
    }
}
