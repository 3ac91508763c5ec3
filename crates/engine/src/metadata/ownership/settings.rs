//! Finds the changes of settings that would remove records or protection.

use std::sync::Arc;

use config::{Properties, Settings, TopicConfig};
use wire::ownership::{Change, Object, ObjectKind};

use super::{DELETION_PROTECTION, Refusal};
use crate::metadata::controller::Controller;
use crate::metadata::features::{LEVEL_PROTECTION, LevelTooLow};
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

impl Controller<'_> {
    /// Whether a topic with the overrides `next` removes some record sooner than with `current`.
    pub(in crate::metadata) fn keeps_less(&self, current: &Properties, next: &Properties) -> bool {
        keeps_less(&self.settings.topic_lenient(current), &self.settings.topic_lenient(next))
    }

    /// Checks that the actor may replace a topic's overrides.
    pub(in crate::metadata) fn check_topic_settings(
        &self,
        name: &Arc<str>,
        next: &Properties,
    ) -> Result<(), Refusal> {
        let object = Object::new(ObjectKind::Topic, name);
        let current = self.image.config(&Resource::Topic(Arc::clone(name)));
        if is_protecting(&current) && !is_protecting(next) {
            self.image.check_change(self.actor, &object, Change::Unprotect)?;
        }
        match self.image.check_change(self.actor, &object, Change::ShortenRetention) {
            Err(refusal) if self.keeps_less(&current, next) => Err(refusal),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Checks that the actor may change the broker settings that topics inherit.
    pub(in crate::metadata) fn check_defaults(
        &self,
        current: &Settings,
        next: &Settings,
    ) -> Result<(), Refusal> {
        let none = Properties::new();
        if current.topic_lenient(&none) == next.topic_lenient(&none) {
            return Ok(());
        }
        for topic in self.image.visible_topics() {
            let object = Object::new(ObjectKind::Topic, &topic.name);
            let Err(refusal) =
                self.image.check_change(self.actor, &object, Change::ShortenRetention)
            else {
                continue;
            };
            let overrides = self.image.config(&Resource::Topic(Arc::clone(&topic.name)));
            if keeps_less(&current.topic_lenient(&overrides), &next.topic_lenient(&overrides)) {
                return Err(refusal);
            }
        }
        Ok(())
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
