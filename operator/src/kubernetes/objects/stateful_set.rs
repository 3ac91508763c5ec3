//! Questions about a StatefulSet.

use std::ops::Range;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Container, PersistentVolumeClaim, PodSpec};

use super::Object as _;
use super::pod::BROKER;
use crate::cluster::render::HIBERNATED_ANNOTATION;

pub(crate) trait StatefulSetExt {
    /// Returns the desired number of pods.
    fn replicas(&self) -> i32;
    /// Returns the ordinals of the pods, or those from before a hibernation.
    fn ordinals(&self) -> Range<i32>;
    /// Whether the StatefulSet controller has observed the latest generation. Until then,
    /// [`Self::update_revision`] is stale.
    fn is_observed(&self) -> bool;
    /// Returns the revision of the current template.
    fn update_revision(&self) -> Option<&str>;
    fn template_annotation(&self, key: &str) -> Option<&str>;
    fn template_spec(&self) -> Option<&PodSpec>;
    /// Returns the broker's container in the template.
    fn broker(&self) -> Option<&Container>;
    fn claim_template(&self) -> Option<&PersistentVolumeClaim>;
}

impl StatefulSetExt for StatefulSet {
    fn replicas(&self) -> i32 {
        self.spec.as_ref().and_then(|it| it.replicas).unwrap_or(0)
    }

    fn ordinals(&self) -> Range<i32> {
        let start = self.spec.as_ref().and_then(|it| it.ordinals.as_ref()?.start).unwrap_or(0);
        let hibernated = self.annotation(HIBERNATED_ANNOTATION).and_then(|it| it.parse().ok());
        start..start.saturating_add(self.replicas().max(hibernated.unwrap_or(0)))
    }

    fn is_observed(&self) -> bool {
        self.status.as_ref().and_then(|it| it.observed_generation) == self.metadata.generation
    }

    fn update_revision(&self) -> Option<&str> {
        self.status.as_ref()?.update_revision.as_deref()
    }

    fn template_annotation(&self, key: &str) -> Option<&str> {
        let metadata = self.spec.as_ref()?.template.metadata.as_ref()?;
        metadata.annotations.as_ref()?.get(key).map(String::as_str)
    }

    fn template_spec(&self) -> Option<&PodSpec> {
        self.spec.as_ref()?.template.spec.as_ref()
    }

    fn broker(&self) -> Option<&Container> {
        self.template_spec()?.containers.iter().find(|it| it.name == BROKER)
    }

    fn claim_template(&self) -> Option<&PersistentVolumeClaim> {
        self.spec.as_ref()?.volume_claim_templates.as_ref()?.first()
    }
}
