//! Adds the user's containers, volumes, variables and metadata to generated pods and claims. Performs no I/O.

use crds::ClusterSpec;
use crds::template::Template;
use serde_json::{Value, json};

use super::{NODE_ADDRESS, merge};

const LOG_FILTER: &str = "KLAMM_LOG";

/// Applies the template to a pod spec. Omitted fields leave the spec byte for byte unchanged, so
/// they cause no broker restart.
pub(crate) fn apply(pod: &mut Value, template: &Template) {
    append(pod, "volumes", &template.volumes);
    append(pod, "containers", &template.sidecars);
    append(pod, "initContainers", &template.init_containers);
    if let Some(account) = &template.service_account_name {
        pod["serviceAccountName"] = json!(account);
    }
    // The API server copies the name to this deprecated field. Unless the operator owns both, a removed name comes back.
    if let Some(account) = pod.get("serviceAccountName").cloned() {
        pod["serviceAccount"] = account;
    }
    if let Some(context) = &template.security_context {
        merge(&mut pod["securityContext"], context.clone());
    }
    let broker = &mut pod["containers"][0];
    if let Some(level) = &template.log_level {
        append(broker, "env", &[json!({ "name": LOG_FILTER, "value": level })]);
    }
    append(broker, "env", &template.env);
    append(broker, "envFrom", &template.env_from);
    append(broker, "volumeMounts", &template.volume_mounts);
    if let Some(policy) = template.image_pull_policy {
        broker["imagePullPolicy"] = json!(policy);
    }
    if let Some(context) = &template.container_security_context {
        merge(&mut broker["securityContext"], context.clone());
    }
}

pub(super) fn append(object: &mut Value, key: &str, items: &[Value]) {
    if !items.is_empty() {
        object[key] = object[key].as_array().into_iter().flatten().chain(items).cloned().collect();
    }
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

/// The user's labels and annotations for volume claims, without the labels by which the operator finds them.
pub(crate) fn claim_metadata(spec: &ClusterSpec) -> Value {
    let is_reserved = |key: &str| {
        let standard = key.strip_prefix("app.kubernetes.io/");
        key.starts_with("klamm.io/")
            || matches!(standard, Some("name" | "instance" | "component" | "managed-by"))
    };
    let mut metadata = json!({});
    for (key, value) in spec.storage.labels.iter().filter(|(key, _)| !is_reserved(key)) {
        metadata["labels"][key] = json!(value);
    }
    for (key, value) in &spec.storage.annotations {
        metadata["annotations"][key] = json!(value);
    }
    metadata
}
