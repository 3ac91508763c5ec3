//! Questions about a PersistentVolumeClaim.

use crds::Quantity;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;

use super::Object as _;

const PREFIX: &str = "data-";

/// Returns the name of the claim that a StatefulSet creates for a broker's pod.
pub(crate) fn claim_name(pod: &str) -> String {
    format!("{PREFIX}{pod}")
}

pub(crate) trait ClaimExt {
    /// Returns the name of the pod that the claim is for.
    fn pod_name(&self) -> Option<&str>;
    /// Returns the phase, such as `Bound`.
    fn phase(&self) -> Option<&str>;
    fn volume_name(&self) -> Option<&str>;
    fn class(&self) -> Option<&str>;
    fn requested_size(&self) -> Option<Quantity>;
    fn requested_bytes(&self) -> Option<i64> {
        self.requested_size()?.bytes().ok()
    }
    /// Returns the size of the bound volume.
    fn capacity(&self) -> Option<Quantity>;
}

impl ClaimExt for PersistentVolumeClaim {
    fn pod_name(&self) -> Option<&str> {
        self.name().strip_prefix(PREFIX)
    }

    fn phase(&self) -> Option<&str> {
        self.status.as_ref()?.phase.as_deref()
    }

    fn volume_name(&self) -> Option<&str> {
        self.spec.as_ref()?.volume_name.as_deref()
    }

    fn class(&self) -> Option<&str> {
        self.spec.as_ref()?.storage_class_name.as_deref()
    }

    fn requested_size(&self) -> Option<Quantity> {
        let requests = self.spec.as_ref()?.resources.as_ref()?.requests.as_ref()?;
        Some(Quantity(requests.get("storage")?.0.clone()))
    }

    fn capacity(&self) -> Option<Quantity> {
        Some(Quantity(self.status.as_ref()?.capacity.as_ref()?.get("storage")?.0.clone()))
    }
}
