//! What a person does to a single broker with `kubectl klamm`, and how an upgrade ends, while clients never pause.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::super::stage::until;
use super::super::witness::{self, Witness};
use super::super::{Scenario, Stage};
use super::pages::Person;
use super::rolls::{PAUSE_MAX, ready_pods};
use super::sizes::{shares, until_at_rest, voters};
use super::{cluster, klamm_inside, topic, until_whole};

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        number: 64,
        name: "a broker gets an empty disk, which the others fill; not if records are nowhere else",
        limit: Duration::from_secs(300),
        is_smoke: false,
        needs_testbed: true,
        run: replaces,
    },
    Scenario {
        number: 65,
        name: "the first of four brokers is taken away, then another one gives way to a new last one",
        limit: Duration::from_secs(500),
        is_smoke: false,
        needs_testbed: true,
        run: the_first_goes,
    },
    Scenario {
        number: 66,
        name: "a new feature level is final after a while, and a person can say that it is not",
        limit: Duration::from_secs(240),
        is_smoke: false,
        needs_testbed: true,
        run: soaks,
    },
    Scenario {
        number: 67,
        name: "a broker is kept stopped, with its disk to be looked at, and nobody else goes meanwhile",
        limit: Duration::from_secs(300),
        is_smoke: false,
        needs_testbed: true,
        run: fences,
    },
];

const KIND: &str = "cluster.klamm.io";
const SOON: Duration = Duration::from_secs(30);
const LATER: Duration = Duration::from_secs(120);

fn replaces(stage: &mut Stage<'_>) -> Result<()> {
    witness::prepare(stage, 3)?;
    let person = Person::new(stage)?;
    let claim = || stage.get("pvc", "data-demo-1").map(|it| it["metadata"]["uid"].clone());
    let before = claim()?;
    // One broker has each of these alone.
    stage.apply(&topic("alone", "partitions: 6, replicas: 1"))?;
    stage.until_ready("topic.klamm.io", "alone", "True", SOON)?;
    let refused = person.does("kubectl klamm replace 1").err().context("it was done")?;
    ensure!(format!("{refused:#}").contains("no other complete replica"), "{refused:#}");
    ensure!(claim()? == before, "the disk is another one");
    stage.kubectl(&["delete", "topic.klamm.io", "alone"])?;
    let witness = Witness::begin(stage)?;
    person.does("kubectl klamm replace 1 --wait --within 3m")?;
    ensure!(claim()? != before, "the disk is the same");
    let took = until_whole(stage, 3)?;
    drop(person);
    stage.figure("whole_s", took.as_secs_f64());
    witness.end_within(stage, PAUSE_MAX)
}

fn the_first_goes(stage: &mut Stage<'_>) -> Result<()> {
    stage.lets_go_of(&["data-demo-0", "data-demo-1"]);
    witness::prepare(stage, 4)?;
    let witness = Witness::begin(stage)?;
    let person = Person::new(stage)?;
    let refused = person.does("kubectl klamm remove 2").err().context("it was done")?;
    ensure!(format!("{refused:#}").contains("only 0 and 3 can be removed"), "{refused:#}");
    let stays = stage.pod_uids("demo")?.split_off(1);
    person.does("kubectl klamm remove 0")?;
    is_left(stage, &[1, 2, 3])?;
    ensure!(stage.pod_uids("demo")? == stays, "somebody else was restarted");
    let shifted = "{\"spec\":{\"ordinals\":{\"start\":2}}}";
    stage.kubectl(&["patch", KIND, "demo", "--type=merge", "-p", shifted])?;
    is_left(stage, &[2, 3, 4])?;
    let held = shares(stage)?;
    ensure!(held.iter().all(|(_, replicas)| *replicas > 0), "the new one has no share: {held:?}");
    drop(person);
    witness.end_within(stage, PAUSE_MAX)
}

/// Waits until these brokers are there and no others, and all of them vote.
fn is_left(stage: &Stage<'_>, ids: &[i64]) -> Result<()> {
    until(&format!("{ids:?} are left"), LATER, || {
        let there: Vec<i64> = shares(stage).unwrap_or_default().iter().map(|it| it.0).collect();
        Ok((there == ids).then_some(()))
    })?;
    until_at_rest(stage, ids.len())?;
    let votes = voters(stage)?;
    ensure!(votes == ids, "{votes:?} vote");
    Ok(())
}

/// The finalized level, as a new version finds it: a newer one is to be had.
fn level(stage: &Stage<'_>) -> Result<i64> {
    let said = klamm_inside(stage, &["cluster", "features", "-o", "json"])?;
    let all: Value = serde_json::from_str(&said).with_context(|| said.clone())?;
    all[0]["finalized"].as_i64().with_context(|| said.clone())
}

fn soaks(stage: &mut Stage<'_>) -> Result<()> {
    let declared = |after: &str| {
        let upgrade = format!("spec: {{upgrade: {{finalizeAfter: {after}}}, ");
        cluster("demo", 3).replace("spec: {", &upgrade)
    };
    witness::prepare_with(stage, &declared("Manual"))?;
    let witness = Witness::begin(stage)?;
    let newest = level(stage)?;
    until("there is something to be final", SOON, || {
        // Not while replicas are moved for equal shares: that needs the level.
        Ok(klamm_inside(stage, &["cluster", "finalize", "--level", "1", "--downgrade"]).ok())
    })?;
    until("people are told", SOON, || {
        let pending = stage.condition(KIND, "demo", "FinalizePending")?;
        Ok((pending == "True Soaking").then_some(()))
    })?;
    std::thread::sleep(Duration::from_secs(20));
    ensure!(level(stage)? == 1, "nobody has said that it is final");
    stage.apply(&declared("40s"))?;
    until("it is final", LATER, || Ok((level(stage)? == newest).then_some(())))?;
    until("nothing is pending", SOON, || {
        Ok(stage.condition(KIND, "demo", "FinalizePending")?.is_empty().then_some(()))
    })?;
    witness.end_within(stage, PAUSE_MAX)
}

fn fences(stage: &mut Stage<'_>) -> Result<()> {
    witness::prepare(stage, 3)?;
    let witness = Witness::begin(stage)?;
    let person = Person::new(stage)?;
    person.does("kubectl klamm fence 1 --wait --within 2m")?;
    stage.until_ready(KIND, "demo", "True Fenced", SOON)?;
    let pod = stage.get("pod", "demo-1")?;
    ensure!(pod["status"]["phase"] == "Running", "{}", pod["status"]);
    let doctor = "/usr/bin/klamm doctor log /data/klamm/journal-0 --problems";
    person.does(&format!("kubectl exec demo-1 -- {doctor}"))?;
    // The others are needed now.
    let before = stage.pod_uids("demo")?;
    person.does("kubectl klamm restart 2")?;
    until("the restart is held up", SOON, || {
        let blocked = stage.condition(KIND, "demo", "RolloutBlocked")?;
        Ok(blocked.starts_with("True").then_some(()))
    })?;
    std::thread::sleep(Duration::from_secs(10));
    ensure!(stage.pod_uids("demo")? == before, "somebody was restarted");
    person.does("kubectl klamm unfence --wait --within 2m")?;
    until("the restart is made up for", LATER, || {
        let pending = stage.condition(KIND, "demo", "RestartPending")?;
        Ok((pending.is_empty() && ready_pods(stage)?.len() == 3).then_some(()))
    })?;
    until_whole(stage, 3)?;
    drop(person);
    witness.end_within(stage, PAUSE_MAX)
}
