//! Open transactions, which hold back `read_committed` consumers.

use std::collections::BTreeSet;

use client::admin::transactions::TransactionDescription;
use client::{TransactionOptions, TransactionalProducer};
use diagnostics::names::visible;
use diagnostics::text::pluralize;
use maud::html;

use super::widgets::{
    PINNED, action_button, age, ask, badge, empty, is_confirmed, paginate, pin, shorten, table,
    topic_link,
};
use super::{Outcome, Page};
use crate::context::Context;
use crate::problem::{Problem, Result};

const OPEN: &str = "Ongoing";

pub(crate) async fn page(ctx: &Context) -> Result<Page> {
    let mut listed = ctx.admin().list_transactions(&[]).await?;
    listed.retain(|it| it.state == OPEN || it.state.starts_with("Prepare"));
    let (shown, links) = paginate(ctx, &listed);
    let requests = shown.iter().map(|listing| ctx.admin().describe_transaction(&listing.id));
    let mut described = futures_util::future::join_all(requests).await;
    // It may have expired in the meantime.
    described.retain(|it| {
        it.as_ref().err().and_then(client::Error::code)
            != Some(wire::ErrorCode::TransactionalIdNotFound)
    });
    let described = described.into_iter().collect::<std::result::Result<Vec<_>, _>>()?;
    let rows = html! {
        @for it in &described {
            tr {
                td.name { strong { (shorten(&visible(&it.listing.id), 200)) } }
                td { (badge("info", &it.listing.state)) }
                td { @for topic in it.partitions.iter().map(|it| &it.topic).collect::<BTreeSet<_>>().iter().take(5) { (topic_link(topic)) " " } }
                td.number { (it.listing.producer_id) }
                td.number { (age(it.started_ms.map(|it| ctx.now_ms() - it))) }
                td.number { (age(Some(it.timeout_ms.into()))) }
                td.number { (action_button(ctx, "Abort", "small risky", "transaction/abort", &[("id", &it.listing.id), (PINNED, &identity(it))])) }
            }
        }
    };
    let content = html! {
        div.card id="transactions" data-live {
            @if listed.is_empty() {
                (empty("No open transactions", "An open transaction holds back `read_committed` consumers until it ends."))
            } @else {
                (table(&["Transactional id", "State", "Topics", "#Producer", "#Open for", "#Timeout", ""], &rows)) (links)
            }
        }
    };
    Ok(Page::new("transactions", "Transactions", content))
}

/// Tells a transaction from the others of its transactional id.
fn identity(it: &TransactionDescription) -> String {
    format!("{}-{}-{}", it.listing.producer_id, it.producer_epoch, it.started_ms.unwrap_or(-1))
}

pub(crate) async fn abort(ctx: &Context) -> Result<Outcome> {
    let id = ctx.request.required("id")?;
    let transaction = ctx.admin().describe_transaction(id).await?;
    if transaction.listing.state != OPEN {
        return Err(Problem::new(
            hyper::StatusCode::CONFLICT,
            "the transaction has ended in the meantime",
        ));
    }
    let identity = identity(&transaction);
    let pinned = pin(ctx, "the open transaction", &identity)?;
    if !is_confirmed(ctx) {
        let consequence = html! {
            p { "This discards what " strong.name { (id) } " has written to " (pluralize(transaction.partitions.len(), "partition")) ", and fences its producer." }
        };
        return Ok(ask(
            ctx,
            "Abort the transaction?",
            &consequence,
            "Abort the transaction",
            &[pinned],
        ));
    }
    let options =
        TransactionOptions { id: id.to_owned(), timeout_ms: transaction.timeout_ms, is_v2: false };
    TransactionalProducer::init(ctx.admin().cluster().clone(), options).await?;
    Ok(Outcome::done(format!("Aborted the transaction of {id}")))
}
