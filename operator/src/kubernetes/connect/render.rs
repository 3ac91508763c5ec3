//! Renders the Kubernetes objects of a Connect, all named `NAME-connect`. Performs no I/O.

use crds::connect::{CONNECT_LABEL, Plugin};
use crds::template::Template;
use crds::{Connect, Kind};
use k8s_openapi::api::apps::v1::{
    RollingUpdateStatefulSetStrategy, StatefulSet, StatefulSetSpec, StatefulSetUpdateStrategy,
};
use k8s_openapi::api::core::v1::{
    Container, ExecAction, PodSpec, Probe, SecretVolumeSource, Service, ServicePort, ServiceSpec,
    Volume, VolumeMount,
};
use kube::core::{DynamicObject, ObjectMeta};
use serde_json::Value;

use crate::cluster::render::manifest::{
    IngressRule, Labels, annotate_hash, controller_reference, disruption_budget, label_selector,
    labels, manifest, network_policy, non_empty, operator_peer, pod_peer,
};
use crate::cluster::render::pod::{self, DefaultResources, mount};
use crate::cluster::render::{PodTemplate, SETTINGS_ANNOTATION, pod_metadata};
use crate::connect::{
    REST_PORT, USER_ID, USERS_FILE, java_arguments, login, settings_secret_name, values_secret_name,
};
use crate::platform::{WorkerLayout, WorkerRevision};

const KAFKA_HOME: &str = "/opt/kafka";
const SETTINGS_DIR: &str = "/etc/klamm-connect/worker";
const VALUES_DIR: &str = "/etc/klamm-connect/values";
const PLUGINS_DIR: &str = "/opt/klamm-plugins";
const RESOURCES: DefaultResources =
    DefaultResources { cpu: "250m", memory: "1Gi", memory_limit: "1Gi" };

/// The inputs to rendering besides the Connect.
pub(super) struct Inputs<'a> {
    pub(super) image: &'a str,
    pub(super) revision: &'a WorkerRevision,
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

fn selector(connect: &Connect) -> Labels {
    labels([(CONNECT_LABEL, connect.metadata.name.as_deref().unwrap_or_default())])
}

fn own_labels(connect: &Connect) -> Labels {
    let name = connect.metadata.name.as_deref().unwrap_or_default();
    labels([
        ("app.kubernetes.io/name", "klamm"),
        ("app.kubernetes.io/instance", name),
        ("app.kubernetes.io/component", "connect"),
        ("app.kubernetes.io/managed-by", "klamm"),
        (CONNECT_LABEL, name),
    ])
}

/// Adds the labels, the owner reference and the hash of an object that belongs to `connect`.
pub(super) fn owned(connect: &Connect, mut object: DynamicObject) -> DynamicObject {
    let metadata = &mut object.metadata;
    metadata.namespace.clone_from(&connect.metadata.namespace);
    metadata.labels.get_or_insert_default().extend(own_labels(connect));
    metadata.owner_references = Some(vec![controller_reference(Kind::Connect, &connect.metadata)]);
    annotate_hash(&mut object);
    object
}

/// Renders the objects in the order in which they are applied. The policy comes before any pod.
/// `partition` is the lowest ordinal that gets `template`.
pub(super) fn objects(
    connect: &Connect,
    inputs: &Inputs<'_>,
    template: PodTemplate,
    partition: Option<i32>,
) -> [DynamicObject; 4] {
    let metadata = || ObjectMeta { name: Some(connect.object_name()), ..Default::default() };
    let peers = vec![pod_peer(selector(connect)), operator_peer(inputs.operator_namespace)];
    let rule = IngressRule { ports: vec![REST_PORT.into()], peers };
    let port =
        ServicePort { name: Some("rest".to_owned()), port: REST_PORT.into(), ..Default::default() };
    let service = ServiceSpec {
        cluster_ip: Some("None".to_owned()),
        publish_not_ready_addresses: Some(true),
        selector: Some(selector(connect)),
        ports: Some(vec![port]),
        ..Default::default()
    };
    let rolling_update = partition.map(|partition| RollingUpdateStatefulSetStrategy {
        partition: Some(partition),
        max_unavailable: None,
    });
    let set = StatefulSetSpec {
        service_name: Some(connect.object_name()),
        replicas: Some(connect.spec.replicas),
        pod_management_policy: Some("Parallel".to_owned()),
        // A roll stops at a worker that does not become ready, and leaves time for each rebalance.
        update_strategy: Some(StatefulSetUpdateStrategy {
            type_: Some("RollingUpdate".to_owned()),
            rolling_update,
        }),
        min_ready_seconds: Some(5),
        selector: label_selector(selector(connect)),
        ..Default::default()
    };
    let set = manifest(&StatefulSet { metadata: metadata(), spec: Some(set), status: None });
    let objects = [
        network_policy(metadata(), selector(connect), vec![rule]),
        manifest(&Service { metadata: metadata(), spec: Some(service), status: None }),
        disruption_budget(metadata(), selector(connect), "AlwaysAllow"),
        template.into_workload(set),
    ];
    objects.map(|object| owned(connect, object))
}

pub(super) fn pod_template(connect: &Connect, inputs: &Inputs<'_>) -> PodTemplate {
    let mut template =
        Template { log_level: None, ..connect.spec.template.clone().unwrap_or_default() };
    let mut mounts = vec![
        mount("klamm-worker", SETTINGS_DIR),
        mount("klamm-values", VALUES_DIR),
        mount("klamm-plugins", PLUGINS_DIR),
        mount("klamm-tmp", "/tmp"),
    ];
    let (mut copiers, mut plugin_volumes) = (Vec::new(), Vec::new());
    for plugin in &connect.spec.plugins {
        if let Some(image) = &plugin.image {
            copiers.push(plugin_copier(plugin, image, &template));
        } else if let Some((volume, mount)) = plugin_volume(plugin) {
            plugin_volumes.push(volume);
            mounts.push(mount);
        }
    }
    // The plugins' volumes are in free form, like the template's.
    template.volumes = [plugin_volumes, template.volumes].concat();
    let mut spec = PodSpec {
        affinity: Some(pod::anti_affinity(selector(connect))),
        init_containers: non_empty(copiers),
        containers: vec![Container { volume_mounts: Some(mounts), ..worker(inputs, &template) }],
        volumes: Some(vec![
            settings_volume(connect, inputs.revision),
            pod::secret_volume("klamm-values", pod::secret_source(&values_secret_name(connect))),
            pod::empty_volume("klamm-plugins", None),
            pod::empty_volume("klamm-tmp", None),
        ]),
        ..pod::restricted_pod(&template, inputs.is_openshift)
    };
    // OpenShift chooses the user, and its runtime adds it to the image's.
    if inputs.revision.has_file(USERS_FILE) && !inputs.is_openshift {
        set_user(&mut spec, &template);
    }
    let annotations = labels([(SETTINGS_ANNOTATION, &inputs.revision.id)]);
    let metadata = pod_metadata(&template, own_labels(connect), annotations);
    let mut pod = PodTemplate::new(metadata, spec, &template);
    if !inputs.revision.files.is_empty() {
        pod.annotate_hash();
    }
    pod
}

fn worker(inputs: &Inputs<'_>, template: &Template) -> Container {
    let probe = |path, period, failures| Some(probe(inputs.revision, path, period, failures));
    Container {
        command: Some(vec!["java".to_owned(), "-XX:MaxRAMPercentage=60".to_owned()]),
        args: Some(java_arguments(KAFKA_HOME, SETTINGS_DIR, inputs.revision)),
        env: Some(vec![pod::field_variable("POD_NAME", "metadata.name")]),
        ports: Some(vec![pod::container_port("rest", REST_PORT)]),
        resources: Some(pod::resources(template, &RESOURCES)),
        startup_probe: probe("/", 2, 300),
        readiness_probe: probe("/health", 3, 5),
        // `/health` fails while a worker waits for the brokers, and restarting it would not help.
        liveness_probe: probe("/", 20, 6),
        ..pod::restricted_container("worker", inputs.image)
    }
}

/// Renders the init container that copies a plugin out of its image.
fn plugin_copier(plugin: &Plugin, image: &str, template: &Template) -> Container {
    let source = format!("{}/.", plugin.path.as_deref().unwrap_or("/plugins"));
    let target = format!("{PLUGINS_DIR}/{}", plugin.name);
    Container {
        command: Some(vec!["cp".to_owned(), "-R".to_owned(), source, target]),
        resources: Some(pod::resources(template, &RESOURCES)),
        volume_mounts: Some(vec![mount("klamm-plugins", PLUGINS_DIR)]),
        ..pod::restricted_container(&format!("plugin-{}", plugin.name), image)
    }
}

/// Renders the volume that the user declared for a plugin, and its mount.
fn plugin_volume(plugin: &Plugin) -> Option<(Value, VolumeMount)> {
    let name = format!("plugin-{}", plugin.name);
    let mut volume = plugin.volume.clone().filter(Value::is_object)?;
    volume["name"] = name.clone().into();
    let sub_path = plugin.path.as_deref().and_then(|it| non_empty(it.trim_matches('/').to_owned()));
    let mount = pod::read_only_mount(&name, &format!("{PLUGINS_DIR}/{}", plugin.name));
    Some((volume, VolumeMount { sub_path, ..mount }))
}

fn settings_volume(connect: &Connect, revision: &WorkerRevision) -> Volume {
    let item = |file: &String| pod::key_to_path(&WorkerRevision::key(&revision.id, file), file);
    let items = non_empty(revision.files.iter().map(item).collect());
    let source = SecretVolumeSource { items, ..pod::secret_source(&settings_secret_name(connect)) };
    pod::secret_volume("klamm-worker", source)
}

/// An HTTP probe would show the password to everyone who may read pods.
fn probe(revision: &WorkerRevision, path: &str, period: i32, failures: i32) -> Probe {
    let timing = Probe {
        period_seconds: Some(period),
        timeout_seconds: Some(12),
        failure_threshold: Some(failures),
        ..Default::default()
    };
    if !revision.has_file(login::HEADER_FILE) {
        return Probe { http_get: Some(pod::http_get(path, "rest")), ..timing };
    }
    let script = format!(
        "read -r login <{SETTINGS_DIR}/{}; exec 3<>/dev/tcp/127.0.0.1/{REST_PORT} && \
         printf 'GET {path} HTTP/1.0\\r\\nHost: localhost\\r\\nAuthorization: %s\\r\\n\\r\\n' \"$login\" >&3 && \
         read -r _ status _ <&3 && echo \"HTTP status $status\" && [ \"$status\" = 200 ]",
        login::HEADER_FILE
    );
    let command = Some(vec!["bash".to_owned(), "-c".to_owned(), script]);
    Probe { exec: Some(ExecAction { command }), ..timing }
}

/// Runs the workers as the user of Apache's image, and makes that user known in any other image.
fn set_user(spec: &mut PodSpec, template: &Template) {
    let mut contexts = template.security_context.iter().chain(&template.container_security_context);
    if contexts.any(|context| context.get("runAsUser").is_some())
        || template.volume_mounts.iter().any(|mount| mount["mountPath"] == "/etc/passwd")
    {
        return;
    }
    let context = spec.security_context.get_or_insert_default();
    context.run_as_user = Some(USER_ID);
    context.run_as_group = Some(USER_ID);
    context.fs_group = Some(USER_ID);
    let users = VolumeMount {
        sub_path: Some(USERS_FILE.to_owned()),
        ..mount("klamm-worker", "/etc/passwd")
    };
    spec.containers[0].volume_mounts.get_or_insert_default().push(users);
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::render::RENDERED_ANNOTATION;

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

            operator_namespace: "klamm-system",
            is_openshift: false,
        };
        let connect = serde_json::from_value(connect).unwrap();
        let [.., set] = objects(&connect, &inputs, pod_template(&connect, &inputs), None);
        json!(set)
    }

    /// An operator without revisions wrote this hash. Any other would restart its workers at an upgrade.
    #[test]
    fn workers_from_before_revisions_are_rendered_unchanged() {
        assert_eq!(
            stateful_set(&[])["metadata"]["annotations"][RENDERED_ANNOTATION],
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
