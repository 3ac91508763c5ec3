//! The broker implementation that a cluster runs: Klamm, or Apache Kafka for comparison.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::Node;
use crate::kafka::{JVM_OPTIONS, Kafka};
use crate::server::klamm_binary;

/// The setting that gives a second Klamm cluster its own ID.
pub const SECOND_CLUSTER: &str = "klamm.cluster.id=ZTJlLXNlY29uZC1jbHVzdA";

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
                let boot_id = node.machine.boot_id.iter();
                let broker =
                    launch::Broker::at(binary, &node.machine.data_dir, node.address, node.http)
                        .in_cluster(node.id, nodes.iter().map(|node| node.address))
                        // A stopping broker waits for any other broker that is down. Keep that wait
                        // short in tests.
                        .with(["klamm.stop.wait.ms=5000"])
                        .with(boot_id.map(|path| format!("klamm.boot.id.path={}", path.display())))
                        .with(settings);
                Ok(broker.command())
            }
            Self::Kafka(tools) => {
                let file = dir.join(format!("server-{}.properties", node.id));
                prepare(tools, node, nodes, settings, &file)?;
                Ok(tools.broker_command(&file, &JVM_OPTIONS))
            }
        }
    }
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
    let voters =
        nodes.iter().map(|it| format!("{}@{}:{}", it.id, it.address.ip(), it.controller_port));
    let text = format!(
        "process.roles=broker,controller\nnode.id={}\ncontroller.quorum.voters={}\n\
         listeners=PLAINTEXT://{address}{secure},CONTROLLER://{ip}:{}\n\
         advertised.listeners=PLAINTEXT://{address}{secure}\ncontroller.listener.names=CONTROLLER\n\
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SECURE:SASL_SSL\n\
         inter.broker.listener.name=PLAINTEXT\nlog.dirs={}\n{}\n",
        node.id,
        voters.collect::<Vec<_>>().join(","),
        node.controller_port,
        node.machine.data_dir.display(),
        settings.join("\n"),
    );
    fs::write(file, text)?;
    tools.format(file, &node.machine.data_dir)
}
