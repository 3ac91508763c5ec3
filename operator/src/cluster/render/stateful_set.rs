//! Renders the StatefulSets, with their pod and volume claim templates. Performs no I/O.
//!
//! A StatefulSet only creates pods (`docs/internals/operator.md`). It never restarts them
//! (`OnDelete`), starts them in parallel, and always retains their volumes.

use std::collections::BTreeMap;

use crds::cluster::{PoolRoles, Rack};
use crds::registry::REGISTRY_PORT;
use crds::template::Template;
use serde_json::{Value, json};

use super::settings::{
    BUCKET_CA_DIR, BUCKET_CREDENTIALS_DIR, DATA_DIR, LAYOUT, config_hash, listeners,
};
use super::{
    CLUSTER_ID_LABEL, DECLARED_IMAGE_ANNOTATION, FORWARD_PORT, HIBERNATED_ANNOTATION, HTTP_PORT,
    INTERNAL_PORT, INTERNAL_TLS_ANNOTATION, NODE_ADDRESS, Node, POOL_ANNOTATION, POOL_LABEL,
    PULL_SECRETS_ANNOTATION, RenderContext, SETTINGS_ANNOTATION, merge, overrides,
};
use crate::security::{self, settings::referenced_secrets};

/// The image's user ID, which belongs to no account on the Kubernetes nodes.
const USER_ID: i64 = 65_532;
/// The mount path of the properties files.
const CONFIG_DIR: &str = "/etc/klamm";
/// The default of `klamm.mirror.credentials.dir`. Leaving it unset keeps older images working.
const MIRROR_CREDENTIALS_DIR: &str = "/etc/klamm-mirrors";
/// The number of startup probes, one second apart, that may fail while a broker opens its logs.
const STARTUP_FAILURE_THRESHOLD: i32 = 3600;
/// How many seconds before the end of its grace period a stopping broker gives up waiting for the
/// lease and the restart check.
const SHUTDOWN_MARGIN_SECONDS: i64 = 20;

pub(super) fn render(ctx: &RenderContext<'_>) -> Vec<Value> {
    let mut sets: BTreeMap<String, Vec<&Node>> = BTreeMap::new();
    for node in &ctx.nodes {
        sets.entry(node.stateful_set(ctx.cluster_name())).or_default().push(node);
    }
    sets.into_iter().map(|(name, nodes)| stateful_set(ctx, &name, &nodes)).collect()
}

fn stateful_set(ctx: &RenderContext<'_>, name: &str, nodes: &[&Node]) -> Value {
    let pool = nodes.first().and_then(|node| node.pool.as_deref());
    let declared = ctx.cluster.spec.node_pools.iter().find(|it| Some(it.name.as_str()) == pool);
    let template =
        declared.and_then(|it| it.template.as_ref()).or(ctx.cluster.spec.template.as_ref());
    let template = template.cloned().unwrap_or_default();
    let roles = nodes.first().map(|node| node.roles).unwrap_or_default();
    let mut selector = ctx.selector();
    if let Some(pool) = pool {
        merge(&mut selector, json!({ POOL_LABEL: pool }));
    }
    let claims = if ctx.cluster.spec.storage.ephemeral {
        json!([])
    } else {
        ctx.inputs
            .claim_templates
            .get(name)
            .cloned()
            .unwrap_or_else(|| json!([claim_template(ctx, &selector)]))
    };
    let mut annotations = json!({});
    if !ctx.inputs.pull_secrets.is_empty() {
        annotations[PULL_SECRETS_ANNOTATION] = json!(ctx.inputs.pull_secrets.join(","));
    }
    if let Some(image) = &ctx.cluster.spec.image {
        annotations[DECLARED_IMAGE_ANNOTATION] = json!(image);
    }
    if let Some(pool) = declared {
        annotations[POOL_ANNOTATION] = json!(json!(pool).to_string());
    }
    if ctx.cluster.spec.hibernated {
        annotations[HIBERNATED_ANNOTATION] = json!(nodes.len().to_string());
    }
    let body = json!({
        "metadata": { "annotations": annotations },
        "spec": {
            "serviceName": ctx.name("brokers"),
            "replicas": if ctx.cluster.spec.hibernated { 0 } else { nodes.len() },
            "ordinals": { "start": nodes.first().map_or(0, |node| node.ordinal) },
            "podManagementPolicy": "Parallel",
            "updateStrategy": { "type": "OnDelete" },
            "persistentVolumeClaimRetentionPolicy": { "whenDeleted": "Retain", "whenScaled": "Retain" },
            "selector": { "matchLabels": selector },
            "template": pod_template(ctx, &template, &selector, roles),
            "volumeClaimTemplates": claims,
        },
    });
    ctx.object("apps/v1", "StatefulSet", name, body)
}

fn claim_template(ctx: &RenderContext<'_>, selector: &Value) -> Value {
    let (size, class) = ctx.cluster.spec.storage_of(selector[POOL_LABEL].as_str());
    let mut labels = ctx.labels();
    merge(&mut labels, selector.clone());
    merge(&mut labels, json!({ CLUSTER_ID_LABEL: ctx.inputs.cluster_id }));
    let mut claim = json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": { "name": "data", "labels": labels },
        "spec": {
            "accessModes": ["ReadWriteOnce"],
            "resources": { "requests": { "storage": size.0 } },
        },
    });
    merge(&mut claim["metadata"], overrides::claim_metadata(&ctx.cluster.spec));
    if let Some(class) = class {
        claim["spec"]["storageClassName"] = json!(class);
    }
    claim
}

fn pod_template(
    ctx: &RenderContext<'_>,
    template: &Template,
    selector: &Value,
    roles: PoolRoles,
) -> Value {
    let mut labels = json!(template.labels);
    merge(&mut labels, ctx.labels());
    merge(&mut labels, selector.clone());
    let mut annotations = json!(template.annotations);
    merge(&mut annotations, json!({ SETTINGS_ANNOTATION: config_hash(ctx) }));
    if ctx.has_internal_tls() {
        annotations[INTERNAL_TLS_ANNOTATION] = json!("true");
    }
    let mut spec = json!({
        "automountServiceAccountToken": false,
        "enableServiceLinks": false,
        "terminationGracePeriodSeconds": template.termination_grace_period_seconds,
        "securityContext": security_context(ctx.inputs.is_openshift),
        "affinity": template.affinity.clone().unwrap_or_else(|| anti_affinity(ctx)),
        "containers": [container(ctx, template, roles)],
        "volumes": volumes(ctx),
    });
    let mut add = |key: &str, value: Value| spec[key] = value;
    if !template.node_selector.is_empty() {
        add("nodeSelector", json!(template.node_selector));
    }
    if !template.tolerations.is_empty() {
        add("tolerations", json!(template.tolerations));
    }
    if !template.topology_spread_constraints.is_empty() {
        add("topologySpreadConstraints", json!(template.topology_spread_constraints));
    } else if let Some(rack) = &ctx.cluster.spec.rack {
        add("topologySpreadConstraints", json!([topology_spread(ctx, rack)]));
    }
    let storage = ctx.cluster.spec.tiered_storage.as_ref();
    let service_account =
        storage.and_then(|it| it.credentials.as_ref()?.service_account_name.as_ref());
    if let Some(account) = service_account {
        add("serviceAccountName", json!(account));
    }
    if let Some(class) = &template.priority_class_name {
        add("priorityClassName", json!(class));
    }
    if let Some(names) = [&template.image_pull_secrets, &ctx.inputs.pull_secrets]
        .into_iter()
        .find(|it| !it.is_empty())
    {
        add("imagePullSecrets", names.iter().map(|name| json!({ "name": name })).collect());
    }
    if ctx.cluster.spec.storage.ephemeral {
        let (size, _) = ctx.cluster.spec.storage_of(selector[POOL_LABEL].as_str());
        overrides::append(
            &mut spec,
            "volumes",
            &[json!({ "name": "data", "emptyDir": { "sizeLimit": size } })],
        );
    }
    overrides::apply(&mut spec, template);
    let mut pod =
        json!({ "metadata": { "labels": labels, "annotations": annotations }, "spec": spec });
    if roles != PoolRoles::Controller {
        super::node_addresses::add_to(&mut pod, &ctx.cluster.spec.listeners);
    }
    pod
}

/// Renders the pod's security context. OpenShift assigns user and group IDs per namespace, and
/// rejects pods that request others.
pub(crate) fn security_context(is_openshift: bool) -> Value {
    let mut context = json!({
        "runAsNonRoot": true,
        "fsGroupChangePolicy": "OnRootMismatch",
        "seccompProfile": { "type": "RuntimeDefault" },
    });
    if !is_openshift {
        for key in ["runAsUser", "runAsGroup", "fsGroup"] {
            context[key] = json!(USER_ID);
        }
    }
    context
}

/// Returns the name, mount path and source of each volume besides the data volume: properties
/// files, bucket credentials and certificates.
fn config_volumes(ctx: &RenderContext<'_>) -> Vec<(String, String, Value)> {
    let settings = json!({ "configMap": { "name": ctx.name("brokers") } });
    let mut sources = vec![("settings", CONFIG_DIR, settings)];
    if let Some(storage) = &ctx.cluster.spec.tiered_storage {
        let credentials = storage.credentials.as_ref().and_then(|it| it.secret_name.as_ref());
        // These are optional: brokers start without them and report what is missing.
        let credentials =
            credentials.map(|name| json!({ "secret": { "secretName": name, "optional": true } }));
        sources.extend(credentials.map(|it| ("bucket-keys", BUCKET_CREDENTIALS_DIR, it)));
        let ca = storage.ca_config_map.as_ref();
        let ca = ca.map(|name| json!({ "configMap": { "name": name, "optional": true } }));
        sources.extend(ca.map(|it| ("bucket-ca", BUCKET_CA_DIR, it)));
    }
    if ctx.inputs.mounts_mirror_credentials {
        let name = crate::mirror::secret_name(ctx.cluster_name());
        let source = json!({ "secret": { "secretName": name, "optional": true } });
        sources.push((super::MIRROR_VOLUME, MIRROR_CREDENTIALS_DIR, source));
    }
    let secret = |name: &str| json!({ "secret": { "secretName": name } });
    if ctx.has_internal_tls() || ctx.cluster.spec.has_secured_listener() {
        sources.push((
            "klamm-tls",
            LAYOUT.broker_secret,
            secret(&security::broker_secret_name(ctx.cluster_name())),
        ));
    }
    let referenced =
        referenced_secrets(&ctx.cluster.spec).into_keys().enumerate().map(|(index, name)| {
            (
                format!("klamm-secret-{index}"),
                format!("{}/{name}", LAYOUT.referenced_secrets),
                secret(name),
            )
        });
    sources
        .into_iter()
        .map(|(name, path, source)| (name.to_owned(), path.to_owned(), source))
        .chain(referenced)
        .collect()
}

fn volumes(ctx: &RenderContext<'_>) -> Value {
    let volume = |(name, _, mut source): (String, String, Value)| {
        source["name"] = json!(name);
        source
    };
    config_volumes(ctx).into_iter().map(volume).collect()
}

fn mounts(ctx: &RenderContext<'_>) -> Value {
    let mount = |(name, path, _)| json!({ "name": name, "mountPath": path, "readOnly": true });
    let data = json!({ "name": "data", "mountPath": DATA_DIR });
    [data].into_iter().chain(config_volumes(ctx).into_iter().map(mount)).collect()
}

/// Spreads brokers evenly across racks, as far as the scheduler can.
fn topology_spread(ctx: &RenderContext<'_>, rack: &Rack) -> Value {
    json!({
        "maxSkew": 1,
        "topologyKey": rack.topology_key.label(),
        "whenUnsatisfiable": "ScheduleAnyway",
        "labelSelector": { "matchLabels": ctx.selector() },
    })
}

/// Renders the environment variables for values that only the pod knows.
fn environment(ctx: &RenderContext<'_>) -> Value {
    let field = |name: &str, path: &str| json!({ "name": name, "valueFrom": { "fieldRef": { "fieldPath": path } } });
    let mut variables =
        vec![field("POD_NAME", "metadata.name"), field(NODE_ADDRESS, "status.hostIP")];
    if let Some(rack) = &ctx.cluster.spec.rack {
        // Sets `broker.rack`. It is empty if Kubernetes does not copy the topology label to the
        // pod.
        let label = format!("metadata.labels['{}']", rack.topology_key.label());
        variables.push(field("KLAMM_BROKER_RACK", &label));
    }
    json!(variables)
}

/// Prefers separate Kubernetes nodes, because brokers on one node fail together. This is not
/// required, so that pods can always be scheduled.
fn anti_affinity(ctx: &RenderContext<'_>) -> Value {
    json!({
        "podAntiAffinity": {
            "preferredDuringSchedulingIgnoredDuringExecution": [{
                "weight": 100,
                "podAffinityTerm": {
                    "labelSelector": { "matchLabels": ctx.selector() },
                    "topologyKey": "kubernetes.io/hostname",
                },
            }],
        },
    })
}

fn container(ctx: &RenderContext<'_>, template: &Template, roles: PoolRoles) -> Value {
    let image = ctx.cluster.spec.image.as_ref().unwrap_or(&ctx.inputs.image);
    let mut ports = vec![json!({ "name": "internal", "containerPort": INTERNAL_PORT })];
    if roles != PoolRoles::Controller {
        let declared = listeners(ctx).into_iter();
        ports.extend(declared.map(|it| json!({ "name": it.name, "containerPort": it.port })));
        ports.push(json!({ "name": "forward", "containerPort": FORWARD_PORT }));
        if ctx.cluster.spec.schema_registry.is_some() {
            ports.push(json!({ "name": "schema-registry", "containerPort": REGISTRY_PORT }));
        }
    }
    ports.push(json!({ "name": "http", "containerPort": HTTP_PORT }));
    let probe = |path: &str, period: i32, failures: i32| {
        json!({
            "httpGet": { "path": path, "port": "http" },
            "periodSeconds": period,
            "timeoutSeconds": 5,
            "failureThreshold": failures,
        })
    };
    let grace = template.termination_grace_period_seconds;
    let wait_ms = (grace - SHUTDOWN_MARGIN_SECONDS).max(grace / 2) * 1000;
    json!({
        "name": "broker",
        "image": image,
        "args": [
            "broker",
            "--config", format!("{CONFIG_DIR}/$(POD_NAME).properties"),
            "--set", format!("klamm.stop.wait.ms={wait_ms}"),
            "--log-format", "json",
        ],
        "env": environment(ctx),
        "ports": ports,
        "resources": resources(template),
        "startupProbe": probe("/startupz", 1, STARTUP_FAILURE_THRESHOLD),
        "livenessProbe": probe("/livez", 10, 6),
        "readinessProbe": probe("/readyz", 2, 2),
        "securityContext": container_security_context(),
        "volumeMounts": mounts(ctx),
        "terminationMessagePolicy": "FallbackToLogsOnError",
    })
}

pub(crate) fn container_security_context() -> Value {
    json!({ "allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true, "capabilities": { "drop": ["ALL"] } })
}

fn resources(template: &Template) -> Value {
    match &template.resources {
        Some(declared) => {
            let mut resources = json!({});
            if !declared.requests.is_empty() {
                resources["requests"] = json!(declared.requests);
            }
            if !declared.limits.is_empty() {
                resources["limits"] = json!(declared.limits);
            }
            resources
        }
        // No CPU limit: throttling a leader slows down its partitions.
        None => json!({
            "requests": { "cpu": "250m", "memory": "512Mi" },
            "limits": { "memory": "2Gi" },
        }),
    }
}
