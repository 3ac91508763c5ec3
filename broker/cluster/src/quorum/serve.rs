//! Validates incoming messages from other voters and passes them to openraft.
//!
//! A node's lineage identifies the last quorum recovery (a manual restart of the quorum after
//! losing a majority) that its log descends from. Only nodes with the same lineage run Raft
//! together.

use bytes::Bytes;
use engine::BrokerId;
use openraft::raft::{AppendEntriesRequest, SnapshotResponse, TransferLeaderRequest};
use tokio::sync::{mpsc, oneshot};
use wire::{ErrorCode, QuorumMessageRequest, QuorumMessageResponse, Str, Uuid};

use super::codec::Codec;
use super::formation::{HELLO_TIMEOUT, Hello, hello, recovered_twice_message};
use super::leadership::{Progress, is_replaceable, progress};
use super::lineage::{Lineage, Relation};
use super::messages::{AppendResponse, Candidacy, last_log_id};
use super::proposal::{Types, Vote};
use super::state_machine::{Meta, Snapshot};
use super::transport::{Address, MessageKind, PeerError, STALE_LINEAGE, raft_id};
use super::voters::{self, VoterChange, VoterError};
use super::{Core, Quorum, copies};

enum Message {
    Peer(QuorumMessageRequest, oneshot::Sender<QuorumMessageResponse>),
    CheckDisk(Option<Address>, oneshot::Sender<()>),
    Progress(oneshot::Sender<Progress>),
    Change(VoterChange, oneshot::Sender<Result<(), VoterError>>),
    TransferLeadership(oneshot::Sender<()>),
    StepDown(&'static str, oneshot::Sender<()>),
    Stop(oneshot::Sender<()>),
}

/// A handle for sending messages to the quorum from any thread. Cheap to clone.
#[derive(Clone)]
pub struct QuorumRef {
    messages: mpsc::UnboundedSender<Message>,
}

impl QuorumRef {
    /// Handles a message from another voter and returns the response.
    pub async fn deliver(&self, request: QuorumMessageRequest) -> QuorumMessageResponse {
        let (reply_tx, reply_rx) = oneshot::channel();
        // If the quorum has stopped, the reply channel closes.
        let _ = self.messages.send(Message::Peer(request, reply_tx));
        let stopping = |_| error_response(ErrorCode::BrokerNotAvailable, "the broker is stopping");
        reply_rx.await.unwrap_or_else(stopping)
    }

    /// Completes when there is a leader and nothing shows that this node's disk is a copy, or the
    /// quorum has stopped. A copy stops the node.
    pub async fn check_disk(&self, advertised: Option<Address>) {
        self.send_and_wait(|reply_tx| Message::CheckDisk(advertised, reply_tx)).await;
    }

    /// Returns the voters' replication progress, or `None` if the quorum has stopped on this node.
    pub async fn progress(&self) -> Option<Progress> {
        let (reply_tx, reply_rx) = oneshot::channel();
        let _ = self.messages.send(Message::Progress(reply_tx));
        reply_rx.await.ok()
    }

    /// Adds or removes a voter, if this node is the leader.
    pub async fn change_voters(&self, change: VoterChange) -> Result<(), VoterError> {
        let (reply_tx, reply_rx) = oneshot::channel();
        let _ = self.messages.send(Message::Change(change, reply_tx));
        reply_rx.await.unwrap_or(Err(VoterError::NotController { leader: None }))
    }

    /// Prepares for shutdown: stops standing for election, and transfers leadership if this node
    /// is the leader and there is a successor.
    pub async fn transfer_leadership(&self) {
        self.send_and_wait(Message::TransferLeadership).await;
    }

    /// Transfers leadership, if this node is the leader and the other voters can do without it.
    pub(crate) async fn step_down(&self, reason: &'static str) {
        self.send_and_wait(|reply_tx| Message::StepDown(reason, reply_tx)).await;
    }

    /// Shuts down this node's Raft instance.
    pub async fn stop(&self) {
        self.send_and_wait(Message::Stop).await;
    }

    async fn send_and_wait(&self, message: impl FnOnce(oneshot::Sender<()>) -> Message) {
        let (reply_tx, reply_rx) = oneshot::channel();
        let _ = self.messages.send(message(reply_tx));
        // The quorum may have stopped already.
        let _ = reply_rx.await;
    }
}

/// Spawns the task that handles messages until it receives `Stop`.
#[expect(clippy::disallowed_methods, reason = "bounded by the requests in flight (ADR 0006)")]
pub(super) fn start(quorum: Quorum) -> QuorumRef {
    let (messages, mut inbox) = mpsc::unbounded_channel();
    Core::spawn(async move {
        while let Some(message) = inbox.recv().await {
            match message {
                Message::Peer(request, reply_tx) => {
                    let core = quorum.core.clone();
                    // Handlers start in arrival order. They run as tasks, because many responses
                    // wait for a sync.
                    Core::spawn_request(async move {
                        // The caller may have dropped the receiver.
                        let _ = reply_tx.send(handle_request(&core, request).await);
                    });
                }
                Message::CheckDisk(advertised, reply_tx) => {
                    let core = quorum.core.clone();
                    Core::spawn(async move {
                        copies::check(&core, advertised).await;
                        let _ = reply_tx.send(());
                    });
                }
                Message::Progress(reply_tx) => {
                    // The caller may have dropped the receiver.
                    let _ = reply_tx.send(progress(&quorum.core));
                }
                Message::Change(change, reply_tx) => {
                    let quorum = quorum.clone();
                    Core::spawn_request(async move {
                        if change.removes(quorum.node()) {
                            // A leader does not remove itself. The caller retries with the new
                            // leader.
                            quorum.transfer_leadership().await;
                        }
                        // The change continues even if the caller has dropped the receiver.
                        let _ = reply_tx.send(voters::change(&quorum.core, change).await);
                    });
                }
                Message::TransferLeadership(reply_tx) => {
                    // A leader whose successor is slow would otherwise stand for election again.
                    quorum.core.raft.runtime_config().elect(false);
                    let quorum = quorum.clone();
                    // Keep handling other voters' messages, which the transfer needs.
                    Core::spawn_request(async move {
                        quorum.transfer_leadership().await;
                        let _ = reply_tx.send(());
                    });
                }
                Message::StepDown(reason, reply_tx) => {
                    let quorum = quorum.clone();
                    Core::spawn_request(async move {
                        if is_replaceable(&quorum.core) {
                            tracing::warn!(
                                "this node steps down as the active controller: {reason}"
                            );
                            quorum.transfer_leadership().await;
                        }
                        let _ = reply_tx.send(());
                    });
                }
                Message::Stop(reply_tx) => {
                    quorum.stop().await;
                    let _ = reply_tx.send(());
                    return;
                }
            }
        }
    });
    QuorumRef { messages }
}

fn error_response(code: ErrorCode, reason: &str) -> QuorumMessageResponse {
    QuorumMessageResponse {
        error_code: code.number(),
        error_message: Some(Str::from(reason)),
        ..Default::default()
    }
}

async fn handle_request(core: &Core, request: QuorumMessageRequest) -> QuorumMessageResponse {
    let identity = &core.identity;
    if *request.cluster_id != *identity.cluster_id {
        let reason =
            format!("cluster id mismatch: this node belongs to cluster {}", identity.cluster_id);
        return error_response(ErrorCode::InconsistentClusterId, &reason);
    }
    let sender = BrokerId(request.from);
    let stamps = identity.disk.receive(&request.unknown);
    let mut response = handle_own_cluster(core, request).await;
    if let Some(stamps) = stamps {
        identity.disk.for_response(sender, &stamps).add_to(&mut response.unknown);
    }
    response
}

async fn handle_own_cluster(core: &Core, request: QuorumMessageRequest) -> QuorumMessageResponse {
    let identity = &core.identity;
    let Some(kind) = MessageKind::from_number(request.kind) else {
        return error_response(ErrorCode::InvalidRequest, "unknown message type");
    };
    if kind != MessageKind::Hello && request.to_directory != identity.directory {
        let reason = "the directory id does not match this node's disk";
        return error_response(ErrorCode::InvalidVoterKey, reason);
    }
    if kind != MessageKind::Hello
        && let Err(rejection) = check_lineage(core, &request).await
    {
        return rejection;
    }
    if kind != MessageKind::Hello && core.identity.disk.is_older_copy() {
        return error_response(ErrorCode::InvalidVoterKey, &PeerError::OlderCopy.to_string());
    }
    match dispatch(core, kind, request.body).await {
        Ok(body) => QuorumMessageResponse { body: body.into(), ..Default::default() },
        Err(DispatchError::Malformed(error)) => {
            error_response(ErrorCode::InvalidRequest, &error.to_string())
        }
        Err(DispatchError::Raft(reason)) => error_response(ErrorCode::UnknownServerError, &reason),
    }
}

/// Checks that the sender has this node's lineage. A node with an empty log adopts a newer one.
async fn check_lineage(
    core: &Core,
    request: &QuorumMessageRequest,
) -> Result<(), QuorumMessageResponse> {
    let (Ok(recoveries), true) = (u32::try_from(request.recoveries), request.from >= 0) else {
        return Err(error_response(
            ErrorCode::InvalidRequest,
            "the node id and recovery count must not be negative",
        ));
    };
    let remote = Lineage { recoveries, id: request.recovery };
    let relation = core.lineage_store.current().relation_of(remote);
    if relation == Relation::Newer && !confirm_lineage(core, BrokerId(request.from), remote).await {
        return Err(error_response(
            ErrorCode::NotController,
            "the sender did not confirm the quorum recovery in the request",
        ));
    }
    // Another message may have made this node adopt that lineage while it waited for the
    // confirmation.
    match core.lineage_store.current().relation_of(remote) {
        Relation::Same => Ok(()),
        Relation::Newer if core.log.is_empty() => {
            let adopted = core.lineage_store.adopt(remote).await;
            adopted
                .map_err(|error| error_response(ErrorCode::KafkaStorageError, &error.to_string()))
        }
        Relation::Newer => {
            core.lineage_store.mark_superseded(raft_id(BrokerId(request.from)));
            Err(error_response(
                ErrorCode::NotController,
                "this node has not rejoined the recovered quorum yet",
            ))
        }
        // Only a node that has the recovered metadata may make another one discard its own.
        Relation::Older if core.log.is_empty() => Err(error_response(
            ErrorCode::NotController,
            "this node is waiting to rejoin a recovered quorum",
        )),
        Relation::Older => {
            Err(error_response(STALE_LINEAGE, "the sender's metadata predates a quorum recovery"))
        }
        Relation::Conflicting => {
            tracing::error!("{}", recovered_twice_message(raft_id(BrokerId(request.from))));
            Err(error_response(
                ErrorCode::InconsistentClusterId,
                "the sender belongs to a different quorum recovery",
            ))
        }
    }
}

/// Whether `node` confirms that it has data of `lineage`. A message's sender can be forged, so the
/// node is queried at its known address.
async fn confirm_lineage(core: &Core, node: BrokerId, lineage: Lineage) -> bool {
    let id = raft_id(node);
    let Some((host, port)) = core.address_of(id) else { return false };
    let peer = core.network.peer(id, Uuid::ZERO, &format!("{host}:{port}"));
    let hello: Result<Hello, PeerError> = peer.call(MessageKind::Hello, &(), HELLO_TIMEOUT).await;
    hello.is_ok_and(|hello| !hello.is_empty && hello.lineage == lineage)
}

enum DispatchError {
    Malformed(super::codec::MalformedData),
    Raft(String),
}

impl From<super::codec::MalformedData> for DispatchError {
    fn from(error: super::codec::MalformedData) -> Self {
        Self::Malformed(error)
    }
}

async fn dispatch(core: &Core, kind: MessageKind, body: Bytes) -> Result<Vec<u8>, DispatchError> {
    let raft = &core.raft;
    Ok(match kind {
        MessageKind::Hello => hello(core).to_bytes(),
        MessageKind::PreVote => {
            let request = Candidacy::from_bytes(body)?.into_request(core.log.vote());
            let response = raft.pre_vote(request).await.map_err(raft_error)?;
            // The request may have waited for the very vote that begins the hold.
            core.log.vote_hold().check().map_err(raft_error)?;
            response.to_bytes()
        }
        MessageKind::Vote => {
            let request = Candidacy::from_bytes(body)?.into_request(core.log.vote());
            raft.vote(request).await.map_err(raft_error)?.to_bytes()
        }
        MessageKind::Append => {
            let request = AppendEntriesRequest::<Types>::from_bytes(body)?;
            let response = append(core, request).await?;
            if !matches!(response, AppendResponse::HigherVote(_)) {
                core.record_leader_contact();
            }
            response.to_bytes()
        }
        MessageKind::Snapshot => {
            let (vote, (meta, snapshot)) = <(Vote, (Meta, Bytes))>::from_bytes(body)?;
            // Copy the snapshot, so that the rest of the request buffer can be freed.
            let snapshot = Bytes::copy_from_slice(&snapshot);
            let installed = raft.install_full_snapshot(vote, Snapshot { meta, snapshot }).await;
            let response: SnapshotResponse<Types> = installed.map_err(raft_error)?;
            core.record_leader_contact();
            response.to_bytes()
        }
        MessageKind::TransferLeader => {
            let request = TransferLeaderRequest::<Types>::from_bytes(body)?;
            raft.handle_transfer_leader(request).await.map_err(raft_error)?.to_bytes()
        }
    })
}

/// Passes entries or a heartbeat to openraft, which responds only after all accepted entries are
/// synced. A heartbeat is acknowledged without that wait, or slow follower disks would make the
/// leader lose its lease.
async fn append(
    core: &Core,
    request: AppendEntriesRequest<Types>,
) -> Result<AppendResponse, DispatchError> {
    let (vote, previous) = (request.vote, request.prev_log_id);
    let last = last_log_id(&request);
    let is_heartbeat = request.entries.is_empty();
    if core.log.vote() == Some(vote) {
        core.log.vote_hold().release();
    }
    let is_current_leader = async {
        // This query is queued behind the heartbeat, which has renewed the leader's lease by then
        // if the votes match. Check openraft's vote as well as the stored one, because a vote for
        // another leader may not be on disk yet.
        let current_vote = core.raft.with_raft_state(|state| *state.vote_ref()).await;
        current_vote.is_ok_and(|current_vote| current_vote == vote)
            && core.log.vote() == Some(vote)
            && previous.is_none_or(|previous| core.log.contains(&previous))
    };
    tokio::select! {
        biased;
        result = core.raft.append_entries(request) => {
            Ok(AppendResponse::new(&result.map_err(raft_error)?, last))
        }
        true = is_current_leader, if is_heartbeat => Ok(AppendResponse::Success),
    }
}

fn raft_error(error: impl std::fmt::Display) -> DispatchError {
    DispatchError::Raft(error.to_string())
}
