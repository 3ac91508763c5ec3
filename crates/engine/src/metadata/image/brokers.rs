//! Broker registrations.

use std::sync::Arc;

use config::Listener;

use super::Image;
use crate::ids::BrokerId;
use crate::metadata::features::SupportedFeature;

/// A registered broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broker {
    /// The broker epoch, which increases with every registration in the cluster. Requests with an
    /// older epoch are rejected.
    pub epoch: i64,
    /// The ID of the broker's process, generated at startup.
    pub incarnation: wire::Uuid,
    /// The ID of the log directory, generated when it was created. A different ID means a different
    /// disk, without the previous logs.
    pub directory: wire::Uuid,
    /// The advertised listeners.
    pub listeners: Vec<Listener>,
    /// The broker's rack.
    pub rack: Option<Arc<str>>,
    /// The feature levels that the broker supports.
    pub features: Vec<SupportedFeature>,
    /// Whether the broker is fenced, and so may neither lead nor be in an ISR.
    pub fenced: bool,
    /// Whether the broker is shutting down. It then joins no ISR, and leads only partitions that no
    /// other broker can.
    pub in_controlled_shutdown: bool,
    /// Whether the broker is excluded from new replica assignments.
    pub cordoned: bool,
    /// Whether the node is a dedicated controller, which has no replicas and is hidden from
    /// clients.
    pub is_controller_only: bool,
}

impl Image {
    /// Returns a broker's registration.
    pub fn broker(&self, id: BrokerId) -> Option<&Arc<Broker>> {
        self.brokers.get(&id)
    }

    /// Whether a broker may become a leader or join an ISR: it is unfenced and not shutting down.
    pub fn is_active(&self, id: BrokerId) -> bool {
        self.broker(id).is_some_and(|broker| !broker.fenced && !broker.in_controlled_shutdown)
    }

    /// Returns all registered brokers, in ID order.
    pub fn brokers(&self) -> impl Iterator<Item = (BrokerId, &Arc<Broker>)> {
        self.brokers.iter().map(|(id, broker)| (*id, broker))
    }

    /// Returns the unfenced brokers other than dedicated controllers, in ID order.
    pub fn live_brokers(&self) -> impl Iterator<Item = (BrokerId, &Arc<Broker>)> {
        self.brokers().filter(|(_, broker)| !broker.fenced && !broker.is_controller_only)
    }

    /// Returns the highest broker epoch ever assigned, including to unregistered brokers.
    pub fn last_broker_epoch(&self) -> i64 {
        self.last_broker_epoch
    }
}
