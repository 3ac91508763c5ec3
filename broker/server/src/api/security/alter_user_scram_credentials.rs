//! Handles AlterUserScramCredentials (API key 51).

use std::collections::BTreeMap;

use auth::sasl::scram::{Hash, ITERATIONS, Verifier};
use engine::metadata::{CredentialChange, SecurityError};
use engine::security::Credential;
use wire::alter_user_scram_credentials::request::ScramCredentialUpsertion;
use wire::alter_user_scram_credentials::response::AlterUserScramCredentialsResult;
use wire::{AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse};

use super::{Outcome, decide};
use crate::api::context::RequestContext;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    let deletions = request
        .deletions
        .iter()
        .map(|it| ((it.name.as_str().into(), it.mechanism), hash(it.mechanism).map(|_| None)));
    let upsertions = request.upsertions.iter().map(|it| {
        let credential = check_not_static(&ctx, &it.name).and_then(|()| credential(it));
        ((it.name.as_str().into(), it.mechanism), credential.map(Some))
    });
    let changes: Vec<CredentialChange> = deletions.chain(upsertions).collect();
    response(
        &request,
        decide(&ctx, changes.len(), |it| it.security().alter_credentials(changes)).await,
    )
}

/// Rejects a credential that would never be used, because a static user (from `sasl.jaas.config`)
/// has the same name. A controller-only node skips the check, because it does not know the brokers'
/// listeners.
fn check_not_static(ctx: &RequestContext, user: &str) -> Result<(), SecurityError> {
    let security = &ctx.node().security;
    if ctx.state().settings.broker.is_controller_only()
        || security.can_use_stored_credential(user)
        || security.describe_static_user(user).is_none()
    {
        return Ok(());
    }
    Err(SecurityError::Unacceptable(
        "a static user has this name, and takes precedence; hint: choose another name, or \
         remove the user from sasl.jaas.config and restart the brokers",
    ))
}

fn hash(mechanism: i8) -> Result<Hash, SecurityError> {
    Hash::from_code(mechanism).ok_or(SecurityError::Mechanism)
}

fn credential(upsertion: &ScramCredentialUpsertion) -> Result<Credential, SecurityError> {
    let ScramCredentialUpsertion { mechanism, iterations, salt, salted_password, .. } = upsertion;
    let hash = hash(*mechanism)?;
    let count = u32::try_from(*iterations).ok().filter(|it| ITERATIONS.contains(it));
    let count =
        count.ok_or(SecurityError::Unacceptable("iterations must be between 4096 and 16384"))?;
    if !(1..=1024).contains(&salt.len()) || salted_password.is_empty() {
        return Err(SecurityError::Unacceptable(
            "a salt of 1 to 1024 bytes and a salted password are required",
        ));
    }
    let Verifier { salt, stored_key, server_key, .. } =
        Verifier::new(hash, salted_password, salt, count);
    Ok(Credential { salt, iterations: *iterations, stored_key, server_key })
}

/// Builds a response with one result per user. `outcomes` lists the deletions, then the upsertions.
pub(in crate::api) fn response(
    request: &AlterUserScramCredentialsRequest,
    outcomes: Vec<Outcome<()>>,
) -> AlterUserScramCredentialsResponse {
    let users = request
        .deletions
        .iter()
        .map(|it| &it.name)
        .chain(request.upsertions.iter().map(|it| &it.name));
    let results = BTreeMap::from_iter(users.zip(outcomes)).into_iter().map(|(user, outcome)| {
        let (error_code, error_message) = outcome.err().unwrap_or_default();
        AlterUserScramCredentialsResult {
            user: user.clone(),
            error_code,
            error_message,
            ..Default::default()
        }
    });
    AlterUserScramCredentialsResponse { results: results.collect(), ..Default::default() }
}
