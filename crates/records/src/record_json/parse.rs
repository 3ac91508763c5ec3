//! Reads a record from JSON.

use base64::Engine as _;
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD};
use bytes::Bytes;
use error_report::{ErrorReport, ToReport};

use crate::codec::Part;
use crate::writer::{Draft, Headers, SchemaReference};
use crate::{json, time};

/// The timestamp of a record that has none.
const NO_TIMESTAMP: i64 = -1;

/// The limit in a request to the HTTP API. In a file, only the record's size limits its headers.
const REQUEST_HEADERS_MAX: usize = 10_000;
const NAME_CHARACTERS_MAX: usize = 100;

/// How keys and values are written in a record. One with an `offset` was read from a topic, and
/// is always in the first form.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Embedding {
    /// A string is text, and any other value is stored as the JSON that it is.
    Record,
    /// The REST Proxy's `text`. In its formats, a header's value is in Base64.
    Text,
    /// Its `binary`.
    Binary,
    /// Its `json`. Equal keys get equal bytes, however the client's library spells JSON.
    Json,
    /// The same, but keys keep their spelling.
    JsonAsWritten,
}

/// A record, and what its entrance may object to.
#[derive(Debug, Default)]
pub struct Parsed {
    /// The record.
    pub draft: Draft,
    /// Whether it has a field for the value. A misspelled one must not turn a record into a tombstone.
    pub has_value: bool,
    /// Whether the value is JSON other than a string.
    pub is_value_nested: bool,
    /// The first field that a record does not have.
    pub unknown_field: Option<String>,
}

/// The error starts with the name of a field.
type Result<T> = std::result::Result<T, ErrorReport>;

/// The members that describe a key or a value. Each is `None` if it is null or missing.
#[derive(Clone, Copy, Default)]
struct PartFields<'a> {
    content: Option<&'a [u8]>,
    base64: Option<&'a [u8]>,
    schema_id: Option<&'a [u8]>,
    message: Option<&'a [u8]>,
}

/// Reads a JSON object, which must be valid.
pub fn parse(object: &[u8], mut embedding: Embedding) -> Result<Parsed> {
    let mut parsed = Parsed::default();
    let [mut key, mut value] = [PartFields::default(); 2];
    let [mut partition, mut offset, mut timestamp, mut headers] = [None; 4];
    for (name, content) in json::members(object) {
        let field = match &*name {
            b"key" => &mut key.content,
            b"keyBase64" => &mut key.base64,
            b"keySchemaId" => &mut key.schema_id,
            b"keyMessage" => &mut key.message,
            // `payload` and `ts` are kcat's names.
            b"value" | b"payload" => &mut value.content,
            b"valueBase64" => &mut value.base64,
            b"valueSchemaId" => &mut value.schema_id,
            b"valueMessage" => &mut value.message,
            b"timestamp" | b"ts" => &mut timestamp,
            b"partition" => &mut partition,
            b"offset" => &mut offset,
            b"headers" => &mut headers,
            b"topic" | b"tstype" | b"broker" | b"keyError" | b"valueError" => continue,
            _ => {
                let name =
                    String::from_utf8_lossy(&name).chars().take(NAME_CHARACTERS_MAX).collect();
                parsed.unknown_field.get_or_insert(name);
                continue;
            }
        };
        // If a field is given under both of its names, the first value that is not null is used.
        *field = field.or(Some(content).filter(|it| *it != b"null"));
        parsed.has_value |= matches!(&*name, b"value" | b"payload" | b"valueBase64");
    }
    let headers_max =
        if embedding == Embedding::Record { object.len() } else { REQUEST_HEADERS_MAX };
    if offset.is_some() {
        embedding = Embedding::Record;
    }
    parsed.is_value_nested = value.content.is_some_and(|it| !it.starts_with(b"\""));
    parsed.draft = Draft {
        key: key.read(Part::Key, embedding)?,
        value: value.read(Part::Value, embedding)?,
        headers: headers
            .map(|it| read_headers(it, embedding, headers_max))
            .transpose()?
            .unwrap_or_default(),
        timestamp: timestamp.map(|it| read_timestamp(it, offset.is_some())).transpose()?,
        partition: partition
            .map(|it| number(it).ok_or("partition must be an integer"))
            .transpose()?,
        schemas: [key.schema(Part::Key)?, value.schema(Part::Value)?],
    };
    Ok(parsed)
}

impl PartFields<'_> {
    fn read(self, part: Part, embedding: Embedding) -> Result<Option<Bytes>> {
        let name = part.name();
        let Some(content) = self.content else {
            let decode = |it| base64(it).ok_or_else(|| format!("{name}Base64 must be in Base64"));
            return Ok(self.base64.map(decode).transpose()?);
        };
        let source = || String::from_utf8_lossy(content);
        Ok(Some(match embedding {
            Embedding::Record if !content.starts_with(b"\"") => {
                json::on_one_line(&source()).into_owned().into()
            }
            Embedding::Record | Embedding::Text => {
                text(content).ok_or_else(|| format!("{name} must be a string of Unicode text"))?
            }
            Embedding::Binary => {
                base64(content).ok_or_else(|| format!("{name} must be in Base64"))?
            }
            Embedding::Json if part == Part::Key => json::compact(&source()).into(),
            Embedding::Json | Embedding::JsonAsWritten => Bytes::copy_from_slice(content),
        }))
    }

    fn schema(self, part: Part) -> Result<Option<Box<SchemaReference>>> {
        let Some(id) = self.schema_id else { return Ok(None) };
        let id = number(json::string(id).as_deref().unwrap_or(id)).ok_or_else(|| {
            format!(
                "{}SchemaId must be a number, so read such a record without decoding it",
                part.name()
            )
        })?;
        let message =
            self.message.and_then(json::string).map(|it| String::from_utf8_lossy(&it).into_owned());
        Ok(Some(Box::new(SchemaReference { id, message })))
    }
}

fn number<T: std::str::FromStr>(value: &[u8]) -> Option<T> {
    str::from_utf8(value).ok()?.parse().ok()
}

fn text(value: &[u8]) -> Option<Bytes> {
    json::string(value).map(|it| it.into_owned().into())
}

/// Decodes a string of standard Base64, with or without padding.
fn base64(value: &[u8]) -> Option<Bytes> {
    const LENIENT: GeneralPurpose = GeneralPurpose::new(
        &base64::alphabet::STANDARD,
        NO_PAD.with_decode_allow_trailing_bits(true),
    );
    let content = json::string(value)?;
    let unpadded = str::from_utf8(&content).ok()?.trim_end_matches('=');
    LENIENT.decode(unpadded).ok().map(Bytes::from)
}

/// A copy keeps any timestamp, however implausible.
fn read_timestamp(value: &[u8], is_copy: bool) -> Result<i64> {
    let content = json::string(value).unwrap_or(value.into());
    let text = String::from_utf8_lossy(&content);
    let text = text.strip_suffix(".0").unwrap_or(&text);
    match text.parse() {
        Ok(ms) if is_copy || ms == NO_TIMESTAMP => Ok(ms),
        _ => time::parse_absolute(text).map_err(|cause| cause.to_report().context("timestamp")),
    }
}

fn read_headers(list: &[u8], embedding: Embedding, count_max: usize) -> Result<Headers> {
    let nullable_text = |it: &[u8]| if it == b"null" { Some(None) } else { text(it).map(Some) };
    let is_rest = embedding != Embedding::Record;
    let mut items = json::elements(list).take(2 * count_max + 2).peekable();
    let headers: Option<Headers> = match items.peek() {
        None if list.starts_with(b"{") && !is_rest => json::members(list)
            .take(count_max + 1)
            .map(|(name, value)| Some((name.into_owned().into(), nullable_text(value)?)))
            .collect(),
        // kcat alternates names and values.
        Some(first) if first.starts_with(b"\"") && !is_rest => Vec::from_iter(items)
            .chunks(2)
            .map(|pair| Some((text(pair[0])?, nullable_text(pair.get(1)?)?)))
            .collect(),
        _ if list.starts_with(b"[") => items.map(|it| read_header(it, is_rest)).collect(),
        _ => None,
    };
    headers.filter(|it| it.len() <= count_max).ok_or_else(|| {
        let fields =
            if is_rest { "a key and a value in Base64" } else { "a name and a string value" };
        let limit = if count_max == REQUEST_HEADERS_MAX {
            format!("up to {count_max} ")
        } else {
            String::new()
        };
        format!("headers must be an array of {limit}objects, each with {fields}").into()
    })
}

fn read_header(header: &[u8], is_rest: bool) -> Option<(Bytes, Option<Bytes>)> {
    let [mut key, mut name, mut name_base64, mut value, mut value_base64, mut unknown] = [None; 6];
    for (field, content) in json::members(header).filter(|(_, it)| *it != b"null") {
        *match &*field {
            b"key" => &mut key,
            b"name" => &mut name,
            b"keyBase64" | b"nameBase64" => &mut name_base64,
            b"value" => &mut value,
            b"valueBase64" => &mut value_base64,
            _ => &mut unknown,
        } = Some(content);
    }
    // Only a header that was read has one of these two fields, and then its `value` is text.
    let is_base64 = is_rest && name.is_none() && value_base64.is_none();
    let value = match (value, value_base64) {
        (Some(value), _) if !is_base64 => Some(text(value)?),
        (Some(value), _) | (None, Some(value)) => Some(base64(value)?),
        // A misspelled field must not become a null value.
        (None, None) if unknown.is_some() => return None,
        (None, None) => None,
    };
    Some((name_base64.map_or_else(|| text(key.or(name)?), base64)?, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn draft(line: &str) -> Result<Draft> {
        parse(line.as_bytes(), Embedding::Record).map(|it| it.draft)
    }

    #[test]
    fn the_formats_of_klamm_kcat_and_rpk_give_the_same_record() {
        let expected = Draft {
            key: Some("k".into()),
            value: Some("foo".into()),
            headers: vec![("a".into(), Some("b".into())), ("n".into(), None)],
            timestamp: Some(7),
            partition: Some(0),
            ..Draft::default()
        };
        for fields in [
            r#""timestamp":7,"value":null,"valueBase64":"Zm9v","headers":[{"name":"a","value":"b"},{"name":"n"}]"#,
            r#""tstype":"create","ts":7,"broker":1,"headers":["a","b","n",null],"payload":"foo""#,
            r#""ts":7,"headers":{"a":"b","n":null},"payload":"foo""#,
            r#""timestamp":7,"value":"foo","headers":[{"key":"a","value":"b"},{"key":"n"}]"#,
        ] {
            let line = format!(r#"{{"topic":"t","partition":0,"offset":1,"key":"k",{fields}}}"#);
            assert_eq!(draft(&line), Ok(expected.clone()), "{line}");
        }
    }

    #[test]
    fn timestamps_are_parsed_from_numbers_strings_and_rfc3339() {
        let timestamp =
            |time| draft(&format!(r#"{{"value":"v","timestamp":{time}}}"#)).map(|it| it.timestamp);
        for time in ["5000", "5000.0", "\"5000\"", "\"1970-01-01T00:00:05Z\""] {
            assert_eq!(timestamp(time), Ok(Some(5000)));
        }
        assert!(timestamp("5.5").unwrap_err().message.contains("invalid time"));
        assert!(timestamp("1795251600").unwrap_err().message.contains("looks like seconds"));
    }

    #[test]
    fn headers_that_were_read_over_http_are_not_decoded_twice() {
        let line = br#"{"value":"v","headers":[{"key":"a","value":"shop","valueBase64":"c2hvcA=="},{"key":"a","value":"c2hvcA=="}]}"#;
        let shop = (Bytes::from("a"), Some(Bytes::from("shop")));
        assert_eq!(parse(line, Embedding::Text).unwrap().draft.headers, [shop.clone(), shop]);
    }
}
