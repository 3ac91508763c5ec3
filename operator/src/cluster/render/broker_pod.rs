//! Renders the pod template of brokers and controllers. Performs no I/O.

use crds::cluster::Rack;
use crds::registry::REGISTRY_PORT;
use crds::template::Template;
use k8s_openapi::api::core::v1::{
    ConfigMapVolumeSource, Container, ContainerPort, EnvVar, PodSpec, Probe, SecretVolumeSource,
    TopologySpreadConstraint, Volume,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::core::ObjectMeta;

use super::manifest::{Labels, label_selector};
use super::overrides::{PodTemplate, pull_secrets};
use super::pod::{
    self, DefaultResources, container_port, field_variable, secret_source, secret_volume,
};
use super::settings::{
    BUCKET_CA_DIR, BUCKET_CREDENTIALS_DIR, DATA_DIR, LAYOUT, config_hash, listeners,
};
use super::{
    FORWARD_PORT, HTTP_PORT, INTERNAL_PORT, INTERNAL_TLS_ANNOTATION, MIRROR_VOLUME, NODE_ADDRESS,
    Node, RenderContext, SETTINGS_ANNOTATION, node_addresses,
};
use crate::security::{self, settings::referenced_secrets};

/// The mount path of the properties files.
const CONFIG_DIR: &str = "/etc/klamm";
/// The default of `klamm.mirror.credentials.dir`.
const MIRROR_CREDENTIALS_DIR: &str = "/etc/klamm-mirrors";
/// The number of startup probes, one second apart, that may fail while a broker opens its logs.
const STARTUP_FAILURE_THRESHOLD: i32 = 3600;
/// How many seconds before the end of its grace period a stopping broker gives up waiting for the
/// lease and the restart check.
const SHUTDOWN_MARGIN_SECONDS: i64 = 20;
const RESOURCES: DefaultResources =
    DefaultResources { cpu: "250m", memory: "512Mi", memory_limit: "2Gi" };

/// Renders the template of the pool that `node` is in.
pub(super) fn render(
    ctx: &RenderContext<'_>,
    mut template: Template,
    node: &Node,
    own_labels: Labels,
) -> PodTemplate {
    let cluster = &ctx.cluster.spec;
    let (mut volumes, mut mounts) = (Vec::new(), vec![pod::mount("data", DATA_DIR)]);
    for (volume, path) in config_volumes(ctx) {
        mounts.push(pod::read_only_mount(&volume.name, &path));
        volumes.push(volume);
    }
    if cluster.storage.ephemeral {
        let (size, _) = cluster.storage_of(node.pool.as_deref());
        volumes.push(pod::empty_volume("data", Some(Quantity(size.0.clone()))));
    }
    let mut broker = Container { volume_mounts: Some(mounts), ..container(ctx, &template, node) };
    if node.is_broker() {
        node_addresses::add_to(&mut broker, &mut template, &cluster.listeners);
    }
    let bucket_credentials = cluster.tiered_storage.as_ref().and_then(|it| it.credentials.as_ref());
    let spec = PodSpec {
        containers: vec![broker],
        volumes: Some(volumes),
        affinity: Some(pod::anti_affinity(ctx.selector())),
        topology_spread_constraints: cluster
            .rack
            .as_ref()
            .map(|rack| vec![topology_spread(ctx, rack)]),
        service_account_name: bucket_credentials.and_then(|it| it.service_account_name.clone()),
        image_pull_secrets: pull_secrets(&ctx.inputs.pull_secrets),
        ..pod::restricted_pod(&template, ctx.inputs.is_openshift)
    };
    PodTemplate::new(metadata(ctx, &template, own_labels), spec, &template)
}

fn metadata(ctx: &RenderContext<'_>, template: &Template, own_labels: Labels) -> ObjectMeta {
    let (mut labels, mut annotations) = (template.labels.clone(), template.annotations.clone());
    labels.extend(own_labels);
    annotations.insert(SETTINGS_ANNOTATION.to_owned(), config_hash(ctx));
    if ctx.has_internal_tls() {
        annotations.insert(INTERNAL_TLS_ANNOTATION.to_owned(), "true".to_owned());
    }
    ObjectMeta { labels: Some(labels), annotations: Some(annotations), ..Default::default() }
}

/// Returns each volume besides the data volume, with its mount path: properties files, credentials
/// and certificates.
fn config_volumes(ctx: &RenderContext<'_>) -> Vec<(Volume, String)> {
    let config_map = |name: &str, source: &str, optional| Volume {
        name: name.to_owned(),
        config_map: Some(ConfigMapVolumeSource {
            name: source.to_owned(),
            optional,
            ..Default::default()
        }),
        ..Default::default()
    };
    // Brokers start without what is optional, and report what is missing.
    let optional_secret = |name: &str, secret: &str| {
        secret_volume(name, SecretVolumeSource { optional: Some(true), ..secret_source(secret) })
    };
    let mut volumes = Vec::new();
    let mut add = |volume: Volume, path: &str| volumes.push((volume, path.to_owned()));
    add(config_map("settings", &ctx.name("brokers"), None), CONFIG_DIR);
    if let Some(storage) = &ctx.cluster.spec.tiered_storage {
        if let Some(secret) = storage.credentials.as_ref().and_then(|it| it.secret_name.as_ref()) {
            add(optional_secret("bucket-keys", secret), BUCKET_CREDENTIALS_DIR);
        }
        if let Some(ca) = &storage.ca_config_map {
            add(config_map("bucket-ca", ca, Some(true)), BUCKET_CA_DIR);
        }
    }
    if ctx.inputs.mounts_mirror_credentials {
        let secret = crate::mirror::secret_name(ctx.cluster_name());
        add(optional_secret(MIRROR_VOLUME, &secret), MIRROR_CREDENTIALS_DIR);
    }
    if ctx.has_internal_tls() || ctx.cluster.spec.has_secured_listener() {
        let secret = security::broker_secret_name(ctx.cluster_name());
        add(secret_volume("klamm-tls", secret_source(&secret)), LAYOUT.broker_secret);
    }
    for (index, secret) in referenced_secrets(&ctx.cluster.spec).into_keys().enumerate() {
        let path = format!("{}/{secret}", LAYOUT.referenced_secrets);
        add(secret_volume(&format!("klamm-secret-{index}"), secret_source(secret)), &path);
    }
    volumes
}

/// Spreads brokers evenly across racks, as far as the scheduler can.
fn topology_spread(ctx: &RenderContext<'_>, rack: &Rack) -> TopologySpreadConstraint {
    TopologySpreadConstraint {
        max_skew: 1,
        topology_key: rack.topology_key.label().to_owned(),
        when_unsatisfiable: "ScheduleAnyway".to_owned(),
        label_selector: Some(label_selector(ctx.selector())),
        ..Default::default()
    }
}

fn container(ctx: &RenderContext<'_>, template: &Template, node: &Node) -> Container {
    let probe = |path: &str, period: i32, failures: i32| Probe {
        http_get: Some(pod::http_get(path, "http")),
        period_seconds: Some(period),
        timeout_seconds: Some(5),
        failure_threshold: Some(failures),
        ..Default::default()
    };
    let grace = template.termination_grace_period_seconds;
    let wait_ms = (grace - SHUTDOWN_MARGIN_SECONDS).max(grace / 2) * 1000;
    let config = format!("{CONFIG_DIR}/$(POD_NAME).properties");
    let wait = format!("klamm.stop.wait.ms={wait_ms}");
    let args = ["broker", "--config", &config, "--set", &wait, "--log-format", "json"];
    Container {
        args: Some(args.map(str::to_owned).into()),
        env: Some(environment(ctx)),
        ports: Some(ports(ctx, node)),
        resources: Some(pod::resources(template, &RESOURCES)),
        startup_probe: Some(probe("/startupz", 1, STARTUP_FAILURE_THRESHOLD)),
        liveness_probe: Some(probe("/livez", 10, 6)),
        readiness_probe: Some(probe("/readyz", 2, 2)),
        ..pod::restricted_container("broker", ctx.image())
    }
}

/// Renders the environment variables for values that only the pod knows.
fn environment(ctx: &RenderContext<'_>) -> Vec<EnvVar> {
    let mut variables = vec![
        field_variable("POD_NAME", "metadata.name"),
        field_variable(NODE_ADDRESS, "status.hostIP"),
    ];
    if let Some(rack) = &ctx.cluster.spec.rack {
        // Sets `broker.rack`. It is empty if Kubernetes does not copy the topology label to the
        // pod.
        let label = format!("metadata.labels['{}']", rack.topology_key.label());
        variables.push(field_variable("KLAMM_BROKER_RACK", &label));
    }
    variables
}

fn ports(ctx: &RenderContext<'_>, node: &Node) -> Vec<ContainerPort> {
    let mut ports = vec![container_port("internal", INTERNAL_PORT)];
    if node.is_broker() {
        ports.extend(listeners(ctx).iter().map(|it| container_port(&it.name, it.port)));
        ports.push(container_port("forward", FORWARD_PORT));
        if ctx.cluster.spec.schema_registry.is_some() {
            ports.push(container_port("schema-registry", REGISTRY_PORT));
        }
    }
    ports.push(container_port("http", HTTP_PORT));
    ports
}
