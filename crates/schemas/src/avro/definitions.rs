//! Reads Avro text as Java does: with comments, and with types that are used before their
//! definition.

use std::collections::BTreeMap;

use serde_json::Value;

use super::canonical::{qualify, split};
use crate::Result;
use crate::limits::{check_name, parse_json};

/// Named types by their full name, each with the namespace that encloses its definition.
pub(super) type Definitions<'a> = BTreeMap<String, (&'a Value, String)>;

/// Adds the definitions in a schema. A later one replaces an earlier one.
pub(super) fn collect<'a>(
    schema: &'a Value,
    enclosing: &str,
    definitions: &mut Definitions<'a>,
) -> Result {
    if let Value::Array(branches) = schema {
        return branches.iter().try_for_each(|it| collect(it, enclosing, definitions));
    }
    match (schema["type"].as_str(), schema["name"].as_str()) {
        (Some("record" | "error" | "enum" | "fixed"), Some(name)) => {
            let full = qualify(name, schema["namespace"].as_str().unwrap_or(enclosing));
            check_name(full.len())?;
            for field in schema["fields"].as_array().into_iter().flatten() {
                collect(&field["type"], split(&full).0, definitions)?;
            }
            definitions.insert(full, (schema, enclosing.to_owned()));
            Ok(())
        }
        (Some("array"), _) => collect(&schema["items"], enclosing, definitions),
        (Some("map"), _) => collect(&schema["values"], enclosing, definitions),
        (None, _) if schema.is_object() => collect(&schema["type"], enclosing, definitions),
        _ => Ok(()),
    }
}

pub(super) fn parse_with_comments(text: &str) -> Result<Value> {
    let mut bytes = text.as_bytes().to_vec();
    let (mut index, mut is_quoted) = (0, false);
    while index < bytes.len() {
        let rest = &bytes[index..];
        let comment = match (rest, is_quoted) {
            ([b'/', b'/', ..], false) => rest.iter().take_while(|it| **it != b'\n').count(),
            ([b'/', b'*', body @ ..], false) => match body.windows(2).position(|it| it == b"*/") {
                Some(length) => length + 4,
                None => break,
            },
            _ => {
                is_quoted ^= rest[0] == b'"';
                index += 1 + usize::from(rest[0] == b'\\');
                continue;
            }
        };
        // Blank out the comment, so that errors keep their line and column.
        bytes[index..][..comment].iter_mut().filter(|it| **it != b'\n').for_each(|it| *it = b' ');
        index += comment;
    }
    parse_json(&bytes)
}
