//! Runs the commands of the pages in `docs/operations` as they are written.

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};

use super::super::workload::TOPIC;
use super::super::{Scenario, TestContext, workload};
use super::failures::{pick_victim, pod_nodes};
use super::{klamm, wait_until_healthy};
use crate::cache::run;
use crate::pages::{self, Page, Shell};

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

    /// With `--dist`, uses the release's programs from now on, and loads its image.
    pub(super) fn unpack_dist(&self) -> Result<()> {
        let Some(dist) = &self.stage.env().dist else { return Ok(()) };
        let dist = dist.display();
        let image = tempfile::NamedTempFile::new()?;
        let path = image.path().display().to_string();
        self.run(&format!(
            "cd '{dist}' && sha256sum --check SHA256SUMS && tar -xzf klamm-*-linux-*.tar.gz -C $HOME \
             && zstd -dc klamm-*.image.tar.zst >'{path}'"
        ))?;
        self.stage.env().run_testbed(&["load", &path]).map(drop)
    }

    /// With `--dist`, makes a script use the release's charts.
    pub(super) fn with_dist_charts(&self, mut script: String) -> String {
        if let Some(dist) = &self.stage.env().dist {
            for chart in ["klamm-crds", "klamm-operator"] {
                script = script.replace(
                    &format!("charts/{chart}"),
                    &format!("'{}'/{chart}-*.tgz", dist.display()),
                );
            }
        }
        script
    }

    /// Runs a script and returns its output.
    pub(super) fn run(&self, script: &str) -> Result<String> {
        run(&mut self.command(script))
    }

    /// The command that runs a script in the repository's root.
    pub(super) fn command(&self, script: &str) -> Command {
        let mut command = self.stage.env().command("bash");
        command.args(["-ec", &format!("{}\n{script}", self.variables())]);
        command.current_dir(pages::repository());
        command
    }

    fn variables(&self) -> String {
        let home = self.home.path().display();
        format!(
            "export HOME={home} PATH={home}:$PATH\n[ ! -e $HOME/config ] || export KUBECONFIG=$HOME/config"
        )
    }

    /// Runs the commands of a page and compares their output. `setup` runs first, in the repository's root.
    pub(super) fn follow(&self, page: &Page, setup: &str) -> Result<()> {
        let bash = || self.stage.env().command("bash");
        let mut shell = Shell::new(&bash, &pages::repository())?;
        shell.prepare(&format!("{}\n{setup}", self.variables()))?;
        shell.run(page)
    }

    /// Follows a page in `docs/operations`, after applying `replacements`.
    pub(super) fn run_page(&self, page: &str, replacements: &[(&str, &str)]) -> Result<()> {
        self.follow(&operations_page(page, replacements)?, "")
    }
}

fn operations_page(page: &str, replacements: &[(&str, &str)]) -> Result<Page> {
    let text = pages::read(&format!("docs/operations/{page}"))?;
    Page::parse(page, &replacements.iter().fold(text, |text, (from, to)| text.replace(from, to)))
}

/// Returns the command blocks of a page, after applying `replacements`.
pub(super) fn commands(page: &str, replacements: &[(&str, &str)]) -> Result<Vec<String>> {
    Ok(operations_page(page, replacements)?.scripts())
}

/// The blocks of commands between a heading and the next one, in any file of the repository.
pub(super) fn section(file: &str, heading: &str) -> Result<Vec<String>> {
    Ok(Page::section(file, heading)?.scripts())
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
