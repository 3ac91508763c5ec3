//! A namespace's budget of topics, partitions and retained bytes.
//!
//! Topics that exist on the brokers count first, so a topic that outlives its resource still uses
//! the budget. The rest is allocated to the namespace's Topic resources, oldest first. Every
//! reconciliation computes the same result, so no lock is needed.

use std::collections::BTreeMap;

use crds::resource::cluster_key;
use crds::security::{NamespaceGrant, NamespaceLimits};
use crds::topic::ConfigPolicy;
use crds::{Key, Kind, Resource, Topic};

use super::{Scope, claim};
use crate::kafka::TopicSize;
use crate::platform::Resources;

const RETENTION_BYTES: &str = "retention.bytes";

/// The budget that applies to one Topic.
pub(crate) struct Budget<'a> {
    resources: &'a Resources,
    cluster: Key,
    grant: &'a NamespaceGrant,
    limits: &'a NamespaceLimits,
}

/// Topics, partitions and retained bytes.
type Amounts = [i64; 3];
const UNITS: [&str; 3] = ["topics", "partitions", "retained bytes"];

impl<'a> Budget<'a> {
    /// Returns the budget of the Topic's namespace, or `None` if it has no limits.
    pub(crate) fn for_topic(topic: &Topic, resources: &'a Resources) -> Option<Self> {
        let cluster = cluster_key(&topic.spec.cluster_ref, &topic.metadata);
        let namespace = crds::resource::key(Kind::Topic, &topic.metadata).namespace;
        let Scope::Granted(Some(grant)) =
            Scope::for_namespace(&namespace, resources.cluster(&cluster)?)
        else {
            return None;
        };
        Some(Self { resources, cluster, grant, limits: grant.limits.as_ref()? })
    }

    /// Whether an existing topic uses this budget: the grant covers it, and no other namespace manages it.
    pub(crate) fn counts(&self, topic: &str) -> bool {
        let is_foreign = |it: &Resource| {
            it.key().namespace != self.grant.name && claim::is_held(it) && self.is_admitted(it)
        };
        self.grant.covers(topic, false, false)
            && !crds::topic::INTERNAL_TOPICS.contains(&topic)
            && !self.resources.declaring(&self.cluster, Kind::Topic, topic).any(is_foreign)
    }

    /// Checks that the spec of `topic` fits in the budget. `existing` has the topics that
    /// [count](Self::counts). A topic that is `returning` from its deletion counts with that size, if it is larger.
    pub(crate) fn check(
        &self,
        topic: &Topic,
        existing: &BTreeMap<String, TopicSize>,
        returning: Option<TopicSize>,
    ) -> Result<(), String> {
        let topics = self.resources.in_cluster(&self.cluster).filter(|(key, resource)| {
            key.kind == Kind::Topic
                && key.namespace == self.grant.name
                && resource.meta().deletion_timestamp.is_none()
                && self.is_admitted(resource)
        });
        let mut topics: Vec<_> = topics.collect();
        topics.sort_by_key(|(key, resource)| (claim::created_ms(resource), *key));
        let mut used = existing.values().map(amounts).fold([0; 3], add);
        for (_, resource) in topics {
            let Resource::Topic(other) = resource.as_ref() else { continue };
            let current = existing.get(&other.topic_name());
            if other.metadata.name == topic.metadata.name {
                return self.grow(used, other, current, returning).map(drop);
            }
            if !other.spec.paused
                && let Ok(grown) = self.grow(used, other, current, None)
            {
                used = grown;
            }
        }
        Ok(())
    }

    /// Deleted topics have a second budget of the same size. A team can therefore re-create all its topics,
    /// but cannot fill the cluster by doing that repeatedly.
    pub(crate) fn check_kept(&self, kept: &[(String, TopicSize)]) -> Result<(), String> {
        let counted = kept.iter().filter(|(name, _)| self.counts(name));
        let used = counted.map(|(_, size)| amounts(size)).fold([0; 3], add);
        for ((unit, used), limit) in UNITS.into_iter().zip(used).zip(self.amounts_max()) {
            if let Some(limit) = limit.filter(|it| used > *it) {
                return Err(format!(
                    "namespace {} may keep {limit} {unit} after their deletion, and it has {used}; hint: wait until they \
                     are purged, or use `klamm topic purge`",
                    self.grant.name
                ));
            }
        }
        Ok(())
    }

    fn amounts_max(&self) -> [Option<i64>; 3] {
        // A limit that is too large to parse counts as unlimited.
        let bytes = self.limits.retained_bytes.as_ref().map(|it| it.bytes().unwrap_or(i64::MAX));
        [self.limits.topics, self.limits.partitions, bytes]
    }

    fn is_admitted(&self, resource: &Resource) -> bool {
        super::admit(resource, self.resources).is_ok()
    }

    /// Returns the usage after the spec of `topic` is applied. Only an amount that grows can exceed
    /// its limit.
    fn grow(
        &self,
        used: Amounts,
        topic: &Topic,
        current: Option<&TopicSize>,
        returning: Option<TopicSize>,
    ) -> Result<Amounts, String> {
        let namespace = &self.grant.name;
        let limits @ [_, _, bytes] = self.amounts_max();
        let missing = |field: &str| {
            format!("namespace {namespace} has limits on its topics; hint: set spec.{field}")
        };
        if bytes.is_some() && returning.is_some_and(|it| it.retention_bytes.is_none()) {
            return Err(format!(
                "namespace {namespace} has limits on its topics, and the deleted topic has no retention.bytes; hint: ask \
                 the Cluster's team to undelete it"
            ));
        }
        let base = returning.as_ref().or(current);
        let partitions = match topic.spec.partitions.max(base.map(|it| it.partitions)) {
            Some(partitions) => partitions,
            None if limits[1..].iter().any(Option::is_some) => return Err(missing("partitions")),
            None => 0,
        };
        let returning_bytes = returning.and_then(|it| it.retention_bytes).unwrap_or(0);
        let retention_bytes = retention_bytes(topic, base).map(|it| it.max(returning_bytes));
        let desired = TopicSize { partitions, retention_bytes };
        if bytes.is_some() && desired.retention_bytes.is_none() && current != Some(&desired) {
            return Err(missing("retention.bytes, and leave it out of unmanagedConfig"));
        }
        let (before, after) = (current.map_or([0; 3], amounts), amounts(&desired));
        let growth = [0, 1, 2].map(|index| (after[index] - before[index]).max(0));
        let total = add(used, growth);
        for (index, unit) in UNITS.into_iter().enumerate() {
            if let Some(limit) = limits[index].filter(|it| growth[index] > 0 && total[index] > *it)
            {
                return Err(format!(
                    "namespace {namespace} may have {limit} {unit}: it has {}, and this topic \
                     needs {} more; hint: ask for a higher limit in the Cluster's \
                     spec.authorization.namespaces",
                    used[index], growth[index]
                ));
            }
        }
        Ok(total)
    }
}

/// Returns a topic's `retention.bytes` after its spec is applied; `None` if it is unlimited or the
/// broker default.
fn retention_bytes(topic: &Topic, current: Option<&TopicSize>) -> Option<i64> {
    let settings = crate::topic_settings::settings(&topic.spec).unwrap_or_default();
    let is_reset = topic.spec.config_policy == ConfigPolicy::Strict
        && !topic.spec.unmanaged_config.iter().any(|it| it == RETENTION_BYTES);
    match settings.get(RETENTION_BYTES) {
        Some(declared) => declared.parse().ok().filter(|bytes| *bytes >= 0),
        None if is_reset => None,
        None => current?.retention_bytes,
    }
}

fn amounts(size: &TopicSize) -> Amounts {
    let partitions = i64::from(size.partitions);
    [1, partitions, partitions.saturating_mul(size.retention_bytes.unwrap_or(0))]
}

fn add(one: Amounts, other: Amounts) -> Amounts {
    [0, 1, 2].map(|index| one[index].saturating_add(other[index]))
}
