//! Handles DescribeClientQuotas (API key 48).

use engine::security::{Entity, EntityName};
use wire::describe_client_quotas::response::{EntityData, EntryData, ValueData};
use wire::{DescribeClientQuotasRequest, DescribeClientQuotasResponse, ErrorCode, Str};

use super::{Outcome, failure};
use crate::api::context::RequestContext;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    match describe(&ctx, &request) {
        Ok(entries) => DescribeClientQuotasResponse {
            entries: Some(entries),
            error_message: None,
            ..Default::default()
        },
        Err((error_code, error_message)) => DescribeClientQuotasResponse {
            error_code,
            error_message,
            entries: None,
            ..Default::default()
        },
    }
}

fn describe(
    ctx: &RequestContext,
    request: &DescribeClientQuotasRequest,
) -> Outcome<Vec<EntryData>> {
    const EXACT: i8 = 0;
    const DEFAULT: i8 = 1;
    const ANY: i8 = 2;
    let components = &request.components;
    if components
        .iter()
        .any(|it| !matches!((it.match_type, &it.r#match), (EXACT, Some(_)) | (DEFAULT | ANY, None)))
    {
        return failure(
            ErrorCode::InvalidRequest,
            &"a name is required for an exact match, and only for that",
        );
    }
    let filter =
        Entity::parse(components.iter().map(|it| (&*it.entity_type, it.r#match.as_deref())))
            .or_else(|problem| failure(ErrorCode::InvalidRequest, &problem))?;
    let is_any = Entity::TYPES
        .map(|kind| components.iter().any(|it| it.entity_type == kind && it.match_type == ANY));
    let matches = |entity: &Entity| {
        filter.0.iter().zip(&entity.0).zip(is_any).all(
            |((expected, name), is_any)| match expected {
                EntityName::Absent if !request.strict => true,
                _ if is_any => *name != EntityName::Absent,
                _ => expected == name,
            },
        )
    };
    let state = ctx.state();
    let selected =
        state.image.security().quotas.entities().iter().filter(|(entity, _)| matches(entity));
    let entries = selected.map(|(entity, rates)| {
        let entity = entity.components().map(|(kind, name)| EntityData {
            entity_type: Str::from_static(kind),
            entity_name: name.map(Str::from),
            ..Default::default()
        });
        let values = rates.iter().map(|(kind, rate)| ValueData {
            key: Str::from_static(kind.key()),
            value: rate.get(),
            ..Default::default()
        });
        EntryData { entity: entity.collect(), values: values.collect(), ..Default::default() }
    });
    Ok(entries.collect())
}
