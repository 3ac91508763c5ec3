//! A one-hour soak test that cycles through the events of a cluster's lifecycle.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::super::context::wait_until;
use super::super::diagnostics::OPERATOR_NAMESPACE;
use super::super::workload::{self, Workload};
use super::super::{Scenario, TestContext};
use super::failures::{kill, wait_for_new_process};
use super::rolls::{change_static_config, wait_until_rolled};
use super::{active_controller, cluster, klamm, topic, wait_until_healthy};
use crate::process::memory_bytes;

pub(super) const ALL: &[Scenario] = &[Scenario {
    number: 48,
    name: "an hour of kills, rolls, scaling and resets loses no records and leaks no memory",
    time_limit: Duration::from_secs(5400),
    is_smoke: false,
    needs_testbed: true,
    run: soak,
}];

/// The environment variable with the duration in minutes. A short run tests the scenario itself.
const MINUTES_ENV: &str = "KLAMM_SOAK_MINUTES";
const SHORT_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest allowed gap in acknowledgements when a process dies.
const PAUSE_MAX: Duration = Duration::from_secs(5);
const RECORDS: usize = 30;
const GROUP: &str = "night-watch";
/// A small tail cache and metadata log. With the default limits, both would grow for most of the
/// hour and look like a leak.
const TAIL_CACHE_BYTES: usize = 4 << 20;
const METADATA_LOG_BYTES: usize = 64 << 10;
/// The allowed ratio of a process's final memory use to its initial use.
const MEMORY_GROWTH_MAX: f64 = 1.25;
/// About twice the usual memory of a broker. One that uses more is described at once, because the
/// next restart removes its metrics and its log.
const MEMORY_UNUSUAL_BYTES: f64 = 64.0 * 1024.0 * 1024.0;

/// The anonymous memory of the largest broker and of the operator, in bytes. The pages of the binary
/// are left out: the kernel keeps between 8 and 30 MB of them, whatever the process does.
#[derive(Clone, Copy)]
struct Memory {
    broker: f64,
    operator: f64,
}

fn soak(ctx: &mut TestContext<'_>) -> Result<()> {
    let minutes = std::env::var(MINUTES_ENV).ok().map_or(Ok(60), |it| it.parse::<u64>());
    let duration = Duration::from_secs(60 * minutes.with_context(|| format!("${MINUTES_ENV}"))?);
    ctx.expect_claim_deletions(&["data-demo-3"]);
    let small_caches = format!(
        "config: {{klamm.tail.cache.bytes: \"{TAIL_CACHE_BYTES}\", \
         metadata.log.max.record.bytes.between.snapshots: \"{METADATA_LOG_BYTES}\", "
    );
    workload::prepare_with(ctx, &cluster("demo", 3).replace("config: {", &small_caches))?;
    ctx.apply(&topic("orders", "partitions: 3, replicas: 3"))?;
    ctx.wait_for_ready("topic.klamm.io", "orders", "True", SHORT_TIMEOUT)?;
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(file.path(), "an order\n".repeat(RECORDS))?;
    klamm(ctx, &["produce", "orders", "--file", &file.path().display().to_string()])?;
    // Create the group, because only an existing group can be reset.
    check_consumed(ctx, RECORDS)?;
    let workload = Workload::start(ctx)?;
    let started_at = Instant::now();
    let (mut round, mut samples) = (0, Vec::new());
    while started_at.elapsed() < duration {
        let count = if matches!(round % 7, 2 | 3) { 4 } else { 3 };
        let event = run_round(ctx, round).with_context(|| format!("round {round}"))?;
        wait_until_healthy(ctx, count).with_context(|| format!("after round {round}: {event}"))?;
        samples.push(measure(ctx)?);
        // Check now, while the logs that explain a pause still exist.
        let pause = workload.longest_pause();
        let mib = samples[round].broker / f64::from(1 << 20);
        println!(
            "    round {round}: {event}; {mib:.0} MiB; the longest pause so far was {pause:?}"
        );
        ensure!(pause <= PAUSE_MAX, "round {round}: {event}, and a partition paused for {pause:?}");
        round += 1;
    }
    ctx.record("rounds", round as f64);
    // Lost records matter more than memory, so they are checked first.
    workload.finish_within(ctx, PAUSE_MAX)?;
    ctx.record("broker_peak_bytes", samples.iter().map(|it| it.broker).fold(0.0, f64::max));
    for (name, field) in
        [("broker", (|it| it.broker) as fn(&Memory) -> f64), ("operator", |it| it.operator)]
    {
        let third = (samples.len() / 3).max(1);
        let mean = |window: &[Memory]| window.iter().map(field).sum::<f64>() / window.len() as f64;
        let (first, last) = (mean(&samples[..third]), mean(&samples[samples.len() - third..]));
        ctx.record(&format!("{name}_bytes"), last);
        ensure!(last <= first * MEMORY_GROWTH_MAX, "the {name} grew from {first} to {last} bytes");
    }
    Ok(())
}

/// Runs the event for this round and returns its description.
fn run_round(ctx: &TestContext<'_>, round: usize) -> Result<&'static str> {
    let scale = |replicas: u8| {
        let patch = format!("{{\"spec\":{{\"replicas\":{replicas}}}}}");
        ctx.kubectl(&["patch", "cluster.klamm.io", "demo", "--type=merge", "-p", &patch])
    };
    Ok(match round % 7 {
        0 => {
            kill(ctx, &[&format!("demo-{}", round / 7 % 3)])?;
            "a broker was killed"
        }
        1 => {
            let before = ctx.pod_uids("demo")?;
            // This setting is the size of the metadata log, which must stay small.
            change_static_config(ctx, METADATA_LOG_BYTES + round)?;
            wait_until_rolled(ctx, &before)?;
            "all brokers were restarted"
        }
        2 => {
            scale(4)?;
            "a fourth broker was added"
        }
        3 => {
            ctx.kill_operator()?;
            "the operator was killed"
        }
        4 => {
            scale(3)?;
            "the fourth broker was removed"
        }
        5 => {
            let pod = active_controller(ctx)?;
            let before = ctx.pid(ctx.namespace(), &pod)?;
            ctx.kubectl(&["delete", "pod", &pod, "--force", "--grace-period=0"])?;
            wait_for_new_process(ctx, &pod, before)?;
            "the active controller's pod was deleted"
        }
        _ => {
            reset(ctx, round)?;
            "a group was reset"
        }
    })
}

/// Resets the group and checks that it rereads everything once.
fn reset(ctx: &TestContext<'_>, round: usize) -> Result<()> {
    ctx.apply(&format!(
        "apiVersion: klamm.io/v1alpha1\nkind: ConsumerGroup\nmetadata: {{name: {GROUP}}}\nspec: {{clusterRef: {{name: \
         demo}}, reset: {{token: round-{round}, to: {{position: Earliest}}}}}}\n"
    ))?;
    wait_until("the reset is complete", SHORT_TIMEOUT, || {
        let last = ctx.get("consumergroup.klamm.io", GROUP)?["status"]["lastReset"].clone();
        let is_done = last["token"] == *format!("round-{round}") && last["phase"] == "Complete";
        Ok(is_done.then_some(()))
    })?;
    check_consumed(ctx, RECORDS)?;
    check_consumed(ctx, 0)
}

/// Checks that the group consumes exactly `expected` records.
fn check_consumed(ctx: &TestContext<'_>, expected: usize) -> Result<()> {
    let read =
        klamm(ctx, &["consume", "orders", "--group", GROUP, "--exit-at-end"])?.lines().count();
    ensure!(read == expected, "the group has read {read} records, not {expected}");
    Ok(())
}

fn measure(ctx: &TestContext<'_>) -> Result<Memory> {
    let mut broker: f64 = 0.0;
    for pod in ["demo-0", "demo-1", "demo-2"] {
        let bytes = memory_bytes(ctx.pid(ctx.namespace(), pod)?, "RssAnon")? as f64;
        if bytes > MEMORY_UNUSUAL_BYTES {
            describe_broker(ctx, pod, bytes)?;
        }
        broker = broker.max(bytes);
    }
    let operator = wait_until("an operator runs", SHORT_TIMEOUT, || {
        Ok(ctx.lease_holder().and_then(|it| ctx.pid(OPERATOR_NAMESPACE, &it)).ok())
    })?;
    Ok(Memory { broker, operator: memory_bytes(operator, "RssAnon")? as f64 })
}

/// Prints the memory gauges and the log of a broker.
fn describe_broker(ctx: &TestContext<'_>, pod: &str, bytes: f64) -> Result<()> {
    println!("    {pod} uses {bytes} bytes:");
    let path = format!("/api/v1/namespaces/{}/pods/{pod}:9644/proxy/metrics", ctx.namespace());
    let metrics = ctx.env().kubectl(&["get", "--raw", &path])?;
    let gauges = metrics.lines().filter(|it| !it.starts_with('#') && it.contains("_memory_bytes"));
    for line in gauges.chain(ctx.kubectl(&["logs", pod, "--tail=50"])?.lines()) {
        println!("      {line}");
    }
    Ok(())
}
