//! One broker of this process, with its tasks in a place of their own: it can be killed without the others.

use std::net::SocketAddr;

use broker::{RunningBroker, StartError};
use config::Settings;
use futures_util::FutureExt;
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, LocalSet};
use world::World;
use world::tasks::spawn_local;

use crate::session;

/// A broker that may run, or be away for a while.
pub(super) struct LocalBroker {
    settings: Settings,
    instance: Option<BrokerInstance>,
    /// Why it ended, if it did so by itself.
    failure: Option<String>,
}

/// A broker that runs.
pub(super) struct BrokerInstance {
    running: RunningBroker,
    tasks: TaskGuard,
}

/// Ends the broker's tasks on this thread when it is dropped.
struct TaskGuard(JoinHandle<()>);

impl Drop for TaskGuard {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl BrokerInstance {
    /// Starts a broker.
    pub(super) async fn start(world: &World, settings: Settings) -> Result<Self, StartError> {
        let world = world.clone();
        let (started_tx, started_rx) = oneshot::channel();
        let tasks = TaskGuard(spawn_local(async move {
            let local_set = LocalSet::new();
            let broker_tasks = local_set.run_until(async move {
                // If nobody waits any more, it is dropped with all that it has begun.
                let _ = started_tx.send(session::start_broker(&world, settings).await);
                std::future::pending::<()>().await;
            });
            broker_tasks.await;
        }));
        let started = started_rx.await.expect("its tasks live as long as they are not ended");
        started.map(|running| Self { running, tasks })
    }

    /// The address of the listener at `index` in `listeners`.
    pub(super) fn address(&self, index: usize) -> Option<SocketAddr> {
        self.running.addresses().get(index).map(|(_, address)| *address)
    }

    /// Bytes that its logs take.
    pub(super) fn storage_bytes(&self) -> u64 {
        self.running.storage_bytes()
    }

    /// Why it cannot go on, if it cannot.
    fn failed(&self) -> Option<String> {
        self.running.failed().now_or_never()
    }

    /// Stops it cleanly.
    pub(super) async fn stop(self) -> std::io::Result<()> {
        let stopped = self.running.stop().await;
        self.tasks.abort().await;
        stopped
    }

    /// Ends it as a crash would.
    pub(super) async fn kill(self) {
        self.running.kill().await;
        self.tasks.abort().await;
    }
}

impl TaskGuard {
    /// Ends the tasks, and waits until they are gone.
    async fn abort(mut self) {
        self.0.abort();
        // It was ended: it says so.
        let _ = (&mut self.0).await;
    }
}

impl LocalBroker {
    /// The seat of a broker that was started with these settings.
    pub(super) fn new(settings: Settings, instance: BrokerInstance) -> Self {
        Self { settings, instance: Some(instance), failure: None }
    }

    /// The broker, if it runs.
    pub(super) fn instance(&self) -> Option<&BrokerInstance> {
        self.instance.as_ref()
    }

    /// Takes the broker away, if it runs.
    pub(super) fn take(&mut self) -> Option<BrokerInstance> {
        self.instance.take()
    }

    /// Takes the broker away if it cannot go on.
    pub(super) fn take_failed(&mut self) -> Option<BrokerInstance> {
        self.failure = Some(self.instance.as_ref()?.failed()?);
        self.instance.take()
    }

    /// Why the broker ended by itself, if it did.
    pub(super) fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    /// Seats the broker again.
    pub(super) fn set_instance(&mut self, instance: BrokerInstance) {
        self.instance = Some(instance);
        self.failure = None;
    }

    /// How the broker is started.
    pub(super) fn settings(&self) -> &Settings {
        &self.settings
    }
}
