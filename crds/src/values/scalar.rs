//! Values that ordinary YAML writes in several ways, and that are kept as text.
//!
//! A CRD cannot list alternative types, so these fields have none. CEL rules in a CRD cannot see such fields; see
//! [`crate::admission`].

use std::collections::BTreeMap;

use schemars::{Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

/// A Kubernetes quantity that is not negative.
const QUANTITY: &str =
    r"^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)(Ki|Mi|Gi|Ti|Pi|Ei|[numkMGTPE]|[eE][+-]?[0-9]+)?$";

/// The text of a setting. Helm writes large integers as floats, such as `6.048e+08`.
pub fn to_text(value: Value) -> String {
    match value {
        Value::String(text) => text,
        Value::Number(number) if number.is_f64() => number.as_f64().unwrap_or_default().to_string(),
        other => other.to_string(),
    }
}

pub(crate) fn text<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    Value::deserialize(deserializer).map(to_text)
}

pub(crate) fn map<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<String, String>, D::Error> {
    let values = BTreeMap::<String, Value>::deserialize(deserializer)?;
    Ok(values.into_iter().map(|(key, value)| (key, to_text(value))).collect())
}

/// Reads settings of Kafka Connect. The API server accepts a list there, and Connect separates items with commas.
pub(crate) fn connect_map<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<String, String>, D::Error> {
    let values = BTreeMap::<String, Value>::deserialize(deserializer)?;
    Ok(values.into_iter().map(|(key, value)| (key, to_connect_text(value))).collect())
}

/// The text of a setting of Kafka Connect. Objects, and lists of them, become JSON.
pub fn to_connect_text(value: Value) -> String {
    let is_scalar = |item: &Value| item.is_string() || item.is_number() || item.is_boolean();
    match value {
        Value::Array(items) if !items.is_empty() && items.iter().all(is_scalar) => {
            items.into_iter().map(to_text).collect::<Vec<_>>().join(",")
        }
        other => to_text(other),
    }
}

/// Reads a list whose items are `NAME` or `{name: NAME}`, without duplicates.
pub(crate) fn names<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    let mut names = Vec::new();
    for item in Vec::<Value>::deserialize(deserializer)? {
        let name = to_text(item.get("name").unwrap_or(&item).clone());
        if !names.contains(&name) {
            names.push(name);
        }
    }
    Ok(names)
}

pub(crate) fn settings_schema<const MAX: usize>(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": MAX,
        // The bounds leave only scalars, also where the admission policy is not installed.
        "additionalProperties": {
            "x-kubernetes-preserve-unknown-fields": true,
            "maxLength": 4096, "maxItems": 0, "maxProperties": 0,
        },
    })
}

/// Reads a boolean, or `Inherit`, which is the same as omitting the field.
pub(crate) fn inheritable<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<bool>, D::Error> {
    Ok(Value::deserialize(deserializer)?.as_bool())
}

pub(crate) fn inheritable_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "x-kubernetes-preserve-unknown-fields": true, "enum": [true, false, "Inherit"] })
}

/// A connector's value can be a list of thousands of tables, or a schema.
pub(crate) fn connect_settings_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": 2048,
        "additionalProperties": { "x-kubernetes-preserve-unknown-fields": true, "maxLength": 262_144 },
    })
}

pub(crate) fn resources_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": 16,
        "additionalProperties": {
            "x-kubernetes-preserve-unknown-fields": true,
            "maxLength": 64, "pattern": QUANTITY, "minimum": 0,
        },
    })
}

pub(crate) fn names_schema(_: &mut SchemaGenerator) -> Schema {
    let name = serde_json::json!({
        "description": "Name of the Secret.", "type": "string", "minLength": 1, "maxLength": 253,
    });
    json_schema!({
        "type": "array",
        "maxItems": 8,
        "items": {
            "x-kubernetes-preserve-unknown-fields": true,
            "minLength": 1, "maxLength": 253,
            "properties": { "name": name }, "required": ["name"],
        },
    })
}
