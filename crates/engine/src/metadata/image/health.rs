//! The nodes that run but do not work.

use std::sync::Arc;

use wire::private::health::DegradedReason;

use super::{Broker, Image, Partition};
use crate::ids::BrokerId;

/// The state of a degraded node. It ends when the node registers a new process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Degradation {
    /// Why the node is degraded.
    pub reason: DegradedReason,
    /// How often it was degraded again soon after it had returned.
    pub relapses: u8,
}

impl Image {
    pub(super) fn set_degradation(&mut self, id: BrokerId, degradation: Option<Degradation>) {
        match degradation {
            Some(degradation) if self.brokers.contains_key(&id) => {
                Arc::make_mut(&mut self.degradations).insert(id, degradation);
            }
            _ if self.degradations.contains_key(&id) => {
                Arc::make_mut(&mut self.degradations).remove(&id);
            }
            _ => {}
        }
    }

    /// Returns the node's degradation, if it has one.
    pub fn degradation(&self, id: BrokerId) -> Option<Degradation> {
        self.degradations.get(&id).copied()
    }

    /// Returns all degradations, in node ID order.
    pub fn degradations(&self) -> impl Iterator<Item = (BrokerId, Degradation)> {
        self.degradations.iter().map(|(id, degradation)| (*id, *degradation))
    }

    /// Whether there are several nodes, whose clocks can be compared.
    pub fn compares_clocks(&self) -> bool {
        self.brokers.len() > 1
    }

    /// Returns the live brokers, without the degraded ones that lead nothing. Clients send some
    /// requests to every broker that they know of, and fail if one does not respond.
    pub fn brokers_for_clients(&self) -> impl Iterator<Item = (BrokerId, &Arc<Broker>)> {
        let leads = |id: BrokerId| {
            self.topics().flat_map(|topic| &topic.partitions).any(|it| it.leader == Some(id))
        };
        self.live_brokers().filter(move |(id, _)| self.degradation(*id).is_none() || leads(*id))
    }

    /// Whether a broker may join a partition's ISR. A degraded one may only if the partition cannot
    /// commit without it. `min_isr` is the topic's `min.insync.replicas`.
    pub fn may_join_isr(&self, id: BrokerId, partition: &Partition, min_isr: usize) -> bool {
        let is_needed = || partition.isr.len() < partition.effective_min_isr(min_isr);
        self.is_running(id) && (self.degradation(id).is_none() || is_needed())
    }
}
