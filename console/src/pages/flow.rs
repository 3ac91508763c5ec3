//! Where records go: from mirrors and connectors to topics, to groups, queues and connectors, and to dead-letter topics.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use client::admin::mirrors::DescribedMirror;
use diagnostics::facts::{Facts, OffsetFacts, rows};
use futures_util::future::join_all;
use maud::{Html, html};

use super::connectors::{self, Connector};
use super::widgets::{
    count_or_unknown, empty, is_searched, missing_groups, paginate, rate, search, shorten, stored,
};
use super::{Page, groups, mirrors, queues};
use crate::context::Context;
use crate::http::{local, url};
use crate::problem::{Problem, Result};

const GROUPS_PER_TOPIC: usize = 4;
/// A group counts as behind only once it had time to commit.
const COMMITS_SEEN_AFTER_MS: i64 = 10_000;
const BEHIND_SECONDS: f64 = 30.0;

/// The offsets of each group in one topic.
type Readers<'a> = BTreeMap<&'a str, Vec<&'a OffsetFacts>>;

/// What the page leaves out, and why.
type Missing = BTreeMap<&'static str, Problem>;

struct Flow<'a> {
    facts: &'a Facts,
    mirrors: Vec<DescribedMirror>,
    connectors: &'a [Connector],
    readers: BTreeMap<&'a str, Readers<'a>>,
    /// By group.
    dead_letters: BTreeMap<&'a str, String>,
}

pub(crate) async fn page(ctx: &Context) -> Result<Page> {
    let facts = &*ctx.session.samples.current(ctx.admin()).await?;
    let mut readers = BTreeMap::<&str, Readers<'_>>::new();
    for (id, group) in
        facts.groups.iter().filter(|(id, _)| !id.starts_with(wire::queue::REDRIVE_PREFIX))
    {
        for offset in &group.offsets {
            readers.entry(&offset.topic).or_default().entry(id).or_default().push(offset);
        }
    }
    let mut missing = Missing::new();
    let dead_letters = dead_letter_topics(ctx, facts, &mut missing).await;
    let mut topics = rows::topics(facts);
    topics.retain(|it| {
        let groups = readers.get(&*it.name);
        (groups.is_some() || !dead_letters.values().any(|name| *name == it.name))
            && (is_searched(ctx, &it.name)
                || groups.is_some_and(|it| it.keys().any(|id| is_searched(ctx, id))))
    });
    topics.sort_by_key(|it| Reverse((it.lag, readers.contains_key(&*it.name))));
    let connectors = connectors::find(ctx, facts).await;
    let mirrors = mirrors::describe(ctx).await.unwrap_or_else(|problem| {
        missing.insert("Mirrors", problem);
        Vec::new()
    });
    let flow = Flow { facts, mirrors, connectors: &connectors.found, readers, dead_letters };
    let (shown, links) = paginate(ctx, &topics);
    let content = html! {
        (search(ctx, "Filter by topic or group"))
        div.card id="flow" data-live {
            (missing_groups(facts)) (connectors.notices())
            @for (what, problem) in &missing {
                @if problem.is_withheld() { p.muted { (what) " that you may not see are left out." } }
                @else { p.notice.warn { (what) " could not be read: " (problem.message) } }
            }
            @if shown.is_empty() { (empty("Nothing to draw", "Topics appear here with the groups that read them.")) }
            @else { p.muted { "Topics with what feeds and reads them, the worst lag first." } }
            @for topic in shown {
                div.flow {
                    div.chain {
                        div.nodes { (flow.sources(&topic.name)) }
                        @let detail = format!("topic · {} in · {}", rate(topic.records_in_per_second), stored(facts, topic.bytes));
                        (node(&url("/ui/topic", &[("name", &topic.name)]), &topic.name, &detail, false))
                    }
                    div.nodes { (flow.groups(ctx, &topic.name)) }
                }
            }
            (links)
        }
    };
    Ok(Page::new("flow", "Flow", content))
}

/// Returns each queue's dead-letter topic.
async fn dead_letter_topics<'a>(
    ctx: &Context,
    facts: &'a Facts,
    missing: &mut Missing,
) -> BTreeMap<&'a str, String> {
    let queues = facts.groups.iter().filter(|(_, it)| it.kind == "share");
    let requests = queues.map(async |(id, _)| (id, queues::dead_letter_topic(ctx, id).await));
    let mut topics = BTreeMap::new();
    for (id, result) in join_all(requests).await {
        match result {
            Ok(topic) => topics.extend(topic.map(|topic| (id.as_str(), topic))),
            Err(problem) => _ = missing.insert("Dead-letter topics", problem),
        }
    }
    topics
}

fn node(link: &str, name: &str, detail: &str, is_behind: bool) -> Html {
    html! { a.node.behind[is_behind] href=(link) { strong.name { (shorten(name, 255)) } span.muted { (detail) } } }
}

impl Flow<'_> {
    fn sources(&self, topic: &str) -> Html {
        html! {
            @for mirror in self.mirrors.iter().filter(|it| it.topics.iter().any(|it| *it.name == *topic)) {
                @let lag = count_or_unknown(Some(mirror.lag_records).filter(|it| *it >= 0));
                (node(&local("/ui/mirrors"), &mirror.name, &format!("mirror · {} · lag {lag}", mirror.state), !mirror.problems.is_empty()))
            }
            @for it in self.connectors.iter().filter(|it| it.group.is_none() && it.topics.contains(topic)) {
                (node(&url("/ui/connectors", &[("q", &it.name)]), &it.name, &it.summary(), it.has_failed()))
            }
        }
    }

    fn groups(&self, ctx: &Context, topic: &str) -> Html {
        let readers = self.readers.get(topic).into_iter().flatten();
        let mut readers: Vec<_> = readers
            .map(|(id, offsets)| (*id, offsets, groups::lag(self.facts, offsets.iter().copied())))
            .collect();
        readers.sort_by_key(|(id, _, lag)| Reverse((is_searched(ctx, id), *lag)));
        html! {
            @for (id, offsets, lag) in readers.iter().take(GROUPS_PER_TOPIC) { div.chain { (self.group(id, offsets, *lag)) } }
            @if readers.len() > GROUPS_PER_TOPIC {
                a href=(url("/ui/groups", &[("q", topic), ("sort", "Lag")])) { (readers.len() - GROUPS_PER_TOPIC) " more groups" }
            }
        }
    }

    fn group(&self, id: &str, offsets: &[&OffsetFacts], lag: Option<i64>) -> Html {
        let facts = self.facts;
        let per_second = facts
            .per_second(offsets.iter().filter_map(|it| it.consumed).reduce(i64::saturating_add));
        let is_behind = facts.watched_ms >= COMMITS_SEEN_AFTER_MS
            && lag
                .zip(per_second)
                .is_some_and(|(lag, it)| lag as f64 > BEHIND_SECONDS * it.max(0.0));
        let kind = if facts.groups[id].kind == "share" { "queue" } else { "group" };
        let sink = self.connectors.iter().find(|it| it.group.as_deref() == Some(id));
        let activity =
            sink.map_or_else(|| format!("{kind} · {}", rate(per_second)), Connector::summary);
        let detail = format!("{activity} · lag {}", count_or_unknown(lag));
        html! {
            (node(&url("/ui/group", &[("id", id)]), id, &detail, is_behind || sink.is_some_and(Connector::has_failed)))
            @if let Some((name, topic)) = self.dead_letters.get(id).and_then(|name| facts.topics.get_key_value(name)) {
                @let written: Option<i64> = topic.partitions.values().map(|it| it.end).sum();
                (node(&url("/ui/records", &[("topic", name)]), name, &format!("dead letters · {} written", count_or_unknown(written)), written > Some(0)))
            }
        }
    }
}
