//! The authorization rule of each API, with Kafka's operations and error codes.
//!
//! A rule runs before the handler. It denies the whole request, or removes the denied items and
//! adds their errors to the response afterwards. A denied name gets the same error whether or not
//! it exists.

mod access;
mod cluster;
mod deleted_topics;
mod groups;
mod incremental;
mod partitions;
mod references;
mod share;
mod topics;
mod transactions;

use wire::acl::ResourceType;
use wire::{ErrorCode, Request};

use super::context::RequestContext;

const TOPIC_DENIED: i16 = ErrorCode::TopicAuthorizationFailed as i16;
const GROUP_DENIED: i16 = ErrorCode::GroupAuthorizationFailed as i16;
const CLUSTER_DENIED: i16 = ErrorCode::ClusterAuthorizationFailed as i16;
const TRANSACTION_DENIED: i16 = ErrorCode::TransactionalIdAuthorizationFailed as i16;

/// A callback that edits the handler's response, for example to add the errors of denied items.
type Amend<R> = Box<dyn FnOnce(&mut R, &RequestContext)>;

/// `Err` is the response to a denied request. With `Ok`, the handler runs.
type AuthorizationResult<R> = Result<Option<Amend<R>>, R>;

/// How requests of one API are authorized and audited.
pub(super) trait Rule: Request {
    /// Authorizes the request, and removes any denied items from it. Called only for clients that
    /// ACLs apply to.
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response>;

    /// The administrative changes that the request asks for, one per audit line. Must contain no
    /// secret.
    fn changes(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns the audit log lines. Defaults to [`Self::changes`]; override it if the lines depend
    /// on the cluster metadata.
    fn audit_lines(&self, _: &RequestContext) -> Vec<String> {
        self.changes()
    }
}

pub(super) fn check<R: Rule>(
    ctx: &RequestContext,
    request: &mut R,
) -> AuthorizationResult<R::Response> {
    if ctx.is_unrestricted() { Ok(None) } else { request.authorize(ctx) }
}

/// Allows or denies the whole request.
fn require<R>(is_allowed: bool, denied: impl FnOnce() -> R) -> AuthorizationResult<R> {
    if is_allowed { Ok(None) } else { Err(denied()) }
}

fn amend<R>(edit: impl FnOnce(&mut R, &RequestContext) + 'static) -> AuthorizationResult<R> {
    Ok(Some(Box::new(edit)))
}

/// Removes the items for which `deny` returns a result, and returns those results.
fn remove_denied<T, D>(items: &mut Vec<T>, mut deny: impl FnMut(&T) -> Option<D>) -> Vec<D> {
    let mut denied = Vec::new();
    items.retain(|item| deny(item).map(|result| denied.push(result)).is_none());
    denied
}

fn map_to_vec<T, U>(items: &[T], map: impl FnMut(&T) -> U) -> Vec<U> {
    items.iter().map(map).collect()
}

fn denied_code(kind: ResourceType) -> i16 {
    match kind {
        ResourceType::Topic => TOPIC_DENIED,
        ResourceType::Group => GROUP_DENIED,
        ResourceType::TransactionalId => TRANSACTION_DENIED,
        _ => CLUSTER_DENIED,
    }
}
