//! The controller's decision for UpdateFeatures. A finalized level can only rise.

use std::ops::RangeInclusive;

use config::Settings;

use super::decision::Decision;
use super::features::{
    FEATURES, Feature, METADATA_VERSION, SYNC_BY_DEFAULT, SupportedFeature, supports_level,
};
use super::image::Image;
use super::record::Record;
use super::topic_settings::TopicSettings;
use crate::ids::BrokerId;

/// A request to change one feature's level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeatureUpdate {
    pub name: String,
    pub level: i16,
    /// Whether the client has asked for a downgrade, safe or not.
    pub is_downgrade: bool,
}

/// The reason an UpdateFeatures request failed. No feature was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot set {name} to level {level}: {reason}")]
pub struct UpdateFeaturesError {
    /// The first feature that could not be updated.
    pub name: String,
    /// The requested level.
    pub level: i16,
    pub reason: FeatureProblem,
}

/// The reason a feature cannot be set to a level.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FeatureProblem {
    #[error("unknown feature")]
    Unknown,
    #[error("duplicate feature in the request")]
    Duplicate,
    #[error("level {0} is finalized, and a finalized level cannot be lowered")]
    Downgrade(i16),
    #[error("the active controller supports levels {} to {}", .0.start(), .0.end())]
    Controller(RangeInclusive<i16>),
    /// A registered broker does not support the level, whether or not it is running.
    #[error(
        "broker {id} does not support it{}; hint: upgrade the broker, or unregister it if it has \
         been removed",
        levels(supported.as_ref())
    )]
    Broker {
        id: BrokerId,
        /// The broker's supported range, if it supports the feature at all.
        supported: Option<SupportedFeature>,
    },
    /// Its replicas would be trusted to have synced what they acknowledged without a sync.
    #[error(
        "partition {0} has no leader, and must recover under the rules that it was written with; \
         hint: start its brokers, or see `klamm doctor`, then finalize again"
    )]
    Leaderless(String),
}

fn levels(supported: Option<&SupportedFeature>) -> String {
    supported.map_or(String::new(), |it| format!(" (it supports levels {} to {})", it.min, it.max))
}

/// Finalizes the requested levels atomically.
pub fn update_features(
    image: &Image,
    settings: &Settings,
    updates: &[FeatureUpdate],
    validate_only: bool,
) -> Decision<Result<(), UpdateFeaturesError>> {
    let mut decision = decide(image, FEATURES, updates);
    let mut next = image.clone();
    decision.records.iter().for_each(|record| next.apply(record));
    if next.syncs_by_default() && !image.syncs_by_default() {
        decision.records.extend(unsynced_partition_records(image, settings));
    }
    decision.unless_validate_only(validate_only)
}

/// Marks the partitions that have committed records without a sync so far. Their leaders clear the mark.
fn unsynced_partition_records(image: &Image, settings: &Settings) -> Vec<Record> {
    let topic_settings = TopicSettings::new(image, settings);
    let mut records = Vec::new();
    for topic in image.topics() {
        let config = topic_settings.of(topic);
        for (index, partition) in (0..).zip(&topic.partitions) {
            if !topic.commit_rule(image, &config, partition).is_fsync() {
                let mut partition = partition.clone();
                partition.disks.skips_syncs = true;
                partition.partition_epoch += 1;
                records.push(Record::Partition { topic_id: topic.id, index, partition });
            }
        }
    }
    records
}

fn decide(
    image: &Image,
    known: &[Feature],
    updates: &[FeatureUpdate],
) -> Decision<Result<(), UpdateFeaturesError>> {
    let mut records = Vec::new();
    for (index, update) in updates.iter().enumerate() {
        let is_duplicate = updates[..index].iter().any(|other| other.name == update.name);
        let result = match is_duplicate {
            true => Err(FeatureProblem::Duplicate),
            false => update_feature(image, known, update),
        };
        match result {
            Ok(record) => records.extend(record),
            Err(reason) => {
                let name = update.name.clone();
                let error = UpdateFeaturesError { name, level: update.level, reason };
                return Decision::reply_only(Err(error));
            }
        }
    }
    Decision { records, reply: Ok(()) }
}

fn update_feature(
    image: &Image,
    known: &[Feature],
    update: &FeatureUpdate,
) -> Result<Option<Record>, FeatureProblem> {
    let FeatureUpdate { name, level, is_downgrade } = update;
    let feature = known.iter().find(|it| it.name == name).ok_or(FeatureProblem::Unknown)?;
    let current = image.feature(name).unwrap_or(0);
    if *level == current {
        return Ok(None);
    }
    if *is_downgrade || *level < current {
        return Err(FeatureProblem::Downgrade(current));
    }
    if !feature.levels.contains(level) {
        return Err(FeatureProblem::Controller(feature.levels.clone()));
    }
    let unsupporting = image.brokers().find(|(_, it)| !supports_level(&it.features, name, *level));
    if let Some((id, broker)) = unsupporting {
        let supported = broker.supported(name).cloned();
        return Err(FeatureProblem::Broker { id, supported });
    }
    let changes_durability =
        name == METADATA_VERSION && current < SYNC_BY_DEFAULT && *level >= SYNC_BY_DEFAULT;
    if changes_durability && let Some(partition) = find_leaderless(image) {
        return Err(FeatureProblem::Leaderless(partition));
    }
    Ok(Some(Record::Feature { name: feature.name.into(), level: *level }))
}

/// Returns the name of a partition that has no leader.
fn find_leaderless(image: &Image) -> Option<String> {
    image.topics().find_map(|topic| {
        let index = topic.partitions.iter().position(|it| it.leader.is_none())?;
        Some(format!("{}-{index}", topic.name))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::invariants_test::{Cluster, registration};
    use crate::metadata::{RegisterBrokerError, Registration};

    const KNOWN: &[Feature] =
        &[Feature { name: "a", levels: 2..=4 }, Feature { name: "b", levels: 0..=1 }];

    fn supporting(max: i16, id: i32, process: u8) -> Registration {
        let feature = |name: &str, min, max| SupportedFeature { name: name.into(), min, max };
        let mut registration = registration(id, process);
        registration.features.extend([feature("a", 2, max), feature("b", 0, 1)]);
        registration
    }

    /// Returns a cluster at level 2 of `a`, whose two brokers support it up to 4 and 3.
    fn cluster() -> Cluster {
        let mut cluster = Cluster::with_brokers(0);
        cluster.image.apply(&Record::Feature { name: "a".into(), level: 2 });
        for (id, max) in [(1, 4), (2, 3)] {
            cluster.run(|c| c.brokers().register_broker(supporting(max, id, 1))).unwrap();
        }
        cluster
    }

    fn update(name: &str, level: i16) -> FeatureUpdate {
        FeatureUpdate { name: name.to_owned(), level, is_downgrade: false }
    }

    #[test]
    fn a_refusal_names_its_reason_and_changes_no_feature() {
        let supported = Some(SupportedFeature { name: "a".into(), min: 2, max: 3 });
        for (refused, reason) in [
            (update("c", 1), FeatureProblem::Unknown),
            (update("b", 1), FeatureProblem::Duplicate),
            (update("a", 1), FeatureProblem::Downgrade(2)),
            (FeatureUpdate { is_downgrade: true, ..update("a", 1) }, FeatureProblem::Downgrade(2)),
            (FeatureUpdate { is_downgrade: true, ..update("a", 3) }, FeatureProblem::Downgrade(2)),
            (update("a", 5), FeatureProblem::Controller(2..=4)),
            (update("a", 4), FeatureProblem::Broker { id: BrokerId(2), supported }),
        ] {
            let decision = decide(&cluster().image, KNOWN, &[update("b", 1), refused]);
            assert_eq!(decision.records, []);
            assert_eq!(decision.reply.unwrap_err().reason, reason);
        }
    }

    #[test]
    fn a_finalized_level_keeps_out_the_brokers_that_lack_it() {
        let mut cluster = cluster();
        let updates = [update("a", 3), update("b", 1)];
        cluster.run(|c| decide(c.image, KNOWN, &updates)).unwrap();
        assert_eq!(["a", "b"].map(|name| cluster.image.feature(name)), [Some(3), Some(1)]);
        assert_eq!(decide(&cluster.image, KNOWN, &updates).records, []);
        let refused = cluster.run(|c| c.brokers().register_broker(supporting(2, 3, 1)));
        let expected =
            RegisterBrokerError::Feature { id: BrokerId(3), feature: "a".into(), level: 3 };
        assert_eq!(refused, Err(expected));
    }
}
