//! Decides which thread serves a connection of an internal listener.
//!
//! It begins on the control thread, and stays there while it carries only heartbeats and quorum
//! messages, which must not wait for a disk (ADR 0052). Any other request moves it to a shard.
//!
//! A follower's connection moves to the shard that owns its partitions (ADR 0007).
//! Each shard of a follower has its own connections. If the leader has the same number of shards,
//! all partitions of such a connection belong to one leader shard. Once the connection is on that
//! shard, replication sends no messages between shards.

use std::cell::OnceCell;
use std::rc::Rc;
use std::sync::Arc;

use broker_base::ids::PartitionId;
use broker_base::metrics::ClientGuard;
use broker_base::net::Placement;
use broker_base::security::Session;
use wire::ApiKey;
use wire::visit::TopicRef;
use wire::visit::fetch::Fetch;

use super::context::{Apis, ConnectionContext};
use super::{pipeline, versions};
use crate::shard::Shard;

/// The APIs that the control thread serves, after those of the login.
const CONTROL_PATH: [ApiKey; 5] = [
    ApiKey::QuorumMessage,
    ApiKey::FetchMetadata,
    ApiKey::BrokerRegistration,
    ApiKey::BrokerHeartbeat,
    ApiKey::AlterPartition,
];

/// The connection state that is carried over to the new shard.
pub(crate) struct DetachedContext {
    apis: Arc<Apis>,
    listener: Arc<str>,
    session: Session,
    client: OnceCell<ClientGuard>,
    software: OnceCell<(Box<str>, Box<str>)>,
}

impl ConnectionContext {
    /// Returns a callback that moves the connection off the control thread. A client's goes to
    /// `default_shard`, so that the clients of one busy partition do not overload its shard.
    pub(crate) fn placement(&self, default_shard: usize) -> Option<Placement> {
        if !self.shard.is_on_control_thread() {
            return None;
        }
        let (shards, is_privileged) = (self.shard.router.len(), self.is_privileged());
        Some(Box::new(move |api, frame| {
            if pipeline::LOGIN.iter().chain(&CONTROL_PATH).any(|it| it.number() == api) {
                return None;
            }
            let owner = if is_privileged { owner(frame, shards) } else { None };
            Some(owner.unwrap_or(default_shard))
        }))
    }

    pub(crate) fn detach(self) -> DetachedContext {
        let Self { apis, listener, session, client, software, .. } = self;
        DetachedContext { apis, listener, session, client, software }
    }
}

impl DetachedContext {
    pub(crate) fn attach(self, shard: Rc<Shard>) -> ConnectionContext {
        let Self { apis, listener, session, client, software } = self;
        ConnectionContext {
            client,
            software,
            ..ConnectionContext::new(apis, shard, listener, session)
        }
    }
}

/// Returns the owning shard, if `frame` is a follower's Fetch whose partitions all belong to one
/// shard.
fn owner(frame: &[u8], shards: usize) -> Option<usize> {
    let (head, body_start) = pipeline::parse_header(frame).ok()?;
    if head.key != ApiKey::Fetch || !versions(head.key).contains(&head.version) {
        return None;
    }
    let request =
        Fetch::parse(frame, body_start, head.version).ok().filter(|it| it.replica_id >= 0)?;
    let mut owners = request.partitions().map(|partition| match partition.topic {
        TopicRef::Id(topic) => Some(PartitionId { topic, index: partition.index }.shard(shards)),
        TopicRef::Name(_) => None,
    });
    let first = owners.next()??;
    owners.all(|owner| owner == Some(first)).then_some(first)
}
