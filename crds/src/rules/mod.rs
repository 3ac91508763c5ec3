//! Cross-field and transition rules. Each is declared once, with the CEL for the CRD and the
//! equivalent Rust for use outside Kubernetes. `tests/agreement.rs` runs one table of valid and
//! invalid objects through both. Each kind has its own file.
//!
//! Rules about a single field (type, bounds, pattern) are in the schema; see [`crate::schema`].

use std::fmt;

use error_report::ErrorReport;
use kube::CustomResourceExt;
use schemars::{Schema, SchemaGenerator, json_schema};
use serde::Serialize;
use serde_json::{Value, json};

use crate::{
    Cluster, ClusterSpec, Connect, ConnectSpec, Connector, ConnectorSpec, ConsumerGroup,
    ConsumerGroupSpec, Mirror, MirrorSpec, SchemaSpec, Topic, TopicSpec, User, UserSpec, schema,
};

mod cluster;
mod connect;
mod consumer_group;
mod mirror;
mod registry;
mod topic;
mod transition;
mod user;

pub use cluster::{BUCKET_SETTINGS, MANAGED_SETTINGS, RESERVED_LISTENER_NAMES};
pub use transition::Transition;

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
        write!(f, "{}: {}", self.path, self.message)?;
        match &self.hint {
            Some(hint) => write!(f, "; hint: {hint}"),
            None => Ok(()),
        }
    }
}

/// A validation rule, in CEL and in Rust.
pub struct Rule<S: 'static> {
    /// The field to report, relative to the spec, such as `.partitions`.
    pub field: &'static str,
    /// The CEL expression. `self` and `oldSelf` are the new and old spec.
    pub cel: &'static str,
    /// The error message if the rule is violated.
    pub message: &'static str,
    /// The equivalent Rust predicate.
    pub predicate: Predicate<S>,
}

impl<S> Rule<S> {
    /// Whether the rule reads values of several types, so that an admission policy enforces it instead of the CRD.
    pub fn needs_policy(&self) -> bool {
        self.cel.contains("self.config") || self.cel.contains("quantity(")
    }
}

/// The Rust implementation of a rule.
pub enum Predicate<S: 'static> {
    /// Checks the new spec.
    Always(fn(&S) -> bool),
    /// Compares the new spec (first argument) with the old one. Not evaluated on creation.
    OnUpdate(fn(&S, &S) -> bool),
}

/// A resource kind with validation rules.
pub trait HasRules: CustomResourceExt + Serialize + Sized + 'static {
    /// The type of the spec.
    type Spec: 'static;

    /// Returns the resource's spec.
    fn spec(&self) -> &Self::Spec;

    /// Returns the kind's rules.
    fn rules() -> &'static [Rule<Self::Spec>];

    /// Returns the kind's rules about what has taken effect.
    fn transitions() -> &'static [Transition<Self>];
}

macro_rules! has_rules {
    ($($kind:ty, $spec:ty, $rules:expr, $transitions:expr;)+) => {$(
        impl HasRules for $kind {
            type Spec = $spec;

            fn spec(&self) -> &$spec {
                &self.spec
            }

            fn rules() -> &'static [Rule<$spec>] {
                $rules
            }

            fn transitions() -> &'static [Transition<Self>] {
                $transitions
            }
        }
    )+};
}

has_rules! {
    Cluster, ClusterSpec, cluster::RULES, cluster::TRANSITIONS;
    Topic, TopicSpec, topic::RULES, topic::TRANSITIONS;
    ConsumerGroup, ConsumerGroupSpec, consumer_group::RULES, consumer_group::TRANSITIONS;
    User, UserSpec, user::RULES, user::TRANSITIONS;
    crate::Schema, SchemaSpec, &[], registry::TRANSITIONS;
    Mirror, MirrorSpec, mirror::RULES, mirror::TRANSITIONS;
    Connect, ConnectSpec, connect::WORKER_RULES, connect::WORKER_TRANSITIONS;
    Connector, ConnectorSpec, &[], connect::CONNECTOR_TRANSITIONS;
}

/// Validates `new` as the API server would, as an update of `old` if that is given. Checks the
/// schema, and then the rules if the schema passes. An empty result means that the resource is
/// valid.
pub fn validate<T: HasRules>(old: Option<&T>, new: &T) -> Vec<FieldError> {
    let value = serde_json::to_value(new).expect("a resource serializes to JSON");
    let errors = schema::check(&schema::for_kind::<T>(), &value);
    if errors.is_empty() { rule_violations(old, new) } else { errors }
}

/// Returns an error for each rule that `new` violates.
pub fn rule_violations<T: HasRules>(old: Option<&T>, new: &T) -> Vec<FieldError> {
    let transitions =
        T::transitions().iter().filter(|rule| old.is_some_and(|old| !(rule.is_allowed)(new, old)));
    let rules = T::rules().iter().filter(|rule| match (&rule.predicate, old) {
        (Predicate::Always(predicate), _) => !predicate(new.spec()),
        (Predicate::OnUpdate(predicate), Some(old)) => !predicate(new.spec(), old.spec()),
        (Predicate::OnUpdate(_), None) => false,
    });
    let transitions = transitions.map(|rule| (rule.field, rule.message));
    transitions
        .chain(rules.map(|rule| (rule.field, rule.message)))
        .map(|(field, message)| {
            let ErrorReport { message, hint, .. } = ErrorReport::parse(message);
            let error = FieldError::new(format!("spec{field}"), message);
            match hint {
                Some(hint) => error.hint(hint),
                None => error,
            }
        })
        .collect()
}

/// Returns a kind's CRD, with the rules that it can evaluate.
pub(crate) fn crd<T: HasRules>() -> Value {
    let mut crd = serde_json::to_value(T::crd()).expect("a CRD serializes to JSON");
    let schema = &mut crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
    let rules = T::rules().iter().filter(|rule| !rule.needs_policy());
    let rules: Vec<Value> = rules
        .map(|rule| json!({ "fieldPath": rule.field, "message": rule.message, "rule": rule.cel }))
        .collect();
    if !rules.is_empty() {
        schema["properties"]["spec"]["x-kubernetes-validations"] = rules.into();
    }
    let transitions = T::transitions().iter().filter(|rule| !rule.needs_policy());
    schema["x-kubernetes-validations"] = transitions
        .map(|rule| {
            let path = format!(".spec{}", rule.field);
            json!({ "fieldPath": path, "message": rule.message, "rule": rule.cel })
        })
        .collect();
    crd
}

pub(crate) fn policy_transitions<T: HasRules>() -> Vec<(&'static str, String)> {
    let transitions = T::transitions().iter().filter(|rule| rule.needs_policy());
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
