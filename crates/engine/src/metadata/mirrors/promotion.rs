//! Makes a mirror's topics writable, and keeps what a mirror in the other direction will need.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use wire::acl::{Acl, ResourceType};
use wire::mirror::MirrorState;

use super::MirrorControl;
use super::groups::local_group_settings;
use super::records::{link_record, mirror_record};
use crate::ids::TopicId;
use crate::metadata::decision::Decision;
use crate::metadata::image::{FormerMirror, Mirror, MirrorLink, Promotion, Topic};
use crate::metadata::record::{Record, Resource};
use crate::mirror::{COPIED_SETTINGS, Selection};

/// For how many sources the former mirrors are remembered.
const FORMER_SOURCES_MAX: usize = 32;

/// Where a mirror's copies end.
#[derive(Clone, Debug, Default)]
pub struct Promotions {
    pub topics: BTreeMap<TopicId, Promotion>,
    /// For a failover, the producers of each topic whose last transactions may be incomplete.
    pub recent_producers: BTreeMap<TopicId, BTreeSet<i64>>,
    /// For a cut-over of a part, its groups.
    pub groups: BTreeSet<String>,
    /// The groups that read nothing but its topics.
    pub released_groups: BTreeSet<String>,
    /// The current time.
    pub now_ms: i64,
}

impl MirrorControl<'_> {
    /// Promotes all topics of a mirror, or its pending part, at once. Does nothing unless the mirror
    /// is still as `observed`, and a cut-over has seen every partition.
    pub fn promote_mirror(
        &self,
        name: &Arc<str>,
        observed: &Mirror,
        promotions: &Promotions,
    ) -> Decision<()> {
        let mirror = self.image.mirror(name).filter(|mirror| mirror.has_same_task(observed));
        match mirror.and_then(|mirror| self.promotion_records(name, mirror, promotions)) {
            Some(records) => Decision { records, reply: () },
            None => Decision::reply_only(()),
        }
    }

    fn promotion_records(
        &self,
        name: &Arc<str>,
        mirror: &Mirror,
        promotions: &Promotions,
    ) -> Option<Vec<Record>> {
        let mut next = mirror.clone();
        next.state = match mirror.state {
            MirrorState::CuttingOver => MirrorState::CutOver,
            MirrorState::FailingOver => MirrorState::FailedOver,
            MirrorState::Mirroring => {
                next.history.part.as_mut().filter(|part| !part.is_done)?.is_done = true;
                next.history.moved_groups.extend(promotions.groups.iter().cloned());
                next.history.released_groups.extend(promotions.released_groups.iter().cloned());
                MirrorState::Mirroring
            }
            _ => return None,
        };
        if next.state.is_promoted() {
            next.state_since_ms = promotions.now_ms;
        }
        let mut records = Vec::new();
        for (topic, link) in self.image.read_only_topics(name) {
            let promotion = match (promotions.topics.get(&topic.id), next.state) {
                (Some(promotion), _) => promotion.clone(),
                (None, MirrorState::Mirroring) => continue,
                (None, _) => Promotion::default(),
            };
            if next.state != MirrorState::FailedOver {
                if promotion.ends.len() != topic.partitions.len() || !link.stopped.is_empty() {
                    return None;
                }
                assert!(promotion.ends.iter().all(|end| *end >= 0), "a cut-over knows every end");
            }
            next.history.promoted_ids.insert(link.source_id);
            if next.state == MirrorState::Mirroring {
                next.history.moved_topics.insert(topic.name.to_string(), promotions.now_ms);
            }
            let mut link = MirrorLink { promotion: Some(promotion), ..MirrorLink::clone(link) };
            self.record_local_settings(topic, &mut link);
            link.history.promoted_at_ms = Some(promotions.now_ms);
            link.history
                .recent_producers
                .extend(promotions.recent_producers.get(&topic.id).into_iter().flatten());
            records.extend(link_record(self.image, topic.id, link));
        }
        records.extend(self.former_mirror_records(mirror));
        records.extend(mirror_record(self.image, name, next));
        Some(records)
    }

    fn record_local_settings(&self, topic: &Topic, link: &mut MirrorLink) {
        let overrides = self.image.config(&Resource::Topic(Arc::clone(&topic.name)));
        link.history.had_own_retention |=
            self.topic_settings.keeps_less(&link.settings, &overrides);
        for (key, value) in overrides.iter() {
            if COPIED_SETTINGS.contains(&key.as_str()) && link.settings.get(key) != Some(value) {
                link.history.local_settings.insert(key.clone(), value.clone());
            }
        }
    }

    /// Replaces what is remembered of this mirror's topics and groups, and keeps that of other mirrors
    /// from the same source.
    fn former_mirror_records(&self, mirror: &Mirror) -> Vec<Record> {
        let source = mirror.source_cluster_id.as_ref();
        let (Some(source), Ok(selection)) = (source, Selection::new(&mirror.spec)) else {
            return Vec::new();
        };
        let stored = self.image.former_mirror(source);
        let mut former =
            stored.map_or_else(FormerMirror::default, |stored| FormerMirror::clone(stored));
        if mirror.spec.acls {
            let existing: BTreeSet<&Arc<Acl>> = self.image.security().acls.iter().collect();
            let is_of_another_mirror = |acl: &Arc<Acl>| match acl.resource_type {
                ResourceType::Topic => !selection.has_topic(&acl.resource_name),
                ResourceType::Group => !selection.has_group(&acl.resource_name),
                _ => existing.contains(acl),
            };
            former.copied_acls.retain(is_of_another_mirror);
            former.copied_acls.extend(mirror.copied_acls.iter().cloned());
            former.local_acls.retain(|acl| is_of_another_mirror(acl) && existing.contains(acl));
            former.local_acls.extend(mirror.history.local_acls.iter().cloned());
        }
        former.group_settings.retain(|group, _| !selection.has_group(group));
        former.group_settings.extend(mirror.history.group_settings.clone());
        let follows =
            |group: &str| selection.has_group(group) && !mirror.history.has_released(group);
        former.local_group_settings.retain(|group, _| !follows(group));
        former.local_group_settings.extend(local_group_settings(self.image, mirror, follows));
        let former = (former != FormerMirror::default()).then(|| Arc::new(former));
        if former.as_ref() == stored {
            return Vec::new();
        }
        let others = self.image.former_sources().filter(|other| *other != source);
        let evicted = others
            .skip(FORMER_SOURCES_MAX - 1)
            .map(|other| Record::FormerMirror { source: Arc::clone(other), former: None });
        evicted.chain([Record::FormerMirror { source: Arc::clone(source), former }]).collect()
    }
}
