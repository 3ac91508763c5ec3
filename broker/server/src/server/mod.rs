//! Builds the broker's components, connects them, and runs startup and shutdown.
//!
//! Startup locks the data directory, binds the listeners, joins the quorum, starts the shards and
//! accepts connections. Only other voters are served until the metadata is known. The shards then
//! open their logs, and the broker registers. Shutdown stops accepting, completes running requests,
//! leaves the quorum and closes the logs cleanly.

mod admin_http;
mod authentication;
mod default_retention;
mod disconnects;
mod error;
mod listeners;
mod open_disk;
mod registry_http;
mod socket_server;
mod startup;

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use broker_base::data_dir::DataDir;
use broker_base::trace::{SPANS_MAX, Span};
use broker_cluster::controller::ActiveController;
use broker_cluster::controller_client::{BrokerLifecycle, ControllerChannel, wait_until_safe};
use broker_cluster::node::Node;
use broker_cluster::quorum::Leadership;
use broker_replicas::log_manager::LogManager;
use broker_replicas::replica_manager::ReplicaManager;
use broker_replicas::router::Router;
use config::Settings;
use error_report::{ErrorReport, hinted};
use storage::Checkpoint;
use tokio::sync::mpsc;
use world::clock::LocalFuture;
use world::{Bucket, TaskSupervisor, World, watch};

pub use self::error::StartError;
use self::listeners::bind_http;
pub use self::open_disk::rejoins_at_next_start;
use crate::api::{Apis, LogLevels};
use crate::shard::RunningShards;

/// How often to poll startup progress. It is short because startup is rare and loading a group log
/// takes milliseconds.
const STARTUP_POLL_INTERVAL: Duration = Duration::from_millis(1);
/// How long to wait for another process to release the data directory. This is about as long as the
/// previous pod may take to terminate.
const DATA_DIR_WAIT: Duration = Duration::from_secs(60);
/// How long a graceful stop waits for the controller to move this broker's leaderships and remove
/// it from the ISRs.
const CONTROLLED_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum duration of an election. After that, the quorum has no majority and leaderships
/// cannot be moved.
const ELECTION_MAX: Duration = Duration::from_secs(3);

/// The entry points for starting a broker.
pub struct Broker;

/// A started broker. Dropping it ends its tasks without closing its logs, as a crash would.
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
    replicas: Router<ReplicaManager>,
}

impl Broker {
    /// Starts a broker and waits until it serves clients. Must be called within a `LocalSet`, whose
    /// thread becomes the control thread. Tiered topics upload to `bucket`, which must be the same
    /// for all brokers of a cluster and must not be shared with another cluster.
    ///
    /// # Errors
    ///
    /// Fails if the data directory, the settings or the ports cannot be used, including when
    /// another process holds them. Nothing is left running in that case.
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

    /// Like [`Broker::start`], but returns before the broker serves, so that the caller can stop it
    /// early. The broker may already be a leader, so stop it with [`RunningBroker::stop`]. Waits up
    /// to a minute for another process to release the data directory.
    ///
    /// # Errors
    ///
    /// Fails for the same reasons as [`Broker::start`].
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
        // Box the future, because the body of an async fn is compiled again in every program that
        // calls it, and this one is the whole broker.
        Box::pin(startup::start_broker(world, settings, bucket, lock_timeout))
    }

    /// Runs forever in place of a broker that an administrator has fenced, and only serves its
    /// probes. The data directory is not opened, so that other tools can use it.
    ///
    /// # Errors
    ///
    /// Fails if the probe address cannot be bound.
    pub fn run_fenced(world: World, settings: Settings) -> LocalFuture<Result<(), StartError>> {
        Box::pin(async move {
            if let Some(http) = bind_http(&world, &settings.broker)? {
                admin_http::serve_fenced(http, &world.clock).await;
            }
            std::future::pending().await
        })
    }
}

/// Completes with the reason when the disk fails or turns out to be a copy, or an essential task panics.
fn failed(logs: &Arc<LogManager>) -> impl Future<Output = ErrorReport> + use<> {
    let (leaderships, failure) = (logs.node.leaderships(), logs.disk_failure.clone());
    let supervisor = logs.node.supervisor.clone();
    let refused = logs.node.disk.refused();
    let logs = Arc::downgrade(logs);
    async move {
        tokio::select! {
            biased;
            reason = quorum_failed(leaderships) => {
                supervisor.failed_task().map_or(reason, panic_reason)
            }
            reason = failure.wait() => {
                if let Some(logs) = logs.upgrade() {
                    logs.mark_unclean_if_disk_failed();
                }
                format!("this broker's disk has failed: {reason}").into()
            }
            reason = refused => reason,
            task = supervisor.failed() => panic_reason(task),
        }
    }
}

fn panic_reason(task: &str) -> ErrorReport {
    hinted(
        format!("an essential task has panicked: {task}"),
        "restart the broker, and report the panic in its log as a bug",
    )
}

async fn quorum_failed(mut leaderships: watch::Receiver<Leadership>) -> ErrorReport {
    loop {
        if let Some(reason) = &leaderships.borrow_and_update().failure {
            return reason
                .clone()
                .context("this broker stopped participating in the metadata quorum");
        }
        if leaderships.changed().await.is_err() {
            // The broker is shutting down.
            return std::future::pending().await;
        }
    }
}

impl RunningBroker {
    /// Subscribes to the spans of slow, failed and sampled requests. Spans are dropped while the
    /// channel is full. Only the first subscriber receives any.
    pub fn spans(&self) -> mpsc::Receiver<Span> {
        let (collector, spans) = mpsc::channel(SPANS_MAX);
        self.apis.collector.get_or_init(|| collector);
        spans
    }

    /// Lets requests for this broker's loggers read and change `levels`. Only the first call has an effect.
    pub fn serve_log_levels(&self, levels: Arc<LogLevels>) {
        self.apis.log_levels.get_or_init(|| levels);
    }

    /// Completes when the broker serves clients.
    pub fn wait_until_serving(&self) -> LocalFuture<()> {
        let node = Arc::clone(&self.node);
        Box::pin(async move {
            while !node.lifecycle.is_serving() {
                node.world.clock.sleep(STARTUP_POLL_INTERVAL).await;
            }
        })
    }

    /// Returns the supervisor for tasks that belong to this broker.
    pub fn supervisor(&self) -> &TaskSupervisor {
        &self.node.supervisor
    }

    /// Returns the listener names and their bound addresses.
    pub fn addresses(&self) -> &[(String, SocketAddr)] {
        &self.addresses
    }

    /// Returns the address of `/metrics` and the probes, if they are served.
    pub fn http_address(&self) -> Option<SocketAddr> {
        self.http_address
    }

    /// Where the schema registry's REST API is served, if anywhere.
    pub fn registry_address(&self) -> Option<SocketAddr> {
        self.registry_address
    }

    pub fn cluster_id(&self) -> &str {
        &self.node.cluster_id
    }

    /// Returns the node ID of the active controller, if this broker knows it.
    pub fn controller_id(&self) -> Option<i32> {
        self.node.leadership().leader.map(|leader| leader.0)
    }

    /// Returns the path of the data directory.
    pub fn data_dir(&self) -> &Path {
        &self.data_dir.path
    }

    /// Returns the total size of all logs in bytes.
    pub fn storage_bytes(&self) -> u64 {
        self.logs.storage.used()
    }

    /// Completes with the reason when the disk or an essential task has failed, and the broker must exit.
    pub fn failed(&self) -> impl Future<Output = ErrorReport> + use<> {
        failed(&self.logs)
    }

    /// Waits until it is safe to stop this broker, and acquires the disruption lease for its
    /// restart. Waits at most `klamm.stop.wait.ms`, and not at all in a single-broker cluster.
    pub fn wait_until_safe(&self) -> LocalFuture<()> {
        let node = Arc::clone(&self.node);
        let channel = ControllerChannel::new(&self.controller);
        Box::pin(async move { wait_until_safe(&node, &channel).await })
    }

    /// Shuts down cleanly: completes running requests, and closes the logs so that the next start
    /// needs no recovery.
    ///
    /// # Errors
    ///
    /// Fails if a log could not be closed or the clean shutdown marker could not be written. The
    /// next start then scans the logs, which takes longer.
    pub fn stop(self) -> LocalFuture<io::Result<()>> {
        Box::pin(self.shut_down())
    }

    async fn shut_down(mut self) -> io::Result<()> {
        let supervisor = self.node.supervisor.clone();
        // A shard may wait forever for a task that has panicked.
        let closed = tokio::select! {
            biased;
            _ = supervisor.failed() => None,
            closed = self.close_shards_and_quorum() => Some(closed),
        };
        // The contents of a failed disk are unknown, so the next process must not trust them.
        self.logs.mark_unclean_if_disk_failed();
        let (Some(closed), None) = (closed, supervisor.failed_task()) else {
            self.kill().await;
            return Err(io::Error::other("an essential task has panicked"));
        };
        let checkpoints = closed?;
        if let Some(reason) = self.logs.disk_failure.reason() {
            return Err(io::Error::other(reason));
        }
        if let Err(error) = self.logs.close_journal() {
            self.logs.report_disk_error(&error, world::disk::is_full(&error));
            self.logs.mark_unclean_if_disk_failed();
            return Err(error);
        }
        self.logs.log_dir.close(&checkpoints)
    }

    /// If this is cancelled, `self.shards` has the shards that may still run.
    async fn close_shards_and_quorum(&mut self) -> io::Result<Vec<Checkpoint>> {
        self.controlled_shutdown().await;
        self.controller.quorum.transfer_leadership().await;
        self.node.lifecycle.begin_stop();
        let (mut checkpoints, mut failure) = (Vec::new(), None);
        while let Some((thread, closed)) = self.shards.first_mut() {
            if let Ok(closed) = closed.await {
                checkpoints.extend(closed);
            }
            if let Err(error) = thread.await {
                failure = Some(io::Error::other(format!("a shard thread failed: {error}")));
            }
            drop(self.shards.remove(0));
        }
        self.controller.quorum.stop().await;
        failure.map_or(Ok(checkpoints), Err)
    }

    /// Stops the broker immediately, as in a crash: nothing more is sent, written or closed. Its
    /// tasks on this thread end with their `LocalSet`, which the caller should drop next.
    pub async fn kill(self) {
        self.node.lifecycle.kill();
        for (thread, _) in self.shards {
            // How the thread ended does not matter.
            let _ = thread.await;
        }
    }

    /// Asks the controller to move this broker's leaderships, if there is another live broker.
    async fn controlled_shutdown(&self) {
        let node = &self.node;
        if node.state().image.live_brokers().count() < 2 {
            return;
        }
        self.replicas.prepare_stop(&*node.world.clock).await;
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
