//! Rewrites an Avro schema document into two forms: the canonical text, and the structure, which is
//! a stripped-down JSON schema that is passed to the `apache-avro` parser.
//!
//! The canonical text has the layout of Java's `Schema.toString`, so that a schema file and the
//! class generated from it get the same schema ID. The structure omits aliases and defaults,
//! because the parser's work on them is not bounded by their size.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use super::decimal::Decimal;
use super::definitions::Definitions;
use crate::error::{bail, ensure};
use crate::limits::{ElementCounter, check_name, increment_depth};
use crate::{Error, Result};

pub(super) const PRIMITIVES: [&str; 8] =
    ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];
const TYPE_KEYS: [&str; 10] = [
    "type",
    "name",
    "namespace",
    "doc",
    "fields",
    "symbols",
    "items",
    "values",
    "size",
    "logicalType",
];
const FIELD_KEYS: [&str; 5] = ["name", "type", "doc", "default", "order"];

#[derive(Default)]
pub(super) struct Canonicalizer<'a> {
    /// The canonical text of the last document.
    pub(super) text: String,
    /// The aliases, keyed by `TYPE` or `TYPE FIELD`.
    pub(super) aliases: BTreeMap<String, Vec<String>>,
    pub(super) defaults: BTreeMap<String, String>,
    /// One item for each `bytes` and each definition of a `fixed`, in the order of the structure.
    pub(super) decimals: Vec<Option<Decimal>>,
    /// The full names whose namespace the parser would reject, keyed by their substitute.
    pub(super) real_names: BTreeMap<String, String>,
    /// The first invalid namespace or sort order of the last document.
    pub(super) defect: Option<Error>,
    /// Names from earlier documents, which a later one may define again.
    imported: BTreeSet<String>,
    defined: BTreeSet<String>,
    /// Named types that may be used before their definition. Such a definition is moved to its
    /// first use.
    movable: Definitions<'a>,
    /// The full names of the moved definitions, keyed by the address of their JSON value.
    moved: BTreeMap<*const Value, String>,
    depth: usize,
    elements: ElementCounter,
}

impl<'a> Canonicalizer<'a> {
    pub(super) fn document(&mut self, document: &Value, movable: Definitions<'a>) -> Result<Value> {
        (self.movable, self.defect) = (movable, None);
        self.text.clear();
        self.imported.append(&mut self.defined);
        self.schema(document, "")
    }

    fn schema(&mut self, schema: &Value, namespace: &str) -> Result<Value> {
        if let Some(full) = self.moved.get(&std::ptr::from_ref(schema)).cloned() {
            return self
                .reference(&if full.contains('.') { full } else { format!(".{full}") }, namespace);
        }
        match schema {
            Value::String(name) => self.reference(name, namespace),
            Value::Array(branches) => self.list(branches, |this, it| this.schema(it, namespace)),
            Value::Object(object) => match object.get("type") {
                Some(Value::String(kind)) if object.len() > 1 => {
                    self.object(object, kind, namespace, namespace)
                }
                Some(inner) => self.schema(inner, namespace),
                None => bail!("a schema has no \"type\""),
            },
            other => bail!("{other} is not a type"),
        }
    }

    fn reference(&mut self, name: &str, namespace: &str) -> Result<Value> {
        if PRIMITIVES.contains(&name) {
            self.write(name);
            self.decimals.extend((name == "bytes").then_some(None));
            return Ok(name.into());
        }
        let candidates = [qualify(name, namespace), name.to_owned()];
        let is_known = |it: &&String| self.defined.contains(*it) || self.imported.contains(*it);
        let Some(full) = candidates.iter().find(is_known).cloned() else {
            let entry = candidates.iter().find_map(|it| self.movable.remove_entry(it));
            let Some((full, (definition @ Value::Object(object), declared_in))) = entry else {
                bail!("unknown type {name:?}");
            };
            self.moved.insert(std::ptr::from_ref(definition), full);
            let kind = definition["type"].as_str().unwrap_or_default();
            return self.object(object, kind, &declared_in, namespace);
        };
        let (space, short) = split(&full);
        self.write(if space == namespace && !PRIMITIVES.contains(&short) {
            short
        } else if name.starts_with('.') {
            name
        } else {
            &full
        });
        Ok(self.structure_name(space, short))
    }

    /// Returns a type's name for the parser, with a substitute for an invalid namespace. Old
    /// versions of Java's library did not check namespaces, so Debezium's often have hyphens.
    fn structure_name(&mut self, namespace: &str, short: &str) -> Value {
        let is_name = |part: &str| {
            part.starts_with(|it: char| !it.is_ascii_digit())
                && part.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'_')
        };
        if namespace.is_empty() || namespace.split('.').all(is_name) {
            return format!("{namespace}.{short}").into();
        }
        self.defect
            .get_or_insert_with(|| Error::new(format_args!("invalid namespace {namespace:?}")));
        let hex: String = namespace.bytes().map(|byte| format!("{byte:02x}")).collect();
        let substitute = format!("__{hex}.{short}");
        self.real_names.insert(substitute.clone(), format!("{namespace}.{short}"));
        substitute.into()
    }

    /// Rewrites a type that is given as a JSON object. `declared_in` is its enclosing namespace in
    /// the document, and `enclosing` the one in the canonical text.
    fn object(
        &mut self,
        object: &Map<String, Value>,
        kind: &str,
        declared_in: &str,
        enclosing: &str,
    ) -> Result<Value> {
        self.depth = increment_depth(self.depth)?;
        let is_record = matches!(kind, "record" | "error");
        let is_named = is_record || matches!(kind, "enum" | "fixed");
        let full = if is_named { self.define(object, declared_in)? } else { String::new() };
        let (namespace, short) = if is_named { split(&full) } else { (enclosing, "") };
        let mut structure = Map::new();
        self.text.push('{');
        for (key, value) in ordered(object, &TYPE_KEYS) {
            if is_named && key == "namespace" {
                continue;
            }
            self.key(key);
            let member = match (kind, key, value) {
                (_, "type", _) if is_named || matches!(kind, "array" | "map") => {
                    self.write(kind);
                    if is_record { "record" } else { kind }.into()
                }
                (_, "type", _) => self.reference(kind, namespace)?,
                (_, "name", _) if is_named => {
                    self.write(short);
                    if namespace != enclosing {
                        self.key("namespace");
                        self.write(namespace);
                    }
                    self.structure_name(namespace, short)
                }
                (_, "fields", Value::Array(fields)) if is_record => {
                    self.list(fields, |this, it| this.field(it, &full))?
                }
                ("array", "items", _) | ("map", "values", _) => {
                    self.elements.add(0)?;
                    self.schema(value, namespace)?
                }
                ("enum", "symbols", Value::Array(symbols)) => {
                    self.list(symbols, |this, it| Ok(this.copy(it).clone()))?
                }
                ("enum", "default", _) | ("fixed", "size", _) if !value.is_null() => {
                    self.copy(value).clone()
                }
                _ => {
                    self.copy(value);
                    continue;
                }
            };
            structure.insert(key.to_owned(), member);
        }
        self.text.push('}');
        self.depth -= 1;
        if matches!(kind, "bytes" | "fixed") {
            // The reference to `bytes` has added an item already.
            self.decimals.pop_if(|_| kind == "bytes");
            self.decimals.push(Decimal::from_schema(object));
        }
        Ok(structure.into())
    }

    fn define(&mut self, object: &Map<String, Value>, enclosing: &str) -> Result<String> {
        let Some(Value::String(name)) = object.get("name") else { bail!("a type has no \"name\"") };
        let full =
            qualify(name, object.get("namespace").and_then(Value::as_str).unwrap_or(enclosing));
        check_name(full.len())?;
        ensure!(
            !PRIMITIVES.contains(&&*full) && self.defined.insert(full.clone()),
            "the type {full} is defined twice"
        );
        self.add_aliases(object, &full, split(&full).0)?;
        Ok(full)
    }

    fn field(&mut self, field: &Value, record: &str) -> Result<Value> {
        let (Value::Object(object), Value::String(name)) = (field, &field["name"]) else {
            bail!("a field of {record} has no \"name\"");
        };
        let qualified = format!("{record} {name}");
        check_name(qualified.len())?;
        self.add_aliases(object, &qualified, "")?;
        let order = field["order"].as_str().unwrap_or("ascending").to_ascii_lowercase();
        if !["ascending", "descending", "ignore"].contains(&&*order) {
            self.defect.get_or_insert_with(|| Error::new("invalid order").at(name));
        }
        match object.get("default") {
            Some(default) => self.defaults.insert(qualified, default.to_string()),
            None => self.defaults.remove(&qualified),
        };
        let mut structure = Map::from_iter([("name".to_owned(), name.as_str().into())]);
        self.text.push('{');
        for (key, value) in ordered(object, &FIELD_KEYS) {
            self.key(key);
            if key == "type" {
                let kind = self.schema(value, split(record).0).map_err(|error| error.at(name))?;
                structure.insert(key.to_owned(), kind);
            } else {
                self.copy(value);
            }
        }
        self.text.push('}');
        Ok(structure.into())
    }

    fn add_aliases(&mut self, object: &Map<String, Value>, owner: &str, namespace: &str) -> Result {
        for alias in object.get("aliases").and_then(Value::as_array).into_iter().flatten() {
            let Value::String(alias) = alias else { bail!("an alias of {owner} is not a string") };
            self.elements.add(alias.len())?;
            self.aliases.entry(owner.to_owned()).or_default().push(qualify(alias, namespace));
        }
        Ok(())
    }

    fn list(
        &mut self,
        items: &[Value],
        each: impl Fn(&mut Self, &Value) -> Result<Value>,
    ) -> Result<Value> {
        let mut structure = Vec::new();
        self.text.push('[');
        for item in items {
            self.elements.add(0)?;
            if !structure.is_empty() {
                self.text.push(',');
            }
            structure.push(each(self, item)?);
        }
        self.text.push(']');
        Ok(structure.into())
    }

    fn key(&mut self, key: &str) {
        if !self.text.ends_with('{') {
            self.text.push(',');
        }
        self.write(key);
        self.text.push(':');
    }

    fn write(&mut self, string: &str) {
        self.copy(&string.into());
    }

    fn copy<'v>(&mut self, value: &'v Value) -> &'v Value {
        self.text += &value.to_string();
        value
    }
}

/// Returns an object's members: those named in `first`, and then the others in alphabetical order.
fn ordered<'a>(object: &'a Map<String, Value>, first: &[&str]) -> Vec<(&'a str, &'a Value)> {
    let mut members: Vec<_> = object.iter().map(|(key, value)| (key.as_str(), value)).collect();
    members.sort_by_key(|(key, _)| {
        (first.iter().position(|it| it == key).unwrap_or(usize::MAX), *key)
    });
    members
}

pub(super) fn qualify(name: &str, namespace: &str) -> String {
    if name.contains('.') || namespace.is_empty() {
        name.strip_prefix('.').unwrap_or(name).to_owned()
    } else {
        format!("{namespace}.{name}")
    }
}

/// Splits a full name into its namespace and short name.
pub(super) fn split(full: &str) -> (&str, &str) {
    full.rsplit_once('.').unwrap_or(("", full))
}
