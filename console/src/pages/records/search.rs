//! The list of a topic's records: the newest, those of a search, or those that arrive.

use maud::{Html, html};
use records::codec::expected_subject;
use records::position::find_topic;
use records::reader::{Found, Gap, Order, Query};
use serde_json::Value;

use super::format::{self, Format};
use super::{export, produce, show};
use crate::context::Context;
use crate::http::{self, Response, local, url};
use crate::live::{self, Render};
use crate::pages::Page;
use crate::pages::widgets::{self, count, form_button, hidden, select, table};
use crate::problem::Result;
use crate::reading;

/// The records that a page shows before it asks whether to go on.
const PAGE_RECORDS: usize = 50;
/// The rows that a live view keeps.
const LIVE_RECORDS: usize = 200;
/// The fields of the form that a live view has too, and the others.
pub(super) const SELECTION: [&str; 6] =
    ["topic", "where", "partition", "uncommitted", "keyFormat", "valueFormat"];
pub(super) const RANGE: [&str; 3] = ["from", "to", "order"];

/// Decodes the parts for which no format is chosen.
pub(super) fn query(ctx: &Context) -> Result<Query> {
    let decodes = format::of_request(&ctx.request)?.map(|it| it == Format::Auto);
    Ok(Query { decodes, may_skip: true, ..reading::query(&ctx.request)? })
}

/// The fields of the search.
pub(super) fn fields(ctx: &Context) -> Vec<(&str, &str)> {
    ctx.request
        .fields()
        .filter(|(name, _)| SELECTION.contains(name) || RANGE.contains(name))
        .collect()
}

pub(crate) async fn page(ctx: &Context) -> Result<Page> {
    let topic = ctx.request.required("topic")?;
    let results = match Box::pin(results(ctx, topic)).await {
        // The form stays, so that the user can correct it.
        Err(problem) if matches!(problem.status.as_u16(), 404 | 410 | 416 | 422) => {
            find_topic(ctx.admin(), topic).await?;
            widgets::problem(&problem)
        }
        results => results?,
    };
    let content = html! { (form(ctx, topic)?) div.card id="results" { (results) } };
    let has_schema = !ctx.console.options.is_read_only
        && Box::pin(expected_subject(ctx.admin(), topic)).await.is_some();
    let actions = html! {
        a.button href=(url("/ui/topic", &[("name", topic)])) { "Topic details" }
        (export::button(ctx))
        (form_button(ctx, "Produce", "records/produce", "Send", &produce::fields(topic, has_schema)))
    };
    Ok(Page::new("topics", topic, content).with_actions(actions))
}

fn form(ctx: &Context, topic: &str) -> Result<Html> {
    let request = &ctx.request;
    let formats = format::NAMES.map(|(name, _)| name);
    Ok(html! {
        form.card action=(local("/ui/records")) {
            (hidden(&[("topic", topic)]))
            div.query {
                label.wide { "Filter" input.code name="where" value=(request.text("where")) spellcheck="false" placeholder="Paste any text, or write a condition"; }
                button.primary { "Search" }
            }
            div.query {
                @for (name, label) in [("from", "From"), ("to", "Before")] {
                    div.position {
                        label { (label) input name=(name) value=(request.text(name)) list="positions" placeholder="Offset or time"; }
                        input.picker type="datetime-local" data-fills=(name) aria-label={ "Choose a time for " (name) };
                    }
                }
                datalist id="positions" { @for it in ["beginning", "-1000", "@-15m", "@-1h", "@-24h"] { option value=(it) {} } }
                label { "Partitions" input name="partition" value=(request.all("partition").collect::<Vec<_>>().join(",")) placeholder="All" size="4"; }
                label { "Order" select name="order" {
                    @for (value, text) in [("", "auto"), ("newest", "newest"), ("oldest", "oldest")] { option value=(value) selected[request.text("order") == value] { (text) } }
                } }
                @for (name, label) in format::FIELDS.into_iter().zip(["Keys as", "Values as"]) { (select(label, name, &formats, request.text(name))) }
            }
            div.status {
                label.check { input type="checkbox" name="uncommitted" checked[request.flag("uncommitted")?]; "Include aborted and open transactions" }
                details {
                    summary.muted { "Filter syntax" }
                    p { (widgets::with_code("Plain text is searched for in keys, values and headers. A condition compares `key`, `value`, `value.items.sku`, \
                        `header.NAME`, `partition`, `offset` or `timestamp` with `=`, `!=`, `<`, `<=`, `>`, `>=`, `in`, `contains`, `matches` or `exists`, as in \
                        `value.total > 100 and header.source = \"web\"`. A time without an offset is in UTC.")) }
                }
            }
        }
    })
}

async fn results(ctx: &Context, topic: &str) -> Result<Html> {
    let request = &ctx.request;
    let mut query = query(ctx)?;
    if request.optional("order").is_none()
        && query.from.is_none()
        && query.cursor.is_none()
        && query.group.is_none()
    {
        query.order = Order::Newest;
    }
    let order = if query.order == Order::Newest { "newest" } else { "oldest" };
    let ends_now = query.order == Order::Newest && query.to.is_none();
    let ends_at_time = matches!(query.to, Some(records::position::Start::Time(_)));
    let mut reader = reading::open(ctx, topic, query).await?;
    // A live view continues a list that starts with the newest record, and replaces any other.
    let newest = if ends_now && reader.outage().is_none() {
        reader.cursor().to_string()
    } else {
        String::new()
    };
    let mut live = fields(ctx);
    live.retain(|(name, _)| SELECTION.contains(name));
    let total = request.number("total")?.unwrap_or(reader.remaining());
    let step = reader
        .step(request.number("limit")?.unwrap_or(PAGE_RECORDS).clamp(1, PAGE_RECORDS))
        .await?;
    let [cursor, end, total_text] =
        [reader.cursor().to_string(), reader.end().to_string(), total.to_string()];
    let next = http::form(
        &[
            &live[..],
            &[("order", order), ("cursor", &cursor), ("end", &end), ("total", &total_text)],
        ]
        .concat(),
    );
    live.push(("cursor", &newest));
    let searched = total.saturating_sub(reader.remaining()).max(0);
    let formats = format::of_request(request)?;
    Ok(html! {
        div.status {
            span id="progress" data-next=[reader.can_continue().then_some(&next)] data-page=(PAGE_RECORDS) {
                progress max=(total.max(1)) value=(if total == 0 { 1 } else { searched }) aria-label="Progress of the search" {}
                " Searched " (count(searched)) " of " (count(total)) " offsets, the " (order) " first."
            }
            span id="status" role="status" {}
            button.small id="follow" type="button" data-url=(url("/ui/live", &live)) aria-pressed="false" { "Follow live" }
        }
        @if ends_at_time { p.muted { (widgets::with_code("Each partition ends at its first record of that time or later. For events that arrived late, filter by `timestamp` instead.")) } }
        div.stack id="gaps" { (show::notices(&step.gaps)) }
        (table(&["Partition · offset", "Time", "Key", "Value", "#Size"], &html! { @for it in &step.records { (show::row(it, formats)) } }))
        button id="resume" type="button" hidden {}
    })
}

pub(crate) async fn follow(ctx: &Context) -> Result<Response> {
    let rows = Rows(format::of_request(&ctx.request)?);
    let query = Query { order: Order::Oldest, to: None, end: None, ..query(ctx)? };
    live::stream(ctx, ctx.request.required("topic")?, query, Box::new(rows)).await
}

struct Rows([Format; 2]);

impl Render for Rows {
    fn records(&self, records: &[Found]) -> String {
        let rows = html! { @for it in records.iter().rev().take(LIVE_RECORDS) { (show::row(it, self.0)) } };
        Value::String(rows.into_string()).to_string()
    }

    fn gaps(&self, gaps: &[Gap]) -> String {
        Value::String(show::notices(gaps).into_string()).to_string()
    }
}
