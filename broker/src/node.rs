//! This node's identity and its read-only view of the cluster. It does not depend on higher layers
//! of the broker, such as the replica manager.

use std::sync::Arc;
use std::time::Duration;

use client::connection::Connection;
use engine::{BrokerId, Now};
use wire::private::health::HealthReport;
use world::{TaskSupervisor, World, watch};

use crate::disk_stamps::DiskStamps;
use crate::health::Health;
use crate::ids::PartitionId;
use crate::lifecycle::Lifecycle;
use crate::metadata::{AppliedMetadataOffset, RecentChanges, State};
use crate::peer::{PeerConnector, PeerError, Purpose};
use crate::quorum::Leadership;
use crate::security::Security;

/// The identity, environment and metadata view of this node.
pub(crate) struct Node {
    pub(crate) world: World,
    pub(crate) id: BrokerId,
    pub(crate) cluster_id: Arc<str>,
    pub(crate) lifecycle: Lifecycle,
    pub(crate) supervisor: TaskSupervisor,
    pub(crate) health: Health,
    pub(crate) disk: Arc<DiskStamps>,
    pub(crate) peers: PeerConnector,
    pub(crate) security: Arc<Security>,
    pub(crate) states: watch::Receiver<Arc<State>>,
    pub(crate) leaderships: watch::Receiver<Leadership>,
    pub(crate) applied: AppliedMetadataOffset,
    /// The latest metadata records, for nodes that fetch them from this one.
    pub(crate) recent: Arc<RecentChanges>,
}

impl Node {
    pub(crate) fn now(&self) -> Now {
        Now { wall_ms: self.world.clock.wall_ms(), tick: self.world.clock.tick() }
    }

    /// Whether anything may be deleted for its age. A process that has not been told the cluster's
    /// time yet cannot know that its clock is right.
    pub(crate) fn may_expire(&self) -> bool {
        self.health.clock.cluster_wall_ms().is_some() || !self.state().image.compares_clocks()
    }

    /// Whether the log cleaner runs. It removes tombstones for their age.
    pub(crate) fn may_compact(&self) -> bool {
        self.state().settings.broker.cleaner_enable && self.may_expire()
    }

    /// Like [`Self::now`], for retention. Unless [`Self::may_expire`], nothing is old at this time.
    pub(crate) fn retention_time(&self) -> Now {
        let now = self.now();
        if self.may_expire() { now } else { Now { wall_ms: 0, ..now } }
    }

    /// Returns the latest metadata state.
    pub(crate) fn state(&self) -> Arc<State> {
        Arc::clone(&self.states.borrow())
    }

    /// The leader of a partition in the current metadata.
    pub(crate) fn leader_of(&self, id: PartitionId) -> Option<BrokerId> {
        self.state().image.topic_by_id(id.topic)?.partition(id.index)?.leader
    }

    /// Subscribes to metadata changes.
    pub(crate) fn states(&self) -> watch::Receiver<Arc<State>> {
        self.states.clone()
    }

    /// Returns the active controller, as far as this node knows.
    pub(crate) fn leadership(&self) -> Leadership {
        self.leaderships.borrow().clone()
    }

    /// Subscribes to changes of the active controller.
    pub(crate) fn leaderships(&self) -> watch::Receiver<Leadership> {
        self.leaderships.clone()
    }

    /// The controller id for Metadata responses. As in KRaft, any broker will do, because all of them forward
    /// requests. It must be a live broker: the active controller may be a dedicated one, or still be loading its
    /// logs.
    pub(crate) fn advertised_controller(&self) -> BrokerId {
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
    pub(crate) fn is_in_other_rack(&self, state: &State, id: BrokerId) -> bool {
        let rack = state.image.broker(id).and_then(|it| it.rack.as_deref());
        rack.is_some_and(|rack| self.is_other_rack(state, rack))
    }

    /// Whether this broker has a rack, and `rack` names a different one.
    pub(crate) fn is_other_rack(&self, state: &State, rack: &str) -> bool {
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
    pub(crate) fn stall_timeout(&self) -> Duration {
        Duration::from_millis(
            self.state().settings.broker.broker_stall_timeout_ms.unsigned_abs().into(),
        )
    }

    /// Opens a connection to another node.
    pub(crate) async fn connect(
        &self,
        id: BrokerId,
        purpose: Purpose,
    ) -> Result<Connection, PeerError> {
        let (host, port) = self.address_of(id).ok_or(PeerError::NoAddress)?;
        let connection = self.peers.connect(&host, port, purpose).await;
        if connection.is_err() {
            self.peers.reachability.on_failure(id);
        }
        Ok(connection?)
    }

    /// A node's first registered listener, or else its address in `controller.quorum.voters`.
    pub(crate) fn address_of(&self, node: BrokerId) -> Option<(String, u16)> {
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
