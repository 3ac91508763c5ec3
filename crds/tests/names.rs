//! Checks that the table of name fields is complete, and which names a namespace grant covers.

use std::collections::BTreeSet;

use crds::names::{EACH, FIELDS};
use crds::security::NamespaceGrant;
use serde_json::{Value, json};

/// Text fields that name nothing in the cluster, or only objects in the resource's own namespace.
const OTHER_TEXT: &[&str] = &[
    // These become a User and Topics, which are checked like any others.
    "Connect spec.acls[].host",
    "Connect spec.acls[].name",
    "Connect spec.consumer.groups[]",
    "Connect spec.consumer.topics[]",
    "Connect spec.producer.topics[]",
    "Connect spec.producer.transactionalIds[]",
    "Connect spec.storageTopics.configs",
    "Connect spec.storageTopics.offsets",
    "Connect spec.storageTopics.status",
    "Connect spec.image",
    "Connect spec.listener",
    "Connect spec.plugins[].image",
    "Connect spec.plugins[].localPath",
    "Connect spec.plugins[].name",
    "Connect spec.plugins[].path",
    "Connect spec.secrets[]",
    "Connector spec.autoRestart.maxBackoff",
    "Connector spec.class",
    "Connector spec.connectorName",
    "Connector spec.stallAfter",
    "Connector spec.connectRef.name",
    "Connector spec.reset.token",
    "ConsumerGroup spec.lag.stallAfter",
    "ConsumerGroup spec.queue.delay",
    "ConsumerGroup spec.queue.lockDuration",
    "ConsumerGroup spec.queue.retry.after",
    "ConsumerGroup spec.queue.retry.max",
    "ConsumerGroup spec.reset.deadline",
    "ConsumerGroup spec.reset.to.ago",
    "ConsumerGroup spec.reset.to.snapshot",
    "ConsumerGroup spec.reset.to.timestamp",
    "ConsumerGroup spec.reset.token",
    // The brokers limit what these patterns match to the namespace's grant.
    "Mirror spec.cutOver.groups[]",
    "Mirror spec.cutOver.topics[]",
    "Mirror spec.excludeTopics[]",
    "Mirror spec.groups[]",
    "Mirror spec.topics[]",
    "Mirror spec.source.bootstrap",
    "Mirror spec.source.schemaRegistry",
    "Mirror spec.source.secretName",
    "Schema spec.references[].name",
    "Schema spec.schema",
    "Topic spec.leaderRack",
    "Topic spec.tiering.localTime",
    "Topic spec.unmanagedConfig[]",
    "User spec.acls[].host",
    "User spec.authentication.passwordSecretRef.key",
    "User spec.authentication.passwordSecretRef.name",
    "User spec.authentication.rotation",
    "User spec.authentication.serviceAccountName",
    "User spec.listener",
    "User spec.mountPath",
    "User spec.secretName",
    // It is prefixed with the namespace.
    "User spec.username",
];

fn text_fields(schema: &Value, path: &str, fields: &mut BTreeSet<String>) {
    if schema["type"] == "string" && schema["enum"].is_null() {
        fields.insert(path.to_owned());
    }
    if let Some(items) = schema.get("items") {
        text_fields(items, &format!("{path}{EACH}"), fields);
    }
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        if name != "clusterRef" && name != "template" {
            text_fields(field, &format!("{path}.{name}"), fields);
        }
    }
}

#[test]
fn every_text_field_is_classified() {
    let mut fields = BTreeSet::new();
    for crd in crds::yaml::definitions() {
        let kind = crd["spec"]["names"]["kind"].as_str().expect("a kind");
        let spec = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];
        if kind != "Cluster" {
            text_fields(spec, &format!("{kind} spec"), &mut fields);
        }
    }
    // The operator's tests compare the entries for `config` with the topic settings.
    let names = FIELDS.iter().filter(|it| it.path[0] != "config");
    let mut classified: BTreeSet<String> =
        names.map(|it| format!("{} {}", it.kind, it.display_path())).collect();
    classified.extend(OTHER_TEXT.iter().map(ToString::to_string));
    assert_eq!(
        fields, classified,
        "add a field that names something to crds::names::FIELDS, and any other to OTHER_TEXT"
    );
}

#[test]
fn a_subject_has_the_permissions_of_its_topic() {
    let grant =
        json!({ "name": "shop", "resources": ["shop.*", "orders"], "readTopics": ["prices"] });
    let grant: NamespaceGrant = serde_json::from_value(grant).expect("a grant");
    for (path, name, is_granted) in [
        ("spec.subject", "orders-value", true),
        ("spec.subject", "orders-key", true),
        ("spec.subject", "shop/common.proto", true),
        ("spec.subject", "orders-value-value", false),
        ("spec.subject", "orders*", false),
        ("spec.subject", ":.test:orders-value", true),
        ("spec.subject", ":.orders:prices-value", false),
        ("spec.validation.valueSubject", ":.test:shop.*", true),
        ("spec.validation.valueSubject", ":.shop.a:*", false),
        ("spec.subject", "prices-value", false),
        ("spec.references[].subject", "prices-value", true),
        ("spec.validation.valueSubject", "shop.events.*", true),
        ("spec.validation.valueSubject", "shop*", false),
        ("spec.validation.valueSubject", "orders*", false),
        ("spec.validation.valueSubject", "*", false),
        ("spec.reset.topics[].name", "prices", true),
        ("spec.queue.deadLetterTopic", "prices", false),
        ("spec.groupId", "prices", false),
    ] {
        let field = FIELDS.iter().find(|it| it.display_path() == path).expect("a field");
        assert_eq!(field.is_granted(&grant, name), is_granted, "{path}: {name}");
    }
}
