//! Handles UpdateFeatures (API key 57): changes finalized feature levels (KIP-584). Either all
//! updates are applied or none.

use broker_base::errors::KafkaCode;
use engine::metadata::{FeatureUpdate, update_features};
use wire::update_features::request::FeatureUpdateKey;
use wire::update_features::response::UpdatableFeatureResult;
use wire::{ErrorCode, UpdateFeaturesRequest, UpdateFeaturesResponse};

use super::super::context::RequestContext;
use super::super::{error_message, error_number};

/// The first version with an upgrade type. Earlier versions have only a flag that allows
/// downgrades.
const TYPES_SINCE: i16 = 1;
/// The first version without per-feature results.
const NO_RESULTS_SINCE: i16 = 2;

const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;
const UNSAFE_DOWNGRADE: i8 = 3;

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
        let Some(is_downgrade) = is_downgrade(requested, ctx.version) else {
            let reason = format!("unknown upgrade type {}", requested.upgrade_type);
            return error_response(ErrorCode::InvalidUpdateVersion, &reason);
        };
        let (name, level) = (requested.feature.to_string(), requested.max_version_level);
        updates.push(FeatureUpdate { name, level, is_downgrade });
    }
    let validate_only = request.validate_only;
    let update = move |c: &engine::metadata::Controller<'_>| {
        update_features(c.image, c.settings, &updates, validate_only)
    };
    match ctx.controller().control.decide(update).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => return error_response(error.code(), &error),
        Err(error) => return error_response(error.code(), &error),
    }
    if ctx.version >= NO_RESULTS_SINCE {
        return UpdateFeaturesResponse { error_message: None, ..Default::default() };
    }
    let results = request.feature_updates.into_iter().map(|requested| UpdatableFeatureResult {
        feature: requested.feature,
        error_message: None,
        ..Default::default()
    });
    let results = results.collect();
    UpdateFeaturesResponse { error_message: None, results, ..Default::default() }
}

/// Returns `None` for an unknown upgrade type.
fn is_downgrade(requested: &FeatureUpdateKey, version: i16) -> Option<bool> {
    if version < TYPES_SINCE {
        return Some(requested.allow_downgrade);
    }
    match requested.upgrade_type {
        UPGRADE => Some(false),
        SAFE_DOWNGRADE | UNSAFE_DOWNGRADE => Some(true),
        _ => None,
    }
}
