//! Objects that a resource declares. The operator would revert a change to them, so pages name the resource instead.

use client::admin::protection::{Change, Object, ObjectKind, Ownership};
use crds::Resource;
use maud::{Html, html};
use serde_json::json;

use crate::context::Context;
use crate::problem::{Problem, Result};

/// Fails if the brokers would refuse a change, so that the user is not asked to confirm it.
pub(super) async fn check(
    ctx: &Context,
    kind: ObjectKind,
    name: &str,
    change: Change,
) -> Result<()> {
    let refusal = ctx.admin().refusal(&Object::new(kind, name), change).await?;
    refusal.map_or(Ok(()), |it| Err(Problem::forbidden(it)))
}

/// Names the resource that declares an object. `may_see_spec` tells whether the user may see its YAML.
pub(super) async fn owner_notice(
    ctx: &Context,
    kind: ObjectKind,
    name: &str,
    may_see_spec: bool,
) -> Result<Option<Html>> {
    let ownership = ctx.admin().owner(&Object::new(kind, name)).await?;
    Ok(ownership.map(|it| show_owner(ctx, &it, may_see_spec)))
}

pub(super) fn show_owner(ctx: &Context, ownership: &Ownership, may_see_spec: bool) -> Html {
    let owner = ownership.owner.to_string();
    html! {
        @if let Some(yaml) = notice(ctx, |it| may_see_spec && it.key().to_string() == owner) {
            (yaml)
            @if ownership.to_string() != owner { p.muted { (ownership) } }
        } @else if ownership.is_orphaned {
            p.notice.info { "Protected by " strong.name { (ownership) } ". To change it, apply that resource again." }
        } @else {
            p.notice.info { "Declared by " strong.name { (ownership) } ". To change it, edit that resource." }
        }
    }
}

/// Returns the resource's YAML if one matches.
pub(super) fn notice(ctx: &Context, matches: impl Fn(&Resource) -> bool) -> Option<Html> {
    let resources = ctx.console.environment.resources();
    let resource = resources.iter().find(|it| matches(it))?;
    let key = resource.key();
    let spec = serde_saphyr::to_string(&json!({ "spec": resource.spec_json() })).ok()?;
    let (version, kind) = (crds::API_VERSION, key.kind.as_str());
    let yaml = format!(
        "apiVersion: {version}\nkind: {kind}\nmetadata:\n  name: {}\n  namespace: {}\n{spec}",
        key.name, key.namespace
    );
    Some(html! {
        details.notice.info {
            summary { "The " (kind) " resource " strong { (key.name) } " declares this. To change it, edit that YAML." }
            pre { (yaml) }
        }
    })
}
