//! The cluster's health, traffic, brokers and quorum.

use diagnostics::facts::{Facts, rows};
use diagnostics::findings::{Finding, Urgency, findings};
use diagnostics::text::{bytes, pluralize};
use maud::{Html, html};

use super::Page;
use super::chart::chart;
use super::widgets::{UNKNOWN, badge, card, count, rate, size, stat, table, with_code};
use crate::context::Context;
use crate::problem::Result;

/// Further findings of one kind are folded.
const ALIKE_SHOWN: usize = 2;

pub(crate) async fn page(ctx: &Context) -> Result<Page> {
    let samples = &ctx.session.samples;
    let mut facts = Facts::clone(&*samples.current(ctx.admin()).await?);
    // The checks take dozens of round trips. A browser gets the rest first, and then asks again.
    let is_navigation = ctx.request.header("accept").is_some_and(|it| it.starts_with("text/html"));
    let diagnosis = if is_navigation { Facts::default() } else { diagnose(ctx).await? };
    // A broker that is down is not in the metadata, but its replicas are.
    let replicas = facts.partitions().flat_map(|(.., it)| it.replicas.iter().copied());
    for id in
        replicas.chain(diagnosis.brokers.keys().copied()).collect::<std::collections::BTreeSet<_>>()
    {
        let known = diagnosis.brokers.get(&id).filter(|it| !it.is_serving);
        facts.brokers.entry(id).or_insert_with(|| known.cloned().unwrap_or_default());
    }
    facts.controller = diagnosis.controller;
    facts.topics.retain(|_, it| !it.is_internal);
    let (topics, totals) = (facts.topics.values(), samples.totals.borrow());
    let stored = facts
        .brokers
        .values()
        .filter_map(|it| Some(it.storage.as_ref()?.log_bytes))
        .reduce(i64::saturating_add);
    let content = html! {
        div.stack id="overview" data-live {
            @if is_navigation { section.card.health data-pending { h2 { "Checking the cluster…" } } } @else { (health(&diagnosis)) }
            (super::widgets::missing_groups(&facts))
            dl.stats {
                (stat("Brokers up", format!("{} of {}", facts.brokers.values().filter(|it| it.is_up).count(), facts.brokers.len())))
                (stat("Topics", size(topics.clone().count())))
                (stat("Partitions", size(topics.map(|it| it.partitions.len()).sum())))
                (stat("Groups", size(facts.groups.len())))
                (stat("On disk", stored.map_or(UNKNOWN.to_owned(), bytes)))
            }
            div.columns {
                (chart("Records per second", &totals, &[(0, "In"), (1, "Out")]))
                (chart("Lag of all groups", &totals, &[(2, "Records")]))
            }
            (card("Brokers", &brokers(&facts, &diagnosis)))
        }
    };
    Ok(Page::new("overview", "Overview", content)
        .with_actions(html! { span.muted { "Cluster " code { (facts.cluster_id) } } }))
}

async fn diagnose(ctx: &Context) -> Result<Facts> {
    let mut facts = Facts::clone(&*ctx.session.samples.diagnosis(ctx.admin()).await?);
    // The brokers never see the resources, so their ACLs cannot be applied one by one.
    match ctx.admin().may_describe_cluster().await {
        Ok(true) => {
            facts.resources = ctx.console.environment.resources().iter().map(Into::into).collect();
        }
        Ok(false) => {}
        Err(error) => facts.record_unknown("the resources", &error),
    }
    Ok(facts)
}

fn health(facts: &Facts) -> Html {
    // Every page says so.
    let found: Vec<_> = findings(facts).into_iter().filter(|it| !it.is_note()).collect();
    let (tone, summary) = match found.first().map(|it| it.urgency) {
        None if facts.unknown.is_empty() => ("good", "No problems found".to_owned()),
        None => ("good", "No problems found in what you may see".to_owned()),
        Some(urgency) => (tone_of(urgency), pluralize(found.len(), "finding")),
    };
    html! {
        section class={ "card health " (tone) } {
            h2 { (summary) }
            @for alike in found.chunk_by(|a, b| a.name == b.name) {
                @let (shown, folded) = alike.split_at(alike.len().min(ALIKE_SHOWN));
                @for it in shown { (finding(it)) }
                @if let Some(first) = folded.first() {
                    details id={ "more-" (first.name) } {
                        summary.muted { (folded.len()) " more of this kind" }
                        @for it in folded { (finding(it)) }
                    }
                }
            }
            @if !facts.unknown.is_empty() {
                details id="unchecked" {
                    summary.muted { (pluralize(facts.unknown.len(), "check")) " could not be run" }
                    ul { @for cause in facts.unknown.iter().take(20) { li.sentence { (cause) } } }
                }
            }
        }
    }
}

pub(super) fn finding(finding: &Finding) -> Html {
    html! {
        div.finding {
            (badge(tone_of(finding.urgency), &finding.urgency.to_string()))
            div { p.sentence { (finding.problem) } p.muted.sentence { (with_code(&finding.remedy)) } }
        }
    }
}

fn tone_of(urgency: Urgency) -> &'static str {
    match urgency {
        Urgency::Now => "bad",
        Urgency::Soon => "warn",
        Urgency::Sometime => "info",
    }
}

fn brokers(facts: &Facts, diagnosis: &Facts) -> Html {
    let rows = html! {
        @for row in rows::brokers(facts) {
            @let broker = &facts.brokers[&row.id];
            tr {
                td { strong { (row.id) } " " span.muted { (broker.address) @if let Some(rack) = &broker.rack { ", " (rack) } } }
                td { (badge(if broker.is_up && broker.degraded.is_none() { "good" } else { "bad" }, row.state)) }
                td {
                    @match diagnosis.voters.iter().find(|it| it.id == row.id) {
                        _ if row.controller && !diagnosis.voters.is_empty() => (badge("info", "leader")),
                        Some(voter) => { "voter" @if let Some(lag @ 1..) = voter.lag { ", " (count(lag)) " behind" } },
                        None => (UNKNOWN),
                    }
                }
                td.number { (size(row.leaders)) }
                td.number { (size(row.in_sync)) " of " (size(row.replicas)) }
                td.number { (rate(row.records_in_per_second)) }
                td.number { (row.log_bytes.map_or(UNKNOWN.to_owned(), bytes)) }
                td.number {
                    @if let Some(percent) = row.volume_percent {
                        meter min="0" max="100" high="85" value=(percent) aria-label="Disk in use" {} " " (percent) "%"
                    }
                }
            }
        }
    };
    table(
        &["Broker", "State", "Quorum", "#Leaders", "#In sync", "#Records in", "#Logs", "#Disk"],
        &rows,
    )
}
