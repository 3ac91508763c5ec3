//! Daily tasks on the command line: topic patterns, the default profile, transactions and log levels.

use std::io::Write;

use crate::cluster::json;
use crate::process::{
    Background, CommandOutput, ONE_BROKER, Shell, Up, eventually, free_ports, klamm, signal,
    wait_for_exit,
};

#[test]
fn topics_are_selected_by_pattern() {
    let up = Up::with(ONE_BROKER);
    up.ok("topic create a-1 a-2 xa-1");
    for topic in ["a-1", "a-2", "xa-1"] {
        up.ok_with(&format!("produce {topic}"), topic);
    }
    let names = |line: &str| {
        let topics = json(&up, &format!("topic {line} -o json"));
        Vec::from_iter(topics.as_array().unwrap().iter().map(|it| it["name"].as_str().unwrap()))
            .join(" ")
    };
    assert_eq!(names("list --regex a-.*"), "a-1 a-2");
    assert_eq!(names("describe xa-1 a-1"), "xa-1 a-1");
    assert_eq!(names("describe --regex x.*"), "xa-1");
    assert_eq!(json(&up, "topic describe a-1 -o json")["name"], "a-1");
    for group in ["", " -g readers"] {
        let read = up.ok(&format!("consume --regex a-.* -e{group}"));
        assert!(["a-1\na-2\n", "a-2\na-1\n"].contains(&&*read), "{read}");
    }
    assert_eq!(up.run("topic delete --regex a)|(b").code, 2);
    assert!(up.run("topic delete --regex a").err.contains("no topic matches a"));
    assert_eq!(up.ok("topic delete --regex x.* --dry-run"), "xa-1 would be deleted\n");
    assert_eq!(up.ok("topic delete --regex .*"), "deleted a-1\ndeleted a-2\ndeleted xa-1\n");
    assert_eq!(names("list --internal"), "__consumer_offsets");
}

#[test]
fn the_default_profile_applies_unless_a_cluster_is_named() {
    let up = Up::with(ONE_BROKER);
    up.ok("topic create orders");
    let run = |line: &str| {
        let mut command = klamm(up.dir.path());
        CommandOutput::from(
            command.args(line.split(' ')).env("XDG_CONFIG_HOME", up.dir.path()).output().unwrap(),
        )
    };
    assert!(run("profile use plain").err.contains("there is no profile plain"));
    run(&format!("profile save plain -b {}", up.bootstrap));
    run(&format!("profile save secure -b {} --tls --tls-server-name other", up.bootstrap));
    assert_eq!(run("profile use plain").code, 0);
    assert!(run("topic list").out.contains("orders"));
    assert_eq!(run("profile use secure").code, 0);
    assert_ne!(run("topic list --timeout 1s").code, 0, "the listener has no TLS");
    for flag in ["--profile plain", &format!("-b {}", up.bootstrap)] {
        assert!(run(&format!("topic list {flag}")).out.contains("orders"), "{flag}");
    }
    assert!(run("profile list").out.contains("yes"));
    assert!(run("profile delete secure").out.contains("there is no default profile"));
}

#[test]
fn a_transaction_has_all_records_or_none() {
    let up = Up::with(ONE_BROKER);
    up.ok("topic create orders -p 3 -c max.message.bytes=2000");
    let produce = "produce orders -K : --transactional-id loader";
    up.ok_with(produce, "");
    let failed = up.run_with(produce, &format!("a:aborted\nb:aborted\nc:{}\n", "x".repeat(3000)));
    assert!(failed.code == 1 && failed.err.contains("not committed"), "{failed:?}");

    let mut interrupted = up.spawn(produce);
    let mut input = interrupted.stdin.take().unwrap();
    input.write_all(b"a:interrupted\n").unwrap();
    eventually("it is written", || {
        up.ok("consume orders -e --uncommitted").contains("interrupted")
    });
    signal(interrupted.id(), "INT");
    assert_eq!(wait_for_exit(interrupted).code, 1);

    // More than one batch of the topic's size.
    up.ok_with(produce, &String::from_iter((0..1000).map(|key| format!("{key}:kept\n"))));
    eventually("it is committed", || up.ok("consume orders -e") == "kept\n".repeat(1000));
}

#[test]
fn the_log_level_of_a_running_broker_changes() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_ports(1));
    let address = format!("127.0.0.1:{port}");
    let listeners = format!("listeners=PLAINTEXT://{address}");
    let arguments = ["broker", "--set", &listeners, "--set", "klamm.http.listener="];
    let broker = Background::start(klamm(dir.path()).args(arguments), "");
    assert!(!broker.wait_for("listening on").contains("TRACE"));
    let run = |line: &str| {
        let mut command = klamm(dir.path());
        CommandOutput::from(
            command
                .args(["cluster", "log-level", "-b", &address])
                .args(line.split(' '))
                .output()
                .unwrap(),
        )
    };
    let level = || {
        let loggers: Vec<serde_json::Value> = serde_json::from_str(&run("-o json").out).unwrap();
        loggers.into_iter().find(|it| it["logger"] == "broker.server").unwrap()["level"].clone()
    };
    assert_eq!(run("broker=trace").code, 0);
    assert_eq!(level(), "TRACE");
    broker.wait_for("TRACE");
    for name in ["broker.server", "broker::server"] {
        assert_eq!(run(&format!("{name}=warn")).code, 0);
        assert_eq!(level(), "WARN");
        assert_eq!(run(&format!("--unset {name}")).code, 0);
    }
    assert!(run("broker.servr=debug").err.contains("unknown logger"));
    assert!(run("loud").err.contains("invalid level"));
    assert_eq!(run("--unset broker").code, 0);
    assert_eq!(level(), "INFO");
}

#[test]
fn each_broker_has_its_own_loggers() {
    let up = Up::with_brokers(3, &ONE_BROKER.replace("replicas: 1", "replicas: 3"));
    eventually("all brokers run", || {
        json(&up, "cluster brokers -o json").as_array().unwrap().len() == 3
    });
    // Two of the brokers are not the active controller, and must not forward the request.
    eventually("all accept it", || up.run("cluster log-level error").out.lines().count() == 3);
}
