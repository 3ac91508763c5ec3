//! Renders the web console: a Deployment, its Service and its NetworkPolicy. Performs no I/O.
//!
//! The pods get no key, password or service account token. They lack the Cluster's label, so nothing
//! takes them for brokers.

use crds::console::{CONSOLE_PORT, Console};
use crds::listener::Listener;
use serde_json::{Value, json};

use super::stateful_set::{container_security_context, security_context};
use super::{RenderContext, SETTINGS_ANNOTATION, fnv, merge, services};
use crate::security;

/// The label on the console's pods that names their Cluster.
const CONSOLE_LABEL: &str = "klamm.io/console";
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

fn pod_template(ctx: &RenderContext<'_>, console: &Console, listener: &Listener) -> Value {
    let (files, brokers) =
        (files(ctx, console, listener), ctx.cluster.spec.template.clone().unwrap_or_default());
    let probe = |period: i32| json!({ "httpGet": { "path": "/healthz", "port": "console" }, "periodSeconds": period, "timeoutSeconds": 5 });
    let mut spec = json!({
        "automountServiceAccountToken": false,
        "enableServiceLinks": false,
        "securityContext": security_context(ctx.inputs.is_openshift),
        "containers": [{
            "name": "console",
            "image": ctx.cluster.spec.image.as_ref().unwrap_or(&ctx.inputs.image),
            "args": arguments(ctx, console, listener, &files),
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
    if let Some(names) = [&brokers.image_pull_secrets, &ctx.inputs.pull_secrets]
        .into_iter()
        .find(|it| !it.is_empty())
    {
        spec["imagePullSecrets"] = names.iter().map(|name| json!({ "name": name })).collect();
    }
    // The console reads the CAs when it starts, so new ones replace its pods.
    let mut hash = fnv::Fnv::default();
    ctx.inputs
        .tls
        .iter()
        .filter(|_| listener.tls)
        .for_each(|it| hash.write(it.trusted_cluster_cas().as_bytes()));
    let mut labels =
        json!({ "app.kubernetes.io/name": "klamm", "app.kubernetes.io/component": "console" });
    merge(&mut labels, selector(ctx));
    json!({ "metadata": { "labels": labels, "annotations": { SETTINGS_ANNOTATION: hash.to_string() } }, "spec": spec })
}
