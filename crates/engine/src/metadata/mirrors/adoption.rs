//! Links a topic that already exists, and continues from the last link between it and the source's.
//!
//! After a reversal, that link is the source's. If a promoted copy follows its source again, it is the
//! topic's own.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::Properties;
use wire::mirror::StopReason;
use wire::ownership::{Object, ObjectKind};
use wire::position::{Position, Validity};

use super::{MirrorTopics, SourceTopic};
use crate::ids::Offset;
use crate::metadata::image::{Adoption, CommonEnd, Mirror, MirrorLink, Topic};
use crate::metadata::record::Resource;
use crate::mirror::{COPIED_SETTINGS, is_same_value};

/// The earlier links between a topic and the source's.
#[derive(Clone, Copy)]
struct FormerLinks<'a> {
    own: Option<&'a MirrorLink>,
    of_source: Option<&'a MirrorLink>,
}

impl<'a> FormerLinks<'a> {
    fn find(topic: &'a Topic, source: &'a SourceTopic) -> Self {
        let own = topic
            .link
            .as_deref()
            .filter(|link| link.source_id == source.id && !source.id.is_zero());
        let of_source = source.former_link.as_deref().filter(|link| link.source_id == topic.id);
        Self { own, of_source }
    }

    fn is_reversal(self) -> bool {
        let order = |link: &MirrorLink| (link.history.generation, link.since_ms);
        self.of_source.map(order) > self.own.map(order)
    }

    fn latest(self) -> Option<&'a MirrorLink> {
        if self.is_reversal() { self.of_source } else { self.own }
    }

    fn adoption(self, topic: &Topic) -> Adoption {
        let Some(latest) = self.latest() else { return Adoption::default() };
        let shared_until_ms = if self.is_reversal() {
            latest.history.promoted_at_ms
        } else {
            latest.complete_as_of_ms
        };
        let common_ends: BTreeMap<i32, CommonEnd> = (0..)
            .take(topic.partitions.len())
            .filter_map(|index| Some((index, self.common_end(latest, index)?)))
            .collect();
        // A former source that was restored lacks tombstones that it once had.
        let has_lost_shared = common_ends.iter().any(|(index, end)| {
            let Some((local, partition)) = end.local_epoch.zip(topic.partition(*index)) else {
                return false;
            };
            let shared =
                Position { topic_id: topic.id, offset: end.offset, epoch: Some(local.epoch) };
            partition.check_position(topic.id, &shared) != Validity::Valid
        });
        let is_known = !has_lost_shared && common_ends.len() == topic.partitions.len();
        let shared_until_ms = if is_known { shared_until_ms } else { None };
        Adoption { shared_until_ms, common_ends }
    }

    fn common_end(self, latest: &MirrorLink, index: i32) -> Option<CommonEnd> {
        let ends = &latest.promotion.as_ref()?.ends;
        let copied = match ends.get(index as usize) {
            Some(end) if *end >= 0 => *end,
            // The partition was added after the promotion.
            None if !ends.is_empty() => 0,
            _ => Offset::MAX,
        };
        let valid_until = match (latest.history.diverged_at.get(&index), latest.stopped.get(&index))
        {
            (Some(diverged_at), _) => *diverged_at,
            (None, Some(StopReason::Diverged | StopReason::SourceTruncated)) => 0,
            // That link was promoted before it had checked its own predecessor.
            (None, _) => latest.common_end(index).map_or(copied, |end| end.offset),
        };
        let local_epoch = if self.is_reversal() {
            latest.history.source_epochs.get(&index).copied()
        } else {
            None
        };
        let offset = copied.min(valid_until).max(0);
        (offset < Offset::MAX).then_some(CommonEnd { offset, local_epoch })
    }
}

impl MirrorTopics<'_> {
    /// Completes the new `link` of an existing topic.
    pub(super) fn adopt(
        &self,
        mirror: &Mirror,
        topic: &Topic,
        source: &SourceTopic,
        link: &mut MirrorLink,
    ) {
        assert!(topic.active_link().is_none(), "a topic has one mirror");
        let former = FormerLinks::find(topic, source);
        if let Some(previous) = &topic.link {
            link.history.rewinds.clone_from(&previous.history.rewinds);
        }
        if let Some(latest) = former.latest() {
            link.history.generation = latest.history.generation.max(0).saturating_add(1);
            if former.is_reversal() {
                link.history.ignores_source_start = latest.history.had_own_retention;
                link.history.had_own_retention = latest.history.ignores_source_start;
                link.history.ignored_settings.clone_from(&latest.history.local_settings);
                link.history
                    .ignored_settings
                    .retain(|key, _| COPIED_SETTINGS.contains(&key.as_str()));
            } else {
                link.history.ignored_settings.clone_from(&latest.history.ignored_settings);
                link.history.ignores_source_start = latest.history.ignores_source_start;
                link.history.had_own_retention = latest.history.had_own_retention;
                link.history.tombstone_retention = latest.history.tombstone_retention;
                link.history.pending_recounts.clone_from(&latest.history.pending_recounts);
                link.history.source_epochs.clone_from(&latest.history.source_epochs);
            }
        }
        if source.empty_local != Some(topic.id) {
            link.history.adoption = Some(former.adoption(topic));
        }
        link.settings = self.inherited_settings(mirror, topic, source, former);
    }

    /// Returns the topic's overrides that follow the source from now on.
    fn inherited_settings(
        &self,
        mirror: &Mirror,
        topic: &Topic,
        source: &SourceTopic,
        former: FormerLinks<'_>,
    ) -> Properties {
        let Some(wanted) = source.copied_settings() else { return Properties::new() };
        let overrides = self.image.config(&Resource::Topic(Arc::clone(&topic.name)));
        let ownership = self.image.ownership(&Object::new(ObjectKind::Topic, &topic.name));
        let is_declared = ownership.is_some_and(|ownership| !ownership.is_orphaned);
        let mut inherited = Properties::clone(&overrides);
        inherited.retain(|key, value| {
            let Some(wanted) = wanted.get(key) else { return false };
            if topic.link.as_ref().is_some_and(|link| link.settings.get(key) == Some(value)) {
                return true;
            }
            let was_local =
                former.own.is_some_and(|link| link.history.local_settings.get(key) == Some(value));
            if was_local || is_declared {
                return false;
            }
            let is_recorded =
                former.latest().is_some_and(|link| link.history.promoted_at_ms.is_some());
            // Without that record, a longer retention may be intended.
            let mut followed = Properties::clone(&overrides);
            followed.insert(key.clone(), wanted.clone());
            let is_harmless = is_same_value(key, value, wanted)
                || (source.empty_local != Some(topic.id)
                    && !self.topic_settings.keeps_less(&overrides, &followed));
            is_recorded || (mirror.spec.adopt_existing && is_harmless)
        });
        inherited
    }
}
