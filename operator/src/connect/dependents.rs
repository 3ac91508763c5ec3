//! The Topics and the User that are generated for a Connect. Performs no I/O.
//!
//! They are ordinary resources, so the rules for grants, limits and claims apply to them unchanged.

use std::collections::BTreeSet;

use crds::conditions::{self, ConditionStatus, READY, STALLED};
use crds::connect::{CONNECT_LABEL, ConnectReason};
use crds::listener::Listener;
use crds::security::AuthenticationType;
use crds::user::{AclOperation, AclResource, AclRule};
use crds::{Cluster, Connect, Key, Kind, Resource, ResourcePolicy as _};
use error_report::ErrorReport;
use serde_json::{Value, json};

use super::Problem;
use crate::platform::Resources;
use crate::tenancy::Scope;

/// Compaction ignores this, but a namespace's budget of retained bytes needs a value.
const NOMINAL_RETENTION: &str = "64Mi";
/// With the other rules, these fit in a User.
const SINK_GROUPS_MAX: usize = 800;

fn resource(connect: &Connect, kind: Kind, name: &str, mut spec: Value) -> Resource {
    let key = crds::resource::key(Kind::Connect, &connect.metadata);
    spec["clusterRef"] = json!(connect.spec.cluster_ref);
    let metadata =
        json!({ "name": name, "namespace": key.namespace, "labels": { CONNECT_LABEL: key.name } });
    let object = json!({ "apiVersion": crds::API_VERSION, "kind": kind.as_str(), "metadata": metadata, "spec": spec });
    Resource::from_json(kind, object).expect("it has the fields of its kind")
}

/// Whether `resource` was generated for the Connect with this key.
pub(crate) fn is_generated_for(resource: &Resource, connect: &Key) -> bool {
    resource.key().namespace == connect.namespace && generator(resource) == Some(&connect.name)
}

fn generator(resource: &Resource) -> Option<&String> {
    resource.meta().labels.as_ref()?.get(CONNECT_LABEL)
}

/// Returns the workers' three Topics. If the namespace declares one of the topics itself, that
/// resource is returned instead.
pub(crate) fn topics(connect: &Connect, resources: &Resources) -> Vec<Resource> {
    let names = connect.storage_topics();
    let topic = |(suffix, name, partitions): (&str, String, i32)| {
        // Existing topics keep their partitions, since keys would move. The order of configurations needs exactly one.
        let is_adopted = connect.spec.storage_topics.is_some() && partitions > 1;
        let spec = json!({
            "topicName": name,
            "partitions": (!is_adopted).then_some(partitions),
            "retention": { "bytes": NOMINAL_RETENTION },
            "config": { "cleanup.policy": "compact" },
            "deletionPolicy": "Retain",
        });
        let generated =
            resource(connect, Kind::Topic, &format!("{}-{suffix}", connect.object_name()), spec);
        let namespace = generated.key().namespace;
        let mut declared = resources.declaring(&generated.cluster_key(), Kind::Topic, &name);
        let own = declared.find(|it| generator(it).is_none() && it.key().namespace == namespace);
        match own {
            Some(own) if resources.get(&generated.key()).is_none() => own.clone(),
            Some(_) | None => generated,
        }
    };
    [("configs", names.configs, 1), ("offsets", names.offsets, 3), ("status", names.status, 3)]
        .map(topic)
        .into()
}

/// Whether a sink's group gets its own rule. In a rule, `*` would mean all groups.
fn needs_rule(connect: &Connect, cluster: &Cluster, group: &str) -> bool {
    let namespace = crds::resource::key(Kind::Connect, &connect.metadata).namespace;
    !group.starts_with(&format!("{}.", connect.group_id()))
        && group != "*"
        && (1..=255).contains(&group.len())
        // Any other name would make the User invalid.
        && !group.contains(crds::invisible::is_invisible)
        && Scope::for_namespace(&namespace, cluster).covers(group)
}

/// Returns the groups of sinks that get their own rules. None loses its rule while a Connector's status does not tell
/// its group, as after a restore.
pub(crate) fn sink_groups(
    connect: &Connect,
    cluster: &Cluster,
    resources: &Resources,
) -> BTreeSet<String> {
    let key = crds::resource::key(Kind::Connect, &connect.metadata);
    let mut groups = BTreeSet::new();
    let mut is_complete = true;
    for connector in resources.connectors(&key) {
        groups.extend(connector.status.as_ref().and_then(|status| status.group.clone()));
        is_complete &= connector.has_managed();
    }
    if !is_complete
        && let Some(Resource::User(user)) = resources.get(&user_key(connect)).map(AsRef::as_ref)
    {
        let generated = user.spec.acls.iter().filter(|rule| !connect.spec.acls.contains(rule));
        groups.extend(generated.filter_map(sink_group_of));
    }
    let groups = groups.into_iter();
    groups.filter(|group| needs_rule(connect, cluster, group)).take(SINK_GROUPS_MAX).collect()
}

/// Returns the group of a rule that [`user`] has made for a sink.
fn sink_group_of(rule: &AclRule) -> Option<String> {
    let is_for_sink = rule.resource == AclResource::Group
        && !(rule.prefix || rule.deny || rule.host.is_some())
        && rule.operations == [AclOperation::Read, AclOperation::Delete];
    if is_for_sink { rule.name.clone() } else { None }
}

pub(crate) fn user_key(connect: &Connect) -> Key {
    Key { name: connect.object_name(), ..crds::resource::key(Kind::User, &connect.metadata) }
}

/// Returns the generation of the workers' User that has been applied to the brokers.
pub(crate) fn applied_user(connect: &Connect, resources: &Resources) -> Option<i64> {
    conditions::get(resources.get(&user_key(connect))?.conditions(), READY)?.observed_generation
}

/// Whether the workers' User has yet to get its rule for a sink's group.
pub(crate) fn awaits_rule(
    connect: &Connect,
    cluster: &Cluster,
    resources: &Resources,
    group: &str,
) -> bool {
    let Some(Resource::User(user)) = resources.get(&user_key(connect)).map(AsRef::as_ref) else {
        return false;
    };
    let has_rule = user.spec.acls.iter().any(|rule| rule.name.as_deref() == Some(group));
    needs_rule(connect, cluster, group)
        && (!has_rule || applied_user(connect, resources) != user.metadata.generation)
}

/// Returns the workers' User, if the listener has a login.
pub(crate) fn user(
    connect: &Connect,
    listener: &Listener,
    sink_groups: &BTreeSet<String>,
) -> Option<Resource> {
    let type_ = match listener.authentication_type()? {
        AuthenticationType::Tls => "TLS",
        _ => "SCRAM",
    };
    let (id, topics, spec) = (connect.group_id(), connect.storage_topics(), &connect.spec);
    let rule = |resource: &str, name: &str, prefix: bool, operations: &[&str]| json!({ "resource": resource, "name": name, "prefix": prefix, "operations": operations });
    let mut acls: Vec<Value> = [topics.configs, topics.offsets, topics.status]
        .iter()
        .map(|name| rule("Topic", name, false, &["Read", "Write", "DescribeConfigs"]))
        .collect();
    acls.push(rule("Group", &id, false, &["Read"]));
    acls.push(rule("TransactionalId", &format!("connect-cluster-{id}"), false, &["Write"]));
    // Resetting a sink deletes its group.
    acls.push(rule("Group", &format!("{id}."), true, &["Read", "Delete"]));
    acls.extend(sink_groups.iter().map(|group| rule("Group", group, false, &["Read", "Delete"])));
    // Connect names the transactions of source tasks `GROUP-CONNECTOR-TASK`. Some sinks have their own.
    acls.extend(
        ['-', '.'].map(|it| rule("TransactionalId", &format!("{id}{it}"), true, &["Write"])),
    );
    acls.extend(spec.acls.iter().map(|it| json!(it)));
    let spec = json!({
        "authentication": { "type": type_ },
        "listener": listener.name,
        "producer": spec.producer,
        "consumer": spec.consumer,
        "quotas": spec.quotas,
        "acls": acls,
    });
    Some(resource(connect, Kind::User, &connect.object_name(), spec))
}

/// Returns why the stored version of `desired` is not ready, if it is not.
pub(crate) fn problem(desired: &Resource, resources: &Resources) -> Option<Problem> {
    let key = desired.key();
    let stored = resources.get(&key).map_or(&[][..], |it| it.conditions());
    let Some(ready) = conditions::get(stored, READY) else {
        return Some((ConnectReason::Starting, format!("waiting for {key}")));
    };
    if ready.status == ConditionStatus::True {
        return None;
    }
    let reason = match ready.reason.as_str() {
        "Conflict" => ConnectReason::Conflict,
        "NamespaceNotAllowed" => ConnectReason::NamespaceNotAllowed,
        "GrantExceeded" => ConnectReason::GrantExceeded,
        _ if conditions::get(stored, STALLED).is_some() => ConnectReason::InvalidSpec,
        _ => ConnectReason::Starting,
    };
    let message = match reason {
        ConnectReason::Conflict => {
            let hint = "create this Connect with another name, groupId or storageTopics";
            ErrorReport::from_wire(&ready.message).with_hint(hint).to_string()
        }
        _ => ready.message.clone(),
    };
    Some((reason, format!("{key}: {}: {message}", ready.reason)))
}
