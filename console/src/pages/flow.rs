//! A picture of where records go: from mirrors and connectors to topics, to groups, queues and connectors, and to dead-letter topics.

use std::collections::BTreeMap;

use diagnostics::facts::{Facts, rows};
use maud::{Markup, html};

use super::connectors::Connector;
use super::widgets::{count, empty, is_searched, rate, search, shorten};
use super::{Page, queues};
use crate::context::Context;
use crate::http::url;
use crate::problem::Result;

/// The most topics in the picture. Those with the most traffic and lag come first.
const TOPICS_MAX: usize = 30;
const GROUPS_MAX: usize = 60;
const NODE: (usize, usize) = (196, 52);
const STEP: (usize, usize) = (276, 68);
const TOP: usize = 30;
/// A group counts as behind only once it had time to commit.
const COMMITS_SEEN_AFTER_MS: i64 = 10_000;
/// Tells a source connector from a mirror, whose name has no spaces.
const CONNECTOR_PREFIX: &str = "connector ";
const LABEL_LENGTH: usize = 23;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Column {
    Sources,
    Topics,
    Groups,
    DeadLetters,
}

type Key = (Column, String);

struct Node {
    key: Key,
    detail: String,
    is_behind: bool,
}

#[derive(Default)]
struct Graph {
    /// In the order in which they are drawn within their columns.
    nodes: Vec<Node>,
    /// With the records per second, if they are known.
    edges: Vec<(Key, Key, Option<f64>)>,
}

impl Graph {
    fn add(&mut self, column: Column, name: &str, detail: String, is_behind: bool) -> Key {
        let key = (column, name.to_owned());
        if self.nodes.iter().all(|it| it.key != key) {
            self.nodes.push(Node { key: key.clone(), detail, is_behind });
        }
        key
    }
}

pub(crate) async fn page(ctx: &Context) -> Result<Page> {
    let facts = ctx.session.samples.current(ctx.admin()).await?;
    let (graph, omitted) = build(ctx, &facts).await;
    let content = html! {
        (search(ctx, "Filter by topic or group"))
        div.card id="flow" data-live {
            @if graph.nodes.is_empty() {
                (empty("Nothing to draw", "Topics appear here with the groups that read them."))
            } @else {
                (draw(&graph))
                @if omitted > 0 { p.muted { (omitted) " quieter topics are not shown. Use the filter to find them." } }
            }
        }
    };
    Ok(Page::new("flow", "Flow", content))
}

/// Also returns how many topics were left out.
async fn build(ctx: &Context, facts: &Facts) -> (Graph, usize) {
    let mut readers = BTreeMap::<&str, BTreeMap<&str, (i64, Option<i64>)>>::new();
    for (id, group) in facts.groups.iter().filter(|(id, _)| !id.starts_with("klamm-redrive:")) {
        for offset in &group.offsets {
            let (lag, consumed) = readers.entry(&offset.topic).or_default().entry(id).or_default();
            (*lag, *consumed) =
                (*lag + facts.lag(offset), offset.consumed.map(|it| it + consumed.unwrap_or(0)));
        }
    }
    let mut dead_letters = BTreeMap::new();
    for (id, _) in facts.groups.iter().filter(|(_, it)| it.kind == "share").take(GROUPS_MAX) {
        dead_letters.extend(queues::dead_letter_topic(ctx, id).await.map(|it| (id.as_str(), it)));
    }
    let all = rows::topics(facts);
    let mut topics: Vec<_> = all.iter().filter(|it| !facts.topics[&it.name].is_internal).collect();
    topics.retain(|it| {
        let groups = readers.get(&*it.name);
        (groups.is_some() || !dead_letters.values().any(|name| *name == it.name))
            && (is_searched(ctx, &it.name)
                || groups.is_some_and(|it| it.keys().any(|id| is_searched(ctx, id))))
    });
    topics.sort_by_key(|it| {
        std::cmp::Reverse((it.records_in_per_second.unwrap_or(0.0) as i64, it.lag))
    });
    let omitted = topics.drain(topics.len().min(TOPICS_MAX)..).count();
    topics.sort_by_key(|it| (!readers.contains_key(&*it.name), &it.name));
    let (mirrors, groups) =
        (super::mirrors::describe(ctx).await.unwrap_or_default(), rows::groups(facts));
    let (mut graph, connectors) = (Graph::default(), super::connectors::find(ctx, facts).await);
    for topic in topics {
        let detail = format!(
            "{} in · {}",
            rate(topic.records_in_per_second),
            super::widgets::stored(facts, topic.bytes)
        );
        let from = graph.add(Column::Topics, &topic.name, detail, false);
        for mirror in mirrors.iter().filter(|it| it.topics.iter().any(|it| *it.name == *topic.name))
        {
            let detail = format!("{} · lag {}", mirror.state, count(mirror.lag_records.max(0)));
            let key = graph.add(Column::Sources, &mirror.name, detail, !mirror.problems.is_empty());
            graph.edges.push((
                key,
                from.clone(),
                topic.records_in_per_second.filter(|_| mirror.lag_ms >= 0),
            ));
        }
        for source in
            connectors.iter().filter(|it| it.group.is_none() && it.topics.contains(&topic.name))
        {
            let key = graph.add(
                Column::Sources,
                &format!("{CONNECTOR_PREFIX}{}", source.name),
                source.summary(),
                source.has_failed(),
            );
            graph.edges.push((key, from.clone(), topic.records_in_per_second));
        }
        for (id, (_, consumed)) in readers.get(&*topic.name).into_iter().flatten() {
            let drawn = graph.nodes.iter().filter(|it| it.key.0 == Column::Groups).count();
            let Some(group) =
                groups.iter().find(|it| it.name == *id).filter(|_| drawn < GROUPS_MAX)
            else {
                continue;
            };
            let kind = if group.kind == "share" { "queue" } else { "group" };
            let is_behind = facts.watched_ms >= COMMITS_SEEN_AFTER_MS
                && group
                    .records_out_per_second
                    .is_some_and(|it| group.lag as f64 > 30.0 * it.max(0.0));
            let sink = connectors.iter().find(|it| it.group.as_deref() == Some(*id));
            let activity = sink.map_or_else(
                || format!("{kind} · {}", rate(group.records_out_per_second)),
                Connector::summary,
            );
            let is_behind = is_behind || sink.is_some_and(Connector::has_failed);
            let to = graph.add(
                Column::Groups,
                id,
                format!("{activity} · lag {}", count(group.lag)),
                is_behind,
            );
            graph.edges.push((from.clone(), to.clone(), facts.per_second(*consumed)));
            if let Some(letters) =
                dead_letters.get(id).and_then(|name| all.iter().find(|it| it.name == *name))
            {
                let total: i64 =
                    facts.topics[&letters.name].partitions.values().filter_map(|it| it.end).sum();
                let key = graph.add(
                    Column::DeadLetters,
                    &letters.name,
                    format!("{} written", count(total)),
                    total > 0,
                );
                graph.edges.push((to, key, letters.records_in_per_second));
            }
        }
    }
    (graph, omitted)
}

/// Gives each node its top left corner. A node is level with its first neighbor if there is room.
fn lay_out(graph: &Graph, columns: &[Column]) -> BTreeMap<Key, (usize, usize)> {
    let (mut places, mut free) = (BTreeMap::<Key, (usize, usize)>::new(), BTreeMap::new());
    for node in &graph.nodes {
        let neighbors = graph.edges.iter().filter_map(|(from, to, _)| {
            if *to == node.key { Some(from) } else { (*from == node.key).then_some(to) }
        });
        let level = neighbors.filter_map(|it| places.get(it)).map(|(_, y)| *y).min();
        // A topic starts below the groups of the one before, so that lines rarely cross.
        let below = free.get(&Column::Groups).copied().filter(|_| node.key.0 == Column::Topics);
        let y = free.get(&node.key.0).copied().max(level).max(below).unwrap_or(TOP);
        free.insert(node.key.0, y + STEP.1);
        places.insert(
            node.key.clone(),
            (2 + columns.iter().take_while(|it| **it != node.key.0).count() * STEP.0, y),
        );
    }
    places
}

fn draw(graph: &Graph) -> Markup {
    let titles = [
        (Column::Sources, "Mirrors and connectors"),
        (Column::Topics, "Topics"),
        (Column::Groups, "Groups and queues"),
        (Column::DeadLetters, "Dead letters"),
    ];
    let titles: Vec<_> = titles
        .into_iter()
        .filter(|(column, _)| graph.nodes.iter().any(|it| it.key.0 == *column))
        .collect();
    let places = lay_out(graph, &titles.iter().map(|(it, _)| *it).collect::<Vec<_>>());
    let (width, height) = (
        4 + (titles.len() - 1) * STEP.0 + NODE.0,
        places.values().map(|(_, y)| y + NODE.1 + 2).max().unwrap_or(0),
    );
    html! {
        svg.flow viewBox={ "0 0 " (width) " " (height) } width=(width) role="group" aria-label="Flow of records" {
            @for (index, (_, title)) in titles.iter().enumerate() { text.heading x=(2 + index * STEP.0) y="14" { (title) } }
            @for (from, to, per_second) in &graph.edges {
                @let ((x1, y1), (x2, y2)) = (places[from], places[to]);
                @let (x1, y1, y2) = (x1 + NODE.0, y1 + NODE.1 / 2, y2 + NODE.1 / 2);
                @let middle = x1.midpoint(x2);
                path.active[per_second.is_some_and(|it| it > 0.0)] d=(format!("M{x1},{y1} C{middle},{y1} {middle},{y2} {x2},{y2}")) {
                    title { (from.1) " to " (to.1) ": " (rate(*per_second)) }
                }
            }
            @for Node { key: key @ (column, name), detail, is_behind } in &graph.nodes {
                @let (x, y) = places[key];
                @let link = match column {
                    Column::Sources if name.starts_with(CONNECTOR_PREFIX) => {
                        let topic = graph.edges.iter().find(|(from, ..)| from == key).map(|(_, to, _)| to.1.as_str());
                        url("/ui/topic", &[("name", topic.unwrap_or_default())])
                    }
                    Column::Sources => "/ui/mirrors".to_owned(),
                    Column::Topics => url("/ui/topic", &[("name", name)]),
                    Column::Groups => url("/ui/group", &[("id", name)]),
                    Column::DeadLetters => url("/ui/records", &[("topic", name)]),
                };
                a.behind[*is_behind] href=(link) {
                    title { (name) }
                    rect x=(x) y=(y) width=(NODE.0) height=(NODE.1) rx="8" {}
                    text.label x=(x + 12) y=(y + 21) { (label(name.strip_prefix(CONNECTOR_PREFIX).filter(|_| *column == Column::Sources).unwrap_or(name))) }
                    text.detail x=(x + 12) y=(y + 39) { (detail) }
                }
            }
        }
    }
}

/// Shortens a name in the middle, because related names differ at their ends.
fn label(name: &str) -> String {
    let (length, head) = (name.chars().count(), LABEL_LENGTH / 3);
    if length <= LABEL_LENGTH {
        return name.to_owned();
    }
    shorten(name, head) + &name.chars().skip(length + head - LABEL_LENGTH).collect::<String>()
}
