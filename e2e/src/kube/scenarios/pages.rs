//! The pages of `docs/operations`, done as they are written.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::super::witness::TOPIC;
use super::super::{Scenario, Stage, witness};
use super::losses::{machines, victim};
use super::{klamm, until_whole};
use crate::cache::run;

pub(super) const ALL: &[Scenario] = &[Scenario {
    number: 60,
    name: "whoever does what the pages on operating say comes to what they say",
    limit: Duration::from_secs(900),
    is_smoke: false,
    needs_testbed: true,
    run: pages,
}];

const READY: Duration = Duration::from_secs(90);

/// A person at a terminal: a kubeconfig whose namespace is the stage's, and kubectl's plugin.
pub(super) struct Person<'a> {
    stage: &'a Stage<'a>,
    home: tempfile::TempDir,
}

impl<'a> Person<'a> {
    pub(super) fn new(stage: &'a Stage<'a>) -> Result<Self> {
        let home = tempfile::tempdir()?;
        for name in ["klamm", "kubectl-klamm"] {
            std::os::unix::fs::symlink(crate::server::klamm_binary()?, home.path().join(name))?;
        }
        let person = Self { stage, home };
        let namespace = stage.namespace();
        person.does(&format!(
            "cp $KUBECONFIG $HOME/config && KUBECONFIG=$HOME/config kubectl config set-context --current \
             --namespace={namespace}"
        ))?;
        Ok(person)
    }

    /// What a script says.
    pub(super) fn does(&self, script: &str) -> Result<String> {
        run(&mut self.command(script))
    }

    /// The command that runs a script in the repository's root.
    pub(super) fn command(&self, script: &str) -> Command {
        let home = self.home.path().display();
        let script = format!(
            "export HOME={home} PATH={home}:$PATH\n[ ! -e $HOME/config ] || export KUBECONFIG=$HOME/config\n{script}"
        );
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let mut command = self.stage.site().command("bash");
        command.args(["-ec", &script]).current_dir(root);
        command
    }

    /// Carries out the commands of a page, with these words in place of others.
    pub(super) fn follows(&self, page: &str, words: &[(&str, &str)]) -> Result<()> {
        for script in commands(page, words)? {
            self.does(&script).with_context(|| format!("{page}: {script}"))?;
        }
        Ok(())
    }
}

/// The blocks of commands on a page, with these words in place of others.
pub(super) fn commands(page: &str, words: &[(&str, &str)]) -> Result<Vec<String>> {
    let text = read(&format!("docs/operations/{page}"))?;
    blocks(page, &words.iter().fold(text, |text, (from, to)| text.replace(from, to)))
}

/// The blocks of commands between a heading and the next one, in any file of the repository.
pub(super) fn section(file: &str, heading: &str) -> Result<Vec<String>> {
    let text = read(file)?;
    let (_, rest) =
        text.split_once(&format!("# {heading}\n")).with_context(|| heading.to_owned())?;
    blocks(heading, rest.split("\n##").next().unwrap_or(rest))
}

fn read(file: &str) -> Result<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(file);
    std::fs::read_to_string(&path).with_context(|| path.display().to_string())
}

fn blocks(source: &str, text: &str) -> Result<Vec<String>> {
    let blocks = text.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next());
    let blocks: Vec<String> = blocks.map(str::to_owned).collect();
    ensure!(!blocks.is_empty(), "{source} has no commands");
    Ok(blocks)
}

fn pages(stage: &mut Stage<'_>) -> Result<()> {
    stage.lets_go_of(&["data-demo-3", "data-demo-4"]);
    witness::prepare(stage, 3)?;
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(file.path(), "still here\n")?;
    // To the partition that is looked at on a disk: one without records has no folder.
    klamm(stage, &["produce", TOPIC, "-p", "0", "--file", &file.path().display().to_string()])?;
    {
        let stage = &*stage;
        let person = Person::new(stage)?;
        let before = stage.pod_uids("demo")?;
        person.follows("restart.md", &[])?;
        until_whole(stage, 3)?;
        let now = stage.pod_uids("demo")?;
        ensure!(before.iter().all(|pod| !now.contains(pod)), "somebody was not restarted");
        person.follows("drain.md", &[("NODE", "n2")])?;
        until_whole(stage, 3)?;
        person.follows("replace-a-disk.md", &[])?;
        until_whole(stage, 3)?;
        person.follows("fence.md", &[("orders-0", "journal-0")])?;
        until_whole(stage, 3)?;
        for count in [5, 3] {
            person.follows("resize.md", &[("=5", &format!("={count}"))])?;
            until_whole(stage, count)?;
        }
        person.follows("hibernate.md", &[])?;
        until_whole(stage, 3)?;
        loses_a_machine(stage, &person)?;
    }
    let read = klamm(stage, &["consume", TOPIC, "--exit-at-end"])?;
    ensure!(read == "still here\n", "{read:?}");
    Ok(())
}

fn loses_a_machine(stage: &Stage<'_>, person: &Person<'_>) -> Result<()> {
    let (pod, number) = victim(stage)?;
    let node = format!("n{number}");
    stage.site().harm(&["node", &number, "cut"])?;
    let moved = person.follows("node-failure.md", &[("NODE", &node)]).and_then(|()| {
        super::super::stage::until("its broker runs elsewhere", READY * 2, || {
            Ok(machines(stage)?.get(&pod).filter(|it| **it != number).map(drop))
        })?;
        until_whole(stage, 3)
    });
    stage.site().harm(&["node", &number, "boot"])?;
    person.does(&format!("kubectl taint nodes {node} node.kubernetes.io/out-of-service-"))?;
    let ready = ["wait", "--for=condition=Ready", &format!("node/{node}"), "--timeout=60s"];
    stage.site().kubectl(&ready)?;
    moved.map(drop)
}
