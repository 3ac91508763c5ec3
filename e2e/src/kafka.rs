//! Apache Kafka as a reference: its tools and a single-node broker, run from cached jars.
//!
//! Maven downloads the pinned jars into `$KLAMM_CACHE/kafka-<version>/lib` (default
//! `~/.cache/klamm`). If Java or Maven is missing, [`Kafka::find`] prints a message and the suite
//! is skipped. With `CI=true` it fails instead.

use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};
use world::Disk;
use world::real::RealDisk;

use crate::cache;
use crate::process::Process;

/// The version of Apache Kafka that tests and benchmarks compare with.
pub const KAFKA_VERSION: &str = "4.4.0";

/// The JVM options and heap size of Kafka's start script.
pub const JVM_OPTIONS: [&str; 7] = [
    "-Xms1G",
    "-Xmx1G",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
    "-Djava.awt.headless=true",
];
/// 22 characters of URL-safe base64. It differs from that of the Klamm clusters.
const CLUSTER_ID: &str = "ZTJlLWthZmthLWNsdXN0ZQ";

const POM: &str = r#"<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>klamm</groupId><artifactId>kafka-peer</artifactId><version>1</version><packaging>pom</packaging>
  <dependencies>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka_2.13</artifactId><version>VERSION</version></dependency>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka-tools</artifactId><version>VERSION</version></dependency>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>connect-basic-auth-extension</artifactId><version>VERSION</version></dependency>
    <dependency><groupId>org.apache.logging.log4j</groupId><artifactId>log4j-slf4j-impl</artifactId><version>2.25.4</version></dependency>
  </dependencies>
  <build><plugins><plugin>
    <groupId>org.apache.maven.plugins</groupId><artifactId>maven-dependency-plugin</artifactId><version>3.11.0</version>
    <executions><execution><phase>package</phase><goals><goal>copy-dependencies</goal></goals>
      <configuration><outputDirectory>${project.basedir}/lib</outputDirectory><includeScope>runtime</includeScope></configuration>
    </execution></executions>
  </plugin></plugins></build>
</project>
"#;

/// Kafka's jars, ready to run.
pub struct Kafka {
    home: PathBuf,
}

/// A single-node Kafka broker, killed when dropped.
pub struct KafkaBroker {
    process: Process<()>,
    /// The address for clients.
    pub address: SocketAddr,
    /// The log directory.
    pub data: PathBuf,
}

/// Returns the real disk, on which tests prepare files.
pub fn disk() -> RealDisk {
    RealDisk::new(PathBuf::from("/proc/sys/kernel/random/boot_id"))
}

impl Kafka {
    /// Finds the jars, and downloads them if needed. Prints a message and returns `None` if that
    /// fails.
    ///
    /// # Errors
    /// With `CI=true`, instead of returning `None`.
    #[expect(clippy::print_stdout, reason = "skipped tests must be visible in the output")]
    pub fn find() -> anyhow::Result<Option<Self>> {
        match Self::fetch() {
            Ok(kafka) => Ok(Some(kafka)),
            Err(error) if std::env::var("CI").is_ok_and(|ci| ci == "true") => Err(error),
            Err(error) => {
                println!("skipped: {error:#}");
                Ok(None)
            }
        }
    }

    fn fetch() -> anyhow::Result<Self> {
        for program in ["java", "mvn"] {
            let output = Command::new(program).arg("-version").output();
            ensure!(output.is_ok_and(|out| out.status.success()), "`{program}` is not installed");
        }
        let home = cache::dir()?.join(format!("kafka-{KAFKA_VERSION}"));
        let complete = home.join("lib.complete");
        let is_current = || disk().read(&complete).is_ok_and(|pom| pom == POM.as_bytes());
        let _lock = (!is_current()).then(cache::lock).transpose()?;
        if !is_current() {
            disk().create_dir_all(&home)?;
            let pom = POM.replace("VERSION", KAFKA_VERSION);
            disk().write_atomic(&home.join("pom.xml"), pom.as_bytes())?;
            let out = Command::new("mvn")
                .args(["-q", "-B", "package"])
                .current_dir(&home)
                .output()
                .context("cannot run mvn")?;
            ensure!(out.status.success(), "mvn: {}", String::from_utf8_lossy(&out.stdout));
            disk().write_atomic(&complete, POM.as_bytes())?;
        }
        Ok(Self { home })
    }

    fn java(&self, class: &str) -> Command {
        let mut command = Command::new("java");
        command
            .args(["-Xmx512M", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp"])
            .arg(self.home.join("lib/*"))
            .arg(class);
        command
    }

    /// Runs one of Kafka's tools and returns its output, whatever its exit status.
    ///
    /// # Errors
    /// If the process cannot be started.
    pub fn run_tool(&self, class: &str, arguments: &[&str]) -> anyhow::Result<String> {
        self.run_tool_with_input(class, arguments, "")
    }

    /// Like [`Kafka::run_tool`], with `input` on standard input.
    ///
    /// # Errors
    /// If the input cannot be written or the process cannot be started.
    pub fn run_tool_with_input(
        &self,
        class: &str,
        arguments: &[&str],
        input: &str,
    ) -> anyhow::Result<String> {
        let scratch = tempfile::tempdir()?;
        let file = scratch.path().join("input");
        disk().write_atomic(&file, input.as_bytes())?;
        let input = std::fs::OpenOptions::new().read(true).open(&file)?;
        let out = self.java(class).args(arguments).stdin(input).output().context("java")?;
        let mut text = String::from_utf8_lossy(&out.stdout).into_owned();
        text.push_str(&String::from_utf8_lossy(&out.stderr));
        Ok(text)
    }

    /// Runs a tool with the space-separated arguments in `command_line`. Its output must contain
    /// `expected`, with any spacing.
    pub fn expect_output(
        &self,
        class: &str,
        bootstrap: &str,
        command_line: &str,
        expected: &str,
    ) -> anyhow::Result<()> {
        let arguments: Vec<_> =
            ["--bootstrap-server", bootstrap].into_iter().chain(command_line.split(' ')).collect();
        let output = self.run_tool(class, &arguments)?;
        let is_found = output.split_whitespace().collect::<Vec<_>>().join(" ").contains(expected);
        anyhow::ensure!(is_found, "{class} {command_line}: expected {expected:?} in:\n{output}");
        Ok(())
    }

    /// Returns the class path of all jars, for Java's `-cp`.
    pub fn classpath(&self) -> PathBuf {
        self.home.join("lib/*")
    }

    /// Writes `base/server.properties` for a single-node broker on free ports, with `extra` lines,
    /// and formats `base/data` if needed. Returns the file and the broker's address.
    ///
    /// # Errors
    /// If the directory cannot be written or formatted.
    pub fn prepare(&self, base: &Path, extra: &str) -> anyhow::Result<(PathBuf, SocketAddr)> {
        let (address, controller) = (launch::free_address()?, launch::free_address()?);
        let data = base.join("data");
        let config = base.join("server.properties");
        let text = format!(
            "process.roles=broker,controller\nnode.id=1\n\
             controller.quorum.voters=1@{controller}\n\
             listeners=PLAINTEXT://{address},CONTROLLER://{controller}\n\
             advertised.listeners=PLAINTEXT://{address}\n\
             controller.listener.names=CONTROLLER\n\
             listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n\
             inter.broker.listener.name=PLAINTEXT\nlog.dirs={}\n\
             offsets.topic.replication.factor=1\ntransaction.state.log.replication.factor=1\n\
             transaction.state.log.min.isr=1\noffsets.topic.num.partitions=1\n\
             share.coordinator.state.topic.replication.factor=1\n\
             share.coordinator.state.topic.min.isr=1\n\
             share.coordinator.state.topic.num.partitions=1\n\
             transaction.state.log.num.partitions=1\ngroup.initial.rebalance.delay.ms=0\n{extra}\n",
            data.display(),
        );
        disk().create_dir_all(base)?;
        disk().write_atomic(&config, text.as_bytes())?;
        self.format(&config, &data)?;
        Ok((config, address))
    }

    /// Formats the data directory that the settings in `config` name, unless it is formatted.
    ///
    /// # Errors
    /// If Kafka rejects the settings.
    pub fn format(&self, config: &Path, data_dir: &Path) -> anyhow::Result<()> {
        let is_formatted = || data_dir.join("meta.properties").exists();
        if !is_formatted() {
            let file = config.to_str().context("the path is not UTF-8")?;
            let arguments = ["format", "-t", CLUSTER_ID, "-c", file];
            let output = self.run_tool("kafka.tools.StorageTool", &arguments)?;
            ensure!(is_formatted(), "format: {output}");
        }
        Ok(())
    }

    /// Returns the command that runs a broker with the settings in `config`.
    pub fn broker_command(&self, config: &Path, jvm_options: &[&str]) -> Command {
        let mut command = Command::new("java");
        command.args(jvm_options).arg("-cp").arg(self.classpath()).arg("kafka.Kafka").arg(config);
        command
    }

    /// Starts a broker with the log directory `base/data`, which is created and formatted if
    /// needed.
    ///
    /// # Errors
    /// If the broker exits, or does not accept connections in time.
    pub fn start(&self, base: &Path, extra: &str) -> anyhow::Result<KafkaBroker> {
        let (config, address) = self.prepare(base, extra)?;
        let mut command = self.java("kafka.Kafka");
        let is_ready = || TcpStream::connect(address).is_ok();
        let process = launch::start("Kafka broker", command.arg(config), is_ready)?;
        Ok(KafkaBroker { process, address, data: base.join("data") })
    }
}

impl KafkaBroker {
    /// Sends SIGTERM and waits for the broker to exit.
    ///
    /// # Errors
    /// If it does not exit in time.
    pub fn stop(mut self) -> anyhow::Result<()> {
        self.process.terminate()?;
        self.process.wait(Duration::from_secs(120)).map(drop)
    }

    /// Kills the broker.
    ///
    /// # Errors
    /// If the process cannot be killed or waited for.
    pub fn kill(mut self) -> anyhow::Result<()> {
        self.process.kill().map(drop)
    }
}
