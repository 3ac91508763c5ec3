//! Checks with a dry run that Kubernetes would admit a pod's replacement, before the running pod is deleted.

use crds::Cluster;
use kube::api::{Api, DynamicObject, PostParams};
use serde_json::{Value, json};

use crate::kubernetes::cache::WatchedKind;
use crate::kubernetes::subset::milli_value;
use crate::kubernetes::{Kubernetes, PlatformError, RunningNode, node_addresses, pod_ref, watch};

impl Kubernetes {
    /// Returns the reason why the replacement of a node's pod would be rejected, if any.
    pub(crate) async fn dry_run_pod(
        &self,
        cluster: &Cluster,
        node: &RunningNode,
    ) -> Result<Option<String>, PlatformError> {
        let sets = self.cache.borrow().stateful_sets(cluster);
        let set = sets.iter().find(|it| it["metadata"]["name"] == node.stateful_set());
        let running = self.cache.borrow().object(&pod_ref(cluster, node));
        let Some((set, running)) = set.zip(running) else { return Ok(None) };
        if node.is_broker {
            node_addresses::check(&self.writer, cluster, &running).await?;
        }
        let pod = serde_json::from_value(replacement(set, &node.pod))
            .map_err(|error| PlatformError::Failed(error.to_string()))?;
        let namespace = cluster.metadata.namespace.as_deref().unwrap_or("default");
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
            Err(error) => Err(PlatformError::Failed(format!("Pod {}: {error}", node.pod))),
        }
    }
}

/// The pod that the StatefulSet controller would create.
fn replacement(set: &Value, name: &str) -> Value {
    let mut pod = set["spec"]["template"].clone();
    (pod["apiVersion"], pod["kind"]) = (json!("v1"), json!("Pod"));
    pod["metadata"]["name"] = json!(name);
    pod["metadata"]["ownerReferences"] = json!([{
        "apiVersion": "apps/v1", "kind": "StatefulSet", "controller": true,
        "name": set["metadata"]["name"], "uid": set["metadata"]["uid"],
    }]);
    if set["spec"]["volumeClaimTemplates"][0].is_object()
        && let Some(volumes) = pod["spec"]["volumes"].as_array_mut()
    {
        let claim = json!({ "claimName": format!("data-{name}") });
        volumes.push(json!({ "name": "data", "persistentVolumeClaim": claim }));
    }
    pod
}

/// Whether the replacement fits in an exceeded quota once `running` is deleted. Returns `None` if
/// the message is not about an exceeded quota.
fn fits_quota(message: &str, running: &Value) -> Option<bool> {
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
fn usage(pod: &Value, resource: &str) -> i128 {
    let (kind, name) = match resource.split_once('.') {
        _ if matches!(resource, "pods" | "count/pods") => return 1000,
        Some((kind @ ("limits" | "requests"), name)) => (kind, name),
        _ => ("requests", resource),
    };
    let container_usage = |container: &Value| {
        container["resources"][kind][name].as_str().and_then(milli_value).unwrap_or(0)
    };
    let containers = |key: &str| pod["spec"][key].as_array().into_iter().flatten();
    let (mut sidecars, mut init_peak) = (0, 0);
    for container in containers("initContainers") {
        init_peak = (sidecars + container_usage(container)).max(init_peak);
        if container["restartPolicy"] == "Always" {
            sidecars += container_usage(container);
        }
    }
    (sidecars + containers("containers").map(container_usage).sum::<i128>()).max(init_peak)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_running_pods_share_of_a_quota_counts_as_free() {
        let container = json!({ "resources": { "limits": { "memory": "512Mi" } } });
        let running = json!({ "spec": { "containers": [container, container] } });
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
