//! Adds and removes voters while the quorum runs, one at a time. A new voter first catches up as a
//! learner.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use broker_base::errors::KafkaCode;
use broker_base::peer::Purpose;
use engine::BrokerId;
use openraft::ChangeMembers;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use wire::add_raft_voter::request::Listener;
use wire::{AddRaftVoterRequest, ErrorCode, Str, Uuid};
use world::Pool;
use world::tasks::blocking;

use super::Core;
use super::formation::Hello;
use super::proposal::{LogId, StoredMembership, Types, Voter};
use super::transport::{MessageKind, PeerError, broker_id_of, raft_id};

/// The timeout for checking a new voter's identity.
const HELLO_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a new voter may take to catch up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a membership change may take to commit.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);
/// How often a configured voter asks to be added.
const JOIN_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Refusals are expected for this long, because nodes that ask at once are added one at a time.
const JOIN_WARNING_DELAY: Duration = Duration::from_secs(10);
/// The name of a marker file that exists from a node's first request to be added until it is a
/// voter.
const JOINING_MARKER: &str = "quorum.enlisting";

/// The reason why a voter change failed or has an unknown outcome.
#[derive(Debug, thiserror::Error)]
pub enum VoterError {
    #[error("this node is not the active controller")]
    NotController { leader: Option<BrokerId> },
    #[error("node {0} is already a voter with this directory id")]
    Duplicate(BrokerId),
    #[error(
        "node {0} is a voter with a different directory id; hint: the broker must register with \
         its new disk to replace that voter"
    )]
    OtherDirectory(BrokerId),
    #[error("node {0} is not a voter, or has a different directory id")]
    NotFound(BrokerId),
    #[error("node {0} is the last voter")]
    LastVoter(BrokerId),
    #[error("node {node} is unreachable: {reason}")]
    Unreachable { node: BrokerId, reason: String },
    #[error("node {0} has a different directory id")]
    DirectoryMismatch(BrokerId),
    #[error("timed out waiting for a majority of voters; the change may still take effect")]
    TimedOut,
    #[error("another voter change is in progress")]
    InProgress,
    #[error("{0}")]
    Raft(String),
}

impl KafkaCode for VoterError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::NotController { .. } => ErrorCode::NotController,
            Self::Duplicate(_) | Self::OtherDirectory(_) => ErrorCode::DuplicateVoter,
            Self::NotFound(_) => ErrorCode::VoterNotFound,
            Self::DirectoryMismatch(_) => ErrorCode::InvalidVoterKey,
            Self::LastVoter(_) => ErrorCode::InvalidRequest,
            Self::Unreachable { .. } | Self::TimedOut => ErrorCode::RequestTimedOut,
            Self::InProgress | Self::Raft(_) => ErrorCode::UnknownServerError,
        }
    }
}

/// A change to the set of voters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VoterChange {
    /// Adds the node at `address` (`host:port`) with the ID `directory`.
    Add { node: BrokerId, directory: Uuid, address: String },
    /// Removes the voter with the ID `directory`.
    Remove { node: BrokerId, directory: Uuid },
}

impl VoterChange {
    /// Whether this change removes `other`.
    pub(super) fn removes(&self, other: BrokerId) -> bool {
        matches!(self, Self::Remove { node, .. } if *node == other)
    }
}

/// Executes a voter change on the leader.
pub(super) async fn change(core: &Core, change: VoterChange) -> Result<(), VoterError> {
    match change {
        VoterChange::Add { node, directory, address } => add(core, node, directory, address).await,
        VoterChange::Remove { node, directory } => {
            if member(core, node).is_none_or(|voter| voter.directory != directory) {
                return Err(VoterError::NotFound(node));
            }
            remove(core, node).await
        }
    }
}

async fn add(
    core: &Core,
    node: BrokerId,
    directory: Uuid,
    address: String,
) -> Result<(), VoterError> {
    let id = raft_id(node);
    let existing = member(core, node);
    let already_votes = is_voter(core, id);
    if already_votes && existing.as_ref().is_some_and(|voter| voter.directory == directory) {
        return Err(VoterError::Duplicate(node));
    }
    let peer = core.network.peer(id, directory, &address);
    let hello: Result<Hello, PeerError> = peer.call(MessageKind::Hello, &(), HELLO_TIMEOUT).await;
    let hello =
        hello.map_err(|error| VoterError::Unreachable { node, reason: error.to_string() })?;
    if hello.directory != directory {
        return Err(VoterError::DirectoryMismatch(node));
    }
    if existing.is_some_and(|voter| voter.directory != directory) {
        // Give up the old disk's vote only if the broker is registered and unfenced with the new
        // disk.
        let state = core.publisher.latest();
        let registered = state.image.broker(node).filter(|broker| !broker.fenced);
        if registered.is_none_or(|broker| broker.directory != directory) {
            return Err(VoterError::OtherDirectory(node));
        }
        tracing::info!(
            %node,
            "a voter's disk was replaced; removing the voter and adding it again"
        );
        remove(core, node).await?;
    }
    let voter = Voter { address, directory };
    let catch_up = core.raft.add_learner(id, voter, true);
    await_change(core, CATCH_UP_TIMEOUT, catch_up).await?;
    let promotion =
        core.raft.change_membership(ChangeMembers::AddVoterIds(BTreeSet::from([id])), true);
    await_change(core, CHANGE_TIMEOUT, promotion).await?;
    tracing::info!(%node, %directory, "added voter");
    Ok(())
}

async fn remove(core: &Core, node: BrokerId) -> Result<(), VoterError> {
    let id = raft_id(node);
    if !is_voter(core, id) {
        // A learner that never became a voter.
        let removal =
            core.raft.change_membership(ChangeMembers::RemoveNodes(BTreeSet::from([id])), false);
        return await_change(core, CHANGE_TIMEOUT, removal).await;
    }
    if core.raft.metrics().borrow_watched().membership_config.voter_ids().count() == 1 {
        return Err(VoterError::LastVoter(node));
    }
    let removal =
        core.raft.change_membership(ChangeMembers::RemoveVoters(BTreeSet::from([id])), false);
    await_change(core, CHANGE_TIMEOUT, removal).await?;
    tracing::info!(%node, "removed voter");
    Ok(())
}

async fn await_change<T>(
    core: &Core,
    timeout: Duration,
    change: impl Future<Output = Result<T, RaftError<Types, ClientWriteError<Types>>>>,
) -> Result<(), VoterError> {
    let result = core.world.clock.timeout(timeout, change).await.ok_or(VoterError::TimedOut)?;
    match result {
        Ok(_) => Ok(()),
        Err(RaftError::APIError(
            ClientWriteError::ForwardToLeader(forward)
            | ClientWriteError::LogEntryDiscarded(forward),
        )) => Err(VoterError::NotController { leader: forward.leader_id.map(broker_id_of) }),
        Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(
            ChangeMembershipError::InProgress(_),
        ))) => Err(VoterError::InProgress),
        // The new leader is not the active controller until its first entry is committed.
        Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(
            ChangeMembershipError::UncommittedLeaderLog(_),
        ))) => Err(VoterError::NotController { leader: None }),
        Err(error) => Err(VoterError::Raft(error.to_string())),
    }
}

/// Completes interrupted voter changes while this node is the leader. Never returns.
///
/// A change has two steps: joint consensus of the old and new voters, then the new voters alone. If
/// the leader dies in between, the joint configuration would remain forever, and the quorum would
/// keep depending on replaced voters.
pub(super) async fn complete_changes(core: Core) {
    let mut previous = None;
    loop {
        // Longer than a change in progress can take.
        core.world.clock.sleep(CHANGE_TIMEOUT * 2).await;
        let pending = unfinished_change(&core);
        if pending.is_some() && pending == previous {
            let no_change = ChangeMembers::AddVoterIds(BTreeSet::new());
            match await_change(&core, CHANGE_TIMEOUT, core.raft.change_membership(no_change, false))
                .await
            {
                Ok(()) => tracing::info!("completed an interrupted voter change"),
                Err(error) => tracing::warn!(%error, "cannot complete an interrupted voter change"),
            }
        }
        previous = pending;
    }
}

/// Returns the log ID of the committed joint configuration, if there is one and this node is the
/// leader.
fn unfinished_change(core: &Core) -> Option<LogId> {
    let metrics = core.raft.metrics();
    let metrics = metrics.borrow_watched();
    let is_leader = metrics.current_leader == Some(core.identity.id());
    let membership = &metrics.committed_membership_config;
    let is_joint = membership.membership().get_joint_config().len() > 1;
    if is_leader && is_joint { *membership.log_id() } else { None }
}

/// Returns a member of the quorum, whether voter or learner.
fn member(core: &Core, node: BrokerId) -> Option<Voter> {
    let metrics = core.raft.metrics();
    let metrics = metrics.borrow_watched();
    metrics.membership_config.membership().get_node(&raft_id(node)).cloned()
}

fn is_voter(core: &Core, id: u64) -> bool {
    let metrics = core.raft.metrics();
    let metrics = metrics.borrow_watched();
    metrics.membership_config.voter_ids().any(|voter| voter == id)
}

/// Returns `None` unless this node is a voter with its current directory ID, and otherwise whether
/// that membership is committed.
fn own_voter_status(core: &Core) -> Option<bool> {
    let metrics = core.raft.metrics();
    let metrics = metrics.borrow_watched();
    let local_id = core.identity.id();
    let has_own_directory = |voter: &Voter| voter.directory == core.identity.directory;
    let includes_self = |membership: &StoredMembership| {
        membership.voter_ids().any(|id| id == local_id)
            && membership.membership().get_node(&local_id).is_some_and(has_own_directory)
    };
    // A new leader may roll back an uncommitted membership.
    includes_self(&metrics.membership_config)
        .then(|| includes_self(&metrics.committed_membership_config))
}

/// The membership status of a node that is configured as a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum JoinStatus {
    /// The node is a voter in the committed membership.
    Voter,
    /// The node is a voter in a membership that is not committed yet.
    Uncommitted,
    /// The node was removed from the voters.
    Removed,
    /// The node has yet to be added.
    Joining,
}

/// Derives a node's status from [`own_voter_status`], its joining marker, whether its log is empty,
/// and whether its log lists it as a member. A joining node may have a prefix of the log that does
/// not list it yet.
fn join_status(
    own_voter_status: Option<bool>,
    has_marker: bool,
    is_empty: bool,
    is_member: bool,
) -> JoinStatus {
    match own_voter_status {
        Some(true) => JoinStatus::Voter,
        Some(false) => JoinStatus::Uncommitted,
        None if has_marker || is_empty || is_member => JoinStatus::Joining,
        None => JoinStatus::Removed,
    }
}

/// On a configured voter that has never voted with its current disk, asks the leader to add it
/// until that succeeds.
///
/// A removed voter still has its log, and does not ask. A joining node writes a marker, because it
/// may receive part of the log before the entry that adds it.
pub(super) async fn join_as_voter(core: Core) {
    let Some((host, port)) = core.voters.get(&core.identity.id()).cloned() else { return };
    let (disk, marker) = (&core.world.disk, core.lineage_store.dir().join(JOINING_MARKER));
    let mut first_attempt_at = None;
    let mut last_error = String::new();
    loop {
        core.world.clock.sleep(JOIN_RETRY_INTERVAL).await;
        let has_marker = disk.exists(&marker);
        let is_member = member(&core, core.identity.node).is_some();
        match join_status(own_voter_status(&core), has_marker, core.log.is_empty(), is_member) {
            JoinStatus::Voter => break,
            JoinStatus::Uncommitted => continue,
            JoinStatus::Removed => {
                tracing::info!("this node was removed from the voters; continuing as an observer");
                return;
            }
            JoinStatus::Joining => {}
        }
        let Some(leader) = core.leader() else { continue };
        let warn_at = *first_attempt_at.get_or_insert(core.world.clock.tick()) + JOIN_WARNING_DELAY;
        let attempt = async {
            if !has_marker {
                let (disk, marker) = (Arc::clone(disk), marker.clone());
                let write = move || disk.write_atomic(&marker, b"");
                let written = blocking(&*core.world.tasks, Pool::Flush, write).await;
                written.map_err(|error| error.to_string())?;
            }
            send_add_voter(&core, leader, &host, port).await.map_err(|error| error.to_string())
        };
        match attempt.await {
            Ok(()) => break,
            Err(reason) if reason == last_error || core.world.clock.tick() < warn_at => {}
            Err(reason) => {
                tracing::warn!(
                    why = %reason,
                    leader,
                    "this node has not been added as a voter yet; retrying"
                );
                last_error = reason;
            }
        }
    }
    if disk.exists(&marker)
        && let Err(error) = disk.remove_file(&marker)
    {
        tracing::warn!(
            %error,
            "cannot delete the pending-voter marker; if removed as a voter, this node may ask to \
             be added again"
        );
    }
}

async fn send_add_voter(core: &Core, leader: u64, host: &str, port: u16) -> Result<(), PeerError> {
    let (leader_host, leader_port) = core.address_of(leader).ok_or(PeerError::NoAddress(leader))?;
    let connection = core.peers.connect(&leader_host, leader_port, Purpose::Quorum).await?;
    let request = AddRaftVoterRequest {
        cluster_id: Some(Str::from(&*core.identity.cluster_id)),
        timeout_ms: i32::try_from(CATCH_UP_TIMEOUT.as_millis()).unwrap_or(i32::MAX),
        voter_id: core.identity.node.0,
        voter_directory_id: core.identity.directory,
        listeners: vec![Listener {
            name: Str::from("PLAINTEXT"),
            host: Str::from(host),
            port,
            ..Default::default()
        }],
        ..Default::default()
    };
    let response = connection.send(&request, CATCH_UP_TIMEOUT + CHANGE_TIMEOUT).await?;
    match ErrorCode::from_number(response.error_code) {
        Some(ErrorCode::None) => Ok(()),
        _ => Err(PeerError::Rejected(response.error_message.unwrap_or_default())),
    }
}

#[cfg(test)]
mod tests {
    use super::{JoinStatus, join_status};

    #[test]
    fn joining_node_keeps_asking_with_any_prefix_of_the_log() {
        let is_joining = |has_marker, is_empty, is_member| {
            join_status(None, has_marker, is_empty, is_member) == JoinStatus::Joining
        };
        assert!(is_joining(false, true, false), "a new disk");
        assert!(is_joining(true, false, false), "a snapshot from before it was added");
        assert!(is_joining(false, false, true), "a member with another disk, or a learner");
        assert_eq!(join_status(None, false, false, false), JoinStatus::Removed);
    }

    #[test]
    fn joining_ends_only_when_the_membership_is_committed() {
        for has_marker in [false, true] {
            assert_eq!(join_status(Some(false), has_marker, false, true), JoinStatus::Uncommitted);
            assert_eq!(join_status(Some(true), has_marker, false, true), JoinStatus::Voter);
        }
    }
}
