//! Broker registrations.

use std::sync::Arc;

use config::Listener;

use super::Image;
use crate::ids::BrokerId;
use crate::metadata::features::SupportedFeature;

/// A registered broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broker {
    /// Grows with every registration of any broker; requests that carry an older one are fenced.
    pub epoch: i64,
    /// Chosen by the process at its start.
    pub incarnation: wire::Uuid,
    /// Chosen when its log directory was made: another one is another disk, without the old one's logs.
    pub directory: wire::Uuid,
    /// Where it is reached, by listener name.
    pub listeners: Vec<Listener>,
    /// Where it runs.
    pub rack: Option<Arc<str>>,
    /// Which levels of which features it can go along with.
    pub features: Vec<SupportedFeature>,
    /// Whether it may neither lead nor be in sync.
    pub fenced: bool,
    /// Whether it is about to stop: it joins no in-sync replicas, and leads only what nobody else can.
    pub in_controlled_shutdown: bool,
    /// Whether new replicas are placed elsewhere.
    pub cordoned: bool,
    /// Whether it is there for the quorum alone: it holds no replica, and clients do not hear of it.
    pub is_controller_only: bool,
}

impl Image {
    /// A broker.
    pub fn broker(&self, id: BrokerId) -> Option<&Arc<Broker>> {
        self.brokers.get(&id)
    }

    /// Whether a broker may begin to lead, and join the in-sync replicas: it is there, and not about to stop.
    pub fn is_active(&self, id: BrokerId) -> bool {
        self.broker(id).is_some_and(|broker| !broker.fenced && !broker.in_controlled_shutdown)
    }

    /// All registered brokers, by id.
    pub fn brokers(&self) -> impl Iterator<Item = (BrokerId, &Arc<Broker>)> {
        self.brokers.iter().map(|(id, broker)| (*id, broker))
    }

    /// The brokers that may lead, by id.
    pub fn live_brokers(&self) -> impl Iterator<Item = (BrokerId, &Arc<Broker>)> {
        self.brokers().filter(|(_, broker)| !broker.fenced && !broker.is_controller_only)
    }

    /// The newest epoch of any broker, also of one that is gone.
    pub fn last_broker_epoch(&self) -> i64 {
        self.last_broker_epoch
    }
}
