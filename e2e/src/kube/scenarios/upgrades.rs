//! Another version of the operator and of the brokers, and the way back. The version before is a build of the commit that
//! `e2e/previous/commit` names.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::Value;

use super::super::stage::until;
use super::super::witness::{self, Witness};
use super::super::{Scenario, Stage};
use super::pages::{Person, commands};
use super::rolls::{PAUSE_MAX, until_rolled};
use super::{klamm_inside, topic};
use crate::cache;

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        number: 31,
        name: "the operator of the version before gives way to this one: no broker restarts, no spec changes",
        limit: Duration::from_secs(240),
        is_smoke: false,
        needs_testbed: true,
        run: |stage| after_the_one_before(stage, operator),
    },
    Scenario {
        number: 32,
        name: "brokers of the version before become this one, go back, and come to stay, while clients go on",
        limit: Duration::from_secs(600),
        is_smoke: false,
        needs_testbed: true,
        run: |stage| after_the_one_before(stage, brokers),
    },
];

const KIND: &str = "cluster.klamm.io";
/// The image of the version before.
const PREVIOUS: &str = "klamm:previous";
const SOON: Duration = Duration::from_secs(30);
/// How long an operator that is new may take to find something to change.
const LOOKS: Duration = Duration::from_secs(20);

/// The folder with the image and the charts of the version before, which is built once.
pub(super) fn previous() -> Result<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    cache::built("previous", &root.join("previous"), |folder| {
        cache::run(Command::new("./build.sh").arg(root).current_dir(folder)).map(drop)
    })
}

/// Runs with an operator and brokers of the version before; this one's operator is there afterwards.
pub(super) fn after_the_one_before(
    stage: &mut Stage<'_>,
    run: fn(&mut Stage<'_>) -> Result<()>,
) -> Result<()> {
    let (site, previous) = (stage.site(), previous()?);
    let image = previous.join("klamm.tar");
    site.harm(&["load", image.to_str().context("the archive's path is not text")?])?;
    let begun = site
        .install_charts(&previous.join("charts"), &["--set", "image.tag=previous"])
        .and_then(|()| witness::prepare(stage, 3));
    let done = begun.and_then(|()| run(stage));
    done.and(site.install(None))
}

/// What `docs/operations/upgrade.md` has a person type: for the operator, the brokers, the way back, and the end.
fn page() -> Result<[String; 4]> {
    // Both versions have one number here: that of before has another tag, by a value that Helm would keep.
    let words = [("klamm:0.1.0", PREVIOUS), ("--wait", "--wait --reset-values")];
    let found = commands("upgrade.md", &words)?;
    found.try_into().map_err(|found| anyhow!("the page has other steps: {found:#?}"))
}

/// Installs this version's operator, and gives the image that it offers to the brokers.
pub(super) fn upgrade_operator(stage: &Stage<'_>) -> Result<String> {
    let [operator, ..] = page()?;
    Person::new(stage)?.does(&operator)?;
    until("the brokers' upgrade is offered", SOON, || {
        let found = stage.get(KIND, "demo")?;
        let mut conditions = found["status"]["conditions"].as_array().into_iter().flatten();
        let offer = conditions.find(|it| it["type"] == "UpgradeAvailable");
        let message = offer.and_then(|it| it["message"].as_str());
        Ok(message.and_then(|it| Some(it.rsplit_once("spec.image: ")?.1.to_owned())))
    })
}

fn operator(stage: &mut Stage<'_>) -> Result<()> {
    stage.apply(&topic("orders", "partitions: 3, replicas: 3"))?;
    stage.until_ready("topic.klamm.io", "orders", "True", SOON)?;
    let specs = |stage: &Stage<'_>| -> Result<Vec<Value>> {
        let all = ["clusters.klamm.io", "topics.klamm.io"].map(|kind| {
            let found = stage.site().json(&["-n", stage.namespace(), "get", kind])?;
            let items = found["items"].as_array().into_iter().flatten();
            Ok(items.map(|it| it["spec"].clone()).collect::<Vec<_>>())
        });
        Ok(all.into_iter().collect::<Result<Vec<_>>>()?.concat())
    };
    let before = (stage.pod_uids("demo")?, specs(stage)?);
    upgrade_operator(stage)?;
    sleep(LOOKS);
    let after = (stage.pod_uids("demo")?, specs(stage)?);
    ensure!(before == after, "something changed: {before:#?}, {after:#?}");
    let pending = stage.condition(KIND, "demo", "RestartPending")?;
    ensure!(pending.is_empty(), "brokers are to be restarted: {pending}");
    stage.until_ready(KIND, "demo", "True Available", SOON).map(drop)
}

fn brokers(stage: &mut Stage<'_>) -> Result<()> {
    let offered = upgrade_operator(stage)?;
    let witness = Witness::begin(stage)?;
    let levels = |stage: &Stage<'_>| klamm_inside(stage, &["cluster", "features", "-o", "json"]);
    let finalized = |said: &str| -> Result<Vec<Value>> {
        let all: Value = serde_json::from_str(said).with_context(|| said.to_owned())?;
        // A feature that only the newer build knows is listed at level 0.
        let levels = all.as_array().into_iter().flatten().map(|it| it["finalized"].clone());
        Ok(levels.filter(|level| *level != 0).collect())
    };
    let before = finalized(&levels(stage)?)?;
    let ([_, forth, back, end], person) = (page()?, Person::new(stage)?);
    for (next, script) in [(&*offered, &forth), (PREVIOUS, &back), (&offered, &forth)] {
        let pods = stage.pod_uids("demo")?;
        person.does(script)?;
        until_rolled(stage, &pods).with_context(|| next.to_owned())?;
        let run = stage.kubectl(&[
            "get",
            "pods",
            "-o",
            "jsonpath={.items[*].spec.containers[0].image}",
        ])?;
        ensure!(run.split(' ').all(|it| it == next), "not all run {next}: {run}");
        ensure!(finalized(&levels(stage)?)? == before, "nobody has ended the upgrade");
    }
    person.does(&end)?;
    drop(person);
    witness.end_within(stage, PAUSE_MAX)
}
