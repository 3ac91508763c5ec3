//! Shows a record in a row or on a page of its own.

use client::ConsumedRecord;
use maud::{Markup, html};
use records::codec::Part;
use records::json;

use crate::http::url;
use crate::pages::widgets::{badge, card, shorten, stat, table, time, topic_link};
use crate::scan::Found;

/// The characters of a key or value in a row, and on a record's page.
const PREVIEW_LENGTH: usize = 240;
const DETAIL_LENGTH: usize = 50_000;

/// Returns text as it is, and other bytes in hexadecimal.
fn readable(data: &[u8], length: usize) -> (String, bool) {
    match str::from_utf8(data)
        .ok()
        .filter(|it| !it.contains(|it: char| it.is_control() && !it.is_whitespace()))
    {
        Some(text) => (shorten(text, length), false),
        None => (
            shorten(
                &data
                    .iter()
                    .take(length / 3 + 1)
                    .map(|it| format!("{it:02x} "))
                    .collect::<String>(),
                length,
            ),
            true,
        ),
    }
}

pub(in crate::pages) fn preview(data: Option<&[u8]>) -> Markup {
    html! {
        @match data.map(|it| readable(it, PREVIEW_LENGTH)) {
            None => span.muted { "null" },
            Some((text, is_binary)) => { @if is_binary { (badge("plain", "hex")) " " } code.data { (text) } },
        }
    }
}

pub(in crate::pages) fn link(record: &ConsumedRecord) -> Markup {
    let (partition, offset) = (record.partition.to_string(), record.offset.to_string());
    let fields = [
        ("topic", &*record.topic),
        ("partition", &partition),
        ("offset", &offset),
        // This tells the record from one at the same offset of a re-created topic.
        ("timestamp", &record.timestamp.to_string()),
    ];
    html! { a href=(url("/ui/record", &fields)) { (offset) } }
}

fn schema(found: &Found, part: Part) -> Markup {
    html! {
        @match &found.schemas[part as usize] {
            Some(Ok(id)) => { (badge("info", &format!("schema {id}"))) " " },
            Some(Err(_)) => { (badge("warn", "not decoded")) " " },
            None => {},
        }
    }
}

pub(super) fn row(found: &Found) -> Markup {
    let record = &found.record;
    html! {
        tr {
            td.number { (record.partition) }
            td.number { (link(record)) }
            td.time { (time(record.timestamp)) }
            td.key { (schema(found, Part::Key)) (preview(Part::Key.of(record))) }
            td.value { (schema(found, Part::Value)) (preview(Part::Value.of(record))) }
        }
    }
}

pub(super) fn details(found: &Found) -> Markup {
    let record = &found.record;
    let (partition, offset) = (record.partition.to_string(), record.offset.to_string());
    let fields = [
        ("topic", &*record.topic),
        ("partition", &partition),
        ("from", &offset),
        ("uncommitted", "true"),
        ("one", "true"),
    ];
    let whole = &url("/ui/export", &fields);
    let part = |part: Part| {
        html! {
            p { (schema(found, part)) @if let Some(Err(cause)) = &found.schemas[part as usize] { span.muted { (cause) } } }
            @match part.of(record).map(|it| readable(it, DETAIL_LENGTH)) {
                None => p.muted { "null" },
                Some((text, is_binary)) => {
                    @if is_binary { p.muted { "Not text, so it is shown in hexadecimal." } }
                    @if text.chars().count() > DETAIL_LENGTH { p.muted { "This is only the start. " a href=(whole) download { "Download the whole record" } } }
                    // A line break right after the tag would be dropped.
                    pre { "\n" (json::indent(&text).unwrap_or(text)) }
                },
            }
        }
    };
    let headers = html! { @for (name, value) in &record.headers { tr { td.key { (preview(Some(name))) } td.value { (preview(value.as_deref())) } } } };
    html! {
        dl.stats {
            (stat("Topic", topic_link(&record.topic)))
            (stat("Partition", record.partition))
            (stat("Offset", record.offset))
            (stat("Time (UTC)", html! { small { (time(record.timestamp)) } }))
        }
        (card("Key", &part(Part::Key)))
        (card("Value", &part(Part::Value)))
        @if !record.headers.is_empty() { (card("Headers", &table(&["Name", "Value"], &headers))) }
    }
}
