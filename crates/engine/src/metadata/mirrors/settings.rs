//! Keeps a mirrored topic's settings in step with the source's.

use std::sync::Arc;

use config::rows::topic as topic_rows;
use config::{Properties, Settings};
use error_report::ToReport;
use wire::mirror::{Problem, ProblemReason, SourceSettings, StopReason};
use wire::ownership::Actor;

use super::SourceTopic;
use super::records::link_record;
use crate::metadata::image::{Image, MirrorLink, TombstoneRetention, Topic};
use crate::metadata::ownership::SettingsGuard;
use crate::metadata::record::{Record, Resource};
use crate::metadata::topic_settings::TopicSettings;
use crate::mirror::{
    COPIED_SETTINGS, SourceCompaction, accepts_less, is_same_value, unread_settings,
    weaker_settings,
};

fn problem(reason: ProblemReason, topic: &str, cause: impl ToReport) -> Problem {
    Problem::new(reason, cause.to_report().context(format_args!("topic {topic}")))
}

/// Returns `base` with the values that `keys` have in `changed`.
fn with_keys(base: &Properties, changed: &Properties, keys: &[&str]) -> Properties {
    let mut settings = base.clone();
    for key in keys {
        match changed.get(*key) {
            Some(value) => settings.insert((*key).to_owned(), value.clone()),
            None => settings.remove(*key),
        };
    }
    settings
}

fn changed_keys(before: &Properties, after: &Properties) -> Vec<&'static str> {
    COPIED_SETTINGS.into_iter().filter(|key| before.get(*key) != after.get(*key)).collect()
}

/// Returns the problem, if overrides that do not follow make the topic accept less than the source's.
fn conflicting_settings(
    topic: &Topic,
    overrides: &Properties,
    link: &MirrorLink,
    wanted: &Properties,
) -> Option<Problem> {
    let mut differences = Vec::new();
    for key in changed_keys(&link.settings, overrides) {
        if let (Some(here), Some(there)) = (overrides.get(key), wanted.get(key))
            && accepts_less(key, here.trim(), there)
        {
            differences.push(format!("{key} is {here} here and {there} in the source"));
        }
    }
    (!differences.is_empty())
        .then(|| problem(ProblemReason::ConflictingSettings, &topic.name, differences.join(", ")))
}

/// The topic's own setting says nothing of what the source's compaction removes.
pub(super) fn record_tombstone_retention(link: &mut MirrorLink, source: &SourceTopic) {
    let SourceCompaction { is_compacted, tombstone_retention_ms } =
        SourceCompaction::of(&source.settings);
    if let Some(current_ms) = tombstone_retention_ms {
        let stored = &mut link.history.tombstone_retention;
        let lowest_ms = stored.map_or(current_ms, |stored| stored.lowest_ms.min(current_ms));
        *stored = Some(TombstoneRetention { current_ms, lowest_ms, is_compacted });
    }
}

/// Makes the settings of topics follow a mirror's source, with the rights of the mirror.
///
/// Invariant: an override that someone else has set on this cluster does not follow.
#[derive(Clone, Copy, Debug)]
pub(super) struct MirrorSettings<'a> {
    image: &'a Image,
    settings: &'a Settings,
    topic_settings: TopicSettings<'a>,
    guard: SettingsGuard<'a>,
}

impl<'a> MirrorSettings<'a> {
    pub(super) fn new(image: &'a Image, settings: &'a Settings, actor: &'a Actor) -> Self {
        Self {
            image,
            settings,
            topic_settings: TopicSettings::new(image, settings),
            guard: SettingsGuard::new(image, settings, actor),
        }
    }

    /// Returns the records that apply the source's settings to an existing topic, and store its link.
    pub(super) fn update_settings(
        &self,
        topic: &Topic,
        mut link: MirrorLink,
        source: &SourceTopic,
        problems: &mut Vec<Problem>,
    ) -> Vec<Record> {
        let Some(wanted) = source.copied_settings() else {
            let unread = check_settings_read(self.image, source, &link);
            problems.extend(unread.map(|it| problem(it.reason, &topic.name, it.message)));
            return Vec::from_iter(link_record(self.image, topic.id, link));
        };
        let resource = Resource::Topic(Arc::clone(&topic.name));
        let overrides = self.image.config(&resource);
        link.history.ignored_settings.retain(|key, ignored| {
            wanted.get(key).is_some_and(|value| is_same_value(key, value, ignored))
                || self
                    .topic_settings
                    .keeps_less(&overrides, &with_keys(&overrides, &wanted, &[key]))
        });
        let followed = self.follow_settings(source, &overrides, &link, problems);
        let settings = self.permitted_settings(topic, &link, followed, problems);
        let changed = changed_keys(&link.settings, &settings);
        let shorter =
            self.shorter_retention(topic, &with_keys(&overrides, &settings, &changed), &wanted);
        link.history.had_own_retention |= shorter.is_some();
        problems.extend(shorter);
        problems.extend(conflicting_settings(topic, &overrides, &link, &wanted));
        problems.extend(self.weaker_settings(topic, source));
        // A topic that was deleted here and copied again has lost the values that it had.
        for (key, value) in
            source.former_link.iter().flat_map(|former| &former.history.local_settings)
        {
            if link.history.generation == 1
                && settings.get(key) == Some(value)
                && overrides.get(key) == Some(value)
            {
                let cause = format!(
                    "{key}={value} was the source's own choice as a standby, and is now copied; hint: set the value that this cluster needs"
                );
                problems.push(problem(ProblemReason::LocalSettings, &topic.name, cause));
            }
        }
        record_tombstone_retention(&mut link, source);
        let mut records = Vec::new();
        for key in changed {
            let value = settings.get(key).map(|value| value.as_str().into());
            records.push(Record::Config { resource: resource.clone(), key: key.into(), value });
        }
        link.settings = settings;
        records.extend(link_record(self.image, topic.id, link));
        records
    }

    fn weaker_settings(&self, topic: &Topic, source: &SourceTopic) -> Option<Problem> {
        let SourceSettings::Read(there) = &source.settings else { return None };
        let replicas = topic.partitions.first()?.replicas.len();
        let weaker = weaker_settings(there, &self.topic_settings.of(topic), replicas);
        let values = Vec::from_iter(weaker.iter().map(|(key, value)| format!("{key}={value}")));
        let cause = format!(
            "only the source has {}; hint: set that here too, if this cluster is to take its place",
            values.join(", ")
        );
        (!values.is_empty()).then(|| problem(ProblemReason::WeakerSettings, &topic.name, cause))
    }

    /// Gives a new copy the source's tiering and durability, if this cluster can provide them. Without the first, its
    /// disk would fill. They are its own settings from then on.
    pub(super) fn add_storage_settings(&self, source: &SourceTopic, overrides: &mut Properties) {
        let SourceSettings::Read(there) = &source.settings else { return };
        for (key, value) in [("remote.storage.enable", "true"), ("klamm.durability", "fsync")] {
            let mut added = overrides.clone();
            added.entry(key.to_owned()).or_insert_with(|| value.to_owned());
            if there.get(key).is_some_and(|it| it == value)
                && self.settings.validate_topic(&added).is_ok()
            {
                *overrides = added;
            }
        }
    }

    fn shorter_retention(
        &self,
        topic: &Topic,
        overrides: &Properties,
        wanted: &Properties,
    ) -> Option<Problem> {
        const KEYS: [&str; 5] = [
            "cleanup.policy",
            "delete.retention.ms",
            "min.compaction.lag.ms",
            "retention.bytes",
            "retention.ms",
        ];
        let mut keys = Vec::new();
        let mut differences = Vec::new();
        for key in KEYS {
            if let (Some(here), Some(there)) =
                (self.effective_value(key, overrides), wanted.get(key))
                && !is_same_value(key, &here, there)
            {
                keys.push(key);
                differences.push(format!("{key} is {here} here and {there} in the source"));
            }
        }
        let is_shorter = !keys.is_empty()
            && self.topic_settings.keeps_less(&with_keys(overrides, wanted, &keys), overrides);
        is_shorter
            .then(|| problem(ProblemReason::ShorterRetention, &topic.name, differences.join(", ")))
    }

    fn effective_value(&self, key: &str, overrides: &Properties) -> Option<String> {
        self.settings.topic_value(topic_rows::find(key).expect("it is a topic setting"), overrides)
    }

    /// Returns the part of the source's settings that may apply now. Until the source is known to continue the topic's
    /// records, they must not remove any.
    fn permitted_settings(
        &self,
        topic: &Topic,
        link: &MirrorLink,
        wanted: Properties,
        problems: &mut Vec<Problem>,
    ) -> Properties {
        let mut keys = changed_keys(&link.settings, &wanted);
        if keys.is_empty() {
            return wanted;
        }
        let current = self.image.config(&Resource::Topic(Arc::clone(&topic.name)));
        let applying = |keys: &[&str]| with_keys(&current, &wanted, keys);
        let next = applying(&keys);
        let is_unconfirmed = link.is_unconfirmed(self.image);
        let is_contradicted = link
            .stopped
            .values()
            .any(|reason| matches!(reason, StopReason::Diverged | StopReason::SourceTruncated));
        let obstacle = if (is_unconfirmed || is_contradicted)
            && self.topic_settings.keeps_less(&current, &next)
        {
            let cause = "the source's retention or cleanup policy waits until the source is known to continue its records";
            Some(problem(ProblemReason::SettingsNotCopied, &topic.name, cause))
        } else {
            let refusal = self.guard.check_topic_settings(&topic.name, &next).err();
            refusal.map(|refusal| Problem::new(ProblemReason::SettingsNotCopied, refusal))
        };
        if let Some(obstacle) = obstacle {
            problems.push(obstacle);
            // Changes that are harmless alone may not be so together.
            for key in std::mem::take(&mut keys) {
                keys.push(key);
                if self.topic_settings.keeps_less(&current, &applying(&keys)) {
                    keys.pop();
                }
            }
        }
        if self.settings.validate_topic(&applying(&keys)).is_err() {
            keys.clear();
        }
        let mut permitted = with_keys(&link.settings, &wanted, &keys);
        // While a change to compaction waits, retention must not remove what the source keeps.
        let deletes =
            |overrides: &Properties| self.settings.topic_lenient(overrides).cleanup_policy.delete;
        let is_related = !is_unconfirmed || link.history.generation > 1;
        if is_related && deletes(&applying(&keys)) && !deletes(&next) {
            permitted.insert("cleanup.policy".to_owned(), String::new());
        }
        permitted
    }

    /// Returns the overrides that make the topic behave like the source's. A setting that someone
    /// else has set on this cluster does not follow.
    pub(super) fn follow_settings(
        &self,
        source: &SourceTopic,
        overrides: &Properties,
        link: &MirrorLink,
        problems: &mut Vec<Problem>,
    ) -> Properties {
        let mut wanted =
            source.copied_settings().expect("the caller has checked that they were read");
        let has_value = |key: &str, value: &str, overrides: &Properties| {
            self.effective_value(key, overrides)
                .is_some_and(|effective| is_same_value(key, &effective, value))
        };
        let mut pending: Vec<&str> = COPIED_SETTINGS.to_vec();
        pending.retain(|key| {
            overrides.get(*key) == link.settings.get(*key)
                && !link.history.ignored_settings.contains_key(*key)
                && wanted.get(*key).is_some_and(|value| !has_value(key, value, overrides))
        });
        // This cluster's default needs no override.
        wanted.retain(|key, value| !has_value(key, value, &Properties::new()));
        let mut accepted = Vec::new();
        // Some settings limit each other, so a rejected one is tried again after the others.
        for is_last_attempt in [false, true] {
            for key in std::mem::take(&mut pending) {
                accepted.push(key);
                let Err(error) =
                    self.settings.validate_topic(&with_keys(overrides, &wanted, &accepted))
                else {
                    continue;
                };
                pending.extend(accepted.pop());
                if is_last_attempt {
                    let cause =
                        format!("{error}; hint: give the setting a value on this cluster's topic");
                    problems.push(problem(ProblemReason::SettingsNotCopied, &source.name, cause));
                }
            }
        }
        assert!(
            accepted.iter().all(|key| overrides.get(*key) == link.settings.get(*key)),
            "local overrides do not follow"
        );
        with_keys(&link.settings, &wanted, &accepted)
    }
}

/// Returns the problem, if the source's settings could not be read.
pub(super) fn check_settings_read(
    image: &Image,
    source: &SourceTopic,
    link: &MirrorLink,
) -> Option<Problem> {
    let overrides = image.config(&Resource::Topic(source.name.as_str().into()));
    let is_chosen =
        |key: &str| overrides.contains_key(key) && overrides.get(key) != link.settings.get(key);
    unread_settings(&source.settings, image.topic(&source.name).is_some(), is_chosen)
}
