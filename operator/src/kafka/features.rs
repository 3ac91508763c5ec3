//! Finalizes the feature levels that an upgrade has made available.

use client::Admin;
use client::admin::{FeatureDescription, UpgradeType};

use super::AdminError;

/// The feature whose level determines which metadata formats brokers may write.
const METADATA_VERSION: &str = "klamm.metadata.version";

/// Returns the newest metadata level that all registered brokers support, if any feature is not
/// finalized yet.
pub(crate) async fn pending_level(admin: &Admin) -> Result<Option<i16>, AdminError> {
    let features = admin.features().await?;
    // An upgrade is identified by its metadata level, even if only another feature is behind.
    let is_pending = features.values().any(|feature| pending_level_of(feature).is_some());
    let metadata = features.get(METADATA_VERSION).filter(|_| is_pending);
    Ok(metadata.map(|it| pending_level_of(it).unwrap_or(it.finalized)))
}

/// Finalizes a metadata level, and the other features. Succeeds if they are already finalized.
pub(crate) async fn finalize(admin: &Admin, level: i16) -> Result<(), AdminError> {
    for (name, feature) in admin.features().await? {
        let target =
            if name == METADATA_VERSION { Some(level) } else { pending_level_of(&feature) };
        if let Some(target) = target {
            admin.update_feature(&name, target, UpgradeType::Upgrade, false).await?;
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
