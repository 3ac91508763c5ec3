//! A tenant tries every name field of every kind on another tenant's objects.

use anyhow::{Context, Result, bail, ensure};
use crds::Kind;
use crds::names::{EACH, FIELDS, NameField, Target};
use serde_json::{Value, json};

use super::TIMEOUT;
use crate::kube::TestContext;
use crate::kube::context::{condition, wait_until};
use crate::kube::scenarios::{cluster_with, klamm_internal};

/// Each name is a topic that accepts dead letters, a group and, with `-value`, a subject. Only the
/// first has Kubernetes resources.
const VICTIMS: [&str; 2] = ["dlq.a.declared", "dlq.a.undeclared"];
const TENANT: &str = "tenant-b";

pub(super) fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    let (owner, intruder) = (ctx.sibling("a")?, ctx.sibling("b")?);
    let result = attempt_all(ctx, &owner, &intruder);
    let count = result.and_then(|count| intruder.close().and(owner.close()).map(|()| count))?;
    ctx.record("attempts", count as f64);
    Ok(())
}

fn attempt_all(
    ctx: &TestContext<'_>,
    owner: &TestContext<'_>,
    intruder: &TestContext<'_>,
) -> Result<usize> {
    set_up(ctx, owner, intruder)?;
    let before = observe(ctx)?;
    intruder.kubectl(&["create", "rolebinding", TENANT, "--clusterrole=edit", "--user", TENANT])?;
    let mut items = Vec::new();
    // A Connect needs Java to become ready. The tests of `klamm up` check its names.
    let fields: Vec<_> = FIELDS.iter().filter(|it| it.kind != Kind::Connect).collect();
    for (index, field) in fields.iter().enumerate() {
        // The control case shows that the name alone causes the rejection.
        let control = format!("dlq.b.{index}");
        for (variant, name) in
            [("declared", VICTIMS[0]), ("undeclared", VICTIMS[1]), ("control", &control)]
        {
            let suffix = if field.target == Target::Subject { "-value" } else { "" };
            let mut spec = destructive_spec(field)?;
            set(&mut spec, field.path, &format!("{name}{suffix}"));
            items.push(object(ctx, field.kind, &format!("b.{index}.{variant}"), spec));
        }
    }
    let list = json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string();
    let apply = ["-n", intruder.namespace(), "--as", TENANT, "apply", "-f", "-"];
    ctx.env().kubectl_with_input(&apply, &list)?;

    let settled = wait_until("every resource has a verdict", TIMEOUT, || {
        let resources =
            ctx.env().json(&["-n", intruder.namespace(), "get", "klamm"])?["items"].take();
        let resources: Vec<Value> = serde_json::from_value(resources)?;
        let is_pending = |it: &Value| {
            let reason = condition(it, "Ready")["reason"].as_str();
            reason.is_none_or(|it| ["Syncing", "ClusterNotReady"].contains(&it))
        };
        Ok((!resources.iter().any(is_pending)).then_some(resources))
    })?;
    ensure!(settled.len() == items.len(), "{} resources of {}", settled.len(), items.len());
    for resource in &settled {
        let is_control =
            resource["metadata"]["name"].as_str().is_some_and(|it| it.ends_with("control"));
        let is_rejected = condition(resource, "Ready")["reason"] == "GrantExceeded";
        ensure!(is_rejected != is_control, "{resource:#}");
        let revealed =
            ["topicId", "partitions", "state", "lag", "lastReset", "id", "compatibility"];
        ensure!(
            is_control || revealed.iter().all(|it| resource["status"][it].is_null()),
            "{resource:#}"
        );
    }
    let acls = klamm_internal(ctx, &["acl", "list"])?;
    ensure!(acls.contains("dlq.b.") && !acls.contains("dlq.a."), "{acls}");
    ensure!(observe(ctx)? == before, "applying changed {before:#?} to {:#?}", observe(ctx)?);
    intruder.kubectl(&["--as", TENANT, "delete", "klt,klg,kls,klu", "--all", "--timeout=90s"])?;
    ensure!(observe(ctx)? == before, "deleting changed {before:#?} to {:#?}", observe(ctx)?);
    owner.kubectl(&["wait", "--for=condition=Ready", "klamm", "--all", "--timeout=10s"])?;
    Ok(fields.len() * VICTIMS.len())
}

fn object(ctx: &TestContext<'_>, kind: Kind, name: &str, mut spec: Value) -> Value {
    spec["clusterRef"] = json!({ "name": "demo", "namespace": ctx.namespace() });
    json!({ "apiVersion": crds::API_VERSION, "kind": kind.as_str(), "metadata": { "name": name }, "spec": spec })
}

fn set_up(
    ctx: &TestContext<'_>,
    owner: &TestContext<'_>,
    intruder: &TestContext<'_>,
) -> Result<()> {
    let fields = format!(
        "schemaRegistry: {{}}, allowedNamespaces: {{from: All}}, \
         listeners: [{{name: client, port: 9092, authentication: {{type: SCRAM}}}}], \
         authorization: {{namespaces: [{{name: {}, resources: [dlq.a.*]}}, \
         {{name: {}, resources: [b.*, dlq.b.*]}}]}}",
        owner.namespace(),
        intruder.namespace()
    );
    ctx.apply(&cluster_with(1, &fields))?;
    ctx.wait_for_ready("cluster.klamm.io", "demo", "True Available", TIMEOUT)?;
    let (schema, records) = (tempfile::NamedTempFile::new()?, tempfile::NamedTempFile::new()?);
    std::fs::write(&schema, "\"long\"")?;
    std::fs::write(&records, "first\nsecond\n")?;
    for name in VICTIMS {
        for command in [
            format!("topic create {name} -p 1 -c errors.deadletterqueue.group.enable=true"),
            format!("produce {name} --file {}", records.path().display()),
            format!("consume {name} -g {name} -c 1"),
            format!("schema register {name}-value {} --type avro", schema.path().display()),
        ] {
            klamm_internal(ctx, &command.split(' ').collect::<Vec<_>>())?;
        }
    }
    let subject = format!("{}-value", VICTIMS[0]);
    for (kind, spec) in [
        (Kind::Topic, json!({})),
        (Kind::ConsumerGroup, json!({})),
        (Kind::Schema, json!({ "subject": subject, "schema": "\"long\"" })),
    ] {
        owner.apply(&object(ctx, kind, VICTIMS[0], spec).to_string())?;
    }
    owner.kubectl(&["wait", "--for=condition=Ready", "klamm", "--all", "--timeout=60s"]).map(drop)
}

/// Returns all state of the owner's objects that a resource could change.
fn observe(ctx: &TestContext<'_>) -> Result<Vec<String>> {
    let commands = VICTIMS.into_iter().flat_map(|name| {
        [
            format!("topic describe {name} -o json"),
            format!("consume {name} -e"),
            format!("group describe {name} -o json"),
            format!("schema list {name}-value -o json"),
        ]
    });
    commands.map(|it| klamm_internal(ctx, &it.split(' ').collect::<Vec<_>>()).context(it)).collect()
}

/// A spec that changes its object as much as the kind can, and deletes it with the resource.
fn destructive_spec(field: &NameField) -> Result<Value> {
    Ok(match (field.kind, field.path[0]) {
        (Kind::Topic, _) => json!({ "partitions": 2, "configPolicy": "Strict" }),
        (Kind::ConsumerGroup, "queue") => json!({ "deletionPolicy": "DeleteGroup" }),
        (Kind::ConsumerGroup, _) => json!({
            "deletionPolicy": "DeleteGroup",
            "reset": {
                "token": "t", "to": { "position": "Latest" }, "mustExist": false,
                "topics": [{ "name": "b.own" }],
            },
        }),
        (Kind::Schema, first) => json!({
            "schema": "\"string\"", "compatibility": "None", "deletionPolicy": "SoftDelete",
            "references": if first == "references" { json!([{ "name": "other" }]) } else { json!([]) },
        }),
        (Kind::User, _) => json!({
            "authentication": { "type": "SCRAM" },
            "producer": { "topics": ["b.own"] },
            "consumer": { "topics": ["b.own"] },
            "acls": [{ "resource": "Topic", "name": "b.own", "operations": ["All"] }],
        }),
        (Kind::Cluster, _) => bail!("a Cluster names nothing in another cluster"),
        (Kind::Connect | Kind::Connector, _) => bail!("a Connect acts with the ACLs of its User"),
        (Kind::Mirror, _) => bail!("a Mirror has patterns, which the brokers limit to the grant"),
    })
}

/// Sets the field at `path`. In a list, sets the field of the first item.
fn set(value: &mut Value, path: &[&str], name: &str) {
    match path {
        [] => *value = json!(name),
        [EACH, rest @ ..] => {
            if !value.is_array() {
                *value = json!([null]);
            }
            set(&mut value[0], rest, name);
        }
        [key, rest @ ..] => set(&mut value[key], rest, name),
    }
}
