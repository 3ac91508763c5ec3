//! The form for a new record.

use bytes::Bytes;
use client::ProducerRecord;
use maud::{Markup, html};
use records::codec::{Encoder, SchemaChoice};
use records::position::find_topic;

use crate::context::Context;
use crate::pages::Outcome;
use crate::pages::widgets::hidden;
use crate::problem::{Problem, Result};

pub(super) fn fields(topic: &str) -> Markup {
    html! {
        (hidden(&[("topic", topic)]))
        div.columns {
            label { "Key" input.code name="key" placeholder="None"; }
            label { "Partition" input name="partition" type="number" min="0" placeholder="By the key, as in Java"; }
        }
        label { "Value" textarea name="value" rows="6" spellcheck="false" {} }
        label { "Headers, one per line" textarea name="headers" rows="2" placeholder="source=console" {} }
        label.check { input type="checkbox" name="encode"; "Encode the JSON with the topic's latest schemas" }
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
    let record = ProducerRecord {
        topic: topic.to_owned(),
        partition: request.number("partition")?,
        key: request.optional("key").map(|it| it.to_owned().into()),
        value: (!request.flag("tombstone")?).then(|| request.text("value").to_owned().into()),
        headers: request
            .text("headers")
            .lines()
            .filter(|it| !it.trim().is_empty())
            .map(parse_header)
            .collect::<Result<_>>()?,
        timestamp: None,
    };
    let encodes = request.flag("encode")?;
    let choices = [(&record.key, SchemaChoice::TopicIfAny), (&record.value, SchemaChoice::Topic)]
        .map(|(part, choice)| (encodes && part.is_some()).then_some(choice));
    let mut encoder = Box::pin(Encoder::new(ctx.admin(), topic, choices, None)).await?;
    let sent = send(ctx, encoder.encode(record)?).await.map_err(|mut problem| {
        if problem.status == hyper::StatusCode::UNPROCESSABLE_ENTITY && !encodes {
            problem.hint =
                Some("if the topic requires a schema, select the option to encode".to_owned());
        }
        problem
    });
    Ok(Outcome::done(sent?))
}

/// Returns a message that says where the record went.
pub(super) async fn send(ctx: &Context, record: ProducerRecord) -> Result<String> {
    let metadata = find_topic(ctx.admin(), &record.topic).await?;
    if let Some(missing) = record.partition.filter(|it| !metadata.partitions.contains_key(it)) {
        return Err(Problem::not_found(format_args!(
            "topic {} has no partition {missing}",
            record.topic
        )));
    }
    let producer = ctx.session.producer().for_request(&record.topic, metadata);
    let delivered = producer.send(record).await?.wait().await?;
    let offset = delivered.offset.map(|it| format!(" at offset {it}")).unwrap_or_default();
    Ok(format!("Sent to partition {}{offset}", delivered.partition))
}
