//! Tests of UpdateFeatures, and of the feature levels in ApiVersions.

use wire::update_features::request::FeatureUpdateKey;
use wire::{ApiVersionsRequest, UpdateFeaturesRequest, UpdateFeaturesResponse};

use crate::harness::{TestClient, text, versions, with_broker};

const NAME: &str = "klamm.metadata.version";
const LOWEST_LEVEL: i16 = 12;
const LATEST_LEVEL: i16 = 13;
const UPGRADE: i8 = 1;
const SAFE: i8 = 2;
const UNSAFE: i8 = 3;
const INVALID_UPDATE_VERSION: i16 = 95;

fn feature_update(name: &str, level: i16, upgrade_type: i8) -> FeatureUpdateKey {
    let (feature, max_version_level) = (text(name), level);
    FeatureUpdateKey { feature, max_version_level, upgrade_type, ..Default::default() }
}

async fn update(
    peer: &mut TestClient,
    feature_updates: Vec<FeatureUpdateKey>,
    version: i16,
) -> UpdateFeaturesResponse {
    peer.call(UpdateFeaturesRequest { feature_updates, ..Default::default() }, version).await
}

/// Returns the finalized level and the finalized features epoch.
async fn finalized(peer: &mut TestClient) -> (i16, i64) {
    let request = ApiVersionsRequest {
        client_software_name: text("tester"),
        client_software_version: text("1.0"),
        ..Default::default()
    };
    let response = peer.call(request, 5).await;
    let supported =
        response.supported_features.iter().find(|it| it.name == NAME).expect("it is supported");
    assert_eq!(
        (&*supported.name, supported.min_version, supported.max_version),
        (NAME, LOWEST_LEVEL, LATEST_LEVEL)
    );
    let feature =
        response.finalized_features.iter().find(|it| it.name == NAME).expect("it is finalized");
    assert_eq!((&*feature.name, feature.min_version_level), (NAME, feature.max_version_level));
    (feature.max_version_level, response.finalized_features_epoch)
}

#[test]
fn every_version_of_update_features_accepts_the_current_level_and_refuses_a_downgrade() {
    with_broker(async |peer| {
        let before = finalized(peer).await;
        assert_eq!(before.0, LATEST_LEVEL, "a new cluster has the latest level");
        for version in versions::<UpdateFeaturesRequest>() {
            let current = feature_update(NAME, LATEST_LEVEL, UPGRADE);
            let response = update(peer, vec![current], version).await;
            assert_eq!(response.error_code, 0, "v{version}: {:?}", response.error_message);
            let results = response.results.iter().map(|it| (&*it.feature, it.error_code));
            let expected = if version < 2 { vec![(NAME, 0)] } else { Vec::new() };
            assert_eq!(results.collect::<Vec<_>>(), expected, "v{version}");

            let downgrade = match version {
                0 => FeatureUpdateKey { allow_downgrade: true, ..feature_update(NAME, 9, UPGRADE) },
                _ => feature_update(NAME, 9, SAFE),
            };
            let response = update(peer, vec![downgrade], version).await;
            assert_eq!(response.error_code, INVALID_UPDATE_VERSION, "v{version}");
            assert_eq!(finalized(peer).await, before, "v{version}");
        }
    });
}

#[test]
fn invalid_updates_are_rejected_with_a_message() {
    with_broker(async |peer| {
        for version in 1..=2 {
            for (updates, expected_text) in [
                (vec![feature_update(NAME, 1, UPGRADE)], "cannot be lowered"),
                (vec![feature_update(NAME, LATEST_LEVEL + 1, UPGRADE)], "supports levels 12 to 13"),
                (vec![feature_update("share.version", 0, UNSAFE)], "cannot be lowered"),
                (vec![feature_update(NAME, 1, 7)], "unknown upgrade type 7"),
                (
                    vec![
                        feature_update(NAME, LATEST_LEVEL, UPGRADE),
                        feature_update("other.version", 1, UPGRADE),
                    ],
                    "unknown feature",
                ),
            ] {
                let response = update(peer, updates, version).await;
                assert_eq!(response.error_code, INVALID_UPDATE_VERSION, "{expected_text}");
                let message = response.error_message.expect("the error has a message");
                assert!(message.contains(expected_text), "{message}");
            }
            let duplicate = vec![
                feature_update(NAME, LATEST_LEVEL, UPGRADE),
                feature_update(NAME, LATEST_LEVEL, UPGRADE),
            ];
            assert_eq!(update(peer, duplicate, version).await.error_code, 42);
            assert_eq!(finalized(peer).await.0, LATEST_LEVEL, "nothing has changed");
        }
    });
}
