//! Each rule that spans fields or time, once: as the CEL that goes into the CRD, and as the Rust that a
//! laptop evaluates. `tests/agreement.rs` runs one table of good and bad objects through both. Each kind has a file.
//!
//! Rules about one field alone (type, bounds, pattern) stand in the schema; see [`crate::schema`].

use std::fmt;

use kube::CustomResourceExt;
use schemars::{Schema, SchemaGenerator, json_schema};
use serde::Serialize;
use serde_json::{Value, json};

use crate::{
    Cluster, ClusterSpec, ConsumerGroup, ConsumerGroupSpec, SchemaSpec, Topic, TopicSpec, User,
    UserSpec, schema,
};

mod cluster;
mod consumer_group;
mod registry;
mod topic;
mod user;

pub use cluster::{BUCKET_SETTINGS, MANAGED_SETTINGS, RESERVED_LISTENER_NAMES};

/// What is wrong with one field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldError {
    /// The field, for example `spec.topics[0].name`.
    pub path: String,
    /// What is wrong: lower case, no full stop, the value last.
    pub message: String,
    /// The next step, if there is an obvious one.
    pub hint: Option<String>,
}

impl FieldError {
    /// Says `message` of the field at `path`.
    pub fn new(path: impl Into<String>, message: impl Into<String>) -> Self {
        Self { path: path.into(), message: message.into(), hint: None }
    }

    /// Adds the next step.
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

/// One rule, twice.
pub struct Rule<S: 'static> {
    /// The field that is to blame, from the spec on, for example `.partitions`.
    pub field: &'static str,
    /// The rule as CEL; `self` and `oldSelf` are the spec.
    pub cel: &'static str,
    /// What a person reads when it does not hold.
    pub message: &'static str,
    /// The rule as Rust.
    pub predicate: Predicate<S>,
}

impl<S> Rule<S> {
    /// Whether the rule reads values of several types, so that an admission policy enforces it instead of the CRD.
    pub fn needs_policy(&self) -> bool {
        self.cel.contains("self.config") || self.cel.contains("quantity(")
    }
}

/// A rule as Rust.
pub enum Predicate<S: 'static> {
    /// It looks at the new spec only.
    Always(fn(&S) -> bool),
    /// It compares the new spec with the old one, and says nothing about a new resource. First argument:
    /// the new one.
    OnUpdate(fn(&S, &S) -> bool),
}

/// A kind that has rules.
pub trait HasRules: CustomResourceExt + Serialize {
    /// What a person declares.
    type Spec: 'static;

    /// What this person declares.
    fn spec(&self) -> &Self::Spec;

    /// The kind's rules.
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

impl HasRules for ConsumerGroup {
    type Spec = ConsumerGroupSpec;

    fn spec(&self) -> &ConsumerGroupSpec {
        &self.spec
    }

    fn rules() -> &'static [Rule<ConsumerGroupSpec>] {
        consumer_group::RULES
    }
}

/// What the API server would say of `new`, which replaces `old` if that is given: first the schema,
/// then, if that holds, the rules. Empty: it is accepted.
pub fn validate<T: HasRules>(old: Option<&T>, new: &T) -> Vec<FieldError> {
    let value = serde_json::to_value(new).expect("a resource is made of strings, numbers and maps");
    let errors = schema::check(&schema::for_kind::<T>(), &value);
    if errors.is_empty() { rule_violations(old, new) } else { errors }
}

/// The rules of its kind that `new` breaks.
pub fn rule_violations<T: HasRules>(old: Option<&T>, new: &T) -> Vec<FieldError> {
    T::rules()
        .iter()
        .filter(|rule| match (&rule.predicate, old) {
            (Predicate::Always(predicate), _) => !predicate(new.spec()),
            (Predicate::OnUpdate(predicate), Some(old)) => !predicate(new.spec(), old.spec()),
            (Predicate::OnUpdate(_), None) => false,
        })
        .map(|rule| {
            let (message, hint) = rule.message.split_once("; hint: ").unwrap_or((rule.message, ""));
            let error = FieldError::new(format!("spec{}", rule.field), message);
            if hint.is_empty() { error } else { error.hint(hint) }
        })
        .collect()
}

/// Puts the Cluster's rules into its schema.
pub(crate) fn cluster_spec(schema: &mut Schema) {
    insert(schema, cluster::RULES);
}

/// Puts the Topic's rules into its schema.
pub(crate) fn topic_spec(schema: &mut Schema) {
    insert(schema, topic::RULES);
}

/// Puts the ConsumerGroup's rules into its schema.
pub(crate) fn consumer_group_spec(schema: &mut Schema) {
    insert(schema, consumer_group::RULES);
}

/// Puts the User's rules into its schema.
pub(crate) fn user_spec(schema: &mut Schema) {
    insert(schema, user::RULES);
}

/// Puts the Schema resource's rules into its OpenAPI schema.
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

/// Makes an optional field one that may be left out, not one that may be null: a null would pass
/// `has()` and then fail every rule that reads it.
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

/// The schema of a map of at most `MAX` settings.
pub(crate) fn config_schema<const MAX: usize>(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": MAX,
        "additionalProperties": { "type": "string", "maxLength": 4096 },
    })
}
