//! The active controller: its event queue, its in-memory state, the requests it answers and its background tasks.
//!
//! Every node has an [`ActiveController`], which acts only while the node leads the metadata quorum. The engine
//! makes the decisions. Brokers send their requests through `controller_client`.

mod balance;
mod create_topics;
mod event_queue;
mod fenced;
mod leases;
mod pending_isr_removals;
mod reassignments;
mod requests;
mod sessions;
mod settle;
mod stopping_brokers;
mod tiers;
mod unclean_recovery;
mod voters;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use engine::BrokerId;
use engine::metadata::LeaseClock;
use wire::Request;
use world::tasks::spawn_local;

use self::event_queue::{EventQueue, EventQueueRef};
use self::fenced::Fenced;
use self::pending_isr_removals::PendingIsrRemovals;
use self::sessions::HeartbeatTracker;
use crate::memory::MetadataBudget;
use crate::node::Node;
use crate::quorum::{Quorum, QuorumRef};

pub(crate) use balance::{LocalSizes, partition_sizes};
pub(crate) use leases::{ACQUIRE, RELEASE, RENEW};
pub(crate) use requests::session_told;
pub(crate) use sessions::{LocalShards, connection_lost};
pub(crate) use settle::settle;
pub(crate) use stopping_brokers::holder;
pub(crate) use unclean_recovery::{LocalLogs, elect_unclean};
pub(crate) use voters::voters;

/// What brokers ask of the active controller.
pub(crate) trait Ask: Request + Sized {
    /// Answers it on the node that is the active controller.
    fn answer(self, active: &Arc<ActiveController>) -> impl Future<Output = Self::Response>;
}

/// The controller of this node, with the state that is not stored in the metadata log.
pub(crate) struct ActiveController {
    pub(crate) node: Arc<Node>,
    pub(crate) control: EventQueueRef,
    pub(crate) quorum: QuorumRef,
    pub(crate) metadata_budget: MetadataBudget,
    /// Whether topic names that differ only in case would share a directory.
    ignores_case: bool,
    heartbeats: HeartbeatTracker,
    /// When the disruption lease expires.
    lease_clock: Mutex<LeaseClock>,
    /// The metadata offset in each broker's last heartbeat.
    broker_offsets: Mutex<BTreeMap<BrokerId, u64>>,
    departures: Mutex<PendingIsrRemovals>,
    fenced: Mutex<Fenced>,
    /// When each stopping broker last requested the disruption lease.
    stoppers: Mutex<BTreeMap<BrokerId, Duration>>,
}

impl ActiveController {
    /// Creates the controller and starts its event queue on this thread.
    pub(crate) fn start(
        node: Arc<Node>,
        quorum: Quorum,
        quorum_ref: QuorumRef,
        ignores_case: bool,
    ) -> Arc<Self> {
        let metadata_budget = MetadataBudget::new(&*node.world.disk);
        let (queue, control) = EventQueue::new(quorum, node.states(), metadata_budget);
        spawn_local(queue.run());
        Arc::new(Self {
            node,
            control,
            quorum: quorum_ref,
            metadata_budget,
            ignores_case,
            heartbeats: HeartbeatTracker::default(),
            lease_clock: Mutex::default(),
            broker_offsets: Mutex::default(),
            departures: Mutex::default(),
            fenced: Mutex::default(),
            stoppers: Mutex::default(),
        })
    }

    /// Starts the background tasks. `longest_session` returns the longest session timeout that an earlier
    /// controller may have granted.
    pub(crate) fn spawn_tasks(
        self: &Arc<Self>,
        longest_session: impl Fn() -> Duration + 'static,
        local: impl LocalSizes + LocalLogs + LocalShards + Clone + 'static,
    ) {
        spawn_local(sessions::watch_sessions(Arc::clone(self), longest_session, local.clone()));
        spawn_local(leases::watch_lease(Arc::clone(self)));
        spawn_local(settle::settle_as_controller(Arc::clone(self)));
        spawn_local(reassignments::carry_on_moves(Arc::clone(self)));
        spawn_local(unclean_recovery::run(Arc::clone(self), local.clone()));
        spawn_local(balance::carry_on_balance(Arc::clone(self), local));
        spawn_local(balance::return_leaders(Arc::clone(self)));
    }

    /// The metadata offset in each broker's last heartbeat.
    pub(crate) fn broker_offsets(&self) -> BTreeMap<BrokerId, u64> {
        self.broker_offsets.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}
