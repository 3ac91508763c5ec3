//! Scenarios for the operator itself: crashes, pauses, restricted permissions, removal and
//! reinstallation, and deletions without it.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::super::context::{OPERATOR_SELECTOR, wait_until};
use super::super::diagnostics::OPERATOR_NAMESPACE;
use super::super::environment::OPERATOR_RELEASE;
use super::super::{Scenario, TestContext};
use super::{cluster, klamm, topic};
use crate::cache::run;
use crate::process::send_signal;

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        number: 11,
        name: "a namespace can be deleted with the operator running, uninstalled or removed",
        time_limit: Duration::from_secs(400),
        is_smoke: false,
        needs_testbed: false,
        run: namespace_deletion,
    },
    Scenario {
        number: 41,
        name: "a standby operator replaces a killed or paused leader, and the resumed one writes nothing",
        time_limit: Duration::from_secs(240),
        is_smoke: false,
        needs_testbed: true,
        run: leader_failover,
    },
    Scenario {
        number: 43,
        name: "a namespaced operator works, and has no permissions outside its namespace",
        time_limit: Duration::from_secs(180),
        is_smoke: false,
        needs_testbed: false,
        run: namespaced_rbac,
    },
    Scenario {
        number: 46,
        name: "brokers keep running without the operator, and a new operator adopts them without a restart",
        time_limit: Duration::from_secs(180),
        is_smoke: false,
        needs_testbed: false,
        run: reinstall,
    },
    Scenario {
        number: 47,
        name: "protected Clusters, Topics and CRDs cannot be deleted, and a protected Cluster keeps its topics",
        time_limit: Duration::from_secs(120),
        is_smoke: true,
        needs_testbed: false,
        run: deletion_protection,
    },
    Scenario {
        number: 54,
        name: "the operator is installed with kubectl, with Helm over that, and under another release name, without broker restarts",
        time_limit: Duration::from_secs(240),
        is_smoke: false,
        needs_testbed: false,
        run: installation_methods,
    },
];

/// An operator release whose name differs from its chart's.
const OTHER_RELEASE: &str = "events";
const READY_TIMEOUT: Duration = Duration::from_secs(30);
const SHORT_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for another operator to become the leader.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(20);
/// The timeout for deleting a namespace.
const DELETE_TIMEOUT_FLAG: &str = "--timeout=60s";

/// Creates three brokers and a topic, and waits until they are ready.
fn set_up(ctx: &TestContext<'_>) -> Result<()> {
    ctx.apply(&(cluster("demo", 3) + &topic("orders", "partitions: 3, replicas: 3")))?;
    ctx.wait_for_ready("cluster.klamm.io", "demo", "True", READY_TIMEOUT)?;
    ctx.wait_for_ready("topic.klamm.io", "orders", "True", SHORT_TIMEOUT)?;
    Ok(())
}

fn namespace_deletion(ctx: &mut TestContext<'_>) -> Result<()> {
    let env = ctx.env();
    let result = check_namespace_deletion(ctx);
    // Reinstall the operator for later scenarios, even after a failure.
    env.install_operator(&[]).and(result)
}

fn check_namespace_deletion(ctx: &mut TestContext<'_>) -> Result<()> {
    let env = ctx.env();
    let mut measure_deletion = |case: &str, before: &dyn Fn(&str) -> Result<()>| -> Result<()> {
        let sibling = ctx.sibling(case)?;
        set_up(&sibling)?;
        before(sibling.namespace())?;
        let started_at = Instant::now();
        env.kubectl(&["delete", "namespace", sibling.namespace(), DELETE_TIMEOUT_FLAG])?;
        ctx.record(&format!("{case}_s"), started_at.elapsed().as_secs_f64());
        Ok(())
    };
    measure_deletion("running", &|_| Ok(()))?;
    measure_deletion("uninstalled", &|_| env.uninstall_operator())?;
    env.install_operator(&[])?;
    measure_deletion("removed", &|_| {
        let uninstall =
            ["-n", OPERATOR_NAMESPACE, "delete", "deployment", OPERATOR_RELEASE, "--timeout=30s"];
        env.kubectl(&uninstall)?;
        // The documented way to release the finalizers.
        let release = ["operator", "--release", "--namespace", OPERATOR_NAMESPACE];
        run(env.command(crate::server::klamm_binary()?).args(release)).map(drop)
    })
}

/// Waits until a pod other than `before` holds the lease, and returns its name.
fn next_holder(ctx: &TestContext<'_>, before: &str) -> Result<String> {
    wait_until("another operator takes over", FAILOVER_TIMEOUT, || {
        let current = ctx.lease_holder()?;
        Ok((!current.is_empty() && current != before).then_some(current))
    })
}

/// Returns an operator's metrics of API writes, excluding lease renewals.
fn write_counters(ctx: &TestContext<'_>, pod: &str) -> Result<String> {
    let path = format!("/api/v1/namespaces/{OPERATOR_NAMESPACE}/pods/{pod}:9644/proxy/metrics");
    let metrics = ctx.env().kubectl(&["get", "--raw", &path])?;
    let is_write = |line: &&str| {
        let request = line.strip_prefix("klamm_operator_api_requests_total{verb=\"");
        let verbs = ["create", "patch", "delete"];
        request.is_some_and(|it| verbs.iter().any(|verb| it.starts_with(verb)))
    };
    Ok(metrics.lines().filter(is_write).collect::<Vec<_>>().join("\n"))
}

fn leader_failover(ctx: &mut TestContext<'_>) -> Result<()> {
    set_up(ctx)?;
    // The liveness probe would restart the paused operator before it resumes.
    let no_liveness_probe = "{\"spec\":{\"template\":{\"spec\":{\"containers\":[{\"name\":\"operator\",\"livenessProbe\":null}]}}}}";
    let deployment = format!("deployment/{OPERATOR_RELEASE}");
    ctx.env().kubectl(&[
        "-n",
        OPERATOR_NAMESPACE,
        "patch",
        &deployment,
        "-p",
        no_liveness_probe,
    ])?;
    let result = check_leader_failover(ctx);
    // Restore the single operator, even after a failure.
    ctx.scale_operator(1)?;
    ctx.env().install_operator(&[]).and(result)
}

fn check_leader_failover(ctx: &mut TestContext<'_>) -> Result<()> {
    ctx.scale_operator(2)?;
    let first = wait_until("an operator holds the lease", FAILOVER_TIMEOUT, || {
        Ok(Some(ctx.lease_holder()?).filter(|it| !it.is_empty()))
    })?;
    // A killed operator does not release the lease. Delete its pod too, or it would restart with
    // the same identity.
    signal(ctx, &first, "KILL")?;
    let kill = ["-n", OPERATOR_NAMESPACE, "delete", "pod", &first, "--force", "--grace-period=0"];
    ctx.env().kubectl(&kill)?;
    let started_at = Instant::now();
    let second = next_holder(ctx, &first)?;
    ctx.record("after_a_kill_s", started_at.elapsed().as_secs_f64());
    ctx.scale_operator(2)?;
    let before = write_counters(ctx, &second)?;
    signal(ctx, &second, "STOP")?;
    let started_at = Instant::now();
    let third = next_holder(ctx, &second)?;
    ctx.record("after_a_pause_s", started_at.elapsed().as_secs_f64());
    ctx.apply(&topic("meanwhile", "partitions: 1"))?;
    ctx.wait_for_ready("topic.klamm.io", "meanwhile", "True", SHORT_TIMEOUT)?;
    std::thread::sleep(Duration::from_secs(60).saturating_sub(started_at.elapsed()));
    signal(ctx, &second, "CONT")?;
    wait_until("the resumed operator responds", SHORT_TIMEOUT, || {
        Ok(write_counters(ctx, &second).ok())
    })?;
    ctx.apply(&topic("later", "partitions: 1"))?;
    ctx.wait_for_ready("topic.klamm.io", "later", "True", SHORT_TIMEOUT)?;
    std::thread::sleep(SHORT_TIMEOUT);
    let (current, leader) = (write_counters(ctx, &second)?, ctx.lease_holder()?);
    ensure!(current == before, "the paused operator changed\n{before}\nto\n{current}");
    ensure!(leader == third, "the leader is {leader} instead of {third}");
    let paused = ctx.env().json(&["-n", OPERATOR_NAMESPACE, "get", "pod", &second])?;
    let restarts = &paused["status"]["containerStatuses"][0]["restartCount"];
    ensure!(*restarts == 0, "the paused operator was restarted: {restarts}");
    Ok(())
}

fn signal(ctx: &TestContext<'_>, pod: &str, signal: &str) -> Result<()> {
    send_signal(ctx.pid(OPERATOR_NAMESPACE, pod)?, signal)
}

fn namespaced_rbac(ctx: &mut TestContext<'_>) -> Result<()> {
    let env = ctx.env();
    let watch_setting = format!("watchNamespaces={{{}}}", ctx.namespace());
    env.install_operator(&["--set", &watch_setting])?;
    let result = check_namespaced_rbac(ctx);
    // Restore the cluster-wide operator for later scenarios, even after a failure.
    env.install_operator(&[]).and(result)
}

fn check_namespaced_rbac(ctx: &mut TestContext<'_>) -> Result<()> {
    let env = ctx.env();
    let impersonate = format!("--as=system:serviceaccount:{OPERATOR_NAMESPACE}:{OPERATOR_RELEASE}");
    let can = |verb: &str, resource: &str, namespace: &str| {
        let output = env.kubectl(&["auth", "can-i", verb, resource, "-n", namespace, &impersonate]);
        output.is_ok_and(|output| output.trim() == "yes")
    };
    ensure!(
        can("patch", "topics.klamm.io", ctx.namespace()),
        "the operator lacks permissions in its own namespace"
    );
    for (verb, resource) in [
        ("list", "topics.klamm.io"),
        ("get", "pods"),
        ("create", "statefulsets.apps"),
        ("get", "secrets"),
        ("list", "nodes"),
        ("list", "namespaces"),
    ] {
        ensure!(
            !can(verb, resource, "default"),
            "the operator can {verb} {resource} in another namespace"
        );
    }
    let roles = env.json(&["get", "clusterrolebindings", "-l", "app.kubernetes.io/name=klamm"])?;
    let has_no_bindings = roles["items"].as_array().is_some_and(Vec::is_empty);
    ensure!(has_no_bindings, "the operator has cluster-wide permissions: {roles}");
    set_up(ctx)
}

fn reinstall(ctx: &mut TestContext<'_>) -> Result<()> {
    set_up(ctx)?;
    let before = ctx.pod_uids("demo")?;
    let env = ctx.env();
    env.uninstall_operator()?;
    let result = check_without_operator(ctx, &before);
    env.install_operator(&[]).and(result)?;
    ctx.apply(&topic("later", "partitions: 1"))?;
    ctx.wait_for_ready("topic.klamm.io", "later", "True", READY_TIMEOUT)?;
    ctx.wait_for_ready("cluster.klamm.io", "demo", "True", SHORT_TIMEOUT)?;
    let after = ctx.pod_uids("demo")?;
    ensure!(after == before, "brokers were restarted: {before:?}, {after:?}");
    wait_until("the Topic has its finalizer again", SHORT_TIMEOUT, || {
        let orders = ctx.get("topic.klamm.io", "orders")?;
        Ok(orders["metadata"]["finalizers"].as_array().filter(|it| !it.is_empty()).map(drop))
    })
}

fn check_without_operator(ctx: &TestContext<'_>, before: &[(String, String)]) -> Result<()> {
    for kind in ["clusters", "topics", "consumergroups"] {
        ctx.env().kubectl(&["get", "crd", &format!("{kind}.klamm.io")])?;
    }
    let operators =
        ctx.env().json(&["-n", OPERATOR_NAMESPACE, "get", "pods", "-l", OPERATOR_SELECTOR])?;
    ensure!(
        operators["items"].as_array().is_some_and(Vec::is_empty),
        "the operator is still running: {operators}"
    );
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(file.path(), "without an operator\n")?;
    klamm(ctx, &["produce", "orders", "--file", &file.path().display().to_string()])?;
    let read = klamm(ctx, &["consume", "orders", "--exit-at-end"])?;
    ensure!(read == "without an operator\n", "{read:?}");
    let orders = ctx.get("topic.klamm.io", "orders")?;
    let has_finalizer =
        orders["metadata"]["finalizers"].as_array().is_some_and(|it| !it.is_empty());
    ensure!(
        !has_finalizer,
        "the Topic has a finalizer that no operator will remove: {}",
        orders["metadata"]
    );
    let current = ctx.pod_uids("demo")?;
    ensure!(current == before, "brokers were restarted: {before:?}, {current:?}");
    Ok(())
}

fn installation_methods(ctx: &mut TestContext<'_>) -> Result<()> {
    set_up(ctx)?;
    let before = ctx.pod_uids("demo")?;
    let env = ctx.env();
    env.uninstall_operator()?;
    let result = check_installation_methods(ctx, &before);
    // Restore the usual release for later scenarios, even after a failure.
    let uninstall = [
        "uninstall",
        OTHER_RELEASE,
        "--namespace",
        OPERATOR_NAMESPACE,
        "--wait",
        "--ignore-not-found",
    ];
    env.helm(&uninstall)?;
    env.install_operator(&["--take-ownership"]).and(result)
}

fn check_installation_methods(ctx: &TestContext<'_>, before: &[(String, String)]) -> Result<()> {
    let env = ctx.env();
    let check = |name: &str| -> Result<()> {
        ctx.apply(&topic(name, "partitions: 1"))?;
        ctx.wait_for_ready("topic.klamm.io", name, "True", READY_TIMEOUT)?;
        ctx.wait_for_ready("cluster.klamm.io", "demo", "True", SHORT_TIMEOUT)?;
        let current = ctx.pod_uids("demo")?;
        ensure!(current == before, "{name}: brokers were restarted: {before:?}, {current:?}");
        Ok(())
    };
    let manifests = concat!(env!("CARGO_MANIFEST_DIR"), "/../manifests");
    env.kubectl(&["apply", "--server-side", "--force-conflicts", "-k", manifests])?;
    check("by-kubectl").context("installed by kubectl")?;
    env.install_operator(&["--take-ownership"])?;
    check("by-helm").context("installed by Helm over the kubectl installation")?;
    env.uninstall_operator()?;
    let chart = concat!(env!("CARGO_MANIFEST_DIR"), "/../charts/klamm-operator");
    let other = [
        "install",
        OTHER_RELEASE,
        chart,
        "--namespace",
        OPERATOR_NAMESPACE,
        "--wait",
        "--timeout=60s",
    ];
    env.helm(&other)?;
    check("by-another").context("installed by a release of another name")
}

fn deletion_protection(ctx: &mut TestContext<'_>) -> Result<()> {
    let cluster_yaml = |value: bool| {
        let spec = format!("spec: {{deletionProtection: {value}, ");
        cluster("demo", 1).replace("spec: {", &spec)
    };
    let resources =
        cluster_yaml(true) + &topic("orders", "") + &topic("own", "deletionProtection: true");
    ctx.apply(&resources)?;
    ctx.wait_for_ready("topic.klamm.io", "orders", "True", READY_TIMEOUT)?;
    let id = ctx.get("topic.klamm.io", "orders")?["status"]["topicId"].take();
    let delete = ["-n", ctx.namespace(), "delete", "-f", "-", "--timeout=10s"];
    let error = ctx
        .env()
        .kubectl_with_input(&delete, &resources)
        .err()
        .map(|it| it.to_string())
        .unwrap_or_default();
    for resource in ["Cluster demo", "Topic own"] {
        let is_rejected = error.contains(&format!("{resource} is protected from deletion"));
        ensure!(is_rejected, "{resource} was deleted, or nothing was said: {error:?}");
    }
    ctx.kubectl(&["wait", "--for=delete", "topic.klamm.io/orders", "--timeout=20s"])?;
    ctx.apply(&resources)?;
    ctx.wait_for_ready("topic.klamm.io", "orders", "True Adopted", READY_TIMEOUT)?;
    ensure!(
        ctx.get("topic.klamm.io", "orders")?["status"]["topicId"] == id,
        "the topic was replaced"
    );
    ctx.apply(&cluster_yaml(false))?;
    ctx.kubectl(&["delete", "cluster.klamm.io", "demo", "--timeout=30s"])?;
    let result = ctx.env().kubectl(&["delete", "crd", "topics.klamm.io", "--dry-run=server"]);
    let error = result.err().map(|error| format!("{error:#}")).unwrap_or_default();
    ensure!(
        error.contains("klamm.io/deletion=allowed"),
        "the CRD deletion was not rejected with a hint: {error:?}"
    );
    Ok(())
}
