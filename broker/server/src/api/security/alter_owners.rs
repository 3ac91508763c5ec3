//! Handles AlterOwners (API key 10024): the operator records which resources declare which objects.

use broker_base::errors::KafkaCode;
use engine::metadata::alter_owners;
use wire::alter_owners::request::OwnerChange;
use wire::alter_owners::response::OwnerChangeResult;
use wire::ownership::{Claim, Object, ObjectKind, Owner, Ownership};
use wire::{AlterOwnersRequest, AlterOwnersResponse, ErrorCode};

use crate::api::context::RequestContext;
use crate::api::error_message;

const CHANGES_MAX: usize = 10_000;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: AlterOwnersRequest,
) -> AlterOwnersResponse {
    if request.changes.len() > CHANGES_MAX {
        return failure(ErrorCode::InvalidRequest, &"a request can have 10,000 changes");
    }
    let Some(claims) = request.changes.iter().map(parse).collect() else {
        return failure(ErrorCode::InvalidRequest, &"invalid kind, owner or protection");
    };
    let results = match ctx.controller().control.decide(|it| alter_owners(it.image, claims)).await {
        Ok(results) => results,
        Err(error) => return failure(error.code(), &error),
    };
    let results = results.iter().map(|it| OwnerChangeResult {
        refusal: it.as_ref().err().and_then(error_message),
        ..Default::default()
    });
    AlterOwnersResponse {
        metadata_version: ctx.state().version.cast_signed(),
        results: results.collect(),
        ..Default::default()
    }
}

fn failure(code: ErrorCode, message: &impl std::fmt::Display) -> AlterOwnersResponse {
    AlterOwnersResponse {
        error_code: code.number(),
        error_message: error_message(message),
        ..Default::default()
    }
}

fn parse(change: &OwnerChange) -> Option<Claim> {
    Some(Claim {
        object: Object::new(ObjectKind::parse(&change.kind)?, &change.name),
        ownership: match &change.owner {
            Some(owner) => {
                let parsed = Ownership::parse(owner, &change.protection, change.used_by.as_deref());
                Some(parsed?.with_memory(&change.memory))
            }
            None => None,
        },
        previous_owner: change.previous_owner.as_deref().and_then(Owner::parse),
        may_adopt: change.may_adopt,
    })
}
