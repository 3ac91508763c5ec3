//! Handles ApiVersions (API key 18): lists the supported APIs and features. It is the only request
//! that gets a response even at an unknown version ([`unsupported`], KIP-511).

use broker_base::net::Reply;
use engine::metadata::{FEATURES, Image};
use wire::api_versions::response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use wire::{ApiKey, ApiVersionsRequest, ApiVersionsResponse, ErrorCode, Str};

use super::super::context::RequestContext;
use super::super::{SERVED, advertised, encode, error_number};

/// The maximum length of the client software name and version stored per connection.
const SOFTWARE_BYTES_MAX: usize = 255;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: ApiVersionsRequest,
) -> ApiVersionsResponse {
    let error_response =
        |code| ApiVersionsResponse { error_code: error_number(code), ..Default::default() };
    let has_valid_software = is_software_name(&request.client_software_name)
        && is_software_name(&request.client_software_version);
    if ctx.version >= 3 && !has_valid_software {
        return error_response(ErrorCode::InvalidRequest);
    }
    if has_valid_software {
        let (name, version) = (&*request.client_software_name, &*request.client_software_version);
        ctx.context.client.get_or_init(|| ctx.logs().metrics.clients.register(name, version));
        if name.len().max(version.len()) <= SOFTWARE_BYTES_MAX {
            ctx.context.software.get_or_init(|| (name.into(), version.into()));
        }
    }
    // The address may have been reassigned to another cluster or broker (KIP-1242).
    let is_other_cluster = request.cluster_id.is_some_and(|id| *id != *ctx.node().cluster_id);
    let is_other_node = request.node_id != -1 && request.node_id != ctx.node().id.0;
    if is_other_cluster || is_other_node {
        return error_response(ErrorCode::RebootstrapRequired);
    }
    let state = ctx.state();
    ApiVersionsResponse {
        api_keys: public_keys(state.image.subscriptions().next().is_some()),
        supported_features: supported_features(),
        finalized_features: finalized_features(&state.image),
        // The metadata version serves as the epoch. Clients keep the features with the highest
        // epoch.
        finalized_features_epoch: i64::try_from(state.version).unwrap_or(i64::MAX),
        ..Default::default()
    }
}

/// Returns the response to an unsupported version: the supported range, encoded as version 0.
pub(crate) fn unsupported(ctx: &RequestContext) -> Reply {
    let response = ApiVersionsResponse {
        error_code: error_number(ErrorCode::UnsupportedVersion),
        api_keys: vec![api_version(ApiKey::ApiVersions)],
        ..Default::default()
    };
    encode(&response, 0, ctx.correlation_id)
}

/// Returns the served APIs, except Klamm's private ones. Client metrics are offered only if there
/// is a subscription: otherwise every client would poll for one, and librdkafka would log about it.
fn public_keys(has_subscriptions: bool) -> Vec<ApiVersion> {
    let mut keys: Vec<ApiKey> = SERVED.iter().copied().filter(|key| !key.is_private()).collect();
    if !has_subscriptions {
        keys.retain(|key| {
            !matches!(key, ApiKey::GetTelemetrySubscriptions | ApiKey::PushTelemetry)
        });
    }
    keys.sort_unstable();
    keys.into_iter().map(api_version).collect()
}

fn api_version(key: ApiKey) -> ApiVersion {
    let (min_version, max_version) = advertised(key).into_inner();
    ApiVersion { api_key: key.number(), min_version, max_version, ..Default::default() }
}

/// Whether `name` consists of letters, digits, dots and dashes, and starts and ends with a letter
/// or digit.
fn is_software_name(name: &str) -> bool {
    let is_alphanumeric = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_alphanumeric);
    let bytes = name.as_bytes();
    is_alphanumeric(bytes.first())
        && is_alphanumeric(bytes.last())
        && bytes.iter().all(|byte| byte.is_ascii_alphanumeric() || b".-".contains(byte))
}

fn supported_features() -> Vec<SupportedFeatureKey> {
    let supported = FEATURES.iter().map(|feature| SupportedFeatureKey {
        name: Str::from(feature.name),
        min_version: *feature.levels.start(),
        max_version: *feature.levels.end(),
        ..Default::default()
    });
    supported.collect()
}

fn finalized_features(image: &Image) -> Vec<FinalizedFeatureKey> {
    let finalized = image.features().map(|(name, level)| FinalizedFeatureKey {
        name: Str::from(name),
        max_version_level: level,
        min_version_level: level,
        ..Default::default()
    });
    finalized.collect()
}

#[cfg(test)]
mod tests {
    use super::{is_software_name, public_keys};

    #[test]
    fn software_names_are_validated_as_in_kafka() {
        for good in ["apache-kafka-java", "4.4.0", "a", "v1.2-rc.3", "a--b"] {
            assert!(is_software_name(good), "{good}");
        }
        for bad in ["", "-a", "a.", "a b", "a_b", "ä", "a\n"] {
            assert!(!is_software_name(bad), "{bad:?}");
        }
    }

    #[test]
    fn advertised_keys_are_sorted_and_exclude_private_apis() {
        let keys = public_keys(true);
        assert!(keys.iter().all(|key| key.api_key < 10_000));
        assert!(keys.is_sorted_by(|a, b| a.api_key < b.api_key));
    }
}
