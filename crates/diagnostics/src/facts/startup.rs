//! Asks the nodes that do not serve what they wait for.

use std::time::Duration;

use client::{Cluster, ClusterOptions};
use error_report::ErrorReport;
use futures_util::future::join_all;
use wire::{DescribeBrokersRequest, ErrorCode, Tag, TaggedFields};

use super::Facts;

/// A starting node answers at once, if it runs.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Returns why the node at `address` does not serve, if it runs and says so. `cluster` has the
/// connection settings.
pub async fn wait_of(cluster: &Cluster, address: &str) -> Option<ErrorReport> {
    let options = ClusterOptions {
        bootstrap: vec![address.to_owned()],
        only_bootstrap: true,
        retry_for: Duration::ZERO,
        ..cluster.options().clone()
    };
    let node = Cluster::new(cluster.world().clone(), options);
    let request = DescribeBrokersRequest {
        unknown: TaggedFields::flag(Tag::StartupWait),
        ..Default::default()
    };
    let response =
        cluster.world().clock.timeout(TIMEOUT, node.send_to_any(&request)).await?.ok()?;
    let is_waiting = response.error_code == ErrorCode::BrokerNotAvailable.number();
    if is_waiting { response.error_message.as_deref().map(ErrorReport::from_wire) } else { None }
}

/// Adds the waits of the registered nodes that are not up.
pub(super) async fn add(cluster: &Cluster, facts: &mut Facts) {
    let down = facts.brokers.values_mut().filter(|it| !it.is_up && !it.address.is_empty());
    join_all(
        down.map(async |broker| broker.startup_wait = wait_of(cluster, &broker.address).await),
    )
    .await;
}
