//! The state of the model and the actions that change it.

use std::sync::Arc;
use std::time::Duration;

use engine::metadata::AlterPartition;
use engine::{BrokerId, LeaderEpoch, Now, Offset};

use crate::broker::{Entry, Fetch, Node};
use crate::metadata::Metadata;
use crate::scenario::Budget;

/// The largest number of brokers, each with one replica.
pub(crate) const BROKERS_MAX: usize = 5;

/// The complete state of the modelled cluster.
#[derive(Clone, Debug, PartialEq, Hash)]
pub struct State {
    pub(crate) metadata: Metadata,
    pub(crate) nodes: Vec<Arc<Node>>,
    pub(crate) proposals: Vec<InFlightProposal>,
    /// Fetch requests that are still in flight.
    pub(crate) delayed_fetches: Vec<Fetch>,
    /// The remaining budget of records and faults.
    pub(crate) budget: Budget,
    pub(crate) hour: u8,
    /// The number of records that were still to be produced when the controller was lost.
    pub(crate) controller_lost_with: Option<u8>,
    pub(crate) history: History,
}

/// An ISR proposal in flight to the controller.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct InFlightProposal {
    pub(crate) leader: BrokerId,
    pub(crate) broker_epoch: i64,
    pub(crate) request: AlterPartition,
    /// Whether the proposing process is still waiting for the response.
    pub(crate) is_awaited: bool,
}

/// Past events that the properties need and the current state does not show.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct History {
    /// The records acknowledged to producers, sorted.
    pub(crate) acked: Vec<(Offset, Entry)>,
    /// The acknowledged records that were at some point flushed on every ISR and ELR member,
    /// sorted. Tracked only in scenarios that may lose unflushed records.
    pub(crate) flushed: Vec<(Offset, Entry)>,
    /// The leader epoch, broker ID and broker epoch of each leader that acknowledged a record,
    /// sorted.
    pub(crate) ackers: Vec<(LeaderEpoch, BrokerId, i64)>,
    /// Whether a record was acknowledged with fewer than `min.insync.replicas` copies.
    pub(crate) was_under_replicated: bool,
    /// The largest high watermark exposed to consumers.
    pub(crate) exposed_watermark: Offset,
    /// Whether a follower truncated records that its leader lacks.
    pub(crate) was_truncated: bool,
    /// Whether a follower truncated records that it considered committed.
    pub(crate) was_committed_truncated: bool,
    /// Whether a power loss destroyed records.
    pub(crate) lost_unflushed: bool,
    /// Whether one of those was acknowledged.
    pub(crate) lost_acked_copy: bool,
    /// Whether a leader was elected from the ELR instead of the ISR.
    pub(crate) was_elr_elected: bool,
}

/// A step of the model. Brokers are identified by their node index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// A producer sends a record with `acks=all` to a broker that considers itself the leader.
    Produce(usize),
    /// A follower fetches a record and appends it.
    Fetch(usize),
    /// A follower fetches, and the resulting write or truncation takes time.
    FetchSlowly(usize),
    /// A follower's pending write or truncation starts or completes.
    AdvanceJob(usize),
    /// A follower sends a Fetch request that is delayed.
    DelayFetch(usize),
    /// A delayed Fetch request reaches the leader.
    DeliverFetch(usize),
    /// A broker flushes its log.
    Flush(usize),
    /// A broker applies the newest metadata, as a shard does (`broker/replicas/src/replica_manager/apply_metadata.rs`).
    ApplyMetadata(usize),
    /// A leader proposes a new ISR.
    ProposeIsr(usize),
    /// A proposal reaches the controller. The leader gets the response if it is still waiting.
    HandleProposal(usize),
    /// A leader stops waiting for a response. The proposal is lost, or arrives later.
    TimeOutProposal {
        /// The index of the proposal.
        proposal: usize,
        /// Whether the proposal is lost.
        is_lost: bool,
    },
    /// A broker starts and registers.
    Start(usize),
    /// A broker sends a heartbeat, to be unfenced or to shut down.
    Heartbeat(usize),
    /// The controller fences a broker whose heartbeats have stopped.
    Fence(usize),
    /// The controller marks a broker as degraded, because its peers cannot reach it.
    Demote(usize),
    /// The degraded broker has been healthy for long enough.
    EndDemotion,
    /// The quorum loses its majority for good.
    LoseController,
    /// A broker starts a controlled shutdown.
    Stop(usize),
    /// A broker's process is killed.
    Kill(usize),
    /// One machine loses power.
    LosePower {
        /// The index of the node.
        node: usize,
        /// The number of records that survive on disk.
        surviving: usize,
    },
    /// All machines lose power.
    LosePowerEverywhere {
        /// The number of records that survive on each disk.
        surviving: [u8; BROKERS_MAX],
    },
    /// A machine fails, and never returns.
    LoseMachine(usize),
    /// A disk is replaced by an empty one.
    LoseDisk(usize),
    /// A preferred leader election is requested.
    ElectPreferred,
    /// The controller compares the logs of a leaderless partition, and elects the best.
    Recover,
    /// A reassignment removes a broker's replica, or adds it again.
    Reassign(usize),
    /// The controller removes brokers from the ISR after their heartbeats show that they have
    /// applied the leader change.
    RemoveFromIsr,
    /// The clock advances by an hour.
    AdvanceTime,
}

impl Action {
    /// Whether only an active controller can take this step.
    pub(crate) fn needs_controller(self) -> bool {
        matches!(
            self,
            Self::HandleProposal(_)
                | Self::Start(_)
                | Self::Heartbeat(_)
                | Self::Fence(_)
                | Self::Demote(_)
                | Self::EndDemotion
                | Self::ElectPreferred
                | Self::Recover
                | Self::Reassign(_)
                | Self::RemoveFromIsr
        )
    }
}

impl State {
    pub(crate) fn has_controller(&self) -> bool {
        self.controller_lost_with.is_none()
    }

    pub(crate) fn node(&self, id: BrokerId) -> &Node {
        &self.nodes[node_index(id)]
    }

    pub(crate) fn node_mut(&mut self, idx: usize) -> &mut Node {
        Arc::make_mut(&mut self.nodes[idx])
    }

    /// Returns the leader that the controller elected, if that broker has applied the election.
    pub(crate) fn leader(&self) -> Option<&Node> {
        let partition = &self.metadata.partition;
        let node = self.node(partition.leader?);
        (node.leader_epoch()? == partition.leader_epoch).then_some(node)
    }

    pub(crate) fn is_fenced(&self, idx: usize) -> bool {
        self.metadata.broker(self.nodes[idx].id).fenced
    }

    /// Whether a broker has applied all metadata that concerns it.
    pub(crate) fn is_caught_up(&self, idx: usize) -> bool {
        let node = &self.nodes[idx];
        node.metadata.as_ref().is_some_and(|applied| *applied == self.metadata.view_for(node.id))
    }

    pub(crate) fn now(&self) -> Now {
        Now { wall_ms: 0, tick: Duration::from_secs(3600) * (u32::from(self.hour) + 1) }
    }
}

/// Returns the index of a broker in `nodes`.
pub(crate) fn node_index(id: BrokerId) -> usize {
    usize::try_from(id.0 - 1).expect("broker IDs start at 1")
}
