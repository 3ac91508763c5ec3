//! Sends requests to the active controller. A channel and its connection stay on one thread.

use std::sync::Arc;
use std::time::Duration;

use broker_base::peer::{PeerError, Purpose};
use client::connection::Connection;
use engine::BrokerId;
use wire::Request;
use world::watch;

use crate::controller::{ActiveController, ControllerRequest};
use crate::peer_connections::{ConnectionKey, PeerConnections};
use crate::quorum::Leadership;

/// The reason why a request got no response.
#[derive(Debug, thiserror::Error)]
pub enum ChannelError {
    /// An election is in progress, or the quorum has no majority.
    #[error("no active controller is known")]
    NoController,
    #[error(transparent)]
    Client(#[from] client::Error),
}

/// Calls the controller directly if it is active on this node, and otherwise over a cached
/// connection.
pub struct ControllerChannel {
    local: Arc<ActiveController>,
    connections: PeerConnections,
}

impl ControllerChannel {
    pub fn new(local: &Arc<ActiveController>) -> Self {
        Self { local: Arc::clone(local), connections: PeerConnections::new(&local.node) }
    }

    /// Sends a request without retrying. The caller checks the response's error code, because the
    /// controller may have changed.
    pub async fn send<R: ControllerRequest>(
        &self,
        request: R,
        timeout: Duration,
    ) -> Result<R::Response, ChannelError> {
        if self.local.node.leadership().is_active {
            return Ok(request.handle(&self.local).await);
        }
        self.send_remote(&request, timeout).await
    }

    /// Completes when the quorum has a leader and nothing shows that this node's disk is a copy.
    /// Otherwise the node stops. `advertised` is its first listener.
    pub async fn check_disk(&self, advertised: Option<&config::Listener>) {
        self.local.quorum.check_disk(advertised.map(|it| (it.host.clone(), it.port))).await;
    }

    /// Sends a request that has no local equivalent, such as an Envelope.
    pub async fn forward<R: Request>(
        &self,
        request: &R,
        timeout: Duration,
    ) -> Result<R::Response, ChannelError> {
        self.send_remote(request, timeout).await
    }

    async fn send_remote<R: Request>(
        &self,

        request: &R,
        timeout: Duration,
    ) -> Result<R::Response, ChannelError> {
        let mut leaderships = self.local.node.leaderships();
        let leader = leaderships.borrow_and_update().leader.ok_or(ChannelError::NoController)?;
        // Inter-broker APIs are not advertised, so the version is not negotiated.
        let version = *R::API_KEY.versions().end();
        let response = async {
            Ok(self.connection(leader).await?.send_with_version(request, version, timeout).await?)
        };
        // An isolated controller may never respond, so stop waiting when the leader changes.
        tokio::select! {
            biased;
            response = response => response,
            () = leader_changed(&mut leaderships, leader) => {
                self.connections.retain(|key| key.broker != leader);
                Err(ChannelError::NoController)
            }
        }
    }

    /// Returns a connection to the active controller on another node.
    async fn connection(&self, leader: BrokerId) -> Result<Connection, ChannelError> {
        self.connections.retain(|key| key.broker == leader);
        let connection =
            self.connections.get(ConnectionKey::new(leader, Purpose::Controller)).await;
        connection.map_err(|error| match error {
            PeerError::NoAddress => ChannelError::NoController,
            PeerError::Client(error) => error.into(),
        })
    }
}

/// Completes when `leader` is no longer the active controller.
async fn leader_changed(leaderships: &mut watch::Receiver<Leadership>, leader: BrokerId) {
    while leaderships.borrow_and_update().leader == Some(leader) {
        if leaderships.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
}
