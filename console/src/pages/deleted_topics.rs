//! The deleted topics, and their undeletion and purge.

use std::collections::BTreeMap;

use client::admin::protection::DeletedTopic;
use diagnostics::text::{age, bytes};
use maud::html;

use super::widgets::{
    UNKNOWN, action_button, ask, count, empty, is_confirmed, is_searched, paginate, retype, search,
    table, time,
};
use super::{Outcome, Page};
use crate::context::Context;
use crate::http::local;
use crate::problem::{Problem, Result};

pub(crate) async fn list(ctx: &Context) -> Result<Page> {
    let mut deleted = ctx.admin().deleted_topics().await?;
    deleted.topics.retain(|it| is_searched(ctx, &it.name));
    deleted.topics.reverse();
    let (shown, links) = paginate(ctx, &deleted.topics);
    let sizes = ctx.admin().deleted_topic_sizes(shown).await.ok().flatten();
    let rows = html! {
        @for (index, topic) in shown.iter().enumerate() {
            @let id = topic.topic_id.to_string();
            tr {
                td.name { strong { (&*topic.name) } }
                td.name { (topic.owner.as_deref().unwrap_or_default()) }
                td { (time(topic.deleted_at_ms)) }
                td.number { @if topic.purge_at_ms < 0 { (UNKNOWN) } @else { (age((topic.purge_at_ms - ctx.now_ms()).max(0))) } }
                td.number { (topic.partitions) }
                td.number { (sizes.as_ref().map_or(UNKNOWN.to_owned(), |it| bytes(it[index]))) }
                td.number { div.actions {
                    (action_button(ctx, "Undelete", "small", "topic/undelete", &[("id", &id)]))
                    (action_button(ctx, "Purge", "small risky", "topic/purge", &[("id", &id)]))
                } }
            }
        }
    };
    let advice = match deleted.retention_ms {
        0 => "This cluster erases deleted topics at once. To keep them, set the Cluster's `deletedTopicRetention`.".to_owned(),
        ms => format!("A deleted topic is kept for {}. Only those that you could read are listed.", age(ms)),
    };
    let content = html! {
        (search(ctx, "Filter deleted topics"))
        div.card id="deleted" data-live="manual" {
            @if shown.is_empty() {
                (empty("No deleted topics", &advice))
            } @else {
                (table(&["Topic", "Declared by", "Deleted", "#Purged in", "#Partitions", "#On disk", ""], &rows)) (links)
            }
        }
    };
    Ok(Page::new("topics", "Recently deleted", content))
}

async fn find(ctx: &Context) -> Result<DeletedTopic> {
    let id = ctx.request.required("id")?;
    let topic = ctx
        .admin()
        .deleted_topics()
        .await?
        .topics
        .into_iter()
        .find(|it| it.topic_id.to_string() == id);
    topic.ok_or_else(|| Problem::not_found("the topic was purged or undeleted in the meantime"))
}

pub(crate) async fn undelete(ctx: &Context) -> Result<Outcome> {
    let topic = find(ctx).await?;
    let admin = ctx.admin();
    if is_confirmed(ctx) {
        let name =
            Some(ctx.request.text("as").trim()).filter(|it| !it.is_empty()).unwrap_or(&topic.name);
        let settings = BTreeMap::from_iter(
            ctx.request.flag("keep")?.then(|| ("retention.ms".to_owned(), "-1".to_owned())),
        );
        // The question was about the topic that has the former name.
        let may_swap = ctx.request.flag("swap")? && *name == *topic.name;
        if may_swap {
            admin.check_swap(name).await?;
        }
        admin.undelete_topic(topic.topic_id, name, may_swap, &settings).await?;
        return Ok(Outcome::Done {
            message: format!("Undeleted {name}"),
            next: Some(local("/ui/topics")),
        });
    }
    let retention_ms = admin.retention_on_return(&topic.name, topic.retention_ms).await?;
    let preview = admin.preview_undelete(&topic, retention_ms).await?;
    let is_expiry_unknown = preview.offline_partitions > 0 && retention_ms >= 0;
    let is_taken = admin.topics(None).await?.topics.contains_key(&*topic.name);
    let hidden = if is_taken { admin.preview_swap(&topic.name).await?.records } else { 0 };
    let consequence = html! {
        p { strong.name { (&*topic.name) } " returns with " (count(preview.records)) " records, its settings, and the offsets of its groups." }
        @if preview.offline_partitions > 0 { p { (preview.offline_partitions) " partitions have no leader, and their records are not counted." } }
        label { "Name" input name="as" value=(&*topic.name) required maxlength="249"; }
        @if is_taken {
            p { "A newer topic has this name. Enter another one, or stop its clients and swap the two, which hides its " (count(hidden)) " records." }
            label.check { input type="checkbox" name="swap" value="true"; "Delete and keep the newer topic" }
        }
        @if preview.expired > 0 {
            p { strong { (count(preview.expired)) " records are older than its retention of " (age(retention_ms)) ", and would expire." } }
        }
        @if preview.expired > 0 || is_expiry_unknown {
            label.check { input type="checkbox" name="keep" value="true" checked[preview.expired == preview.records || is_expiry_unknown]; "Keep them: set retention.ms to -1" }
        }
    };
    Ok(ask(ctx, "Undelete the topic?", &consequence, "Undelete the topic", &[]))
}

pub(crate) async fn purge(ctx: &Context) -> Result<Outcome> {
    let topic = find(ctx).await?;
    if is_confirmed(ctx) {
        ctx.admin().purge_topic(&topic).await?;
        return Ok(Outcome::done(format!("Purged {}", topic.name)));
    }
    let consequence = html! {
        p { "This erases the " strong.name { (&*topic.name) } " that was deleted at " (time(topic.deleted_at_ms)) ", with its copies in the bucket. It cannot be undone." }
        (retype(&topic.name))
    };
    Ok(ask(ctx, "Purge the topic?", &consequence, "Purge the topic", &[]))
}
