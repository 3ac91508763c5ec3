//! Parses YAML into resources outside Kubernetes, with the checks of `kubectl apply` and the API
//! server. Errors have a file, line and column.
//!
//! ```text
//! text → documents (values and field locations) → kind → schema → struct (defaults) → rules
//! ```
//!
//! Invalid YAML yields one error and no resources. For an update, the caller must also run
//! [`crate::validate`] with the previous version of the resource.

use std::collections::BTreeMap;
use std::fmt;

use error_report::{ErrorReport, ToReport};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;
use serde_saphyr::Spanned;

use crate::rules::{FieldError, HasRules, rule_violations};
use crate::schema::{self, field_path, nearest};
use crate::yaml_tree::{Locations, Node, read_documents, split_locations};
use crate::{API_VERSION, GROUP, Kind, Resource};

/// Maximum number of YAML documents in one input.
const DOCUMENTS_MAX: usize = 20_000;
/// Maximum number of keys and values in one input.
const NODES_MAX: usize = 1_000_000;
/// Maximum nesting depth.
const DEPTH_MAX: usize = 64;

/// An error in parsing or validating a resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ParseError {
    /// The file name, or another label from the caller.
    pub source: String,
    /// The line, starting at 1; 0 if unknown.
    pub line: u64,
    /// The column, starting at 1; 0 if unknown.
    pub column: u64,
    /// The resource, such as `Topic orders`, if the document has a kind and a name.
    pub parse_resource: Option<String>,
    /// The error. Its path is empty if the input is not valid YAML.
    pub error: Box<FieldError>,
}

impl ToReport for ParseError {
    fn to_report(&self) -> ErrorReport {
        let FieldError { path, message, hint } = &*self.error;
        let mut report = ErrorReport { kind: (), message: message.clone(), hint: hint.clone() };
        if !path.is_empty() {
            report = report.context(path);
        }
        if let Some(resource) = &self.parse_resource {
            report = report.context(resource);
        }
        match self.line {
            0 => report.context(&self.source),
            line => report.context(format_args!("{}:{line}:{}", self.source, self.column)),
        }
    }
}

impl fmt::Display for ParseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_report().fmt(f)
    }
}

impl std::error::Error for ParseError {}

/// Parses all resources in one or more YAML documents. Each problem in a document yields its own
/// error, and empty documents are skipped. `source` is the file name to use in errors.
///
/// Like kubectl, this also accepts a `List` and a sequence of JSON objects.
pub fn parse(text: &str, source: &str) -> Vec<Result<Resource, ParseError>> {
    let Some(objects) = json_objects(text) else { return parse_yaml(text, source) };
    let (mut results, mut lines_before) = (Vec::new(), 0);
    for object in objects {
        let in_file = |error: ParseError| ParseError { line: error.line + lines_before, ..error };
        results.extend(parse_yaml(object, source).into_iter().map(|it| it.map_err(in_file)));
        lines_before += object.matches('\n').count() as u64;
    }
    results
}

/// Splits a sequence of JSON objects; `None` if `text` is anything else.
fn json_objects(text: &str) -> Option<Vec<&str>> {
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    let (mut objects, mut start) = (Vec::new(), 0);
    while let Some(value) = values.next() {
        value.ok()?;
        let object = &text[start..values.byte_offset()];
        if !object.trim_start().starts_with('{') || objects.len() == DOCUMENTS_MAX {
            return None;
        }
        objects.push(object);
        start = values.byte_offset();
    }
    Some(objects)
}

/// Returns the items of a `List` or `TopicList`, or else the document itself.
fn items(mut document: Spanned<Node>) -> Vec<Spanned<Node>> {
    let is_list = |(key, node): &(Spanned<String>, Spanned<Node>)| {
        key.value == "kind"
            && matches!(&node.value, Node::Leaf(Value::String(kind)) if kind.ends_with("List"))
    };
    if let Node::Fields(fields) = &mut document.value
        && fields.iter().any(is_list)
        && let Some((_, items)) = fields.iter_mut().find(|(key, _)| key.value == "items")
        && let Node::List(items) = &mut items.value
    {
        return std::mem::take(items);
    }
    vec![document]
}

fn parse_yaml(text: &str, source: &str) -> Vec<Result<Resource, ParseError>> {
    let options = serde_saphyr::options! {
        budget: serde_saphyr::budget! {
            max_documents: DOCUMENTS_MAX,
            max_nodes: NODES_MAX,
            max_events: 3 * NODES_MAX,
            max_depth: DEPTH_MAX,
        },
    };
    let documents = match read_documents(text, options) {
        Ok(documents) => documents,
        Err(error) => return vec![Err(yaml_error(&error, source))],
    };
    let mut results = Vec::new();
    for document in documents.into_iter().flat_map(items) {
        let mut locations = BTreeMap::new();
        let value = split_locations(document, text, "", &mut locations);
        if value.is_null() {
            continue;
        }
        match parse_resource(&value) {
            Ok(resource) => results.push(Ok(resource)),
            Err(errors) => {
                let name = name_of(&value);
                results.extend(errors.into_iter().map(|error| {
                    let (line, column) = location_of(&locations, &error.path);
                    let (resource, error) = (name.clone(), Box::new(error));
                    Err(ParseError {
                        source: source.to_owned(),
                        line,
                        column,
                        parse_resource: resource,
                        error,
                    })
                }));
            }
        }
    }
    results
}

/// Returns the location of the field at `path`, or of its nearest existing parent.
fn location_of(locations: &Locations, path: &str) -> (u64, u64) {
    let mut path = path;
    loop {
        if let Some(location) = locations.get(path) {
            return *location;
        }
        match path.rfind(['.', '[']) {
            Some(index) => path = &path[..index],
            None => return locations.get("").copied().unwrap_or((0, 0)),
        }
    }
}

fn parse_resource(value: &Value) -> Result<Resource, Vec<FieldError>> {
    parse_kind(value).map_err(|error| vec![error])?.parse(value)
}

fn parse_kind(value: &Value) -> Result<Kind, FieldError> {
    let Some(object) = value.as_object() else {
        return Err(FieldError::new("", "a resource is expected")
            .hint("begin with apiVersion: klamm.io/v1alpha1 and kind: Topic"));
    };
    let text = |key: &str| object.get(key).and_then(Value::as_str);
    let kinds = Kind::ALL.map(Kind::as_str).join(", ");
    let Some(name) = text("kind") else {
        return Err(FieldError::new("kind", "is required").hint(format!("one of {kinds}")));
    };
    let Some(version) = text("apiVersion") else {
        return Err(
            FieldError::new("apiVersion", "is required").hint(format!("apiVersion: {API_VERSION}"))
        );
    };
    if version != API_VERSION {
        let is_klamm_group = version.split('/').next() == Some(GROUP);
        let error = FieldError::new("apiVersion", format!("unknown version: {version:?}"));
        return Err(if is_klamm_group || nearest(version, [API_VERSION]).is_some() {
            error.hint(format!("did you mean {API_VERSION}?"))
        } else {
            error.hint(format!("Klamm reads {API_VERSION} only; keep other resources elsewhere"))
        });
    }
    Kind::ALL.into_iter().find(|kind| kind.as_str() == name).ok_or_else(|| {
        let error = FieldError::new("kind", format!("unknown kind: {name:?}"));
        match nearest(name, Kind::ALL.map(Kind::as_str)) {
            Some(suggestion) => error.hint(format!("did you mean {suggestion}?")),
            None => error.hint(format!("one of {kinds}")),
        }
    })
}

pub(crate) fn parse_typed<T>(value: &Value) -> Result<T, Vec<FieldError>>
where
    T: HasRules + DeserializeOwned,
{
    let mut errors = check_metadata(value);
    // Ignore a status in the file, because only the reconciler sets it.
    let mut value = value.clone();
    if let Some(object) = value.as_object_mut() {
        object.remove("status");
    }
    errors.extend(schema::check(T::schema(), &value));
    if !errors.is_empty() {
        return Err(errors);
    }
    remove_nulls(&mut value);
    let resource: T = serde_json::from_value(value)
        .map_err(|error| vec![FieldError::new("", error.to_string())])?;
    let violations = rule_violations(None, &resource);
    if violations.is_empty() { Ok(resource) } else { Err(violations) }
}

/// Removes null fields, which count as absent.
fn remove_nulls(value: &mut Value) {
    match value {
        Value::Object(object) => {
            object.retain(|_, it| !it.is_null());
            object.values_mut().for_each(remove_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_nulls),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// Validates `metadata` as the API server does. A CRD's schema is not allowed to describe it.
fn check_metadata(value: &Value) -> Vec<FieldError> {
    const KNOWN_FIELDS: [&str; 14] = [
        "annotations",
        "creationTimestamp",
        "deletionGracePeriodSeconds",
        "deletionTimestamp",
        "finalizers",
        "generateName",
        "generation",
        "labels",
        "managedFields",
        "name",
        "namespace",
        "ownerReferences",
        "resourceVersion",
        "uid",
    ];
    let Some(metadata) = value.get("metadata").and_then(Value::as_object) else {
        return vec![FieldError::new("metadata", "is required").hint("metadata: {name: orders}")];
    };
    let mut errors = Vec::new();
    for key in metadata.keys().filter(|key| !KNOWN_FIELDS.contains(&key.as_str())) {
        let error = FieldError::new(field_path("metadata", key), "unknown field");
        errors.push(match nearest(key, KNOWN_FIELDS) {
            Some(suggestion) => error.hint(format!("did you mean {suggestion}?")),
            None => error,
        });
    }
    let text = |key: &str| metadata.get(key).map(|it| it.as_str().unwrap_or_default());
    match text("name") {
        None => errors.push(FieldError::new("metadata.name", "is required")),
        Some(name) if !is_dns_name(name, 253, true) => {
            errors.push(FieldError::new("metadata.name", format!("is not valid: {name:?}")).hint(
                "use at most 253 lower-case letters, digits, - and .; for other topic or group \
                 names, set spec.topicName or spec.groupId",
            ));
        }
        Some(_) => {}
    }
    if let Some(namespace) = text("namespace")
        && !is_dns_name(namespace, 63, false)
    {
        errors.push(
            FieldError::new("metadata.namespace", format!("is not valid: {namespace:?}"))
                .hint("lower-case letters, digits and -, at most 63"),
        );
    }
    errors
}

fn is_dns_name(name: &str, max: usize, allow_dots: bool) -> bool {
    let label = |label: &str| {
        let is_label_byte = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-';
        !label.is_empty()
            && label.bytes().all(is_label_byte)
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    name.len() <= max && if allow_dots { name.split('.').all(label) } else { label(name) }
}

fn name_of(value: &Value) -> Option<String> {
    let kind = value.get("kind")?.as_str()?;
    let name = value.get("metadata")?.get("name")?.as_str()?;
    Some(format!("{kind} {name}"))
}

fn yaml_error(error: &serde_saphyr::Error, source: &str) -> ParseError {
    let (line, column) =
        error.location().map_or((0, 0), |location| (location.line(), location.column()));
    let text = error.without_snippet().to_string();
    // Strip the location, which is reported separately, and advice about parser options that the
    // user cannot set.
    let first = text.lines().next().unwrap_or_default();
    let first = first.split(" at line ").next().unwrap_or_default();
    let first = first.split(", set ").next().unwrap_or_default();
    let error = if first.contains("budget breached") {
        FieldError::new("", "the file is too large or too complex").hint(format!(
            "split it or use fewer aliases; the limits per file are {DOCUMENTS_MAX} documents, \
             {NODES_MAX} keys and values, and {DEPTH_MAX} levels of nesting"
        ))
    } else {
        FieldError::new("", format!("not YAML: {first}"))
    };
    ParseError {
        source: source.to_owned(),
        line,
        column,
        parse_resource: None,
        error: Box::new(error),
    }
}
