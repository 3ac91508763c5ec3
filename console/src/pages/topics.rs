//! The list of topics, one topic, and the changes to them.

use std::collections::{BTreeMap, BTreeSet};

use client::admin::protection::{Change, ObjectKind};
use client::admin::{ConfigEntry, ConfigResource, ConfigSource, NewTopic, OffsetSpec};
use client::{Isolation, TopicMetadata, TopicPartition};
use diagnostics::facts::{Facts, rows};
use diagnostics::text::{bytes, pluralize};
use maud::{Markup, html};
use records::position::find_topic;

use super::widgets::{
    UNKNOWN, action_button, ask, badge, card, count, empty, form_button, group_link, hidden,
    is_confirmed, is_searched, paginate, problem, rate, search, size, stat, table, topic_link,
};
use super::{Outcome, Page, declared};
use crate::context::Context;
use crate::http::url;
use crate::problem::{Problem, Result};

/// Settings with which a topic can lose records.
const DELETING_SETTINGS: [&str; 5] = [
    "cleanup.policy",
    "retention.ms",
    "retention.bytes",
    "delete.retention.ms",
    "remote.storage.enable",
];

pub(crate) async fn list(ctx: &Context) -> Result<Page> {
    let facts = ctx.session.samples.current(ctx.admin()).await?;
    let mut topics = rows::topics(&facts);
    let shows_internal = ctx.request.text("q").starts_with('_');
    topics.retain(|it| {
        is_searched(ctx, &it.name) && (shows_internal || !facts.topics[&it.name].is_internal)
    });
    let (shown, links) = paginate(ctx, &topics);
    let rows = html! {
        @for topic in shown {
            tr {
                td { (topic_link(&topic.name)) }
                td { (health(topic)) }
                td.number { (size(topic.partitions)) }
                td.number { (topic.replicas / topic.partitions.max(1)) }
                td.number { (super::widgets::stored(&facts, topic.bytes)) }
                td.number { (rate(topic.records_in_per_second)) }
                td.number { (count(topic.lag)) }
                td.number { a href=(records_url(&topic.name, "")) aria-label={ "Records of " (topic.name) } { "Records" } }
            }
        }
    };
    let content = html! {
        (search(ctx, "Filter topics; _ shows internal ones"))
        div.card id="topics" data-live {
            @if !topics.is_empty() {
                (table(&["Topic", "State", "#Partitions", "#Replicas", "#On disk", "#Records in", "#Lag", ""], &rows)) (links)
            } @else if ctx.request.text("q").is_empty() {
                (empty("No topics", "Create one here or with `klamm topic create`. Topics that you may not describe are not listed."))
            } @else {
                (empty("No topic matches", "The filter is a part of the name."))
            }
        }
    };
    let fields = html! {
        label { "Name" input name="name" required maxlength="249"; }
        div.columns {
            label { "Partitions" input name="partitions" type="number" min="1" placeholder="The cluster's default"; }
            label { "Replicas" input name="replicas" type="number" min="1" placeholder="The cluster's default"; }
        }
        label { "Settings, one per line" textarea name="settings" rows="3" placeholder="retention.ms=86400000" {} }
    };
    let actions = html! {
        a.button href="/ui/topics/deleted" { "Recently deleted" }
        (form_button(ctx, "Create a topic", "topic/create", "Create", &fields))
    };
    Ok(Page::new("topics", "Topics", content).with_actions(actions))
}

fn records_url(topic: &str, partition: &str) -> String {
    url("/ui/records", &[("topic", topic), ("partition", partition)])
}

fn health(topic: &rows::TopicRow) -> Markup {
    match (topic.without_leader, topic.replicas - topic.in_sync.min(topic.replicas)) {
        (0, 0) => badge("good", "healthy"),
        (0, behind) => badge("warn", &format!("{behind} out of sync")),
        (offline, _) => badge("bad", &format!("{offline} offline")),
    }
}

pub(crate) async fn page(ctx: &Context) -> Result<Page> {
    let (name, admin) = (ctx.request.required("name")?, ctx.admin());
    let (topic, facts) =
        (find_topic(admin, name).await?, ctx.session.samples.current(admin).await?);
    let settings = admin
        .describe_configs(&ConfigResource::Topic(name.to_owned()), false)
        .await
        .map_err(Problem::from);
    let is_tiered = settings.as_ref().is_ok_and(|it| {
        it.get("remote.storage.enable").is_some_and(|it| it.value.as_deref() == Some("true"))
    });
    let declared = declared::owner_notice(ctx, ObjectKind::Topic, name, settings.is_ok()).await?;
    let (row, partitions) = (
        rows::topics(&facts).into_iter().find(|it| it.name == name),
        partitions(ctx, name, &topic, &facts, is_tiered).await,
    );
    let content = html! {
        @if let Some(notice) = &declared { (notice) }
        div.stack id="topic" data-live {
            @if let Some(row) = row {
                dl.stats {
                    (stat("State", health(&row)))
                    (stat("Partitions", size(row.partitions)))
                    (stat("On disk, all replicas", super::widgets::stored(&facts, row.bytes)))
                    (stat("Records in", rate(row.records_in_per_second)))
                    (stat("Records out", rate(row.records_out_per_second)))
                }
            }
            (card("Partitions", &partitions))
            div.columns {
                (card("Groups", &groups(name, &facts)))
                (card("Settings", &settings.as_ref().map_or_else(problem, show_settings)))
            }
        }
    };
    let identity = hidden(&[("name", name)]);
    let actions = html! {
        a.button.primary href=(records_url(name, "")) { "Records" }
        @if declared.is_none() {
            (form_button(ctx, "Change settings", "topic/configure", "Change", &html! {
                (identity)
                label { "Settings, one per line. An empty value resets a setting."
                    textarea name="settings" rows="5" required placeholder="retention.ms=86400000" {}
                }
            }))
            (form_button(ctx, "Add partitions", "topic/grow", "Add", &html! {
                (identity)
                label { "New total" input name="partitions" type="number" min=(topic.partitions.len() + 1) required; }
            }))
            (action_button(ctx, "Delete", "risky", "topic/delete", &[("name", name)]))
        }
    };
    Ok(Page::new("topics", name, content).with_actions(actions))
}

async fn partitions(
    ctx: &Context,
    name: &str,
    topic: &TopicMetadata,
    facts: &Facts,
    is_tiered: bool,
) -> Markup {
    let all: Vec<_> = topic.partitions.iter().collect();
    let (shown, links) = paginate(ctx, &all);
    let led: BTreeSet<_> = shown
        .iter()
        .filter(|(_, it)| it.leader.is_some())
        .map(|(index, _)| TopicPartition::new(name, **index))
        .collect();
    let list = async |spec| {
        ctx.admin().list_offsets(spec, &led, Isolation::Uncommitted).await.unwrap_or_default()
    };
    let (starts, ends) = (list(OffsetSpec::Earliest).await, list(OffsetSpec::Latest).await);
    let uploaded = if is_tiered { list(OffsetSpec::LatestTiered).await } else { BTreeMap::new() };
    let rows = html! {
        @for (index, partition) in shown {
            @let key = TopicPartition::new(name, **index);
            @let [start, end, uploaded] = [&starts, &ends, &uploaded].map(|it| it.get(&key).map(|it| it.offset));
            tr {
                td { a href=(records_url(name, &index.to_string())) aria-label={ "Records of partition " (index) } { (index) } }
                td { @match partition.leader { Some(id) => (id), None => (badge("bad", "none")) } }
                td { @for id in &partition.replicas {
                    @if partition.isr.contains(id) { (badge("plain", &id.to_string())) } @else { (badge("warn", &format!("{id} behind"))) } " "
                } }
                @for offset in [start, end] { td.number { (offset.map_or(UNKNOWN.to_owned(), |it| it.to_string())) } }
                td.number { (facts.partition(name, **index).map_or(UNKNOWN.to_owned(), |it| super::widgets::stored(facts, it.log_bytes()))) }
                @if is_tiered { td.number { (count(uploaded.zip(start).map_or(0, |(last, start)| (last + 1 - start).max(0)))) } }
            }
        }
    };
    let headings = [
        "Partition",
        "Leader",
        "Replicas",
        "#Start offset",
        "#End offset",
        "#Size",
        "#Offsets in the bucket",
    ];
    html! { (table(&headings[..6 + usize::from(is_tiered)], &rows)) (links) }
}

fn groups(name: &str, facts: &Facts) -> Markup {
    let lags = facts.groups.iter().filter_map(|(id, group)| {
        let lags = group.offsets.iter().filter(|it| it.topic == name).map(|it| facts.lag(it));
        Some((id, group.members.len(), lags.reduce(i64::saturating_add)?))
    });
    let lags: Vec<_> = lags.collect();
    let rows = html! { @for (id, members, lag) in &lags { tr { td { (group_link(id)) } td.number { (members) } td.number { (count(*lag)) } } } };
    if lags.is_empty() {
        empty("No group reads this topic", "A group appears after its first commit.")
    } else {
        table(&["Group", "#Members", "#Lag"], &rows)
    }
}

fn show_settings(settings: &BTreeMap<String, ConfigEntry>) -> Markup {
    let is_notable = |it: &&ConfigEntry| {
        it.source == ConfigSource::Topic
            || ["cleanup.policy", "retention.ms", "min.insync.replicas"].contains(&&*it.name)
    };
    let (notable, others): (Vec<_>, Vec<_>) = settings.values().partition(is_notable);
    let show = |entries: &[&ConfigEntry]| {
        let rows = html! { @for entry in entries { tr {
            td { code { (entry.name) } }
            td { code { (entry.value.as_deref().unwrap_or_default()) } }
            td.muted { @if entry.is_mirrored { "mirror" } @else { (entry.source) } }
        } } };
        table(&["Setting", "Value", "Set by"], &rows)
    };
    html! { (show(&notable)) details id="other-settings" { summary.muted { (others.len()) " other settings" } (show(&others)) } }
}

/// Parses `key=value` lines. An empty value is `None`.
fn settings_of(ctx: &Context) -> Result<BTreeMap<String, Option<String>>> {
    let lines = ctx.request.text("settings").split(['\r', '\n']).filter(|it| !it.trim().is_empty());
    let parse = |line: &str| {
        let (key, value) = line
            .split_once('=')
            .ok_or_else(|| Problem::invalid(format_args!("{line:?} is not KEY=VALUE")))?;
        Ok((key.trim().to_owned(), Some(value.trim().to_owned()).filter(|it| !it.is_empty())))
    };
    lines.map(parse).collect()
}

pub(crate) async fn create(ctx: &Context) -> Result<Outcome> {
    let topic = NewTopic {
        name: ctx.request.required("name")?.trim().to_owned(),
        partitions: ctx.request.number("partitions")?,
        replicas: ctx.request.number("replicas")?,
        configs: settings_of(ctx)?
            .into_iter()
            .filter_map(|(key, value)| Some((key, value?)))
            .collect(),
    };
    let created = ctx.admin().create_topic(&topic, false).await?;
    let partitions = pluralize(created.partitions.max(0).unsigned_abs() as usize, "partition");
    Ok(Outcome::done(format!("Created {} with {partitions}", topic.name)))
}

pub(crate) async fn configure(ctx: &Context) -> Result<Outcome> {
    let (name, changes) = (ctx.request.required("name")?, settings_of(ctx)?);
    let must_ask =
        !is_confirmed(ctx) && changes.keys().any(|it| DELETING_SETTINGS.contains(&it.as_str()));
    ctx.admin().alter_configs(&ConfigResource::Topic(name.to_owned()), &changes, must_ask).await?;
    if must_ask {
        let consequence = html! {
            p { "Records of " strong { (name) } " that the new settings do not keep are deleted for good." }
            ul { @for (key, value) in &changes { li { code { (key) } ": " (value.as_deref().unwrap_or("the default")) } } }
        };
        return Ok(ask(
            ctx,
            "Change what the topic keeps?",
            &consequence,
            "Change the settings",
            &[],
        ));
    }
    Ok(Outcome::done(format!("Changed {}", pluralize(changes.len(), "setting"))))
}

pub(crate) async fn grow(ctx: &Context) -> Result<Outcome> {
    let (name, total) =
        (ctx.request.required("name")?, ctx.request.number("partitions")?.unwrap_or(0));
    ctx.admin().create_partitions(name, total, !is_confirmed(ctx)).await?;
    if !is_confirmed(ctx) {
        let consequence = html! { p { "Keys of " strong { (name) } " will go to other partitions than before. Partitions cannot be removed." } };
        return Ok(ask(
            ctx,
            &format!("Grow to {total} partitions?"),
            &consequence,
            "Add the partitions",
            &[],
        ));
    }
    Ok(Outcome::done(format!("{name} has {total} partitions")))
}

pub(crate) async fn delete(ctx: &Context) -> Result<Outcome> {
    let (name, admin) = (ctx.request.required("name")?, ctx.admin());
    let topic = find_topic(admin, name).await?;
    if topic.is_internal {
        return Err(Problem::invalid(
            "the cluster needs this topic; hint: `klamm topic delete` can delete it",
        ));
    }
    declared::check(ctx, ObjectKind::Topic, name, Change::Delete).await?;
    let facts = ctx.session.samples.current(admin).await?;
    // The id makes sure that the topic that was asked about is the one that is deleted.
    if is_confirmed(ctx) {
        let id = ctx.request.text("id").parse().ok().filter(|it| *it == topic.id);
        admin
            .delete_topic_by_id(
                id.ok_or_else(|| {
                    Problem::not_found("the topic was created again in the meantime")
                })?,
            )
            .await?;
        return Ok(Outcome::Done {
            message: format!("Deleted {name}"),
            next: Some("/ui/topics".to_owned()),
        });
    }
    let (readers, mut unwritten) =
        (facts.groups.iter().filter(|(_, it)| it.offsets.iter().any(|it| it.topic == name)), 0);
    for (id, _) in readers.clone().filter(|(_, it)| it.kind == "share") {
        let offsets = admin.share_offsets(id).await?.into_iter();
        unwritten += offsets
            .filter(|(it, _)| it.topic == name)
            .map(|(_, it)| it.pending_dead_letters)
            .sum::<u64>();
    }
    let stored =
        facts.topics.get(name).map_or(0, |it| it.partitions.values().map(|it| it.bytes).sum());
    let kept_ms = admin.deleted_topics().await?.retention_ms;
    let owner = declared::owner_notice(ctx, ObjectKind::Topic, name, false).await?;
    let consequence = html! {
        p {
            "This destroys all records of " strong { (name) } ": " (pluralize(topic.partitions.len(), "partition")) " with "
            (bytes(stored)) " on disk, any copies in the bucket, and the offsets of " (pluralize(readers.count(), "group")) "."
        }
        @if unwritten > 0 { p { strong { (unwritten) " dead letters that are not written yet are discarded too." } } }
        @if kept_ms > 0 { p { "You can undo this for " (diagnostics::text::age(kept_ms)) " under Recently deleted, unless a disk runs short." } }
        @if let Some(owner) = owner { (owner) p { "The operator creates it again, empty." } }
        (super::widgets::retype(name))
    };
    Ok(ask(
        ctx,
        "Delete the topic?",
        &consequence,
        "Delete the topic",
        &[("id", &topic.id.to_string())],
    ))
}
