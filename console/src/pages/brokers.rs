//! The settings of each broker.

use client::admin::protection::ObjectKind;
use client::admin::{ConfigResource, ConfigSource};
use maud::html;

use super::widgets::{empty, is_searched, paginate, search};
use super::{Page, declared, settings};
use crate::context::Context;
use crate::problem::{Problem, Result};

pub(crate) async fn page(ctx: &Context) -> Result<Page> {
    let brokers = ctx.admin().topics(Some(&[])).await?.brokers;
    let id = ctx
        .request
        .number("id")?
        .or(brokers.keys().next().copied())
        .filter(|id| brokers.contains_key(id));
    let id = id.ok_or_else(|| Problem::not_found("this broker is not running"))?;
    let all = ctx.admin().describe_configs(&ConfigResource::Broker(Some(id)), false).await?;
    let mut entries: Vec<_> = all.values().filter(|it| is_searched(ctx, &it.name)).collect();
    entries.sort_by_key(|it| it.source == ConfigSource::Default);
    let (shown, links) = paginate(ctx, &entries);
    let declared = declared::owner_notice(ctx, ObjectKind::Cluster, "", false).await?;
    let content = html! {
        @if let Some(notice) = &declared { (notice) }
        (search(ctx, "Filter settings"))
        div.card id="settings" data-live="on-search" {
            nav.tabs aria-label="Brokers" {
                @for other in brokers.keys() {
                    a href=(ctx.request.url_with(&[("id", &other.to_string())])) aria-current=[(*other == id).then_some("page")] { "Broker " (other) }
                }
            }
            @if shown.is_empty() { (empty("No setting matches", "The filter is a part of the name.")) }
            (settings::list(ctx, shown, declared.is_none().then_some(("broker/configure", ("broker", &id.to_string())))))
            (links)
        }
    };
    Ok(Page::new("brokers", "Brokers", content))
}
