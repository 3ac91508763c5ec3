//! The procedure of `docs/operations/kubernetes-security.md`, starting from the released version.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{CLUSTER, TIMEOUT, USER, apply_user, mount};
use crate::history::HistoryClient;
use crate::kube::TestContext;
use crate::kube::context::wait_until;
use crate::kube::scenarios::rolls::wait_until_rolled;
use crate::kube::scenarios::runbooks::KubectlSession;
use crate::kube::scenarios::upgrades::upgrade_operator;
use crate::kube::scenarios::{cluster_with, klamm_internal, topic, wait_until_healthy};
use crate::kube::workload::{self, Workload};

const TOPIC: &str = "secured";

pub(super) fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    workload::prepare_with(ctx, &cluster_with(3, "security: {internal: Plaintext}"))?;
    let mutual =
        json!({ "name": "mutual", "port": 9093, "tls": true, "authentication": { "type": "TLS" } });
    let scram = json!({ "name": "scram", "port": 9094, "tls": true, "authentication": { "type": "SCRAM" } });
    let load = Workload::start(ctx)?;
    let released = ctx.pod_uids("demo")?;
    let image = upgrade_operator(ctx)?;
    ctx.wait_for_condition(
        CLUSTER,
        "demo",
        "Secured",
        "unauthenticated listeners: client, internal",
    )?;
    ensure!(ctx.pod_uids("demo")? == released, "a broker was restarted before its upgrade");
    roll(ctx, &json!({ "security": null, "image": image })).context("upgrading")?;
    KubectlSession::new(ctx)?.run("kubectl klamm cluster finalize")?;

    roll(ctx, &json!({ "listeners": [{ "name": "client", "port": 9092 }, mutual, scram] }))
        .context("enabling TLS")?;
    ensure!(security(ctx)?["internal"] == "MutualTLS", "{}", security(ctx)?);
    ctx.apply(&topic(TOPIC, "partitions: 12, replicas: 3"))?;
    let access = json!({ "producer": { "topics": [TOPIC] }, "consumer": { "topics": [TOPIC], "groups": ["*"] } });
    apply_user(ctx, "app", "TLS", access)?;
    ctx.wait_for_ready(USER, "app", "True", TIMEOUT)?;
    ctx.wait_for_ready("topic.klamm.io", TOPIC, "True", TIMEOUT)?;
    finish(ctx, load, "plaintext")?;

    let dir = tempfile::tempdir()?;
    mount(ctx, "app", dir.path())?;
    let mut prefix = ctx.env().prefix().to_vec();
    prefix.extend(["env".into(), format!("TLS_DIR={}", dir.path().display()).into()]);
    let bootstrap = ctx.secret("app")?["bootstrap.servers"].clone();
    let load =
        Workload::start_with(HistoryClient::new(bootstrap, TOPIC, 12)?.with_prefix(&prefix))?;
    let pods = ctx.pod_uids("demo")?;
    ctx.patch(CLUSTER, "demo", &json!({ "listeners": [mutual, scram], "authorization": {} }))?;
    wait_until_rolled(ctx, &pods).context("enabling authorization")?;
    ctx.wait_for_condition(CLUSTER, "demo", "Secured", "True")?;
    for ca in ["clusterCA", "clientCA"] {
        replace_ca(ctx, ca, dir.path()).context(ca)?;
    }
    wait_until_healthy(ctx, 3)?;
    finish(ctx, load, "tls")?;
    clients_need_credentials(ctx, &image)
}

fn security(ctx: &TestContext<'_>) -> Result<Value> {
    Ok(ctx.get(CLUSTER, "demo")?["status"]["security"].take())
}

fn roll(ctx: &TestContext<'_>, spec: &Value) -> Result<()> {
    let pods = ctx.pod_uids("demo")?;
    ctx.patch(CLUSTER, "demo", spec)?;
    wait_until_rolled(ctx, &pods).map(drop)
}

/// Fails if a send failed or an acknowledged record is missing.
fn finish(ctx: &mut TestContext<'_>, load: Workload, name: &str) -> Result<()> {
    let result = load.finish().with_context(|| format!("the {name} clients"))?;
    ctx.record(&format!("{name}_acked"), result.report.acked as f64);
    ctx.record(&format!("{name}_longest_pause_s"), result.longest_pause.as_secs_f64());
    Ok(())
}

fn replace_ca(ctx: &TestContext<'_>, ca: &str, mounted: &Path) -> Result<()> {
    let containers = || -> Result<Vec<Value>> {
        Ok(ctx
            .pods("demo")?
            .iter()
            .map(|pod| pod["status"]["containerStatuses"][0]["containerID"].clone())
            .collect())
    };
    let (old, running) = (security(ctx)?[ca]["fingerprint"].take(), containers()?);
    ctx.patch(
        CLUSTER,
        "demo",
        &json!({ "security": { ca: { "rotation": "second", "overlap": "8s" } } }),
    )?;
    for phase in ["Trusting", "Reissuing", "Stable"] {
        wait_until(phase, TIMEOUT, || {
            mount(ctx, "app", mounted)?;
            Ok((security(ctx)?[ca]["phase"] == phase).then_some(()))
        })?;
        let leader = ctx.lease_holder()?;
        ctx.kill_operator()?;
        ensure!(security(ctx)?[ca]["phase"] == phase, "the operator was killed after {phase}");
        mount(ctx, "app", mounted)?;
        ctx.wait_for_new_leader(&leader)?;
    }
    let old = old.as_str().context("a fingerprint")?;
    for (pod, _) in ctx.pod_uids("demo")? {
        let path = format!("/api/v1/namespaces/{}/pods/{pod}:9644/proxy/security", ctx.namespace());
        wait_until("the old CA is no longer trusted", TIMEOUT, || {
            Ok((!ctx.api().get(&path)?.to_string().contains(old)).then_some(()))
        })?;
    }
    ensure!(containers()? == running, "a broker was restarted");
    Ok(())
}

/// A pod that has only the public CA certificate can do nothing. One that mounts the User's Secret is the control.
fn clients_need_credentials(ctx: &TestContext<'_>, image: &str) -> Result<()> {
    let tls = "--from-literal=tls=security.protocol=SSL\nssl.ca.location=/etc/klamm-user/ca.crt";
    let ca = format!("--from-literal=ca.crt={}", ctx.secret("app")?["ca.crt"]);
    ctx.kubectl(&[
        "create",
        "secret",
        "generic",
        "anonymous",
        tls,
        &ca,
        "--from-literal=plaintext=",
    ])?;
    for name in ["app", "anonymous"] {
        ctx.apply(&client_pod(name, image).to_string())?;
        ctx.kubectl(&["wait", "--for=condition=Ready", &format!("pod/{name}"), "--timeout=60s"])?;
    }
    let run = |pod: &str, settings: &str, port: u16, command: &str| {
        let line = format!(
            "exec {pod} -- klamm {command} --timeout 2s --command-config /etc/klamm-user/{settings} \
             -b demo-0.demo-brokers.{}.svc:{port}",
            ctx.namespace()
        );
        ctx.kubectl(&line.split(' ').collect::<Vec<_>>())
    };
    let read = format!("consume {TOPIC} --count 1 --exit-at-end");
    let delete = format!("topic delete {TOPIC}");
    run("app", "librdkafka.properties", 9093, &read)?;
    ensure!(run("app", "client.properties", 9090, &read).is_err(), "a User reached port 9090");
    let describe = || klamm_internal(ctx, &["topic", "describe", TOPIC, "-o", "json"]);
    let id =
        || Ok::<_, anyhow::Error>(ctx.get("topic.klamm.io", TOPIC)?["status"]["topicId"].take());
    let before = id()?;
    for port in 9090..=9094 {
        for settings in ["plaintext", "tls"] {
            for command in [&read, &delete] {
                let error = run("anonymous", settings, port, command).err();
                let error =
                    error.with_context(|| format!("{command} worked on {port} with {settings}"))?;
                ensure!(error.to_string().contains("terminated with exit code 1"), "{error}");
            }
        }
    }
    describe()?;
    ensure!(id()? == before, "the topic was deleted");
    Ok(())
}

/// The image has no `sleep`, so an unrelated broker on the loopback interface keeps the pod running.
fn client_pod(secret: &str, image: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": { "name": secret },
        "spec": {
            "securityContext": { "runAsNonRoot": true, "seccompProfile": { "type": "RuntimeDefault" } },
            "containers": [{
                "name": "client", "image": image, "args": ["up", "--data-dir", "/tmp/idle"],
                "volumeMounts": [{ "name": "user", "mountPath": "/etc/klamm-user" }],
                "securityContext": {
                    "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] },
                },
            }],
            "volumes": [{ "name": "user", "secret": { "secretName": secret } }],
        },
    })
}
