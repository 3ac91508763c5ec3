//! What is run as a cluster: Klamm, or Apache Kafka beside it.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::Node;
use crate::kafka::Kafka;
use crate::launch;
use crate::server::klamm_binary;

/// 22 characters of URL-safe base64, as both want it.
const CLUSTER_ID: &str = "ZTJlLWNsdXN0ZXItb2YtMw";
/// As Kafka's own start script has it.
const JVM_OPTIONS: [&str; 7] = [
    "-Xms1G",
    "-Xmx1G",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
    "-Djava.awt.headless=true",
];

/// Whose brokers they are.
pub enum Product {
    /// Ours, from this program.
    Klamm(PathBuf),
    /// Apache Kafka's, from these jars.
    Kafka(Kafka),
}

impl Product {
    /// Klamm, as `$KLAMM_BIN` says, or as it is built now.
    ///
    /// # Errors
    /// When it cannot be built.
    pub fn klamm() -> Result<Self> {
        klamm_binary().map(Self::Klamm)
    }

    /// Apache Kafka from Maven.
    ///
    /// # Errors
    /// When it cannot be fetched.
    pub fn kafka() -> Result<Self> {
        Kafka::find()?.context("Apache Kafka needs java and mvn").map(Self::Kafka)
    }

    /// Whether it can be asked over HTTP how it is.
    pub(super) fn has_http(&self) -> bool {
        matches!(self, Self::Klamm(_))
    }

    /// Whether this is how it ends when it was asked to.
    pub(super) fn is_clean_exit(&self, status: std::process::ExitStatus) -> bool {
        // Java ends with 143 then.
        status.success() || (matches!(self, Self::Kafka(_)) && status.code() == Some(143))
    }

    /// How a broker is started that is one of `seats`; its data are there, or made ready now.
    pub(super) fn command(
        &self,
        node: &Node,
        nodes: &[Node],
        settings: &[String],
        dir: &Path,
    ) -> Result<Command> {
        match self {
            Self::Klamm(binary) => {
                let voters = voters(nodes, |node| node.address.port());
                let base_settings = [
                    format!("node.id={}", node.id),
                    format!("klamm.cluster.id={CLUSTER_ID}"),
                    format!("controller.quorum.voters={voters}"),
                    format!("listeners=PLAINTEXT://{}", node.address),
                    format!("klamm.http.listener={}", node.http),
                    format!("log.dirs={}", node.machine.data_dir.display()),
                    // Whoever is asked to stop while another is away waits for that one, but not here.
                    "klamm.stop.wait.ms=5000".to_owned(),
                ];
                let boot_id = node.machine.boot_id.iter();
                let boot_id = boot_id.map(|path| format!("klamm.boot.id.path={}", path.display()));
                let base_settings: Vec<String> = base_settings.into_iter().chain(boot_id).collect();
                let mut command = launch::broker(binary, base_settings.iter().chain(settings));
                command.env("KLAMM_LOG", "info");
                Ok(command)
            }
            Self::Kafka(tools) => {
                let file = dir.join(format!("server-{}.properties", node.id));
                prepare(tools, node, nodes, settings, &file)?;
                let mut command = Command::new("java");
                command.args(JVM_OPTIONS).arg("-cp").arg(tools.classpath());
                command.arg("kafka.Kafka").arg(file);
                Ok(command)
            }
        }
    }
}

fn voters(nodes: &[Node], port: impl Fn(&Node) -> u16) -> String {
    let voters = nodes.iter().map(|it| format!("{}@{}:{}", it.id, it.address.ip(), port(it)));
    voters.collect::<Vec<_>>().join(",")
}

fn prepare(
    tools: &Kafka,
    node: &Node,
    nodes: &[Node],
    settings: &[String],
    file: &Path,
) -> Result<()> {
    let (ip, address) = (node.address.ip(), node.address);
    let text = format!(
        "process.roles=broker,controller\nnode.id={}\ncontroller.quorum.voters={}\n\
         listeners=PLAINTEXT://{address},CONTROLLER://{ip}:{}\n\
         advertised.listeners=PLAINTEXT://{address}\ncontroller.listener.names=CONTROLLER\n\
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n\
         inter.broker.listener.name=PLAINTEXT\nlog.dirs={}\n{}\n",
        node.id,
        voters(nodes, |node| node.controller_port),
        node.controller_port,
        node.machine.data_dir.display(),
        settings.join("\n"),
    );
    fs::write(file, text)?;
    let formatted = node.machine.data_dir.join("meta.properties");
    if !formatted.exists() {
        let file = file.to_str().context("the folder's path is not UTF-8")?;
        let output =
            tools.run_tool("kafka.tools.StorageTool", &["format", "-t", CLUSTER_ID, "-c", file])?;
        ensure!(formatted.exists(), "format: {output}");
    }
    Ok(())
}
