//! The server under test: `klamm up` with generated YAML, or Apache Kafka as the control.
//!
//! Both keep their data when killed, and restart at the same address.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use tempfile::TempDir;

use crate::cache;
use crate::kafka::Kafka;
use crate::order_scenario::ScenarioServer;
use crate::process::{Process, wait_until};
use crate::s3::{OWNER, S3Server};

/// The timeout for a server to start responding.
const READY_TIMEOUT: Duration = Duration::from_secs(90);
/// The timeout for an offset reset, once the group is empty.
/// While brokers are killed, one backoff of the operator alone can take 30 seconds.
const RESET_TIMEOUT: Duration = Duration::from_secs(120);
/// An ApiVersions request of version 0: size, key 18, version 0, correlation id 1, client id "e2e".
const API_VERSIONS: &[u8] = b"\0\0\0\x0d\0\x12\0\0\0\0\0\x01\0\x03e2e";

/// The bucket of a server with tiered storage.
pub const BUCKET: &str = "tier";

/// A topic that the server must have.
#[derive(Clone, Debug)]
pub struct Topic {
    /// The topic's name.
    pub name: &'static str,
    /// The number of partitions.
    pub partitions: i32,
}

/// The configuration of a test server.
pub struct ServerOptions<'a> {
    /// The topics to create, with a replica on each broker.
    pub topics: &'a [Topic],
    /// The groups to declare, if the server supports that.
    pub groups: &'a [&'static str],
    /// The number of brokers, which must be 1 for Apache Kafka.
    pub brokers: u16,
    /// An object store with the bucket [`BUCKET`]. Records are uploaded within a second and soon
    /// deleted locally. Klamm only.
    pub store: Option<&'a S3Server>,
}

/// A server process and its directory: one broker, or several on consecutive ports.
pub struct Server {
    port: u16,
    brokers: u16,
    topics: Vec<Topic>,
    groups: Vec<&'static str>,
    /// The endpoint of the object store.
    endpoint: Option<String>,
    launch: LaunchTarget,
    process: Option<Process>,
    /// Last, so that it is deleted after the process has ended.
    dir: TempDir,
}

enum LaunchTarget {
    Klamm { binary: PathBuf },
    Kafka { tools: Kafka, config: PathBuf },
}

/// Returns the `klamm` binary: `$KLAMM_BIN`, or a fresh build in this test's target directory.
///
/// # Errors
/// If the build fails.
pub fn klamm_binary() -> Result<PathBuf> {
    if let Some(binary) = std::env::var_os("KLAMM_BIN") {
        return Ok(binary.into());
    }
    // Find `target/debug` from `target/debug/e2e`, or from a test below `target/debug/build`.
    let executable = std::env::current_exe()?;
    let profile = executable.ancestors().find(|dir| dir.join("build").is_dir());
    let profile = profile.context("the test is not in a target directory; set KLAMM_BIN")?;
    let target = profile.parent().context("target/debug has no parent")?;
    let mut cargo = Command::new("cargo");
    cargo.args(["build", "--quiet", "--target-dir"]).arg(target);
    if let Some(name) = profile.file_name().filter(|name| *name != "debug") {
        cargo.arg("--profile").arg(name);
    }
    cache::run(cargo.current_dir(crate::pages::repository()))?;
    Ok(profile.join("klamm"))
}

/// Whether the tests run against Apache Kafka as the control.
pub fn is_control() -> bool {
    std::env::var("KLAMM_E2E_SERVER").is_ok_and(|server| server == "kafka")
}

impl Server {
    /// Starts a single broker with these topics.
    ///
    /// # Errors
    /// If the server does not respond in time.
    pub fn start(topics: &[Topic]) -> Result<Self> {
        Self::launch(&ServerOptions { topics, groups: &[], brokers: 1, store: None })
    }

    /// Starts a server.
    ///
    /// # Errors
    /// If the server does not respond in time.
    pub fn launch(options: &ServerOptions<'_>) -> Result<Self> {
        let dir = tempfile::Builder::new().prefix("klamm-e2e-").tempdir()?;
        let (launch, port) = if is_control() {
            ensure!(options.brokers == 1, "the Kafka control supports only one broker");
            let tools = Kafka::find()?.context("the Kafka control needs java and mvn")?;
            let (config, address) =
                tools.prepare(dir.path(), "group.initial.rebalance.delay.ms=1000")?;
            (LaunchTarget::Kafka { tools, config }, address.port())
        } else {
            (LaunchTarget::Klamm { binary: klamm_binary()? }, launch::free_ports(options.brokers)?)
        };
        let brokers = options.brokers;
        let (topics, groups) = (options.topics.to_vec(), options.groups.to_vec());
        let endpoint = options.store.map(S3Server::endpoint);
        let mut server =
            Self { dir, port, brokers, topics, groups, endpoint, launch, process: None };
        fs::write(server.resources_path(), server.yaml(None))?;
        server.restart()?;
        server.create_topics()?;
        Ok(server)
    }

    /// Returns the comma-separated `host:port` of all brokers.
    pub fn address(&self) -> String {
        let addresses =
            (self.port..self.port + self.brokers).map(|port| format!("127.0.0.1:{port}"));
        addresses.collect::<Vec<_>>().join(",")
    }

    /// Returns the data directory.
    pub fn data_dir(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    /// Returns the server's most recent output.
    pub fn recent_output(&self) -> String {
        self.process.as_ref().map(Process::recent_output).unwrap_or_default()
    }

    /// Kills the server with SIGKILL.
    ///
    /// # Errors
    /// If the server is not running.
    pub fn kill(&mut self) -> Result<()> {
        let mut process = self.process.take().context("the server is not running")?;
        ensure!(
            process.is_running()?,
            "the server exited unexpectedly\n{}",
            process.recent_output()
        );
        process.kill().map(drop)
    }

    /// Stops the server with SIGTERM.
    ///
    /// # Errors
    /// If the server does not stop cleanly.
    pub fn stop(&mut self) -> Result<()> {
        let mut process = self.process.take().context("the server is not running")?;
        let status = process.stop()?;
        // The JVM exits with 143 on SIGTERM.
        let is_clean = status.success() || is_control();
        ensure!(is_clean, "the server exited with {status}\n{}", process.recent_output());
        Ok(())
    }

    /// Starts the server with the same address and data. Returns the time until it responded.
    ///
    /// # Errors
    /// If the server does not respond in time.
    pub fn restart(&mut self) -> Result<Duration> {
        let started_at = Instant::now();
        self.process = Some(launch::start("server", &mut self.command(), || responds(self.port))?);
        Ok(started_at.elapsed())
    }

    /// Returns a handle that runs `klamm` commands against this server.
    ///
    /// # Errors
    /// If the server is Apache Kafka.
    pub fn cli(&self) -> Result<KlammCli> {
        let LaunchTarget::Klamm { binary } = &self.launch else {
            bail!("klamm commands are not available with the Kafka control")
        };
        Ok(KlammCli { binary: binary.clone(), address: self.address(), data_dir: self.data_dir() })
    }

    /// Runs `klamm` against this server and returns its output.
    ///
    /// # Errors
    /// If the command fails.
    pub fn klamm(&self, arguments: &[&str]) -> Result<String> {
        self.cli()?.klamm(arguments)
    }

    fn group_status(&self, group: &str) -> Result<Value> {
        let data_dir = self.data_dir();
        let data_dir = data_dir.to_str().context("the directory's path is not UTF-8")?;
        let output = self.klamm(&["get", "groups", group, "--data-dir", data_dir, "-o", "json"])?;
        let output: Value = serde_json::from_str(&output).with_context(|| output.clone())?;
        // The output is a resource or a list with one resource.
        let resource = output.get("items").and_then(|items| items.get(0)).or_else(|| output.get(0));
        Ok(resource.unwrap_or(&output)["status"].clone())
    }

    fn resources_path(&self) -> PathBuf {
        self.dir.path().join("resources.yaml")
    }

    /// Returns the resources for the scenario. `reset_group` names a group that gets an offset
    /// reset.
    fn yaml(&self, reset_group: Option<&str>) -> String {
        let head = |kind: &str, name: &str| {
            format!(
                "---\napiVersion: klamm.io/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}}}\n"
            )
        };
        let brokers = self.brokers;
        let mut text = head("Cluster", "shop");
        text += &format!("spec:\n  replicas: {brokers}\n  storage: {{size: 4Gi}}\n");
        // Members of the consumer protocol take their timeouts from the broker.
        let mut config = "group.consumer.session.timeout.ms: '6000', group.consumer.heartbeat.interval.ms: '500'".to_owned();
        if let Some(endpoint) = &self.endpoint {
            text +=
                &format!("  tieredStorage: {{bucket: 's3://{BUCKET}', endpoint: '{endpoint}'}}\n");
            config +=
                ", klamm.remote.copy.max.lag.ms: '1000', log.retention.check.interval.ms: '1000'";
        }
        text += &format!("  config: {{{config}}}\n");
        for Topic { name, partitions } in &self.topics {
            text += &head("Topic", name);
            text += &format!("spec:\n  clusterRef: {{name: shop}}\n  replicas: {brokers}\n");
            text += &format!("  partitions: {partitions}\n");
            if self.endpoint.is_some() {
                text += "  tiering: {localBytes: '1'}\n";
            }
            if brokers > 1 {
                text += &format!("  minInSyncReplicas: {}\n", brokers - 1);
            }
        }
        for group in &self.groups {
            text += &head("ConsumerGroup", group);
            text += "spec:\n  clusterRef: {name: shop}\n";
            if reset_group == Some(group) {
                text += "  reset: {token: once-more, to: {position: Earliest}}\n";
            }
        }
        text
    }

    fn command(&self) -> Command {
        match &self.launch {
            LaunchTarget::Klamm { binary } => {
                let first = format!("127.0.0.1:{}", self.port);
                let mut command = launch::up(binary, self.dir.path(), first);
                command.arg("--file").arg(self.resources_path());
                command.arg("--data-dir").arg(self.data_dir());
                // Make requests cross shards, even on a small machine.
                command.env("KLAMM_SHARDS", "2");
                command.envs([("AWS_ACCESS_KEY_ID", OWNER.0), ("AWS_SECRET_ACCESS_KEY", OWNER.1)]);
                command
            }
            LaunchTarget::Kafka { tools, config } => {
                let mut command = tools.broker_command(config, &["-Xmx512m", "-XX:+UseSerialGC"]);
                command.current_dir(self.dir.path());
                command
            }
        }
    }

    fn create_topics(&self) -> Result<()> {
        for Topic { name, partitions } in &self.topics {
            match &self.launch {
                // The topics are declared in the YAML, so only wait for them.
                LaunchTarget::Klamm { .. } => {
                    let description = format!("topic {name} exists");
                    let describe = ["topic", "describe", name];
                    wait_until(&description, READY_TIMEOUT, || Ok(self.klamm(&describe).ok()))?;
                }
                LaunchTarget::Kafka { tools, .. } => {
                    let (address, partitions) = (self.address(), partitions.to_string());
                    let server = ["--bootstrap-server", &address, "--create"];
                    let topic = ["--topic", name, "--partitions", &partitions];
                    let class = "org.apache.kafka.tools.TopicCommand";
                    let output = tools.run_tool(class, &[server.as_slice(), &topic].concat())?;
                    ensure!(output.contains("Created topic"), "{output}");
                }
            }
        }
        Ok(())
    }
}

impl ScenarioServer for Server {
    fn address(&self) -> String {
        self.address()
    }

    fn recent_output(&self) -> String {
        self.recent_output()
    }

    fn describe_group(&self, group: &str) -> Result<String> {
        self.klamm(&["group", "describe", group, "-o", "json"])
    }

    fn rewind(&self, topic: &str, group: &str) -> Result<&'static str> {
        let address = self.address();
        match &self.launch {
            LaunchTarget::Klamm { .. } => {
                let reset = ["group", "reset", group, "--to", "beginning", "--topic", topic];
                self.klamm(&reset)?;
                Ok("klamm group reset")
            }
            LaunchTarget::Kafka { tools, .. } => {
                let class = "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand";
                let reset = ["--bootstrap-server", &address, "--reset-offsets", "--to-earliest"];
                let target = ["--execute", "--group", group, "--topic", topic];
                let output =
                    tools.run_tool(class, &[reset.as_slice(), target.as_slice()].concat())?;
                ensure!(output.contains(group), "{output}");
                Ok("kafka-consumer-groups.sh")
            }
        }
    }

    fn rewind_by_yaml(&self, group: &str) -> Result<Option<String>> {
        if matches!(self.launch, LaunchTarget::Kafka { .. }) {
            return Ok(None);
        }
        fs::write(self.resources_path(), self.yaml(Some(group)))?;
        let result = wait_until("the reset is complete", RESET_TIMEOUT, || {
            let status = self.group_status(group)?;
            let phase = &status["lastReset"]["phase"];
            ensure!(phase != "Rejected", "the reset was rejected: {status}");
            Ok((phase == "Complete").then_some(status))
        });
        let status = result.with_context(|| self.recent_output())?;
        Ok(Some(format!("{} partitions", status["lastReset"]["partitions"])))
    }

    /// Also checks that the bucket has no corrupt or orphaned objects.
    fn wait_until_tiered(&self, topic: &str, records: u64) -> Result<()> {
        if self.endpoint.is_none() {
            return Ok(());
        }
        let remote_only = wait_until("old records are only in the bucket", READY_TIMEOUT, || {
            let status = self.klamm(&["tier", "status", topic, "-o", "json"])?;
            let remote_only =
                serde_json::from_str::<Value>(&status)?["topics"][topic]["bucket"].as_u64();
            Ok(remote_only.filter(|remote_only| *remote_only >= records))
        })?;
        println!("{remote_only} records are only in the bucket");
        self.klamm(&["tier", "verify", topic])?;
        let output = self.klamm(&["tier", "gc"])?;
        ensure!(output.starts_with("removed 0 unreferenced objects"), "{output}");
        Ok(())
    }
}

/// Runs `klamm` commands against a server.
pub struct KlammCli {
    binary: PathBuf,
    address: String,
    data_dir: PathBuf,
}

impl KlammCli {
    /// Runs `klamm` and returns its output.
    ///
    /// # Errors
    /// If the command fails.
    pub fn klamm(&self, arguments: &[&str]) -> Result<String> {
        let mut command = launch::isolated(&self.binary);
        cache::run(command.args(arguments).args(["--bootstrap", &self.address]))
    }

    /// Runs `kill`, `stop` or `start` for one broker of `klamm up`.
    ///
    /// # Errors
    /// If the command fails.
    pub fn control_broker(&self, action: &str, id: u16) -> Result<()> {
        let mut command = launch::isolated(&self.binary);
        command.args(["cluster", action, &id.to_string(), "--data-dir"]).arg(&self.data_dir);
        cache::run(&mut command).map(drop)
    }

    /// Whether all brokers are up and in sync.
    pub fn is_healthy(&self) -> bool {
        let output = self.klamm(&["cluster", "brokers", "-o", "json"]).unwrap_or_default();
        let output: Value = serde_json::from_str(&output).unwrap_or_default();
        let brokers = output.as_array().cloned().unwrap_or_default();
        let is_in_sync = |it: &Value| it["state"] == "up" && it["inSyncPercent"] == 100;
        brokers.len() == self.address.split(',').count() && brokers.iter().all(is_in_sync)
    }
}

/// Whether the server on `port` responds to ApiVersions without an error.
fn responds(port: u16) -> bool {
    let exchange = || -> std::io::Result<[u8; 10]> {
        let mut connection = TcpStream::connect(("127.0.0.1", port))?;
        connection.set_read_timeout(Some(Duration::from_secs(2)))?;
        connection.write_all(API_VERSIONS)?;
        let mut response = [0; 10];
        connection.read_exact(&mut response)?;
        Ok(response)
    };
    exchange().is_ok_and(|response| response[4..] == [0, 0, 0, 1, 0, 0])
}
