//! The six client libraries: what each needs, how its program is built and run, and what it cannot do.
//!
//! The programs are in `clients/`, pinned by the lock files there; what they are built into is in the
//! cache, keyed by their files.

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

/// The version of kcat that the story is told with; it is installed, not fetched.
const KCAT_VERSION: &str = "Version 1.7.1";
/// kafka-go's own, by default.
const JOIN_GROUP_BACKOFF: Duration = Duration::from_secs(5);
/// kafkajs's own, by default: 5 retries, after 300 ms, 600 ms, and so on.
const KAFKAJS_RETRIES: Duration = Duration::from_millis(300 * 31);
/// As `pom.xml` says what is needed, this copies it.
/// The Maven goal that downloads the dependencies of a project.
pub const COPY_JARS: &str =
    "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies";

/// A client library.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Library {
    /// `segmentio/kafka-go`.
    KafkaGo,
    /// `twmb/franz-go`.
    FranzGo,
    /// `kafka-clients`, Kafka's own.
    Java,
    /// `confluent-kafka`, on librdkafka.
    Python,
    /// `kafkajs`.
    Node,
    /// `kcat`, on an older librdkafka.
    Kcat,
}

/// How long a member may be silent, and how often it speaks, in milliseconds.
#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// The group's session timeout.
    pub session_ms: u64,
    /// The member's heartbeat interval.
    pub heartbeat_ms: u64,
}

/// A library's program, built.
pub struct Program {
    library: Library,
    /// Program and first arguments.
    command: Vec<String>,
    parse: Parse,
}

impl Library {
    /// All of them.
    pub const ALL: [Self; 6] =
        [Self::KafkaGo, Self::FranzGo, Self::Java, Self::Python, Self::Node, Self::Kcat];

    /// Its name in the table; also the name of its folder in `clients/`.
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

    /// What must be installed to build and run it.
    pub fn tools(self) -> &'static [&'static str] {
        match self {
            Self::KafkaGo | Self::FranzGo => &["go"],
            Self::Java => &["java", "javac", "mvn"],
            Self::Python => &["python3"],
            Self::Node => &["node", "npm"],
            Self::Kcat => &["kcat"],
        }
    }

    /// Why it cannot rewind a group itself, if it cannot.
    pub fn cannot_rewind(self) -> Option<&'static str> {
        (self == Self::Kcat).then_some("kcat cannot move committed offsets")
    }

    /// Why it cannot say when a record happened, if it cannot.
    pub fn cannot_set_timestamps(self) -> Option<&'static str> {
        (self == Self::Kcat).then_some("kcat cannot set timestamps")
    }

    /// Why it may send and read again what it did before, when a broker goes; nothing where it does not.
    pub fn duplicates_reason(self) -> Option<&'static str> {
        match self {
            Self::KafkaGo => Some("kafka-go sends again without idempotence, and joins anew"),
            Self::Node => Some("kafkajs sends again without idempotence, and joins anew"),
            _ => None,
        }
    }

    /// How much longer than others it needs to go on when a broker goes, by its own constants, with members whose session
    /// is so many milliseconds.
    pub fn failover_delay(self, session_ms: u64) -> Duration {
        match self {
            // Where it asks before there is a new coordinator, it cannot leave, forgets who it was, and comes back after its
            // JoinGroupBackoff; the group waits until the session of the forgotten one ends (segmentio/kafka-go#1215).
            Self::KafkaGo => JOIN_GROUP_BACKOFF + Duration::from_millis(session_ms),
            // Its producer looks who leads now when a try fails, not when it tries again, and gives up with the sixth:
            // some tries have to fall into the time in which nothing changes.
            Self::Node => KAFKAJS_RETRIES,
            _ => Duration::ZERO,
        }
    }

    /// How long it may take to find its coordinator again once all brokers are there, if it does not tell and leaves a
    /// group but once.
    pub fn coordinator_discovery_time(self) -> Duration {
        match self {
            // A refused heartbeat tells it, and it asks once a second.
            Self::Java | Self::Kcat => Duration::from_secs(3),
            _ => Duration::ZERO,
        }
    }

    fn source(self) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("clients").join(self.name())
    }

    /// Builds its program, or finds the one that was built from the same files.
    ///
    /// # Errors
    /// When something that it needs cannot be fetched or compiled.
    pub fn build(self) -> Result<Program> {
        let source = self.source();
        let command = match self {
            Self::KafkaGo | Self::FranzGo => vec![path_string(&go(self.name(), &source)?)?],
            Self::Java => java(&source)?,
            Self::Python => python(&source, "orders.py")?,
            Self::Node => node(&source)?,
            Self::Kcat => {
                let output = cache::run(Command::new("kcat").arg("-V"))?;
                ensure!(
                    output.contains(KCAT_VERSION),
                    "another kcat than {KCAT_VERSION}: {output}"
                );
                vec!["kcat".to_owned()]
            }
        };
        let parse = if self == Self::Kcat { kcat::parse } else { Event::parse };
        Ok(Program { library: self, command, parse })
    }

    /// Builds its program for the security tests, and returns the first words of its command line.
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
/// When it cannot be built.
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
        let javac = ["-cp", "lib/*", "-d", ".", "Orders.java", "Login.java"];
        cache::run(Command::new("javac").args(javac).current_dir(dir)).map(drop)
    })?;
    let class_path = path_string(&dir)? + ":" + &path_string(&dir.join("lib/*"))?;
    let jvm = ["java", "-Xmx192m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto"];
    let log_level = "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn";
    let rest = [log_level, "-cp", &class_path, "Orders"];
    Ok(jvm.into_iter().chain(rest).map(str::to_owned).collect())
}

/// The command that runs a script of `source` in its virtual environment.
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

/// Does with `confluent-kafka`'s `AdminClient` what people do with it; gives what it said.
///
/// # Errors
/// When something is refused, or comes to something else than it should.
pub fn administer(brokers: &str) -> Result<String> {
    let command = python(&Library::Python.source(), "admin.py")?;
    cache::run(Command::new(&command[0]).args(&command[1..]).arg(brokers))
}

/// Starts who takes brokers' traces: it says its `endpoint`, and then each span.
///
/// # Errors
/// When it cannot be built or started.
pub fn collector() -> Result<Process<serde_json::Value>> {
    let command = python(&Library::Python.source(), "collector.py")?;
    Process::start("collector", Command::new(&command[0]).args(&command[1..]), |line| {
        serde_json::from_str(line).ok()
    })
}

/// Builds the Java programs that use Avro and Protobuf, and returns their folder.
///
/// # Errors
/// When they cannot be built.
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
    /// Which library it shows.
    pub fn library(&self) -> Library {
        self.library
    }

    /// The same program, run by `prefix`: a program and its first arguments.
    ///
    /// # Errors
    /// When a word of it is not UTF-8.
    pub fn with_prefix(mut self, prefix: &[OsString]) -> Result<Self> {
        let args = prefix.iter().map(|arg| path_string(Path::new(arg)));
        let args = args.collect::<Result<Vec<_>>>()?;
        self.command.splice(0..0, args);
        Ok(self)
    }

    /// Starts to send; feed it with [`Program::feed`], then close its input.
    ///
    /// # Errors
    /// When it cannot be started.
    pub fn produce(&self, broker: &str, topic: &str, first: &Order) -> Result<Process> {
        let mut command = self.command();
        if self.library == Library::Kcat {
            command.args(["-P", "-b", broker, "-t", topic, "-vvv"]);
            // Else a burst of records without a key goes to a few partitions only.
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

    /// Gives a producer an order to send.
    ///
    /// # Errors
    /// When it does not read any more.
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
    /// When it cannot be started.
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
            // It connects again to a broker that was away before its coordinator's `silence` ends.
            command.args(["-X", "reconnect.backoff.max.ms=500"]);
            command.arg("-X").arg(format!("session.timeout.ms={session_ms}"));
            command.arg("-X").arg(format!("heartbeat.interval.ms={heartbeat_ms}"));
        } else {
            command.args(["consume", broker, topic, group]);
            command.args([session_ms.to_string(), heartbeat_ms.to_string()]);
        }
        Process::start(format!("{} {group}", self.library.name()), &mut command, self.parse)
    }

    /// Starts a member of `group` that says in which rack it is, and tells which broker it reads from: franz-go.
    ///
    /// # Errors
    /// When it cannot be started.
    pub fn consume_in_rack(
        &self,
        broker: &str,
        topic: &str,
        group: &str,
        timeouts: Timeouts,
        rack: &str,
    ) -> Result<Process> {
        ensure!(self.library == Library::FranzGo, "only franz-go tells where it reads");
        let Timeouts { session_ms, heartbeat_ms } = timeouts;
        let mut command = self.command();
        command.args(["consume", broker, topic, group]);
        command.args([session_ms.to_string(), heartbeat_ms.to_string(), rack.to_owned()]);
        Process::start(format!("{} in {rack}", self.library.name()), &mut command, self.parse)
    }

    /// Starts to move `group` to the beginning of `topic`.
    ///
    /// # Errors
    /// When it cannot be started, or cannot do such a thing.
    pub fn rewind(&self, broker: &str, topic: &str, group: &str) -> Result<Process> {
        if let Some(reason) = self.library.cannot_rewind() {
            anyhow::bail!("{reason}");
        }
        let mut command = self.command();
        command.args(["rewind", broker, topic, group]);
        Process::start(format!("{} rewind", self.library.name()), &mut command, self.parse)
    }

    /// Starts to read all of `topic`, and tells what each partition comes to ([`Event::Digest`]); ends by itself. Java,
    /// Python and franz-go.
    ///
    /// # Errors
    /// When it cannot be started.
    pub fn digest(&self, broker: &str, topic: &str) -> Result<Process> {
        let mut command = self.command();
        command.args(["digest", broker, topic]);
        Process::start(format!("{} digest", self.library.name()), &mut command, self.parse)
    }

    fn command(&self) -> Command {
        let mut command = Command::new(&self.command[0]);
        command.args(&self.command[1..]);
        // kafkajs greets everyone with a page about partitioners, and node warns of its timers.
        command.env("KAFKAJS_NO_PARTITIONER_WARNING", "1").env("NODE_NO_WARNINGS", "1");
        command
    }
}
