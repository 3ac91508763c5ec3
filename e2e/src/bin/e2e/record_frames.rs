//! Records the frames that mutations start from, by running real clients and tools through a
//! recording proxy. `cargo xtask frames --record` runs this program.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::cache;
use e2e::frames::broker::Broker;
use e2e::frames::captured::CapturedFrames;
use e2e::frames::record::Recorder;
use e2e::kafka::Kafka;
use e2e::library::{Library, Timeouts};
use e2e::order::Order;
use e2e::process::wait_until;
use e2e::server::klamm_binary;

const TOPIC: &str = "orders";
const ORDERS: u64 = 12;
const TIMEOUTS: Timeouts = Timeouts { session_ms: 6000, heartbeat_ms: 200 };
const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) fn run() -> Result<()> {
    let recorder = Recorder::listen()?;
    let settings = ["group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=3"];
    let broker = Broker::start(Some(recorder.port()), &settings)?;
    recorder.set_target(broker.port());
    let topic_id = broker.create_topic(TOPIC, 3)?;
    let address = format!("127.0.0.1:{}", recorder.port());
    // kafkajs must run before franz-go, whose Snappy batches it cannot read.
    for library in Library::ALL.into_iter().rev() {
        println!("recording {}", library.name());
        recorder.set_source(library.name());
        run_client(library, &address).with_context(|| library.name())?;
    }
    println!("recording klamm");
    recorder.set_source("klamm");
    run_klamm(&address)?;
    println!("recording kafka-tools");
    recorder.set_source("kafka-tools");
    run_kafka_tools(&address)?;
    let captured = CapturedFrames { topic_id, frames: recorder.frames() };
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/frames.txt");
    std::fs::write(fixture, captured.to_text())?;
    println!("{} frames in {fixture}", captured.frames.len());
    broker.stop()
}

/// Produces orders, consumes them in a group of two, and resets that group.
fn run_client(library: Library, address: &str) -> Result<()> {
    let program = library.build()?;
    let group = format!("{}-readers", library.name());
    let orders: Vec<Order> =
        (0..ORDERS).map(|n| Order::placed(n, ORDERS, Order::yesterday_ms())).collect();
    let mut producer = program.produce(address, TOPIC, &orders[0])?;
    for order in &orders {
        program.feed(&mut producer, order)?;
    }
    producer.close_input();
    producer.wait(TIMEOUT)?;
    let mut first = program.consume(address, TOPIC, &group, TIMEOUTS)?;
    let read = wait_until("orders are read", TIMEOUT, || {
        let event_count = first.with_events(<[_]>::len);
        Ok((event_count > 10).then_some(()))
    });
    read.with_context(|| first.recent_output())?;
    let mut second = program.consume(address, TOPIC, &group, TIMEOUTS)?;
    // Let both members rebalance and continue, to capture heartbeats, commits and another join.
    wait_until("the second member has joined", TIMEOUT, || {
        Ok((second.with_events(<[_]>::len) > 0).then_some(()))
    })?;
    std::thread::sleep(Duration::from_secs(6));
    second.stop()?;
    first.stop()?;
    if library.cannot_rewind().is_none() {
        let status = program.rewind(address, TOPIC, &group)?.wait(TIMEOUT)?;
        ensure!(status.success(), "the rewind exited with {status}");
    }
    Ok(())
}

fn run_klamm(address: &str) -> Result<()> {
    let binary = klamm_binary()?;
    let lines = [
        "topic create scratch --partitions 2 --config retention.ms=100000",
        "topic list",
        "topic describe scratch",
        "topic alter scratch --config retention.ms=200000",
        "topic add-partitions scratch --to 3",
        "topic trim orders --partition 0 --before 2",
        "topic delete scratch",
        "consume orders --group klamm-readers --from beginning --exit-at-end",
        "consume orders --from beginning --exit-at-end",
        "group list",
        "group describe java-readers",
        "group reset java-readers --to beginning --topic orders",
        "group delete node-readers",
    ];
    for line in lines {
        let mut command = Command::new(&binary);
        command.args(line.split(' ')).args(["--bootstrap", address]);
        cache::run(&mut command)?;
    }
    Ok(())
}

fn run_kafka_tools(address: &str) -> Result<()> {
    let tools = Kafka::find()?.context("recording needs java and mvn")?;
    let scratch = tempfile::tempdir()?;
    let offsets = scratch.path().join("offsets.json");
    std::fs::write(
        &offsets,
        r#"{"version":1,"partitions":[{"topic":"orders","partition":0,"offset":1}]}"#,
    )?;
    let offsets = offsets.to_str().context("the path is not UTF-8")?;
    let delete = format!("--offset-json-file {offsets}");
    let lines = [
        ("TopicCommand", "--create --topic scratch --partitions 2 --config retention.ms=100000"),
        ("TopicCommand", "--describe"),
        ("TopicCommand", "--alter --topic scratch --partitions 4"),
        ("TopicCommand", "--delete --topic scratch"),
        ("GetOffsetShell", "--topic orders --time -1"),
        ("LogDirsCommand", "--describe --topic-list orders"),
        ("ClusterTool", "cluster-id"),
        ("DeleteRecordsCommand", delete.as_str()),
        ("consumer.group.ConsumerGroupCommand", "--list --state"),
        ("consumer.group.ConsumerGroupCommand", "--describe --group java-readers"),
        ("consumer.group.ConsumerGroupCommand", "--describe --all-groups --members"),
        (
            "consumer.group.ConsumerGroupCommand",
            "--reset-offsets --group java-readers --topic orders --to-earliest --execute",
        ),
        (
            "consumer.group.ConsumerGroupCommand",
            "--delete-offsets --group java-readers --topic orders",
        ),
        ("consumer.group.ConsumerGroupCommand", "--delete --group python-readers"),
    ];
    for (class, line) in lines {
        let arguments: Vec<&str> =
            ["--bootstrap-server", address].into_iter().chain(line.split(' ')).collect();
        tools.run_tool(&format!("org.apache.kafka.tools.{class}"), &arguments)?;
    }
    let alter = ["--alter", "--entity-type", "topics", "--entity-name", "orders"];
    for extra_args in [
        [alter.as_slice(), &["--add-config", "retention.ms=600000000"]].concat(),
        vec!["--describe", "--entity-type", "topics", "--entity-name", "orders", "--all"],
        vec!["--describe", "--entity-type", "brokers", "--entity-name", "1"],
    ] {
        let arguments = [["--bootstrap-server", address].as_slice(), &extra_args].concat();
        tools.run_tool("org.apache.kafka.tools.ConfigCommand", &arguments)?;
    }
    Ok(())
}
