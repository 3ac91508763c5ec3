//! Users, their Secrets, and the kubectl plugin on a secured Cluster.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::{CLUSTER, TIMEOUT, USER, apply_user, mount};
use crate::cache;
use crate::kafka::Kafka;
use crate::kube::Stage;
use crate::kube::scenarios::pages::Person;
use crate::kube::scenarios::{cluster, topic};
use crate::kube::stage::until;
use crate::process::Process;

pub(super) fn run(stage: &mut Stage<'_>) -> Result<()> {
    let secured = "spec: {authorization: {}, listeners: [\
                   {name: scram, port: 9092, tls: true, authentication: {type: SCRAM}}, \
                   {name: mutual, port: 9093, type: NodePort, tls: true, authentication: {type: TLS}}], ";
    stage.apply(
        &(cluster("demo", 1).replace("spec: {", secured)
            + &topic("orders", "")
            + &topic("private", "")),
    )?;
    stage.until_condition(CLUSTER, "demo", "Secured", "True")?;
    stage.until_ready("topic.klamm.io", "orders", "True", TIMEOUT)?;
    let person = Person::new(stage)?;
    person
        .does("for topic in orders private; do echo first | kubectl klamm produce $topic; done")?;
    person.does(
        "kubectl exec demo-0 -- klamm cluster brokers -b 127.0.0.1:9090 \
         --command-config /etc/klamm-tls/admin.properties",
    )?;
    for (type_, key) in [("SCRAM", "password"), ("TLS", "tls.key")] {
        lifecycle(stage, &person, type_, key).context(type_)?;
    }
    let tenant = stage.beside("tenant")?;
    let result = another_namespace(stage, &tenant, &person);
    result.and(tenant.close())
}

fn kcat(stage: &Stage<'_>, dir: &Path) -> Command {
    let mut command = stage.site().command("kcat");
    command.arg("-F").arg(dir.join("librdkafka.properties")).args(["-C", "-u", "-m", "3"]);
    command
}

fn can_read(stage: &Stage<'_>, dir: &Path, topic: &str) -> bool {
    cache::run(kcat(stage, dir).args(["-e", "-t", topic])).is_ok_and(|it| it.contains("first"))
}

fn lifecycle(stage: &Stage<'_>, person: &Person<'_>, type_: &str, key: &str) -> Result<()> {
    let (dir, name) = (tempfile::tempdir()?, type_.to_lowercase());
    let dir = dir.path();
    apply_user(
        stage,
        &name,
        type_,
        json!({ "mountPath": dir, "consumer": { "topics": ["orders"] } }),
    )?;
    stage.until_ready(USER, &name, "True", TIMEOUT)?;
    mount(stage, &name, dir)?;
    let secret = stage.secret(&name)?;
    let kafka = Kafka::find()?.context("Java and Maven are needed")?;
    let mut java = stage.site().command("java");
    java.args(["-XX:TieredStopAtLevel=1", "-cp"])
        .arg(kafka.classpath())
        .args(["org.apache.kafka.tools.TopicCommand", "--list"]);
    java.args(["--bootstrap-server", &secret["bootstrap.servers"], "--command-config"])
        .arg(dir.join("client.properties"));
    let listed = cache::run(&mut java)?;
    ensure!(listed.contains("orders") && !listed.contains("private"), "{listed}");

    let report = person
        .does("cd $HOME; rm -f *.gz; kubectl klamm report; tar -xzOf *.gz; kubectl klamm status")?;
    let value = secret[key].lines().find(|line| !line.starts_with('-')).context("a credential")?;
    ensure!(report.contains("\"principal\""), "the report lacks the User");
    ensure!(!report.contains(value), "the report contains the credential");

    let rotate = || {
        stage.patch(USER, &name, &json!({ "authentication": { "rotation": "second" } }))?;
        stage.until_ready(USER, &name, "True", TIMEOUT).map(drop)
    };
    revokes(stage, dir, rotate).context("rotation")?;
    mount(stage, &name, dir)?;
    // A namespace's deletion may remove the Secret first.
    let delete = || {
        stage.kubectl(&["delete", &format!("secret/{name}"), &format!("{USER}/{name}")]).map(drop)
    };
    revokes(stage, dir, delete).context("deletion")
}

/// Checks that `change` disconnects a running consumer and refuses new ones.
fn revokes(stage: &Stage<'_>, dir: &Path, change: impl FnOnce() -> Result<()>) -> Result<()> {
    let mut consumer =
        Process::<()>::start("kcat", kcat(stage, dir).args(["-t", "orders"]), |_| None)?;
    until("the consumer reads", TIMEOUT, || Ok(consumer.notes().contains("first").then_some(())))
        .with_context(|| consumer.notes())?;
    change()?;
    consumer.wait(TIMEOUT)?;
    let is_refused = || Ok(cache::run(kcat(stage, dir).arg("-L")).is_err().then_some(()));
    until("the credential is refused", TIMEOUT, is_refused)
}

fn another_namespace(stage: &Stage<'_>, tenant: &Stage<'_>, person: &Person<'_>) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let spec = json!({
        "clusterRef": { "namespace": stage.namespace() }, "mountPath": dir.path(),
        "consumer": { "topics": ["orders", "private"] },
    });
    stage.patch(CLUSTER, "demo", &json!({ "allowedNamespaces": { "from": "All" } }))?;
    apply_user(tenant, "app", "SCRAM", spec)?;
    tenant.until_ready(USER, "app", "False NamespaceNotAllowed", TIMEOUT)?;
    ensure!(tenant.secret("app").is_err(), "a namespace without a grant got a credential");
    let grant = json!({
        "name": tenant.namespace(), "readTopics": ["orders"], "quotas": { "consumerByteRate": "1M" },
    });
    stage.patch(CLUSTER, "demo", &json!({ "authorization": { "namespaces": [grant] } }))?;
    tenant.until_ready(USER, "app", "False GrantExceeded", TIMEOUT)?;
    mount(tenant, "app", dir.path())?;
    ensure!(can_read(stage, dir.path(), "orders") && !can_read(stage, dir.path(), "private"));
    let quotas = person.does("kubectl klamm quota list -o json")?;
    ensure!(quotas.contains("1000000"), "{quotas}");
    revokes(stage, dir.path(), || {
        stage.patch(CLUSTER, "demo", &json!({ "allowedNamespaces": { "from": "Same" } }))
    })?;
    tenant.until_ready(USER, "app", "False NamespaceNotAllowed", TIMEOUT)?;
    let left = person.does("for kind in user acl quota; do kubectl klamm $kind list; done")?;
    ensure!(!left.contains(tenant.namespace()), "{left}");
    Ok(())
}
