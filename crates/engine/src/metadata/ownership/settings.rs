//! Finds the changes of settings that would remove records or protection.

use std::collections::BTreeSet;
use std::sync::Arc;

use config::{Properties, Settings, TopicConfig};
use wire::ownership::{Actor, Change, Object, ObjectKind};

use super::{DELETION_PROTECTION, Refusal, decide};
use crate::metadata::controller::Controller;
use crate::metadata::features::{LEVEL_PROTECTION, LevelTooLow};
use crate::metadata::image::Image;
use crate::metadata::record::{Record, Resource};

pub(super) fn is_protecting(overrides: &Properties) -> bool {
    overrides.get(DELETION_PROTECTION).is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
}

/// Whether `next` removes some record sooner than `current` does.
fn keeps_less(current: &TopicConfig, next: &TopicConfig) -> bool {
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
struct Defaults {
    current: Settings,
    next: Settings,
}

impl Defaults {
    fn keeps_less(&self, current: &Properties, next: &Properties) -> bool {
        keeps_less(&self.current.topic_lenient(current), &self.next.topic_lenient(next))
    }
}

impl Controller<'_> {
    /// Whether a topic with the overrides `next` removes some record sooner than with `current`.
    pub(in crate::metadata) fn keeps_less(&self, current: &Properties, next: &Properties) -> bool {
        self.possible_defaults(self.image).iter().any(|it| it.keeps_less(current, next))
    }

    /// Returns the image after a change of a resource's settings, if the actor may make it.
    pub(in crate::metadata) fn guarded_image(
        &self,
        resource: &Resource,
        records: &[Record],
    ) -> Result<Image, Refusal> {
        let mut next = self.image.clone();
        for record in records {
            next.apply(record);
        }
        match resource {
            Resource::Topic(name) => self.check_topic_settings(name, &next.config(resource))?,
            Resource::AllBrokers | Resource::Broker(_) => self.check_defaults(&next)?,
            Resource::Group(_) | Resource::GroupAuthors(_) | Resource::ClientMetrics(_) => {}
        }
        Ok(next)
    }

    /// Checks that the actor may replace a topic's overrides.
    pub(in crate::metadata) fn check_topic_settings(
        &self,
        name: &Arc<str>,
        next: &Properties,
    ) -> Result<(), Refusal> {
        let object = Object::new(ObjectKind::Topic, name);
        let current = self.image.config(&Resource::Topic(Arc::clone(name)));
        let mut facts = self.image.facts(&object);
        if is_protecting(&current) && !is_protecting(next) {
            decide(self.actor, &object, Change::Unprotect, &facts)?;
            // A resource applies its whole spec at once.
            facts.has_protection_setting = !matches!(self.actor, Actor::Resource(_));
        }
        let Err(refusal) = decide(self.actor, &object, Change::ShortenRetention, &facts) else {
            return Ok(());
        };
        if self.keeps_less(&current, next) { Err(refusal) } else { Ok(()) }
    }

    /// Checks that the actor may change the broker settings that topics inherit, to those in `next`.
    fn check_defaults(&self, next: &Image) -> Result<(), Refusal> {
        let none = Properties::new();
        let mut defaults = self.possible_defaults(next);
        defaults.retain(|it| it.current.topic_lenient(&none) != it.next.topic_lenient(&none));
        if defaults.is_empty() {
            return Ok(());
        }
        self.check_inheriting_topics(|overrides| {
            defaults.iter().any(|it| it.keeps_less(overrides, overrides))
        })
    }

    /// Checks that the actor may restart this broker with the `declared` settings, which are all that it will have.
    pub fn check_declared_defaults(&self, declared: &Properties) -> Result<(), Refusal> {
        let mut log_settings = declared.clone();
        log_settings.retain(|key, _| key.starts_with("log."));
        let file = self.settings.with_dynamic(Properties::new(), Properties::new());
        // A broker does not start with invalid settings.
        let Ok(next) = Settings::resolve(log_settings) else { return Ok(()) };
        // If only a dynamic setting keeps more, its removal is refused instead.
        let current = [self.settings, file.as_ref().unwrap_or(self.settings)];
        self.check_inheriting_topics(|overrides| {
            current
                .iter()
                .all(|it| keeps_less(&it.topic_lenient(overrides), &next.topic_lenient(overrides)))
        })
    }

    /// Fails if a topic that is protected from the actor would keep less, judging by its overrides.
    fn check_inheriting_topics(
        &self,
        keeps_less: impl Fn(&Properties) -> bool,
    ) -> Result<(), Refusal> {
        for topic in self.image.visible_topics() {
            let object = Object::new(ObjectKind::Topic, &topic.name);
            if self.image.check_change(self.actor, &object, Change::ShortenRetention).is_ok() {
                continue;
            }
            let overrides = self.image.config(&Resource::Topic(Arc::clone(&topic.name)));
            if keeps_less(&overrides) {
                return Err(Refusal::InheritsRetention(object));
            }
        }
        Ok(())
    }

    /// Returns the settings that a topic may inherit on some broker.
    fn possible_defaults(&self, next: &Image) -> Vec<Defaults> {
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

    /// Refuses the protecting setting while some broker may ignore it.
    pub(in crate::metadata) fn check_protection_level(
        &self,
        overrides: &Properties,
    ) -> Result<(), LevelTooLow> {
        if overrides.contains_key(DELETION_PROTECTION) {
            self.require_level(LEVEL_PROTECTION)
        } else {
            Ok(())
        }
    }

    /// Lists the topics that have the protecting setting, with the records that remove it.
    pub(in crate::metadata) fn protection_removals(&self) -> Vec<(String, Record)> {
        let resources = self.image.configured_resources();
        let protected =
            resources.filter(|it| self.image.config(it).contains_key(DELETION_PROTECTION));
        let removals = protected.map(|it| {
            let record = Record::Config {
                resource: it.clone(),
                key: DELETION_PROTECTION.into(),
                value: None,
            };
            (format!("topic {} has {DELETION_PROTECTION}", it.name()), record)
        });
        removals.collect()
    }
}
