//! What voters tell one another, as the private Kafka request `QuorumMessage`.
//!
//! A message names the cluster and the data directory that it is meant for. A node that is another one by
//! now, because its disk was replaced, takes none of those that are meant for its old self: it cannot
//! vote twice.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::Future;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::connection::Connection;
use engine::BrokerId;
use futures_util::FutureExt;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use wire::{ErrorCode, QuorumMessageRequest, Str, Uuid};
use world::World;
use world::clock::LocalFuture;

use super::codec::{Code, Malformed};
use super::history::Histories;
use super::proposal::{Types, Vote, Voter};
use super::state_machine::Snapshot;
use crate::peer::{PeerConnector, Purpose};

/// How long a voter may take to store entries.
const APPEND_TIME_MAX: Duration = Duration::from_secs(1);
/// How long a whole snapshot may take to a voter.
const SNAPSHOT_TIME_MAX: Duration = Duration::from_secs(60);
/// Bytes per second that get to a voter at least. One decision may concern a hundred thousand partitions, and would
/// never be there within a second over a busy link.
const RATE_MIN: u32 = 256 << 10;
/// How long a connection is kept that owes an answer. Answers come in order, so a late one harms none that follow.
const OWES_MAX: Duration = Duration::from_secs(1);

/// The answer to whoever speaks for a history that is over.
pub(super) const OUTDATED: ErrorCode = ErrorCode::StaleControllerEpoch;

/// What a message is about; the number is the request's `Kind`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Who are you, and do you have data? The only one that strangers are answered.
    Hello = 0,
    PreVote = 1,
    Vote = 2,
    Append = 3,
    Snapshot = 4,
    TransferLeader = 5,
}

impl Kind {
    pub(super) fn from_number(number: i8) -> Option<Self> {
        [Self::Hello, Self::PreVote, Self::Vote, Self::Append, Self::Snapshot, Self::TransferLeader]
            .into_iter()
            .find(|kind| *kind as i8 == number)
    }
}

/// Who this node is.
#[derive(Clone, Debug)]
pub(crate) struct Identity {
    pub(crate) cluster_id: Arc<str>,
    pub(crate) node: BrokerId,
    pub(crate) directory: Uuid,
}

impl Identity {
    /// The node's id as openraft has it.
    pub(super) fn id(&self) -> u64 {
        id_of(self.node)
    }
}

/// A node's id as openraft has it.
pub(super) fn id_of(node: BrokerId) -> u64 {
    u64::try_from(node.0).expect("node ids are not negative")
}

/// openraft's id as everybody else has it.
pub(super) fn node_of(id: u64) -> BrokerId {
    BrokerId(i32::try_from(id).expect("all ids were node ids"))
}

/// How much longer something may take, as so many bytes are on their way to a voter.
pub(super) fn time_to_carry(bytes: usize) -> Duration {
    Duration::from_secs(bytes as u64) / RATE_MIN
}

/// Why a peer's answer is of no use.
#[derive(Debug, thiserror::Error)]
pub(super) enum AskError {
    #[error("node {0} has no address; hint: check controller.quorum.voters")]
    NoAddress(u64),
    #[error(transparent)]
    Client(#[from] client::Error),
    #[error("{0}")]
    Unopened(Rc<client::Error>),
    #[error("the request timed out")]
    TimedOut,
    #[error("refused: {0}")]
    Refused(Str),
    #[error("this node's metadata predates a quorum recovery")]
    Outdated,
    #[error("invalid response: {0}")]
    Malformed(#[from] Malformed),
}

/// What all peers of this node share.
#[derive(Clone)]
pub(super) struct Way(Rc<Transport>);

struct Transport {
    world: World,
    peers: PeerConnector,
    identity: Identity,
    /// Where voters are, as this node's settings say.
    addresses: BTreeMap<u64, (String, u16)>,
    histories: Rc<Histories>,
}

impl Way {
    pub(super) fn new(
        world: World,
        peers: PeerConnector,
        identity: Identity,
        addresses: BTreeMap<u64, (String, u16)>,
        histories: Rc<Histories>,
    ) -> Self {
        Self(Rc::new(Transport { world, peers, identity, addresses, histories }))
    }

    /// The way to node `target`, whose disk is `directory`; zero if that is to be found out. It is where
    /// the settings say, or at `address`.
    pub(super) fn to(&self, target: u64, directory: Uuid, address: &str) -> Peer {
        let told = self.0.addresses.get(&target).cloned();
        let kept = || {
            let (host, port) = address.rsplit_once(':')?;
            Some((host.to_owned(), port.parse().ok()?))
        };
        let address = told.or_else(kept);
        let (opening, owes_since) = (RefCell::default(), Cell::default());
        Peer { way: self.clone(), target, directory, address, opening, owes_since }
    }
}

/// A connection, there or on its way.
type Opening = futures_util::future::Shared<LocalFuture<Result<Connection, Rc<client::Error>>>>;

/// The way to one voter: a connection that is kept until it fails.
pub(super) struct Peer {
    way: Way,
    target: u64,
    directory: Uuid,
    address: Option<(String, u16)>,
    /// Goes on with the next question when one has no more time for it: openraft waits for a heartbeat for less than it may
    /// take.
    opening: RefCell<Option<Opening>>,
    /// Since when an answer is owed.
    owes_since: Cell<Option<Duration>>,
}

impl Peer {
    /// Asks, within `time` and what it takes to carry the question.
    pub(super) async fn ask<Q: Code, A: Code>(
        &self,
        kind: Kind,
        question: &Q,
        time: Duration,
    ) -> Result<A, AskError> {
        let Transport { world, identity, histories, .. } = &*self.way.0;
        let history = histories.own();
        let body = question.to_bytes();
        let time = time + time_to_carry(body.len());
        let request = QuorumMessageRequest {
            cluster_id: Str::from(&*identity.cluster_id),
            from: identity.node.0,
            from_directory: identity.directory,
            to_directory: self.directory,
            recoveries: i32::try_from(history.recoveries).expect("a person makes each of them"),
            recovery: history.id,
            kind: kind as i8,
            body: body.into(),
            ..Default::default()
        };
        // A question that times out on its connection would end that.
        let patience = time + OWES_MAX;
        let asked = async { Ok(self.connection().await?.ask(&request, patience).await?) };
        let answer = tokio::select! {
            biased;
            answered = asked => answered,
            () = world.clock.sleep(time) => Err(AskError::TimedOut),
        }?;
        self.owes_since.set(None);
        match answer.error_code {
            0 => Ok(A::from_bytes(answer.body)?),
            code if code == OUTDATED.number() => {
                // The answer is about the history that this node had when it asked.
                if histories.own() == history {
                    histories.is_over_by(self.target);
                }
                Err(AskError::Outdated)
            }
            _ => Err(AskError::Refused(answer.error_message.unwrap_or_default())),
        }
    }

    async fn connection(&self) -> Result<Connection, AskError> {
        let now = self.way.0.world.clock.tick();
        let is_silent = self.owes_since.get().is_some_and(|since| now >= since + OWES_MAX);
        let is_good = |opening: &Opening| match opening.peek() {
            Some(Ok(connection)) => !connection.is_closed(),
            Some(Err(_)) => false,
            None => true,
        };
        let kept = self.opening.borrow().clone().filter(|it| !is_silent && is_good(it));
        let opening = match kept {
            Some(opening) => opening,
            None => {
                self.owes_since.set(None);
                self.open()?
            }
        };
        self.owes_since.set(self.owes_since.get().or(Some(now)));
        *self.opening.borrow_mut() = Some(opening.clone());
        opening.await.map_err(AskError::Unopened)
    }

    fn open(&self) -> Result<Opening, AskError> {
        let (host, port) = self.address.clone().ok_or(AskError::NoAddress(self.target))?;
        let peers = self.way.0.peers.clone();
        let open =
            async move { peers.connect(&host, port, Purpose::Quorum).await.map_err(Rc::new) };
        let opening: LocalFuture<_> = Box::pin(open);
        Ok(opening.shared())
    }

    async fn tell<Q: Code, A: Code>(
        &self,
        kind: Kind,
        question: &Q,
        time: Duration,
    ) -> Result<A, RPCError<Types>> {
        let answer = self.ask(kind, question, time).await;
        answer.map_err(|error| RPCError::Unreachable(Unreachable::from_string(error)))
    }
}

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = Bytes;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<Types>, RPCError<Types>> {
        let time = if rpc.entries.is_empty() { option.hard_ttl() } else { APPEND_TIME_MAX };
        self.tell(Kind::Append, &rpc, time).await
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.tell(Kind::Vote, &rpc, option.hard_ttl()).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.tell(Kind::PreVote, &rpc, option.hard_ttl()).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let question = (vote, (snapshot.meta, snapshot.snapshot));
        tokio::select! {
            biased;
            closed = cancel => Err(closed.into()),
            answer = self.ask(Kind::Snapshot, &question, SNAPSHOT_TIME_MAX) => {
                answer.map_err(|error| Unreachable::from_string(error).into())
            }
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        self.tell(Kind::TransferLeader, &request, option.hard_ttl()).await
    }
}

impl RaftNetworkFactory<Types> for Way {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, voter: &Voter) -> Peer {
        self.to(target, voter.directory, &voter.address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_decision_has_time_to_get_there_and_a_heartbeat_is_as_urgent_as_ever() {
        assert!(time_to_carry(10 << 20) > Duration::from_secs(30));
        assert!(time_to_carry(200) < Duration::from_millis(1));
    }
}
