//! Rolls that are disturbed: by brokers that are slow, paused or killed, by people who take pods away, and by operators
//! that end.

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
        name: "no broker is restarted while another is paused, and the roll says for which partitions",
        time_limit: Duration::from_secs(240),
        is_smoke: false,
        needs_testbed: true,
        run: paused_broker,
    },
    Scenario {
        number: 18,
        name: "a broker is killed during a roll, which waits for it and goes on",
        time_limit: Duration::from_secs(900),
        is_smoke: false,
        needs_testbed: true,
        run: killed_broker,
    },
    Scenario {
        number: 56,
        name: "the operator is killed at each step of a roll, five times, and nobody is restarted twice",
        time_limit: Duration::from_secs(1800),
        is_smoke: false,
        needs_testbed: true,
        run: kill_operator_at_each_step,
    },
    Scenario {
        number: 57,
        name: "two brokers' pods are deleted at once: the second waits until the first is back",
        time_limit: Duration::from_secs(900),
        is_smoke: false,
        needs_testbed: true,
        run: delete_two_pods,
    },
    Scenario {
        number: 58,
        name: "a roll with a broker that is slow",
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
        name: "a broker is killed while another is being restarted: clients wait for one of them, and nothing is lost",
        time_limit: Duration::from_secs(900),
        is_smoke: false,
        needs_testbed: true,
        run: second_broker_killed,
    },
    Scenario {
        number: 72,
        name: "the operator is killed five times while a roll waits for a broker, and five times while it is refused the lease",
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
    wait_until("broker 2 is away", SHORT_TIMEOUT, || {
        Ok(ctx.condition(KIND, "demo", "Ready")?.contains("BrokerDown").then_some(()))
    })?;
    ctx.kubectl(&["annotate", "pod", "demo-0", "demo-1", "klamm.io/restart=asked"])?;
    let message = wait_until("the roll is held up", SHORT_TIMEOUT, || {
        let cluster = ctx.get(KIND, "demo")?;
        let conditions = cluster["status"]["conditions"].as_array().cloned().unwrap_or_default();
        let blocked = conditions.into_iter().find(|it| it["type"] == "RolloutBlocked");
        Ok(blocked.and_then(|it| Some(it["message"].as_str()?.to_owned())))
    })?;
    ensure!(message.contains(", including "), "it names no partition: {message}");
    sleep(Duration::from_secs(10));
    ensure!(ctx.pod_uids("demo")? == before, "somebody was restarted");
    ctx.signal("demo-2", "CONT")?;
    let others: Vec<_> = before.iter().filter(|(name, _)| name != "demo-2").cloned().collect();
    wait_until("the other two are restarted", ROLL_TIMEOUT, || {
        let current = ctx.pod_uids("demo")?;
        Ok((current.len() == 3 && others.iter().all(|pod| !current.contains(pod))).then_some(()))
    })?;
    workload.finish_within(ctx, UNRESPONSIVE_PAUSE_MAX)
}

/// Begins a roll. Gives the pods of before once the first is gone, and the name of one of the other two, in turn.
fn begin_roll(ctx: &TestContext<'_>, roll: usize) -> Result<(Vec<(String, String)>, String)> {
    let before = ctx.pod_uids("demo")?;
    change_static_config(ctx, 4_000_000 + roll)?;
    let other = wait_until("the first is restarted", ROLL_TIMEOUT, || {
        let current = ctx.pod_uids("demo")?;
        let (old, replaced): (Vec<_>, Vec<_>) =
            before.iter().partition(|pod| current.contains(pod));
        Ok(old.get(roll % 2).filter(|_| !replaced.is_empty()).map(|(name, _)| name.clone()))
    })?;
    Ok((before, other))
}

/// The kill comes just before the operator would go on to the second broker: were two away, it would be its fault.
fn killed_broker(ctx: &mut TestContext<'_>) -> Result<()> {
    workload::prepare(ctx, 3)?;
    let workload = Workload::start(ctx)?;
    for roll in 0..ROLLS {
        let operator = ctx.pid(OPERATOR_NAMESPACE, &ctx.lease_holder()?)?;
        let (before, victim) = begin_roll(ctx, roll)?;
        send_signal(operator, "STOP")?;
        let killed = wait_until("the first is back", ROLL_TIMEOUT, || {
            Ok((ready_pods(ctx)?.len() == 3 && are_in_sync(ctx, 3)).then_some(()))
        })
        .and_then(|()| ctx.signal(&victim, "KILL"));
        send_signal(operator, "CONT")?;
        killed?;
        wait_until_rolled(ctx, &before).with_context(|| format!("roll {roll}"))?;
    }
    workload.finish_within(ctx, PAUSE_MAX)
}

/// Two of three are away, which no operator can prevent: nothing is acknowledged until a kubelet has started one.
fn second_broker_killed(ctx: &mut TestContext<'_>) -> Result<()> {
    workload::prepare(ctx, 3)?;
    let workload = Workload::start(ctx)?;
    for roll in 0..ROLLS {
        let (before, victim) = begin_roll(ctx, roll)?;
        ctx.signal(&victim, "KILL")?;
        // `until_rolled` would take two that are away for the operator's fault.
        wait_until("all are restarted", ROLL_TIMEOUT, || {
            let current = ctx.pod_uids("demo")?;
            let is_new = current.len() == 3 && current.iter().all(|pod| !before.contains(pod));
            Ok((is_new && ready_pods(ctx)?.len() == 3).then_some(()))
        })?;
        wait_until_rolled(ctx, &before)?;
    }
    workload.finish_within(ctx, UNRESPONSIVE_PAUSE_MAX)
}

/// Where a roll is, as it shows while the operator is stopped. Picking a broker, looking at the others and asking the quorum
/// leave no trace, so that they are one step to the operator that comes next ([`while_held_up`] keeps it at the last two); and a
/// broker hands over by itself while it ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum RollStep {
    /// Nobody was restarted, and the lease is not taken.
    NotStarted,
    /// The lease is taken, and the pod untouched.
    LeaseAcquired,
    /// The pod was told to go.
    PodTerminating,
    /// It is being made anew.
    PodStarting,
    /// It is there, and the lease not given back.
    PodReady,
    /// The lease was given back, and not taken for the next.
    LeaseReleased,
}

const STEPS: usize = 6;
/// How often the operator is killed at each step.
const KILLS: usize = 5;
/// How long it runs between two looks: about as long as a step takes it.
const RUN_SLICE: Duration = Duration::from_millis(3);
/// The same while it waits for a broker.
const WAIT_SLICE: Duration = Duration::from_millis(300);

/// The pods by name, each with its uid, and what is looked at.
struct Observation {
    step: Option<RollStep>,
    uids: Vec<(String, String)>,
}

/// Looks at pods and lease; no step if all are restarted.
fn observe(ctx: &TestContext<'_>, before: &[(String, String)]) -> Result<Observation> {
    let pods = ctx.pods("demo")?;
    ensure!(pods.iter().filter(|pod| is_ready(pod)).count() >= 2, "two are away: {pods:?}");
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

/// Under which name the operator has the disruption lease.
const OPERATOR_HOLDER: &str = "klamm-operator";

/// The operator runs in slices. Between them is looked where the roll is; at each step it is killed so often.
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
                "roll {rolls} does not end; killed at {killed:?}"
            );
            let holder = ctx.lease_holder()?;
            let Ok(operator) = ctx.pid(OPERATOR_NAMESPACE, &holder) else {
                // Another one is about to take over.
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
        ensure!(seen.len() == 2 * before.len(), "somebody was restarted twice: {seen:?}");
        ctx.wait_for_ready(KIND, "demo", "True", SHORT_TIMEOUT)?;
    }
    ctx.record("rolls", rolls as f64);
    ctx.record("kills", killed.values().sum::<usize>() as f64);
    workload.finish_within(ctx, PAUSE_MAX)
}

/// The steps before the lease is taken are over in a moment, unless something holds the roll up.
fn kill_operator_while_blocked(ctx: &mut TestContext<'_>) -> Result<()> {
    workload::prepare(ctx, 3)?;
    let workload = Workload::start(ctx)?;
    // Of the pod alone, which is not outdated by that: its broker is just away.
    let set_image =
        |image: &str| ctx.kubectl(&["set", "image", "pod/demo-1", &format!("*={image}")]);
    let image = ctx.get("pod", "demo-1")?["spec"]["containers"][0]["image"].clone();
    set_image("klamm:none")?;
    // It has taken the lease to stop, and does not give it back: the roll waits for that to end, then for the broker.
    let is_waiting = || {
        let pending = ctx.condition_with_message(KIND, "demo", "RestartPending")?;
        Ok(["broker-1 holds the disruption lease", "node 1 is not back yet"]
            .iter()
            .any(|it| pending.contains(it)))
    };
    check_blocked_roll(ctx, is_waiting, || set_image(image.as_str().unwrap_or_default()))?;
    // One that is fenced is where it is to be: it is the quorum that cannot do without another.
    let fence = |annotation: &str| ctx.kubectl(&["annotate", KIND, "demo", annotation]);
    fence("klamm.io/fence=1")?;
    ctx.wait_for_ready(KIND, "demo", "True Fenced", ROLL_TIMEOUT)?;
    let is_blocked = || Ok(ctx.condition(KIND, "demo", "RolloutBlocked")? == "True CannotBeMissed");
    check_blocked_roll(ctx, is_blocked, || fence("klamm.io/fence-"))?;
    workload.finish_within(ctx, PAUSE_MAX)
}

/// Asks for a restart of broker 2 while 1 is away, and kills the operator that `says_why` it waits, again and again. The
/// restart follows `mend`, and happens once.
fn check_blocked_roll(
    ctx: &TestContext<'_>,
    reports_blocked: impl Fn() -> Result<bool>,
    unblock: impl FnOnce() -> Result<String>,
) -> Result<()> {
    /// How long an operator that has taken over is given to do what it should not.
    const OBSERVATION_TIME: Duration = Duration::from_secs(3);
    let uid = || ctx.get("pod", "demo-2").map(|it| it["metadata"]["uid"].clone());
    wait_until("broker 1 is away", SHORT_TIMEOUT, || {
        Ok((live_brokers(ctx).ok() == Some(2)).then_some(()))
    })?;
    let before = uid()?;
    ctx.kubectl(&["annotate", "pod", "demo-2", "klamm.io/restart=asked"])?;
    for _ in 0..KILLS {
        wait_until("the roll is held up", SHORT_TIMEOUT, || Ok(reports_blocked()?.then_some(())))?;
        let holder = ctx.lease_holder()?;
        ctx.kill_operator()?;
        ctx.wait_for_new_leader(&holder)?;
        sleep(OBSERVATION_TIME);
        ensure!(uid()? == before, "it was restarted while another was away");
    }
    unblock()?;
    let after =
        wait_until("it is restarted", ROLL_TIMEOUT, || Ok(uid().ok().filter(|it| *it != before)))?;
    wait_until_healthy(ctx, 3)?;
    wait_until("the roll is over", ROLL_TIMEOUT, || {
        Ok(ctx.condition(KIND, "demo", "RestartPending")?.is_empty().then_some(()))
    })?;
    ensure!(uid()? == after, "it was restarted twice");
    Ok(())
}

/// How many brokers the quorum counts on.
fn live_brokers(ctx: &TestContext<'_>) -> Result<usize> {
    Ok(brokers(ctx)?.iter().filter(|it| it["state"] == "up").count())
}

/// What an operator with a fault would do.
fn delete_two_pods(ctx: &mut TestContext<'_>) -> Result<()> {
    workload::prepare(ctx, 3)?;
    let workload = Workload::start(ctx)?;
    for _ in 0..ROLLS {
        let before = ctx.pod_uids("demo")?;
        ctx.kubectl(&["delete", "pod", "demo-0", "demo-1", "--wait=false"])?;
        wait_until("both are there again", ROLL_TIMEOUT, || {
            // Whoever is asked may be the one that goes.
            let live = live_brokers(ctx).unwrap_or(2);
            ensure!(live >= 2, "only {live} serve");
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

/// Lets a broker run for half of the time only, in pieces, while `work` is done.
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
                // After its restart it is another process.
                let Ok(pid) = ctx.pid(ctx.namespace(), pod) else {
                    sleep(HALF_CYCLE);
                    continue;
                };
                while !stop_flag.load(Ordering::Relaxed) && send_signal(pid, "STOP").is_ok() {
                    sleep(HALF_CYCLE);
                    // It may have been killed meanwhile.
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
        wait_until("the first is away", ROLL_TIMEOUT, || {
            Ok((ready_pods(ctx)?.len() < 3).then_some(()))
        })?;
        // The budget refuses it while somebody is away, and lets it through between two.
        wait_until("the eviction is let through", ROLL_TIMEOUT, || {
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
