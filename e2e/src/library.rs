//! The six client libraries: their required tools, how their programs are built and run, and their
//! limitations.
//!
//! The programs are in `clients/`, pinned by lock files. Builds are cached under a hash of their
//! sources.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::cache;
use crate::event::Event;
use crate::kcat;
use crate::order::Order;
use crate::process::{Parse, Process};

/// The required version of kcat, which must be installed because it is not downloaded.
const KCAT_VERSION: &str = "Version 1.7.1";
/// kafka-go's default `JoinGroupBackoff`.
const JOIN_GROUP_BACKOFF: Duration = Duration::from_secs(5);
/// The total time of kafkajs's default retries: five, after 300 ms, 600 ms and so on.
const KAFKAJS_RETRIES: Duration = Duration::from_millis(300 * 31);
/// The Maven goal that downloads the dependencies listed in a `pom.xml`.
pub const COPY_JARS: &str =
    "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies";

/// A client library.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Library {
    /// `segmentio/kafka-go`.
    KafkaGo,
    /// `twmb/franz-go`.
    FranzGo,
    /// Apache Kafka's `kafka-clients`.
    Java,
    /// `confluent-kafka`, based on librdkafka.
    Python,
    /// `kafkajs`.
    Node,
    /// `kcat`, based on an older librdkafka.
    Kcat,
}

/// The session timeout and heartbeat interval of a group member, in milliseconds.
#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// The group's session timeout.
    pub session_ms: u64,
    /// The member's heartbeat interval.
    pub heartbeat_ms: u64,
}

/// The built test program of a library.
pub struct Program {
    library: Library,
    /// The program and its leading arguments.
    command: Vec<String>,
    parse: Parse,
}

impl Library {
    /// All libraries.
    pub const ALL: [Self; 6] =
        [Self::KafkaGo, Self::FranzGo, Self::Java, Self::Python, Self::Node, Self::Kcat];

    /// Returns the name used in reports and for the library's directory in `clients/`.
    pub fn name(self) -> &'static str {
        match self {
            Self::KafkaGo => "kafka-go",
            Self::FranzGo => "franz-go",
            Self::Java => "java",
            Self::Python => "python",
            Self::Node => "node",
            Self::Kcat => "kcat",
        }
    }

    /// Returns the tools needed to build and run the program.
    pub fn tools(self) -> &'static [&'static str] {
        match self {
            Self::KafkaGo | Self::FranzGo => &["go"],
            Self::Java => &["java", "javac", "mvn"],
            Self::Python => &["python3"],
            Self::Node => &["node", "npm"],
            Self::Kcat => &["kcat"],
        }
    }

    /// Returns the reason if the library cannot reset a group's offsets.
    pub fn cannot_rewind(self) -> Option<&'static str> {
        (self == Self::Kcat).then_some("kcat cannot reset committed offsets")
    }

    /// Returns the reason if the library cannot set record timestamps.
    pub fn cannot_set_timestamps(self) -> Option<&'static str> {
        (self == Self::Kcat).then_some("kcat cannot set timestamps")
    }

    /// Returns the reason if the library may resend or reread records when a broker fails.
    pub fn duplicates_reason(self) -> Option<&'static str> {
        match self {
            Self::KafkaGo => Some("kafka-go retries without idempotence, and rejoins the group"),
            Self::Node => Some("kafkajs retries without idempotence, and rejoins the group"),
            _ => None,
        }
    }

    /// Returns the extra time that the library's own constants add to a failover, for members with
    /// the given session timeout.
    pub fn failover_delay(self, session_ms: u64) -> Duration {
        match self {
            // If kafka-go looks up the coordinator before there is a new one, it cannot leave,
            // forgets its member ID and rejoins after `JoinGroupBackoff`. The group then waits for
            // the old member's session to expire (segmentio/kafka-go#1215).
            Self::KafkaGo => JOIN_GROUP_BACKOFF + Duration::from_millis(session_ms),
            // The producer refreshes metadata when an attempt fails, not before the retry, and
            // gives up after the sixth attempt. Some attempts must therefore fall into a period
            // without leader changes.
            Self::Node => KAFKAJS_RETRIES,
            _ => Duration::ZERO,
        }
    }

    /// Returns how long the library may take to rediscover its coordinator once all brokers are up.
    /// This applies to clients that do not report heartbeats and try only once to leave a group.
    pub fn coordinator_discovery_time(self) -> Duration {
        match self {
            // A rejected heartbeat triggers the lookup, which repeats once per second.
            Self::Java | Self::Kcat => Duration::from_secs(3),
            _ => Duration::ZERO,
        }
    }

    fn source(self) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("clients").join(self.name())
    }

    /// Builds the library's program, or returns the cached build of the same files.
    ///
    /// # Errors
    /// If a download or the compilation fails.
    pub fn build(self) -> Result<Program> {
        let source = self.source();
        let command = match self {
            Self::KafkaGo | Self::FranzGo => vec![path_string(&go(self.name(), &source)?)?],
            Self::Java => java(&source)?,
            Self::Python => python(&source, "orders.py")?,
            Self::Node => node(&source)?,
            Self::Kcat => {
                let output = cache::run(Command::new("kcat").arg("-V"))?;
                ensure!(output.contains(KCAT_VERSION), "expected kcat {KCAT_VERSION}: {output}");
                vec!["kcat".to_owned()]
            }
        };
        let parse = if self == Self::Kcat { kcat::parse } else { Event::parse };
        Ok(Program { library: self, command, parse })
    }

    /// Builds the producer with a steady rate, and returns the start of its command line.
    ///
    /// # Errors
    /// As [`Self::build`], or if the library has no such program.
    pub fn build_steady(self) -> Result<Vec<String>> {
        if self == Self::Python {
            return python(&self.source(), "steady.py");
        }
        ensure!(self == Self::Java, "{} has no steady producer", self.name());
        let mut command = java(&self.source())?;
        command.pop();
        command.push("Steady".to_owned());
        Ok(command)
    }

    /// Builds the program for the security tests, and returns the start of its command line.
    ///
    /// # Errors
    /// As [`Self::build`].
    pub fn build_login(self) -> Result<Vec<String>> {
        let source = self.source();
        let sibling = |mut command: Vec<String>, name: &str| {
            let main = command.last_mut().context("the command is empty")?;
            *main = path_string(&Path::new(main).with_file_name(name))?;
            Ok(command)
        };
        match self {
            Self::KafkaGo | Self::FranzGo => Ok(vec![
                path_string(&go("go-login", &source.with_file_name("go-login"))?)?,
                self.name().to_owned(),
            ]),
            Self::Java => sibling(java(&source)?, "Login"),
            Self::Python => python(&source, "login.py"),
            Self::Node => sibling(node(&source)?, "login.js"),
            Self::Kcat => Ok(vec!["bash".to_owned(), path_string(&source.join("login.sh"))?]),
        }
    }
}

fn path_string(path: &Path) -> Result<String> {
    Ok(path.to_str().context("the cache's path is not UTF-8")?.to_owned())
}

/// Builds the Go program in `source`.
///
/// # Errors
/// If the build fails.
pub fn go(name: &str, source: &Path) -> Result<PathBuf> {
    let build = |dir: &Path| {
        let arguments = ["build", "-trimpath", "-o", "orders", "."];
        cache::run(Command::new("go").args(arguments).current_dir(dir)).map(drop)
    };
    Ok(cache::build_cached(name, source, build)?.join("orders"))
}

fn java(source: &Path) -> Result<Vec<String>> {
    let dir = cache::build_cached("java", source, |dir| {
        let lib = format!("-DoutputDirectory={}", path_string(&dir.join("lib"))?);
        let mvn = ["-q", "-B", COPY_JARS, "-DincludeScope=runtime", &lib];
        cache::run(Command::new("mvn").args(mvn).current_dir(dir))?;
        let javac = ["-cp", "lib/*", "-d", ".", "Orders.java", "Login.java", "Steady.java"];
        cache::run(Command::new("javac").args(javac).current_dir(dir)).map(drop)
    })?;
    let class_path = path_string(&dir)? + ":" + &path_string(&dir.join("lib/*"))?;
    let jvm = ["java", "-Xmx192m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto"];
    let log_level = "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn";
    let rest = [log_level, "-cp", &class_path, "Orders"];
    Ok(jvm.into_iter().chain(rest).map(str::to_owned).collect())
}

/// Returns the command that runs a script of `source` in its virtual environment.
///
/// # Errors
/// If the environment cannot be built.
pub fn python(source: &Path, script: &str) -> Result<Vec<String>> {
    let dir = cache::build_cached("python", source, |dir| {
        cache::run(Command::new("python3").args(["-m", "venv", "venv"]).current_dir(dir))?;
        let pip = ["install", "-q", "--no-deps", "-r", "requirements.txt"];
        cache::run(Command::new("venv/bin/pip").args(pip).current_dir(dir)).map(drop)
    })?;
    Ok(vec![path_string(&dir.join("venv/bin/python"))?, path_string(&dir.join(script))?])
}

/// Runs common operations with `confluent-kafka`'s `AdminClient`, and returns the output.
///
/// # Errors
/// If an operation is rejected or has an unexpected result.
pub fn administer(brokers: &str) -> Result<String> {
    let command = python(&Library::Python.source(), "admin.py")?;
    cache::run(Command::new(&command[0]).args(&command[1..]).arg(brokers))
}

/// Starts a trace collector, which prints its `endpoint` and then each span.
///
/// # Errors
/// If the collector cannot be built or started.
pub fn collector() -> Result<Process<serde_json::Value>> {
    let command = python(&Library::Python.source(), "collector.py")?;
    Process::start("collector", Command::new(&command[0]).args(&command[1..]), |line| {
        serde_json::from_str(line).ok()
    })
}

/// Builds the Java programs that use Avro and Protobuf, and returns their directory.
///
/// # Errors
/// If the build fails.
pub fn schema_libraries() -> Result<PathBuf> {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("clients/schemas-java");
    let platform = format!("{}-{}", std::env::consts::OS, std::env::consts::ARCH)
        .replace("macos", "osx")
        .replace("aarch64", "aarch_64");
    let script = format!(
        "mvn -q -B {COPY_JARS} -DoutputDirectory=lib -Dplatform={platform} && chmod +x lib/*.exe \
         && lib/*.exe --java_out=. order.proto && javac -cp 'lib/*' *.java"
    );
    cache::build_cached("schemas-java", &source, |dir| {
        cache::run(Command::new("sh").args(["-c", &script]).current_dir(dir)).map(drop)
    })
}

fn node(source: &Path) -> Result<Vec<String>> {
    let dir = cache::build_cached("node", source, |dir| {
        let npm = ["ci", "--no-audit", "--no-fund", "--loglevel=error"];
        cache::run(Command::new("npm").args(npm).current_dir(dir)).map(drop)
    })?;
    Ok(vec!["node".to_owned(), path_string(&dir.join("orders.js"))?])
}

impl Program {
    /// Returns the program's library.
    pub fn library(&self) -> Library {
        self.library
    }

    /// Runs the program through the wrapper command `prefix`.
    ///
    /// # Errors
    /// If an argument is not UTF-8.
    pub fn with_prefix(mut self, prefix: &[OsString]) -> Result<Self> {
        let args = prefix.iter().map(|arg| path_string(Path::new(arg)));
        let args = args.collect::<Result<Vec<_>>>()?;
        self.command.splice(0..0, args);
        Ok(self)
    }

    /// Starts a producer. Pass it records with [`Program::feed`], then close its input.
    ///
    /// # Errors
    /// If the process cannot be started.
    pub fn produce(&self, broker: &str, topic: &str, first: &Order) -> Result<Process> {
        let mut command = self.command();
        if self.library == Library::Kcat {
            command.args(["-P", "-b", broker, "-t", topic, "-vvv"]);
            // Disable sticky partitioning, or a burst of keyless records reaches only a few
            // partitions.
            command.args([
                "-X",
                "enable.idempotence=true",
                "-X",
                "sticky.partitioning.linger.ms=0",
            ]);
            if first.key.is_some() {
                command.args(["-K", "\t"]);
            }
            for (name, value) in &first.headers {
                command.arg("-H").arg(format!("{name}={value}"));
            }
        } else {
            command.args(["produce", broker, topic]);
        }
        Process::start(format!("{} producer", self.library.name()), &mut command, self.parse)
    }

    /// Passes an order to a producer.
    ///
    /// # Errors
    /// If the producer no longer reads its input.
    pub fn feed(&self, producer: &mut Process, order: &Order) -> Result<()> {
        if self.library == Library::Kcat {
            return producer.write(&match &order.key {
                Some(key) => format!("{key}\t{}", order.value),
                None => order.value.clone(),
            });
        }
        producer.write(&serde_json::to_string(order)?)
    }

    /// Starts a member of `group`.
    ///
    /// # Errors
    /// If the process cannot be started.
    pub fn consume(
        &self,
        broker: &str,
        topic: &str,
        group: &str,
        timeouts: Timeouts,
    ) -> Result<Process> {
        let Timeouts { session_ms, heartbeat_ms } = timeouts;
        let mut command = self.command();
        if self.library == Library::Kcat {
            command.args(["-b", broker, "-G", group, topic, "-J", "-u"]);
            command.args(["-X", "auto.offset.reset=earliest"]);
            // Reconnect to a restarted broker within `coordinator_discovery_time`.
            command.args(["-X", "reconnect.backoff.max.ms=500"]);
            command.arg("-X").arg(format!("session.timeout.ms={session_ms}"));
            command.arg("-X").arg(format!("heartbeat.interval.ms={heartbeat_ms}"));
        } else {
            command.args(["consume", broker, topic, group]);
            command.args([session_ms.to_string(), heartbeat_ms.to_string()]);
        }
        Process::start(format!("{} {group}", self.library.name()), &mut command, self.parse)
    }

    /// Starts a franz-go member of `group` with a client rack. It reports which broker it fetches
    /// from.
    ///
    /// # Errors
    /// If the process cannot be started.
    pub fn consume_in_rack(
        &self,
        broker: &str,
        topic: &str,
        group: &str,
        timeouts: Timeouts,
        rack: &str,
    ) -> Result<Process> {
        ensure!(
            self.library == Library::FranzGo,
            "only franz-go reports which broker it fetches from"
        );
        let Timeouts { session_ms, heartbeat_ms } = timeouts;
        let mut command = self.command();
        command.args(["consume", broker, topic, group]);
        command.args([session_ms.to_string(), heartbeat_ms.to_string(), rack.to_owned()]);
        Process::start(format!("{} in {rack}", self.library.name()), &mut command, self.parse)
    }

    /// Starts a process that resets `group` to the beginning of `topic`.
    ///
    /// # Errors
    /// If the process cannot be started, or the library cannot reset offsets.
    pub fn rewind(&self, broker: &str, topic: &str, group: &str) -> Result<Process> {
        if let Some(reason) = self.library.cannot_rewind() {
            anyhow::bail!("{reason}");
        }
        let mut command = self.command();
        command.args(["rewind", broker, topic, group]);
        Process::start(format!("{} rewind", self.library.name()), &mut command, self.parse)
    }

    /// Starts a process that reads all of `topic`, prints an [`Event::Digest`] per partition and
    /// exits. Supported for Java, Python and franz-go.
    ///
    /// # Errors
    /// If the process cannot be started.
    pub fn digest(&self, broker: &str, topic: &str) -> Result<Process> {
        let mut command = self.command();
        command.args(["digest", broker, topic]);
        Process::start(format!("{} digest", self.library.name()), &mut command, self.parse)
    }

    /// Starts a process with default settings that writes to each partition ten times a second, and
    /// reads and commits in `group`. Supported for Java, Python and franz-go.
    ///
    /// # Errors
    /// If the process cannot be started.
    pub fn watch(
        &self,
        broker: &str,
        topic: &str,
        partitions: i32,
        group: &str,
    ) -> Result<Process> {
        let mut command = self.command();
        command.args(["watch", broker, topic, &partitions.to_string(), group]);
        Process::start(format!("{} watcher", self.library.name()), &mut command, self.parse)
    }

    fn command(&self) -> Command {
        let mut command = Command::new(&self.command[0]);
        command.args(&self.command[1..]);
        // Suppress kafkajs's partitioner warning and Node's timer warnings.
        command.env("KAFKAJS_NO_PARTITIONER_WARNING", "1").env("NODE_NO_WARNINGS", "1");
        command
    }
}
