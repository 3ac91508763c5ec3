//! Moves a follower's connection to the shard that owns its partitions (ADR 0007).
//!
//! Each shard of a follower has its own connections. If the leader has the same number of shards,
//! all partitions of such a connection belong to one leader shard. Once the connection is on that
//! shard, replication sends no messages between shards.

use std::cell::OnceCell;
use std::rc::Rc;
use std::sync::Arc;

use wire::ApiKey;
use wire::visit::TopicRef;
use wire::visit::fetch::Fetch;

use super::context::{Apis, ConnectionContext};
use super::{pipeline, versions};
use crate::ids::PartitionId;
use crate::metrics::ClientGuard;
use crate::net::Placement;
use crate::security::Session;
use crate::shard::Shard;

/// The connection state that is carried over to the new shard.
pub(crate) struct DetachedContext {
    apis: Arc<Apis>,
    listener: Arc<str>,
    session: Session,
    client: OnceCell<ClientGuard>,
    software: OnceCell<(Box<str>, Box<str>)>,
}

impl ConnectionContext {
    /// Returns a callback that picks the connection's shard at its first Fetch, before it has a
    /// fetch session. Client connections never move, so that the clients of one busy partition do
    /// not overload its shard.
    pub(crate) fn placement(self: &Rc<Self>) -> Option<Placement> {
        let (current_shard, shards) = (self.shard.replicas.index, self.shard.replicas.router.len());
        if shards == 1 || !self.is_privileged() {
            return None;
        }
        let mut is_new = true;
        Some(Box::new(move |api, frame| {
            // Only the first request after ApiVersions can move the connection, because other
            // requests may leave state on this shard.
            if api == ApiKey::ApiVersions.number() || !std::mem::take(&mut is_new) {
                return None;
            }
            owner(frame, shards).filter(|owner| *owner != current_shard)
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
