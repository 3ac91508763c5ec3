//! Broker registrations.

use std::collections::BTreeMap;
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
    pub process_id: wire::Uuid,
    /// The ID of the log directory, generated when it was created. A different ID means a different
    /// disk, without the previous logs.
    pub directory: wire::Uuid,
    /// The advertised listeners.
    pub listeners: Vec<Listener>,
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
    pub(super) fn register_broker(&mut self, id: BrokerId, broker: &Broker) {
        if self.registered_broker(id, broker.epoch).is_err() {
            self.set_degradation(id, None);
        }
        self.last_broker_epoch = self.last_broker_epoch.max(broker.epoch);
        Arc::make_mut(&mut self.brokers).insert(id, Arc::new(broker.clone()));
    }

    pub(super) fn unregister_broker(&mut self, id: BrokerId, epoch: i64) {
        if self.registered_broker(id, epoch).is_ok() {
            Arc::make_mut(&mut self.brokers).remove(&id);
            self.set_drain(id, None);
            self.set_scaling(id, None);
            self.set_degradation(id, None);
        }
    }

    /// Returns the broker if it is registered with this epoch.
    pub(in crate::metadata) fn registered_broker(
        &self,
        id: BrokerId,
        epoch: i64,
    ) -> Result<&Broker, UnknownBroker> {
        let broker = self.broker(id).filter(|broker| broker.epoch == epoch);
        broker.map(|broker| &**broker).ok_or(UnknownBroker { id, epoch })
    }

    /// Returns a broker's registration.
    pub fn broker(&self, id: BrokerId) -> Option<&Arc<Broker>> {
        self.brokers.get(&id)
    }

    /// Whether a broker is unfenced and not shutting down.
    pub fn is_running(&self, id: BrokerId) -> bool {
        self.broker(id).is_some_and(|broker| !broker.fenced && !broker.in_controlled_shutdown)
    }

    /// Whether others can rely on a broker: it is running and not degraded.
    pub fn is_active(&self, id: BrokerId) -> bool {
        self.is_running(id) && self.degradation(id).is_none()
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

/// The broker is not registered, or has a different epoch.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("broker {id} is not registered with epoch {epoch}")]
pub struct UnknownBroker {
    pub id: BrokerId,
    /// The broker epoch in the request.
    pub epoch: i64,
}

/// A broker's replica and leader counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BrokerLoad {
    /// The number of partitions that the broker leads.
    pub leaders: usize,
    /// The number of replicas on the broker.
    pub replicas: usize,
    /// The number of those replicas that are in sync.
    pub in_sync: usize,
    /// The number of those replicas that have yet to catch up ([`super::Partition::is_lagging`]).
    pub lagging: usize,
    /// The number of partitions for which the broker is the preferred leader.
    pub preferred: usize,
    /// The number of those partitions that it leads.
    pub preferred_led: usize,
}

/// Computes the load of every broker that has replicas.
pub fn broker_loads(image: &Image) -> BTreeMap<BrokerId, BrokerLoad> {
    let mut loads: BTreeMap<BrokerId, BrokerLoad> = BTreeMap::new();
    for partition in image.topics().flat_map(|topic| &topic.partitions) {
        for (position, id) in partition.replicas.iter().enumerate() {
            let load = loads.entry(*id).or_default();
            let is_leader = usize::from(partition.leader == Some(*id));
            load.replicas += 1;
            load.leaders += is_leader;
            load.in_sync += usize::from(partition.isr.contains(id));
            load.lagging += usize::from(partition.is_lagging(*id));
            if position == 0 {
                load.preferred += 1;
                load.preferred_led += is_leader;
            }
        }
    }
    loads
}
