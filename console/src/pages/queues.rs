//! A share group's dead letters, and their redrive.

use std::collections::BTreeSet;

use diagnostics::text::pluralize;
use maud::{Markup, html};
use records::redrive::{self, Options, Summary, header};

use super::widgets::{
    action_button, ask, empty, is_confirmed, problem, shorten, table, time, topic_link,
};
use super::{Outcome, records as record_pages};
use crate::context::Context;
use crate::problem::{Problem, Result};

const SHOWN: usize = 10;
/// The most records that one redrive sends.
const REDRIVE_MAX: usize = 10_000;

/// Returns `None` if the group has none, or the user may not see its settings.
pub(super) async fn dead_letter_topic(ctx: &Context, group: &str) -> Option<String> {
    let mut settings = ctx.admin().group_overrides(group).await.ok()?;
    settings.remove("errors.deadletterqueue.topic.name").filter(|it| !it.is_empty())
}

pub(super) async fn section(
    ctx: &Context,
    group: &str,
    topics: &BTreeSet<&str>,
    pending: u64,
) -> Markup {
    let Some(topic) = dead_letter_topic(ctx, group).await else {
        let advice = "Failed records are discarded. Set `errors.deadletterqueue.topic.name` with `klamm group alter` to keep them.";
        return html! { section.card { h2 { "Dead letters" } (empty("No dead-letter topic that you may see", advice)) } };
    };
    let letters = record_pages::newest(ctx, &topic, SHOWN).await.map(|(found, _)| found);
    let rows = html! {
        @for letter in letters.iter().flatten().map(|it| &it.record) {
            @let field = |name| shorten(&header::<String>(letter, name).unwrap_or_default(), 200);
            tr {
                td.number { (record_pages::link(letter)) }
                td.time { (time(letter.timestamp)) }
                td.name { (field("topic")) "-" (field("partition")) " at " (field("offset")) }
                td.number { (field("delivery.count")) }
                td { (field("message")) }
                td.value { (record_pages::preview(letter.value.as_deref())) }
            }
        }
    };
    html! {
        section.card {
            div.status {
                h2 { "Newest dead letters in " (topic_link(&topic)) }
                @for source in topics.iter().filter(|it| **it != topic) {
                    (action_button(ctx, &format!("Redrive to {source}"), "small", "group/redrive", &[("from", &topic), ("to", source)]))
                }
            }
            @if pending > 0 { p.notice.warn { (pending) " more are waiting to be written. The overview says if that fails." } }
            @match &letters {
                Err(cause) => (problem(cause)),
                Ok(found) if found.is_empty() => (empty("No dead letters", "Rejected records, and those without attempts left, appear here.")),
                Ok(_) => (table(&["#Offset", "Time (UTC)", "Original", "#Attempts", "Cause", "Value"], &rows)),
            }
        }
    }
}

pub(crate) async fn redrive(ctx: &Context) -> Result<Outcome> {
    let (request, dry_run) = (&ctx.request, !is_confirmed(ctx));
    let options = Options {
        dead_letter_topic: request.required("from")?.to_owned(),
        topic: request.required("to")?.to_owned(),
        count: Some(request.number("count")?.unwrap_or(REDRIVE_MAX).clamp(1, REDRIVE_MAX)),
        skip_missing: dry_run || request.flag("skip-missing"),
        dry_run,
    };
    let _turn = if dry_run { None } else { Some(ctx.console.redrives.acquire().await) };
    let mut summary = Summary::default();
    redrive::run(ctx.session.new_cluster(), &options, &mut summary).await.map_err(|error| {
        let repeated = summary
            .may_repeat
            .then(|| "the next redrive repeats the last records that were sent".to_owned());
        Problem { hint: repeated, ..error.into() }
    })?;
    let sent = pluralize(summary.sent, "record");
    if !dry_run {
        return Ok(Outcome::done(format!("Sent {sent} to {}", options.topic)));
    } else if summary.sent + summary.missing == 0 {
        return Ok(Outcome::done(format!(
            "Every dead letter of {} has been sent back already",
            options.topic
        )));
    }
    let consequence = html! {
        p { "This appends " strong { (sent) } " to " strong { (options.topic) } ". Every group that reads that topic gets them again." }
        @if summary.missing > 0 { p { (pluralize(summary.missing, "dead letter")) " will be skipped for good, because the original is gone." } }
        @if summary.sent == REDRIVE_MAX { p.muted { "That is the most for one redrive. Repeat it for the rest." } }
    };
    let extra = [
        ("count", &*summary.sent.to_string()),
        ("skip-missing", if summary.missing > 0 { "true" } else { "false" }),
    ];
    Ok(ask(ctx, "Send the dead letters back?", &consequence, "Send them back", &extra))
}
