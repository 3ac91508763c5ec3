//! This node's identity and its read-only view of the cluster. It does not depend on higher layers
//! of the broker, such as the replica manager.

use std::sync::Arc;
use std::time::Duration;

use broker_base::disk_stamps::DiskStamps;
use broker_base::health::Health;
use broker_base::ids::PartitionId;
use broker_base::lifecycle::Lifecycle;
use broker_base::metadata::{AppliedMetadataOffset, RecentChanges, State};
use broker_base::peer::{PeerConnector, PeerError, Purpose};
use broker_base::security::Security;
use client::connection::Connection;
use engine::{BrokerId, Now};
use wire::private::health::HealthReport;
use world::{TaskSupervisor, World, watch};

use crate::quorum::Leadership;

/// The identity, environment and metadata view of this node.
pub struct Node {
    pub world: World,
    pub id: BrokerId,
    pub cluster_id: Arc<str>,
    pub lifecycle: Lifecycle,
    pub supervisor: TaskSupervisor,
    pub health: Health,
    pub disk: Arc<DiskStamps>,
    pub peers: PeerConnector,
    pub security: Arc<Security>,
    pub states: watch::Receiver<Arc<State>>,
    pub leaderships: watch::Receiver<Leadership>,
    pub applied: AppliedMetadataOffset,
    /// The latest metadata records, for nodes that fetch them from this one.
    pub recent: Arc<RecentChanges>,
}

impl Node {
    pub fn now(&self) -> Now {
        Now { wall_ms: self.world.clock.wall_ms(), tick: self.world.clock.tick() }
    }

    /// Whether anything may be deleted for its age. A process that has not been told the cluster's
    /// time yet cannot know that its clock is right.
    pub fn may_expire(&self) -> bool {
        self.health.clock.cluster_wall_ms().is_some() || !self.state().image.compares_clocks()
    }

    /// Whether the log cleaner runs. It removes tombstones for their age.
    pub fn may_compact(&self) -> bool {
        self.state().settings.broker.cleaner_enable && self.may_expire()
    }

    /// Like [`Self::now`], for retention. Unless [`Self::may_expire`], nothing is old at this time.
    pub fn retention_time(&self) -> Now {
        let now = self.now();
        if self.may_expire() { now } else { Now { wall_ms: 0, ..now } }
    }

    /// Returns the latest metadata state.
    pub fn state(&self) -> Arc<State> {
        Arc::clone(&self.states.borrow())
    }

    /// The leader of a partition in the current metadata.
    pub fn leader_of(&self, id: PartitionId) -> Option<BrokerId> {
        self.state().image.topic_by_id(id.topic)?.partition(id.index)?.leader
    }

    /// Subscribes to metadata changes.
    pub fn states(&self) -> watch::Receiver<Arc<State>> {
        self.states.clone()
    }

    /// Returns the active controller, as far as this node knows.
    pub fn leadership(&self) -> Leadership {
        self.leaderships.borrow().clone()
    }

    /// Subscribes to changes of the active controller.
    pub fn leaderships(&self) -> watch::Receiver<Leadership> {
        self.leaderships.clone()
    }

    /// The controller id for Metadata responses. As in KRaft, any broker will do, because all of them forward
    /// requests. It must be a live broker: the active controller may be a dedicated one, or still be loading its
    /// logs.
    pub fn advertised_controller(&self) -> BrokerId {
        let preferred = self.leadership().leader.unwrap_or(self.id);
        let image = &self.state().image;
        // Prefer a healthy broker, and among those the active controller.
        image
            .live_brokers()
            .map(|(id, _)| id)
            .min_by_key(|id| (image.degradation(*id).is_some(), *id != preferred))
            .unwrap_or(preferred)
    }

    /// Whether this broker and the one with this ID both have racks, and different ones.
    pub fn is_in_other_rack(&self, state: &State, id: BrokerId) -> bool {
        let rack = state.image.broker(id).and_then(|it| it.rack.as_deref());
        rack.is_some_and(|rack| self.is_other_rack(state, rack))
    }

    /// Whether this broker has a rack, and `rack` names a different one.
    pub fn is_other_rack(&self, state: &State, rack: &str) -> bool {
        let own = state.image.broker(self.id).and_then(|it| it.rack.as_deref());
        !rack.is_empty() && own.is_some_and(|own| !own.is_empty() && own != rack)
    }

    /// Returns what the probes have measured.
    pub(crate) fn health_report(&self) -> HealthReport {
        let now = self.world.clock.tick();
        HealthReport {
            wall_ms: self.health.clock.machine_wall_ms(),
            disk: self.health.disk().stall(now),
            shards: self.health.shard_stall(now),
            peers: self.peers.reachability.stalls(now),
        }
    }

    /// Returns `klamm.broker.stall.timeout.ms`.
    pub fn stall_timeout(&self) -> Duration {
        Duration::from_millis(
            self.state().settings.broker.broker_stall_timeout_ms.unsigned_abs().into(),
        )
    }

    /// Opens a connection to another node.
    pub async fn connect(&self, id: BrokerId, purpose: Purpose) -> Result<Connection, PeerError> {
        let (host, port) = self.address_of(id).ok_or(PeerError::NoAddress)?;
        let connection = self.peers.connect(&host, port, purpose).await;
        if connection.is_err() {
            self.peers.reachability.on_failure(id);
        }
        Ok(connection?)
    }

    /// A node's first registered listener, or else its address in `controller.quorum.voters`.
    pub fn address_of(&self, node: BrokerId) -> Option<(String, u16)> {
        let state = self.state();
        let registered = state.image.broker(node).and_then(|broker| broker.listeners.first());
        if let Some(listener) = registered {
            return Some((listener.host.clone(), listener.port));
        }
        let voters = &state.settings.broker.controller_quorum_voters;
        let voter = voters.iter().find(|voter| voter.id == node.0)?;
        Some((voter.host.clone(), voter.port))
    }
}
