//! Before a broker stops by request: it waits until it can be missed, and takes the disruption lease, so
//! that nobody else goes at the same time. Once it is back and in sync it gives the lease back; if it does
//! not come back, the lease runs out.
//!
//! If all that are there are told to stop, and of those who went none comes back for a while, they are not restarted one
//! after the other: the whole cluster ends, and nobody waits for anybody any more. Nor does who finds no controller for as
//! long: then others do without it already, or there are none.

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use engine::BrokerId;
use engine::metadata::Image;
use wire::{DisruptionLeaseRequest, Str};

use super::leases::{ACQUIRE, RELEASE, RENEW};
use super::link::{AskError, Link};
use crate::shared::{Shared, behind};

/// How long the controller may take to answer.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Pause before it is asked again.
const PAUSE: Duration = Duration::from_millis(250);

/// Who asked so lately is still told to stop.
const STILL_ASKS: Duration = Duration::from_secs(3);
/// How long those who went have to come back, when all others are told to stop as well. A process that is started
/// again at once is registered within seconds.
const COMES_BACK: Duration = Duration::from_secs(15);

/// On the active controller: a broker has asked whether it may stop.
pub(super) fn note(shared: &Shared, broker: BrokerId) {
    let mut stoppers = shared.stoppers.lock().unwrap_or_else(PoisonError::into_inner);
    stoppers.insert(broker, shared.world.clock.tick());
}

/// On the active controller: whether everybody who is there is told to stop.
pub(super) fn everybody_stops(shared: &Shared) -> bool {
    let now = shared.world.clock.tick();
    let stoppers = shared.stoppers.lock().unwrap_or_else(PoisonError::into_inner);
    let asks = |id: &BrokerId| stoppers.get(id).is_some_and(|at| now <= *at + STILL_ASKS);
    let state = shared.state();
    let mut there = state.image.brokers().filter(|(_, broker)| !broker.fenced);
    there.all(|(id, broker)| broker.in_controlled_shutdown || asks(&id))
}

/// Under which name a broker holds the lease for its own restart.
pub(super) fn holder(id: BrokerId) -> String {
    format!("broker-{id}")
}

fn request(shared: &Shared, operation: i8) -> DisruptionLeaseRequest {
    DisruptionLeaseRequest {
        operation,
        broker_id: shared.node.0,
        holder: Str::from(holder(shared.node)),
        ttl_ms: shared.state().settings.broker.stop_lease_ms,
        ..Default::default()
    }
}

/// Waits until the cluster can miss this broker and everybody knows that it goes, for a bounded time.
pub(crate) async fn wait_until_safe(shared: &Arc<Shared>) {
    if shared.state().image.brokers().count() < 2 {
        return;
    }
    let clock = &shared.world.clock;
    // It may change meanwhile: who knows that the whole cluster ends has nobody wait any more.
    let patience =
        || Duration::from_millis(shared.state().settings.broker.stop_wait_ms.unsigned_abs());
    let began = clock.tick();
    let link = Link::new(shared);
    let mut told = String::new();
    // Since when there is nobody to wait for, as far as is known: all others are told to stop too, or nobody answers.
    let mut in_vain = None;
    while clock.tick() < began.saturating_add(patience()) {
        // Where the controller is here, and its majority has stopped, nothing is decided any more.
        let asked = tokio::select! {
            biased;
            answer = link.ask(request(shared, ACQUIRE), TIMEOUT) => answer,
            () = clock.sleep(TIMEOUT) => Err(AskError::NoController),
        };
        let why = match asked {
            Ok(answer) if answer.error_code == 0 => return,
            // Somebody else has taken the lease for this very stop.
            Ok(answer) if answer.broker_id == shared.node.0 => return,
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
    if patience().is_zero() {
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
pub(crate) async fn give_lease_back(shared: Arc<Shared>) {
    let clock = Arc::clone(&shared.world.clock);
    let link = Link::new(&shared);
    let mut states = shared.states();
    while !shared.membership.is_leaving() {
        let state = Arc::clone(&states.borrow_and_update());
        let own = holder(shared.node);
        let is_own =
            |lease: &engine::metadata::Lease| lease.broker == shared.node && *lease.holder == *own;
        let Some(lease) = state.image.lease().filter(|lease| is_own(lease)) else { return };
        let operation = if is_in_sync(&state.image, shared.node) { RELEASE } else { RENEW };
        let asked = link.ask(request(&shared, operation), TIMEOUT).await;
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
