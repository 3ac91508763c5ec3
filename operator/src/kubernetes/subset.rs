//! Checks whether a live object matches the desired one. Performs no I/O.
//!
//! The API server adds defaults and normalizes some values, so an object matches if every desired
//! field is present with an equivalent value. Lists of named items may also contain items of other
//! field managers, which the API server keeps on every apply.

use kube::core::{DynamicObject, ObjectMeta};
use serde_json::{Value, json};

/// Whether `live` has every field of `desired`.
pub(super) fn is_applied(desired: &DynamicObject, live: &DynamicObject) -> bool {
    has_metadata(&desired.metadata, &live.metadata) && is_subset(&desired.data, &live.data)
}

/// Like [`is_applied`], for metadata alone.
pub(super) fn has_metadata(desired: &ObjectMeta, live: &ObjectMeta) -> bool {
    is_subset(&json!(desired), &json!(live))
}

fn is_subset(desired: &Value, live: &Value) -> bool {
    matches_field(desired, live, "")
}

fn matches_field(desired: &Value, live: &Value, field: &str) -> bool {
    match (desired, live) {
        (Value::Object(desired), Value::Object(live)) => desired.iter().all(|(key, value)| {
            match live.get(key) {
                Some(live) => matches_field(value, live, key),
                // The API server omits empty values.
                None => is_empty(value),
            }
        }),
        (Value::Array(desired), Value::Array(live)) if desired.iter().all(is_named) => {
            let is_match = |desired: &Value, live: &Value| {
                desired["name"] == live["name"] && matches_field(desired, live, field)
            };
            desired.iter().all(|desired| live.iter().any(|live| is_match(desired, live)))
        }
        (Value::Array(desired), Value::Array(live)) => {
            desired.len() == live.len()
                && desired
                    .iter()
                    .zip(live)
                    .all(|(desired, live)| matches_field(desired, live, field))
        }
        (Value::String(desired), Value::String(live)) => {
            desired == live || same_quantity(desired, live, field)
        }
        (Value::Number(desired), Value::String(live)) => {
            same_quantity(&desired.to_string(), live, field)
        }
        (desired, live) => desired == live,
    }
}

fn is_named(item: &Value) -> bool {
    item["name"].is_string()
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(it) => !it,
        Value::Object(it) => it.values().all(is_empty),
        Value::Array(it) => it.is_empty(),
        Value::Number(_) | Value::String(_) => false,
    }
}

/// Whether two strings are the same quantity. The API server normalizes `1024Mi` to `1Gi`, and
/// `0.5` CPUs to `500m`.
fn same_quantity(left: &str, right: &str, field: &str) -> bool {
    let is_quantity =
        matches!(field, "cpu" | "memory" | "storage" | "ephemeral-storage" | "sizeLimit");
    is_quantity && milli_value(left).is_some_and(|left| milli_value(right) == Some(left))
}

/// Parses a quantity into thousandths of its unit.
pub(super) fn milli_value(text: &str) -> Option<i128> {
    if let Some(number) = text.strip_suffix('m') {
        return number.parse().ok();
    }
    if text.contains(['.', 'e', 'E']) && text.bytes().all(|b| b.is_ascii_digit() || b == b'.') {
        let (whole, fraction) = text.split_once('.')?;
        let fraction = format!("{fraction:0<3}");
        return Some(whole.parse::<i128>().ok()? * 1000 + fraction.get(..3)?.parse::<i128>().ok()?);
    }
    let bytes = crds::Quantity(text.to_owned()).bytes().ok()?;
    Some(i128::from(bytes) * 1000)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::is_subset;

    #[test]
    fn fields_added_by_the_api_server_are_ignored() {
        let desired = json!({ "spec": { "replicas": 3, "template": { "labels": {} } } });
        let live = json!({ "spec": { "replicas": 3, "revision": 1 }, "status": {} });
        assert!(is_subset(&desired, &live));
        assert!(!is_subset(&desired, &json!({ "spec": { "replicas": 2 } })));
        assert!(!is_subset(&desired, &json!({ "spec": {} })));
    }

    #[test]
    fn unnamed_lists_must_have_the_same_items() {
        let desired = json!({ "ports": [{ "port": 9092 }] });
        assert!(is_subset(&desired, &json!({ "ports": [{ "port": 9092, "protocol": "TCP" }] })));
        assert!(!is_subset(&desired, &json!({ "ports": [{ "port": 9092 }, { "port": 1 }] })));
    }

    #[test]
    fn named_lists_may_have_additional_items() {
        let item = |name: &str, value: i32| json!({ "name": name, "value": value });
        let desired = json!({ "env": [item("A", 1), item("B", 2)] });
        let live = |items: &[Value]| json!({ "env": items });
        assert!(is_subset(&desired, &live(&[item("X", 9), item("B", 2), item("A", 1)])));
        assert!(!is_subset(&desired, &live(&[item("A", 1), item("B", 3)])));
        assert!(!is_subset(&desired, &live(&[item("A", 1), item("X", 2)])));
    }

    #[test]
    fn quantities_are_compared_by_value() {
        for (left, right) in [("1024Mi", "1Gi"), ("0.5", "500m"), ("2", "2000m"), ("1.5", "1500m")]
        {
            let with_cpu = |cpu: &str| json!({ "requests": { "cpu": cpu } });
            assert!(is_subset(&with_cpu(left), &with_cpu(right)), "{left} {right}");
        }
        assert!(!is_subset(&json!({ "name": "1024Mi" }), &json!({ "name": "1Gi" })));
    }
}
