//! The spec fields that name a topic, group, subject or transactional id, and the grants that cover such names.
//!
//! The operator acts as a super user, so it checks each of these fields against the grant of the resource's namespace.
//! `tests/names.rs` fails if a kind gets a text field that is neither listed here nor known to name nothing.

use serde_json::Value;

use crate::security::NamespaceGrant;
use crate::{Kind, Resource};

/// The type of object that a field names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// A topic.
    Topic,
    /// A group of any type.
    Group,
    /// A subject of the schema registry. It has the permissions of its topic.
    Subject,
    /// A transactional id.
    TransactionalId,
}

/// How a resource uses the object that it names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Usage {
    /// It changes or deletes the object, or has the brokers write to it.
    Manage,
    /// It reveals something about the object.
    Read,
}

/// A spec field that names an object in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NameField {
    /// The kind that has the field.
    pub kind: Kind,
    /// The keys from the spec to the field. [`EACH`] stands for every item of a list.
    pub path: &'static [&'static str],
    /// The type of object that the field names.
    pub target: Target,
    /// How the resource uses that object.
    pub usage: Usage,
    /// Whether it names the object that the resource manages, and so has a default.
    pub is_identity: bool,
}

/// In a [`NameField::path`], every item of a list.
pub const EACH: &str = "[]";

const fn field(
    kind: Kind,
    path: &'static [&'static str],
    target: Target,
    usage: Usage,
) -> NameField {
    NameField { kind, path, target, usage, is_identity: false }
}

const fn identity(kind: Kind, path: &'static [&'static str], target: Target) -> NameField {
    NameField { kind, path, target, usage: Usage::Manage, is_identity: true }
}

/// All name fields. Those of a User become ACLs, which the operator checks one by one.
pub const FIELDS: &[NameField] = &[
    identity(Kind::Topic, &["topicName"], Target::Topic),
    field(Kind::Topic, &["validation", "keySubject"], Target::Subject, Usage::Read),
    field(Kind::Topic, &["validation", "valueSubject"], Target::Subject, Usage::Read),
    field(Kind::Topic, &["config", "klamm.schema.key.subject"], Target::Subject, Usage::Read),
    field(Kind::Topic, &["config", "klamm.schema.value.subject"], Target::Subject, Usage::Read),
    identity(Kind::ConsumerGroup, &["groupId"], Target::Group),
    field(Kind::ConsumerGroup, &["queue", "deadLetterTopic"], Target::Topic, Usage::Manage),
    field(Kind::ConsumerGroup, &["queue", "topics", EACH], Target::Topic, Usage::Read),
    field(Kind::ConsumerGroup, &["reset", "topics", EACH, "name"], Target::Topic, Usage::Read),
    identity(Kind::Connect, &["groupId"], Target::Group),
    identity(Kind::Schema, &["subject"], Target::Subject),
    field(Kind::Schema, &["references", EACH, "subject"], Target::Subject, Usage::Read),
    field(Kind::User, &["producer", "topics", EACH], Target::Topic, Usage::Manage),
    field(
        Kind::User,
        &["producer", "transactionalIds", EACH],
        Target::TransactionalId,
        Usage::Manage,
    ),
    field(Kind::User, &["consumer", "topics", EACH], Target::Topic, Usage::Read),
    field(Kind::User, &["consumer", "groups", EACH], Target::Group, Usage::Manage),
    field(Kind::User, &["acls", EACH, "name"], Target::Topic, Usage::Manage),
];

impl NameField {
    /// The path as messages show it, for example `spec.references[].subject`.
    pub fn display_path(&self) -> String {
        format!("spec.{}", self.path.join(".")).replace(".[]", EACH)
    }

    /// Whether `grant` permits this field to have the value `name`.
    pub fn is_granted(&self, grant: &NamespaceGrant, name: &str) -> bool {
        if self.target != Target::Subject {
            let is_read = self.target == Target::Topic && self.usage == Usage::Read;
            return grant.covers(name, false, is_read);
        }
        // A subject has the same permissions in every named context.
        let qualified = name.strip_prefix(":.").and_then(|it| it.split_once(':'));
        let name = qualified.filter(|(context, _)| !context.is_empty()).map_or(name, |it| it.1);
        // Validation takes a prefix of subjects. Elsewhere `*` is an ordinary character.
        let prefix = if self.kind == Kind::Topic { name.strip_suffix('*') } else { None };
        let topic = prefix.or(name.strip_suffix("-value")).or(name.strip_suffix("-key"));
        let topic = topic.unwrap_or(name).replace('/', ".");
        grant.covers(&topic, prefix.is_some(), self.usage == Usage::Read)
    }
}

impl NamespaceGrant {
    /// Whether the grant covers a name, or all names with a prefix. `is_topic_read` also admits `readTopics`.
    pub fn covers(&self, name: &str, is_prefix: bool, is_topic_read: bool) -> bool {
        let matches = |pattern: &String| match pattern.strip_suffix('*') {
            Some("") => true,
            // In an ACL, a lone `*` stands for every name.
            Some(prefix) => name != "*" && name.starts_with(prefix),
            None => !is_prefix && name == pattern,
        };
        self.resources.iter().any(matches)
            || (is_topic_read && self.read_topics.iter().any(matches))
    }
}

/// Every name that a resource mentions, with its field.
pub fn mentioned(resource: &Resource) -> Vec<(&'static NameField, String)> {
    let spec = resource.spec_json();
    let mut references = Vec::new();
    for field in FIELDS.iter().filter(|it| it.kind == resource.kind()) {
        let mut names = Vec::new();
        collect(&spec, field.path, &mut names);
        if names.is_empty() && field.is_identity {
            names.extend(resource.policy().managed_name());
        }
        references.extend(names.into_iter().map(|name| (field, name)));
    }
    references
}

fn collect(value: &Value, path: &[&str], names: &mut Vec<String>) {
    match path {
        // An empty subject setting selects the topic's own subject.
        [] => names.extend(value.as_str().filter(|it| !it.is_empty()).map(str::to_owned)),
        [EACH, rest @ ..] => {
            value.as_array().into_iter().flatten().for_each(|item| collect(item, rest, names));
        }
        [key, rest @ ..] => collect(&value[key], rest, names),
    }
}
