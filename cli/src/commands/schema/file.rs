//! Reads a schema from a file, to encode and decode records without a registry.

use std::collections::BTreeMap;
use std::path::Path;

use records::codec::LocalSchema;
use schemas::limits::REFERENCES_MAX;
use schemas::{Format, Schema};
use serde_json::Value;

use crate::failure::Failure;
use crate::user_file;

/// Returns `avro`, `protobuf` or `json`, by the file's extension or content.
pub(super) fn language(path: &Path, text: &str) -> Option<&'static str> {
    let is_avro = || serde_json::from_str::<Value>(text).is_ok_and(|it| it["type"] == "record");
    match path.extension().unwrap_or_default().to_ascii_lowercase().to_str() {
        Some("avsc") => Some("avro"),
        Some("proto") => Some("protobuf"),
        _ if is_avro() => Some("avro"),
        Some("json") => Some("json"),
        _ => None,
    }
}

/// A Protobuf comment would run to the end of a file whose lines end with CR.
pub(super) fn with_line_feeds(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

/// Reads a schema. `message_flag` is the flag that gives `message`.
pub(super) fn load(
    path: &Path,
    message: Option<&str>,
    message_flag: &str,
) -> Result<LocalSchema, Failure> {
    let text = with_line_feeds(&user_file::text(path).map_err(Failure::new)?);
    let failure = |error| Failure::new(error).context(path.display());
    let format = match language(path, &text) {
        Some("avro") => Format::Avro,
        Some("protobuf") => Format::Protobuf,
        Some(_) => Format::Json,
        None => {
            return Err(Failure::usage(format!(
                "{} must end in .avsc, .proto or .json",
                path.display()
            )));
        }
    };
    let imports =
        if format == Format::Protobuf { read_imports(path, &text)? } else { BTreeMap::new() };
    let dependencies: Vec<_> =
        imports.iter().map(|(name, text)| (name.as_str(), text.as_str())).collect();
    let schema = Schema::parse(format, &text, &dependencies).map_err(failure)?;
    schema.check_message(message).map_err(|error| {
        failure(error).hint(format!("choose a Protobuf message with {message_flag}"))
    })?;
    Ok(LocalSchema { schema, message: message.map(str::to_owned) })
}

/// Looks for imports in the file's directory, those above it, and the current one. The parser reports missing ones.
fn read_imports(path: &Path, text: &str) -> Result<BTreeMap<String, String>, Failure> {
    let absolute = std::path::absolute(path)
        .map_err(|error| Failure::new(user_file::unreadable(path, error)))?;
    let mut imports = BTreeMap::new();
    let mut pending = Schema::imported_files(text);
    while imports.len() <= REFERENCES_MAX
        && let Some(name) = pending.pop()
    {
        let roots = absolute.ancestors().skip(1).chain([Path::new("")]);
        let found = roots.map(|root| root.join(&name)).find(|it| user_file::length(it).is_some());
        if let Some(file) = found
            && !imports.contains_key(&name)
        {
            let text = with_line_feeds(&user_file::text(&file).map_err(Failure::new)?);
            pending.extend(Schema::imported_files(&text));
            imports.insert(name, text);
        }
    }
    Ok(imports)
}
