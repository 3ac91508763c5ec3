//! Converts a KafkaMirrorMaker2 to a Mirror, if it copies one cluster without renaming topics.

use serde_json::{Value, json};

use super::connect::cluster_ref;
use super::null_if_empty;
use super::source::{Field, Source};

pub(super) fn convert(source: &Source, name: Option<&str>) -> Result<Value, String> {
    let spec = source.spec();
    let mirrors = spec.at("mirrors").children();
    let [mirror] = &mirrors[..] else {
        return Err("a Mirror has one source, but this has several flows or none".to_owned());
    };
    let (copier, checkpoints) =
        (mirror.at("sourceConnector.config"), mirror.at("checkpointConnector.config"));
    let policy = copier.child("replication.policy.class").take_all();
    if !policy.as_str().is_some_and(|it| it.ends_with(".IdentityReplicationPolicy")) {
        return Err("it renames topics, and a Mirror keeps their names".to_owned());
    }
    if !copier.child("transforms").value.is_null() {
        return Err("it transforms records, and a Mirror copies them unchanged".to_owned());
    }
    checkpoints.child("replication.policy.class").take_all();
    // Strimzi's v1 API has the clusters in place, and v1beta2 refers to them by alias.
    let by_alias = |field: &str| {
        let alias = mirror.take(field);
        spec.at("clusters").children().into_iter().find(|it| it.at("alias").value == &alias)
    };
    let from = by_alias("sourceCluster").unwrap_or_else(|| mirror.at("source"));
    let to = by_alias("targetCluster").unwrap_or_else(|| spec.at("target"));
    for field in [
        from.at("alias"),
        to.at("alias"),
        to.at("tls"),
        to.at("authentication"),
        spec.at("connectCluster"),
    ] {
        field.take_all();
    }
    let secured: Vec<_> = [from.at("tls"), from.at("authentication")]
        .into_iter()
        .filter(|it| !it.value.is_null())
        .collect();
    let secret = format!("{}-source", source.name());
    for field in &secured {
        field.note(format!(
            "put these settings in the Secret {secret}, as the guide to mirrors describes"
        ));
    }
    let copies_groups =
        crds::scalar::to_text(checkpoints.child("sync.group.offsets.enabled").take_all()) == "true";
    // A connector's own setting overrides the field.
    let either = |config: &Field<'_>, key: &str, field: &str| {
        let (own, field) = (config.child(key), mirror.at(field));
        [own.take_all(), field.take_all()].into_iter().find(|it| !it.is_null()).unwrap_or_default()
    };
    for field in [mirror.at("groupsExcludePattern"), checkpoints.child("groups.exclude")] {
        if copies_groups && !field.value.is_null() {
            field.note("a Mirror has no exclusions for groups; narrow spec.groups instead");
        }
    }
    let state = mirror.translate(
        "sourceConnector.state",
        &[("running", "Mirroring"), ("paused", "Paused"), ("stopped", "Paused")],
    );
    let state = if spec.take("replicas") == 0 { Some("Paused") } else { state };
    mirror.at("sourceConnector.tasksMax").take_all();
    copier
        .child("replication.policy.class")
        .note("a Mirror keeps offsets, so its topics must be absent or empty in the target");
    Ok(json!({
        "clusterRef": cluster_ref(&to.at("bootstrapServers"), name)?,
        "source": { "bootstrap": from.take("bootstrapServers"), "secretName": (!secured.is_empty()).then_some(secret) },
        "topics": patterns(&either(&copier, "topics", "topicsPattern"), ".*"),
        "excludeTopics": patterns(&either(&copier, "topics.exclude", "topicsExcludePattern"), r".*[\-\.]internal,.*\.replica"),
        "groups": copies_groups.then(|| patterns(&either(&checkpoints, "groups", "groupsPattern"), ".*")),
        "state": state,
    }))
}

/// MirrorMaker splits its patterns at every comma.
fn patterns(list: &Value, default: &str) -> Value {
    null_if_empty(
        list.as_str()
            .unwrap_or(default)
            .split(',')
            .map(str::trim)
            .filter(|it| !it.is_empty())
            .collect(),
    )
}
