//! Follows `docs/operations/migrate-from-strimzi.md` from Apache Kafka to three brokers: `cargo xtask check migration`.

#![allow(
    clippy::print_stdout,
    clippy::disallowed_methods,
    reason = "real processes run in real time"
)]

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Parser;
use e2e::cache;
use e2e::cluster::Cluster;
use e2e::kafka::{KAFKA_VERSION, Kafka};
use e2e::process::{Process, wait_until_every};
use e2e::server::klamm_binary;
use serde_json::{Value, json};

const GUIDE: &str = include_str!("../../../docs/operations/migrate-from-strimzi.md");
const TIMEOUT: Duration = Duration::from_secs(240);
const PARTITIONS: usize = 3;
/// Records that are deleted from each source partition, so that untranslated offsets would skip some.
const DELETED: u64 = 500;

/// Migrate a topic and two groups from Apache Kafka with MirrorMaker 2, under load. Needs Java, Maven and kcat.
#[derive(Parser)]
#[command(name = "cargo xtask check migration")]
struct Args {}

fn main() -> Result<()> {
    Args::parse();
    let kafka = Kafka::find()?.context("Java and Maven are needed")?;
    let dir = tempfile::tempdir()?;
    let broker = kafka.start(dir.path(), "")?;
    let cluster = Cluster::start(
        3,
        &["group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=3"],
    )?;
    let (source, target) = (broker.address.to_string(), cluster.bootstrap());
    prepare_source(&kafka, &source, dir.path())?;
    cluster.run_klamm(&format!("topic create orders -p {PARTITIONS} --replicas 3"))?;

    let mut load = Load::start(&source)?;
    let (mut shop, mut lagging) = (member(&source, "shop")?, member(&source, "behind")?);
    load.send_until("both groups read", || Ok(count(&shop) > 0 && count(&lagging) > 0))?;
    let target_consumer = kcat(&target, "-C -u -t orders")?;
    let mut mirror = start_mirror(&kafka, &source, &target, dir.path())?;
    load.send_until("records are copied", || Ok(count(&target_consumer) > 0))
        .with_context(|| mirror.recent_output())?;
    let initial_count = count(&shop);
    load.send_until("the first half is read", || Ok(count(&lagging) > initial_count + 10_000))?;
    lagging.stop()?;
    load.send_until("the second half is read", || Ok(count(&shop) > initial_count + 20_000))?;

    let migrated = load.finish()?;
    wait("the group catches up", || Ok(numbers(&shop).len() as u64 == migrated))?;
    shop.stop()?;
    wait("Klamm has every record", || Ok(numbers(&target_consumer).into_iter().eq(0..migrated)))?;
    for group in ["shop", "behind"] {
        wait("the group has offsets", || has_offsets(&cluster, group))
            .with_context(|| mirror.recent_output())?;
    }
    mirror.terminate()?;
    mirror.wait(TIMEOUT)?;
    println!("{migrated} records produced to Kafka, {} copied, none lost", count(&target_consumer));

    let mut load = Load { next: migrated, ..Load::start(&target)? };
    load.send()?;
    let total = load.finish()?;
    for (group, before) in [("shop", shop), ("behind", lagging)] {
        let after = member(&target, group)?;
        let is_complete = || Ok(numbers(&before).union(&numbers(&after)).copied().eq(0..total));
        wait(&format!("{group} has read every record"), is_complete)?;
        let repeated = numbers(&before).intersection(&numbers(&after)).count();
        println!(
            "group {group}: {} read on Kafka, {repeated} repeated, none skipped",
            count(&before)
        );
        ensure!(repeated < count(&before), "{group} started over");
    }
    Ok(())
}

/// Produces consecutive numbers with acks=all.
struct Load {
    producer: Process<u64>,
    next: u64,
}

impl Load {
    fn start(bootstrap: &str) -> Result<Self> {
        Ok(Self {
            producer: kcat(bootstrap, "-P -t orders -K : -X enable.idempotence=true")?,
            next: 0,
        })
    }

    fn send(&mut self) -> Result<()> {
        for number in self.next..self.next + 250 {
            self.producer.write(&format!("{number}:{number}"))?;
            self.next = number + 1;
        }
        Ok(())
    }

    fn send_until(
        &mut self,
        description: &str,
        condition: impl Fn() -> Result<bool>,
    ) -> Result<()> {
        wait(description, || self.send().and_then(|()| condition()))
    }

    /// Waits for all acknowledgements, and returns the next number.
    fn finish(mut self) -> Result<u64> {
        self.producer.close_input();
        ensure!(self.producer.wait(TIMEOUT)?.success(), "{}", self.producer.recent_output());
        Ok(self.next)
    }
}

fn wait(description: &str, mut condition: impl FnMut() -> Result<bool>) -> Result<()> {
    wait_until_every(Duration::from_millis(250), description, TIMEOUT, || {
        Ok(condition()?.then_some(()))
    })
}

fn kcat(bootstrap: &str, arguments: &str) -> Result<Process<u64>> {
    Process::start(
        "kcat",
        Command::new("kcat").args(["-q", "-b", bootstrap]).args(arguments.split(' ')),
        |line| line.parse().ok(),
    )
}

fn member(bootstrap: &str, group: &str) -> Result<Process<u64>> {
    kcat(bootstrap, &format!("-u -X auto.offset.reset=earliest -G {group} orders"))
}

fn count(consumer: &Process<u64>) -> usize {
    consumer.with_events(<[_]>::len)
}

fn numbers(consumer: &Process<u64>) -> BTreeSet<u64> {
    consumer.with_events(|read| read.iter().map(|it| it.event).collect())
}

fn has_offsets(cluster: &Cluster, group: &str) -> Result<bool> {
    let Ok(described) = cluster.run_klamm(&format!("group describe {group} -o json")) else {
        return Ok(false);
    };
    let described: Value = serde_json::from_str(&described)?;
    Ok(described["offsets"].as_array().is_some_and(|it| it.len() == PARTITIONS))
}

fn prepare_source(kafka: &Kafka, source: &str, dir: &Path) -> Result<()> {
    let klamm = |line: String| {
        cache::run(
            Command::new(klamm_binary()?)
                .args(line.split(' '))
                .args(["-b", source, "--timeout=1m"])
                .current_dir(dir),
        )
    };
    klamm(format!("topic create orders -p {PARTITIONS}"))?;
    std::fs::write(dir.join("old"), "old\n".repeat(DELETED as usize))?;
    let mut offsets = Vec::new();
    for partition in 0..PARTITIONS {
        klamm(format!("produce orders -p {partition} --file old"))?;
        offsets.push(json!({ "topic": "orders", "partition": partition, "offset": DELETED }));
    }
    let file = dir.join("delete.json").display().to_string();
    std::fs::write(&file, json!({ "version": 1, "partitions": offsets }).to_string())?;
    let output = kafka.run_tool(
        "org.apache.kafka.tools.DeleteRecordsCommand",
        &["--bootstrap-server", source, "--offset-json-file", &file],
    )?;
    ensure!(output.matches(&format!("low_watermark: {DELETED}")).count() == PARTITIONS, "{output}");
    Ok(())
}

fn start_mirror(kafka: &Kafka, source: &str, target: &str, dir: &Path) -> Result<Process<()>> {
    let jars = cache::dir()?.join(format!("mirror-maker-{KAFKA_VERSION}"));
    for artifact in ["connect-mirror", "connect-mirror-client"] {
        if !jars.join(format!("{artifact}-{KAFKA_VERSION}.jar")).exists() {
            let _lock = cache::lock()?;
            let mut maven = Command::new("mvn");
            maven.args(["-q", "-B", "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy"]);
            maven.arg(format!("-Dartifact=org.apache.kafka:{artifact}:{KAFKA_VERSION}"));
            cache::run(
                maven.arg(format!("-DoutputDirectory={}", jars.display())).current_dir(dir),
            )?;
        }
    }
    let block = GUIDE.split("```properties\n").nth(1).and_then(|it| it.split("```").next());
    let settings = block
        .context("the guide has no settings")?
        .replace("KAFKA:9092", source)
        .replace("KLAMM:9092", target);
    std::fs::write(dir.join("mm2.properties"), settings)?;
    let mut java = Command::new("java");
    java.args(["-Xmx512M", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp"]);
    java.arg(std::env::join_paths([kafka.classpath(), jars.join("*")])?);
    java.args(["org.apache.kafka.connect.mirror.MirrorMaker", "mm2.properties"]).current_dir(dir);
    Process::start("MirrorMaker", &mut java, |_| None)
}
