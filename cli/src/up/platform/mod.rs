//! The operator's `Platform` for `klamm up`. All brokers run in this process, resources come from
//! files, and status goes to a file and the screen.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use broker::StartError;
use client::admin::DrainMode;
use client::{Cluster, ClusterOptions};
use crds::cluster::ListenerStatus;
use crds::{Cluster as ClusterResource, Key, Kind, Resource};
use error_report::{ErrorReport, ToReport, hinted};
use operator::kafka::scale_down as leaving_brokers;
use operator::platform::{
    BrokerFailure, Event, Limits, PlatformError, PlatformFuture, RunningBrokers,
};
use operator::security::{ActiveSecurity, SecurityPlatform};
use operator::{AdminError, Now, Platform};
use serde_json::json;
use world::World;
use world::tasks::{Pool, blocking};

use super::local_broker::{BrokerInstance, LocalBroker};
use super::resources::Resources;
use super::secrets::SecretFiles;
use super::settings::{CommandLine, DesiredBrokers};
use super::{UpArgs, default_data_dir, deletions, scale_down, settings};
use crate::failure::Failure;
use crate::status_file::{self, StatusFile};

mod connect;
mod security;

/// The name of the cluster that runs when no manifest is given.
const DEFAULT_CLUSTER: &str = "local";
/// The timeout for each admin request of the planners.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the planners retry a request within one pass.
const RETRY_FOR: Duration = Duration::from_secs(2);
/// The maximum number of brokers on one machine.
const MAX_BROKERS: i32 = 5;
/// The number of resources that are reconciled concurrently.
const MAX_CONCURRENT_RECONCILES: usize = 8;
/// The file that holds the id of a cluster with several brokers.
const CLUSTER_ID_FILE: &str = "cluster.id";
/// The file that identifies a broker's data directory.
const META_PROPERTIES_FILE: &str = "meta.properties";
/// The number of events that are kept for display.
const MAX_EVENTS: usize = 100;

/// The platform that runs a Cluster on the local machine.
pub(super) struct LocalPlatform {
    world: World,
    data_dir: Option<PathBuf>,
    /// Settings from the command line, which override those in the manifests.
    command_line: CommandLine,
    state: RefCell<State>,
    /// The Cluster that was declared at the start.
    cluster: Key,
    secrets: SecretFiles,
    active: RefCell<ActiveSecurity>,
    ledger_lock: tokio::sync::Mutex<()>,
    /// Makes comparing and writing a Secret atomic.
    write_lock: tokio::sync::Mutex<()>,
    workers: RefCell<BTreeMap<Key, connect::LocalWorker>>,
}

#[derive(Default)]
struct State {
    resources: Resources,
    /// Why files or documents cannot be read.
    file_errors: Vec<ErrorReport>,
    local: Option<LocalCluster>,
    /// Recent events with their time in milliseconds, newest last.
    events: VecDeque<(i64, Event)>,
    /// The total number of events so far.
    event_count: u64,
}

/// The brokers of the running Cluster.
struct LocalCluster {
    cluster: Key,
    dir: PathBuf,
    config: DesiredBrokers,
    /// The brokers by id; empty if they could not be started.
    brokers: BTreeMap<i32, LocalBroker>,
    /// Surplus brokers that are being drained.
    leaving: BTreeSet<i32>,
    failure: Option<BrokerFailure>,
    listeners: Vec<ListenerStatus>,
    client: Option<client::Admin>,
}

/// The state that the view displays.
pub(super) struct Snapshot {
    pub(super) resources: Vec<Resource>,
    pub(super) unmanaged: Vec<Key>,
    pub(super) problems: Vec<String>,
    pub(super) events: Vec<(i64, Event)>,
    pub(super) event_count: u64,
    pub(super) bootstrap: String,
    /// The schema registry's address at the first running broker.
    pub(super) registry: Option<std::net::SocketAddr>,
    pub(super) dir: PathBuf,
    pub(super) storage_bytes: u64,
}

fn start_failure(error: &StartError) -> ErrorReport {
    match error {
        StartError::Listen { source, .. } if source.kind() == std::io::ErrorKind::AddrInUse => {
            let hint = "another process is using the port; choose other ports with --listen, \
                        --http and --schema-registry";
            error.to_report().with_hint(hint)
        }
        _ => error.to_report(),
    }
}

impl LocalPlatform {
    /// Creates the platform, with no broker running yet.
    ///
    /// # Errors
    /// Fails if the status file of an earlier run is damaged, or unless exactly one Cluster is
    /// declared.
    pub(super) fn new(
        world: World,
        args: &UpArgs,
        command_line: CommandLine,
        mut declared: BTreeMap<Key, Resource>,
    ) -> Result<Self, Failure> {
        if args.file.is_empty() {
            let cluster = default_cluster(command_line.has_registry_port);
            declared.insert(cluster.key(), cluster);
        }
        let clusters: Vec<_> = declared.keys().filter(|key| key.kind == Kind::Cluster).collect();
        if let [first, second, ..] = clusters.as_slice() {
            return Err(Failure::new(format!(
                "both {first} and {second} are declared, but `klamm up` runs only one Cluster"
            ))
            .hint("run a second `klamm up` with its own --listen, --http and --data-dir"));
        }
        let Some(cluster) = clusters.first() else {
            return Err(Failure::new("no file declares a Cluster")
                .hint("add one: kind: Cluster, spec: {replicas: 1, storage: {size: 10Gi}}"));
        };
        let dir = args.data_dir.clone().unwrap_or_else(|| default_data_dir(&cluster.name));
        let (cluster, secrets) = ((*cluster).clone(), SecretFiles::new(world.disk.clone(), &dir));
        let saved = status_file::read(&*world.disk, &dir)?.unwrap_or_default();
        let mut resources = Resources::from_status(saved.resources, saved.deleted);
        resources.declare(declared, &Now::from_clock(&*world.clock).rfc3339());
        let state = State { resources, ..State::default() };
        let data_dir = args.data_dir.clone();
        Ok(Self {
            world,
            data_dir,
            command_line,
            state: RefCell::new(state),
            cluster,
            secrets,
            active: RefCell::default(),
            ledger_lock: tokio::sync::Mutex::default(),
            write_lock: tokio::sync::Mutex::default(),
            workers: RefCell::default(),
        })
    }

    /// Applies the current declarations of the files.
    pub(super) fn declare(&self, declared: BTreeMap<Key, Resource>, file_errors: Vec<ErrorReport>) {
        let mut state = self.state.borrow_mut();
        state.resources.declare(declared, &Now::from_clock(&*self.world.clock).rfc3339());
        state.file_errors = file_errors;
    }

    /// Fails if the first start failed for a reason that editing the manifest cannot fix, such as a
    /// port in use or a locked directory. Invalid settings can be corrected while `klamm up` runs.
    pub(super) fn check_started(&self) -> Result<(), Failure> {
        let state = self.state.borrow();
        match state.local.as_ref().and_then(|local| local.failure.as_ref()) {
            Some(BrokerFailure::Down(reason)) => Err(Failure::new(reason)),
            // Other failures are not fatal: they resolve by themselves or when a file changes.
            Some(_) | None => Ok(()),
        }
    }

    /// Applies pending requests from `klamm delete`. Returns whether a deletion has started.
    pub(super) fn take_deletions(&self) -> bool {
        let Some(dir) = self.dir() else { return false };
        let now = Now::from_clock(&*self.world.clock).rfc3339();
        let keys = deletions::take(&*self.world.disk, &dir);
        self.state.borrow_mut().resources.delete_all(keys, &now)
    }

    /// Returns the data directory, but only while this process's brokers hold its locks. Otherwise
    /// another process may own it.
    pub(super) fn dir(&self) -> Option<PathBuf> {
        let state = self.state.borrow();
        let local = state.local.as_ref()?;
        local.brokers.values().any(|broker| broker.instance().is_some()).then(|| local.dir.clone())
    }

    /// Returns an admin client, if the brokers have been started.
    pub(super) fn client(&self) -> Option<client::Admin> {
        self.state.borrow().local.as_ref().and_then(|local| local.client.clone())
    }

    /// Writes the status file if anything has changed since the last write.
    pub(super) async fn save(&self) -> Result<(), String> {
        let Some(dir) = self.dir() else { return Ok(()) };
        let file = {
            let mut state = self.state.borrow_mut();
            if !state.resources.take_changed() {
                return Ok(());
            }
            StatusFile {
                resources: state.resources.all(),
                deleted: state.resources.deleted(),
                unmanaged: state.resources.unmanaged().iter().map(ToString::to_string).collect(),
                problems: state.resources.rejected(),
                file_errors: state.file_errors.clone(),
            }
        };
        let (disk, path) = (self.world.disk.clone(), dir.join(status_file::FILE_NAME));
        let display_path = path.display().to_string();
        let written = blocking(&*self.world.tasks, Pool::Files, move || {
            disk.write_atomic(&path, &file.to_bytes())
        });
        written.await.map_err(|error| {
            self.state.borrow_mut().resources.set_changed();
            format!("cannot write {display_path}: {error}")
        })
    }

    /// Stops all running workers and brokers.
    pub(super) async fn stop(&self) -> Result<(), Failure> {
        self.stop_all_workers().await;
        let running = self.state.borrow_mut().local.as_mut().map(LocalCluster::take_running);
        stop_all(running.unwrap_or_default()).await.map_err(|error| {
            Failure::new(format!("unclean shutdown: {error}"))
                .hint("the next start runs log recovery and takes longer")
        })
    }

    /// Returns the state to display, including the given `problems`.
    pub(super) fn snapshot(&self, mut problems: Vec<String>) -> Snapshot {
        let state = self.state.borrow();
        problems.extend(state.resources.rejected());
        let local = state.local.as_ref();
        let failed = local.iter().flat_map(|local| &local.brokers).filter_map(|(id, broker)| {
            let hint = format!("restart it with `klamm cluster start {id}`");
            Some(
                hinted(broker.failure()?, hint)
                    .context(format_args!("broker {id} failed"))
                    .to_string(),
            )
        });
        problems.extend(failed);
        Snapshot {
            resources: state.resources.all(),
            unmanaged: state.resources.unmanaged(),
            problems,
            events: state.events.iter().cloned().collect(),
            event_count: state.event_count,
            bootstrap: local
                .and_then(|local| Some(local.listeners.first()?.bootstrap.clone()))
                .unwrap_or_default(),
            registry: local.and_then(|local| {
                local.brokers.values().find_map(LocalBroker::instance)?.registry_address()
            }),
            dir: local.map(|local| local.dir.clone()).unwrap_or_default(),
            storage_bytes: local.map_or(0, |local| {
                local
                    .brokers
                    .values()
                    .filter_map(LocalBroker::instance)
                    .map(BrokerInstance::storage_bytes)
                    .sum()
            }),
        }
    }

    /// Starts all brokers. If one fails, the others are stopped.
    async fn start(
        &self,
        dir: &Path,
        desired: &DesiredBrokers,
    ) -> Result<BTreeMap<i32, LocalBroker>, BrokerFailure> {
        if desired.is_clone {
            let reason = hinted(
                "bootstrap.fromVolumes needs Kubernetes",
                "run `klamm broker` on the copied directory, with klamm.clone.of set to the \
                 original's cluster id",
            );
            return Err(BrokerFailure::InvalidSpec(reason.to_string()));
        }
        if desired.count > 1 && !self.command_line.has_fixed_port() {
            let reason = hinted(
                "multiple brokers need consecutive ports",
                "give --listen a port other than 0",
            );
            return Err(BrokerFailure::Down(reason));
        }
        let cluster_id = match &desired.restored_cluster_id {
            Some(restored_id) => Some(restored_id.clone()),
            None if desired.count > 1 => Some(self.cluster_id(dir)?),
            None => None,
        };
        let mut all_settings = Vec::new();
        for id in 1..=desired.count {
            let settings = settings::broker_settings(
                dir,
                id,
                cluster_id.as_deref(),
                desired,
                crate::environment::variables(),
                &self.command_line,
            );
            all_settings
                .push(settings.map_err(|error| BrokerFailure::InvalidConfig(error.to_string()))?);
        }
        for warning in all_settings.iter().take(1).flat_map(config::Settings::warnings) {
            tracing::warn!("{warning}");
        }
        let mut started = BrokerInstance::start_all(&self.world, &all_settings).await;
        if let ([Err(StartError::Listen { address, .. })], [settings]) =
            (&started[..], &mut all_settings[..])
            && self.command_line.is_registry_optional
            && *address == settings.broker.schema_registry_listener
        {
            crate::output::warning(format_args!(
                "{address} is taken, so only klamm's commands and console reach the schema registry; choose another address with --schema-registry"
            ));
            settings.broker.schema_registry_listener.clear();
            started = BrokerInstance::start_all(&self.world, &all_settings).await;
        }
        let mut running = Vec::new();
        let mut failure = None;
        for started in started {
            match started {
                Ok(broker) => running.push(broker),
                Err(error) => failure = failure.or(Some(start_failure(&error))),
            }
        }
        match failure {
            None => {
                let brokers = all_settings.into_iter().zip(running);
                let brokers =
                    brokers.map(|(settings, instance)| LocalBroker::new(settings, instance));
                Ok((1..).zip(brokers).collect())
            }
            Some(reason) => {
                // The other brokers have changed no data, so errors in stopping them are ignored.
                let _ = stop_all(running).await;
                Err(BrokerFailure::Down(reason))
            }
        }
    }

    /// Stops one broker abruptly, as in a crash.
    pub(super) async fn kill_broker(&self, id: i32) -> Result<(), ErrorReport> {
        self.take_broker(id)?.kill().await;
        Ok(())
    }

    /// Kills brokers that have failed, as their own processes would exit. The others keep serving;
    /// if none is left, returns the error.
    pub(super) async fn reap_failed(&self) -> Result<(), Failure> {
        let (failed, reason) = {
            let mut state = self.state.borrow_mut();
            let Some(local) = state.local.as_mut() else { return Ok(()) };
            let failed: Vec<BrokerInstance> =
                local.brokers.values_mut().filter_map(LocalBroker::take_failed).collect();
            let all_stopped =
                !failed.is_empty() && local.brokers.values().all(|it| it.instance().is_none());
            let reason = if all_stopped {
                local.brokers.values().find_map(LocalBroker::failure)
            } else {
                None
            };
            (failed, reason.cloned())
        };
        futures_util::future::join_all(failed.into_iter().map(BrokerInstance::kill)).await;
        let hint = "free disk space or choose another --data-dir, then start again";
        reason.map_or(Ok(()), |reason| Err(Failure::new(reason).or_hint(hint)))
    }

    /// Stops one broker gracefully.
    pub(super) async fn stop_broker(&self, id: i32) -> Result<(), ErrorReport> {
        self.take_broker(id)?.stop().await.map_err(|error| error.to_report())
    }

    /// Restarts a broker that was killed or stopped.
    pub(super) async fn start_broker(&self, id: i32) -> Result<(), ErrorReport> {
        let settings = match self
            .with_broker(id, |broker| (broker.instance().is_some(), broker.settings().clone()))?
        {
            (true, _) => return Err(format!("broker {id} is already running").into()),
            (false, settings) => settings,
        };
        let instance = BrokerInstance::start(&self.world, settings)
            .await
            .map_err(|error| error.to_report())?;
        Ok(self.with_broker(id, |broker| broker.set_instance(instance))?)
    }

    fn take_broker(&self, id: i32) -> Result<BrokerInstance, ErrorReport> {
        let not_running = || {
            hinted(
                format!("broker {id} is not running"),
                format!("start it with `klamm cluster start {id}`"),
            )
        };
        self.with_broker(id, LocalBroker::take)?.ok_or_else(not_running)
    }

    fn with_broker<T>(
        &self,
        id: i32,
        action: impl FnOnce(&mut LocalBroker) -> T,
    ) -> Result<T, String> {
        let mut state = self.state.borrow_mut();
        let broker = state.local.as_mut().and_then(|local| local.brokers.get_mut(&id));
        broker.map(action).ok_or_else(|| format!("there is no broker {id}"))
    }

    /// Returns the cluster id shared by all brokers in `dir`, generating it on first use.
    fn cluster_id(&self, dir: &Path) -> Result<String, BrokerFailure> {
        let (disk, path) = (&self.world.disk, dir.join(CLUSTER_ID_FILE));
        let to_failure = |error| BrokerFailure::Down(format!("{}: {error}", path.display()).into());
        if disk.exists(&path) {
            let bytes = disk.read(&path).map_err(to_failure)?;
            return Ok(String::from_utf8_lossy(&bytes).trim().to_owned());
        }
        // A cluster that started with one broker keeps the id that this broker generated.
        let identity = dir.join(META_PROPERTIES_FILE);
        if disk.exists(&identity) {
            let bytes = disk.read(&identity).map_err(to_failure)?;
            let properties = config::properties::parse(&String::from_utf8_lossy(&bytes));
            let id = properties.ok().and_then(|properties| properties.get("cluster.id").cloned());
            // If the id is missing, the broker reports the invalid file.
            return Ok(id.unwrap_or_default());
        }
        let mut id = [0; 16];
        self.world.rng.fill("cluster-id", &mut id);
        let id = wire::Uuid(id).to_string();
        disk.create_dir_all(dir).map_err(to_failure)?;
        disk.write_atomic(&path, id.as_bytes()).map_err(to_failure)?;
        Ok(id)
    }

    /// Whether the brokers run with the desired configuration and none is being removed.
    fn is_running_as(&self, desired: &DesiredBrokers) -> bool {
        let state = self.state.borrow();
        let matches = |it: &LocalCluster| {
            it.config == *desired && !it.brokers.is_empty() && it.leaving.is_empty()
        };
        state.local.as_ref().is_some_and(matches)
    }

    /// Advances the removal of brokers with ids above `count`. Returns whether it is complete.
    async fn scale_down_to(&self, count: i32) -> bool {
        let (admin, leaving, returning) = {
            let mut state = self.state.borrow_mut();
            let Some(local) = state.local.as_mut() else { return true };
            let Some(admin) = local.client.clone() else { return true };
            local.leaving.extend(local.brokers.keys().filter(|id| **id > count));
            let (leaving, returning): (BTreeSet<i32>, BTreeSet<i32>) =
                local.leaving.iter().copied().partition(|id| *id > count);
            (admin, leaving, returning)
        };
        let result = self.remove_brokers(&admin, &leaving, &returning).await;
        let failure = result.map_err(BrokerFailure::Draining).err();
        let is_done = failure.is_none();
        self.with_local(|local| local.failure = failure);
        is_done
    }

    /// Takes the next step in removing the `leaving` brokers, and cancels the drain of the
    /// `returning` ones.
    async fn remove_brokers(
        &self,
        admin: &client::Admin,
        leaving: &BTreeSet<i32>,
        returning: &BTreeSet<i32>,
    ) -> Result<(), String> {
        let to_message = |error: client::Error| error.to_string();
        let dir = self.with_local(|local| local.dir.clone()).unwrap_or_default();
        let set_leaving = |id, is_leaving| {
            scale_down::set_leaving(&*self.world.disk, &dir, id, is_leaving)
                .map_err(|error| error.to_string())
        };
        leaving.iter().try_for_each(|id| set_leaving(*id, true))?;
        for id in returning {
            admin.drain_broker(*id, DrainMode::None).await.map_err(to_message)?;
            set_leaving(*id, false)?;
            self.with_local(|local| local.leaving.remove(id));
        }
        if leaving.is_empty() {
            return Ok(());
        }
        if let Some(blocker) = leaving_brokers::drain(admin, leaving).await.map_err(to_message)? {
            return Err(blocker);
        }
        for id in leaving {
            let instance = self.with_broker(*id, LocalBroker::take)?;
            if let Some(instance) = instance {
                instance.stop().await.map_err(|error| error.to_string())?;
            }
        }
        for id in leaving {
            if let Err(error) = admin.unregister_broker(*id, None).await {
                match error.code() {
                    Some(wire::ErrorCode::BrokerIdNotRegistered) => {}
                    // The controller counts a stopped broker as running until its session expires.
                    Some(wire::ErrorCode::InvalidRequest) => {
                        return Err(format!("waiting for the controller to fence broker {id}"));
                    }
                    _ => return Err(error.to_string()),
                }
            }
            scale_down::archive_broker_dir(&*self.world.disk, &dir, *id)
                .map_err(|error| error.to_string())?;
            set_leaving(*id, false)?;
            self.with_local(|local| (local.brokers.remove(id), local.leaving.remove(id)));
        }
        Ok(())
    }

    fn with_local<T>(&self, action: impl FnOnce(&mut LocalCluster) -> T) -> Option<T> {
        self.state.borrow_mut().local.as_mut().map(action)
    }

    fn connect(
        &self,
        brokers: &BTreeMap<i32, LocalBroker>,
        security: auth::ClientSecurity,
    ) -> client::Admin {
        let options = ClusterOptions {
            bootstrap: addresses(brokers, 0),
            client_id: "klamm-up".to_owned(),
            request_timeout: REQUEST_TIMEOUT,
            retry_for: RETRY_FOR,
            only_bootstrap: brokers.len() == 1,
            waits_for_broker: false,
            security,
        };
        client::Admin::new(Cluster::new(self.world.clone(), options))
    }

    async fn run(&self, cluster: &Key, desired: &DesiredBrokers) -> Result<(), PlatformError> {
        let dir = self.data_dir.clone().unwrap_or_else(|| default_data_dir(&cluster.name));
        if let Some(local) = &self.state.borrow().local
            && local.cluster != *cluster
        {
            let message = format!(
                "{} is already running, and `klamm up` runs only one Cluster",
                local.cluster
            );
            return Err(PlatformError::Failed(message.into()));
        }
        if self.is_running_as(desired) {
            return Ok(());
        }
        if !self.scale_down_to(desired.count).await || self.is_running_as(desired) {
            return Ok(());
        }
        let is_first_start =
            self.state.borrow().local.as_ref().is_none_or(|it| it.brokers.is_empty());
        let existing = if is_first_start {
            scale_down::existing_broker_count(&*self.world.disk, &dir)
        } else {
            0
        };
        // Data may exist for more brokers than desired. Those run until they are drained.
        let desired = &DesiredBrokers { count: desired.count.max(existing), ..desired.clone() };
        self.check_internal_ports(&dir, desired)?;
        let security = self.client_security()?;
        let running = self.state.borrow_mut().local.as_mut().map(LocalCluster::take_running);
        let running = running.unwrap_or_default();
        if !running.is_empty() {
            tracing::info!("restarting the brokers to apply new settings");
            stop_all(running).await.map_err(|error| PlatformError::Failed(error.to_report()))?;
        }
        let started = self.start(&dir, desired).await;
        let mut local = LocalCluster {
            cluster: cluster.clone(),
            leaving: scale_down::leaving_brokers(&*self.world.disk, &dir, desired.count),
            dir,
            config: desired.clone(),
            brokers: BTreeMap::new(),
            failure: None,
            listeners: Vec::new(),
            client: None,
        };
        match started {
            Ok(brokers) => {
                local.client = Some(self.connect(&brokers, security));
                local.listeners = listeners(&brokers, desired);
                local.brokers = brokers;
            }
            Err(failure) => local.failure = Some(failure),
        }
        self.state.borrow_mut().local = Some(local);
        Ok(())
    }
}

impl LocalCluster {
    fn take_running(&mut self) -> Vec<BrokerInstance> {
        self.client = None;
        std::mem::take(&mut self.brokers)
            .into_values()
            .filter_map(|mut broker| broker.take())
            .collect()
    }
}

/// The brokers' addresses on the listener at `index`.
fn addresses(brokers: &BTreeMap<i32, LocalBroker>, index: usize) -> Vec<String> {
    let bound = brokers.values().filter_map(|broker| broker.instance()?.address(index));
    bound
        .map(|address| match address.ip().is_unspecified() {
            true => format!("127.0.0.1:{}", address.port()),
            false => address.to_string(),
        })
        .collect()
}

fn listeners(
    brokers: &BTreeMap<i32, LocalBroker>,
    desired: &DesiredBrokers,
) -> Vec<ListenerStatus> {
    let status = |index, name: &str| ListenerStatus {
        name: name.to_owned(),
        bootstrap: addresses(brokers, index).join(","),
    };
    match desired.secured_listeners.as_slice() {
        [] => vec![status(0, "client")],
        // The internal listener comes first.
        names => (1..).zip(names).map(|(index, name)| status(index, name)).collect(),
    }
}

/// Stops all brokers concurrently and returns the first error.
async fn stop_all(running: Vec<BrokerInstance>) -> std::io::Result<()> {
    let stopping = running.into_iter().map(BrokerInstance::stop);
    futures_util::future::join_all(stopping).await.into_iter().collect()
}

impl Platform for LocalPlatform {
    fn limits(&self) -> Limits {
        Limits {
            max_brokers: MAX_BROKERS,
            max_concurrent_reconciles: MAX_CONCURRENT_RECONCILES,
            lag_update_interval: Duration::from_secs(1),
            resync_period: Duration::from_secs(1),
        }
    }

    fn resources(&self) -> Rc<operator::platform::Resources> {
        Rc::new(self.state.borrow().resources.managed().into_iter().collect())
    }

    fn brokers(&self, cluster: &ClusterResource) -> Option<RunningBrokers> {
        let key = key_of(cluster);
        let state = self.state.borrow();
        let local = state.local.as_ref().filter(|local| local.cluster == key)?;
        let desired = self.desired_brokers(cluster, cluster.spec.node_count().min(MAX_BROKERS));
        Some(RunningBrokers {
            count: local.config.count,
            is_synced: desired.is_ok_and(|it| it == local.config)
                && local.failure.is_none()
                && local.leaving.is_empty(),
            failure: local.failure.clone(),
            listeners: local.listeners.clone(),
            ..RunningBrokers::default()
        })
    }

    fn run_brokers<'a>(
        &'a self,
        cluster: &'a ClusterResource,
        count: i32,
    ) -> PlatformFuture<'a, ()> {
        Box::pin(async move {
            let desired = self.desired_brokers(cluster, count)?;
            self.run(&key_of(cluster), &desired).await
        })
    }

    fn stop_brokers<'a>(&'a self, cluster: &'a ClusterResource) -> PlatformFuture<'a, ()> {
        Box::pin(async move {
            let key = key_of(cluster);
            let is_this_cluster =
                self.state.borrow().local.as_ref().is_some_and(|local| local.cluster == key);
            if is_this_cluster {
                self.stop()
                    .await
                    .map_err(|error| PlatformError::Failed(error.to_string().into()))?;
            }
            Ok(())
        })
    }

    fn admin(&self, cluster: &Key) -> Result<client::Admin, AdminError> {
        self.admin_client(cluster)
    }

    fn security(&self) -> Option<&dyn SecurityPlatform> {
        Some(self)
    }

    fn connect(&self) -> Option<&dyn operator::platform::ConnectPlatform> {
        Some(self)
    }

    fn write_status<'a>(&'a self, resource: &'a Resource) -> PlatformFuture<'a, ()> {
        self.state.borrow_mut().resources.write_status(resource);
        Box::pin(async { Ok(()) })
    }

    fn remove_finalizer<'a>(&'a self, key: &'a Key) -> PlatformFuture<'a, ()> {
        let has_secrets = matches!(key.kind, Kind::User | Kind::Connect);
        let removed =
            match has_secrets.then(|| self.resources().get(key).cloned()).flatten().as_deref() {
                Some(Resource::User(user)) => self.secrets.remove(key, &user.secret_name()),
                Some(Resource::Connect(connect)) => self.remove_worker_secrets(connect),
                _ => Ok(()),
            };
        if let Err(error) = removed {
            tracing::warn!(resource = %key, %error, "cannot remove the revoked credential's files");
        }
        self.state.borrow_mut().resources.release(key);
        Box::pin(async { Ok(()) })
    }

    fn emit(&self, event: Event) {
        tracing::debug!(resource = %event.regarding, reason = event.reason, "{}", event.message);
        let mut state = self.state.borrow_mut();
        if state.events.len() == MAX_EVENTS {
            state.events.pop_front();
        }
        state.event_count += 1;
        state.events.push_back((self.world.clock.wall_ms(), event));
    }
}

fn key_of(cluster: &ClusterResource) -> Key {
    crds::resource::key(Kind::Cluster, &cluster.metadata)
}

/// Returns the Cluster that runs when no manifest is given: one broker, limited only by its disk.
fn default_cluster(has_registry: bool) -> Resource {
    let cluster = json!({
        "apiVersion": crds::API_VERSION,
        "kind": Kind::Cluster.as_str(),
        "metadata": { "name": DEFAULT_CLUSTER },
        "spec": { "replicas": 1, "storage": { "size": "1Pi" }, "schemaRegistry": has_registry.then(|| json!({})) },
    });
    status_file::from_value(cluster).expect("the default Cluster is valid")
}
