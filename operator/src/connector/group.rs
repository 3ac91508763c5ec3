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

fn may_override(connect: &Connect) -> bool {
    let settings = &connect.spec.config;
    let policy = settings
        .get(POLICY_KEY)
        .and_then(|policy| policy.trim().rsplit('.').next())
        .unwrap_or("All");
    let allowed = settings.get("connector.client.config.override.allowlist");
    match policy.trim_end_matches("ConnectorClientConfigOverridePolicy") {
        "None" | "Principal" => false,
        "Allowlist" => {
            allowed.is_some_and(|keys| keys.split(',').any(|key| key.trim() == "group.id"))
        }
        _ => true,
    }
}

fn own_default(connector: &Connector, connect: &Connect) -> String {
    format!("{}.{}", connect.group_id(), connector.connector_name())
}

fn for_new_sink(connector: &Connector, connect: &Connect) -> String {
    match connector.status.as_ref().and_then(|status| status.group.clone()) {
        Some(group) => group,
        None if may_override(connect) => own_default(connector, connect),
        None => connect_default(connector.connector_name()),
    }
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
) -> Result<(), String> {
    let name = connector.connector_name();
    let is_declared = config.contains_key(GROUP_KEY);
    if let Some(group) = running.and_then(|running| running.get(GROUP_KEY)) {
        config.entry(GROUP_KEY.to_owned()).or_insert_with(|| group.clone());
    }
    if !is_sink(config, type_) {
        return Ok(());
    }
    let current = running.and_then(|running| in_effect(running, name, type_));
    let group =
        overridden(config).or(current.clone()).unwrap_or_else(|| for_new_sink(connector, connect));
    // A re-created resource would find no other group again.
    let own = own_default(connector, connect);
    if !is_declared && group != own && group != connect_default(name) {
        return Err(format!(
            "the sink has its offsets in the group {group:?}, which the spec does not name; hint: set \
             spec.config[{GROUP_KEY:?}] to that, or to {own:?} to start anew"
        ));
    }
    let is_unchanged = current.as_ref() == Some(&group);
    let needs_iceberg_group = match running.and_then(|running| running.get(ICEBERG_GROUP_KEY)) {
        Some(_) => true,
        None => !is_unchanged && group != connect_default(name),
    };
    if needs_iceberg_group && connector.spec.class.contains("IcebergSink") {
        config.entry(ICEBERG_GROUP_KEY.to_owned()).or_insert_with(|| group.clone());
    }
    if group != connect_default(name) {
        config.entry(GROUP_KEY.to_owned()).or_insert(group);
    } else if !may_override(connect)
        || running.is_some_and(|running| !running.contains_key(GROUP_KEY))
    {
        // Naming the default would only be refused, or restart the tasks.
        config.remove(GROUP_KEY);
    }
    Ok(())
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
