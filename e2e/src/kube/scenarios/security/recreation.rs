//! Credentials across the deletion and recreation of a Cluster whose volumes and client CA stay.

use std::collections::BTreeMap;
use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::json;

use super::{CLUSTER, TIMEOUT, USER, apply_user};
use crate::cache;
use crate::kube::TestContext;
use crate::kube::context::wait_until;
use crate::kube::scenarios::{cluster_with, topic};

type Secret = BTreeMap<String, String>;

pub(super) fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    create_ca(ctx, "brokers-ca")?;
    create_ca(ctx, "users-ca")?;
    let cluster = cluster_with(
        1,
        "authorization: {}, schemaRegistry: {}, \
         security: {clusterCA: {secretName: brokers-ca}, clientCA: {secretName: users-ca}}, \
         listeners: [{name: mutual, port: 9092, tls: true, authentication: {type: TLS}}, \
         {name: scram, port: 9093, tls: true, authentication: {type: SCRAM}}]",
    );
    ctx.apply(&(cluster.clone() + &topic("orders", "partitions: 1")))?;
    let users = [("rotated", "TLS"), ("gone-tls", "TLS"), ("gone-scram", "SCRAM")];
    for (name, type_) in users {
        apply_user(ctx, name, type_, json!({ "consumer": { "topics": ["orders"] } }))?;
    }
    let mut revoked = Vec::new();
    for (name, _) in users {
        ctx.wait_for_ready(USER, name, "True", TIMEOUT)?;
        let secret = ctx.secret(name)?;
        wait_for_access(ctx, &secret)?;
        revoked.push(secret);
    }
    ctx.patch(USER, "rotated", &json!({ "authentication": { "rotation": "second" } }))?;
    ctx.wait_for_ready(USER, "rotated", "True", TIMEOUT)?;
    let current = ctx.secret("rotated")?;
    check_secret_template(ctx, "rotated")?;

    ctx.kubectl(&["delete", CLUSTER, "demo", "--cascade=foreground", "--timeout=90s"])?;
    ctx.kubectl(&["wait", "--for=delete", "pod/demo-0", "secret/demo-client-ca", "--timeout=90s"])?;
    ctx.kubectl(&["delete", USER, "gone-tls", "gone-scram", "--timeout=30s"])?;
    ctx.apply(&cluster)?;
    ctx.wait_for_ready(CLUSTER, "demo", "True Available", TIMEOUT)?;
    wait_for_access(ctx, &current)?;
    for secret in &revoked {
        ensure!(!can_read(ctx, secret)?, "{} is back in", secret["username"]);
    }
    Ok(())
}

fn create_ca(ctx: &TestContext<'_>, name: &str) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let request = "req -x509 -newkey rsa:2048 -nodes -keyout key -out cert -days 90 -subj";
    let mut openssl = Command::new("openssl");
    cache::run(openssl.args(request.split(' ')).arg(format!("/CN={name}")).current_dir(&dir))?;
    let [cert, key] = ["cert", "key"].map(|it| format!("--{it}={}", dir.path().join(it).display()));
    ctx.kubectl(&["create", "secret", "tls", name, &cert, &key]).map(drop)
}

fn can_read(ctx: &TestContext<'_>, secret: &Secret) -> Result<bool> {
    let settings = tempfile::NamedTempFile::new()?;
    std::fs::write(&settings, &secret["client.properties"])?;
    let mut consume = ctx.klamm()?;
    consume.args(["consume", "orders", "-e", "--timeout", "3s", "--command-config"]);
    Ok(cache::run(consume.arg(settings.path())).is_ok())
}

fn wait_for_access(ctx: &TestContext<'_>, secret: &Secret) -> Result<()> {
    wait_until(&format!("{} can read", secret["username"]), TIMEOUT, || {
        Ok(can_read(ctx, secret)?.then_some(()))
    })
}

fn check_secret_template(ctx: &TestContext<'_>, user: &str) -> Result<()> {
    let url = format!("https://demo-bootstrap.{}.svc:8081", ctx.namespace());
    ensure!(ctx.secret(user)?.get("schema.registry.url") == Some(&url), "no registry URL");
    for (kind, name, secret) in [(USER, user, user), (CLUSTER, "demo", "demo-broker-tls")] {
        let metadata = || ctx.get("secret", secret).map(|mut it| it["metadata"].take());
        let template = json!({ "labels": { "team": "a" }, "annotations": { "replicate": "yes" } });
        ctx.patch(kind, name, &json!({ "secretTemplate": template }))?;
        wait_until("the template is applied", TIMEOUT, || {
            let actual = metadata()?;
            Ok((actual["labels"]["team"] == "a" && actual["annotations"]["replicate"] == "yes")
                .then_some(()))
        })?;
        ctx.kubectl(&["label", "secret", secret, "foreign=kept"])?;
        ctx.patch(kind, name, &json!({ "secretTemplate": null }))?;
        wait_until("the template is removed", TIMEOUT, || {
            Ok(metadata()?["labels"]["team"].is_null().then_some(()))
        })?;
        let actual = metadata()?;
        ensure!(
            actual["labels"]["foreign"] == "kept" && actual["annotations"]["replicate"].is_null(),
            "{actual}"
        );
    }
    Ok(())
}
