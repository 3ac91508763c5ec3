//! Handles CreateAcls (API key 30).

use wire::acl::Acl;
use wire::create_acls::response::AclCreationResult;
use wire::{CreateAclsRequest, CreateAclsResponse};

use super::{Outcome, decide, require_authorizer};
use crate::api::context::RequestContext;

pub(crate) async fn handle(ctx: RequestContext, request: CreateAclsRequest) -> CreateAclsResponse {
    let acls = acls(&request);
    response(match require_authorizer(&ctx) {
        Ok(()) => {
            decide(&ctx, acls.len(), |controller| controller.mirror_acls().create_local_acls(acls))
                .await
        }
        Err(error) => vec![Err(error); acls.len()],
    })
}

pub(in crate::api) fn acls(request: &CreateAclsRequest) -> Vec<Option<Acl>> {
    let acls = request.creations.iter().map(|it| {
        Acl::from_parts(
            [it.resource_type, it.resource_pattern_type, it.operation, it.permission_type],
            [&it.resource_name, &it.principal, &it.host],
        )
    });
    acls.collect()
}

pub(in crate::api) fn response(outcomes: Vec<Outcome<()>>) -> CreateAclsResponse {
    let results = outcomes.into_iter().map(|outcome| {
        let (error_code, error_message) = outcome.err().unwrap_or_default();
        AclCreationResult { error_code, error_message, ..Default::default() }
    });
    CreateAclsResponse { results: results.collect(), ..Default::default() }
}
