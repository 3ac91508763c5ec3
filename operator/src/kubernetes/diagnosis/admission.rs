//! Checks with a dry run that Kubernetes would admit a pod's replacement, before the running pod is deleted.

use crds::Cluster;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Container, PersistentVolumeClaimVolumeSource, Pod, Volume};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::api::{Api, DynamicObject, PostParams};
use serde_json::{Value, json};

use crate::kubernetes::cache::WatchedKind;
use crate::kubernetes::objects::{Object as _, StatefulSetExt as _, claim_name};
use crate::kubernetes::subset::milli_value;
use crate::kubernetes::{Kubernetes, PlatformError, RunningNode, node_addresses, watch};

impl Kubernetes {
    /// Returns the reason why the replacement of a node's pod would be rejected, if any.
    pub(crate) async fn dry_run_pod(
        &self,
        cluster: &Cluster,
        node: &RunningNode,
    ) -> Result<Option<String>, PlatformError> {
        let sets = self.cache.borrow().stateful_sets(cluster);
        let set = sets.iter().find(|it| it.name() == node.stateful_set());
        let namespace = cluster.metadata.namespace.as_deref().unwrap_or("default");
        let running = self.cache.borrow().get::<Pod>(namespace, &node.pod);
        let live = set.and_then(|set| self.cache.borrow().live(&**set));
        let (Some(set), Some(live), Some(running)) = (set, live, running) else { return Ok(None) };
        if node.is_broker {
            node_addresses::check(&self.writer, cluster, &running).await?;
        }
        let pod = replacement(set, &live.data["spec"]["template"], &node.pod);
        let api: Api<DynamicObject> = Api::namespaced_with(
            self.writer.client().clone(),
            namespace,
            &watch::api_resource(WatchedKind::Pod),
        );
        let _permit = self.writer.write_permit().await?;
        match api.create(&PostParams { dry_run: true, field_manager: None }, &pod).await {
            Ok(_) => Ok(None),
            // The name is checked last, after admission.
            Err(kube::Error::Api(status)) if status.code == 409 => Ok(None),
            // The permission to create pods is optional.
            Err(kube::Error::Api(status)) if status.message.contains("cannot create resource") => {
                Ok(None)
            }
            Err(kube::Error::Api(status)) => {
                Ok((fits_quota(&status.message, &running) != Some(true)).then_some(status.message))
            }
            Err(error) => Err(PlatformError::Failed(format!("Pod {}: {error}", node.pod).into())),
        }
    }
}

/// The pod that the StatefulSet controller would create. `template` is the set's, with every field that the user gave it.
fn replacement(set: &StatefulSet, template: &Value, name: &str) -> DynamicObject {
    let mut pod = DynamicObject::new(name, &watch::api_resource(WatchedKind::Pod))
        .data(json!({ "spec": template["spec"] }));
    pod.metadata =
        set.spec.as_ref().and_then(|it| it.template.metadata.clone()).unwrap_or_default();
    pod.metadata.name = Some(name.to_owned());
    pod.metadata.owner_references = Some(vec![OwnerReference {
        api_version: "apps/v1".to_owned(),
        kind: set.kind().to_owned(),
        name: set.name().to_owned(),
        uid: set.uid().unwrap_or_default().to_owned(),
        controller: Some(true),
        block_owner_deletion: None,
    }]);
    if set.claim_template().is_some()
        && let Some(volumes) = pod.data["spec"]["volumes"].as_array_mut()
    {
        let claim =
            PersistentVolumeClaimVolumeSource { claim_name: claim_name(name), read_only: None };
        let volume = Volume {
            name: "data".to_owned(),
            persistent_volume_claim: Some(claim),
            ..Volume::default()
        };
        volumes.push(json!(volume));
    }
    pod
}

/// Whether the replacement fits in an exceeded quota once `running` is deleted. Returns `None` if
/// the message is not about an exceeded quota.
fn fits_quota(message: &str, running: &Pod) -> Option<bool> {
    let (_, amounts) = message.split_once("exceeded quota: ")?.1.split_once(", requested: ")?;
    let (requested, amounts) = amounts.split_once(", used: ")?;
    let (used, limited) = amounts.split_once(", limited: ")?;
    for entry in requested.split(',') {
        let (resource, _) = entry.split_once('=')?;
        let amount = |list: &str| {
            milli_value(
                list.split(',').find_map(|it| it.strip_prefix(resource)?.strip_prefix('='))?,
            )
        };
        if amount(used)? - usage(running, resource) + amount(requested)? > amount(limited)? {
            return Some(false);
        }
    }
    Some(true)
}

/// How much of a quota's resource a pod uses, in thousandths.
fn usage(pod: &Pod, resource: &str) -> i128 {
    let (kind, name) = match resource.split_once('.') {
        _ if matches!(resource, "pods" | "count/pods") => return 1000,
        Some((kind @ ("limits" | "requests"), name)) => (kind, name),
        _ => ("requests", resource),
    };
    let container_usage = |container: &Container| {
        let amounts = container.resources.as_ref().and_then(|it| {
            if kind == "limits" { it.limits.as_ref() } else { it.requests.as_ref() }
        });
        amounts.and_then(|it| milli_value(&it.get(name)?.0)).unwrap_or(0)
    };
    let Some(spec) = &pod.spec else { return 0 };
    let (mut sidecars, mut init_peak) = (0, 0);
    for container in spec.init_containers.iter().flatten() {
        init_peak = (sidecars + container_usage(container)).max(init_peak);
        if container.restart_policy.as_deref() == Some("Always") {
            sidecars += container_usage(container);
        }
    }
    (sidecars + spec.containers.iter().map(container_usage).sum::<i128>()).max(init_peak)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_running_pods_share_of_a_quota_counts_as_free() {
        let container = json!({ "resources": { "limits": { "memory": "512Mi" } } });
        let running = json!({ "spec": { "containers": [container, container] } });
        let running = serde_json::from_value(running).unwrap();
        for (requested, fits) in [("1Gi", true), ("1025Mi", false)] {
            let message = format!(
                "exceeded quota: q, requested: limits.memory={requested},pods=1, \
                 used: limits.memory=3Gi,pods=3, limited: limits.memory=3Gi,pods=3"
            );
            assert_eq!(fits_quota(&message, &running), Some(fits));
        }
        assert_eq!(fits_quota("failed quota: q: must specify limits.cpu", &running), None);
    }
}
