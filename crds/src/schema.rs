//! Validates a document against the generated schema, as the API server would: types, required and
//! unknown fields, bounds, patterns and enums.
//!
//! This is the schema in the CRD, so each bound is declared once, on its field. Only the keywords
//! that Klamm's schemas use are supported; `tests/agreement.rs` fails if another one appears.

use regex_lite::Regex;
use serde_json::{Map, Value, json};

use crate::rules::{FieldError, HasRules};

/// The keywords that [`check`] supports, and those that impose no constraint.
pub const KEYWORDS: [&str; 24] = [
    "additionalProperties",
    "default",
    "description",
    "enum",
    "format",
    "items",
    "maxItems",
    "maxLength",
    "maxProperties",
    "maximum",
    "minItems",
    "minLength",
    "minProperties",
    "minimum",
    "pattern",
    "properties",
    "required",
    "title",
    "type",
    "x-kubernetes-int-or-string",
    "x-kubernetes-list-map-keys",
    "x-kubernetes-list-type",
    "x-kubernetes-preserve-unknown-fields",
    "x-kubernetes-validations",
];

/// Returns a kind's schema from its CRD, with `apiVersion`, `kind` and `metadata` added.
pub fn for_kind<T: HasRules>() -> Value {
    let crd = crate::rules::crd::<T>();
    let schema = crd.pointer("/spec/versions/0/schema/openAPIV3Schema");
    let mut schema = schema.cloned().expect("every CRD has a schema");
    for (field, type_) in [("apiVersion", "string"), ("kind", "string"), ("metadata", "object")] {
        schema["properties"][field] = json!({ "type": type_ });
    }
    schema
}

/// Validates `value` against `schema` and returns all errors.
pub fn check(schema: &Value, value: &Value) -> Vec<FieldError> {
    let mut errors = Vec::new();
    check_node(schema, value, "", &mut errors);
    errors
}

/// Returns the path of field `key` in the object at `path`.
pub fn field_path(path: &str, key: &str) -> String {
    let is_identifier = key.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_');
    match (path.is_empty(), is_identifier && !key.is_empty()) {
        (true, true) => key.to_owned(),
        (false, true) => format!("{path}.{key}"),
        (_, false) => format!("{path}[{key:?}]"),
    }
}

/// Returns the path of item `index` in the list at `path`.
pub fn item_path(path: &str, index: usize) -> String {
    format!("{path}[{index}]")
}

fn check_node(schema: &Value, value: &Value, path: &str, errors: &mut Vec<FieldError>) {
    let Some(schema) = schema.as_object() else { return };
    let expected = match (schema.get("type").and_then(Value::as_str), value) {
        (Some(expected), _) => expected,
        // A field without a type; see `scalar`.
        (None, Value::Object(_)) if schema.contains_key("properties") => "object",
        (None, Value::Number(_)) if schema.contains_key("x-kubernetes-int-or-string") => "integer",
        (None, Value::Bool(_)) if schema.contains_key("enum") => "boolean",
        (None, Value::Number(_) | Value::Bool(_)) => {
            return check_string(schema, &crate::scalar::to_text(value.clone()), path, errors);
        }
        (None, _) => "string",
    };
    match (expected, value) {
        ("object", Value::Object(object)) => check_object(schema, object, path, errors),
        ("array", Value::Array(items)) => check_array(schema, items, path, errors),
        ("string", Value::String(text)) => check_string(schema, text, path, errors),
        ("integer", Value::Number(number)) if number.is_i64() || number.is_u64() => {
            check_integer(schema, number, path, errors);
        }
        ("boolean", Value::Bool(_)) => {}
        (_, actual) => {
            let error = FieldError::new(
                path,
                format!("expected {}, found {}", describe_type(expected), describe(actual)),
            );
            errors.push(match (expected, actual) {
                ("string", Value::Number(_) | Value::Bool(_)) => {
                    error.hint(format!("put it in quotes: \"{actual}\""))
                }
                ("integer", Value::String(text)) if text.parse::<i64>().is_ok() => {
                    error.hint(format!("leave the quotes out: {text}"))
                }
                ("boolean", Value::String(_)) => error.hint("write true or false, without quotes"),
                (_, Value::Null) => error.hint("leave the field out, or give it a value"),
                _ => error,
            });
        }
    }
}

fn check_object(
    schema: &Map<String, Value>,
    object: &Map<String, Value>,
    path: &str,
    errors: &mut Vec<FieldError>,
) {
    let no_fields = Map::new();
    let properties = schema.get("properties").and_then(Value::as_object);
    let additional = schema.get("additionalProperties").filter(|it| it.is_object());
    // An object with no declared properties, such as `metadata` or part of a pod spec, is validated
    // by the API server itself.
    let is_free_form = properties.is_none() && additional.is_none();
    let properties = properties.unwrap_or(&no_fields);
    for required in schema.get("required").and_then(Value::as_array).into_iter().flatten() {
        let required = required.as_str().unwrap_or_default();
        if object.get(required).is_none_or(Value::is_null) {
            errors.push(FieldError::new(field_path(path, required), "is required"));
        }
    }
    for (key, value) in object {
        let path = field_path(path, key);
        match (properties.get(key), additional) {
            (Some(schema), _) => {
                // A null field counts as absent, as on Kubernetes.
                if !value.is_null() {
                    check_node(schema, value, &path, errors);
                }
            }
            (None, Some(schema)) => check_node(schema, value, &path, errors),
            (None, None) if is_free_form => {}
            (None, None) => {
                let error = FieldError::new(path, "unknown field");
                errors.push(match nearest(key, properties.keys().map(String::as_str)) {
                    Some(suggestion) => error.hint(format!("did you mean {suggestion}?")),
                    None => error.hint(format!(
                        "valid fields: {}",
                        properties.keys().map(String::as_str).collect::<Vec<_>>().join(", ")
                    )),
                });
            }
        }
    }
    let present = object.values().filter(|value| !value.is_null()).count();
    check_count(schema, ("minProperties", "maxProperties"), present, "fields", path, errors);
}

fn check_array(
    schema: &Map<String, Value>,
    items: &[Value],
    path: &str,
    errors: &mut Vec<FieldError>,
) {
    check_count(schema, ("minItems", "maxItems"), items.len(), "items", path, errors);
    for (index, item) in items.iter().enumerate() {
        check_node(
            schema.get("items").unwrap_or(&Value::Null),
            item,
            &item_path(path, index),
            errors,
        );
    }
    let keys: Vec<&str> = match schema.get("x-kubernetes-list-type").and_then(Value::as_str) {
        Some("set") => Vec::new(),
        Some("map") => schema["x-kubernetes-list-map-keys"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_str)
            .collect(),
        _ => return,
    };
    let identity = |item: &Value| match keys.as_slice() {
        [] => item.to_string(),
        keys => keys.iter().map(|key| format!("{} ", item[*key])).collect(),
    };
    let mut seen = std::collections::BTreeSet::new();
    for (index, item) in items.iter().enumerate() {
        if !seen.insert(identity(item)) {
            let duplicate = identity(item);
            errors.push(FieldError::new(
                item_path(path, index),
                format!("duplicate entry: {}", duplicate.trim_end()),
            ));
        }
    }
}

fn check_string(schema: &Map<String, Value>, text: &str, path: &str, errors: &mut Vec<FieldError>) {
    check_count(
        schema,
        ("minLength", "maxLength"),
        text.chars().count(),
        "characters",
        path,
        errors,
    );
    if let Some(allowed) = schema.get("enum").and_then(Value::as_array) {
        let takes_boolean = allowed.iter().any(Value::is_boolean);
        let allowed: Vec<&str> = allowed.iter().filter_map(Value::as_str).collect();
        if !allowed.contains(&text) {
            let error = FieldError::new(path, format!("unknown value: {text:?}"));
            errors.push(match nearest(text, allowed.iter().copied()) {
                _ if takes_boolean => error.hint(format!(
                    "write true or false, without quotes, or {}",
                    allowed.join(", ")
                )),
                Some(suggestion) => error.hint(format!("did you mean {suggestion}?")),
                None => error.hint(format!("one of {}", allowed.join(", "))),
            });
        }
    }
    if let Some(pattern) = schema.get("pattern").and_then(Value::as_str) {
        let regex = Regex::new(pattern).expect("tests compile every pattern of the schemas");
        if !regex.is_match(text) {
            let example = if pattern == crate::invisible::VISIBLE_NAME {
                "remove its invisible characters and surrounding spaces".to_owned()
            } else if pattern.contains("Ki|Mi") {
                "a number and a unit, for example 10Gi or 500M".to_owned()
            } else if pattern.contains("Manual") {
                "Manual, or numbers with w, d, h, m, s or ms, for example 24h".to_owned()
            } else if pattern.contains("ms|s|m|h|d|w") {
                "numbers with w, d, h, m, s or ms, for example 7d or 1h30m".to_owned()
            } else {
                format!("it must match {pattern}")
            };
            errors.push(FieldError::new(path, format!("is not valid: {text:?}")).hint(example));
            return;
        }
    }
    // The pattern checked the format. Check that the date and time exist.
    if schema.get("format").and_then(Value::as_str) == Some("date-time")
        && text.parse::<jiff::Timestamp>().is_err()
    {
        errors.push(
            FieldError::new(path, format!("is not a valid timestamp: {text:?}"))
                .hint("RFC 3339, for example 2026-11-21T09:00:00Z"),
        );
    }
}

fn check_integer(
    schema: &Map<String, Value>,
    number: &serde_json::Number,
    path: &str,
    errors: &mut Vec<FieldError>,
) {
    let bound = |key: &str| schema.get(key).and_then(Value::as_f64).map(|it| it as i128);
    let (format_min, format_max) = match schema.get("format").and_then(Value::as_str) {
        Some("int32") => (i128::from(i32::MIN), i128::from(i32::MAX)),
        _ => (i128::from(i64::MIN), i128::from(i64::MAX)),
    };
    let min = bound("minimum").unwrap_or(format_min);
    let max = bound("maximum").unwrap_or(format_max);
    let value = number.as_i64().map_or_else(|| number.as_u64().map_or(0, i128::from), i128::from);
    if !(min..=max).contains(&value) {
        errors.push(FieldError::new(path, format!("must be {min} to {max}: {value}")));
    }
}

fn check_count(
    schema: &Map<String, Value>,
    (min, max): (&str, &str),
    actual: usize,
    unit: &str,
    path: &str,
    errors: &mut Vec<FieldError>,
) {
    let bound = |key: &str| schema.get(key).and_then(Value::as_u64);
    let (min, max, actual) = (bound(min).unwrap_or(0), bound(max), actual as u64);
    if actual < min || max.is_some_and(|max| actual > max) {
        let expected = match max {
            Some(max) if max == min => format!("exactly {min}"),
            Some(max) => format!("{min} to {max}"),
            None => format!("at least {min}"),
        };
        errors.push(FieldError::new(path, format!("must have {expected} {unit}: {actual}")));
    }
}

fn describe_type(type_: &str) -> &'static str {
    match type_ {
        "object" => "fields",
        "array" => "a list",
        "string" => "a string",
        "integer" => "an integer",
        "boolean" => "true or false",
        _ => "something else",
    }
}

fn describe(value: &Value) -> String {
    match value {
        Value::Null => "nothing".to_owned(),
        Value::Bool(it) => format!("{it}"),
        Value::Number(it) => format!("the number {it}"),
        Value::String(it) => {
            let short: String = it.chars().take(40).collect();
            format!("the string {short:?}")
        }
        Value::Array(_) => "a list".to_owned(),
        Value::Object(_) => "fields".to_owned(),
    }
}

/// Returns the candidate most similar to `word`, if the edit distance is at most a third of its
/// length.
pub fn nearest<'a>(word: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let lower = word.to_lowercase();
    candidates
        .into_iter()
        .map(|candidate| (distance(&lower, &candidate.to_lowercase()), candidate))
        .min_by_key(|(distance, _)| *distance)
        .filter(|(distance, candidate)| *distance <= candidate.len().max(3) / 3)
        .map(|(_, candidate)| candidate)
}

/// Returns the edit distance of the first 64 characters. The limit bounds the work.
fn distance(a: &str, b: &str) -> usize {
    let [a, b] = [a, b].map(|word| word.chars().take(64).collect::<String>());
    strsim::levenshtein(&a, &b)
}

#[cfg(test)]
mod tests {
    use super::nearest;

    #[test]
    fn only_similar_names_are_suggested() {
        let known = ["partitions", "replicas", "retention", "config"];
        assert_eq!(nearest("partition", known), Some("partitions"));
        assert_eq!(nearest("Replicas", known), Some("replicas"));
        assert_eq!(nearest("retension", known), Some("retention"));
        assert_eq!(nearest("bootstrapServers", known), None);
    }
}
