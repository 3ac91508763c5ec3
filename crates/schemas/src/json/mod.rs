//! JSON Schema: validation with `jsonschema`, without access to files or the network.

mod compatibility;
mod constraints;
mod cost;
mod dialect;
mod graph;
mod pattern;
mod pattern_size;
mod validator;

use std::sync::atomic::{AtomicUsize, Ordering};

use jsonschema::error::ValidationErrorKind;
use jsonschema::{Draft, Registry, Retrieve, Uri, ValidationError};
use serde_json::Value;

use self::dialect::Renames;
use self::graph::Graph;
use crate::error::bail;
use crate::limits::{
    RESOLVED_BYTES_MAX, check_name, invalid_json, mark_strings, measure_json, parse_json,
};
use crate::{Budget, Dependency, Error, Result};

/// The URI of a schema without an `$id`.
const BASE: &str = "schema://registry/";

/// A compiled JSON Schema.
pub(crate) struct Plan {
    graph: Graph,
    validator: jsonschema::Validator,
}

/// A schema and its references, in the form that the library accepts.
struct Resolved {
    document: Value,
    draft: Draft,
    registry: Registry<'static>,
}

impl Resolved {
    fn new(document: &Value, dependencies: &[Dependency<'_>], renames: Renames) -> Result<Self> {
        let document = dialect::adapt(document.clone(), &renames);
        let draft = Draft::Draft7.detect(&document);
        check_paths(&document, 0)?;
        let sources =
            dependencies.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned()));
        let references =
            References { sources: sources.collect(), loaded: AtomicUsize::new(0), renames };
        let registry =
            Registry::new().draft(draft).retriever(references).add(BASE, document.clone());
        let registry =
            registry.and_then(jsonschema::RegistryBuilder::prepare).map_err(Error::new)?;
        Ok(Self { document, draft, registry })
    }
}

impl Plan {
    pub(crate) fn new(document: &Value, dependencies: &[Dependency<'_>]) -> Result<Self> {
        let resolved = Resolved::new(document, dependencies, Renames::new())?;
        let graph = Graph::new(&resolved.registry, resolved.draft)?;
        let validator = validator::build(&resolved, &graph, dependencies)?;
        Ok(Self { graph, validator })
    }

    pub(crate) fn validate(&self, data: &[u8], budget: &mut Budget) -> Result {
        budget.spend(measure_json(data)? * cost::STEPS_PER_VALUE)?;
        let value = serde_json::from_slice(data).map_err(invalid_json)?;
        cost::charge(&self.graph, &value, budget)?;
        if self.validator.is_valid(&value) {
            return Ok(());
        }
        if cost::can_explain(&self.graph, &value, budget)
            && let Err(error) = self.validator.validate(&value)
        {
            // Values are masked, because the message may be logged.
            let reason = match error.kind() {
                ValidationErrorKind::Required { property: Value::String(name) } => {
                    Error::new("the required field is missing").at(name)
                }
                _ => Error::new(error.masked()),
            };
            return Err(locate(&error, reason));
        }
        bail!("the document does not match the schema, and is too complex to locate the field")
    }

    pub(crate) fn can_read(&self, writer: &Self, budget: &mut Budget) -> Result {
        compatibility::can_read(&self.graph, &writer.graph, budget)
    }

    /// Whether the schema has defaults, and rejects the data only because properties are missing.
    pub(crate) fn may_lack_only_defaults(&self, data: &[u8], budget: &mut Budget) -> bool {
        if !self.graph.nodes.iter().any(|it| it.has_default)
            || measure_json(data).and_then(|it| budget.spend(it * cost::STEPS_PER_VALUE)).is_err()
        {
            return false;
        }
        let Ok(value) = serde_json::from_slice(data) else { return false };
        // If its errors are too costly to list, the comparison of the schemas decides alone.
        !cost::can_explain(&self.graph, &value, budget)
            || self.validator.iter_errors(&value).all(|it| is_missing_property(&it))
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        (self.graph.nodes.len() << 11)
            + self.graph.patterns.values().map(|it| (1 << 16) + it.matcher_bytes()).sum::<usize>()
    }
}

fn is_missing_property(error: &ValidationError<'_>) -> bool {
    match error.kind() {
        ValidationErrorKind::Required { .. } => true,
        ValidationErrorKind::AnyOf { context } | ValidationErrorKind::OneOfNotValid { context } => {
            context.iter().any(|branch| branch.iter().all(is_missing_property))
        }
        _ => false,
    }
}

fn locate(error: &ValidationError<'_>, reason: Error) -> Error {
    let steps = error.instance_path().as_str().rsplit('/').filter(|step| !step.is_empty());
    steps.fold(reason, |reason, step| match step.parse() {
        Ok(index) => reason.at_index(index),
        Err(_) => reason.at(&step.replace("~1", "/").replace("~0", "~")),
    })
}

/// Limits the length of paths. The library stores a path and a URI for each subschema, so their
/// lengths multiply.
fn check_paths(value: &Value, bytes: usize) -> Result {
    check_name(bytes)?;
    let id =
        ["$id", "id"].iter().filter_map(|key| value[key].as_str()).map(str::len).sum::<usize>();
    match value {
        Value::Object(members) => {
            members.iter().try_for_each(|(key, it)| check_paths(it, bytes + id + key.len()))
        }
        Value::Array(items) => items.iter().try_for_each(|it| check_paths(it, bytes)),
        _ => Ok(()),
    }
}

/// Removes the whitespace from valid JSON and keeps the order of members.
pub(crate) fn minify(text: &[u8]) -> String {
    let retained =
        mark_strings(text).filter(|(byte, is_quoted)| *is_quoted || !byte.is_ascii_whitespace());
    String::from_utf8_lossy(&retained.map(|(byte, _)| byte).collect::<Vec<_>>()).into_owned()
}

/// Returns valid, minified JSON with one spelling for each string and number. Members keep their
/// order.
pub(crate) fn respell(mut text: &str) -> Result<String> {
    let mut out = String::new();
    while let Some(start) = text.find(|it| !"{}[]:,".contains(it)) {
        out += &text[..start];
        let mut values = serde_json::Deserializer::from_str(&text[start..]).into_iter::<Value>();
        let Some(Ok(value)) = values.next() else { bail!("the text is not JSON") };
        out += &match value.as_f64().filter(|it| value.is_f64() && it.abs() < 1e15) {
            // This prints 15.0 as 15.
            Some(number) if number.fract() == 0.0 => (number as i64).to_string(),
            _ => value.to_string(),
        };
        text = &text[start + values.byte_offset()..];
    }
    Ok(out + text)
}

/// Loads referenced schemas for the library. A URI resolves to the reference with the longest name
/// that the URI ends with.
struct References {
    sources: Vec<(String, String)>,
    /// The total bytes loaded so far. Many URIs can resolve to one reference, and each loads a
    /// copy.
    loaded: AtomicUsize,
    renames: Renames,
}

impl Retrieve for References {
    fn retrieve(
        &self,
        uri: &Uri<String>,
    ) -> std::result::Result<Value, Box<dyn std::error::Error + Send + Sync>> {
        check_name(uri.as_str().len())?;
        let matching = self.sources.iter().filter(|(name, _)| {
            let name = name.split('#').next().unwrap_or_default().trim_start_matches(['.', '/']);
            uri.as_str()
                .strip_suffix(name)
                .is_some_and(|rest| rest.is_empty() || rest.ends_with('/'))
        });
        let (_, text) = matching
            .max_by_key(|(name, _)| name.len())
            .ok_or("it is not a declared reference, and files and URLs are never read")?;
        if self.loaded.fetch_add(text.len(), Ordering::Relaxed) > RESOLVED_BYTES_MAX {
            return Err(format!("the references are larger than {RESOLVED_BYTES_MAX} bytes").into());
        }
        Ok(dialect::adapt(parse_json(text.as_bytes())?, &self.renames))
    }
}
