//! `klamm broker` with files and environments that were written for Apache Kafka.

use std::path::Path;
use std::process::Command;

use crate::process::{Background, CommandOutput, free_ports, klamm, write};

/// A broker that reads its settings from a pipe, and listens on `port` and the next port.
fn broker(dir: &Path, port: u16) -> Command {
    let listeners =
        format!("listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{}", port + 1);
    let mut command = klamm(dir);
    command.args(["broker", "--config", "/dev/stdin", "--set", &listeners]);
    command.args([
        "--set",
        "controller.listener.names=CONTROLLER",
        "--set",
        "klamm.http.listener=",
    ]);
    command
}

#[test]
fn a_node_whose_controller_is_elsewhere_does_not_form_its_own_cluster() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_ports(2));
    for (roles, host) in [("broker", "127.0.0.1"), ("broker,controller", "127.0.0.2")] {
        let file = format!(
            "process.roles={roles}\ncontroller.quorum.bootstrap.servers={host}:{}",
            port + 1
        );
        let mut node = Background::start(&mut broker(dir.path(), port), &file);
        node.wait_for("would form a separate cluster");
        assert_eq!(node.exit_code(), Some(1));
        assert!(!dir.path().join("klamm-data").exists());
    }
}

#[test]
fn a_kafka_file_starts_a_broker_and_ignored_settings_are_logged() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_ports(2));
    // In upper case, the name goes through the resolver.
    let file = format!(
        "\u{feff}controller.quorum.bootstrap.servers=LOCALHOST:{}\r\nadvertised.listeners=PLAINTEXT://127.0.0.1:0\r\n\
         broker.heartbeat.interval.ms=2000\r\nnum.io.threads=8\r\n",
        port + 1
    );
    let node = Background::start(&mut broker(dir.path(), port), &file);
    assert!(node.wait_for("listening on").contains("ignoring num.io.threads"));
    let address = format!("127.0.0.1:{port}");
    let run = |line: &str| {
        CommandOutput::from(
            klamm(dir.path()).args(line.split(' ')).args(["-b", &address]).output().unwrap(),
        )
    };
    assert!(run("get clusters").out.contains(&address), "the bound port is advertised");
    assert!(
        run("topic create t -c preallocate=true").err.contains("warning: ignoring preallocate")
    );
    node.wait_for("ignoring preallocate");
}

#[test]
fn kafka_variables_are_read_with_the_flag_and_otherwise_logged() {
    for (flag, data, warning) in [
        (None, "klamm-data", "ignoring KAFKA_LOG_DIRS: "),
        (Some("--kafka-env"), "compose", "ignoring KAFKA_HEAP_OPTS: "),
    ] {
        let (dir, port) = (tempfile::tempdir().unwrap(), free_ports(2));
        let variables = [
            ("KAFKA_LOG_DIRS", "compose"),
            ("KAFKA_HEAP_OPTS", "-Xmx1G"),
            ("KAFKA_PORT", "tcp://x:1"),
        ];
        let node = Background::start(broker(dir.path(), port).args(flag).envs(variables), "");
        let log = node.wait_for("listening on");
        assert!(log.contains(warning) && !log.contains("KAFKA_PORT"), "{log}");
        assert!(dir.path().join(data).join("meta.properties").exists());
    }
}

#[test]
fn a_kafka_data_directory_is_recognized() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_ports(2));
    write(&dir.path().join("meta.properties"), "#\ncluster.id=x\nnode.id=1\nversion=1\n");
    let node = Background::start(&mut broker(dir.path(), port), "log.dirs=.");
    assert!(node.wait_for("hint: ").contains("Apache Kafka data directory"));
}
