//! The documents of Kafka Connect's REST API.

use std::collections::BTreeMap;

use crds::connect::connector::DesiredConnectorState;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The state of a connector or a task.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
#[expect(missing_docs, reason = "these are Connect's names")]
pub enum State {
    #[default]
    Unassigned,
    Running,
    Paused,
    Stopped,
    Failed,
    Restarting,
    #[serde(other)]
    Unknown,
}

impl State {
    /// The state as the REST API names it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Unassigned => "UNASSIGNED",
            Self::Running => "RUNNING",
            Self::Paused => "PAUSED",
            Self::Stopped => "STOPPED",
            Self::Failed => "FAILED",
            Self::Restarting => "RESTARTING",
            Self::Unknown => "UNKNOWN",
        }
    }
}

impl From<DesiredConnectorState> for State {
    fn from(state: DesiredConnectorState) -> Self {
        match state {
            DesiredConnectorState::Running => Self::Running,
            DesiredConnectorState::Paused => Self::Paused,
            DesiredConnectorState::Stopped => Self::Stopped,
        }
    }
}

/// The direction of a connector. It is unknown if the workers lack its class.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
#[expect(missing_docs, reason = "these are Connect's names")]
pub enum ConnectorType {
    Source,
    Sink,
    #[default]
    #[serde(other)]
    Unknown,
}

impl ConnectorType {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Source => "source",
            Self::Sink => "sink",
            Self::Unknown => "unknown",
        }
    }
}

/// What the workers report about a connector.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct Report {
    /// Its direction.
    #[serde(default, rename = "type")]
    pub type_: ConnectorType,
    /// The instance that creates the tasks.
    pub connector: Instance,
    /// Its tasks.
    #[serde(default)]
    pub tasks: Vec<Instance>,
}

impl Report {
    /// Whether no task can commit offsets.
    pub fn has_no_live_task(&self) -> bool {
        self.tasks.iter().all(|task| matches!(task.state, State::Failed | State::Unassigned))
    }
}

/// A connector's instance, or a task.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct Instance {
    /// A task's number.
    #[serde(default)]
    pub id: i32,
    /// Its state.
    pub state: State,
    /// The worker that has it.
    pub worker_id: Option<String>,
    /// The stack trace of a failure.
    pub trace: Option<String>,
}

/// A connector's offsets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offsets {
    /// One entry for each partition.
    pub offsets: Vec<PartitionOffset>,
}

/// The position in one partition. A source connector defines the fields of both objects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionOffset {
    /// The partition.
    pub partition: Value,
    /// The position. Setting it to null removes it.
    pub offset: Value,
}

/// A connector's or a task's settings, with references unresolved. Older workers have stored nulls.
pub(super) type RawConfig = BTreeMap<String, Option<String>>;

pub(super) fn without_nulls(config: RawConfig) -> BTreeMap<String, String> {
    config.into_iter().filter_map(|(key, value)| Some((key, value?))).collect()
}

#[derive(Deserialize)]
pub(super) struct TaskConfig {
    pub(super) config: RawConfig,
}

/// A connector class that the workers have.
#[derive(Deserialize)]
pub(crate) struct Plugin {
    pub(crate) class: String,
    #[serde(default, rename = "type")]
    pub(crate) type_: ConnectorType,
    pub(crate) version: Option<String>,
}

impl Plugin {
    /// Whether `name` is the class or one of its aliases.
    pub(crate) fn is_named(&self, name: &str) -> bool {
        let simple = self.class.rsplit(['.', '$']).next().unwrap_or_default();
        name == self.class || name == simple || Some(name) == simple.strip_suffix("Connector")
    }
}
