//! The configuration that is sent to the workers, and their verdict on it. Performs no I/O.

use crds::{Connect, Connector, Resource};
use serde_json::Value;

use crate::platform::Resources;
use crate::security::secret::Data;

/// The token of the last reset. It is stored with the connector, so that losing the resource's status
/// cannot repeat a reset.
pub(super) const RESET_KEY: &str = "klamm.reset.token";
const GROUP_KEY: &str = "consumer.override.group.id";
const ICEBERG_GROUP_KEY: &str = "iceberg.connect.group-id";
/// The settings that have their own fields.
const FIELDS: [(&str, &str); 4] = [
    ("name", "metadata.name"),
    ("connector.class", "spec.class"),
    ("tasks.max", "spec.tasks"),
    (RESET_KEY, "spec.reset"),
];

pub(super) fn check(connector: &Connector) -> Result<(), String> {
    match FIELDS.iter().find(|(key, _)| connector.spec.config.contains_key(*key)) {
        Some((key, field)) => {
            Err(format!("spec.config[{key:?}]: the operator sets this; hint: use {field}"))
        }
        None => Ok(()),
    }
}

/// Returns a sink's consumer group. Connect's default, `connect-NAME`, would be shared with the sinks of
/// other workers.
pub(crate) fn sink_group(connector: &Connector, connect: &Connect) -> Option<String> {
    let (config, name) = (&connector.spec.config, connector.metadata.name.as_deref()?);
    let default = || format!("{}.{name}", connect.group_id());
    (config.contains_key("topics") || config.contains_key("topics.regex"))
        .then(|| config.get(GROUP_KEY).map_or_else(default, |it| trimmed(it)))
}

/// Returns a setting as Kafka's Java client reads it.
fn trimmed(value: &str) -> String {
    value.trim_matches(|it| it <= ' ').to_owned()
}

/// Returns the consumer group in the configuration that the workers have, if it is that of a sink.
pub(super) fn running_group(config: &Value) -> Option<String> {
    config.get("topics").or(config.get("topics.regex"))?;
    let default = || Some(format!("connect-{}", config["name"].as_str()?));
    config[GROUP_KEY].as_str().map(trimmed).or_else(default)
}

/// Refuses the newer of two sinks with one group, because each would get only part of the records.
pub(crate) fn check_group(
    connector: &Connector,
    connect: &Connect,
    resources: &Resources,
) -> Result<(), String> {
    let Some(group) = sink_group(connector, connect) else { return Ok(()) };
    let age = |it: &Connector| (it.metadata.creation_timestamp.clone(), it.metadata.name.clone());
    let parent = connector.connect_key();
    let mut others = resources.in_cluster(&parent);
    let owner = others.find(|(_, other)| match &***other {
        Resource::Connector(other) => {
            age(other) < age(connector) && sink_group(other, connect).as_ref() == Some(&group)
        }
        _ => false,
    });
    owner.map_or(Ok(()), |(key, _)| {
        Err(format!(
            "spec.config[{GROUP_KEY:?}]: {key} uses the group {group:?}, and each sink would get only \
             part of the records; hint: give each sink its own group"
        ))
    })
}

/// Completes `config`, which is `spec.config` with its references expanded. `last_reset` is the token in the workers.
pub(super) fn complete(
    mut config: Data,
    connector: &Connector,
    connect: &Connect,
    last_reset: Option<&String>,
) -> Data {
    let (name, spec) = (connector.metadata.name.clone().unwrap_or_default(), &connector.spec);
    if let Some(group) = sink_group(connector, connect) {
        let group = config.entry(GROUP_KEY.to_owned()).or_insert(group).clone();
        // Iceberg's sink elects its committer from that group, and commits nothing if it assumes the default.
        if spec.class.contains("IcebergSink") {
            config.entry(ICEBERG_GROUP_KEY.to_owned()).or_insert(group);
        }
    }
    config.insert("connector.class".to_owned(), spec.class.clone());
    config.insert("tasks.max".to_owned(), spec.tasks.to_string());
    config.insert("name".to_owned(), name);
    let token = spec.reset.as_ref().map(|it| &it.token).or(last_reset);
    config.extend(token.map(|it| (RESET_KEY.to_owned(), it.clone())));
    config
}

/// Returns the errors in a validation response, each with its field.
pub(super) fn validation_errors(response: &Value) -> Vec<String> {
    let values = response["configs"].as_array().into_iter().flatten().map(|it| &it["value"]);
    let describe = |value: &Value| {
        let (key, error) = (value["name"].as_str()?, value["errors"][0].as_str()?);
        Some(match FIELDS.iter().find(|(it, _)| *it == key) {
            Some((_, field)) => format!("{field}: {error}"),
            None => format!("spec.config[{key:?}]: {error}"),
        })
    };
    let mut errors: Vec<String> = values.filter_map(describe).collect();
    errors.sort();
    errors.dedup();
    errors
}
