//! Compares topics, settings, groups, ACLs and schemas. A running mirror gets time to copy a recent change.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::admin::AclFilter;
use client::admin::mirrors::{DescribedMirror, MirrorState, ProblemReason};
use client::mirror_source::{GroupOffsets, ListedGroup, SettingsKind, TopicListing, explain};
use engine::mirror::{copied_settings, is_same_value, unread_settings};
use error_report::ErrorReport;
use futures_util::{StreamExt, stream};
use schemas::registry::import::{Contents, list, read_subject};
use serde_json::Value;
use wire::mirror::{Problem, SourceSettings};

use super::super::inventory::{self, Groups};
use super::super::status::CAUGHT_UP_MS;
use super::{Kind, Verification};
use crate::failure::Failure;

/// How long a difference must last. The brokers copy settings every five seconds.
const SETTLE_TIME: Duration = Duration::from_secs(8);
const SETTLE_INTERVAL: Duration = Duration::from_secs(1);
const SUBJECT_CONCURRENCY: usize = 4;

pub(super) struct Difference {
    /// The topic, or nothing if it concerns something else.
    pub(super) topic: String,
    pub(super) text: String,
}

#[derive(Default)]
pub(super) struct Findings {
    /// By a key that stays the same while the difference lasts.
    pub(super) differences: BTreeMap<String, Difference>,
    /// What differs on purpose, or may be hidden.
    pub(super) warnings: Vec<String>,
    /// Whether something could not be read.
    is_incomplete: bool,
}

impl Findings {
    fn add(&mut self, text: String) {
        self.differences.insert(text.clone(), Difference { topic: String::new(), text });
    }

    fn add_unknown(&mut self, text: String) {
        self.is_incomplete = true;
        self.add(text);
    }

    fn add_for_topic(&mut self, topic: &str, cause: impl std::fmt::Display) {
        let text = format!("{topic}: {cause}");
        self.differences.insert(text.clone(), Difference { topic: topic.to_owned(), text });
    }

    fn add_problems(&mut self, problems: impl IntoIterator<Item = Problem>) {
        for Problem { reason, message } in problems {
            if reason.is_notice() { self.warnings.push(message) } else { self.add(message) }
        }
    }
}

impl Verification<'_> {
    pub(super) async fn compare_metadata(&self) -> Result<Findings, Failure> {
        let clock = &self.local.cluster().world().clock;
        let mut suspect_subjects = None;
        let mut findings = self.compare_once(&mut suspect_subjects).await?;
        let deadline = clock.tick() + SETTLE_TIME;
        while self.state.is_copying() && !findings.differences.is_empty() && clock.tick() < deadline
        {
            clock.sleep(SETTLE_INTERVAL).await;
            let earlier =
                std::mem::replace(&mut findings, self.compare_once(&mut suspect_subjects).await?);
            // What could not be read before has not been compared yet, and the other way round.
            if !earlier.is_incomplete && !findings.is_incomplete {
                findings.differences.retain(|key, _| earlier.differences.contains_key(key));
            }
        }
        Ok(findings)
    }

    async fn compare_once(
        &self,
        suspect_subjects: &mut Option<Vec<String>>,
    ) -> Result<Findings, Failure> {
        let (mirror, topics) = self.read_topics().await?;
        let mut findings = Findings::default();
        compare_topics(&mirror, &topics.listing, &mut findings);
        if self.args.topic.is_empty() {
            findings.add_problems(topics.notices);
            self.add_status(&mirror, &mut findings);
        }
        let read_only = mirror
            .topics
            .iter()
            .filter(|topic| !topic.is_promoted)
            .map(|topic| topic.name.to_string());
        let names: Vec<String> =
            read_only.filter(|name| topics.listing.metadata.topics.contains_key(name)).collect();
        if self.compares(Kind::Settings) {
            self.compare_settings(&names, &mut findings).await;
        }
        let mut group_ids = Vec::new();
        if self.compares(Kind::Groups)
            || (self.compares(Kind::Acls) && !self.spec.groups.is_empty())
        {
            let is_copied = |id: &str| {
                self.selection.has_group(id)
                    && mirror.moved_groups.iter().all(|moved| **moved != *id)
            };
            let groups = inventory::groups(&self.source, &self.selection, is_copied).await;
            group_ids.extend(groups.listed.keys().cloned());
            findings.is_incomplete |= groups.gaps.iter().any(|gap| !gap.reason.is_notice());
            findings.add_problems(groups.gaps.iter().cloned());
            if self.compares(Kind::Groups) {
                self.compare_offsets(&mirror, &groups, &mut findings).await;
                let follows = |id: &str| is_copied(id) && !is_released(&mirror, id);
                self.compare_group_settings(&groups, follows, &mut findings).await;
            }
        }
        if self.compares(Kind::Acls)
            && let Err(error) = self.compare_acls(&mirror, &group_ids, &mut findings).await
        {
            findings.add_unknown(format!("the ACLs cannot be read: {error}"));
        }
        if self.compares(Kind::Schemas)
            && let Err(cause) =
                Box::pin(self.compare_schemas(suspect_subjects, &mut findings)).await
        {
            findings.add_unknown(format!(
                "the schemas cannot be read, and --skip schemas leaves them out: {cause}"
            ));
        }
        Ok(findings)
    }

    /// Adds what only the brokers know: that the lag is no ordinary lag, or that records will expire sooner.
    fn add_status(&self, mirror: &DescribedMirror, findings: &mut Findings) {
        use ProblemReason::{
            GroupRunsHere, PartitionFailing, ShorterRetention, SourceUnavailable, TopicNotMirrored,
            WeakerSettings, WrongSource,
        };
        for problem in &mirror.problems {
            let is_difference = match ProblemReason::parse(&problem.reason) {
                Some(SourceUnavailable | WrongSource | PartitionFailing | TopicNotMirrored) => true,
                Some(ShorterRetention) => self.compares(Kind::Settings),
                Some(it) if it.is_hazard() || matches!(it, GroupRunsHere | WeakerSettings) => {
                    findings.warnings.push(problem.message.to_string());
                    false
                }
                _ => false,
            };
            if is_difference {
                let text = format!("the mirror reports {}: {}", problem.reason, problem.message);
                findings
                    .differences
                    .entry(problem.reason.to_string())
                    .or_insert(Difference { topic: String::new(), text });
            }
        }
    }

    async fn compare_settings(&self, names: &[String], findings: &mut Findings) {
        let source = self.source.read_settings(SettingsKind::Topic, names, &BTreeSet::new()).await;
        for (name, local) in
            self.local.read_settings(SettingsKind::Topic, names, &BTreeSet::new()).await
        {
            let (SourceSettings::Read(here), SourceSettings::Read(there)) =
                (&local.settings, &source[&name].settings)
            else {
                match unread_settings(&source[&name].settings, true, |key| {
                    local.own_keys.contains(key)
                }) {
                    Some(problem) if problem.reason.is_notice() => {
                        findings.warnings.push(format!("{name}: {}", problem.message));
                    }
                    Some(problem) => findings.add_unknown(format!("{name}: {}", problem.message)),
                    None => findings.add_unknown(format!(
                        "{name}: its settings cannot be read on this cluster"
                    )),
                }
                continue;
            };
            for (key, there) in copied_settings(there) {
                let here = here.get(&key).map_or("unknown", String::as_str);
                if is_same_value(&key, here, &there) {
                    continue;
                }
                let text = format!("{key} is {here} here and {there} in the source");
                if local.own_keys.contains(&key) && is_harmless(&key, here, &there) {
                    findings.warnings.push(format!("{name}: {text}"));
                } else {
                    findings.add_for_topic(&name, text);
                }
            }
        }
    }

    async fn compare_offsets(
        &self,
        mirror: &DescribedMirror,
        groups: &Groups,
        findings: &mut Findings,
    ) {
        let mut wanted = groups.listed.clone();
        wanted.retain(|id, _| groups.offsets[id].as_ref().is_ok_and(|offsets| !offsets.is_empty()));
        let local_groups = self.local.list_groups().await.groups;
        for (id, group) in &mut wanted {
            *group = ListedGroup {
                coordinator: local_groups.get(id).and_then(|local| local.coordinator),
                ..group.clone()
            };
        }
        for (id, group) in local_groups {
            if self.selection.has_group(&id) && !is_released(mirror, &id) {
                wanted.entry(id).or_insert(group);
            }
        }
        let local = self.local.read_offsets(&wanted).await;
        for (id, offsets) in &local {
            let is_missing = |name: &client::TopicPartition| {
                groups.offsets.get(id).is_none_or(|source| {
                    source.as_ref().is_ok_and(|source| !source.contains_key(name))
                })
            };
            let mut names = offsets.iter().flat_map(BTreeMap::keys);
            if let Some(name) =
                names.find(|name| is_read_only(mirror, &name.topic) && is_missing(name))
            {
                findings.warnings.push(format!("group {id} has an offset of {name} only here"));
            }
        }
        for (id, source) in &groups.offsets {
            compare_group(
                mirror,
                id,
                source,
                local.get(id).unwrap_or(&Ok(BTreeMap::new())),
                findings,
            );
        }
    }

    async fn compare_group_settings(
        &self,
        groups: &Groups,
        is_copied: impl Fn(&str) -> bool,
        findings: &mut Findings,
    ) {
        let mut ids: BTreeSet<String> = groups
            .listed
            .iter()
            .filter(|(id, group)| group.has_settings && is_copied(id))
            .map(|(id, _)| id.clone())
            .collect();
        match self.source.configured_groups().await {
            Ok(configured) => {
                ids.extend(configured.into_iter().flatten().filter(|id| is_copied(id)));
            }
            Err(error) => {
                findings.add_unknown(format!("the groups with settings cannot be listed: {error}"));
            }
        }
        let ids = Vec::from_iter(ids);
        let source = self.source.read_settings(SettingsKind::Group, &ids, &BTreeSet::new()).await;
        for (id, local) in
            self.local.read_settings(SettingsKind::Group, &ids, &BTreeSet::new()).await
        {
            match (&local.settings, &source[&id].settings) {
                (SourceSettings::Read(here), SourceSettings::Read(there)) => {
                    for key in here
                        .keys()
                        .chain(there.keys())
                        .filter(|key| here.get(*key) != there.get(*key))
                        // Each cluster adds the tokens that it has seen.
                        .filter(|key| *key != config::ResetTokens::KEY)
                        // Declaring the queue here sets it, and Kafka cannot have it.
                        .filter(|key| {
                            *key != wire::queue::TOPICS_SETTING || there.contains_key(*key)
                        })
                    {
                        let [here, there] =
                            [here, there].map(|all| all.get(key).map_or("not set", String::as_str));
                        findings.add(format!(
                            "group {id}: {key} is {here} here and {there} in the source"
                        ));
                    }
                }
                (_, SourceSettings::Unsupported) => {}
                (_, SourceSettings::Denied)
                    if groups.listed.get(&id).is_none_or(|group| !group.is_share) =>
                {
                    findings.warnings.push(format!("group {id}: its settings cannot be read"));
                }
                _ => findings.add_unknown(format!("group {id}: its settings cannot be read")),
            }
        }
    }

    async fn compare_acls(
        &self,
        mirror: &DescribedMirror,
        groups: &[String],
        findings: &mut Findings,
    ) -> Result<(), client::Error> {
        let topics: Vec<&str> = mirror
            .topics
            .iter()
            .filter(|topic| !topic.is_promoted)
            .map(|topic| &*topic.name)
            .collect();
        let groups: Vec<&str> = groups.iter().map(String::as_str).collect();
        let all = AclFilter::default();
        let there =
            self.selection.acls(&self.source.admin().describe_acls(&all).await?, &topics, &groups);
        let here =
            self.selection.acls(&self.local.admin().describe_acls(&all).await?, &topics, &groups);
        for acl in here.symmetric_difference(&there) {
            let is_group = acl.resource_type == client::admin::ResourceType::Group;
            if !(is_group && is_released(mirror, &acl.resource_name)) {
                let side = if here.contains(acl) { "this cluster" } else { "the source" };
                let text = format!("ACL \"{acl}\": only {side} has it");
                // Those of a moved application no longer follow.
                let may_have_moved = acl.resource_type
                    == client::admin::ResourceType::TransactionalId
                    && !mirror.moved_topics.is_empty();
                if may_have_moved { findings.warnings.push(text) } else { findings.add(text) }
            }
        }
        Ok(())
    }

    /// Compares all subjects, and in later rounds only the `suspects`.
    async fn compare_schemas(
        &self,
        suspects: &mut Option<Vec<String>>,
        findings: &mut Findings,
    ) -> Result<(), String> {
        let registry = self
            .args
            .source
            .registry(self.spec.schema_registry.as_deref().expect("schemas are copied"))?;
        let admin = self.local.admin();
        let source = async |target: &str| registry.get(target).await;
        let local = async |target: &str| match admin.registry("GET", target, &Value::Null).await {
            Err(error) if error.kind().is_some_and(|kind| kind.status() == 404) => Ok(Value::Null),
            result => result.map_err(|error| ErrorReport::parse_as(None, error)),
        };
        let (subjects, settings) = list(&source).await?;
        let (local_subjects, local_settings) = list(&local).await?;
        let known = BTreeSet::from_iter(&subjects);
        let extra = local_subjects.iter().filter(|subject| !known.contains(subject));
        findings.warnings.extend(extra.map(|subject| format!("subject {subject} is only here")));
        for difference in settings.differences(&local_settings) {
            findings.add(format!("the registry: {difference}"));
        }
        let comparisons = stream::iter(suspects.take().unwrap_or(subjects)).map(async |subject| {
            let there = read_subject(&source, &subject, &Contents::default()).await;
            let here = read_subject(&local, &subject, &Contents::default()).await;
            (subject, there.and_then(|there| Ok(there.differences(&here?))))
        });
        let suspects = suspects.insert(Vec::new());
        for (subject, result) in comparisons.buffered(SUBJECT_CONCURRENCY).collect::<Vec<_>>().await
        {
            match result {
                Ok(differences) if differences.is_empty() => continue,
                Ok(differences) => differences
                    .iter()
                    .for_each(|text| findings.add(format!("subject {subject}: {text}"))),
                Err(cause) => findings.add_unknown(format!("subject {subject}: {cause}")),
            }
            suspects.push(subject);
        }
        Ok(())
    }
}

/// Whether a group's settings and ACLs no longer follow.
fn is_released(mirror: &DescribedMirror, id: &str) -> bool {
    mirror.moved_groups.iter().chain(&mirror.released_groups).any(|released| **released == *id)
}

fn is_read_only(mirror: &DescribedMirror, name: &str) -> bool {
    let found = mirror.topics.binary_search_by(|topic| (*topic.name).cmp(name));
    found.is_ok_and(|index| !mirror.topics[index].is_promoted)
}

/// Whether this cluster's own value keeps and accepts every record that the source's does.
fn is_harmless(key: &str, here: &str, there: &str) -> bool {
    let limit =
        |text: &str| text.parse::<i64>().map(|limit| if limit < 0 { i64::MAX } else { limit });
    match key {
        "compression.type"
        | "max.compaction.lag.ms"
        | "min.cleanable.dirty.ratio"
        | "segment.bytes"
        | "segment.ms" => true,
        "errors.deadletterqueue.group.enable" => here == "true",
        _ => matches!((limit(here), limit(there)), (Ok(here), Ok(there)) if here >= there),
    }
}

fn compare_topics(mirror: &DescribedMirror, listing: &TopicListing, findings: &mut Findings) {
    let copied: BTreeMap<&str, _> =
        mirror.topics.iter().map(|topic| (&*topic.name, topic)).collect();
    for (name, error) in &listing.errors {
        findings.is_incomplete = true;
        findings.add_for_topic(name, explain(error));
    }
    for (name, source) in &listing.metadata.topics {
        let there = source.partitions.len();
        match copied.get(name.as_str()).map(|topic| (topic.partitions.len(), topic.is_promoted)) {
            None => findings.add_for_topic(name, "it matches, but is not mirrored"),
            Some((here, is_promoted)) if here < there || (here > there && !is_promoted) => {
                findings.add_for_topic(
                    name,
                    format_args!("the source has {there} partitions, and the copy {here}"),
                );
            }
            Some(_) => {}
        }
    }
    let listed: BTreeSet<&str> = listing.names().into_iter().collect();
    for (name, topic) in copied.iter().filter(|(name, _)| !listed.contains(*name)) {
        if topic.is_promoted {
            findings.warnings.push(format!("{name}: it has moved, and is no longer in the source"));
        } else {
            findings.add_for_topic(name, "the source does not have it");
        }
    }
}

fn compare_group(
    mirror: &DescribedMirror,
    id: &str,
    source: &GroupOffsets,
    local: &GroupOffsets,
    findings: &mut Findings,
) {
    let (source, local) = match (source, local) {
        (Ok(source), Ok(local)) => (source, local),
        (Err(error), _) => return findings.add_unknown(format!("group {id}: {}", explain(error))),
        (_, Err(error)) => {
            return findings
                .add_unknown(format!("group {id} cannot be read on this cluster: {error}"));
        }
    };
    let is_catching_up = mirror.state == MirrorState::Mirroring.name()
        && mirror.lag_records > 0
        && mirror.lag_ms > CAUGHT_UP_MS;
    for (name, there) in source {
        if !is_read_only(mirror, &name.topic) {
            continue;
        }
        let here = local.get(name);
        let offset = here.map_or("no offset".to_owned(), |here| format!("offset {}", here.offset));
        let key = format!("group {id} has {offset} of {name} here");
        let text = match here {
            Some(here) if here.is_drained() && there.is_drained() => continue,
            Some(here)
                if here.offset == there.offset
                    && !there.is_drained()
                    && here.metadata == there.metadata =>
            {
                continue;
            }
            Some(here) if here.offset == there.offset => {
                format!("{key}, but with other metadata or unfinished records")
            }
            Some(here) if here.offset < there.offset && is_catching_up => {
                return findings.warnings.push(format!(
                    "group {id}: its offsets wait for the records that are not copied yet"
                ));
            }
            _ => format!("{key}, and offset {} in the source", there.offset),
        };
        // An offset that keeps changing here is only lag while it is behind.
        let is_ahead = here.is_some_and(|here| here.offset > there.offset);
        let key = if is_ahead { format!("group {id} is ahead in {name}") } else { key };
        findings.differences.insert(key, Difference { topic: String::new(), text });
    }
}
