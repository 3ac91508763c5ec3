//! Finds the changes of settings that would remove records or protection.

use std::sync::Arc;

use config::{Properties, Settings};
use wire::ownership::{Actor, Change, Object, ObjectKind};

use super::{DELETION_PROTECTION, Refusal, decide};
use crate::metadata::image::Image;
use crate::metadata::record::{Record, Resource};
use crate::metadata::topic_settings::{Defaults, TopicSettings, removes_sooner};

pub(super) fn is_protecting(overrides: &Properties) -> bool {
    overrides.get(DELETION_PROTECTION).is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
}

/// Refuses the changes of settings with which the actor would remove records or protection that it
/// may not remove.
///
/// Invariant: it judges one resource at a time, so that no change passes under another's check.
#[derive(Clone, Copy, Debug)]
pub struct SettingsGuard<'a> {
    image: &'a Image,
    settings: &'a Settings,
    actor: &'a Actor,
    topic_settings: TopicSettings<'a>,
}

impl<'a> SettingsGuard<'a> {
    pub(in crate::metadata) fn new(
        image: &'a Image,
        settings: &'a Settings,
        actor: &'a Actor,
    ) -> Self {
        Self { image, settings, actor, topic_settings: TopicSettings::new(image, settings) }
    }

    /// Returns the guard of another image.
    pub(in crate::metadata) fn at(self, image: &'a Image) -> Self {
        Self::new(image, self.settings, self.actor)
    }

    /// Returns the image after a change of a resource's settings, if the actor may make it.
    pub(in crate::metadata) fn guarded_image(
        &self,
        resource: &Resource,
        records: &[Record],
    ) -> Result<Image, Refusal> {
        let mut next = self.image.clone();
        for record in records {
            assert!(
                matches!(record, Record::Config { resource: changed, .. } if changed == resource),
                "the records change only the resource that is checked"
            );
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
        if self.topic_settings.keeps_less(&current, next) { Err(refusal) } else { Ok(()) }
    }

    /// Checks that the actor may change the broker settings that topics inherit, to those in `next`.
    fn check_defaults(&self, next: &Image) -> Result<(), Refusal> {
        let mut defaults = self.topic_settings.possible_defaults(next);
        defaults.retain(Defaults::differ);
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
            current.iter().all(|it| {
                removes_sooner(&it.topic_lenient(overrides), &next.topic_lenient(overrides))
            })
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
}
