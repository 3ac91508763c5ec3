//! Builds and runs each client's test suite, and parses its results.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use e2e::cache;
use e2e::kafka::Kafka;

const KAFKA_GO: &str = "github.com/segmentio/kafka-go";
/// The Kafka version whose features the suites test.
const KAFKA_VERSION: &str = "4.4.0";
/// Tests of librdkafka that get longer timeouts. 0119 leaves only four seconds for two runs of kafka-acls, and
/// 0170 exceeds its timeout on Kafka too.
const SLOW_TESTS: &[&str] = &["0119", "0170"];

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Outcome {
    Passed,
    Failed,
    Skipped,
}

/// A suite, and the directory in which it was built.
pub(crate) enum Suite {
    KafkaGo(PathBuf),
    /// With the `group.protocol` of its consumers.
    Librdkafka(PathBuf, &'static str),
}

impl Suite {
    pub(crate) fn build_all() -> Result<[Self; 3]> {
        let clients = Path::new(env!("CARGO_MANIFEST_DIR")).join("clients");
        let go = cache::build_cached("kafka-go-suite", &clients.join("kafka-go"), |dir| {
            let go = |arguments: &[&str]| {
                cache::run(Command::new("go").args(arguments).current_dir(dir))
            };
            go(&["test", "-mod=mod", "-c", "-o", "suite", KAFKA_GO])?;
            let source = go(&["list", "-m", "-f", "{{.Dir}}", KAFKA_GO])?;
            Ok(std::os::unix::fs::symlink(source.trim(), dir.join("source"))?)
        })?;
        let c = cache::build_cached("librdkafka", &clients.join("librdkafka"), |dir| {
            cache::run(Command::new("./build.sh").current_dir(dir)).map(drop)
        })?;
        let librdkafka = |protocol| Self::Librdkafka(c.join("librdkafka/tests"), protocol);
        Ok([Self::KafkaGo(go), librdkafka("classic"), librdkafka("consumer")])
    }

    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::KafkaGo(_) => "kafka-go",
            Self::Librdkafka(_, "classic") => "librdkafka",
            Self::Librdkafka(..) => "librdkafka-consumer",
        }
    }

    /// The broker settings that the suite expects.
    pub(crate) fn settings(&self) -> &'static str {
        match self {
            Self::KafkaGo(_) => {
                "message.max.bytes=200000000\ngroup.initial.rebalance.delay.ms=3000"
            }
            // Test 0052 writes timestamps from 1970, which retention could delete before they are read.
            Self::Librdkafka(..) => {
                "log.retention.ms=-1\nnum.partitions=4\ngroup.initial.rebalance.delay.ms=3000\n\
                 group.share.min.record.lock.duration.ms=1000"
            }
        }
    }

    /// kafka-go's tests share topic and group names, so they run one at a time.
    pub(crate) fn jobs(&self, requested: usize) -> usize {
        if matches!(self, Self::KafkaGo(_)) { 1 } else { requested }
    }

    pub(crate) fn tests(&self) -> Result<Vec<String>> {
        Ok(match self {
            Self::KafkaGo(build_dir) => {
                let listed = cache::run(
                    Command::new(build_dir.join("suite")).args(["-test.list", "^Test"]),
                )?;
                listed.lines().map(str::to_owned).collect()
            }
            Self::Librdkafka(build_dir, protocol) => {
                let source = fs::read_to_string(build_dir.join("test.c"))?;
                // Share consumers have one protocol, so their tests run once.
                let numbers = source
                    .lines()
                    .filter(|line| *protocol == "classic" || !line.contains("_share_"))
                    .filter_map(|line| line.strip_prefix("_TEST_DECL(")?.get(..4));
                // Tests from 1000 on are manual.
                let numbers: std::collections::BTreeSet<&str> =
                    numbers.filter(|it| it.starts_with('0')).collect();
                numbers.into_iter().map(str::to_owned).collect()
            }
        })
    }

    /// Writes librdkafka's configuration, and the scripts of Kafka's distribution that it calls.
    pub(crate) fn prepare(&self, kafka: &Kafka, dir: &Path) -> Result<()> {
        fs::write(dir.join("test.conf"), "bootstrap.servers=localhost:9092\n")?;
        fs::write(
            dir.join("slow.conf"),
            "bootstrap.servers=localhost:9092\ntest.timeout.multiplier=4\n",
        )?;
        fs::create_dir(dir.join("bin"))?;
        for (name, class) in [
            ("topics", "org.apache.kafka.tools.TopicCommand"),
            ("acls", "org.apache.kafka.tools.AclCommand"),
        ] {
            let (script, jars) = (dir.join(format!("bin/kafka-{name}.sh")), kafka.classpath());
            let java = "java -Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1";
            fs::write(
                &script,
                format!("#!/bin/sh\nexec {java} -cp '{}' {class} \"$@\"\n", jars.display()),
            )?;
            fs::set_permissions(&script, Permissions::from_mode(0o755))?;
        }
        Ok(())
    }

    pub(crate) fn command(&self, test: &str, dir: &Path) -> Command {
        // kafka-go skips its transaction tests from Kafka 3.0 on. TestClientTxnOffsetCommit stays skipped: it sends a
        // group instance id that its member does not have.
        let is_transactional = test.ends_with("ToTxn") || test == "TestClientInitProducerId";
        let mut command = Command::new("timeout");
        command.args(["--signal=KILL", "1500"]);
        match self {
            Self::KafkaGo(build_dir) => command
                .arg(build_dir.join("suite"))
                .args([
                    "-test.v",
                    "-test.timeout=180s",
                    "-test.parallel=8",
                    "-test.run",
                    &format!("^{test}$"),
                ])
                .current_dir(build_dir.join("source"))
                .env("KAFKA_VERSION", if is_transactional { "2.8.0" } else { KAFKA_VERSION })
                .env("KAFKA_SKIP_NETTEST", "1"),
            // -L skips the tests that use no broker.
            Self::Librdkafka(build_dir, protocol) => command
                .args(["./test-runner", "-p1", "-L"])
                .current_dir(build_dir)
                .env("LD_LIBRARY_PATH", "../src:../src-cpp")
                .env(
                    "RDKAFKA_TEST_CONF",
                    dir.join(if SLOW_TESTS.contains(&test) { "slow.conf" } else { "test.conf" }),
                )
                .env("KAFKA_PATH", dir)
                .env("BROKERS", "localhost:9092")
                .env("TEST_KAFKA_VERSION", KAFKA_VERSION)
                .env("TEST_CONSUMER_GROUP_PROTOCOL", protocol)
                .env("TESTS", test),
        };
        command
    }

    /// Parses the results in a test's output. A Go test with subtests is counted as its subtests.
    pub(crate) fn outcomes(&self, test: &str, output: &str) -> Vec<(String, Outcome)> {
        let rows = output.lines().filter_map(|line| match self {
            Self::KafkaGo(_) => {
                let (state, rest) = line.trim_start().strip_prefix("--- ")?.split_once(": ")?;
                Some((rest.split(' ').next()?, state))
            }
            Self::Librdkafka(..) => {
                let mut cells = line.strip_prefix('|')?.split('|');
                let name = cells.next()?.split(' ').find(|word| word.starts_with(test))?;
                Some((name, cells.next()?))
            }
        });
        let states =
            [("PASS", Outcome::Passed), ("FAIL", Outcome::Failed), ("SKIP", Outcome::Skipped)];
        let all: Vec<(&str, Outcome)> = rows
            .filter_map(|(name, state)| {
                Some((name, states.iter().find(|it| state.contains(it.0))?.1))
            })
            .collect();
        let is_parent =
            |name: &str| all.iter().any(|(other, _)| other.starts_with(&format!("{name}/")));
        all.iter()
            .filter(|(name, _)| !is_parent(name))
            .map(|(name, it)| ((*name).to_owned(), *it))
            .collect()
    }
}
