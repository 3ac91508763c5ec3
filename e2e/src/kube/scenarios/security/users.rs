//! Users, their Secrets, and the kubectl plugin on a secured Cluster.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::{CLUSTER, TIMEOUT, USER, apply_user, mount};
use crate::cache;
use crate::kafka::Kafka;
use crate::kube::TestContext;
use crate::kube::context::wait_until;
use crate::kube::scenarios::runbooks::KubectlSession;
use crate::kube::scenarios::{cluster, topic};
use crate::process::Process;

pub(super) fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    let secured = "spec: {authorization: {}, listeners: [\
                   {name: scram, port: 9092, tls: true, authentication: {type: SCRAM}}, \
                   {name: mutual, port: 9093, type: NodePort, tls: true, authentication: {type: TLS}}], ";
    ctx.apply(
        &(cluster("demo", 1).replace("spec: {", secured)
            + &topic("orders", "")
            + &topic("private", "")),
    )?;
    ctx.wait_for_condition(CLUSTER, "demo", "Secured", "True")?;
    ctx.wait_for_ready("topic.klamm.io", "orders", "True", TIMEOUT)?;
    let session = KubectlSession::new(ctx)?;
    session
        .run("for topic in orders private; do echo first | kubectl klamm produce $topic; done")?;
    session.run(
        "kubectl exec demo-0 -- klamm cluster brokers -b 127.0.0.1:9090 \
         --command-config /etc/klamm-tls/admin.properties",
    )?;
    for (type_, key) in [("SCRAM", "password"), ("TLS", "tls.key")] {
        lifecycle(ctx, &session, type_, key).context(type_)?;
    }
    let tenant = ctx.sibling("tenant")?;
    let result = another_namespace(ctx, &tenant, &session);
    result.and(tenant.close())
}

fn kcat(ctx: &TestContext<'_>, dir: &Path) -> Command {
    let mut command = ctx.env().command("kcat");
    command.arg("-F").arg(dir.join("librdkafka.properties")).args(["-C", "-u", "-m", "3"]);
    command
}

fn can_read(ctx: &TestContext<'_>, dir: &Path, topic: &str) -> bool {
    cache::run(kcat(ctx, dir).args(["-e", "-t", topic])).is_ok_and(|it| it.contains("first"))
}

fn lifecycle(
    ctx: &TestContext<'_>,
    session: &KubectlSession<'_>,
    type_: &str,
    key: &str,
) -> Result<()> {
    let (dir, name) = (tempfile::tempdir()?, type_.to_lowercase());
    let dir = dir.path();
    apply_user(
        ctx,
        &name,
        type_,
        json!({ "mountPath": dir, "consumer": { "topics": ["orders"] } }),
    )?;
    ctx.wait_for_ready(USER, &name, "True", TIMEOUT)?;
    mount(ctx, &name, dir)?;
    let secret = ctx.secret(&name)?;
    let kafka = Kafka::find()?.context("Java and Maven are needed")?;
    let mut java = ctx.env().command("java");
    java.args(["-XX:TieredStopAtLevel=1", "-cp"])
        .arg(kafka.classpath())
        .args(["org.apache.kafka.tools.TopicCommand", "--list"]);
    java.args(["--bootstrap-server", &secret["bootstrap.servers"], "--command-config"])
        .arg(dir.join("client.properties"));
    let listed = cache::run(&mut java)?;
    ensure!(listed.contains("orders") && !listed.contains("private"), "{listed}");

    let report = session
        .run("cd $HOME; rm -f *.gz; kubectl klamm report; tar -xzOf *.gz; kubectl klamm status")?;
    let value = secret[key].lines().find(|line| !line.starts_with('-')).context("a credential")?;
    ensure!(report.contains("\"principal\""), "the report lacks the User");
    ensure!(!report.contains(value), "the report contains the credential");

    let rotate = || {
        ctx.patch(USER, &name, &json!({ "authentication": { "rotation": "second" } }))?;
        ctx.wait_for_ready(USER, &name, "True", TIMEOUT).map(drop)
    };
    check_revocation(ctx, dir, rotate).context("rotation")?;
    mount(ctx, &name, dir)?;
    // A namespace's deletion may remove the Secret first.
    let delete =
        || ctx.kubectl(&["delete", &format!("secret/{name}"), &format!("{USER}/{name}")]).map(drop);
    check_revocation(ctx, dir, delete).context("deletion")
}

/// Checks that `change` disconnects a running consumer and refuses new ones.
fn check_revocation(
    ctx: &TestContext<'_>,
    dir: &Path,
    change: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let mut consumer =
        Process::<()>::start("kcat", kcat(ctx, dir).args(["-t", "orders"]), |_| None)?;
    wait_until("the consumer reads", TIMEOUT, || {
        Ok(consumer.recent_output().contains("first").then_some(()))
    })
    .with_context(|| consumer.recent_output())?;
    change()?;
    consumer.wait(TIMEOUT)?;
    let is_rejected = || Ok(cache::run(kcat(ctx, dir).arg("-L")).is_err().then_some(()));
    wait_until("the credential is refused", TIMEOUT, is_rejected)
}

fn another_namespace(
    ctx: &TestContext<'_>,
    tenant: &TestContext<'_>,
    session: &KubectlSession<'_>,
) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let spec = json!({
        "clusterRef": { "namespace": ctx.namespace() }, "mountPath": dir.path(),
        "consumer": { "topics": ["orders", "private"] },
    });
    ctx.patch(CLUSTER, "demo", &json!({ "allowedNamespaces": { "from": "All" } }))?;
    apply_user(tenant, "app", "SCRAM", spec)?;
    tenant.wait_for_ready(USER, "app", "False NamespaceNotAllowed", TIMEOUT)?;
    ensure!(tenant.secret("app").is_err(), "a namespace without a grant got a credential");
    let grant = json!({
        "name": tenant.namespace(), "readTopics": ["orders"], "quotas": { "consumerByteRate": "1M" },
    });
    ctx.patch(CLUSTER, "demo", &json!({ "authorization": { "namespaces": [grant] } }))?;
    tenant.wait_for_ready(USER, "app", "False GrantExceeded", TIMEOUT)?;
    mount(tenant, "app", dir.path())?;
    ensure!(can_read(ctx, dir.path(), "orders") && !can_read(ctx, dir.path(), "private"));
    let quotas = session.run("kubectl klamm quota list -o json")?;
    ensure!(quotas.contains("1000000"), "{quotas}");
    check_revocation(ctx, dir.path(), || {
        ctx.patch(CLUSTER, "demo", &json!({ "allowedNamespaces": { "from": "Same" } }))
    })?;
    tenant.wait_for_ready(USER, "app", "False NamespaceNotAllowed", TIMEOUT)?;
    let leftovers = session.run("for kind in user acl quota; do kubectl klamm $kind list; done")?;
    ensure!(!leftovers.contains(tenant.namespace()), "{leftovers}");
    Ok(())
}
