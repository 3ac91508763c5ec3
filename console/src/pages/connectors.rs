//! Finds Kafka Connect's connectors in the workers' status topics, as far as the user may read them.
//!
//! The console has no access to the workers' REST API, which would reveal the values of Secrets.

use std::collections::{BTreeMap, BTreeSet};

use client::Isolation;
use client::admin::OffsetSpec;
use diagnostics::facts::Facts;
use serde_json::Value;

use crate::context::Context;
use crate::cursor::Cursor;
use crate::problem::Result;
use crate::scan::{Mode, Scan};

const WORKER_GROUPS_MAX: usize = 10;
/// Only the end of each partition is read. Compaction keeps an ordinary status topic shorter.
const RECORDS_MAX: i64 = 20_000;

/// A connector, and the topics that it has used.
#[derive(Default)]
pub(super) struct Connector {
    pub(super) name: String,
    /// A sink's consumer group.
    pub(super) group: Option<String>,
    pub(super) topics: BTreeSet<String>,
    state: Option<String>,
    tasks: BTreeMap<String, String>,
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

pub(super) async fn find(ctx: &Context, facts: &Facts) -> Vec<Connector> {
    let groups = ctx.admin().list_groups().await.unwrap_or_default();
    let mut found = Vec::new();
    for workers in groups.iter().filter(|it| it.protocol_type == "connect").take(WORKER_GROUPS_MAX)
    {
        let mut names =
            [".", "-"].map(|separator| format!("{}{separator}status", workers.id)).into_iter();
        let Some(topic) = names.find(|it| facts.topics.contains_key(it)) else { continue };
        for (name, connector) in read(ctx, &topic).await.unwrap_or_default() {
            let mut groups =
                [format!("{}.{name}", workers.id), format!("connect-{name}")].into_iter();
            let group = groups.find(|it| facts.groups.contains_key(it));
            let group = group.or_else(|| group_of_tasks(facts, &name));
            found.extend(connector.state.is_some().then_some(Connector {
                name,
                group,
                ..connector
            }));
        }
    }
    found
}

/// Finds the group of a sink that has chosen its own, by the client ids of its tasks.
fn group_of_tasks(facts: &Facts, connector: &str) -> Option<String> {
    let prefix = format!("connector-consumer-{connector}-");
    let is_task = |id: &str| id.strip_prefix(&prefix).is_some_and(|it| it.parse::<u32>().is_ok());
    let mut groups = facts.groups.iter();
    let (id, _) = groups.find(|(_, it)| it.members.iter().any(|it| is_task(&it.client_id)))?;
    Some(id.clone())
}

async fn read(ctx: &Context, topic: &str) -> Result<BTreeMap<String, Connector>> {
    let _turn = ctx.console.scans.acquire().await;
    let mut start = Cursor::earliest(ctx.admin(), topic).await?;
    let end = start.bound(ctx.admin(), topic, OffsetSpec::Latest, Isolation::Uncommitted).await?;
    for (partition, offset) in &mut start.offsets {
        *offset = (*offset).max(end.offsets.get(partition).map_or(0, |it| it - RECORDS_MAX));
    }
    let mode = Mode { decodes: false, ..Mode::BROWSE };
    let mut scan =
        Scan::new(ctx.admin().cluster().clone(), topic, start, &ctx.request, mode)?.until(end);
    let mut connectors = BTreeMap::new();
    while !scan.is_finished() {
        for found in scan.step(1000).await? {
            let key = String::from_utf8_lossy(found.record.key.as_deref().unwrap_or_default());
            let value =
                found.record.value.as_deref().and_then(|it| serde_json::from_slice(it).ok());
            apply(&mut connectors, &key, value.as_ref());
        }
    }
    Ok(connectors)
}

/// Applies one record of a status topic. Stack traces are ignored, because they may quote a password.
fn apply(connectors: &mut BTreeMap<String, Connector>, key: &str, value: Option<&Value>) {
    let state =
        value.and_then(|it| it["state"].as_str()).map(|it| it.chars().take(16).collect::<String>());
    if let Some(name) = key.strip_prefix("status-connector-") {
        connectors.entry(name.to_owned()).or_default().state = state;
    } else if let Some((name, task)) =
        key.strip_prefix("status-task-").and_then(|it| it.rsplit_once('-'))
    {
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
