//! Rewrites schemas that Confluent's registry accepts but the validator rejects into an equivalent
//! form.
//!
//! Only the validator sees the result. Clients get the text that was registered.

use std::collections::{BTreeMap, BTreeSet};

use jsonschema::Draft;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde_json::Value;

/// Keywords whose value is data, and those whose value maps names to subschemas.
const DATA: [&str; 4] = ["const", "enum", "default", "examples"];
const NAMED: [&str; 6] =
    ["properties", "patternProperties", "definitions", "$defs", "dependencies", "dependentSchemas"];
const NOT_IN_FRAGMENT: &AsciiSet = &CONTROLS
    .add(b' ')
    .add(b'"')
    .add(b'<')
    .add(b'>')
    .add(b'[')
    .add(b']')
    .add(b'^')
    .add(b'`')
    .add(b'{')
    .add(b'|')
    .add(b'}');

/// Replacements for the keys of `patternProperties`.
pub(super) type Renames = BTreeMap<String, String>;

pub(super) fn adapt(mut document: Value, renames: &Renames) -> Value {
    // A custom metaschema is never fetched, so the default draft applies.
    if Draft::Draft7.detect(&document) == Draft::Unknown
        && let Some(members) = document.as_object_mut()
    {
        members.remove("$schema");
    }
    adapt_subschema(&mut document, renames);
    document
}

fn adapt_subschema(schema: &mut Value, renames: &Renames) {
    let members = match schema {
        Value::Object(members) => members,
        Value::Array(items) => return items.iter_mut().for_each(|it| adapt_subschema(it, renames)),
        _ => return,
    };
    members.retain(|keyword, value| match keyword.as_str() {
        "required" => value.as_array().is_none_or(|names| !names.is_empty()),
        "examples" => value.is_array() || value.is_object(),
        _ => true,
    });
    for (keyword, value) in members {
        match (keyword.as_str(), value) {
            ("$ref", Value::String(reference)) => {
                if let Some((uri, fragment)) = reference.split_once('#') {
                    *reference =
                        format!("{uri}#{}", utf8_percent_encode(fragment, NOT_IN_FRAGMENT));
                }
            }
            ("required", Value::Array(names)) => {
                let mut unique = BTreeSet::new();
                names.retain(|it| unique.insert(it.to_string()));
            }
            (keyword, Value::Object(named)) if NAMED.contains(&keyword) => {
                if keyword == "patternProperties" {
                    let old = std::mem::take(named).into_iter();
                    named.extend(
                        old.map(|(key, it)| (renames.get(&key).cloned().unwrap_or(key), it)),
                    );
                }
                named.values_mut().for_each(|it| adapt_subschema(it, renames));
            }
            (keyword, _) if DATA.contains(&keyword) => {}
            (_, value) => adapt_subschema(value, renames),
        }
    }
}
