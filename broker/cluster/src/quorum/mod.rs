//! The metadata quorum: a majority of voters agrees on which metadata changes happened, and in
//! which order.
//!
//! ```text
//! controller event queue ───────► Quorum::propose ─► openraft ─► log_store (vote, log)
//!                                                       │   └───► transport ─► other voters
//!                  Arc<State> ◄── state_machine ◄───────┘  committed
//!                             ◄── observer ◄── FetchMetadata ◄── a voter
//! QuorumMessage ─► QuorumRef ─► serve ─► openraft
//! ```
//!
//! openraft runs on the control thread (ADR 0005), and its types are private to this module. With
//! one voter, it is a local log with one sync per proposal. On a non-voter, it idles until the node
//! is added. See `docs/internals/quorum.md`.
//!
//! | Module | Responsibility |
//! | --- | --- |
//! | `runtime`, `proposal` | openraft's runtime and type configuration |
//! | `codec`, `format` | Encoding of messages and entries; the file formats |
//! | `log_store`, `state_machine` | The vote and log; the state and snapshot |
//! | `disk_writer`, `synced` | Writes on a full disk; the synced index marker |
//! | `transport`, `serve` | Outgoing and incoming Raft messages |
//! | `formation` | Forming a new quorum |
//! | `lineage`, `recover` | Manual recovery after a majority of voters is lost, or from snapshots |
//! | `copies` | Recognizing a copy of a disk |
//! | `voters` | Adding and removing voters |
//! | `observer` | Following the metadata without a vote |
//! | `leadership` | Tracking the active controller, and time for an election on slow disks |

mod codec;
mod copies;
mod disk_writer;
mod format;
mod formation;
mod leadership;
mod lineage;
mod log_store;
mod messages;
mod observer;
mod proposal;
mod recover;
mod runtime;
mod serve;
mod state_machine;
mod synced;
mod transport;
mod voters;

#[cfg(test)]
mod log_store_test;
#[cfg(test)]
mod state_machine_test;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_base::lifecycle::NotReadyReason;
use broker_base::metadata::{CommitError, Publisher};
use broker_base::peer::PeerConnector;
use bytes::Bytes;
use config::BrokerConfig;
use engine::BrokerId;
use error_report::{ErrorReport, ToReport};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, ForwardReason, ForwardToLeader, RaftError};
use openraft::raft::ClientWriteResponse;
use openraft::{AsyncRuntime, Config, Raft, ReadPolicy, SnapshotPolicy};
use tokio::sync::Notify;
use world::TaskSupervisor;
use world::{World, watch};

pub(crate) use self::format::StoreError;
pub use self::leadership::{Leadership, Progress, VoterProgress};
use self::lineage::LineageStore;
pub use self::lineage::{discard_metadata, discard_superseded, is_superseded};
use self::log_store::LogStore;
use self::proposal::{Outcome, Proposal, Runtime, Types};
pub use self::recover::{RecoverError, Recovery, RecoveryInfo, RecoveryKind, stored_image};
pub use self::serve::QuorumRef;
use self::state_machine::StateMachine;
pub use self::transport::Identity;
use self::transport::{RaftNetwork, broker_id_of, raft_id, transfer_time};
pub use self::voters::{VoterChange, VoterError};

/// The leader's heartbeat interval.
const HEARTBEAT_MS: u64 = 100;
/// The election timeout. After contact with a leader, a voter rejects other candidates for the
/// upper bound of this range, which is the leader lease. It then waits a random time in the range
/// before starting an election: 600 to 800 ms in total.
const ELECTION_TIMEOUT_MS: std::ops::Range<u64> = 200..400;
/// The backoff for reconnecting to a peer. It is short, because the peer may just have restarted.
const BACKOFF: &str = "50ms 100ms 200ms ...400ms";
/// The number of entries between checks for a due snapshot.
const SNAPSHOT_CHECK_ENTRIES: u64 = 64;
/// The entries retained before a snapshot, for voters that lag slightly.
const RETAINED_ENTRIES: u64 = 256;
/// The base timeout of a proposal, extended by its size. After it, the outcome is unknown to the
/// caller.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay before retrying a proposal that was rejected because the leader lease had expired.
const LEASE_RETRY_BACKOFF: Duration = Duration::from_millis(20);
/// After this long without contact from the leader, or without a majority acknowledging this
/// leader, the node no longer considers it the leader. A majority would have elected another one by
/// then.
const LEADER_CONTACT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a graceful shutdown waits for a new leader. The old leader sends no heartbeats
/// meanwhile, so the other voters can elect one themselves within this time.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);
/// How often the transfer request is repeated, because it may be lost.
const TRANSFER_RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The error from opening the quorum.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.to_report())]
pub enum OpenQuorumError {
    Store(#[from] StoreError),
    Raft(ErrorReport),
}

impl ToReport for OpenQuorumError {
    fn to_report(&self) -> ErrorReport {
        match self {
            Self::Store(error) => error.to_report(),
            Self::Raft(error) => error.to_report(),
        }
    }
}

/// This node's part in the quorum, as a voter or a potential voter. Used on the control thread, and
/// cheap to clone.
#[derive(Clone)]
pub struct Quorum {
    core: Core,
    leaderships: watch::Receiver<Leadership>,
}

/// The state shared by the tasks of this module.
#[derive(Clone)]
struct Core {
    world: World,
    peers: PeerConnector,
    identity: Identity,
    /// The initial voters and their addresses, from this node's settings.
    voters: Rc<BTreeMap<u64, (String, u16)>>,
    network: RaftNetwork,
    log: LogStore,
    raft: Raft<Types, StateMachine>,
    publisher: Publisher,
    lineage_store: Rc<LineageStore>,
    /// Reports a lost quorum through the readiness check.
    not_ready: NotReadyReason,
    /// What this node knows about the reason, while there is no leader.
    no_leader_reason: Rc<RefCell<String>>,
    /// When this node last heard from a leader.
    last_leader_contact_at: Rc<Cell<Option<Duration>>>,
    /// The leader that other nodes report, while this node has no contact with one.
    observed_leader: Rc<Cell<Option<BrokerId>>>,
    /// Notified when the known leader may have changed.
    leadership_changed: Rc<Notify>,
}

impl Core {
    /// Returns the initial voters as text, which must be the same on all of them.
    fn voters_text(&self) -> String {
        let voters = self.voters.iter().map(|(id, (host, port))| format!("{id}@{host}:{port}"));
        voters.collect::<Vec<_>>().join(",")
    }

    /// Whether this node is a leader that a majority acknowledged recently, or recently heard from
    /// a leader.
    fn has_leader_contact(&self) -> bool {
        let now = self.world.clock.tick();
        leadership::is_acked_within(self, LEADER_CONTACT_TIMEOUT)
            || self.last_leader_contact_at.get().is_some_and(|at| now < at + LEADER_CONTACT_TIMEOUT)
    }

    /// Records contact from a leader.
    fn record_leader_contact(&self) {
        let had_no_contact = !self.has_leader_contact();
        self.last_leader_contact_at.set(Some(self.world.clock.tick()));
        if had_no_contact {
            self.leadership_changed.notify_one();
        }
    }

    /// Records the leader that another node reported.
    fn set_observed_leader(&self, leader: Option<BrokerId>) {
        if self.observed_leader.replace(leader) != leader {
            self.leadership_changed.notify_one();
        }
    }

    /// Returns the leader, as far as this node knows.
    fn leader(&self) -> Option<u64> {
        if self.has_leader_contact() {
            self.raft.metrics().borrow_watched().current_leader
        } else {
            self.observed_leader.get().map(raft_id)
        }
    }

    /// Whether this node has applied the first entry of the current term, and so all earlier ones.
    fn is_caught_up(&self) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.last_applied.is_some_and(|last| last.leader_id.term == metrics.current_term)
    }

    fn registered_address(&self, id: u64) -> Option<(String, u16)> {
        let state = self.publisher.latest();
        let listener = state.image.broker(broker_id_of(id))?.listeners.first()?;
        Some((listener.host.clone(), listener.port))
    }

    /// Returns a node's registered address, or else its configured one.
    fn address_of(&self, id: u64) -> Option<(String, u16)> {
        self.registered_address(id).or_else(|| self.voters.get(&id).cloned())
    }

    /// Spawns an essential task.
    fn spawn(future: impl Future<Output = ()> + 'static) {
        // The task ends with the process or the quorum.
        drop(Runtime::spawn(future));
    }

    /// Spawns a task whose panic fails only its request.
    fn spawn_request(future: impl Future<Output = ()> + 'static) {
        runtime::ESSENTIAL.sync_scope(None, || Self::spawn(future));
    }
}

/// Returns the initial voters: the configured ones, or else this node alone.
fn voters(broker: &BrokerConfig, node: BrokerId) -> BTreeMap<u64, (String, u16)> {
    let configured = broker.controller_quorum_voters.iter();
    let mut voters: BTreeMap<u64, (String, u16)> = configured
        .map(|voter| (raft_id(BrokerId(voter.id)), (voter.host.clone(), voter.port)))
        .collect();
    if voters.is_empty() {
        voters.insert(raft_id(node), (String::new(), 0));
    }
    voters
}

fn config(cluster_id: &str) -> Config {
    Config {
        cluster_name: cluster_id.to_owned(),
        heartbeat_interval: HEARTBEAT_MS,
        election_timeout_min: ELECTION_TIMEOUT_MS.start,
        election_timeout_max: ELECTION_TIMEOUT_MS.end,
        enable_pre_vote: Some(true),
        // A majority may have an entry that the leader had not synced yet. If the leader lost it
        // and continued in the same term, a different entry would get the same ID.
        enable_leader_restore: Some(false),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(SNAPSHOT_CHECK_ENTRIES),
        max_in_snapshot_log_to_keep: RETAINED_ENTRIES,
        backoff: Some(BACKOFF.to_owned()),
        ..Config::default()
    }
}

impl Quorum {
    /// Opens the quorum files in `dir` and starts participating. States are published through
    /// `publisher` as they become known, and the first ones may be stale.
    pub async fn open(
        world: World,
        peers: PeerConnector,
        identity: Identity,
        dir: &Path,
        publisher: Publisher,
        supervisor: &TaskSupervisor,
    ) -> Result<(Self, QuorumRef), OpenQuorumError> {
        let seed = world.rng.next_u64("quorum");
        let opening = Self::open_seeded(world, peers, identity, dir, publisher, supervisor);
        let opening = runtime::ESSENTIAL.scope(Some(supervisor.clone()), opening);
        Box::pin(Runtime::scope(seed, opening)).await
    }

    /// Returns the reason why the broker is not ready, which the quorum is the first to set.
    pub fn not_ready(&self) -> NotReadyReason {
        self.core.not_ready.clone()
    }

    async fn open_seeded(
        world: World,
        peers: PeerConnector,
        identity: Identity,
        dir: &Path,
        publisher: Publisher,
        supervisor: &TaskSupervisor,
    ) -> Result<(Self, QuorumRef), OpenQuorumError> {
        lineage::check_recovery_finished(&*world.disk, dir)?;
        let lineage_store = Rc::new(LineageStore::open(world.clone(), dir)?);
        let (node, id) = (identity.node, identity.id());
        let voters = Rc::new(voters(&publisher.latest().settings.broker, node));
        let is_voter = voters.contains_key(&id);
        let log = LogStore::open(world.clone(), dir, supervisor.clone())?;
        let state_machine =
            StateMachine::new(world.clone(), dir, node, publisher.clone(), log.writer());
        let network = RaftNetwork::new(
            world.clone(),
            peers.clone(),
            identity.clone(),
            (*voters).clone(),
            Rc::clone(&lineage_store),
            log.vote_hold(),
        );
        let config = config(&identity.cluster_id).validate();
        let config =
            Arc::new(config.map_err(|error| OpenQuorumError::Raft(error.to_string().into()))?);
        let raft = Raft::new(id, config, network.clone(), log.clone(), state_machine).await;
        let raft = raft.map_err(|error| OpenQuorumError::Raft(leadership::report_of(&error)))?;
        let core = Core {
            world,
            peers,
            identity,
            voters,
            network,
            log,
            raft,
            publisher,
            lineage_store,
            not_ready: NotReadyReason::default(),
            no_leader_reason: Rc::default(),
            last_leader_contact_at: Rc::default(),
            observed_leader: Rc::default(),
            leadership_changed: Rc::default(),
        };
        let unknown = format!("no voter in {} reports one", core.voters_text());
        core.no_leader_reason.replace(unknown);
        let leaderships = leadership::watch(&core);
        if is_voter {
            Core::spawn(formation::form(core.clone()));
            Core::spawn(voters::join_as_voter(core.clone()));
        }
        // These run on every node, because any node may become a voter and the leader.
        Core::spawn(voters::complete_changes(core.clone()));
        Core::spawn(lineage::watch(core.clone()));
        Core::spawn(observer::observe(core.clone()));
        let quorum = Self { core, leaderships };
        let quorum_ref = serve::start(quorum.clone());
        Ok((quorum, quorum_ref))
    }

    pub fn node(&self) -> BrokerId {
        self.core.identity.node
    }

    /// Subscribes to changes of the active controller.
    pub fn leaderships(&self) -> watch::Receiver<Leadership> {
        self.leaderships.clone()
    }

    /// Whether this node is the active controller and holds the leader lease. Does not wait.
    pub(crate) fn is_active_controller(&self) -> bool {
        self.leaderships.borrow().active_term().is_some()
            && leadership::has_leader_lease(&self.core)
    }

    /// Confirms that this node may change the metadata: it is the leader, has applied all earlier
    /// entries, and a majority acknowledged it so recently that there can be no other leader.
    pub(crate) async fn confirm_leadership(&self) -> Result<(), CommitError> {
        let mut leaderships = self.leaderships();
        let deadline =
            self.core.world.clock.tick() + Duration::from_millis(ELECTION_TIMEOUT_MS.end);
        loop {
            let leadership = leaderships.borrow_and_update().clone();
            if leadership.leader != Some(self.node()) {
                return Err(CommitError::NotController { leader: leadership.leader });
            }
            if leadership.active_term().is_some() {
                let no_leader = Err(CommitError::NotController { leader: None });
                return if leadership::has_leader_lease(&self.core) { Ok(()) } else { no_leader };
            }
            let changed = self
                .core
                .world
                .clock
                .timeout_at(deadline, leaderships.changed())
                .await
                .ok_or(CommitError::NotController { leader: None })?;
            changed.map_err(|_| CommitError::Stopping)?;
        }
    }

    /// Replicates records that the controller generated from version `base_version` of the state,
    /// and waits until they are applied.
    pub(crate) async fn propose(
        &self,
        base_version: u64,
        records: Bytes,
    ) -> Result<(), CommitError> {
        // With a shorter timeout, a large proposal would be retried while its first attempt is
        // still in flight.
        let timeout = PROPOSAL_TIMEOUT + transfer_time(records.len());
        let result = self
            .core
            .world
            .clock
            .timeout(timeout, self.write(Proposal { base_version, records }))
            .await
            .ok_or(CommitError::NotController { leader: None })?;
        let not_controller = |forward: ForwardToLeader<Types>| CommitError::NotController {
            leader: forward.leader_id.map(broker_id_of).filter(|leader| *leader != self.node()),
        };
        match result {
            Ok(response) if response.data == Outcome::Applied => Ok(()),
            Ok(_) => Err(CommitError::NotController { leader: self.leaderships.borrow().leader }),
            Err(RaftError::APIError(
                ClientWriteError::ForwardToLeader(forward)
                | ClientWriteError::LogEntryDiscarded(forward),
            )) => Err(not_controller(forward)),
            Err(error) => Err(CommitError::Log(error.to_string())),
        }
    }

    /// Submits a proposal to openraft. If the leader lease has expired since the controller
    /// generated the records, retries until a heartbeat renews it.
    async fn write(
        &self,
        proposal: Proposal,
    ) -> Result<ClientWriteResponse<Types>, RaftError<Types, ClientWriteError<Types>>> {
        let clock = &self.core.world.clock;
        let deadline = clock.tick() + Duration::from_millis(ELECTION_TIMEOUT_MS.end);
        loop {
            match self.core.raft.client_write(proposal.clone()).await {
                Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward)))
                    if forward.reason == ForwardReason::LeaseExpired && clock.tick() < deadline =>
                {
                    clock.sleep(LEASE_RETRY_BACKOFF).await;
                }
                result => return result,
            }
        }
    }

    /// Transfers leadership, if this node is the leader and there is a successor.
    async fn transfer_leadership(&self) {
        let Some(successor) = leadership::successor(&self.core) else { return };
        tracing::info!(to = successor, "transferring quorum leadership");
        let (mut leaderships, clock) = (self.leaderships(), &self.core.world.clock);
        // A round of heartbeats tells the voters what is committed. Otherwise they would apply the
        // last entries, such as this broker's shutdown, only after the election.
        clock
            .timeout(
                Duration::from_millis(HEARTBEAT_MS),
                self.core.raft.ensure_linearizable(ReadPolicy::ReadIndex),
            )
            .await;
        let deadline = clock.tick() + TRANSFER_TIMEOUT;
        let is_transferred = |leader: Option<BrokerId>| leader.is_some_and(|id| id != self.node());
        while !is_transferred(leaderships.borrow_and_update().leader) && clock.tick() < deadline {
            // Ignored once this node is not the leader. A failed quorum has nothing to transfer.
            let _ = self.core.raft.trigger().transfer_leader(successor).await;
            if let Some(Err(_)) =
                clock.timeout(TRANSFER_RETRY_INTERVAL, leaderships.changed()).await
            {
                return;
            }
        }
    }

    /// Shuts down this node's Raft instance.
    async fn stop(&self) {
        self.core.log.writer().close();
        // A panic is reported as that of an essential task.
        let _ = self.core.raft.shutdown().await;
    }
}
