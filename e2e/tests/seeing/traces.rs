//! A request has one id on all brokers, in their logs and at a collector.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::ask::ask;
use e2e::cluster::Cluster;
use e2e::history::now_ms;
use e2e::process::{Process, until};
use e2e::{cache, library};
use serde_json::{Value, json};
use wire::incremental_alter_configs::request::{AlterConfigsResource, AlterableConfig};
use wire::{
    DescribeClusterRequest, IncrementalAlterConfigsRequest, InitProducerIdRequest,
    ListPartitionReassignmentsRequest,
};

const LIMIT: Duration = Duration::from_secs(60);
const BROKER: &str = "service.instance.id";

#[test]
fn what_a_broker_asks_for_a_client_is_part_of_its_trace() -> Result<()> {
    let Some((mut collector, cluster)) = start()? else { return Ok(()) };
    let controller = cluster.controller()?;
    let other = controller % 3 + 1;
    let address = cluster.address(other);
    sample_all(address)?;
    // Nothing that is answered at once was traced before.
    until("the setting has arrived there", LIMIT, || {
        ask(address, &DescribeClusterRequest::default(), LIMIT)?;
        Ok(collector
            .look(|all| all.iter().any(|it| it.event["name"] == "DescribeCluster"))
            .then_some(()))
    })?;
    ask(address, &ListPartitionReassignmentsRequest::default(), LIMIT)?;
    ask(address, &InitProducerIdRequest { transactional_id: None, ..Default::default() }, LIMIT)?;
    for (asked, then) in [
        ("ListPartitionReassignments", &["Envelope", "ListPartitionReassignments"][..]),
        ("InitProducerId", &["AllocateProducerIds"]),
    ] {
        let first = json!({ "name": asked, "parent": "", BROKER: other.to_string() });
        let mut span = until_told(&collector, &first)?;
        for name in then {
            let there = controller.to_string();
            let next = json!({ "name": name, "trace": span["trace"], "parent": span["span"], BROKER: there });
            span = until_told(&collector, &next)?;
        }
    }

    collector.kill()?;
    until_logged(&cluster, "trace export failed")?;
    cluster.create_topic("orders", 1)?;
    cluster.produce("orders", "it serves as ever\n")
}

#[test]
fn a_slow_request_is_in_the_log_and_at_the_collector_under_one_id() -> Result<()> {
    let Some((collector, mut cluster)) = start()? else { return Ok(()) };
    cluster.create_topic("orders", 1)?;
    cluster.settle("orders")?;
    let begun_ms = now_ms();
    let mut producer: Process =
        Process::start("producer", &mut cluster.command("produce orders")?, |_| None)?;
    producer.write("it has found the leader")?;
    cluster.does("consume orders --from beginning --count 1")?;
    // On a busy machine, the leader and the ISR may have changed since the topic was created.
    let (leader, controller) = (cluster.settle("orders")?[0].leader, cluster.controller()?);
    let follower = (1..=3).find(|id| ![leader, controller].contains(id)).context("one is left")?;
    // Its next record waits for a follower that says nothing, until that one is in sync no more.
    cluster.halt(follower, true)?;
    producer.write("an order")?;
    producer.close_input();
    let span = until_told(&collector, &json!({ "name": "Produce", BROKER: leader.to_string() }))?;
    cluster.halt(follower, false)?;

    let [start_ms, end_ms] = ["start_ms", "end_ms"].map(|it| span[it].as_i64().unwrap_or_default());
    ensure!(begun_ms <= start_ms && start_ms + 500 <= end_ms && end_ms <= now_ms(), "{span}");
    let id = span["trace"].as_str().context("it has an id")?;
    let line = until_logged(&cluster, &format!("slow request request={id} api=\"Produce\""))?;
    println!("{line}\n{span}");
    ensure!(line.contains("client_id=\"klamm\"") && span["messaging.client.id"] == "klamm");
    Ok(())
}

/// A collector, and three brokers that sample nothing.
fn start() -> Result<Option<(Process<Value>, Cluster)>> {
    if cache::is_skipped("traces", &["python3"])? {
        return Ok(None);
    }
    let collector = library::collector()?;
    let first = until_told(&collector, &json!({}))?;
    let endpoint =
        format!("klamm.trace.endpoint={}", first["endpoint"].as_str().context("it listens")?);
    let settings = [&endpoint, "klamm.trace.sample.every=0", "klamm.slow.request.ms=500"];
    Ok(Some((collector, Cluster::start(3, &settings)?)))
}

/// Without a restart.
fn sample_all(broker: SocketAddr) -> Result<()> {
    const BROKERS: i8 = 4;
    let (name, value) = ("klamm.trace.sample.every".into(), Some("1".into()));
    let configs = vec![AlterableConfig { name, value, ..Default::default() }];
    let resources =
        vec![AlterConfigsResource { resource_type: BROKERS, configs, ..Default::default() }];
    let answer =
        ask(broker, &IncrementalAlterConfigsRequest { resources, ..Default::default() }, LIMIT)?;
    ensure!(answer.responses[0].error_code == 0, "{answer:?}");
    Ok(())
}

/// The first thing that the collector says with all these fields.
fn until_told(collector: &Process<Value>, fields: &Value) -> Result<Value> {
    let has_all = |it: &&Value| {
        fields.as_object().into_iter().flatten().all(|(key, value)| it[key] == *value)
    };
    until(&format!("the collector has {fields}"), LIMIT, || {
        Ok(collector.look(|all| all.iter().map(|heard| &heard.event).find(has_all).cloned()))
    })
    .with_context(|| collector.notes())
}

fn until_logged(cluster: &Cluster, words: &str) -> Result<String> {
    let line = || Ok(cluster.notes().lines().find(|line| line.contains(words)).map(str::to_owned));
    until(&format!("a broker says {words}"), LIMIT, line).with_context(|| cluster.notes())
}
