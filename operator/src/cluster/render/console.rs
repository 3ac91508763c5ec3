//! Renders the web console: a Deployment, its Service and its NetworkPolicy. Performs no I/O.
//!
//! The pods get no key, password or service account token. They lack the Cluster's label, so nothing
//! takes them for brokers.

use crds::cluster::PoolRoles;
use crds::console::{CONSOLE_PORT, Console};
use crds::listener::Listener;
use crds::template::Template;
use k8s_openapi::api::apps::v1::{Deployment, DeploymentSpec};
use k8s_openapi::api::core::v1::{
    Container, PodSpec, Probe, ProjectedVolumeSource, SecretProjection, ServicePort, ServiceSpec,
    Volume, VolumeProjection,
};
use kube::core::{DynamicObject, ObjectMeta};
use serde_json::json;

use super::manifest::{IngressRule, Labels, label_selector, labels, manifest, network_policy};
use super::overrides::{PodTemplate, pod_metadata};
use super::pod::{self, DefaultResources};
use super::{RenderContext, SETTINGS_ANNOTATION, fnv, services};
use crate::security;

/// The label on the console's pods that names their Cluster.
pub(crate) const CONSOLE_LABEL: &str = "klamm.io/console";
const FILES_DIR: &str = "/etc/klamm-console";
const RESOURCES: DefaultResources =
    DefaultResources { cpu: "50m", memory: "64Mi", memory_limit: "512Mi" };

pub(super) fn selector(ctx: &RenderContext<'_>) -> Labels {
    labels([(CONSOLE_LABEL, ctx.cluster_name())])
}

pub(super) fn render(ctx: &RenderContext<'_>) -> Vec<DynamicObject> {
    let spec = &ctx.cluster.spec;
    let Some((console, listener)) = spec.console.as_ref().zip(spec.console_listener()) else {
        return Vec::new();
    };
    let mut labels = ctx.labels();
    labels.insert("app.kubernetes.io/component".to_owned(), "console".to_owned());
    let metadata = ObjectMeta { labels: Some(labels), ..ctx.metadata(&ctx.name("console")) };
    let mut objects = Vec::new();
    if ctx.has_network_policy() {
        // Whoever reaches the console can use its listener.
        let peers = listener.network_policy_peers.clone();
        let rule = IngressRule { ports: vec![CONSOLE_PORT.into()], peers };
        objects.push(network_policy(metadata.clone(), selector(ctx), vec![rule]));
    }
    let port = services::port("console", CONSOLE_PORT.into());
    let service = ServiceSpec {
        selector: Some(selector(ctx)),
        // A browser's login is known only to the pod that took it.
        session_affinity: Some("ClientIP".to_owned()),
        ports: Some(vec![ServicePort { protocol: None, app_protocol: None, ..port }]),
        ..Default::default()
    };
    objects.push(services::service(metadata.clone(), service));
    let deployment = DeploymentSpec {
        replicas: Some(if spec.hibernated { 0 } else { console.replicas.unwrap_or(1) }),
        selector: label_selector(selector(ctx)),
        ..Default::default()
    };
    let deployment = manifest(&Deployment { metadata, spec: Some(deployment), status: None });
    objects.push(pod_template(ctx, console, &listener).into_workload(deployment));
    objects
}

/// A key of a Secret that the console reads: the flag that names the file, the Secret and the key.
type File = (&'static str, String, &'static str);

fn files(ctx: &RenderContext<'_>, console: &Console, listener: &Listener) -> Vec<File> {
    let ca = match &listener.certificate_secret_name {
        Some(name) => ("tls-ca", name.clone(), "ca.crt"),
        None => (
            "tls-ca",
            security::broker_secret_name(ctx.cluster_name()),
            security::settings::CLUSTER_CAS,
        ),
    };
    let mut files = Vec::from_iter(listener.tls.then_some(ca));
    if let Some(oidc) = &console.oidc {
        let issuer_ca = listener
            .authentication
            .as_ref()
            .and_then(|it| it.oauth.as_ref()?.ca_secret_name.clone());
        files.extend(issuer_ca.map(|name| ("oidc-ca", name, "ca.crt")));
        files.extend(
            oidc.client_secret_name
                .clone()
                .map(|name| ("oidc-client-secret-file", name, "clientSecret")),
        );
    }
    files
}

fn arguments(
    ctx: &RenderContext<'_>,
    console: &Console,
    listener: &Listener,
    files: &[File],
) -> Vec<String> {
    let (name, namespace) = (ctx.name("console"), ctx.namespace());
    let mut flags = vec![
        ("listen", format!("0.0.0.0:{CONSOLE_PORT}")),
        ("bootstrap", services::bootstrap(ctx, listener)),
        ("log-format", "json".to_owned()),
        ("allow-host", name.clone()),
    ];
    flags.extend(
        ["", ".svc", ".svc.cluster.local"]
            .map(|suffix| ("allow-host", format!("{name}.{namespace}{suffix}"))),
    );
    flags.extend(console.url.clone().map(|it| ("url", it)));
    flags.extend(console.allowed_origins.iter().map(|it| ("allow-origin", it.clone())));
    flags.extend(console.trusted_proxies.iter().map(|it| ("trusted-proxy", it.clone())));
    flags.extend(files.iter().map(|(flag, ..)| (*flag, format!("{FILES_DIR}/{flag}"))));
    let issuer =
        listener.authentication.as_ref().and_then(|it| Some(it.oauth.as_ref()?.issuer.clone()));
    if let Some((oidc, issuer)) = console.oidc.as_ref().zip(issuer) {
        flags.extend([("oidc-issuer", issuer), ("oidc-client-id", oidc.client_id.clone())]);
        flags.extend(oidc.scope.clone().map(|it| ("oidc-scope", it)));
    }
    let flags = flags.into_iter().map(|(flag, value)| format!("--{flag}={value}"));
    ["console".to_owned()]
        .into_iter()
        .chain(flags)
        .chain(console.read_only.then(|| "--read-only".to_owned()))
        .chain(console.keys_as_written.then(|| "--keys-as-written".to_owned()))
        .chain(console.decimals_as_bytes.then(|| "--decimals-as-bytes".to_owned()))
        .collect()
}

/// Completes the console's template with what it needs to run where the brokers do. Their variables, volumes,
/// ServiceAccount and annotations can carry credentials, and their labels can attract their traffic, so those are left.
fn effective_template(ctx: &RenderContext<'_>, console: &Console) -> Template {
    let spec = &ctx.cluster.spec;
    let first_pool = spec.node_pools.iter().find(|pool| pool.roles != PoolRoles::Controller);
    let brokers = first_pool.and_then(|pool| pool.template.as_ref()).or(spec.template.as_ref());
    let brokers = brokers.cloned().unwrap_or_default();
    let mut own = console.template.clone().unwrap_or_default();
    if own.node_selector.is_empty() && own.affinity.is_none() && own.tolerations.is_empty() {
        own.node_selector = brokers.node_selector;
        own.tolerations = brokers.tolerations;
        // The brokers' rules for avoiding each other would keep the console off all of their nodes.
        let node_affinity = brokers.affinity.as_ref().and_then(|it| it.get("nodeAffinity"));
        own.affinity = node_affinity.map(|rules| json!({ "nodeAffinity": rules }));
    }
    let shared = spec.template.clone().unwrap_or_default();
    for inherited in
        [&brokers.image_pull_secrets, &shared.image_pull_secrets, &ctx.inputs.pull_secrets]
    {
        if own.image_pull_secrets.is_empty() {
            own.image_pull_secrets.clone_from(inherited);
        }
    }
    Template {
        priority_class_name: own.priority_class_name.or(brokers.priority_class_name),
        image_pull_policy: own.image_pull_policy.or(brokers.image_pull_policy),
        security_context: own.security_context.or(brokers.security_context),
        container_security_context: own
            .container_security_context
            .or(brokers.container_security_context),
        ..own
    }
}

fn pod_template(ctx: &RenderContext<'_>, console: &Console, listener: &Listener) -> PodTemplate {
    let files = files(ctx, console, listener);
    let template = effective_template(ctx, console);
    let probe = |period: i32| Probe {
        http_get: Some(pod::http_get("/healthz", "console")),
        period_seconds: Some(period),
        timeout_seconds: Some(5),
        ..Default::default()
    };
    let cluster = format!("{}/{}", ctx.namespace(), ctx.cluster_name());
    let container = Container {
        args: Some(arguments(ctx, console, listener, &files)),
        env: Some(vec![pod::variable("CONSOLE_CLUSTER_NAME", &cluster)]),
        ports: Some(vec![pod::container_port("console", CONSOLE_PORT)]),
        resources: Some(pod::resources(&template, &RESOURCES)),
        readiness_probe: Some(probe(2)),
        liveness_probe: Some(probe(20)),
        volume_mounts: (!files.is_empty()).then(|| vec![pod::read_only_mount("files", FILES_DIR)]),
        ..pod::restricted_container("console", ctx.image())
    };
    let spec = PodSpec {
        containers: vec![container],
        volumes: (!files.is_empty()).then(|| vec![files_volume(&files)]),
        ..pod::restricted_pod(&template, ctx.inputs.is_openshift)
    };
    // The console reads the CAs when it starts, so new ones replace its pods.
    let mut hash = fnv::Fnv::default();
    if listener.tls
        && let Some(tls) = &ctx.inputs.tls
    {
        hash.write(tls.trusted_cluster_cas().as_bytes());
    }
    let annotations = labels([(SETTINGS_ANNOTATION, &hash.to_string())]);
    let own_labels = labels([
        ("app.kubernetes.io/name", "klamm"),
        ("app.kubernetes.io/component", "console"),
        ("app.kubernetes.io/managed-by", "klamm"),
        (CONSOLE_LABEL, ctx.cluster_name()),
    ]);
    PodTemplate::new(pod_metadata(&template, own_labels, annotations), spec, &template)
}

fn files_volume(files: &[File]) -> Volume {
    let source = |(flag, name, key): &File| {
        let items = Some(vec![pod::key_to_path(key, flag)]);
        let secret = SecretProjection { name: name.clone(), items, optional: None };
        VolumeProjection { secret: Some(secret), ..Default::default() }
    };
    let sources = Some(files.iter().map(source).collect());
    let projected = Some(ProjectedVolumeSource { sources, default_mode: None });
    Volume { name: "files".to_owned(), projected, ..Default::default() }
}
