//! Waits until this broker can stop safely and acquires the disruption lease. The broker releases the lease when it
//! is back in sync; otherwise the lease expires.
//!
//! The wait ends early if, for some time, all remaining brokers are stopping or no controller is available.

use std::sync::Arc;
use std::time::Duration;

use engine::BrokerId;
use engine::metadata::Image;
use wire::{DisruptionLeaseRequest, Str};

use super::{AskError, BrokerLifecycle, ControllerChannel};
use crate::controller::{ACQUIRE, RELEASE, RENEW, holder};
use crate::node::Node;

/// How long the controller may take to answer.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Pause before it is asked again.
const PAUSE: Duration = Duration::from_millis(250);

/// How long those who went have to come back, when all others are told to stop as well. A process that is started
/// again at once is registered within seconds.
const COMES_BACK: Duration = Duration::from_secs(15);

fn request(node: &Node, operation: i8) -> DisruptionLeaseRequest {
    DisruptionLeaseRequest {
        operation,
        broker_id: node.id.0,
        holder: Str::from(holder(node.id)),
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
    let began = clock.tick();
    let mut told = String::new();
    // Since when there is nobody to wait for, as far as is known: all others are told to stop too, or nobody answers.
    let mut in_vain = None;
    while clock.tick() < began.saturating_add(wait_limit()) {
        // Where the controller is here, and its majority has stopped, nothing is decided any more.
        let asked = tokio::select! {
            biased;
            answer = channel.ask(request(node, ACQUIRE), TIMEOUT) => answer,
            () = clock.sleep(TIMEOUT) => Err(AskError::NoController),
        };
        let why = match asked {
            Ok(answer) if answer.error_code == 0 => return,
            // Another holder acquired the lease for this shutdown.
            Ok(answer) if answer.broker_id == node.id.0 => return,
            Ok(answer) => {
                in_vain = answer.everybody_stops.then(|| in_vain.unwrap_or_else(|| clock.tick()));
                answer.error_message.map(|why| why.to_string()).unwrap_or_default()
            }
            Err(error) => {
                in_vain = in_vain.or_else(|| Some(clock.tick()));
                error.to_string()
            }
        };
        if in_vain.is_some_and(|since| clock.tick() >= since + COMES_BACK) {
            tracing::info!(
                %why,
                "stopping without the disruption lease: no controller is available, or all \
                 brokers are stopping"
            );
            return;
        }
        if why != told {
            tracing::info!(%why, "waiting until it is safe to stop");
            told = why;
        }
        clock.sleep(PAUSE).await;
    }
    if wait_limit().is_zero() {
        tracing::info!("stopping without waiting: klamm.stop.wait.ms is 0");
    } else {
        tracing::warn!(
            why = %told,
            "timed out waiting until it is safe to stop; stopping anyway; hint: raise \
             klamm.stop.wait.ms to wait longer"
        );
    }
}

/// Gives the lease of this broker's own restart back once it is in sync; keeps it until then, and for the next stop if that
/// has begun.
pub(crate) async fn give_lease_back(membership: &BrokerLifecycle, channel: &ControllerChannel) {
    let node = &membership.node;
    let clock = Arc::clone(&node.world.clock);
    let mut states = node.states();
    while !membership.is_leaving() {
        let state = Arc::clone(&states.borrow_and_update());
        let own = holder(node.id);
        let is_own =
            |lease: &engine::metadata::Lease| lease.broker == node.id && *lease.holder == *own;
        let Some(lease) = state.image.lease().filter(|lease| is_own(lease)) else { return };
        let operation = if is_in_sync(&state.image, node.id) { RELEASE } else { RENEW };
        let asked = channel.ask(request(node, operation), TIMEOUT).await;
        if !asked.is_ok_and(|answer| answer.error_code == 0) {
            clock.sleep(PAUSE).await;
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
    behind(image, id).0 == 0 && image.broker(id).is_some_and(|broker| !broker.fenced)
}

/// How many partitions the broker is behind in, and the first of them. If those that nobody leads counted, one lost
/// partition would make all its brokers unready, and with them the way in for everybody.
pub(crate) fn behind(image: &Image, id: BrokerId) -> (usize, String) {
    let (mut count, mut first) = (0, String::new());
    for topic in image.topics() {
        for (index, partition) in topic.partitions.iter().enumerate() {
            if partition.is_behind(id) {
                if count == 0 {
                    first = format!("{}-{index}", topic.name);
                }
                count += 1;
            }
        }
    }
    (count, first)
}
