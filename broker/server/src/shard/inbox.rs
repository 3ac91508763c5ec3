//! A shard's inbox, and the routers through which each service reaches its counterparts on other shards.

use std::rc::Rc;

use broker_coordinators::admission::Admission;
use broker_coordinators::coordinator::GroupCoordinator;
use broker_coordinators::share::SharePartitions;
use broker_coordinators::transactions::{TransactionCoordinator, TransactionManager};
use broker_replicas::replica_manager::ReplicaManager;
use broker_replicas::router::{Job, Router};
use tokio::sync::mpsc;

use super::Shard;

/// A job for one of a shard's services.
pub(crate) enum Message {
    Shard(Job<Shard>),
    Replicas(Job<ReplicaManager>),
    Groups(Job<GroupCoordinator>),
    TransactionCoordinator(Job<TransactionCoordinator>),
    Transactions(Job<TransactionManager>),
    Admission(Job<Admission>),
    Share(Job<SharePartitions>),
}

impl Message {
    pub(super) fn run(self, shard: &Rc<Shard>) {
        match self {
            Self::Shard(job) => job(shard),
            Self::Replicas(job) => job(&shard.replicas),
            Self::Groups(job) => job(&shard.groups),
            Self::TransactionCoordinator(job) => job(&shard.transactions.coordinator),
            Self::Transactions(job) => job(&shard.transactions),
            Self::Admission(job) => job(&shard.admission),
            Self::Share(job) => job(&shard.share),
        }
    }
}

pub(crate) type Inbox = mpsc::UnboundedReceiver<Message>;

/// One router per service. They share the inboxes, so all jobs for a shard run in the order in which they were sent.
#[derive(Clone)]
pub(crate) struct Routers {
    pub(crate) shards: Router<Shard>,
    pub(crate) replicas: Router<ReplicaManager>,
    pub(super) groups: Router<GroupCoordinator>,
    pub(super) transaction_coordinators: Router<TransactionCoordinator>,
    pub(super) transactions: Router<TransactionManager>,
    pub(super) admission: Router<Admission>,
    pub(super) share: Router<SharePartitions>,
}

/// Creates an inbox for each shard, and the routers that send to them.
#[expect(clippy::disallowed_methods, reason = "bounded by the requests in flight (ADR 0006)")]
pub(crate) fn inboxes(count: usize) -> (Vec<Inbox>, Routers) {
    let (senders, inboxes): (Vec<_>, _) = (0..count).map(|_| mpsc::unbounded_channel()).unzip();
    let routers = Routers {
        shards: Router::new(&senders, Message::Shard),
        replicas: Router::new(&senders, Message::Replicas),
        groups: Router::new(&senders, Message::Groups),
        transaction_coordinators: Router::new(&senders, Message::TransactionCoordinator),
        transactions: Router::new(&senders, Message::Transactions),
        admission: Router::new(&senders, Message::Admission),
        share: Router::new(&senders, Message::Share),
    };
    (inboxes, routers)
}
