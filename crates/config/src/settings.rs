//! Resolves a broker's settings across all configuration layers.

use crate::describe::Source;
use crate::error::ConfigError;
use crate::rows::{broker, topic};
use crate::setting::{Alias, Setting, UpdateMode};
use crate::value::parse_field;
use crate::{
    BrokerConfig, GroupCoordinatorConfig, GroupSettings, Properties, TelemetryConfig, TopicConfig,
};

/// The ratio of the default session timeout to the default heartbeat interval.
const HEARTBEATS_PER_SESSION: i32 = 6;

/// A broker's configuration layers and their resolved values. Immutable: a dynamic change creates a
/// new instance.
#[derive(Clone, Debug, PartialEq)]
pub struct Settings {
    /// The dynamic settings of this broker.
    node: Properties,
    /// The dynamic defaults for all brokers.
    cluster: Properties,
    /// The file, environment and command line, merged.
    pub(crate) static_layer: Properties,
    /// The effective broker settings.
    pub broker: BrokerConfig,
    /// The effective settings of the group and share coordinators.
    pub groups: GroupCoordinatorConfig,
    /// The limits on client metrics.
    pub telemetry: TelemetryConfig,
    /// The settings of a group without overrides.
    pub(crate) group_defaults: GroupSettings,
}

/// The dynamic layer that an AlterConfigs request on a broker resource changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The cluster-wide defaults: the resource `""`.
    AllBrokers,
    /// One broker: the resource named by its node ID.
    OneBroker,
}

/// A value in one layer, with the key under which it is set.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LayerEntry<'a> {
    pub(crate) alias: Alias,
    pub(crate) text: &'a str,
    pub(crate) source: Source,
}

impl LayerEntry<'_> {
    /// Returns the value converted to the unit of the requested setting.
    pub(crate) fn scaled(&self) -> String {
        match (self.alias.scale, self.text.trim().parse::<i64>()) {
            (1, _) | (_, Err(_)) => self.text.trim().to_owned(),
            // A negative number means "no limit" in every unit.
            (_, Ok(number)) if number < 0 => "-1".to_owned(),
            (scale, Ok(number)) => number.saturating_mul(scale).to_string(),
        }
    }
}

impl Settings {
    /// Validates and resolves the static layers, as merged by [`crate::sources`].
    pub fn resolve(static_layer: Properties) -> Result<Self, ConfigError> {
        for (key, value) in &static_layer {
            broker::find(key)?.check(value)?;
        }
        let settings = Self::from_layers(Properties::new(), Properties::new(), static_layer)?;
        settings.check_security()?;
        Ok(settings)
    }

    /// Returns these settings with the dynamic layers replaced.
    pub fn with_dynamic(&self, cluster: Properties, node: Properties) -> Result<Self, ConfigError> {
        validate_broker_config(&cluster, Scope::AllBrokers)?;
        validate_broker_config(&node, Scope::OneBroker)?;
        Self::from_layers(node, cluster, self.static_layer.clone())
    }

    /// Like [`Self::with_dynamic`], but skips entries that this build rejects. A newer controller
    /// may have accepted them.
    pub fn with_dynamic_lenient(
        &self,
        cluster: &Properties,
        node: &Properties,
    ) -> Result<Self, ConfigError> {
        let valid_entries = |layer: &Properties, scope: Scope| {
            filter_valid(layer, |single| validate_broker_config(single, scope).is_ok())
        };
        let (cluster, node) =
            (valid_entries(cluster, Scope::AllBrokers), valid_entries(node, Scope::OneBroker));
        Self::from_layers(node, cluster, self.static_layer.clone())
    }

    fn from_layers(
        node: Properties,
        cluster: Properties,
        static_layer: Properties,
    ) -> Result<Self, ConfigError> {
        let layers = Layers { node: &node, cluster: &cluster, static_layer: &static_layer };
        let mut broker = BrokerConfig::read(|row| layers.value(row))?;
        // Kafka's heartbeat interval is longer than our default session. Extending the session here would not help,
        // because the active controller's value applies.
        let session = broker.broker_session_timeout_ms;
        if !static_layer.contains_key("broker.session.timeout.ms")
            && broker.broker_heartbeat_interval_ms > session / 2
        {
            broker.broker_heartbeat_interval_ms = session / HEARTBEATS_PER_SESSION;
        }
        broker.check()?;
        let groups = GroupCoordinatorConfig::read(|row| layers.value(row))?;
        let group_defaults = GroupSettings::read(|row| layers.inherited(row))?;
        group_defaults.check_heartbeats("group.")?;
        let telemetry = TelemetryConfig::read(|row| layers.value(row))?;
        Ok(Self { node, cluster, static_layer, broker, groups, telemetry, group_defaults })
    }

    /// Resolves the settings of a topic with these overrides.
    pub fn topic(&self, overrides: &Properties) -> Result<TopicConfig, ConfigError> {
        TopicConfig::read(|row| self.topic_value(row, overrides))
    }

    /// Like [`Self::topic`], but skips overrides that this build rejects. A newer controller may
    /// have accepted them. The valid overrides must still apply, or the log would fall back to the
    /// default retention or stop being compacted.
    pub fn topic_lenient(&self, overrides: &Properties) -> TopicConfig {
        self.topic(overrides).unwrap_or_else(|_| {
            let valid = filter_valid(overrides, |single| self.topic(single).is_ok());
            self.topic(&valid)
                .expect("each override is valid, and overrides are parsed independently")
        })
    }

    /// Returns the `min.insync.replicas` that [`Self::topic_lenient`] would, without resolving the
    /// other settings. The controller needs it for thousands of partitions within a short lease.
    pub fn min_insync_replicas(&self, overrides: &Properties) -> i32 {
        let row =
            topic::find("min.insync.replicas").expect("min.insync.replicas is a topic setting");
        let override_value =
            overrides.get(row.key).map(|text| parse_field(row, Some(text.as_str())));
        override_value.and_then(Result::ok).unwrap_or_else(|| {
            let inherited = self.topic_value(row, &Properties::new());
            parse_field(row, inherited.as_deref()).expect("the broker layers were validated")
        })
    }

    /// Validates a topic's overrides together with the values that it would inherit.
    pub fn validate_topic(&self, overrides: &Properties) -> Result<(), ConfigError> {
        topic::validate_topic_config(overrides)?;
        let topic = self.topic(overrides)?;
        topic.check_schemas(&self.broker)?;
        topic.check_tiering(&self.broker)
    }

    /// Returns the effective value of one topic setting as text; `None` means null.
    pub fn topic_value(&self, row: &Setting, overrides: &Properties) -> Option<String> {
        let override_value = overrides.get(row.key).map(|text| text.trim().to_owned());
        override_value.or_else(|| self.layers().inherited(row))
    }

    pub(crate) fn layers(&self) -> Layers<'_> {
        Layers { node: &self.node, cluster: &self.cluster, static_layer: &self.static_layer }
    }

    pub(crate) fn cluster_layer(&self) -> &Properties {
        &self.cluster
    }
}

/// A broker's layers, in order of precedence.
#[derive(Clone, Copy)]
pub(crate) struct Layers<'a> {
    node: &'a Properties,
    cluster: &'a Properties,
    static_layer: &'a Properties,
}

impl<'a> Layers<'a> {
    /// Returns the effective value of a broker setting.
    pub(crate) fn value(self, row: &Setting) -> Option<String> {
        let resolved = self.broker_entries(row).next().map(|resolved| resolved.scaled());
        resolved.or_else(|| row.default.map(str::to_owned))
    }

    /// Returns the value that a topic or group inherits if it does not override the setting.
    pub(crate) fn inherited(self, row: &Setting) -> Option<String> {
        let resolved = self.aliases(row).next().map(|resolved| resolved.scaled());
        resolved.or_else(|| row.default.map(str::to_owned))
    }

    fn in_order(self) -> [(Source, &'a Properties); 3] {
        [
            (Source::DynamicBroker, self.node),
            (Source::DynamicDefaultBroker, self.cluster),
            (Source::StaticBroker, self.static_layer),
        ]
    }

    /// Finds the values of a topic setting's broker-wide names, in order of precedence.
    pub(crate) fn aliases(self, row: &Setting) -> impl Iterator<Item = LayerEntry<'a>> {
        let aliases = row.aliases;
        self.in_order().into_iter().flat_map(move |(source, layer)| {
            aliases.iter().filter_map(move |alias| {
                let text = layer.get(alias.key)?;
                Some(LayerEntry { alias: *alias, text, source })
            })
        })
    }

    /// Finds the values of a broker setting under its key or an alias, in order of precedence.
    pub(crate) fn broker_entries(self, row: &Setting) -> impl Iterator<Item = LayerEntry<'a>> {
        let primary = Alias { key: row.key, scale: 1 };
        let aliases = row.aliases;
        self.in_order().into_iter().flat_map(move |(source, layer)| {
            std::iter::once(primary).chain(aliases.iter().copied()).filter_map(move |alias| {
                let text = layer.get(alias.key)?;
                Some(LayerEntry { alias, text, source })
            })
        })
    }
}

/// Keeps the entries that are valid individually.
fn filter_valid(config: &Properties, is_valid: impl Fn(&Properties) -> bool) -> Properties {
    let singletons =
        config.iter().map(|(key, value)| Properties::from([(key.clone(), value.clone())]));
    singletons.filter(is_valid).flatten().collect()
}

/// Validates the keys and values of one dynamic broker layer.
pub fn validate_broker_config(config: &Properties, scope: Scope) -> Result<(), ConfigError> {
    for (key, value) in config {
        let row = broker::find(key)?;
        match (row.update, scope) {
            (UpdateMode::ReadOnly, _) | (UpdateMode::PerBroker, Scope::AllBrokers) => {
                return Err(ConfigError::ReadOnly { key: key.clone(), scope });
            }
            (UpdateMode::PerBroker, Scope::OneBroker) | (UpdateMode::ClusterWide, _) => {
                row.check(value)?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
#[path = "settings_test.rs"]
mod tests;
