//! Cross-field and transition rules, in CEL. The API server evaluates them on Kubernetes, and
//! `evaluate.rs` elsewhere. Each kind has its own file.
//!
//! Rules about a single field (type, bounds, pattern) are in the schema; see [`crate::schema`].

use std::fmt;
use std::sync::LazyLock;

use error_report::ErrorReport;
use kube::CustomResourceExt;
use kube::core::object::HasSpec;
use schemars::{Schema, SchemaGenerator, json_schema};
use serde::Serialize;
use serde_json::{Value, json};

use self::evaluate::Scope;
use crate::{Cluster, Connect, Connector, ConsumerGroup, Mirror, Topic, User, schema};

mod cluster;
mod connect;
mod consumer_group;
mod evaluate;
mod mirror;
mod registry;
mod topic;
mod transition;
mod user;

pub use cluster::{BUCKET_SETTINGS, MANAGED_SETTINGS, RESERVED_LISTENER_NAMES};

/// A validation error in one field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldError {
    /// The field's path, such as `spec.topics[0].name`.
    pub path: String,
    /// The message: in lower case, without a final period, and with the value last.
    pub message: String,
    /// How to fix the error, if that is clear.
    pub hint: Option<String>,
}

impl FieldError {
    /// Creates an error for the field at `path`.
    pub fn new(path: impl Into<String>, message: impl Into<String>) -> Self {
        Self { path: path.into(), message: message.into(), hint: None }
    }

    /// Adds a hint.
    #[must_use]
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = Some(hint.into());
        self
    }
}

impl fmt::Display for FieldError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { path, message, hint } = self.clone();
        ErrorReport { kind: (), message, hint }.context(path).fmt(f)
    }
}

/// A validation rule.
pub struct Rule {
    /// The field to report, relative to the spec, such as `.partitions`.
    pub field: &'static str,
    /// The CEL expression, which is true for a valid resource.
    pub cel: &'static str,
    /// The error message if the rule is violated.
    pub message: &'static str,
}

impl Rule {
    /// Whether an admission policy enforces the rule instead of the CRD, because it reads values of
    /// several types, or the namespace.
    pub fn needs_policy(&self) -> bool {
        ["self.config", "quantity(", "metadata.namespace"].iter().any(|it| self.cel.contains(it))
    }

    /// Whether the rule is skipped when a resource is created.
    pub(crate) fn is_for_updates(&self) -> bool {
        self.cel.contains("oldSelf")
    }

    fn violation(&self) -> FieldError {
        let ErrorReport { message, hint, .. } = ErrorReport::from_wire(self.message);
        FieldError { path: format!("spec{}", self.field), message, hint }
    }
}

/// A resource kind with validation rules.
pub trait HasRules:
    CustomResourceExt + HasSpec<Spec: Serialize> + kube::Resource + Serialize + Clone + 'static
{
    /// The rules in which `self` and `oldSelf` are the new and old spec.
    const RULES: &[Rule];

    /// The rules about what has taken effect, in which `self` and `oldSelf` are whole resources.
    const TRANSITIONS: &[Rule];

    /// Returns the result of [`schema::for_kind`], which is computed once.
    fn schema() -> &'static Value;
}

macro_rules! has_rules {
    ($($kind:ty, $rules:expr, $transitions:expr;)+) => {$(
        impl HasRules for $kind {
            const RULES: &[Rule] = $rules;
            const TRANSITIONS: &[Rule] = $transitions;

            fn schema() -> &'static Value {
                static SCHEMA: LazyLock<Value> = LazyLock::new(schema::for_kind::<$kind>);
                &SCHEMA
            }
        }
    )+};
}

has_rules! {
    Cluster, cluster::RULES, cluster::TRANSITIONS;
    Topic, topic::RULES, topic::TRANSITIONS;
    ConsumerGroup, consumer_group::RULES, consumer_group::TRANSITIONS;
    User, user::RULES, user::TRANSITIONS;
    crate::Schema, &[], registry::TRANSITIONS;
    Mirror, mirror::RULES, mirror::TRANSITIONS;
    Connect, connect::WORKER_RULES, connect::WORKER_TRANSITIONS;
    Connector, &[], connect::CONNECTOR_TRANSITIONS;
}

/// Validates `new` as the API server would, as an update of `old` if that is given. Checks the
/// schema, and then the rules if the schema passes. An empty result means that the resource is
/// valid.
pub fn validate<T: HasRules>(old: Option<&T>, new: &T) -> Vec<FieldError> {
    let value = serde_json::to_value(new).expect("a resource serializes to JSON");
    let errors = schema::check(T::schema(), &value);
    if errors.is_empty() { rule_violations(old, new) } else { errors }
}

/// Returns an error for each rule that `new` violates.
pub(crate) fn rule_violations<T: HasRules>(old: Option<&T>, new: &T) -> Vec<FieldError> {
    let mut errors = Vec::new();
    if let Some(old) = old {
        // The API server gives every resource a namespace, but a file may leave it out.
        let mut old = old.clone();
        old.meta_mut().namespace.get_or_insert_with(|| "default".to_owned());
        errors.extend(Scope::new(Some(&old), new).violations(T::TRANSITIONS));
    }
    errors.extend(Scope::new(old.map(T::spec), new.spec()).violations(T::RULES));
    errors
}

/// Returns an error for each rule that a Cluster's `config` violates.
pub fn config_violations(cluster: &Cluster) -> Vec<FieldError> {
    let rules = Cluster::RULES.iter().filter(|rule| rule.field == ".config");
    Scope::new(None, &cluster.spec).violations(rules)
}

/// Returns a kind's CRD, with the rules that it can evaluate.
pub(crate) fn crd<T: HasRules>() -> Value {
    let mut crd = serde_json::to_value(T::crd()).expect("a CRD serializes to JSON");
    let schema = &mut crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
    let rules = T::RULES.iter().filter(|rule| !rule.needs_policy());
    let rules: Vec<Value> = rules
        .map(|rule| json!({ "fieldPath": rule.field, "message": rule.message, "rule": rule.cel }))
        .collect();
    if !rules.is_empty() {
        schema["properties"]["spec"]["x-kubernetes-validations"] = rules.into();
    }
    let transitions = T::TRANSITIONS.iter().filter(|rule| !rule.needs_policy());
    schema["x-kubernetes-validations"] = transitions
        .map(|rule| {
            let path = format!(".spec{}", rule.field);
            json!({ "fieldPath": path, "message": rule.message, "rule": rule.cel })
        })
        .collect();
    crd
}

pub(crate) fn policy_transitions<T: HasRules>() -> Vec<(&'static str, String)> {
    let transitions = T::TRANSITIONS.iter().filter(|rule| rule.needs_policy());
    transitions.map(|rule| (rule.cel, format!("spec{}: {}", rule.field, rule.message))).collect()
}

/// Makes optional fields omittable but not nullable. A null would pass `has()` and then fail every
/// rule that reads it.
pub(crate) fn without_null(schema: &mut Schema) {
    if let Some(object) = schema.as_object_mut() {
        for value in object.values_mut() {
            strip_null(value);
        }
    }
}

fn strip_null(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(strip_null),
        Value::Object(object) => {
            if let Some(Value::Array(types)) = object.get_mut("type") {
                types.retain(|it| it != "null");
                if let [single] = types.as_slice() {
                    let single = single.clone();
                    object.insert("type".to_owned(), single);
                }
            }
            if let Some(Value::Array(variants)) = object.get_mut("anyOf") {
                variants.retain(|it| it.get("type").is_none_or(|it| it != "null"));
                if let [Value::Object(single)] = variants.as_slice() {
                    let single = single.clone();
                    object.remove("anyOf");
                    for (key, value) in single {
                        object.entry(key).or_insert(value);
                    }
                }
            }
            object.values_mut().for_each(strip_null);
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// Returns the schema of a map of at most `MAX` strings.
pub(crate) fn config_schema<const MAX: usize>(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": MAX,
        "additionalProperties": { "type": "string", "maxLength": 4096 },
    })
}
