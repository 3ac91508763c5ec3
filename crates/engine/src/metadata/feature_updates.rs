//! The controller's decision for UpdateFeatures. A downgrade has to know the state of every
//! subject, so this is apart from [`super::features`], on which all subjects depend.

use std::ops::RangeInclusive;
use std::sync::Arc;

use config::ResetTokens;

use super::decision::Decision;
use super::features::{
    FEATURES, LEVEL_INTENT, LEVEL_MIRROR_HISTORY, LEVEL_MIRRORS, LEVEL_PROTECTION,
    LEVEL_QUEUE_WAITS, LEVEL_SECURITY, LEVEL_TIERED_STORAGE, LEVEL_UNCLEAN_RECOVERY,
    METADATA_VERSION, SCHEMA_VERSION, SupportedFeature, TRANSACTION_VERSION,
    queue_setting_removals, supports_level,
};
use super::image::Image;
use super::mirrors::{mirror_history_removals, mirror_state_removals, mirror_that_needs_history};
use super::ownership::{protection_removals, without_memory};
use super::partitions::recovery_state_removals;
use super::record::{Record, Resource};
use crate::ids::BrokerId;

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

/// Finalizes the requested levels atomically.
pub fn update_features(
    image: &Image,
    updates: &[FeatureUpdate],
    validate_only: bool,
) -> Decision<Result<(), UpdateFeaturesError>> {
    let mut records = Vec::new();
    for (index, FeatureUpdate { name, level, update }) in updates.iter().enumerate() {
        let is_duplicate = updates[..index].iter().any(|other| other.name == *name);
        let result = match is_duplicate {
            true => Err(FeatureProblem::Duplicate),
            false => update_feature(image, name, *level, *update),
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
    image: &Image,
    name: &str,
    level: i16,
    update: UpdateType,
) -> Result<Vec<Record>, FeatureProblem> {
    let feature = FEATURES.iter().find(|it| it.name == name).ok_or(FeatureProblem::Unknown)?;
    if !feature.levels.contains(&level) {
        return Err(FeatureProblem::Controller(feature.levels.clone()));
    }
    let unsupporting = image.brokers().find(|(_, it)| !supports_level(&it.features, name, level));
    if let Some((id, broker)) = unsupporting {
        let supported = broker.supported(name).cloned();
        return Err(FeatureProblem::Broker { id, supported });
    }
    if name != METADATA_VERSION {
        return update_optional_feature(image, name, level, update);
    }
    if level < LEVEL_SECURITY && image.security().records().next().is_some() {
        return Err(FeatureProblem::HasSecurityState);
    }
    if let Some((name, _)) = image.mirrors().next().filter(|_| level < LEVEL_MIRRORS) {
        return Err(FeatureProblem::HasMirror(Arc::clone(name)));
    }
    if let Some(name) = mirror_that_needs_history(image).filter(|_| level < LEVEL_MIRROR_HISTORY) {
        return Err(FeatureProblem::HasMirror(name));
    }
    if level < LEVEL_PROTECTION {
        if let Some(topic) = image.deleted_topics().next() {
            return Err(FeatureProblem::HasDeletedTopic(topic.visible_name().into()));
        }
        if let Some(topic) = image.topics().find(|it| *it.log_name() != it.name) {
            return Err(FeatureProblem::HasOtherLogName(Arc::clone(&topic.name)));
        }
    }
    let tiered = image.topics().find(|topic| !topic.manifest_pointers.is_empty());
    if let Some(topic) = tiered.filter(|_| level < LEVEL_TIERED_STORAGE) {
        return Err(FeatureProblem::Tiered(topic.name.clone()));
    }
    let current = image.feature(name).unwrap_or(0);
    let change = Record::Feature { name: feature.name.into(), level };
    match update {
        _ if level == current => Ok(Vec::new()),
        UpdateType::Upgrade if level > current => Ok(vec![change]),
        UpdateType::Upgrade => Err(FeatureProblem::Downgrade(current)),
        _ if level > current => Err(FeatureProblem::Upgrade(current)),
        UpdateType::SafeDowngrade => match state_above_level(image, level).first() {
            Some((description, _)) => Err(FeatureProblem::WouldLoseState(description.clone())),
            None => Ok(dispensable_state(image, level).into_iter().chain([change]).collect()),
        },
        UpdateType::UnsafeDowngrade => {
            let dropped = state_above_level(image, level)
                .into_iter()
                .map(|(_, removal_record)| removal_record);
            Ok(dropped.chain(dispensable_state(image, level)).chain([change]).collect())
        }
    }
}

fn update_optional_feature(
    image: &Image,
    name: &str,
    level: i16,
    update: UpdateType,
) -> Result<Vec<Record>, FeatureProblem> {
    let current = image.feature(name).unwrap_or(0);
    let (topic, problem) = match name {
        TRANSACTION_VERSION => (super::TRANSACTION_STATE, FeatureProblem::Transactions),
        _ => (super::CONSUMER_OFFSETS, FeatureProblem::Groups),
    };
    // Older versions keep the registry's log as an ordinary topic, so nothing is lost.
    let was_used = name != SCHEMA_VERSION && image.topic(topic).is_some();
    match update {
        _ if level == current => Ok(Vec::new()),
        UpdateType::Upgrade if level < current => Err(FeatureProblem::Downgrade(current)),
        UpdateType::SafeDowngrade | UpdateType::UnsafeDowngrade if level > current => {
            Err(FeatureProblem::Upgrade(current))
        }
        UpdateType::SafeDowngrade
            if name == SCHEMA_VERSION
                && current >= 2
                && image.topic(super::SCHEMA_REGISTRY).is_some() =>
        {
            Err(FeatureProblem::Schemas)
        }
        UpdateType::SafeDowngrade if level == 0 && was_used => Err(problem),
        _ => Ok(vec![Record::Feature { name: name.into(), level }]),
    }
}

/// Returns the records that discard what the operator records again after an upgrade, former names, and
/// the history of mirrors.
fn dispensable_state(image: &Image, level: i16) -> Vec<Record> {
    let mut records = mirror_history_removals(image, level);
    let returns = image.degradations().map(|(id, _)| Record::Degraded { id, degradation: None });
    records.extend(returns.filter(|record| record.level() > level));
    if level < LEVEL_INTENT {
        records.extend(intent_removals(image));
    }
    if level >= LEVEL_PROTECTION {
        return records;
    }
    let owners =
        image.owners().map(|(it, _)| Record::Owner { object: it.clone(), ownership: None });
    let renamed = image.topics().filter(|it| it.history.is_some());
    let histories = renamed.map(|it| Record::RenameTopic {
        id: it.id,
        name: Arc::clone(&it.name),
        history: None,
    });
    records.extend(owners.chain(histories));
    records
}

fn intent_removals(image: &Image) -> impl Iterator<Item = Record> {
    let scalings = image.scalings().map(|(id, _)| Record::Scaling { id, scaling: None });
    let memories = image.owners().filter(|(_, it)| it.memory.is_some()).map(|(object, it)| {
        Record::Owner { object: object.clone(), ownership: Some(Arc::new(without_memory(it))) }
    });
    let groups = image.configured_resources();
    let tokens = groups.filter(|it| image.config(it).contains_key(ResetTokens::KEY)).map(|it| {
        Record::Config { resource: it.clone(), key: ResetTokens::KEY.into(), value: None }
    });
    scalings.chain(memories).chain(tokens)
}

/// Lists the state that a metadata level cannot represent: a description of each item, and the
/// record that discards it.
fn state_above_level(image: &Image, level: i16) -> Vec<(String, Record)> {
    let pending_deletions = image.pending_remote_deletions().map(|topic_id| {
        let description =
            format!("objects of the deleted topic {topic_id} are still in the bucket");
        (description, Record::PendingRemoteDeletion { topic_id, is_pending: false })
    });
    let drains = image.drains().map(|(id, _)| {
        (format!("broker {id} is being drained"), Record::Drain { id, drain: None })
    });
    let balance = image.is_balance_requested().then(|| {
        ("the brokers are being balanced".to_owned(), Record::Balance { is_requested: false })
    });
    let description = match image.incarnation() {
        Some(_) => Some("this cluster owns the bucket"),
        None if image.is_clone() => Some("this cluster is a clone"),
        None => image.is_read_only_copy().then_some("this cluster is a read-only copy"),
    };
    let incarnation = description.map(|description| {
        (description.to_owned(), Record::ClusterIncarnation { incarnation: None })
    });
    let state = pending_deletions.chain(drains).chain(balance).chain(incarnation);
    let mut unsupported: Vec<_> =
        state.filter(|(_, removal_record)| removal_record.level() > level).collect();
    if level < LEVEL_UNCLEAN_RECOVERY {
        unsupported.extend(recovery_state_removals(image));
    }
    if level < LEVEL_PROTECTION {
        unsupported.extend(protection_removals(image));
    }
    if level < LEVEL_QUEUE_WAITS {
        unsupported.extend(queue_setting_removals(image));
    }
    if level < LEVEL_MIRRORS {
        unsupported.extend(mirror_state_removals(image));
    }
    for resource in image.configured_resources().filter(|it| it.level() > level) {
        let description = match resource {
            Resource::ClientMetrics(name) => {
                format!("client metrics subscription {name} exists")
            }
            _ => format!("the dead letters of group {} use a user's rights", resource.name()),
        };
        unsupported.extend(image.config(resource).keys().map(|key| {
            let (resource, key) = (resource.clone(), key.as_str().into());
            (description.clone(), Record::Config { resource, key, value: None })
        }));
    }
    unsupported
}

#[cfg(test)]
#[path = "feature_updates_test.rs"]
mod tests;
