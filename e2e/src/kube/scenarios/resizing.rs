//! Changes of the broker count, replication factor and volume size, and hibernation, mostly under a
//! continuous workload.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::super::context::wait_until;
use super::super::workload::{self, TOPIC, Workload};
use super::super::{Scenario, TestContext};
use super::{brokers, cluster, klamm, topic, wait_until_healthy};

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        number: 7,
        name: "a topic changes to two replicas and back to three without disrupting clients",
        time_limit: Duration::from_secs(240),
        is_smoke: false,
        needs_testbed: true,
        run: change_replication_factor,
    },
    Scenario {
        number: 22,
        name: "scaling from three to five brokers rebalances replicas within the throttle",
        time_limit: Duration::from_secs(300),
        is_smoke: false,
        needs_testbed: true,
        run: scale_up,
    },
    Scenario {
        number: 23,
        name: "scaling from five to three brokers while topics are created loses nothing and deletes the unused volumes",
        time_limit: Duration::from_secs(400),
        is_smoke: false,
        needs_testbed: true,
        run: scale_down,
    },
    Scenario {
        number: 24,
        name: "a scale-down from five to three brokers is cancelled, and no broker is removed",
        time_limit: Duration::from_secs(300),
        is_smoke: false,
        needs_testbed: true,
        run: cancel_scale_down,
    },
    Scenario {
        number: 25,
        name: "scaling below a topic's replication factor is rejected, and nothing is moved",
        time_limit: Duration::from_secs(180),
        is_smoke: false,
        needs_testbed: false,
        run: reject_scale_down,
    },
    Scenario {
        number: 26,
        name: "volumes grow, never shrink, and may be larger than declared",
        time_limit: Duration::from_secs(180),
        is_smoke: false,
        needs_testbed: true,
        run: resize_volumes,
    },
    Scenario {
        number: 55,
        name: "a removed broker's volume is retained, and reused when the broker is added again",
        time_limit: Duration::from_secs(180),
        is_smoke: false,
        needs_testbed: true,
        run: reuse_retained_volume,
    },
    Scenario {
        number: 45,
        name: "a cluster hibernates, and resumes with all its data",
        time_limit: Duration::from_secs(300),
        is_smoke: false,
        needs_testbed: false,
        run: hibernate,
    },
    Scenario {
        number: 63,
        name: "the node pool with the voters is removed: the other pool takes over the quorum, and nothing is lost",
        time_limit: Duration::from_secs(400),
        is_smoke: false,
        needs_testbed: true,
        run: remove_voter_pool,
    },
    Scenario {
        number: 115,
        name: "one broker grows to three, replicates its topic, and moves to a pool and to another StorageClass",
        time_limit: Duration::from_secs(900),
        is_smoke: false,
        needs_testbed: true,
        run: grow_into_production,
    },
];

const KIND: &str = "cluster.klamm.io";
const READY_TIMEOUT: Duration = Duration::from_secs(60);
const SHORT_TIMEOUT: Duration = Duration::from_secs(20);
/// The timeout for reassignments to finish.
const REASSIGN_TIMEOUT: Duration = Duration::from_secs(180);
/// The longest allowed gap in acknowledgements.
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// A topic that takes a while to move. Each partition has `BALLAST_BYTES`, and a broker copies
/// `THROTTLE` bytes per second.
const BALLAST: &str = "ballast";
const BALLAST_BYTES: usize = 2 << 20;
const THROTTLE: usize = 512 << 10;
/// The minimum number of ballast replicas that each of the two new brokers must get.
const NEW_REPLICAS_MIN: usize = 5;

/// Like [`workload::prepare`], and also fills [`BALLAST`].
fn prepare_with_ballast(ctx: &TestContext<'_>, brokers: u8) -> Result<()> {
    const PARTITIONS: usize = 12;
    let rate = format!("config: {{follower.replication.throttled.rate: \"{THROTTLE}\", ");
    workload::prepare_with(ctx, &cluster("demo", brokers).replace("config: {", &rate))?;
    let throttled = "config: {follower.replication.throttled.replicas: \"*\"}";
    ctx.apply(&topic(BALLAST, &format!("partitions: {PARTITIONS}, replicas: 3, {throttled}")))?;
    ctx.wait_for_ready("topic.klamm.io", BALLAST, "True", SHORT_TIMEOUT)?;
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(file.path(), ("x".repeat(1023) + "\n").repeat(BALLAST_BYTES / 1024))?;
    let path = file.path().display().to_string();
    for index in (0..PARTITIONS).map(|it| it.to_string()) {
        klamm(ctx, &["produce", BALLAST, "-p", &index, "-z", "none", "--file", &path])?;
    }
    Ok(())
}

/// Returns the ISR of each partition of a topic.
fn isrs(ctx: &TestContext<'_>, topic: &str) -> Result<Vec<Vec<Value>>> {
    let output = klamm(ctx, &["topic", "describe", topic, "-o", "json"])?;
    let object: Value = serde_json::from_str(&output)?;
    let partitions = object["partitions"].as_array().into_iter().flatten();
    Ok(partitions.map(|it| it["isr"].as_array().cloned().unwrap_or_default()).collect())
}

fn set_broker_count(ctx: &TestContext<'_>, replicas: u8) -> Result<()> {
    let patch = format!("{{\"spec\":{{\"replicas\":{replicas}}}}}");
    ctx.kubectl(&["patch", KIND, "demo", "--type=merge", "-p", &patch]).map(drop)
}

/// Returns each broker's ID and replica count.
pub(super) fn replica_counts(ctx: &TestContext<'_>) -> Result<Vec<(i64, i64)>> {
    let id_and_count = |it: &Value| Some((it["id"].as_i64()?, it["replicas"].as_i64()?));
    Ok(brokers(ctx)?.iter().filter_map(id_and_count).collect())
}

/// Waits until the Cluster is available and reconciled with `pods` pods.
pub(super) fn wait_until_stable(ctx: &TestContext<'_>, pods: usize) -> Result<Duration> {
    let started_at = Instant::now();
    wait_until(&format!("the Cluster is stable with {pods} brokers"), REASSIGN_TIMEOUT, || {
        let ready = ctx.condition(KIND, "demo", "Ready")?;
        let reconciling = ctx.condition(KIND, "demo", "Reconciling")?;
        let is_done = ctx.pod_uids("demo")?.len() == pods && reconciling.is_empty();
        Ok((is_done && ready == "True Available").then_some(()))
    })
    .with_context(|| {
        format!("{:?}", ctx.get(KIND, "demo").map(|it| it["status"]["conditions"].clone()))
    })?;
    Ok(started_at.elapsed())
}

fn change_replication_factor(ctx: &mut TestContext<'_>) -> Result<()> {
    workload::prepare(ctx, 3)?;
    let workload = Workload::start(ctx)?;
    for count in [2, 3] {
        let patch = format!("{{\"spec\":{{\"replicas\":{count}}}}}");
        ctx.kubectl(&["patch", "topic.klamm.io", TOPIC, "--type=merge", "-p", &patch])?;
        wait_until(&format!("the topic has {count} replicas"), REASSIGN_TIMEOUT, || {
            let all = isrs(ctx, TOPIC)?;
            Ok((!all.is_empty() && all.iter().all(|it| it.len() == count)).then_some(()))
        })?;
    }
    ctx.wait_for_ready("topic.klamm.io", TOPIC, "True", SHORT_TIMEOUT)?;
    workload.finish_within(ctx, PAUSE_MAX)
}

fn scale_up(ctx: &mut TestContext<'_>) -> Result<()> {
    prepare_with_ballast(ctx, 3)?;
    let before = ctx.pod_uids("demo")?;
    let workload = Workload::start(ctx)?;
    set_broker_count(ctx, 5)?;
    let started_at = Instant::now();
    let mut fastest: f64 = 0.0;
    wait_until("the new brokers have enough replicas", REASSIGN_TIMEOUT, || {
        let all = isrs(ctx, BALLAST).unwrap_or_default();
        let counts = [3, 4].map(|id| all.iter().filter(|it| it.contains(&id.into())).count());
        // A throttle holds only on average, because the first fetch response is sent in full.
        for count in counts.into_iter().filter(|count| *count >= NEW_REPLICAS_MIN) {
            fastest =
                fastest.max((count * BALLAST_BYTES) as f64 / started_at.elapsed().as_secs_f64());
        }
        Ok(counts.iter().all(|count| *count >= NEW_REPLICAS_MIN).then_some(()))
    })?;
    ctx.record("shared_s", started_at.elapsed().as_secs_f64());
    ctx.record("copied_bytes_per_s", fastest);
    ensure!(fastest <= THROTTLE as f64 * 1.25, "a broker copied {fastest} bytes per second");
    wait_until_stable(ctx, 5)?;
    let after = ctx.pod_uids("demo")?;
    ensure!(
        before.iter().all(|pod| after.contains(pod)),
        "a broker was restarted: {before:?}, {after:?}"
    );
    workload.finish_within(ctx, PAUSE_MAX)
}

fn scale_down(ctx: &mut TestContext<'_>) -> Result<()> {
    ctx.expect_claim_deletions(&["data-demo-3", "data-demo-4"]);
    workload::prepare(ctx, 5)?;
    let workload = Workload::start(ctx)?;
    set_broker_count(ctx, 3)?;
    for number in 0..10 {
        ctx.apply(&topic(&format!("meanwhile-{number}"), "partitions: 3, replicas: 3"))?;
    }
    let elapsed = wait_for_three_brokers(ctx)?;
    ctx.record("left_s", elapsed.as_secs_f64());
    for number in 0..10 {
        ctx.wait_for_ready(
            "topic.klamm.io",
            &format!("meanwhile-{number}"),
            "True",
            SHORT_TIMEOUT,
        )?;
    }
    workload.finish_within(ctx, PAUSE_MAX)
}

/// Waits until only the first three brokers and their volumes remain. Returns how long the
/// scale-down took.
fn wait_for_three_brokers(ctx: &TestContext<'_>) -> Result<Duration> {
    let elapsed = wait_until_stable(ctx, 3)?;
    let ids: Vec<i64> = replica_counts(ctx)?.into_iter().map(|(id, _)| id).collect();
    ensure!(ids == [0, 1, 2], "{ids:?} are registered");
    wait_until("the volumes of the removed brokers are deleted", SHORT_TIMEOUT, || {
        let output = ctx.kubectl(&["get", "pvc", "-o", "name"])?;
        Ok((output.lines().count() == 3).then_some(()))
    })?;
    wait_until_healthy(ctx, 3)?;
    Ok(elapsed)
}

fn cancel_scale_down(ctx: &mut TestContext<'_>) -> Result<()> {
    prepare_with_ballast(ctx, 5)?;
    let before = ctx.pod_uids("demo")?;
    let workload = Workload::start(ctx)?;
    set_broker_count(ctx, 3)?;
    cancel(ctx, &before)?;
    workload.finish_within(ctx, PAUSE_MAX)
}

/// Scales back to five brokers once the last ones have started to drain. All pods of `before` must
/// remain.
fn cancel(ctx: &TestContext<'_>, before: &[(String, String)]) -> Result<()> {
    wait_until("the leaving brokers are partly drained", REASSIGN_TIMEOUT, || {
        let counts: Vec<i64> =
            replica_counts(ctx).unwrap_or_default().iter().map(|it| it.1).collect();
        let object = ctx.get(KIND, "demo")?;
        let mut brokers = object["status"]["brokers"].as_array().into_iter().flatten();
        let is_uneven =
            counts.first().zip(counts.last()).is_some_and(|(first, last)| first - last > 4);
        Ok((is_uneven && brokers.any(|it| it["state"] == "Leaving")).then_some(()))
    })?;
    set_broker_count(ctx, 5)?;
    wait_until("all brokers are uncordoned and balanced", REASSIGN_TIMEOUT, || {
        let all = brokers(ctx).unwrap_or_default();
        let uncordoned = all.iter().filter(|it| it["cordoned"] == false);
        let counts: Vec<i64> = uncordoned.filter_map(|it| it["replicas"].as_i64()).collect();
        let is_even = counts.iter().all(|a| counts.iter().all(|b| a - b <= 1));
        Ok((counts.len() == 5 && is_even).then_some(()))
    })
    .with_context(|| format!("{:?}", replica_counts(ctx)))?;
    // Replicas that are being moved exist twice, which must not count as a higher replication
    // factor.
    let events = ctx.events("demo")?;
    ensure!(!events.iter().any(|it| it.starts_with("ScaleDownRefused")), "{events:#?}");
    wait_until_stable(ctx, 5)?;
    let after = ctx.pod_uids("demo")?;
    ensure!(before == after, "a broker was removed or restarted: {before:?}, {after:?}");
    Ok(())
}

fn reject_scale_down(ctx: &mut TestContext<'_>) -> Result<()> {
    workload::prepare(ctx, 3)?;
    let (before, counts) = (ctx.pod_uids("demo")?, replica_counts(ctx)?);
    set_broker_count(ctx, 2)?;
    wait_until_rejected(ctx)?;
    // There is no event to wait for. An operator that wrongly proceeded would have started by then.
    std::thread::sleep(Duration::from_secs(10));
    ensure!(
        ctx.pod_uids("demo")? == before && replica_counts(ctx)? == counts,
        "a pod or replica changed"
    );
    set_broker_count(ctx, 3)?;
    ctx.wait_for_ready(KIND, "demo", "True Available", SHORT_TIMEOUT).map(drop)
}

fn wait_until_rejected(ctx: &TestContext<'_>) -> Result<()> {
    wait_until("the scale-down is rejected", SHORT_TIMEOUT, || {
        let stalled = ctx.condition(KIND, "demo", "Stalled")?;
        Ok((stalled == "True ScaleDownRefused").then_some(()))
    })
}

/// Removes a broker while retaining its volume, and adds it again on that volume.
fn reuse_retained_volume(ctx: &mut TestContext<'_>) -> Result<()> {
    workload::prepare(ctx, 4)?;
    let retain = "{\"spec\":{\"storage\":{\"onScaleDown\":\"Retain\"}}}";
    ctx.kubectl(&["patch", KIND, "demo", "--type=merge", "-p", retain])?;
    let workload = Workload::start(ctx)?;
    set_broker_count(ctx, 3)?;
    wait_until_stable(ctx, 3)?;
    ensure!(requested_sizes(ctx)?.len() == 4, "the retained volume was deleted");
    set_broker_count(ctx, 4)?;
    wait_until("the added broker has replicas", REASSIGN_TIMEOUT, || {
        let counts = replica_counts(ctx).unwrap_or_default();
        Ok((counts.len() == 4 && counts.iter().all(|(_, replicas)| *replicas > 0)).then_some(()))
    })?;
    wait_until_stable(ctx, 4)?;
    workload.finish_within(ctx, PAUSE_MAX)
}

/// Returns the IDs of the quorum's voters.
pub(super) fn voters(ctx: &TestContext<'_>) -> Result<Vec<i64>> {
    let brokers = brokers(ctx)?;
    let voters = brokers.iter().filter(|it| it["voter"] == true);
    Ok(voters.filter_map(|it| it["id"].as_i64()).collect())
}

fn grow_into_production(ctx: &mut TestContext<'_>) -> Result<()> {
    let claims = ["0", "1", "2", "main-0", "main-1", "main-2"].map(|it| format!("data-demo-{it}"));
    ctx.expect_claim_deletions(&claims.each_ref().map(String::as_str));
    let topic_with =
        |extra: &str| topic(TOPIC, &format!("partitions: {}{extra}", workload::PARTITIONS));
    ctx.apply(&(cluster("demo", 1) + &topic_with("")))?;
    ctx.wait_for_ready("topic.klamm.io", TOPIC, "True", READY_TIMEOUT)?;
    let workload = Workload::start(ctx)?;

    ctx.apply(&cluster("demo", 3))?;
    wait_until_stable(ctx, 3)?;
    ctx.wait_for_condition(KIND, "demo", "Unreplicated", "True")?;
    ctx.apply(&topic_with(", replicas: 3"))?;
    wait_until("the topic is replicated", REASSIGN_TIMEOUT, || {
        Ok(isrs(ctx, TOPIC)?.iter().all(|isr| isr.len() == 3).then_some(()))
    })?;

    let pooled = cluster("demo", 3)
        .replace("replicas: 3", "nodePools: [{name: main, replicas: 3, firstId: 100}]");
    ctx.apply(&pooled)?;
    wait_until("the pool has all votes", REASSIGN_TIMEOUT, || {
        Ok(voters(ctx).is_ok_and(|it| it == [100, 101, 102]).then_some(()))
    })?;
    wait_until_stable(ctx, 3)?;

    ctx.apply(&pooled.replace("size: 1Gi", "size: 1Gi, storageClassName: local-path"))?;
    wait_until("all volumes have the new class", REASSIGN_TIMEOUT, || {
        let classes =
            ctx.kubectl(&["get", "pvc", "-o", "jsonpath={.items[*].spec.storageClassName}"])?;
        Ok((classes.trim() == "local-path local-path local-path").then_some(()))
    })?;
    wait_until_stable(ctx, 3)?;
    let unreplicated = ctx.condition(KIND, "demo", "Unreplicated")?;
    ensure!(!unreplicated.starts_with("True"), "{unreplicated}");
    // The only replica is unavailable while the first broker restarts.
    workload.finish_within(ctx, READY_TIMEOUT)
}

fn remove_voter_pool(ctx: &mut TestContext<'_>) -> Result<()> {
    const FIRST: &str = "{name: a, replicas: 3, firstId: 0}";
    const SECOND: &str = "{name: b, replicas: 3, firstId: 100}";
    let cluster_yaml =
        |pools: &str| cluster("demo", 3).replace("replicas: 3", &format!("nodePools: [{pools}]"));
    ctx.expect_claim_deletions(&["data-demo-a-0", "data-demo-a-1", "data-demo-a-2"]);
    workload::prepare_with(ctx, &cluster_yaml(&format!("{FIRST}, {SECOND}")))?;
    let before = voters(ctx)?;
    ensure!(before == [0, 1, 2], "{before:?} vote");
    let workload = Workload::start(ctx)?;
    ctx.apply(&cluster_yaml(SECOND))?;
    let elapsed = wait_until_stable(ctx, 3)?;
    ctx.record("left_s", elapsed.as_secs_f64());
    let after = voters(ctx)?;
    ensure!(after == [100, 101, 102], "{after:?} vote");
    let pods = ctx.pod_uids("demo")?;
    ensure!(pods.iter().all(|(name, _)| name.starts_with("demo-b-")), "{pods:?}");
    workload.finish_within(ctx, PAUSE_MAX)
}

/// Returns the requested size of each volume claim.
fn requested_sizes(ctx: &TestContext<'_>) -> Result<Vec<String>> {
    let claims = ctx.env().json(&["-n", ctx.namespace(), "get", "pvc"])?;
    let size =
        |it: &Value| Some(it["spec"]["resources"]["requests"]["storage"].as_str()?.to_owned());
    Ok(claims["items"].as_array().into_iter().flatten().filter_map(size).collect())
}

fn resize_volumes(ctx: &mut TestContext<'_>) -> Result<()> {
    workload::prepare(ctx, 3)?;
    let before = ctx.pod_uids("demo")?;
    let workload = Workload::start(ctx)?;
    let size = |size: &str| {
        let patch = format!("{{\"spec\":{{\"storage\":{{\"size\":\"{size}\"}}}}}}");
        ctx.kubectl(&["patch", KIND, "demo", "--type=merge", "-p", &patch])
    };
    size("2Gi")?;
    wait_until("every claim requests the new size", SHORT_TIMEOUT, || {
        Ok((requested_sizes(ctx)? == ["2Gi"; 3]).then_some(()))
    })?;
    // Imitate another tool that expands volumes.
    let grown = "{\"spec\":{\"resources\":{\"requests\":{\"storage\":\"3Gi\"}}}}";
    ctx.kubectl(&["patch", "pvc", "data-demo-1", "-p", grown])?;
    size("1Gi")?;
    ctx.wait_for_condition(KIND, "demo", "StorageDiffers", "True")?;
    // Give the operator time to shrink the larger claim or restart a broker. It must do neither.
    std::thread::sleep(Duration::from_secs(10));
    let current = requested_sizes(ctx)?;
    ensure!(current == ["2Gi", "3Gi", "2Gi"], "{current:?}");
    ctx.wait_for_ready(KIND, "demo", "True Available", SHORT_TIMEOUT)?;
    ensure!(ctx.pod_uids("demo")? == before, "a broker was restarted");
    workload.finish_within(ctx, PAUSE_MAX)
}

fn hibernate(ctx: &mut TestContext<'_>) -> Result<()> {
    workload::prepare(ctx, 3)?;
    let file = tempfile::NamedTempFile::new()?;
    let send = |line: &str| {
        std::fs::write(file.path(), line)?;
        klamm(ctx, &["produce", TOPIC, "-p", "0", "--file", &file.path().display().to_string()])
    };
    let group_consume = ["consume", TOPIC, "--group", "bears", "--exit-at-end"];
    send("in autumn\n")?;
    klamm(ctx, &group_consume)?;
    send("before the winter\n")?;
    let set_hibernated = |is_hibernated: bool| {
        let patch = format!("{{\"spec\":{{\"hibernated\":{is_hibernated}}}}}");
        ctx.kubectl(&["patch", KIND, "demo", "--type=merge", "-p", &patch])
    };
    set_hibernated(true)?;
    wait_until("no broker runs", READY_TIMEOUT, || {
        Ok(ctx.pod_uids("demo")?.is_empty().then_some(()))
    })?;
    ctx.wait_for_ready(KIND, "demo", "False Hibernated", SHORT_TIMEOUT)?;
    ensure!(ctx.kubectl(&["get", "pvc", "-o", "name"])?.lines().count() == 3, "a volume is gone");
    set_hibernated(false)?;
    let elapsed = ctx.wait_for_ready(KIND, "demo", "True", READY_TIMEOUT)?;
    ctx.record("resumed_s", elapsed.as_secs_f64());
    ensure!(elapsed <= Duration::from_secs(30), "too slow: {elapsed:?}");
    let read = klamm(ctx, &["consume", TOPIC, "--exit-at-end"])?;
    ensure!(read == "in autumn\nbefore the winter\n", "{read:?}");
    let read = klamm(ctx, &group_consume)?;
    ensure!(
        read == "before the winter\n",
        "the group did not resume at its committed offset: {read:?}"
    );
    Ok(())
}
