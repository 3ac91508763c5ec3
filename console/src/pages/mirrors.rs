//! Mirrors with their lag and problems. Promotions are left to `klamm mirror`, which watches them.

use client::admin::mirrors::{
    DescribedMirror, MirrorChange, MirrorOperation, MirrorState, ProblemReason, spec_of,
};
use crds::Resource;
use maud::{Html, html};

use super::widgets::{
    action_button, age, badge, count_or_unknown, empty, stat, table, topic_link, with_code,
};
use super::{Outcome, Page, declared};
use crate::context::Context;
use crate::problem::{Problem, Result};

const TOPICS_SHOWN: usize = 50;

pub(super) async fn describe(ctx: &Context) -> Result<Vec<DescribedMirror>> {
    if !ctx.admin().is_klamm().await? {
        return Ok(Vec::new());
    }
    // A listener that does not serve this request closes the connection, which other requests must not share.
    let cluster = ctx.admin().cluster().fork(std::time::Duration::ZERO);
    Ok(client::Admin::new(cluster).describe_mirrors(None, true).await?)
}

pub(crate) async fn page(ctx: &Context) -> Result<Page> {
    let mirrors = describe(ctx).await?;
    let content = html! {
        div.stack id="mirrors" data-live {
            @for mirror in &mirrors { (show(ctx, mirror)) }
            @if mirrors.is_empty() {
                div.card { (empty("No mirrors", "A mirror copies topics from Kafka or Klamm with the same offsets. Start with `klamm mirror check`.")) }
            }
        }
    };
    Ok(Page::new("mirrors", "Mirrors", content))
}

fn show(ctx: &Context, mirror: &DescribedMirror) -> Html {
    let (state, known) =
        (MirrorState::parse(&mirror.state), |value: i64| Some(value).filter(|it| *it >= 0));
    let mut topics: Vec<_> = (mirror.topics.iter())
        .map(|topic| {
            let lags = topic
                .partitions
                .iter()
                .map(|it| Some((known(it.source_end_offset)? - known(it.end_offset)?).max(0)));
            (lags.sum::<Option<i64>>(), topic)
        })
        .collect();
    topics.sort_by_key(|(lag, _)| -lag.unwrap_or(i64::MAX));
    let rows = html! {
        @for (lag, topic) in topics.iter().take(TOPICS_SHOWN) {
            tr {
                td { (topic_link(&topic.name)) }
                td.number { (topic.partitions.len()) }
                td.number { (topic.partitions.iter().filter(|it| it.stop_reason.is_some()).count()) }
                td.number { (count_or_unknown(*lag)) }
            }
        }
    };
    let change = |label, state: MirrorState| {
        action_button(
            ctx,
            label,
            "small",
            "mirror/state",
            &[("name", &mirror.name), ("state", state.name())],
        )
    };
    html! {
        section.card.stack {
            div.status {
                h2 { (&*mirror.name) " " (badge(if state.is_some_and(MirrorState::is_copying) { "good" } else { "plain" }, &mirror.state)) }
                @match state {
                    _ if mirror.owner.is_some() => {},
                    Some(MirrorState::Mirroring) => (change("Pause", MirrorState::Paused)),
                    Some(MirrorState::Paused) => (change("Resume", MirrorState::Mirroring)),
                    _ => {},
                }
            }
            @if let Some(notice) = declared::notice(ctx, |it| matches!(it, Resource::Mirror(it) if it.status.as_ref().is_some_and(|it| it.name.as_deref() == Some(&*mirror.name)))) { (notice) }
            dl.stats {
                (stat("Source", html! { small { (spec_of(mirror).and_then(|it| it.bootstrap.into_iter().next()).unwrap_or_default()) } }))
                (stat("Lag", count_or_unknown(known(mirror.lag_records))))
                (stat("Behind", age(known(mirror.lag_ms))))
                (stat("Groups", mirror.group_count))
            }
            @for problem in &mirror.problems {
                @let is_mild = ProblemReason::parse(&problem.reason).is_some_and(|it| it.is_notice() || it.is_wait());
                p class={ "notice " (if is_mild { "info" } else { "warn" }) } { strong { (&*problem.reason) ": " } (with_code(&problem.message)) }
            }
            @if !topics.is_empty() { (table(&["Topic", "#Partitions", "#Stopped", "#Lag"], &rows)) }
            @if topics.len() > TOPICS_SHOWN { p.muted { (topics.len() - TOPICS_SHOWN) " topics with less lag are not shown." } }
        }
    }
}

pub(crate) async fn set_state(ctx: &Context) -> Result<Outcome> {
    let (name, state) =
        (ctx.request.required("name")?, MirrorState::parse(ctx.request.text("state")));
    let state = state.filter(|it| matches!(it, MirrorState::Mirroring | MirrorState::Paused));
    let state =
        state.ok_or_else(|| Problem::invalid("the console only pauses and resumes mirrors"))?;
    ctx.admin()
        .alter_mirror(MirrorChange {
            state: Some(state),
            ..MirrorChange::new(name, MirrorOperation::SetState)
        })
        .await?;
    Ok(Outcome::done(format!("Mirror {name} is {}", state.name().to_lowercase())))
}
