//! Asks the workers for what a Connect's status reports. If a request fails, its part stays as it is.

use crds::conditions::{self, Condition, SECURED};
use crds::connect::ConnectReason;
use crds::{Connect, ConnectStatus, Kind};
use futures_util::future::join_all;

use super::rest::{Rest, RestError};
use crate::now::Now;
use crate::platform::Resources;

/// The limits of the lists in the status.
const ITEMS_MAX: usize = 256;
const ITEM_CHARS_MAX: usize = 512;

fn bounded(mut items: Vec<String>) -> Vec<String> {
    items.sort();
    items.iter().take(ITEMS_MAX).map(|item| item.chars().take(ITEM_CHARS_MAX).collect()).collect()
}

pub(crate) async fn update_lists(
    rest: &Rest,
    connect: &Connect,
    resources: &Resources,
    status: &mut ConnectStatus,
) {
    if let Ok(plugins) = rest.plugins().await {
        let lines = plugins.iter().map(|plugin| {
            format!("{} {}", plugin.class, plugin.version.as_deref().unwrap_or("unknown"))
        });
        status.plugins = bounded(lines.collect());
    }
    if let Ok(mut names) = rest.connectors().await {
        let key = crds::resource::key(Kind::Connect, &connect.metadata);
        names.retain(|name| {
            resources.connectors(&key).all(|connector| connector.connector_name() != name)
        });
        status.unmanaged_connectors = bounded(names);
    }
}

/// Sets `Secured` from each worker's response to a request without the password.
pub(crate) async fn update_secured(
    rest: &Rest,
    connect: &Connect,
    status: &mut ConnectStatus,
    now: Now,
) {
    let anonymous = Rest { passwords: Vec::new(), ..rest.clone() };
    let responses =
        join_all(anonymous.each_worker().map(async |worker| worker.plugins().await.map(drop)))
            .await;
    let open = responses.iter().filter(|response| response.is_ok()).count();
    let closed =
        responses.iter().filter(|response| **response == Err(RestError::Unauthorized)).count();
    let (reason, message) = if !connect.has_rest_login() {
        (
            ConnectReason::LoginDisabled,
            "the REST port has no login; hint: remove spec.restAuthentication",
        )
    } else if open > 0 && connect.spec.rest_authentication.is_none() {
        let message = "the REST port has no login until the workers are replaced; hint: to start that, set \
                       spec.restAuthentication to Basic";
        (ConnectReason::RestartPending, message)
    } else if open > 0 {
        (
            ConnectReason::RestartPending,
            "the REST port has no login until the workers are replaced; hint: see Ready",
        )
    } else if usize::try_from(status.replicas) == Ok(closed) {
        (ConnectReason::LoginRequired, "")
    } else {
        return;
    };
    let condition = Condition {
        type_: SECURED.to_owned(),
        status: (reason == ConnectReason::LoginRequired).into(),
        reason: reason.as_str().to_owned(),
        message: message.to_owned(),
        observed_generation: connect.metadata.generation,
        last_transition_time: now.rfc3339(),
    };
    conditions::set(&mut status.conditions, condition);
}
