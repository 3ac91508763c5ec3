//! Records as JSON lines, in the formats of `klamm consume -o json`, `kcat -J` and `rpk topic consume`.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD};
use bytes::Bytes;
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use super::input::Record;
use crate::output;
use records::position::parse_time;

/// Fields that say where a record was read. They do not apply to its copy.
const ORIGIN_FIELDS: [&str; 5] = ["topic", "partition", "offset", "tstype", "broker"];
const HINT: &str = "with --json, each line looks like {\"key\":\"k\",\"value\":\"v\"}, and a tombstone \
                    has \"value\":null; omit --json to send each line as a value";

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", expecting = "a JSON object")]
struct Line {
    key: Option<String>,
    key_base64: Option<String>,
    #[serde(default, deserialize_with = "present")]
    value: Option<Option<String>>,
    value_base64: Option<String>,
    /// kcat's name for the value.
    #[serde(default, deserialize_with = "present")]
    payload: Option<Option<String>>,
    timestamp: Option<Value>,
    /// kcat's name for the timestamp.
    ts: Option<Value>,
    headers: Option<Headers>,
    #[serde(flatten)]
    others: BTreeMap<String, IgnoredAny>,
}

/// Distinguishes a null field from an absent one.
fn present<'de, D: Deserializer<'de>>(field: D) -> Result<Option<Option<String>>, D::Error> {
    Option::deserialize(field).map(Some)
}

#[derive(Deserialize)]
#[serde(untagged, expecting = "headers must be a list of objects with a name and a string value")]
enum Headers {
    Objects(Vec<Header>),
    /// Alternating names and values, as kcat writes them.
    Flat(Vec<Option<String>>),
    Map(BTreeMap<String, Option<String>>),
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Header {
    #[serde(alias = "key")]
    name: String,
    value: Option<String>,
    value_base64: Option<String>,
}

/// A parser of JSON lines. It warns once about unknown fields and once about missing values.
#[derive(Clone, Debug, Default)]
pub(super) struct JsonLines {
    warned_unknown_field: bool,
    warned_tombstone: bool,
}

impl JsonLines {
    /// The record of a line; `None` if the line is blank.
    pub(super) fn parse(&mut self, line: &[u8]) -> Result<Option<Record>, String> {
        // Concatenated files have a byte-order mark at the start of each part.
        let line = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line);
        if line.trim_ascii().is_empty() {
            return Ok(None);
        }
        self.record(line)
            .map(Some)
            .map_err(|cause| format!("invalid record: {cause}; hint: {HINT}"))
    }

    fn record(&mut self, line: &[u8]) -> Result<Record, String> {
        let line = str::from_utf8(line).map_err(|_| "the line is not UTF-8")?;
        let line: Line = serde_json::from_str(line)
            .map_err(|error| error.to_string().replace(" at line 1 column", " at column"))?;
        let value = line.value.or(line.payload);
        let has_value = value.is_some() || line.value_base64.is_some();
        match line.others.keys().find(|name| !ORIGIN_FIELDS.contains(&name.as_str())) {
            Some(name) if !has_value => {
                return Err(format!("it has the unknown field {name:?} and no \"value\""));
            }
            Some(name) if !std::mem::replace(&mut self.warned_unknown_field, true) => {
                output::warning(format_args!("ignoring unknown JSON fields such as {name:?}"));
            }
            None if !has_value && !std::mem::replace(&mut self.warned_tombstone, true) => {
                output::warning("lines without a \"value\" are sent as tombstones");
            }
            _ => {}
        }
        Ok(Record {
            key: bytes(line.key, line.key_base64)?,
            value: bytes(value.flatten(), line.value_base64)?,
            headers: line.headers.map(headers).transpose()?.unwrap_or_default(),
            timestamp: line
                .timestamp
                .as_ref()
                .map(timestamp)
                .transpose()?
                .or_else(|| line.ts?.as_i64().filter(|ts| *ts >= 0)),
        })
    }
}

/// Milliseconds since 1970, also as `5.0` or `"5"`, or an RFC 3339 time.
fn timestamp(value: &Value) -> Result<i64, String> {
    match (value.as_i64(), value) {
        (Some(milliseconds), _) => Ok(milliseconds),
        (None, Value::String(text)) => Ok(parse_time(text)?),
        (None, other) => Ok(parse_time(other.to_string().trim_end_matches(".0"))?),
    }
}

fn headers(headers: Headers) -> Result<Vec<(Bytes, Option<Bytes>)>, String> {
    match headers {
        Headers::Objects(entries) => entries
            .into_iter()
            .map(|it| Ok((it.name.into(), bytes(it.value, it.value_base64)?)))
            .collect(),
        Headers::Map(entries) => Ok(entries
            .into_iter()
            .map(|(name, value)| (name.into(), value.map(Bytes::from)))
            .collect()),
        Headers::Flat(entries) => entries
            .chunks(2)
            .map(|pair| match pair {
                [Some(name), value] => Ok((name.clone().into(), value.clone().map(Bytes::from))),
                _ => Err("header names and values must alternate".to_owned()),
            })
            .collect(),
    }
}

fn bytes(text: Option<String>, base64: Option<String>) -> Result<Option<Bytes>, &'static str> {
    Ok(match (text, base64) {
        (Some(text), _) => Some(text.into()),
        (None, Some(base64)) => Some(from_base64(&base64).ok_or("invalid base64")?.into()),
        (None, None) => None,
    })
}

/// Decodes standard base64, with or without padding.
fn from_base64(text: &str) -> Option<Vec<u8>> {
    const LENIENT: GeneralPurpose = GeneralPurpose::new(
        &base64::alphabet::STANDARD,
        NO_PAD.with_decode_allow_trailing_bits(true),
    );
    LENIENT.decode(text.trim_end_matches('=')).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Option<Record>, String> {
        JsonLines::default().parse(line.as_bytes())
    }

    #[test]
    fn the_formats_of_klamm_kcat_and_rpk_give_the_same_record() {
        let expected = Record {
            key: Some("k".into()),
            value: Some("foo".into()),
            headers: vec![("a".into(), Some("b".into())), ("n".into(), None)],
            timestamp: Some(7),
        };
        for fields in [
            r#""timestamp":7,"value":null,"valueBase64":"Zm9v","headers":[{"name":"a","value":"b"},{"name":"n"}]"#,
            r#""tstype":"create","ts":7,"broker":1,"headers":["a","b","n",null],"payload":"foo""#,
            r#""ts":7,"headers":{"a":"b","n":null},"payload":"foo""#,
            r#""timestamp":7,"value":"foo","headers":[{"key":"a","value":"b"},{"key":"n"}]"#,
        ] {
            let line = format!(r#"{{"topic":"t","partition":0,"offset":1,"key":"k",{fields}}}"#);
            assert_eq!(parse(&line), Ok(Some(expected.clone())), "{line}");
        }
        assert_eq!(parse("  "), Ok(None));
        assert_eq!(from_base64("//4="), Some(vec![0xff, 0xfe]));
    }

    #[test]
    fn unrecognized_json_is_not_sent_as_a_tombstone() {
        for line in [
            r#"{"id":1}"#,
            r#"{"key":"k","Value":"v"}"#,
            r#"{"payload":{"a":1}}"#,
            "[null,null,null,null,null]",
            "{",
        ] {
            assert!(parse(line).unwrap_err().contains("omit --json"), "{line}");
        }
        for line in
            [r#"{"key":"k","value":null}"#, r#"{"key":"k","payload":null}"#, r#"{"key":"k"}"#]
        {
            assert_eq!(
                parse(line),
                Ok(Some(Record { key: Some("k".into()), ..Record::default() }))
            );
        }
    }

    #[test]
    fn timestamps_are_parsed_from_numbers_strings_and_rfc3339() {
        let parse_timestamp =
            |time| parse(&format!(r#"{{"value":"v","timestamp":{time}}}"#)).map(|it| it?.timestamp);
        for time in ["5000", "5000.0", "\"5000\"", "\"1970-01-01T00:00:05Z\""] {
            assert_eq!(parse_timestamp(time), Ok(Some(5000)));
        }
        assert!(parse_timestamp("5.5").unwrap_err().contains("invalid time"));
    }
}
