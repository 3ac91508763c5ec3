//! Builds the broker's components, connects them, and runs startup and shutdown.
//!
//! Start: take the data directory, bind the listeners, join the quorum, start the shards, accept: until
//! the state is known, other voters are answered and nobody else. Then the shards open their logs, and the
//! broker registers. Stop: accept nothing more, answer what runs, leave the quorum, close the logs cleanly.

mod admin_http;
mod authentication;
mod error;
mod listeners;
mod registry_http;
mod socket_server;
mod startup;

pub use self::error::StartError;

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use config::Settings;
use tokio::sync::mpsc;
use world::clock::LocalFuture;
use world::{Bucket, World, watch};

use self::listeners::bind_http;
use crate::api::{Apis, LogLevels};
use crate::controller::ActiveController;
use crate::controller_client::{BrokerLifecycle, ControllerChannel, wait_until_safe};
use crate::data_dir::DataDir;
use crate::log_manager::LogManager;
use crate::node::Node;
use crate::quorum::Leadership;
use crate::shard::RunningShards;
use crate::trace::{SPANS_MAX, Span};

/// How often it is looked whether a start has come further: it is rare, and a log of groups takes milliseconds to read.
const STARTUP_POLL_INTERVAL: Duration = Duration::from_millis(1);
/// How long a data directory is waited for that another process has: for about as long as a pod may take to end whose
/// place this one takes.
const DATA_DIR_WAIT: Duration = Duration::from_secs(60);
/// How long a graceful stop waits until the controller has given the broker's leaderships away, and nobody waits for it.
const CONTROLLED_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);
/// How long an election may take; then there is no majority, and nobody whom anything could be handed to.
const ELECTION_MAX: Duration = Duration::from_secs(3);

/// A broker that is to be started.
pub struct Broker;

/// A broker that may lead. Dropping it ends its tasks without closing its logs: as a crash would.
pub struct RunningBroker {
    node: Arc<Node>,
    logs: Arc<LogManager>,
    lifecycle: Arc<BrokerLifecycle>,
    controller: Arc<ActiveController>,
    apis: Arc<Apis>,
    data_dir: DataDir,
    addresses: Vec<(String, SocketAddr)>,
    http_address: Option<SocketAddr>,
    registry_address: Option<SocketAddr>,
    shards: RunningShards,
}

impl Broker {
    /// Starts a broker that serves. Must be called within a `LocalSet`, whose thread becomes the control thread. Old
    /// segments of tiered topics go to `bucket`: the same one for all brokers of a cluster, and for no other's.
    ///
    /// # Errors
    /// When its directory, its settings or its ports cannot be used, also if only another process has them; nothing is
    /// left running then.
    pub fn start(
        world: World,
        settings: Settings,
        bucket: Option<Arc<dyn Bucket>>,
    ) -> LocalFuture<Result<RunningBroker, StartError>> {
        Box::pin(async move {
            let running = Self::start_boxed(world, settings, bucket, Duration::ZERO).await?;
            tokio::select! {
                biased;
                reason = running.failed() => Err(StartError::Metadata(reason)),
                () = running.wait_until_serving() => Ok(running),
            }
        })
    }

    /// As [`Broker::start`], for who may want it to stop before it serves: from now on it may lead, and others are to hear
    /// of its end ([`Running::stop`]). Another process that has its data directory is waited for, up to a minute.
    ///
    /// # Errors
    /// The same.
    pub fn launch(
        world: World,
        settings: Settings,
        bucket: Option<Arc<dyn Bucket>>,
    ) -> LocalFuture<Result<RunningBroker, StartError>> {
        Self::start_boxed(world, settings, bucket, DATA_DIR_WAIT)
    }

    fn start_boxed(
        world: World,
        settings: Settings,
        bucket: Option<Arc<dyn Bucket>>,
        lock_timeout: Duration,
    ) -> LocalFuture<Result<RunningBroker, StartError>> {
        // The body of an async fn is compiled anew in each program that calls it, and this is the whole broker.
        Box::pin(startup::start_broker(world, settings, bucket, lock_timeout))
    }

    /// Stands in for a broker that is kept stopped, for ever: its probes are answered, and nothing else is done. Its
    /// data directory is not looked at, so that others may.
    ///
    /// # Errors
    /// When the address of the probes cannot be used.
    pub fn run_fenced(world: World, settings: Settings) -> LocalFuture<Result<(), StartError>> {
        Box::pin(async move {
            if let Some(http) = bind_http(&world, &settings.broker)? {
                admin_http::serve_fenced(http, &world.clock).await;
            }
            std::future::pending().await
        })
    }
}

/// Completes with the reason when the disk has failed, under the logs or under the metadata.
fn failed(logs: &Arc<LogManager>) -> impl Future<Output = String> + use<> {
    let (leaderships, failure) = (logs.node.leaderships(), logs.disk_failure.clone());
    let logs = Arc::downgrade(logs);
    async move {
        tokio::select! {
            biased;
            reason = quorum_failed(leaderships) => reason,
            reason = failure.wait() => {
                if let Some(logs) = logs.upgrade() {
                    logs.mark_unclean_if_disk_failed();
                }
                format!("this broker's disk has failed: {reason}")
            }
        }
    }
}

async fn quorum_failed(mut leaderships: watch::Receiver<Leadership>) -> String {
    loop {
        if let Some(reason) = &leaderships.borrow_and_update().failure {
            return format!("this broker stopped participating in the metadata quorum: {reason}");
        }
        if leaderships.changed().await.is_err() {
            // It is being stopped.
            return std::future::pending().await;
        }
    }
}

impl RunningBroker {
    /// The requests that are slow, fail or are sampled from now on; those for which there is no room are dropped. Only the
    /// first who asks gets any.
    pub fn spans(&self) -> mpsc::Receiver<Span> {
        let (collector, spans) = mpsc::channel(SPANS_MAX);
        self.apis.collector.get_or_init(|| collector);
        spans
    }

    /// Lets requests for this broker's loggers read and change `levels`. Only the first call has an effect.
    pub fn serve_log_levels(&self, levels: Arc<LogLevels>) {
        self.apis.log_levels.get_or_init(|| levels);
    }

    /// Completes when clients are served, or the broker's disk has failed.
    pub fn wait_until_serving(&self) -> LocalFuture<()> {
        let node = Arc::clone(&self.node);
        Box::pin(async move {
            while !node.lifecycle.is_serving() {
                node.world.clock.sleep(STARTUP_POLL_INTERVAL).await;
            }
        })
    }

    /// Listener names and the addresses that were bound.
    pub fn addresses(&self) -> &[(String, SocketAddr)] {
        &self.addresses
    }

    /// Where `/metrics` and the probes are served, if anywhere.
    pub fn http_address(&self) -> Option<SocketAddr> {
        self.http_address
    }

    /// Where the schema registry's REST API is served, if anywhere.
    pub fn registry_address(&self) -> Option<SocketAddr> {
        self.registry_address
    }

    /// The cluster's id.
    pub fn cluster_id(&self) -> &str {
        &self.node.cluster_id
    }

    /// The node id of the active controller, as far as this broker knows.
    pub fn controller_id(&self) -> Option<i32> {
        self.node.leadership().leader.map(|leader| leader.0)
    }

    /// The data directory.
    pub fn data_dir(&self) -> &Path {
        &self.data_dir.path
    }

    /// Bytes that all logs take.
    pub fn storage_bytes(&self) -> u64 {
        self.logs.storage.used()
    }

    /// Completes with the reason when the broker cannot go on, and must end: its disk has failed.
    pub fn failed(&self) -> impl Future<Output = String> + use<> {
        failed(&self.logs)
    }

    /// Waits until the cluster can miss this broker, and takes the disruption lease for its restart; at
    /// most for `klamm.stop.wait.ms`, and not at all if it is alone.
    pub fn wait_until_safe(&self) -> LocalFuture<()> {
        let node = Arc::clone(&self.node);
        let channel = ControllerChannel::new(&self.controller);
        Box::pin(async move { wait_until_safe(&node, &channel).await })
    }

    /// Stops cleanly: what runs is answered, logs are closed so that they open without a scan.
    ///
    /// # Errors
    /// When not all could be closed, or the marker of a clean stop not be written: the next start looks at all
    /// that is on the disk, and takes longer.
    pub fn stop(self) -> LocalFuture<io::Result<()>> {
        Box::pin(self.shut_down())
    }

    async fn shut_down(self) -> io::Result<()> {
        self.controlled_shutdown().await;
        self.controller.quorum.transfer_leadership().await;
        self.node.lifecycle.begin_stop();
        let (mut checkpoints, mut failure) = (Vec::new(), None);
        for (thread, closed) in self.shards {
            if let Ok(closed) = closed.await {
                checkpoints.extend(closed);
            }
            if let Err(error) = thread.await {
                failure = Some(format!("a shard thread failed: {error}"));
            }
        }
        self.controller.quorum.stop().await;
        // What a failed disk holds is unknown: the next process must not take it for what this one wrote.
        self.logs.mark_unclean_if_disk_failed();
        match failure.or_else(|| self.logs.disk_failure.reason().map(str::to_owned)) {
            Some(reason) => Err(io::Error::other(reason)),
            None => self.logs.log_dir.close(&checkpoints),
        }
    }

    /// Ends it at once, as a crash does: nothing more is answered, written or closed. The tasks that it has
    /// started on this thread end with their `LocalSet`, which is to be dropped next.
    pub async fn kill(self) {
        self.node.lifecycle.kill();
        for (thread, _) in self.shards {
            // How it ended is no matter.
            let _ = thread.await;
        }
    }

    /// Has the controller give away what this broker leads, if there is anybody to take it.
    async fn controlled_shutdown(&self) {
        let node = &self.node;
        if node.state().image.live_brokers().count() < 2 {
            return;
        }
        let mut status = self.lifecycle.status();
        self.lifecycle.begin_controlled_shutdown();
        let clock = &node.world.clock;
        let deadline = clock.tick() + CONTROLLED_SHUTDOWN_TIMEOUT;
        let mut no_controller = pin!(controller_unavailable(node));
        while !status.borrow_and_update().may_stop {
            tokio::select! {
                biased;
                changed = status.changed() => if changed.is_err() { return },
                () = &mut no_controller => return,
                () = clock.sleep_until(deadline) => {
                    tracing::warn!(
                        "controlled shutdown timed out; stopping anyway (the controller is not \
                         responding, or other brokers still depend on this one)"
                    );
                    return;
                }
            }
        }
    }
}

/// Completes when there has been no active controller for longer than an election takes.
async fn controller_unavailable(node: &Node) {
    let mut leaderships = node.leaderships();
    loop {
        let has_leader = leaderships.borrow_and_update().leader.is_some();
        tokio::select! {
            biased;
            changed = leaderships.changed() => if changed.is_err() { return },
            () = node.world.clock.sleep(ELECTION_MAX), if !has_leader => return,
        }
    }
}
