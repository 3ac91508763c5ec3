//! One broker inside this process. It has its own set of tasks, so that it can be killed
//! independently of the others.

use std::cell::Cell;
use std::net::SocketAddr;
use std::time::Duration;

use broker::{RunningBroker, StartError};
use config::Settings;
use error_report::ErrorReport;
use futures_util::FutureExt;
use tokio::sync::oneshot;
use tokio::task::LocalSet;
use world::World;
use world::tasks::{TaskGuard, spawn_local};

use crate::session;

/// How long the other brokers may take to start after one has failed, so that they can be stopped cleanly.
const FAILURE_WAIT: Duration = Duration::from_secs(2);

/// A broker of `klamm up`, either running or stopped.
pub(super) struct LocalBroker {
    settings: Settings,
    instance: Option<BrokerInstance>,
    /// The error with which the broker failed, if it did.
    failure: Option<ErrorReport>,
}

/// A running broker and its tasks.
pub(super) struct BrokerInstance {
    running: RunningBroker,
    /// Ends the broker's tasks on this thread.
    tasks: TaskGuard,
}

impl BrokerInstance {
    pub(super) async fn start(world: &World, settings: Settings) -> Result<Self, StartError> {
        let world = world.clone();
        let (started_tx, started_rx) = oneshot::channel();
        // Ends with this instance. The broker supervises the tasks within it.
        let tasks = spawn_local(async move {
            let local_set = LocalSet::new();
            let broker_tasks = local_set.run_until(async move {
                // If the caller has stopped waiting, the broker is dropped along with its tasks.
                let _ = started_tx.send(session::start_broker(&world, settings).await);
                std::future::pending::<()>().await;
            });
            broker_tasks.await;
        })
        .abort_on_drop();
        let started = started_rx.await.expect("the task runs until it is aborted");
        started.map(|running| Self { running, tasks })
    }

    /// Starts brokers concurrently, because none becomes ready alone. After a failure, leaves out those that wait for
    /// the failed one.
    pub(super) async fn start_all(
        world: &World,
        all_settings: &[Settings],
    ) -> Vec<Result<Self, StartError>> {
        let has_failed = Cell::new(false);
        let start = async |settings: &Settings| {
            let given_up = async {
                while !has_failed.get() {
                    world.clock.sleep(FAILURE_WAIT).await;
                }
                world.clock.sleep(FAILURE_WAIT).await;
            };
            let started = tokio::select! {
                biased;
                started = Self::start(world, settings.clone()) => started,
                () = given_up => return None,
            };
            has_failed.set(has_failed.get() || started.is_err());
            Some(started)
        };
        let results = futures_util::future::join_all(all_settings.iter().map(&start)).await;
        results.into_iter().flatten().collect()
    }

    /// The address of the listener at `index` in `listeners`.
    pub(super) fn address(&self, index: usize) -> Option<SocketAddr> {
        self.running.addresses().get(index).map(|(_, address)| *address)
    }

    /// The address of the schema registry, if the broker serves one.
    pub(super) fn registry_address(&self) -> Option<SocketAddr> {
        self.running.registry_address()
    }

    /// Returns the total size of the broker's logs.
    pub(super) fn storage_bytes(&self) -> u64 {
        self.running.storage_bytes()
    }

    /// Returns the broker's fatal error, if it has one.
    fn failed(&self) -> Option<ErrorReport> {
        self.running.failed().now_or_never()
    }

    /// Stops the broker gracefully.
    pub(super) async fn stop(self) -> std::io::Result<()> {
        let stopped = self.running.stop().await;
        self.tasks.abort().await;
        stopped
    }

    /// Stops the broker abruptly, as in a crash.
    pub(super) async fn kill(self) {
        self.running.kill().await;
        self.tasks.abort().await;
    }
}

impl LocalBroker {
    /// Wraps a broker that was started with `settings`.
    pub(super) fn new(settings: Settings, instance: BrokerInstance) -> Self {
        Self { settings, instance: Some(instance), failure: None }
    }

    /// Returns the running instance, if any.
    pub(super) fn instance(&self) -> Option<&BrokerInstance> {
        self.instance.as_ref()
    }

    /// Removes and returns the running instance, if any.
    pub(super) fn take(&mut self) -> Option<BrokerInstance> {
        self.instance.take()
    }

    /// Removes and returns the running instance if it has failed, and records its error.
    pub(super) fn take_failed(&mut self) -> Option<BrokerInstance> {
        self.failure = Some(self.instance.as_ref()?.failed()?);
        self.instance.take()
    }

    /// Returns the error with which the broker failed, if it did.
    pub(super) fn failure(&self) -> Option<&ErrorReport> {
        self.failure.as_ref()
    }

    /// Stores a restarted instance and clears the previous failure.
    pub(super) fn set_instance(&mut self, instance: BrokerInstance) {
        self.instance = Some(instance);
        self.failure = None;
    }

    /// Returns the settings with which the broker is started.
    pub(super) fn settings(&self) -> &Settings {
        &self.settings
    }
}
