//! Sends Raft messages between voters, as the private Kafka request `QuorumMessage`.
//!
//! A message names the cluster and the directory ID of its recipient. A node whose disk was
//! replaced rejects messages for its old identity, so it cannot vote twice. A message also carries
//! the stamps that reveal an older copy of a disk (`copies.rs`).

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::Future;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_base::disk_stamps::DiskStamps;
use broker_base::lifecycle::StartupWait;
use broker_base::peer::{PeerConnector, Purpose};
use bytes::Bytes;
use client::connection::Connection;
use engine::BrokerId;
use futures_util::FutureExt;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use wire::private::stamps::Stamps;
use wire::{ErrorCode, QuorumMessageRequest, Str, Uuid};
use world::World;
use world::clock::LocalFuture;

use super::codec::{Codec, MalformedData};
use super::leadership::vote_hold::VoteHold;
use super::lineage::LineageStore;
use super::messages::{AppendResponse, Candidacy};
use super::proposal::{Types, Vote, Voter};
use super::state_machine::Snapshot;

/// The base timeout for appending entries.
const APPEND_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout of a vote, which the voter syncs before it responds. No later election waits for it.
const VOTE_TIMEOUT: Duration = Duration::from_secs(30);
/// The base timeout for sending a whole snapshot.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(60);
/// The slowest transfer rate that timeouts allow for. One entry may cover 100,000 partitions, and
/// would never arrive within a second over a busy link.
const MIN_BYTES_PER_SECOND: u32 = 256 << 10;
/// How long a connection is kept while a response is outstanding. Responses arrive in order, so a
/// late one does not affect the following ones.
const UNRESPONSIVE_TIMEOUT: Duration = Duration::from_secs(1);
/// An election does not use a connection that has been idle for longer. The voter may have lost
/// power since, or a firewall may have forgotten the connection.
const ELECTION_IDLE_TIMEOUT: Duration = Duration::from_secs(1);

/// The error code for a sender whose lineage (the last quorum recovery that its log descends from)
/// is older than the recipient's.
pub(super) const STALE_LINEAGE: ErrorCode = ErrorCode::StaleControllerEpoch;

/// A host and a port.
pub(super) type Address = (String, u16);

/// The message type. The discriminant is the request's `MessageKind` field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MessageKind {
    /// Requests a node's identity and status. The only message that is accepted with any directory
    /// ID or lineage.
    Hello = 0,
    PreVote = 1,
    Vote = 2,
    Append = 3,
    Snapshot = 4,
    TransferLeader = 5,
}

impl MessageKind {
    pub(super) fn from_number(number: i8) -> Option<Self> {
        [Self::Hello, Self::PreVote, Self::Vote, Self::Append, Self::Snapshot, Self::TransferLeader]
            .into_iter()
            .find(|kind| *kind as i8 == number)
    }
}

/// This node's identity in the quorum.
#[derive(Clone)]
pub struct Identity {
    pub cluster_id: Arc<str>,
    pub node: BrokerId,
    pub directory: Uuid,
    pub disk: Arc<DiskStamps>,
    pub startup_wait: StartupWait,
}

impl Identity {
    /// Returns this node's openraft ID.
    pub(super) fn id(&self) -> u64 {
        raft_id(self.node)
    }
}

/// Converts a broker ID to an openraft ID.
pub(super) fn raft_id(node: BrokerId) -> u64 {
    u64::try_from(node.0).expect("node ids are not negative")
}

/// Converts an openraft ID to a broker ID.
pub(super) fn broker_id_of(id: u64) -> BrokerId {
    BrokerId(i32::try_from(id).expect("openraft IDs are broker IDs"))
}

/// Returns the extra timeout for sending `bytes` to a voter.
pub(super) fn transfer_time(bytes: usize) -> Duration {
    Duration::from_secs(bytes as u64) / MIN_BYTES_PER_SECOND
}

/// The error of a request to a peer.
#[derive(Debug, thiserror::Error)]
pub(super) enum PeerError {
    #[error("node {0} has no address; hint: check controller.quorum.voters")]
    NoAddress(u64),
    #[error(transparent)]
    Client(#[from] client::Error),
    #[error("{0}")]
    Connect(Rc<client::Error>),
    #[error("the request timed out")]
    TimedOut,
    #[error("refused: {0}")]
    Rejected(Str),
    #[error("this node's metadata predates a quorum recovery")]
    StaleLineage,
    #[error("this node's disk is an older copy")]
    OlderCopy,
    #[error("invalid response: {0}")]
    Malformed(#[from] MalformedData),
}

/// The transport state that all of this node's peers share.
#[derive(Clone)]
pub(super) struct RaftNetwork(Rc<Transport>);

struct Transport {
    world: World,
    peers: PeerConnector,
    identity: Identity,
    /// The voters' addresses, from this node's settings.
    addresses: BTreeMap<u64, (String, u16)>,
    lineage_store: Rc<LineageStore>,
    vote_hold: VoteHold,
    /// The links for elections and heartbeats, by voter. openraft creates a new client for every
    /// vote and waits only 200 ms, so the connection must outlive the client.
    election_links: RefCell<BTreeMap<u64, Rc<Link>>>,
}

impl RaftNetwork {
    pub(super) fn new(
        world: World,
        peers: PeerConnector,
        identity: Identity,
        addresses: BTreeMap<u64, (String, u16)>,
        lineage_store: Rc<LineageStore>,
        vote_hold: VoteHold,
    ) -> Self {
        let election_links = RefCell::default();
        Self(Rc::new(Transport {
            world,
            peers,
            identity,
            addresses,
            lineage_store,
            vote_hold,
            election_links,
        }))
    }

    /// Returns a client that can greet node `target` at `address`.
    pub(super) fn peer_at(&self, target: u64, address: Address) -> Peer {
        self.client(target, Uuid::ZERO, Link::new(Some(address)))
    }

    fn client(&self, target: u64, directory: Uuid, link: Rc<Link>) -> Peer {
        Peer { network: self.clone(), target, directory, link, acknowledged: None }
    }

    /// Returns a client for node `target` with the ID `directory`, which is zero if unknown. The
    /// configured address takes precedence over `address`.
    pub(super) fn peer(&self, target: u64, directory: Uuid, address: &str) -> Peer {
        let configured = self.0.addresses.get(&target).cloned();
        let parse_address = || {
            let (host, port) = address.rsplit_once(':')?;
            Some((host.to_owned(), port.parse().ok()?))
        };
        self.client(target, directory, Link::new(configured.or_else(parse_address)))
    }
}

/// A connection that is established or being opened.
type SharedConnection =
    futures_util::future::Shared<LocalFuture<Result<Connection, Rc<client::Error>>>>;

/// A voter's address and the connection to it, which is kept until it fails.
struct Link {
    address: Option<(String, u16)>,
    /// The current connection or connection attempt. An attempt outlives a request that times out,
    /// because openraft's heartbeat timeout can be shorter than connection setup.
    connecting: RefCell<Option<SharedConnection>>,
    /// Since when a response has been outstanding.
    waiting_since: Cell<Option<Duration>>,
    /// When the last request started.
    used_at: Cell<Duration>,
}

impl Link {
    fn new(address: Option<(String, u16)>) -> Rc<Self> {
        let (connecting, waiting_since, used_at) = Default::default();
        Rc::new(Self { address, connecting, waiting_since, used_at })
    }
}

/// A client for one voter.
pub(super) struct Peer {
    network: RaftNetwork,
    target: u64,
    directory: Uuid,
    link: Rc<Link>,
    /// The index of the last entry that the voter has told this client that it has synced.
    acknowledged: Option<u64>,
}

impl Peer {
    /// Returns a client for the same voter that uses the link for elections and heartbeats.
    fn on_election_link(&self) -> Self {
        let now = self.network.0.world.clock.tick();
        let mut links = self.network.0.election_links.borrow_mut();
        links.retain(|_, link| now < link.used_at.get() + ELECTION_IDLE_TIMEOUT);
        let address = &self.link.address;
        let existing = links.get(&self.target).filter(|link| link.address == *address).cloned();
        let link = existing.unwrap_or_else(|| Link::new(address.clone()));
        link.used_at.set(now);
        links.insert(self.target, Rc::clone(&link));
        self.network.client(self.target, self.directory, link)
    }

    /// Sends a request and waits for the response, for `timeout` plus the transfer time.
    pub(super) async fn call<Req: Codec, Resp: Codec>(
        &self,
        kind: MessageKind,
        message: &Req,
        timeout: Duration,
    ) -> Result<Resp, PeerError> {
        Ok(self.exchange(kind, message, timeout).await?.0)
    }

    /// Asks for the node's identity and status, and returns them with the stamps of its response.
    pub(super) async fn hello<Resp: Codec>(
        &self,
        timeout: Duration,
    ) -> Result<(Resp, Option<Stamps>), PeerError> {
        self.exchange(MessageKind::Hello, &(), timeout).await
    }

    async fn exchange<Req: Codec, Resp: Codec>(
        &self,
        kind: MessageKind,
        message: &Req,
        timeout: Duration,
    ) -> Result<(Resp, Option<Stamps>), PeerError> {
        let Transport { world, identity, lineage_store, .. } = &*self.network.0;
        let is_barred = || kind != MessageKind::Hello && identity.disk.is_older_copy();
        if is_barred() {
            return Err(PeerError::OlderCopy);
        }
        let lineage = lineage_store.current();
        let body = message.to_bytes();
        let timeout = timeout + transfer_time(body.len());
        let mut request = QuorumMessageRequest {
            cluster_id: Str::from(&*identity.cluster_id),
            from: identity.node.0,
            from_directory: identity.directory,
            to_directory: self.directory,
            recoveries: i32::try_from(lineage.recoveries).expect("recoveries are manual and few"),
            recovery: lineage.id,
            kind: kind as i8,
            body: body.into(),
            ..Default::default()
        };
        identity.disk.for_request(broker_id_of(self.target)).add_to(&mut request.unknown);
        // Use a longer timeout on the connection, because a timeout there would close it.
        let connection_timeout = timeout + UNRESPONSIVE_TIMEOUT;
        let exchange =
            async { Ok(self.connection().await?.send(&request, connection_timeout).await?) };
        let response =
            world.clock.timeout(timeout, exchange).await.unwrap_or(Err(PeerError::TimedOut))?;
        self.link.waiting_since.set(None);
        let stamps = identity.disk.receive(&response.unknown);
        match response.error_code {
            0 if is_barred() => Err(PeerError::OlderCopy),
            0 => Ok((Resp::from_bytes(response.body)?, stamps)),
            code if code == STALE_LINEAGE.number() => {
                // The response refers to the lineage that this node had when it sent the request.
                if lineage_store.current() == lineage {
                    lineage_store.mark_superseded(self.target);
                }
                Err(PeerError::StaleLineage)
            }
            _ => Err(PeerError::Rejected(response.error_message.unwrap_or_default())),
        }
    }

    async fn connection(&self) -> Result<Connection, PeerError> {
        let now = self.network.0.world.clock.tick();
        self.link.used_at.set(now);
        let is_unresponsive =
            self.link.waiting_since.get().is_some_and(|since| now >= since + UNRESPONSIVE_TIMEOUT);
        let is_usable = |connecting: &SharedConnection| match connecting.peek() {
            Some(Ok(connection)) => !connection.is_closed(),
            Some(Err(_)) => false,
            None => true,
        };
        let existing =
            self.link.connecting.borrow().clone().filter(|it| !is_unresponsive && is_usable(it));
        let connecting = match existing {
            Some(connecting) => connecting,
            None => {
                self.link.waiting_since.set(None);
                self.open()?
            }
        };
        self.link.waiting_since.set(self.link.waiting_since.get().or(Some(now)));
        *self.link.connecting.borrow_mut() = Some(connecting.clone());
        connecting.await.map_err(PeerError::Connect)
    }

    fn open(&self) -> Result<SharedConnection, PeerError> {
        let (host, port) = self.link.address.clone().ok_or(PeerError::NoAddress(self.target))?;
        let peers = self.network.0.peers.clone();
        let open =
            async move { peers.connect(&host, port, Purpose::Quorum).await.map_err(Rc::new) };
        let connecting: LocalFuture<_> = Box::pin(open);
        Ok(connecting.shared())
    }

    async fn call_raft<Req: Codec, Resp: Codec>(
        &self,
        kind: MessageKind,
        message: &Req,
        timeout: Duration,
    ) -> Result<Resp, RPCError<Types>> {
        let response = self.call(kind, message, timeout).await;
        response.map_err(|error| RPCError::Unreachable(Unreachable::from_string(error)))
    }
}

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = Bytes;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let timeout = if rpc.entries.is_empty() { option.hard_ttl() } else { APPEND_TIMEOUT };
        let response: AppendResponse = self.call_raft(MessageKind::Append, &rpc, timeout).await?;
        let previous = rpc.prev_log_id.map(|it| it.index);
        match (response, rpc.entries.last()) {
            (AppendResponse::Success, Some(last)) => self.acknowledged = Some(last.log_id.index),
            // A copy that is too recent for its stamp to show it. openraft would never resend these entries.
            (AppendResponse::Conflict, _)
                if previous.is_some() && previous <= self.acknowledged =>
            {
                let disk = &self.network.0.identity.disk;
                disk.remember_loss(broker_id_of(self.target), self.directory);
            }
            _ => {}
        }
        let result = response.into_result(&rpc);
        result.map_err(|error| RPCError::Unreachable(Unreachable::from_string(error)))
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        _option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.on_election_link()
            .call_raft(MessageKind::Vote, &Candidacy::new(&rpc), VOTE_TIMEOUT)
            .await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.network.0.vote_hold.check().map_err(Unreachable::from_string)?;
        self.on_election_link()
            .call_raft(MessageKind::PreVote, &Candidacy::new(&rpc), option.hard_ttl())
            .await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let message = (vote, (snapshot.meta, snapshot.snapshot));
        tokio::select! {
            biased;
            closed = cancel => Err(closed.into()),
            response = self.call(MessageKind::Snapshot, &message, SNAPSHOT_TIMEOUT) => {
                response.map_err(|error| Unreachable::from_string(error).into())
            }
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        self.on_election_link()
            .call_raft(MessageKind::TransferLeader, &request, option.hard_ttl())
            .await
    }
}

impl RaftNetworkFactory<Types> for RaftNetwork {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, voter: &Voter) -> Peer {
        self.peer(target, voter.directory, &voter.address)
    }

    /// A new leader must send a heartbeat before the voters start another election, so it keeps the
    /// connection that it won their votes on.
    async fn new_heartbeat_client(&mut self, target: u64, voter: &Voter) -> Peer {
        self.peer(target, voter.directory, &voter.address).on_election_link()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transfer_time_is_long_for_large_entries_and_negligible_for_heartbeats() {
        assert!(transfer_time(10 << 20) > Duration::from_secs(30));
        assert!(transfer_time(200) < Duration::from_millis(1));
    }
}
