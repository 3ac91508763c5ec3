//! Writes to the API server: server-side apply of managed objects, status updates and finalizers.
//!
//! Only the leader writes, and every write checks that it still holds the lease. Managed objects
//! are applied with force, because the operator owns their fields. On user resources, the operator
//! writes only the status and its finalizer.
//!
//! At most [`MAX_IN_FLIGHT`] requests are in flight. Others wait in FIFO order.

use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use crds::{Cluster, Key, Kind, Resource};
use error_report::hinted;
use kube::api::{DeleteParams, DynamicObject, Patch, PatchParams, Preconditions};
use kube::{Api, Client};
use serde_json::{Value, json};
use tokio::sync::{Semaphore, SemaphorePermit};

use super::cache::WatchedKind;
use super::objects::Object;
use super::watch::api_resource;
use super::{FINALIZER, MAX_CONCURRENT_RECONCILES, PlatformError, render};

/// The field manager for managed objects.
pub(super) const FIELD_MANAGER: &str = "klamm";
/// The field manager for statuses.
const STATUS_FIELD_MANAGER: &str = "klamm-status";
/// The maximum number of requests in flight, across all Clusters. The API server queues all
/// requests of one account together, so lease renewals wait behind them. The limit exceeds the
/// concurrency of one Cluster, so that one hanging Cluster blocks no other.
pub(super) const MAX_IN_FLIGHT: usize = MAX_CONCURRENT_RECONCILES + 4;

/// A client for writes, limited in concurrency and guarded by the leader lease.
pub(super) struct Writer {
    client: Client,
    /// Whether this replica holds the leader lease.
    is_leader: Rc<dyn Fn() -> bool>,
    permits: Semaphore,
}

impl Writer {
    pub(super) fn new(client: Client, is_leader: Rc<dyn Fn() -> bool>) -> Self {
        Self { client, is_leader, permits: Semaphore::new(MAX_IN_FLIGHT) }
    }

    /// Applies a managed object and returns its new resource version. `live` is the cached object,
    /// if any. Watches see only labeled objects, so before creating one, this checks whether the
    /// name is taken.
    pub(super) async fn apply(
        &self,
        object: &DynamicObject,
        live: Option<&DynamicObject>,
    ) -> Result<Option<String>, PlatformError> {
        let kind = object.kind();
        let api = self.api(object)?;
        let parameters = PatchParams::apply(FIELD_MANAGER).force();
        let name = object.name();
        let existing = match live {
            Some(_) => None,
            None => {
                let _permit = self.permit().await;
                api.get_opt(name).await.map_err(|error| api_error(kind, name, &error))?
            }
        };

        if let Some(existing) =
            live.or(existing.as_ref()).filter(|existing| !is_owned(object, *existing))
        {
            return Err(name_conflict(object, existing));
        }
        let _permit = self.write_permit().await?;
        let applied = api.patch(name, &parameters, &Patch::Apply(object)).await;
        let applied = applied.map_err(|error| api_error(kind, name, &error))?;
        tracing::info!(resource = %object.log_name(), "applied");
        Ok(applied.metadata.resource_version)
    }

    /// Annotates a pod so that the operator restarts it once that is safe.
    pub(super) async fn request_restart(&self, pod: &dyn Object) -> Result<(), PlatformError> {
        self.annotate(pod, render::RESTART_ANNOTATION, "asked").await
    }

    pub(super) async fn annotate(
        &self,
        object: &dyn Object,
        key: &str,
        value: &str,
    ) -> Result<(), PlatformError> {
        self.merge(object, json!({ "metadata": { "annotations": { key: value } } })).await
    }

    /// Sets a label on a claim to `true`.
    pub(super) async fn set_label(
        &self,
        claim: &dyn Object,
        label: &str,
    ) -> Result<(), PlatformError> {
        self.merge(claim, json!({ "metadata": { "labels": { label: "true" } } })).await
    }

    /// Sets the storage request of a claim.
    pub(super) async fn expand(&self, claim: &dyn Object, size: &str) -> Result<(), PlatformError> {
        let metadata = json!({ "annotations": { render::REQUESTED_SIZE_ANNOTATION: size } });
        let spec = json!({ "resources": { "requests": { "storage": size } } });
        self.merge(claim, json!({ "metadata": metadata, "spec": spec })).await
    }

    /// Scales a StatefulSet to this range of ordinals.
    pub(super) async fn scale(
        &self,
        set: &dyn Object,
        pods: &Range<i32>,
    ) -> Result<(), PlatformError> {
        let (start, replicas) = (pods.start, pods.end - pods.start);
        let spec = json!({ "replicas": replicas, "ordinals": { "start": start } });
        self.merge(set, json!({ "spec": spec })).await
    }

    /// Applies a merge patch to a PersistentVolume.
    pub(super) async fn merge_volume(&self, name: &str, patch: Value) -> Result<(), PlatformError> {
        let _permit = self.write_permit().await?;
        let volumes: Api<k8s_openapi::api::core::v1::PersistentVolume> =
            Api::all(self.client().clone());
        let patched = volumes.patch(name, &PatchParams::default(), &Patch::Merge(patch)).await;
        patched.map(drop).map_err(|error| api_error("PersistentVolume", name, &error))
    }

    /// Applies a merge patch to a managed object.
    pub(super) async fn merge(
        &self,
        object: &dyn Object,
        patch: Value,
    ) -> Result<(), PlatformError> {
        let kind = object.kind();
        let _permit = self.write_permit().await?;
        let name = object.name();
        let parameters =
            PatchParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PatchParams::default() };
        let patched = self.api(object)?.patch(name, &parameters, &Patch::Merge(patch)).await;
        patched.map(drop).map_err(|error| api_error(kind, name, &error))
    }

    /// Returns the client, for reads that the cache cannot serve.
    pub(super) fn client(&self) -> &Client {
        &self.client
    }

    /// Deletes a managed object, with a UID precondition so that a replacement is not deleted.
    pub(super) async fn delete(&self, object: &dyn Object) -> Result<(), PlatformError> {
        self.delete_with(object, DeleteParams::background()).await
    }

    /// Deletes an object but not its dependents, and waits until its name is free.
    pub(super) async fn delete_orphaning(
        &self,
        object: &dyn Object,
        clock: &dyn world::Clock,
    ) -> Result<(), PlatformError> {
        const POLL_INTERVAL: Duration = Duration::from_millis(100);
        const MAX_POLLS: usize = 100;
        self.delete_with(object, DeleteParams::orphan()).await?;
        let (kind, name) = (object.kind(), object.name());
        for _ in 0..MAX_POLLS {
            let live = self.api(object)?.get_opt(name).await;
            let live = live.map_err(|error| api_error(kind, name, &error))?;
            if live.is_none_or(|it| it.uid() != object.uid()) {
                return Ok(());
            }
            clock.sleep(POLL_INTERVAL).await;
        }
        Err(PlatformError::Failed(format!("{kind} {name} is being recreated").into()))
    }

    /// Deletes a pod without a grace period, for a node that cannot confirm its termination.
    pub(super) async fn force_delete(&self, pod: &dyn Object) -> Result<(), PlatformError> {
        self.delete_with(pod, DeleteParams::background().grace_period(0)).await
    }

    async fn delete_with(
        &self,
        object: &dyn Object,
        parameters: DeleteParams,
    ) -> Result<(), PlatformError> {
        let kind = object.kind();
        let _permit = self.write_permit().await?;
        let name = object.name();
        let uid = object.uid().map(str::to_owned);
        let parameters = parameters.preconditions(Preconditions { uid, resource_version: None });
        match self.api(object)?.delete(name, &parameters).await {
            Ok(_) => {
                tracing::info!(resource = %object.log_name(), "deleted");
                Ok(())
            }
            Err(kube::Error::Api(status)) if status.code == 404 || status.code == 409 => Ok(()),
            Err(error) => Err(api_error(kind, name, &error)),
        }
    }

    /// Writes the status of `resource`, and returns the updated resource.
    pub(super) async fn update_status(
        &self,
        resource: &Resource,
    ) -> Result<Resource, PlatformError> {
        let key = resource.key();
        let _permit = self.write_permit().await?;
        let patch = json!({
            "apiVersion": crds::API_VERSION,
            "kind": key.kind.as_str(),
            "metadata": { "name": key.name },
            "status": resource.status_json(),
        });
        let parameters = PatchParams::apply(STATUS_FIELD_MANAGER).force();
        let api = resource_api(&self.client, Some(&key.namespace), key.kind);
        let updated = api.patch_status(&key.name, &parameters, &Patch::Apply(patch)).await;
        let updated = updated.map_err(|error| api_error(key.kind.as_str(), &key.name, &error))?;
        decode_resource(key.kind, &updated).map_err(|error| PlatformError::Failed(error.into()))
    }

    /// Whether a Cluster exists and is not being deleted, by a live read.
    pub(super) async fn cluster_exists(&self, cluster: &Key) -> Result<bool, PlatformError> {
        let api: Api<Cluster> = Api::namespaced(self.client.clone(), &cluster.namespace);
        let _permit = self.permit().await;
        let existing = api.get_opt(&cluster.name).await;
        let existing =
            existing.map_err(|error| api_error(cluster.kind.as_str(), &cluster.name, &error))?;
        Ok(existing.is_some_and(|it| it.metadata.deletion_timestamp.is_none()))
    }

    /// Adds or removes the operator's finalizer. Succeeds if the resource no longer exists.
    pub(super) async fn set_finalizer(
        &self,
        resource: &Resource,
        is_present: bool,
    ) -> Result<(), PlatformError> {
        let key = resource.key();
        let _permit = self.write_permit().await?;
        let others = resource.meta().finalizers.iter().flatten().filter(|it| *it != FINALIZER);
        let mut finalizers: Vec<String> = others.cloned().collect();
        if is_present {
            finalizers.push(FINALIZER.to_owned());
        }
        // The resource version guards against overwriting a finalizer that was added concurrently.
        let patch = json!({ "metadata": {
            "finalizers": finalizers,
            "resourceVersion": resource.meta().resource_version,
        }});
        let api = resource_api(&self.client, Some(&key.namespace), key.kind);
        let parameters =
            PatchParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PatchParams::default() };
        match api.patch(&key.name, &parameters, &Patch::Merge(patch)).await {
            Ok(_) => Ok(()),
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
            Err(error) => Err(api_error(key.kind.as_str(), &key.name, &error)),
        }
    }

    /// Waits for a permit to send one request.
    pub(super) async fn permit(&self) -> SemaphorePermit<'_> {
        self.permits.acquire().await.expect("the semaphore is never closed")
    }

    /// Waits for a permit to write, then checks the lease, which may have expired during the wait.
    pub(super) async fn write_permit(&self) -> Result<SemaphorePermit<'_>, PlatformError> {
        let permit = self.permit().await;
        match (self.is_leader)() {
            true => Ok(permit),
            false => Err(PlatformError::Failed("another operator holds the lease".into())),
        }
    }

    fn api(&self, object: &dyn Object) -> Result<Api<DynamicObject>, PlatformError> {
        let kind = object.kind();
        let watched = WatchedKind::from_kind(kind);
        let watched = watched.ok_or_else(|| {
            PlatformError::Failed(format!("{kind} is not a kind that the operator manages").into())
        })?;

        Ok(Api::namespaced_with(self.client.clone(), object.namespace(), &api_resource(watched)))
    }
}

/// Whether `existing` has the same controller as `object`, or was orphaned by a Cluster of the same
/// name (`--cascade=orphan`).
fn is_owned(object: &dyn Object, existing: &dyn Object) -> bool {
    match existing.controller_uid() {
        Some(owner) => object.controller_uid() == Some(owner),
        None => {
            existing.owning_cluster().is_some_and(|owner| object.owning_cluster() == Some(owner))
        }
    }
}

/// Returns the error for a name that is taken. An object of an earlier Cluster of the same name is
/// about to be garbage collected; any other conflict is permanent.
fn name_conflict(object: &dyn Object, existing: &dyn Object) -> PlatformError {
    let kind = object.kind();
    let name = object.name();
    let new = object.owning_cluster();
    let is_connect = new.as_ref().is_some_and(|it| it.kind == Kind::Connect);
    let hint = |names: &str| {
        format!("give the new {} another name", if is_connect { "Connect" } else { names })
    };
    match existing.owning_cluster() {
        Some(owner) if new.as_ref() == Some(&owner) => PlatformError::Failed(
            format!(
                "{kind} {name} belongs to an earlier {} of this name and is being removed",
                owner.kind
            )
            .into(),
        ),
        Some(owner) => PlatformError::Invalid(hinted(
            format!("{kind} {name} belongs to the {} {}", owner.kind, owner.name),
            hint("Cluster or pool"),
        )),
        None => PlatformError::Invalid(hinted(
            format!("{kind} {name} already exists and is not managed by Klamm"),
            hint("Cluster, pool or listener"),
        )),
    }
}

/// Converts an API server error to a [`PlatformError`] with a hint.
pub(super) fn api_error(kind: &str, name: &str, error: &kube::Error) -> PlatformError {
    match error {
        kube::Error::Api(status) if status.code == 403 => PlatformError::Forbidden(hinted(
            format!("{kind} {name}: {}", status.message),
            "check the operator's RBAC permissions and the namespace's resource quotas",
        )),
        kube::Error::Api(status) if status.code == 404 && kind == "TLSRoute" => {
            let hint = "install the Gateway API CRDs, version 1.5 or later";
            PlatformError::Invalid(hinted(format!("{kind} {name}: the kind is not served"), hint))
        }
        kube::Error::Api(status) if is_malformed(status) && kind == "Secret" => {
            let hint = "check spec.secretTemplate";
            PlatformError::Invalid(hinted(format!("{kind} {name}: {}", status.message), hint))
        }
        kube::Error::Api(status) if is_malformed(status) => PlatformError::Invalid(hinted(
            format!("{kind} {name}: {}", status.message),
            "check the spec's template, and a Cluster's listeners and console.template",
        )),
        kube::Error::Api(status) => {
            PlatformError::Failed(format!("{kind} {name}: {}", status.message).into())
        }
        other => PlatformError::Failed(format!("{kind} {name}: {other}").into()),
    }
}

/// Whether the API server rejects the object itself, so that a retry cannot succeed. It reports an
/// unknown field as an internal error (code 500), so only the message identifies that case.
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
    let resource = api_resource(WatchedKind::Resource(kind));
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
