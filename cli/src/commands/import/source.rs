//! A resource that is being converted. It records which fields were taken, so that all others can be listed.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crds::schema::{field_path, item_path};
use serde_json::{Value, json};

use super::null_if_empty;

const CLUSTER_LABEL: &str = "strimzi.io/cluster";
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

pub(super) struct Source {
    object: Value,
    taken: RefCell<BTreeSet<String>>,
    /// Explanations by path, for fields whose meaning changes.
    notes: RefCell<BTreeMap<String, String>>,
}

/// A position in a [`Source`]. Its value is null if the field is absent.
#[derive(Clone)]
pub(super) struct Field<'a> {
    source: &'a Source,
    path: String,
    pub(super) value: &'a Value,
}

impl Source {
    pub(super) fn new(object: Value) -> Self {
        Self { object, taken: RefCell::default(), notes: RefCell::default() }
    }

    pub(super) fn strimzi_kind(&self) -> Option<&str> {
        let is_strimzi = self.object["apiVersion"].as_str()?.starts_with("kafka.strimzi.io/");
        if is_strimzi { self.object["kind"].as_str() } else { None }
    }

    pub(super) fn name(&self) -> &str {
        self.object["metadata"]["name"].as_str().unwrap_or_default()
    }

    pub(super) fn namespace(&self) -> Option<&str> {
        self.object["metadata"]["namespace"].as_str()
    }

    /// The namespace and the name of the Kafka that a Strimzi resource is or belongs to.
    pub(super) fn cluster(&self) -> Option<(Option<&str>, &str)> {
        let metadata = &self.object["metadata"];
        let name = match self.strimzi_kind()? {
            "Kafka" => self.name(),
            "KafkaConnect" | "KafkaConnector" => return None,
            _ => metadata["labels"][CLUSTER_LABEL].as_str()?,
        };
        Some((metadata["namespace"].as_str(), name))
    }

    /// Whether this resource has the kind `kind`, and its label names `kafka`, which may be a KafkaConnect.
    pub(super) fn is_part_of(&self, kind: &str, kafka: &Self) -> bool {
        let (pool_metadata, kafka_metadata) = (&self.object["metadata"], &kafka.object["metadata"]);
        self.strimzi_kind() == Some(kind)
            && pool_metadata["labels"][CLUSTER_LABEL] == kafka_metadata["name"]
            && self.namespace().zip(kafka.namespace()).is_none_or(|(own, other)| own == other)
    }

    fn root(&self) -> Field<'_> {
        Field { source: self, path: String::new(), value: &self.object }
    }

    pub(super) fn spec(&self) -> Field<'_> {
        self.root().at("spec")
    }

    pub(super) fn annotation(&self, key: &str) -> Field<'_> {
        self.root().at("metadata.annotations").child(key)
    }

    /// Whether an annotation keeps Strimzi from changing the resource's topic.
    pub(super) fn is_suspended(&self) -> bool {
        let annotations = self.root().at("metadata.annotations");
        let has = |key: &str, value: &str| annotations.child(key).take_all() == value;
        has("strimzi.io/managed", "false") | has("strimzi.io/pause-reconciliation", "true")
    }

    /// Reports a change of the resource's name.
    pub(super) fn note_name(&self, text: String) {
        self.root().at("metadata.name").note(text);
    }

    pub(super) fn cluster_ref(&self) -> Result<Value, String> {
        match self.root().at("metadata.labels").child(CLUSTER_LABEL).take_all() {
            Value::Null => Err(format!("the label {CLUSTER_LABEL} is missing")),
            name => Ok(json!({ "name": name })),
        }
    }

    pub(super) fn metadata(&self) -> Value {
        let metadata = self.root().at("metadata");
        let is_kept = |key: &str, _: &str| !key.contains("strimzi.io/") && key != LAST_APPLIED;
        json!({
            "name": metadata.take("name"),
            "namespace": metadata.take("namespace"),
            "labels": metadata.at("labels").take_entries(is_kept),
            "annotations": metadata.at("annotations").take_entries(is_kept),
        })
    }

    /// Lists the fields that were not carried over. Values are never shown, because they may be
    /// secret.
    pub(super) fn omissions(&self) -> Vec<String> {
        if self.taken.borrow().is_empty() {
            return vec!["the whole resource was not carried over".to_owned()];
        }
        self.root().at("metadata.annotations").child(LAST_APPLIED).take_all();
        let mut omissions: Vec<String> =
            self.notes.borrow().iter().map(|(path, note)| format!("{path}: {note}")).collect();
        for part in ["metadata.labels", "metadata.annotations", "spec"] {
            self.root().at(part).children().iter().for_each(|it| it.list_omissions(&mut omissions));
        }
        omissions
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.object["kind"].as_str().unwrap_or("document"), self.name())
    }
}

impl Field<'_> {
    /// The field at a path whose parts are separated by dots.
    pub(super) fn at(&self, path: &str) -> Self {
        path.split('.').fold(self.clone(), |field, key| field.child(key))
    }

    pub(super) fn child(&self, key: &str) -> Self {
        Self { source: self.source, path: field_path(&self.path, key), value: &self.value[key] }
    }

    /// The items of a list, or the fields of an object.
    pub(super) fn children(&self) -> Vec<Self> {
        let item = |(index, value)| Self {
            source: self.source,
            path: item_path(&self.path, index),
            value,
        };
        match self.value {
            Value::Array(items) => items.iter().enumerate().map(item).collect(),
            Value::Object(fields) => fields.keys().map(|key| self.child(key)).collect(),
            _ => Vec::new(),
        }
    }

    pub(super) fn take(&self, path: &str) -> Value {
        self.at(path).take_all()
    }

    pub(super) fn take_all(&self) -> Value {
        self.source.taken.borrow_mut().insert(self.path.clone());
        self.value.clone()
    }

    /// Takes a field if its value is in the table, and translates it.
    pub(super) fn translate<T: Copy>(&self, path: &str, table: &[(&str, T)]) -> Option<T> {
        let field = self.at(path);
        let (_, to) = table.iter().find(|(from, _)| field.value == from)?;
        field.take_all();
        Some(*to)
    }

    /// Takes the entries of a map that `is_supported` accepts.
    pub(super) fn take_entries(&self, is_supported: impl Fn(&str, &str) -> bool) -> Value {
        let entries = self.value.as_object().into_iter().flatten();
        let entries = entries
            .filter(|(key, value)| is_supported(key, &crds::scalar::to_text((*value).clone())));
        null_if_empty(entries.map(|(key, _)| (key.clone(), self.child(key).take_all())).collect())
    }

    /// Reports the field with an explanation.
    pub(super) fn note(&self, text: impl Into<String>) {
        self.take_all();
        self.source.notes.borrow_mut().insert(self.path.clone(), text.into());
    }

    fn list_omissions(&self, omissions: &mut Vec<String>) {
        if self.value.is_null() || self.source.taken.borrow().contains(&self.path) {
            return;
        }
        let children = self.children();
        if children.is_empty() {
            omissions.push(format!("{}: not carried over", self.path));
        }
        children.iter().for_each(|it| it.list_omissions(omissions));
    }
}
