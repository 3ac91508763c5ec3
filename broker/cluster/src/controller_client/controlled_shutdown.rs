//! Waits until this broker can stop safely and acquires the disruption lease, the cluster-wide lock
//! for stopping a broker. The broker releases the lease when it is back in sync; otherwise the
//! lease expires.
//!
//! The wait ends early if, for some time, all remaining brokers are stopping or no controller is
//! available.

use std::sync::Arc;
use std::time::Duration;

use engine::BrokerId;
use engine::metadata::Image;
use wire::private::LeaseOperation;
use wire::{DisruptionLeaseRequest, Str};

use super::{BrokerLifecycle, ChannelError, ControllerChannel};
use crate::controller::lease_holder;
use crate::node::Node;

/// The timeout of a request to the controller.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The delay before a retry.
const RETRY_BACKOFF: Duration = Duration::from_millis(250);

/// How long to wait for stopped brokers to return when all remaining brokers are stopping too. A
/// process that is restarted immediately registers within seconds.
const RESTART_GRACE: Duration = Duration::from_secs(15);

fn request(node: &Node, operation: LeaseOperation) -> DisruptionLeaseRequest {
    DisruptionLeaseRequest {
        operation: operation.code(),
        broker_id: node.id.0,
        holder: Str::from(lease_holder(node.id)),
        ttl_ms: node.state().settings.broker.stop_lease_ms,
        ..Default::default()
    }
}

/// Waits, for a bounded time, until the cluster can do without this broker and the disruption lease
/// is held for it.
pub async fn wait_until_safe(node: &Node, channel: &ControllerChannel) {
    if node.state().image.brokers().count() < 2 {
        return;
    }
    let clock = &node.world.clock;
    // Read the setting each time. It is set to 0 to end the wait when the whole cluster is being
    // stopped.
    let wait_limit =
        || Duration::from_millis(node.state().settings.broker.stop_wait_ms.unsigned_abs());
    let started_at = clock.tick();
    let mut last_reason = String::new();
    // The time since which waiting appears pointless: all other brokers are stopping too, or no
    // controller responds.
    let mut stalled_since = None;
    while clock.tick() < started_at.saturating_add(wait_limit()) {
        // A local controller that has lost its majority never responds, so the timeout is enforced
        // here.
        let result = clock
            .timeout(
                REQUEST_TIMEOUT,
                channel.send(request(node, LeaseOperation::Acquire), REQUEST_TIMEOUT),
            )
            .await
            .unwrap_or(Err(ChannelError::NoController));
        let reason = match result {
            Ok(response) if response.error_code == 0 => return,
            // Another holder acquired the lease for this shutdown.
            Ok(response) if response.broker_id == node.id.0 => return,
            Ok(response) => {
                stalled_since = response
                    .all_brokers_stopping
                    .then(|| stalled_since.unwrap_or_else(|| clock.tick()));
                response.error_message.map(|reason| reason.to_string()).unwrap_or_default()
            }
            Err(error) => {
                stalled_since = stalled_since.or_else(|| Some(clock.tick()));
                error.to_string()
            }
        };
        if stalled_since.is_some_and(|since| clock.tick() >= since + RESTART_GRACE) {
            tracing::info!(
                why = %reason,
                "stopping without the disruption lease: no controller is available, or all \
                 brokers are stopping"
            );
            return;
        }
        if reason != last_reason {
            tracing::info!(why = %reason, "waiting until it is safe to stop");
            last_reason = reason;
        }
        clock.sleep(RETRY_BACKOFF).await;
    }
    if wait_limit().is_zero() {
        tracing::info!("stopping without waiting: klamm.stop.wait.ms is 0");
    } else {
        tracing::warn!(
            why = %last_reason,
            "timed out waiting until it is safe to stop; stopping anyway; hint: raise \
             klamm.stop.wait.ms to wait longer"
        );
    }
}

/// Renews the lease for this broker's own restart until the broker is in sync, and then releases
/// it. Keeps the lease if another shutdown has begun.
pub async fn release_lease_when_in_sync(lifecycle: &BrokerLifecycle, channel: &ControllerChannel) {
    let node = &lifecycle.node;
    let clock = Arc::clone(&node.world.clock);
    let mut states = node.states();
    while !lifecycle.is_shutting_down() {
        let state = Arc::clone(&states.borrow_and_update());
        let own_holder = lease_holder(node.id);
        let is_own = |lease: &engine::metadata::Lease| {
            lease.broker == node.id && *lease.holder == *own_holder
        };
        let Some(lease) = state.image.lease().filter(|lease| is_own(lease)) else { return };
        let operation = if is_in_sync(&state.image, node.id) {
            LeaseOperation::Release
        } else {
            LeaseOperation::Renew
        };
        let result = channel.send(request(node, operation), REQUEST_TIMEOUT).await;
        if !result.is_ok_and(|response| response.error_code == 0) {
            clock.sleep(RETRY_BACKOFF).await;
            continue;
        }
        // A release shows up as a state change.
        let renewal = Duration::from_millis(lease.ttl_ms.unsigned_abs()) / 3;
        if let Some(Err(_)) = clock.timeout(renewal, states.changed()).await {
            return;
        }
    }
}

fn is_in_sync(image: &Image, id: BrokerId) -> bool {
    lagging_partitions(image, id).0 == 0 && image.broker(id).is_some_and(|broker| !broker.fenced)
}

/// Returns the number of partitions in which the broker lags, and the name of the first. Leaderless
/// partitions do not count: otherwise one lost partition would make all its brokers unready, and
/// cut off every client's bootstrap.
pub fn lagging_partitions(image: &Image, id: BrokerId) -> (usize, String) {
    let (mut count, mut first) = (0, String::new());
    for topic in image.topics() {
        for (index, partition) in topic.partitions.iter().enumerate() {
            if partition.is_lagging(id) {
                if count == 0 {
                    first = format!("{}-{index}", topic.name);
                }
                count += 1;
            }
        }
    }
    (count, first)
}
