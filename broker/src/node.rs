//! This node's identity and its read-only view of the cluster. It holds no service of a higher layer.

use std::sync::Arc;

use engine::{BrokerId, Now};
use world::{World, watch};

use crate::lifecycle::Lifecycle;
use crate::metadata::{AppliedMetadataOffset, Recent, State};
use crate::peer::PeerConnector;
use crate::quorum::Leadership;

/// The identity, environment and metadata view of this node.
pub(crate) struct Node {
    pub(crate) world: World,
    pub(crate) id: BrokerId,
    pub(crate) cluster_id: Arc<str>,
    pub(crate) lifecycle: Lifecycle,
    pub(crate) peers: PeerConnector,
    pub(crate) states: watch::Receiver<Arc<State>>,
    pub(crate) leaderships: watch::Receiver<Leadership>,
    pub(crate) applied: AppliedMetadataOffset,
    /// The latest metadata records, for nodes that fetch them from this one.
    pub(crate) recent: Arc<Recent>,
}

impl Node {
    pub(crate) fn now(&self) -> Now {
        Now { wall_ms: self.world.clock.wall_ms(), tick: self.world.clock.tick() }
    }

    /// The newest state.
    pub(crate) fn state(&self) -> Arc<State> {
        Arc::clone(&self.states.borrow())
    }

    /// To follow the state.
    pub(crate) fn states(&self) -> watch::Receiver<Arc<State>> {
        self.states.clone()
    }

    /// Who the active controller is, as far as this node knows.
    pub(crate) fn leadership(&self) -> Leadership {
        self.leaderships.borrow().clone()
    }

    /// To follow it.
    pub(crate) fn leaderships(&self) -> watch::Receiver<Leadership> {
        self.leaderships.clone()
    }

    /// Whom clients are told to be the controller: as in Kafka with KRaft, a broker that passes on what is the
    /// controller's, as every broker does. It is one of those that clients are told of, or they look for it in vain:
    /// the active controller may be no broker, or have yet to open its logs.
    pub(crate) fn advertised_controller(&self) -> BrokerId {
        let known = self.leadership().leader.unwrap_or(self.id);
        let image = &self.state().image;
        // The first live one, unless the known one is among them.
        image.live_brokers().map(|(id, _)| id).min_by_key(|id| *id != known).unwrap_or(known)
    }

    /// Where another node is reached: by the first listener that it has registered, or as the settings name
    /// the voters.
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
