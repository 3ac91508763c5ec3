//! Adds the user's containers, volumes, variables and metadata to generated pods and claims. Performs no I/O.

use crds::ClusterSpec;
use crds::template::Template;
use k8s_openapi::api::core::v1::{LocalObjectReference, PodSpec, PodTemplateSpec};
use kube::core::{DynamicObject, ObjectMeta};
use serde_json::{Value, json};

use super::manifest::{Labels, content_hash, non_empty, variant_name};
use super::{CLUSTER_LABEL, CONSOLE_LABEL, NODE_ADDRESS, RENDERED_ANNOTATION, pod};

const LOG_FILTER: &str = "KLAMM_LOG";
/// The annotations that a claim gets, with an option that each includes unless the user sets it. A claim has no owner, so
/// Argo CD, when it tracks by label, would take it for a leftover of an Application with the Cluster's name.
const ARGO_CD_OPTIONS: [(&str, &str); 3] = [
    ("argocd.argoproj.io/sync-options", "Prune=false"),
    ("argocd.argoproj.io/sync-options", "Delete=false"),
    ("argocd.argoproj.io/compare-options", "IgnoreExtraneous"),
];

/// A pod template with the user's overrides. Those in free form can have any field, so it is JSON.
pub(crate) struct PodTemplate(Value);

impl PodTemplate {
    /// Applies `template` to a generated pod, whose first container is the main one. Omitted fields
    /// leave the pod byte for byte unchanged, so they cause no restart.
    pub(crate) fn new(metadata: ObjectMeta, mut spec: PodSpec, template: &Template) -> Self {
        apply_typed_fields(&mut spec, template);
        let mut pod = json!(PodTemplateSpec { metadata: Some(metadata), spec: Some(spec) });
        apply_free_form_fields(&mut pod["spec"], template);
        Self(pod)
    }

    /// Annotates the template with a hash of its content.
    pub(crate) fn annotate_hash(&mut self) {
        self.0["metadata"]["annotations"][RENDERED_ANNOTATION] =
            content_hash(self.0.clone()).into();
    }

    /// Returns the hash that [`Self::annotate_hash`] added.
    pub(crate) fn hash(&self) -> Option<&str> {
        self.0["metadata"]["annotations"][RENDERED_ANNOTATION].as_str()
    }

    /// Makes this the template of a StatefulSet or Deployment.
    pub(crate) fn into_workload(self, mut workload: DynamicObject) -> DynamicObject {
        workload.data["spec"]["template"] = self.0;
        workload
    }
}

pub(super) fn pull_secrets(names: &[String]) -> Option<Vec<LocalObjectReference>> {
    non_empty(names.iter().map(|name| LocalObjectReference { name: name.clone() }).collect())
}

fn apply_typed_fields(spec: &mut PodSpec, template: &Template) {
    spec.node_selector = non_empty(template.node_selector.clone());
    spec.priority_class_name.clone_from(&template.priority_class_name);
    spec.image_pull_secrets =
        pull_secrets(&template.image_pull_secrets).or(spec.image_pull_secrets.take());
    spec.service_account_name =
        template.service_account_name.clone().or(spec.service_account_name.take());
    // The API server copies the name to this deprecated field. Unless the operator owns both, a removed name comes back.
    spec.service_account.clone_from(&spec.service_account_name);
    if let Some(level) = &template.log_level {
        spec.containers[0].env.get_or_insert_default().push(pod::variable(LOG_FILTER, level));
    }
    for container in spec.containers.iter_mut().chain(spec.init_containers.iter_mut().flatten()) {
        container.image_pull_policy = template.image_pull_policy.map(variant_name);
    }
}

fn apply_free_form_fields(spec: &mut Value, template: &Template) {
    if let Some(affinity) = &template.affinity {
        spec["affinity"] = affinity.clone();
    }
    if !template.topology_spread_constraints.is_empty() {
        spec["topologySpreadConstraints"] = json!(template.topology_spread_constraints);
    }
    if let Some(context) = &template.security_context {
        merge(&mut spec["securityContext"], context);
    }
    // Before the user's own containers are added.
    if let Some(context) = &template.container_security_context {
        for list in ["containers", "initContainers"] {
            for container in spec.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten()
            {
                merge(&mut container["securityContext"], context);
            }
        }
    }
    append(spec, "tolerations", &template.tolerations);
    append(spec, "volumes", &template.volumes);
    append(spec, "containers", &template.sidecars);
    append(spec, "initContainers", &template.init_containers);
    let main = &mut spec["containers"][0];
    append(main, "env", &template.env);
    append(main, "envFrom", &template.env_from);
    append(main, "volumeMounts", &template.volume_mounts);
}

fn append(object: &mut Value, key: &str, items: &[Value]) {
    if !items.is_empty() {
        object[key] = object[key].as_array().into_iter().flatten().chain(items).cloned().collect();
    }
}

/// Merges `from` into `into`, recursing into JSON objects.
fn merge(into: &mut Value, from: &Value) {
    match (into, from) {
        (Value::Object(into), Value::Object(from)) => {
            for (key, value) in from {
                merge(into.entry(key).or_insert(Value::Null), value);
            }
        }
        (into, from) => *into = from.clone(),
    }
}

/// Returns the metadata of a pod that is not a broker: the user's, and Klamm's own, which take precedence. It lacks the
/// user's labels that would let it pass for another of Klamm's pods with Services and NetworkPolicies.
pub(crate) fn pod_metadata(
    template: &Template,
    own_labels: Labels,
    own_annotations: Labels,
) -> ObjectMeta {
    let (mut labels, mut annotations) = (template.labels.clone(), template.annotations.clone());
    for reserved in [CLUSTER_LABEL, CONSOLE_LABEL, crds::connect::CONNECT_LABEL] {
        labels.remove(reserved);
    }
    labels.extend(own_labels);
    annotations.extend(own_annotations);
    ObjectMeta { labels: Some(labels), annotations: Some(annotations), ..Default::default() }
}

/// Returns the reason why a template cannot be combined with the generated pod, if any.
pub(crate) fn template_conflict(spec: &ClusterSpec) -> Option<String> {
    let bucket_account = spec
        .tiered_storage
        .as_ref()
        .and_then(|it| it.credentials.as_ref()?.service_account_name.as_ref());
    for template in spec.template.iter().chain(spec.node_pools.iter().flat_map(|it| &it.template)) {
        let reserved: [(&str, &[Value], &[&str]); 4] = [
            (
                "volumes",
                &template.volumes,
                &["data", "settings", "bucket-keys", "bucket-ca", "klamm-tls"],
            ),
            ("sidecars", &template.sidecars, &["broker"]),
            ("initContainers", &template.init_containers, &["broker"]),
            ("env", &template.env, &["POD_NAME", NODE_ADDRESS]),
        ];
        for (field, items, names) in reserved {
            if let Some(name) =
                names.iter().find(|name| items.iter().any(|it| it["name"] == **name))
            {
                return Some(format!("template.{field}: the name {name} is reserved"));
            }
        }
        if template.service_account_name.as_ref().zip(bucket_account).is_some_and(|(a, b)| a != b) {
            let fields =
                "template.serviceAccountName and tieredStorage.credentials.serviceAccountName";
            return Some(format!("{fields} differ, but a pod has only one ServiceAccount"));
        }
    }
    None
}

/// The labels and annotations for volume claims, without the labels by which the operator finds them.
pub(crate) fn claim_metadata(spec: &ClusterSpec) -> ObjectMeta {
    let is_reserved = |key: &str| {
        let standard = key.strip_prefix("app.kubernetes.io/");
        key.starts_with("klamm.io/")
            || matches!(standard, Some("name" | "instance" | "component" | "managed-by"))
    };
    let (mut labels, mut annotations) =
        (spec.storage.labels.clone(), spec.storage.annotations.clone());
    labels.retain(|key, _| !is_reserved(key));
    for (key, option) in ARGO_CD_OPTIONS {
        let (name, _) = option.split_once('=').unwrap_or((option, ""));
        let value = annotations.entry(key.to_owned()).or_default();
        let mut options: Vec<&str> = value.split_terminator(',').collect();
        if !options.iter().any(|it| it.trim().split('=').next() == Some(name)) {
            options.push(option);
            *value = options.join(",");
        }
    }
    ObjectMeta { labels: non_empty(labels), annotations: Some(annotations), ..Default::default() }
}
