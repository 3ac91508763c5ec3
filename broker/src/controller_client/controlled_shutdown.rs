//! Waits until this broker can stop safely and acquires the disruption lease. The broker releases the lease when it
//! is back in sync; otherwise the lease expires.
//!
//! The wait ends early if, for some time, all remaining brokers are stopping or no controller is available.

use std::sync::Arc;
use std::time::Duration;

use engine::BrokerId;
use engine::metadata::Image;
use wire::{DisruptionLeaseRequest, Str};

use super::{BrokerLifecycle, ChannelError, ControllerChannel};
use crate::controller::{ACQUIRE, RELEASE, RENEW, lease_holder};
use crate::node::Node;

/// How long the controller may take to answer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause before it is asked again.
const RETRY_BACKOFF: Duration = Duration::from_millis(250);

/// How long those who went have to come back, when all others are told to stop as well. A process that is started
/// again at once is registered within seconds.
const RESTART_GRACE: Duration = Duration::from_secs(15);

fn request(node: &Node, operation: i8) -> DisruptionLeaseRequest {
    DisruptionLeaseRequest {
        operation,
        broker_id: node.id.0,
        holder: Str::from(lease_holder(node.id)),
        ttl_ms: node.state().settings.broker.stop_lease_ms,
        ..Default::default()
    }
}

/// Waits until the cluster can miss this broker and everybody knows that it goes, for a bounded time.
pub(crate) async fn wait_until_safe(node: &Node, channel: &ControllerChannel) {
    if node.state().image.brokers().count() < 2 {
        return;
    }
    let clock = &node.world.clock;
    // It may change meanwhile: who knows that the whole cluster ends has nobody wait any more.
    let wait_limit =
        || Duration::from_millis(node.state().settings.broker.stop_wait_ms.unsigned_abs());
    let started_at = clock.tick();
    let mut last_reason = String::new();
    // Since when there is nobody to wait for, as far as is known: all others are told to stop too, or nobody answers.
    let mut stalled_since = None;
    while clock.tick() < started_at.saturating_add(wait_limit()) {
        // Where the controller is here, and its majority has stopped, nothing is decided any more.
        let result = tokio::select! {
            biased;
            response = channel.send(request(node, ACQUIRE), REQUEST_TIMEOUT) => response,
            () = clock.sleep(REQUEST_TIMEOUT) => Err(ChannelError::NoController),
        };
        let reason = match result {
            Ok(response) if response.error_code == 0 => return,
            // Another holder acquired the lease for this shutdown.
            Ok(response) if response.broker_id == node.id.0 => return,
            Ok(response) => {
                stalled_since =
                    response.everybody_stops.then(|| stalled_since.unwrap_or_else(|| clock.tick()));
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

/// Gives the lease of this broker's own restart back once it is in sync; keeps it until then, and for the next stop if that
/// has begun.
pub(crate) async fn release_lease_when_in_sync(
    lifecycle: &BrokerLifecycle,
    channel: &ControllerChannel,
) {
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
        let operation = if is_in_sync(&state.image, node.id) { RELEASE } else { RENEW };
        let result = channel.send(request(node, operation), REQUEST_TIMEOUT).await;
        if !result.is_ok_and(|response| response.error_code == 0) {
            clock.sleep(RETRY_BACKOFF).await;
            continue;
        }
        // What was released is seen as a change of the state.
        let renewal = Duration::from_millis(lease.ttl_ms.unsigned_abs()) / 3;
        tokio::select! {
            biased;
            changed = states.changed() => if changed.is_err() { return },
            () = clock.sleep(renewal) => {}
        }
    }
}

fn is_in_sync(image: &Image, id: BrokerId) -> bool {
    lagging_partitions(image, id).0 == 0 && image.broker(id).is_some_and(|broker| !broker.fenced)
}

/// How many partitions the broker is behind in, and the first of them. If those that nobody leads counted, one lost
/// partition would make all its brokers unready, and with them the way in for everybody.
pub(crate) fn lagging_partitions(image: &Image, id: BrokerId) -> (usize, String) {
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
