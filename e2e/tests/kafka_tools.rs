//! Runs Apache Kafka's tools against three brokers: topics, reassignments, elections, the quorum,
//! share groups, transactions and client metrics.

#![allow(
    clippy::disallowed_methods,
    clippy::print_stdout,
    clippy::unwrap_used,
    reason = "end-to-end tests use real processes and files, and may panic"
)]

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::cluster::Cluster;
use e2e::kafka::Kafka;
use e2e::process::wait_until;

const TOPICS: &str = "org.apache.kafka.tools.TopicCommand";
const REASSIGN: &str = "org.apache.kafka.tools.reassign.ReassignPartitionsCommand";
const ELECT: &str = "org.apache.kafka.tools.LeaderElectionCommand";
const QUORUM: &str = "org.apache.kafka.tools.MetadataQuorumCommand";
const TOPIC: &str = "order-placed";
const TIMEOUT: Duration = Duration::from_secs(60);

/// Kafka's tools and the cluster that they run against.
struct Tools {
    kafka: Kafka,
    cluster: Cluster,
    scratch: tempfile::TempDir,
}

impl Tools {
    fn start() -> Result<Option<Self>> {
        let Some(kafka) = Kafka::find()? else { return Ok(None) };
        let cluster = Cluster::start(3, &[])?;
        Ok(Some(Self { kafka, cluster, scratch: tempfile::tempdir()? }))
    }

    fn run(&self, class: &str, arguments: &[&str]) -> Result<String> {
        let bootstrap = self.cluster.bootstrap();
        let server = ["--bootstrap-server", &bootstrap];
        let output = self.kafka.run_tool(class, &[&server, arguments].concat())?;
        println!("{class} {arguments:?}\n{output}");
        Ok(output)
    }

    /// Writes a file for a tool and returns its path.
    fn file(&self, name: &str, text: &str) -> Result<String> {
        let path = self.scratch.path().join(name);
        fs::write(&path, text)?;
        path.to_str().map(str::to_owned).context("the directory's path is not UTF-8")
    }

    /// Returns the partitions that `kafka-topics --describe` lists.
    fn describe_partitions(&self) -> Result<Vec<PartitionDescription>> {
        let output = self.run(TOPICS, &["--describe", "--topic", TOPIC])?;
        let lines = output.lines().filter(|line| line.contains("\tPartition: "));
        lines
            .map(|line| PartitionDescription::parse(line).with_context(|| line.to_owned()))
            .collect()
    }
}

/// A partition line of `kafka-topics --describe`.
#[derive(Debug, PartialEq, Eq)]
struct PartitionDescription {
    leader: String,
    replicas: Vec<String>,
    isr: BTreeSet<String>,
}

impl PartitionDescription {
    fn parse(line: &str) -> Option<Self> {
        let field = |name: &str| {
            let text = line.split('\t').find_map(|part| part.trim().strip_prefix(name))?;
            Some(text.trim().to_owned())
        };
        let list = |name: &str| Some(field(name)?.split(',').map(str::to_owned).collect());
        let isr: Vec<String> = list("Isr:")?;
        Some(Self {
            leader: field("Leader:")?,
            replicas: list("Replicas:")?,
            isr: isr.into_iter().collect(),
        })
    }
}

#[test]
fn kafka_topics_creates_describes_grows_and_deletes() {
    let Some(tools) = Tools::start().unwrap() else { return };
    topics(&tools).unwrap();
}

fn topics(tools: &Tools) -> Result<()> {
    let layout = ["--partitions", "6", "--replication-factor", "3"];
    let setting = ["--config", "min.insync.replicas=2"];
    let create = ["--create", "--topic", TOPIC];
    let output = tools.run(TOPICS, &[create.as_slice(), &layout, &setting].concat())?;
    ensure!(output.contains(&format!("Created topic {TOPIC}")), "{output}");
    tools.cluster.wait_until_in_sync(TOPIC)?;
    let partitions = tools.describe_partitions()?;
    ensure!(partitions.len() == 6, "{partitions:?}");
    for partition in &partitions {
        ensure!(partition.replicas.len() == 3 && partition.isr.len() == 3, "{partition:?}");
        ensure!(partition.replicas[0] == partition.leader, "{partition:?}");
    }
    let leaders: BTreeSet<&String> = partitions.iter().map(|it| &it.leader).collect();
    ensure!(leaders.len() == 3, "{partitions:?}");
    let output = tools.run(TOPICS, &["--describe", "--topic", TOPIC])?;
    ensure!(output.contains("min.insync.replicas=2"), "{output}");
    let output = tools.run(TOPICS, &["--describe", "--under-replicated-partitions"])?;
    ensure!(!output.contains(TOPIC), "{output}");

    tools.run(TOPICS, &["--alter", "--topic", TOPIC, "--partitions", "9"])?;
    ensure!(tools.describe_partitions()?.len() == 9);
    let output = tools.run(TOPICS, &["--alter", "--topic", TOPIC, "--partitions", "4"])?;
    ensure!(output.contains("InvalidPartitionsException"), "{output}");
    let output = tools.run(TOPICS, &[create.as_slice(), &layout].concat())?;
    ensure!(output.contains("TopicExistsException"), "{output}");

    tools.run(TOPICS, &["--delete", "--topic", TOPIC])?;
    let output = tools.run(TOPICS, &["--list"])?;
    ensure!(!output.contains(TOPIC), "{output}");
    Ok(())
}

#[test]
fn kafka_reassign_partitions_moves_replicas_and_changes_their_number() {
    let Some(tools) = Tools::start().unwrap() else { return };
    reassignments(&tools).unwrap();
}

fn reassignments(tools: &Tools) -> Result<()> {
    let assign = ["--replica-assignment", "1:2,2:1,1:2"];
    tools.run(TOPICS, &[&["--create", "--topic", TOPIC], assign.as_slice()].concat())?;
    let topics = format!(r#"{{"version":1,"topics":[{{"topic":"{TOPIC}"}}]}}"#);
    let topics = tools.file("topics.json", &topics)?;
    let generate = ["--generate", "--topics-to-move-json-file", &topics, "--broker-list", "1,2,3"];
    let output = tools.run(REASSIGN, &generate)?;
    ensure!(output.contains("Proposed partition reassignment configuration"), "{output}");

    let moves = [[3, 1].as_slice(), &[2, 3], &[1, 2, 3]];
    let moves: Vec<String> = (0..)
        .zip(moves)
        .map(|(id, to): (i32, &[i32])| {
            format!(r#"{{"topic":"{TOPIC}","partition":{id},"replicas":{to:?}}}"#)
        })
        .collect();
    let plan = format!(r#"{{"version":1,"partitions":[{}]}}"#, moves.join(","));
    let plan = tools.file("plan.json", &plan)?;
    let output = tools.run(REASSIGN, &["--execute", "--reassignment-json-file", &plan])?;
    ensure!(output.contains("Successfully started partition reassignments"), "{output}");
    wait_until("the reassignments are complete", TIMEOUT, || {
        let verify = ["--verify", "--reassignment-json-file", &plan];
        let output = tools.run(REASSIGN, &verify)?;
        Ok((output.matches("is completed").count() == 3).then_some(()))
    })?;
    let output = tools.run(REASSIGN, &["--list"])?;
    ensure!(output.contains("No partition reassignments found"), "{output}");
    let replicas: Vec<Vec<String>> =
        tools.describe_partitions()?.into_iter().map(|it| it.replicas).collect();
    ensure!(replicas == [vec!["3", "1"], vec!["2", "3"], vec!["1", "2", "3"]], "{replicas:?}");
    Ok(())
}

#[test]
fn kafka_leader_election_restores_preferred_leaders() {
    let Some(mut tools) = Tools::start().unwrap() else { return };
    elections(&mut tools).unwrap();
}

fn elections(tools: &mut Tools) -> Result<()> {
    tools.cluster.create_topic(TOPIC, 6)?;
    tools.cluster.wait_until_in_sync(TOPIC)?;
    tools.cluster.kill(2)?;
    let is_not_preferred =
        |partition: &PartitionDescription| partition.leader != partition.replicas[0];
    wait_until("other brokers are the leaders", TIMEOUT, || {
        let partitions = tools.describe_partitions()?;
        Ok(partitions.iter().all(|it| it.leader != "2" && it.isr.len() == 2).then_some(()))
    })?;
    let output = tools.run(TOPICS, &["--describe", "--under-replicated-partitions"])?;
    ensure!(output.matches("\tPartition: ").count() == 6, "{output}");
    tools.cluster.start_broker(2)?;
    tools.cluster.wait_until_ready(2)?;
    tools.cluster.wait_until_in_sync(TOPIC)?;
    ensure!(
        tools.describe_partitions()?.iter().any(is_not_preferred),
        "all leaders are already the preferred ones"
    );

    let all = ["--election-type", "preferred", "--all-topic-partitions"];
    let output = tools.run(ELECT, &all)?;
    ensure!(output.contains("Successfully completed leader election (PREFERRED)"), "{output}");
    ensure!(
        !tools.describe_partitions()?.iter().any(is_not_preferred),
        "{:?}",
        tools.describe_partitions()?
    );
    let one_partition = ["--election-type", "preferred", "--topic", TOPIC, "--partition", "0"];
    let output = tools.run(ELECT, &one_partition)?;
    ensure!(output.contains("Valid replica already elected"), "{output}");
    Ok(())
}

#[test]
fn kafka_metadata_quorum_lists_leader_and_followers() {
    let Some(tools) = Tools::start().unwrap() else { return };
    quorum(&tools).unwrap();
}

fn quorum(tools: &Tools) -> Result<()> {
    let leader = tools.cluster.controller()?;
    let output = tools.run(QUORUM, &["describe", "--status"])?;
    let status = |name: &str| {
        let line = output.lines().find_map(|line| line.strip_prefix(name))?;
        Some(line.trim().to_owned())
    };
    ensure!(status("LeaderId:") == Some(leader.to_string()), "{output}");
    for id in tools.cluster.ids() {
        let voters = status("CurrentVoters:").with_context(|| output.clone())?;
        ensure!(voters.contains(&format!("\"id\": {id}")), "{output}");
    }
    let output = tools.run(QUORUM, &["describe", "--replication"])?;
    let roles = |role: &str| output.lines().filter(|line| line.contains(role)).count();
    ensure!(roles("Leader") == 1 && roles("Follower") == 2, "{output}");
    Ok(())
}

#[test]
fn the_share_group_tools_consume_describe_reset_and_delete() -> Result<()> {
    let Some(tools) = Tools::start()? else { return Ok(()) };
    tools.cluster.create_topic("jobs", 1)?;
    tools.cluster.produce("jobs", "first\nsecond\nthird\n")?;
    let run = |class: &str, line: &str| -> Result<String> {
        let output = tools.run(
            &format!("org.apache.kafka.tools.consumer.{class}"),
            &Vec::from_iter(line.split(' ')),
        )?;
        Ok(Vec::from_iter(output.split_whitespace()).join(" "))
    };
    let groups = |line: &str| run("group.ShareGroupCommand", line);
    groups("--group workers --topic jobs --reset-offsets --to-earliest --execute")?;
    let consumed = run(
        "ConsoleShareConsumer",
        "--group workers --topic jobs --max-messages 2 --timeout-ms 60000",
    )?;
    ensure!(consumed.contains("first second"));
    ensure!(groups("--group workers --describe")?.contains("workers jobs 0 2 1"));
    ensure!(groups("--list --state")?.contains("workers Empty"));

    let mut command = tools.cluster.command("consume jobs -g workers --queue")?;
    let mut worker = e2e::process::Process::start("worker", &mut command, |line| {
        (line == "third").then_some(())
    })?;
    wait_until("the remaining record arrives", TIMEOUT, || Ok(worker.take_events().pop()))?;
    ensure!(groups("--group workers --describe --members")?.contains("jobs:0"));
    ensure!(worker.stop()?.success());
    ensure!(groups("--group workers --topic jobs --delete-offsets")?.contains("jobs Successful"));
    ensure!(groups("--group workers --delete")?.contains("successful"));
    Ok(())
}

#[test]
fn kafka_transactions_lists_describes_and_aborts() -> Result<()> {
    let Some(tools) = Tools::start()? else { return Ok(()) };
    tools.cluster.create_topic(TOPIC, 1)?;
    let open_transaction = || tools.cluster.open_transaction("billing", TOPIC);
    let run = |line: &str| {
        let arguments: Vec<_> = line.split(' ').collect();
        tools.run("org.apache.kafka.tools.TransactionsCommand", &arguments)
    };
    open_transaction()?;
    ensure!(run("describe --transactional-id billing")?.contains("order-placed-0"));
    run("forceTerminateTransaction --transactionalId billing")?;
    ensure!(run("list")?.contains("Empty"));

    let offset = open_transaction()?;
    tools.cluster.run_klamm("topic delete __transaction_state --yes")?;
    let partition = format!("--topic {TOPIC} --partition 0");
    ensure!(
        run(&format!("find-hanging {partition} --max-transaction-timeout 1"))?
            .contains("\norder-placed")
    );
    run(&format!("abort {partition} --start-offset {offset}"))?;
    ensure!(run(&format!("describe-producers {partition}"))?.contains("None"));
    Ok(())
}

#[test]
fn a_java_producer_pushes_what_kafka_client_metrics_subscribes_to() -> Result<()> {
    let Some(tools) = Tools::start()? else { return Ok(()) };
    let bootstrap = tools.cluster.bootstrap();
    let manage = |command_line: &str, expected: &str| {
        tools.kafka.expect_output(
            "org.apache.kafka.tools.ClientMetricsCommand",
            &bootstrap,
            command_line,
            expected,
        )
    };
    manage(
        "--alter --name all --metrics org.apache.kafka.producer. --interval 500 --match client_id=perf-.*",
        "Altered",
    )?;
    manage("--describe", "match=client_id=perf-.*")?;
    tools.cluster.create_topic(TOPIC, 1)?;
    let load = format!("--topic {TOPIC} --num-records 30 --record-size 1 --throughput 10");
    tools.run("org.apache.kafka.tools.ProducerPerformance", &Vec::from_iter(load.split(' ')))?;
    let page = tools.cluster.metrics()?;
    let sent =
        "klamm_client_counter_total{name=\"org.apache.kafka.producer.topic.record.send.total\"";
    let line = page.lines().find(|it| it.starts_with(sent)).with_context(|| page.clone())?;
    ensure!(line.contains(&format!("topic=\"{TOPIC}\"")) && !line.ends_with(" 0"), "{line}");
    manage("--delete --name all", "Deleted")
}

#[test]
fn tools_reach_controllers_and_change_their_loggers() -> Result<()> {
    let Some(tools) = Tools::start()? else { return Ok(()) };
    // The brokers' one listener is also their address as voters.
    let bootstrap = tools.cluster.bootstrap();
    let follower = tools.cluster.controller()? % 3 + 1;
    let loggers = format!("--entity-type broker-loggers --entity-name {follower}");
    for (class, command_line, expected) in [
        (QUORUM, "describe --status", "LeaderId:"),
        (
            "org.apache.kafka.tools.ConfigCommand",
            &format!("{loggers} --alter --add-config broker.tier=DEBUG"),
            "Completed",
        ),
        (
            "org.apache.kafka.tools.ConfigCommand",
            &format!("{loggers} --describe"),
            "broker.tier=DEBUG",
        ),
    ] {
        let arguments =
            ["--bootstrap-controller", &bootstrap].into_iter().chain(command_line.split(' '));
        let output = tools.kafka.run_tool(class, &Vec::from_iter(arguments))?;
        ensure!(output.contains(expected), "{command_line}: {output}");
    }
    Ok(())
}
