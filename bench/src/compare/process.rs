//! Runs a single broker under test: Klamm, Apache Kafka with the options of its start script, or
//! the baseline server.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::kafka::{JVM_OPTIONS, Kafka};
use e2e::process::{Process, wrap_command};

use super::cgroup::MemoryCgroup;
use crate::load::{self, Target};

/// How long a broker may take to acknowledge its first records.
const START_TIMEOUT: Duration = Duration::from_secs(180);
/// How often to retry until then.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// A broker's command, directory and memory limit. The process is killed on drop.
pub(crate) struct BrokerProcess {
    pub(crate) name: &'static str,
    address: String,
    dir: PathBuf,
    command: Command,
    process: Option<Process<()>>,
    // Dropped after the process, because only an empty cgroup can be removed.
    _cgroup: MemoryCgroup,
}

impl BrokerProcess {
    pub(crate) fn klamm(binary: &Path, dir: &Path, memory: u64, extra: &[String]) -> Result<Self> {
        let broker = launch::Broker::new(binary, &dir.join("data"))?.with(extra);
        Self::new("klamm", broker.address().to_string(), dir, &broker.command(), memory)
    }

    pub(crate) fn kafka(jars: &Kafka, dir: &Path, memory: u64) -> Result<Self> {
        let (config, address) = jars.prepare(dir, super::KAFKA_DELETE_DELAY)?;
        let command = jars.broker_command(&config, &JVM_OPTIONS);
        Self::new("kafka", address.to_string(), dir, &command, memory)
    }

    pub(crate) fn baseline(dir: &Path, memory: u64) -> Result<Self> {
        let address = launch::free_address()?.to_string();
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
        Ok(Self { name, address, dir, command, process: None, _cgroup: cgroup })
    }

    /// Starts the process without waiting for it to be ready.
    pub(crate) fn start(&mut self) -> Result<()> {
        ensure!(self.process.is_none(), "{} is already running", self.name);
        self.process = Some(Process::start(self.name, &mut self.command, |_| None)?);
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
            let process = self.process.as_mut().context("the broker was not started")?;
            ensure!(process.is_running()?, "{} exited\n{}", self.name, process.recent_output());
            if start_time.elapsed() > START_TIMEOUT {
                return Err(error.context(format!("{} did not become ready", self.name)));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    pub(crate) fn pid(&self) -> Result<u32> {
        Ok(self.process.as_ref().context("the broker is not running")?.id())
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
        self.process.take().context("the broker is not running")?.kill().map(drop)
    }

    /// Kills the process and deletes its data.
    pub(crate) fn erase(&mut self) -> Result<()> {
        self.kill()?;
        Ok(std::fs::remove_dir_all(self.dir.join("data"))?)
    }
}
