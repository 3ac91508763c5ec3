//! Registers this broker with the controller and sends its heartbeats.
//!
//! Heartbeats carry this broker's health report. Their responses renew the [`LeaderLease`], and bring
//! the cluster's time and any demotion.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use broker_base::previous_broker_epoch;
use bytes::Bytes;
use engine::metadata::SupportedFeature;
use error_report::{ErrorReport, hinted};
use tokio::sync::Notify;
use wire::broker_registration::request as registration;
use wire::private::health::{DegradedReason, Demotion};
use wire::{
    BrokerHeartbeatRequest, BrokerHeartbeatResponse, BrokerRegistrationRequest, ErrorCode, Reader,
    Str, Tag, TaggedFields, Uuid,
};
use world::tasks::blocking;
use world::{Pool, watch};

use super::leader_lease::{LeaderLease, millis};
use super::{ChannelError, ControllerChannel};
use crate::controller::{granted_session_timeout, nearly_full_field};
use crate::migration::OlderCluster;
use crate::node::Node;

/// The timeout of a request to the controller.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The delay before a retry.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// This broker's registration, its requested state and the controller's latest response. Shared by
/// all threads.
pub struct BrokerLifecycle {
    pub node: Arc<Node>,
    /// The process ID with which this process registers.
    process_id: Uuid,
    epoch: AtomicI64,
    /// Whether the disk is too full for new partitions.
    is_nearly_full: AtomicBool,
    pub lease: LeaderLease,
    /// The time until which the controller's last response is valid, in monotonic milliseconds.
    contact_until_ms: AtomicU64,
    /// The longest session timeout that a controller granted recently, and when that grant ends.
    longest_session: Mutex<(Duration, Duration)>,
    is_ready_to_unfence: AtomicBool,
    wants_shutdown: AtomicBool,
    status: watch::Sender<BrokerStatus>,
    /// Triggers the next heartbeat immediately.
    heartbeat_now: Notify,
}

/// The broker's status in the last heartbeat response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BrokerStatus {
    /// Whether the broker may lead partitions and join ISRs.
    pub is_unfenced: bool,
    /// Whether the controlled shutdown is complete: no partition needs this broker as its leader or
    /// waits for it.
    pub may_stop: bool,
    /// Why the controller has demoted the broker, if it has.
    pub degraded: Option<DegradedReason>,
}

impl BrokerLifecycle {
    pub fn new(node: Arc<Node>, process_id: Uuid) -> Self {
        Self {
            lease: LeaderLease::new(Arc::clone(&node)),
            node,
            process_id,
            epoch: AtomicI64::new(-1),
            is_nearly_full: AtomicBool::new(false),
            contact_until_ms: AtomicU64::new(0),
            longest_session: Mutex::default(),
            is_ready_to_unfence: AtomicBool::new(false),
            wants_shutdown: AtomicBool::new(false),
            status: watch::channel(BrokerStatus::default()).0,
            heartbeat_now: Notify::new(),
        }
    }

    /// Sets what the next heartbeats report about the disk.
    pub fn set_nearly_full(&self, is_nearly_full: bool) {
        self.is_nearly_full.store(is_nearly_full, Ordering::Relaxed);
    }

    fn session_granted(&self, timeout: Duration, now: Duration) {
        let mut longest = self.longest_session.lock().expect("the lock is not poisoned");
        if timeout >= longest.0 || now >= longest.1 {
            *longest = (timeout, now + timeout);
        }
    }

    /// For how long a broker may still lead on a lease from the previous controller.
    pub fn longest_session(&self) -> Duration {
        self.longest_session.lock().expect("the lock is not poisoned").0
    }

    /// Returns the broker epoch, or -1 before registration.
    pub fn epoch(&self) -> i64 {
        self.epoch.load(Ordering::Acquire)
    }

    /// Whether the controller has responded recently, even if it reported this broker as fenced.
    pub fn has_controller_contact(&self, now: Duration) -> bool {
        millis(now) < self.contact_until_ms.load(Ordering::Acquire)
    }

    /// Lets the controller unfence this broker. Call it once the logs are open.
    pub fn set_ready_to_unfence(&self) {
        self.is_ready_to_unfence.store(true, Ordering::Release);
    }

    /// Requests a controlled shutdown, in which the controller moves this broker's leaderships.
    pub fn begin_controlled_shutdown(&self) {
        self.wants_shutdown.store(true, Ordering::Release);
        self.heartbeat_now.notify_one();
    }

    /// Whether a controlled shutdown has been requested.
    pub(crate) fn is_shutting_down(&self) -> bool {
        self.wants_shutdown.load(Ordering::Acquire)
    }

    /// Notes that newer metadata has been applied. During a controlled shutdown this triggers a
    /// heartbeat, because other brokers wait for the controller to learn of it.
    pub fn on_metadata_applied(&self) {
        if self.is_shutting_down() {
            self.heartbeat_now.notify_one();
        }
    }

    /// Subscribes to the status that heartbeat responses report.
    pub fn status(&self) -> watch::Receiver<BrokerStatus> {
        self.status.subscribe()
    }

    /// Applies a heartbeat response that is valid up to `until`, even if the previous one was valid
    /// for longer.
    fn on_heartbeat_response(&self, response: &BrokerHeartbeatResponse, until: Duration) {
        let demotion = Demotion::of(&response.unknown);
        if demotion.is_some_and(|it| self.lease.require_offset(it.required_offset)) {
            // Other brokers' writes wait until the controller learns of that.
            self.heartbeat_now.notify_one();
        }
        if !response.is_fenced {
            self.lease.renew(until);
        }
        self.contact_until_ms.store(millis(until), Ordering::Release);
        let latest = BrokerStatus {
            is_unfenced: !response.is_fenced,
            may_stop: response.should_shut_down,
            degraded: demotion.map(|it| it.reason),
        };
        let was_degraded = self.status.borrow().degraded;
        match latest.degraded {
            degraded if degraded == was_degraded => {}
            Some(reason) => tracing::warn!("this node is degraded: {}", reason.description()),
            None => tracing::info!("this node is no longer degraded"),
        }
        self.status.send_if_modified(|status| std::mem::replace(status, latest) != latest);
    }

    /// Takes the cluster's time from the response to a request that was sent at `sent_at`.
    fn on_cluster_time(&self, fields: &TaggedFields, sent_at: Duration) {
        let clock = &self.node.health.clock;
        let is_prompt = self.node.world.clock.tick() < sent_at + REQUEST_TIMEOUT;
        match fields.read(Tag::ClusterTime, Reader::i64) {
            Ok(Some(wall_ms)) if is_prompt => clock.set_cluster_time(Some(wall_ms)),
            _ if self.node.state().image.brokers().count() == 1 => clock.set_cluster_time(None),
            _ => {}
        }
    }
}

/// The details that a broker sends when it registers.
pub struct RegistrationInfo {
    pub directory: Uuid,
    pub listeners: Vec<config::Listener>,
    pub rack: Option<String>,
    /// The broker epoch under which its logs were known to be complete, or -1 if they may have lost
    /// records.
    pub previous_epoch: i64,
    /// Whether it rejoins from an older copy of its disk.
    pub is_older_copy: bool,
}

/// Registers the broker, retrying until it succeeds or an older controller refuses this version.
/// Returns the broker epoch.
pub async fn register(
    lifecycle: &BrokerLifecycle,
    channel: &ControllerChannel,
    info: &RegistrationInfo,
) -> Result<i64, OlderCluster> {
    let mut last_error_code = None;
    loop {
        channel.check_disk(info.listeners.first()).await;
        lifecycle.node.lifecycle.startup_wait.set("the controller to register this node");
        let sent_at = lifecycle.node.world.clock.tick();
        match channel.send(registration_request(lifecycle, info), REQUEST_TIMEOUT).await {
            Ok(response) if response.error_code == 0 => {
                lifecycle.epoch.store(response.broker_epoch, Ordering::Release);
                lifecycle.on_cluster_time(&response.unknown, sent_at);
                lifecycle.node.lifecycle.not_ready.clear();
                return Ok(response.broker_epoch);
            }
            Ok(response) => {
                let code = ErrorCode::from_number(response.error_code);
                // If this node kept trying, it could become the controller, and migrate the cluster.
                if code == Some(ErrorCode::UnsupportedVersion)
                    && lifecycle.node.state().image.needs_migration()
                    && let Some(controller) = lifecycle.node.leadership().leader
                {
                    return Err(OlderCluster { node: controller });
                }
                let name = code.map_or("an unknown error", ErrorCode::name);
                if last_error_code != Some(response.error_code) {
                    last_error_code = Some(response.error_code);
                    let reason = rejection_reason(lifecycle, code);
                    tracing::warn!(
                        error = name,
                        why = reason.to_string(),
                        "the controller rejected this broker's registration; retrying"
                    );
                    lifecycle
                        .node
                        .lifecycle
                        .not_ready
                        .set(format!("not registered: {}", reason.with_detail(name)));
                }
            }
            Err(error) => {
                tracing::debug!(%error, "cannot register yet");
                let subject = format!("the controller to register this node: {error}");
                lifecycle.node.lifecycle.startup_wait.set(subject);
            }
        }
        lifecycle.node.world.clock.sleep(RETRY_BACKOFF).await;
    }
}

/// Explains a rejected registration, with a hint for the operator where there is one.
fn rejection_reason(lifecycle: &BrokerLifecycle, code: Option<ErrorCode>) -> ErrorReport {
    match code {
        Some(ErrorCode::UnsupportedVersion) => {
            let supported = SupportedFeature::for_this_build();
            let supported =
                supported.iter().map(|it| format!("{} {} to {}", it.name, it.min, it.max));
            let supported = supported.collect::<Vec<_>>().join(", ");
            let state = lifecycle.node.state();
            let finalized = state.image.features().map(|(name, level)| format!("{name} {level}"));
            let finalized = finalized.collect::<Vec<_>>().join(", ");
            hinted(
                format!(
                    "this version supports {supported}, but the cluster has finalized {finalized}"
                ),
                "run a newer version of klamm",
            )
        }
        Some(ErrorCode::DuplicateBrokerRegistration) => {
            "another process is registered with this node.id and a different data directory, or a \
             copy of this one"
                .into()
        }
        Some(ErrorCode::InvalidRegistration)
            if lifecycle.node.state().settings.broker.is_controller_only() =>
        {
            hinted(
                "a dedicated controller cannot hold replicas",
                "set process.roles=broker,controller, drain the node, and try again",
            )
        }
        code => code.map_or("an unknown error", ErrorCode::text).into(),
    }
}

fn registration_request(
    lifecycle: &BrokerLifecycle,
    info: &RegistrationInfo,
) -> BrokerRegistrationRequest {
    let listeners = info.listeners.iter().map(|listener| registration::Listener {
        name: Str::from(listener.name.as_str()),
        host: Str::from(listener.host.as_str()),
        port: listener.port,
        ..Default::default()
    });
    let features = SupportedFeature::for_this_build();
    let features = features.iter().map(|feature| registration::Feature {
        name: Str::from(&*feature.name),
        min_supported_version: feature.min,
        max_supported_version: feature.max,
        ..Default::default()
    });
    let mut unknown = TaggedFields::EMPTY;
    if info.is_older_copy {
        unknown.add(Tag::OlderCopy, Bytes::new());
    }
    BrokerRegistrationRequest {
        broker_id: lifecycle.node.id.0,
        cluster_id: Str::from(&*lifecycle.node.cluster_id),
        incarnation_id: lifecycle.process_id,
        listeners: listeners.collect(),
        features: features.collect(),
        rack: info.rack.as_deref().map(Str::from),
        log_dirs: vec![info.directory],
        previous_broker_epoch: info.previous_epoch,
        unknown,
        ..Default::default()
    }
}

/// Sends heartbeats, and registers again if the broker epoch becomes stale. Returns only if a new
/// epoch cannot be stored.
pub async fn run_heartbeats(
    lifecycle: Arc<BrokerLifecycle>,
    channel: ControllerChannel,
    mut info: RegistrationInfo,
    data_dir: PathBuf,
) -> io::Error {
    let clock = Arc::clone(&lifecycle.node.world.clock);
    loop {
        let sent_at = clock.tick();
        match send_heartbeat(&lifecycle, &channel).await {
            Ok(response) if response.error_code == 0 => {
                let local_timeout =
                    lifecycle.node.state().settings.broker.broker_session_timeout_ms;
                let local_timeout = Duration::from_millis(u64::from(local_timeout.unsigned_abs()));
                // The controller's timeout takes precedence. It can be shorter during a rolling
                // restart that changes the setting.
                let session = granted_session_timeout(&response).unwrap_or(local_timeout);
                // Count from when the request was sent, because the controller starts counting
                // later.
                lifecycle.session_granted(session, sent_at);
                lifecycle.on_cluster_time(&response.unknown, sent_at);
                lifecycle.on_heartbeat_response(&response, sent_at + session);
                if response.is_fenced {
                    clock.sleep(RETRY_BACKOFF).await;
                    continue;
                }
            }
            Ok(response) if response.error_code == ErrorCode::StaleBrokerEpoch.number() => {
                // Fenced brokers keep their epoch. It becomes stale only if another process
                // registers, or if the quorum has lost metadata.
                tracing::warn!("the broker epoch is stale; registering again");
                if let Err(error) = register_again(&lifecycle, &channel, &mut info, &data_dir).await
                {
                    // A broker that served without storing its epoch would later be mistaken for
                    // one that never served.
                    return error;
                }
                continue;
            }
            Ok(_) | Err(ChannelError::NoController | ChannelError::Client(_)) => {
                clock.sleep(RETRY_BACKOFF).await;
                continue;
            }
        }
        let interval = lifecycle.node.state().settings.broker.broker_heartbeat_interval_ms;
        clock
            .timeout(
                Duration::from_millis(u64::from(interval.unsigned_abs())),
                lifecycle.heartbeat_now.notified(),
            )
            .await;
    }
}

async fn register_again(
    lifecycle: &BrokerLifecycle,
    channel: &ControllerChannel,
    info: &mut RegistrationInfo,
    data_dir: &Path,
) -> io::Result<()> {
    let world = &lifecycle.node.world;
    // The logs are open, so they are complete as of this process's last epoch.
    (info.previous_epoch, info.is_older_copy) = (lifecycle.epoch(), false);
    let (previous_epoch, process_id) = (info.previous_epoch, lifecycle.process_id);
    let (disk, dir) = (Arc::clone(&world.disk), data_dir.to_owned());
    let write =
        move || previous_broker_epoch::write_pending(&*disk, &dir, previous_epoch, process_id);
    blocking(&*world.tasks, Pool::Flush, write).await?;
    let epoch = register(lifecycle, channel, info).await.map_err(io::Error::other)?;
    let (disk, dir) = (Arc::clone(&world.disk), data_dir.to_owned());
    let write = move || previous_broker_epoch::write_registered(&*disk, &dir, epoch);
    blocking(&*world.tasks, Pool::Flush, write).await
}

async fn send_heartbeat(
    lifecycle: &BrokerLifecycle,
    channel: &ControllerChannel,
) -> Result<BrokerHeartbeatResponse, ChannelError> {
    let state = lifecycle.node.state();
    let version = lifecycle.lease.acting_offset();
    let epoch = lifecycle.epoch();
    let is_ready_to_unfence = lifecycle.is_ready_to_unfence.load(Ordering::Acquire);
    // Stay fenced until the local image has this registration. Before that, the image describes a
    // previous process.
    let is_registration_applied =
        state.image.broker(lifecycle.node.id).is_some_and(|broker| broker.epoch == epoch);
    let mut unknown = nearly_full_field(lifecycle.is_nearly_full.load(Ordering::Relaxed));
    lifecycle.node.health_report().add_to(&mut unknown);
    let request = BrokerHeartbeatRequest {
        broker_id: lifecycle.node.id.0,
        broker_epoch: epoch,
        current_metadata_offset: i64::try_from(version).unwrap_or(i64::MAX),
        want_fence: !(is_ready_to_unfence && is_registration_applied),
        want_shut_down: lifecycle.is_shutting_down(),
        unknown,
        ..Default::default()
    };
    channel.send(request, REQUEST_TIMEOUT).await
}
