//! Checks that each broker alert fires when its condition occurs on real brokers, and that no other
//! fires. All but one of the chart's rules keep their real durations, so the scenarios run
//! concurrently, each on its own cluster, for about 40 minutes.

use std::any::Any;
use std::fs::{self, OpenOptions};
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::{Alerts, Prometheus, Rules, sum, targets};
use crate::cache;
use crate::cluster::Cluster;
use crate::history::now_ms;
use crate::process::{Process, wait_until};
use crate::s3::{Fault, OWNER, Proxy, S3Server};

/// The tools that the scenarios need.
pub const TOOLS: &[&str] = &["go", "kcat", "prlimit", "strace"];

const TOPIC: &str = "orders";
/// The time within which Prometheus scrapes a newly started broker.
const SCRAPE_WAIT: Duration = Duration::from_secs(10);
const SHORT_TIMEOUT: Duration = Duration::from_secs(60);
/// The slowest alert takes 35 minutes.
const ALERT_TIMEOUT: Duration = Duration::from_secs(45 * 60);
const STORAGE_BYTES: usize = 20_000_000;
const FILES_MAX: usize = 400;

/// A fault and the alerts that it must raise.
struct AlertScenario {
    /// The name of the scenario and of its cluster.
    name: &'static str,
    brokers: i32,
    inject: fn(&mut Fixture) -> Result<()>,
    alerts: &'static [&'static str],
}

const SCENARIOS: &[AlertScenario] = &[
    AlertScenario { name: "restarted-in-order", brokers: 3, inject: rolling_restart, alerts: &[] },
    AlertScenario {
        name: "one-dies",
        brokers: 3,
        inject: kill_one_broker,
        alerts: &[
            "KlammBrokerMissing",
            "KlammPartitionsOffline",
            "KlammPartitionsUnderMinIsr",
            "KlammPartitionsUnderReplicated",
            "KlammRequestsFail",
            "KlammVoterBehind",
        ],
    },
    AlertScenario {
        name: "two-die",
        brokers: 3,
        inject: |it| it.kill(&[2, 3]),
        alerts: &["KlammNoController"],
    },
    AlertScenario {
        name: "all-die",
        brokers: 1,
        inject: |it| it.kill(&[1]),
        alerts: &["KlammNoController"],
    },
    AlertScenario {
        name: "crashes",
        brokers: 1,
        inject: crash_repeatedly,
        alerts: &["KlammBrokerRestarts"],
    },
    AlertScenario {
        name: "never-returns",
        brokers: 3,
        inject: stall_restart,
        alerts: &["KlammRestartStuck"],
    },
    AlertScenario {
        name: "unclean",
        brokers: 3,
        inject: elect_unclean,
        alerts: &["KlammUncleanElection"],
    },
    AlertScenario {
        name: "disk-fills",
        brokers: 1,
        inject: fill_disk,
        alerts: &["KlammStorageAlmostFull"],
    },
    AlertScenario {
        name: "topic-grows",
        brokers: 1,
        inject: grow_topic,
        alerts: &["KlammStorageFillsUp"],
    },
    AlertScenario {
        name: "disk-hangs",
        brokers: 1,
        inject: hang_disk,
        alerts: &["KlammDiskHangs"],
    },
    AlertScenario {
        name: "one-stalls",
        brokers: 3,
        inject: hang_disk_probe,
        alerts: &["KlammBrokerDegraded", "KlammDiskHangs", "KlammPartitionsUnderReplicated"],
    },
    AlertScenario {
        name: "byte-rots",
        brokers: 1,
        inject: corrupt_segment,
        alerts: &["KlammRecordsDamaged"],
    },
    AlertScenario {
        name: "segment-lost",
        brokers: 1,
        inject: delete_segment,
        alerts: &["KlammLogsOffline"],
    },
    AlertScenario {
        name: "client-leaks",
        brokers: 1,
        inject: leak_connections,
        alerts: &["KlammOpenFilesNearLimit"],
    },
    AlertScenario {
        name: "bucket-away",
        brokers: 1,
        inject: fail_bucket,
        alerts: &["KlammBucketBehind", "KlammBucketFails", "KlammBucketNotRestorable"],
    },
    AlertScenario {
        name: "reader-stuck",
        brokers: 1,
        inject: stall_consumer,
        alerts: &["KlammGroupMissesRecords", "KlammGroupStalled"],
    },
    AlertScenario {
        name: "transaction-stuck",
        brokers: 1,
        inject: |fixture| fixture.cluster.open_transaction("billing", TOPIC).map(drop),
        alerts: &["KlammTransactionStuck"],
    },
    AlertScenario {
        name: "queue-loses-jobs",
        brokers: 1,
        inject: |fixture| {
            fixture.cluster.run_klamm("topic create jobs")?;
            fixture.cluster.run_klamm("group create-queue workers -t jobs")?;
            fixture.cluster.produce("jobs", "fails\nexpires\n")?;
            fixture.cluster.klamm(&[
                "consume",
                "jobs",
                "-gworkers",
                "--queue",
                "-c1",
                "--exec=exit 65",
            ])?;
            fixture.cluster.run_klamm("topic trim jobs --before end --yes").map(drop)
        },
        alerts: &["KlammQueueJobsDiscarded", "KlammQueueJobsExpired"],
    },
    AlertScenario {
        name: "dead-letters-failing",
        brokers: 1,
        inject: |fixture| {
            fixture.cluster.configure_queue("workers", &[])?;
            fixture.cluster.produce(TOPIC, "job\n")?;
            fixture
                .cluster
                .klamm(&["consume", TOPIC, "-gworkers", "--queue", "-c1", "--exec=exit 65"])
                .map(drop)
        },
        alerts: &["KlammDeadLettersFailing"],
    },
    AlertScenario {
        name: "mirrors-fail",
        brokers: 1,
        inject: break_mirrors,
        alerts: &[
            "KlammMirrorBehind",
            "KlammMirrorDegraded",
            "KlammMirrorLateWrites",
            "KlammMirrorStopped",
        ],
    },
];

/// Returns the names of all scenarios.
pub fn names() -> Vec<&'static str> {
    SCENARIOS.iter().map(|scenario| scenario.name).collect()
}

/// Runs the named scenarios, or all if none is named, and waits for their alerts.
///
/// # Errors
/// Lists the missing and the unexpected alerts.
pub fn run(names: &[String]) -> Result<()> {
    Prometheus::build()?;
    let is_selected =
        |it: &&AlertScenario| names.is_empty() || names.iter().any(|name| name == it.name);
    let scenarios: Vec<&AlertScenario> = SCENARIOS.iter().filter(is_selected).collect();
    let store = S3Server::start(&["tier"], false)?;
    let fixtures = scenarios.iter().map(|it| Fixture::new(it, &store).context(it.name));
    let mut fixtures = fixtures.collect::<Result<Vec<_>>>()?;
    let all = scenarios
        .iter()
        .zip(&fixtures)
        .flat_map(|(it, fixture)| targets(&fixture.cluster, it.name));
    let prometheus = Prometheus::start(&[], &all.collect::<Vec<_>>(), Rules::Accelerated)?;
    sleep(SCRAPE_WAIT);
    let mut alerts = Alerts::without_operator(&prometheus);
    for (scenario, fixture) in scenarios.iter().zip(&mut fixtures) {
        (scenario.inject)(fixture)
            .with_context(|| format!("{}\n{}", scenario.name, fixture.cluster.recent_output()))?;
        alerts.expect(scenario.alerts, scenario.name);
    }
    alerts.wait(ALERT_TIMEOUT)
}

/// A cluster with a bucket and a topic, and the processes and sockets that sustain its fault.
struct Fixture {
    keep_alive: Vec<Box<dyn Any>>,
    cluster: Cluster,
    bucket_proxy: Proxy,
}

impl Fixture {
    fn new(scenario: &AlertScenario, store: &S3Server) -> Result<Self> {
        let bucket_proxy = Proxy::start(Ipv4Addr::LOCALHOST.into(), store.address())?;
        let settings = [
            &format!("klamm.tier.bucket=s3://tier/{}", scenario.name),
            &format!("klamm.tier.endpoint={}", bucket_proxy.endpoint()),
            &format!(
                "klamm.tier.credentials.dir={}",
                store.write_credentials(scenario.name, OWNER)?.display()
            ),
            &format!("klamm.storage.limit.bytes={STORAGE_BYTES}"),
            &format!("connections.max.idle.ms={}", ALERT_TIMEOUT.as_millis()),
            "offsets.topic.num.partitions=1",
        ];
        let cluster = Cluster::start(scenario.brokers, &settings)?;
        let fixture = Self { keep_alive: Vec::new(), cluster, bucket_proxy };
        fixture.create(TOPIC, &format!("-p 1 -r {} -c segment.bytes=1048576", scenario.brokers))?;
        fixture.fill(3_000_000)?;
        Ok(fixture)
    }

    fn create(&self, topic: &str, options: &str) -> Result<()> {
        self.cluster.run_klamm(&format!("topic create {topic} {options}"))?;
        self.cluster.wait_until_in_sync(topic).map(drop)
    }

    fn fill(&self, bytes: usize) -> Result<()> {
        self.cluster.produce(TOPIC, &("x".repeat(9999) + "\n").repeat(bytes / 10_000))
    }

    fn kill(&mut self, ids: &[i32]) -> Result<()> {
        ids.iter().try_for_each(|id| self.cluster.kill(*id).map(drop))
    }

    fn stop(&mut self, id: i32) -> Result<()> {
        self.cluster.terminate(id)?;
        self.cluster.wait_for_exit(id)
    }

    fn start(&mut self, id: i32) -> Result<()> {
        self.cluster.start_broker(id)?;
        sleep(SCRAPE_WAIT);
        Ok(())
    }

    /// Starts a producer that retries one record for the rest of the run.
    fn start_retrying_producer(&mut self, topic: &str) -> Result<()> {
        let mut kcat = Command::new("kcat");
        kcat.args([
            "-P",
            "-b",
            &self.cluster.bootstrap(),
            "-t",
            topic,
            "-X",
            "message.timeout.ms=0",
        ]);
        let mut producer: Process = Process::start("producer", &mut kcat, |_| None)?;
        producer.write("an order")?;
        producer.close_input();
        self.keep_alive.push(Box::new(producer));
        Ok(())
    }

    /// Returns the topic's segment files on the first broker, oldest first.
    fn segments(&self) -> Result<Vec<PathBuf>> {
        let files = fs::read_dir(self.cluster.disk(1).join(format!("{TOPIC}-0")))?;
        let mut files = files.map(|it| Ok(it?.path())).collect::<Result<Vec<_>>>()?;
        files.retain(|file| file.extension().is_some_and(|extension| extension == "log"));
        files.sort();
        ensure!(files.len() >= 3, "too few segments: {files:?}");
        Ok(files)
    }

    /// Returns the process ID of the first broker.
    fn first_pid(&self) -> String {
        self.cluster.pids()[0].to_string()
    }
}

fn rolling_restart(fixture: &mut Fixture) -> Result<()> {
    for id in fixture.cluster.ids() {
        fixture.stop(id)?;
        fixture.start(id)?;
        fixture.cluster.wait_until_in_sync(TOPIC)?;
    }
    Ok(())
}

fn kill_one_broker(fixture: &mut Fixture) -> Result<()> {
    fixture.create("alone", "-p 3 -r 1")?;
    fixture.create("strict", "-p 1 -r 3 -c min.insync.replicas=3")?;
    // Almost no metadata is written afterwards, so the voter alert must fire on silence instead of
    // lag.
    fixture.kill(&[3])?;
    fixture.start_retrying_producer("strict")
}

/// Acquires the lease for a broker and stops it, as the operator does, but never starts it again.
fn stall_restart(fixture: &mut Fixture) -> Result<()> {
    fixture.cluster.run_klamm("cluster lease acquire 3 --ttl 1h")?;
    fixture.stop(3)
}

fn crash_repeatedly(fixture: &mut Fixture) -> Result<()> {
    (0..3).try_for_each(|_| fixture.kill(&[1]).and_then(|()| fixture.start(1)))
}

/// Kills the only complete replica, and elects the other one uncleanly.
fn elect_unclean(fixture: &mut Fixture) -> Result<()> {
    fixture.create("pair", "-p 1 -r 2 -c min.insync.replicas=1")?;
    fixture.cluster.run_klamm("topic reassign pair --to 2,3 --wait")?;
    fixture.kill(&[3])?;
    fixture.cluster.produce("pair --timeout 60s", "only one broker has this\n")?;
    fixture.kill(&[2])?;
    fixture.start(3)?;
    let is_offline =
        || Ok((fixture.cluster.partition_states(1, "pair")?[0].leader < 0).then_some(()));
    wait_until("the partition has no leader", SHORT_TIMEOUT, is_offline)?;
    fixture.cluster.run_klamm("topic elect-leaders pair --unclean")?;
    fixture.start(2)
}

fn fill_disk(fixture: &mut Fixture) -> Result<()> {
    let used = sum(&fixture.cluster.metrics()?, "klamm_log_bytes")
        .context("the log size metric is missing")?;
    fixture.fill(STORAGE_BYTES * 95 / 100 - used as usize)
}

/// Grows the log from 50% to 85% of the storage limit in twelve minutes, which stand for twelve
/// hours.
fn grow_topic(fixture: &mut Fixture) -> Result<()> {
    fixture.fill(STORAGE_BYTES * 35 / 100)?;
    let mut command = fixture.cluster.command(&format!("produce {TOPIC}"))?;
    let mut producer: Process = Process::start("producer", &mut command, |_| None)?;
    let (stop_tx, stop_rx) = mpsc::channel::<()>();
    fixture.keep_alive.push(Box::new(stop_tx));
    std::thread::spawn(move || {
        let is_due =
            |_: &_| stop_rx.recv_timeout(Duration::from_secs(1)) == Err(RecvTimeoutError::Timeout);
        (0..700)
            .take_while(is_due)
            .try_for_each(|_| producer.write(&"x".repeat(STORAGE_BYTES / 2000)))
    });
    Ok(())
}

/// Makes the next flush of a segment take an hour.
fn hang_disk(fixture: &mut Fixture) -> Result<()> {
    delay_flushes(fixture, &fixture.segments()?.pop().context("no segment")?)?;
    fixture.cluster.produce(&format!("{TOPIC} --acks 0"), "an order\n")
}

fn hang_disk_probe(fixture: &mut Fixture) -> Result<()> {
    delay_flushes(fixture, &fixture.cluster.disk(1).join("disk-history"))
}

/// Makes each flush of a file of the first broker take an hour.
fn delay_flushes(fixture: &mut Fixture, file: &Path) -> Result<()> {
    let mut strace = Command::new("strace");
    strace.args([
        "-f",
        "-p",
        &fixture.first_pid(),
        "-e",
        "inject=fsync,fdatasync:delay_enter=3600s",
        "-P",
    ]);
    let strace: Process = Process::start("strace", strace.arg(file), |_| None)?;
    let is_attached = || Ok(strace.recent_output().contains("attached").then_some(()));
    wait_until("strace is attached", SHORT_TIMEOUT, is_attached)
        .with_context(|| strace.recent_output())?;
    fixture.keep_alive.push(Box::new(strace));
    Ok(())
}

fn corrupt_segment(fixture: &mut Fixture) -> Result<()> {
    // Restart the broker, because until then it serves these records from memory.
    fixture.stop(1)?;
    OpenOptions::new().write(true).open(&fixture.segments()?[0])?.write_all_at(b"y", 5000)?;
    fixture.start(1)?;
    ensure!(
        fixture.cluster.run_klamm(&format!("consume {TOPIC} -e")).is_err(),
        "the corrupt batch was served"
    );
    Ok(())
}

fn delete_segment(fixture: &mut Fixture) -> Result<()> {
    fixture.stop(1)?;
    fs::remove_file(&fixture.segments()?[1])?;
    fixture.start(1)
}

/// Writes to the source after a cut-over, creates a mirrored topic again, and then kills the source.
fn break_mirrors(fixture: &mut Fixture) -> Result<()> {
    let (mut source, cluster) =
        (Cluster::start(1, &[crate::cluster::SECOND_CLUSTER])?, &fixture.cluster);
    for name in ["moved", "replaced"] {
        source.run_klamm(&format!("topic create {name} -p 1"))?;
        cluster.run_klamm(&format!(
            "mirror create {name} --source {} --topics {name} --wait",
            source.bootstrap()
        ))?;
    }
    cluster.run_klamm("mirror cutover moved")?;
    source.produce("moved", "late\n")?;
    source.run_klamm("topic delete replaced")?;
    source.run_klamm("topic create replaced -p 1")?;
    let is_reported = || {
        let status = cluster.run_klamm("mirror status -o json")?;
        Ok((status.contains("LateWrites") && status.contains("SourceRecreated")).then_some(()))
    };
    wait_until("both problems are reported", SHORT_TIMEOUT, is_reported)?;
    source.kill(1).map(drop)
}

/// Opens connections without closing any.
fn leak_connections(fixture: &mut Fixture) -> Result<()> {
    cache::run(Command::new("prlimit").args([
        "--pid",
        &fixture.first_pid(),
        &format!("--nofile={FILES_MAX}"),
    ]))?;
    let open = fs::read_dir(format!("/proc/{}/fd", fixture.first_pid()))?.count();
    for _ in open..FILES_MAX * 96 / 100 {
        fixture.keep_alive.push(Box::new(TcpStream::connect(fixture.cluster.bootstrap())?));
    }
    Ok(())
}

/// Imitates a four-hour outage with four-hour-old records. After a restart, a segment's age is that
/// of its first record.
fn fail_bucket(fixture: &mut Fixture) -> Result<()> {
    fixture.bucket_proxy.inject(|_| Some(Fault::Status(503)));
    fixture.create("archive", "-p 1 -c remote.storage.enable=true")?;
    fixture.cluster.produce(&format!("archive -T {}", now_ms() - 4 * 3_600_000), "an order\n")?;
    fixture.stop(1)?;
    fixture.start(1)
}

/// Keeps a member that no longer commits, and deletes its next records.
fn stall_consumer(fixture: &mut Fixture) -> Result<()> {
    fixture.cluster.commit("shop", TOPIC, &[290])?;
    fixture.keep_alive.push(Box::new(fixture.cluster.start_member("shop", TOPIC)?));
    fixture.cluster.run_klamm(&format!("topic trim {TOPIC} --before 295")).map(drop)
}

#[cfg(test)]
mod tests {
    use super::super::prometheus::rule_names;
    use super::*;

    #[test]
    fn each_alert_has_a_scenario() {
        let mut alerts = rule_names("alert").expect("the rules are readable");
        alerts.retain(|alert| !SCENARIOS.iter().any(|it| it.alerts.contains(&alert.as_str())));
        // These have rule tests only, because they take tens of thousands of requests.
        alerts.retain(|alert| !alert.ends_with("MemoryNearLimit"));
        // This has rule tests only, because no known input makes a task panic.
        alerts.retain(|alert| alert != "KlammTaskRestarts");
        // These have rule tests only, because the brokers of this module share a network and a clock.
        alerts.retain(|alert| alert != "KlammPeerUnreachable" && !alert.starts_with("KlammClock"));
        // These have rule tests only, because the clusters of this module have no racks and are not secured.
        assert_eq!(
            alerts,
            [
                "KlammReplicationBypassesBucket",
                "KlammCertificateExpiring",
                "KlammCertificateExpiryImminent",
                "KlammSecurityReloadFailed",
                "KlammLoginsFailing",
                "KlammClientsThrottled"
            ]
        );
    }
}
