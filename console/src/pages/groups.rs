//! The list of groups, one group, and its reset and deletion.

use std::collections::{BTreeMap, BTreeSet};

use client::admin::protection::{Change, ObjectKind};
use client::admin::{
    CommittedOffset, GroupDescription, GroupKind, GroupReset, OffsetSpec, ShareOffset,
};
use client::{Isolation, TopicPartition};
use diagnostics::facts::group::{self, Uncommitted};
use diagnostics::facts::{Facts, OffsetFacts, rows};
use diagnostics::findings::explain_group;
use diagnostics::text::{self, pluralize};
use maud::{Html, html};
use records::position;

use super::chart::chart;
use super::topics::topic_ids;
use super::widgets::{
    Column, UNKNOWN, action_button, age, ask, badge, card, count, empty, form_button, group_link,
    hidden, is_confirmed, is_searched, missing_groups, paginate, pin, rate, search, shorten, size,
    sorted_table, stat, table, topic_link,
};
use super::{Outcome, Page, declared, overview, queues};
use crate::context::Context;
use crate::http::{local, url};
use crate::problem::{Problem, Result};
use crate::sessions::{digest, random_token};

/// The rows of a reset's preview, and the members that a page lists.
const LISTED_MAX: usize = 200;

fn state_badge(state: &str) -> Html {
    badge(
        match state {
            "Stable" => "good",
            "Empty" | "Dead" => "plain",
            _ => "warn",
        },
        state,
    )
}

fn kind_name(kind: &str) -> &str {
    if kind == "share" { "queue" } else { kind }
}

/// The lag of some offsets, unless the end of one's partition is unknown.
pub(super) fn lag<'a>(
    facts: &Facts,
    offsets: impl IntoIterator<Item = &'a OffsetFacts>,
) -> Option<i64> {
    let is_known = |it: &OffsetFacts| {
        facts.partition(&it.topic, it.partition).is_none_or(|it| it.end.is_some())
    };
    offsets.into_iter().map(|it| is_known(it).then(|| facts.lag(it))).sum()
}

pub(crate) async fn list(ctx: &Context) -> Result<Page> {
    let facts = ctx.session.samples.current(ctx.admin()).await?;
    let offsets = |row: &rows::GroupRow| &facts.groups[&row.name].offsets;
    let lag = |row: &rows::GroupRow| {
        let reads_nothing = offsets(row).is_empty() && row.uncommitted <= 0;
        if reads_nothing { None } else { lag(&facts, offsets(row)) }
    };
    let mut listed = rows::groups(&facts);
    listed.retain(|row| {
        is_searched(ctx, &row.name) || offsets(row).iter().any(|it| is_searched(ctx, &it.topic))
    });
    let columns: [Column<'_, rows::GroupRow>; 7] = [
        ("Group", None),
        ("State", None),
        ("Type", None),
        ("Topics", None),
        ("Members", Some(&|it| Some(it.members as i64))),
        ("Records out", Some(&|it| it.records_out_per_second.map(|it| it.ceil() as i64))),
        ("Lag", Some(&lag)),
    ];
    let list = sorted_table(ctx, &columns, &mut listed, |row| {
        html! {
            @let topics: BTreeSet<_> = offsets(row).iter().map(|it| &it.topic).collect();
            td { (group_link(&row.name)) }
            td { (state_badge(&row.state)) }
            td { (kind_name(&row.kind)) }
            td { @for topic in topics.iter().take(2) { (topic_link(topic)) " " } @if topics.len() > 2 { "and " (topics.len() - 2) " more" } }
            td.number { (row.members) }
            td.number { (rate(row.records_out_per_second)) }
            td.number { (lag(row).map_or(UNKNOWN.to_owned(), |it| text::lag(it, row.uncommitted, count))) }
        }
    });
    let content = html! {
        (search(ctx, "Filter by group or topic"))
        div.card id="groups" data-live {
            (missing_groups(&facts))
            @if listed.is_empty() {
                (empty("No groups", "Start one with `klamm consume TOPIC --group NAME`. Groups that you may not describe are not listed."))
            } @else {
                (list)
            }
        }
    };
    Ok(Page::new("groups", "Groups and queues", content))
}

async fn describe(
    ctx: &Context,
) -> Result<(&str, GroupDescription, BTreeMap<TopicPartition, ShareOffset>)> {
    let id = ctx.request.text("id");
    let group = ctx
        .admin()
        .describe_group(id)
        .await?
        .ok_or_else(|| Problem::not_found(format_args!("group {id} does not exist")))?;
    let offsets = ctx.admin().group_offsets(id, group.kind).await?;
    Ok((id, group, offsets))
}

/// A group's position in one partition.
struct Position {
    partition: TopicPartition,
    committed: i64,
    end: Option<i64>,
    lag: Option<i64>,
    lag_ms: Option<i64>,
}

async fn positions(
    ctx: &Context,
    offsets: &BTreeMap<TopicPartition, ShareOffset>,
) -> Result<Vec<Position>> {
    let admin = ctx.admin();
    // One partition without a leader must not hide the others.
    let partitions: BTreeSet<_> = offsets.keys().cloned().collect();
    let led = &partitions - &admin.offline_partitions(&partitions).await?;
    let ends = admin
        .list_offsets(OffsetSpec::Latest, &led, Isolation::Uncommitted)
        .await
        .unwrap_or_default();
    let unread = ends
        .iter()
        .map(|(it, end)| (it.clone(), offsets[it].start..end.offset))
        .filter(|(_, it)| it.start >= 0 && !it.is_empty());
    let mut unread: BTreeMap<_, _> = unread.collect();
    let finished = admin.partitions_with_only_markers(unread.clone()).await;
    unread.retain(|it, _| !finished.contains(it));
    let times = admin
        .list_timestamps(&unread.iter().map(|(it, range)| (it.clone(), range.start)).collect())
        .await
        .unwrap_or_default();
    let position = |(partition, offset): (&TopicPartition, &ShareOffset)| {
        let end = ends.get(partition).map(|it| it.offset);
        let lag =
            offset.lag.or(end.map(|_| unread.get(partition).map_or(0, |it| it.end - it.start)));
        let lag_ms =
            times.get(partition).filter(|it| **it >= 0).map(|it| (ctx.now_ms() - it).max(0));
        Position {
            partition: partition.clone(),
            committed: offset.start,
            end,
            lag,
            lag_ms: if lag == Some(0) { Some(0) } else { lag_ms },
        }
    };
    Ok(offsets.iter().map(position).collect())
}

pub(crate) async fn page(ctx: &Context) -> Result<Page> {
    let (id, group, offsets) = describe(ctx).await?;
    let positions = positions(ctx, &offsets).await?;
    let mut facts = Box::pin(group::load(ctx.admin(), id, &group, &offsets)).await?;
    let uncommitted = facts.uncommitted(&facts.groups[id]);
    let is_explained = ctx.request.flag("explain")?;
    if is_explained {
        Box::pin(group::add_obstacles(ctx.admin(), &mut facts)).await;
    }
    let reasons = explain_group(&facts, id);
    let (lag, lag_ms) = (
        positions.iter().filter_map(|it| it.lag).sum::<i64>(),
        positions.iter().filter_map(|it| it.lag_ms).max(),
    );
    let history = ctx.session.samples.record_group(
        id,
        ctx.now_ms(),
        [lag as f64, lag_ms.unwrap_or(0) as f64 / 1000.0],
    );
    let topics: BTreeSet<&str> = offsets
        .keys()
        .chain(uncommitted.iter().map(|it| &it.partition))
        .map(|it| &*it.topic)
        .collect();
    let pending = offsets.values().map(|it| it.pending_dead_letters).sum();
    let dead_letters = if group.kind == GroupKind::Share {
        Some(Box::pin(queues::section(ctx, id, &topics, pending)).await)
    } else {
        None
    };
    let declared = declared::owner_notice(ctx, ObjectKind::Group, id, true).await?;
    let content = html! {
        @if let Some(notice) = &declared { (notice) }
        div.stack id="group" data-live {
            dl.stats {
                (stat("State", state_badge(&group.state)))
                (stat("Type", kind_name(group.kind.name())))
                (stat("Members", size(group.members.len())))
                (stat("Lag", html! { @if positions.iter().any(|it| it.lag.is_none()) { "at least " } (text::lag(lag, uncommitted.iter().map(Uncommitted::lag_max).sum(), count)) }))
                (stat(if group.kind == GroupKind::Share { "Oldest job" } else { "Oldest unread record" }, age(lag_ms)))
            }
            @if is_explained || !reasons.is_empty() {
                (card("Why consumers may get nothing", &html! {
                    @for it in &reasons { (overview::finding(it)) }
                    @if reasons.is_empty() { p { "No cause was found. If there is a lag, see the logs of the consumers." } }
                    @for cause in &facts.unknown { p.muted.sentence { "Could not check " (cause) } }
                }))
            }
            @if group.kind == GroupKind::Share { (queues::jobs(&offsets)) }
            @if let Some(section) = dead_letters { (section) }
            div.columns { (chart("Lag in records", &history, &[(0, "Now")])) (chart("Lag in seconds", &history, &[(1, "Now")])) }
            (card("Partitions", &show_positions(ctx, &positions, &uncommitted, &group)))
            (card("Members", &members(&group)))
        }
    };
    let actions = html! {
        a.button href=(url("/ui/group", &[("id", id), ("explain", "true")])) { "Why no records?" }
        (form_button(ctx, "Reset offsets", "group/reset", "Preview", &html! {
            (hidden(&[("id", id)]))
            label { "To" input name="to" list="targets" placeholder="beginning, end, an offset, -100, -1h or 2026-11-21T09:00:00Z"; }
            label { "Or shift by" input name="shift" type="number" placeholder="Records, such as 1 to skip one"; }
            datalist id="targets" { @for it in ["beginning", "end", "@-15m", "@-1h", "@-24h"] { option value=(it) {} } }
            div.columns {
                label { "Topic" select name="topic" { option value="" { "All topics" } @for topic in &topics { option { (topic) } } } }
                label { "Partition" input name="partition" type="number" min="0" placeholder="All"; }
            }
        }))
        (action_button(ctx, "Delete", "risky", "group/delete", &[("id", id)]))
    };
    Ok(Page::new(
        "groups",
        if id.is_empty() { "Empty group id".to_owned() } else { shorten(id, 200) },
        content,
    )
    .with_actions(actions))
}

fn show_positions(
    ctx: &Context,
    positions: &[Position],
    uncommitted: &[Uncommitted],
    group: &GroupDescription,
) -> Html {
    let (shown, links) = paginate(ctx, positions);
    let client = |partition| {
        let owner = group.members.iter().find(|member| member.partitions.contains(partition));
        owner.map_or(UNKNOWN.to_owned(), |it| shorten(&it.client_id, 60))
    };
    let rows = html! {
        @for it in uncommitted.iter().take(LISTED_MAX) {
            tr {
                td { (topic_link(&it.partition.topic)) }
                td.number { (it.partition.partition) }
                td.number { "none" }
                td.number { (it.log.as_ref().map_or(UNKNOWN.to_owned(), |log| log.end.to_string())) }
                td.number { @if it.log.is_some() { (text::lag(0, it.lag_max(), count)) } @else { (UNKNOWN) } }
                td.number { (UNKNOWN) }
                td.name { (client(&it.partition)) }
            }
        }
        @for it in shown {
            tr {
                td { (topic_link(&it.partition.topic)) }
                td.number { (it.partition.partition) }
                td.number { (it.committed) }
                td.number { (it.end.map_or(UNKNOWN.to_owned(), |it| it.to_string())) }
                td.number { (it.lag.map_or(UNKNOWN.to_owned(), count)) }
                td.number { (age(it.lag_ms)) }
                td.name { (client(&it.partition)) }
            }
        }
    };
    if positions.is_empty() && uncommitted.is_empty() {
        return empty("No committed offsets", "Lag is measured from the group's first commit on.");
    }
    html! { (table(&["Topic", "#Partition", "#Committed", "#End", "#Lag", "#Behind", "Client"], &rows)) (links) }
}

fn members(group: &GroupDescription) -> Html {
    let rows = html! {
        @for it in group.members.iter().take(LISTED_MAX) {
            tr {
                td.name { (shorten(&it.client_id, 100)) }
                td { (it.host.trim_start_matches('/')) }
                td.name.muted { (shorten(it.instance_id.as_ref().unwrap_or(&it.id), 100)) }
                td.number { (it.partitions.len()) }
            }
        }
    };
    if group.members.is_empty() {
        empty("No members", "No consumer of this group is running.")
    } else {
        table(&["Client", "Host", "Member", "#Partitions"], &rows)
    }
}

/// Returns the offsets that the reset form asks for.
async fn reset_targets(
    ctx: &Context,
    group: &GroupDescription,
    committed: &BTreeMap<TopicPartition, ShareOffset>,
) -> Result<BTreeMap<TopicPartition, i64>> {
    let (request, admin) = (&ctx.request, ctx.admin());
    let only = Vec::from_iter(request.number("partition")?);
    let mut selected: BTreeSet<_> = match request.required("topic") {
        Ok(topic) => position::partitions(admin, topic, &only).await?,
        Err(_) => {
            let id = request.text("id");
            let facts = group::load(admin, id, group, committed).await?;
            let uncommitted =
                facts.uncommitted(&facts.groups[id]).into_iter().map(|it| it.partition);
            committed.keys().cloned().chain(uncommitted).collect()
        }
    };
    selected.retain(|it| only.iter().all(|index| *index == it.partition));
    let offsets = match (request.parse_with("to", position::parse)?, request.number("shift")?) {
        (Some(to), None) => position::resolve_target(admin, to, &selected).await?,
        (None, Some(records)) => {
            let from = selected.into_iter().filter_map(|it| Some((committed.get(&it)?.start, it)));
            position::shift(admin, from.map(|(offset, it)| (it, offset)).collect(), records).await?
        }
        _ => return Err(Problem::invalid("either the target or a shift is required")),
    };
    if offsets.is_empty() {
        return Err(Problem::invalid("the group has no offsets in these partitions"));
    }
    Ok(position::clamp_to_log(admin, offsets).await?)
}

/// Shows the new offsets first. The confirmation carries them, so exactly those are applied, and only once.
pub(crate) async fn reset(ctx: &Context) -> Result<Outcome> {
    let (request, admin, (id, group, committed)) =
        (&ctx.request, ctx.admin(), describe(ctx).await?);
    if is_confirmed(ctx) {
        let offsets: Vec<(String, i32, i64)> = serde_json::from_str(request.text("offsets"))
            .map_err(|error| Problem::invalid(error.to_string()))?;
        pin(ctx, "a topic", &topic_ids(ctx, offsets.iter().map(|(topic, ..)| topic)).await?)?;
        let offsets = offsets
            .into_iter()
            .map(|(topic, index, offset)| (TopicPartition::new(topic, index), offset))
            .collect();
        let reset = GroupReset {
            group: id.to_owned(),
            token: request.required("token")?.to_owned(),
            fence: request.flag("fence")?,
            offsets,
        };
        match admin.reset_group_offsets(&reset).await {
            // Apache Kafka lacks that request, but lets a client commit for a group without members.
            Err(client::Error::Disconnected { is_private: true, .. })
                if group.members.is_empty()
                    && group.kind != GroupKind::Share
                    && !admin.is_klamm().await? =>
            {
                let commits = reset.offsets.iter().map(|(partition, offset)| {
                    (
                        partition.clone(),
                        CommittedOffset {
                            offset: *offset,
                            leader_epoch: -1,
                            metadata: String::new(),
                        },
                    )
                });
                admin.commit_offsets(id, &commits.collect()).await?;
            }
            result => _ = result?,
        }
        return Ok(Outcome::done(format!("Reset {}", pluralize(reset.offsets.len(), "partition"))));
    }
    let offsets = Box::pin(reset_targets(ctx, &group, &committed)).await?;
    let change = |partition, to: i64| {
        committed.get(partition).filter(|it| it.start >= 0).map(|it| to - it.start)
    };
    let changes = || offsets.iter().filter_map(|(it, to)| change(it, *to));
    let rows = html! {
        @for (partition, to) in offsets.iter().take(LISTED_MAX) {
            tr {
                td.name { (partition) }
                td.number { (committed.get(partition).map_or(UNKNOWN.to_owned(), |it| it.start.to_string())) }
                td.number { (to) }
            }
        }
    };
    let consequence = html! {
        p {
            strong.name { (id) } " will skip " strong { (count(changes().filter(|it| *it > 0).sum())) } " records, and read "
            strong { (count(-changes().filter(|it| *it < 0).sum::<i64>())) } " again."
        }
        @if !group.members.is_empty() { p { "Its " (pluralize(group.members.len(), "member")) " will be removed, and rejoin at the new offsets." } }
        (table(&["Partition", "#From", "#To"], &rows))
    };
    let ids = topic_ids(ctx, offsets.keys().map(|it| &it.topic)).await?;
    let listed: Vec<_> = offsets.iter().map(|(it, to)| (&it.topic, it.partition, to)).collect();
    let (offsets, token) =
        (serde_json::json!(listed).to_string(), format!("console-{}", random_token()));
    let extra = [
        ("offsets", &*offsets),
        ("token", &token),
        pin(ctx, "a topic", &ids)?,
        ("fence", if group.members.is_empty() { "false" } else { "true" }),
    ];
    Ok(ask(ctx, "Reset the offsets?", &consequence, "Reset the offsets", &extra))
}

pub(crate) async fn delete(ctx: &Context) -> Result<Outcome> {
    let (id, _, offsets) = describe(ctx).await?;
    declared::check(ctx, ObjectKind::Group, id, Change::Delete).await?;
    let position = digest(&format!(
        "{:?}",
        Vec::from_iter(offsets.iter().map(|(partition, it)| (partition, it.start)))
    ));
    let pinned = pin(ctx, "the group's position", &position)?;
    if is_confirmed(ctx) {
        ctx.admin().delete_group(id).await?;
        return Ok(Outcome::Done {
            message: format!("Deleted {id}"),
            next: Some(local("/ui/groups")),
        });
    }
    let unwritten: u64 = offsets.values().map(|it| it.pending_dead_letters).sum();
    let consequence = html! {
        p { "This destroys the position of " strong.name { (id) } " in " (pluralize(offsets.len(), "partition")) ". Its consumers would start anew." }
        @if unwritten > 0 { p { strong { (unwritten) " dead letters that are not written yet are discarded too." } } }
    };
    Ok(ask(ctx, "Delete the group?", &consequence, "Delete the group", &[pinned]))
}
