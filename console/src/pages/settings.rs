//! Shows and changes the settings of a topic or broker.

use std::collections::BTreeMap;

use client::admin::{ConfigEntry, ConfigResource, ConfigSource};
use diagnostics::text::pluralize;
use maud::{Html, html};
use records::units;

use super::Outcome;
use super::topics::topic_ids;
use super::widgets::{action_button, ask, dialog, hidden, is_confirmed, pin, table, with_code};
use crate::context::Context;
use crate::problem::{Problem, Result};

/// Parts of the names of the settings with which a topic can lose records.
const DELETING: [&str; 4] = ["cleanup.policy", "retention.", "compaction.lag", "remote."];

type Changes = BTreeMap<String, Option<String>>;

/// How to change settings: the action, and the field that names their topic or broker.
pub(super) type Editor<'a> = (&'a str, (&'a str, &'a str));

fn shown_value(entry: &ConfigEntry) -> String {
    match &entry.value {
        _ if entry.is_sensitive => "hidden".to_owned(),
        value => units::show_setting(&entry.name, value.as_deref().unwrap_or_default()),
    }
}

/// The value that applies if the setting is not set at `level`.
fn inherited(entry: &ConfigEntry, level: Option<ConfigSource>) -> String {
    match entry.synonyms.iter().find(|it| Some(it.source) > level) {
        Some(it) => {
            format!("the default, {} ({})", units::show_setting(&it.name, &it.value), it.name)
        }
        // This default comes from a setting in hours, and brokers omit synonyms with another unit.
        None if ["retention.ms", "log.retention.ms"].contains(&&*entry.name) => {
            "the default (log.retention.hours, which is 7 d unless the brokers set it)".to_owned()
        }
        None => "the default".to_owned(),
    }
}

pub(super) fn list(ctx: &Context, entries: &[&ConfigEntry], editor: Option<Editor<'_>>) -> Html {
    let rows = html! { @for entry in entries { tr {
        td { code { (entry.name) } }
        td { code title=[&entry.value] { (shown_value(entry)) } }
        td.muted { @if entry.is_mirrored { "mirror" } @else { (entry.source) } }
        td.number {
            @if let Some((action, identity)) = editor && !entry.is_read_only && !entry.is_sensitive {
                (action_button(ctx, "Edit", "small", action, &[identity, ("edit", &entry.name)]))
            }
        }
    } } };
    table(&["Setting", "Value", "Set by", ""], &rows)
}

/// Reads the fields `key` and `value`, or `key=value` lines in `settings`. An empty value resets a setting.
pub(super) fn changes(ctx: &Context) -> Result<Changes> {
    let request = &ctx.request;
    let mut pairs = Vec::from_iter(request.optional("key").map(|key| (key, request.text("value"))));
    for line in request.text("settings").split(['\r', '\n']).filter(|it| !it.trim().is_empty()) {
        pairs.push(
            line.split_once('=')
                .ok_or_else(|| Problem::invalid(format_args!("{line:?} is not KEY=VALUE")))?,
        );
    }
    let parse = |(key, value): (&str, &str)| {
        let value = Some(value.trim())
            .filter(|it| !it.is_empty())
            .map(|it| units::parse_setting(key.trim(), it));
        Ok((key.trim().to_owned(), value.transpose().map_err(Problem::invalid)?))
    };
    pairs.into_iter().map(parse).collect()
}

/// Opens the form for a setting, or applies it.
pub(crate) async fn configure(ctx: &Context) -> Result<Outcome> {
    let (request, admin) = (&ctx.request, ctx.admin());
    let mut resource = match request.number("broker")? {
        Some(id) => ConfigResource::Broker(Some(id)),
        None => ConfigResource::Topic(request.required("name")?.to_owned()),
    };
    let current = admin.describe_configs(&resource, true).await?;
    if let Some(key) = request.optional("edit") {
        return Ok(form(
            ctx,
            current.get(key).ok_or_else(|| Problem::not_found("there is no such setting"))?,
        ));
    }
    let changes = changes(ctx)?;
    let id = match &resource {
        ConfigResource::Topic(name) => topic_ids(ctx, [name]).await?,
        _ => String::new(),
    };
    let pinned = pin(ctx, "the topic", &id)?;
    let is_topic = matches!(resource, ConfigResource::Topic(_));
    if request.flag("all")? && !is_topic {
        resource = ConfigResource::Broker(None);
    }
    let may_delete = changes.keys().any(|key| DELETING.iter().any(|part| key.contains(part)));
    let must_ask = !is_confirmed(ctx) && (may_delete || !is_topic);
    admin.alter_configs(&resource, &changes, must_ask).await?;
    if !must_ask {
        return Ok(Outcome::done(format!("Changed {}", pluralize(changes.len(), "setting"))));
    }
    let level = match resource {
        ConfigResource::Broker(Some(_)) => ConfigSource::Broker,
        ConfigResource::Broker(None) => ConfigSource::AllBrokers,
        _ => ConfigSource::Topic,
    };
    let rows = html! { @for (key, value) in &changes { tr {
        td { code { (key) } }
        td { @if let Some(entry) = current.get(key) { @if entry.value.is_some() || entry.is_sensitive { (shown_value(entry)) } @else { (inherited(entry, None)) } } }
        td { strong { @if let Some(value) = value { (units::show_setting(key, value)) } @else if let Some(entry) = current.get(key) { (inherited(entry, Some(level))) } } }
    } } };
    let consequence = html! {
        p { "This changes " strong.name { (resource) } "." @if may_delete { " Records that the new settings do not keep are deleted for good." } }
        (table(&["Setting", "Now", "New"], &rows))
    };
    Ok(ask(ctx, "Change the settings?", &consequence, "Change the settings", &[pinned]))
}

fn form(ctx: &Context, entry: &ConfigEntry) -> Outcome {
    let request = &ctx.request;
    let units = units::unit_names(&entry.name);
    let fields = html! {
        (hidden(&[("name", request.text("name")), ("broker", request.text("broker")), ("key", &entry.name)]))
        @if let Some(text) = &entry.documentation { p.muted { (with_code(text)) } }
        p { "It is now " code { (shown_value(entry)) } "." }
        label { "New value" input.code name="value" value=(shown_value(entry)) autocomplete="off"; }
        p.muted { @if !units.is_empty() { "Units: " (units) ". " } "An empty value restores the default." }
        @if request.optional("broker").is_some() {
            label.check { input type="checkbox" name="all" checked[entry.source != ConfigSource::Broker]; "For all brokers that have no value of their own" }
        }
    };
    dialog(ctx, &entry.name, &fields, &html! { button.primary { "Change" } })
}
