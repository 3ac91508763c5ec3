//! Converts between Protobuf's JSON mapping and its wire format.

use std::io;

use prost_reflect::prost::Message;
use prost_reflect::{
    DynamicMessage, FileDescriptor, MessageDescriptor, ReflectMessage, SerializeOptions,
};
use serde_json::{Value, json};

use super::{Compiled, Plan};
use crate::error::bail;
use crate::framing::Payload;
use crate::input::write_zigzag;
use crate::limits::{DECODED_BYTES_MAX, increment_depth};
use crate::{Budget, Error, Result};

fn find_message(file: &FileDescriptor, name: Option<&str>) -> Result<MessageDescriptor> {
    let find = |name: &str| {
        file.parent_pool()
            .get_message_by_name(name)
            .filter(|it| it.parent_file() == *file && !it.is_map_entry())
    };
    let message = match name {
        Some(name) => find(name).or_else(|| find(&format!("{}.{name}", file.package_name()))),
        None => file.messages().next(),
    };
    let Some(message) = message else {
        bail!("the schema has no message {}", name.unwrap_or("types"))
    };
    Ok(message)
}

/// Whether a message's indexes in the text differ from those in the descriptor.
pub(crate) fn has_ambiguous_message_index(
    Compiled { file, numbering }: &Compiled,
    name: &str,
) -> bool {
    find_message(file, Some(name)).is_ok_and(|message| {
        // A descriptor's path alternates between field numbers and positions.
        let in_descriptor = message.path().iter().skip(1).step_by(2).map(|it| *it as usize);
        !in_descriptor.eq(numbering.path(&message))
    })
}

/// Returns the bytes that select a message of the schema.
pub(crate) fn message_indexes(
    Compiled { file, numbering }: &Compiled,
    name: Option<&str>,
) -> Result<Vec<u8>> {
    let indexes = numbering.path(&find_message(file, name)?);
    let indexes = if indexes == [0] { &[] } else { &indexes[..] };
    let mut out = Vec::new();
    write_zigzag(&mut out, indexes.len() as i64);
    indexes.iter().for_each(|index| write_zigzag(&mut out, *index as i64));
    Ok(out)
}

/// Writes the message indexes and the message.
pub(crate) fn encode(
    compiled: &Compiled,
    name: Option<&str>,
    value: &Value,
    out: &mut Vec<u8>,
) -> Result {
    out.extend(message_indexes(compiled, name)?);
    let message = find_message(&compiled.file, name)?;
    let parsed = DynamicMessage::deserialize(message.clone(), value)
        .map_err(|error| locate(&message, value, Error::new(error)))?;
    parsed.encode(out).map_err(Error::new)
}

/// Adds the field path, which prost-reflect omits, to an error by finding the JSON member that
/// fails on its own.
fn locate(message: &MessageDescriptor, value: &Value, error: Error) -> Error {
    let mut members = value.as_object().into_iter().flatten();
    let failed = members.find(|(key, value)| {
        DynamicMessage::deserialize(message.clone(), &json!({*key: value})).is_err()
    });
    let Some((key, value)) = failed else { return error };
    let field = message.get_field_by_name(key).or_else(|| message.get_field_by_json_name(key));
    match field.filter(|it| !it.is_map()).and_then(|it| it.kind().as_message().cloned()) {
        Some(nested) => locate(&nested, value, error).at(key),
        None => error.at(key),
    }
}

/// Returns the JSON, and the name of the message unless it is the first of the schema.
pub(crate) fn decode(
    file: &FileDescriptor,
    plan: &Plan,
    payload: Payload<'_>,
    budget: &mut Budget,
) -> Result<(String, Option<String>)> {
    let (name, data) = plan.validate(payload, budget)?;
    let read = |name| {
        let message = file.parent_pool().get_message_by_name(name);
        DynamicMessage::decode(message.expect("the plan was built from this pool"), data)
    };
    let mut decoded = read(name).map_err(Error::new)?;
    // The producer may or may not have counted map entries in the message indexes. Most payloads
    // are valid as either message, so choose the one that leaves no unknown fields.
    let has_no_unknown_fields = |it: &DynamicMessage| it.unknown_fields().next().is_none();
    if let Some(other) = plan.name_by_descriptor_numbering(payload, budget).filter(|it| *it != name)
        && let Some(alternative) = read(other).ok().filter(has_no_unknown_fields)
    {
        if has_no_unknown_fields(&decoded) {
            let reason = format!("it is {name} if a Java producer wrote it, and {other} otherwise");
            return Err(Error::new(reason).hint("declare nested messages before map fields"));
        }
        decoded = alternative;
    }
    let mut serializer = serde_json::Serializer::new(Output::default());
    let options = SerializeOptions::new().use_proto_field_name(true).skip_default_fields(false);
    decoded.serialize_with_options(&mut serializer, &options).map_err(Error::new)?;
    let json = String::from_utf8(serializer.into_inner().bytes).map_err(Error::new)?;
    let message = decoded.descriptor();
    let is_first = file.messages().next().is_some_and(|first| first == message);
    Ok((json, (!is_first).then(|| message.full_name().to_owned())))
}

/// Bounds the size and depth of the JSON. Validation does not, because it does not look inside an
/// `Any`.
#[derive(Default)]
struct Output {
    bytes: Vec<u8>,
    depth: usize,
    is_quoted: bool,
}

impl io::Write for Output {
    fn write(&mut self, token: &[u8]) -> io::Result<usize> {
        match token {
            b"\"" => self.is_quoted = !self.is_quoted,
            b"{" if !self.is_quoted => {
                self.depth = increment_depth(self.depth).map_err(io::Error::other)?;
            }
            b"}" if !self.is_quoted => self.depth = self.depth.saturating_sub(1),
            _ => {}
        }
        if self.bytes.len() > DECODED_BYTES_MAX {
            return Err(io::Error::other(format!(
                "the JSON is larger than {DECODED_BYTES_MAX} bytes"
            )));
        }
        self.bytes.write(token)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
