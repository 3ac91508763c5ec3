//! The settings that are in effect for a topic, as the controller's decisions need them.

use std::collections::BTreeSet;

use config::{Properties, Settings, TopicConfig};
use wire::ownership::{Object, ObjectKind};

use super::image::{Image, Partition, Topic};
use super::record::Resource;

/// Whether `next` removes some record sooner than `current` does.
pub(super) fn removes_sooner(current: &TopicConfig, next: &TopicConfig) -> bool {
    let limits = |it: &TopicConfig| {
        let deleting =
            |limit: i64| if it.cleanup_policy.delete && limit >= 0 { limit } else { i64::MAX };
        let compacting = |limit: i64| if it.cleanup_policy.compact { limit } else { i64::MAX };
        [
            deleting(it.retention_ms),
            deleting(it.retention_bytes),
            compacting(it.min_compaction_lag_ms),
            compacting(it.delete_retention_ms),
        ]
    };
    let drops_bucket =
        |it: &TopicConfig| !it.remote_storage_enable && it.remote_log_delete_on_disable;
    limits(next).into_iter().zip(limits(current)).any(|(next, current)| next < current)
        || (drops_bucket(next) && !drops_bucket(current))
}

/// A broker's settings before and after a change.
pub(super) struct Defaults {
    current: Settings,
    next: Settings,
}

impl Defaults {
    pub(super) fn keeps_less(&self, current: &Properties, next: &Properties) -> bool {
        removes_sooner(&self.current.topic_lenient(current), &self.next.topic_lenient(next))
    }

    /// Whether a topic without overrides has other settings after the change.
    pub(super) fn differ(&self) -> bool {
        let none = Properties::new();
        self.current.topic_lenient(&none) != self.next.topic_lenient(&none)
    }
}

/// Resolves a topic's settings from its overrides and the defaults that it inherits.
///
/// Invariant: every topic has a valid value for every setting. An override that this build cannot
/// parse counts as unset.
#[derive(Clone, Copy, Debug)]
pub(super) struct TopicSettings<'a> {
    image: &'a Image,
    settings: &'a Settings,
}

impl<'a> TopicSettings<'a> {
    pub(super) fn new(image: &'a Image, settings: &'a Settings) -> Self {
        Self { image, settings }
    }

    /// Returns the settings of the topics in another image.
    pub(super) fn at(self, image: &'a Image) -> Self {
        Self { image, ..self }
    }

    /// Resolves all settings of a topic.
    pub(super) fn of(&self, topic: &Topic) -> TopicConfig {
        self.settings.topic_lenient(&self.image.config(&Resource::Topic(topic.name.clone())))
    }

    /// Whether a partition's records were committed only once they were synced.
    pub(super) fn is_fsync(&self, topic: &Topic, partition: &Partition) -> bool {
        if self.image.syncs_by_default() {
            return !partition.disks.skips_syncs;
        }
        topic.commit_rule(self.image, &self.of(topic), partition).is_fsync()
    }

    /// Returns a topic's `min.insync.replicas`.
    pub(super) fn min_isr(&self, topic: &Topic) -> usize {
        let overrides = self.image.config(&Resource::Topic(topic.name.clone()));
        let min_isr = self.settings.min_insync_replicas(&overrides);
        usize::try_from(min_isr).expect("the setting is at least 1")
    }

    /// Whether a topic with the overrides `next` removes some record sooner than with `current`.
    pub(super) fn keeps_less(&self, current: &Properties, next: &Properties) -> bool {
        self.possible_defaults(self.image).iter().any(|it| it.keeps_less(current, next))
    }

    /// Returns the settings that a topic may inherit on some broker.
    pub(super) fn possible_defaults(&self, next: &Image) -> Vec<Defaults> {
        let mut files = vec![self.settings.clone()];
        // A dedicated controller does not know the brokers' files, so it tries the extremes. The operator gives all nodes the same.
        let is_declared = self.image.ownership(&Object::new(ObjectKind::Cluster, "")).is_some();
        if self.settings.broker.is_controller_only() && !is_declared {
            const LONGEST: &str = "9223372036854775807";
            for (limit, policy) in [("-1", "delete"), ("1", "delete"), ("1", "compact")] {
                let lag = if limit == "-1" { LONGEST } else { "0" };
                let file = [
                    ("log.cleaner.min.compaction.lag.ms", lag),
                    ("log.cleaner.delete.retention.ms", lag),
                    ("log.retention.ms", limit),
                    ("log.retention.bytes", limit),
                    ("log.cleanup.policy", policy),
                ];
                let file = file.map(|(key, value)| (key.to_owned(), value.to_owned()));
                files.push(Settings::resolve(file.into()).expect("the settings are valid"));
            }
        }
        let brokers = self.image.brokers().map(|(id, _)| Resource::Broker(id));
        let layers: BTreeSet<_> =
            brokers.map(|it| (self.image.config(&it), next.config(&it))).collect();
        let mut defaults = Vec::new();
        for file in &files {
            let resolve = |image: &Image, layer: &Properties| {
                file.with_dynamic_lenient(&image.config(&Resource::AllBrokers), layer)
                    .unwrap_or_else(|_| file.clone())
            };
            defaults.extend(layers.iter().map(|(old, new)| Defaults {
                current: resolve(self.image, old),
                next: resolve(next, new),
            }));
        }
        defaults
    }
}
