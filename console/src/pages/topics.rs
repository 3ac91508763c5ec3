//! The list of topics, one topic, and the changes to them.

use std::collections::{BTreeMap, BTreeSet};

use client::admin::protection::{Change, ObjectKind};
use client::admin::{ConfigEntry, ConfigResource, ConfigSource, NewTopic, OffsetSpec};
use client::{Isolation, TopicMetadata, TopicPartition};
use diagnostics::facts::{Facts, GroupFacts, rows};
use diagnostics::text::pluralize;
use maud::{Html, html};
use records::position::find_topic;
use records::reader::{Cursor, Query};

use super::widgets::{
    Column, UNKNOWN, action_button, ask, badge, card, count, count_or_unknown, empty, form_button,
    group_link, hidden, is_confirmed, is_searched, missing_groups, paginate, pin, problem, rate,
    search, size, sorted_table, stat, table, topic_link,
};
use super::{Outcome, Page, declared, settings};
use crate::context::Context;
use crate::http::{local, url};
use crate::problem::{Problem, Result};
use crate::reading;

/// A topic in the list. What was not read is `None`.
struct Listed {
    row: rows::TopicRow,
    records: Option<i64>,
    lag: Option<i64>,
}

/// The number of offsets, which includes transaction markers and the gaps of compaction.
fn record_count(facts: &Facts, name: &str) -> Option<i64> {
    facts.topics.get(name)?.partitions.values().map(|it| Some((it.end? - it.start?).max(0))).sum()
}

pub(crate) async fn list(ctx: &Context) -> Result<Page> {
    let mut facts = ctx.session.samples.current(ctx.admin()).await?;
    if ctx.request.text("q").starts_with('_') {
        std::rc::Rc::make_mut(&mut facts).topics.values_mut().for_each(|it| it.is_internal = false);
    }
    let read: BTreeSet<_> =
        facts.groups.values().flat_map(|it| &it.offsets).map(|it| &it.topic).collect();
    let listed = |row: rows::TopicRow| {
        let records = record_count(&facts, &row.name);
        Listed {
            lag: (records.is_some() && read.contains(&row.name)).then_some(row.lag),
            records,
            row,
        }
    };
    let mut topics: Vec<_> = rows::topics(&facts)
        .into_iter()
        .filter(|it| is_searched(ctx, &it.name))
        .map(listed)
        .collect();
    let replicas = |it: &Listed| it.row.replicas / it.row.partitions.max(1);
    let columns: [Column<'_, Listed>; 8] = [
        ("Topic", None),
        ("State", None),
        ("Partitions", Some(&|it| Some(it.row.partitions as i64))),
        ("Replicas", Some(&|it| Some(replicas(it) as i64))),
        ("Records", Some(&|it| it.records)),
        ("On disk", Some(&|it| Some(it.row.bytes))),
        ("Records in", Some(&|it| it.row.records_in_per_second.map(|it| it.ceil() as i64))),
        ("Lag", Some(&|it| it.lag)),
    ];
    let list = sorted_table(ctx, &columns, &mut topics, |topic @ Listed { row, .. }| {
        html! {
            td { (topic_link(&row.name)) }
            td { (health(row)) }
            td.number { (size(row.partitions)) }
            td.number { (replicas(topic)) }
            td.number { a href=(records_url(&row.name, "")) { span.unseen { "Records of " (row.name) ": " } (count_or_unknown(topic.records)) } }
            td.number { (super::widgets::stored(&facts, row.bytes)) }
            td.number { (rate(row.records_in_per_second)) }
            td.number { (count_or_unknown(topic.lag)) }
        }
    });
    let content = html! {
        (search(ctx, "Filter topics; _ shows internal ones"))
        div.card id="topics" data-live {
            @if !topics.is_empty() {
                (missing_groups(&facts)) (list)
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
        label { "Settings, one per line" textarea name="settings" rows="3" placeholder="retention.ms=7d" {} }
    };
    let actions = html! {
        a.button href=(local("/ui/topics/deleted")) { "Recently deleted" }
        (form_button(ctx, "Create a topic", "topic/create", "Create", &fields))
    };
    Ok(Page::new("topics", "Topics", content).with_actions(actions))
}

fn records_url(topic: &str, partition: &str) -> String {
    url("/ui/records", &[("topic", topic), ("partition", partition)])
}

fn health(topic: &rows::TopicRow) -> Html {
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
    let is_only_compacted = settings.as_ref().is_ok_and(|it| {
        it.get("cleanup.policy").is_some_and(|it| it.value.as_deref() == Some("compact"))
    });
    let declared = declared::owner_notice(ctx, ObjectKind::Topic, name, settings.is_ok()).await?;
    let (row, partitions) = (
        rows::topics(&facts).into_iter().find(|it| it.name == name),
        partitions(ctx, name, &topic, &facts, is_tiered).await,
    );
    let editor = declared.is_none().then_some(("topic/configure", ("name", name)));
    let content = html! {
        @if let Some(notice) = &declared { (notice) }
        div.stack id="topic" data-live {
            @if let Some(row) = row {
                dl.stats {
                    (stat("State", health(&row)))
                    (stat("Partitions", size(row.partitions)))
                    (stat("Records", count_or_unknown(record_count(&facts, name))))
                    (stat("On disk, all replicas", super::widgets::stored(&facts, row.bytes)))
                    (stat("Records in", rate(row.records_in_per_second)))
                    (stat("Records out", rate(row.records_out_per_second)))
                }
            }
            (card("Partitions", &partitions))
            div.columns {
                (card("Groups", &groups(name, &facts)))
                (card("Settings", &settings.as_ref().map_or_else(problem, |it| show_settings(ctx, it, editor))))
            }
        }
    };
    let identity = hidden(&[("name", name)]);
    let actions = html! {
        a.button.primary href=(records_url(name, "")) { "Records" }
        @if declared.is_none() {
            (form_button(ctx, "Add partitions", "topic/grow", "Add", &html! {
                (identity)
                label { "New total" input name="partitions" type="number" min=(topic.partitions.len() + 1) required; }
            }))
            (action_button(ctx, "Delete", "risky", "topic/delete", &[("name", name)]))
        }
        @if !topic.is_internal && !is_only_compacted { (action_button(ctx, "Empty", "risky", "topic/empty", &[("name", name)])) }
    };
    Ok(Page::new("topics", name, content).with_actions(actions))
}

async fn partitions(
    ctx: &Context,
    name: &str,
    topic: &TopicMetadata,
    facts: &Facts,
    is_tiered: bool,
) -> Html {
    let all: Vec<_> = topic.partitions.iter().collect();
    let (shown, links) = paginate(ctx, &all);
    let led: BTreeSet<_> = shown
        .iter()
        .filter(|(_, it)| it.leader.is_some())
        .map(|(index, _)| TopicPartition::new(name, **index))
        .collect();
    let list = async |spec| ctx.admin().list_offsets(spec, &led, Isolation::Uncommitted).await;
    let uploaded = async {
        if is_tiered { list(OffsetSpec::LatestTiered).await } else { Ok(BTreeMap::new()) }
    };
    let listed =
        tokio::try_join!(biased; list(OffsetSpec::Earliest), list(OffsetSpec::Latest), uploaded);
    let failure = listed.as_ref().err().cloned().map(Problem::from);
    let (starts, ends, uploaded) = listed.unwrap_or_default();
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
                @if is_tiered { td.number { (count_or_unknown(start.map(|start| uploaded.map_or(0, |last| (last + 1 - start).max(0))))) } }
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
    html! { @if let Some(cause) = &failure { (problem(cause)) } (table(&headings[..6 + usize::from(is_tiered)], &rows)) (links) }
}

fn groups(name: &str, facts: &Facts) -> Html {
    const SHOWN: usize = 20;
    let readers =
        facts.groups.iter().filter(|(_, group)| group.offsets.iter().any(|it| it.topic == name));
    let lag = |group: &GroupFacts| {
        super::groups::lag(facts, group.offsets.iter().filter(|it| it.topic == name))
    };
    let mut lags: Vec<_> =
        readers.map(|(id, group)| (id, group.members.len(), lag(group))).collect();
    lags.sort_by_key(|(.., lag)| std::cmp::Reverse(*lag));
    let rows = html! { @for (id, members, lag) in lags.iter().take(SHOWN) { tr { td { (group_link(id)) } td.number { (members) } td.number { (count_or_unknown(*lag)) } } } };
    html! {
        (missing_groups(facts))
        @if lags.is_empty() { (empty("No group that you may see reads this topic", "A group appears after its first commit.")) }
        (table(&["Group", "#Members", "#Lag"], &rows))
        @if lags.len() > SHOWN { a href=(url("/ui/groups", &[("q", name), ("sort", "Lag")])) { "All " (lags.len()) " groups" } }
    }
}

fn show_settings(
    ctx: &Context,
    settings: &BTreeMap<String, ConfigEntry>,
    editor: Option<settings::Editor<'_>>,
) -> Html {
    let is_notable = |it: &&ConfigEntry| {
        it.source == ConfigSource::Topic
            || ["cleanup.policy", "retention.ms", "min.insync.replicas"].contains(&&*it.name)
    };
    let (notable, others): (Vec<_>, Vec<_>) = settings.values().partition(is_notable);
    let show = |entries: &[&ConfigEntry]| settings::list(ctx, entries, editor);
    html! { (show(&notable)) details id="other-settings" { summary.muted { (others.len()) " other settings" } (show(&others)) } }
}

pub(crate) async fn create(ctx: &Context) -> Result<Outcome> {
    let topic = NewTopic {
        name: ctx.request.required("name")?.trim().to_owned(),
        partitions: ctx.request.number("partitions")?,
        replicas: ctx.request.number("replicas")?,
        configs: settings::changes(ctx)?
            .into_iter()
            .filter_map(|(key, value)| Some((key, value?)))
            .collect(),
    };
    let created = ctx.admin().create_topic(&topic, false).await?;
    let partitions = pluralize(created.partitions.max(0).unsigned_abs() as usize, "partition");
    Ok(Outcome::done(format!("Created {} with {partitions}", topic.name)))
}

/// The confirmation carries the offsets, so records that arrive after the question stay.
pub(crate) async fn empty_topic(ctx: &Context) -> Result<Outcome> {
    let (name, admin) = (ctx.request.required("name")?, ctx.admin());
    declared::check(ctx, ObjectKind::Topic, name, Change::Trim).await?;
    if let Some(end) = ctx.request.parse_with("end", Cursor::parse)?
        && is_confirmed(ctx)
    {
        end.check(name, &find_topic(admin, name).await?)?;
        return match admin.delete_records(&end.positions(name)).await {
            Err(error) if error.code() == Some(wire::ErrorCode::PolicyViolation) => {
                Err(Problem::invalid(
                    "a mirrored topic, or one whose cleanup.policy lacks `delete`, cannot be emptied",
                ))
            }
            result => Ok(result.map(|_| Outcome::done(format!("Emptied {name}")))?),
        };
    }
    let reader = reading::open(ctx, name, Query::default()).await?;
    let consequence = html! {
        p { "This destroys up to " strong { (count(reader.remaining())) " records" } " of " strong.name { (name) } ", including those that groups have not read. It cannot be undone." }
        @if reader.obstacles().next().is_some() { p { "Records in and behind open transactions stay." } }
        (super::widgets::retype(name))
    };
    Ok(ask(
        ctx,
        "Empty the topic?",
        &consequence,
        "Empty the topic",
        &[("end", &reader.end().to_string())],
    ))
}

/// Returns a digest of these topics' ids, for [`pin`].
pub(super) async fn topic_ids(
    ctx: &Context,
    names: impl IntoIterator<Item: Into<String>>,
) -> Result<String> {
    let names: BTreeSet<String> = names.into_iter().map(Into::into).collect();
    let topics = ctx.admin().topics(Some(&Vec::from_iter(names))).await?.topics;
    Ok(crate::sessions::digest(&topics.values().map(|it| it.id.to_string()).collect::<String>()))
}

pub(crate) async fn grow(ctx: &Context) -> Result<Outcome> {
    let (name, total) =
        (ctx.request.required("name")?, ctx.request.number("partitions")?.unwrap_or(0));
    let id = topic_ids(ctx, [name]).await?;
    let pinned = pin(ctx, "the topic", &id)?;
    ctx.admin().create_partitions(name, total, !is_confirmed(ctx)).await?;
    if !is_confirmed(ctx) {
        let consequence = html! { p { "Keys of " strong { (name) } " will go to other partitions than before. Partitions cannot be removed." } };
        return Ok(ask(
            ctx,
            &format!("Grow to {total} partitions?"),
            &consequence,
            "Add the partitions",
            &[pinned],
        ));
    }
    Ok(Outcome::done(format!("{name} has {total} partitions")))
}

pub(crate) async fn delete(ctx: &Context) -> Result<Outcome> {
    let (name, admin) = (ctx.request.required("name")?, ctx.admin());
    let topic = find_topic(admin, name).await?;
    if topic.is_internal {
        return Err(Problem::invalid("the cluster needs this topic")
            .hint("`klamm topic delete` can delete it"));
    }
    declared::check(ctx, ObjectKind::Topic, name, Change::Delete).await?;
    // The id makes sure that the topic that was asked about is the one that is deleted.
    if is_confirmed(ctx) {
        let id = ctx.request.text("id").parse().ok().filter(|it| *it == topic.id);
        admin
            .delete_topic_and_wait(
                id.ok_or_else(|| {
                    Problem::not_found("the topic was created again in the meantime")
                })?,
            )
            .await?;
        return Ok(Outcome::Done {
            message: format!("Deleted {name}"),
            next: Some(local("/ui/topics")),
        });
    }
    ctx.session.samples.invalidate();
    let facts = ctx.session.samples.current(admin).await?;
    let (readers, mut unwritten) =
        (facts.groups.iter().filter(|(_, it)| it.offsets.iter().any(|it| it.topic == name)), 0);
    for (id, _) in readers.clone().filter(|(_, it)| it.kind == "share") {
        let offsets = admin.share_offsets(id).await?.into_iter();
        unwritten += offsets
            .filter(|(it, _)| it.topic == name)
            .map(|(_, it)| it.pending_dead_letters)
            .sum::<u64>();
    }
    let records = record_count(&facts, name)
        .map_or("an unknown number".to_owned(), |it| format!("up to {}", count(it)));
    let kept_ms = admin.deleted_topics().await?.retention_ms;
    let owner = declared::owner_notice(ctx, ObjectKind::Topic, name, false).await?;
    let consequence = html! {
        p {
            "This destroys all records of " strong.name { (name) } ": " strong { (records) } " in " (pluralize(topic.partitions.len(), "partition"))
            ", with any copies in the bucket, and the offsets of all its groups."
        }
        p {
            @match readers.count() { 0 => "No group that you may see reads it.", readers => { "Of the groups that you may see, " strong { (readers) } " read it." } }
            @if facts.lacks_groups { " Some groups could not be checked." }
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
