//! Feature levels (KIP-584): the cluster-wide agreement on what every broker can read and do,
//! independent of the binaries that they run. Brokers are upgraded first, and can be rolled back
//! until the new level is finalized, because nothing that only the newer build can read is written
//! before then.
//!
//! One of Kafka's own features is listed only once it is fully implemented, because clients act on
//! its finalized level.

use std::ops::RangeInclusive;
use std::sync::Arc;

use crate::ids::BrokerId;

use super::controller::{Controller, Decision};
use super::image::{Broker, Image};
use super::record::{Record, Resource};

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
const LEVEL_QUEUE_WAITS: i16 = 9;
const QUEUE_SETTINGS: &str = "klamm.share.";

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
    Feature { name: METADATA_VERSION, levels: LEVEL_INITIAL..=LEVEL_MIRROR_HISTORY },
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

/// The kind of level change that a request allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpdateType {
    /// The level may only increase.
    Upgrade,
    /// The level may decrease if no state is lost.
    SafeDowngrade,
    /// The level may decrease even if that discards state.
    UnsafeDowngrade,
}

/// A request to change one feature's level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeatureUpdate {
    /// The feature name.
    pub name: String,
    /// The requested level.
    pub level: i16,
    /// The kind of change allowed.
    pub update: UpdateType,
}

/// The reason an UpdateFeatures request failed. No feature was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot set {name} to level {level}: {reason}")]
pub struct UpdateFeaturesError {
    /// The first feature that could not be updated.
    pub name: String,
    /// The requested level.
    pub level: i16,
    /// The cause of the failure.
    pub reason: FeatureProblem,
}

/// The reason a feature cannot be set to a level.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FeatureProblem {
    /// This build does not support the feature.
    #[error("unknown feature")]
    Unknown,
    /// Transactions have been used, so the logs may hold transactional records.
    #[error(
        "transactions have been used, and older versions would load aborted offsets; hint: an \
         unsafe downgrade disables transactions anyway"
    )]
    Transactions,
    /// `__consumer_offsets` may hold groups that use this protocol. The controller cannot tell,
    /// because it does not read that topic.
    #[error(
        "groups may be using this protocol; hint: check with `klamm group list` that none \
         does, then request an unsafe downgrade"
    )]
    Groups,
    /// The registry may hold state that level 1 does not support. The controller does not read its
    /// log.
    #[error(
        "the schema registry may have contexts, metadata or rules; hint: check that it never had a \
         named context and that no client needs the others, then request an unsafe downgrade"
    )]
    Schemas,
    /// The request lists the feature twice.
    #[error("duplicate feature in the request")]
    Duplicate,
    /// The active controller's build does not support the level.
    #[error("the active controller supports levels {} to {}", .0.start(), .0.end())]
    Controller(RangeInclusive<i16>),
    /// A registered broker does not support the level.
    #[error(
        "broker {id} does not support it{}; hint: upgrade the broker, or unregister it if it has \
         been removed",
        levels(supported.as_ref())
    )]
    Broker {
        /// The broker ID.
        id: BrokerId,
        /// The broker's supported range, if it supports the feature at all.
        supported: Option<SupportedFeature>,
    },
    /// The level would decrease, but the request allows only an upgrade.
    #[error(
        "the current level is {0}, and the request only allows an upgrade; hint: request a \
         downgrade"
    )]
    Downgrade(i16),
    /// The level would increase, but the request allows only a downgrade.
    #[error("the current level is {0}, and the request only allows a downgrade")]
    Upgrade(i16),
    /// The cluster has state that the lower level cannot represent.
    #[error(
        "{0}; hint: resolve that first, or \
         request an unsafe downgrade to discard the state"
    )]
    WouldLoseState(String),
    /// The lower level cannot reference tiered segments. They may be the only copy of their
    /// records, so even an unsafe downgrade is rejected.
    #[error(
        "topic {0} has segments that exist only in remote storage; hint: delete the topic first"
    )]
    Tiered(Arc<str>),
    /// Dropping ACLs could grant access, so even an unsafe downgrade is refused.
    #[error("the cluster has ACLs, SCRAM credentials or quotas; hint: delete them first")]
    HasSecurityState,
    /// Dropping a mirror would let producers write to its topics.
    #[error("mirror {0} exists; hint: promote or delete its topics, and delete it")]
    HasMirror(Arc<str>),
    /// The lower level cannot keep a deleted topic.
    #[error("the deleted topic {0} is still kept; hint: undelete or purge it")]
    HasDeletedTopic(Arc<str>),
    /// An older version would not find the topic's logs.
    #[error(
        "the directories of topic {0} have another name, which older versions do not look for; \
         hint: copy its records to a new topic, and delete it"
    )]
    HasOtherLogName(Arc<str>),
}

fn levels(supported: Option<&SupportedFeature>) -> String {
    supported.map_or(String::new(), |it| format!(" (it supports levels {} to {})", it.min, it.max))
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

    /// Whether transactions may start. Builds without them would misread their records.
    pub fn has_transactions(&self) -> bool {
        self.feature(TRANSACTION_VERSION).is_some()
    }

    /// Checks that the metadata level has the records for tiered storage.
    ///
    /// # Errors
    /// If the finalized level is too low.
    pub fn check_tiered_storage(&self) -> Result<(), LevelTooLow> {
        self.check_level(LEVEL_TIERED_STORAGE)
    }

    /// Whether the finalized metadata level supports unclean recovery (KIP-966), so that partitions
    /// may have a last known ELR and truncations.
    pub(super) fn supports_unclean_recovery(&self) -> bool {
        self.check_level(LEVEL_UNCLEAN_RECOVERY).is_ok()
    }

    fn check_level(&self, required: i16) -> Result<(), LevelTooLow> {
        let finalized = self.metadata_version();
        if finalized >= required { Ok(()) } else { Err(LevelTooLow { required, finalized }) }
    }
}

impl Controller<'_> {
    /// Returns the records that bootstrap a cluster: its ID, and the highest level of every
    /// feature.
    pub(super) fn bootstrap_records(&self, cluster_id: &Arc<str>) -> Vec<Record> {
        let has_cluster_id = self.image.cluster_id().is_some();
        let cluster_record =
            (!has_cluster_id).then(|| Record::Cluster { cluster_id: cluster_id.clone() });
        // In an existing cluster, an optional feature stays off until it is finalized.
        let to_enable = FEATURES.iter().filter(|it| !has_cluster_id || !it.levels.contains(&0));
        let missing = to_enable.filter(|it| self.image.feature(it.name).is_none());
        let levels = missing.map(|Feature { name, levels }| Record::Feature {
            name: (*name).into(),
            level: *levels.end(),
        });
        cluster_record.into_iter().chain(levels).collect()
    }

    /// Fails if the finalized metadata level is below `required`.
    pub(super) fn require_level(&self, required: i16) -> Result<(), LevelTooLow> {
        self.image.check_level(required)
    }

    /// Fails if a group has a backoff, delay or pause that some broker may not know.
    pub(super) fn check_queue_level(
        &self,
        overrides: &config::Properties,
    ) -> Result<(), LevelTooLow> {
        match overrides.keys().any(|key| key.starts_with(QUEUE_SETTINGS)) {
            true => self.require_level(LEVEL_QUEUE_WAITS),
            false => Ok(()),
        }
    }

    /// Lists those settings, with the records that remove them.
    fn queue_setting_removals(&self) -> Vec<(String, Record)> {
        let mut removals = Vec::new();
        for resource in self.image.configured_resources() {
            for key in
                self.image.config(resource).keys().filter(|it| it.starts_with(QUEUE_SETTINGS))
            {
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

    /// Finalizes the requested levels atomically.
    pub fn update_features(
        &self,
        updates: &[FeatureUpdate],
        validate_only: bool,
    ) -> Decision<Result<(), UpdateFeaturesError>> {
        let mut records = Vec::new();
        for (index, FeatureUpdate { name, level, update }) in updates.iter().enumerate() {
            let is_duplicate = updates[..index].iter().any(|other| other.name == *name);
            let result = match is_duplicate {
                true => Err(FeatureProblem::Duplicate),
                false => self.update_feature(name, *level, *update),
            };
            match result {
                Ok(feature_records) => records.extend(feature_records),
                Err(reason) => {
                    let (name, level) = (name.clone(), *level);
                    return Decision::reply_only(Err(UpdateFeaturesError { name, level, reason }));
                }
            }
        }
        Decision { records, reply: Ok(()) }.unless_validate_only(validate_only)
    }

    fn update_feature(
        &self,
        name: &str,
        level: i16,
        update: UpdateType,
    ) -> Result<Vec<Record>, FeatureProblem> {
        let feature = FEATURES.iter().find(|it| it.name == name).ok_or(FeatureProblem::Unknown)?;
        if !feature.levels.contains(&level) {
            return Err(FeatureProblem::Controller(feature.levels.clone()));
        }
        let unsupporting =
            self.image.brokers().find(|(_, it)| !supports_level(&it.features, name, level));
        if let Some((id, broker)) = unsupporting {
            let supported = broker.supported(name).cloned();
            return Err(FeatureProblem::Broker { id, supported });
        }
        if name != METADATA_VERSION {
            return self.update_optional_feature(name, level, update);
        }
        if level < LEVEL_SECURITY && self.image.security().records().next().is_some() {
            return Err(FeatureProblem::HasSecurityState);
        }
        if let Some((name, _)) = self.image.mirrors().next().filter(|_| level < LEVEL_MIRRORS) {
            return Err(FeatureProblem::HasMirror(Arc::clone(name)));
        }
        if let Some(name) =
            self.mirror_that_needs_history().filter(|_| level < LEVEL_MIRROR_HISTORY)
        {
            return Err(FeatureProblem::HasMirror(name));
        }
        if level < LEVEL_PROTECTION {
            if let Some(topic) = self.image.hidden_topics().next() {
                return Err(FeatureProblem::HasDeletedTopic(topic.visible_name().into()));
            }
            if let Some(topic) = self.image.topics().find(|it| *it.log_name() != it.name) {
                return Err(FeatureProblem::HasOtherLogName(Arc::clone(&topic.name)));
            }
        }
        let tiered = self.image.topics().find(|topic| !topic.manifest_pointers.is_empty());
        if let Some(topic) = tiered.filter(|_| level < LEVEL_TIERED_STORAGE) {
            return Err(FeatureProblem::Tiered(topic.name.clone()));
        }
        let current = self.image.feature(name).unwrap_or(0);
        let change = Record::Feature { name: feature.name.into(), level };
        match update {
            _ if level == current => Ok(Vec::new()),
            UpdateType::Upgrade if level > current => Ok(vec![change]),
            UpdateType::Upgrade => Err(FeatureProblem::Downgrade(current)),
            _ if level > current => Err(FeatureProblem::Upgrade(current)),
            UpdateType::SafeDowngrade => match self.state_above_level(level).first() {
                Some((description, _)) => Err(FeatureProblem::WouldLoseState(description.clone())),
                None => Ok(self.dispensable_state(level).into_iter().chain([change]).collect()),
            },
            UpdateType::UnsafeDowngrade => {
                let dropped = self
                    .state_above_level(level)
                    .into_iter()
                    .map(|(_, removal_record)| removal_record);
                Ok(dropped.chain(self.dispensable_state(level)).chain([change]).collect())
            }
        }
    }

    fn update_optional_feature(
        &self,
        name: &str,
        level: i16,
        update: UpdateType,
    ) -> Result<Vec<Record>, FeatureProblem> {
        let current = self.image.feature(name).unwrap_or(0);
        let (topic, problem) = match name {
            TRANSACTION_VERSION => (super::TRANSACTION_STATE, FeatureProblem::Transactions),
            _ => (super::CONSUMER_OFFSETS, FeatureProblem::Groups),
        };
        // Older versions keep the registry's log as an ordinary topic, so nothing is lost.
        let was_used = name != SCHEMA_VERSION && self.image.topic(topic).is_some();
        match update {
            _ if level == current => Ok(Vec::new()),
            UpdateType::Upgrade if level < current => Err(FeatureProblem::Downgrade(current)),
            UpdateType::SafeDowngrade | UpdateType::UnsafeDowngrade if level > current => {
                Err(FeatureProblem::Upgrade(current))
            }
            UpdateType::SafeDowngrade
                if name == SCHEMA_VERSION
                    && current >= 2
                    && self.image.topic(super::SCHEMA_REGISTRY).is_some() =>
            {
                Err(FeatureProblem::Schemas)
            }
            UpdateType::SafeDowngrade if level == 0 && was_used => Err(problem),
            _ => Ok(vec![Record::Feature { name: name.into(), level }]),
        }
    }

    /// Returns the records that discard the owners, which the operator records again after an upgrade, former
    /// names, and the history of mirrors.
    fn dispensable_state(&self, level: i16) -> Vec<Record> {
        let mut records = self.mirror_history_removals(level);
        if level >= LEVEL_PROTECTION {
            return records;
        }
        let owners = self
            .image
            .owners()
            .map(|(it, _)| Record::Owner { object: it.clone(), ownership: None });
        let renamed = self.image.topics().filter(|it| it.history.is_some());
        let histories = renamed.map(|it| Record::RenameTopic {
            id: it.id,
            name: Arc::clone(&it.name),
            history: None,
        });
        records.extend(owners.chain(histories));
        records
    }

    /// Lists the state that a metadata level cannot represent: a description of each item, and the
    /// record that discards it.
    fn state_above_level(&self, level: i16) -> Vec<(String, Record)> {
        let pending_deletions = self.image.pending_remote_deletions().map(|topic_id| {
            let description =
                format!("objects of the deleted topic {topic_id} are still in the bucket");
            (description, Record::PendingRemoteDeletion { topic_id, is_pending: false })
        });
        let drains = self.image.drains().map(|(id, _)| {
            (format!("broker {id} is being drained"), Record::Drain { id, drain: None })
        });
        let balance = self.image.is_balance_requested().then(|| {
            ("the brokers are being balanced".to_owned(), Record::Balance { is_requested: false })
        });
        let description = match self.image.incarnation() {
            Some(_) => Some("this cluster owns the bucket"),
            None => self.image.is_read_only_copy().then_some("this cluster is a read-only copy"),
        };
        let incarnation = description.map(|description| {
            (description.to_owned(), Record::ClusterIncarnation { incarnation: None })
        });
        let state = pending_deletions.chain(drains).chain(balance).chain(incarnation);
        let mut unsupported: Vec<_> =
            state.filter(|(_, removal_record)| removal_record.level() > level).collect();
        if level < LEVEL_UNCLEAN_RECOVERY {
            unsupported.extend(self.recovery_state_removals());
        }
        if level < LEVEL_PROTECTION {
            unsupported.extend(self.protection_removals());
        }
        if level < LEVEL_QUEUE_WAITS {
            unsupported.extend(self.queue_setting_removals());
        }
        if level < LEVEL_MIRRORS {
            unsupported.extend(self.mirror_state_removals());
        }
        for resource in self.image.configured_resources().filter(|it| it.level() > level) {
            let description = match resource {
                Resource::ClientMetrics(name) => {
                    format!("client metrics subscription {name} exists")
                }
                _ => format!("the dead letters of group {} use a user's rights", resource.name()),
            };
            unsupported.extend(self.image.config(resource).keys().map(|key| {
                let (resource, key) = (resource.clone(), key.as_str().into());
                (description.clone(), Record::Config { resource, key, value: None })
            }));
        }
        unsupported
    }
}

#[cfg(test)]
#[path = "features_test.rs"]
mod tests;
