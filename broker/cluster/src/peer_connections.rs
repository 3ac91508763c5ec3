//! Caches connections to other brokers, for request and response traffic. A cache stays on one thread.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use broker_base::peer::{PeerError, Purpose};
use client::connection::Connection;
use engine::BrokerId;
use tokio::sync::Mutex;
use wire::{ApiKey, Request};

use crate::node::Node;

/// How often a waiting caller checks that its destination is still the leader.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Identifies a cached connection. A slow request delays later ones on the same connection, so
/// callers use different keys for unrelated traffic.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConnectionKey {
    pub broker: BrokerId,
    pub purpose: Purpose,
    /// Set if the connection carries only this API.
    pub api: Option<ApiKey>,
    /// Distinguishes connections that are otherwise alike.
    pub index: usize,
}

impl ConnectionKey {
    /// The single connection to a broker for a purpose.
    pub fn new(broker: BrokerId, purpose: Purpose) -> Self {
        Self { broker, purpose, api: None, index: 0 }
    }
}

/// A cached connection, if one was opened. The lock is held while connecting.
type CachedConnection = Rc<Mutex<Option<Connection>>>;

/// Connections that are opened on first use, and again after they close.
pub struct PeerConnections {
    node: Arc<Node>,
    slots: RefCell<BTreeMap<ConnectionKey, CachedConnection>>,
}

impl PeerConnections {
    pub fn new(node: &Arc<Node>) -> Self {
        Self { node: Arc::clone(node), slots: RefCell::default() }
    }

    /// Returns an open connection.
    pub async fn get(&self, key: ConnectionKey) -> Result<Connection, PeerError> {
        let slot = Rc::clone(self.slots.borrow_mut().entry(key).or_default());
        let mut slot = slot.lock().await;
        if let Some(connection) = slot.as_ref().filter(|it| !it.is_closed()) {
            return Ok(connection.clone());
        }
        Ok(slot.insert(self.node.connect(key.broker, key.purpose).await?).clone())
    }

    /// Sends a request once. After a failure, all connections to that broker for the same purpose and API are reopened:
    /// they are probably dead too, and each would cost a timeout.
    pub async fn send<R: Request>(
        &self,
        key: ConnectionKey,
        request: &R,
        timeout: Duration,
    ) -> Result<R::Response, PeerError> {
        let connection = self.get(key).await?;
        // Some inter-broker APIs are not advertised in ApiVersions, so fall back to the oldest
        // version.
        let version = connection.version::<R>(i16::MAX).unwrap_or(*R::VERSIONS.start());
        let response = connection.send_with_version(request, version, timeout).await;
        if response.is_err() {
            self.node.peers.reachability.on_failure(key.broker);
            self.retain(|other| ConnectionKey { index: key.index, ..*other } != key);
        }
        Ok(response?)
    }

    /// Drops the connections for which `keep` returns `false`. Each closes when its requests have
    /// ended.
    pub fn retain(&self, keep: impl Fn(&ConnectionKey) -> bool) {
        self.slots.borrow_mut().retain(|key, _| keep(key));
    }
}

/// Waits for a response from a partition's leader. Returns `None` once the partition has another leader, or none.
pub async fn while_leader<T>(
    node: &Node,
    partition: PartitionId,
    leader: BrokerId,
    response: impl Future<Output = T>,
) -> Option<T> {
    let replaced = async {
        while node.leader_of(partition) == Some(leader) {
            node.world.clock.sleep(LEADER_CHECK_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        response = response => Some(response),
        () = replaced => None,
    }
}
