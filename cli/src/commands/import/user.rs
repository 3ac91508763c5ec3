//! Converts a KafkaUser to the spec of a User with the same principal.

use serde_json::{Value, json};

use super::null_if_empty;
use super::source::{Field, Source};

pub(super) fn convert(source: &Source) -> Result<Value, String> {
    let spec = source.spec();
    let (type_, username) = match spec.take("authentication.type").as_str() {
        Some("scram-sha-512") => ("SCRAM", None),
        Some("tls") => ("TLS", None),
        Some("tls-external") => ("External", Some(format!("CN={}", source.name()))),
        None => ("External", None),
        Some(other) => return Err(format!("the authentication type {other:?} is not supported")),
    };
    let password = spec.at("authentication.password.valueFrom.secretKeyRef");
    let password =
        null_if_empty(json!({ "name": password.take("name"), "key": password.take("key") }));
    spec.translate("authorization.type", &[("simple", ())]);
    let acls =
        spec.at("authorization.acls").children().iter().map(acl).collect::<Result<Value, _>>()?;
    let quotas = ["producerByteRate", "consumerByteRate", "requestPercentage"]
        .map(|key| (key, spec.at("quotas").take(key)));
    let secret = spec.at("template.secret.metadata");
    let secret =
        json!({ "labels": secret.take("labels"), "annotations": secret.take("annotations") });
    Ok(json!({
        "secretTemplate": null_if_empty(secret),
        "clusterRef": source.cluster_ref()?,
        "username": username,
        // Strimzi's Secret has the user's name, and stays in use until the applications have moved.
        "secretName": (type_ != "External").then(|| format!("{}-klamm", source.name())),
        "authentication": { "type": type_, "passwordSecretRef": password },
        "acls": null_if_empty(acls),
        "quotas": null_if_empty(quotas.into_iter().collect()),
    }))
}

/// An ACL that is not understood fails the whole User: it might have been a denial.
fn acl(rule: &Field<'_>) -> Result<Value, String> {
    let resources = [
        ("topic", "Topic"),
        ("group", "Group"),
        ("cluster", "Cluster"),
        ("transactionalId", "TransactionalId"),
    ];
    let unknown = |path: &str| format!("an ACL has the unknown {path} {}", rule.at(path).value);
    let resource =
        rule.translate("resource.type", &resources).ok_or_else(|| unknown("resource.type"))?;
    let flag = |path: &str, off: &str, on: &str| match rule.take(path) {
        value if value.is_null() || value == off => Ok(None),
        value if value == on => Ok(Some(true)),
        _ => Err(unknown(path)),
    };
    let operations = match rule.take("operations") {
        Value::Null => json!([rule.take("operation")]),
        operations => operations,
    };
    Ok(json!({
        "resource": resource,
        "name": (resource != "Cluster").then(|| rule.take("resource.name")),
        "prefix": flag("resource.patternType", "literal", "prefix")?,
        "deny": flag("type", "allow", "deny")?,
        "host": rule.take("host"),
        "operations": operations,
    }))
}
