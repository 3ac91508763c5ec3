//! Writes to the API server: server-side apply of what is ours, a status, a finalizer.
//!
//! Only the holder of the lease writes: each write asks whether it holds it still. An object of ours is applied with
//! force, since nobody else has a say in it; a person's resource gets its status and its finalizer, and nothing else.
//!
//! At most [`AT_ONCE`] are under way; others wait, in the order in which they came.

use std::ops::Range;
use std::rc::Rc;

use crds::{Cluster, Key, Kind, Resource};
use kube::api::{DeleteParams, DynamicObject, Patch, PatchParams, Preconditions};
use kube::{Api, Client};
use serde_json::{Value, json};
use tokio::sync::{Semaphore, SemaphorePermit};

use super::cache::Watched;
use super::watch::resource;
use super::{FINALIZER, PlatformError, SIDE_BY_SIDE, render};

/// Who wrote a field, by Kubernetes' books.
pub(super) const MANAGER: &str = "klamm";
/// The same of statuses.
const STATUS_MANAGER: &str = "klamm-status";
/// How many requests may be under way, of all Clusters together. The API server puts all of one account in one queue, so the
/// lease is renewed behind them. More than one Cluster can have: what hangs in one holds up no other.
pub(super) const AT_ONCE: usize = SIDE_BY_SIDE + 4;

/// The way to write.
pub(super) struct Writer {
    client: Client,
    /// Whether we hold the lease.
    may_write: Rc<dyn Fn() -> bool>,
    turns: Semaphore,
}

impl Writer {
    pub(super) fn new(client: Client, may_write: Rc<dyn Fn() -> bool>) -> Self {
        Self { client, may_write, turns: Semaphore::new(AT_ONCE) }
    }

    /// Makes an object of ours as it should be, and gives the version that it has then; `live` is what is known to be there.
    /// Watches show only what has our label, so that before anything is made under a name it is asked whose that is.
    pub(super) async fn apply(
        &self,
        object: &Value,
        live: Option<&Value>,
    ) -> Result<Option<String>, PlatformError> {
        let kind = object["kind"].as_str().unwrap_or_default();
        let api = self.api(object)?;
        let parameters = PatchParams::apply(MANAGER).force();
        let name = object["metadata"]["name"].as_str().unwrap_or_default();
        let found = match live {
            Some(_) => None,
            None => {
                let _turn = self.turn().await;
                api.get_opt(name).await.map_err(|error| told(kind, name, &error))?
            }
        };
        let found = found.and_then(|found| serde_json::to_value(found).ok());
        if let Some(found) = live.or(found.as_ref()).filter(|found| !is_ours(object, found)) {
            return Err(taken(object, found));
        }
        let _turn = self.turn_to_write().await?;
        let applied = api.patch(name, &parameters, &Patch::Apply(object)).await;
        let applied = applied.map_err(|error| told(kind, name, &error))?;
        tracing::info!(resource = %named(object), "applied");
        Ok(applied.metadata.resource_version)
    }

    /// Has the operator end a broker's pod, once it can be missed.
    pub(super) async fn ask_for_restart(&self, pod: &Value) -> Result<(), PlatformError> {
        self.annotate(pod, render::RESTART_ANNOTATION, "asked").await
    }

    pub(super) async fn annotate(
        &self,
        object: &Value,
        key: &str,
        value: &str,
    ) -> Result<(), PlatformError> {
        self.merge(object, json!({ "metadata": { "annotations": { key: value } } })).await
    }

    /// Says something on a volume claim, by a label.
    pub(super) async fn mark(&self, claim: &Value, label: &str) -> Result<(), PlatformError> {
        self.merge(claim, json!({ "metadata": { "labels": { label: "true" } } })).await
    }

    /// Has a volume claim ask for so much.
    pub(super) async fn grow(&self, claim: &Value, size: &str) -> Result<(), PlatformError> {
        self.merge(claim, json!({ "spec": { "resources": { "requests": { "storage": size } } } }))
            .await
    }

    /// Has a StatefulSet make the pods of these ordinals.
    pub(super) async fn scale(&self, set: &Value, pods: &Range<i32>) -> Result<(), PlatformError> {
        let (start, replicas) = (pods.start, pods.end - pods.start);
        let spec = json!({ "replicas": replicas, "ordinals": { "start": start } });
        self.merge(set, json!({ "spec": spec })).await
    }

    /// Changes some fields of an object of ours.
    pub(super) async fn merge(&self, object: &Value, patch: Value) -> Result<(), PlatformError> {
        let kind = object["kind"].as_str().unwrap_or_default();
        let _turn = self.turn_to_write().await?;
        let name = object["metadata"]["name"].as_str().unwrap_or_default();
        let parameters =
            PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() };
        let patched = self.api(object)?.patch(name, &parameters, &Patch::Merge(patch)).await;
        patched.map(drop).map_err(|error| told(kind, name, &error))
    }

    /// The way to read what no watch shows.
    pub(super) fn client(&self) -> &Client {
        &self.client
    }

    /// Deletes an object of ours, and no other that came in its place.
    pub(super) async fn delete(&self, object: &Value) -> Result<(), PlatformError> {
        self.delete_within(object, None).await
    }

    /// Deletes a pod whose machine cannot say that it is over.
    pub(super) async fn end_at_once(&self, pod: &Value) -> Result<(), PlatformError> {
        self.delete_within(pod, Some(0)).await
    }

    async fn delete_within(&self, object: &Value, grace: Option<u32>) -> Result<(), PlatformError> {
        let kind = object["kind"].as_str().unwrap_or_default();
        let _turn = self.turn_to_write().await?;
        let name = object["metadata"]["name"].as_str().unwrap_or_default();
        let uid = object["metadata"]["uid"].as_str().map(str::to_owned);
        let parameters = DeleteParams {
            preconditions: Some(Preconditions { uid, resource_version: None }),
            grace_period_seconds: grace,
            ..DeleteParams::background()
        };
        match self.api(object)?.delete(name, &parameters).await {
            Ok(_) => {
                tracing::info!(resource = %named(object), "deleted");
                Ok(())
            }
            Err(kube::Error::Api(status)) if status.code == 404 || status.code == 409 => Ok(()),
            Err(error) => Err(told(kind, name, &error)),
        }
    }

    /// Writes the status that `resource` carries; gives the resource as it is then.
    pub(super) async fn status(&self, resource: &Resource) -> Result<Resource, PlatformError> {
        let key = resource.key();
        let _turn = self.turn_to_write().await?;
        let patch = json!({
            "apiVersion": crds::API_VERSION,
            "kind": key.kind.as_str(),
            "metadata": { "name": key.name },
            "status": resource.status_json(),
        });
        let parameters = PatchParams::apply(STATUS_MANAGER).force();
        let api = resource_api(&self.client, Some(&key.namespace), key.kind);
        let written = api.patch_status(&key.name, &parameters, &Patch::Apply(patch)).await;
        let written = written.map_err(|error| told(key.kind.as_str(), &key.name, &error))?;
        decode_resource(key.kind, &written).map_err(PlatformError::Failed)
    }

    /// Whether a Cluster is there, and nobody has deleted it.
    pub(super) async fn stays(&self, cluster: &Key) -> Result<bool, PlatformError> {
        let api: Api<Cluster> = Api::namespaced(self.client.clone(), &cluster.namespace);
        let _turn = self.turn().await;
        let found = api.get_opt(&cluster.name).await;
        let found = found.map_err(|error| told(cluster.kind.as_str(), &cluster.name, &error))?;
        Ok(found.is_some_and(|it| it.metadata.deletion_timestamp.is_none()))
    }

    /// Puts our finalizer on a resource, or takes it off. One that is gone needs none.
    pub(super) async fn set_finalizer(
        &self,
        resource: &Resource,
        is_wanted: bool,
    ) -> Result<(), PlatformError> {
        let key = resource.key();
        let _turn = self.turn_to_write().await?;
        let others = resource.meta().finalizers.iter().flatten().filter(|it| *it != FINALIZER);
        let mut finalizers: Vec<String> = others.cloned().collect();
        if is_wanted {
            finalizers.push(FINALIZER.to_owned());
        }
        // With the version: somebody else may have put one there meanwhile.
        let patch = json!({ "metadata": {
            "finalizers": finalizers,
            "resourceVersion": resource.meta().resource_version,
        }});
        let api = resource_api(&self.client, Some(&key.namespace), key.kind);
        let parameters =
            PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() };
        match api.patch(&key.name, &parameters, &Patch::Merge(patch)).await {
            Ok(_) => Ok(()),
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
            Err(error) => Err(told(key.kind.as_str(), &key.name, &error)),
        }
    }

    /// Waits until one more request may be under way.
    pub(super) async fn turn(&self) -> SemaphorePermit<'_> {
        self.turns.acquire().await.expect("nobody closes it")
    }

    /// The same of a write. The lease is looked at afterwards: it may have ended meanwhile.
    pub(super) async fn turn_to_write(&self) -> Result<SemaphorePermit<'_>, PlatformError> {
        let turn = self.turn().await;
        match (self.may_write)() {
            true => Ok(turn),
            false => Err(PlatformError::Failed("another operator holds the lease".to_owned())),
        }
    }

    fn api(&self, object: &Value) -> Result<Api<DynamicObject>, PlatformError> {
        let kind = object["kind"].as_str().unwrap_or_default();
        let watched = Watched::all().find(|it| it.names().2 == kind);
        let watched = watched.ok_or_else(|| {
            PlatformError::Failed(format!("{kind} is not a kind that the operator manages"))
        })?;
        let namespace = object["metadata"]["namespace"].as_str().unwrap_or("default");
        Ok(Api::namespaced_with(self.client.clone(), namespace, &resource(watched)))
    }
}

/// Whether `found` is controlled by whom `object` is, or by nobody since its Cluster was deleted without it
/// (`--cascade=orphan`).
fn is_ours(object: &Value, found: &Value) -> bool {
    match controller(found) {
        Some(owner) => controller(object) == Some(owner),
        None => cluster(found).is_some_and(|of| cluster(object) == Some(of)),
    }
}

fn cluster(object: &Value) -> Option<&str> {
    object["metadata"]["labels"][render::CLUSTER_LABEL].as_str()
}

/// The uid of who controls an object.
pub(super) fn controller(object: &Value) -> Option<&str> {
    let owners = object["metadata"]["ownerReferences"].as_array()?;
    owners.iter().find(|owner| owner["controller"] == true)?["uid"].as_str()
}

/// What was of an earlier Cluster of the same name is on its way out; anything else is somebody's.
fn taken(object: &Value, found: &Value) -> PlatformError {
    let kind = object["kind"].as_str().unwrap_or_default();
    let name = object["metadata"]["name"].as_str().unwrap_or_default();
    match cluster(found) {
        Some(of) if cluster(object) == Some(of) => PlatformError::Failed(format!(
            "{kind} {name} belongs to an earlier Cluster of this name and is being removed"
        )),
        Some(of) => PlatformError::Invalid(format!(
            "{kind} {name} belongs to the Cluster {of}; hint: give the new Cluster or pool \
             another name"
        )),
        None => PlatformError::Invalid(format!(
            "{kind} {name} already exists and is not managed by Klamm; hint: give the new \
             Cluster, pool or listener another name"
        )),
    }
}

/// What logs call an object, as they call resources: `StatefulSet default/demo`.
pub(super) fn named(object: &Value) -> String {
    let of = |key: &str| object["metadata"][key].as_str().unwrap_or_default();
    let kind = object["kind"].as_str().unwrap_or_default();
    format!("{kind} {}/{}", of("namespace"), of("name"))
}

/// What a person reads of an error of the API server's.
pub(super) fn told(kind: &str, name: &str, error: &kube::Error) -> PlatformError {
    match error {
        kube::Error::Api(status) if status.code == 403 => PlatformError::Forbidden(format!(
            "{kind} {name}: {}; hint: check the operator's RBAC permissions and the namespace's \
             resource quotas",
            status.message
        )),
        kube::Error::Api(status) if status.code == 404 && kind == "TLSRoute" => {
            let hint = "install the Gateway API CRDs, version 1.5 or later";
            PlatformError::Invalid(format!("{kind} {name}: the kind is not served; hint: {hint}"))
        }
        kube::Error::Api(status) if is_malformed(status) && kind == "Secret" => {
            let hint = "check spec.secretTemplate";
            PlatformError::Invalid(format!("{kind} {name}: {}; hint: {hint}", status.message))
        }
        kube::Error::Api(status) if is_malformed(status) => PlatformError::Invalid(format!(
            "{kind} {name}: {}; hint: check the Cluster's template and listeners",
            status.message
        )),
        kube::Error::Api(status) => {
            PlatformError::Failed(format!("{kind} {name}: {}", status.message))
        }
        other => PlatformError::Failed(format!("{kind} {name}: {other}")),
    }
}

/// Whether the API server does not take what it was told, whenever it is told. A field that it does not know is an error of
/// its own to it (code 500), so only the words tell.
fn is_malformed(status: &kube::core::Status) -> bool {
    matches!(status.code, 400 | 422)
        || status.message.contains("failed to create typed patch object")
}

/// The API of one kind, in a namespace or in all of them.
pub(super) fn resource_api(
    client: &Client,
    namespace: Option<&str>,
    kind: Kind,
) -> Api<DynamicObject> {
    let resource = resource(Watched::Resource(kind));
    match namespace {
        Some(namespace) => Api::namespaced_with(client.clone(), namespace, &resource),
        None => Api::all_with(client.clone(), &resource),
    }
}

/// Converts an object that [`resource_api`] returned.
pub(super) fn decode_resource(kind: Kind, object: &DynamicObject) -> Result<Resource, String> {
    let resource = serde_json::to_value(object).and_then(|value| Resource::from_json(kind, value));
    resource.map_err(|error| {
        format!(
            "cannot read {kind} {}: {error}",
            object.metadata.name.as_deref().unwrap_or_default()
        )
    })
}
