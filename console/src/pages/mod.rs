//! The HTML pages. `maud` escapes every value, and no page has an inline script or style.
//!
//! A page marks the parts that change with `data-live`. The browser fetches the same URL again, and
//! replaces them. A form with `data-action` is posted by a script, which gets an [`Outcome`].

pub(crate) mod access;
pub(crate) mod brokers;
mod chart;
pub(crate) mod connectors;
mod declared;
pub(crate) mod deleted_topics;
pub(crate) mod flow;
pub(crate) mod groups;
pub(crate) mod mirrors;
pub(crate) mod overview;
pub(crate) mod queues;
pub(crate) mod records;
pub(crate) mod schemas;
pub(crate) mod settings;
pub(crate) mod topics;
pub(crate) mod transactions;
pub(crate) mod widgets;

use hyper::StatusCode;
use maud::{DOCTYPE, Html, html};
use serde_json::json;

use crate::context::Context;
use crate::http::{self, Response, local};
use crate::problem::Problem;

/// The sections of the navigation: each page's name and title.
const NAVIGATION: [(&str, &[(&str, &str)]); 3] = [
    (
        "Cluster",
        &[
            ("overview", "Overview"),
            ("brokers", "Brokers"),
            ("flow", "Flow"),
            ("connectors", "Connectors"),
            ("mirrors", "Mirrors"),
        ],
    ),
    (
        "Data",
        &[
            ("topics", "Topics"),
            ("groups", "Groups and queues"),
            ("schemas", "Schemas"),
            ("transactions", "Transactions"),
        ],
    ),
    ("Access", &[("users", "Users"), ("acls", "ACLs"), ("quotas", "Quotas")]),
];

pub(crate) struct Page {
    /// The name of the page in the navigation that this one is, or belongs to.
    section: &'static str,
    title: String,
    /// The buttons beside the title.
    actions: Html,
    content: Html,
}

impl Page {
    fn new(section: &'static str, title: impl Into<String>, content: Html) -> Self {
        Self { section, title: title.into(), actions: html! {}, content }
    }

    fn with_actions(self, actions: Html) -> Self {
        Self { actions, ..self }
    }
}

/// The result of an action.
pub(crate) enum Outcome {
    /// It was done. The browser shows the message on the page `next`, or on the current one.
    Done { message: String, next: Option<String> },
    /// It was done. The browser shows the message, and leaves the page as it is.
    Notice(String),
    /// Nothing was changed. The browser shows this question in a dialog.
    Ask(Html),
    /// Nothing was changed. The browser shows this in the form.
    Report(Html),
}

impl Outcome {
    fn done(message: impl Into<String>) -> Self {
        Self::Done { message: message.into(), next: None }
    }

    pub(crate) fn into_response(self) -> Response {
        let body = match self {
            Self::Done { message, next } => json!({ "done": message, "next": next }),
            Self::Notice(message) => json!({ "notice": message }),
            Self::Ask(question) => json!({ "ask": question.into_string() }),
            Self::Report(report) => json!({ "report": report.into_string() }),
        };
        http::json(StatusCode::OK, &body)
    }
}

fn document(title: &str, body: &Html) -> Html {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) " · Klamm" }
                link rel="icon" href=(local("/assets/logo.svg"));
                link rel="stylesheet" href=(local("/assets/console.css"));
                script type="module" src=(local("/assets/console.mjs")) blocking="render" {}
            }
            body { (body) }
        }
    }
}

fn brand() -> Html {
    html! { a.brand href=(local("/")) { img src=(local("/assets/logo.svg")) alt="" width="26" height="26"; "Klamm" } }
}

/// A page without the navigation.
pub(crate) fn bare(title: &str, content: &Html) -> Html {
    document(
        title,
        &html! { main.bare id="main" { (brand()) div.card { h1 { (title) } (content) } } },
    )
}

pub(crate) fn render(ctx: &Context, status: StatusCode, page: &Page) -> Response {
    let mut entries = NAVIGATION.iter().flat_map(|(_, entries)| *entries);
    let parent = entries.find(|(name, title)| *name == page.section && *title != page.title);
    let cluster = cluster_name(ctx);
    let body = html! {
        a.skip href="#main" { "Skip to the content" }
        header.sidebar {
            (brand())
            p.cluster { span.unseen { "Cluster " } (cluster) }
            nav aria-label="Pages" {
                @for (heading, entries) in NAVIGATION {
                    p.heading { (heading) }
                    @for (name, title) in entries {
                        a href={ (local("/ui/")) (name) } aria-current=[(*name == page.section).then_some("page")] { (title) }
                    }
                }
            }
            (account(ctx))
        }
        main id="main" {
            p.notice.bad id="offline" role="alert" hidden {}
            div.title {
                div {
                    @if let Some((name, title)) = parent { a.parent href={ (local("/ui/")) (name) } { (title) } }
                    h1 { (page.title) }
                }
                div.actions { (page.actions) }
            }
            (page.content)
            dialog id="question" aria-label="Confirmation" {}
            div id="toast" role="status" {}
        }
    };
    http::html(status, document(&format!("{} · {cluster}", page.title), &body))
}

fn cluster_name(ctx: &Context) -> String {
    let environment = &ctx.console.environment;
    let declared = || {
        Some(environment.resources().iter().find(|it| it.kind() == crds::Kind::Cluster)?.key().name)
    };
    let address = || environment.target().bootstrap.first().cloned();
    ctx.console.options.cluster_name.clone().or_else(declared).or_else(address).unwrap_or_default()
}

fn account(ctx: &Context) -> Html {
    html! {
        div.account {
            @if ctx.session.is_open() {
                p.open { strong { "Open console. " } "The cluster has no login, so anyone who reaches this address has these rights." }
            }
            @if ctx.console.options.is_read_only { p { (widgets::badge("info", "Read-only")) } }
            @if let Some(user) = ctx.session.display_name() {
                form method="post" action=(local("/logout")) { span.user { (user) } button.small { "Log out" } }
            }
            button.small id="theme" type="button" { "Light or dark" }
        }
    }
}

pub(crate) fn error(ctx: Option<&Context>, problem: &Problem) -> Response {
    let is_outage = problem.status == StatusCode::SERVICE_UNAVAILABLE;
    let title = match problem.status {
        StatusCode::FORBIDDEN => "Not allowed",
        StatusCode::NOT_FOUND => "Not found",
        StatusCode::NOT_IMPLEMENTED => "Not available",
        _ if is_outage => "The cluster does not respond",
        _ => "This did not work",
    };
    let content = html! {
        div id="problem" data-retry[is_outage] {
            (widgets::problem(problem))
            @if is_outage { p.muted { "This page continues by itself when the cluster is back." } }
        }
    };
    let Some(ctx) = ctx else { return http::html(problem.status, bare(title, &content)) };
    let names = NAVIGATION.iter().flat_map(|(_, entries)| *entries).map(|(name, _)| *name);
    let section =
        names.into_iter().find(|it| it.starts_with(ctx.request.path.trim_start_matches("/ui/")));
    render(ctx, problem.status, &Page::new(section.unwrap_or_default(), title, content))
}
