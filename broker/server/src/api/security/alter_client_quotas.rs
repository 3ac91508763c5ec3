//! Handles AlterClientQuotas (API key 49).

use engine::metadata::QuotaChange;
use engine::security::Entity;
use wire::alter_client_quotas::response::{EntityData, EntryData};
use wire::{AlterClientQuotasRequest, AlterClientQuotasResponse};

use super::{Outcome, decide};
use crate::api::context::RequestContext;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: AlterClientQuotasRequest,
) -> AlterClientQuotasResponse {
    let (changes, validate_only) = (changes(&request), request.validate_only);
    response(
        &request,
        decide(&ctx, changes.len(), move |it| it.security().alter_quotas(changes, validate_only))
            .await,
    )
}

pub(in crate::api) fn changes(request: &AlterClientQuotasRequest) -> Vec<QuotaChange> {
    let changes = request.entries.iter().map(|entry| {
        let entity = Entity::parse(
            entry.entity.iter().map(|it| (&*it.entity_type, it.entity_name.as_deref())),
        );
        (
            entity,
            entry
                .ops
                .iter()
                .map(|it| (it.key.to_string(), (!it.remove).then_some(it.value)))
                .collect(),
        )
    });
    changes.collect()
}

pub(in crate::api) fn response(
    request: &AlterClientQuotasRequest,
    outcomes: Vec<Outcome<()>>,
) -> AlterClientQuotasResponse {
    let entries = request.entries.iter().zip(outcomes).map(|(entry, outcome)| {
        let entity = entry.entity.iter().map(|it| EntityData {
            entity_type: it.entity_type.clone(),
            entity_name: it.entity_name.clone(),
            ..Default::default()
        });
        let (error_code, error_message) = outcome.err().unwrap_or_default();
        EntryData { error_code, error_message, entity: entity.collect(), ..Default::default() }
    });
    AlterClientQuotasResponse { entries: entries.collect(), ..Default::default() }
}
