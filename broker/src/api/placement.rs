//! Moves a follower's connection to the shard that owns its partitions (ADR 0007).
//!
//! Each shard of a follower has its own connections. If the leader has as many shards, all partitions of such a
//! connection belong to one of them, and replication then sends no messages between shards.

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

/// The state of a connection that moves with it.
pub(crate) struct DetachedContext {
    apis: Arc<Apis>,
    listener: Arc<str>,
    session: Session,
    client: OnceCell<ClientGuard>,
    software: OnceCell<(Box<str>, Box<str>)>,
}

impl ConnectionContext {
    /// Places the connection at its first Fetch, before it has a fetch session. Clients stay where they are, so that
    /// those of one busy partition do not crowd its shard.
    pub(crate) fn placement(self: &Rc<Self>) -> Option<Placement> {
        let (current_shard, shards) = (self.shard.replicas.index, self.shard.replicas.router.len());
        if shards == 1 || !self.is_privileged() {
            return None;
        }
        let mut is_new = true;
        Some(Box::new(move |api, frame| {
            // Other APIs may leave state behind on this shard.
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

/// The shard of all partitions in `frame`, if it is a follower's Fetch.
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
