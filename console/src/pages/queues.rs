//! A share group's jobs, its dead letters, and their redrive.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use client::admin::ShareOffset;
use client::{ConsumedRecord, TopicPartition};
use diagnostics::facts::queues::by_topic;
use diagnostics::text::pluralize;
use maud::{Html, html};
use records::dead_letter::header;
use records::reader::{Found, Order, Query, Step};
use records::redrive::{self, LetterState, Options, Progress, Summary};

use super::widgets::{
    UNKNOWN, action_button, ask, badge, card, count, empty, is_confirmed, problem, shorten, table,
    time, topic_link, with_code,
};
use super::{Outcome, records as record_pages};
use crate::context::Context;
use crate::problem::{Problem, Result};
use crate::reading;

const SHOWN: usize = 10;
/// The most records that one redrive sends.
const REDRIVE_MAX: usize = 10_000;

/// Returns `None` if the group has none.
pub(super) async fn dead_letter_topic(ctx: &Context, group: &str) -> Result<Option<String>> {
    let mut settings = ctx.admin().group_overrides(group).await?;
    Ok(settings.remove("errors.deadletterqueue.topic.name").filter(|it| !it.is_empty()))
}

pub(super) fn jobs(offsets: &BTreeMap<TopicPartition, ShareOffset>) -> Html {
    let topics = by_topic(offsets);
    if topics.is_empty() {
        let advice = "By default, it skips the jobs that are sent before its first worker. Name its topics in `spec.queue.topics`, or with `klamm group create-queue`.";
        return card("Jobs", &empty("The queue has no start offsets", advice));
    }
    let obstacles =
        topics.iter().filter_map(|(topic, jobs)| Some(jobs.as_ref()?.obstacles(topic))).flatten();
    let rows = html! {
        @for (topic, jobs) in &topics {
            tr {
                td { (topic_link(topic)) }
                @if let Some(it) = jobs {
                    @for number in [it.ready, it.running, it.waiting, it.accepted, it.dead, it.discarded, it.expired] { td.number { (count(number)) } }
                } @else {
                    td.muted colspan="7" { "Unknown: a leader has not counted them" }
                }
            }
        }
    };
    let content = html! {
        @for it in obstacles { p.notice.warn { (with_code(&it.to_string())) } }
        (table(&["Topic", "#Ready", "#Running", "#Waiting", "#Accepted", "#Dead", "#Discarded", "#Expired"], &rows))
    };
    card("Jobs", &content)
}

/// The progress of the letters' redrives by source topic, as far as the user may read it.
async fn progress(ctx: &Context, topic: &str, letters: &[Found]) -> BTreeMap<String, Progress> {
    let sources: BTreeSet<String> =
        letters.iter().filter_map(|it| header(&it.record, "topic")).collect();
    let mut known = BTreeMap::new();
    for source in sources {
        if let Ok(progress) = Progress::load(ctx.admin(), topic, &source).await {
            known.insert(source, progress);
        }
    }
    known
}

fn redrive_state(progress: &BTreeMap<String, Progress>, letter: &ConsumedRecord) -> Html {
    let progress = header::<String>(letter, "topic").and_then(|it| progress.get(&it));
    match progress.map(|it| it.state(letter.partition, letter.offset)) {
        None => html! { (UNKNOWN) },
        Some(LetterState::Pending) => badge("warn", "Pending"),
        Some(LetterState::Sent(topic)) => {
            badge("good", &format!("Redriven to {}", shorten(topic, 60)))
        }
        Some(LetterState::Skipped) => badge("plain", "Skipped"),
    }
}

fn letters_of(group: &str) -> String {
    format!("header.__dlq.errors.group = '{}'", group.replace('\\', "\\\\").replace('\'', "\\'"))
}

/// Also returns whether the topic has older records.
async fn newest_letters(ctx: &Context, topic: &str, group: &str) -> Result<(Step, bool)> {
    let filter = records::filter::Filter::parse(&letters_of(group)).map_err(Problem::invalid)?;
    let query = Query {
        order: Order::Newest,
        filter: Some(filter),
        decodes: [true; 2],
        may_skip: true,
        ..Query::default()
    };
    let mut reader = reading::open(ctx, topic, query).await?;
    Ok((reader.step(SHOWN).await?, reader.can_continue()))
}

pub(super) async fn section(
    ctx: &Context,
    group: &str,
    topics: &BTreeSet<&str>,
    pending: u64,
) -> Html {
    let topic = match dead_letter_topic(ctx, group).await {
        Ok(Some(topic)) => topic,
        Ok(None) => {
            let advice = "Failed records are discarded. Set `errors.deadletterqueue.topic.name` with `klamm group alter` to keep them.";
            return card("Dead letters", &empty("No dead-letter topic", advice));
        }
        Err(cause) if cause.is_withheld() => {
            let advice =
                "To see whether it has a dead-letter topic, you need DescribeConfigs on the group.";
            return card("Dead letters", &empty("You may not see the queue's settings", advice));
        }
        Err(cause) => return card("Dead letters", &problem(&cause)),
    };
    let (letters, notices) = match newest_letters(ctx, &topic, group).await {
        Ok((step, has_older)) => (
            Ok(step.records),
            html! { (record_pages::notices(&step.gaps)) @if has_older { p.muted { "Older letters are not shown." } } },
        ),
        Err(problem) => (Err(problem), html! {}),
    };
    let progress = match &letters {
        Ok(letters) => progress(ctx, &topic, letters).await,
        Err(_) => BTreeMap::new(),
    };
    let rows = html! {
        @for letter in letters.iter().flatten().map(|it| &it.record) {
            @let field = |name| shorten(&header::<String>(letter, name).unwrap_or_default(), 200);
            tr {
                td.number { (record_pages::link(letter)) }
                td.time { (time(letter.timestamp)) }
                td.name { (field("topic")) "-" (field("partition")) " at " (field("offset")) }
                td.number { (field("delivery.count")) }
                td { (field("message")) }
                td { (redrive_state(&progress, letter)) }
                td.value.narrow { (record_pages::preview(letter.value.as_deref())) }
            }
        }
    };
    html! {
        section.card {
            div.status {
                h2 { "Newest dead letters in " (topic_link(&topic)) }
                a.button.small href=(crate::http::url("/ui/records", &[("topic", &topic), ("where", &letters_of(group))])) { "All letters" }
                @for source in topics.iter().filter(|it| **it != topic) {
                    (action_button(ctx, &format!("Redrive to {source}"), "small", "group/redrive", &[("from", &topic), ("to", source), ("group", group)]))
                }
            }
            @if pending > 0 { p.notice.warn { (pending) " more are waiting to be written. The overview says if that fails." } }
            @match &letters {
                Err(cause) => (problem(cause)),
                Ok(found) if found.is_empty() => (empty("No dead letters of this queue among the newest records", "Rejected records, and those without attempts left, appear here.")),
                Ok(_) => (table(&["#Offset", "Time", "Original", "#Attempts", "Cause", "State", "Value"], &rows)),
            }
            (notices)
        }
    }
}

pub(crate) async fn redrive(ctx: &Context) -> Result<Outcome> {
    let (request, dry_run) = (&ctx.request, !is_confirmed(ctx));
    let options = Options {
        dead_letter_topic: request.required("from")?.to_owned(),
        topic: request.required("to")?.to_owned(),
        count: Some(request.number("count")?.unwrap_or(REDRIVE_MAX).clamp(1, REDRIVE_MAX)),
        skip_missing: dry_run || request.flag("skip-missing")?,
        group: Some(request.text("group").to_owned()).filter(|it| !it.is_empty()),
        dry_run,
        ..Options::default()
    };
    let _turn = ctx.console.redrives.acquire().await;
    let mut summary = Summary::default();
    let is_stopping = Cell::new(false);
    Box::pin(redrive::run(ctx.session.new_cluster(), &options, &is_stopping, &mut summary))
        .await
        .map_err(|error| {
        let repeated = summary
            .may_repeat
            .then(|| "the next redrive repeats the last records that were sent".to_owned());
        let problem = Problem::from(error);
        Problem { hint: repeated.or(problem.hint), ..problem }
    })?;
    let sent = pluralize(summary.sent, "record");
    let has_work = summary.sent + summary.missing + summary.duplicates > 0;
    let mut gaps = summary.gaps(&options.dead_letter_topic);
    if !summary.lost.is_empty() {
        gaps.push("klamm redrive --resend-lost sends those letters again".to_owned());
    }
    if summary.failed > 0 && !(dry_run && has_work) {
        return Err(failure(&options, &summary));
    } else if !dry_run || !(has_work || gaps.is_empty()) {
        return Ok(Outcome::done(
            [vec![format!("Sent {sent} to {}", options.topic)], gaps].concat().join("; "),
        ));
    } else if !has_work {
        return Ok(Outcome::done(format!(
            "Every dead letter of {} has been sent back already",
            options.topic
        )));
    }
    let consequence = html! {
        p { "This appends " strong { (sent) } " to " strong { (options.topic) } ". Every group that reads that topic gets them again." }
        @if summary.missing > 0 { p { (pluralize(summary.missing, "dead letter")) " will be skipped for good, because the original is gone." } }
        @if summary.duplicates > 0 { p { "For " (pluralize(summary.duplicates, "dead letter")) ", another letter has sent or will send the same record." } }
        @if summary.unselected > 0 { p { "It leaves " (pluralize(summary.unselected, "dead letter")) " of other queues alone." } }
        @if summary.failed > 0 { p { (pluralize(summary.failed, "dead letter")) " cannot be sent, and will stay pending." } }
        @if summary.sent == REDRIVE_MAX { p.muted { "That is the most for one redrive. Repeat it for the rest." } }
    };
    let extra = [
        ("count", &*summary.sent.to_string()),
        ("skip-missing", if summary.missing > 0 { "true" } else { "false" }),
    ];
    Ok(ask(ctx, "Send the dead letters back?", &consequence, "Send them back", &extra))
}

/// Names the letters that a redrive could not send.
fn failure(options: &Options, summary: &Summary) -> Problem {
    let named = summary.unsent.iter().take(SHOWN).map(|it| {
        format!(
            "partition {}, offset {}: {}",
            it.letter.partition,
            it.letter.offset,
            shorten(&it.reason, 200)
        )
    });
    let message = format!(
        "sent {} to {}, and left {} pending ({})",
        pluralize(summary.sent, "record"),
        options.topic,
        pluralize(summary.failed, "dead letter"),
        named.collect::<Vec<_>>().join("; ")
    );
    Problem::invalid(message).hint("fix the cause and redrive again, or use `klamm redrive --to`")
}
