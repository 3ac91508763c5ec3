//! An hour in which all that happens to a cluster in its life happens to one.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::super::evidence::OPERATOR;
use super::super::stage::until;
use super::super::witness::{self, Witness};
use super::super::{Scenario, Stage};
use super::losses::{kill, until_started_again};
use super::rolls::{change, until_rolled};
use super::{active_controller, cluster, klamm, topic, until_whole};
use crate::process::memory;

pub(super) const ALL: &[Scenario] = &[Scenario {
    number: 48,
    name: "an hour of kills, rolls, other sizes and resets: nothing is lost, and nobody takes more and more memory",
    limit: Duration::from_secs(5400),
    is_smoke: false,
    needs_testbed: true,
    run: soak,
}];

/// For how long, in minutes; something shorter tries the scenario itself.
const MINUTES: &str = "KLAMM_SOAK_MINUTES";
const SOON: Duration = Duration::from_secs(30);
/// How long a client may wait when a process ends.
const PAUSE_MAX: Duration = Duration::from_secs(5);
const RECORDS: usize = 30;
const GROUP: &str = "night-watch";
/// What was written last stays in memory, up to a bound (64 MiB) that the clients reach only towards the end: with a lower
/// one, more memory in the end than in the beginning is a leak.
const SMALL_CACHE: &str = "config: {klamm.tail.cache.bytes: \"4194304\", ";
/// How much more memory a process may take in the end than in the beginning.
const GROWS_MAX: f64 = 1.25;

/// What the brokers and the operator take, in bytes: the largest of the brokers counts.
#[derive(Clone, Copy)]
struct Memory {
    broker: f64,
    operator: f64,
}

fn soak(stage: &mut Stage<'_>) -> Result<()> {
    let minutes = std::env::var(MINUTES).ok().map_or(Ok(60), |it| it.parse::<u64>());
    let long = Duration::from_secs(60 * minutes.with_context(|| format!("${MINUTES}"))?);
    stage.lets_go_of(&["data-demo-3"]);
    witness::prepare_with(stage, &cluster("demo", 3).replace("config: {", SMALL_CACHE))?;
    stage.apply(&topic("orders", "partitions: 3, replicas: 3"))?;
    stage.until_ready("topic.klamm.io", "orders", "True", SOON)?;
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(file.path(), "an order\n".repeat(RECORDS))?;
    klamm(stage, &["produce", "orders", "--file", &file.path().display().to_string()])?;
    // There is no reset of a group that never was.
    reads(stage, RECORDS)?;
    let witness = Witness::begin(stage)?;
    let begun = Instant::now();
    let (mut round, mut taken) = (0, Vec::new());
    while begun.elapsed() < long {
        let count = if matches!(round % 7, 2 | 3) { 4 } else { 3 };
        let told = happens(stage, round).with_context(|| format!("round {round}"))?;
        until_whole(stage, count).with_context(|| format!("after round {round}: {told}"))?;
        taken.push(measure(stage)?);
        // Now, while the logs that explain it are there.
        let pause = witness.longest_pause();
        println!("    round {round}: {told}; the longest pause so far was {pause:?}");
        ensure!(pause <= PAUSE_MAX, "round {round}: {told}, and a partition paused for {pause:?}");
        round += 1;
    }
    stage.figure("rounds", round as f64);
    for (name, of) in
        [("broker", (|it| it.broker) as fn(&Memory) -> f64), ("operator", |it| it.operator)]
    {
        let third = (taken.len() / 3).max(1);
        let mean = |some: &[Memory]| some.iter().map(of).sum::<f64>() / some.len() as f64;
        let (first, last) = (mean(&taken[..third]), mean(&taken[taken.len() - third..]));
        stage.figure(&format!("{name}_bytes"), last);
        ensure!(last <= first * GROWS_MAX, "a {name} took {first} bytes, and later {last}");
    }
    witness.end_within(stage, PAUSE_MAX)
}

/// One thing after the other; says which.
fn happens(stage: &Stage<'_>, round: usize) -> Result<&'static str> {
    let scale = |replicas: u8| {
        let patch = format!("{{\"spec\":{{\"replicas\":{replicas}}}}}");
        stage.kubectl(&["patch", "cluster.klamm.io", "demo", "--type=merge", "-p", &patch])
    };
    Ok(match round % 7 {
        0 => {
            kill(stage, &[&format!("demo-{}", round / 7 % 3)])?;
            "a broker was killed"
        }
        1 => {
            let before = stage.pod_uids("demo")?;
            change(stage, 4_000_000 + round)?;
            until_rolled(stage, &before)?;
            "all were restarted"
        }
        2 => {
            scale(4)?;
            "a fourth broker came"
        }
        3 => {
            stage.kill_operator()?;
            "the operator was killed"
        }
        4 => {
            scale(3)?;
            "the fourth broker left"
        }
        5 => {
            let pod = active_controller(stage)?;
            let before = stage.process(stage.namespace(), &pod)?;
            stage.kubectl(&["delete", "pod", &pod, "--force", "--grace-period=0"])?;
            until_started_again(stage, &pod, before)?;
            "the active controller's pod was deleted"
        }
        _ => {
            reset(stage, round)?;
            "a group was reset"
        }
    })
}

/// Has a group read all once more.
fn reset(stage: &Stage<'_>, round: usize) -> Result<()> {
    stage.apply(&format!(
        "apiVersion: klamm.io/v1alpha1\nkind: ConsumerGroup\nmetadata: {{name: {GROUP}}}\nspec: {{clusterRef: {{name: \
         demo}}, reset: {{token: round-{round}, to: {{position: Earliest}}}}}}\n"
    ))?;
    until("the reset is carried out", SOON, || {
        let last = stage.get("consumergroup.klamm.io", GROUP)?["status"]["lastReset"].clone();
        let is_done = last["token"] == *format!("round-{round}") && last["phase"] == "Complete";
        Ok(is_done.then_some(()))
    })?;
    reads(stage, RECORDS)?;
    reads(stage, 0)
}

/// The group reads what is left for it: so many records.
fn reads(stage: &Stage<'_>, left: usize) -> Result<()> {
    let read =
        klamm(stage, &["consume", "orders", "--group", GROUP, "--exit-at-end"])?.lines().count();
    ensure!(read == left, "the group has read {read} records, not {left}");
    Ok(())
}

fn measure(stage: &Stage<'_>) -> Result<Memory> {
    let mut broker: f64 = 0.0;
    for pod in ["demo-0", "demo-1", "demo-2"] {
        broker = broker.max(memory(stage.process(stage.namespace(), pod)?, "VmRSS")? as f64);
    }
    let operator = until("an operator runs", SOON, || {
        Ok(stage.holder().and_then(|it| stage.process(OPERATOR, &it)).ok())
    })?;
    Ok(Memory { broker, operator: memory(operator, "VmRSS")? as f64 })
}
