//! `POST /topics/NAME`, in version 2 of the format of Confluent's REST Proxy and Strimzi's Bridge.

use client::partitioner::Partitioner;
use error_report::ErrorReport;
use hyper::StatusCode;
use hyper::header::HeaderName;
use records::codec::{Encoder, Part, SchemaChoice};
use records::json;
use records::record_json::{self, Embedding};
use records::writer::{Draft, Options, Placement, Writer};
use serde_json::json;

use crate::context::Context;
use crate::http::{self, Response};
use crate::problem::{Problem, Result};

pub(crate) const RECORDS_MAX: usize = 100_000;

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

    fn embedding(self, keeps_keys_as_written: bool) -> Embedding {
        match self {
            Self::Binary => Embedding::Binary,
            Self::Text => Embedding::Text,
            Self::Json | Self::Schema(_) if keeps_keys_as_written => Embedding::JsonAsWritten,
            Self::Json | Self::Schema(_) => Embedding::Json,
        }
    }
}

/// Names the record that an error is about.
fn at_record(index: usize, problem: impl Into<Problem>) -> Problem {
    let problem = problem.into();
    Problem { message: format!("records[{index}]: {}", problem.message), ..problem }
}

async fn encoder(
    ctx: &Context,
    topic: &str,
    choices: [Option<SchemaChoice>; 2],
) -> Result<Encoder> {
    let as_bytes = ctx.request.choice("decimals", &[("bytes", true), ("digits", false)])?;
    let mut encoder = Box::pin(Encoder::new(ctx.admin(), topic, choices, [None, None])).await?;
    if as_bytes.unwrap_or(ctx.console.options.reads_decimals_as_bytes) {
        encoder.treat_decimals_as_bytes();
    }
    Ok(encoder)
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
    let as_written = ctx.request.choice("keys", &[("as-written", true), ("compact", false)])?;
    let drafts =
        parse(body, format, as_written.unwrap_or(ctx.console.options.keeps_keys_as_written))?;
    let options = Options {
        placement: partition.map_or(Placement::Named, Placement::Fixed),
        partitioner: ctx.request.choice("partitioner", &Partitioner::ALL)?,
        // That costs several requests, so only a deletion gets it.
        inspects_topic: drafts.iter().any(|it| it.key.is_some() && it.value.is_none()),
        ..Options::default()
    };
    let mut writer = Writer::open(ctx.admin(), topic, options).await?;
    let choices = match format {
        Format::Schema(kind) => schema_choices(body, kind, &drafts)?,
        _ => [None, None],
    };
    let unregistered = choices.clone().map(|choice| match choice {
        Some(SchemaChoice::Inline(schema)) => Some(SchemaChoice::Draft(schema)),
        other => other,
    });
    // A request that is refused registers no schema.
    if unregistered != choices {
        writer.set_encoder(encoder(ctx, topic, unregistered).await?);
        for (index, draft) in drafts.iter().enumerate() {
            writer.prepare(draft.clone()).await.map_err(|it| at_record(index, it))?;
        }
    }
    writer.set_encoder(encoder(ctx, topic, choices).await?);
    let mut records = Vec::with_capacity(drafts.len());
    for (index, draft) in drafts.into_iter().enumerate() {
        records.push(writer.prepare(draft).await.map_err(|it| at_record(index, it))?);
    }
    let producer = writer.producer(ctx.session.producer());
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
            format!(r#""{}_schema_id":{}"#, part.name(), json!(writer.encoder().schema_id(part)))
        }));
    }
    let response = http::bytes(
        StatusCode::OK,
        "application/vnd.kafka.v2+json",
        format!("{{{}}}", members.join(",")),
    );
    // Clients of the REST Proxy may refuse a member that they do not know.
    let warnings: Vec<_> = writer.new_warnings().iter().map(ToString::to_string).collect();
    if warnings.is_empty() {
        return Ok(response);
    }
    Ok(http::with_header(response, HeaderName::from_static("klamm-warning"), &warnings.join("; ")))
}

fn number<T: std::str::FromStr>(value: &[u8]) -> Option<T> {
    str::from_utf8(value).ok()?.parse().ok()
}

/// Values always have a schema, and keys if the request or the topic has one for them.
fn schema_choices(body: &[u8], kind: &str, records: &[Draft]) -> Result<[Option<SchemaChoice>; 2]> {
    let choose = |part: Part| {
        let field = |suffix: &str| {
            json::member(body, &format!("{}_schema{suffix}", part.name()))
                .filter(|it| *it != b"null")
        };
        // A record that was read names its own schema, which may be older than the topic's.
        let is_used = records.iter().any(|it| {
            [&it.key, &it.value][part as usize].is_some() && it.schemas[part as usize].is_none()
        });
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

fn parse(body: &[u8], format: Format, keeps_keys_as_written: bool) -> Result<Vec<Draft>> {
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
        parse_record(item, format.embedding(keeps_keys_as_written)).map_err(|cause| {
            Problem::invalid(ErrorReport {
                message: format!("records[{index}]{}", cause.message),
                ..cause
            })
        })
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

fn parse_record(item: &[u8], embedding: Embedding) -> std::result::Result<Draft, ErrorReport> {
    let parsed = record_json::parse(item, embedding)
        .map_err(|cause| ErrorReport { message: format!(".{}", cause.message), ..cause })?;
    match parsed.unknown_field {
        _ if !parsed.has_value => Err(" needs a value, which may be null".into()),
        Some(name) => Err(format!(".{name} is not a field of a record").into()),
        None => Ok(parsed.draft),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_values_are_stored_as_written() {
        let body = br#"{"records": [{"key": "a", "value": {"n": 12345678901234567890123, "p": 0.10}, "partition": 2,
                        "headers": [{"key": "h", "value": "aGk="}]}, {"value": null}]}"#;
        let records = parse(body, Format::Json, false).unwrap();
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
            let message = parse(body.as_bytes(), Format::Binary, false).unwrap_err().message;
            assert!(message.contains(cause), "{body}: {message}");
        }
    }
}
