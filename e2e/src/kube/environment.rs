//! The Kubernetes that is used: the testbed of `e2e/kube`, or whatever a kubeconfig names.

use std::ffi::OsString;
use std::fs::File;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;

use anyhow::{Context, Result, anyhow, ensure};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use serde_json::Value;

use super::diagnostics::OPERATOR_NAMESPACE;
use crate::process::wrap_command;

/// In the order in which they are installed; the releases are called like them.
const CHARTS: [&str; 2] = ["klamm-crds", OPERATOR_RELEASE];
/// The operator's release, and its Deployment.
pub const OPERATOR_RELEASE: &str = "klamm-operator";

/// A Kubernetes, and the way to it.
pub struct Environment {
    /// Words that run a program where it reaches pods and Services; empty where programs run on the host.
    prefix: Vec<OsString>,
    script: Option<PathBuf>,
    /// The archive of the image under test, if it is not on the nodes already.
    pub image: Option<PathBuf>,
}

impl Environment {
    /// The testbed; it is to be [raised](Self::raise).
    pub fn testbed() -> Self {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("kube/testbed");
        Self { prefix: Vec::new(), script: Some(script), image: None }
    }

    /// What kubectl reaches by itself.
    pub fn from_kubeconfig() -> Self {
        Self { prefix: Vec::new(), script: None, image: None }
    }

    /// Whether nodes may be harmed.
    pub fn is_testbed(&self) -> bool {
        self.script.is_some()
    }

    /// A command that reaches the API server, and on the testbed pods and Services too.
    pub fn command(&self, program: impl Into<OsString>) -> Command {
        let program = Command::new(program.into());
        if self.prefix.is_empty() { program } else { wrap_command(&self.prefix, &program) }
    }

    /// The words before a program that shall run where [`Self::command`] runs it.
    pub fn prefix(&self) -> &[OsString] {
        &self.prefix
    }

    /// Where pods reach the first node.
    ///
    /// # Errors
    /// When it has no address.
    pub fn node_address(&self) -> Result<IpAddr> {
        let node = self.json(&["get", "node", "n0"])?;
        let mut addresses = node["status"]["addresses"].as_array().into_iter().flatten();
        let internal_ip = addresses.find(|it| it["type"] == "InternalIP");
        let internal_ip =
            internal_ip.and_then(|it| it["address"].as_str()).context("n0 has no address")?;
        Ok(internal_ip.parse()?)
    }

    /// Listens on the first node of the testbed, for a program of this machine.
    ///
    /// # Errors
    /// When this is no testbed, or the address is taken.
    pub fn listen(&self, address: SocketAddr) -> Result<TcpListener> {
        // So programs enter its network (`testbed words`).
        let mut prefix_args = self.prefix.iter().filter_map(|arg| arg.to_str());
        let network = prefix_args.find_map(|arg| arg.strip_prefix("--net="));
        let network = File::open(network.context("only the testbed's network is entered")?)?;
        let listener = thread::spawn(move || -> Result<TcpListener> {
            // This thread enters it and ends, and the socket stays there.
            move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network))?;
            Ok(TcpListener::bind(address)?)
        });
        let listener = listener.join().map_err(|_| anyhow!("whoever was to listen panicked"))?;
        listener.with_context(|| format!("listening on {address}"))
    }

    /// What kubectl says.
    ///
    /// # Errors
    /// When it fails, with its words.
    pub fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        run_with_input(&mut self.kubectl_command(arguments), None)
    }

    /// What kubectl says of `input`.
    ///
    /// # Errors
    /// When it fails, with its words.
    pub fn kubectl_with_input(&self, arguments: &[&str], input: &str) -> Result<String> {
        run_with_input(&mut self.kubectl_command(arguments), Some(input))
    }

    fn kubectl_command(&self, arguments: &[&str]) -> Command {
        let mut command = self.command("kubectl");
        // It is asked some times a second, and gone before it would have to tidy up: a third of its time.
        command.args(arguments).envs([("GOGC", "off"), ("GOMAXPROCS", "1")]);
        command
    }

    /// What kubectl says, as JSON.
    ///
    /// # Errors
    /// When it fails, or does not answer with JSON.
    pub fn json(&self, arguments: &[&str]) -> Result<Value> {
        let output = self.kubectl(&[arguments, &["-o", "json"]].concat())?;
        serde_json::from_str(&output).with_context(|| format!("kubectl {arguments:?}"))
    }

    /// What Helm says.
    ///
    /// # Errors
    /// When it fails, with its words.
    pub fn helm(&self, arguments: &[&str]) -> Result<String> {
        match &self.script {
            Some(script) => run_with_input(Command::new(script).arg("helm").args(arguments), None),
            None => run_with_input(Command::new("helm").args(arguments), None),
        }
    }

    /// The minor version of Kubernetes.
    ///
    /// # Errors
    /// When the API server does not answer.
    pub fn minor_version(&self) -> Result<u32> {
        let version = self.json(&["version"])?;
        let minor = version["serverVersion"]["minor"].as_str().unwrap_or_default();
        minor.trim_end_matches('+').parse().with_context(|| version.to_string())
    }

    /// Starts the testbed, unless it is up or this is none; says whether it was.
    ///
    /// # Errors
    /// When it does not come up.
    pub fn start(&mut self) -> Result<bool> {
        if self.script.is_none() {
            return Ok(true);
        }
        let was_up = self.run_testbed(&["status"]).is_ok();
        if !was_up {
            self.run_testbed(&["up"])?;
        }
        // `testbed enter` would ask for them each time, and thousands of programs are run.
        let prefix_args = self.run_testbed(&["words"])?;
        self.prefix = prefix_args.split_terminator('\0').map(OsString::from).collect();
        Ok(was_up)
    }

    /// Ends the testbed, and all in it.
    ///
    /// # Errors
    /// When it does not end.
    pub fn stop(&self) -> Result<()> {
        self.run_testbed(&["down"]).map(drop)
    }

    /// Installs CRDs and operator as people do it: with Helm.
    ///
    /// # Errors
    /// When the image cannot be loaded, or the operator is not ready within a minute.
    pub fn install(&self, image: Option<&Path>) -> Result<()> {
        if let Some(image) = image.filter(|_| self.is_testbed()) {
            self.run_testbed(&["load", image.to_str().context("the archive's path is not text")?])?;
        }
        self.install_charts(&charts_dir(), &[])?;
        if image.is_some() {
            // One that ran before runs what the same name stood for then.
            let deployment = format!("deployment/{OPERATOR_RELEASE}");
            self.kubectl(&["-n", OPERATOR_NAMESPACE, "rollout", "restart", &deployment])?;
            self.kubectl(&[
                "-n",
                OPERATOR_NAMESPACE,
                "rollout",
                "status",
                &deployment,
                "--timeout=60s",
            ])?;
        }
        Ok(())
    }

    /// Installs or upgrades both charts of a folder, the operator's with these settings.
    ///
    /// # Errors
    /// When the operator is not ready within a minute.
    pub fn install_charts(&self, dir: &Path, settings: &[&str]) -> Result<()> {
        let [crds, operator] = CHARTS;
        self.install_chart(dir, crds, &[])?;
        self.install_chart(dir, operator, settings)
    }

    /// Installs or upgrades the chart of the operator alone.
    ///
    /// # Errors
    /// When the operator is not ready within a minute.
    pub fn install_operator(&self, settings: &[&str]) -> Result<()> {
        self.install_chart(&charts_dir(), OPERATOR_RELEASE, settings)
    }

    fn install_chart(&self, dir: &Path, chart: &str, settings: &[&str]) -> Result<()> {
        let dir = dir.join(chart).display().to_string();
        // What somebody scaled, or applied with kubectl, is the chart's again.
        let install = [
            "upgrade",
            "--install",
            "--force-conflicts",
            chart,
            &dir,
            "--namespace",
            OPERATOR_NAMESPACE,
        ];
        let wait = ["--create-namespace", "--reset-values", "--wait", "--timeout=60s"];
        self.helm(&[&install[..], &wait, settings].concat()).map(drop)
    }

    /// Uninstalls the operator; the CRDs stay.
    ///
    /// # Errors
    /// When Helm fails.
    pub fn uninstall_operator(&self) -> Result<()> {
        self.helm(&["uninstall", OPERATOR_RELEASE, "--namespace", OPERATOR_NAMESPACE, "--wait"])
            .map(drop)
    }

    /// Removes what [`Self::install`] has installed.
    ///
    /// # Errors
    /// When Helm fails.
    pub fn uninstall(&self) -> Result<()> {
        for chart in CHARTS.iter().rev() {
            self.helm(&["uninstall", chart, "--namespace", OPERATOR_NAMESPACE, "--wait"])?;
        }
        Ok(())
    }

    /// Has the testbed do something to its nodes.
    ///
    /// # Errors
    /// When it fails, or this is no testbed.
    pub fn run_testbed(&self, arguments: &[&str]) -> Result<String> {
        let script = self.script.as_ref().context("only the testbed's nodes are harmed")?;
        run_with_input(Command::new(script).args(arguments), None)
    }
}

/// Where this version's are.
fn charts_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../charts")
}

fn run_with_input(command: &mut Command, input: Option<&str>) -> Result<String> {
    use std::io::Write as _;
    command.stdin(if input.is_some() { Stdio::piped() } else { Stdio::null() });
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().with_context(|| format!("running {command:?}"))?;
    if let (Some(input), Some(mut stdin)) = (input, child.stdin.take()) {
        stdin.write_all(input.as_bytes())?;
    }
    let output = child.wait_with_output()?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {}\n{text}{stderr}", output.status);
    Ok(text)
}
