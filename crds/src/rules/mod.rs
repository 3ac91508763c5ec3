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
pub trait HasRules: CustomResourceExt + Serialize {
    /// The type of the spec.
    type Spec: 'static;

    /// Returns the resource's spec.
    fn spec(&self) -> &Self::Spec;

    /// Returns the kind's rules.
    fn rules() -> &'static [Rule<Self::Spec>];
}

impl HasRules for Cluster {
    type Spec = ClusterSpec;

    fn spec(&self) -> &ClusterSpec {
        &self.spec
    }

    fn rules() -> &'static [Rule<ClusterSpec>] {
        cluster::RULES
    }
}

impl HasRules for Topic {
    type Spec = TopicSpec;

    fn spec(&self) -> &TopicSpec {
        &self.spec
    }

    fn rules() -> &'static [Rule<TopicSpec>] {
        topic::RULES
    }
}

impl HasRules for User {
    type Spec = UserSpec;

    fn spec(&self) -> &UserSpec {
        &self.spec
    }

    fn rules() -> &'static [Rule<UserSpec>] {
        user::RULES
    }
}

impl HasRules for crate::Schema {
    type Spec = SchemaSpec;

    fn spec(&self) -> &SchemaSpec {
        &self.spec
    }

    fn rules() -> &'static [Rule<SchemaSpec>] {
        registry::RULES
    }
}

impl HasRules for Mirror {
    type Spec = MirrorSpec;

    fn spec(&self) -> &MirrorSpec {
        &self.spec
    }

    fn rules() -> &'static [Rule<MirrorSpec>] {
        mirror::RULES
    }
}

impl HasRules for Connect {
    type Spec = ConnectSpec;

    fn spec(&self) -> &ConnectSpec {
        &self.spec
    }

    fn rules() -> &'static [Rule<ConnectSpec>] {
        connect::WORKER_RULES
    }
}

impl HasRules for Connector {
    type Spec = ConnectorSpec;

    fn spec(&self) -> &ConnectorSpec {
        &self.spec
    }

    fn rules() -> &'static [Rule<ConnectorSpec>] {
        connect::CONNECTOR_RULES
    }
}

impl HasRules for ConsumerGroup {
    type Spec = ConsumerGroupSpec;

    fn spec(&self) -> &ConsumerGroupSpec {
        &self.spec
    }

    fn rules() -> &'static [Rule<ConsumerGroupSpec>] {
        consumer_group::RULES
    }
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
    T::rules()
        .iter()
        .filter(|rule| match (&rule.predicate, old) {
            (Predicate::Always(predicate), _) => !predicate(new.spec()),
            (Predicate::OnUpdate(predicate), Some(old)) => !predicate(new.spec(), old.spec()),
            (Predicate::OnUpdate(_), None) => false,
        })
        .map(|rule| {
            let ErrorReport { message, hint, .. } = ErrorReport::parse(rule.message);
            let error = FieldError::new(format!("spec{}", rule.field), message);
            match hint {
                Some(hint) => error.hint(hint),
                None => error,
            }
        })
        .collect()
}

/// Adds the Cluster's rules to its schema.
pub(crate) fn cluster_spec(schema: &mut Schema) {
    insert(schema, cluster::RULES);
}

/// Adds the Mirror's rules to its schema.
pub(crate) fn mirror_spec(schema: &mut Schema) {
    insert(schema, mirror::RULES);
}

/// Adds the Connect's rules to its schema.
pub(crate) fn connect_spec(schema: &mut Schema) {
    insert(schema, connect::WORKER_RULES);
}

/// Adds the Connector's rules to its schema.
pub(crate) fn connector_spec(schema: &mut Schema) {
    insert(schema, connect::CONNECTOR_RULES);
}

/// Adds the Topic's rules to its schema.
pub(crate) fn topic_spec(schema: &mut Schema) {
    insert(schema, topic::RULES);
}

/// Adds the ConsumerGroup's rules to its schema.
pub(crate) fn consumer_group_spec(schema: &mut Schema) {
    insert(schema, consumer_group::RULES);
}

/// Adds the User's rules to its schema.
pub(crate) fn user_spec(schema: &mut Schema) {
    insert(schema, user::RULES);
}

/// Adds the Schema resource's rules to its OpenAPI schema.
pub(crate) fn schema_spec(schema: &mut Schema) {
    insert(schema, registry::RULES);
}

fn insert<S>(schema: &mut Schema, rules: &[Rule<S>]) {
    without_null(schema);
    let rules: Vec<Value> = rules
        .iter()
        .filter(|rule| !rule.needs_policy())
        .map(|rule| json!({ "fieldPath": rule.field, "message": rule.message, "rule": rule.cel }))
        .collect();
    schema.insert("x-kubernetes-validations".to_owned(), Value::Array(rules));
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
