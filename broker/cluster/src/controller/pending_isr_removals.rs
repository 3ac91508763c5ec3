//! Delays the ISR removal of a replica that is stopping, degraded or being reassigned away, until its
//! broker's heartbeats show that it knows the new leader.
//! [`engine::metadata::ReplicationControl::pending_isr_removals`] lists the removals that are due.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, PoisonError};

use broker_base::metadata::State;
use engine::metadata::{Image, PendingIsrRemoval, TopicChange};
use engine::{BrokerId, TopicId};

use super::ActiveController;

/// The ISR removals that are due, each with the metadata version in which it was first observed. A
/// broker that has applied that version no longer acts as the leader. A new controller starts from
/// its first observation.
#[derive(Default)]
pub(crate) struct PendingIsrRemovals {
    /// The version of the last state that was examined.
    version: u64,
    image: Image,
    /// The topics in that image from which a replica is being removed.
    reassigning_topics: BTreeSet<TopicId>,
    due_since: BTreeMap<PendingIsrRemoval, u64>,
}

impl PendingIsrRemovals {
    /// Recomputes the due removals, if the state has changed.
    fn update(&mut self, state: &State) {
        if state.version == self.version {
            return;
        }
        self.version = state.version;
        if !self.may_have_removals(&state.image) {
            return self.due_since.clear();
        }
        let controller = state.controller();
        let previous = std::mem::take(&mut self.due_since);
        let since = |removal| previous.get(&removal).copied().unwrap_or(state.version);
        self.due_since = controller
            .replication()
            .pending_isr_removals()
            .into_iter()
            .map(|it| (it, since(it)))
            .collect();
    }

    /// Whether a broker is stopping or degraded, or a replica is being reassigned. Unlike computing the
    /// removals, this visits only changed topics.
    fn may_have_removals(&mut self, image: &Image) -> bool {
        for change in image.changed_topics(&self.image) {
            match change {
                TopicChange::Set(topic)
                    if topic.partitions.iter().any(|it| !it.removing.is_empty()) =>
                {
                    self.reassigning_topics.insert(topic.id)
                }
                TopicChange::Set(topic) | TopicChange::Removed(topic) => {
                    self.reassigning_topics.remove(&topic.id)
                }
            };
        }
        self.image = image.clone();
        !self.reassigning_topics.is_empty()
            || image.live_brokers().any(|(id, _)| !image.is_active(id))
    }

    /// Returns the ready removals of each partition in which `broker` has one. A removal is ready
    /// once its broker's entry in `applied` has reached its version.
    fn ready_with(
        &self,
        broker: BrokerId,
        applied: &BTreeMap<BrokerId, u64>,
    ) -> Vec<PendingIsrRemoval> {
        let is_due =
            |(it, since): &(&PendingIsrRemoval, &u64)| applied.get(&it.broker) >= Some(*since);
        let due: Vec<PendingIsrRemoval> =
            self.due_since.iter().filter(is_due).map(|(it, _)| *it).collect();
        let partition_key = |it: &PendingIsrRemoval| (it.topic_id, it.index);
        let by_partition = due.chunk_by(|a, b| partition_key(a) == partition_key(b));
        by_partition
            .filter(|by_partition| by_partition.iter().any(|it| it.broker == broker))
            .flatten()
            .copied()
            .collect()
    }
}

/// Records that `broker` has applied the metadata up to `applied`. Then removes it from the ISRs
/// that it must leave, together with the replicas that were waiting for it.
pub(super) async fn remove_from_isr(active: Arc<ActiveController>, broker: BrokerId, applied: u64) {
    let removals = {
        let mut broker_offsets =
            active.broker_offsets.lock().unwrap_or_else(PoisonError::into_inner);
        broker_offsets.insert(broker, applied);
        let mut pending =
            active.pending_isr_removals.lock().unwrap_or_else(PoisonError::into_inner);
        pending.update(&active.node.state());
        pending.ready_with(broker, &broker_offsets)
    };
    if removals.is_empty() {
        return;
    }
    let outcome = active
        .control
        .decide(move |controller| controller.replication().remove_from_isr(&removals))
        .await;
    if let Err(error) = outcome {
        tracing::debug!(
            %broker,
            %error,
            "cannot remove the stopping broker from the ISR; will retry on its next heartbeat"
        );
    }
}

/// Returns the metadata offset that a broker has to confirm for all its pending removals.
pub(super) fn required_offset(active: &ActiveController, broker: BrokerId) -> u64 {
    let pending = active.pending_isr_removals.lock().unwrap_or_else(PoisonError::into_inner);
    let own = pending.due_since.iter().filter(|(it, _)| it.broker == broker);
    own.map(|(_, since)| *since).max().unwrap_or(0)
}

/// Records the removals that have become due, for the next heartbeat.
pub(super) fn refresh(active: &ActiveController) {
    active
        .pending_isr_removals
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .update(&active.node.state());
}
