//! Broker liveness tracking. It runs on the control thread, and acts only while this node is the
//! active controller. [`engine::broker_sessions`] decides when a session expires.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use engine::broker_sessions::{BrokerSessions, Effect, Event, SessionConfig};
use engine::health::{Contact, is_cut_off_from};
use engine::metadata::{Broker, Decision, Predecessor};
use engine::{BrokerId, Now};
use futures_util::future::join_all;
use tokio::sync::Notify;
use world::sync::lock;
use world::tasks::spawn_local;

use super::{ActiveController, health};
use crate::quorum::VoterProgress;

/// The delay after a failed attempt to fence a broker.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
/// The delays between successive probes of a broker's port after its heartbeat connection closes.
const PROBE_DELAYS_MS: [u64; 4] = [0, 30, 100, 300];
/// A broker that does not respond to a probe within this time may be partitioned, so it is fenced
/// only when its session expires.
const PROBE_TIMEOUT: Duration = Duration::from_millis(400);
/// If the expiry check runs later than this after a session's deadline, this node counts as having
/// stalled.
const STALL_MIN: Duration = Duration::from_millis(100);
/// A node steps down at most this often because it hears nobody. If its successors hear nobody
/// either, the others are at fault and have to be fenced.
const STEP_DOWN_INTERVAL: Duration = Duration::from_secs(60);

/// The sessions of the brokers that send heartbeats to this node. Any thread may update it.
#[derive(Default)]
pub(crate) struct HeartbeatTracker {
    sessions: Mutex<BrokerSessions>,
    /// Signals that the next session deadline may have changed.
    changed: Notify,
    /// The epochs of the brokers whose heartbeat connections to this node are open.
    connected: Mutex<BTreeMap<BrokerId, i64>>,
}

impl HeartbeatTracker {
    pub(super) fn on_heartbeat(&self, id: BrokerId, epoch: i64) {
        lock(&self.connected).insert(id, epoch);
    }

    /// Returns the state of the process that is registered as `broker`.
    pub(super) fn predecessor(&self, id: BrokerId, broker: Option<&Broker>) -> Predecessor {
        // An unfenced broker has sent a heartbeat within its session timeout.
        match broker.filter(|broker| !broker.fenced) {
            None => Predecessor::Gone,
            Some(it) if lock(&self.connected).get(&id) == Some(&it.epoch) => Predecessor::Connected,
            Some(_) => Predecessor::Disconnected,
        }
    }

    fn sessions(&self) -> MutexGuard<'_, BrokerSessions> {
        self.sessions.lock().expect("the lock is not poisoned")
    }
}

/// Records a liveness event of a broker. It takes effect only while this node is the active
/// controller.
pub(crate) fn record_event(active: &ActiveController, event: Event) {
    let _ = step(active, event);
    active.heartbeats.changed.notify_one();
}

/// Applies an event, and returns the brokers to fence.
fn step(active: &ActiveController, event: Event) -> Vec<Effect> {
    let config = session_config(active);
    active.heartbeats.sessions().step(event, &config, active.node.now())
}

/// Fences brokers whose sessions expire. Runs forever.
pub(crate) async fn run_session_expiry(
    active: Arc<ActiveController>,
    longest_session: impl Fn() -> Duration,
) {
    let clock = Arc::clone(&active.node.world.clock);
    let mut leaderships = active.node.leaderships();
    let mut active_term = None;
    let mut next_step_down_at = Duration::ZERO;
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
                // This thread may have heartbeats to read.
                tokio::task::yield_now().await;
                if deadline.is_some_and(|it| clock.tick() > it + STALL_MIN) {
                    let _ = step(&active, Event::Stalled);
                }
                if clock.tick() >= next_step_down_at && is_cut_off(&active).await {
                    next_step_down_at = clock.tick() + STEP_DOWN_INTERVAL;
                    active.quorum.step_down("other nodes run, but cannot reach it").await;
                } else if !fence_expired(&active, active_term.unwrap_or_default()).await {
                    clock.sleep(RETRY_BACKOFF).await;
                }
            }
            () = active.heartbeats.changed.notified() => {}
        }
    }
}

/// Whether this node hears none of the other voters, or none of the brokers, although they run.
async fn is_cut_off(active: &ActiveController) -> bool {
    let Some(progress) = active.quorum.progress().await else { return false };
    let (state, now) = (active.node.state(), active.node.now());
    let half_session = session_config(active).timeout / 2;
    let soon = Now { tick: now.after(half_session), ..now };
    let is_other = |id: BrokerId| id != active.node.id && state.image.is_running(id);
    let answers = |it: &VoterProgress| it.since_last_ack.is_some_and(|ago| ago < half_session);
    let contact = |id: BrokerId, is_known_to_run: bool| Contact {
        is_heard: active.heartbeats.sessions().is_alive(id, soon),
        is_known_to_run,
    };
    let voters = || progress.voters.iter().filter(|it| is_other(it.id));
    let is_reached = |id: BrokerId| voters().any(|voter| health::reaches(active, voter.id, id));
    let brokers = state.image.live_brokers().map(|(id, _)| id).filter(|id| is_other(*id));
    let groups: [Vec<Contact>; 2] = [
        voters().map(|it| contact(it.id, answers(it))).collect(),
        brokers.map(|id| contact(id, is_reached(id))).collect(),
    ];
    groups.iter().any(|group| is_cut_off_from(group))
}

/// Discards what was recorded before this node became the active controller, and gives every
/// unfenced broker a new session.
fn reset_sessions(active: &ActiveController, longest_session: Duration) {
    let mut config = session_config(active);
    // The previous controller may have had a longer session timeout, and the leader leases that it
    // granted may still be valid.
    config.timeout = config.timeout.max(longest_session);
    // Lock before reading the state, so that the event of a broker that is unfenced concurrently is
    // applied after the reset.
    let mut sessions = active.heartbeats.sessions();
    let state = active.node.state();
    let unfenced = state.image.brokers().filter(|(_, broker)| !broker.fenced);
    let unfenced = unfenced.map(|(id, broker)| (id, broker.epoch)).collect();
    let _ = sessions.step(Event::BecameController(unfenced), &config, active.node.now());
}

/// Probes every other live broker once. An election often follows a crash, and a broker whose port
/// refuses connections can be fenced without waiting for its session to expire.
fn probe_all(active: &Arc<ActiveController>) {
    let state = active.node.state();
    let peers = state.image.live_brokers().map(|(id, _)| id).filter(|id| *id != active.node.id);
    for id in peers {
        let active = Arc::clone(active);
        // Ends with the probe.
        spawn_local(async move {
            probe(&active, id).await;
        });
    }
}

/// Handles the closing of a broker's heartbeat connection. Its process may be exiting, and sockets
/// close in no fixed order, so this probes its port several times.
pub fn connection_lost(active: &Arc<ActiveController>, id: BrokerId) {
    lock(&active.heartbeats.connected).remove(&id);
    let active = Arc::clone(active);
    // Ends with the last probe.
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

/// Whether the broker's port refuses connections. If so, records that event.
async fn probe(active: &Arc<ActiveController>, id: BrokerId) -> bool {
    let Some((host, port)) = active.node.address_of(id) else { return false };

    let is_refused = active
        .node
        .world
        .clock
        .timeout(PROBE_TIMEOUT, active.node.peers.is_refused(&host, port))
        .await
        .unwrap_or(false);
    if is_refused {
        record_event(active, Event::ConnectionRefused { id });
    }
    is_refused
}

/// Fences all brokers whose sessions have expired, and returns whether every attempt succeeded. The
/// requests are submitted together, so that they share a proposal.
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
        // A heartbeat may have arrived in the meantime, here or at another controller between two
        // terms of this one.
        let is_alive = shared.heartbeats.sessions().is_alive(id, shared.node.now());
        if is_alive || shared.node.leadership().active_term() != Some(term) {
            return Decision { records: Vec::new(), reply: Ok(false) };
        }
        let Decision { records, reply } = controller.brokers().fence_broker(id, epoch, true);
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
