//! Each alert of brokers fires when what it is about happens to real ones, and no other does. The rules are the chart's,
//! all but one with their own times, so all mishaps happen at once, each to a cluster of its own, for some 40 minutes.

use std::any::Any;
use std::fs::{self, OpenOptions};
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::process::Command;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::{Alerts, Prometheus, Rules, sum, targets};
use crate::cache;
use crate::cluster::Cluster;
use crate::history::now_ms;
use crate::process::{Process, until};
use crate::s3::{Fault, OWNER, Proxy, S3Server};

/// What it needs.
pub const TOOLS: &[&str] = &["go", "kcat", "prlimit", "strace"];

const TOPIC: &str = "orders";
/// In this time Prometheus has seen a broker that is new.
const SCRAPED: Duration = Duration::from_secs(10);
const SOON: Duration = Duration::from_secs(60);
/// The slowest alert takes 35 minutes.
const LIMIT: Duration = Duration::from_secs(45 * 60);
const STORAGE_BYTES: usize = 20_000_000;
const FILES_MAX: usize = 400;

/// What goes wrong with a cluster, and who is to be woken for it.
struct Mishap {
    /// The cluster is called so.
    name: &'static str,
    brokers: i32,
    happens: fn(&mut Scene) -> Result<()>,
    raises: &'static [&'static str],
}

const MISHAPS: &[Mishap] = &[
    Mishap { name: "restarted-in-order", brokers: 3, happens: restart_in_order, raises: &[] },
    Mishap {
        name: "one-dies",
        brokers: 3,
        happens: one_dies,
        raises: &[
            "KlammBrokerMissing",
            "KlammPartitionsOffline",
            "KlammPartitionsUnderMinIsr",
            "KlammPartitionsUnderReplicated",
            "KlammRequestsFail",
            "KlammVoterBehind",
        ],
    },
    Mishap {
        name: "two-die",
        brokers: 3,
        happens: |it| it.kill(&[2, 3]),
        raises: &["KlammNoController"],
    },
    Mishap {
        name: "all-die",
        brokers: 1,
        happens: |it| it.kill(&[1]),
        raises: &["KlammNoController"],
    },
    Mishap { name: "crashes", brokers: 1, happens: crashes, raises: &["KlammBrokerRestarts"] },
    Mishap {
        name: "never-returns",
        brokers: 3,
        happens: never_returns,
        raises: &["KlammRestartStuck"],
    },
    Mishap {
        name: "unclean",
        brokers: 3,
        happens: elect_unclean,
        raises: &["KlammUncleanElection"],
    },
    Mishap {
        name: "disk-fills",
        brokers: 1,
        happens: disk_fills,
        raises: &["KlammStorageAlmostFull"],
    },
    Mishap {
        name: "topic-grows",
        brokers: 1,
        happens: topic_grows,
        raises: &["KlammStorageFillsUp"],
    },
    Mishap { name: "disk-hangs", brokers: 1, happens: disk_hangs, raises: &["KlammDiskHangs"] },
    Mishap { name: "byte-rots", brokers: 1, happens: byte_rots, raises: &["KlammRecordsDamaged"] },
    Mishap {
        name: "segment-lost",
        brokers: 1,
        happens: segment_is_lost,
        raises: &["KlammLogsOffline"],
    },
    Mishap {
        name: "client-leaks",
        brokers: 1,
        happens: client_leaks,
        raises: &["KlammOpenFilesNearLimit"],
    },
    Mishap {
        name: "bucket-away",
        brokers: 1,
        happens: bucket_is_away,
        raises: &["KlammBucketBehind", "KlammBucketFails"],
    },
    Mishap {
        name: "reader-stuck",
        brokers: 1,
        happens: reader_is_stuck,
        raises: &["KlammGroupMissesRecords", "KlammGroupStalled"],
    },
    Mishap {
        name: "transaction-stuck",
        brokers: 1,
        happens: |scene| scene.cluster.open_transaction("billing", TOPIC).map(drop),
        raises: &["KlammTransactionStuck"],
    },
    Mishap {
        name: "dead-letters-failing",
        brokers: 1,
        happens: |scene| {
            scene.cluster.configure_queue("workers", &[])?;
            scene.cluster.produce(TOPIC, "job\n")?;
            scene
                .cluster
                .klamm(&["consume", TOPIC, "-gworkers", "--queue", "-c1", "--exec=exit 65"])
                .map(drop)
        },
        raises: &["KlammDeadLettersFailing"],
    },
];

/// The names of the mishaps.
pub fn names() -> Vec<&'static str> {
    MISHAPS.iter().map(|mishap| mishap.name).collect()
}

/// Has these mishaps happen, or all if none is named, and waits for their alerts.
///
/// # Errors
/// With the alerts that did not fire, and those that should not have.
pub fn raise(names: &[String]) -> Result<()> {
    Prometheus::build()?;
    let is_wanted = |it: &&Mishap| names.is_empty() || names.iter().any(|name| name == it.name);
    let mishaps: Vec<&Mishap> = MISHAPS.iter().filter(is_wanted).collect();
    let store = S3Server::start(&["tier"], false)?;
    let scenes = mishaps.iter().map(|it| Scene::set(it, &store).context(it.name));
    let mut scenes = scenes.collect::<Result<Vec<_>>>()?;
    let all = mishaps.iter().zip(&scenes).flat_map(|(it, scene)| targets(&scene.cluster, it.name));
    let prometheus = Prometheus::start(&[], &all.collect::<Vec<_>>(), Rules::Hastened)?;
    sleep(SCRAPED);
    let mut alerts = Alerts::of_laptop(&prometheus);
    for (mishap, scene) in mishaps.iter().zip(&mut scenes) {
        (mishap.happens)(scene)
            .with_context(|| format!("{}\n{}", mishap.name, scene.cluster.notes()))?;
        alerts.expect(mishap.raises, mishap.name);
    }
    alerts.wait(LIMIT)
}

/// A healthy cluster with a bucket and a topic, and what keeps it from being so.
struct Scene {
    kept: Vec<Box<dyn Any>>,
    cluster: Cluster,
    way_to_bucket: Proxy,
}

impl Scene {
    fn set(mishap: &Mishap, store: &S3Server) -> Result<Self> {
        let way_to_bucket = Proxy::start(Ipv4Addr::LOCALHOST.into(), store.address())?;
        let settings = [
            &format!("klamm.tier.bucket=s3://tier/{}", mishap.name),
            &format!("klamm.tier.endpoint={}", way_to_bucket.endpoint()),
            &format!("klamm.tier.credentials.dir={}", store.keys(mishap.name, OWNER)?.display()),
            &format!("klamm.storage.limit.bytes={STORAGE_BYTES}"),
            &format!("connections.max.idle.ms={}", LIMIT.as_millis()),
            "offsets.topic.num.partitions=1",
        ];
        let cluster = Cluster::start(mishap.brokers, &settings)?;
        let scene = Self { kept: Vec::new(), cluster, way_to_bucket };
        scene.create(TOPIC, &format!("-p 1 -r {} -c segment.bytes=1048576", mishap.brokers))?;
        scene.fill(3_000_000)?;
        Ok(scene)
    }

    fn create(&self, topic: &str, options: &str) -> Result<()> {
        self.cluster.does(&format!("topic create {topic} {options}"))?;
        self.cluster.settle(topic).map(drop)
    }

    fn fill(&self, bytes: usize) -> Result<()> {
        self.cluster.produce(TOPIC, &("x".repeat(9999) + "\n").repeat(bytes / 10_000))
    }

    fn kill(&mut self, ids: &[i32]) -> Result<()> {
        ids.iter().try_for_each(|id| self.cluster.kill(*id).map(drop))
    }

    fn stop(&mut self, id: i32) -> Result<()> {
        self.cluster.ask_to_stop(id)?;
        self.cluster.wait_for_end(id)
    }

    fn start(&mut self, id: i32) -> Result<()> {
        self.cluster.start_broker(id)?;
        sleep(SCRAPED);
        Ok(())
    }

    /// Has a producer try to send a record for as long as all this takes.
    fn keep_trying(&mut self, topic: &str) -> Result<()> {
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
        self.kept.push(Box::new(producer));
        Ok(())
    }

    /// The files of the topic's segments on the first broker, the oldest first.
    fn segments(&self) -> Result<Vec<PathBuf>> {
        let files = fs::read_dir(self.cluster.disk(1).join(format!("{TOPIC}-0")))?;
        let mut files = files.map(|it| Ok(it?.path())).collect::<Result<Vec<_>>>()?;
        files.retain(|file| file.extension().is_some_and(|ending| ending == "log"));
        files.sort();
        ensure!(files.len() >= 3, "there are only {files:?}");
        Ok(files)
    }

    /// The first broker's process.
    fn process(&self) -> String {
        self.cluster.processes()[0].to_string()
    }
}

fn restart_in_order(scene: &mut Scene) -> Result<()> {
    for id in scene.cluster.ids() {
        scene.stop(id)?;
        scene.start(id)?;
        scene.cluster.settle(TOPIC)?;
    }
    Ok(())
}

fn one_dies(scene: &mut Scene) -> Result<()> {
    scene.create("alone", "-p 3 -r 1")?;
    scene.create("strict", "-p 1 -r 3 -c min.insync.replicas=3")?;
    // Next to nothing is decided from then on: as a voter it is missed for its silence.
    scene.kill(&[3])?;
    scene.keep_trying("strict")
}

/// Somebody takes a broker away in order, and holds the lease for it, as the operator does.
fn never_returns(scene: &mut Scene) -> Result<()> {
    scene.cluster.does("cluster lease acquire 3 --ttl 1h")?;
    scene.stop(3)
}

fn crashes(scene: &mut Scene) -> Result<()> {
    (0..3).try_for_each(|_| scene.kill(&[1]).and_then(|()| scene.start(1)))
}

/// The only replica that has all records dies, and a person has the other one lead.
fn elect_unclean(scene: &mut Scene) -> Result<()> {
    scene.create("pair", "-p 1 -r 2 -c min.insync.replicas=1")?;
    scene.cluster.does("topic reassign pair --to 2,3 --wait")?;
    scene.kill(&[3])?;
    scene.cluster.produce("pair --timeout 60s", "only one broker has this\n")?;
    scene.kill(&[2])?;
    scene.start(3)?;
    let is_offline = || Ok((scene.cluster.places_by(1, "pair")?[0].leader < 0).then_some(()));
    until("nobody leads", SOON, is_offline)?;
    scene.cluster.does("topic elect-leaders pair --unclean")?;
    scene.start(2)
}

fn disk_fills(scene: &mut Scene) -> Result<()> {
    let used = sum(&scene.cluster.metrics()?, "klamm_log_bytes").context("it tells its size")?;
    scene.fill(STORAGE_BYTES * 95 / 100 - used as usize)
}

/// From half of what may be stored to 85 %, in twelve minutes that stand for as many hours.
fn topic_grows(scene: &mut Scene) -> Result<()> {
    scene.fill(STORAGE_BYTES * 35 / 100)?;
    let mut command = scene.cluster.command(&format!("produce {TOPIC}"))?;
    let mut producer: Process = Process::start("producer", &mut command, |_| None)?;
    let (goes_on, has_ended) = mpsc::channel::<()>();
    scene.kept.push(Box::new(goes_on));
    std::thread::spawn(move || {
        let is_due = |_: &_| {
            has_ended.recv_timeout(Duration::from_secs(1)) == Err(RecvTimeoutError::Timeout)
        };
        (0..700)
            .take_while(is_due)
            .try_for_each(|_| producer.write(&"x".repeat(STORAGE_BYTES / 2000)))
    });
    Ok(())
}

/// The next flush of a segment takes an hour.
fn disk_hangs(scene: &mut Scene) -> Result<()> {
    let mut strace = Command::new("strace");
    strace.args([
        "-f",
        "-p",
        &scene.process(),
        "-e",
        "inject=fsync,fdatasync:delay_enter=3600s",
        "-P",
    ]);
    let strace: Process =
        Process::start("strace", strace.args(scene.segments()?.last()), |_| None)?;
    let is_attached = || Ok(strace.notes().contains("attached").then_some(()));
    until("it is traced", SOON, is_attached).with_context(|| strace.notes())?;
    scene.kept.push(Box::new(strace));
    scene.cluster.produce(&format!("{TOPIC} --acks 0"), "an order\n")
}

fn byte_rots(scene: &mut Scene) -> Result<()> {
    // Until then it has these records in memory.
    scene.stop(1)?;
    OpenOptions::new().write(true).open(&scene.segments()?[0])?.write_all_at(b"y", 5000)?;
    scene.start(1)?;
    ensure!(scene.cluster.does(&format!("consume {TOPIC} -e")).is_err(), "it was served");
    Ok(())
}

fn segment_is_lost(scene: &mut Scene) -> Result<()> {
    scene.stop(1)?;
    fs::remove_file(&scene.segments()?[1])?;
    scene.start(1)
}

/// A client opens connections and closes none.
fn client_leaks(scene: &mut Scene) -> Result<()> {
    cache::run(Command::new("prlimit").args([
        "--pid",
        &scene.process(),
        &format!("--nofile={FILES_MAX}"),
    ]))?;
    let open = fs::read_dir(format!("/proc/{}/fd", scene.process()))?.count();
    for _ in open..FILES_MAX * 96 / 100 {
        scene.kept.push(Box::new(TcpStream::connect(scene.cluster.bootstrap())?));
    }
    Ok(())
}

/// Records that are four hours old stand for as long an outage: after a start, a segment is as old as its first one.
fn bucket_is_away(scene: &mut Scene) -> Result<()> {
    scene.way_to_bucket.inject(|_| Some(Fault::Status(503)));
    scene.create("archive", "-p 1 -c remote.storage.enable=true")?;
    scene.cluster.produce(&format!("archive -T {}", now_ms() - 4 * 3_600_000), "an order\n")?;
    scene.stop(1)?;
    scene.start(1)
}

/// It stays a member and commits nothing more, while its next records are deleted.
fn reader_is_stuck(scene: &mut Scene) -> Result<()> {
    scene.cluster.commit("shop", TOPIC, &[290])?;
    scene.kept.push(Box::new(scene.cluster.member("shop", TOPIC)?));
    scene.cluster.does(&format!("topic trim {TOPIC} --before 295")).map(drop)
}

#[cfg(test)]
mod tests {
    use super::super::prometheus::declared;
    use super::*;

    #[test]
    fn each_alert_has_a_mishap() {
        let mut alerts = declared("alert").expect("there are rules");
        alerts.retain(|alert| !MISHAPS.iter().any(|it| it.raises.contains(&alert.as_str())));
        // These have rule tests only, because they take tens of thousands of requests.
        alerts.retain(|alert| !alert.ends_with("MemoryNearLimit"));
        // These have rule tests only, because the clusters of this module are not secured.
        assert_eq!(
            alerts,
            [
                "KlammCertificateExpiring",
                "KlammCertificateExpiryImminent",
                "KlammSecurityReloadFailed",
                "KlammLoginsFailing",
                "KlammClientsThrottled"
            ]
        );
    }
}
