//! The part of a status that cannot be observed again. The brokers keep a copy with the object's owner, so that a
//! restored resource continues where it was. Performs no I/O.

use client::admin::protection::Ownership;
use crds::Resource;
use crds::conditions::{RECORDS_KEPT, RECORDS_LOST};
use serde_json::{Map, Value, json};

/// The fields of a Topic's status that are kept. The last ones are dropped if they exceed the size limit.
const TOPIC_FIELDS: [&str; 7] =
    ["topicId", "clusterId", "createdBy", "conditions", "drift", "leftoverConfig", "managedConfig"];

/// Returns what the brokers are to keep. A resource that is being deleted leaves nothing to its successor.
pub(super) fn of(resource: &Resource) -> Option<String> {
    if is_blank(resource) || resource.meta().deletion_timestamp.is_some() {
        return None;
    }
    let mut status = resource.status_json();
    let fields: &[&str] = match resource {
        Resource::Topic(_) => {
            let lasting = resource.conditions().iter();
            let lasting = lasting.filter(|it| [RECORDS_LOST, RECORDS_KEPT].contains(&&*it.type_));
            let lasting: Vec<_> = lasting.collect();
            status["conditions"] = if lasting.is_empty() { Value::Null } else { json!(lasting) };
            &TOPIC_FIELDS
        }
        Resource::ConsumerGroup(_) => {
            // Any state says that the group is managed, and the real one changes too often.
            status["state"] = json!("NotFound");
            &["state", "queue"]
        }
        Resource::User(_) => &["principal"],
        Resource::Schema(_) => &["id", "version"],
        Resource::Cluster(_)
        | Resource::Mirror(_)
        | Resource::Connect(_)
        | Resource::Connector(_) => {
            return None;
        }
    };
    let text = |count: usize| {
        let present = fields[..count].iter().filter(|it| !status[**it].is_null());
        let kept: Map<_, _> = present.map(|it| ((*it).to_owned(), status[*it].clone())).collect();
        Value::Object(kept).to_string()
    };
    (1..=fields.len()).rev().map(text).find(|it| it.len() <= Ownership::MEMORY_BYTES_MAX)
}

/// Returns the resource with `memory` in its status, if that was lost.
pub(super) fn restore(resource: &Resource, memory: &str) -> Option<Resource> {
    let is_revoked =
        matches!(resource, Resource::User(it) if it.status.as_ref().is_some_and(|it| it.revoked));
    if is_revoked || !is_blank(resource) {
        return None;
    }
    let mut value = resource.to_json();
    for (field, kept) in serde_json::from_str::<Map<String, Value>>(memory).ok()? {
        value["status"][field] = kept;
    }
    // Without this, the status would get the default generation, which marks it as absent. No spec has generation 0.
    value["status"]["observedGeneration"] = json!(0);
    Resource::from_json(resource.kind(), value).ok().filter(|it| !is_blank(it))
}

/// Whether the status shows no sign that the resource has ever managed its object.
fn is_blank(resource: &Resource) -> bool {
    // A Topic gives up the ID of a deleted topic, but keeps that of the cluster.
    let had_topic = matches!(resource, Resource::Topic(it) if it.status.as_ref().is_some_and(|it| it.cluster_id.is_some()));
    !had_topic && !resource.policy().has_managed()
}
