//! Removes all finalizers on uninstall, so that no deletion waits for an operator that no longer
//! exists.

use std::rc::Rc;
use std::time::Duration;

use crds::{Kind, Resource, Topic};
use error_report::{ErrorReport, ToReport, hinted};
use k8s_openapi::api::apps::v1::Deployment;
use kube::Client;
use kube::api::{Api, ListParams, Patch, PatchParams};
use world::World;
use world::clock::LocalFuture;

use super::lease::{self, LEASE_DURATION, Leadership, ObservedLease, RETRY_PERIOD};
use super::write::{decode_resource, resource_api};
use super::{Options, Writer, has_finalizer};

/// The page size for lists, which bounds the number of resources in memory.
const PAGE_SIZE: u32 = 100;
/// How long to wait for the leader lease. A stopped operator has exited by then.
const LEASE_TIMEOUT: Duration = Duration::from_secs(30);
/// The number of attempts to update a resource that is being modified concurrently.
const MAX_ATTEMPTS: u32 = 10;
/// The pause between two attempts.
const RETRY_BACKOFF: Duration = Duration::from_millis(200);

/// Removes the operator's finalizer from all resources, and returns how many had one. It holds the
/// leader lease meanwhile, so that a running operator does not add them back. Clusters keep running
/// and keep their data, and an operator that is installed later resumes managing them.
///
/// # Errors
/// If the API server is unreachable, a permission is missing, or an operator is still running.
pub fn remove_finalizers(
    world: World,
    options: Options,
) -> LocalFuture<Result<usize, ErrorReport>> {
    Box::pin(async move { remove_under_lease(&world, &options).await })
}

/// Scales the operator's Deployment to zero, then runs [`remove_finalizers`]. It uses the
/// operator's own permissions, so it skips a watched namespace in which those are gone, as they are
/// once the namespace is deleted.
///
/// # Errors
/// As for [`remove_finalizers`], or if the Deployment cannot be scaled.
pub fn stop_and_remove_finalizers(
    world: World,
    mut options: Options,
    deployment: String,
) -> LocalFuture<Result<usize, ErrorReport>> {
    Box::pin(async move {
        let client = connect().await?;
        let deployments: Api<Deployment> = Api::namespaced(client.clone(), &options.namespace);
        let patch = Patch::Merge(serde_json::json!({ "spec": { "replicas": 0 } }));
        match deployments.patch_scale(&deployment, &PatchParams::default(), &patch).await {
            Err(kube::Error::Api(status)) if status.code == 404 => {}
            other => drop(other.map_err(|error| format!("Deployment {deployment}: {error}"))?),
        }
        let mut accessible = Vec::new();
        for namespace in &options.namespaces {
            let topics: Api<Topic> = Api::namespaced(client.clone(), namespace);
            match topics.list(&ListParams::default().limit(1)).await {
                Err(kube::Error::Api(status)) if status.code == 403 => {
                    tracing::warn!(namespace, "the operator has no access; skipping the namespace");
                }
                _ => accessible.push(namespace.clone()),
            }
        }
        // An empty list would mean all namespaces.
        if accessible.is_empty() && !options.namespaces.is_empty() {
            return Ok(0);
        }
        options.namespaces = accessible;
        remove_under_lease(&world, &options).await
    })
}

async fn connect() -> Result<Client, String> {
    let client = super::kubeconfig::client().await;
    client.map_err(|error| format!("cannot connect to a Kubernetes API server: {error}"))
}

async fn remove_under_lease(world: &World, options: &Options) -> Result<usize, ErrorReport> {
    let client = connect().await?;
    let leadership = Leadership::new(world.clone());
    let Options { namespace, lease, identity, .. } = options;
    let is_leader: Rc<dyn Fn() -> bool> = match acquire_lease(&client, options, &leadership).await?
    {
        LeaseState::Acquired => {
            let leadership = leadership.clone();
            Rc::new(move || leadership.is_leader())
        }
        LeaseState::NamespaceGone => {
            return remove_all_finalizers(&client, world, options, Rc::new(|| true)).await;
        }
    };
    let removed = tokio::select! {
        biased;
        removed = remove_all_finalizers(&client, world, options, is_leader) => removed,
        () = lease::run_election(client.clone(), namespace, lease, identity, &leadership) => unreachable!("leader election runs forever"),
    };
    lease::release(client, namespace, lease, identity, &leadership).await;
    removed
}

/// The result of acquiring the leader lease.
enum LeaseState {
    /// This process holds the lease.
    Acquired,
    /// The lease's namespace is deleted or terminating, so no operator can hold it.
    NamespaceGone,
}

async fn acquire_lease(
    client: &Client,
    options: &Options,
    leadership: &Leadership,
) -> Result<LeaseState, ErrorReport> {
    let Options { namespace, lease, identity, .. } = options;
    let (mut observed, mut waited) = (ObservedLease::default(), Duration::ZERO);
    loop {
        match lease::try_acquire_or_renew(
            client.clone(),
            namespace,
            lease,
            identity,
            &mut observed,
            leadership,
        )
        .await
        {
            Ok(()) if leadership.is_leader() => return Ok(LeaseState::Acquired),
            // Retry, also after a conflict with a concurrent update.
            Ok(()) => {}
            Err(kube::Error::Api(status)) if status.code == 409 => {}
            Err(kube::Error::Api(status)) if is_namespace_gone(&status) => {
                return Ok(LeaseState::NamespaceGone);
            }
            Err(error) => return Err(format!("lease {namespace}/{lease}: {error}").into()),
        }
        if waited > LEASE_TIMEOUT.max(LEASE_DURATION) {
            let holder = observed.holder.unwrap_or_default();
            return Err(hinted(
                format!("{holder} is still running and holds the lease {namespace}/{lease}"),
                format!(
                    "stop it first, for example with kubectl -n {namespace} scale deployment \
                     --replicas=0 -l \
                     app.kubernetes.io/name=klamm,app.kubernetes.io/component=operator"
                ),
            ));
        }
        leadership.world().clock.sleep(RETRY_PERIOD).await;
        waited += RETRY_PERIOD;
    }
}

/// Whether creating the lease failed because its namespace is deleted or terminating.
fn is_namespace_gone(status: &kube::core::Status) -> bool {
    let is_terminating = || {
        let causes = status.details.as_ref().map(|it| it.causes.as_slice()).unwrap_or_default();
        causes.iter().any(|cause| cause.reason == "NamespaceTerminating")
    };
    status.code == 404 || status.code == 403 && is_terminating()
}

pub(super) async fn remove_all_finalizers(
    client: &Client,
    world: &World,
    options: &Options,
    is_leader: Rc<dyn Fn() -> bool>,
) -> Result<usize, ErrorReport> {
    let writer = Writer::new(client.clone(), is_leader);
    let mut progress = Progress::default();
    for namespace in super::run::scopes(options) {
        let scope =
            NamespaceScope { client, world, writer: &writer, namespace: namespace.as_deref() };
        // A Cluster goes last, because the other kinds belong to it.
        for kind in Kind::ALL.into_iter().rev() {
            if let Err(error) = scope.remove_for_kind(kind, &mut progress).await {
                progress.errors.push(error);
            }
        }
    }
    match progress.errors.as_slice() {
        [] => Ok(progress.removed),
        [only] => Err(only.clone()),
        [first, others @ ..] => {
            Err(first.clone().context(format_args!("{} failures, such as", others.len() + 1)))
        }
    }
}

/// The results so far. One resource's failure does not keep the finalizers of the others.
#[derive(Default)]
struct Progress {
    removed: usize,
    errors: Vec<ErrorReport>,
}

/// The resources of one namespace, or of all.
struct NamespaceScope<'a> {
    client: &'a Client,
    world: &'a World,
    writer: &'a Writer,
    namespace: Option<&'a str>,
}

impl NamespaceScope<'_> {
    /// Removes the finalizer from all resources of one kind, page by page.
    async fn remove_for_kind(
        &self,
        kind: Kind,
        progress: &mut Progress,
    ) -> Result<(), ErrorReport> {
        let api = resource_api(self.client, self.namespace, kind);
        let list_error = |error| format!("{} cannot be listed: {error}", kind.plural());
        let mut page = ListParams::default().limit(PAGE_SIZE);
        loop {
            let response = match api.list(&page).await {
                // The continue token expired, so restart from the first page.
                Err(kube::Error::Api(status)) if status.code == 410 => {
                    page = ListParams::default().limit(PAGE_SIZE);
                    continue;
                }
                // The CRD is not installed, so there are no such resources.
                Err(kube::Error::Api(status)) if status.code == 404 => return Ok(()),
                response => response.map_err(list_error)?,
            };
            for object in &response.items {
                let result = match decode_resource(kind, object) {
                    Ok(resource) if has_finalizer(&resource) => self.remove_one(resource).await,
                    Ok(_) => continue,
                    Err(error) => Err(error.into()),
                };
                match result {
                    Ok(()) => progress.removed += 1,
                    Err(error) => progress.errors.push(error),
                }
            }
            match response.metadata.continue_.filter(|token| !token.is_empty()) {
                Some(token) => page = page.continue_token(&token),
                None => return Ok(()),
            }
        }
    }

    /// Removes the finalizer from one resource, reading it again after a conflict.
    async fn remove_one(&self, mut current: Resource) -> Result<(), ErrorReport> {
        let key = current.key();
        let api = resource_api(self.client, Some(&key.namespace), key.kind);
        let mut attempts = 0;
        loop {
            let Err(error) = self.writer.set_finalizer(&current, false).await else {
                return Ok(());
            };
            attempts += 1;
            if attempts == MAX_ATTEMPTS {
                return Err(error.to_report());
            }
            self.world.clock.sleep(RETRY_BACKOFF).await;
            match api.get_opt(&key.name).await.map_err(|error| format!("{key}: {error}"))? {
                Some(latest) => current = decode_resource(key.kind, &latest)?,
                None => return Ok(()),
            }
            if !has_finalizer(&current) {
                return Ok(());
            }
        }
    }
}
