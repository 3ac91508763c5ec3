//! Random resources, whose names overlap between the teams.

use crds::{Kind, Resource};
use serde_json::{Value, json};
use world::simulated::SeededRng;

pub(super) const PLATFORM_TEAM: &str = "kafka";
pub(super) const TEAMS: [&str; 2] = ["shop", "lab"];
pub(super) const TOPICS: [&str; 2] = ["app.a", "app.b"];
pub(super) const GROUPS: [&str; 2] = ["app.g", "app.h"];
pub(super) const SUBJECTS: [&str; 2] = ["app.a-value", "app.b-value"];
pub(super) const USERS: [&str; 2] = ["shop.app", "lab.app"];
/// A topic that nobody declares or deletes, so that groups always have an offset.
pub(super) const FEED: &str = "app.feed";
pub(super) const SINK_GROUP: &str = "consumer.override.group.id";

pub(super) fn pick<T: Clone>(rng: &mut SeededRng, values: &[T]) -> T {
    values[rng.index(values.len())].clone()
}

/// The `retention.ms` that a team's Topics may have. Nobody else uses that value.
pub(super) fn retention_ms(team: &str) -> i64 {
    if team == TEAMS[0] { 86_400_001 } else { 86_400_002 }
}

fn resource(kind: Kind, metadata: &Value, spec: &Value, status: &Value) -> Resource {
    let document = json!({ "apiVersion": crds::API_VERSION, "kind": kind.as_str(), "metadata": metadata, "spec": spec, "status": status });
    Resource::from_json(kind, document).unwrap()
}

/// The Cluster is paused, because the test runs its broker.
pub(super) fn cluster(is_protected: bool) -> Resource {
    let grants =
        TEAMS.map(|team| json!({ "name": team, "resources": ["app.*", format!("{team}.*")] }));
    let spec = json!({
        "replicas": 1, "storage": { "size": "1Gi" }, "paused": true, "deletionProtection": is_protected, "schemaRegistry": {},
        "listeners": [{ "name": "client", "port": 9093, "authentication": { "type": "SCRAM" } }],
        "allowedNamespaces": { "from": "Names", "names": TEAMS }, "authorization": { "namespaces": grants },
    });
    let status = json!({ "listeners": [{ "name": "client", "bootstrap": "broker:9093" }], "security": { "internal": "Plaintext", "authorization": true } });
    resource(
        Kind::Cluster,
        &json!({ "name": "shared", "namespace": PLATFORM_TEAM }),
        &spec,
        &status,
    )
}

/// A new kind does not compile until it is added here.
pub(super) fn random(kind: Kind, rng: &mut SeededRng) -> Resource {
    let team = pick(rng, &TEAMS);
    let mut metadata = json!({ "namespace": team });
    let protection = pick(rng, &[None, Some(true), Some(false)]);
    let token = rng.chance(1, 3).then(|| rng.index(1000).to_string());
    let (name, mut spec) = match kind {
        Kind::Cluster => return cluster(rng.chance(1, 3)),
        Kind::Topic => (
            pick(rng, &TOPICS),
            json!({
                "partitions": 1, "deletionProtection": protection, "protectFromClients": pick(rng, &[None, None, Some(true), Some(false)]),
                "deletionPolicy": pick(rng, &["Delete", "Delete", "Retain"]),
                "config": pick(rng, &[json!({}), json!({ "retention.ms": retention_ms(team).to_string() })]),
            }),
        ),
        Kind::ConsumerGroup => (
            pick(rng, &GROUPS),
            json!({
                "deletionProtection": protection, "deletionPolicy": pick(rng, &["DeleteGroup", "DeleteGroup", "Retain"]),
                "reset": token.map(|it| json!({ "token": it, "to": { "position": "Earliest" }, "topics": [{ "name": FEED }] })),
            }),
        ),
        Kind::Schema => (
            pick(rng, &SUBJECTS),
            json!({
                "schema": pick(rng, &["\"string\"", "[\"null\", \"string\"]"]), "deletionProtection": protection,
                "deletionPolicy": pick(rng, &["SoftDelete", "SoftDelete", "Retain"]),
            }),
        ),
        Kind::User => {
            let is_in_release = rng.chance(1, 3);
            if is_in_release {
                metadata = json!({ "namespace": PLATFORM_TEAM, "annotations": { operator::tenancy::HELM_RELEASE_ANNOTATION: "app" } });
            }
            let name = if is_in_release { pick(rng, &USERS) } else { "app" };
            (
                name,
                json!({ "authentication": { "type": "SCRAM" }, "producer": { "topics": [pick(rng, &TOPICS)] } }),
            )
        }
        Kind::Mirror => (
            "copy",
            json!({
                "source": { "bootstrap": "source:9092" }, "topics": [pick(rng, &[".*", TOPICS[0]])], "groups": [".*"],
                "adoptExisting": rng.chance(1, 2), "followLogStart": rng.chance(1, 2),
                "state": pick(rng, &["Mirroring", "Mirroring", "Mirroring", "Paused", "FailedOver"]),
            }),
        ),
        Kind::Connect => {
            let topics = json!({ "configs": pick(rng, &TOPICS), "offsets": format!("{team}.offsets"), "status": format!("{team}.status") });
            (
                "pipes",
                json!({ "storageTopics": rng.chance(1, 4).then_some(topics), "groupId": rng.chance(1, 6).then_some(GROUPS[0]) }),
            )
        }
        Kind::Connector => (
            "sink",
            json!({
                "connectRef": { "name": "pipes" }, "class": "Sink", "config": { "topics": FEED, SINK_GROUP: format!("{} ", pick(rng, &GROUPS)) },
                "reset": token.map(|it| json!({ "token": it })), "deletionPolicy": pick(rng, &["DeleteOffsets", "DeleteOffsets", "Retain"]),
            }),
        ),
    };
    if kind != Kind::Connector {
        spec["clusterRef"] = json!({ "name": "shared", "namespace": PLATFORM_TEAM });
    }
    if kind == Kind::Schema && team == TEAMS[1] {
        spec["subject"] = json!(format!(":.:{name}"));
    }
    metadata["name"] = json!(name);
    resource(kind, &metadata, &spec, &Value::Null)
}
