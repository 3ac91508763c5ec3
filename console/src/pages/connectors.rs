//! Finds Kafka Connect's connectors in the workers' status topics, as far as the user may read them.
//!
//! The console has no access to the workers' REST API, which would reveal the values of Secrets.

use std::collections::{BTreeMap, BTreeSet};

use diagnostics::facts::Facts;
use maud::{Html, html};
use records::reader::Query;
use serde_json::Value;

use super::Page;
use super::widgets::{
    badge, count_or_unknown, empty, group_link, is_searched, paginate, search, shorten, table,
    topic_link,
};
use crate::context::Context;
use crate::problem::Result;
use crate::reading;

const CAUSE_LENGTH: usize = 500;
/// Compaction keeps an ordinary status topic much shorter than these allow.
const STEPS_MAX: usize = 20;
const RECORDS_PER_STEP: usize = 10_000;

/// A connector, and the topics that it has used.
#[derive(Default)]
pub(super) struct Connector {
    pub(super) name: String,
    /// A sink's consumer group.
    pub(super) group: Option<String>,
    pub(super) topics: BTreeSet<String>,
    state: Option<String>,
    tasks: BTreeMap<String, String>,
    /// The group of its workers.
    workers: String,
    /// Why it or its tasks have failed, by the key of their status.
    causes: BTreeMap<String, String>,
}

#[derive(Default)]
pub(super) struct Connectors {
    pub(super) found: Vec<Connector>,
    /// Why some may be missing.
    gaps: Vec<String>,
}

impl Connectors {
    pub(super) fn notices(&self) -> Html {
        html! { @for gap in &self.gaps { p.notice.warn { (gap) } } }
    }
}

impl Connector {
    pub(super) fn has_failed(&self) -> bool {
        self.state.iter().chain(self.tasks.values()).any(|it| it == "FAILED")
    }

    pub(super) fn summary(&self) -> String {
        let running = self.tasks.values().filter(|it| *it == "RUNNING").count();
        let state = if self.has_failed() {
            "failed".to_owned()
        } else {
            self.state.as_deref().unwrap_or_default().to_lowercase()
        };
        format!("{state} · {running}/{} tasks", self.tasks.len())
    }
}

pub(crate) async fn page(ctx: &Context) -> Result<Page> {
    let facts = ctx.session.samples.current(ctx.admin()).await?;
    let mut connectors = find(ctx, &facts).await;
    connectors.found.retain(|it| is_searched(ctx, &it.name));
    connectors.found.sort_by_key(|it| !it.has_failed());
    let (shown, links) = paginate(ctx, &connectors.found);
    let rows = html! { @for it in shown { tr {
        @let is_running = it.state.iter().chain(it.tasks.values()).all(|it| it == "RUNNING") && !it.tasks.is_empty();
        td { strong.name { (it.name) } @for cause in BTreeSet::from_iter(it.causes.values()).iter().take(3) { p.muted.name { (cause) } } }
        td { (badge(if it.has_failed() { "bad" } else if is_running { "good" } else { "warn" }, &it.summary())) }
        td { (group_link(&it.workers)) }
        td { @for topic in it.topics.iter().take(3) { (topic_link(topic)) " " } @if it.topics.len() > 3 { "and " (it.topics.len() - 3) " more" } }
        td.number { (count_or_unknown(it.group.as_ref().and_then(|id| super::groups::lag(&facts, &facts.groups[id].offsets)))) }
    } } };
    let content = html! {
        (search(ctx, "Filter connectors"))
        div.card id="connectors" data-live {
            (connectors.notices())
            @if shown.is_empty() {
                (empty("No connectors", "Declare a `Connect` and a `Connector` resource. To see them here, you need Describe on the workers' group and Read on their status topic."))
            } @else {
                (table(&["Connector", "State", "Workers", "Topics", "#Lag"], &rows)) (links)
                p.muted { "To pause, restart or change a connector, edit its Connector resource." }
            }
        }
    };
    Ok(Page::new("connectors", "Connectors", content))
}

pub(super) async fn find(ctx: &Context, facts: &Facts) -> Connectors {
    let mut all = Connectors::default();
    let groups = ctx.admin().list_groups().await.unwrap_or_else(|error| {
        all.gaps.push(format!("Connectors cannot be listed: {error}"));
        Vec::new()
    });
    for workers in groups.iter().filter(|it| it.protocol_type == "connect") {
        let id = &workers.id;
        let mut names = [".status", "-status", "-statuses"]
            .map(|suffix| format!("{id}{suffix}"))
            .into_iter()
            .chain((id == "connect-cluster").then(|| "connect-status".to_owned()));
        let result = match names.find(|it| facts.topics.contains_key(it)) {
            Some(topic) => {
                read(ctx, &topic, &mut all.gaps).await.map_err(|problem| problem.message)
            }
            None => Err(format!("you may see no topic {id}.status or {id}-status")),
        };
        match &result {
            Err(cause) => all.gaps.push(format!("The connectors of {id} are unknown: {cause}")),
            Ok(_) if workers.state == "Empty" => all.gaps.push(format!(
                "No worker of {id} is running, so the states of its connectors are old."
            )),
            Ok(_) => {}
        }
        for (name, connector) in result.into_iter().flatten().filter(|(_, it)| it.state.is_some()) {
            let mut groups = [format!("{id}.{name}"), format!("connect-{name}")].into_iter();
            let group = groups
                .find(|it| facts.groups.contains_key(it))
                .or_else(|| group_of_tasks(facts, &name));
            all.found.push(Connector { name, group, workers: id.clone(), ..connector });
        }
    }
    all
}

/// Finds the group of a sink that has chosen its own, by the client ids of its tasks.
fn group_of_tasks(facts: &Facts, connector: &str) -> Option<String> {
    let prefix = format!("connector-consumer-{connector}-");
    let is_task = |id: &str| id.strip_prefix(&prefix).is_some_and(|it| it.parse::<u32>().is_ok());
    let mut groups = facts.groups.iter();
    let (id, _) = groups.find(|(_, it)| it.members.iter().any(|it| is_task(&it.client_id)))?;
    Some(id.clone())
}

async fn read(
    ctx: &Context,
    topic: &str,
    gaps: &mut Vec<String>,
) -> Result<BTreeMap<String, Connector>> {
    let mut reader = reading::open(ctx, topic, Query::default()).await?;
    let mut connectors = BTreeMap::new();
    for _ in 0..STEPS_MAX {
        for found in reader.step(RECORDS_PER_STEP).await?.records {
            let key = String::from_utf8_lossy(found.record.key.as_deref().unwrap_or_default());
            let value =
                found.record.value.as_deref().and_then(|it| serde_json::from_slice(it).ok());
            apply(&mut connectors, &key, value.as_ref());
        }
    }
    if reader.remaining() > 0 {
        gaps.push(format!(
            "The end of {topic} was not read, so the states of its connectors may be old."
        ));
    }
    Ok(connectors)
}

/// The innermost cause in a stack trace. Whoever sees it could also read the status topic.
fn cause_in(trace: &str) -> Option<String> {
    let innermost = trace.lines().rev().find_map(|line| line.strip_prefix("Caused by: "));
    innermost.or(trace.lines().next()).map(|line| shorten(line, CAUSE_LENGTH))
}

/// Applies one record of a status topic.
fn apply(connectors: &mut BTreeMap<String, Connector>, key: &str, value: Option<&Value>) {
    let state =
        value.and_then(|it| it["state"].as_str()).map(|it| it.chars().take(16).collect::<String>());
    let mut set_cause = |name: &str| {
        let causes = &mut connectors.entry(name.to_owned()).or_default().causes;
        causes.remove(key);
        causes
            .extend(value.and_then(|it| Some((key.to_owned(), cause_in(it["trace"].as_str()?)?))));
    };
    if let Some(name) = key.strip_prefix("status-connector-") {
        set_cause(name);
        connectors.entry(name.to_owned()).or_default().state = state;
    } else if let Some((name, task)) =
        key.strip_prefix("status-task-").and_then(|it| it.rsplit_once('-'))
    {
        set_cause(name);
        let tasks = &mut connectors.entry(name.to_owned()).or_default().tasks;
        tasks.remove(task);
        tasks.extend(state.map(|it| (task.to_owned(), it)));
    } else if let Some((topic, name)) =
        key.strip_prefix("status-topic-").and_then(|it| it.split_once(":connector-"))
    {
        let topics = &mut connectors.entry(name.to_owned()).or_default().topics;
        topics.remove(topic);
        topics.extend(value.map(|_| topic.to_owned()));
    }
}
