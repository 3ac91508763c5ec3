//! Tests that drain, kill and restart three local brokers while a producer runs.

use std::collections::BTreeSet;
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use serde_json::Value;

use crate::broker_processes::BrokerProcesses;
use crate::process::{Running, Shell, Up, eventually};

const THREE_BROKERS: &str = "apiVersion: klamm.io/v1alpha1\nkind: Cluster\nmetadata: {name: demo}\n\
                     spec: {replicas: 3, storage: {size: 1Gi}}\n";

/// A `klamm produce` process that is fed records until it is finished.
pub(crate) struct BackgroundProducer {
    child: Running,
    feeder: JoinHandle<std::io::Result<usize>>,
    should_stop: Arc<AtomicBool>,
}

impl BackgroundProducer {
    pub(crate) fn start(shell: &impl Shell) -> Self {
        let mut child = shell.spawn("produce orders -K :");
        let mut stdin = child.stdin.take().expect("stdin is piped");
        let should_stop = Arc::new(AtomicBool::new(false));
        let stop_flag = Arc::clone(&should_stop);
        #[expect(clippy::disallowed_methods, reason = "feeds a process while the test continues")]
        let feeder = std::thread::spawn(move || {
            let mut sent = 0;
            while !stop_flag.load(Ordering::Relaxed) {
                writeln!(stdin, "{sent}:order")?;
                sent += 1;
                std::thread::sleep(Duration::from_millis(2));
            }
            Ok(sent)
        });
        Self { child, feeder, should_stop }
    }

    /// Stops the producer, asserts that no record failed, and returns the number sent.
    pub(crate) fn finish(self) -> usize {
        self.should_stop.store(true, Ordering::Relaxed);
        let sent = self.feeder.join().expect("the feeder thread panicked");
        let output = self.child.output();
        assert_eq!((output.code, output.err.contains("error:")), (0, false), "{output:?}");
        sent.expect("the producer closed its input")
    }
}

pub(crate) fn json(shell: &impl Shell, line: &str) -> Value {
    serde_json::from_str(&shell.ok(line)).expect("the output is JSON")
}

/// Returns one field of a broker from `klamm cluster brokers -o json`.
pub(crate) fn broker_field(shell: &impl Shell, id: i64, field: &str) -> Value {
    let output = shell.run("cluster brokers -o json").out;
    let brokers: Value = serde_json::from_str(&output).unwrap_or_default();
    let entry = brokers.as_array().into_iter().flatten().find(|it| it["id"] == id);
    entry.map(|it| it[field].clone()).unwrap_or_default()
}

pub(crate) fn all_in_sync(shell: &impl Shell) -> bool {
    let is_in_sync = |id| {
        broker_field(shell, id, "state") == "up" && broker_field(shell, id, "inSyncPercent") == 100
    };
    (1..=3).all(is_in_sync)
}

fn cluster_with_topic(replicas: u8) -> Up {
    let up = Up::with_brokers(3, THREE_BROKERS);
    create_orders(&up, replicas);
    up
}

pub(crate) fn create_orders(shell: &impl Shell, replicas: u8) {
    let min_isr = replicas - 1;
    shell.ok(&format!("topic create orders -p 6 -r {replicas} -c min.insync.replicas={min_isr}"));
    eventually("all replicas are in sync", || all_in_sync(shell));
}

pub(crate) fn count_records(shell: &impl Shell) -> usize {
    shell.ok("consume orders --from beginning --exit-at-end").lines().count()
}

#[test]
fn a_broker_is_drained_under_load_and_a_second_lease_is_refused() {
    let up = cluster_with_topic(2);
    let producer = BackgroundProducer::start(&up);
    assert!(up.ok("cluster restart-check 3").contains("safe to restart"));
    up.ok("cluster lease acquire 3 --holder first");
    let second = up.run("cluster lease acquire 2 --holder second");
    assert_eq!(second.code, 1, "{second:?}");
    assert!(second.err.contains("first holds the lease for broker 3"), "{second:?}");
    assert!(second.err.contains("hint: "), "{second:?}");
    let doctor = up.run("doctor --watch 0s");
    assert!(doctor.err.contains("broker 3 holds the disruption lease"), "{doctor:?}");
    up.ok("cluster drain 3 --wait --within 60s");
    assert_eq!(broker_field(&up, 3, "replicas"), 0);
    assert_eq!(broker_field(&up, 3, "drained"), true);
    let refused = up.run("cluster unregister 3");
    assert!(refused.err.contains("hint: stop it first"), "{refused:?}");
    up.ok("cluster lease release 3 --holder first");
    up.ok("cluster lease acquire 2 --holder second");
    up.ok("cluster undrain 3");
    assert_eq!(broker_field(&up, 3, "drain"), "none");
    assert_eq!(producer.finish(), count_records(&up));
}

#[test]
fn brokers_are_killed_stopped_and_started_under_load() {
    let mut up = cluster_with_topic(3);
    let socket = up.dir.path().join(".klamm/demo/control.sock");
    let mode = || std::fs::metadata(&socket).map(|it| it.mode() & 0o777).ok();
    eventually("the socket is accessible only to its owner", || mode() == Some(0o600));
    let producer = BackgroundProducer::start(&up);
    for (action, id) in [("kill", 1), ("stop", 2)] {
        up.ok(&format!("cluster {action} {id}"));
        assert!(up.run(&format!("cluster {action} {id}")).err.contains("is not running"));
        eventually("the broker is reported as down", || broker_field(&up, id, "state") == "down");
        let check = up.run("cluster restart-check 3");
        assert_eq!(check.code, 1, "{check:?}");
        up.ok(&format!("cluster start {id}"));
        eventually("all brokers are back in sync", || all_in_sync(&up));
    }
    assert!(up.run("cluster start 1").err.contains("is already running"));
    assert!(up.run("cluster kill 9").err.contains("there is no broker 9"));
    assert_eq!(producer.finish(), count_records(&up));
    assert_eq!(json(&up, "cluster status -o json")["brokersUp"], 3);
    up.stop();
    assert!(!socket.exists());
    let unreachable = up.run("cluster kill 1");
    assert!(unreachable.code == 1 && unreachable.err.contains("hint: "), "{unreachable:?}");
}

#[test]
fn replicas_are_added_moved_and_taken_away_under_load() {
    let up = cluster_with_topic(3);
    let producer = BackgroundProducer::start(&up);
    up.ok("topic set-replicas orders --to 2 --wait --within 60s");
    up.ok("topic set-replicas orders --to 3 --wait --within 60s");
    up.ok("topic reassign orders --to 3,1 -p 0 --wait --within 60s");
    up.ok("topic elect-leaders");
    let output = json(&up, "topic describe orders -o json");
    let first = &output["partitions"][0];
    assert_eq!((&first["leader"], &first["replicas"]), (&Value::from(3), &Value::from([3, 1])));
    assert_eq!(output["partitions"][1]["replicas"].as_array().map(Vec::len), Some(3));
    assert!(up.ok("topic reassign orders --cancel").contains("no reassignment of orders"));
    assert_eq!(producer.finish(), count_records(&up));
}

#[test]
fn balancing_evens_out_replicas_under_load() {
    let up = cluster_with_topic(2);
    let producer = BackgroundProducer::start(&up);
    up.ok("topic reassign orders --to 1,2 --wait --within 60s");
    let plan = json(&up, "cluster balance -o json");
    let third = |plan: &Value| {
        let brokers = plan["brokers"].as_array().cloned().unwrap_or_default();
        brokers.into_iter().find(|it| it["broker"] == 3).map(|it| it["replicas"].clone())
    };
    let moves = plan["moves"].as_array().map(Vec::len);
    assert!(moves.is_some_and(|moves| moves > 1), "{plan}");
    assert!(third(&plan).is_some_and(|it| it[0].as_i64() < it[1].as_i64()), "{plan}");
    let text = up.ok("cluster balance");
    let is_move = |line: &str| line.starts_with("replica ") && line.contains(" orders-");
    assert!(text.contains("REPLICAS") && text.lines().any(is_move), "{text}");
    let applied = up.run("cluster balance --apply --within 60s");
    assert_eq!((applied.code, applied.err.contains("balanced")), (0, true), "{applied:?}");
    let plan = json(&up, "cluster balance -o json");
    assert!(third(&plan).is_some_and(|it| it[0] == it[1] && it[0].as_i64() > Some(0)), "{plan}");
    assert!(up.ok("cluster balance").contains("nothing to do"));
    up.ok("cluster lease acquire 2 --holder first");
    up.ok("topic reassign orders --to 1,2 -p 0 --wait --within 60s");
    up.ok("cluster balance --stop");
    let paused = up.ok("cluster balance");
    assert!(paused.contains("balancing is paused: first holds the disruption lease"), "{paused}");
    assert_eq!(producer.finish(), count_records(&up));
}

#[test]
fn brokers_signalled_together_stop_one_at_a_time() {
    let mut cluster = BrokerProcesses::start();
    create_orders(&cluster, 3);
    let producer = BackgroundProducer::start(&cluster);
    for process in cluster.processes.values_mut() {
        process.terminate().expect("cannot signal the broker");
    }
    // Restart each broker once it exits. The others must wait until it is back in sync.
    let mut remaining: BTreeSet<u16> = (1..=3).collect();
    while !remaining.is_empty() {
        let exit_status = |cluster: &mut BrokerProcesses, id: u16| {
            let process = cluster.processes.get_mut(&id).expect("the broker was started");
            process.exit_status().expect("cannot wait for the broker")
        };
        let exited: Vec<(u16, _)> = remaining
            .iter()
            .filter_map(|id| Some((*id, exit_status(&mut cluster, *id)?)))
            .collect();
        assert!(exited.len() < 2, "two brokers are down at once: {exited:?}");
        for (id, status) in exited {
            assert!(status.success(), "broker {id}: {status}");
            remaining.remove(&id);
            cluster.start_broker(id);
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    eventually("all brokers are back in sync", || all_in_sync(&cluster));
    eventually("the last broker has released the lease", || {
        json(&cluster, "cluster lease -o json").is_null()
    });
    assert_eq!(producer.finish(), count_records(&cluster));
}

#[test]
fn blocked_drain_reports_its_obstacle() {
    let up = cluster_with_topic(3);
    let stuck = up.run("cluster drain 2 --wait --within 3s");
    assert_eq!(stuck.code, 1, "{stuck:?}");
    assert!(
        stuck.err.contains("6 partitions remaining: no other broker can accept the replica"),
        "{stuck:?}"
    );
    assert_eq!(stuck.err.matches("waiting: no other broker can accept").count(), 1, "{stuck:?}");
    up.ok("cluster undrain 2");
    up.ok("cluster cordon 2");
    let list = up.ok("cluster brokers");
    assert!(list.contains("cordoned"), "{list}");
    up.ok("cluster uncordon 2");
    let unknown = up.run("cluster drain 9");
    assert!(unknown.err.contains("BROKER_ID_NOT_REGISTERED") && unknown.err.contains("hint: "));
    let status = up.ok("cluster status");
    assert!(status.contains("3 of 3 up") && status.contains("not held"), "{status}");
}
