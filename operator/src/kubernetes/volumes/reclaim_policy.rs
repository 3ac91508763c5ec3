//! Keeps the volumes of a protected Cluster when their claims are deleted, as they are with their namespace.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use crds::Cluster;
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim};
use kube::Api;
use serde_json::json;

use super::super::objects::{ClaimExt as _, Object as _};
use super::super::write::api_error;
use super::{Kubernetes, PlatformError};

/// Holds the policy that the operator has replaced. A volume without it keeps its policy when the protection is lifted.
const FORMER_POLICY: &str = "klamm.io/former-reclaim-policy";
/// Holds the manifest that creates the claim again. Only its labels tell a new Cluster the ID and the state of the old one.
const SAVED_CLAIM: &str = "klamm.io/claim";
const RECHECK_INTERVAL: Duration = Duration::from_secs(600);
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// The result of the last attempt for a volume.
struct Attempt {
    /// `None` without protection.
    saved_claim: Option<String>,
    result: Result<(), PlatformError>,
    valid_until: Duration,
}

/// The recent attempts, by volume. The operator does not watch PersistentVolumes.
#[derive(Default)]
pub(in crate::kubernetes) struct Attempts(RefCell<BTreeMap<String, Attempt>>);

impl Kubernetes {
    /// Gives each volume the policy that the Cluster's protection asks for, and returns the first failure.
    pub(in crate::kubernetes) async fn apply_reclaim_policies(
        &self,
        cluster: &Cluster,
    ) -> Result<(), PlatformError> {
        let is_protected = cluster.spec.deletion_protection;
        let now = self.world.clock.tick();
        let attempts = &self.reclaim_attempts.0;
        attempts.borrow_mut().retain(|_, it| now < it.valid_until);
        let mut claims = self.cache.borrow().claims(cluster);
        claims.retain(|it| !it.is_terminating());
        let mut outcome = Ok(());
        for claim in claims.iter().filter(|it| it.phase() == Some("Bound")) {
            let Some(name) = claim.volume_name() else { continue };
            let saved_claim = is_protected.then(|| manifest(claim));
            let recent = attempts
                .borrow()
                .get(name)
                .filter(|it| it.saved_claim == saved_claim)
                .map(|it| it.result.clone());
            if let Some(result) = recent {
                outcome = outcome.and(result);
                continue;
            }
            let result = self.set_retained(claim, name, is_protected).await;
            let valid_until = now
                + if is_protected && result.is_err() { RETRY_INTERVAL } else { RECHECK_INTERVAL };
            attempts.borrow_mut().insert(
                name.to_owned(),
                Attempt { saved_claim, result: result.clone(), valid_until },
            );
            outcome = outcome.and(result);
        }
        outcome
    }

    /// Deletes a claim whose data is no longer needed. Its volume follows the policy of its StorageClass.
    pub(in crate::kubernetes) async fn delete_claim(
        &self,
        claim: &PersistentVolumeClaim,
    ) -> Result<(), PlatformError> {
        if let Some(name) = claim.volume_name()
            && let Err(error) = self.set_retained(claim, name, false).await
        {
            tracing::debug!(volume = name, %error, "cannot restore the reclaim policy");
        }
        self.writer.delete(claim).await
    }

    async fn set_retained(
        &self,
        claim: &PersistentVolumeClaim,
        name: &str,
        is_retained: bool,
    ) -> Result<(), PlatformError> {
        let volumes: Api<PersistentVolume> = Api::all(self.writer.client().clone());
        let volume =
            volumes.get(name).await.map_err(|it| api_error("PersistentVolume", name, &it))?;
        // Whoever creates a claim can name any volume in it.
        let bound_uid = volume.spec.as_ref().and_then(|it| it.claim_ref.as_ref()?.uid.as_deref());
        if bound_uid.is_none() || bound_uid != claim.uid() {
            return Err(PlatformError::Failed(
                format!("PersistentVolume {name} is bound to another claim").into(),
            ));
        }
        let policy =
            volume.spec.as_ref().and_then(|it| it.persistent_volume_reclaim_policy.as_deref());
        let annotation =
            |key: &str| volume.metadata.annotations.as_ref()?.get(key).map(String::as_str);
        let (next, former) = match (is_retained, policy) {
            (true, None | Some("Retain")) => (policy, annotation(FORMER_POLICY)),
            (true, _) => (Some("Retain"), policy),
            (false, _) => (annotation(FORMER_POLICY).or(policy), None),
        };
        let saved_claim = is_retained.then(|| manifest(claim));
        if next == policy
            && former == annotation(FORMER_POLICY)
            && saved_claim.as_deref() == annotation(SAVED_CLAIM)
        {
            return Ok(());
        }
        let patch = json!({
            "metadata": {
                "resourceVersion": volume.metadata.resource_version,
                "annotations": { FORMER_POLICY: former, SAVED_CLAIM: saved_claim },
            },
            "spec": { "persistentVolumeReclaimPolicy": next },
        });
        self.writer.merge_volume(name, patch).await
    }
}

/// Returns a claim with the same name and labels that binds to the same volume.
fn manifest(claim: &PersistentVolumeClaim) -> String {
    let (metadata, spec) = (&claim.metadata, claim.spec.clone().unwrap_or_default());
    // The type would omit the fields that are `null` here, and a different text is written to every volume again.
    let manifest = json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": { "namespace": metadata.namespace, "name": metadata.name, "labels": metadata.labels },
        "spec": {
            "accessModes": spec.access_modes,
            "resources": { "requests": claim.status.as_ref().and_then(|it| it.capacity.as_ref()) },
            "storageClassName": spec.storage_class_name.unwrap_or_default(),
            "volumeAttributesClassName": spec.volume_attributes_class_name,
            "volumeName": spec.volume_name,
        },
    });
    manifest.to_string()
}
