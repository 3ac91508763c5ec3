//! Registers this broker with the controller and sends its heartbeats.
//!
//! Heartbeat responses also renew the leader lease. A leader without responses may have been replaced, so it
//! rejects writes.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use engine::Now;
use engine::metadata::SupportedFeature;
use tokio::sync::Notify;
use wire::broker_registration::request as registration;
use wire::{
    BrokerHeartbeatRequest, BrokerHeartbeatResponse, BrokerRegistrationRequest, ErrorCode, Str,
    Uuid,
};
use world::watch;

use super::{AskError, ControllerChannel};
use crate::controller::session_told;
use crate::log_manager::DiskFailure;
use crate::node::Node;
use crate::previous_broker_epoch;

/// How long the controller may take to answer.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Pause after it did not.
const PAUSE: Duration = Duration::from_millis(50);

/// What this broker wants of the controller, and what that has answered. Shared by all threads.
pub(crate) struct BrokerLifecycle {
    pub(crate) node: Arc<Node>,
    /// The incarnation id with which this process registers.
    incarnation: Uuid,
    epoch: AtomicI64,
    /// Until when the last answered heartbeat lets it lead: monotonic milliseconds.
    lease_until_ms: AtomicU64,
    /// Until when what the controller has answered last is believed: monotonic milliseconds.
    heard_until_ms: AtomicU64,
    /// The longest session timeout that a controller granted recently, and when that grant ends.
    longest_session: Mutex<(Duration, Duration)>,
    wants_to_serve: AtomicBool,
    wants_to_leave: AtomicBool,
    standing: watch::Sender<Standing>,
    /// The next heartbeat is wanted now.
    stirred: Notify,
}

/// What the controller said last.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Standing {
    /// Whether it may lead and be in sync.
    pub(crate) is_unfenced: bool,
    /// Whether it may stop: nobody needs it to lead any more, and nobody waits for it.
    pub(crate) may_stop: bool,
}

impl BrokerLifecycle {
    pub(crate) fn new(node: Arc<Node>, incarnation: Uuid) -> Self {
        Self {
            node,
            incarnation,
            epoch: AtomicI64::new(-1),
            lease_until_ms: AtomicU64::new(0),
            heard_until_ms: AtomicU64::new(0),
            longest_session: Mutex::default(),
            wants_to_serve: AtomicBool::new(false),
            wants_to_leave: AtomicBool::new(false),
            standing: watch::channel(Standing::default()).0,
            stirred: Notify::new(),
        }
    }

    fn session_granted(&self, timeout: Duration, now: Duration) {
        let mut longest = self.longest_session.lock().expect("no panic while it is held");
        if timeout >= longest.0 || now >= longest.1 {
            *longest = (timeout, now + timeout);
        }
    }

    /// For how long a broker may still lead on a lease from the previous controller.
    pub(crate) fn longest_session(&self) -> Duration {
        self.longest_session.lock().expect("no panic while it is held").0
    }

    /// The epoch of the registration; -1 before.
    pub(crate) fn epoch(&self) -> i64 {
        self.epoch.load(Ordering::Acquire)
    }

    /// Whether the controller has heard of this broker so lately that it cannot have fenced it.
    pub(crate) fn may_lead(&self, now: Now) -> bool {
        millis(now.tick) < self.lease_until_ms.load(Ordering::Acquire)
    }

    /// Whether the controller has answered lately, whatever it said.
    pub(crate) fn is_heard(&self, now: Duration) -> bool {
        millis(now) < self.heard_until_ms.load(Ordering::Acquire)
    }

    /// The logs are open: the controller may unfence this broker.
    pub(crate) fn serve(&self) {
        self.wants_to_serve.store(true, Ordering::Release);
    }

    /// The broker is about to stop: the controller is to give its leaderships away.
    pub(crate) fn leave(&self) {
        self.wants_to_leave.store(true, Ordering::Release);
        self.stirred.notify_one();
    }

    /// Whether the broker is about to stop.
    pub(crate) fn is_leaving(&self) -> bool {
        self.wants_to_leave.load(Ordering::Acquire)
    }

    /// This broker obeys newer metadata. While it is about to stop others wait until the controller knows that.
    pub(crate) fn obeyed(&self) {
        if self.is_leaving() {
            self.stirred.notify_one();
        }
    }

    /// What the controller said last.
    pub(crate) fn standing(&self) -> watch::Receiver<Standing> {
        self.standing.subscribe()
    }

    /// The controller has answered; that counts `until` then, whatever the one before has said.
    fn answered(&self, answer: &BrokerHeartbeatResponse, until: Duration) {
        if !answer.is_fenced {
            self.lease_until_ms.store(millis(until), Ordering::Release);
        }
        self.heard_until_ms.store(millis(until), Ordering::Release);
        let said = Standing { is_unfenced: !answer.is_fenced, may_stop: answer.should_shut_down };
        self.standing.send_if_modified(|standing| std::mem::replace(standing, said) != said);
    }
}

fn millis(tick: Duration) -> u64 {
    u64::try_from(tick.as_millis()).unwrap_or(u64::MAX)
}

/// What a broker says of itself when it registers.
pub(crate) struct RegistrationInfo {
    pub(crate) directory: Uuid,
    pub(crate) listeners: Vec<config::Listener>,
    pub(crate) rack: Option<String>,
    /// The epoch under which its logs were known to be whole; -1 if they may have lost something.
    pub(crate) previous_epoch: i64,
}

/// Registers, trying until it is done; gives the epoch.
pub(crate) async fn join(
    membership: &BrokerLifecycle,
    channel: &ControllerChannel,
    who: &RegistrationInfo,
) -> i64 {
    let mut told = None;
    loop {
        match channel.ask(registration_of(membership, who), TIMEOUT).await {
            Ok(answer) if answer.error_code == 0 => {
                membership.epoch.store(answer.broker_epoch, Ordering::Release);
                membership.node.lifecycle.not_ready.clear();
                return answer.broker_epoch;
            }
            Ok(answer) => {
                let code = ErrorCode::from_number(answer.error_code);
                let name = code.map_or("an unknown error", ErrorCode::name);
                if told != Some(answer.error_code) {
                    told = Some(answer.error_code);
                    let why = why_not_registered(membership, code);
                    tracing::warn!(
                        error = name,
                        why,
                        "the controller rejected this broker's registration; retrying"
                    );
                    membership
                        .node
                        .lifecycle
                        .not_ready
                        .tell(format!("not registered: {why} ({name})"));
                }
            }
            Err(error) => tracing::debug!(%error, "cannot register yet"),
        }
        membership.node.world.clock.sleep(PAUSE).await;
    }
}

/// What a person can do about it.
fn why_not_registered(membership: &BrokerLifecycle, code: Option<ErrorCode>) -> String {
    match code {
        Some(ErrorCode::UnsupportedVersion) => {
            let ours = SupportedFeature::of_this_build();
            let ours = ours.iter().map(|it| format!("{} {} to {}", it.name, it.min, it.max));
            let ours = ours.collect::<Vec<_>>().join(", ");
            let state = membership.node.state();
            let finalized = state.image.features().map(|(name, level)| format!("{name} {level}"));
            let finalized = finalized.collect::<Vec<_>>().join(", ");
            format!(
                "this version supports {ours}, but the cluster has finalized {finalized}; hint: \
                 run a newer version of klamm"
            )
        }
        Some(ErrorCode::DuplicateBrokerRegistration) => {
            "another process is registered with this node.id and a different data directory"
                .to_owned()
        }
        Some(ErrorCode::InvalidRegistration)
            if membership.node.state().settings.broker.is_controller_only() =>
        {
            "a dedicated controller cannot hold replicas; hint: set \
             process.roles=broker,controller, drain the node, and try again"
                .to_owned()
        }
        code => code.map_or("an unknown error", ErrorCode::text).to_owned(),
    }
}

fn registration_of(
    membership: &BrokerLifecycle,
    who: &RegistrationInfo,
) -> BrokerRegistrationRequest {
    let listeners = who.listeners.iter().map(|listener| registration::Listener {
        name: Str::from(listener.name.as_str()),
        host: Str::from(listener.host.as_str()),
        port: listener.port,
        ..Default::default()
    });
    let features = SupportedFeature::of_this_build();
    let features = features.iter().map(|feature| registration::Feature {
        name: Str::from(&*feature.name),
        min_supported_version: feature.min,
        max_supported_version: feature.max,
        ..Default::default()
    });
    BrokerRegistrationRequest {
        broker_id: membership.node.id.0,
        cluster_id: Str::from(&*membership.node.cluster_id),
        incarnation_id: membership.incarnation,
        listeners: listeners.collect(),
        features: features.collect(),
        rack: who.rack.as_deref().map(Str::from),
        log_dirs: vec![who.directory],
        previous_broker_epoch: who.previous_epoch,
        ..Default::default()
    }
}

/// Says that the broker is there, for ever; registers again when the controller has forgotten it.
pub(crate) async fn stay(
    membership: Arc<BrokerLifecycle>,
    channel: ControllerChannel,
    mut who: RegistrationInfo,
    data_dir: PathBuf,
    disk_failure: DiskFailure,
) {
    let clock = Arc::clone(&membership.node.world.clock);
    loop {
        let asked_at = clock.tick();
        match beat(&membership, &channel).await {
            Ok(answer) if answer.error_code == 0 => {
                let own = membership.node.state().settings.broker.broker_session_timeout_ms;
                let own = Duration::from_millis(u64::from(own.unsigned_abs()));
                // The controller's may be shorter, while brokers are restarted with another one.
                let session = session_told(&answer).unwrap_or(own);
                // From when it was asked: the controller's own count began later.
                membership.session_granted(session, asked_at);
                membership.answered(&answer, asked_at + session);
                if answer.is_fenced {
                    clock.sleep(PAUSE).await;
                    continue;
                }
            }
            Ok(answer) if answer.error_code == ErrorCode::StaleBrokerEpoch.number() => {
                // Fenced brokers keep their epoch; only a registration by another process, or a quorum
                // that lost its past, makes it stale.
                tracing::warn!("the broker epoch is stale; registering again");
                if let Err(error) = join_again(&membership, &channel, &mut who, &data_dir).await {
                    // Who serves without having kept its epoch would be taken for one that never served.
                    return disk_failure.tell(&error);
                }
                continue;
            }
            Ok(_) | Err(AskError::NoController | AskError::Client(_)) => {
                clock.sleep(PAUSE).await;
                continue;
            }
        }
        let interval = membership.node.state().settings.broker.broker_heartbeat_interval_ms;
        tokio::select! {
            biased;
            () = membership.stirred.notified() => {}
            () = clock.sleep(Duration::from_millis(u64::from(interval.unsigned_abs()))) => {}
        }
    }
}

async fn join_again(
    membership: &BrokerLifecycle,
    channel: &ControllerChannel,
    who: &mut RegistrationInfo,
    data_dir: &Path,
) -> io::Result<()> {
    let disk = &*membership.node.world.disk;
    // Its logs are open: they are what this very process left.
    who.previous_epoch = membership.epoch();
    previous_broker_epoch::begin(disk, data_dir, who.previous_epoch, membership.incarnation)?;
    let epoch = join(membership, channel, who).await;
    previous_broker_epoch::keep(disk, data_dir, epoch)
}

async fn beat(
    membership: &BrokerLifecycle,
    channel: &ControllerChannel,
) -> Result<BrokerHeartbeatResponse, AskError> {
    let state = membership.node.state();
    // What shards have yet to obey does not count: it may say who leads.
    let version = membership.node.applied.lowest();
    let epoch = membership.epoch();
    let wants_to_serve = membership.wants_to_serve.load(Ordering::Acquire);
    // Until then it would act on a state in which it is another process.
    let is_known =
        state.image.broker(membership.node.id).is_some_and(|broker| broker.epoch == epoch);
    let request = BrokerHeartbeatRequest {
        broker_id: membership.node.id.0,
        broker_epoch: epoch,
        current_metadata_offset: i64::try_from(version).unwrap_or(i64::MAX),
        want_fence: !(wants_to_serve && is_known),
        want_shut_down: membership.is_leaving(),
        ..Default::default()
    };
    channel.ask(request, TIMEOUT).await
}
