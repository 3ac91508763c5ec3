//! Rolling restarts that are disrupted by slow, paused or killed brokers, by pod deletions, and by
//! operator crashes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::super::context::{uids, wait_until};
use super::super::diagnostics::OPERATOR_NAMESPACE;
use super::super::workload::{self, Workload};
use super::super::{Scenario, TestContext};
use super::rolls::{
    PAUSE_MAX, ROLL_TIMEOUT, ROLLS, UNRESPONSIVE_PAUSE_MAX, change_static_config, is_ready,
    ready_pods, wait_until_rolled,
};
use super::{are_in_sync, brokers, wait_until_healthy};

use crate::process::send_signal;

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        number: 17,
        name: "no broker is restarted while another is paused, and the status names the affected partitions",
        time_limit: Duration::from_secs(240),
        is_smoke: false,
        needs_testbed: true,
        run: paused_broker,
    },
    Scenario {
        number: 18,
        name: "a roll waits for a broker that is killed during it, and then continues",
        time_limit: Duration::from_secs(900),
        is_smoke: false,
        needs_testbed: true,
        run: killed_broker,
    },
    Scenario {
        number: 56,
        name: "the operator is killed five times at each step of a roll, and no broker is restarted twice",
        time_limit: Duration::from_secs(1800),
        is_smoke: false,
        needs_testbed: true,
        run: kill_operator_at_each_step,
    },
    Scenario {
        number: 57,
        name: "two broker pods are deleted at once, and the second waits until the first is back",
        time_limit: Duration::from_secs(900),
        is_smoke: false,
        needs_testbed: true,
        run: delete_two_pods,
    },
    Scenario {
        number: 58,
        name: "a roll completes with a slow broker",
        time_limit: Duration::from_secs(900),
        is_smoke: false,
        needs_testbed: true,
        run: slow_broker,
    },
    Scenario {
        number: 59,
        name: "a broker's pod is evicted in the middle of a roll",
        time_limit: Duration::from_secs(900),
        is_smoke: false,
        needs_testbed: true,
        run: eviction_during_roll,
    },
    Scenario {
        number: 71,
        name: "a broker is killed while another restarts: clients wait for one of them, and nothing is lost",
        time_limit: Duration::from_secs(900),
        is_smoke: false,
        needs_testbed: true,
        run: second_broker_killed,
    },
    Scenario {
        number: 72,
        name: "the operator is killed five times while a roll waits for a broker, and five times while the lease is denied",
        time_limit: Duration::from_secs(600),
        is_smoke: false,
        needs_testbed: true,
        run: kill_operator_while_blocked,
    },
];

const KIND: &str = "cluster.klamm.io";
const SHORT_TIMEOUT: Duration = Duration::from_secs(20);

fn paused_broker(ctx: &mut TestContext<'_>) -> Result<()> {
    workload::prepare(ctx, 3)?;
    let workload = Workload::start(ctx)?;
    let before = ctx.pod_uids("demo")?;
    ctx.signal("demo-2", "STOP")?;
    wait_until("broker 2 is down", SHORT_TIMEOUT, || {
        Ok(ctx.condition(KIND, "demo", "Ready")?.contains("BrokerDown").then_some(()))
    })?;
    ctx.kubectl(&["annotate", "pod", "demo-0", "demo-1", "klamm.io/restart=asked"])?;
    let message = wait_until("the roll is blocked", SHORT_TIMEOUT, || {
        let cluster = ctx.get(KIND, "demo")?;
        let conditions = cluster["status"]["conditions"].as_array().cloned().unwrap_or_default();
        let blocked = conditions.into_iter().find(|it| it["type"] == "RolloutBlocked");
        Ok(blocked.and_then(|it| Some(it["message"].as_str()?.to_owned())))
    })?;
    ensure!(message.contains(", including "), "the message names no partition: {message}");
    sleep(Duration::from_secs(10));
    ensure!(ctx.pod_uids("demo")? == before, "a broker was restarted");
    ctx.signal("demo-2", "CONT")?;
    let others: Vec<_> = before.iter().filter(|(name, _)| name != "demo-2").cloned().collect();
    wait_until("the other two brokers are restarted", ROLL_TIMEOUT, || {
        let current = ctx.pod_uids("demo")?;
        Ok((current.len() == 3 && others.iter().all(|pod| !current.contains(pod))).then_some(()))
    })?;
    workload.finish_within(ctx, UNRESPONSIVE_PAUSE_MAX)
}

/// Starts a roll and waits until the first pod is replaced. Returns the original pods and one of
/// the other two, alternating between rolls.
fn begin_roll(ctx: &TestContext<'_>, roll: usize) -> Result<(Vec<(String, String)>, String)> {
    let before = ctx.pod_uids("demo")?;
    change_static_config(ctx, 4_000_000 + roll)?;
    let other = wait_until("the first broker is restarted", ROLL_TIMEOUT, || {
        let current = ctx.pod_uids("demo")?;
        let (old, replaced): (Vec<_>, Vec<_>) =
            before.iter().partition(|pod| current.contains(pod));
        if replaced.is_empty() {
            return Ok(None);
        }
        Ok(old.get(roll % 2).map(|(name, _)| name.clone()))
    })?;
    Ok((before, other))
}

/// Kills a broker just before the operator would restart the second one. If two brokers were then
/// down, the operator would be at fault.
fn killed_broker(ctx: &mut TestContext<'_>) -> Result<()> {
    workload::prepare(ctx, 3)?;
    let workload = Workload::start(ctx)?;
    for roll in 0..ROLLS {
        let operator = ctx.pid(OPERATOR_NAMESPACE, &ctx.lease_holder()?)?;
        let (before, victim) = begin_roll(ctx, roll)?;
        send_signal(operator, "STOP")?;
        let killed = wait_until("the first broker is back", ROLL_TIMEOUT, || {
            Ok((ready_pods(ctx)?.len() == 3 && are_in_sync(ctx, 3)).then_some(()))
        })
        .and_then(|()| ctx.signal(&victim, "KILL"));
        send_signal(operator, "CONT")?;
        killed?;
        wait_until_rolled(ctx, &before).with_context(|| format!("roll {roll}"))?;
    }
    workload.finish_within(ctx, PAUSE_MAX)
}

/// Takes two of three brokers down, which the operator cannot prevent. Nothing is acknowledged
/// until a kubelet has restarted one.
fn second_broker_killed(ctx: &mut TestContext<'_>) -> Result<()> {
    workload::prepare(ctx, 3)?;
    let workload = Workload::start(ctx)?;
    for roll in 0..ROLLS {
        let (before, victim) = begin_roll(ctx, roll)?;
        ctx.signal(&victim, "KILL")?;
        // Wait here, because the shared wait for a roll fails if two brokers are down.
        wait_until("all brokers are restarted", ROLL_TIMEOUT, || {
            let current = ctx.pod_uids("demo")?;
            let is_new = current.len() == 3 && current.iter().all(|pod| !before.contains(pod));
            Ok((is_new && ready_pods(ctx)?.len() == 3).then_some(()))
        })?;
        wait_until_rolled(ctx, &before)?;
    }
    workload.finish_within(ctx, UNRESPONSIVE_PAUSE_MAX)
}

/// The step of a roll, as observed while the operator is paused.
///
/// Picking a broker, checking the others and querying the quorum leave no trace, so a successor
/// sees them as one step. [`kill_operator_while_blocked`] covers the last two. A terminating broker
/// transfers its leaderships by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum RollStep {
    /// No broker was restarted, and the lease is free.
    NotStarted,
    /// The lease is acquired, and the pod is unchanged.
    LeaseAcquired,
    /// The pod is being deleted.
    PodTerminating,
    /// The pod is being recreated.
    PodStarting,
    /// The new pod is ready, and the lease is still held.
    PodReady,
    /// The lease is released, and not yet acquired for the next broker.
    LeaseReleased,
}

const STEPS: usize = 6;
/// The number of times that the operator is killed at each step.
const KILLS: usize = 5;
/// How long the operator runs between observations, which is about the duration of a step.
const RUN_SLICE: Duration = Duration::from_millis(3);
/// How long the operator runs between observations while it waits for a broker.
const WAIT_SLICE: Duration = Duration::from_millis(300);

/// The current step of the roll, and the name and UID of each pod.
struct Observation {
    step: Option<RollStep>,
    uids: Vec<(String, String)>,
}

/// Derives the step from the pods and the lease. There is none once all brokers are restarted.
fn observe(ctx: &TestContext<'_>, before: &[(String, String)]) -> Result<Observation> {
    let pods = ctx.pods("demo")?;
    ensure!(pods.iter().filter(|pod| is_ready(pod)).count() >= 2, "two brokers are down: {pods:?}");
    let output = super::klamm_internal(ctx, &["cluster", "lease", "-o", "json"])?;
    let lease: Value = serde_json::from_str(&output).with_context(|| output.clone())?;
    let uids = uids(&pods);
    let new = uids.iter().filter(|pod| !before.contains(pod)).count();
    let step = if lease["holder"] == OPERATOR_HOLDER {
        let name = format!("demo-{}", lease["broker"]);
        let pod = pods.iter().find(|it| it["metadata"]["name"] == *name);
        Some(match pod {
            None => RollStep::PodStarting,
            Some(pod) if !pod["metadata"]["deletionTimestamp"].is_null() => {
                RollStep::PodTerminating
            }
            Some(pod) if before.iter().any(|(_, uid)| pod["metadata"]["uid"] == **uid) => {
                RollStep::LeaseAcquired
            }
            Some(pod) if is_ready(pod) => RollStep::PodReady,
            Some(_) => RollStep::PodStarting,
        })
    } else if new == 0 {
        Some(RollStep::NotStarted)
    } else {
        (new < before.len()).then_some(RollStep::LeaseReleased)
    };
    Ok(Observation { step, uids })
}

/// The name under which the operator holds the disruption lease.
const OPERATOR_HOLDER: &str = "klamm-operator";

/// Runs the operator in short slices, observes the roll between them, and kills the operator
/// `KILLS` times at each step.
fn kill_operator_at_each_step(ctx: &mut TestContext<'_>) -> Result<()> {
    workload::prepare(ctx, 3)?;
    let workload = Workload::start(ctx)?;
    let mut killed: BTreeMap<RollStep, usize> = BTreeMap::new();
    let is_enough = |killed: &BTreeMap<RollStep, usize>| {
        killed.len() == STEPS && killed.values().all(|it| *it >= KILLS)
    };
    let mut rolls = 0;
    while !is_enough(&killed) {
        let before = ctx.pod_uids("demo")?;
        let mut seen: BTreeSet<(String, String)> = before.iter().cloned().collect();
        change_static_config(ctx, 4_000_000 + rolls)?;
        rolls += 1;
        let started_at = Instant::now();
        loop {
            ensure!(
                started_at.elapsed() < ROLL_TIMEOUT * 4,
                "roll {rolls} does not finish; killed at {killed:?}"
            );
            let holder = ctx.lease_holder()?;
            let Ok(operator) = ctx.pid(OPERATOR_NAMESPACE, &holder) else {
                // A new operator is about to take over.
                sleep(WAIT_SLICE);
                continue;
            };
            send_signal(operator, "STOP")?;
            let observation = observe(ctx, &before);
            let step = observation.as_ref().ok().and_then(|it| it.step);
            let should_kill = step.is_some_and(|it| killed.get(&it).copied().unwrap_or(0) < KILLS);
            if should_kill {
                ctx.kill_operator()?;
            } else {
                send_signal(operator, "CONT")?;
            }
            seen.extend(observation?.uids);
            let Some(step) = step else { break };
            if should_kill {
                *killed.entry(step).or_default() += 1;
                println!("    killed at {step:?}, {killed:?}");
                ctx.wait_for_new_leader(&holder)?;
            } else {
                sleep(if matches!(step, RollStep::PodTerminating | RollStep::PodStarting) {
                    WAIT_SLICE
                } else {
                    RUN_SLICE
                });
            }
        }
        ensure!(seen.len() == 2 * before.len(), "a broker was restarted twice: {seen:?}");
        ctx.wait_for_ready(KIND, "demo", "True", SHORT_TIMEOUT)?;
    }
    ctx.record("rolls", rolls as f64);
    ctx.record("kills", killed.values().sum::<usize>() as f64);
    workload.finish_within(ctx, PAUSE_MAX)
}

/// Covers the steps before the lease is acquired, which last only while the roll is blocked.
fn kill_operator_while_blocked(ctx: &mut TestContext<'_>) -> Result<()> {
    workload::prepare(ctx, 3)?;
    let workload = Workload::start(ctx)?;
    // Change only the pod's image, so that its broker is down but the pod does not count as
    // outdated.
    let set_image =
        |image: &str| ctx.kubectl(&["set", "image", "pod/demo-1", &format!("*={image}")]);
    let image = ctx.get("pod", "demo-1")?["spec"]["containers"][0]["image"].clone();
    set_image("klamm:none")?;
    // The broker acquired the lease to stop and does not release it. The roll waits for the lease
    // to expire, and then for the broker.
    let is_waiting = || {
        let pending = ctx.condition_with_message(KIND, "demo", "RestartPending")?;
        Ok(["broker-1 holds the disruption lease", "node 1 is not back yet"]
            .iter()
            .any(|it| pending.contains(it)))
    };
    check_blocked_roll(ctx, is_waiting, || set_image(image.as_str().unwrap_or_default()))?;
    // A fenced broker is down on purpose, so here the quorum's check blocks the next restart.
    let fence = |annotation: &str| ctx.kubectl(&["annotate", KIND, "demo", annotation]);
    fence("klamm.io/fence=1")?;
    ctx.wait_for_ready(KIND, "demo", "True Fenced", ROLL_TIMEOUT)?;
    let is_blocked = || Ok(ctx.condition(KIND, "demo", "RolloutBlocked")? == "True CannotBeMissed");
    check_blocked_roll(ctx, is_blocked, || fence("klamm.io/fence-"))?;
    workload.finish_within(ctx, PAUSE_MAX)
}

/// Requests a restart of broker 2 while broker 1 is down, and repeatedly kills the operator once
/// `reports_blocked` holds. The restart must happen exactly once, after `unblock`.
fn check_blocked_roll(
    ctx: &TestContext<'_>,
    reports_blocked: impl Fn() -> Result<bool>,
    unblock: impl FnOnce() -> Result<String>,
) -> Result<()> {
    /// How long a new operator is watched for a premature restart.
    const OBSERVATION_TIME: Duration = Duration::from_secs(3);
    let uid = || ctx.get("pod", "demo-2").map(|it| it["metadata"]["uid"].clone());
    wait_until("broker 1 is down", SHORT_TIMEOUT, || {
        Ok((live_brokers(ctx).ok() == Some(2)).then_some(()))
    })?;
    let before = uid()?;
    ctx.kubectl(&["annotate", "pod", "demo-2", "klamm.io/restart=asked"])?;
    for _ in 0..KILLS {
        wait_until("the roll is blocked", SHORT_TIMEOUT, || Ok(reports_blocked()?.then_some(())))?;
        let holder = ctx.lease_holder()?;
        ctx.kill_operator()?;
        ctx.wait_for_new_leader(&holder)?;
        sleep(OBSERVATION_TIME);
        ensure!(uid()? == before, "broker 2 was restarted while another was down");
    }
    unblock()?;
    let after = wait_until("broker 2 is restarted", ROLL_TIMEOUT, || {
        Ok(uid().ok().filter(|it| *it != before))
    })?;
    wait_until_healthy(ctx, 3)?;
    wait_until("the roll is finished", ROLL_TIMEOUT, || {
        Ok(ctx.condition(KIND, "demo", "RestartPending")?.is_empty().then_some(()))
    })?;
    ensure!(uid()? == after, "broker 2 was restarted twice");
    Ok(())
}

/// Returns the number of brokers that the quorum reports as up.
fn live_brokers(ctx: &TestContext<'_>) -> Result<usize> {
    Ok(brokers(ctx)?.iter().filter(|it| it["state"] == "up").count())
}

/// Deletes two pods at once, as a faulty operator would.
fn delete_two_pods(ctx: &mut TestContext<'_>) -> Result<()> {
    workload::prepare(ctx, 3)?;
    let workload = Workload::start(ctx)?;
    for _ in 0..ROLLS {
        let before = ctx.pod_uids("demo")?;
        ctx.kubectl(&["delete", "pod", "demo-0", "demo-1", "--wait=false"])?;
        wait_until("both brokers are back", ROLL_TIMEOUT, || {
            // The queried broker may be the one that is stopping.
            let live = live_brokers(ctx).unwrap_or(2);
            ensure!(live >= 2, "only {live} brokers are up");
            let current = ctx.pod_uids("demo")?;
            let new = current.iter().filter(|pod| !before.contains(pod)).count();
            Ok((new == 2 && ready_pods(ctx)?.len() == 3 && live == 3).then_some(()))
        })?;
    }
    workload.finish_within(ctx, PAUSE_MAX)
}

fn slow_broker(ctx: &mut TestContext<'_>) -> Result<()> {
    workload::prepare(ctx, 3)?;
    let workload = Workload::start(ctx)?;
    for roll in 0..ROLLS {
        let before = ctx.pod_uids("demo")?;
        while_slowed(ctx, "demo-1", || {
            change_static_config(ctx, 4_000_000 + roll)?;
            wait_until_rolled(ctx, &before)
        })?;
    }
    workload.finish_within(ctx, PAUSE_MAX)
}

/// Runs `work` while a broker is paused for half of the time, in short cycles.
fn while_slowed<T>(
    ctx: &TestContext<'_>,
    pod: &str,
    work: impl FnOnce() -> Result<T>,
) -> Result<T> {
    const HALF_CYCLE: Duration = Duration::from_millis(100);
    let stop_flag = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !stop_flag.load(Ordering::Relaxed) {
                // The process ID changes when the broker restarts.
                let Ok(pid) = ctx.pid(ctx.namespace(), pod) else {
                    sleep(HALF_CYCLE);
                    continue;
                };
                while !stop_flag.load(Ordering::Relaxed) && send_signal(pid, "STOP").is_ok() {
                    sleep(HALF_CYCLE);
                    // The process may have been killed in the meantime.
                    let _ = send_signal(pid, "CONT");
                    sleep(HALF_CYCLE);
                }
            }
        });
        let result = work();
        stop_flag.store(true, Ordering::Relaxed);
        result
    })
}

fn eviction_during_roll(ctx: &mut TestContext<'_>) -> Result<()> {
    workload::prepare(ctx, 3)?;
    let workload = Workload::start(ctx)?;
    let path = format!("/api/v1/namespaces/{}/pods/demo-2/eviction", ctx.namespace());
    let eviction = json!({
        "apiVersion": "policy/v1", "kind": "Eviction",
        "metadata": { "name": "demo-2", "namespace": ctx.namespace() },
    });
    let mut rejections = 0;
    for roll in 0..ROLLS {
        let before = ctx.pod_uids("demo")?;
        change_static_config(ctx, 4_000_000 + roll)?;
        wait_until("the first broker is down", ROLL_TIMEOUT, || {
            Ok((ready_pods(ctx)?.len() < 3).then_some(()))
        })?;
        // The PodDisruptionBudget rejects the eviction while a broker is down, and allows it
        // between restarts.
        wait_until("the eviction is allowed", ROLL_TIMEOUT, || {
            let result = ctx
                .env()
                .kubectl_with_input(&["create", "--raw", &path, "-f", "-"], &eviction.to_string());
            rejections += usize::from(result.is_err());
            Ok(result.ok())
        })?;
        wait_until_rolled(ctx, &before)?;
    }
    ctx.record("refused", rejections as f64);
    workload.finish_within(ctx, PAUSE_MAX)
}
