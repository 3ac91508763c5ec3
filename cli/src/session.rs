//! The frame of a command: the single-threaded runtime, broker startup, client connections and
//! signals.
//!
//! A command that connects is an `async fn(&Args, &Session)`. Its subcommand holds a [`Connected`].

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeSet;
use std::future::Future;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use broker::{Broker, RunningBroker, StartError};
use bucket::Capabilities;
use client::{Admin, Cluster, ClusterOptions};
use config::{BrokerConfig, Restore, Settings};
use futures_util::future::LocalBoxFuture;
use tokio::task::LocalSet;
use world::real::{RealDisk, RealOptions};
use world::tasks::spawn_local;
use world::{Bucket, Net, World};

use crate::failure::Failure;
use crate::options::ConnectionArgs;
#[cfg(feature = "otlp")]
use crate::otlp::export;
use crate::{output, security};

/// The default of `--timeout`.
const TIMEOUT: Duration = Duration::from_secs(10);
/// How long a read-only diagnostic command retries a request.
const OBSERVER_RETRY_TIME: Duration = Duration::from_secs(1);

/// Runs `work` to completion on this thread, which also runs any tasks that it spawns.
pub(crate) fn run<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::new(format!("cannot start: {error}")))?;
    LocalSet::new().block_on(&runtime, work)
}

/// Returns the real `World`: this host's clock, disk and network.
pub(crate) fn world() -> World {
    World::real(RealOptions::default())
}

/// Starts a broker on this host with the configured bucket, and waits until it is serving.
pub(crate) async fn start_broker(
    host: &World,
    settings: Settings,
) -> Result<RunningBroker, StartError> {
    start_with(host, settings, Broker::start).await
}

/// Like [`start_broker`], but returns before the broker is serving, so that the caller can stop it
/// during startup ([`Broker::launch`]).
pub(crate) async fn launch_broker(
    host: &World,
    settings: Settings,
) -> Result<RunningBroker, StartError> {
    start_with(host, settings, Broker::launch).await
}

/// Calls `start` with the configured disk and bucket, then sets up log levels and trace export.
async fn start_with<F: Future<Output = Result<RunningBroker, StartError>>>(
    host: &World,
    settings: Settings,
    start: impl FnOnce(World, Settings, Option<Arc<dyn Bucket>>) -> F,
) -> Result<RunningBroker, StartError> {
    let disk = RealDisk::new((&settings.broker.boot_id_path).into());
    let world = World { disk: Arc::new(disk), ..host.clone() };
    let bucket = bucket::connect(&settings.broker, &world).await.map_err(StartError::Bucket)?;
    // The probe writes to the bucket, which a read-only copy or a clone must never do.
    let may_write =
        settings.broker.tier_restore != Restore::ReadOnly && settings.broker.clone_of.is_none();
    if may_write && let Some(bucket) = &bucket {
        // Ends with the probe.
        spawn_local(probe_bucket(Arc::clone(bucket), settings.broker.clone(), world.clone()));
    }
    let (node, endpoint) = (settings.broker.node_id, settings.broker.trace_endpoint.clone());
    let running = start(world, settings, bucket).await?;
    if let Some(levels) = crate::logging::levels() {
        running.serve_log_levels(levels);
    }
    // A trace export error must not prevent the broker from running.
    if let Some(Err(error)) = endpoint.map(|url| export(host, &running, node, &url)) {
        tracing::error!(%error, "klamm.trace.endpoint cannot be used");
    }
    Ok(running)
}

#[cfg(not(feature = "otlp"))]
fn export(_: &World, _: &RunningBroker, _: i32, _: &str) -> Result<(), &'static str> {
    Err("this binary was built without the otlp feature")
}

/// Logs bucket problems early. The broker starts regardless, because they can be fixed while it
/// runs.
async fn probe_bucket(bucket: Arc<dyn Bucket>, config: BrokerConfig, world: World) {
    match bucket::probe_at_startup(&*bucket, &config, &world).await {
        Ok(Capabilities { conditional_writes: true }) => {
            tracing::info!("klamm.tier.bucket can be used");
        }
        Ok(Capabilities { conditional_writes: false }) => tracing::warn!(
            "the object store ignores conditional writes, so two clusters that share \
             klamm.tier.bucket could delete each other's data unnoticed; hint: make sure that no \
             other cluster uses this bucket and prefix, or use a store that supports If-Match and \
             If-None-Match"
        ),
        Err(error) => tracing::error!(%error, "klamm.tier.bucket cannot be used"),
    }
}

/// How the kubectl plugin reaches the brokers of its Cluster.
pub(crate) struct Route {
    pub(crate) net: Arc<dyn Net>,
    /// The default of `--bootstrap`.
    pub(crate) bootstrap: Vec<String>,
}

static ROUTE: OnceLock<Route> = OnceLock::new();

/// Makes all later clients of the command's cluster use `route`.
pub(crate) fn set_route(route: Route) {
    assert!(ROUTE.set(route).is_ok(), "a command works on one cluster");
}

/// Returns the forwarded addresses, if the command runs behind the plugin's port forwards.
pub(crate) fn forwarded_bootstrap() -> Option<String> {
    ROUTE.get().map(|route| route.bootstrap.join(","))
}

/// Returns a client with these options for the cluster given on the command line.
pub(crate) fn client(options: ClusterOptions) -> Cluster {
    let mut world = world();
    if let Some(route) = ROUTE.get() {
        world.net = Arc::clone(&route.net);
    }
    Cluster::new(world, options)
}

/// The arguments of a command that connects to a cluster: its own, and those of the connection.
#[derive(Debug, clap::Args)]
pub(crate) struct Connected<A: clap::Args> {
    #[command(flatten)]
    pub(crate) args: A,
    #[command(flatten)]
    connect: ConnectionArgs,
}

impl<A: clap::Args> Connected<A> {
    /// Runs `command` to completion on this thread.
    pub(crate) fn run(
        &self,
        command: impl AsyncFnOnce(&A, &Session) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let session = Session::new(self.connect.clone());
        let work: LocalBoxFuture<'_, _> = Box::pin(command(&self.args, &session));
        run(work)
    }
}

/// Creates the clients of one cluster.
///
/// Its settings are read for the first client, so a command can refuse its arguments before it
/// asks for a password.
pub(crate) struct Session {
    connect: ConnectionArgs,
    options: OnceCell<Result<ClusterOptions, Failure>>,
}

impl Session {
    pub(crate) fn new(connect: ConnectionArgs) -> Self {
        Self { connect, options: OnceCell::new() }
    }

    /// The value of `--timeout`, if it was given.
    pub(crate) fn timeout(&self) -> Option<Duration> {
        self.connect.timeout
    }

    /// Returns a new client, which has connections of its own.
    pub(crate) fn cluster(&self) -> Result<Cluster, Failure> {
        Ok(report_retries(client(self.options()?)))
    }

    pub(crate) fn admin(&self) -> Result<Admin, Failure> {
        self.cluster().map(Admin::new)
    }

    /// Like [`Self::admin`], but never behind the plugin's port forwards, as for a mirror's source.
    pub(crate) fn admin_of_other_cluster(&self) -> Result<Admin, Failure> {
        Ok(Admin::new(report_retries(Cluster::new(world(), self.options()?))))
    }

    /// Like [`Self::admin`], but with a short retry time, for inspecting a cluster that may be unhealthy.
    pub(crate) fn observer(&self) -> Result<Admin, Failure> {
        let retry_for = self.timeout().unwrap_or(TIMEOUT).min(OBSERVER_RETRY_TIME);
        Ok(Admin::new(client(ClusterOptions { retry_for, ..self.options()? })))
    }

    /// Returns the connection settings. The first call may ask for a password, or read a pipe.
    pub(crate) fn options(&self) -> Result<ClusterOptions, Failure> {
        self.options.get_or_init(|| read_options(&self.connect)).clone()
    }
}

fn report_retries(cluster: Cluster) -> Cluster {
    let reported = RefCell::new(BTreeSet::new());
    cluster.on_retry(move |error| {
        // Once per error code: thousands of partitions may fail for the same reason.
        if reported.borrow_mut().insert(error.code().map(wire::ErrorCode::number)) {
            output::warning(format_args!("retrying: {error}"));
        }
    })
}

fn read_options(connect: &ConnectionArgs) -> Result<ClusterOptions, Failure> {
    let properties = properties(&connect.or_default_profile()?)?;
    let servers = properties[security::BOOTSTRAP].split(',');
    Ok(ClusterOptions {
        bootstrap: servers.flat_map(crate::options::with_default_port).collect(),
        client_id: properties.get(security::CLIENT_ID).map_or("klamm", |id| id.trim()).to_owned(),
        request_timeout: connect.timeout.unwrap_or(TIMEOUT),
        retry_for: connect.timeout.unwrap_or(TIMEOUT),
        only_bootstrap: false,
        waits_for_broker: connect.timeout.is_some(),
        security: security::load(properties, &world())?,
    })
}

/// The connection settings as client properties, including the bootstrap servers.
pub(crate) fn properties(connect: &ConnectionArgs) -> Result<config::Properties, Failure> {
    let mut properties = connect.security.properties()?;
    if connect.bootstrap_source.is_flag || !properties.contains_key(security::BOOTSTRAP) {
        let servers = match ROUTE.get() {
            Some(route) if connect.bootstrap_source.is_default => &route.bootstrap,
            _ => &connect.bootstrap,
        };
        properties.insert(security::BOOTSTRAP.to_owned(), servers.join(","));
    }
    Ok(properties)
}

/// Completes on Ctrl-C or SIGTERM.
pub(crate) async fn shutdown_signal() -> Result<(), Failure> {
    use tokio::signal::unix::{SignalKind, signal};
    let to_failure = |error| Failure::new(format!("cannot listen for signals: {error}"));
    let mut interrupt = signal(SignalKind::interrupt()).map_err(to_failure)?;
    let mut terminate = signal(SignalKind::terminate()).map_err(to_failure)?;
    tokio::select! {
        biased;
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
    Ok(())
}

/// Runs `work`. The first signal sets `is_stopping`, and the second one cancels it.
pub(crate) async fn stop_gracefully(
    is_stopping: &std::cell::Cell<bool>,
    work: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    let signals = async {
        shutdown_signal().await?;
        is_stopping.set(true);
        shutdown_signal().await
    };
    tokio::select! {
        biased;
        result = signals => result,
        result = work => result,
    }
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, Command, FromArgMatches as _};

    use super::*;

    #[test]
    fn the_password_is_read_once_for_all_clients() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::io::Write::write_all(&mut file.as_file(), b"secret").unwrap();
        let path = file.path().to_str().unwrap();
        let line = ["klamm", "-b", "127.0.0.1:1", "--sasl-user=a", "--sasl-password-file", path];
        let matches = ConnectionArgs::augment_args(Command::new("klamm")).get_matches_from(line);
        let session = Session::new(ConnectionArgs::from_arg_matches(&matches).unwrap());
        assert!(session.options().is_ok());
        drop(file);
        assert!(session.options().is_ok());
    }
}
