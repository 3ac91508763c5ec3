//! Feature levels (KIP-584): the cluster-wide agreement on what every broker can read and do,
//! independent of the binaries that they run. Brokers are upgraded first, and can be rolled back
//! until the new level is finalized, because nothing that only the newer build can read is written
//! before then.
//!
//! The lowest levels of a build are the highest ones of the previous release. A cluster below them
//! is stopped for its upgrade, and [`migration_records`] then raises it (ADR 0058).
//!
//! One of Kafka's own features is listed only once it is fully implemented, because clients act on
//! its finalized level.

use std::ops::RangeInclusive;
use std::sync::Arc;

use super::image::{Broker, Image};
use super::record::Record;

/// The feature that determines which records the metadata log may hold. It is Klamm's counterpart
/// of Kafka's `metadata.version`, whose levels describe Kafka's own records.
pub const METADATA_VERSION: &str = "klamm.metadata.version";

/// The level of [`METADATA_VERSION`] from which [`Image::syncs_by_default`] holds.
pub(super) const SYNC_BY_DEFAULT: i16 = 13;

/// A feature that this build supports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Feature {
    pub name: &'static str,
    pub levels: RangeInclusive<i16>,
}

/// All features that this build supports. `docs/upgrade-policy.md` says what each level has added.
pub const FEATURES: &[Feature] = &[
    Feature { name: METADATA_VERSION, levels: 12..=SYNC_BY_DEFAULT },
    Feature { name: "share.version", levels: 2..=2 },
    Feature { name: "transaction.version", levels: 2..=2 },
    Feature { name: "group.version", levels: 1..=1 },
    Feature { name: "streams.version", levels: 1..=1 },
    Feature { name: "klamm.schema.version", levels: 2..=2 },
];

/// The range of levels that a broker supports for a feature, as sent in its registration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SupportedFeature {
    pub name: Arc<str>,
    pub min: i16,
    pub max: i16,
}

impl SupportedFeature {
    /// Returns the ranges that this build sends in its registration.
    pub fn for_this_build() -> Vec<Self> {
        let features = FEATURES.iter();
        let supported = features.map(|Feature { name, levels }| Self {
            name: (*name).into(),
            min: *levels.start(),
            max: *levels.end(),
        });
        supported.collect()
    }
}

impl Broker {
    /// Returns the broker's supported range for a feature, if it has one.
    pub fn supported(&self, feature: &str) -> Option<&SupportedFeature> {
        self.features.iter().find(|it| *it.name == *feature)
    }
}

pub(super) fn supports_level(supported: &[SupportedFeature], name: &str, level: i16) -> bool {
    supported.iter().any(|it| *it.name == *name && (it.min..=it.max).contains(&level))
}

/// Returns the features for which `level_of` gives a level below those of this build, or none.
pub fn outdated_features(
    level_of: impl Fn(&str) -> Option<i16>,
) -> impl Iterator<Item = &'static Feature> {
    FEATURES.iter().filter(move |it| level_of(it.name).unwrap_or(0) < *it.levels.start())
}

impl Image {
    /// Whether `fsync` is every topic's default durability, and may skip the slowest disk (ADR 0059).
    pub fn syncs_by_default(&self) -> bool {
        self.feature(METADATA_VERSION).is_some_and(|level| level >= SYNC_BY_DEFAULT)
    }

    /// Whether an older version has left the cluster at levels that this build does not support.
    pub fn needs_migration(&self) -> bool {
        !migration_records(self).is_empty()
    }
}

/// Returns the records that raise an older cluster to the lowest levels of this build. The
/// controller writes them before anything else.
pub fn migration_records(image: &Image) -> Vec<Record> {
    if image.cluster_id().is_none() {
        return Vec::new();
    }
    let outdated = outdated_features(|name| image.feature(name));
    outdated.map(|it| Record::Feature { name: it.name.into(), level: *it.levels.start() }).collect()
}

/// Returns the records that bootstrap a new cluster: its ID, and the highest level of every feature.
pub(super) fn bootstrap_records(image: &Image, cluster_id: &Arc<str>) -> Vec<Record> {
    if image.cluster_id().is_some() {
        return Vec::new();
    }
    let mut records = vec![Record::Cluster { cluster_id: cluster_id.clone() }];
    for Feature { name, levels } in FEATURES {
        records.push(Record::Feature { name: (*name).into(), level: *levels.end() });
    }
    records
}

#[cfg(test)]
mod tests {
    use super::*;

    fn levels(image: &Image) -> Vec<(&str, i16)> {
        image.features().collect()
    }

    #[test]
    fn the_cluster_of_every_release_is_migrated_once() {
        let cluster = Record::Cluster { cluster_id: "cluster".into() };
        let lowest = FEATURES
            .iter()
            .map(|it| Record::Feature { name: it.name.into(), level: *it.levels.start() });
        let expected = Image::from_records(&lowest.collect::<Vec<_>>());
        for stored in [
            &[(METADATA_VERSION, 3)][..],
            &[(METADATA_VERSION, 4), ("transaction.version", 2), ("klamm.schema.version", 1)],
            &[(METADATA_VERSION, 9), ("share.version", 2)],
            // 0.4.0, with one feature turned off.
            &[(METADATA_VERSION, 12), ("share.version", 0)],
        ] {
            let mut image = Image::from_records(std::slice::from_ref(&cluster));
            for &(name, level) in stored {
                image.apply(&Record::Feature { name: name.into(), level });
            }
            assert!(image.needs_migration());
            migration_records(&image).iter().for_each(|record| image.apply(record));
            assert_eq!(levels(&image), levels(&expected), "{stored:?}");
            assert!(!image.needs_migration());
        }
    }

    #[test]
    fn a_new_cluster_is_bootstrapped_once_and_needs_no_migration() {
        let (empty, id) = (Image::default(), Arc::from("cluster"));
        let image = Image::from_records(&bootstrap_records(&empty, &id));
        assert!(FEATURES.iter().all(|it| image.feature(it.name) == Some(*it.levels.end())));
        assert!(!empty.needs_migration() && !image.needs_migration());
        assert_eq!(bootstrap_records(&image, &id), []);
    }
}
