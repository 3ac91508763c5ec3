//! Runs a single broker under test: Klamm, Apache Kafka with the options of its start script, or
//! the baseline server.

use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::kafka::Kafka;
use e2e::launch;
use e2e::process::wrap_command;

use super::cgroup::MemoryCgroup;
use crate::load::{self, Target};

/// How long a broker may take to acknowledge its first records.
const START_TIMEOUT: Duration = Duration::from_secs(180);
/// How often to retry until then.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The JVM options and heap size of Kafka's start scripts.
pub(crate) const JVM_OPTIONS: [&str; 7] = [
    "-Xms1G",
    "-Xmx1G",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
    "-Djava.awt.headless=true",
];

/// A broker's command, directory and memory limit. The process is killed on drop.
pub(crate) struct BrokerProcess {
    pub(crate) name: &'static str,
    address: String,
    dir: PathBuf,
    command: Command,
    child: Option<Child>,
    // Dropped after the child, because only an empty cgroup can be removed.
    _cgroup: MemoryCgroup,
}

impl BrokerProcess {
    pub(crate) fn klamm(binary: &Path, dir: &Path, memory: u64, extra: &[String]) -> Result<Self> {
        let address = free_address()?;
        let settings = [
            format!("listeners=PLAINTEXT://{address}"),
            format!("log.dirs={}", dir.join("data").display()),
            format!("klamm.http.listener={}", free_address()?),
        ];
        let command = launch::broker(binary, settings.into_iter().chain(extra.iter().cloned()));
        Self::new("klamm", address, dir, &command, memory)
    }

    pub(crate) fn kafka(jars: &Kafka, dir: &Path, memory: u64) -> Result<Self> {
        let (config, address) = jars.prepare(dir, super::KAFKA_DELETE_DELAY)?;
        let mut command = Command::new("java");
        command.args(JVM_OPTIONS).arg("-cp").arg(jars.classpath()).arg("kafka.Kafka").arg(config);
        Self::new("kafka", address.to_string(), dir, &command, memory)
    }

    pub(crate) fn baseline(dir: &Path, memory: u64) -> Result<Self> {
        let address = free_address()?;
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["floor", "--listen", &address, "--folder"]).arg(dir.join("data"));
        Self::new("floor", address, dir, &command, memory)
    }

    fn new(
        name: &'static str,
        address: String,
        dir: &Path,
        command: &Command,
        memory: u64,
    ) -> Result<Self> {
        std::fs::create_dir_all(dir)?;
        let cgroup = MemoryCgroup::new(name, memory)?;
        let (dir, command) = (dir.to_owned(), wrap_command(&cgroup.prefix(), command));
        Ok(Self { name, address, dir, command, child: None, _cgroup: cgroup })
    }

    /// Starts the process without waiting for it to be ready.
    pub(crate) fn start(&mut self) -> Result<()> {
        ensure!(self.child.is_none(), "{} is already running", self.name);
        let output = self.dir.join("output.txt");
        let output = std::fs::OpenOptions::new().create(true).append(true).open(output)?;
        let command = self.command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output);
        let child = command.spawn().with_context(|| format!("cannot start {}", self.name))?;
        self.child = Some(child);
        Ok(())
    }

    /// Starts the broker, and returns the time until every partition of `topic` has acknowledged a
    /// record. Creates the topic if needed.
    pub(crate) fn start_and_write(&mut self, topic: &str, partitions: i32) -> Result<Duration> {
        let start_time = Instant::now();
        self.start()?;
        let target = self.target(topic, partitions)?;
        let mut written = 0;
        loop {
            let result = load::write_one_per_partition(&target, &mut written);
            let Err(error) = result else { return Ok(start_time.elapsed()) };
            let child = self.child.as_mut().context("the broker was not started")?;
            if let Some(status) = child.try_wait()? {
                anyhow::bail!("{} exited with {status}: {}", self.name, self.output_tail());
            }
            if start_time.elapsed() > START_TIMEOUT {
                return Err(error.context(format!("{} did not become ready", self.name)));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    pub(crate) fn pid(&self) -> Result<u32> {
        Ok(self.child.as_ref().context("the broker is not running")?.id())
    }

    /// Returns a load target for a topic on this broker.
    pub(crate) fn target(&self, topic: &str, partitions: i32) -> Result<Target> {
        Ok(Target {
            broker: self.address.clone(),
            topic: topic.to_owned(),
            partitions,
            replicas: 1,
            pids: vec![self.pid()?],
        })
    }

    /// Kills the process with SIGKILL.
    pub(crate) fn kill(&mut self) -> Result<()> {
        let mut child = self.child.take().context("the broker is not running")?;
        child.kill()?;
        child.wait()?;
        Ok(())
    }

    /// Kills the process and deletes its data.
    pub(crate) fn erase(&mut self) -> Result<()> {
        self.kill()?;
        Ok(std::fs::remove_dir_all(self.dir.join("data"))?)
    }

    fn output_tail(&self) -> String {
        let output = std::fs::read_to_string(self.dir.join("output.txt")).unwrap_or_default();
        let lines: Vec<&str> = output.lines().collect();
        lines[lines.len().saturating_sub(20)..].join("\n")
    }
}

impl Drop for BrokerProcess {
    fn drop(&mut self) {
        if let Some(child) = &mut self.child {
            // The process may have exited already.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

fn free_address() -> Result<String> {
    Ok(TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string())
}
