//! Logic shared by ShareFetch and ShareAcknowledge: sessions, access to partitions, and
//! acknowledgements.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use broker_coordinators::coordinator::SHARE_WRITE_TIMEOUT;
use broker_coordinators::share::Stored;
use broker_replicas::router::Router;
use engine::group::ClusterView;
use engine::share::{Acknowledgements, Ending, PartitionKey, SessionKey, ShareError, check_id};
use wire::acl::{Operation, ResourceType};
use wire::{ErrorCode, Str};

use crate::api::context::{Apis, RequestContext};
use crate::shard::Shard;

/// A result for each partition of a request.
pub(super) type ByPartition<T> = BTreeMap<PartitionKey, Result<T, ShareError>>;

/// Closes a connection's sessions and releases their acquisition locks on drop.
pub(in crate::api) struct SessionOwner {
    pub(super) connection: u64,
    apis: Arc<Apis>,
    shards: Router<Shard>,
}

impl SessionOwner {
    pub(super) fn for_request(ctx: &RequestContext) -> &Self {
        ctx.context.share_sessions.get_or_init(|| Self {
            connection: ctx.context.apis.share_sessions().connect(),
            apis: Arc::clone(&ctx.context.apis),
            shards: ctx.shard().router.clone(),
        })
    }
}

impl Drop for SessionOwner {
    fn drop(&mut self) {
        for session in self.apis.share_sessions().disconnect(self.connection) {
            release(&self.shards, &session, Ending::Crashed);
        }
    }
}

/// Releases the locks of a session that its member has closed.
pub(super) fn close(ctx: &RequestContext, session: &SessionKey, end: Ending) {
    release(&ctx.shard().router, session, end);
}

fn release(shards: &Router<Shard>, session: &SessionKey, end: Ending) {
    for index in 0..shards.len() {
        let session = session.clone();
        shards.shard(index).send(Box::new(move |shard| {
            // Skip the release during a broker shutdown, so that closing all connections does not
            // use up delivery attempts.
            if !*shard.replicas.node.lifecycle.stopping().borrow() {
                shard.share.release(&session, end);
            }
        }));
    }
}

/// Validates a request's group and member IDs, and requires Read on the group.
pub(super) fn validate_and_authorize(
    ctx: &RequestContext,
    group: Option<&Str>,
    member: Option<&Str>,
) -> Result<SessionKey, ShareError> {
    let [group, member] = [group, member].map(|it| it.map_or("", Str::as_str));
    if !ctx.allows(Operation::Read, ResourceType::Group, group) {
        return Err(ErrorCode::GroupAuthorizationFailed.into());
    }
    check_id("group id", group)?;
    check_id("member id", member)?;
    Ok(SessionKey { group: group.into(), member: member.into() })
}

pub(super) fn lock_timeout_ms(ctx: &RequestContext, session: &SessionKey) -> i32 {
    ctx.state().group_settings(&session.group).share_record_lock_duration_ms
}

pub(super) fn lock_duration(ctx: &RequestContext, session: &SessionKey) -> Duration {
    Duration::from_millis(lock_timeout_ms(ctx, session).unsigned_abs().into())
}

/// Checks that the partition exists and that the client may read it. Runs before every use of a
/// partition, so ACL changes apply to open sessions.
pub(super) fn resolve(
    ctx: &RequestContext,
    (topic, index): PartitionKey,
) -> Result<PartitionId, ErrorCode> {
    let state = ctx.state();
    let metadata = state.image.visible_topic_by_id(topic).ok_or(ErrorCode::UnknownTopicId)?;
    if !ctx.allows(Operation::Read, ResourceType::Topic, &metadata.name) {
        return Err(ErrorCode::TopicAuthorizationFailed);
    }
    metadata
        .partition(index)
        .map(|_| PartitionId { topic, index })
        .ok_or(ErrorCode::UnknownTopicOrPartition)
}

/// Applies acknowledgements in memory. A partition that is acknowledged twice gets an error.
pub(super) async fn acknowledge(
    ctx: &RequestContext,
    session: &SessionKey,
    partitions: impl Iterator<Item = (PartitionKey, Result<Acknowledgements, ShareError>)>,
) -> ByPartition<Stored> {
    let mut distinct = ByPartition::new();
    for (key, acks) in
        partitions.filter(|(_, acks)| !acks.as_ref().is_ok_and(Acknowledgements::is_empty))
    {
        let duplicate =
            |it: &mut _| *it = Err(ShareError::invalid("duplicate partition in the request"));
        distinct.entry(key).and_modify(duplicate).or_insert(acks);
    }
    let (lock, now) = (lock_duration(ctx, session), ctx.now().tick);
    for acks in distinct.values().flatten() {
        ctx.context.apis.share_sessions().acknowledged(session, acks, lock, now);
    }
    let mut applied = ByPartition::new();
    for (key, acks) in distinct {
        let result = async {
            let (id, acks, session) = (resolve(ctx, key)?, acks?, session.clone());
            let result =
                ctx.shard().share.on_owner(id, move |owner| owner.acknowledge(id, &session, &acks));
            result.await.ok_or(ErrorCode::NotLeaderOrFollower)?
        };
        applied.insert(key, result.await);
    }
    applied
}

/// Waits until acknowledgements are stored. After a timeout or a change of leader they may still
/// take effect.
pub(super) async fn wait_until_stored(
    ctx: &RequestContext,
    applied: ByPartition<Stored>,
) -> ByPartition<()> {
    let mut confirmed = ByPartition::new();
    for (key, stored) in applied {
        let result = match stored {
            Err(error) => Err(error),
            Ok(stored) => match ctx
                .node()
                .world
                .clock
                .timeout_at(ctx.received_at + SHARE_WRITE_TIMEOUT, stored)
                .await
            {
                Some(result) => result.map_err(|_| ErrorCode::NotLeaderOrFollower.into()),
                None => Err(ErrorCode::RequestTimedOut.into()),
            },
        };
        confirmed.insert(key, result);
    }
    confirmed
}
