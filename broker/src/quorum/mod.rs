//! The metadata quorum: which decisions happened, in which order, agreed on by a majority of voters.
//!
//! ```text
//! ControlRef::decide ─► Control ─► Quorum::propose ─► openraft ─► log_store   (vote, log: synced)
//!                                                       │   └───► transport ─► the other voters
//!                  Arc<State> ◄── state_machine ◄───────┘  committed
//!                           ◄── observer ◄── FetchMetadata ◄── a node with a vote
//! QuorumMessage ─► QuorumRef ─► serve ─► openraft
//! ```
//!
//! openraft runs on the control thread (ADR 0005); nobody outside of this module sees its types. With one
//! voter it is a local log with a sync per proposal. On a node without a vote it waits to be given one. The rules are told in `docs/internals/quorum.md`.
//!
//! | file | what is there |
//! | --- | --- |
//! | `runtime`, `proposal` | what openraft is given |
//! | `codec`, `format` | bytes of messages and entries; the three files |
//! | `log_store`, `state_machine` | vote and log; state and snapshot |
//! | `transport`, `serve` | messages to voters, and from them |
//! | `formation` | how it begins, once |
//! | `history`, `recover` | how it goes on from a minority, if a person wants that |
//! | `voters` | who votes, changed while the quorum goes on |
//! | `observer` | how a node follows without a vote |
//! | `leadership` | who the active controller is |

mod codec;
mod disk_writer;
mod format;
mod formation;
mod leadership;
mod lineage;
mod log_store;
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

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use config::BrokerConfig;
use engine::BrokerId;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, ForwardReason, ForwardToLeader, RaftError};
use openraft::raft::ClientWriteResponse;
use openraft::{AsyncRuntime, Config, Raft, SnapshotPolicy};
use tokio::sync::Notify;
use world::{World, watch};

use crate::lifecycle::NotReadyReason;
use crate::metadata::{CommitError, Publisher};
use crate::peer::PeerConnector;

use self::lineage::LineageStore;
use self::log_store::LogStore;
use self::proposal::{Outcome, Proposal, Runtime, Types};
use self::state_machine::StateMachine;
use self::transport::{RaftNetwork, broker_id_of, raft_id, transfer_time};

pub(crate) use self::format::StoreError;
pub(crate) use self::leadership::{Leadership, Progress, VoterProgress};
pub use self::recover::{RecoverError, Recovery, RecoveryInfo};
pub(crate) use self::serve::QuorumRef;
pub(crate) use self::transport::Identity;
pub(crate) use self::voters::{VoterChange, VoterError};

/// How often a leader shows that it is there.
const HEARTBEAT_MS: u64 = 100;
/// After a voter has heard of a leader it elects no other for the longer of these two (the lease), then
/// waits a time between them before it stands for election itself: 600 to 800 ms in all.
const ELECTION_TIMEOUT_MS: std::ops::Range<u64> = 200..400;
/// When the leader of an earlier connection is tried again: soon, it may just have been restarted.
const BACKOFF: &str = "50ms 100ms 200ms ...400ms";
/// How often it is looked at whether a snapshot is due, in entries.
const SNAPSHOT_CHECK_ENTRIES: u64 = 64;
/// Entries that are kept behind a snapshot, for voters that are a little behind.
const RETAINED_ENTRIES: u64 = 256;
/// How long a proposal may take, and more the larger it is, before its asker is told that nobody knows what becomes
/// of it.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause before a proposal is tried again for which the leader's lease was too old.
const LEASE_RETRY_BACKOFF: Duration = Duration::from_millis(20);
/// A leader that was not heard of for so long, or whom no majority has answered, is not one any more, as far as this node knows: by then
/// another one is elected, if there is a majority.
const LEADER_CONTACT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a graceful stop waits for another leader. It sends no heartbeats meanwhile: by then the others have elected one
/// themselves, if they can.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);
/// When it names its successor again: the message may be lost, or its connection take longer than openraft waits.
const TRANSFER_RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Why there is no quorum.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OpenQuorumError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("{0}")]
    Raft(String),
}

/// The quorum's part on this node: a voter, or one who may become it. Lives on the control thread; cheap to clone.
#[derive(Clone)]
pub(crate) struct Quorum {
    core: Core,
    leaderships: watch::Receiver<Leadership>,
}

/// What the tasks of this module share.
#[derive(Clone)]
struct Core {
    world: World,
    peers: PeerConnector,
    identity: Identity,
    /// The initial voters and where they are, as this node's settings say.
    voters: Rc<BTreeMap<u64, (String, u16)>>,
    network: RaftNetwork,
    log: LogStore,
    raft: Raft<Types, StateMachine>,
    publisher: Publisher,
    lineage_store: Rc<LineageStore>,
    /// What people are told when the quorum is lost.
    not_ready: NotReadyReason,
    /// When a leader spoke to this node.
    last_leader_contact: Rc<Cell<Option<Duration>>>,
    /// Who leads, as others say, while none does.
    observed_leader: Rc<Cell<Option<BrokerId>>>,
    /// Who leads may be known anew.
    leadership_changed: Rc<Notify>,
}

impl Core {
    /// The initial voters, as every one of them must have been told.
    fn voters_text(&self) -> String {
        let voters = self.voters.iter().map(|(id, (host, port))| format!("{id}@{host}:{port}"));
        voters.collect::<Vec<_>>().join(",")
    }

    /// Whether this node leads and a majority answers it, or a leader spoke to it lately.
    fn has_leader_contact(&self) -> bool {
        let now = self.world.clock.tick();
        leadership::is_acked_within(self, LEADER_CONTACT_TIMEOUT)
            || self.last_leader_contact.get().is_some_and(|at| now < at + LEADER_CONTACT_TIMEOUT)
    }

    /// A leader has spoken.
    fn last_leader_contact(&self) {
        let had_no_contact = !self.has_leader_contact();
        self.last_leader_contact.set(Some(self.world.clock.tick()));
        if had_no_contact {
            self.leadership_changed.notify_one();
        }
    }

    /// Others say who leads.
    fn observed_leader(&self, leader: Option<BrokerId>) {
        if self.observed_leader.replace(leader) != leader {
            self.leadership_changed.notify_one();
        }
    }

    /// Who leads, as far as this node knows.
    fn leader(&self) -> Option<u64> {
        if self.has_leader_contact() {
            self.raft.metrics().borrow_watched().current_leader
        } else {
            self.observed_leader.get().map(raft_id)
        }
    }

    /// Where a node is reached: as it has registered, or as the settings say.
    fn address_of(&self, id: u64) -> Option<(String, u16)> {
        let state = self.publisher.latest();
        let registered = state.image.broker(broker_id_of(id));
        let registered = registered.and_then(|broker| broker.listeners.first());
        let registered = registered.map(|listener| (listener.host.clone(), listener.port));
        registered.or_else(|| self.voters.get(&id).cloned())
    }

    /// Leaves a snapshot to an older build whenever the level of the records was lowered.
    async fn snapshot_on_downgrade(self, downgraded: Rc<Notify>) {
        loop {
            downgraded.notified().await;
            if self.raft.trigger().snapshot().await.is_err() {
                return;
            }
        }
    }

    fn spawn(future: impl Future<Output = ()> + 'static) {
        // It ends with the process, or with the quorum.
        drop(Runtime::spawn(future));
    }
}

/// The initial voters: those of the settings, or this node alone.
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
        // A majority may have an entry that the leader itself had yet to sync. If it lost that one and
        // went on in its old term, another entry would get the same id.
        enable_leader_restore: Some(false),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(SNAPSHOT_CHECK_ENTRIES),
        max_in_snapshot_log_to_keep: RETAINED_ENTRIES,
        backoff: BACKOFF.to_owned(),
        ..Config::default()
    }
}

impl Quorum {
    /// Opens what a former process left in `folder` and begins to take part. States appear in `states`
    /// as they become known; at first they are old ones.
    pub(crate) async fn open(
        world: World,
        peers: PeerConnector,
        identity: Identity,
        dir: &Path,
        publisher: Publisher,
        not_ready: NotReadyReason,
    ) -> Result<(Self, QuorumRef), OpenQuorumError> {
        let seed = world.rng.next_u64("quorum");
        let opening = Self::open_seeded(world, peers, identity, dir, publisher, not_ready);
        Box::pin(Runtime::scope(seed, opening)).await
    }

    async fn open_seeded(
        world: World,
        peers: PeerConnector,
        identity: Identity,
        dir: &Path,
        publisher: Publisher,
        not_ready: NotReadyReason,
    ) -> Result<(Self, QuorumRef), OpenQuorumError> {
        lineage::prepare(&*world.disk, dir)?;
        let lineage_store = Rc::new(LineageStore::open(world.clone(), dir)?);
        let (node, id) = (identity.node, identity.id());
        let voters = Rc::new(voters(&publisher.latest().settings.broker, node));
        let is_voter = voters.contains_key(&id);
        let log = LogStore::open(world.clone(), dir)?;
        let state_machine =
            StateMachine::new(world.clone(), dir, node, publisher.clone(), log.writer());
        let downgraded = state_machine.downgraded();
        let network = RaftNetwork::new(
            world.clone(),
            peers.clone(),
            identity.clone(),
            (*voters).clone(),
            Rc::clone(&lineage_store),
        );
        let config = config(&identity.cluster_id).validate();
        let config = Arc::new(config.map_err(|error| OpenQuorumError::Raft(error.to_string()))?);
        let raft = Raft::new(id, config, network.clone(), log.clone(), state_machine).await;
        let raft = raft.map_err(|error| OpenQuorumError::Raft(error.to_string()))?;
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
            not_ready,
            last_leader_contact: Rc::default(),
            observed_leader: Rc::default(),
            leadership_changed: Rc::default(),
        };
        let leaderships = leadership::watch(&core);
        if is_voter {
            Core::spawn(formation::form(core.clone()));
            Core::spawn(voters::join_as_voter(core.clone()));
        }
        // Others may be given a vote, and lead.
        Core::spawn(voters::complete_changes(core.clone()));
        Core::spawn(lineage::watch(core.clone()));
        Core::spawn(observer::observe(core.clone()));
        let quorum = Self { core, leaderships };
        let quorum_ref = serve::start(quorum.clone());
        Core::spawn(quorum.core.clone().snapshot_on_downgrade(downgraded));
        Ok((quorum, quorum_ref))
    }

    pub(crate) fn node(&self) -> BrokerId {
        self.core.identity.node
    }

    /// To follow who the active controller is.
    pub(crate) fn leaderships(&self) -> watch::Receiver<Leadership> {
        self.leaderships.clone()
    }

    /// Whether this node may decide now, as far as it is known without waiting.
    pub(crate) fn is_active_controller(&self) -> bool {
        self.leaderships.borrow().active_term().is_some() && leadership::has_lease(&self.core)
    }

    /// Whether this node may decide now: it leads, knows all that was decided, and a majority has heard
    /// of it so lately that there can be no other leader.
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
                return if leadership::has_lease(&self.core) { Ok(()) } else { no_leader };
            }
            tokio::select! {
                biased;
                changed = leaderships.changed() => changed.map_err(|_| CommitError::Stopping)?,
                () = self.core.world.clock.sleep_until(deadline) => {
                    return Err(CommitError::NotController { leader: None });
                }
            }
        }
    }

    /// Has a majority agree on a decision that was made on version `decided_on` of the state.
    pub(crate) async fn propose(
        &self,
        base_version: u64,
        records: Bytes,
    ) -> Result<(), CommitError> {
        // Given up sooner, it would be proposed again behind itself.
        let timeout = PROPOSAL_TIMEOUT + transfer_time(records.len());
        let result = tokio::select! {
            biased;
            result = self.write(Proposal { base_version, records }) => result,
            () = self.core.world.clock.sleep(timeout) => {
                return Err(CommitError::NotController { leader: None });
            }
        };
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

    /// Gives openraft a proposal. To decide may have taken longer than the lease that openraft wants for that; then the
    /// next heartbeat renews it.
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

    /// Hands leadership over, if it is here and there is anybody to take it.
    async fn transfer_leadership(&self) {
        let Some(successor) = leadership::successor(&self.core) else { return };
        tracing::info!(to = successor, "transferring quorum leadership");
        let (mut leaderships, clock) = (self.leaderships(), &self.core.world.clock);
        let deadline = clock.tick() + TRANSFER_TIMEOUT;
        let is_transferred = |leader: Option<BrokerId>| leader.is_some_and(|id| id != self.node());
        while !is_transferred(leaderships.borrow_and_update().leader) && clock.tick() < deadline {
            // Ignored once this node does not lead. A failed quorum has nothing to hand over.
            let _ = self.core.raft.trigger().transfer_leader(successor).await;
            tokio::select! {
                biased;
                changed = leaderships.changed() => if changed.is_err() { return },
                () = clock.sleep(TRANSFER_RETRY_INTERVAL) => {}
            }
        }
    }

    /// Takes part no more.
    async fn stop(&self) {
        self.core.log.writer().close();
        if self.core.raft.shutdown().await.is_err() {
            tracing::error!("the quorum task panicked");
        }
    }
}
