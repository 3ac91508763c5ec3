//! Runs the commands of the pages in `docs/operations` as they are written.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::super::workload::TOPIC;
use super::super::{Scenario, TestContext, workload};
use super::failures::{pick_victim, pod_nodes};
use super::{klamm, wait_until_healthy};
use crate::cache::run;

pub(super) const ALL: &[Scenario] = &[Scenario {
    number: 60,
    name: "the commands on the operations pages work as documented",
    time_limit: Duration::from_secs(900),
    is_smoke: false,
    needs_testbed: true,
    run: run_runbooks,
}];

const READY_TIMEOUT: Duration = Duration::from_secs(90);

/// A user's shell, with the kubectl plugin and a kubeconfig that selects the scenario's namespace.
pub(super) struct KubectlSession<'a> {
    stage: &'a TestContext<'a>,
    home: tempfile::TempDir,
}

impl<'a> KubectlSession<'a> {
    pub(super) fn new(stage: &'a TestContext<'a>) -> Result<Self> {
        let home = tempfile::tempdir()?;
        for name in ["klamm", "kubectl-klamm"] {
            std::os::unix::fs::symlink(crate::server::klamm_binary()?, home.path().join(name))?;
        }
        let session = Self { stage, home };
        let namespace = stage.namespace();
        session.run(&format!(
            "cp $KUBECONFIG $HOME/config && KUBECONFIG=$HOME/config kubectl config set-context --current \
             --namespace={namespace}"
        ))?;
        Ok(session)
    }

    /// Runs a script and returns its output.
    pub(super) fn run(&self, script: &str) -> Result<String> {
        run(&mut self.command(script))
    }

    /// The command that runs a script in the repository's root.
    pub(super) fn command(&self, script: &str) -> Command {
        let home = self.home.path().display();
        let script = format!(
            "export HOME={home} PATH={home}:$PATH\n[ ! -e $HOME/config ] || export KUBECONFIG=$HOME/config\n{script}"
        );
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let mut command = self.stage.env().command("bash");
        command.args(["-ec", &script]).current_dir(root);
        command
    }

    /// Runs the commands of a page, after applying `replacements`.
    pub(super) fn run_page(&self, page: &str, replacements: &[(&str, &str)]) -> Result<()> {
        for script in commands(page, replacements)? {
            self.run(&script).with_context(|| format!("{page}: {script}"))?;
        }
        Ok(())
    }
}

/// Returns the command blocks of a page, after applying `replacements`.
pub(super) fn commands(page: &str, replacements: &[(&str, &str)]) -> Result<Vec<String>> {
    let text = read(&format!("docs/operations/{page}"))?;
    blocks(page, &replacements.iter().fold(text, |text, (from, to)| text.replace(from, to)))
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

fn run_runbooks(stage: &mut TestContext<'_>) -> Result<()> {
    stage.expect_claim_deletions(&["data-demo-3", "data-demo-4"]);
    workload::prepare(stage, 3)?;
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(file.path(), "still here\n")?;
    // Write to the partition that is later inspected on disk, because an empty partition has no
    // directory.
    klamm(stage, &["produce", TOPIC, "-p", "0", "--file", &file.path().display().to_string()])?;
    {
        let stage = &*stage;
        let session = KubectlSession::new(stage)?;
        let before = stage.pod_uids("demo")?;
        session.run_page("restart.md", &[])?;
        wait_until_healthy(stage, 3)?;
        let current = stage.pod_uids("demo")?;
        ensure!(before.iter().all(|pod| !current.contains(pod)), "a broker was not restarted");
        session.run_page("drain.md", &[("NODE", "n2")])?;
        wait_until_healthy(stage, 3)?;
        session.run_page("replace-a-disk.md", &[])?;
        wait_until_healthy(stage, 3)?;
        session.run_page("fence.md", &[("orders-0", "journal-0")])?;
        wait_until_healthy(stage, 3)?;
        for count in [5, 3] {
            session.run_page("resize.md", &[("=5", &format!("={count}"))])?;
            wait_until_healthy(stage, count)?;
        }
        session.run_page("hibernate.md", &[])?;
        wait_until_healthy(stage, 3)?;
        lose_node(stage, &session)?;
    }
    let read = klamm(stage, &["consume", TOPIC, "--exit-at-end"])?;
    ensure!(read == "still here\n", "{read:?}");
    Ok(())
}

pub(super) fn lose_node(stage: &TestContext<'_>, session: &KubectlSession<'_>) -> Result<()> {
    let (pod, node_number) = pick_victim(stage)?;
    let node = format!("n{node_number}");
    stage.env().run_testbed(&["node", &node_number, "cut"])?;
    let result = session.run_page("node-failure.md", &[("NODE", &node)]).and_then(|()| {
        super::super::context::wait_until(
            "the broker runs on another node",
            READY_TIMEOUT * 2,
            || Ok(pod_nodes(stage)?.get(&pod).filter(|it| **it != node_number).map(drop)),
        )?;
        wait_until_healthy(stage, 3)
    });
    stage.env().run_testbed(&["node", &node_number, "boot"])?;
    session.run(&format!("kubectl taint nodes {node} node.kubernetes.io/out-of-service-"))?;
    let ready = ["wait", "--for=condition=Ready", &format!("node/{node}"), "--timeout=60s"];
    stage.env().kubectl(&ready)?;
    result.map(drop)
}
