//! The operator's loop: a task per Cluster, woken by the watches and by its own clock.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use crds::Key;
use kube::{Client, Config};
use tokio::task::{JoinHandle, spawn_local};
use world::clock::LocalFuture;
use world::{Clock, World};

use super::cache::{Cache, Watched};
use super::http;
use super::lease::{self, Tenure};
use super::metrics::{Counts, Sources};
use super::requests::Requests;
use super::watch::{self, Woken};
use super::{Events, Kubernetes, Writer};
use crate::Reconciler;
use crate::now::Now;
use crate::platform::Platform;

/// How the operator runs.
#[derive(Clone, Debug)]
pub struct Options {
    /// The namespaces that it looks at; all if there are none.
    pub namespaces: Vec<String>,
    /// Its own namespace: the lease is there.
    pub namespace: String,
    /// The name of the lease.
    pub lease: String,
    /// Which operator of several this is: its pod's name.
    pub identity: String,
    /// The image of brokers whose Cluster names none.
    pub image: String,
    /// The image pull Secrets of new Clusters whose template names none.
    pub pull_secrets: Vec<String>,
    /// Where probes and metrics are served; nowhere if there is none.
    pub http: Option<std::net::SocketAddr>,
}

/// Why the operator cannot run.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// There is no way to an API server.
    #[error("cannot connect to a Kubernetes API server: {0}")]
    NoCluster(String),
    /// The address of probes and metrics cannot be had.
    #[error("cannot listen on {0}: {1}")]
    Listen(std::net::SocketAddr, std::io::Error),
}

/// Where it looks: at single namespaces, or once at all.
pub(super) fn scopes(options: &Options) -> Vec<Option<String>> {
    match options.namespaces.as_slice() {
        [] => vec![None],
        some => BTreeSet::from_iter(some).into_iter().cloned().map(Some).collect(),
    }
}

/// How often a Cluster's task looks whether it leads again.
const LOOK_FOR_LEASE: Duration = Duration::from_secs(1);

/// Reconciles until `stop` completes.
///
/// # Errors
/// When there is no way to an API server.
pub fn run(
    world: World,
    options: Options,
    stop: LocalFuture<()>,
) -> LocalFuture<Result<(), RunError>> {
    Box::pin(run_until(world, options, stop))
}

/// How long the API server, and what it asks in its turn, may take for an answer. A connection on which nothing is heard for
/// longer is given up.
const ANSWER_MAX: Duration = Duration::from_secs(30);

/// The way to the API server for questions, and the one for watches, on which nothing may be heard for long.
async fn connect(requests: &Requests) -> Result<(Client, Client), RunError> {
    let no_way = |error: &dyn std::fmt::Display| RunError::NoCluster(error.to_string());
    let watching = super::kubeconfig::infer().await.map_err(|error| no_way(&error))?;
    let mut asking = watching.clone();
    asking.read_timeout = Some(ANSWER_MAX);
    asking.reset_reader_on_write = true;
    let client = |config: Config| requests.client(config).map_err(|error| no_way(&error));
    Ok((client(asking)?, client(watching)?))
}

async fn run_until(world: World, options: Options, stop: LocalFuture<()>) -> Result<(), RunError> {
    let requests = Requests::default();
    let (client, watching) = connect(&requests).await?;
    let tenure = Tenure::new(world.clone());
    let holds = tenure.clone();
    let kubernetes = Rc::new(Kubernetes {
        world: world.clone(),
        cache: RefCell::new(Cache::default()),
        writer: Writer::new(client.clone(), Rc::new(move || holds.holds())),
        events: Events::new(client.clone(), &options.identity),
        admins: RefCell::default(),
        diagnoses: super::diagnosis::Diagnoses::default(),
        rejected: super::rejected::Rejected::default(),
        pull_secrets: options.pull_secrets.clone(),
        security: super::security::Security::default(),
        cannot_grow: RefCell::default(),
        counts: Counts::default(),
        image: options.image.clone(),
        namespace: options.namespace.clone(),
        watched: options.namespaces.clone(),
        is_openshift: Cell::default(),
    });
    let woken = Rc::new(Woken::default());
    let mut tasks: Vec<JoinHandle<()>> = Vec::new();
    let namespaces = scopes(&options);
    let mut watches = 0;
    for namespace in &namespaces {
        for watched in Watched::all() {
            let (kubernetes, woken) = (kubernetes.clone(), woken.clone());
            let follow =
                watch::follow(watching.clone(), watched, namespace.clone(), kubernetes, woken);
            tasks.push(spawn_local(follow));
            watches += 1;
        }
    }
    tasks.push({
        let (client, options, tenure) = (client.clone(), options.clone(), tenure.clone());
        spawn_local(async move {
            lease::keep(client, &options.namespace, &options.lease, &options.identity, &tenure)
                .await;
        })
    });
    tasks.push({
        let (kubernetes, tenure) = (kubernetes.clone(), tenure.clone());
        spawn_local(async move {
            let clock = &*kubernetes.world.clock;
            kubernetes.events.send(clock, || tenure.holds()).await;
        })
    });
    if let Some(address) = options.http {
        let listener = http::listen(address).await;
        let listener = listener.map_err(|error| RunError::Listen(address, error))?;
        let (kubernetes, woken, tenure) = (kubernetes.clone(), woken.clone(), tenure.clone());
        let sources = Sources { kubernetes, woken, tenure, requests, watches };
        let (window, answering) = http::open(sources, world.clock.clone());
        tasks.push(spawn_local(http::serve(listener, window)));
        tasks.push(spawn_local(answering));
    }
    tracing::info!(namespaces = ?options.namespaces, "operator started");
    let work = async {
        kubernetes.is_openshift.set(is_openshift(&client, &*world.clock).await);
        conduct(&world, &kubernetes, &woken, &tenure, watches).await;
    };
    tokio::select! {
        biased;
        () = stop => {}
        () = work => {}
    }
    tasks.iter().for_each(JoinHandle::abort);
    lease::give_back(client, &options.namespace, &options.lease, &options.identity, &tenure).await;
    Ok(())
}

/// Whether the API server is OpenShift's.
async fn is_openshift(client: &Client, clock: &dyn Clock) -> bool {
    const GROUP: &str = "security.openshift.io";
    const PAUSE: Duration = Duration::from_secs(1);
    loop {
        match client.list_api_groups().await {
            Ok(found) => return found.groups.iter().any(|group| group.name == GROUP),
            // OpenShift lets everybody ask.
            Err(kube::Error::Api(status)) if status.code == 403 => return false,
            Err(error) => tracing::debug!(%error, "API discovery failed; retrying"),
        }
        clock.sleep(PAUSE).await;
    }
}

/// Gives each Cluster a task, and wakes it.
async fn conduct(
    world: &World,
    kubernetes: &Rc<Kubernetes>,
    woken: &Rc<Woken>,
    tenure: &Tenure,
    watches: usize,
) {
    // Who comes first of two that want the same is seen once all are.
    while woken.heard() < watches {
        woken.changed().await;
    }
    let mut tasks: BTreeMap<Key, Task> = BTreeMap::new();
    loop {
        let changed = woken.changed();
        let resources = kubernetes.resources();
        tasks.retain(|key, _| resources.of_cluster(key).next().is_some());
        for key in resources.clusters() {
            if !tasks.contains_key(key) {
                let task = attend(
                    world.clone(),
                    kubernetes.clone(),
                    woken.clone(),
                    tenure.clone(),
                    key.clone(),
                );
                tasks.insert(key.clone(), Task(spawn_local(task)));
            }
        }
        // Who holds them while they change has all of them copied.
        drop(resources);
        // Of Clusters that are gone nothing is to be looked at.
        woken.clusters().iter().filter(|key| !tasks.contains_key(*key)).for_each(|key| {
            woken.take(key);
        });
        changed.await;
    }
}

/// Ends with what it is for.
struct Task(JoinHandle<()>);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Reconciles what belongs to one Cluster, for ever.
async fn attend(
    world: World,
    kubernetes: Rc<Kubernetes>,
    woken: Rc<Woken>,
    tenure: Tenure,
    cluster: Key,
) {
    let platform: Rc<dyn Platform> = kubernetes.clone();
    // Of a Cluster whose volumes are not known it would look as if it had none. One that is only named has none.
    let is_known = || {
        woken.is_complete(&cluster.namespace) || kubernetes.resources().cluster(&cluster).is_none()
    };
    let mut reconciler = Reconciler::of_cluster(platform, cluster.clone());
    let mut is_first = true;
    loop {
        if !tenure.holds() {
            kubernetes.security.reset();
        }
        if !tenure.holds() || !is_known() {
            // Whoever leads next begins with a look at everything.
            is_first = true;
            world.clock.sleep(LOOK_FOR_LEASE).await;
            continue;
        }
        let now = Now::of(&*world.clock);
        let pass = match (is_first, woken.take(&cluster)) {
            (true, _) | (false, Some(None)) => reconciler.reconcile_all(now).await,
            (false, Some(Some(keys))) => reconciler.reconcile_some(&keys, now).await,
            (false, None) => reconciler.reconcile_due(now).await,
        };
        is_first = false;
        kubernetes.counts.passed(&cluster, &pass);
        if pass.steps > 0 || pass.written > 0 {
            tracing::debug!(resource = %cluster, ?pass, "reconciled");
        }
        tokio::select! {
            biased;
            () = woken.until_noted(&cluster) => {}
            () = world.clock.sleep(pass.next) => {}
        }
    }
}
