//! Keeps the settings of a mirror's groups in step with the source's. A value that someone else has
//! set on this cluster does not follow.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::{Properties, ResetTokens, SecurityConfig, Settings};
use wire::acl::{Operation, ResourceType};
use wire::mirror::{Problem, ProblemReason, SourceSettings};
use wire::ownership::{Actor, Change, ObjectKind};

use super::ItemResults;
use super::records::mirror_record;
use crate::metadata::configs::{AlterConfigs, ConfigControl, DEAD_LETTER_COPY, DEAD_LETTER_TOPIC};
use crate::metadata::decision::Decision;
use crate::metadata::image::{FormerMirror, Image, Mirror};
use crate::metadata::record::{Record, Resource};

/// For how many groups a mirror copies settings.
const GROUPS_MAX: usize = 2000;

/// The settings of the source's matching groups.
#[derive(Clone, Debug)]
pub struct GroupSync {
    /// The mirror's name.
    pub name: Arc<str>,
    /// The groups, by ID.
    pub groups: BTreeMap<String, SourceGroupSettings>,
    /// What the source remembers of its mirrors from this cluster.
    pub predecessor: Option<Arc<FormerMirror>>,
}

#[derive(Clone, Debug)]
pub struct SourceGroupSettings {
    /// Whether it is a share group. Its settings decide what happens to failed records.
    pub is_share: bool,
    pub overrides: SourceSettings,
}

/// What following the source means for one group.
struct GroupPlan {
    /// All overrides afterwards.
    overrides: Properties,
    /// Those that the mirror has set.
    copied: Properties,
    /// The keys that keep another value than the source's.
    local: Vec<String>,
}

/// Makes the settings of groups follow a mirror's source.
///
/// Invariant: a setting that is reported as local keeps its value.
#[derive(Clone, Copy, Debug)]
pub struct MirrorGroups<'a> {
    image: &'a Image,
    configs: ConfigControl<'a>,
}

impl<'a> MirrorGroups<'a> {
    pub(in crate::metadata) fn new(
        image: &'a Image,
        settings: &'a Settings,
        actor: &'a Actor,
    ) -> Self {
        Self { image, configs: ConfigControl::new(image, settings, actor) }
    }

    /// Applies the source's group settings.
    pub fn sync_mirror_groups(
        &self,
        sync: &GroupSync,
        security: &SecurityConfig,
    ) -> Decision<ItemResults> {
        let mut decision = Decision::reply_only(ItemResults::new());
        let Some(mirror) = self.image.mirror(&sync.name).filter(|mirror| mirror.state.is_copying())
        else {
            return decision;
        };
        let mut next = Mirror::clone(mirror);
        for (id, source) in sync.groups.iter().filter(|(id, _)| !mirror.history.has_released(id)) {
            let problem = match &source.overrides {
                SourceSettings::Read(wanted) => {
                    let plan = self.plan_group(sync, mirror, id, wanted);
                    self.apply_group(&mut next, id, plan, security, &mut decision.records).err()
                }
                SourceSettings::Unsupported => None,
                SourceSettings::Failed(cause) => {
                    Some(Problem::new(ProblemReason::GroupsNotCopied, cause))
                }
                SourceSettings::Denied => {
                    let has_own =
                        !self.image.config(&Resource::Group(id.as_str().into())).is_empty();
                    let reason = if source.is_share && !has_own {
                        ProblemReason::GroupsNotCopied
                    } else {
                        ProblemReason::LocalSettings
                    };
                    Some(Problem::new(
                        reason,
                        "its settings cannot be read; hint: allow DescribeConfigs on it in the source, or set them here",
                    ))
                }
            };
            let named = problem
                .map(|it| Problem::new(it.reason, it.message.context(format_args!("group {id}"))));
            decision.reply.insert(id.clone(), Vec::from_iter(named));
        }
        decision.records.extend(mirror_record(self.image, &sync.name, next));
        decision
    }

    fn plan_group(
        &self,
        sync: &GroupSync,
        mirror: &Mirror,
        id: &str,
        wanted: &Properties,
    ) -> GroupPlan {
        let current = self.image.config(&Resource::Group(id.into()));
        let copied = match mirror.history.group_settings.get(id) {
            Some(copied) => copied.clone(),
            None if mirror.spec.adopt_existing => {
                let own = mirror
                    .source_cluster_id
                    .as_ref()
                    .and_then(|source| self.image.former_mirror(source));
                let formers = own.into_iter().chain(&sync.predecessor);
                let shared: Vec<_> = formers
                    .filter_map(|former| former.group_settings.get(id))
                    .chain([wanted])
                    .collect();
                let mut inherited = Properties::clone(&current);
                inherited.retain(|key, value| {
                    shared.iter().any(|settings| settings.get(key) == Some(value))
                });
                inherited
            }
            None => Properties::new(),
        };
        let keys: BTreeSet<String> =
            current.keys().chain(wanted.keys()).chain(copied.keys()).cloned().collect();
        let mut plan =
            GroupPlan { overrides: Properties::clone(&current), copied, local: Vec::new() };
        let of_standby =
            sync.predecessor.as_ref().and_then(|former| former.local_group_settings.get(id));
        for key in keys {
            if key == ResetTokens::KEY {
                // A token that either cluster has seen must not run here.
                let mut tokens = ResetTokens::of_group(&current);
                tokens.merge(&ResetTokens::of_group(wanted));
                plan.overrides.insert(key, tokens.to_string());
                continue;
            }
            let is_ignored = of_standby
                .and_then(|own| own.get(&key))
                .is_some_and(|own| wanted.get(&key) == Some(own));
            let follows = !is_ignored
                && current.get(&key) == plan.copied.get(&key)
                && config::rows::group::find(&key).is_ok();
            match wanted.get(&key) {
                Some(value) if follows => {
                    plan.overrides.insert(key.clone(), value.clone());
                    plan.copied.insert(key, value.clone());
                }
                None if follows || !current.contains_key(&key) => {
                    plan.overrides.remove(&key);
                    plan.copied.remove(&key);
                }
                value if value != current.get(&key) => plan.local.push(key),
                _ => {}
            }
        }
        assert!(
            plan.local.iter().all(|key| plan.overrides.get(key) == current.get(key)),
            "local settings keep their values"
        );
        plan
    }

    fn apply_group(
        &self,
        mirror: &mut Mirror,
        id: &str,
        plan: GroupPlan,
        security: &SecurityConfig,
        records: &mut Vec<Record>,
    ) -> Result<(), Problem> {
        let resource = Resource::Group(id.into());
        if plan.overrides != *self.image.config(&resource) {
            let refused = |cause: &dyn std::fmt::Display| {
                Problem::new(
                    ProblemReason::GroupsNotCopied,
                    format_args!("its settings are not copied: {cause}"),
                )
            };
            self.check_group_rights(mirror, id, &plan, security)
                .map_err(|cause| refused(&cause))?;
            let configs =
                plan.overrides.into_iter().map(|(key, value)| (key, Some(value))).collect();
            let altered =
                self.configs.alter_configs(vec![AlterConfigs { resource, configs }], false);
            if let Some((_, Err(error))) = altered.reply.first() {
                return Err(refused(&format_args!(
                    "{error}; hint: give the setting a value on this cluster"
                )));
            }
            records.extend(self.configs.with_author(altered, mirror.author.as_ref()).records);
        }
        if plan.copied.is_empty() {
            mirror.history.group_settings.remove(id);
        } else {
            mirror.history.group_settings.insert(id.to_owned(), plan.copied);
        }
        if plan.local.is_empty() {
            return Ok(());
        }
        let cause = format!("this cluster keeps its own value of {}", plan.local.join(", "));
        Err(Problem::new(ProblemReason::ConflictingSettings, cause))
    }

    /// Whoever controls the source must gain nothing here that the mirror's author lacks.
    fn check_group_rights(
        &self,
        mirror: &Mirror,
        id: &str,
        plan: &GroupPlan,
        security: &SecurityConfig,
    ) -> Result<(), String> {
        let copied = &mirror.history.group_settings;
        if copied.len() >= GROUPS_MAX && !copied.contains_key(id) {
            return Err(format!("a mirror copies those of at most {GROUPS_MAX} groups"));
        }
        let context = (self.image, security);
        let allows = |operation| mirror.allows(context, operation, ResourceType::Group, id);
        if !allows(Operation::AlterConfigs) || !allows(Operation::Read) {
            return Err(
                "the user who defined the mirror needs Read and AlterConfigs on it".to_owned()
            );
        }
        let check_owner = |kind, name| {
            mirror
                .check_change(self.image, kind, name, Change::Adopt)
                .map_err(|refusal| refusal.to_string())
        };
        check_owner(ObjectKind::Group, id)?;
        let routes_letters =
            [DEAD_LETTER_TOPIC, DEAD_LETTER_COPY].iter().any(|key| plan.copied.contains_key(*key));
        match plan.overrides.get(DEAD_LETTER_TOPIC).map(|topic| topic.trim()) {
            Some(topic) if routes_letters && !topic.is_empty() => {
                if !mirror.may_write(context, topic) {
                    return Err(format!(
                        "the mirror may not write to the dead-letter topic {topic}"
                    ));
                }
                check_owner(ObjectKind::Topic, topic)
            }
            _ => Ok(()),
        }
    }
}

/// Returns the overrides that the mirror has not set, for the groups that it `follows`.
pub(super) fn local_group_settings(
    image: &Image,
    mirror: &Mirror,
    follows: impl Fn(&str) -> bool,
) -> BTreeMap<String, Properties> {
    let mut groups = BTreeMap::new();
    for resource in image.configured_resources() {
        let Resource::Group(id) = resource else { continue };
        let copied = mirror.history.group_settings.get(&**id);
        let mut local = Properties::clone(&image.config(resource));
        local.remove(ResetTokens::KEY);
        local.retain(|key, value| copied.and_then(|copied| copied.get(key)) != Some(value));
        if follows(id) && !local.is_empty() && groups.len() < GROUPS_MAX {
            groups.insert(id.to_string(), local);
        }
    }
    groups
}
