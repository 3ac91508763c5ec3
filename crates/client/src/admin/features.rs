//! Describes and updates feature levels (KIP-584).

use std::collections::BTreeMap;

use wire::update_features::request::FeatureUpdateKey;
use wire::{
    ApiVersionsRequest, ApiVersionsResponse, DescribeBrokersRequest, Str, UpdateFeaturesRequest,
};

use super::Admin;
use crate::error::Error;

/// A feature's finalized and supported levels.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FeatureDescription {
    /// The finalized level; 0 if there is none.
    pub finalized: i16,
    /// The minimum and maximum supported level of each registered broker; `None` if it does not
    /// know the feature.
    pub brokers: BTreeMap<i32, Option<(i16, i16)>>,
}

impl FeatureDescription {
    /// Returns the highest level that all brokers support, if any.
    pub fn max_common_level(&self) -> Option<i16> {
        let max_level = self.brokers.values().map(|it| it.map(|(_, max)| max));
        let max_level = max_level.collect::<Option<Vec<_>>>()?.into_iter().min()?;
        let supports_level = |it: &Option<(i16, i16)>| it.is_some_and(|(min, _)| min <= max_level);
        self.brokers.values().all(supports_level).then_some(max_level)
    }
}

/// The only kind of update that Klamm accepts.
const UPGRADE: i8 = 1;

impl Admin {
    /// Describes every feature that is finalized or supported by a broker, by name.
    pub async fn features(&self) -> Result<BTreeMap<String, FeatureDescription>, Error> {
        let brokers = self.call(&DescribeBrokersRequest::default(), "the brokers").await?;
        let response = self.api_versions().await?;
        let mut features: BTreeMap<String, FeatureDescription> = BTreeMap::new();
        for feature in &response.finalized_features {
            let description = features.entry(feature.name.to_string()).or_default();
            description.finalized = feature.max_version_level;
        }
        let supported = brokers.brokers.iter().flat_map(|broker| &broker.features);
        for feature in supported {
            features.entry(feature.name.to_string()).or_default();
        }
        for (name, description) in &mut features {
            description.brokers.extend(brokers.brokers.iter().map(|broker| {
                let range = broker.features.iter().find(|it| *it.name == **name);
                (broker.broker_id, range.map(|it| (it.min_level, it.max_level)))
            }));
        }
        Ok(features)
    }

    /// Whether the cluster is Klamm, and not Kafka. Unlike [`Self::features`], this works on every listener.
    pub async fn is_klamm(&self) -> Result<bool, Error> {
        Ok(self.finalized_levels().await?.contains_key("klamm.metadata.version"))
    }

    /// Returns the finalized level of each feature. This works on every listener.
    pub async fn finalized_levels(&self) -> Result<BTreeMap<String, i16>, Error> {
        let features = self.api_versions().await?.finalized_features;
        Ok(features.iter().map(|it| (it.name.to_string(), it.max_version_level)).collect())
    }

    async fn api_versions(&self) -> Result<ApiVersionsResponse, Error> {
        let request = ApiVersionsRequest {
            client_software_name: Str::from_static("klamm"),
            client_software_version: Str::from_static(env!("CARGO_PKG_VERSION")),
            ..Default::default()
        };
        self.call(&request, "the features").await
    }

    /// Finalizes a new level of a feature. With `validate_only`, only checks that the update is
    /// possible.
    ///
    /// # Errors
    /// If the level is below the finalized one, or a broker does not support it.
    pub async fn update_feature(
        &self,
        feature: &str,
        level: i16,
        validate_only: bool,
    ) -> Result<(), Error> {
        let update = FeatureUpdateKey {
            feature: feature.into(),
            max_version_level: level,
            upgrade_type: UPGRADE,
            ..Default::default()
        };
        let body = UpdateFeaturesRequest {
            timeout_ms: self.timeout_ms(),
            feature_updates: vec![update],
            validate_only,
            ..Default::default()
        };
        self.call(&body, "feature update failed").await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::FeatureDescription;

    #[test]
    fn max_common_level_is_supported_by_every_broker() {
        let max_level = |brokers: &[Option<(i16, i16)>]| {
            let brokers = (1..).zip(brokers.iter().copied()).collect();
            FeatureDescription { finalized: 1, brokers }.max_common_level()
        };
        assert_eq!(max_level(&[]), None);
        assert_eq!(max_level(&[Some((1, 2))]), Some(2));
        assert_eq!(max_level(&[Some((1, 3)), Some((1, 2)), Some((2, 4))]), Some(2));
        assert_eq!(max_level(&[Some((1, 2)), Some((3, 4))]), None, "the ranges do not overlap");
        assert_eq!(max_level(&[Some((1, 2)), None]), None);
    }
}
