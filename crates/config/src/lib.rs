//! The single definition of every setting: its key, type, default, range, documentation and
//! precedence.
//!
//! Keys are Kafka's where Kafka has an equivalent, and start with `klamm.` otherwise. Each setting
//! is a row in one table:
//!
//! - [`TopicConfig`] and [`BrokerConfig`]: settings that the code reads, which are also typed
//!   fields.
//! - [`rows::defaults`]: broker-wide defaults of topic settings.
//! - [`rows::known`]: Kafka settings that are ignored, or rejected because their feature is not
//!   implemented.
//! - [`rows::group`]: group settings.
//!
//! DescribeConfigs, validation and `docs/reference/settings.md` are derived from these rows. This
//! crate reads neither files nor the environment; the caller passes their contents to [`sources`].
//!
//! # Precedence
//!
//! The highest layer that sets a key takes precedence:
//!
//! | Layer | Set by | Source in DescribeConfigs |
//! | --- | --- | --- |
//! | topic (or group) | CreateTopics, AlterConfigs, the `Topic` resource | `DYNAMIC_TOPIC_CONFIG` (`GROUP_CONFIG`) |
//! | this broker, dynamic | AlterConfigs on broker `ID` | `DYNAMIC_BROKER_CONFIG` |
//! | all brokers, dynamic | AlterConfigs on the broker resource `""` | `DYNAMIC_DEFAULT_BROKER_CONFIG` |
//! | command line | `--set key=value` | `STATIC_BROKER_CONFIG` |
//! | environment | `KLAMM_LOG_DIRS` is `log.dirs` | `STATIC_BROKER_CONFIG` |
//! | Kafka's environment | with `--kafka-env`, `KAFKA_LOG_DIRS` is `log.dirs` | `STATIC_BROKER_CONFIG` |
//! | file | `--config FILE`, Java properties | `STATIC_BROKER_CONFIG` |
//! | default | the tables here | `DEFAULT_CONFIG` |
//!
//! If a topic does not override a setting, its broker-wide names are looked up layer by layer, in
//! the order that its row lists them. For example, `log.retention.ms` in the file overrides
//! `log.retention.hours` in the file, and a dynamic `log.retention.ms` overrides both.

pub mod describe;
pub mod error;
mod group;
pub mod ignored;
pub mod kafka_env;
pub mod properties;
pub mod reference;
pub mod reset_tokens;
pub mod rows;
mod security;
pub mod setting;
pub mod settings;
pub mod sources;
mod table;
pub mod validation;
pub mod value;

pub use describe::{ConfigDescription, Source, Synonym};
pub use error::ConfigError;
pub use group::{MigrationPolicy, ShareOffsetReset};
pub use reset_tokens::ResetTokens;
pub use rows::broker::BrokerConfig;
pub use rows::client_metrics::{SubscriptionSettings, TelemetryConfig};
pub use rows::group::GroupSettings;
pub use rows::group_coordinator::GroupCoordinatorConfig;
pub use rows::security::{ListenerConfig, SecurityConfig};
pub use rows::topic::{TopicConfig, validate_topic_config};
pub use security::{ListenerSecurity, Protocol};
pub use setting::{Kind, Setting};
pub use settings::{Scope, Settings, validate_broker_config};
pub use validation::broker_config_errors;
pub use value::{
    BucketUrl, CleanupPolicy, Compression, Durability, Listener, QuorumVoter, ReplicaSelector,
    Restore, ThrottledReplicas, TimestampType,
};

/// Raw setting keys and values, not necessarily validated.
pub type Properties = std::collections::BTreeMap<String, String>;
