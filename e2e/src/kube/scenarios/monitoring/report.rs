//! Plants secrets where users tend to put them, and checks that `kubectl klamm report` omits them
//! but keeps the useful data.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;

use super::super::runbooks::KubectlSession;
use super::super::{klamm, topic};
use crate::kube::TestContext;
use crate::kube::workload::TOPIC;
use crate::s3::OWNER;

/// The prefix of every planted secret. The suffix names its location.
const SECRET_MARKER: &str = "hunter2";
/// Files of the report, each with text that proves that the report covered a place with a secret.
const EXPECTED_CONTENT: [(&str, &str); 8] = [
    ("kubernetes/klamm.json", "example.com/database"),
    ("kubernetes/klamm.json", "sasl.jaas.config"),
    ("kubernetes/pods.json", "example.com/vault"),
    ("kubernetes/pods.json", "UPSTREAM"),
    ("kubernetes/events.txt", "backup.example.com"),
    ("facts.json", "shop?token="),
    ("logs/demo-0/broker.log", "INFO"),
    ("metrics/demo-0.txt", "klamm_log_bytes"),
];

pub(super) fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    super::prepare(ctx)?;
    plant_secrets(ctx)?;
    let session = KubectlSession::new(ctx)?;
    session.run("cd && kubectl klamm report --to r.tar.gz && mkdir r && tar -xzf r.tar.gz -C r --strip-components=1")?;
    for (file, expected) in EXPECTED_CONTENT {
        ensure!(
            session.run(&format!("cat ~/r/{file}"))?.contains(expected),
            "{file} lacks {expected}"
        );
    }
    let (_, key) = OWNER;
    // The base64 form, as stored in a Secret.
    let encoded =
        ctx.kubectl(&["get", "secret", "store", "-o=jsonpath={.data.AWS_SECRET_ACCESS_KEY}"])?;
    let contents = session.run("cd ~/r && grep -ra ''")?;
    let has_secret =
        |line: &&str| [SECRET_MARKER, key, &encoded].iter().any(|secret| line.contains(secret));
    let leaks: Vec<&str> = contents.lines().filter(has_secret).collect();
    ensure!(leaks.is_empty(), "the report has secrets: {leaks:#?}");
    Ok(())
}

fn plant_secrets(ctx: &TestContext<'_>) -> Result<()> {
    for command_line in [
        format!("create secret generic mine --from-literal=plain={SECRET_MARKER}-secret"),
        format!("create configmap mine --from-literal=plain={SECRET_MARKER}-configmap"),
        "label secret/mine configmap/mine klamm.io/cluster=demo".to_owned(),
        format!("annotate cluster.klamm.io demo example.com/database={SECRET_MARKER}-cluster"),
        format!("annotate pod demo-0 example.com/vault={SECRET_MARKER}-pod"),
        format!("annotate service demo-bootstrap example.com/balancer={SECRET_MARKER}-service"),
        format!("annotate pvc data-demo-0 example.com/cipher={SECRET_MARKER}-volume"),
        format!(
            "debug demo-0 --profile=restricted --image=klamm:debug --env=UPSTREAM={SECRET_MARKER}-variable -- \
             /usr/bin/klamm --password {SECRET_MARKER}-argument"
        ),
    ] {
        ctx.kubectl(&command_line.split(' ').collect::<Vec<_>>())?;
    }
    // A client setting on a Topic. Its rejection appears in the status, an Event and the log.
    ctx.apply(&topic(
        "mistaken",
        &format!("config: {{sasl.jaas.config: {SECRET_MARKER}-setting}}"),
    ))?;
    ctx.wait_for_ready("topic.klamm.io", "mistaken", "False", Duration::from_secs(30))?;
    let event = json!({
        "apiVersion": "v1", "kind": "Event", "metadata": { "name": "backup" }, "type": "Warning", "reason": "Failed",
        "involvedObject": { "kind": "Pod", "name": "demo-0", "namespace": ctx.namespace() },
        "message": format!("https://me:{SECRET_MARKER}-address@backup.example.com refuses Bearer {SECRET_MARKER}-token"),
    });
    ctx.apply(&event.to_string())?;
    let records = tempfile::NamedTempFile::new()?;
    std::fs::write(records.path(), format!("{SECRET_MARKER}-record\n"))?;
    klamm(ctx, &["produce", TOPIC, "--file", &records.path().display().to_string()])?;
    klamm(
        ctx,
        &[
            "consume",
            TOPIC,
            "--exit-at-end",
            "--group",
            &format!("shop?token={SECRET_MARKER}-group"),
        ],
    )
    .map(drop)
}
