//! Starting brokers from copies of their data directories.

use std::fs::OpenOptions;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use launch::{Broker, Process};
use serde_json::Value;

use crate::broker_processes::BrokerProcesses;
use crate::process::{Shell, binary, eventually, klamm};

const SEGMENT: &str = "t-0/00000000000000000000.log";

/// One broker, and the commands that are sent to it.
struct SingleBroker<'a> {
    dir: &'a Path,
    broker: Broker,
}

impl<'a> SingleBroker<'a> {
    fn new(dir: &'a Path, data_dir: &str) -> Self {
        Self { dir, broker: Broker::new(binary(), &dir.join(data_dir)).expect("ports are free") }
    }

    fn cluster_id(&self) -> String {
        let status = self.ok("cluster status -o json");
        let status: Value = serde_json::from_str(&status).expect("the status is JSON");
        status["clusterId"].as_str().expect("the status has the cluster id").to_owned()
    }
}

impl Shell for SingleBroker<'_> {
    fn command(&self, line: &str) -> Command {
        let mut command = klamm(self.dir);
        command.args(line.split(' ')).env("KLAMM_BOOTSTRAP", self.broker.address().to_string());
        command
    }
}

fn copy(from: &Path, to: &Path) {
    let status = Command::new("cp").arg("-a").args([from, to]).status();
    assert!(status.expect("cp starts").success());
}

#[expect(clippy::disallowed_methods, reason = "it reads the files of a real broker")]
fn first_segment(data_dir: &Path) -> Vec<u8> {
    std::fs::read(data_dir.join(SEGMENT)).expect("the segment exists")
}

fn wait_for_checkpoint(data_dir: &Path, line: &str) {
    let checkpoint = data_dir.join("recovery-point-offset-checkpoint");
    eventually("it is checkpointed", || {
        std::fs::read_to_string(&checkpoint).is_ok_and(|it| it.contains(line))
    });
}

#[test]
fn copy_of_a_running_brokers_files_is_refused_until_it_is_repaired() {
    let dir = tempfile::tempdir().unwrap();
    let original = SingleBroker::new(dir.path(), "data");
    let mut process = original.broker.start().unwrap();
    original.ok("topic create t -p 1");
    original.ok_with("produce t", "a\nb\n");
    original.ok_with("produce t", "c\n");
    wait_for_checkpoint(&dir.path().join("data"), "t 0 3");
    process.kill().unwrap();
    // The backup read the segment before the last write, and the checkpoint after it.
    copy(&dir.path().join("data"), &dir.path().join("copy"));
    let content = first_segment(&dir.path().join("copy"));
    let first_batch_bytes = 12 + u32::from_be_bytes(content[8..12].try_into().unwrap());
    let segment =
        OpenOptions::new().write(true).open(dir.path().join("copy").join(SEGMENT)).unwrap();
    segment.set_len(first_batch_bytes.into()).unwrap();

    let restored = SingleBroker::new(dir.path(), "copy");
    let mut process = Process::start_logged("copy", &mut restored.broker.command()).unwrap();
    assert!(!process.wait(Duration::from_secs(60)).unwrap().success());
    process.wait_for("was copied file by file while its broker ran").unwrap();
    restored.ok("repair log copy --yes");
    let _process = restored.broker.start().unwrap();
    restored.ok_with("produce t", "d\n");
    assert_eq!(restored.ok("consume t -e -f %o%s"), "0a1b3d");
}

#[test]
fn clone_has_the_records_of_its_copy_under_another_cluster_id() {
    let dir = tempfile::tempdir().unwrap();
    let original = SingleBroker::new(dir.path(), "data");
    let mut process = original.broker.start().unwrap();
    original.ok("topic create t -p 1");
    original.ok_with("produce t", "a\n");
    process.stop().unwrap();
    copy(&dir.path().join("data"), &dir.path().join("copy"));
    let _original = original.broker.start().unwrap();
    original.ok_with("produce t", "b\n");

    let mut clone = SingleBroker::new(dir.path(), "copy");
    clone.broker = clone.broker.with([format!("klamm.clone.of={}", original.cluster_id())]);
    let _clone = clone.broker.start().unwrap();
    clone.ok_with("produce t", "c\n");
    assert_ne!(clone.cluster_id(), original.cluster_id());
    assert_eq!(clone.ok("consume t -e -f %s"), "ac");
    assert_eq!(original.ok("consume t -e -f %s"), "ab");
}

#[test]
fn cluster_continues_from_its_newest_snapshot_after_one_command() {
    let mut cluster = BrokerProcesses::start();
    cluster.ok("topic create t -p 1 -r 3");
    cluster.ok_with("produce t", "a\n");
    let snapshot = |cluster: &mut BrokerProcesses, id: u16| {
        cluster.kill(id);
        copy(&cluster.data_dir(id), &cluster.dir.path().join(format!("snapshot-{id}")));
        cluster.start_broker(id);
        cluster.wait_until_serving();
    };
    snapshot(&mut cluster, 1);
    snapshot(&mut cluster, 2);
    cluster.ok_with("produce t", "b\n");
    eventually("broker 3 has both records", || {
        first_segment(&cluster.data_dir(3)).windows(3).any(|value| value == b"\x02b\x00")
    });
    snapshot(&mut cluster, 3);
    cluster.ok_with("produce t", "after the snapshots\n");
    (1..=3).for_each(|id| cluster.kill(id));
    for id in 1..=3 {
        cluster.wipe(id);
        copy(&cluster.dir.path().join(format!("snapshot-{id}")), &cluster.data_dir(id));
    }

    cluster.ok("cluster recover --from-snapshot --data-dir data-3 --accept-data-loss");
    [3, 1, 2].into_iter().for_each(|id| cluster.start_broker(id));
    cluster.wait_until_serving();
    cluster.ok_with("produce t", "c\n");
    assert_eq!(cluster.ok("consume t -e -f %s"), "abc");
}
