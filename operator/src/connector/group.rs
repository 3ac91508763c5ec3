//! Chooses a sink's consumer group, which holds its position. Performs no I/O.
//!
//! Only the spec changes the group of an existing sink.

use crds::{Connect, Connector, Kind};

use crate::connect::api::ConnectorType;
use crate::platform::Resources;
use crate::security::secret::Data;

pub(super) const GROUP_KEY: &str = "consumer.override.group.id";
/// Iceberg's sink elects its committer from this group, and commits nothing if it is not the sink's.
const ICEBERG_GROUP_KEY: &str = "iceberg.connect.group-id";
const POLICY_KEY: &str = "connector.client.config.override.policy";
/// What fits in the status.
const GROUP_CHARS_MAX: usize = 1024;

/// The group of a sink without an override. Sinks of the same name in other workers share it.
pub(super) fn connect_default(connector: &str) -> String {
    format!("connect-{connector}")
}

fn for_new_sink(connector: &Connector, connect: &Connect) -> String {
    if let Some(group) = connector.status.as_ref().and_then(|status| status.group.clone()) {
        return group;
    }
    let settings = &connect.spec.config;
    let policy = settings
        .get(POLICY_KEY)
        .and_then(|policy| policy.trim().rsplit('.').next())
        .unwrap_or("All");
    let allowed = settings.get("connector.client.config.override.allowlist");
    let may_override = match policy.trim_end_matches("ConnectorClientConfigOverridePolicy") {
        "None" | "Principal" => false,
        "Allowlist" => {
            allowed.is_some_and(|keys| keys.split(',').any(|key| key.trim() == "group.id"))
        }
        _ => true,
    };
    let name = connector.connector_name();
    if may_override { format!("{}.{name}", connect.group_id()) } else { connect_default(name) }
}

fn is_sink(config: &Data, type_: ConnectorType) -> bool {
    type_ != ConnectorType::Source
        && (config.contains_key("topics") || config.contains_key("topics.regex"))
}

/// Returns the override as Kafka's Java client reads it.
fn overridden(config: &Data) -> Option<String> {
    Some(
        config
            .get(GROUP_KEY)?
            .trim_matches(|character| character <= ' ')
            .chars()
            .take(GROUP_CHARS_MAX)
            .collect(),
    )
}

/// Returns the group that workers use with this configuration, if it is that of a sink.
pub(super) fn in_effect(config: &Data, connector: &str, type_: ConnectorType) -> Option<String> {
    is_sink(config, type_).then(|| overridden(config).unwrap_or_else(|| connect_default(connector)))
}

/// Returns a sink's group, as far as its resource tells.
pub(crate) fn sink_group(connector: &Connector, connect: &Connect) -> Option<String> {
    let config = &connector.spec.config;
    let type_ = connector.status.as_ref().and_then(|status| status.type_.as_deref());
    (type_ != Some(ConnectorType::Source.as_str()) && is_sink(config, ConnectorType::Unknown))
        .then(|| overridden(config).unwrap_or_else(|| for_new_sink(connector, connect)))
}

/// Adds the settings that name a sink's group, unless `config` has them.
pub(super) fn add_settings(
    config: &mut Data,
    connector: &Connector,
    connect: &Connect,
    type_: ConnectorType,
    running: Option<&Data>,
) {
    let name = connector.connector_name();
    let inherit = |config: &mut Data, key: &str| {
        if let Some(value) = running.and_then(|running| running.get(key)) {
            config.entry(key.to_owned()).or_insert_with(|| value.clone());
        }
    };
    inherit(config, GROUP_KEY);
    if !is_sink(config, type_) {
        return;
    }
    let current = running.and_then(|running| in_effect(running, name, type_));
    let group =
        overridden(config).or(current.clone()).unwrap_or_else(|| for_new_sink(connector, connect));
    if current.as_ref() == Some(&group) {
        inherit(config, ICEBERG_GROUP_KEY);
    } else if group != connect_default(name) {
        if connector.spec.class.contains("IcebergSink") {
            config.entry(ICEBERG_GROUP_KEY.to_owned()).or_insert_with(|| group.clone());
        }
        config.entry(GROUP_KEY.to_owned()).or_insert(group);
    }
}

/// Refuses the later of two sinks with one group, because each would get only part of the records.
pub(super) fn check_unshared(
    group: &str,
    connector: &Connector,
    connect: &Connect,
    resources: &Resources,
) -> Result<(), String> {
    let runs_in_group = |sink: &Connector| {
        sink.status.as_ref().is_some_and(|status| status.group.as_deref() == Some(group))
    };
    let rank = |sink: &Connector| {
        (!runs_in_group(sink), sink.metadata.creation_timestamp.clone(), sink.metadata.name.clone())
    };
    let parent = connector.connect_key();
    let owner = resources.connectors(&parent).find(|other| {
        other.connector_name() != connector.connector_name()
            && (runs_in_group(other) || sink_group(other, connect).as_deref() == Some(group))
            && rank(other) < rank(connector)
    });
    match owner {
        Some(owner) => Err(format!(
            "spec.config[{GROUP_KEY:?}]: {} uses the group {group:?}, and each sink would get only part of the records; \
             hint: give each sink its own group",
            crds::resource::key(Kind::Connector, &owner.metadata)
        )),
        None => Ok(()),
    }
}
