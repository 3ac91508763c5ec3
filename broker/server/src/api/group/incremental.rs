//! Helpers shared by the handlers of consumer groups (KIP-848) and streams groups (KIP-1071).

use std::collections::BTreeSet;

use broker_base::errors::KafkaCode;
use broker_coordinators::coordinator::{Unavailable, with_timeout};
use engine::group::{Caller, Groups, HeartbeatError, TypedRequest};
use wire::acl::ResourceType;
use wire::{ErrorCode, Str};

use super::super::context::RequestContext;
use super::super::offsets::commit_timeout;
use super::super::{error_message, error_number};
use super::join_group::java_address;

/// The error code and message of a response.
pub(super) struct Failure(pub(super) i16, pub(super) Option<Str>);

impl From<Unavailable> for Failure {
    fn from(error: Unavailable) -> Self {
        Self(error_number(error.code()), error_message(&error))
    }
}

impl From<HeartbeatError> for Failure {
    fn from(error: HeartbeatError) -> Self {
        Self(error.error.code(), error.message.map(Str::from))
    }
}

/// Sends a heartbeat to the group's coordinator. The reply comes once its records are committed.
pub(super) async fn heartbeat<R: TypedRequest>(
    ctx: &RequestContext,
    group: &str,
    request: impl FnOnce(Caller) -> R,
) -> Result<R::Reply, Failure> {
    let caller = Caller {
        client_id: ctx.client_id.clone().unwrap_or_default(),
        client_host: java_address(ctx.context.peer.ip()).into(),
        principal: ctx.restricted_principal(),
        available_bytes: ctx.groups().memory.free(),
    };
    let reply = ctx.groups().request(group, request(caller));
    Ok(with_timeout(&*ctx.node().world.clock, commit_timeout(ctx), reply).await?)
}

/// Describes each distinct group, together with the client's authorized operations.
pub(super) async fn describe_each<T: Send + 'static>(
    ctx: &RequestContext,
    mut ids: Vec<Str>,
    with_operations: bool,
    describe: fn(&Groups, &str) -> Option<T>,
) -> Vec<(Str, Result<(T, i32), Failure>)> {
    let mut distinct = BTreeSet::new();
    ids.retain(|id| distinct.insert(id.clone()));
    let mut results = Vec::new();
    for id in ids {
        let key = id.clone();
        let result = match ctx.groups().read(&id, move |groups| describe(groups, &key)).await {
            _ if id.is_empty() => Err(Failure(error_number(ErrorCode::InvalidGroupId), None)),
            Ok(Some(group)) => {
                Ok((group, ctx.authorized_operations(with_operations, ResourceType::Group, &id)))
            }
            Ok(None) => Err(Failure(
                error_number(ErrorCode::GroupIdNotFound),
                error_message(&format_args!("Group {id} not found, or it has another type.")),
            )),
            Err(error) => Err(error.into()),
        };
        results.push((id, result));
    }
    results
}
