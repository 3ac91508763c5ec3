//! Which brokers are heard of. Lives on the control thread; acts only while this node is the active
//! controller. What a silence means is decided by [`engine::sessions`].

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use engine::BrokerId;
use engine::broker_sessions::{BrokerSessions, Effect, Event, SessionConfig};
use engine::metadata::Decision;
use futures_util::future::join_all;
use tokio::sync::Notify;
use world::tasks::spawn_local;

use super::ActiveController;

/// Pause after a fence could not be decided.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
/// When to look whether anybody listens where a connection came from that has ended: each after the one before.
const PROBE_DELAYS_MS: [u64; 4] = [0, 30, 100, 300];
/// Who does not answer a knock by then is cut off, and waited for.
const PROBE_TIMEOUT: Duration = Duration::from_millis(400);
/// A longer delay after the end of a session means that this node was stalled.
const STALL_MIN: Duration = Duration::from_millis(100);

/// The shards that read the heartbeats of other brokers.
pub(crate) trait LocalShards {
    /// Returns once every shard has polled its sockets.
    async fn poll_sockets(&self);
}

/// Whom this node hears of. Told from any thread.
#[derive(Default)]
pub(crate) struct HeartbeatTracker {
    sessions: Mutex<BrokerSessions>,
    /// Another session may be the next to end.
    changed: Notify,
}

impl HeartbeatTracker {
    fn sessions(&self) -> MutexGuard<'_, BrokerSessions> {
        self.sessions.lock().expect("no panic while it is held")
    }
}

/// Takes what was heard of a broker. It counts once this node is the active controller.
pub(crate) fn record_event(active: &ActiveController, event: Event) {
    let _ = step(active, event);
    active.heartbeats.changed.notify_one();
}

/// Whom to fence.
fn step(active: &ActiveController, event: Event) -> Vec<Effect> {
    let config = session_config(active);
    active.heartbeats.sessions().step(event, &config, active.node.now())
}

/// Fences the silent, for ever.
pub(crate) async fn run_session_expiry(
    active: Arc<ActiveController>,
    longest_session: impl Fn() -> Duration,
    shards: impl LocalShards,
) {
    let clock = Arc::clone(&active.node.world.clock);
    let mut leaderships = active.node.leaderships();
    let mut active_term = None;
    loop {
        let term = leaderships.borrow_and_update().active_term();
        if term != active_term {
            active_term = term;
            if active_term.is_some() {
                reset_sessions(&active, longest_session());
                probe_all(&active);
            }
        }
        let deadline = active_term.and_then(|_| active.heartbeats.sessions().next_deadline());
        tokio::select! {
            biased;
            changed = leaderships.changed() => if changed.is_err() { return },
            () = clock.sleep_until(deadline.unwrap_or(Duration::MAX)), if deadline.is_some() => {
                // Heartbeats may be waiting for a shard that is busy.
                shards.poll_sockets().await;
                if deadline.is_some_and(|it| clock.tick() > it + STALL_MIN) {
                    let _ = step(&active, Event::Stalled);
                }
                if !fence_expired(&active, active_term.unwrap_or_default()).await {
                    clock.sleep(RETRY_BACKOFF).await;
                }
            }
            () = active.heartbeats.changed.notified() => {}
        }
    }
}

/// Forgets what was heard before this node became the active controller.
fn reset_sessions(active: &ActiveController, longest_session: Duration) {
    let mut config = session_config(active);
    // The previous controller may have had a longer session timeout, and its leases still run.
    config.timeout = config.timeout.max(longest_session);
    // Held before the state is read: whoever is let in meanwhile is heard of behind it.
    let mut sessions = active.heartbeats.sessions();
    let state = active.node.state();
    let unfenced = state.image.brokers().filter(|(_, broker)| !broker.fenced);
    let unfenced = unfenced.map(|(id, broker)| (id, broker.epoch)).collect();
    let _ = sessions.step(Event::BecameController(unfenced), &config, active.node.now());
}

/// Tries once to reach every broker that may lead. An election often has a reason: where nobody listens
/// any more, nobody has to be waited for.
fn probe_all(active: &Arc<ActiveController>) {
    let state = active.node.state();
    let peers = state.image.live_brokers().map(|(id, _)| id).filter(|id| *id != active.node.id);
    for id in peers {
        let active = Arc::clone(active);
        spawn_local(async move {
            probe(&active, id).await;
        });
    }
}

/// The connection that a broker's heartbeats came by has ended. That may be the end of its process, of which some
/// sockets go before others: looks a few times whether anybody listens there.
pub(crate) fn connection_lost(active: &Arc<ActiveController>, id: BrokerId) {
    let active = Arc::clone(active);
    spawn_local(async move {
        for delay in PROBE_DELAYS_MS.map(Duration::from_millis) {
            active.node.world.clock.sleep(delay).await;
            let is_active = active.node.leadership().active_term().is_some();
            if !is_active || active.node.lifecycle.is_stopping() || probe(&active, id).await {
                return;
            }
        }
    });
}

/// Whether nobody listens at a broker's address, which is taken note of.
async fn probe(active: &Arc<ActiveController>, id: BrokerId) -> bool {
    let Some((host, port)) = active.node.address_of(id) else { return false };

    let is_refused = tokio::select! {
        biased;
        refused = active.node.peers.is_refused(&host, port) => refused,
        () = active.node.world.clock.sleep(PROBE_TIMEOUT) => false,
    };
    if is_refused {
        record_event(active, Event::ConnectionRefused { id });
    }
    is_refused
}

/// Has all be fenced whose sessions have ended; whether that could be decided. Asked together, they share a
/// proposal.
async fn fence_expired(active: &Arc<ActiveController>, term: u64) -> bool {
    let expired = step(active, Event::Tick).into_iter();
    let fences = expired.map(|Effect::Fence { id, epoch }| fence(active, term, id, epoch));
    join_all(fences).await.into_iter().all(|ok| ok)
}

async fn fence(active: &Arc<ActiveController>, term: u64, id: BrokerId, epoch: i64) -> bool {
    let shared = Arc::clone(active);
    // A broker that shut down gracefully is expected to stop its heartbeats.
    let is_expected = active
        .node
        .state()
        .image
        .broker(id)
        .is_some_and(|it| it.fenced || it.in_controlled_shutdown);
    let outcome = active.control.decide(move |controller| {
        // It may have been heard of meanwhile, here or by a controller between two terms of this one.
        let is_alive = shared.heartbeats.sessions().is_alive(id, shared.node.now());
        if is_alive || shared.node.leadership().active_term() != Some(term) {
            return Decision { records: Vec::new(), reply: Ok(false) };
        }
        let Decision { records, reply } = controller.fence_broker(id, epoch, true);
        Decision { records, reply: reply.map(|()| true) }
    });
    let outcome = outcome.await;
    match &outcome {
        Ok(Ok(false)) => return true,
        Ok(Ok(true)) if is_expected => tracing::debug!(broker = id.0, "broker session ended"),
        Ok(Ok(true)) => tracing::warn!(broker = id.0, "broker fenced: heartbeat lost"),
        Ok(Err(unknown)) => {
            tracing::debug!(%unknown, "broker not fenced: its registration has changed");
        }
        Err(error) => tracing::debug!(%error, "cannot fence the broker; will retry"),
    }
    if outcome.is_ok() {
        let _ = step(active, Event::Fenced { id, epoch });
    }
    outcome.is_ok()
}

fn session_config(active: &ActiveController) -> SessionConfig {
    let state = active.node.state();
    let millis = |value: i32| Duration::from_millis(u64::from(value.unsigned_abs()));
    SessionConfig {
        timeout: millis(state.settings.broker.broker_session_timeout_ms),
        ..SessionConfig::default()
    }
}
