//! Tests that a request has the same trace id on all brokers, in their logs and at an OTLP
//! collector.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::cluster::Cluster;
use e2e::history::now_ms;
use e2e::process::{Process, wait_until};
use e2e::requests::send_request;
use e2e::{cache, library};
use serde_json::{Value, json};
use wire::incremental_alter_configs::request::{AlterConfigsResource, AlterableConfig};
use wire::{
    DescribeClusterRequest, IncrementalAlterConfigsRequest, InitProducerIdRequest,
    ListPartitionReassignmentsRequest,
};

const TIMEOUT: Duration = Duration::from_secs(60);
const BROKER_ATTRIBUTE: &str = "service.instance.id";

#[test]
fn inter_broker_requests_join_the_client_request_trace() -> Result<()> {
    let Some((mut collector, cluster)) = start()? else { return Ok(()) };
    let controller = cluster.controller()?;
    let other = controller % 3 + 1;
    let address = cluster.address(other);
    sample_all(address)?;
    // Before the change, no fast request was traced.
    wait_until("the broker has applied the setting", TIMEOUT, || {
        send_request(address, &DescribeClusterRequest::default(), TIMEOUT)?;
        Ok(collector
            .with_events(|entries| entries.iter().any(|it| it.event["name"] == "DescribeCluster"))
            .then_some(()))
    })?;
    send_request(address, &ListPartitionReassignmentsRequest::default(), TIMEOUT)?;
    send_request(
        address,
        &InitProducerIdRequest { transactional_id: None, ..Default::default() },
        TIMEOUT,
    )?;
    for (api, child_spans) in [
        ("ListPartitionReassignments", &["Envelope", "ListPartitionReassignments"][..]),
        ("InitProducerId", &["AllocateProducerIds"]),
    ] {
        let first = json!({ "name": api, "parent": "", BROKER_ATTRIBUTE: other.to_string() });
        let mut span = wait_for_event(&collector, &first)?;
        for name in child_spans {
            let controller_id = controller.to_string();
            let next = json!({ "name": name, "trace": span["trace"], "parent": span["span"], BROKER_ATTRIBUTE: controller_id });
            span = wait_for_event(&collector, &next)?;
        }
    }

    collector.kill()?;
    send_request(address, &DescribeClusterRequest::default(), TIMEOUT)?;
    wait_for_log_line(&cluster, "trace export failed")?;
    cluster.create_topic("orders", 1)?;
    cluster.produce("orders", "it serves as ever\n")
}

#[test]
fn slow_request_is_logged_and_exported_with_the_same_trace_id() -> Result<()> {
    let Some((collector, mut cluster)) = start()? else { return Ok(()) };
    cluster.create_topic("orders", 1)?;
    cluster.wait_until_in_sync("orders")?;
    let test_start_ms = now_ms();
    let mut producer: Process =
        Process::start("producer", &mut cluster.command("produce orders")?, |_| None)?;
    producer.write("warm-up")?;
    cluster.run_klamm("consume orders --from beginning --count 1")?;
    // On a busy machine, the leader and the ISR may have changed since the topic was created.
    let (leader, controller) =
        (cluster.wait_until_in_sync("orders")?[0].leader, cluster.controller()?);
    let follower = (1..=3)
        .find(|id| ![leader, controller].contains(id))
        .context("every broker is the leader or the controller")?;
    // The next record waits for the paused follower until it is removed from the ISR.
    cluster.set_paused(follower, true)?;
    producer.write("an order")?;
    producer.close_input();
    let span = wait_for_event(
        &collector,
        &json!({ "name": "Produce", BROKER_ATTRIBUTE: leader.to_string() }),
    )?;
    cluster.set_paused(follower, false)?;

    let [start_ms, end_ms] = ["start_ms", "end_ms"].map(|it| span[it].as_i64().unwrap_or_default());
    ensure!(test_start_ms <= start_ms && start_ms + 500 <= end_ms && end_ms <= now_ms(), "{span}");
    let id = span["trace"].as_str().context("the span has no trace id")?;
    let line = wait_for_log_line(&cluster, &format!("slow request request={id} api=\"Produce\""))?;
    println!("{line}\n{span}");
    ensure!(line.contains("client_id=\"klamm\"") && span["messaging.client.id"] == "klamm");
    Ok(())
}

/// Starts a collector, and three brokers with sampling disabled.
fn start() -> Result<Option<(Process<Value>, Cluster)>> {
    if cache::is_skipped("traces", &["python3"])? {
        return Ok(None);
    }
    let collector = library::collector()?;
    let first = wait_for_event(&collector, &json!({}))?;
    let endpoint = format!(
        "klamm.trace.endpoint={}",
        first["endpoint"].as_str().context("the collector reports its endpoint")?
    );
    let settings = [&endpoint, "klamm.trace.sample.every=0", "klamm.slow.request.ms=500"];
    Ok(Some((collector, Cluster::start(3, &settings)?)))
}

/// Enables sampling of every request, through a dynamic setting.
fn sample_all(broker: SocketAddr) -> Result<()> {
    const BROKER_RESOURCE: i8 = 4;
    let (name, value) = ("klamm.trace.sample.every".into(), Some("1".into()));
    let configs = vec![AlterableConfig { name, value, ..Default::default() }];
    let resources = vec![AlterConfigsResource {
        resource_type: BROKER_RESOURCE,
        configs,
        ..Default::default()
    }];
    let response = send_request(
        broker,
        &IncrementalAlterConfigsRequest { resources, ..Default::default() },
        TIMEOUT,
    )?;
    ensure!(response.responses[0].error_code == 0, "{response:?}");
    Ok(())
}

/// Waits for the collector's first event that has all of `fields`.
fn wait_for_event(collector: &Process<Value>, fields: &Value) -> Result<Value> {
    let has_fields = |it: &&Value| {
        fields.as_object().into_iter().flatten().all(|(key, value)| it[key] == *value)
    };
    wait_until(&format!("the collector has {fields}"), TIMEOUT, || {
        Ok(collector.with_events(|entries| {
            entries.iter().map(|entry| &entry.event).find(has_fields).cloned()
        }))
    })
    .with_context(|| collector.recent_output())
}

fn wait_for_log_line(cluster: &Cluster, text: &str) -> Result<String> {
    let line =
        || Ok(cluster.recent_output().lines().find(|line| line.contains(text)).map(str::to_owned));
    wait_until(&format!("a broker logs {text}"), TIMEOUT, line)
        .with_context(|| cluster.recent_output())
}
