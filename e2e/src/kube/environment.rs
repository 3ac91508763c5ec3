//! The Kubernetes cluster under test: the testbed in `e2e/kube`, or the current kubectl context.

use std::ffi::OsString;
use std::fs::File;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::Value;

use super::diagnostics::OPERATOR_NAMESPACE;
use crate::process::wrap_command;

/// The charts in installation order. Each release is named after its chart.
const CHARTS: [&str; 2] = ["klamm-crds", OPERATOR_RELEASE];
/// The name of the operator's Helm release and Deployment.
pub const OPERATOR_RELEASE: &str = "klamm-operator";

/// A Kubernetes cluster and the means to reach it.
pub struct Environment {
    /// The wrapper command that lets a program reach pods and Services. Empty if programs run
    /// directly on the host.
    prefix: Vec<OsString>,
    script: Option<PathBuf>,
    /// The archive of the image under test, if it is not on the nodes already.
    pub image: Option<PathBuf>,
    /// The output of `cargo xtask dist`, if scenarios are to install from it.
    pub dist: Option<PathBuf>,
}

impl Environment {
    /// Returns the testbed, which must then be [started](Self::start).
    pub fn testbed() -> Self {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("kube/testbed");
        Self { prefix: Vec::new(), script: Some(script), image: None, dist: None }
    }

    /// Returns the cluster of the current kubectl context.
    pub fn from_kubeconfig() -> Self {
        Self { prefix: Vec::new(), script: None, image: None, dist: None }
    }

    /// Whether this is the testbed, whose nodes support fault injection.
    pub fn is_testbed(&self) -> bool {
        self.script.is_some()
    }

    /// Returns a command that can reach the API server, and on the testbed also pods and Services.
    pub fn command(&self, program: impl Into<OsString>) -> Command {
        let program = Command::new(program.into());
        if self.prefix.is_empty() { program } else { wrap_command(&self.prefix, &program) }
    }

    /// Returns the wrapper command that [`Self::command`] uses.
    pub fn prefix(&self) -> &[OsString] {
        &self.prefix
    }

    /// Returns the address at which pods reach the first node.
    ///
    /// # Errors
    /// If the node has no address.
    pub fn node_address(&self) -> Result<IpAddr> {
        let node = self.json(&["get", "node", "n0"])?;
        let mut addresses = node["status"]["addresses"].as_array().into_iter().flatten();
        let internal_ip = addresses.find(|it| it["type"] == "InternalIP");
        let internal_ip =
            internal_ip.and_then(|it| it["address"].as_str()).context("n0 has no address")?;
        Ok(internal_ip.parse()?)
    }

    /// Returns the directory that the testbed's nodes see as `/tmp/hostpath_pv`, with the volumes of
    /// the default StorageClass.
    ///
    /// # Errors
    /// If this is not the testbed.
    pub fn volumes_dir(&self) -> Result<PathBuf> {
        // The wrapper command ends with a file in the testbed's state (`testbed words`).
        let file = self.prefix.last().context("only the testbed's volumes can be read")?;
        Ok(Path::new(file).with_file_name("volumes"))
    }

    /// Binds a listener in the network of the testbed's first node, for use by this process.
    ///
    /// # Errors
    /// If this is not the testbed, or the address is in use.
    pub fn listen(&self, address: SocketAddr) -> Result<TcpListener> {
        // Find the network namespace in the wrapper command (`testbed words`).
        let mut prefix_args = self.prefix.iter().filter_map(|arg| arg.to_str());
        let network = prefix_args.find_map(|arg| arg.strip_prefix("--net="));
        let network = File::open(network.context("only the testbed's network can be entered")?)?;
        let listener = thread::spawn(move || -> Result<TcpListener> {
            // A temporary thread enters the namespace, and the socket stays in it afterwards.
            enter_network(&network)?;
            Ok(TcpListener::bind(address)?)
        });
        let listener =
            listener.join().map_err(|_| anyhow!("the thread that binds the listener panicked"))?;
        listener.with_context(|| format!("listening on {address}"))
    }

    /// Runs kubectl and returns its output.
    ///
    /// # Errors
    /// If the command fails. The error includes its output.
    pub fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        run_with_input(&mut self.kubectl_command(arguments), None)
    }

    /// Runs kubectl with `input` on standard input, and returns its output.
    ///
    /// # Errors
    /// If the command fails. The error includes its output.
    pub fn kubectl_with_input(&self, arguments: &[&str], input: &str) -> Result<String> {
        run_with_input(&mut self.kubectl_command(arguments), Some(input))
    }

    fn kubectl_command(&self, arguments: &[&str]) -> Command {
        let mut command = self.command("kubectl");
        // kubectl runs several times per second and exits quickly. Garbage collection would take a
        // third of its time.
        command.args(arguments).envs([("GOGC", "off"), ("GOMAXPROCS", "1")]);
        command
    }

    /// Runs kubectl and parses its JSON output.
    ///
    /// # Errors
    /// If the command fails or its output is not JSON.
    pub fn json(&self, arguments: &[&str]) -> Result<Value> {
        let output = self.kubectl(&[arguments, &["-o", "json"]].concat())?;
        serde_json::from_str(&output).with_context(|| format!("kubectl {arguments:?}"))
    }

    /// Runs Helm and returns its output.
    ///
    /// # Errors
    /// If the command fails. The error includes its output.
    pub fn helm(&self, arguments: &[&str]) -> Result<String> {
        match &self.script {
            Some(script) => run_with_input(Command::new(script).arg("helm").args(arguments), None),
            None => run_with_input(Command::new("helm").args(arguments), None),
        }
    }

    /// Returns the minor version of Kubernetes.
    ///
    /// # Errors
    /// If the API server does not respond.
    pub fn minor_version(&self) -> Result<u32> {
        let version = self.json(&["version"])?;
        let minor = version["serverVersion"]["minor"].as_str().unwrap_or_default();
        minor.trim_end_matches('+').parse().with_context(|| version.to_string())
    }

    /// Starts the testbed if needed. Returns whether the cluster was already running.
    ///
    /// # Errors
    /// If the testbed does not start.
    pub fn start(&mut self) -> Result<bool> {
        if self.script.is_none() {
            return Ok(true);
        }
        let was_up = self.run_testbed(&["status"]).is_ok();
        if !was_up {
            self.run_testbed(&["up"])?;
        }
        // Cache the wrapper command. `testbed enter` would compute it for each of thousands of
        // programs.
        let prefix_args = self.run_testbed(&["words"])?;
        self.prefix = prefix_args.split_terminator('\0').map(OsString::from).collect();
        Ok(was_up)
    }

    /// Stops the testbed and everything in it.
    ///
    /// # Errors
    /// If the testbed does not stop.
    pub fn stop(&self) -> Result<()> {
        self.run_testbed(&["down"]).map(drop)
    }

    /// Installs the CRDs and the operator with Helm.
    ///
    /// # Errors
    /// If the image cannot be loaded, or the operator is not ready within a minute.
    pub fn install(&self, image: Option<&Path>) -> Result<()> {
        if self.is_testbed()
            && let Some(image) = image
        {
            self.run_testbed(&[
                "load",
                image.to_str().context("the archive's path is not UTF-8")?,
            ])?;
        }
        self.install_charts(&charts_dir(), &[])?;
        if image.is_some() {
            // An operator that is already running still uses the previous image with the same tag.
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

    /// Installs or upgrades both charts in `dir`. `settings` apply to the operator's chart.
    ///
    /// # Errors
    /// If the operator is not ready within a minute.
    pub fn install_charts(&self, dir: &Path, settings: &[&str]) -> Result<()> {
        let [crds, operator] = CHARTS;
        self.install_chart(dir, crds, &[])?;
        self.install_chart(dir, operator, settings)
    }

    /// Installs or upgrades only the operator's chart.
    ///
    /// # Errors
    /// If the operator is not ready within a minute.
    pub fn install_operator(&self, settings: &[&str]) -> Result<()> {
        self.install_chart(&charts_dir(), OPERATOR_RELEASE, settings)
    }

    fn install_chart(&self, dir: &Path, chart: &str, settings: &[&str]) -> Result<()> {
        let dir = dir.join(chart).display().to_string();
        // Take back fields that were scaled or applied with kubectl.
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

    /// Uninstalls the operator and keeps the CRDs.
    ///
    /// # Errors
    /// If Helm fails.
    pub fn uninstall_operator(&self) -> Result<()> {
        self.helm(&["uninstall", OPERATOR_RELEASE, "--namespace", OPERATOR_NAMESPACE, "--wait"])
            .map(drop)
    }

    /// Removes everything that [`Self::install`] installed.
    ///
    /// # Errors
    /// If Helm fails.
    pub fn uninstall(&self) -> Result<()> {
        for chart in CHARTS.iter().rev() {
            self.helm(&["uninstall", chart, "--namespace", OPERATOR_NAMESPACE, "--wait"])?;
        }
        Ok(())
    }

    /// Runs the testbed script, for example to inject a node fault.
    ///
    /// # Errors
    /// If the script fails, or this is not the testbed.
    pub fn run_testbed(&self, arguments: &[&str]) -> Result<String> {
        let script = self.script.as_ref().context("this operation needs the testbed")?;
        run_with_input(Command::new(script).args(arguments), None)
    }
}

/// Returns the directory of this version's charts.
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

/// Moves the calling thread into a network namespace.
#[cfg(target_os = "linux")]
fn enter_network(namespace: &File) -> Result<()> {
    use std::os::fd::AsFd as _;

    use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

    Ok(move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?)
}

#[cfg(not(target_os = "linux"))]
fn enter_network(_namespace: &File) -> Result<()> {
    Err(anyhow!("network namespaces need Linux"))
}
