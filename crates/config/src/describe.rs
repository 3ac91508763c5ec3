//! Descriptions of settings for DescribeConfigs, versions 1 to 4.

use crate::Properties;
use crate::rows::{broker, client_metrics, group, topic};
use crate::setting::{Effect, Kind, Setting};
use crate::settings::{LayerEntry, Settings};

/// The source of a value. The discriminants are the DescribeConfigs codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(i8)]
pub enum Source {
    /// A topic override.
    DynamicTopic = 1,
    /// A dynamic setting of this broker.
    DynamicBroker = 2,
    /// A dynamic default for all brokers.
    DynamicDefaultBroker = 3,
    /// The file, environment or command line.
    StaticBroker = 4,
    /// The built-in default.
    Default = 5,
    /// A setting of a client metrics subscription.
    ClientMetrics = 7,
    /// A group override.
    Group = 8,
}

impl Source {
    /// Returns the code used in DescribeConfigs.
    pub fn code(self) -> i8 {
        self as i8
    }
}

/// A key and value that one layer has for a setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Synonym {
    /// The key in that layer.
    pub key: &'static str,
    /// The value in that layer, in the unit of `key`; `None` if it is null or sensitive.
    pub value: Option<String>,
    /// The layer.
    pub source: Source,
}

/// A setting as reported by DescribeConfigs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigDescription {
    pub key: &'static str,
    /// The effective value; `None` if it is null or sensitive.
    pub value: Option<String>,
    /// The layer that supplied the value.
    pub source: Source,
    /// Whether the setting cannot be changed dynamically.
    pub read_only: bool,
    /// Whether the value is hidden.
    pub sensitive: bool,
    /// The values in all layers, in order of precedence (v1+, if requested).
    pub synonyms: Vec<Synonym>,
    /// The setting's type (v3+).
    pub kind: Kind,
    /// The setting's documentation (v3+, if requested).
    pub documentation: String,
}

impl ConfigDescription {
    /// Whether no layer sets the value. This is `IsDefault` in version 0.
    pub fn is_default(&self) -> bool {
        self.source == Source::Default
    }
}

impl Settings {
    /// Describes all settings of a topic with these overrides.
    pub fn describe_topic(&self, overrides: &Properties) -> Vec<ConfigDescription> {
        let describe = |row: &'static Setting| {
            let override_synonym =
                overrides.get(row.key).map(|text| synonym(row, text, Source::DynamicTopic));
            let inherited = self
                .layers()
                .aliases(row)
                .map(|entry| layer_synonym(row, entry))
                .collect::<Vec<_>>();
            let mut synonyms: Vec<_> = override_synonym.into_iter().chain(inherited).collect();
            synonyms.extend(broker_default(row));
            build_description(row, self.topic_value(row, overrides), synonyms)
        };
        sorted(topic::rows().map(describe).collect())
    }

    /// Describes all settings of this broker.
    pub fn describe_broker(&self) -> Vec<ConfigDescription> {
        let describe = |row: &'static Setting| {
            let entries: Vec<LayerEntry<'_>> = self.layers().broker_entries(row).collect();
            let value = match row.key {
                "broker.id" => Some(self.broker.node_id.to_string()),
                _ => entries.first().map(LayerEntry::scaled),
            };
            let mut synonyms: Vec<_> =
                entries.into_iter().map(|entry| layer_synonym(row, entry)).collect();
            synonyms.extend(row.default.map(|text| synonym(row, text, Source::Default)));
            build_description(row, value.or_else(|| row.default.map(str::to_owned)), synonyms)
        };
        sorted(broker::rows().map(describe).collect())
    }

    /// Describes only the dynamic defaults for all brokers (the broker resource `""`).
    pub fn describe_all_brokers(&self) -> Vec<ConfigDescription> {
        let describe = |row: &'static Setting| {
            let text = self.cluster_layer().get(row.key)?;
            let synonyms = vec![synonym(row, text, Source::DynamicDefaultBroker)];
            Some(build_description(row, Some(text.trim().to_owned()), synonyms))
        };
        sorted(broker::rows().filter_map(describe).collect())
    }

    /// Describes all settings of a group with these overrides.
    pub fn describe_group(&self, overrides: &Properties) -> Vec<ConfigDescription> {
        let describe = |row: &'static Setting| {
            let override_value = overrides.get(row.key);
            let mut synonyms: Vec<_> =
                override_value.map(|text| synonym(row, text, Source::Group)).into_iter().collect();
            synonyms.extend(self.layers().aliases(row).map(|entry| layer_synonym(row, entry)));
            synonyms.extend(row.default.map(|text| synonym(row, text, Source::Default)));
            let value = self.group_value(row, overrides);
            build_description(row, value, synonyms)
        };
        sorted(group::rows().map(describe).collect())
    }

    /// Describes all settings of a client metrics subscription with these overrides.
    pub fn describe_subscription(overrides: &Properties) -> Vec<ConfigDescription> {
        let describe = |row: &'static Setting| {
            let override_synonym =
                overrides.get(row.key).map(|text| synonym(row, text, Source::ClientMetrics));
            let default = row.default.map(|text| synonym(row, text, Source::Default));
            let synonyms: Vec<_> = override_synonym.into_iter().chain(default).collect();
            build_description(row, synonyms.first().and_then(|it| it.value.clone()), synonyms)
        };
        client_metrics::rows().map(describe).collect()
    }
}

fn build_description(
    row: &'static Setting,
    value: Option<String>,
    synonyms: Vec<Synonym>,
) -> ConfigDescription {
    ConfigDescription {
        key: row.key,
        value: if row.is_sensitive() { None } else { value.map(|text| row.canonical(&text)) },
        source: synonyms.first().map_or(Source::Default, |first| first.source),
        read_only: row.is_read_only(),
        sensitive: row.is_sensitive(),
        synonyms,
        kind: row.kind,
        documentation: documentation(row),
    }
}

fn synonym(row: &Setting, text: &str, source: Source) -> Synonym {
    let value = (!row.is_sensitive()).then(|| row.canonical(text));
    Synonym { key: row.key, value, source }
}

fn layer_synonym(row: &Setting, entry: LayerEntry<'_>) -> Synonym {
    let value = (!row.is_sensitive()).then(|| row.canonical(entry.text));
    Synonym { key: entry.alias.key, value, source: entry.source }
}

/// Returns the default that a topic setting inherits, if its first broker-wide name has one. Kafka
/// omits defaults in other units.
fn broker_default(row: &Setting) -> Option<Synonym> {
    let key = row.aliases.first()?.key;
    let default = broker::find(key).ok()?.default?;
    Some(Synonym { key, value: Some(default.to_owned()), source: Source::Default })
}

/// Returns the setting's documentation, with a note if the setting is ignored or accepts only its
/// default.
fn documentation(row: &Setting) -> String {
    let doc = row.doc.trim();
    match row.effect {
        Effect::Effective => doc.to_owned(),
        Effect::Ignored(reason) => format!("{doc} (Accepted without effect: {reason}.)"),
        Effect::Refused(reason) => format!("{doc} (Only the default is accepted: {reason}.)"),
    }
}

fn sorted(mut settings: Vec<ConfigDescription>) -> Vec<ConfigDescription> {
    settings.sort_by_key(|entry| entry.key);
    settings
}

#[cfg(test)]
#[path = "describe_test.rs"]
mod tests;
