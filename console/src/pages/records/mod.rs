//! Browsing, searching, following and producing records.

mod export;
mod show;

use client::admin::OffsetSpec;
use client::{Isolation, ProducerRecord, TopicPartition};
use hyper::StatusCode;
use maud::{Markup, html};
use records::codec::{Encoder, Part, SchemaChoice};
use records::position::{self, Start};
use serde_json::Value;

pub(crate) use self::export::export;
pub(super) use self::show::{link, preview};
use super::widgets::{self, count, empty, form_button, hidden, table};
use super::{Outcome, Page};
use crate::context::Context;
use crate::cursor::{Cursor, isolation_of};
use crate::http::url;
use crate::problem::{Problem, Result};
use crate::scan::{Found, Mode, Scan};

/// The records that a page shows before it asks whether to go on.
const PAGE_RECORDS: usize = 50;
/// The offsets that are read to find the newest records, over all partitions.
const NEWEST_OFFSETS: usize = 2000;

/// Starts the read that the request describes. It ends where the topic ended when it first started.
async fn open(ctx: &Context, topic: &str, default: Start) -> Result<Scan> {
    let (request, admin) = (&ctx.request, ctx.admin());
    let cursor = Cursor::of_request(admin, topic, request, default).await?;
    let end = match request.parse_with("end", Cursor::parse)? {
        Some(end) => end,
        None => cursor.bound(admin, topic, OffsetSpec::Latest, isolation_of(request)).await?,
    };
    Ok(Scan::new(admin.cluster().clone(), topic, cursor, request, Mode::BROWSE)?.until(end))
}

/// Returns up to `limit` of the last records, the newest first.
pub(super) async fn newest(
    ctx: &Context,
    topic: &str,
    limit: usize,
) -> Result<(Vec<Found>, Cursor)> {
    const STEPS_MAX: usize = 10;
    let partitions =
        position::partitions(ctx.admin(), topic, &Vec::from_iter(ctx.request.number("partition")?))
            .await?;
    // Transaction markers have offsets too.
    let mut depth = (NEWEST_OFFSETS / partitions.len().max(1)).clamp(1, 2 * limit) as i64;
    let mut scan = open(ctx, topic, Start::Last(depth)).await?;
    let end = scan.end.clone().unwrap_or_else(|| scan.cursor.clone());
    let (_turn, mut steps, mut newest) = (ctx.console.scans.acquire().await, 0, None);
    // Aborted and compacted records leave gaps, so look further back until there are enough.
    loop {
        let (start, mut found) = (scan.cursor.clone(), Vec::new());
        while !scan.is_finished() && steps < STEPS_MAX {
            found.extend(scan.step(usize::MAX).await?);
            found.sort_by_key(|it| std::cmp::Reverse((it.record.timestamp, it.record.offset)));
            found.truncate(limit);
            steps += 1;
        }
        if !scan.is_finished() {
            return Ok((newest.unwrap_or(found), end));
        } else if found.len() == limit {
            return Ok((found, end));
        }
        depth = depth.saturating_mul(16);
        scan = open(ctx, topic, Start::Last(depth)).await?.until(end.clone());
        if scan.cursor == start {
            return Ok((found, end));
        }
        newest = Some(found);
    }
}

pub(crate) async fn page(ctx: &Context) -> Result<Page> {
    let (request, topic) = (&ctx.request, ctx.request.required("topic")?);
    let partitions = position::find_topic(ctx.admin(), topic).await?.partitions.len();
    let results = match Box::pin(results(ctx, topic)).await {
        // The form stays, so that the user can correct it.
        Err(problem) if matches!(problem.status.as_u16(), 404 | 410 | 422) => {
            widgets::problem(&problem)
        }
        results => results?,
    };
    let content = html! {
        form.card.query action="/ui/records" {
            (hidden(&[("topic", topic)]))
            label.wide { "Filter" input.code name="where" value=(request.text("where")) spellcheck="false" placeholder="value.total > 100 and header.source = \"web\""; }
            label { "From" input name="from" value=(request.text("from")) list="positions" placeholder="Offset or @time"; }
            datalist id="positions" { @for it in ["beginning", "-1000", "@-15m", "@-1h", "@-24h"] { option value=(it) {} } }
            label.narrow { "Partition" input name="partition" type="number" min="0" max=(partitions.saturating_sub(1)) value=(request.text("partition")) placeholder="All"; }
            button.primary { "Search" }
            label.check { input type="checkbox" name="uncommitted" checked[request.flag("uncommitted")]; "Include aborted and open transactions" }
            details.help {
                summary.muted { "Filter syntax" }
                p { (widgets::with_code("Compare `key`, `value`, `value.items[0].sku`, `header.NAME`, `partition`, `offset` or `timestamp` \
                    with `=`, `!=`, `<`, `<=`, `>`, `>=`, `contains`, `matches` or `exists`. Quote text. Join with `and`, `or` and `not`.")) }
            }
        }
        @if request.flag("uncommitted") { p.notice.warn { "This list includes aborted and open transactions. A record's page says if it belongs to one." } }
        div.card id="results" { (results) }
    };
    let export = |format| {
        let kept =
            ["topic", "where", "from", "partition", "uncommitted"].map(|it| (it, request.text(it)));
        url(&url("/ui/export", &kept), &[("format", format)])
    };
    let is_search = ["where", "from"].iter().any(|it| !request.text(it).trim().is_empty());
    let scope = if is_search { "Export" } else { "Export all as" };
    let actions = html! {
        a.button href=(url("/ui/topic", &[("name", topic)])) { "Topic details" }
        a.button href=(export("csv")) download { (scope) " CSV" }
        a.button href=(export("json")) download { (scope) " JSON" }
        (form_button(ctx, "Produce", "records/produce", "Send", &produce_fields(topic)))
    };
    Ok(Page::new("topics", topic, content).with_actions(actions))
}

async fn results(ctx: &Context, topic: &str) -> Result<Markup> {
    let request = &ctx.request;
    let live = |cursor: &str| {
        let kept = ["topic", "where", "partition", "uncommitted"].map(|it| (it, request.text(it)));
        let target = url(&url("/ui/live", &kept), &[("decode", "true"), ("cursor", cursor)]);
        html! { button.small id="follow" type="button" data-url=(target) aria-pressed="false" { "Follow live" } }
    };
    let records = |found: &[Found]| {
        table(
            &["#Partition", "#Offset", "Time (UTC)", "Key", "Value"],
            &html! { @for it in found { (show::row(it)) } },
        )
    };
    if ["where", "from", "cursor"].iter().all(|it| request.text(it).trim().is_empty()) {
        let (found, end) = newest(ctx, topic, PAGE_RECORDS).await?;
        return Ok(html! {
            div.status { span id="status" role="status" { "The newest records" }
                a.button.small href=(request.url_with(&[("from", "beginning")])) { "From the beginning" }
                (live(&end.to_string()))
            }
            (records(&found))
            @if found.is_empty() { (empty("No records", "Produce one here or with `klamm produce`, or follow the topic live.")) }
        });
    }
    let mut scan = open(ctx, topic, Start::Beginning).await?;
    let total = request.number("total")?.unwrap_or(scan.remaining());
    let found = {
        let _turn = ctx.console.scans.acquire().await;
        scan.step(request.number("limit")?.unwrap_or(PAGE_RECORDS).clamp(1, PAGE_RECORDS)).await?
    };
    let (cursor, end) =
        (scan.cursor.to_string(), scan.end.as_ref().map(Cursor::to_string).unwrap_or_default());
    let next = request.url_with(&[
        ("cursor", &cursor),
        ("end", &end),
        ("total", &total.to_string()),
        ("limit", ""),
    ]);
    let searched = total.saturating_sub(scan.remaining()).max(0);
    Ok(html! {
        div.status {
            span id="progress" data-next=[(!scan.is_finished()).then_some(&next)] data-page=(PAGE_RECORDS) {
                progress max=(total.max(1)) value=(if total == 0 { 1 } else { searched }) aria-label="Progress of the search" {}
                " Searched " (count(searched)) " of " (count(total)) " offsets."
            }
            span id="status" role="status" {}
            button.small id="resume" type="button" hidden {}
            (live(&end))
        }
        (records(&found))
    })
}

/// The rows of new records, the newest first.
pub(crate) fn live_rows(found: &[Found]) -> Value {
    html! { @for it in found.iter().rev().take(2 * PAGE_RECORDS) { (show::row(it)) } }
        .into_string()
        .into()
}

pub(crate) async fn single(ctx: &Context) -> Result<Page> {
    let (request, topic) = (&ctx.request, ctx.request.required("topic")?);
    let (Some(index), Some(offset @ 0_i64..)) =
        (request.number("partition")?, request.number("offset")?)
    else {
        return Err(Problem::invalid("a record has a partition and an offset"));
    };
    let partition = TopicPartition::new(topic, index);
    let committed = read_one(ctx, &partition, offset, Isolation::Committed).await?;
    let is_committed = committed.is_some();
    let found = match committed {
        None => read_one(ctx, &partition, offset, Isolation::Uncommitted).await?,
        found => found,
    };
    let found = found.ok_or_else(|| {
        Problem::not_found(format_args!(
            "partition {partition} has no record at offset {offset}; hint: it may have been deleted or compacted, or be a \
             transaction's marker"
        ))
    })?;
    if request.number::<i64>("timestamp")?.is_some_and(|it| it != found.record.timestamp) {
        let cause = "this link is to another record; hint: the topic may have been created again";
        return Err(Problem::new(StatusCode::GONE, cause));
    }
    let content = html! {
        @if !is_committed {
            p.notice.warn { "Consumers of committed records do not see this one: it was aborted, or a transaction is still open." }
        }
        (show::details(&found))
    };
    let around = url(
        "/ui/records",
        &[("topic", topic), ("partition", &index.to_string()), ("from", &offset.to_string())],
    );
    Ok(Page::new("topics", format!("{partition} at offset {offset}"), content)
        .with_actions(html! { a.button href=(around) { "Records from here" } }))
}

async fn read_one(
    ctx: &Context,
    partition: &TopicPartition,
    offset: i64,
    isolation: Isolation,
) -> Result<Option<Found>> {
    let (admin, topic) = (ctx.admin(), partition.topic.as_str());
    position::partitions(admin, topic, &[partition.partition]).await?;
    let topic_id = position::find_topic(admin, topic).await?.id;
    let cursor = Cursor { topic_id, offsets: [(partition.partition, offset)].into() };
    let mut end = cursor.bound(admin, topic, OffsetSpec::Latest, isolation).await?;
    end.offsets.values_mut().for_each(|end| *end = offset.saturating_add(1).min(*end));
    let mode = Mode { isolation: Some(isolation), ..Mode::BROWSE };
    let (mut scan, mut found) = (
        Scan::new(admin.cluster().clone(), topic, cursor, &ctx.request, mode)?.until(end),
        Vec::new(),
    );
    while found.is_empty() && !scan.is_finished() {
        found = scan.step(1).await?;
    }
    Ok(found.pop().filter(|it| it.record.offset == offset))
}

fn produce_fields(topic: &str) -> Markup {
    html! {
        (hidden(&[("topic", topic)]))
        div.columns {
            label { "Key" input.code name="key" placeholder="None"; }
            label { "Partition" input name="partition" type="number" min="0" placeholder="By the key"; }
        }
        label { "Value" textarea name="value" rows="6" spellcheck="false" {} }
        label { "Headers, one per line" textarea name="headers" rows="2" placeholder="source=console" {} }
        label.check { input type="checkbox" name="encode"; "Encode the JSON value with the topic's latest schema" }
        label.check { input type="checkbox" name="tombstone"; "Send a null value, which deletes the key in a compacted topic" }
    }
}

pub(crate) async fn produce(ctx: &Context) -> Result<Outcome> {
    let (request, topic) = (&ctx.request, ctx.request.required("topic")?);
    let partition = request.number("partition")?;
    position::partitions(ctx.admin(), topic, &Vec::from_iter(partition)).await?;
    let header = |line: &str| {
        let (name, value) = line.split_once('=').ok_or_else(|| {
            Problem::invalid(format_args!("the header {line:?} is not NAME=VALUE"))
        })?;
        Ok((name.to_owned().into(), Some(value.to_owned().into())))
    };
    let record = ProducerRecord {
        topic: topic.to_owned(),
        partition,
        key: request.required(Part::Key.name()).ok().map(|it| it.to_owned().into()),
        value: (!request.flag("tombstone")).then(|| request.text("value").to_owned().into()),
        headers: request
            .text("headers")
            .lines()
            .filter(|it| !it.trim().is_empty())
            .map(header)
            .collect::<Result<_>>()?,
        timestamp: None,
    };
    let mut encoder = Box::pin(Encoder::new(
        ctx.admin(),
        topic,
        [None, request.flag("encode").then_some(SchemaChoice::Topic)],
        None,
    ))
    .await?;
    let delivered = ctx.session.producer().send(encoder.encode(record)?).await?.wait().await;
    let delivered = delivered.map_err(|error| {
        let needs_schema =
            error.code() == Some(wire::ErrorCode::InvalidRecord) && !request.flag("encode");
        let problem = Problem::from(error);
        let hint = needs_schema.then(|| {
            "if the topic requires a schema, select the option to encode the value".to_owned()
        });
        Problem { hint: hint.or(problem.hint), ..problem }
    })?;
    Ok(Outcome::done(format!(
        "Sent to partition {} at offset {}",
        delivered.partition,
        delivered.offset.unwrap_or(-1)
    )))
}
