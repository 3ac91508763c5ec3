//! Feature levels (KIP-584): the cluster-wide agreement on what every broker can read and do,
//! independent of the binaries that they run. Brokers are upgraded first, and can be rolled back
//! until the new level is finalized, because nothing that only the newer build can read is written
//! before then.
//!
//! One of Kafka's own features is listed only once it is fully implemented, because clients act on
//! its finalized level.

use std::ops::RangeInclusive;
use std::sync::Arc;

use config::ResetTokens;

use super::image::{Broker, Image};
use super::record::Record;

/// The feature that determines which records the metadata log may hold. It is Klamm's counterpart
/// of Kafka's `metadata.version`, whose levels describe Kafka's own records.
pub const METADATA_VERSION: &str = "klamm.metadata.version";
/// Kafka's feature for transactions. Level 0 disables them, 1 is the protocol of KIP-98, and 2 adds
/// that of KIP-890.
pub const TRANSACTION_VERSION: &str = "transaction.version";

/// Kafka's feature for the consumer group protocol (KIP-848).
pub const GROUP_VERSION: &str = "group.version";

/// Kafka's feature for streams groups (KIP-1071).
pub const STREAMS_VERSION: &str = "streams.version";

/// Kafka's feature for share groups. Level 1 enables them (KIP-932), and 2 adds dead-letter topics
/// (KIP-1191).
pub const SHARE_VERSION: &str = "share.version";

/// The feature that determines which records the schema registry may write. Level 0 makes it
/// read-only, and 2 adds metadata, rules and contexts.
pub const SCHEMA_VERSION: &str = "klamm.schema.version";

/// The base records, which every build can read.
pub(super) const LEVEL_INITIAL: i16 = 1;
/// Adds [`Record::Drain`] and [`Record::Balance`].
pub(super) const LEVEL_MAINTENANCE: i16 = 2;
/// Adds [`Record::ManifestPointer`], [`Record::PendingRemoteDeletion`] and
/// [`Record::ClusterIncarnation`].
pub(super) const LEVEL_TIERED_STORAGE: i16 = 3;
/// Adds [`Record::Security`].
pub(super) const LEVEL_SECURITY: i16 = 4;
/// Adds the last known ELR and truncations to [`Record::Partition`].
pub(super) const LEVEL_UNCLEAN_RECOVERY: i16 = 5;
/// Adds [`Record::Config`] for client metrics subscriptions, and for the principals that set a
/// group's dead-letter configs.
pub(super) const LEVEL_ADDED_RESOURCES: i16 = 5;
/// Adds [`Record::Mirror`], [`Record::MirrorLink`] and [`Record::ProducerIdJump`].
pub const LEVEL_MIRRORS: i16 = 6;
/// Adds no record. Brokers may keep a journal, which older builds cannot replay.
pub const LEVEL_JOURNAL: i16 = 7;
/// Adds [`Record::Owner`], [`Record::RenameTopic`] and `klamm.deletion.protection`.
pub const LEVEL_PROTECTION: i16 = 8;
/// Adds [`Record::FormerMirror`], and the histories in [`Record::Mirror`] and [`Record::MirrorLink`].
pub(super) const LEVEL_MIRROR_HISTORY: i16 = 9;
/// Adds the group settings with [`QUEUE_SETTINGS`], which an older leader would ignore.
pub(super) const LEVEL_QUEUE_WAITS: i16 = 9;
const QUEUE_SETTINGS: &str = "klamm.share.";
/// Adds [`Record::Degraded`].
pub(super) const LEVEL_DEGRADED_BROKERS: i16 = 10;
/// Adds [`Record::Scaling`], the memory in [`Record::Owner`], and the group setting [`ResetTokens::KEY`].
pub(super) const LEVEL_INTENT: i16 = 11;
/// Adds the accepted hazards to [`Record::Mirror`].
pub(super) const LEVEL_HAZARDS: i16 = 12;

/// A feature that this build supports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Feature {
    /// The feature name.
    pub name: &'static str,
    /// The supported levels.
    pub levels: RangeInclusive<i16>,
}

/// All features that this build supports.
pub const FEATURES: &[Feature] = &[
    Feature { name: METADATA_VERSION, levels: LEVEL_INITIAL..=LEVEL_HAZARDS },
    Feature { name: SHARE_VERSION, levels: 0..=2 },
    Feature { name: TRANSACTION_VERSION, levels: 0..=2 },
    Feature { name: GROUP_VERSION, levels: 0..=1 },
    Feature { name: STREAMS_VERSION, levels: 0..=1 },
    Feature { name: SCHEMA_VERSION, levels: 0..=2 },
];

/// The range of levels that a broker supports for a feature, as sent in its registration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SupportedFeature {
    /// The feature name.
    pub name: Arc<str>,
    /// The lowest supported level.
    pub min: i16,
    /// The highest supported level.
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

/// An operation requires a level that is not finalized yet.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "this operation requires level {required} of {METADATA_VERSION}, but the finalized level is \
     {finalized}; hint: upgrade all brokers, then run `klamm cluster finalize`"
)]
pub struct LevelTooLow {
    /// The required level.
    pub required: i16,
    /// The finalized level.
    pub finalized: i16,
}

impl Broker {
    /// Returns the broker's supported range for a feature, if it has one.
    pub fn supported(&self, feature: &str) -> Option<&SupportedFeature> {
        self.features.iter().find(|it| *it.name == *feature)
    }
}

/// Whether the supported ranges include the level. Level 0 is always supported.
pub(super) fn supports_level(supported: &[SupportedFeature], name: &str, level: i16) -> bool {
    level == 0 || supported.iter().any(|it| *it.name == *name && (it.min..=it.max).contains(&level))
}

impl Image {
    /// Returns the finalized level of [`METADATA_VERSION`].
    pub fn metadata_version(&self) -> i16 {
        self.feature(METADATA_VERSION).unwrap_or(LEVEL_INITIAL)
    }

    /// Whether hazards hold up a cut-over. They do only once an acceptance can be stored.
    pub fn has_mirror_hazards(&self) -> bool {
        self.require_level(LEVEL_HAZARDS).is_ok()
    }

    /// Whether transactions may start. Builds without them would misread their records.
    pub fn has_transactions(&self) -> bool {
        self.feature(TRANSACTION_VERSION).is_some()
    }

    /// Checks that the metadata level has the records for tiered storage.
    ///
    /// # Errors
    /// If the finalized level is too low.
    pub fn check_tiered_storage(&self) -> Result<(), LevelTooLow> {
        self.require_level(LEVEL_TIERED_STORAGE)
    }

    /// Whether the finalized metadata level supports unclean recovery (KIP-966), so that partitions
    /// may have a last known ELR and truncations.
    pub(super) fn supports_unclean_recovery(&self) -> bool {
        self.require_level(LEVEL_UNCLEAN_RECOVERY).is_ok()
    }

    /// Fails if the finalized metadata level is below `required`.
    pub(super) fn require_level(&self, required: i16) -> Result<(), LevelTooLow> {
        let finalized = self.metadata_version();
        if finalized >= required { Ok(()) } else { Err(LevelTooLow { required, finalized }) }
    }
}

/// Returns the records that bootstrap a cluster: its ID, and the highest level of every
/// feature.
pub(super) fn bootstrap_records(image: &Image, cluster_id: &Arc<str>) -> Vec<Record> {
    let has_cluster_id = image.cluster_id().is_some();
    let cluster_record =
        (!has_cluster_id).then(|| Record::Cluster { cluster_id: cluster_id.clone() });
    // In an existing cluster, an optional feature stays off until it is finalized.
    let to_enable = FEATURES.iter().filter(|it| !has_cluster_id || !it.levels.contains(&0));
    let missing = to_enable.filter(|it| image.feature(it.name).is_none());
    let levels = missing.map(|Feature { name, levels }| Record::Feature {
        name: (*name).into(),
        level: *levels.end(),
    });
    cluster_record.into_iter().chain(levels).collect()
}

/// Fails if a group has a setting that some broker may not know.
pub(super) fn check_group_level(
    image: &Image,
    overrides: &config::Properties,
) -> Result<(), LevelTooLow> {
    if overrides.contains_key(ResetTokens::KEY) {
        image.require_level(LEVEL_INTENT)?;
    }
    match overrides.keys().any(|key| key.starts_with(QUEUE_SETTINGS)) {
        true => image.require_level(LEVEL_QUEUE_WAITS),
        false => Ok(()),
    }
}

/// Lists the settings of queues, with the records that remove them.
pub(super) fn queue_setting_removals(image: &Image) -> Vec<(String, Record)> {
    let mut removals = Vec::new();
    for resource in image.configured_resources() {
        for key in image.config(resource).keys().filter(|it| it.starts_with(QUEUE_SETTINGS)) {
            let record = Record::Config {
                resource: resource.clone(),
                key: key.as_str().into(),
                value: None,
            };
            removals.push((format!("group {} has {key}", resource.name()), record));
        }
    }
    removals
}
