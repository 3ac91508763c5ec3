//! Batches the inter-broker requests of transactions: WriteTxnMarkers and AddPartitionsToTxn.
//!
//! A connection serves one request at a time, and these requests wait for replication. Each destination therefore has
//! a few connections, and items are batched while all of them are busy. Callers bound the number of items.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::panic::AssertUnwindSafe;
use std::rc::Rc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use broker_base::peer::Purpose;
use broker_cluster::peer_connections::{ConnectionKey, while_leader};
use engine::BrokerId;
use engine::capacity::ReleaseSpare;
use futures_util::FutureExt;
use tokio::sync::oneshot;
use wire::{ErrorCode, Request};
use world::tasks::spawn_local;

use super::{TransactionManager, WRITE_TIMEOUT};

/// The maximum number of concurrent requests per shard, destination and API.
const IN_FLIGHT_MAX: usize = 8;
/// The maximum number of items in one request.
const BATCH_MAX: usize = 500;

/// An item that can share a request with others.
pub(super) trait Batched: Sized + 'static {
    /// Sends the items and returns their results in order, or `None` if there was no response.
    async fn send(peer: &Peer, items: Vec<Self>) -> Option<Vec<i16>>;
}

/// The destination of a batch.
pub(super) struct Peer {
    pub(super) manager: Rc<TransactionManager>,
    broker: BrokerId,
    /// Which of the destination's connections this sender uses.
    index: usize,
}

impl Peer {
    pub(super) fn is_local(&self) -> bool {
        self.broker == self.manager.replicas.node.id
    }

    pub(super) async fn call<R: Request>(&self, request: &R) -> Option<R::Response> {
        let Self { broker, index, .. } = *self;
        let key =
            ConnectionKey { broker, purpose: Purpose::Transactions, api: Some(R::API_KEY), index };
        let response =
            self.manager.peers.send(key, request, WRITE_TIMEOUT + Duration::from_secs(2)).await;
        response.inspect_err(|error| tracing::debug!(%broker, %error, "{} failed", R::NAME)).ok()
    }
}

struct Destination<T> {
    queue: VecDeque<(T, oneshot::Sender<i16>)>,
    /// The indexes of the connections that no sender uses. The last was used most recently.
    idle: Vec<usize>,
}

/// The queue for each destination broker, for one API.
pub(super) struct Channel<T>(RefCell<BTreeMap<BrokerId, Rc<RefCell<Destination<T>>>>>);

impl<T: Batched> Channel<T> {
    pub(super) fn new() -> Self {
        Self(RefCell::default())
    }

    /// Sends an item to a partition's leader, once. Gives up with a retriable error if the leader changes.
    pub(super) async fn send(
        &self,
        manager: &Rc<TransactionManager>,
        to: PartitionId,
        item: T,
    ) -> ErrorCode {
        let node = &manager.replicas.node;
        let Some(leader) = node.leader_of(to) else { return ErrorCode::LeaderNotAvailable };
        match while_leader(node, to, leader, self.enqueue(manager, leader, item)).await {
            Some(code) => {
                code.ok().and_then(ErrorCode::from_number).unwrap_or(ErrorCode::RequestTimedOut)
            }
            None => ErrorCode::NotLeaderOrFollower,
        }
    }

    fn enqueue(
        &self,
        manager: &Rc<TransactionManager>,
        broker: BrokerId,
        item: T,
    ) -> oneshot::Receiver<i16> {
        let mut all = self.0.borrow_mut();
        let shared = all.entry(broker).or_insert_with(|| {
            Rc::new(RefCell::new(Destination {
                queue: VecDeque::new(),
                idle: (0..IN_FLIGHT_MAX).collect(),
            }))
        });
        let mut destination = shared.borrow_mut();
        // If the queue has items, a sender task has already been started or all connections are
        // busy.
        if destination.queue.is_empty()
            && let Some(index) = destination.idle.pop()
        {
            let peer = Peer { manager: Rc::clone(manager), broker, index };
            // Ends when the queue is empty.
            spawn_local(drain(Rc::clone(shared), peer));
        }
        let (sender, receiver) = oneshot::channel();
        destination.queue.push_back((item, sender));
        receiver
    }
}

async fn drain<T: Batched>(destination: Rc<RefCell<Destination<T>>>, peer: Peer) {
    loop {
        let (items, callers): (Vec<_>, Vec<_>) =
            std::iter::from_fn(|| destination.borrow_mut().queue.pop_front())
                .filter(|(_, caller)| !caller.is_closed())
                .take(BATCH_MAX)
                .unzip();
        if items.is_empty() {
            break;
        }
        // A panic must not use up this connection's slot.
        let sent = AssertUnwindSafe(T::send(&peer, items)).catch_unwind().await;
        let Ok(Some(codes)) = sent else { continue };
        for (caller, code) in callers.into_iter().zip(codes) {
            let _ = caller.send(code);
        }
    }
    destination.borrow_mut().queue.release_spare();
    destination.borrow_mut().idle.push(peer.index);
}
