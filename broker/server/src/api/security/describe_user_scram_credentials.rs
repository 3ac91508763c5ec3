//! Handles DescribeUserScramCredentials (API key 50).

use std::collections::BTreeMap;

use wire::describe_user_scram_credentials::response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use wire::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse, ErrorCode, Str, Tag,
};

use crate::api::context::RequestContext;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    let state = ctx.state();
    let credentials = &state.image.security().credentials;
    let mut mentions: BTreeMap<&str, usize> = BTreeMap::new();
    for user in request.users.iter().flatten() {
        *mentions.entry(&user.name).or_default() += 1;
    }
    if mentions.is_empty() {
        mentions.extend(credentials.keys().map(|(user, _)| (&**user, 1)));
    }
    let results = mentions.into_iter().map(|(user, count)| {
        let stored = credentials.range((user.into(), i8::MIN)..=(user.into(), i8::MAX));
        let mut credential_infos: Vec<_> = stored
            .map(|((_, mechanism), it)| CredentialInfo {
                mechanism: *mechanism,
                iterations: it.iterations,
                ..Default::default()
            })
            .collect();
        let (code, message) = match count {
            2.. => {
                credential_infos.clear();
                (ErrorCode::DuplicateResource, Some("the user is named twice"))
            }
            _ if credential_infos.is_empty() => {
                (ErrorCode::ResourceNotFound, Some("the user has no SCRAM credentials"))
            }
            _ => (ErrorCode::None, None),
        };
        let mut result = DescribeUserScramCredentialsResult {
            user: user.into(),
            error_code: code.number(),
            error_message: message.map(Str::from_static),
            credential_infos,
            ..Default::default()
        };
        if let Some(warning) = ctx.node().security.describe_static_user(user) {
            result.unknown.add(Tag::StaticUser, warning.into());
        }
        result
    });
    DescribeUserScramCredentialsResponse {
        results: results.collect(),
        error_message: None,
        ..Default::default()
    }
}
