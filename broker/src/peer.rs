//! Opens every connection from this node to another node of the cluster.

use std::io::ErrorKind;

use client::connection::Connection;
use engine::BrokerId;
use world::World;

/// What a connection is used for. Determines its client id.
#[derive(Clone, Copy)]
pub(crate) enum Purpose {
    /// Requests to and from the active controller.
    Controller,
    Replication,
    Quorum,
    MetadataFetch,
    GroupLag,
}

/// Connects to other nodes on behalf of this one.
#[derive(Clone)]
pub(crate) struct PeerConnector {
    world: World,
    node: BrokerId,
}

impl PeerConnector {
    pub(crate) fn new(world: World, node: BrokerId) -> Self {
        Self { world, node }
    }

    pub(crate) async fn connect(
        &self,
        host: &str,
        port: u16,
        purpose: Purpose,
    ) -> Result<Connection, client::Error> {
        let node = self.node;
        let client_id = match purpose {
            Purpose::Controller => format!("broker-{node}"),
            Purpose::Replication => format!("replica-{node}"),
            Purpose::Quorum => format!("klamm-quorum-{node}"),
            Purpose::MetadataFetch => format!("klamm-observer-{node}"),
            Purpose::GroupLag => format!("broker-{node}-lag"),
        };
        Connection::open(&self.world, host, port, &client_id).await
    }

    /// Whether the host refuses TCP connections to the port. Sends no data.
    pub(crate) async fn is_refused(&self, host: &str, port: u16) -> bool {
        let opened = self.world.net.connect(host, port).await;
        opened.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
    }
}
