//! The active controller: its event queue, its in-memory state, the requests it answers and its
//! background tasks.
//!
//! Every node has an [`ActiveController`], which acts only while the node leads the metadata
//! quorum. The `engine` crate computes the metadata changes. Brokers send their requests through
//! `controller_client`.

mod balance;
mod create_topics;
mod deleted_topics;
mod event_queue;
mod fenced;
mod handovers;
mod health;
mod leases;
mod loads;
mod min_isr;
mod pending_handovers;
mod pending_isr_removals;
mod reassignments;
mod requests;
mod sessions;
mod stopping_brokers;
mod tiers;
mod unclean_recovery;
mod voters;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use broker_base::memory::MetadataBudget;
use broker_base::metrics::Counter;
use engine::BrokerId;
use engine::metadata::{Capacities, Disks, LeaseClock};
pub use handovers::LocalLeaders;
pub use loads::{LocalSizes, measure_loads, measure_space};
pub use min_isr::apply_min_isr;
pub(crate) use requests::{granted_session_timeout, nearly_full_field};
pub use sessions::connection_lost;
pub(crate) use stopping_brokers::lease_holder;
pub use unclean_recovery::{LocalLogs, elect_unclean};
pub use voters::voters;
use wire::Request;

use self::event_queue::{EventQueue, EventQueueRef};
use self::fenced::FencedBrokers;
use self::health::ClusterHealth;
use self::pending_isr_removals::PendingIsrRemovals;
use self::sessions::HeartbeatTracker;
use crate::node::Node;
use crate::quorum::{Quorum, QuorumRef};

/// A request that brokers send to the active controller.
pub trait ControllerRequest: Request + Sized {
    /// Handles the request on the active controller's node.
    fn handle(self, active: &Arc<ActiveController>) -> impl Future<Output = Self::Response>;
}

/// The controller of this node, with the state that is not stored in the metadata log.
pub struct ActiveController {
    pub node: Arc<Node>,
    pub control: EventQueueRef,
    pub quorum: QuorumRef,
    pub metadata_budget: MetadataBudget,
    /// The deleted topics that this node has purged before their time, to make room.
    pub early_purges: Counter,
    /// The state of the disks, from this node's file system and the brokers' heartbeats.
    disks: Mutex<Disks>,
    /// The measurement from which the drains last chose their targets.
    drain_space: Mutex<Arc<Capacities>>,
    heartbeats: HeartbeatTracker,
    health: ClusterHealth,
    /// When the disruption lease expires.
    lease_clock: Mutex<LeaseClock>,
    /// The metadata offset in each broker's last heartbeat.
    broker_offsets: Mutex<BTreeMap<BrokerId, u64>>,
    pending_isr_removals: Mutex<PendingIsrRemovals>,
    fenced: Mutex<FencedBrokers>,
    /// When each stopping broker last requested the disruption lease.
    stopping_brokers: Mutex<BTreeMap<BrokerId, Duration>>,
}

impl ActiveController {
    /// Creates the controller and starts its event queue on this thread.
    pub fn start(
        node: Arc<Node>,
        quorum: Quorum,
        quorum_ref: QuorumRef,
        ignores_case: bool,
    ) -> Arc<Self> {
        let metadata_budget = MetadataBudget::new(&*node.world.disk);
        let (queue, control) = EventQueue::new(quorum, node.states(), metadata_budget);
        node.supervisor.spawn_essential("controller-events", queue.run());
        Arc::new(Self {
            node,
            control,
            quorum: quorum_ref,
            metadata_budget,
            early_purges: Counter::default(),
            disks: Mutex::new(Disks { ignores_case, ..Disks::default() }),
            drain_space: Mutex::default(),
            heartbeats: HeartbeatTracker::default(),
            health: ClusterHealth::default(),
            lease_clock: Mutex::default(),
            broker_offsets: Mutex::default(),
            pending_isr_removals: Mutex::default(),
            fenced: Mutex::default(),
            stopping_brokers: Mutex::default(),
        })
    }

    /// Starts the background tasks. `longest_session` returns the longest session timeout that an
    /// earlier controller may have granted.
    pub fn spawn_tasks(
        self: &Arc<Self>,
        longest_session: impl Fn() -> Duration + 'static,
        local: impl LocalSizes + LocalLogs + LocalLeaders + Clone + 'static,
    ) {
        let supervisor = &self.node.supervisor;
        let this = || Arc::clone(self);
        let expiry = sessions::run_session_expiry(this(), longest_session);
        supervisor.spawn_essential("broker-sessions", expiry);
        supervisor.spawn_periodic(
            "health-review",
            health::REVIEW_INTERVAL,
            this(),
            async |active| {
                health::review(active).await;
            },
        );
        supervisor.spawn_restarting("demotions", this(), async |active| {
            health::run_demotions(active).await;
        });
        supervisor.spawn_periodic(
            "deleted-topic-expiry",
            deleted_topics::EXPIRY_INTERVAL,
            this(),
            async |active| deleted_topics::purge_expired(active).await,
        );
        supervisor.spawn_restarting("lease-expiry", this(), async |active| {
            leases::run_lease_expiry(active).await;
        });
        supervisor.spawn_restarting("min-isr", this(), async |active| {
            min_isr::apply_min_isr_on_election(active).await;
        });
        supervisor.spawn_restarting(
            "reassignments",
            (this(), local.clone()),
            async |(active, local)| {
                reassignments::run_reassignments(active, local).await;
            },
        );
        supervisor.spawn_essential("handovers", handovers::run(this(), local.clone()));
        supervisor
            .spawn_essential("unclean-recovery", unclean_recovery::run(this(), local.clone()));
        supervisor.spawn_restarting("balancer", (this(), local), async |(active, local)| {
            balance::run_balancer(active, local).await;
        });
        supervisor.spawn_restarting("leader-racks", this(), async |active| {
            balance::run_leader_racks(active).await;
        });
        supervisor.spawn_restarting("preferred-leaders", this(), async |active| {
            balance::run_preferred_leader_election(active).await;
        });
    }

    /// Returns what the placement of new partitions needs to know about the disks.
    pub fn disks(&self) -> Disks {
        self.disks.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn set_nearly_full(&self, id: BrokerId, is_nearly_full: bool) {
        let mut disks = self.disks.lock().unwrap_or_else(PoisonError::into_inner);
        if is_nearly_full {
            disks.nearly_full.insert(id);
        } else {
            disks.nearly_full.remove(&id);
        }
    }

    /// Returns the measurement that explains why a drain is blocked.
    pub fn drain_space(&self) -> Arc<Capacities> {
        Arc::clone(&self.drain_space.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn set_drain_space(&self, space: Arc<Capacities>) {
        *self.drain_space.lock().unwrap_or_else(PoisonError::into_inner) = space;
    }

    /// The metadata offset in each broker's last heartbeat.
    pub fn broker_offsets(&self) -> BTreeMap<BrokerId, u64> {
        self.broker_offsets.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}
