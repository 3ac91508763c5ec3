//! Renders the web console: a Deployment, its Service and its NetworkPolicy. Performs no I/O.
//!
//! The pods get no key, password or service account token. They lack the Cluster's label, so nothing
//! takes them for brokers.

use crds::cluster::PoolRoles;
use crds::console::{CONSOLE_PORT, Console};
use crds::listener::Listener;
use crds::template::Template;
use serde_json::{Value, json};

use super::stateful_set::{container_security_context, security_context};
use super::{RenderContext, SETTINGS_ANNOTATION, fnv, merge, overrides, services};
use crate::security;

/// The label on the console's pods that names their Cluster.
pub(crate) const CONSOLE_LABEL: &str = "klamm.io/console";
const FILES_DIR: &str = "/etc/klamm-console";

pub(super) fn selector(ctx: &RenderContext<'_>) -> Value {
    json!({ CONSOLE_LABEL: ctx.cluster_name() })
}

pub(super) fn render(ctx: &RenderContext<'_>) -> Vec<Value> {
    let spec = &ctx.cluster.spec;
    let Some((console, listener)) = spec.console.as_ref().zip(spec.console_listener()) else {
        return Vec::new();
    };
    let object = |api_version, kind, spec: Value| {
        let metadata = json!({ "labels": { "app.kubernetes.io/component": "console" } });
        ctx.object(
            api_version,
            kind,
            &ctx.name("console"),
            json!({ "metadata": metadata, "spec": spec }),
        )
    };
    let mut objects = Vec::new();
    if spec.network_policy.as_ref().is_none_or(|it| it.enabled != Some(false)) {
        // Whoever reaches the console can use its listener.
        let mut rule = json!({ "ports": [{ "protocol": "TCP", "port": CONSOLE_PORT }] });
        if !listener.network_policy_peers.is_empty() {
            rule["from"] = json!(listener.network_policy_peers);
        }
        let policy = json!({ "podSelector": { "matchLabels": selector(ctx) }, "policyTypes": ["Ingress"], "ingress": [rule] });
        objects.push(object("networking.k8s.io/v1", "NetworkPolicy", policy));
    }
    // A browser's login is known only to the pod that took it.
    let ports = json!([{ "name": "console", "port": CONSOLE_PORT, "targetPort": "console" }]);
    objects.push(object(
        "v1",
        "Service",
        json!({ "selector": selector(ctx), "sessionAffinity": "ClientIP", "ports": ports }),
    ));
    let deployment = json!({
        "replicas": if spec.hibernated { 0 } else { console.replicas.unwrap_or(1) },
        "selector": { "matchLabels": selector(ctx) },
        "template": pod_template(ctx, console, &listener),
    });
    objects.push(object("apps/v1", "Deployment", deployment));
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

fn pod_template(ctx: &RenderContext<'_>, console: &Console, listener: &Listener) -> Value {
    let files = files(ctx, console, listener);
    let template = effective_template(ctx, console);
    let probe = |period: i32| json!({ "httpGet": { "path": "/healthz", "port": "console" }, "periodSeconds": period, "timeoutSeconds": 5 });
    let mut spec = json!({
        "automountServiceAccountToken": false,
        "enableServiceLinks": false,
        "terminationGracePeriodSeconds": template.termination_grace_period_seconds,
        "securityContext": security_context(ctx.inputs.is_openshift),
        "containers": [{
            "name": "console",
            "image": ctx.cluster.spec.image.as_ref().unwrap_or(&ctx.inputs.image),
            "args": arguments(ctx, console, listener, &files),
            // An older image would refuse the flag.
            "env": [{ "name": "CONSOLE_CLUSTER_NAME", "value": format!("{}/{}", ctx.namespace(), ctx.cluster_name()) }],
            "ports": [{ "name": "console", "containerPort": CONSOLE_PORT }],
            "resources": { "requests": { "cpu": "50m", "memory": "64Mi" }, "limits": { "memory": "512Mi" } },
            "readinessProbe": probe(2),
            "livenessProbe": probe(20),
            "securityContext": container_security_context(),
            "terminationMessagePolicy": "FallbackToLogsOnError",
        }],
    });
    if !files.is_empty() {
        let source = |(flag, name, key): &File| json!({ "secret": { "name": name, "items": [{ "key": key, "path": flag }] } });
        spec["volumes"] = json!([{ "name": "files", "projected": { "sources": files.iter().map(source).collect::<Value>() } }]);
        spec["containers"][0]["volumeMounts"] =
            json!([{ "name": "files", "mountPath": FILES_DIR, "readOnly": true }]);
    }
    if let Some(resources) = &template.resources {
        spec["containers"][0]["resources"] = json!(resources);
    }
    overrides::apply_with_placement(&mut spec, &template);
    // The console reads the CAs when it starts, so new ones replace its pods.
    let mut hash = fnv::Fnv::default();
    ctx.inputs
        .tls
        .iter()
        .filter(|_| listener.tls)
        .for_each(|it| hash.write(it.trusted_cluster_cas().as_bytes()));
    let labels = json!({
        "app.kubernetes.io/name": "klamm",
        "app.kubernetes.io/component": "console",
        "app.kubernetes.io/managed-by": "klamm",
        CONSOLE_LABEL: ctx.cluster_name(),
    });
    let mut metadata = overrides::pod_metadata(&template);
    merge(
        &mut metadata,
        json!({ "labels": labels, "annotations": { SETTINGS_ANNOTATION: hash.to_string() } }),
    );
    json!({ "metadata": metadata, "spec": spec })
}
