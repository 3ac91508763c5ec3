//! Subjects, their versions and the differences between them, and new versions.

use std::time::Duration;

use client::admin::protection::{Change, ObjectKind};
use client::admin::schemas::escape;
use diagnostics::names::{check_name, visible};
use maud::{Html, html};
use records::codec::{get, items, text, versions_path};
use records::json;
use serde_json::{Value, json};
use similar::{ChangeTag, TextDiff};

use super::widgets::{
    action_button, ask, badge, empty, form_button, hidden, is_confirmed, is_searched, paginate,
    search, select, stat, table,
};
use super::{Outcome, Page, declared};
use crate::context::Context;
use crate::http::{local, url};
use crate::problem::{Problem, Result};

const FORMATS: [&str; 3] = ["AVRO", "PROTOBUF", "JSON"];
/// After this long, a comparison settles for a larger difference.
const DIFF_TIMEOUT: Duration = Duration::from_millis(200);
/// The versions that have a link.
const VERSIONS_SHOWN: usize = 30;

fn subject_url(subject: &str, version: &str) -> String {
    url("/ui/schema", &[("subject", subject), ("version", version)])
}

fn format_of(schema: &Value) -> &str {
    schema["schemaType"].as_str().unwrap_or(FORMATS[0])
}

/// The text of a schema, indented if it is JSON.
fn source(schema: &Value) -> String {
    let text = text(&schema["schema"]);
    json::indent(text).unwrap_or_else(|| text.trim_end().to_owned()) + "\n"
}

pub(crate) async fn list(ctx: &Context) -> Result<Page> {
    let all = match get(ctx.admin(), "/subjects").await.map_err(Problem::from) {
        Err(problem) if problem.status == hyper::StatusCode::NOT_IMPLEMENTED => {
            let content = empty(
                "The schema registry is off",
                "Turn it on with `schemaRegistry: {}` in the Cluster's spec.",
            );
            return Ok(Page::new("schemas", "Schemas", html! { div.card { (content) } }));
        }
        all => all?,
    };
    let subjects: Vec<_> = items(&all).iter().map(text).filter(|it| is_searched(ctx, it)).collect();
    let (shown, links) = paginate(ctx, &subjects);
    let requests = shown.iter().map(async |subject| {
        get(ctx.admin(), &format!("{}/latest", versions_path(subject))).await.map_err(Problem::from)
    });
    let latest = futures_util::future::join_all(requests).await;
    let rows = html! {
        @for (subject, latest) in shown.iter().zip(&latest) {
            tr {
                td { a.name href=(subject_url(subject, "")) { (visible(subject)) } }
                @match latest {
                    Ok(latest) => {
                        td { (badge("plain", format_of(latest))) }
                        @for field in ["version", "id"] { td.number { (latest[field].to_string()) } }
                    },
                    Err(problem) => td.muted colspan="3" { "Unknown: " (problem.message) },
                }
            }
        }
    };
    let content = html! {
        (search(ctx, "Filter subjects"))
        div.card id="subjects" data-live="manual" {
            @if subjects.is_empty() {
                (empty("No subjects", "Register a schema here, with `klamm schema register`, or from a serializer."))
            } @else {
                (table(&["Subject", "Format", "#Latest version", "#Id"], &rows)) (links)
            }
        }
    };
    let subject =
        html! { label { "Subject" input name="subject" required placeholder="orders-value"; } };
    Ok(Page::new("schemas", "Schemas", content).with_actions(form_button(
        ctx,
        "Register a schema",
        "schema/register",
        "Register",
        &fields(&subject, &Value::Null),
    )))
}

fn fields(subject: &Html, latest: &Value) -> Html {
    let references =
        Some(&latest["references"]).filter(|it| !items(it).is_empty()).map(Value::to_string);
    html! {
        (subject)
        (select("Format", "format", &FORMATS, format_of(latest)))
        label { "Schema" textarea name="schema" rows="14" required spellcheck="false" { @if !latest.is_null() { (source(latest)) } } }
        label { "References, as JSON" input.code name="references" value=[references] placeholder=r#"[{"name": "a.proto", "subject": "a", "version": 1}]"#; }
        div { button.small formaction=(local("/ui/schema/check")) { "Check compatibility" } }
    }
}

pub(crate) async fn page(ctx: &Context) -> Result<Page> {
    let (request, admin, subject) = (&ctx.request, ctx.admin(), ctx.request.required("subject")?);
    let path = versions_path(subject);
    let versions: Vec<i64> =
        items(&get(admin, &path).await?).iter().filter_map(Value::as_i64).collect();
    let latest = get(admin, &format!("{path}/latest")).await?;
    let version = request.number("version")?.or(latest["version"].as_i64()).unwrap_or(1);
    let shown = get(admin, &format!("{path}/{version}")).await?;
    let other = request.number("against")?.or(versions.iter().copied().rfind(|it| *it < version));
    let other = match other {
        Some(other) => Some((other, get(admin, &format!("{path}/{other}")).await?)),
        None => None,
    };
    let config = get(admin, &format!("/config/{}?defaultToGlobal=true", escape(subject)))
        .await
        .unwrap_or_default();
    let declared = declared::owner_notice(ctx, ObjectKind::Subject, subject, true).await?;
    let content = html! {
        @if let Some(notice) = &declared { (notice) }
        dl.stats {
            (stat("Version", format!("{version} of {}", latest["version"])))
            (stat("Id", shown["id"].to_string()))
            (stat("Format", format_of(&shown)))
            (stat("Compatibility", html! { small { (config["compatibilityLevel"].as_str().unwrap_or("unknown")) } }))
        }
        nav.tabs aria-label="Versions" {
            @for it in versions.iter().rev().take(VERSIONS_SHOWN) {
                a href=(subject_url(subject, &it.to_string())) aria-current=[(*it == version).then_some("page")] { "Version " (it) }
            }
        }
        section.card {
            @if let Some((number, other)) = &other {
                form.status action=(local("/ui/schema")) {
                    h2 { "Changes from version " (number) }
                    (hidden(&[("subject", subject), ("version", &version.to_string())]))
                    select name="against" aria-label="Version to compare with" {
                        @for it in versions.iter().rev().filter(|it| **it != version) { option value=(it) selected[it == number] { "Version " (it) } }
                    }
                    button.small { "Compare" }
                }
                (difference(&source(other), &source(&shown)))
            }
            div.status { h2 { "Version " (version) } (super::widgets::copy_button("the schema")) }
            pre { (source(&shown)) }
            @for reference in items(&shown["references"]) {
                p.muted { "Uses " code { (text(&reference["name"])) } " from "
                    a.name href=(subject_url(text(&reference["subject"]), &reference["version"].to_string())) { (text(&reference["subject"])) }
                }
            }
        }
    };
    let actions = html! {
        @if declared.is_none() {
            (form_button(ctx, "Add a version", "schema/register", "Register", &fields(&hidden(&[("subject", subject)]), &latest)))
            (action_button(ctx, "Delete", "risky", "schema/delete", &[("subject", subject)]))
        }
    };
    Ok(Page::new("schemas", subject, content).with_actions(actions))
}

fn difference(old: &str, new: &str) -> Html {
    const CONTEXT_LINES: usize = 4;
    let diff = TextDiff::configure().timeout(DIFF_TIMEOUT).diff_lines(old, new);
    html! {
        pre.diff {
            @for (index, hunk) in diff.grouped_ops(CONTEXT_LINES).iter().enumerate() {
                @if index > 0 { span.muted { "  …" } }
                @for change in hunk.iter().flat_map(|it| diff.iter_changes(it)) {
                    @match change.tag() {
                        ChangeTag::Equal => span { "  " (change.value()) },
                        ChangeTag::Delete => del { "- " (change.value()) },
                        ChangeTag::Insert => ins { "+ " (change.value()) },
                    }
                }
            }
        }
    }
}

fn candidate(ctx: &Context) -> Result<(&str, Value)> {
    let request = &ctx.request;
    let references = request.parse_with("references", |it| {
        serde_json::from_str::<Vec<Value>>(it).map_err(|it| it.to_string())
    })?;
    let schema = request.required("schema")?.replace("\r\n", "\n").replace('\r', "\n");
    let body = json!({ "schemaType": request.required("format")?, "schema": schema, "references": references.unwrap_or_default() });
    Ok((request.required("subject")?, body))
}

pub(crate) async fn check(ctx: &Context) -> Result<Outcome> {
    let (subject, body) = candidate(ctx)?;
    let target = format!("/compatibility{}?verbose=true", versions_path(subject));
    let verdict = ctx.admin().registry("POST", &target, &body).await?;
    Ok(Outcome::Report(html! {
        @if verdict["is_compatible"] == true {
            p.notice.good role="status" { "Compatible. This schema can be registered." }
        } @else {
            div.notice.bad role="alert" { strong { "Not compatible." } p.sentence { (text(&verdict["messages"][0])) } }
        }
    }))
}

pub(crate) async fn register(ctx: &Context) -> Result<Outcome> {
    let (subject, body) = candidate(ctx)?;
    if let Err(mistake) = check_name("subject", subject)
        && ctx.admin().current_schema(subject).await.is_err()
    {
        return Err(Problem::invalid(mistake));
    }
    let registered = ctx.admin().registry("POST", &versions_path(subject), &body).await?;
    let message =
        format!("Registered as version {} with id {}", registered["version"], registered["id"]);
    Ok(Outcome::Done { message, next: Some(subject_url(subject, "")) })
}

pub(crate) async fn delete(ctx: &Context) -> Result<Outcome> {
    let subject = ctx.request.required("subject")?;
    declared::check(ctx, ObjectKind::Subject, subject, Change::Delete).await?;
    if !is_confirmed(ctx) {
        let consequence = html! {
            p { "This soft-deletes all versions of " strong.name { (visible(subject)) } ". Existing records can still be decoded, but producers no longer find the schema." }
        };
        return Ok(ask(ctx, "Delete the subject?", &consequence, "Delete the subject", &[]));
    }
    ctx.admin().registry("DELETE", &format!("/subjects/{}", escape(subject)), &Value::Null).await?;
    Ok(Outcome::Done { message: format!("Deleted {subject}"), next: Some(local("/ui/schemas")) })
}
