//! Finds out why a pod is missing or does not start. Kubernetes records most such causes only in Events.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use crds::{Cluster, Key, Kind};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Event, PersistentVolumeClaim};
use kube::api::{Api, ApiResource, DynamicObject, GroupVersionKind, ListParams};

use super::objects::{ClaimExt as _, Object, claim_name, epoch_ms, parse};
use super::{BrokerFailure, Kubernetes, RunningBrokers, RunningNode, pod_ref};
use crate::platform::Platform as _;

mod admission;
pub(super) mod broker;
pub(super) mod console;
pub(super) mod exit;
pub(super) mod pod;

/// How long a pod may be absent before Events are read, and how often they are read again.
const INTERVAL: Duration = Duration::from_secs(3);

/// The latest diagnosis of each Cluster that has a stopped node.
#[derive(Default)]
pub(super) struct Diagnoses(RefCell<BTreeMap<Key, Diagnosis>>);

struct Diagnosis {
    /// The pod's name and uid.
    pod: (String, Option<String>),
    due: Duration,
    cause: Option<BrokerFailure>,
}

impl Kubernetes {
    pub(super) async fn find_cause(
        &self,
        cluster: &Cluster,
        running: &RunningBrokers,
    ) -> Option<BrokerFailure> {
        let (key, now) =
            (crds::resource::key(Kind::Cluster, &cluster.metadata), self.world.clock.tick());
        let previous = self.diagnoses.0.borrow_mut().remove(&key);
        let stopped = running
            .nodes
            .iter()
            .filter(|it| !it.is_running() && !it.is_terminating() && !cluster.spec.hibernated);
        let node = stopped.min_by_key(|it| it.uid().is_some())?;
        let pod = (node.pod.clone(), node.uid().map(str::to_owned));
        let diagnosis = match previous.filter(|it| it.pod == pod) {
            Some(previous) if now < previous.due => previous,
            Some(_) => {
                Diagnosis { pod, due: now + INTERVAL, cause: self.read_cause(cluster, node).await }
            }
            None => {
                let resources = self.resources();
                self.diagnoses.0.borrow_mut().retain(|key, _| resources.cluster(key).is_some());
                Diagnosis { pod, due: now + INTERVAL, cause: None }
            }
        };
        self.diagnoses.0.borrow_mut().entry(key).or_insert(diagnosis).cause.clone()
    }

    async fn read_cause(&self, cluster: &Cluster, node: &RunningNode) -> Option<BrokerFailure> {
        let namespace = cluster.metadata.namespace.as_deref()?;
        if node.uid().is_none() {
            let set = self.cache.borrow().get::<StatefulSet>(namespace, node.stateful_set())?;
            let (reason, message) = self
                .latest_event(
                    &*set,
                    &["FailedCreate", "SuccessfulCreate"],
                    &format!("{} ", node.pod),
                )
                .await?;
            return (reason == "FailedCreate").then_some(BrokerFailure::PodRejected(message));
        }
        let name = claim_name(&node.pod);
        let claim = self.cache.borrow().get::<PersistentVolumeClaim>(namespace, &name);
        if let Some(claim) = claim.filter(|it| it.phase() == Some("Pending")) {
            let (reason, message) = self
                .latest_event(
                    &*claim,
                    &["ProvisioningFailed", "FailedBinding", "ExternalProvisioning"],
                    "",
                )
                .await?;
            let message = format!("claim {name}: {message}");
            let is_permanent =
                reason == "FailedBinding" || message.contains("storageclass.storage.k8s.io");
            return Some(if is_permanent {
                BrokerFailure::VolumeUnavailable(message)
            } else {
                BrokerFailure::Starting(message)
            });
        }
        node.kube_node.as_ref()?;
        let reasons =
            ["FailedMount", "FailedAttachVolume", "FailedCreatePodSandBox", "Pulling", "Started"];
        let (reason, message) = self.latest_event(&pod_ref(cluster, node), &reasons, "").await?;
        (reason != "Started").then(|| BrokerFailure::Starting(format!("{}: {message}", node.pod)))
    }

    /// The reason and message of an object's latest Event that has one of `reasons` and mentions `text`.
    pub(super) async fn latest_event(
        &self,
        object: &dyn Object,
        reasons: &[&str],
        text: &str,
    ) -> Option<(String, String)> {
        let resource = ApiResource::from_gvk(&GroupVersionKind::gvk("", "v1", "Event"));
        let api: Api<DynamicObject> =
            Api::namespaced_with(self.writer.client().clone(), object.namespace(), &resource);
        let selector =
            ListParams::default().fields(&format!("involvedObject.uid={}", object.uid()?));
        let _permit = self.writer.permit().await;
        let events = api
            .list(&selector)
            .await
            .inspect_err(|error| tracing::debug!(%error, "cannot list Events"))
            .ok()?;
        let relevant = events.items.iter().filter_map(|event| {
            let event: Event = parse(event).ok()?;
            let (reason, message) = (event.reason?, event.message.unwrap_or_default());
            // `ExternalProvisioning` events repeat alongside the provisioner's errors, so they rank
            // lowest. Timestamps have whole seconds, so warnings win ties.
            let order = (
                reason != "ExternalProvisioning",
                epoch_ms(event.last_timestamp.as_ref()),
                event.type_.as_deref() == Some("Warning"),
            );
            (reasons.contains(&reason.as_str()) && message.contains(text))
                .then_some((order, reason, message))
        });
        relevant.max().map(|(_, reason, message)| (reason, message))
    }
}
