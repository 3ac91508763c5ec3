//! Scale tests with many resources.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::super::context::{condition, wait_until};
use super::super::diagnostics::OPERATOR_NAMESPACE;
use super::super::invariants::operator_writes;
use super::super::{Scenario, TestContext};
use super::{cluster, klamm, topic};
use crate::process::{memory_bytes, wait_until_every};

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        number: 12,
        name: "a thousand topics, created with 32 concurrent requests, are ready in twenty seconds",
        time_limit: Duration::from_secs(240),
        is_smoke: false,
        needs_testbed: true,
        run: thousand_topics,
    },
    Scenario {
        number: 75,
        name: "ten thousand topics become ready, and then the operator is idle",
        time_limit: Duration::from_secs(1800),
        is_smoke: false,
        needs_testbed: true,
        run: ten_thousand_topics,
    },
    Scenario {
        number: 76,
        name: "a hundred Clusters with unschedulable brokers get their objects and report their state",
        time_limit: Duration::from_secs(600),
        is_smoke: false,
        needs_testbed: true,
        run: hundred_clusters,
    },
];

const CONCURRENCY: usize = 32;
/// The time limit for a thousand topics to become ready.
const READY_LIMIT: Duration = Duration::from_secs(20);
/// The resident pages of the shipped binary, which count toward the limits in every build.
const SHIPPED_CODE_BYTES: u64 = 21 << 20;
/// The limit for the operator's peak memory.
const MEMORY_MAX: u64 = 64 << 20;
/// The limit with ten thousand topics, which is half of the chart's memory limit.
const MEMORY_MAX_10K_TOPICS: u64 = 256 << 20;
/// The timeout per thousand topics. It exceeds the time limit, so that a slow run still yields a
/// measurement.
const WAIT_TIMEOUT: Duration = Duration::from_secs(120);
/// How long the idle operator is observed.
const IDLE_PERIOD: Duration = Duration::from_secs(60);
/// The CPU time allowed in that period, which is 5%.
const IDLE_CPU_SECONDS_MAX: f64 = 3.0;
/// The wait before that period, in which the operator reconciles the last changes once more.
const FINAL_RECONCILE_TIME: Duration = Duration::from_secs(20);
const CLUSTERS: usize = 100;
const REQUESTS: &str = "klamm_operator_api_requests_total";
const NOT_READY: &str = "klamm_operator_resources_not_ready";
const RECONCILES: &str = "klamm_operator_reconciles_total";

fn thousand_topics(ctx: &mut TestContext<'_>) -> Result<()> {
    let elapsed = create_topics(ctx, 1)?;
    check_peak_memory(ctx, MEMORY_MAX)?;
    ensure!(elapsed <= READY_LIMIT, "too slow: {elapsed:?}");
    Ok(())
}

fn ten_thousand_topics(ctx: &mut TestContext<'_>) -> Result<()> {
    let holder = fresh_operator(ctx)?;
    create_topics(ctx, 10)?;
    check_idle(ctx, &holder)?;
    check_topic_recreated(ctx, "topic-0042")?;
    delete_all(ctx, "topics")?;
    check_peak_memory(ctx, MEMORY_MAX_10K_TOPICS)
}

/// Checks that the idle operator still watches the brokers: a topic deleted with a client is
/// recreated.
fn check_topic_recreated(ctx: &mut TestContext<'_>, name: &str) -> Result<()> {
    let id = || anyhow::Ok(ctx.get("topic.klamm.io", name)?["status"]["topicId"].take());
    let (before, started_at) = (id()?, Instant::now());
    klamm(ctx, &["topic", "delete", name])?;
    wait_until("the topic is recreated", READY_LIMIT, || {
        Ok(Some(id()?).filter(|it| it.is_string() && *it != before))
    })?;
    ctx.record("made_again_s", started_at.elapsed().as_secs_f64());
    Ok(())
}

fn hundred_clusters(ctx: &mut TestContext<'_>) -> Result<()> {
    let holder = fresh_operator(ctx)?;
    let unschedulable = "spec: {template: {nodeSelector: {example.com/machine: none}}, ";
    let cluster_yaml = |it| cluster(&format!("demo-{it:03}"), 3).replace("spec: {", unschedulable);
    let started_at = Instant::now();
    create(ctx, "clusters", &(0..CLUSTERS).map(cluster_yaml).collect::<Vec<_>>())?;
    let count = |group: &str, kind: &str| {
        let url = format!(
            "/{group}/namespaces/{}/{kind}?labelSelector=klamm.io/cluster",
            ctx.namespace()
        );
        anyhow::Ok(items(ctx, &url)?.len())
    };
    wait_until_every(
        Duration::from_secs(2),
        "all Clusters have their objects",
        WAIT_TIMEOUT,
        || {
            let is_complete = count("apis/apps/v1", "statefulsets")? == CLUSTERS
                && count("apis/policy/v1", "poddisruptionbudgets")? == CLUSTERS
                && count("api/v1", "services")? >= 2 * CLUSTERS
                && count_by_ready(ctx, "clusters", "reason", "Creating")? == CLUSTERS;
            Ok(is_complete.then_some(()))
        },
    )?;
    let applied = started_at.elapsed();
    // Kubernetes creates about twenty pods per second, and the operator reports each in the status.
    let mut before = 0;
    wait_until_every(
        Duration::from_secs(20),
        "all pods exist and the statuses are stable",
        2 * WAIT_TIMEOUT,
        || {
            let write_count = operator_writes(ctx)?.len();
            let is_idle = std::mem::replace(&mut before, write_count) == write_count;
            Ok((is_idle && count("api/v1", "pods")? == 3 * CLUSTERS).then_some(()))
        },
    )?;
    ctx.record("applied_s", applied.as_secs_f64());
    check_idle(ctx, &holder)?;
    check_peak_memory(ctx, MEMORY_MAX)?;
    delete_all(ctx, "clusters")?;
    let pods = format!("/api/v1/namespaces/{}/pods?limit=1", ctx.namespace());
    wait_until_every(Duration::from_secs(2), "all pods are gone", WAIT_TIMEOUT, || {
        Ok(items(ctx, &pods)?.is_empty().then_some(()))
    })
}

/// Creates a Cluster and `thousands` thousand Topics, and returns the time until the Topics are
/// ready.
fn create_topics(ctx: &mut TestContext<'_>, thousands: u32) -> Result<Duration> {
    ctx.apply(&cluster("demo", 3))?;
    ctx.wait_for_ready("cluster.klamm.io", "demo", "True", Duration::from_secs(60))?;
    let topics: Vec<String> = (0..thousands * 1000)
        .map(|it| topic(&format!("topic-{it:04}"), "partitions: 1, replicas: 3"))
        .collect();
    let before = operator_writes(ctx)?.len();
    let started_at = Instant::now();
    create(ctx, "topics", &topics)?;
    ctx.record("created_s", started_at.elapsed().as_secs_f64());
    // Repeated lists of all topics would be a large part of the API server's load, so one only confirms the result.
    let metrics = format!(
        "/api/v1/namespaces/{OPERATOR_NAMESPACE}/pods/{}:9644/proxy/metrics",
        ctx.lease_holder()?
    );
    let elapsed = wait_until_every(
        Duration::from_secs(1),
        "all topics are ready",
        thousands * WAIT_TIMEOUT,
        || {
            let pending = crate::monitoring::sum(&ctx.api().get_text(&metrics)?, NOT_READY);
            let elapsed = started_at.elapsed();
            let is_ready = pending.is_none_or(|it| it < 1.0)
                && count_by_ready(ctx, "topics", "status", "True")? == topics.len();
            Ok(is_ready.then_some(elapsed))
        },
    )?;
    ctx.record("ready_s", elapsed.as_secs_f64());
    let write_count = operator_writes(ctx)?.len() - before;
    ctx.record("writes_per_topic", write_count as f64 / topics.len() as f64);
    Ok(elapsed)
}

/// Replaces the operator, so that its memory use and counters reflect only this scenario. Returns
/// the new pod.
fn fresh_operator(ctx: &TestContext<'_>) -> Result<String> {
    let before = ctx.lease_holder()?;
    ctx.kill_operator()?;
    ctx.wait_for_new_leader(&before)?;
    ctx.lease_holder()
}

/// Records the operator's request count and its activity during the next minute, in which it must
/// not write.
fn check_idle(ctx: &mut TestContext<'_>, holder: &str) -> Result<()> {
    let counters = || {
        let metric = |series| ctx.metric(OPERATOR_NAMESPACE, holder, series);
        anyhow::Ok((
            metric(REQUESTS)?,
            metric(RECONCILES)?,
            metric("klamm_operator_cpu_seconds_total")?,
        ))
    };
    let write_count = operator_writes(ctx)?.len();
    std::thread::sleep(FINAL_RECONCILE_TIME);
    let (requests, reconciles, cpu_s) = counters()?;
    std::thread::sleep(IDLE_PERIOD);
    let (requests_after, reconciles_after, cpu_s_after) = counters()?;
    let restarts = "-o=jsonpath={.status.containerStatuses[0].restartCount}";
    let restarts =
        ctx.env().kubectl(&["-n", OPERATOR_NAMESPACE, "get", "pod", holder, restarts])?;
    ensure!(restarts == "0", "the operator was restarted {restarts} times");
    let log = ctx.env().kubectl(&["-n", OPERATOR_NAMESPACE, "logs", holder])?;
    let terms = log.matches("acquired the leader lease").count();
    ensure!(terms == 1, "the operator became the leader {terms} times");
    ctx.record("requests", requests);
    ctx.record("quiet_requests", requests_after - requests);
    ctx.record("quiet_looks", reconciles_after - reconciles);
    ctx.record("quiet_cpu_s", cpu_s_after - cpu_s);
    ensure!(cpu_s_after - cpu_s <= IDLE_CPU_SECONDS_MAX, "the idle operator uses too much CPU");
    let new_writes = operator_writes(ctx)?.split_off(write_count);
    ensure!(
        new_writes.is_empty(),
        "the idle operator made {} writes, first {:?}",
        new_writes.len(),
        new_writes.first()
    );
    Ok(())
}

fn check_peak_memory(ctx: &mut TestContext<'_>, bytes: u64) -> Result<()> {
    let pid = ctx.pid(OPERATOR_NAMESPACE, &ctx.lease_holder()?)?;
    let (peak, code) = (memory_bytes(pid, "VmHWM")?, memory_bytes(pid, "RssFile")?);
    ctx.record("operator_bytes", peak as f64);
    ctx.record("operator_code_bytes", code as f64);
    // Other profiles do not optimize the operator, so their code is larger.
    ensure!(
        peak.saturating_sub(code) + SHIPPED_CODE_BYTES <= bytes,
        "the operator's peak memory was {peak} bytes, of which {code} are code"
    );
    Ok(())
}

/// Returns the API path of a kind in the scenario's namespace.
fn path(ctx: &TestContext<'_>, kind: &str) -> String {
    format!("/apis/klamm.io/v1alpha1/namespaces/{}/{kind}", ctx.namespace())
}

fn items(ctx: &TestContext<'_>, path: &str) -> Result<Vec<Value>> {
    ctx.api().get(path)?["items"].as_array_mut().map(std::mem::take).context("a list has no items")
}

fn create(ctx: &TestContext<'_>, kind: &str, resources: &[String]) -> Result<()> {
    let (api, path) = (ctx.api(), &path(ctx, kind));
    for_each_concurrently(resources, |it| api.create(path, it))
}

/// Calls `send` for each item, [`CONCURRENCY`] at a time.
fn for_each_concurrently<T: Sync>(all: &[T], send: impl Fn(&T) -> Result<()> + Sync) -> Result<()> {
    std::thread::scope(|scope| {
        let threads: Vec<_> = all
            .chunks(all.len().div_ceil(CONCURRENCY))
            .map(|chunk| scope.spawn(|| chunk.iter().try_for_each(&send)))
            .collect();
        threads.into_iter().try_for_each(|it| it.join().expect("a request does not panic"))
    })
}

/// Deletes all resources of a kind, because so many would exceed the timeout for deleting the
/// namespace.
fn delete_all(ctx: &mut TestContext<'_>, kind: &str) -> Result<()> {
    let (started_at, api, path) = (Instant::now(), ctx.api(), path(ctx, kind));
    for_each_concurrently(&items(ctx, &path)?, |resource| {
        let name = resource["metadata"]["name"].as_str().context("a resource has no name")?;
        api.delete(&format!("{path}/{name}"))
    })?;
    wait_until_every(
        Duration::from_secs(2),
        "all resources are deleted",
        5 * WAIT_TIMEOUT,
        || Ok(items(ctx, &format!("{path}?limit=1"))?.is_empty().then_some(())),
    )?;
    ctx.record("deleted_s", started_at.elapsed().as_secs_f64());
    Ok(())
}

/// Counts the resources of a kind whose `Ready` condition has `expected` in `field`.
fn count_by_ready(ctx: &TestContext<'_>, kind: &str, field: &str, expected: &str) -> Result<usize> {
    let all = items(ctx, &path(ctx, kind))?;
    Ok(all.iter().filter(|it| condition(it, "Ready")[field] == expected).count())
}
