//! Who votes, changed while the quorum goes on: one voter after the other, and a new one only once it
//! has what the others have.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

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
use crate::errors::KafkaCode;
use crate::peer::Purpose;

/// How long a node may take to say who it is.
const HELLO_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a new voter may take to catch up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a majority may take to agree on a change.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);
/// How often a node that is to vote asks to.
const JOIN_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The routine refusal when several nodes ask to become voters at once.
const IN_PROGRESS: &str = "another voter change is in progress";
/// There from when a node asks to vote until it does.
const JOINING_MARKER: &str = "quorum.enlisting";

/// Why a change of voters was not made, or is not known to be.
#[derive(Debug, thiserror::Error)]
pub(crate) enum VoterError {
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
            Self::Raft(_) => ErrorCode::UnknownServerError,
        }
    }
}

/// A change of who votes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum VoterChange {
    /// A node that is reached at `host:port`, with the disk `directory`.
    Add { node: BrokerId, directory: Uuid, address: String },
    /// A voter with the disk `directory`.
    Remove { node: BrokerId, directory: Uuid },
}

impl VoterChange {
    /// Whether it takes the vote of `other`.
    pub(super) fn removes(&self, other: BrokerId) -> bool {
        matches!(self, Self::Remove { node, .. } if *node == other)
    }
}

/// Carries a change out, on the leader.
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
        // What was on the old disk can only be given up if the broker lives on the new one.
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
        // A learner that never became one.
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
    let result = tokio::select! {
        biased;
        result = change => result,
        () = core.world.clock.sleep(timeout) => return Err(VoterError::TimedOut),
    };
    match result {
        Ok(_) => Ok(()),
        Err(RaftError::APIError(
            ClientWriteError::ForwardToLeader(forward)
            | ClientWriteError::LogEntryDiscarded(forward),
        )) => Err(VoterError::NotController { leader: forward.leader_id.map(broker_id_of) }),
        Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(
            ChangeMembershipError::InProgress(_),
        ))) => Err(VoterError::Raft(IN_PROGRESS.to_owned())),
        Err(error) => Err(VoterError::Raft(error.to_string())),
    }
}

/// A change of voters takes two steps: first majorities of the old voters and of the new ones have to agree, then the new
/// ones alone. A leader that dies between them leaves the first for good, and with it voters that are missed although
/// they were replaced. Whoever leads and finds that takes the second step; for ever.
pub(super) async fn complete_changes(core: Core) {
    let mut previous = None;
    loop {
        // Longer than whoever began it may be at it.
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

/// The change of voters that is half done, if this node leads.
fn unfinished_change(core: &Core) -> Option<LogId> {
    let metrics = core.raft.metrics();
    let metrics = metrics.borrow_watched();
    let is_leader = metrics.current_leader == Some(core.identity.id());
    let membership = &metrics.committed_membership_config;
    let is_joint = membership.membership().get_joint_config().len() > 1;
    if is_leader && is_joint { *membership.log_id() } else { None }
}

/// A member, whether it votes or is about to.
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

/// Whether this node votes with this disk as far as it knows, and if it does, whether a majority has agreed.
fn own_voter_status(core: &Core) -> Option<bool> {
    let metrics = core.raft.metrics();
    let metrics = metrics.borrow_watched();
    let local_id = core.identity.id();
    let has_own_directory = |voter: &Voter| voter.directory == core.identity.directory;
    let includes_self = |membership: &StoredMembership| {
        membership.voter_ids().any(|id| id == local_id)
            && membership.membership().get_node(&local_id).is_some_and(has_own_directory)
    };
    // What a majority has not agreed on another leader may take back.
    includes_self(&metrics.membership_config)
        .then(|| includes_self(&metrics.committed_membership_config))
}

/// How a node stands that its settings call a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum JoinStatus {
    /// A majority has agreed to its vote.
    Voter,
    /// It votes if a majority agrees.
    Uncommitted,
    /// Its vote was taken.
    Removed,
    /// It has no vote yet.
    Joining,
}

/// How a node stands with this vote ([`own_vote`]), if it has the mark of who asks, has stored nothing yet, is named
/// by what it has of the log. Who asks may have a part of the log that does not name it.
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

/// On a node that its settings call a voter, and that has never been one with this disk: asks to become
/// one, until it is. One that was removed has its log still, and does not ask; one that asks has a mark, since
/// it may have some of the log before it is named there.
pub(super) async fn join_as_voter(core: Core) {
    let Some((host, port)) = core.voters.get(&core.identity.id()).cloned() else { return };
    let (disk, marker) = (&core.world.disk, core.lineage_store.dir().join(JOINING_MARKER));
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
            Err(reason) if reason == last_error || reason.ends_with(IN_PROGRESS) => {}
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
        assert!(is_joining(true, false, false), "a snapshot from before it was named");
        assert!(is_joining(false, false, true), "named, with another disk or without a vote");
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
