//! Handles UpdateFeatures (API key 57): changes finalized feature levels (KIP-584). Either all
//! updates are applied or none.

use broker_base::errors::KafkaCode;
use engine::metadata::{FeatureUpdate, UpdateType, update_features};
use wire::update_features::request::FeatureUpdateKey;
use wire::update_features::response::UpdatableFeatureResult;
use wire::{ErrorCode, Str, UpdateFeaturesRequest, UpdateFeaturesResponse};

use super::super::context::RequestContext;
use super::super::{error_message, error_number};

/// The first version with an upgrade type. Earlier versions have only a flag that allows
/// downgrades.
const TYPES_SINCE: i16 = 1;
/// The first version without per-feature results.
const NO_RESULTS_SINCE: i16 = 2;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: UpdateFeaturesRequest,
) -> UpdateFeaturesResponse {
    let error_response = |code: ErrorCode, reason: &dyn std::fmt::Display| UpdateFeaturesResponse {
        error_code: error_number(code),
        error_message: error_message(&reason),
        ..Default::default()
    };
    let mut updates = Vec::new();
    for requested in &request.feature_updates {
        let Some(update) = update_type(requested, ctx.version) else {
            let reason = format!("unknown upgrade type {}", requested.upgrade_type);
            return error_response(ErrorCode::InvalidUpdateVersion, &reason);
        };
        let (name, level) = (requested.feature.to_string(), requested.max_version_level);
        updates.push(FeatureUpdate { name, level, update });
    }
    let validate_only = request.validate_only;
    let update = move |c: &engine::metadata::Controller<'_>| {
        update_features(c.image, &updates, validate_only)
    };
    match ctx.controller().control.decide(update).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => return error_response(error.code(), &error),
        Err(error) => return error_response(error.code(), &error),
    }
    let results = request.feature_updates.into_iter().filter(|_| ctx.version < NO_RESULTS_SINCE);
    let results = results.map(|requested| UpdatableFeatureResult {
        feature: requested.feature,
        error_message: None,
        ..Default::default()
    });
    let results = results.collect();
    UpdateFeaturesResponse { error_message: None::<Str>, results, ..Default::default() }
}

fn update_type(requested: &FeatureUpdateKey, version: i16) -> Option<UpdateType> {
    match (version < TYPES_SINCE, requested.allow_downgrade, requested.upgrade_type) {
        (true, false, _) | (false, _, 1) => Some(UpdateType::Upgrade),
        (true, true, _) | (false, _, 2) => Some(UpdateType::SafeDowngrade),
        (false, _, 3) => Some(UpdateType::UnsafeDowngrade),
        (false, _, _) => None,
    }
}
