//! The broker implementation that a cluster runs: Klamm, or Apache Kafka for comparison.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::Node;
use crate::kafka::Kafka;
use crate::launch;
use crate::server::klamm_binary;

/// 22 characters of URL-safe base64, as both products require.
const CLUSTER_ID: &str = "ZTJlLWNsdXN0ZXItb2YtMw";
const KAFKA_CLUSTER_ID: &str = "ZTJlLWthZmthLWNsdXN0ZQ";
/// The setting that gives a second Klamm cluster its own ID.
pub const SECOND_CLUSTER: &str = "klamm.cluster.id=ZTJlLXNlY29uZC1jbHVzdA";
/// The JVM options of Kafka's start script.
const JVM_OPTIONS: [&str; 7] = [
    "-Xms1G",
    "-Xmx1G",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
    "-Djava.awt.headless=true",
];

/// A broker implementation.
pub enum Product {
    /// Klamm, with the path of its binary.
    Klamm(PathBuf),
    /// Apache Kafka, with its jars.
    Kafka(Kafka),
}

impl Product {
    /// Returns Klamm from `$KLAMM_BIN`, or a fresh build.
    ///
    /// # Errors
    /// If the build fails.
    pub fn klamm() -> Result<Self> {
        klamm_binary().map(Self::Klamm)
    }

    /// Returns Apache Kafka from Maven.
    ///
    /// # Errors
    /// If the download fails.
    pub fn kafka() -> Result<Self> {
        Kafka::find()?.context("Apache Kafka needs java and mvn").map(Self::Kafka)
    }

    /// Whether the product has an HTTP health endpoint.
    pub(super) fn has_http(&self) -> bool {
        matches!(self, Self::Klamm(_))
    }

    /// Whether `status` is a normal exit after SIGTERM.
    pub(super) fn is_clean_exit(&self, status: std::process::ExitStatus) -> bool {
        // The JVM exits with 143 on SIGTERM.
        status.success() || (matches!(self, Self::Kafka(_)) && status.code() == Some(143))
    }

    /// Returns the command that starts `node` as one of `nodes`, and prepares its data directory if
    /// needed.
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
                    // A stopping broker waits for any other broker that is down. Keep that wait
                    // short in tests.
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
    // Kafka has no HTTP listener, so that port is free for a `SECURE` one.
    let has_secure = settings.iter().any(|it| it.starts_with("listener.name.secure."));
    let secure = if has_secure { format!(",SECURE://{}", node.http) } else { String::new() };
    let text = format!(
        "process.roles=broker,controller\nnode.id={}\ncontroller.quorum.voters={}\n\
         listeners=PLAINTEXT://{address}{secure},CONTROLLER://{ip}:{}\n\
         advertised.listeners=PLAINTEXT://{address}{secure}\ncontroller.listener.names=CONTROLLER\n\
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SECURE:SASL_SSL\n\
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
        let file = file.to_str().context("the directory's path is not UTF-8")?;
        let output = tools
            .run_tool("kafka.tools.StorageTool", &["format", "-t", KAFKA_CLUSTER_ID, "-c", file])?;
        ensure!(formatted.exists(), "format: {output}");
    }
    Ok(())
}
