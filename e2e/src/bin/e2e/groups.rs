//! `cargo xtask check groups`: real clients and Kafka's tools with the consumer group protocol (KIP-848).

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::broker_killer::BrokerKiller;
use e2e::cluster::Cluster;
use e2e::event::Event;
use e2e::kafka::Kafka;
use e2e::library::{Library, Program, Timeouts};
use e2e::order_scenario;
use e2e::process::{Process, wait_until_every};
use e2e::server::{Server, ServerOptions};

const LIBRARIES: [Library; 3] = [Library::FranzGo, Library::Python, Library::Java];
const TIMEOUTS: Timeouts = Timeouts { session_ms: 30_000, heartbeat_ms: 500 };
const GROUP: &str = "shop";
const TOPIC: &str = "orders";
const PARTITIONS: i32 = 6;

/// Run the order scenario with the consumer protocol, and convert a live group to it and back.
#[derive(clap::Args)]
#[command(bin_name = "cargo xtask check groups")]
pub(super) struct Args {
    /// Scenarios to run. Defaults to all.
    #[arg(value_parser = ["franz-go", "python", "java", "conversion"])]
    scenarios: Vec<String>,
}

pub(super) fn run(args: &Args) -> Result<()> {
    let is_selected =
        |name: &str| args.scenarios.is_empty() || args.scenarios.iter().any(|it| it == name);
    for library in LIBRARIES.into_iter().filter(|it| is_selected(it.name())) {
        run_order_scenario(library)?;
        println!("{}: passed", library.name());
    }
    if is_selected("conversion") {
        conversion()?;
        println!("conversion: passed");
    }
    Ok(())
}

fn program(library: Library, protocol: &str) -> Result<Program> {
    library.build()?.with_prefix(&["env".into(), format!("GROUP_PROTOCOL={protocol}").into()])
}

/// Runs the order scenario on three brokers that are killed in turn. It also kills a member.
fn run_order_scenario(library: Library) -> Result<()> {
    let program = program(library, "consumer")?;
    let server = Server::launch(&ServerOptions {
        topics: order_scenario::TOPICS,
        groups: order_scenario::GROUPS,
        brokers: 3,
        store: None,
    })?;
    let killer = BrokerKiller::start(server.cli()?, 3, Duration::from_secs(2));
    let failures = order_scenario::run_on(&server, program, 3, Some(killer))?;
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    // franz-go would silently fall back to the classic protocol.
    let listed = server.klamm(&["group", "list"])?;
    ensure!(listed.contains("consumer") && !listed.contains("classic"), "{listed}");
    Ok(())
}

/// A group whose members are replaced while it runs.
struct LiveGroup {
    cluster: Cluster,
    members: Vec<Process>,
    /// The partition and offset of every record that any member has read.
    read: Vec<(i32, i64)>,
    written: usize,
}

impl LiveGroup {
    fn start(&self, library: Library, protocol: &str) -> Result<Process> {
        program(library, protocol)?.consume(&self.cluster.bootstrap(), TOPIC, GROUP, TIMEOUTS)
    }

    fn collect(&mut self) {
        for timed in self.members.iter().flat_map(Process::take_events) {
            if let Event::Record(it) = timed.event {
                self.read.push((it.partition, it.offset));
            }
        }
    }

    /// Writes records until the group is stable with this type, then waits until all of them are read.
    fn wait_until_stable(&mut self, kind: &str) -> Result<()> {
        let mut is_stable = false;
        let result = wait_until_every(
            Duration::from_millis(500),
            "the group is stable",
            Duration::from_secs(120),
            || {
                if !is_stable {
                    for index in 0..PARTITIONS {
                        self.cluster
                            .produce(&format!("{TOPIC} -p {index}"), &"order\n".repeat(5))?;
                    }
                    self.written += 5 * PARTITIONS as usize;
                    let listed: serde_json::Value =
                        serde_json::from_str(&self.cluster.run_klamm("group list -o json")?)?;
                    let it = &listed[0];
                    is_stable = it["type"] == kind
                        && it["state"] == "Stable"
                        && it["members"] == self.members.len();
                }
                self.collect();
                Ok((is_stable && BTreeSet::from_iter(&self.read).len() == self.written)
                    .then_some(()))
            },
        );
        result.with_context(|| self.members.iter().map(Process::recent_output).collect::<String>())
    }
}

/// Restarts the members one by one with the new protocol and then with the old one, while records arrive.
fn conversion() -> Result<()> {
    let cluster = Cluster::start(
        3,
        &["group.consumer.heartbeat.interval.ms=500", "offsets.topic.num.partitions=3"],
    )?;
    cluster.create_topic(TOPIC, PARTITIONS)?;
    cluster.wait_until_in_sync(TOPIC)?;
    let mut group = LiveGroup { cluster, members: Vec::new(), read: Vec::new(), written: 0 };
    // Java shares `range` with librdkafka, and `cooperative-sticky` with franz-go.
    for libraries in [[Library::Python, Library::Java], [Library::Java, Library::FranzGo]] {
        group.members =
            libraries.iter().map(|it| group.start(*it, "classic")).collect::<Result<_>>()?;
        group.wait_until_stable("classic")?;
        for (index, protocol, kind) in [
            (0, "consumer", "consumer"),
            (1, "consumer", "consumer"),
            (0, "classic", "consumer"),
            (1, "classic", "classic"),
        ] {
            group.members[index].stop()?;
            group.collect();
            group.members[index] = group.start(libraries[index], protocol)?;
            group.wait_until_stable(kind)?;
            println!(
                "{} uses {protocol}: a {kind} group, {} records written, {} read",
                libraries[index].name(),
                group.written,
                group.read.len()
            );
        }
        group.members.iter_mut().try_for_each(|it| it.stop().map(drop))?;
        group.collect();
    }
    group.members = vec![group.start(Library::FranzGo, "consumer")?];
    group.wait_until_stable("consumer")?;
    kafka_tools(&mut group)
}

fn kafka_tools(group: &mut LiveGroup) -> Result<()> {
    const GROUPS: &str = "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand";
    const CONFIGS: &str = "org.apache.kafka.tools.ConfigCommand";
    let (kafka, bootstrap) =
        (Kafka::find()?.context("the tools need Java and Maven")?, group.cluster.bootstrap());
    let expect = |class, command_line, expected| {
        kafka.expect_output(class, &bootstrap, command_line, expected)
    };
    expect("org.apache.kafka.tools.GroupsCommand", "--list", "shop Consumer consumer")?;
    expect(GROUPS, "--describe --group shop --state", "uniform Stable 1")?;
    expect(GROUPS, "--describe --group shop --members --verbose", "orders:0,1,2,3,4,5")?;
    expect(
        CONFIGS,
        "--alter --group shop --add-config consumer.session.timeout.ms=50000",
        "Completed",
    )?;
    expect(CONFIGS, "--describe --group shop", "consumer.session.timeout.ms=50000")?;

    // An online reset makes the running member read everything again.
    group.read.clear();
    group.cluster.run_klamm("group reset shop --to beginning --fence")?;
    group.wait_until_stable("consumer")?;

    group.members[0].stop()?;
    expect(
        GROUPS,
        "--reset-offsets --group shop --all-topics --to-offset 3 --execute",
        "shop orders 5 3",
    )?;
    expect(GROUPS, "--describe --group shop", "shop orders 5 3")?;
    expect(GROUPS, "--delete --group shop", "was successful")
}
