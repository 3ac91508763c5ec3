//! The form for a new record.

use bytes::Bytes;
use client::partitioner::Partitioner;
use maud::{Html, html};
use records::codec::{Encoder, SchemaChoice};
use records::writer::{Draft, Options, Writer};

use crate::context::Context;
use crate::pages::Outcome;
use crate::pages::widgets::{hidden, select};
use crate::problem::{Problem, Result};

pub(super) fn fields(topic: &str, has_schema: bool) -> Html {
    html! {
        (hidden(&[("topic", topic)]))
        div.columns {
            label { "Key" input.code name="key" placeholder="None"; }
            label { "Partition" input name="partition" type="number" min="0" placeholder="By the key"; }
            (select("Partitioner", "partitioner", &["default", "java", "librdkafka", "kafka-go"], ""))
        }
        label { "Value" textarea name="value" rows="6" spellcheck="false" {} }
        label { "Headers, one per line" textarea name="headers" rows="2" placeholder="source=console" {} }
        label.check { input type="checkbox" name="encode" checked[has_schema]; "Encode the JSON with the topic's latest schemas" }
        label.check { input type="checkbox" name="tombstone"; "Send a null value. To delete a key, open one of its records instead" }
    }
}

pub(super) fn parse_header(line: &str) -> Result<(Bytes, Option<Bytes>)> {
    let (name, value) = line
        .split_once('=')
        .ok_or_else(|| Problem::invalid(format_args!("the header {line:?} is not NAME=VALUE")))?;
    Ok((name.to_owned().into(), Some(value.to_owned().into())))
}

pub(crate) async fn produce(ctx: &Context) -> Result<Outcome> {
    let (request, topic) = (&ctx.request, ctx.request.required("topic")?);
    let record = Draft {
        partition: request.number("partition")?,
        key: request.optional("key").map(|it| it.to_owned().into()),
        value: (!request.flag("tombstone")?).then(|| request.text("value").to_owned().into()),
        headers: request
            .text("headers")
            .lines()
            .filter(|it| !it.trim().is_empty())
            .map(parse_header)
            .collect::<Result<_>>()?,
        ..Draft::default()
    };
    let encodes = request.flag("encode")?;
    let choices = [(&record.key, SchemaChoice::TopicIfAny), (&record.value, SchemaChoice::Topic)]
        .map(|(part, choice)| (encodes && part.is_some()).then_some(choice));
    let partitioner = match request.text("partitioner") {
        "default" => None,
        _ => request.choice("partitioner", &Partitioner::ALL)?,
    };
    let options = Options { partitioner, inspects_topic: true, ..Options::default() };
    let mut writer = Writer::open(ctx.admin(), topic, options).await?;
    writer.set_encoder(Box::pin(Encoder::new(ctx.admin(), topic, choices, [None, None])).await?);
    let sent = send(ctx, writer, record).await.map_err(|mut problem| {
        if problem.status == hyper::StatusCode::UNPROCESSABLE_ENTITY
            && !encodes
            && problem.hint.is_none()
        {
            problem.hint =
                Some("if the topic requires a schema, select the option to encode".to_owned());
        }
        problem
    });
    Ok(Outcome::done(sent?))
}

/// Returns a message that says where the record went, with any warnings.
pub(super) async fn send(ctx: &Context, mut writer: Writer, draft: Draft) -> Result<String> {
    let record = Box::pin(writer.prepare(draft)).await?;
    let delivered = writer.producer(ctx.session.producer()).send(record).await?.wait().await?;
    let offset = delivered.offset.map(|it| format!(" at offset {it}")).unwrap_or_default();
    let warnings: Vec<_> = writer.new_warnings().iter().map(|it| format!(", but {it}")).collect();
    Ok(format!("Sent to partition {}{offset}{}", delivered.partition, warnings.concat()))
}
