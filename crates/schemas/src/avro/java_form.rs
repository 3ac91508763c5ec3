//! Reduces an Avro schema to what survives parsing and printing it with Java's library.
//!
//! The canonical text keeps more, and cannot change, because GUIDs are derived from it.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

use super::canonical::{PRIMITIVES, qualify, split};
use crate::Result;
use crate::limits::parse_json;

/// The attributes that Java drops from the types for which they have no meaning.
const RESERVED: [&str; 9] =
    ["aliases", "doc", "fields", "items", "name", "namespace", "size", "symbols", "values"];

/// Takes a canonical text without references. The result serves only for comparisons.
pub(crate) fn java_form(canonical: &str) -> Result<String> {
    let mut schema = parse_json(canonical.as_bytes())?;
    Reducer::default().schema(&mut schema, "");
    Ok(schema.to_string())
}

#[derive(Default)]
struct Reducer {
    /// The full names of the types so far.
    defined: BTreeSet<String>,
}

impl Reducer {
    fn schema(&mut self, schema: &mut Value, namespace: &str) {
        match schema {
            Value::String(name) if !PRIMITIVES.contains(&name.as_str()) => {
                let full = qualify(name, namespace);
                if self.defined.contains(&full) {
                    *name = full;
                }
            }
            Value::Array(branches) => branches.iter_mut().for_each(|it| self.schema(it, namespace)),
            Value::Object(object) => {
                self.object(object, namespace);
                if object.len() == 1 {
                    *schema = schema["type"].take();
                    self.schema(schema, namespace);
                }
            }
            _ => {}
        }
    }

    fn object(&mut self, object: &mut Map<String, Value>, enclosing: &str) {
        let meaningful: &[&str] = match text(object, "type").unwrap_or_default() {
            "record" | "error" => &["name", "doc", "aliases", "fields"],
            "enum" => &["name", "doc", "aliases", "symbols"],
            "fixed" => &["name", "doc", "aliases", "size"],
            "array" => &["items"],
            "map" => &["values"],
            kind if PRIMITIVES.contains(&kind) => &[],
            // The use of a named type has no attributes of its own.
            _ => return object.retain(|key, _| key == "type"),
        };
        if object["type"] == "error" {
            object["type"] = "record".into();
        }
        if object["type"] == "enum" {
            object.retain(|key, value| key != "default" || !value.is_null());
        }
        let declared_in = text(object, "namespace").unwrap_or(enclosing).to_owned();
        object.retain(|key, _| meaningful.contains(&&**key) || !RESERVED.contains(&&**key));
        let full = text(object, "name").map(|it| qualify(it, &declared_in));
        let namespace = full.as_deref().map_or(enclosing, |it| split(it).0);
        if let Some(full) = &full {
            self.defined.insert(full.clone());
            object.insert("name".to_owned(), full.as_str().into());
            reduce_annotations(object, namespace);
        }
        for (key, value) in object {
            match (key.as_str(), value) {
                ("items" | "values", value) => self.schema(value, namespace),
                ("fields", Value::Array(fields)) => {
                    for field in fields.iter_mut().filter_map(Value::as_object_mut) {
                        self.field(field, namespace);
                    }
                }
                _ => {}
            }
        }
    }

    fn field(&mut self, field: &mut Map<String, Value>, namespace: &str) {
        reduce_annotations(field, "");
        match text(field, "order").map(str::to_ascii_lowercase).filter(|it| it != "ascending") {
            Some(order) => field.insert("order".to_owned(), order.into()),
            None => field.remove("order"),
        };
        let Some(kind) = field.get_mut("type") else { return };
        self.schema(kind, namespace);
        if matches!(kind.get("type").unwrap_or(kind).as_str(), Some("float" | "double"))
            && let Some(default) = field.get_mut("default")
            && let Some(number) = default.as_f64().or_else(|| default.as_str()?.parse().ok())
        {
            *default = format!("{number:e}").into();
        }
    }
}

/// Reduces the documentation and aliases of a field or a named type.
fn reduce_annotations(object: &mut Map<String, Value>, namespace: &str) {
    object.retain(|key, value| key != "doc" || value.as_str().is_some_and(|it| !it.is_empty()));
    if let Some(Value::Array(aliases)) = object.remove("aliases")
        && !aliases.is_empty()
    {
        // Java prints an alias in the null namespace like one in the type's namespace.
        let names = aliases
            .iter()
            .filter_map(Value::as_str)
            .map(|it| qualify(it.trim_start_matches('.'), namespace));
        object.insert("aliases".to_owned(), names.collect::<BTreeSet<_>>().into_iter().collect());
    }
}

fn text<'a>(object: &'a Map<String, Value>, key: &str) -> Option<&'a str> {
    object.get(key)?.as_str()
}
