//! The operator's main loop: one worker task per Cluster, woken by watch events and by requeue
//! timers.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use crds::Key;
use error_report::{ErrorReport, ToReport, hinted};
use kube::{Client, Config};
use world::clock::LocalFuture;
use world::tasks::{TaskGuard, TaskHandle};
use world::{Clock, TaskSupervisor, World};

use super::cache::{Cache, WatchedKind};
use super::http;
use super::lease::{self, Leadership};
use super::metrics::{MetricSources, Stats};
use super::requests::RequestCounts;
use super::watch::{self, Triggers};
use super::{Events, Kubernetes, Writer};
use crate::Reconciler;
use crate::now::Now;
use crate::platform::Platform;

/// The operator's configuration.
#[derive(Clone, Debug)]
pub struct Options {
    /// The namespaces to watch; all if empty.
    pub namespaces: Vec<String>,
    /// The operator's own namespace, which holds the leader lease.
    pub namespace: String,
    /// The name of the leader lease.
    pub lease: String,
    /// The identity of this replica in leader election: its pod's name.
    pub identity: String,
    /// The broker image for Clusters that do not set one.
    pub image: String,
    /// The image pull Secrets of new Clusters whose template names none.
    pub pull_secrets: Vec<String>,
    /// The address for probes and metrics; `None` disables them.
    pub http: Option<std::net::SocketAddr>,
}

/// The reason why the operator cannot run.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.to_report())]
pub enum RunError {
    /// No API server is reachable.
    Connect(String),
    /// The address for probes and metrics cannot be bound.
    Listen(std::io::Error),
    /// A task that the operator cannot do without has panicked.
    Panicked(&'static str),
}

impl ToReport for RunError {
    fn to_report(&self) -> ErrorReport {
        match self {
            Self::Connect(cause) => {
                format!("cannot connect to a Kubernetes API server: {cause}").into()
            }
            Self::Listen(error) => error.to_report(),
            Self::Panicked(task) => hinted(
                format!("an essential task has panicked: {task}"),
                "report the panic in the log as a bug",
            ),
        }
    }
}

/// Returns the scope of each watch: single namespaces, or one `None` for all.
pub(super) fn scopes(options: &Options) -> Vec<Option<String>> {
    match options.namespaces.as_slice() {
        [] => vec![None],
        namespaces => BTreeSet::from_iter(namespaces).into_iter().cloned().map(Some).collect(),
    }
}

/// How often a Cluster's worker checks whether this replica has become the leader.
const LEADER_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Reconciles until `stop` completes.
///
/// # Errors
/// If no API server is reachable, the HTTP address cannot be bound, or an essential task panics.
pub fn run(
    world: World,
    options: Options,
    stop: LocalFuture<()>,
) -> LocalFuture<Result<(), RunError>> {
    Box::pin(run_until(world, options, stop))
}

/// How long the API server, including the webhooks that it calls, may take to respond. A connection
/// that is silent for longer is closed.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns one client for requests, and one for watches, whose connections may be silent for a long
/// time.
async fn connect(requests: &RequestCounts) -> Result<(Client, Client), RunError> {
    let connect_error = |error: &dyn std::fmt::Display| RunError::Connect(error.to_string());
    let watch_config = super::kubeconfig::infer().await.map_err(|error| connect_error(&error))?;
    let mut request_config = watch_config.clone();
    request_config.read_timeout = Some(READ_TIMEOUT);
    request_config.reset_reader_on_write = true;
    let client = |config: Config| requests.client(config).map_err(|error| connect_error(&error));
    Ok((client(request_config)?, client(watch_config)?))
}

async fn run_until(world: World, options: Options, stop: LocalFuture<()>) -> Result<(), RunError> {
    let requests = RequestCounts::default();
    let (client, watch_client) = connect(&requests).await?;
    let leadership = Leadership::new(world.clone());
    let leader = leadership.clone();
    let kubernetes = Rc::new(Kubernetes {
        world: world.clone(),
        cache: RefCell::new(Cache::default()),
        writer: Writer::new(client.clone(), Rc::new(move || leader.is_leader())),
        events: Events::new(client.clone(), &options.identity),
        admins: RefCell::default(),
        diagnoses: super::diagnosis::Diagnoses::default(),
        rejected: super::rejected::RejectedObjects::default(),
        pull_secrets: options.pull_secrets.clone(),
        security: super::security::Security::default(),
        rejected_expansions: RefCell::default(),
        reclaim_attempts: super::volumes::reclaim_policy::Attempts::default(),
        stats: Stats::default(),
        image: options.image.clone(),
        worker_image: crds::connect::DEFAULT_IMAGE,
        namespace: options.namespace.clone(),
        watched_namespaces: options.namespaces.clone(),
        is_openshift: Cell::default(),
    });
    let triggers = Rc::new(Triggers::default());
    let supervisor = TaskSupervisor::new(&world);
    let mut tasks: Vec<TaskHandle> = Vec::new();
    let namespaces = scopes(&options);
    let mut watches = 0;
    for namespace in &namespaces {
        for watched in WatchedKind::all() {
            let (kubernetes, triggers) = (kubernetes.clone(), triggers.clone());
            let task = watch::run_watch(
                watch_client.clone(),
                watched,
                namespace.clone(),
                kubernetes,
                triggers,
            );
            tasks.push(supervisor.spawn_essential("watch", task));
            watches += 1;
        }
    }
    tasks.push({
        let (client, options, leadership) = (client.clone(), options.clone(), leadership.clone());
        supervisor.spawn_essential("leader-election", async move {
            lease::run_election(
                client,
                &options.namespace,
                &options.lease,
                &options.identity,
                &leadership,
            )
            .await;
        })
    });
    tasks.push(supervisor.spawn_restarting(
        "events",
        (kubernetes.clone(), leadership.clone()),
        async |(kubernetes, leadership)| {
            kubernetes.events.run(&*kubernetes.world.clock, || leadership.is_leader()).await;
        },
    ));
    if let Some(address) = options.http {
        let listener = world.net.listen(address, http::BACKLOG).map_err(RunError::Listen)?;
        let (kubernetes, triggers, leadership) =
            (kubernetes.clone(), triggers.clone(), leadership.clone());
        let sources = MetricSources {
            kubernetes,
            triggers,
            leadership,
            requests,
            watches,
            supervisor: supervisor.clone(),
        };
        let (state, responder) = http::bridge(sources, world.clock.clone());
        tasks.push(
            supervisor.spawn_essential(
                "http-listener",
                http::serve(listener, state, world.clock.clone()),
            ),
        );
        tasks.push(supervisor.spawn_restarting("metrics", responder, async |it| it.run().await));
    }
    tracing::info!(namespaces = ?options.namespaces, "operator started");
    let work = async {
        kubernetes.is_openshift.set(is_openshift(&client, &*world.clock).await);
        run_dispatcher(&supervisor, &kubernetes, &triggers, &leadership, watches).await;
    };
    let result = tokio::select! {
        biased;
        () = stop => Ok(()),
        task = supervisor.failed() => Err(RunError::Panicked(task)),
        () = work => Ok(()),
    };
    tasks.iter().for_each(TaskHandle::abort);
    lease::release(client, &options.namespace, &options.lease, &options.identity, &leadership)
        .await;
    result
}

/// Whether the API server is OpenShift.
async fn is_openshift(client: &Client, clock: &dyn Clock) -> bool {
    const GROUP: &str = "security.openshift.io";
    const RETRY_BACKOFF: Duration = Duration::from_secs(1);
    loop {
        match client.list_api_groups().await {
            Ok(response) => return response.groups.iter().any(|group| group.name == GROUP),
            // OpenShift allows API discovery for everyone.
            Err(kube::Error::Api(status)) if status.code == 403 => return false,
            Err(error) => tracing::debug!(%error, "API discovery failed; retrying"),
        }
        clock.sleep(RETRY_BACKOFF).await;
    }
}

/// Keeps one worker task running for each Cluster.
async fn run_dispatcher(
    supervisor: &TaskSupervisor,
    kubernetes: &Rc<Kubernetes>,
    triggers: &Rc<Triggers>,
    leadership: &Leadership,
    watches: usize,
) {
    // Wait for the caches to sync: a conflict between two resources can be resolved only once both
    // are known.
    while triggers.initialized() < watches {
        triggers.changed().await;
    }
    let mut tasks: BTreeMap<Key, TaskGuard> = BTreeMap::new();
    loop {
        let changed = triggers.changed();
        let resources = kubernetes.resources();
        tasks.retain(|key, _| resources.in_cluster(key).next().is_some());
        for key in resources.clusters() {
            if !tasks.contains_key(key) {
                let task = supervisor.spawn_restarting(
                    "reconciler",
                    (kubernetes.clone(), triggers.clone(), leadership.clone(), key.clone()),
                    async |(kubernetes, triggers, leadership, cluster)| {
                        run_worker(kubernetes, triggers, leadership, cluster).await;
                    },
                );
                tasks.insert(key.clone(), task.abort_on_drop());
            }
        }
        // Holding the snapshot while resources change would force a copy.
        drop(resources);
        // Discard the triggers of Clusters that no longer exist.
        triggers.clusters().iter().filter(|key| !tasks.contains_key(*key)).for_each(|key| {
            triggers.take(key);
        });
        changed.await;
    }
}

/// Reconciles the resources of one Cluster forever.
async fn run_worker(
    kubernetes: &Rc<Kubernetes>,
    triggers: &Triggers,
    leadership: &Leadership,
    cluster: &Key,
) {
    let world = &kubernetes.world;
    let platform: Rc<dyn Platform> = kubernetes.clone();
    // Before the cache has synced, a Cluster would appear to have no volumes. A Cluster that is
    // only referenced has none anyway.
    let is_synced = || {
        let is_referenced_only = || {
            cluster.kind == crds::Kind::Cluster && kubernetes.resources().cluster(cluster).is_none()
        };
        triggers.is_synced(&cluster.namespace) || is_referenced_only()
    };
    let mut reconciler = Reconciler::for_cluster(platform, cluster.clone());
    let mut needs_full_pass = true;
    loop {
        if !leadership.is_leader() {
            kubernetes.security.reset();
        }
        if !leadership.is_leader() || !is_synced() {
            // A new leader starts by reconciling everything.
            needs_full_pass = true;
            world.clock.sleep(LEADER_POLL_INTERVAL).await;
            continue;
        }
        let now = Now::from_clock(&*world.clock);
        let pass = match (needs_full_pass, triggers.take(cluster)) {
            (true, _) | (false, Some(None)) => reconciler.reconcile_all(now).await,
            (false, Some(Some(keys))) => reconciler.reconcile_some(&keys, now).await,
            (false, None) => reconciler.reconcile_due(now).await,
        };
        needs_full_pass = false;
        kubernetes.stats.pass_finished(cluster, &pass);
        if pass.steps > 0 || pass.written > 0 {
            tracing::debug!(resource = %cluster, ?pass, "reconciled");
        }
        world.clock.timeout(pass.next, triggers.wait_for(cluster)).await;
    }
}
