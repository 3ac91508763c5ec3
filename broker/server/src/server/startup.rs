//! Builds the components from the bottom layer up, starts their tasks, and brings the broker into service.

use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_base::health::{ClusterClock, Health};
use broker_base::lifecycle::{Lifecycle, QUIET_TIME, StartupWait};
use broker_base::memory::{MemoryBudget, Share};
use broker_base::metadata::{AppliedMetadataOffset, Publisher, State};
use broker_base::metrics::Metrics;
use broker_base::peer::PeerConnector;
use broker_base::security::Security;
use broker_base::{disk_stamps, previous_broker_epoch};
use broker_cluster::controller::ActiveController;
use broker_cluster::controller_client::{
    BrokerLifecycle, ControllerChannel, RegistrationInfo, register, release_lease_when_in_sync,
    run_heartbeats,
};
use broker_cluster::node::Node;
use broker_cluster::quorum::{Identity, Quorum, QuorumRef};
use broker_coordinators::admission::Decompressor;
use broker_coordinators::registry::{self, Registry, RegistryTasks};
use broker_replicas::log_manager::{LogManager, journal, strays};
use broker_replicas::replica_manager::{Checkpoints, ReplicaManager};
use broker_replicas::router::Router;
use broker_tier::TieredStorage;
use broker_transfer::readiness::Readiness;
use broker_transfer::{replication, watchdog};
use config::Settings;
use engine::BrokerId;
use error_report::hinted;
use world::{Bucket, TaskSupervisor, World};

use super::listeners::{advertised, bind, bind_http};
use super::open_disk::{self, OpenDisk};
use super::registry_http::Port;
use super::socket_server::{SocketServer, accept_on};
use super::{RunningBroker, STARTUP_POLL_INTERVAL, StartError, admin_http, disconnects, failed};
use crate::exporter::{Exporter, GroupLagCache, run_lag_monitor};
use crate::shard::{
    PendingShard, Routers, Shard, ShardBuilder, inboxes, load_shards, start_shards,
};

/// How often checkpoint files are written.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(5);
/// How long a start waits for the bucket to show whether the disk is a copy. A later answer still stops the broker.
const BUCKET_CHECK_WAIT: Duration = Duration::from_secs(1);
/// The same, for a disk that looks like a snapshot.
const SNAPSHOT_CHECK_WAIT: Duration = Duration::from_secs(10);

pub(super) async fn start_broker(
    world: World,
    settings: Settings,
    bucket: Option<Arc<dyn Bucket>>,
    lock_timeout: Duration,
) -> Result<RunningBroker, StartError> {
    let clock = Arc::new(ClusterClock::new(Arc::clone(&world.clock)));
    let world = World { clock: Arc::<ClusterClock>::clone(&clock), ..world };
    let wait = StartupWait::new(world.clock.tick());
    let start = Start { world, clock: Arc::clone(&clock), settings, wait: wait.clone() };
    tokio::select! {
        biased;
        result = run(start, bucket, lock_timeout) => result,
        never = wait.log(&*clock) => match never {},
    }
}

/// What every step of the startup needs.
struct Start {
    world: World,
    clock: Arc<ClusterClock>,
    settings: Settings,
    wait: StartupWait,
}

impl Start {
    /// Opens the data directory. If that takes long, probes learn why.
    async fn open_disk(
        &self,
        peers: &PeerConnector,
        bucket: Option<&dyn Bucket>,
        lock_timeout: Duration,
    ) -> Result<OpenDisk, StartError> {
        let Self { world, settings, wait, .. } = self;
        let serve_probes = async {
            world.clock.sleep(QUIET_TIME).await;
            // A process that still holds the directory also holds the port.
            if let Ok(Some(listener)) = bind_http(world, &settings.broker) {
                admin_http::serve_starting(listener, wait.clone(), &world.clock).await;
            }
            std::future::pending().await
        };
        tokio::select! {
            biased;
            disk = open_disk::open(world, &settings.broker, peers, bucket, lock_timeout, wait) => disk,
            never = serve_probes => never,
        }
    }

    /// Opens the metadata log, which provides the node's view of the cluster.
    async fn open_quorum(
        self,
        disk: &OpenDisk,
        shard_count: usize,
        security: Arc<Security>,
        peers: PeerConnector,
    ) -> Result<(Arc<Node>, Quorum, QuorumRef), StartError> {
        let Self { world, clock, settings, wait } = self;
        wait.set("the disk to read the cluster metadata");
        let id = BrokerId(settings.broker.node_id);
        let cluster_id: Arc<str> = disk.data_dir.cluster_id.as_str().into();
        let (publisher, states, recent) = Publisher::new(State::new(&settings));
        let identity = Identity {
            cluster_id: Arc::clone(&cluster_id),
            node: id,
            directory: disk.data_dir.directory,
            disk: Arc::clone(&disk.stamps),
            startup_wait: wait.clone(),
        };
        let supervisor = TaskSupervisor::new(&world);
        let dir = disk.data_dir.metadata_dir();
        let (quorum, quorum_ref) =
            Quorum::open(world.clone(), peers.clone(), identity, &dir, publisher, &supervisor)
                .await?;
        let (leaderships, applied) =
            (quorum.leaderships(), AppliedMetadataOffset::new(shard_count));
        let node = Node {
            world,
            id,
            cluster_id,
            lifecycle: Lifecycle::new(quorum.not_ready(), wait),
            supervisor,
            health: Health::new(clock, shard_count),
            disk: Arc::clone(&disk.stamps),
            peers,
            security,
            states,
            leaderships,
            applied,
            recent,
        };
        Ok((Arc::new(node), quorum, quorum_ref))
    }
}

async fn run(
    start: Start,
    bucket: Option<Arc<dyn Bucket>>,
    lock_timeout: Duration,
) -> Result<RunningBroker, StartError> {
    let (world, broker) = (start.world.clone(), start.settings.broker.clone());
    let security = Arc::new(Security::load(&world, &start.settings)?);
    let peers = PeerConnector::new(world.clone(), BrokerId(broker.node_id), Arc::clone(&security));
    let disk = start.open_disk(&peers, bucket.as_deref(), lock_timeout).await?;
    let listeners = bind(&world, &broker)?;
    let http = bind_http(&world, &broker)?;
    let registry_port = Port::bind(&world, &security, &broker)?;
    let registry_address = registry_port.as_ref().map(Port::address);
    let shard_count = match usize::try_from(broker.num_shards) {
        Ok(0) | Err(_) => world.tasks.cores().div_ceil(2),
        Ok(count) => count,
    };
    let (node, quorum, quorum_ref) = start.open_quorum(&disk, shard_count, security, peers).await?;
    let OpenDisk { data_dir, log_dir, journal_damage, previous_epoch, process_id, .. } = disk;
    node.security.start_reloading(&node.supervisor);
    super::authentication::watch_credentials(&node);
    let world = &node.world;
    // The control thread counts its requests like one more shard.
    let metrics = Arc::new(Metrics::new(shard_count + 1, &broker, &*world.clock));
    let logs =
        Arc::new(LogManager::new(Arc::clone(&node), metrics, log_dir, journal_damage, shard_count));
    let log_dir = logs.log_dir.clone();
    let (tiers, executor) = TieredStorage::new(
        world,
        Some(Arc::clone(&node)),
        log_dir,
        bucket,
        &broker,
        &logs.scheduler,
    );
    let broker_lifecycle = Arc::new(BrokerLifecycle::new(Arc::clone(&node), process_id));
    let (inboxes, routers) = inboxes(shard_count);
    let replicas = routers.replicas.clone();

    let controller =
        ActiveController::start(Arc::clone(&node), quorum, quorum_ref, logs.ignores_case);
    let session_source = Arc::clone(&broker_lifecycle);
    controller.spawn_tasks(move || session_source.longest_session(), replicas.clone());
    if let Some(executor) = executor {
        broker_tier::spawn_tasks(executor, &tiers, &controller);
    }

    let (registry, registry_tasks) = Registry::new(&node).unzip();
    let budget =
        |share: Share| MemoryBudget::new(share.bytes(&node.state().settings.broker, &*world.disk));
    let builder = ShardBuilder {
        registry,
        decompressor: Decompressor::new(Arc::clone(&node)),
        checkpoints: Arc::new(Checkpoints::new(Arc::clone(&logs), replicas.clone())),
        group_memory: budget(Share::GroupMembers),
        offset_memory: budget(Share::GroupOffsets),
        transaction_memory: budget(Share::Transactions),
        throttles: Arc::default(),
        mirrors: Arc::default(),
        logs,
        membership: broker_lifecycle,
        controller,
        tiers,
        routers,
    };
    let server = Arc::new(SocketServer::new(&builder.controller, builder.routers.shards.clone()));
    let http_address = http.as_ref().map(|http| http.local());
    if let Some(http) = http {
        start_http(http, &builder, &server);
    }
    let (shards, pending_shards) = start_shards(&builder, inboxes, &server.connections);
    if let Some(tasks) = registry_tasks {
        start_registry(&builder, tasks, registry_port);
    }
    let addresses =
        listeners.iter().map(|(name, listener)| (name.clone(), listener.local())).collect();
    let registration = RegistrationInfo {
        directory: data_dir.directory,
        listeners: advertised(world, &broker, &listeners),
        rack: broker.broker_rack.clone(),
        previous_epoch,
        is_older_copy: disk_stamps::is_rejoining(&*world.disk, &data_dir.path),
    };
    start_listeners(listeners, &builder, &server);
    tokio::select! {
        biased;
        reason = failed(&builder.logs) => return Err(StartError::Metadata(reason)),
        joined = join_cluster(&builder, registration, &data_dir.path, pending_shards) => joined?,
    }
    node.supervisor.spawn_essential("start-serving", start_serving(builder.clone()));
    let ShardBuilder { logs, membership: broker_lifecycle, controller, .. } = builder;
    let apis = Arc::clone(&server.apis);
    Ok(RunningBroker {
        node,
        logs,
        lifecycle: broker_lifecycle,
        controller,
        apis,
        data_dir,
        addresses,
        http_address,
        registry_address,
        shards,
        replicas,
    })
}

/// Runs the schema registry on the last shard. On the control thread, its TLS handshakes would delay heartbeats.
fn start_registry(builder: &ShardBuilder, tasks: RegistryTasks, port: Option<Port>) {
    let ShardBuilder { controller, registry, routers: Routers { shards, .. }, .. } =
        builder.clone();
    let incoming = port.zip(registry).map(|(port, registry)| port.start(registry));
    shards.shard(shards.len() - 1).send(Box::new(move |shard| {
        tasks.spawn(shard.registry_log(), ControllerChannel::new(&controller));
        if let Some(incoming) = incoming {
            controller.node.supervisor.spawn_essential("registry-connections", incoming.serve());
        }
    }));
}

/// Accepts Kafka connections.
fn start_listeners(
    listeners: Vec<(String, Box<dyn world::Listener>)>,
    builder: &ShardBuilder,
    server: &Arc<SocketServer>,
) {
    let supervisor = &server.node.supervisor;
    let control_shard = builder.clone().build_for_control_thread();
    for (name, listener) in listeners {
        let accept =
            accept_on(Arc::clone(server), Rc::clone(&control_shard), name.into(), listener);
        supervisor.spawn_essential("listener", accept);
    }
    let context = (Arc::clone(server), Arc::clone(&builder.membership));
    supervisor.spawn_restarting("disconnects", context, async |(server, membership)| {
        disconnects::run(&server.on_shards, membership).await;
    });
}

/// Serves the health checks and metrics.
fn start_http(listener: Box<dyn world::Listener>, builder: &ShardBuilder, server: &SocketServer) {
    let ShardBuilder {
        logs,
        membership: broker_lifecycle,
        throttles,
        controller,
        tiers,
        group_memory,
        routers: Routers { shards, .. },
        ..
    } = builder.clone();
    let readiness = Readiness::new(
        Arc::clone(&broker_lifecycle),
        logs.disk_failure.clone(),
        Arc::clone(&tiers),
    );
    let exporter = Arc::new(Exporter {
        node: Arc::clone(&logs.node),
        metrics: Arc::clone(&logs.metrics),
        connections: Arc::clone(&server.connections),
        readiness: Arc::new(readiness),
        membership: broker_lifecycle,
        request_memory: server.request_memory.clone(),
        apis: Arc::clone(&server.apis),
        fetch_memory: server.apis.fetch_memory.clone(),
        group_lag: GroupLagCache::default(),
        registry: builder.registry.clone(),
        mirrors: Arc::clone(&builder.mirrors),
        transaction_memory: builder.transaction_memory.clone(),
        controller,
        logs,
        tiers,
        throttles,
        shards,
        group_memory,
        offset_memory: builder.offset_memory.clone(),
    });
    let supervisor = &builder.logs.node.supervisor;
    supervisor.spawn_essential("http-listener", admin_http::serve(listener, Arc::clone(&exporter)));
    supervisor.spawn_restarting("group-lag", exporter, async |it| run_lag_monitor(it).await);
}

/// Registers the broker, opens the logs of its replicas, and waits until it is unfenced.
async fn join_cluster(
    builder: &ShardBuilder,
    registration: RegistrationInfo,
    data_dir: &Path,
    pending_shards: Vec<PendingShard>,
) -> Result<(), StartError> {
    let ShardBuilder {
        logs,
        membership: broker_lifecycle,
        controller,
        checkpoints,
        tiers,
        routers: Routers { replicas, .. },
        ..
    } = builder;
    let node = &logs.node;
    let channel = ControllerChannel::new(controller);
    let epoch = register(broker_lifecycle, &channel, &registration).await?;
    let wait = &node.lifecycle.startup_wait;
    wait.set("the metadata that has this node's registration");
    // The state that contains the registration also contains every topic that this broker can have
    // logs of.
    let state = wait_until_registered(node, epoch).await;
    // The quorum's messages may have shown meanwhile that the disk is a copy.
    if node.disk.is_older_copy() {
        channel.check_disk(registration.listeners.first()).await;
    }
    wait.set(format!("{} logs to load", logs.log_dir.discovered_partitions().len()));
    let load = async {
        logs.prepare(&state).await?;
        super::default_retention::check(node, &state, data_dir)?;
        let loaded = load_shards(&state, pending_shards).await.ok_or(StartError::Shard);
        wait.set("the bucket to show whether this disk is a copy");
        loaded
    };
    tokio::join!(biased; load, check_bucket(node, tiers)).0?;
    if let Some(reason) = node.disk.refusal() {
        return Err(StartError::Copy(reason));
    }
    check_file_copy(logs, &state, replicas).await?;
    wait.set("the controller to take note of the damaged logs");
    replication::resign_at_startup(broker_lifecycle, replicas, &channel).await;
    wait.set("the disk to open the journal");
    previous_broker_epoch::write_registered(&*node.world.disk, data_dir, epoch)
        .map_err(StartError::BrokerEpoch)?;
    node.disk.join(epoch);
    if let Err(error) = node.disk.advance().await
        && !world::disk::is_full(&error)
    {
        logs.disk_failure.report(&format!("cannot write {}: {error}", disk_stamps::FILE));
    }
    logs.log_dir.record_boot_id();
    logs.log_dir.clear_damage_markers();
    node.supervisor.spawn_essential("journal", journal::start(Arc::clone(logs)).await);
    let write_checkpoints = run_periodic_checkpoints(Arc::clone(logs), Arc::clone(checkpoints));
    node.supervisor.spawn_essential("checkpoints", write_checkpoints);
    watchdog::spawn(broker_lifecycle, logs, replicas);
    broker_lifecycle.set_ready_to_unfence();
    let heartbeats =
        run_heartbeats(Arc::clone(broker_lifecycle), channel, registration, data_dir.to_owned());
    let disk_failure = logs.disk_failure.clone();
    node.supervisor
        .spawn_essential("heartbeats", async move { disk_failure.report(&heartbeats.await) });
    wait.set("the controller to unfence this node");
    wait_until_unfenced(broker_lifecycle).await;
    Ok(())
}

/// Compares the disk with its stamp in the bucket. An outage of the bucket does not prevent a start.
async fn check_bucket(node: &Node, tiers: &TieredStorage) {
    let may_be_copy = node.disk.may_be_copy();
    let limit = if may_be_copy { SNAPSHOT_CHECK_WAIT } else { BUCKET_CHECK_WAIT };
    let result = node.world.clock.timeout(limit, tiers.owner.check_disk(node)).await;
    if may_be_copy && !matches!(result, Some(Ok(_))) && node.disk.refusal().is_none() {
        tracing::warn!(
            "starting although the bucket has not shown that this disk is current; hint: if the \
             cluster was restored from snapshots, keep the producers stopped until the bucket is back"
        );
    }
}

/// Refuses a directory that was copied file by file from a running broker, if that has damaged a log
/// which no other replica can replace.
async fn check_file_copy(
    logs: &LogManager,
    state: &State,
    replicas: &Router<ReplicaManager>,
) -> Result<(), StartError> {
    let node = &logs.node;
    if !node.disk.is_file_copy() || logs.log_dir.was_clean() {
        return Ok(());
    }
    let mut damaged = Vec::new();
    for index in 0..replicas.len() {
        damaged
            .extend(replicas.shard(index).call(|it| it.offline_logs()).await.unwrap_or_default());
    }
    damaged.retain(|name| !strays::has_other_replica(&state.image, name, node.id));
    let Some(first) = damaged.iter().min() else { return Ok(()) };
    for name in &damaged {
        let dir = logs.log_dir.path().join(name.to_string());
        if let Err(error) = storage::repair::mark_incomplete(&*node.world.disk, &dir) {
            tracing::warn!(path = %dir.display(), %error, "cannot mark the log for its repair");
        }
    }
    Err(StartError::Copy(hinted(
        format!(
            "{dir} was copied file by file while its broker ran, so {} of its logs do not match \
             their checkpoints, including {first}",
            damaged.len(),
            dir = logs.log_dir.path().display()
        ),
        format!(
            "run `klamm repair log {dir}` to keep the records that the copy has; take backups \
             as volume snapshots, or from a stopped broker",
            dir = logs.log_dir.path().display()
        ),
    )))
}

/// Returns the first state in which this broker is registered with `epoch`.
async fn wait_until_registered(node: &Arc<Node>, epoch: i64) -> Arc<State> {
    let mut states = node.states();
    loop {
        let state = Arc::clone(&states.borrow_and_update());
        if state.image.broker(node.id).is_some_and(|broker| broker.epoch >= epoch) {
            return state;
        }
        if states.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
}

/// Waits until the controller has unfenced this broker.
async fn wait_until_unfenced(broker_lifecycle: &BrokerLifecycle) {
    let mut status = broker_lifecycle.status();
    while !status.borrow_and_update().is_unfenced {
        if status.changed().await.is_err() {
            return;
        }
    }
}

/// Starts serving clients once the group coordinators of this broker have loaded.
async fn start_serving(builder: ShardBuilder) {
    let node = &builder.logs.node;
    tokio::select! {
        biased;
        () = wait_until_loaded(&builder) => {}
        never = node.lifecycle.startup_wait.log(&*node.world.clock) => match never {},
    }
    registry::warn_if_disabled(&node.state());
    node.lifecycle.set_ready();
    release_lease_when_in_sync(&builder.membership, &ControllerChannel::new(&builder.controller))
        .await;
}

async fn wait_until_loaded(builder: &ShardBuilder) {
    let ShardBuilder {
        logs, membership: broker_lifecycle, routers: Routers { shards, .. }, ..
    } = builder;
    let node = &logs.node;
    node.lifecycle.startup_wait.set("the shards to apply the metadata that unfences this node");
    // The heartbeat response can arrive before the metadata that unfences this broker and makes it a leader.
    let is_image_stale = || {
        broker_lifecycle.status().borrow().is_unfenced
            && node.state().image.broker(node.id).is_some_and(|it| it.fenced)
    };
    while is_image_stale() && logs.disk_failure.reason().is_none() {
        node.world.clock.sleep(STARTUP_POLL_INTERVAL).await;
    }
    node.applied.wait_for(node.state().version).await;
    node.lifecycle.startup_wait.set("its consumer groups to load");
    for index in 0..shards.len() {
        let is_loaded = |shard: &Rc<Shard>| shard.groups.is_loaded();
        while shards.shard(index).call(is_loaded).await == Some(false)
            && logs.disk_failure.reason().is_none()
        {
            node.world.clock.sleep(STARTUP_POLL_INTERVAL).await;
        }
    }
}

async fn run_periodic_checkpoints(logs: Arc<LogManager>, checkpoints: Arc<Checkpoints>) {
    let node = &logs.node;
    loop {
        node.world.clock.sleep(CHECKPOINT_INTERVAL).await;
        logs.log_dir.release_idle_buffers();
        if let Err(error) = checkpoints.write().await
            && !node.lifecycle.is_stopping()
        {
            tracing::warn!(%error, "cannot write checkpoints: a restart will take longer");
        }
    }
}
