//! Creates and adopts a mirror's topics, and keeps their partition counts and settings in step.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::rows::topic as topic_rows;
use config::{Properties, SecurityConfig};
use wire::acl::{CLUSTER_NAME, Operation, ResourceType};
use wire::mirror::{ProblemReason, StopReason};
use wire::ownership::{Change, ObjectKind};

use super::{link_record, mirror_record};
use crate::ids::TopicId;
use crate::metadata::capacity::Disks;
use crate::metadata::controller::{Controller, Decision};
use crate::metadata::image::{Mirror, MirrorLink, Topic};
use crate::metadata::record::{Record, Resource};
use crate::metadata::topics::{NewPartitions, NewTopic};
use crate::mirror::COPIED_SETTINGS;

/// A topic of the source.
#[derive(Clone, Debug, Default)]
pub struct SourceTopic {
    /// The name.
    pub name: String,
    /// The topic ID; zero if the source has none.
    pub id: TopicId,
    /// The number of partitions.
    pub partitions: i32,
    /// The replication factor.
    pub replication_factor: i16,
    /// The effective settings, if they could be read.
    pub settings: Option<Properties>,
    /// Whether it matches the patterns. Otherwise it is only kept up to date, and never created.
    pub is_selected: bool,
    /// The ID of the local topic with this name, if that has never had a record.
    pub empty_local: Option<TopicId>,
    /// Random bits for the ID of a new topic.
    pub random_bits: [u64; 2],
}

/// The source's topics that match a mirror, or some of them.
#[derive(Clone, Debug)]
pub struct TopicSync {
    /// The mirror's name.
    pub name: Arc<str>,
    /// The source's cluster ID.
    pub source_cluster_id: Arc<str>,
    /// The topics.
    pub topics: Vec<SourceTopic>,
    /// The state of this cluster's disks.
    pub disks: Disks,
    /// The current time.
    pub now_ms: i64,
}

type Problems = Vec<(ProblemReason, String)>;

fn not_mirrored(topic: &str, cause: impl std::fmt::Display) -> (ProblemReason, String) {
    (ProblemReason::TopicNotMirrored, format!("topic {topic}: {cause}"))
}

impl Controller<'_> {
    /// Applies the source's topics, and returns what could not be applied.
    pub fn sync_mirror_topics(
        &self,
        sync: &TopicSync,
        security: &SecurityConfig,
    ) -> Decision<Problems> {
        let mut decision = Decision::reply_only(Problems::new());
        let Some(mirror) = self.image.mirror(&sync.name).filter(|it| {
            it.state.is_copying()
                && it.source_cluster_id.as_ref().is_none_or(|id| *id == sync.source_cluster_id)
        }) else {
            return decision;
        };
        let actor = mirror.actor();
        let (mut new_topics, mut links, mut grown) = (Vec::new(), BTreeMap::new(), Vec::new());
        for source in &sync.topics {
            let local = self.image.topic(&source.name);
            if !source.is_selected && local.and_then(|it| it.active_link()).is_none() {
                continue;
            }
            let link = match self.link_for(sync, mirror, source, security) {
                Ok(link) => link,
                Err(cause) => {
                    decision.reply.push(not_mirrored(&source.name, cause));
                    continue;
                }
            };
            let Some(local) = local else {
                let settings =
                    self.follow_settings(source, &Properties::new(), &link, &mut decision.reply);
                new_topics.push(self.new_mirrored_topic(mirror, source, &settings));
                links.insert(&source.name, MirrorLink { settings, ..link });
                continue;
            };
            let is_recreated =
                link.source_id != source.id && !link.source_id.is_zero() && !source.id.is_zero();
            if !is_recreated && source.partitions as usize > local.partitions.len() {
                let (topic, count) = (source.name.clone(), source.partitions);
                grown.push(NewPartitions { topic, count, assignments: None });
            }
            self.acting_for(&actor).update_link(local, link, (source, is_recreated), &mut decision);
        }
        let created = self.create_topics_on(new_topics, false, &sync.disks);
        decision.records.extend(created.records);
        for (name, result) in created.reply {
            match result {
                Ok(created) => {
                    let link = links.remove(&name).map(Arc::new);
                    decision.records.push(Record::MirrorLink { topic_id: created.id, link });
                }
                Err(error) => decision.reply.push(not_mirrored(&name, error)),
            }
        }
        let added = self.create_partitions_as(grown, true, &sync.disks);
        decision.records.extend(added.records);
        let failed = added.reply.into_iter().filter_map(|(name, it)| Some((name, it.err()?)));
        decision.reply.extend(failed.map(|(name, error)| not_mirrored(&name, error)));
        if mirror.source_cluster_id.is_none() && !decision.records.is_empty() {
            let source_cluster_id = Some(Arc::clone(&sync.source_cluster_id));
            let mirror = Mirror { source_cluster_id, ..(**mirror).clone() };
            decision.records.push(mirror_record(&sync.name, mirror));
        }
        decision
    }

    /// Returns the topic's current or new link, or the reason why it cannot be mirrored.
    fn link_for(
        &self,
        sync: &TopicSync,
        mirror: &Mirror,
        source: &SourceTopic,
        security: &SecurityConfig,
    ) -> Result<MirrorLink, String> {
        let (context, local) = ((self.image, security), self.image.topic(&source.name));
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
            .map_err(|it| it.to_string())?;
        match local.map(|it| (it, it.active_link())) {
            Some((_, Some(link))) if link.mirror == sync.name => {
                return Ok(MirrorLink::clone(link));
            }
            Some((_, Some(link))) => return Err(format!("it belongs to mirror {}", link.mirror)),
            Some((local, None))
                if source.empty_local != Some(local.id) && !mirror.spec.adopt_existing =>
            {
                return Err("it has records on this cluster; hint: exclude it, or adopt existing topics if \
                            the source continues them".to_owned());
            }
            Some((local, None)) if local.partitions.len() > source.partitions as usize => {
                return Err("it has more partitions on this cluster than in the source".to_owned());
            }
            Some(_) | None => {}
        }
        if source.settings.is_none() {
            // The default retention could delete what the source keeps.
            return Err(
                "its settings cannot be read; hint: allow DescribeConfigs in the source".to_owned()
            );
        }
        let (mirror, source_id) = (Arc::clone(&sync.name), source.id);
        Ok(MirrorLink { mirror, source_id, since_ms: sync.now_ms, ..MirrorLink::default() })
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

    fn update_link(
        &self,
        topic: &Topic,
        mut link: MirrorLink,
        (source, is_recreated): (&SourceTopic, bool),
        decision: &mut Decision<Problems>,
    ) {
        if is_recreated {
            // The new topic's retention must not apply to the old one's records.
            link.stopped.extend(
                (0..).zip(&topic.partitions).map(|(it, _)| (it, StopReason::SourceRecreated)),
            );
        } else {
            let resource = Resource::Topic(Arc::clone(&topic.name));
            let settings = self.follow_settings(
                source,
                &self.image.config(&resource),
                &link,
                &mut decision.reply,
            );
            let settings =
                self.permitted_settings(topic, source, &link, settings, &mut decision.reply);
            for key in
                COPIED_SETTINGS.into_iter().filter(|it| settings.get(*it) != link.settings.get(*it))
            {
                let value = settings.get(key).map(|it| it.as_str().into());
                decision.records.push(Record::Config {
                    resource: resource.clone(),
                    key: key.into(),
                    value,
                });
            }
            link.settings = settings;
        }
        if topic.link.as_deref() != Some(&link) {
            decision.records.push(link_record(topic, link));
        }
    }

    /// Returns the part of the source's settings that may apply now. Until the source is known to continue the topic's
    /// records, they must not remove any.
    fn permitted_settings(
        &self,
        topic: &Topic,
        source: &SourceTopic,
        link: &MirrorLink,
        wanted: Properties,
        problems: &mut Problems,
    ) -> Properties {
        if wanted == link.settings {
            return wanted;
        }
        let current = self.image.config(&Resource::Topic(Arc::clone(&topic.name)));
        let changed =
            COPIED_SETTINGS.into_iter().filter(|it| wanted.get(*it) != link.settings.get(*it));
        let with = |base: &Properties, keys: &[&str]| {
            let mut settings = base.clone();
            for key in keys {
                match wanted.get(*key) {
                    Some(value) => settings.insert((*key).to_owned(), value.clone()),
                    None => settings.remove(*key),
                };
            }
            settings
        };
        let mut keys: Vec<&str> = changed.collect();
        let next = with(&current, &keys);
        let may_have_adopted =
            self.image.mirror(&link.mirror).is_some_and(|it| it.spec.adopt_existing);
        let is_unconfirmed = may_have_adopted
            && link.complete_as_of_ms.is_none()
            && source.empty_local != Some(topic.id);
        let is_contradicted = link
            .stopped
            .values()
            .any(|it| matches!(it, StopReason::Diverged | StopReason::SourceTruncated));
        let obstacle = if (is_unconfirmed || is_contradicted) && self.keeps_less(&current, &next) {
            Some(format!(
                "topic {}: the source's retention or cleanup policy waits until the source is known to continue its records",
                topic.name
            ))
        } else {
            self.check_topic_settings(&topic.name, &next).err().map(|it| it.to_string())
        };
        if let Some(message) = obstacle {
            problems.push((ProblemReason::SettingsNotCopied, message));
            keys.retain(|key| !self.keeps_less(&current, &with(&current, &[key])));
        }
        if self.settings.validate_topic(&with(&current, &keys)).is_err() {
            keys.clear();
        }
        with(&link.settings, &keys)
    }

    /// Returns the overrides that make the topic behave like the source's. A setting that someone
    /// else has set on this cluster does not follow.
    fn follow_settings(
        &self,
        source: &SourceTopic,
        overrides: &Properties,
        link: &MirrorLink,
        problems: &mut Problems,
    ) -> Properties {
        let mut report = |cause: &dyn std::fmt::Display| {
            problems.push((
                ProblemReason::SettingsNotCopied,
                format!("topic {}: {cause}", source.name),
            ));
        };
        let Some(wanted) = &source.settings else {
            report(&"its settings cannot be read; hint: allow DescribeConfigs in the source");
            return link.settings.clone();
        };
        let (mut copied, mut effective) = (link.settings.clone(), overrides.clone());
        let mut rejected = Vec::new();
        // Some settings limit each other, so a rejected one is tried again after the others.
        for keys in [COPIED_SETTINGS.to_vec(), Vec::new()] {
            let retried = std::mem::take(&mut rejected).into_iter().map(|(key, _)| key);
            for key in keys.into_iter().chain(retried) {
                let (Some(value), Ok(row)) = (wanted.get(key), topic_rows::find(key)) else {
                    continue;
                };
                let default = self.settings.topic_value(row, &Properties::new());
                let is_default =
                    default.is_some_and(|it| row.canonical(&it) == row.canonical(value));
                let value = (!is_default).then_some(value);
                if overrides.get(key) != link.settings.get(key) || value == link.settings.get(key) {
                    continue;
                }
                let set = |settings: &mut Properties| match value {
                    Some(value) => settings.insert(key.to_owned(), value.clone()),
                    None => settings.remove(key),
                };
                let mut candidate = effective.clone();
                set(&mut candidate);
                match self.settings.validate_topic(&candidate) {
                    Ok(()) => {
                        effective = candidate;
                        set(&mut copied);
                    }
                    Err(error) => rejected.push((key, error)),
                }
            }
        }
        for (_, error) in rejected {
            report(&format_args!(
                "{error}; hint: give the setting a value on this cluster's topic"
            ));
        }
        copied
    }
}
