//! Renders the Kubernetes objects of a Connect, all named `NAME-connect`. Performs no I/O.

use crds::connect::{CONNECT_LABEL, Plugin};
use crds::template::Template;
use crds::{Connect, Kind};
use serde_json::{Value, json};

use crate::cluster::render::{self, SETTINGS_ANNOTATION, merge};
use crate::connect::{
    REST_PORT, USER_ID, USERS_FILE, java_arguments, login, settings_secret_name, values_secret_name,
};
use crate::platform::{WorkerLayout, WorkerRevision};

const KAFKA_HOME: &str = "/opt/kafka";
const SETTINGS_DIR: &str = "/etc/klamm-connect/worker";
const VALUES_DIR: &str = "/etc/klamm-connect/values";
const PLUGINS_DIR: &str = "/opt/klamm-plugins";

/// The inputs to rendering besides the Connect.
pub(super) struct Inputs<'a> {
    pub(super) image: &'a str,
    pub(super) revision: &'a WorkerRevision,
    /// The lowest ordinal that gets this revision.
    pub(super) partition: Option<i32>,
    pub(super) operator_namespace: &'a str,
    pub(super) is_openshift: bool,
}

pub(super) fn layout(connect: &Connect) -> WorkerLayout {
    let namespace = crds::resource::key(Kind::Connect, &connect.metadata).namespace;
    WorkerLayout {
        settings_dir: SETTINGS_DIR.to_owned(),
        secrets_dir: VALUES_DIR.to_owned(),
        plugins_dir: PLUGINS_DIR.to_owned(),
        listener: format!("http://:{REST_PORT}"),
        // A stable name lets a restarted worker get its tasks back.
        advertised_host: format!("${{env:POD_NAME}}.{}.{namespace}.svc", connect.object_name()),
    }
}

fn selector(connect: &Connect) -> Value {
    json!({ CONNECT_LABEL: connect.metadata.name })
}

fn labels(connect: &Connect) -> Value {
    json!({
        "app.kubernetes.io/name": "klamm",
        "app.kubernetes.io/instance": connect.metadata.name,
        "app.kubernetes.io/component": "connect",
        "app.kubernetes.io/managed-by": "klamm",
        CONNECT_LABEL: connect.metadata.name,
    })
}

/// Adds the labels, the owner reference and the hash of an object that belongs to `connect`.
pub(super) fn owned(connect: &Connect, mut object: Value) -> Value {
    let owner = json!({
        "apiVersion": crds::API_VERSION,
        "kind": Kind::Connect.as_str(),
        "name": connect.metadata.name,
        "uid": connect.metadata.uid,
        "controller": true,
        "blockOwnerDeletion": false,
    });
    let metadata = json!({ "namespace": connect.metadata.namespace, "labels": labels(connect), "ownerReferences": [owner] });
    merge(&mut object["metadata"], metadata);
    render::annotate_hash(&mut object);
    object
}

/// Renders the objects in the order in which they are applied. The policy comes before any pod.
pub(super) fn objects(connect: &Connect, inputs: &Inputs<'_>) -> Vec<Value> {
    let (name, pods) = (connect.object_name(), json!({ "matchLabels": selector(connect) }));
    let object = |api_version: &str, kind: &str, spec: Value| {
        owned(
            connect,
            json!({ "apiVersion": api_version, "kind": kind, "metadata": { "name": name }, "spec": spec }),
        )
    };
    let mut strategy = json!({ "type": "RollingUpdate" });
    if let Some(partition) = inputs.partition {
        strategy["rollingUpdate"] = json!({ "partition": partition });
    }
    let peers = [json!({ "podSelector": pods }), render::operator_peer(inputs.operator_namespace)];
    let rule = json!({ "ports": [{ "protocol": "TCP", "port": REST_PORT }], "from": peers });
    vec![
        object(
            "networking.k8s.io/v1",
            "NetworkPolicy",
            json!({ "podSelector": pods, "policyTypes": ["Ingress"], "ingress": [rule] }),
        ),
        object(
            "v1",
            "Service",
            json!({
                "clusterIP": "None",
                "publishNotReadyAddresses": true,
                "selector": selector(connect),
                "ports": [{ "name": "rest", "port": REST_PORT }],
            }),
        ),
        object(
            "policy/v1",
            "PodDisruptionBudget",
            json!({ "maxUnavailable": 1, "unhealthyPodEvictionPolicy": "AlwaysAllow", "selector": pods }),
        ),
        object(
            "apps/v1",
            "StatefulSet",
            json!({
                "serviceName": name,
                "replicas": connect.spec.replicas,
                "podManagementPolicy": "Parallel",
                // A roll stops at a worker that does not become ready, and leaves time for each rebalance.
                "updateStrategy": strategy,
                "minReadySeconds": 5,
                "selector": pods,
                "template": pod_template(connect, inputs),
            }),
        ),
    ]
}

fn settings_volume(connect: &Connect, revision: &WorkerRevision) -> Value {
    let mut secret = json!({ "secretName": settings_secret_name(connect) });
    if !revision.files.is_empty() {
        let item =
            |file: &String| json!({ "key": WorkerRevision::key(&revision.id, file), "path": file });
        secret["items"] = revision.files.iter().map(item).collect();
    }
    json!({ "name": "klamm-worker", "secret": secret })
}

/// An HTTP probe would show the password to everyone who may read pods.
fn probe(revision: &WorkerRevision, path: &str, period: i32, failures: i32) -> Value {
    let mut probe =
        json!({ "periodSeconds": period, "timeoutSeconds": 12, "failureThreshold": failures });
    if revision.has_file(login::HEADER_FILE) {
        let script = format!(
            "read -r login <{SETTINGS_DIR}/{}; exec 3<>/dev/tcp/127.0.0.1/{REST_PORT} && \
             printf 'GET {path} HTTP/1.0\\r\\nHost: localhost\\r\\nAuthorization: %s\\r\\n\\r\\n' \"$login\" >&3 && \
             read -r _ status _ <&3 && echo \"HTTP status $status\" && [ \"$status\" = 200 ]",
            login::HEADER_FILE
        );
        probe["exec"] = json!({ "command": ["bash", "-c", script] });
    } else {
        probe["httpGet"] = json!({ "path": path, "port": "rest" });
    }
    probe
}

/// Runs the workers as the user of Apache's image, and makes that user known in any other image.
fn set_user(spec: &mut Value, template: &Template) {
    let mut contexts = template.security_context.iter().chain(&template.container_security_context);
    if contexts.any(|context| context.get("runAsUser").is_some())
        || template.volume_mounts.iter().any(|mount| mount["mountPath"] == "/etc/passwd")
    {
        return;
    }
    for key in ["runAsUser", "runAsGroup", "fsGroup"] {
        spec["securityContext"][key] = json!(USER_ID);
    }
    let mounts = spec["containers"][0]["volumeMounts"].as_array_mut().expect("a worker has mounts");
    mounts
        .push(json!({ "name": "klamm-worker", "mountPath": "/etc/passwd", "subPath": USERS_FILE }));
}

pub(super) fn pod_template(connect: &Connect, inputs: &Inputs<'_>) -> Value {
    let template =
        Template { log_level: None, ..connect.spec.template.clone().unwrap_or_default() };
    let resources = template.resources.as_ref().map_or_else(
        || json!({ "requests": { "cpu": "250m", "memory": "1Gi" }, "limits": { "memory": "1Gi" } }),
        |it| json!(it),
    );
    let mount = |name: &str, path: &str| json!({ "name": name, "mountPath": path });
    let mut volumes = vec![
        settings_volume(connect, inputs.revision),
        json!({ "name": "klamm-values", "secret": { "secretName": values_secret_name(connect) } }),
        json!({ "name": "klamm-plugins", "emptyDir": {} }),
        json!({ "name": "klamm-tmp", "emptyDir": {} }),
    ];
    let mut mounts = vec![
        mount("klamm-worker", SETTINGS_DIR),
        mount("klamm-values", VALUES_DIR),
        mount("klamm-plugins", PLUGINS_DIR),
        mount("klamm-tmp", "/tmp"),
    ];
    let mut copiers = Vec::new();
    for Plugin { name, image, volume, path, .. } in &connect.spec.plugins {
        let (id, target) = (format!("plugin-{name}"), format!("{PLUGINS_DIR}/{name}"));
        if let Some(image) = image {
            copiers.push(json!({
                "name": id,
                "image": image,
                "command": ["cp", "-R", format!("{}/.", path.as_deref().unwrap_or("/plugins")), target],
                "resources": resources,
                "volumeMounts": [mount("klamm-plugins", PLUGINS_DIR)],
                "securityContext": render::container_security_context(),
                "terminationMessagePolicy": "FallbackToLogsOnError",
            }));
        } else if let Some(mut source) = volume.clone().filter(Value::is_object) {
            source["name"] = json!(id);
            volumes.push(source);
            let mut mount = json!({ "name": id, "mountPath": target, "readOnly": true });
            if let Some(path) =
                path.as_deref().map(|it| it.trim_matches('/')).filter(|it| !it.is_empty())
            {
                mount["subPath"] = json!(path);
            }
            mounts.push(mount);
        }
    }
    // `/health` fails while a worker waits for the brokers, and restarting it would not help.
    let probe = |path, period, failures| probe(inputs.revision, path, period, failures);
    let mut spec = json!({
        "automountServiceAccountToken": false,
        "enableServiceLinks": false,
        "terminationGracePeriodSeconds": template.termination_grace_period_seconds,
        "securityContext": render::security_context(inputs.is_openshift),
        "affinity": { "podAntiAffinity": { "preferredDuringSchedulingIgnoredDuringExecution": [{
            "weight": 100,
            "podAffinityTerm": { "labelSelector": { "matchLabels": selector(connect) }, "topologyKey": "kubernetes.io/hostname" },
        }]}},
        "containers": [{
            "name": "worker",
            "image": inputs.image,
            "command": ["java", "-XX:MaxRAMPercentage=60"],
            "args": java_arguments(KAFKA_HOME, SETTINGS_DIR, inputs.revision),
            "env": [{ "name": "POD_NAME", "valueFrom": { "fieldRef": { "fieldPath": "metadata.name" } } }],
            "ports": [{ "name": "rest", "containerPort": REST_PORT }],
            "resources": resources,
            "startupProbe": probe("/", 2, 300),
            "readinessProbe": probe("/health", 3, 5),
            "livenessProbe": probe("/", 20, 6),
            "volumeMounts": mounts,
            "securityContext": render::container_security_context(),
            "terminationMessagePolicy": "FallbackToLogsOnError",
        }],
        "volumes": volumes,
    });
    for copier in &mut copiers {
        render::apply_to_container(copier, &template);
    }
    if !copiers.is_empty() {
        spec["initContainers"] = json!(copiers);
    }
    // OpenShift chooses the user, and its runtime adds it to the image's.
    if inputs.revision.has_file(USERS_FILE) && !inputs.is_openshift {
        set_user(&mut spec, &template);
    }
    render::apply_with_placement(&mut spec, &template);
    let mut metadata = render::pod_metadata(&template);
    merge(
        &mut metadata,
        json!({ "labels": labels(connect), "annotations": { SETTINGS_ANNOTATION: inputs.revision.id } }),
    );
    let mut pod = json!({ "metadata": metadata, "spec": spec });
    if !inputs.revision.files.is_empty() {
        render::annotate_hash(&mut pod);
    }
    pod
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stateful_set(files: &[&str]) -> Value {
        let template =
            json!({ "env": [{ "name": "JAVA_TOOL_OPTIONS", "value": "-XX:TieredStopAtLevel=1" }] });
        let connect = json!({
            "metadata": { "name": "etl", "namespace": "upg", "uid": "bc41cc59-08bb-43dd-88ac-ded944eec18b" },
            "spec": { "clusterRef": { "name": "c" }, "replicas": 2, "template": template },
        });
        let files = files.iter().map(|file| (*file).to_owned()).collect();
        let inputs = Inputs {
            image: "apache/kafka:4.3.1",
            revision: &WorkerRevision { id: "2ac45505fca8b4ae".to_owned(), files },
            partition: None,
            operator_namespace: "klamm-system",
            is_openshift: false,
        };
        objects(&serde_json::from_value(connect).unwrap(), &inputs).pop().unwrap()
    }

    /// An operator without revisions wrote this hash. Any other would restart its workers at an upgrade.
    #[test]
    fn workers_from_before_revisions_are_rendered_unchanged() {
        assert_eq!(
            stateful_set(&[])["metadata"]["annotations"][render::RENDERED_ANNOTATION],
            "944ab672c75db472"
        );
    }

    #[test]
    fn workers_run_as_a_user_with_a_name() {
        let pod = &stateful_set(&[USERS_FILE])["spec"]["template"]["spec"];
        assert_eq!(pod["securityContext"]["runAsUser"], 1000);
        assert!(pod["containers"][0]["volumeMounts"].to_string().contains("/etc/passwd"));
    }
}
