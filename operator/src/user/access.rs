//! The ACLs and quotas that a User gets. Performs no I/O.

use std::collections::{BTreeMap, BTreeSet};

use crds::security::NamespaceGrant;
use crds::user::{AclOperation, AclResource, Quotas, UserReason, UserSpec};

use super::Problem;
use crate::security::principal::QUOTA_KEYS;

/// One ACL of the User's principal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Acl {
    pub(super) resource: AclResource,
    pub(super) name: String,
    pub(super) is_prefix: bool,
    pub(super) operation: AclOperation,
    pub(super) is_denied: bool,
    pub(super) host: String,
}

/// The ACLs and quotas of a principal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Access {
    pub(super) acls: BTreeSet<Acl>,
    pub(super) quotas: BTreeMap<&'static str, i64>,
    /// The reason why this is less than the spec requests. The rest is applied regardless, so that
    /// no spec can keep permissions that the Cluster has withdrawn.
    pub(crate) problem: Option<Problem>,
}

impl Access {
    pub(super) fn from_spec(spec: &UserSpec, grant: Option<&NamespaceGrant>) -> Self {
        let mut access =
            Self { acls: acls(spec), quotas: quotas(spec.quotas.as_ref()), problem: None };
        let Some(grant) = grant else { return access };
        if grant.limits.is_some() {
            access.acls = access.acls.into_iter().flat_map(split_all).collect();
        }
        let mut excess = Vec::new();
        access.acls.retain(|acl| {
            let is_permitted = is_permitted(acl, grant);
            if !is_permitted {
                let star = if acl.is_prefix { "*" } else { "" };
                excess
                    .push(format!("{:?} on {:?} {}{star}", acl.operation, acl.resource, acl.name));
            }
            is_permitted
        });
        for (key, limit) in quotas(grant.quotas.as_ref()) {
            let value = access.quotas.entry(key).or_insert(limit);
            if *value > limit {
                *value = limit;
                excess.push(format!("{key} above {limit}"));
            }
        }
        excess.truncate(5);
        access.problem = (!excess.is_empty()).then(|| {
            let hint = "see the Cluster's spec.authorization.namespaces";
            let message = format!(
                "namespace {} may not grant {}; hint: {hint}",
                grant.name,
                excess.join(", ")
            );
            Problem::new(UserReason::GrantExceeded, message)
        });
        access
    }
}

fn acls(spec: &UserSpec) -> BTreeSet<Acl> {
    let mut acls = BTreeSet::new();
    let mut allow = |resource, patterns: &[String], operation| {
        for pattern in patterns {
            // A lone `*` is Kafka's literal wildcard.
            let prefix = pattern.strip_suffix('*').filter(|prefix| !prefix.is_empty());
            acls.extend([operation, AclOperation::Describe].map(|operation| Acl {
                resource,
                name: prefix.unwrap_or(pattern).to_owned(),
                is_prefix: prefix.is_some(),
                operation,
                is_denied: false,
                host: "*".to_owned(),
            }));
        }
    };
    if let Some(producer) = &spec.producer {
        allow(AclResource::Topic, &producer.topics, AclOperation::Write);
        allow(AclResource::TransactionalId, &producer.transactional_ids, AclOperation::Write);
    }
    if let Some(consumer) = &spec.consumer {
        allow(AclResource::Topic, &consumer.topics, AclOperation::Read);
        allow(AclResource::Group, &consumer.groups, AclOperation::Read);
    }
    for rule in &spec.acls {
        acls.extend(rule.operations.iter().map(|operation| Acl {
            resource: rule.resource,
            name: rule.name.as_deref().unwrap_or("kafka-cluster").to_owned(),
            is_prefix: rule.prefix && rule.resource != AclResource::Cluster,
            operation: *operation,
            is_denied: rule.deny,
            host: rule.host.as_deref().unwrap_or("*").to_owned(),
        }));
    }
    acls
}

/// Rates are clamped to what brokers accept, so that an extreme value cannot leave a User without its quota.
fn quotas(quotas: Option<&Quotas>) -> BTreeMap<&'static str, i64> {
    const RATE_MAX: i64 = 1 << 53;
    let Some(quotas) = quotas else { return BTreeMap::new() };
    let [produce, fetch] = [&quotas.producer_byte_rate, &quotas.consumer_byte_rate]
        .map(|rate| Some(rate.as_ref()?.bytes().unwrap_or(RATE_MAX).clamp(1, RATE_MAX)));
    let values = [produce, fetch, quotas.request_percentage.map(i64::from)];
    QUOTA_KEYS.into_iter().zip(values).filter_map(|(key, value)| Some((key, value?))).collect()
}

fn is_permitted(acl: &Acl, grant: &NamespaceGrant) -> bool {
    use AclOperation::{Alter, AlterConfigs, Create, Describe, DescribeConfigs, Read};
    let is_topic = acl.resource == AclResource::Topic;
    let is_read = is_topic && matches!(acl.operation, Read | Describe | DescribeConfigs);
    let evades_limits = grant.limits.is_some()
        && is_topic
        && matches!(acl.operation, Create | Alter | AlterConfigs);
    // Kafka Connect derives this transactional id from its group, and it cannot be configured.
    let is_transactional_id = acl.resource == AclResource::TransactionalId && !acl.is_prefix;
    let connect_group =
        if is_transactional_id { acl.name.strip_prefix("connect-cluster-") } else { None };
    acl.is_denied
        || connect_group.is_some_and(|group| grant.covers(group, false, false))
        || (acl.resource != AclResource::Cluster
            && !evades_limits
            && grant.covers(&acl.name, acl.is_prefix, is_read))
}

/// Splits `All` on a topic into its operations, so that those which cannot evade a namespace's limits stay in effect.
fn split_all(acl: Acl) -> Vec<Acl> {
    use AclOperation as Op;
    if acl.resource != AclResource::Topic || acl.operation != Op::All || acl.is_denied {
        return vec![acl];
    }
    let operations = [
        Op::Read,
        Op::Write,
        Op::Create,
        Op::Delete,
        Op::Alter,
        Op::Describe,
        Op::DescribeConfigs,
        Op::AlterConfigs,
    ];
    operations.map(|operation| Acl { operation, ..acl.clone() }).into()
}
