//! Drains, the disruption lease and balancing requests.

use std::sync::Arc;

use super::Image;
use crate::ids::BrokerId;

/// What a broker is asked to give away.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Drain {
    /// What it leads, until it is restarted. It stays in sync.
    Leadership,
    /// What it leads and what it holds, also over restarts.
    All,
}

/// Leave to take one broker out of service for a while: there is one such lease in the whole cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lease {
    /// Who may be disrupted.
    pub broker: BrokerId,
    /// Who may do so.
    pub holder: Arc<str>,
    /// How long it lasts from its last renewal on, by the active controller's clock.
    pub ttl_ms: i64,
}

impl Image {
    pub(super) fn set_drain(&mut self, id: BrokerId, drain: Option<Drain>) {
        match drain.filter(|_| self.brokers.contains_key(&id)) {
            Some(drain) => {
                Arc::make_mut(&mut self.drains).insert(id, drain);
            }
            None if self.drains.contains_key(&id) => {
                Arc::make_mut(&mut self.drains).remove(&id);
            }
            None => {}
        }
    }

    /// What a broker gives away, if anything.
    pub fn drain(&self, id: BrokerId) -> Option<Drain> {
        self.drains.get(&id).copied()
    }

    /// The brokers that give something away, by id.
    pub fn drains(&self) -> impl Iterator<Item = (BrokerId, Drain)> {
        self.drains.iter().map(|(id, drain)| (*id, *drain))
    }

    /// The disruption lease, if somebody has it.
    pub fn lease(&self) -> Option<&Arc<Lease>> {
        self.lease.as_ref()
    }

    /// Whether the balancer is to run until nothing is left to do.
    pub fn is_balance_requested(&self) -> bool {
        self.is_balance_requested
    }
}
