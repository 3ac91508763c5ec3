//! Creates and adopts a mirror's topics, and keeps their partition counts in step.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::{Properties, SecurityConfig};
use error_report::ToReport;
use wire::acl::{CLUSTER_NAME, Operation, ResourceType};
use wire::mirror::{Problem, ProblemReason, SourceSettings, StopReason};
use wire::ownership::{Change, ObjectKind};

use super::new_copies::is_new_copy;
use super::records::{link_record, mirror_record};
use super::settings::{MirrorSettings, check_settings_read, record_tombstone_retention};
use super::{ItemResults, MirrorTopics, SourceAcls};
use crate::ids::TopicId;
use crate::metadata::capacity::Disks;
use crate::metadata::decision::Decision;
use crate::metadata::image::{Mirror, MirrorLink, Topic};
use crate::metadata::record::Resource;
use crate::metadata::topics::{NewPartitions, NewTopic};
use crate::mirror::copied_settings;

#[derive(Clone, Debug)]
pub struct SourceTopic {
    pub name: String,
    /// The topic ID; zero if the source has none.
    pub id: TopicId,
    /// The number of partitions.
    pub partitions: i32,
    pub replication_factor: i16,
    /// The effective settings.
    pub settings: SourceSettings,
    /// Its link, if it came through a mirror in the source.
    pub former_link: Option<Arc<MirrorLink>>,
    /// Whether it matches the patterns. Otherwise it is only kept up to date, and never created.
    pub is_selected: bool,
    /// The ID of the local topic with this name, if that has never had a record.
    pub empty_local: Option<TopicId>,
    /// Random bits for the ID of a new topic.
    pub random_bits: [u64; 2],
}

impl SourceTopic {
    pub(super) fn copied_settings(&self) -> Option<Properties> {
        match &self.settings {
            SourceSettings::Read(settings) => Some(copied_settings(settings)),
            _ => None,
        }
    }
}

/// The source's topics that match a mirror, or some of them.
#[derive(Clone, Debug)]
pub struct TopicSync {
    /// The mirror's name.
    pub name: Arc<str>,
    pub source_cluster_id: Arc<str>,
    pub topics: Vec<SourceTopic>,
    /// The ACLs for those that are new.
    pub acls: SourceAcls,
    /// The state of this cluster's disks.
    pub disks: Disks,
    /// The current time.
    pub now_ms: i64,
}

fn not_mirrored(topic: &str, cause: impl ToReport) -> Problem {
    Problem::new(
        ProblemReason::TopicNotMirrored,
        cause.to_report().context(format_args!("topic {topic}")),
    )
}

impl MirrorTopics<'_> {
    /// Applies the source's topics, and returns a result for each that the mirror should copy.
    pub fn sync_mirror_topics(
        &self,
        sync: &TopicSync,
        security: &SecurityConfig,
    ) -> Decision<ItemResults> {
        let is_current = |mirror: &&Arc<Mirror>| {
            mirror.state.is_copying()
                && mirror.source_cluster_id.as_ref().is_none_or(|id| *id == sync.source_cluster_id)
        };
        let Some(mirror) = self.image.mirror(&sync.name).filter(is_current) else {
            return Decision::reply_only(ItemResults::new());
        };
        let actor = mirror.actor();
        let settings = MirrorSettings::new(self.image, self.settings, &actor);
        let mut next = Mirror::clone(mirror);
        let mut records = Vec::new();
        let mut results = ItemResults::new();
        let mut new_topics = Vec::new();
        let mut new_links = BTreeMap::new();
        let mut grown = Vec::new();
        for source in sync
            .topics
            .iter()
            .filter(|source| self.image.should_copy(&sync.name, &source.name, source.is_selected))
        {
            let problems = results.entry(source.name.clone()).or_default();
            let local = self.image.topic(&source.name);
            let link = self.link_for(sync, mirror, source, security).and_then(|link| {
                if is_new_copy(local.map(|it| &**it), source) {
                    records
                        .extend(self.acls.guard_new_copy(&mut next, source, &sync.acls, security)?);
                }
                Ok(link)
            });
            match (link, local) {
                (Err(cause), _) => problems.push(not_mirrored(&source.name, cause)),
                (Ok(mut link), None) => {
                    let mut overrides = self.own_settings_of_deleted(source);
                    link.settings = settings.follow_settings(source, &overrides, &link, problems);
                    overrides.extend(link.settings.clone());
                    settings.add_storage_settings(source, &mut overrides);
                    record_tombstone_retention(&mut link, source);
                    new_topics.push(self.new_mirrored_topic(mirror, source, &overrides));
                    new_links.insert(&source.name, link);
                }
                // The new topic's retention must not apply to the old one's records.
                (Ok(mut link), Some(local)) if !link.is_from(source.id) => {
                    let indexes = (0..).take(local.partitions.len());
                    link.stopped.extend(indexes.map(|index| (index, StopReason::SourceRecreated)));
                    records.extend(link_record(self.image, local.id, link));
                }
                (Ok(mut link), Some(local)) => {
                    // The source may have undeleted the topic.
                    if link.source_id == source.id && !source.id.is_zero() {
                        link.stopped.retain(|_, reason| *reason != StopReason::SourceRecreated);
                    }
                    if source.partitions as usize > local.partitions.len() {
                        grown.push(NewPartitions {
                            topic: source.name.clone(),
                            count: source.partitions,
                            assignments: None,
                        });
                    }
                    records.extend(settings.update_settings(local, link, source, problems));
                }
            }
        }
        let created = self.creation.create_topics_on(new_topics, false, &sync.disks);
        records.extend(created.records);
        for (name, result) in created.reply {
            match result {
                Ok(topic) => {
                    records.extend(link_record(self.image, topic.id, new_links[&name].clone()));
                }
                Err(error) => {
                    results
                        .entry(name.clone())
                        .or_default()
                        .push(not_mirrored(&name, error.to_string()));
                }
            }
        }
        let added = self.creation.create_partitions_as(grown, true, &sync.disks);
        records.extend(added.records);
        for (name, result) in added.reply {
            if let Err(error) = result {
                results
                    .entry(name.clone())
                    .or_default()
                    .push(not_mirrored(&name, error.to_string()));
            }
        }
        if !records.is_empty() {
            next.source_cluster_id = Some(Arc::clone(&sync.source_cluster_id));
            records.extend(mirror_record(self.image, &sync.name, next));
        }
        Decision { records, reply: results }
    }

    /// Returns the topic's current or new link, or the reason why it cannot be mirrored.
    fn link_for(
        &self,
        sync: &TopicSync,
        mirror: &Mirror,
        source: &SourceTopic,
        security: &SecurityConfig,
    ) -> Result<MirrorLink, String> {
        let context = (self.image, security);
        let local = self.image.topic(&source.name);
        let allows =
            |operation| mirror.allows(context, operation, ResourceType::Topic, &source.name);
        let may_create = || {
            allows(Operation::Create)
                || mirror.allows(context, Operation::Create, ResourceType::Cluster, CLUSTER_NAME)
        };
        if !(mirror.may_write(context, &source.name)
            && allows(Operation::AlterConfigs)
            && (local.is_some() || may_create()))
        {
            return Err(
                "the user who defined the mirror needs Create, Write and AlterConfigs on it"
                    .to_owned(),
            );
        }
        mirror
            .check_change(self.image, ObjectKind::Topic, &source.name, Change::Adopt)
            .map_err(|refusal| refusal.to_string())?;
        match local.and_then(|topic| topic.active_link()) {
            Some(link) if link.mirror == sync.name => return Ok(MirrorLink::clone(link)),
            Some(link) => return Err(format!("it belongs to mirror {}", link.mirror)),
            None => {}
        }
        let mut link = MirrorLink {
            mirror: Arc::clone(&sync.name),
            source_id: source.id,
            since_ms: sync.now_ms,
            ..MirrorLink::default()
        };
        link.history.generation = 1;
        if let Some(local) = local {
            check_adoption(mirror, local, source)?;
            self.adopt(mirror, local, source, &mut link);
        }
        // The default retention could delete what the source keeps.
        match check_settings_read(self.image, source, &link) {
            Some(problem) if !problem.reason.is_notice() => Err(problem.message.to_string()),
            _ => Ok(link),
        }
    }

    /// Returns the overrides that no mirror has set, such as the tiering, of the last deleted copy.
    fn own_settings_of_deleted(&self, source: &SourceTopic) -> Properties {
        let copies = self.image.formerly_named(&source.name).into_iter().filter(|(topic, _)| {
            topic.is_deleted() && topic.link.as_ref().is_some_and(|link| link.is_from(source.id))
        });
        let Some((topic, _)) = copies.max_by_key(|(_, deleted_at_ms)| *deleted_at_ms) else {
            return Properties::new();
        };
        let mut overrides =
            Properties::clone(&self.image.config(&Resource::Topic(Arc::clone(&topic.name))));
        overrides.retain(|key, value| {
            topic.link.as_ref().is_none_or(|link| link.settings.get(key) != Some(value))
        });
        overrides
    }

    fn new_mirrored_topic(
        &self,
        mirror: &Mirror,
        source: &SourceTopic,
        settings: &Properties,
    ) -> NewTopic {
        let brokers = self.image.brokers().filter(|(_, it)| !it.is_controller_only).count();
        let like_source = source.replication_factor.min(i16::try_from(brokers).unwrap_or(i16::MAX));
        let default = like_source.max(self.settings.broker.default_replication_factor);
        NewTopic {
            name: source.name.clone(),
            partitions: source.partitions,
            replication_factor: mirror.spec.replication_factor.unwrap_or(default),
            assignments: Vec::new(),
            configs: settings
                .iter()
                .map(|(key, value)| (key.clone(), Some(value.clone())))
                .collect(),
            random_bits: source.random_bits,
        }
    }
}

fn check_adoption(
    mirror: &Mirror,
    local: &Topic,
    source: &SourceTopic,
) -> Result<(), &'static str> {
    if source
        .former_link
        .as_ref()
        .is_some_and(|link| link.source_id == local.id && link.promotion.is_none())
    {
        return Err(
            "the source's topic is a read-only copy of this one; hint: promote it there first",
        );
    }
    if source.empty_local != Some(local.id) && !mirror.spec.adopt_existing {
        return Err(
            "it has records on this cluster; hint: exclude it if it was cut over before, or adopt existing topics if the source continues them",
        );
    }
    let is_origin = source.former_link.as_ref().is_some_and(|link| link.source_id == local.id);
    let is_other_copy = local.link.as_ref().is_some_and(|link| !link.is_from(source.id));
    let was_undeleted =
        local.history.as_ref().is_some_and(|history| history.returned_at_ms.is_some());
    if was_undeleted && is_other_copy && !is_origin && source.empty_local != Some(local.id) {
        return Err(
            "it is an undeleted copy of another topic; hint: delete it again, and undelete it under another name",
        );
    }
    if local.partitions.len() > source.partitions as usize {
        return Err(
            "it has more partitions on this cluster than in the source; hint: add partitions there, or delete the topic here",
        );
    }
    Ok(())
}
