//! Opens every connection from this node to another node of the cluster, and keeps the peers'
//! addresses and reachability.

mod addresses;
mod reachability;

use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use client::connection::Connection;
use engine::BrokerId;
use world::World;

use self::addresses::KnownAddresses;
pub use self::reachability::Link;
use self::reachability::Reachability;
use crate::security::Security;

const WARNING_INTERVAL_SECONDS: u64 = 30;

/// What a connection is used for. Determines its client id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    /// Requests to and from the active controller.
    Controller,
    Replication,
    Quorum,
    MetadataFetch,
    GroupLag,
    SchemaRegistry,
    /// Share state, dead letters and lag.
    ShareGroups,
    /// Transaction markers and partition verification.
    Transactions,
    /// The progress of mirrors, and the group offsets that they copy.
    Mirrors,
    /// The probes of `watchdog`.
    Health,
}

impl Purpose {
    const ALL: [Self; 10] = [
        Self::Replication,
        Self::Controller,
        Self::Quorum,
        Self::MetadataFetch,
        Self::GroupLag,
        Self::SchemaRegistry,
        Self::ShareGroups,
        Self::Transactions,
        Self::Mirrors,
        Self::Health,
    ];

    /// Returns the prefix and suffix that surround the node id in the client id.
    fn client_id_affixes(self) -> (&'static str, &'static str) {
        match self {
            Self::Controller => ("broker-", ""),
            Self::Replication => ("replica-", ""),
            Self::Quorum => ("klamm-quorum-", ""),
            Self::MetadataFetch => ("klamm-observer-", ""),
            Self::Transactions => ("broker-", "-txn"),
            Self::ShareGroups => ("broker-", "-share"),
            Self::SchemaRegistry => ("broker-", "-schemas"),
            Self::Mirrors => ("broker-", "-mirror"),
            Self::GroupLag => ("broker-", "-lag"),
            Self::Health => ("broker-", "-health"),
        }
    }
}

/// Why a request to another node has no response.
#[derive(Debug, thiserror::Error)]
pub enum PeerError {
    #[error("its address is not known")]
    NoAddress,
    #[error(transparent)]
    Client(#[from] client::Error),
}

/// Connects to other nodes on behalf of this one.
#[derive(Clone)]
pub struct PeerConnector {
    world: World,
    node: BrokerId,
    security: Arc<Security>,
    last_warning_period: Arc<AtomicU64>,
    pub reachability: Arc<Reachability>,
}

impl PeerConnector {
    pub fn new(world: World, node: BrokerId, security: Arc<Security>) -> Self {
        let world = World { net: Arc::new(KnownAddresses::new(world.clone())), ..world };
        Self {
            world,
            node,
            security,
            last_warning_period: Arc::default(),
            reachability: Arc::default(),
        }
    }

    pub async fn connect(
        &self,
        host: &str,
        port: u16,
        purpose: Purpose,
    ) -> Result<Connection, client::Error> {
        let (prefix, suffix) = purpose.client_id_affixes();
        let client_id = format!("{prefix}{}{suffix}", self.node);
        let result = Connection::open_with(
            &self.world,
            host,
            port,
            &client_id,
            &self.security.inter_node_security(),
        )
        .await;
        if let Err(error @ client::Error::Authentication { .. }) = &result {
            // Callers retry without logging, but an authentication failure needs an administrator,
            // so warn periodically.
            let period = self.world.clock.tick().as_secs() / WARNING_INTERVAL_SECONDS + 1;
            if self.last_warning_period.swap(period, Ordering::Relaxed) != period {
                tracing::warn!(%error, "cannot connect to a node of this cluster");
            }
        }
        result
    }

    /// Whether the host refuses TCP connections to the port. Sends no data.
    pub async fn is_refused(&self, host: &str, port: u16) -> bool {
        let opened = self.world.net.connect(host, port).await;
        opened.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
    }
}

/// Parses the node id from a client id in the format of [`PeerConnector::connect`]. Any client can
/// send such an id, so this does not authenticate the node.
pub fn node_of_client_id(id: &str) -> Option<BrokerId> {
    Purpose::ALL.into_iter().find_map(|purpose| {
        let (prefix, suffix) = purpose.client_id_affixes();
        id.strip_prefix(prefix)?.strip_suffix(suffix)?.parse().ok().map(BrokerId)
    })
}
