//! An uninstall: every resource is let go, so that nothing waits for an operator that is no more.

use std::rc::Rc;
use std::time::Duration;

use crds::{Kind, Resource, Topic};
use k8s_openapi::api::apps::v1::Deployment;
use kube::Client;
use kube::api::{Api, ListParams, Patch, PatchParams};
use world::World;
use world::clock::LocalFuture;

use super::lease::{self, DURATION, EVERY, Seen, Tenure};
use super::write::{decode_resource, resource_api};
use super::{Options, Writer, has_finalizer};

/// Resources of one page of a list: that many are held at once.
const PAGE: u32 = 100;
/// How long the lease is waited for: an operator that was stopped is over by then.
const PATIENCE: Duration = Duration::from_secs(30);
/// How often a resource that others change meanwhile is tried.
const TRIES: u32 = 10;
/// The pause between two tries.
const BETWEEN_TRIES: Duration = Duration::from_millis(200);

/// Takes the finalizers of all resources off, under the lease: an operator that still runs does not put them back
/// meanwhile. Clusters run on and keep their data; an operator that is installed later takes everything up again.
/// Says how many were let go.
///
/// # Errors
/// No way to the API server, a right that is missing, or an operator that still runs.
pub fn release(world: World, options: Options) -> LocalFuture<Result<usize, String>> {
    Box::pin(async move { let_go(&world, &options).await })
}

/// Scales the operator's Deployment to zero, then does as [`release`]. It runs with the operator's own permissions, so it
/// skips a watched namespace in which those are gone, as they are once the namespace is deleted.
///
/// # Errors
/// As [`release`], or the Deployment cannot be scaled.
pub fn stop_and_release(
    world: World,
    mut options: Options,
    deployment: String,
) -> LocalFuture<Result<usize, String>> {
    Box::pin(async move {
        let client = connect().await?;
        let deployments: Api<Deployment> = Api::namespaced(client.clone(), &options.namespace);
        let stopped = Patch::Merge(serde_json::json!({ "spec": { "replicas": 0 } }));
        match deployments.patch_scale(&deployment, &PatchParams::default(), &stopped).await {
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
        let_go(&world, &options).await
    })
}

async fn connect() -> Result<Client, String> {
    let client = super::kubeconfig::client().await;
    client.map_err(|error| format!("cannot connect to a Kubernetes API server: {error}"))
}

async fn let_go(world: &World, options: &Options) -> Result<usize, String> {
    let client = connect().await?;
    let tenure = Tenure::new(world.clone());
    let Options { namespace, lease, identity, .. } = options;
    let may_write: Rc<dyn Fn() -> bool> = match take_lease(&client, options, &tenure).await? {
        Lease::Ours => {
            let tenure = tenure.clone();
            Rc::new(move || tenure.holds())
        }
        Lease::Nobodys => return release_all(&client, world, options, Rc::new(|| true)).await,
    };
    let released = tokio::select! {
        biased;
        released = release_all(&client, world, options, may_write) => released,
        () = lease::keep(client.clone(), namespace, lease, identity, &tenure) => unreachable!("it is kept for ever"),
    };
    lease::give_back(client, namespace, lease, identity, &tenure).await;
    released
}

/// Whose the lease is.
enum Lease {
    /// Ours, from now on.
    Ours,
    /// Its namespace is gone, or goes: nobody can have it.
    Nobodys,
}

async fn take_lease(client: &Client, options: &Options, tenure: &Tenure) -> Result<Lease, String> {
    let Options { namespace, lease, identity, .. } = options;
    let (mut seen, mut waited) = (Seen::default(), Duration::ZERO);
    loop {
        match lease::turn(client.clone(), namespace, lease, identity, &mut seen, tenure).await {
            Ok(()) if tenure.holds() => return Ok(Lease::Ours),
            // Of two who write it at once one is refused.
            Ok(()) => {}
            Err(kube::Error::Api(status)) if status.code == 409 => {}
            Err(kube::Error::Api(status)) if is_without_namespace(&status) => {
                return Ok(Lease::Nobodys);
            }
            Err(error) => return Err(format!("lease {namespace}/{lease}: {error}")),
        }
        if waited > PATIENCE.max(DURATION) {
            let holder = seen.holder.unwrap_or_default();
            return Err(format!(
                "{holder} is still running and holds the lease {namespace}/{lease}; hint: stop it \
                 first, for example with kubectl -n {namespace} scale deployment --all \
                 --replicas=0"
            ));
        }
        tenure.world().clock.sleep(EVERY).await;
        waited += EVERY;
    }
}

/// Whether a lease could not be made because there is no place for one.
fn is_without_namespace(status: &kube::core::Status) -> bool {
    let is_terminating = || {
        let causes = status.details.as_ref().map(|it| it.causes.as_slice()).unwrap_or_default();
        causes.iter().any(|cause| cause.reason == "NamespaceTerminating")
    };
    status.code == 404 || status.code == 403 && is_terminating()
}

pub(super) async fn release_all(
    client: &Client,
    world: &World,
    options: &Options,
    may_write: Rc<dyn Fn() -> bool>,
) -> Result<usize, String> {
    let writer = Writer::new(client.clone(), may_write);
    let mut released = 0;
    for namespace in super::run::scopes(options) {
        let of = Of { client, world, writer: &writer, namespace: namespace.as_deref() };
        // A Cluster goes last, because the other kinds belong to it.
        for kind in Kind::ALL.into_iter().rev() {
            released += of.release(kind).await?;
        }
    }
    Ok(released)
}

/// Resources of one namespace, or of all.
struct Of<'a> {
    client: &'a Client,
    world: &'a World,
    writer: &'a Writer,
    namespace: Option<&'a str>,
}

impl Of<'_> {
    /// Lets all of one kind go, page by page.
    async fn release(&self, kind: Kind) -> Result<usize, String> {
        let api = resource_api(self.client, self.namespace, kind);
        let cannot = |error| format!("{} cannot be listed: {error}", kind.plural());
        let (mut released, mut page) = (0, ListParams::default().limit(PAGE));
        loop {
            let listed = match api.list(&page).await {
                // The pages took longer than the API server keeps them: those that are left, from the first.
                Err(kube::Error::Api(status)) if status.code == 410 => {
                    page = ListParams::default().limit(PAGE);
                    continue;
                }
                // Without the kind there is nothing of it.
                Err(kube::Error::Api(status)) if status.code == 404 => return Ok(released),
                listed => listed.map_err(cannot)?,
            };
            for object in &listed.items {
                let resource = decode_resource(kind, object)?;
                if has_finalizer(&resource) {
                    self.release_one(resource).await?;
                    released += 1;
                }
            }
            match listed.metadata.continue_.filter(|token| !token.is_empty()) {
                Some(token) => page = page.continue_token(&token),
                None => return Ok(released),
            }
        }
    }

    /// Others may change it meanwhile: then it is read again.
    async fn release_one(&self, mut held: Resource) -> Result<(), String> {
        let key = held.key();
        let api = resource_api(self.client, Some(&key.namespace), key.kind);
        let mut tried = 0;
        loop {
            let Err(error) = self.writer.set_finalizer(&held, false).await else { return Ok(()) };
            tried += 1;
            if tried == TRIES {
                return Err(error.to_string());
            }
            self.world.clock.sleep(BETWEEN_TRIES).await;
            match api.get_opt(&key.name).await.map_err(|error| format!("{key}: {error}"))? {
                Some(found) => held = decode_resource(key.kind, &found)?,
                None => return Ok(()),
            }
            if !has_finalizer(&held) {
                return Ok(());
            }
        }
    }
}
