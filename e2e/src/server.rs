//! The broker under test: `klamm up` on a YAML of its own, or Apache Kafka as the control.
//!
//! Both keep their data when they are killed, and start again at the same address.

use std::collections::VecDeque;
use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use tempfile::TempDir;

use crate::cache;
use crate::kafka::{KAFKA_VERSION, Kafka};
use crate::launch;
use crate::order_scenario::ScenarioServer;
use crate::process::{Process, wait_until};
use crate::s3::{OWNER, S3Server};

/// How long a server may take until it answers.
const READY_TIMEOUT: Duration = Duration::from_secs(90);
/// How long a reset may take, once its group has no members.
const RESET_TIMEOUT: Duration = Duration::from_secs(30);
/// An ApiVersions request of version 0: size, key 18, version 0, correlation id 1, client id "e2e".
const API_VERSIONS: &[u8] = b"\0\0\0\x0d\0\x12\0\0\0\0\0\x01\0\x03e2e";

/// The bucket of a server that has one.
pub const BUCKET: &str = "tier";

/// A topic that the server must have.
#[derive(Clone, Debug)]
pub struct Topic {
    /// Its name.
    pub name: &'static str,
    /// How many partitions.
    pub partitions: i32,
}

/// Which server a test is to have.
pub struct ServerOptions<'a> {
    /// Topics that it must have, with a replica on each broker.
    pub topics: &'a [Topic],
    /// Groups that are declared where there is a way to.
    pub groups: &'a [&'static str],
    /// How many brokers; Apache Kafka has one.
    pub brokers: u16,
    /// Where records go within a second, and soon stay alone: a store with the bucket [`BUCKET`]. Only for Klamm.
    pub store: Option<&'a S3Server>,
}

/// A server process with its folder: one broker, or several on ports that follow each other.
pub struct Server {
    dir: TempDir,
    port: u16,
    brokers: u16,
    topics: Vec<Topic>,
    groups: Vec<&'static str>,
    /// That of its store.
    endpoint: Option<String>,
    launch: LaunchTarget,
    process: Option<Process>,
}

enum LaunchTarget {
    Klamm { binary: PathBuf },
    Kafka { tools: Kafka, controller_port: u16 },
}

/// Where the `klamm` binary is: `$KLAMM_BIN`, or built now beside this test.
///
/// # Errors
/// When it cannot be built.
pub fn klamm_binary() -> Result<PathBuf> {
    if let Some(binary) = std::env::var_os("KLAMM_BIN") {
        return Ok(binary.into());
    }
    // target/debug/deps/clients-0123 or target/debug/record-frames → target
    let executable = std::env::current_exe()?;
    let dir = executable.parent().context("a program lies in a folder")?;
    let profile = if dir.ends_with("deps") { dir.parent() } else { Some(dir) };
    let profile = profile.context("a test lies in target/debug/deps")?;
    let target = profile.parent().context("target/debug has a parent")?;
    // As `cargo xtask test build` does it, so that it is not built twice with other features.
    let mut cargo = Command::new("cargo");
    cargo
        .args(["build", "--quiet", "--workspace", "--bins", "--examples", "--target-dir"])
        .arg(target);
    cache::run(cargo.current_dir(env!("CARGO_MANIFEST_DIR")))?;
    Ok(profile.join("klamm"))
}

/// Whether the stories run against Apache Kafka instead.
pub fn is_control() -> bool {
    std::env::var("KLAMM_E2E_SERVER").is_ok_and(|server| server == "kafka")
}

/// A port that was free a moment ago.
///
/// # Errors
/// When there is none.
pub fn free_port() -> Result<u16> {
    free_ports(1)
}

/// The first of `count` ports in a row that were free a moment ago. None of them is handed out by the system:
/// a client's connection could take it as its own while a broker that was killed is away.
fn free_ports(count: u16) -> Result<u16> {
    // Others look for ports at the same time.
    let nanos = SystemTime::now().duration_since(UNIX_EPOCH)?.subsec_nanos();
    let skipped = usize::try_from((nanos / 1000).wrapping_add(std::process::id() * 7919) % 9000)?;
    let ports = (10_000..19_000).cycle().skip(skipped).take(9000);
    let mut candidates = ports.filter(|first: &u16| (*first..first + count).all(reserve));
    candidates.next().context("no ports are free")
}

/// Reserves a free TCP port against concurrent tests, also while its server is down, by holding the same UDP port.
fn reserve(port: u16) -> bool {
    /// Long runs release their oldest reservations.
    const RESERVATIONS_MAX: usize = 128;
    static RESERVATIONS: Mutex<VecDeque<UdpSocket>> = Mutex::new(VecDeque::new());
    let Ok(socket) = UdpSocket::bind(("127.0.0.1", port)) else { return false };
    let mut reservations = RESERVATIONS.lock().unwrap_or_else(PoisonError::into_inner);
    reservations.push_front(socket);
    reservations.truncate(RESERVATIONS_MAX);
    TcpListener::bind(("127.0.0.1", port)).is_ok()
}

impl Server {
    /// Starts a server of one broker with these topics.
    ///
    /// # Errors
    /// When it does not answer in time.
    pub fn start(topics: &[Topic]) -> Result<Self> {
        Self::launch(&ServerOptions { topics, groups: &[], brokers: 1, store: None })
    }

    /// Starts a server.
    ///
    /// # Errors
    /// When it does not answer in time.
    pub fn launch(options: &ServerOptions<'_>) -> Result<Self> {
        let dir = tempfile::Builder::new().prefix("klamm-e2e-").tempdir()?;
        let launch = if is_control() {
            ensure!(options.brokers == 1, "the control is one broker");
            let tools = Kafka::find()?.context("the control needs java and mvn")?;
            LaunchTarget::Kafka { tools, controller_port: free_port()? }
        } else {
            LaunchTarget::Klamm { binary: klamm_binary()? }
        };
        let brokers = options.brokers;
        let port = free_ports(brokers)?;
        let (topics, groups) = (options.topics.to_vec(), options.groups.to_vec());
        let endpoint = options.store.map(S3Server::endpoint);
        let mut server =
            Self { dir, port, brokers, topics, groups, endpoint, launch, process: None };
        server.prepare()?;
        server.restart()?;
        server.create_topics()?;
        Ok(server)
    }

    /// `host:port` of each broker for clients, separated by commas.
    pub fn address(&self) -> String {
        let addresses =
            (self.port..self.port + self.brokers).map(|port| format!("127.0.0.1:{port}"));
        addresses.collect::<Vec<_>>().join(",")
    }

    /// Where its data is.
    pub fn data_dir(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    /// What it said last.
    pub fn recent_output(&self) -> String {
        self.process.as_ref().map(Process::recent_output).unwrap_or_default()
    }

    /// Kills it (SIGKILL).
    ///
    /// # Errors
    /// When it does not run.
    pub fn kill(&mut self) -> Result<()> {
        let mut process = self.process.take().context("the server does not run")?;
        ensure!(process.is_running()?, "the server ended by itself\n{}", process.recent_output());
        process.kill().map(drop)
    }

    /// Stops it (SIGTERM).
    ///
    /// # Errors
    /// When it does not stop, or not cleanly.
    pub fn stop(&mut self) -> Result<()> {
        let mut process = self.process.take().context("the server does not run")?;
        let status = process.stop()?;
        // Java ends with 143 when it was asked to.
        let is_clean = status.success() || is_control();
        ensure!(is_clean, "the server ended with {status}\n{}", process.recent_output());
        Ok(())
    }

    /// Starts it again, at the same address and with the same data. Gives how long it took until it
    /// answered.
    ///
    /// # Errors
    /// When it does not answer in time.
    pub fn restart(&mut self) -> Result<Duration> {
        let started_at = Instant::now();
        self.process = Some(launch::start("server", &mut self.command(), || responds(self.port))?);
        Ok(started_at.elapsed())
    }

    /// A hand that does things to its brokers meanwhile.
    ///
    /// # Errors
    /// When it is the control.
    pub fn cli(&self) -> Result<KlammCli> {
        let LaunchTarget::Klamm { binary } = &self.launch else {
            bail!("the control has no klamm")
        };
        Ok(KlammCli { binary: binary.clone(), address: self.address(), data_dir: self.data_dir() })
    }

    /// Runs `klamm` with these arguments against this server; gives its output.
    ///
    /// # Errors
    /// When it fails.
    pub fn klamm(&self, arguments: &[&str]) -> Result<String> {
        self.cli()?.klamm(arguments)
    }

    fn group_status(&self, group: &str) -> Result<Value> {
        let data_dir = self.data_dir();
        let data_dir = data_dir.to_str().context("the folder's path is not UTF-8")?;
        let output = self.klamm(&["get", "groups", group, "--data-dir", data_dir, "-o", "json"])?;
        let output: Value = serde_json::from_str(&output).with_context(|| output.clone())?;
        // One resource, or a list of one.
        let resource = output.get("items").and_then(|items| items.get(0)).or_else(|| output.get(0));
        Ok(resource.unwrap_or(&output)["status"].clone())
    }

    fn resources_path(&self) -> PathBuf {
        self.dir.path().join("resources.yaml")
    }

    /// What a person would write down for this story; `rewound` is a group with a reset.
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

    fn prepare(&self) -> Result<()> {
        let dir = self.dir.path();
        let LaunchTarget::Kafka { tools, controller_port } = &self.launch else {
            return Ok(fs::write(self.resources_path(), self.yaml(None))?);
        };
        let settings = format!(
            "process.roles=broker,controller\nnode.id=1\n\
             controller.quorum.voters=1@127.0.0.1:{controller_port}\n\
             listeners=PLAINTEXT://{0},CONTROLLER://127.0.0.1:{controller_port}\n\
             advertised.listeners=PLAINTEXT://{0}\ncontroller.listener.names=CONTROLLER\n\
             listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n\
             inter.broker.listener.name=PLAINTEXT\nlog.dirs={1}\n\
             offsets.topic.replication.factor=1\ngroup.initial.rebalance.delay.ms=1000\n",
            self.address(),
            self.data_dir().display(),
        );
        let file = self.settings_path();
        fs::write(&file, settings)?;
        let file = file.to_str().context("the folder's path is not UTF-8")?;
        let format = ["format", "-t", "MkU3OEVBNTcwNTJENDM2Qg", "-c", file];
        let output = tools.run_tool("kafka.tools.StorageTool", &format)?;
        ensure!(self.data_dir().exists(), "{}: {output}", dir.display());
        Ok(())
    }

    fn settings_path(&self) -> PathBuf {
        self.dir.path().join("server.properties")
    }

    fn command(&self) -> Command {
        match &self.launch {
            LaunchTarget::Klamm { binary } => {
                let mut command = launch::isolated(binary);
                command.arg("up").arg("--file").arg(self.resources_path());
                command.arg("--data-dir").arg(self.data_dir());
                let first = format!("127.0.0.1:{}", self.port);
                command.args(["--listen", &first, "--http", "off"]);
                command.current_dir(self.dir.path());
                // Requests cross from shard to shard, on a small machine as well.
                command.env("KLAMM_SHARDS", "2");
                command.envs([("AWS_ACCESS_KEY_ID", OWNER.0), ("AWS_SECRET_ACCESS_KEY", OWNER.1)]);
                command
            }
            LaunchTarget::Kafka { .. } => {
                let mut command = Command::new("java");
                let lib = cache::dir().unwrap_or_default();
                let lib = lib.join(format!("kafka-{KAFKA_VERSION}/lib/*"));
                command.args(["-Xmx512m", "-XX:+UseSerialGC", "-cp"]).arg(lib);
                command.arg("kafka.Kafka").arg(self.settings_path());
                command.current_dir(self.dir.path());
                command
            }
        }
    }

    fn create_topics(&self) -> Result<()> {
        for Topic { name, partitions } in &self.topics {
            match &self.launch {
                // Declared in the YAML: they come by themselves.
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

    /// Looks after the bucket as a person would, too: nothing there may be damaged, or for nobody.
    fn wait_until_tiered(&self, topic: &str, records: u64) -> Result<()> {
        if self.endpoint.is_none() {
            return Ok(());
        }
        let remote_only = wait_until("old records are in the bucket alone", READY_TIMEOUT, || {
            let status = self.klamm(&["tier", "status", topic, "-o", "json"])?;
            let remote_only =
                serde_json::from_str::<Value>(&status)?["topics"][topic]["bucket"].as_u64();
            Ok(remote_only.filter(|remote_only| *remote_only >= records))
        })?;
        println!("{remote_only} records are in the bucket alone");
        self.klamm(&["tier", "verify", topic])?;
        let output = self.klamm(&["tier", "gc"])?;
        ensure!(output.starts_with("removed 0 unreferenced objects"), "{output}");
        Ok(())
    }
}

/// Runs `klamm` against a server.
pub struct KlammCli {
    binary: PathBuf,
    address: String,
    data_dir: PathBuf,
}

impl KlammCli {
    /// With these arguments; gives its output.
    ///
    /// # Errors
    /// When it fails.
    pub fn klamm(&self, arguments: &[&str]) -> Result<String> {
        let mut command = launch::isolated(&self.binary);
        cache::run(command.args(arguments).args(["--bootstrap", &self.address]))
    }

    /// `kill`s, `stop`s or `start`s a broker of a `klamm up`.
    ///
    /// # Errors
    /// When that is refused.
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

/// Whether whoever listens there answers ApiVersions without an error.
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
