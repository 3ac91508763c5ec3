//! Judges the feature levels of a cluster, and finalizes those that an upgrade has made available.

use std::collections::BTreeMap;

use client::Admin;
use client::admin::FeatureDescription;

use super::AdminError;

/// The feature whose level determines which metadata formats brokers may write.
const METADATA_VERSION: &str = "klamm.metadata.version";

/// The levels of release 0.4.0, which are the lowest that a broker of this version supports.
const BASELINE_LEVELS: [(&str, i16); 6] = [
    (METADATA_VERSION, 12),
    ("group.version", 1),
    ("klamm.schema.version", 2),
    ("share.version", 2),
    ("streams.version", 1),
    ("transaction.version", 2),
];

/// How a cluster compares with the feature levels of release 0.4.0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Baseline {
    /// All of them, or higher ones, are finalized.
    #[default]
    Finalized,
    /// All brokers support them, but one is not finalized.
    NotFinalized,
    /// A broker is too old for one of them.
    NotSupported,
}

pub(crate) fn baseline(features: &BTreeMap<String, FeatureDescription>) -> Baseline {
    let mut baseline = Baseline::Finalized;
    for (name, level) in BASELINE_LEVELS {
        match features.get(name) {
            Some(feature) if feature.finalized >= level => {}
            Some(feature) if feature.max_common_level() >= Some(level) => {
                baseline = Baseline::NotFinalized;
            }
            Some(_) | None => return Baseline::NotSupported,
        }
    }
    baseline
}

/// Returns the newest metadata level that all registered brokers support, if any feature is not
/// finalized yet.
pub(crate) fn pending_level(features: &BTreeMap<String, FeatureDescription>) -> Option<i16> {
    if features.values().all(|feature| pending_level_of(feature).is_none()) {
        return None;
    }
    // An upgrade is identified by its metadata level, even if only another feature is behind.
    let metadata = features.get(METADATA_VERSION)?;
    Some(pending_level_of(metadata).unwrap_or(metadata.finalized))
}

/// Finalizes a metadata level, and the other features. Succeeds if they are already finalized.
pub(crate) async fn finalize(admin: &Admin, level: i16) -> Result<(), AdminError> {
    for (name, feature) in admin.features().await? {
        let target =
            if name == METADATA_VERSION { Some(level) } else { pending_level_of(&feature) };
        if let Some(target) = target {
            admin.update_feature(&name, target, false).await?;
        }
    }
    Ok(())
}

/// Returns the brokers' newest supported level, if it is the same for all of them and not
/// finalized.
fn pending_level_of(feature: &FeatureDescription) -> Option<i16> {
    let newest = feature.max_common_level()?;
    let is_same = feature.brokers.values().all(|it| it.is_some_and(|(_, max)| max == newest));
    (is_same && newest > feature.finalized).then_some(newest)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn feature(finalized: i16, max_levels: [i16; 2]) -> FeatureDescription {
        let brokers = (0..).zip(max_levels.map(|max| Some((0, max)))).collect();
        FeatureDescription { finalized, brokers }
    }

    #[test]
    fn every_feature_of_every_broker_counts_for_the_baseline() {
        let current =
            BASELINE_LEVELS.map(|(name, level)| (name.to_owned(), feature(level, [level; 2])));
        let current = BTreeMap::from(current);
        for (name, changed, expected) in [
            (METADATA_VERSION, feature(12, [12, 12]), Baseline::Finalized),
            (METADATA_VERSION, feature(12, [13, 12]), Baseline::Finalized),
            (METADATA_VERSION, feature(13, [13, 13]), Baseline::Finalized),
            (METADATA_VERSION, feature(9, [12, 12]), Baseline::NotFinalized),
            ("share.version", feature(0, [2, 2]), Baseline::NotFinalized),
            (METADATA_VERSION, feature(9, [12, 9]), Baseline::NotSupported),
            (METADATA_VERSION, feature(9, [9, 9]), Baseline::NotSupported),
        ] {
            let mut features = current.clone();
            features.insert(name.to_owned(), changed.clone());
            assert_eq!(baseline(&features), expected, "{name}: {changed:?}");
        }
        let mut without_groups = current;
        without_groups.remove("group.version");
        assert_eq!(baseline(&without_groups), Baseline::NotSupported);
    }
}
