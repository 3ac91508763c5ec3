//! The `metadata` and `ruleSet` of a schema. The registry stores and returns them, and clients
//! execute the rules.

use error_report::RegistryErrorKind as Kind;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::request::Body;
use super::{ApiError, Result};
use crate::limits::SCHEMA_BYTES_MAX;

/// A metadata property that Confluent's registry adds itself. It describes one version, so the next
/// version does not inherit it.
const VERSION_PROPERTY: &str = "confluent:version";

/// A data contract. Nulls and empty members are removed, so that contracts compare equal whichever
/// client wrote them.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Contract {
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub(super) metadata: Value,
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub(super) rule_set: Value,
}

impl Contract {
    pub(super) fn is_empty(&self) -> bool {
        self.metadata.is_null() && self.rule_set.is_null()
    }

    /// An estimate of its size in memory.
    pub(super) fn bytes(&self) -> usize {
        fn size(value: &Value) -> usize {
            size_of::<Value>()
                + match value {
                    Value::String(text) => text.len(),
                    Value::Array(items) => items.iter().map(size).sum(),
                    Value::Object(members) => {
                        640 + members.iter().map(|(key, it)| key.len() + size(it)).sum::<usize>()
                    }
                    _ => 0,
                }
        }
        if self.is_empty() { 0 } else { size(&self.metadata) + size(&self.rule_set) }
    }
}

/// The contract in a request. An omitted part is inherited, and an empty part is removed.
pub(super) struct RequestedContract {
    metadata: Option<Value>,
    rule_set: Option<Value>,
}

impl RequestedContract {
    pub(super) fn take(body: &mut Body) -> Result<Self> {
        let mut part = |name| -> Result<_> {
            let members: Option<Map<String, Value>> = body.take(name, Kind::InvalidSchema)?;
            Ok(members.map(|it| prune(it.into())))
        };
        let requested = Self { metadata: part("metadata")?, rule_set: part("ruleSet")? };
        if requested.merge_with(None).bytes() > SCHEMA_BYTES_MAX {
            return Err(ApiError::new(
                Kind::InvalidSchema,
                "The metadata and ruleSet are too large",
            ));
        }
        Ok(requested)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.metadata.is_none() && self.rule_set.is_none()
    }

    /// Returns the contract of a new version that follows `previous`.
    pub(super) fn merge_with(&self, previous: Option<&Contract>) -> Contract {
        let Contract { metadata, rule_set } = previous.cloned().unwrap_or_default();
        Contract {
            metadata: self.metadata.clone().unwrap_or_else(|| without_version(metadata)),
            rule_set: self.rule_set.clone().unwrap_or(rule_set),
        }
    }

    /// Whether a stored contract has the parts that the request specifies.
    pub(super) fn matches(&self, stored: &Contract) -> bool {
        let is_equal =
            |it: &Value| *it == stored.metadata || *it == without_version(stored.metadata.clone());
        self.metadata.as_ref().is_none_or(is_equal)
            && self.rule_set.as_ref().is_none_or(|it| *it == stored.rule_set)
    }
}

fn without_version(mut metadata: Value) -> Value {
    if let Some(Value::Object(properties)) = metadata.get_mut("properties") {
        properties.remove(VERSION_PROPERTY);
    }
    prune(metadata)
}

/// Removes nulls and empty members recursively. Returns null if nothing is left.
fn prune(value: Value) -> Value {
    match value {
        Value::Object(members) => {
            let pruned = members.into_iter().map(|(key, it)| (key, prune(it)));
            let members: Map<_, _> = pruned.filter(|(_, it)| !it.is_null()).collect();
            if members.is_empty() { Value::Null } else { members.into() }
        }
        Value::Array(items) if items.is_empty() => Value::Null,
        Value::Array(items) => items.into_iter().map(prune).collect(),
        other => other,
    }
}
