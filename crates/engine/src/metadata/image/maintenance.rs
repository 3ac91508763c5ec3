//! Drains, brokers that are being added or removed, the disruption lease and balancing requests.

use std::sync::Arc;

use wire::private::Scaling;

use super::Image;
use crate::ids::BrokerId;
use crate::metadata::record::Record;

/// The kind of drain: what is moved off a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Drain {
    /// Only leaderships, until the broker restarts. Its replicas stay in sync.
    Leadership,
    /// Leaderships and replicas. This drain survives restarts.
    All,
}

/// The disruption lease: temporary permission to take one broker out of service. A cluster has at
/// most one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lease {
    /// The broker that may be disrupted.
    pub broker: BrokerId,
    /// The name of the lease holder.
    pub holder: Arc<str>,
    /// The lease duration from its last renewal, measured by the active controller's clock.
    pub ttl_ms: i64,
}

impl Image {
    pub(super) fn set_drain(&mut self, id: BrokerId, drain: Option<Drain>) {
        match drain {
            Some(drain) if self.brokers.contains_key(&id) => {
                Arc::make_mut(&mut self.drains).insert(id, drain);
            }
            _ if self.drains.contains_key(&id) => {
                Arc::make_mut(&mut self.drains).remove(&id);
            }
            _ => {}
        }
    }

    pub(super) fn set_scaling(&mut self, id: BrokerId, scaling: Option<Scaling>) {
        let scalings = Arc::make_mut(&mut self.scalings);
        match scaling {
            Some(scaling) if self.brokers.contains_key(&id) => scalings.insert(id, scaling),
            _ => scalings.remove(&id),
        };
    }

    /// Returns whether a broker is being added or removed.
    pub fn scaling(&self, id: BrokerId) -> Option<Scaling> {
        self.scalings.get(&id).copied()
    }

    /// Returns the brokers that are being added or removed, in ID order.
    pub fn scalings(&self) -> impl Iterator<Item = (BrokerId, Scaling)> {
        self.scalings.iter().map(|(id, scaling)| (*id, *scaling))
    }

    /// Returns the record that changes a broker's state, unless it has that state.
    pub(in crate::metadata) fn scaling_record(
        &self,
        id: BrokerId,
        scaling: Option<Scaling>,
    ) -> Option<Record> {
        (self.scaling(id) != scaling).then_some(Record::Scaling { id, scaling })
    }

    /// Returns the broker's drain, if it has one.
    pub fn drain(&self, id: BrokerId) -> Option<Drain> {
        self.drains.get(&id).copied()
    }

    /// Returns all drains, in broker ID order.
    pub fn drains(&self) -> impl Iterator<Item = (BrokerId, Drain)> {
        self.drains.iter().map(|(id, drain)| (*id, *drain))
    }

    /// Returns the disruption lease, if it is held.
    pub fn lease(&self) -> Option<&Arc<Lease>> {
        self.lease.as_ref()
    }

    /// Whether the balancer was asked to run until the cluster is balanced.
    pub fn is_balance_requested(&self) -> bool {
        self.is_balance_requested
    }
}
