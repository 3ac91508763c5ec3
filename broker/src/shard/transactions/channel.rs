//! Batches per-partition requests to other brokers.
//!
//! A connection serves one request at a time, and these requests wait for replication. Each destination therefore has
//! a few connections, and items are batched while all of them are busy. Callers bound the number of items.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use client::connection::Connection;
use engine::BrokerId;
use tokio::sync::oneshot;
use wire::{ErrorCode, Request};
use world::tasks::spawn_local;

use super::WRITE_TIMEOUT;
use crate::ids::PartitionId;
use crate::node::Node;
use crate::peer::Purpose;
use crate::shard::Shard;

/// Concurrent requests per shard, destination and API.
const IN_FLIGHT_MAX: usize = 8;
/// Items per request.
const BATCH_MAX: usize = 500;
/// How often a waiting caller checks that its destination is still the leader.
const LEADER_CHECK: Duration = Duration::from_millis(250);

/// An item that can share a request with others.
pub(super) trait Batched: Sized + 'static {
    /// Sends the items and returns their results in order, or `None` if there was no response.
    async fn send(peer: &mut Peer, items: Vec<Self>) -> Option<Vec<i16>>;
}

/// The destination of a batch.
pub(super) struct Peer {
    pub(super) shard: Rc<Shard>,
    broker: BrokerId,
    connection: Option<Connection>,
}

impl Peer {
    pub(super) fn is_local(&self) -> bool {
        self.broker == self.shard.replicas.node.id
    }

    pub(super) async fn ask<R: Request>(&mut self, request: &R) -> Option<R::Response> {
        let (node, broker) = (&self.shard.replicas.node, self.broker);
        let log = |error: &client::Error| tracing::debug!(%broker, %error, "{} failed", R::NAME);
        let connection = match self.connection.take().filter(|it| !it.is_closed()) {
            Some(connection) => connection,
            None => {
                let (host, port) = node.address_of(broker)?;
                node.peers
                    .connect(&host, port, Purpose::Transactions)
                    .await
                    .inspect_err(log)
                    .ok()?
            }
        };
        let timeout = WRITE_TIMEOUT + Duration::from_secs(2);
        let response = connection.ask(request, timeout).await.inspect_err(log).ok()?;
        self.connection = Some(connection);
        Some(response)
    }
}

struct Destination<T> {
    queue: VecDeque<(T, oneshot::Sender<i16>)>,
    senders: usize,
    idle: Vec<Connection>,
}

/// The queues of one API.
pub(super) struct Channel<T>(RefCell<BTreeMap<BrokerId, Rc<RefCell<Destination<T>>>>>);

impl<T: Batched> Channel<T> {
    pub(super) fn new() -> Self {
        Self(RefCell::default())
    }

    /// Sends an item to a partition's leader, once. Gives up with a retriable error if the leader changes.
    pub(super) async fn send(&self, shard: &Rc<Shard>, to: PartitionId, item: T) -> ErrorCode {
        let node = &shard.replicas.node;
        let Some(leader) = leader_of(node, to) else { return ErrorCode::LeaderNotAvailable };
        let mut result = self.enqueue(shard, leader, item);
        while leader_of(node, to) == Some(leader) {
            tokio::select! {
                biased;
                code = &mut result => {
                    let code = code.ok().and_then(ErrorCode::from_number);
                    return code.unwrap_or(ErrorCode::RequestTimedOut);
                }
                () = node.world.clock.sleep(LEADER_CHECK) => {}
            }
        }
        ErrorCode::NotLeaderOrFollower
    }

    fn enqueue(&self, shard: &Rc<Shard>, broker: BrokerId, item: T) -> oneshot::Receiver<i16> {
        let mut all = self.0.borrow_mut();
        let shared = all.entry(broker).or_insert_with(|| {
            Rc::new(RefCell::new(Destination {
                queue: VecDeque::new(),
                senders: 0,
                idle: Vec::new(),
            }))
        });
        let mut destination = shared.borrow_mut();
        // A queue that is not empty already has a sender on its way, or all senders are busy.
        if destination.queue.is_empty() && destination.senders < IN_FLIGHT_MAX {
            destination.senders += 1;
            let peer = Peer { shard: Rc::clone(shard), broker, connection: destination.idle.pop() };
            spawn_local(drain(Rc::clone(shared), peer));
        }
        let (sender, receiver) = oneshot::channel();
        destination.queue.push_back((item, sender));
        receiver
    }
}

async fn drain<T: Batched>(destination: Rc<RefCell<Destination<T>>>, mut peer: Peer) {
    loop {
        let (items, callers): (Vec<_>, Vec<_>) =
            std::iter::from_fn(|| destination.borrow_mut().queue.pop_front())
                .filter(|(_, caller)| !caller.is_closed())
                .take(BATCH_MAX)
                .unzip();
        if items.is_empty() {
            break;
        }
        let Some(codes) = T::send(&mut peer, items).await else {
            // The other connections are probably dead too, and each would cost a timeout.
            destination.borrow_mut().idle.clear();
            continue;
        };
        for (caller, code) in callers.into_iter().zip(codes) {
            let _ = caller.send(code);
        }
    }
    let mut destination = destination.borrow_mut();
    destination.senders -= 1;
    destination.idle.extend(peer.connection);
}

pub(in crate::shard) fn leader_of(node: &Node, id: PartitionId) -> Option<BrokerId> {
    node.state().image.topic_by_id(id.topic)?.partition(id.index)?.leader
}
