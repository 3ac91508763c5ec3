//! Logins, ACLs, credentials, quotas, owners, and the delegation tokens that Klamm refuses.

pub(super) mod alter_client_quotas;
pub(super) mod alter_owners;
pub(super) mod alter_user_scram_credentials;
pub(super) mod create_acls;
pub(super) mod create_delegation_token;
pub(super) mod delete_acls;
pub(super) mod describe_acls;
pub(super) mod describe_client_quotas;
pub(super) mod describe_delegation_token;
pub(super) mod describe_owners;
pub(super) mod describe_user_scram_credentials;
pub(super) mod expire_delegation_token;
pub(super) mod renew_delegation_token;
pub(super) mod sasl_authenticate;
pub(super) mod sasl_handshake;

use broker_base::errors::KafkaCode;
use broker_base::security::{ANONYMOUS, Privilege};
use engine::metadata::{Controller, Decision, SecurityResults};
use wire::{ErrorCode, Str};

use super::context::RequestContext;
use super::error_message;

/// The result of one item of a request. An error is its code and message.
pub(super) type Outcome<T> = Result<T, (i16, Option<Str>)>;

fn failure<T>(code: ErrorCode, message: &impl std::fmt::Display) -> Outcome<T> {
    Err((code.number(), error_message(message)))
}

/// Fails if no authorizer is configured. Clients of `klamm.super.listeners` are exempt, so that
/// they can create ACLs before the authorizer is enabled.
fn require_authorizer(ctx: &RequestContext) -> Outcome<()> {
    if ctx.node().security.config.has_authorizer()
        || ctx.context.session.privilege() == Privilege::SuperListener
    {
        return Ok(());
    }
    failure(ErrorCode::SecurityDisabled, &"no authorizer is configured on the broker")
}

/// Returns the error code with which Kafka refuses delegation token requests if it has no token
/// secret. The APIs are served because clients infer a broker's version from the advertised ones.
fn token_refusal(ctx: &RequestContext) -> i16 {
    if ctx.context.session.identity().principal.strip_prefix("User:") == Some(ANONYMOUS) {
        ErrorCode::DelegationTokenRequestNotAllowed.number()
    } else {
        ErrorCode::DelegationTokenAuthDisabled.number()
    }
}

/// Runs `decide` on the controller and commits its records. Returns a result for each of the
/// request's `count` items.
async fn decide<T: Clone + Send + 'static>(
    ctx: &RequestContext,
    count: usize,
    decide: impl FnOnce(&Controller<'_>) -> Decision<SecurityResults<T>> + Send + 'static,
) -> Vec<Outcome<T>> {
    let actor = ctx.actor();
    match ctx.controller().control.decide(move |it| decide(&it.acting_for(&actor))).await {
        Ok(results) => results
            .into_iter()
            .map(|it| it.or_else(|error| failure(error.code(), &error)))
            .collect(),
        Err(error) => vec![failure(error.code(), &error); count],
    }
}
