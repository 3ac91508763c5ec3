//! `cargo xtask check conformance`: the test suites of client libraries, run against one broker.
//!
//! The suites expect `localhost:9092`, so the run has a network namespace of its own.

mod suites;

use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, ExitCode};
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, ClusterSpec, Product};
use e2e::kafka::Kafka;
use e2e::process::Process;
use e2e::sandbox::{self, Sandbox};
use e2e::{cache, requests, server};

use self::suites::{Outcome, Suite};

const EXPECTED: &str = include_str!("expected.txt");
/// Tests of librdkafka that create topics with three replicas, and get their own cluster.
const NEED_THREE_BROKERS: &[&str] = &["0103"];
const TOOLS: &[&str] = &["cargo", "bash", "make", "cc", "c++", "python3", "go", "timeout"];
const SETTINGS: &str = "process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:9090
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://127.0.0.1:9092,SASL://127.0.0.1:9093,CONTROLLER://127.0.0.1:9090
advertised.listeners=PLAINTEXT://localhost:9092,SASL://localhost:9093
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL:SASL_PLAINTEXT
inter.broker.listener.name=PLAINTEXT
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
allow.everyone.if.no.acl.found=true
sasl.enabled.mechanisms=PLAIN
listener.name.sasl.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule \
    required user_adminplain=\"admin-secret\";
auto.create.topics.enable=true
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
log.cleaner.backoff.ms=1000
";

/// Run the test suites of kafka-go and librdkafka. The first run downloads and builds them.
#[derive(clap::Args)]
#[command(bin_name = "cargo xtask check conformance")]
pub(super) struct Args {
    /// Only these suites (kafka-go, librdkafka, librdkafka-consumer) or tests (TestConn, 0077).
    only: Vec<String>,
    /// Run against Apache Kafka, as the control.
    #[arg(long)]
    kafka: bool,
    /// Tests of librdkafka that run at once.
    #[arg(long, default_value_t = 6)]
    jobs: usize,
    /// A further broker setting; may be repeated.
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
}

pub(super) fn run(args: &Args) -> Result<ExitCode> {
    let sandbox = Sandbox::find("conformance", TOOLS)?.context("the suites cannot run here")?;
    let kafka = Kafka::find()?.context("the suites need Java and Maven")?;
    let (suites, klamm) = (Suite::build_all()?, server::klamm_binary()?);
    if !sandbox::is_inside() {
        let status = sandbox.enter(&[("KLAMM_BIN", &klamm.to_string_lossy())])?;
        return Ok(if status.success() { ExitCode::SUCCESS } else { ExitCode::FAILURE });
    }
    cache::run(Command::new("ip").args(["link", "set", "lo", "up"]))?;
    let logs = std::env::current_exe()?.with_file_name(if args.kafka {
        "conformance-kafka"
    } else {
        "conformance-klamm"
    });
    fs::create_dir_all(&logs)?;
    let (mut unexpected, mut ran) = (0, 0);
    for suite in suites {
        let mut tests = suite.tests()?;
        tests.retain(|test| {
            args.only.is_empty() || args.only.iter().any(|it| it == test || it == suite.name())
        });
        if tests.is_empty() {
            continue;
        }
        let dir = tempfile::Builder::new().prefix("klamm-conformance-").tempdir()?;
        suite.prepare(&kafka, dir.path())?;
        let settings = format!("{}\n{}", suite.settings(), args.set.join("\n"));
        let mut broker = start_broker(&settings, args.kafka.then_some(&kafka), &klamm, dir.path())?;
        let (replicated, tests): (Vec<_>, _) =
            tests.into_iter().partition(|test| NEED_THREE_BROKERS.contains(&test.as_str()));
        let mut outcomes = run_all(&suite, tests, suite.jobs(args.jobs), dir.path(), &logs)?;
        if !replicated.is_empty() {
            let cluster = start_cluster(&settings, args.kafka)?;
            fs::write(
                dir.path().join("test.conf"),
                format!("bootstrap.servers={}\n", cluster.bootstrap()),
            )?;
            outcomes.extend(run_all(&suite, replicated, 1, dir.path(), &logs)?);
        }
        ensure!(broker.is_running()?, "the broker exited\n{}", broker.recent_output());
        ran += outcomes.len();
        unexpected += report(suite.name(), &outcomes);
    }
    ensure!(ran > 0, "no suite or test has that name");
    ensure!(
        unexpected == 0 || args.kafka,
        "{unexpected} unexpected failures; output is in {}",
        logs.display()
    );
    Ok(ExitCode::SUCCESS)
}

fn start_cluster(settings: &str, is_kafka: bool) -> Result<Cluster> {
    let product = if is_kafka { Product::kafka()? } else { Product::klamm()? };
    let settings =
        settings.lines().filter(|it| !it.is_empty()).chain(["auto.create.topics.enable=true"]);
    let settings = settings.map(str::to_owned).collect();
    let cluster = Cluster::launch(ClusterSpec {
        count: 3,
        product,
        network: None,
        settings,
        prefix: Vec::new(),
        machines: None,
    })?;
    cluster.create_topic("ready", 1)?;
    Ok(cluster)
}

fn start_broker(
    settings: &str,
    kafka: Option<&Kafka>,
    klamm: &Path,
    dir: &Path,
) -> Result<Process> {
    let file = dir.join("server.properties");
    fs::write(&file, format!("{SETTINGS}{settings}\nlog.dirs={}/data\n", dir.display()))?;
    let mut command = match kafka {
        Some(kafka) => {
            kafka.format(&file, &dir.join("data"))?;
            kafka.broker_command(&file, &["-Xmx2g"])
        }
        None => {
            let mut command = launch::isolated(klamm);
            command.args(["broker", "--config"]).arg(file);
            command
        }
    };
    let find = wire::FindCoordinatorRequest {
        coordinator_keys: vec!["ready".into()],
        ..Default::default()
    };
    launch::start("broker", &mut command, || {
        let response =
            requests::send_request(([127, 0, 0, 1], 9092).into(), &find, Duration::from_secs(5));
        response.is_ok_and(|response| response.coordinators.iter().all(|it| it.error_code == 0))
    })
}

/// Runs each test in its own process, so that a crash does not affect other tests.
fn run_all(
    suite: &Suite,
    tests: Vec<String>,
    jobs: usize,
    dir: &Path,
    logs: &Path,
) -> Result<Vec<(String, Outcome)>> {
    let queue = Mutex::new(tests.into_iter());
    let next = || queue.lock().expect("the lock is not poisoned").next();
    let work = || -> Result<Vec<(String, Outcome)>> {
        let mut outcomes = Vec::new();
        while let Some(test) = next() {
            let path = logs.join(format!("{}-{test}.log", suite.name()));
            let log = File::create(&path)?;
            let status = suite.command(&test, dir).stdout(log.try_clone()?).stderr(log).status()?;
            let mut test_outcomes =
                suite.outcomes(&test, &String::from_utf8_lossy(&fs::read(&path)?));
            if test_outcomes.is_empty()
                || (!status.success() && test_outcomes.iter().all(|(_, it)| *it != Outcome::Failed))
            {
                test_outcomes.retain(|(name, _)| *name != test);
                test_outcomes.push((test, Outcome::Failed));
            }
            outcomes.extend(test_outcomes);
        }
        Ok(outcomes)
    };
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..jobs).map(|_| scope.spawn(work)).collect();
        let done: Result<Vec<_>> =
            workers.into_iter().map(|it| it.join().expect("a worker does not panic")).collect();
        let mut all = done?.concat();
        all.sort();
        Ok(all)
    })
}

/// Prints failures and totals; returns the number of failures that are not listed as expected.
fn report(suite: &str, outcomes: &[(String, Outcome)]) -> usize {
    let with_outcome = |outcome: Outcome| outcomes.iter().filter(move |(_, it)| *it == outcome);
    let mut unexpected = 0;
    for (test, _) in with_outcome(Outcome::Failed) {
        let matches = |name: &str| {
            let name = name.strip_prefix(&format!("{suite}:")).unwrap_or(name);
            name == test || name.strip_suffix('*').is_some_and(|it| test.starts_with(it))
        };
        let mut rows = EXPECTED.lines().filter_map(|line| line.split_once(' '));
        let reason = rows.find_map(|(name, reason)| matches(name).then_some(reason));
        unexpected += usize::from(reason.is_none());
        println!("failed: {test}: {}", reason.unwrap_or("UNEXPECTED"));
    }
    let [passed, failed, skipped] =
        [Outcome::Passed, Outcome::Failed, Outcome::Skipped].map(|it| with_outcome(it).count());
    println!("{suite}: {passed} passed, {failed} failed, {skipped} skipped");
    unexpected
}
