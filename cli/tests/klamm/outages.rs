//! Clients and `doctor` when the cluster is suspended, full or damaged.

use std::path::Path;
use std::time::Duration;

use crate::process::{Background, ONE_BROKER, Shell, Up, binary, free_ports, klamm, signal};

#[test]
fn a_consumer_continues_after_the_machine_was_suspended() {
    let up = Up::with(ONE_BROKER);
    up.ok_with("produce t", "before\n");
    let consumer = Background::start(&mut up.command("consume t -g shop --timeout 3s"), "");
    consumer.wait_for("before");
    up.signal("STOP");
    // The consumer's next request is now unanswered.
    std::thread::sleep(Duration::from_millis(200));
    signal(consumer.0.id(), "STOP");
    std::thread::sleep(Duration::from_secs(4));
    signal(consumer.0.id(), "CONT");
    std::thread::sleep(Duration::from_millis(200));
    up.signal("CONT");
    up.ok_with("produce t", "resumed\n");
    assert_eq!(consumer.wait_for("resumed").matches("before").count(), 1);
}

/// Truncates the last batch of each non-empty log of `topic`, and restarts the broker.
fn corrupt_logs(mut up: Up, topic: &str) -> Up {
    up.stop();
    let entries = |dir: &Path| dir.read_dir().expect("it is a directory").flatten();
    for partition in entries(&up.dir.path().join(".klamm/demo")) {
        let segment = partition.path().join("00000000000000000000.log");
        let length = segment.metadata().map_or(0, |it| it.len());
        if length > 0 && partition.file_name().to_string_lossy().starts_with(topic) {
            let file = std::fs::File::options().write(true).open(segment);
            file.and_then(|file| file.set_len(length - 10)).expect("it is writable");
        }
    }
    up.restart()
}

#[test]
fn doctor_names_an_unreadable_partition() {
    let up = Up::with(ONE_BROKER);
    up.ok_with("produce orders", "a\n");
    let up = corrupt_logs(up, "orders");
    let output = up.run("doctor --watch 0s");
    assert_eq!(output.code, 1, "{output:?}");
    assert!(output.out.starts_with("now ") && output.out.contains(": orders-0\n"), "{output:?}");
    assert!(output.out.contains("`klamm repair log "), "{output:?}");
    let output = up.run("doctor log .klamm/demo/orders-0");
    assert!(output.err.contains("`klamm repair log .klamm/demo/orders-0`"), "{output:?}");
}

/// By default a producer retries for longer than this test waits.
#[test]
fn rejected_producer_reports_the_cause_and_respects_its_timeout() {
    let up = Up::with(ONE_BROKER);
    up.ok_with("produce orders", "a\n");
    let up = corrupt_logs(up, "orders");
    let output = Background::start(&mut up.command("produce orders --timeout 5s"), "b\n")
        .wait_for("\nerror: ");
    assert!(output.starts_with("warning: retrying: orders-0: "), "{output}");
}

/// The rebalance timeout is longer than this test waits.
#[test]
fn member_without_a_coordinator_reports_the_cause_and_respects_its_timeout() {
    let up = Up::with(ONE_BROKER);
    up.ok_with("produce orders", "a\n");
    up.ok("consume orders -g shop -e");
    let up = corrupt_logs(up, "__consumer_offsets");
    let output = Background::start(&mut up.command("consume orders -g shop -e --timeout 5s"), "")
        .wait_for("\nerror: ");
    assert!(output.starts_with("warning: retrying: ") && output.contains("group shop"), "{output}");
    let doctor = up.run("doctor --watch 0s");
    assert!(doctor.code == 1 && doctor.out.contains("__consumer_offsets"), "{doctor:?}");
}

#[test]
fn a_graceful_stop_is_not_logged_as_a_lost_heartbeat() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_ports(3));
    let address = |id: u16| format!("127.0.0.1:{}", port + id - 1);
    let mut up = launch::up(binary(), dir.path(), address(1));
    up.args(["-f", "-", "--set", "broker.session.timeout.ms=10000"]);
    up.env("KLAMM_LOG", "warn,broker::controller::sessions=debug");
    let up = Background::start(&mut up, &ONE_BROKER.replace("replicas: 1", "replicas: 3"));
    up.wait_for("listening on");
    let run = |line: &str| klamm(dir.path()).args(line.split(' ')).output().unwrap().stdout;
    let status = run(&format!("cluster status -o json -b {}", address(1)));
    let status: serde_json::Value = serde_json::from_slice(&status).unwrap();
    let follower = if status["controller"] == 3 { 2 } else { 3 };
    run(&format!("cluster stop {follower}"));
    let log = up.wait_for("broker session ended");
    assert!(!log.contains("broker fenced"), "{log}");
}
