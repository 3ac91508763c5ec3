//! Describes and incrementally alters (KIP-339) the settings of topics, brokers and groups.

use std::collections::BTreeMap;
use std::fmt;

use wire::describe_configs::request::DescribeConfigsResource;
use wire::describe_configs::response::DescribeConfigsResourceResult;
use wire::incremental_alter_configs::request::{AlterConfigsResource, AlterableConfig};
use wire::queue::Provenance;
use wire::{DescribeConfigsRequest, IncrementalAlterConfigsRequest, Str, Tag, TaggedFields};

use super::Admin;
use super::call::Target;
use crate::error::Error;

/// Maximum topics per DescribeConfigs request. The response has about forty settings for each.
const TOPICS_PER_REQUEST: usize = 100;

/// A resource that has settings.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConfigResource {
    Topic(String),
    /// A broker, or the defaults for all brokers if `None`.
    Broker(Option<i32>),
    /// A group (KIP-848).
    Group(String),
    /// The log levels of a broker (KIP-412).
    BrokerLogger(i32),
}

impl ConfigResource {
    fn number(&self) -> i8 {
        match self {
            Self::Topic(_) => 2,
            Self::Broker(_) => 4,
            Self::BrokerLogger(_) => 8,
            Self::Group(_) => 32,
        }
    }

    fn target(&self) -> Target {
        match self {
            // A broker knows only its own settings.
            Self::Broker(Some(id)) | Self::BrokerLogger(id) => Target::Broker(*id),
            Self::Broker(None) | Self::Topic(_) | Self::Group(_) => Target::Any,
        }
    }

    fn name(&self) -> Str {
        match self {
            Self::Topic(name) | Self::Group(name) => name.into(),
            Self::Broker(Some(id)) | Self::BrokerLogger(id) => id.to_string().into(),
            Self::Broker(None) => Str::EMPTY,
        }
    }
}

impl fmt::Display for ConfigResource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topic(name) => write!(f, "topic {name}"),
            Self::Group(name) => write!(f, "group {name}"),
            Self::Broker(Some(id)) => write!(f, "broker {id}"),
            Self::BrokerLogger(id) => write!(f, "the loggers of broker {id}"),
            Self::Broker(None) => f.write_str("all brokers"),
        }
    }
}

/// A setting and its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigEntry {
    /// The setting's key.
    pub name: String,
    /// The value; `None` if it is unset or sensitive.
    pub value: Option<String>,
    /// The source of the value.
    pub source: ConfigSource,
    /// Whether the value is a topic override that a mirror has copied.
    pub is_mirrored: bool,
    /// Whether changing the setting requires a restart.
    pub is_read_only: bool,
    /// Whether the value is hidden.
    pub is_sensitive: bool,
    /// The documentation, if requested.
    pub documentation: Option<String>,
    /// The values at each level, in the order of precedence. They come with the documentation.
    pub synonyms: Vec<Synonym>,
}

/// A setting's value at one level, where it may have another name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Synonym {
    /// Its key there.
    pub name: String,
    pub value: String,
    /// The level.
    pub source: ConfigSource,
}

/// The source of a setting's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConfigSource {
    /// A topic override.
    Topic,
    /// A dynamic setting of the broker.
    Broker,
    /// A dynamic default for all brokers.
    AllBrokers,
    /// The broker's file, environment or command line.
    Static,
    /// The built-in default.
    Default,
    /// A group override.
    Group,
    /// A source that this client does not recognize.
    Other(i8),
}

impl ConfigSource {
    fn from_number(number: i8) -> Self {
        match number {
            1 => Self::Topic,
            2 => Self::Broker,
            3 => Self::AllBrokers,
            4 => Self::Static,
            5 => Self::Default,
            8 => Self::Group,
            other => Self::Other(other),
        }
    }
}

impl fmt::Display for ConfigSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topic => f.write_str("topic"),
            Self::Broker => f.write_str("broker"),
            Self::AllBrokers => f.write_str("all brokers"),
            Self::Static => f.write_str("static"),
            Self::Default => f.write_str("default"),
            Self::Group => f.write_str("group"),
            Self::Other(number) => write!(f, "{number}"),
        }
    }
}

impl Admin {
    /// Returns the settings of `resource`, by key.
    ///
    /// # Errors
    /// If the broker returns an error, such as [`wire::ErrorCode::UnknownTopicOrPartition`].
    pub async fn describe_configs(
        &self,
        resource: &ConfigResource,
        with_documentation: bool,
    ) -> Result<BTreeMap<String, ConfigEntry>, Error> {
        let result =
            self.describe_resource(resource, with_documentation, TaggedFields::EMPTY).await?;
        Ok(result.configs.into_iter().map(config_entry).collect())
    }

    /// Returns at least the subjects and validation levels of a topic, by key. With Klamm, Describe
    /// on the topic is enough.
    pub async fn encoding_settings(
        &self,
        topic: &str,
    ) -> Result<BTreeMap<String, ConfigEntry>, Error> {
        let resource = ConfigResource::Topic(topic.into());
        let result =
            self.describe_resource(&resource, false, TaggedFields::flag(Tag::Encoding)).await?;
        Ok(result.configs.into_iter().map(config_entry).collect())
    }

    /// Returns a topic's provenance. It is empty if the brokers do not report one.
    pub async fn provenance(&self, topic: &str) -> Result<Provenance, Error> {
        let result = self
            .describe_resource(
                &ConfigResource::Topic(topic.into()),
                false,
                TaggedFields::flag(Tag::Provenance),
            )
            .await?;
        let malformed = |source| Error::MalformedResponse {
            address: "a broker".to_owned(),
            api: wire::ApiKey::DescribeConfigs,
            source,
        };
        Ok(result
            .unknown
            .read(Tag::Provenance, Provenance::read)
            .map_err(malformed)?
            .unwrap_or_default())
    }

    async fn describe_resource(
        &self,
        resource: &ConfigResource,
        with_documentation: bool,
        unknown: TaggedFields,
    ) -> Result<wire::describe_configs::response::DescribeConfigsResult, Error> {
        let body = DescribeConfigsRequest {
            resources: vec![DescribeConfigsResource {
                resource_type: resource.number(),
                resource_name: resource.name(),
                configuration_keys: None,
                unknown,
            }],
            include_documentation: with_documentation,
            include_synonyms: with_documentation,
            ..Default::default()
        };
        let mut response = self.call_at(resource.target(), &body, &resource.to_string()).await?;
        Ok(response.results.remove(0))
    }

    /// Returns the settings that a group overrides.
    pub async fn group_overrides(&self, group: &str) -> Result<BTreeMap<String, String>, Error> {
        let entries =
            self.describe_configs(&ConfigResource::Group(group.to_owned()), false).await?;
        let overrides = entries.into_values().filter(|it| it.source == ConfigSource::Group);
        Ok(overrides.map(|it| (it.name, it.value.unwrap_or_default())).collect())
    }

    /// Returns the settings of each topic, by key. Unknown topics are omitted.
    pub async fn describe_topic_configs(
        &self,
        topics: &[String],
    ) -> Result<BTreeMap<String, BTreeMap<String, ConfigEntry>>, Error> {
        let mut by_topic = BTreeMap::new();
        for chunk in topics.chunks(TOPICS_PER_REQUEST) {
            let resources = chunk.iter().map(|name| DescribeConfigsResource {
                resource_type: 2,
                resource_name: name.into(),
                configuration_keys: None,
                ..Default::default()
            });
            let body =
                DescribeConfigsRequest { resources: resources.collect(), ..Default::default() };
            let response = self.call_unchecked(&body).await?;
            for result in response.results.into_iter().filter(|result| result.error_code == 0) {
                let settings = result.configs.into_iter().map(config_entry).collect();
                by_topic.insert(result.resource_name.to_string(), settings);
            }
        }
        Ok(by_topic)
    }

    /// Alters settings of `resource` atomically. `Some` sets a value and `None` resets it to the
    /// default.
    ///
    /// # Errors
    /// If the broker returns an error, such as [`wire::ErrorCode::InvalidConfig`].
    pub async fn alter_configs(
        &self,
        resource: &ConfigResource,
        changes: &BTreeMap<String, Option<String>>,
        validate_only: bool,
    ) -> Result<(), Error> {
        const SET: i8 = 0;
        const DELETE: i8 = 1;
        let configs = changes.iter().map(|(name, value)| AlterableConfig {
            name: name.into(),
            config_operation: if value.is_some() { SET } else { DELETE },
            value: value.as_ref().map(Str::from),
            ..Default::default()
        });
        let body = IncrementalAlterConfigsRequest {
            resources: vec![AlterConfigsResource {
                resource_type: resource.number(),
                resource_name: resource.name(),
                configs: configs.collect(),
                ..Default::default()
            }],
            validate_only,
            ..Default::default()
        };
        self.call_at(resource.target(), &body, &resource.to_string()).await.map(drop)
    }
}

pub(crate) fn config_entry(result: DescribeConfigsResourceResult) -> (String, ConfigEntry) {
    let entry = ConfigEntry {
        name: result.name.to_string(),
        value: result.value.map(|value| value.to_string()),
        source: ConfigSource::from_number(result.config_source),
        is_mirrored: result.unknown.has(Tag::Mirrored),
        is_read_only: result.read_only,
        is_sensitive: result.is_sensitive,
        synonyms: result
            .synonyms
            .into_iter()
            .filter_map(|it| {
                Some(Synonym {
                    name: it.name.to_string(),
                    value: it.value?.to_string(),
                    source: ConfigSource::from_number(it.source),
                })
            })
            .collect(),
        documentation: result.documentation.map(|text| text.to_string()),
    };
    (entry.name.clone(), entry)
}
