//! Shows a record in a row or in full, and what a read has left out.

use std::collections::BTreeMap;

use client::ConsumedRecord;
use diagnostics::text::bytes;
use maud::{Html, html};
use records::codec::Part;
use records::json;
use records::reader::{Found, Gap};

use super::format::{self, Format};
use crate::http::url;
use crate::pages::widgets::{badge, copy_button, count, time};

/// The bytes of a key or value in a row, and in full.
const PREVIEW_BYTES: usize = 400;
const DETAIL_BYTES: usize = 1 << 20;
/// Longer JSON has no colors, which take an element for each token.
const COLORED_BYTES: usize = 256 << 10;

/// Colors JSON, or its start, and shows its escapes as characters.
fn colored(text: &str) -> Html {
    let start = text.trim_start();
    let is_json = start.starts_with(['{', '"'])
        || start.strip_prefix('[').is_some_and(|it| it.trim_start().starts_with(['{', '[', '"']));
    if !is_json {
        return html! { (text) };
    }
    let mut tokens = json::tokens(text).peekable();
    html! {
        @while let Some(token) = tokens.next() {
            @if text.len() > COLORED_BYTES { (json::respell(token)) }
            @else if token.starts_with('"') { span class=(if tokens.peek() == Some(&":") { "member" } else { "string" }) { (json::respell(token)) } }
            @else if token.contains(char::is_alphanumeric) { span.literal { (token) } }
            @else { (token) }
        }
    }
}

fn format_badge(format: Format) -> Html {
    html! { @if !matches!(format, Format::Auto | Format::Text) { (badge("plain", format.name())) " " } }
}

pub(in crate::pages) fn preview(data: Option<&[u8]>) -> Html {
    preview_as(data, Format::Auto)
}

fn preview_as(data: Option<&[u8]>, format: Format) -> Html {
    let Some(data) = data else { return html! { span.muted { "null" } } };
    let (text, format) = format.apply(data, PREVIEW_BYTES);
    html! {
        @if data.is_empty() { span.muted { "empty" } } @else { (format_badge(format)) }
        code.data { @if format == Format::Auto { (colored(&text)) } @else { (text) } @if data.len() > PREVIEW_BYTES { "…" } }
    }
}

/// The fields that name a record. The timestamp tells it from one at the same offset of a re-created topic.
pub(super) fn identity(record: &ConsumedRecord) -> [(&'static str, String); 4] {
    [
        ("topic", record.topic.clone()),
        ("partition", record.partition.to_string()),
        ("offset", record.offset.to_string()),
        ("timestamp", record.timestamp.to_string()),
    ]
}

pub(in crate::pages) fn link(record: &ConsumedRecord) -> Html {
    link_with(record, [Format::Auto; 2])
}

fn link_with(record: &ConsumedRecord, formats: [Format; 2]) -> Html {
    let identity = identity(record);
    let formats = format::FIELDS
        .into_iter()
        .zip(formats)
        .filter(|(_, it)| *it != Format::Auto)
        .map(|(field, it)| (field, it.name()));
    let fields: Vec<_> =
        identity.iter().map(|(name, value)| (*name, value.as_str())).chain(formats).collect();
    html! { a href=(url("/ui/record", &fields)) { (record.offset) } }
}

/// What was decoded, unless it is a `Long` that only looks as if it had a schema.
fn decoding(found: &Found, part: Part) -> Option<&Result<String, String>> {
    let is_integer = part.of(&found.record).and_then(records::binary_integer).is_some();
    if is_integer && !found.is_schema_denied[part as usize] {
        return None;
    }
    found.schemas[part as usize].as_ref()
}

fn schema(found: &Found, part: Part) -> Html {
    html! {
        @match decoding(found, part) {
            Some(Ok(id)) => { (badge("info", &format!("schema {id}"))) " " },
            Some(Err(_)) => { (badge("warn", "not decoded")) " " },
            None => {},
        }
    }
}

pub(super) fn row(found: &Found, formats: [Format; 2]) -> Html {
    let record = &found.record;
    html! {
        tr.record {
            td.place {
                button.toggle type="button" aria-expanded="false" aria-label={ "Show partition " (record.partition) ", offset " (record.offset) } {}
                span.muted { (record.partition) " · " } (link_with(record, formats))
            }
            td.time { (time(record.timestamp)) }
            @for part in Part::ALL { td class=(part.name()) { div.clamp { (schema(found, part)) (preview_as(part.of(record), formats[part as usize])) } } }
            td.number.muted { @if let Some(size) = found.value_bytes { (bytes(size as i64)) } }
        }
    }
}

fn whole(
    title: &str,
    badges: &Html,
    data: Option<&[u8]>,
    format: Format,
    is_decoded: bool,
) -> Html {
    let Some(data) = data else {
        return html! { div.status { h2.name { (title) } span.muted { "null" } } };
    };
    let (text, format) = format.apply(data, DETAIL_BYTES);
    html! {
        div.status {
            h2.name { (title) " " (badges) (format_badge(format)) }
            span.muted { @if data.len() > DETAIL_BYTES { "The first 1 MiB of " } (bytes(data.len() as i64)) @if is_decoded { " as JSON" } }
            (copy_button(title))
        }
        // A line break right after the tag would be dropped.
        pre.scrolls tabindex="0" { "\n" @if format == Format::Auto { (colored(&json::indent(&text).unwrap_or(text))) } @else { (text) } }
    }
}

pub(super) fn details(found: &Found, formats: [Format; 2]) -> Html {
    html! {
        @for (part, title) in Part::ALL.into_iter().zip(["Key", "Value"]) {
            (whole(title, &schema(found, part), part.of(&found.record), formats[part as usize], matches!(found.schemas[part as usize], Some(Ok(_)))))
            @if let Some(Err(cause)) = decoding(found, part) { p.muted.sentence { (cause) } }
        }
        @for (name, value) in &found.record.headers {
            (whole(&Format::Text.apply(name, PREVIEW_BYTES).0, &html! { (badge("plain", "header")) " " }, value.as_deref(), Format::Auto, false))
        }
    }
}

/// One notice for each reason. The browser adds up those of a search's steps.
pub(in crate::pages) fn notices(gaps: &[Gap]) -> Html {
    let mut by_reason = BTreeMap::new();
    for gap in gaps {
        by_reason.entry(gap.reason).or_insert((0, gap)).0 += gap.count;
    }
    html! {
        @for (reason, (total, first)) in by_reason {
            p.notice.warn data-reason=(reason.name()) data-adds=[reason.is_passed().then_some(total)] {
                strong { (count(total)) } " " (reason.meaning()) ". " span.muted { "For example, " (first.place()) "." }
            }
        }
    }
}
