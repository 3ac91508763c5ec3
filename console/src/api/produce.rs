//! `POST /topics/NAME`, in version 2 of the format of Confluent's REST Proxy and Strimzi's Bridge.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use client::ProducerRecord;
use hyper::StatusCode;
use records::codec::{Encoder, Part, SchemaChoice};
use records::{json, position};
use serde_json::json;

use crate::context::Context;
use crate::http::{self, Response};
use crate::problem::{Problem, Result};

pub(crate) const RECORDS_MAX: usize = 100_000;
const HEADERS_MAX: usize = 1000;

/// How keys and values are written in a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Format {
    Binary,
    Text,
    Json,
    /// JSON that is encoded with a schema of this type.
    Schema(&'static str),
}

impl Format {
    fn of(media_type: &str) -> Result<Self> {
        let name = media_type
            .strip_prefix("application/vnd.kafka.")
            .and_then(|it| it.strip_suffix(".v2+json"));
        match name {
            Some("binary") => Ok(Self::Binary),
            Some("text") => Ok(Self::Text),
            Some("json") => Ok(Self::Json),
            Some("avro") => Ok(Self::Schema("AVRO")),
            Some("protobuf") => Ok(Self::Schema("PROTOBUF")),
            Some("jsonschema") => Ok(Self::Schema("JSON")),
            _ => Err(Problem::new(
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                "the Content-Type must be application/vnd.kafka.FORMAT.v2+json, with the format json, text, binary, \
                 avro, protobuf or jsonschema",
            )),
        }
    }

    /// Equal keys must have equal bytes, however the client's library spells JSON.
    fn read_key(self, key: &[u8]) -> std::result::Result<Bytes, &'static str> {
        match self {
            Self::Json | Self::Schema(_) => Ok(json::compact(&String::from_utf8_lossy(key)).into()),
            Self::Text | Self::Binary => self.read(key),
        }
    }

    fn read(self, value: &[u8]) -> std::result::Result<Bytes, &'static str> {
        let text = || json::string(value).ok_or("must be a string");
        match self {
            Self::Json | Self::Schema(_) => Ok(Bytes::copy_from_slice(value)),
            Self::Text => Ok(text()?.into_owned().into()),
            Self::Binary => {
                BASE64_STANDARD.decode(text()?).map(Bytes::from).map_err(|_| "must be in Base64")
            }
        }
    }
}

/// Nothing is sent unless the whole request is valid. After that, each record has its own result.
pub(crate) async fn produce(
    ctx: &Context,
    topic: &str,
    partition: Option<&str>,
) -> Result<Response> {
    let (format, body) = (Format::of(&ctx.request.media_type())?, &ctx.request.body[..]);
    if ctx.request.optional("partition").is_some() {
        return Err(Problem::invalid("unknown parameter `partition`")
            .hint("post to /topics/NAME/partitions/NUMBER"));
    }
    let partition = partition
        .map(str::parse)
        .transpose()
        .map_err(|_| Problem::not_found("a partition is a number"))?;
    let count =
        json::elements(json::member(body, "records").unwrap_or_default()).take(RECORDS_MAX).count();
    let _memory = ctx.console.produced.take(topic, count).await;
    let mut records = parse(body, format, topic)?;
    let metadata = position::find_topic(ctx.admin(), topic).await?;
    let choices = match format {
        Format::Schema(kind) => schema_choices(body, kind, &records)?,
        _ => [None, None],
    };
    let drafts = choices.clone().map(|choice| match choice {
        Some(SchemaChoice::Inline(schema)) => Some(SchemaChoice::Draft(schema)),
        other => other,
    });
    // A request that is refused registers no schema.
    if drafts != choices {
        let mut trial = Box::pin(Encoder::new(ctx.admin(), topic, drafts, None)).await?;
        records.iter().try_for_each(|record| trial.encode(record.clone()).map(drop))?;
    }
    for record in &mut records {
        record.partition = partition.or(record.partition);
        if let Some(missing) = record.partition.filter(|it| !metadata.partitions.contains_key(it)) {
            return Err(Problem::not_found(format_args!(
                "topic {topic} has no partition {missing}"
            )));
        }
    }
    let mut encoder = Box::pin(Encoder::new(ctx.admin(), topic, choices, None)).await?;
    for record in &mut records {
        *record = encoder.encode(std::mem::take(record))?;
    }
    let producer = ctx.session.producer().for_request(topic, metadata);
    let mut deliveries = Vec::new();
    for record in records {
        // After one failure to queue, the others would each wait for the same error.
        let failed = deliveries.last().and_then(|it: &Result<_>| it.as_ref().err().cloned());
        deliveries.push(match failed.filter(|it| it.status != StatusCode::UNPROCESSABLE_ENTITY) {
            Some(problem) => Err(problem),
            None => producer.send(record).await.map_err(Problem::from),
        });
    }
    let mut results = Vec::new();
    for delivery in deliveries {
        results.push(async { Ok::<_, Problem>(delivery?.wait().await?) }.await);
    }
    if let Some(Err(problem)) = results.first()
        && results.iter().all(|it| it.as_ref().is_err_and(|it| it.status == problem.status))
    {
        return Err(problem.clone());
    }
    let offsets = results.into_iter().map(|result| match result {
        Ok(it) => json!({ "partition": it.partition, "offset": it.offset }),
        // The REST Proxy calls the text `error`, and the Bridge `message`.
        Err(it) => {
            json!({ "error_code": it.status.as_u16(), "error": it.message, "message": it.message })
        }
    });
    let offsets: Vec<_> = offsets.map(|it| it.to_string()).collect();
    let mut members = vec![format!(r#""offsets":[{}]"#, offsets.join(","))];
    if let Format::Schema(_) = format {
        members.extend(Part::ALL.map(|part| {
            format!(r#""{}_schema_id":{}"#, part.name(), json!(encoder.schema_id(part)))
        }));
    }
    Ok(http::bytes(
        StatusCode::OK,
        "application/vnd.kafka.v2+json",
        format!("{{{}}}", members.join(",")),
    ))
}

fn number<T: std::str::FromStr>(value: &[u8]) -> Option<T> {
    str::from_utf8(value).ok()?.parse().ok()
}

/// Values always have a schema, and keys if the request or the topic has one for them.
fn schema_choices(
    body: &[u8],
    kind: &str,
    records: &[ProducerRecord],
) -> Result<[Option<SchemaChoice>; 2]> {
    let choose = |part: Part| {
        let field = |suffix: &str| {
            json::member(body, &format!("{}_schema{suffix}", part.name()))
                .filter(|it| *it != b"null")
        };
        let is_used = records.iter().any(|it| [&it.key, &it.value][part as usize].is_some());
        match (field("_id").map(number), field("").map(json::string)) {
            (Some(Some(id)), _) => Ok(Some(SchemaChoice::Id(id))),
            (None, Some(Some(text))) => Ok(Some(SchemaChoice::Inline(
                json!({ "schemaType": kind, "schema": String::from_utf8_lossy(&text) }),
            ))),
            (None, None) if part == Part::Key => Ok(is_used.then_some(SchemaChoice::TopicIfAny)),
            (None, None) => Ok(is_used.then_some(SchemaChoice::Topic)),
            _ => Err(Problem::invalid(format_args!(
                "{0}_schema_id must be a number, and {0}_schema a string",
                part.name()
            ))),
        }
    };
    Ok([choose(Part::Key)?, choose(Part::Value)?])
}

fn parse(body: &[u8], format: Format, topic: &str) -> Result<Vec<ProducerRecord>> {
    let malformed = |cause: &dyn std::fmt::Display| {
        Problem::new(StatusCode::BAD_REQUEST, format_args!("the body is not JSON: {cause}"))
    };
    str::from_utf8(body).map_err(|error| malformed(&error))?;
    json::validate(body).map_err(|error| malformed(&error))?;
    check_schema_fields(body, format)?;
    let items: Vec<_> = json::elements(json::member(body, "records").unwrap_or_default())
        .take(RECORDS_MAX + 1)
        .collect();
    if !(1..=RECORDS_MAX).contains(&items.len()) {
        return Err(Problem::invalid(format_args!(
            "`records` must be an array of 1 to {RECORDS_MAX} records"
        )));
    }
    let parse_one = |(index, item)| {
        let record = parse_record(item, format)
            .map_err(|cause| Problem::invalid(format_args!("records[{index}]{cause}")))?;
        Ok(ProducerRecord { topic: topic.to_owned(), ..record })
    };
    items.into_iter().enumerate().map(parse_one).collect()
}

/// Refuses a schema that would be ignored, because the records would be stored without it.
fn check_schema_fields(body: &[u8], format: Format) -> Result<()> {
    const FIELDS: [&str; 4] = ["key_schema", "key_schema_id", "value_schema", "value_schema_id"];
    for (name, _) in
        json::members(body).filter(|(_, value)| !matches!(*value, b"null" | b"0" | b"\"\""))
    {
        let name = String::from_utf8_lossy(&name);
        let is_used = matches!(format, Format::Schema(_)) && FIELDS.contains(&&*name);
        if !is_used && name.to_ascii_lowercase().contains("schema") {
            return Err(Problem::invalid(format_args!(
                "`{name:.100}` is not a field of this format"
            ))
            .hint(format_args!("avro, protobuf and jsonschema take {}", FIELDS.join(", "))));
        }
    }
    Ok(())
}

fn parse_record(item: &[u8], format: Format) -> std::result::Result<ProducerRecord, String> {
    // A misspelled field must not turn a record into a tombstone.
    if json::member(item, "value").is_none() {
        return Err(" needs a value, which may be null".to_owned());
    }
    let mut record = ProducerRecord::default();
    for (name, value) in json::members(item).filter(|(_, value)| *value != b"null") {
        let result = match &*name {
            b"key" => format.read_key(value).map(|it| record.key = Some(it)),
            b"value" => format.read(value).map(|it| record.value = Some(it)),
            b"partition" => {
                number(value).map(|it| record.partition = Some(it)).ok_or("must be an integer")
            }
            b"timestamp" => number(value)
                .filter(|it| *it >= 0)
                .map(|it| record.timestamp = Some(it))
                .ok_or("must be milliseconds since 1970"),
            b"headers" => parse_headers(value).map(|it| record.headers = it),
            _ => Err("is not a field of a record"),
        };
        result.map_err(|cause| format!(".{:.100} {cause}", String::from_utf8_lossy(&name)))?;
    }
    Ok(record)
}

fn parse_headers(list: &[u8]) -> std::result::Result<Vec<(Bytes, Option<Bytes>)>, &'static str> {
    const EXPECTED: &str =
        "must be an array of up to 1000 objects, each with a key and a value in Base64";
    let parse_one = |header| {
        let name = Format::Text.read(json::member(header, "key")?).ok()?;
        let value = json::member(header, "value").filter(|it| *it != b"null");
        // A misspelled field must not become a null value.
        if value.is_none()
            && json::members(header).any(|(name, _)| !matches!(&*name, b"key" | b"value"))
        {
            return None;
        }
        Some((name, value.map(|it| Format::Binary.read(it)).transpose().ok()?))
    };
    let headers: Option<Vec<_>> =
        json::elements(list).take(HEADERS_MAX + 1).map(parse_one).collect();
    headers.filter(|it| list.starts_with(b"[") && it.len() <= HEADERS_MAX).ok_or(EXPECTED)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_values_are_stored_as_written() {
        let body = br#"{"records": [{"key": "a", "value": {"n": 12345678901234567890123, "p": 0.10}, "partition": 2,
                        "headers": [{"key": "h", "value": "aGk="}]}, {"value": null}]}"#;
        let records = parse(body, Format::Json, "t").unwrap();
        assert_eq!(records[0].key.as_deref(), Some(&br#""a""#[..]));
        assert_eq!(
            records[0].value.as_deref(),
            Some(&br#"{"n": 12345678901234567890123, "p": 0.10}"#[..])
        );
        assert_eq!(
            (records[0].partition, &records[0].headers[..]),
            (Some(2), &[("h".into(), Some("hi".into()))][..])
        );
        assert_eq!(records[1].value, None);
    }

    #[test]
    fn errors_name_the_record_and_the_field() {
        for (body, cause) in [
            ("{", "not JSON"),
            (r#"{"keySchemaId": 1, "records": [{"value": null}]}"#, "`keySchemaId` is not a field"),
            (
                r#"{"records": [{"value": null, "headers": [{"key": "a", "Value": "aGk="}]}]}"#,
                ".headers must be",
            ),
            (r#"{"records": {}}"#, "must be an array"),
            (r#"{"records": [{"value": "aGk="}, {"vaule": "aGk="}]}"#, "records[1] needs a value"),
            (r#"{"records": [{"value": "?"}]}"#, "records[0].value must be in Base64"),
            (
                r#"{"records": [{"value": null, "partition": "1"}]}"#,
                ".partition must be an integer",
            ),
            (
                r#"{"records": [{"value": null, "headers": {"a": "b"}}]}"#,
                ".headers must be an array",
            ),
        ] {
            let message = parse(body.as_bytes(), Format::Binary, "t").unwrap_err().message;
            assert!(message.contains(cause), "{body}: {message}");
        }
    }
}
