//! What the handlers of consumer and streams groups share.

use std::collections::BTreeSet;

use engine::group::{Caller, Groups, HeartbeatError, TypedRequest};
use wire::acl::ResourceType;
use wire::{ErrorCode, Str};

use super::super::context::RequestContext;
use super::super::offsets::commit_timeout;
use super::super::{number, text};
use super::join_group::java_address;
use crate::coordinator::{Unavailable, within};
use crate::errors::KafkaCode;

/// The error code and message of a response.
pub(super) struct Failure(pub(super) i16, pub(super) Option<Str>);

impl From<Unavailable> for Failure {
    fn from(error: Unavailable) -> Self {
        Self(number(error.code()), text(&error))
    }
}

impl From<HeartbeatError> for Failure {
    fn from(error: HeartbeatError) -> Self {
        Self(error.error.code(), error.message.map(Str::from))
    }
}

/// Sends a heartbeat to the group's coordinator. The reply comes once its records are committed.
pub(super) async fn heartbeat<R: TypedRequest>(
    call: &RequestContext,
    group: &str,
    request: impl FnOnce(Caller) -> R,
) -> Result<R::Reply, Failure> {
    let caller = Caller {
        client_id: call.client_id.clone().unwrap_or_default(),
        client_host: java_address(call.context.peer.ip()).into(),
        principal: call.restricted_principal(),
        available_bytes: call.groups().memory.free(),
    };
    let reply = call.groups().request(group, request(caller));
    Ok(within(&*call.node().world.clock, commit_timeout(call), reply).await?)
}

/// Describes each distinct group, together with the client's authorized operations.
pub(super) async fn describe_each<T: Send + 'static>(
    call: &RequestContext,
    mut ids: Vec<Str>,
    with_operations: bool,
    describe: fn(&Groups, &str) -> Option<T>,
) -> Vec<(Str, Result<(T, i32), Failure>)> {
    let mut seen = BTreeSet::new();
    ids.retain(|id| seen.insert(id.clone()));
    let mut results = Vec::new();
    for id in ids {
        let key = id.clone();
        let result = match call.groups().read(&id, move |groups| describe(groups, &key)).await {
            _ if id.is_empty() => Err(Failure(number(ErrorCode::InvalidGroupId), None)),
            Ok(Some(group)) => {
                Ok((group, call.authorized_operations(with_operations, ResourceType::Group, &id)))
            }
            Ok(None) => Err(Failure(
                number(ErrorCode::GroupIdNotFound),
                text(&format_args!("Group {id} not found, or it has another type.")),
            )),
            Err(error) => Err(error.into()),
        };
        results.push((id, result));
    }
    results
}
