//! Objects that a resource declares. The operator would revert a change to them, so pages show their YAML instead.

use crds::Resource;
use maud::{Markup, html};
use serde_json::json;

use crate::context::Context;

/// Returns the resource's YAML if one matches.
pub(super) fn notice(ctx: &Context, matches: impl Fn(&Resource) -> bool) -> Option<Markup> {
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
