//! Builds the library's validator, so that it matches patterns as [`Pattern`] does.
//!
//! A custom keyword replaces the library's `pattern`. The library matches `patternProperties`
//! itself, so those patterns are translated from Java's syntax to the library's.

use std::collections::BTreeMap;
use std::sync::Arc;

use jsonschema::{
    Keyword, PatternCache, PatternOptions, PatternSyntax, ValidationError, Validator,
};
use patterns::Java;
use serde_json::Value;

use super::dialect::Renames;
use super::graph::{Graph, compiled_pattern_bytes_max};
use super::pattern::{CACHE_BYTES_MAX, Pattern, escape_hyphens};
use super::{BASE, Resolved, locate};

use crate::{Dependency, Error, Result};

/// The maximum length of a translated pattern, which becomes part of the path of each subschema
/// below it.
const TRANSLATION_BYTES_MAX: usize = 512;

pub(super) fn build(
    original: &Resolved,
    graph: &Graph,
    dependencies: &[Dependency<'_>],
) -> Result<Validator> {
    let compile_with = |renames: Renames, syntax| match renames.is_empty() {
        true => compile(original, graph, syntax),
        false => compile(&Resolved::new(&original.document, dependencies, renames)?, graph, syntax),
    };
    if let Some(translations) = translations(graph)
        && let Ok(validator) = compile_with(translations, PatternSyntax::Engine)
    {
        return Ok(validator);
    }
    // Fall back to ECMA-262: a pattern is invalid in Java, its translation is too large, or a
    // `$ref` contains it.
    let escaped = graph.name_patterns().map(|(text, _)| (text.to_owned(), escape_hyphens(text)));
    let result = compile_with(escaped.filter(|it| it.0 != it.1).collect(), PatternSyntax::Ecma262);
    match (result, graph.name_patterns().find(|(_, it)| !it.is_linear())) {
        (Err(error), Some((text, _))) if error.to_string().ends_with("\"regex\"") => {
            let reason =
                format!("the pattern \"{text:.200}\" is too complex for patternProperties");
            Err(Error::new(reason)
                .hint("remove its lookaround, Unicode properties or large repetitions"))
        }
        (result, _) => result,
    }
}

fn translations(graph: &Graph) -> Option<Renames> {
    let mut renames = Renames::new();
    for (text, pattern) in graph.name_patterns().collect::<BTreeMap<_, _>>() {
        if !pattern.is_java() {
            return None;
        }
        let java = Java::parse(text).ok()?;
        let mut translated =
            if graph.names_backtrack { java.to_fancy_syntax() } else { java.to_linear_syntax() }?;
        // Different patterns can have the same translation, but the keys must stay distinct.
        while renames.values().any(|it| *it == translated) {
            translated += "(?:)";
        }
        renames.insert(
            text.to_owned(),
            Some(translated).filter(|it| it.len() <= TRANSLATION_BYTES_MAX)?,
        );
    }
    Some(renames)
}

fn compile(resolved: &Resolved, graph: &Graph, syntax: PatternSyntax) -> Result<Validator> {
    let patterns = graph.patterns.clone();
    let bytes_max = compiled_pattern_bytes_max(patterns.len());
    let options = jsonschema::options()
        .offline()
        .with_draft(resolved.draft)
        .with_base_uri(BASE)
        .with_registry(&resolved.registry)
        .with_pattern_cache(PatternCache::new())
        .without_content_media_type_support("application/json")
        .should_validate_formats(false)
        .with_keyword("pattern", move |_, value, _| {
            match value.as_str().and_then(|it| patterns.get_key_value(it)) {
                Some((text, it)) => Ok(Box::new(PatternKeyword(text.clone(), Arc::clone(it)))),
                None => Err(ValidationError::custom("a pattern must be a string")),
            }
        });
    let options = if graph.names_backtrack && syntax == PatternSyntax::Engine {
        let fancy = PatternOptions::fancy_regex().syntax(syntax);
        options.with_pattern_options(fancy.size_limit(bytes_max).dfa_size_limit(CACHE_BYTES_MAX))
    } else {
        let linear = PatternOptions::regex().syntax(syntax);
        options.with_pattern_options(linear.size_limit(bytes_max).dfa_size_limit(CACHE_BYTES_MAX))
    };
    options.build(&resolved.document).map_err(|error| locate(&error, Error::new(&error)))
}

struct PatternKeyword(String, Arc<Pattern>);

impl<'i> Keyword<'i> for PatternKeyword {
    fn validate(&self, instance: &'i Value) -> std::result::Result<(), ValidationError<'i>> {
        if self.1.allows(instance) {
            return Ok(());
        }
        Err(ValidationError::custom(format!("value does not match \"{}\"", self.0)))
    }

    fn is_valid(&self, instance: &'i Value) -> bool {
        self.1.allows(instance)
    }
}
