//! Tests fetching from the closest replica (`client.rack`, KIP-392), with three brokers in separate
//! racks and real clients. The consumer must read from the broker in its rack, fail over while that
//! broker is down, return to it, and receive every record.

#![allow(
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "end-to-end tests use real processes, time and files"
)]

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use e2e::cache;
use e2e::checks;
use e2e::cluster::Cluster;
use e2e::event::{ConsumedRecord, Event};
use e2e::library::{Library, Timeouts};
use e2e::load::Load;
use e2e::order::Order;
use e2e::process::{Process, wait_until};

const TOPIC: &str = "order-placed";
const PARTITIONS: i32 = 12;
const SETTINGS: [&str; 3] = [
    "broker.rack=rack-{id}",
    "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector",
    "offsets.topic.num.partitions=3",
];
/// The broker in the consumer's rack.
const LOCAL_BROKER: i32 = 2;
const MEMBER_TIMEOUTS: Timeouts = Timeouts { session_ms: 30_000, heartbeat_ms: 500 };
const TIMEOUT: Duration = Duration::from_secs(60);
const PHASE_DURATION: Duration = Duration::from_secs(2);
/// How long to wait for duplicates after the last record.
const DUPLICATE_WAIT: Duration = Duration::from_millis(500);

/// Counts the records fetched since `since`, by partition and broker.
fn fetch_counts(consumer: &Process, since: Instant) -> BTreeMap<(i32, i32), usize> {
    let mut counts = BTreeMap::new();
    consumer.with_events(|events| {
        for entry in events.iter().filter(|entry| entry.at > since) {
            if let Event::Fetched { broker, partition, records } = entry.event {
                *counts.entry((partition, broker)).or_insert(0) += records;
            }
        }
    });
    counts
}

/// Keeps producing until every partition has been fetched from a broker that satisfies
/// `is_expected`.
fn wait_for_fetches_from(
    description: &str,
    load: &mut Load,
    consumer: &Process,
    is_expected: impl Fn(i32) -> bool,
) -> Result<()> {
    let since = Instant::now();
    let result = wait_until(description, TIMEOUT, || {
        load.send_for(Duration::from_millis(100))?;
        let counts = fetch_counts(consumer, since);
        let partitions: BTreeSet<i32> =
            counts.keys().filter(|(_, broker)| is_expected(*broker)).map(|(it, _)| *it).collect();
        Ok((partitions.len() == usize::try_from(PARTITIONS)?).then_some(()))
    });
    result.with_context(|| {
        format!("{:?}\n{}", fetch_counts(consumer, since), consumer.recent_output())
    })
}

fn records(consumer: &Process) -> Vec<ConsumedRecord> {
    consumer.with_events(|events| {
        let records = events.iter().filter_map(|entry| match &entry.event {
            Event::Record(record) => Some(record.clone()),
            _ => None,
        });
        records.collect()
    })
}

#[test]
fn consumer_fetches_from_its_rack_and_fails_over_without_loss() -> Result<()> {
    if cache::is_skipped("racks", Library::FranzGo.tools())? {
        return Ok(());
    }
    let mut cluster = Cluster::start(3, &SETTINGS)?;
    cluster.create_topic(TOPIC, PARTITIONS)?;
    cluster.wait_until_in_sync(TOPIC)?;
    let program = Library::FranzGo.build()?;
    let rack = format!("rack-{LOCAL_BROKER}");
    let mut consumer =
        program.consume_in_rack(&cluster.bootstrap(), TOPIC, "near", MEMBER_TIMEOUTS, &rack)?;
    let mut load = Load::start(program, &cluster.bootstrap(), TOPIC, Order::page_view)?;

    wait_for_fetches_from(
        "all partitions are fetched from the local rack",
        &mut load,
        &consumer,
        |broker| broker == LOCAL_BROKER,
    )?;
    let settled = Instant::now();
    load.send_for(PHASE_DURATION)?;
    let cross_rack = fetch_counts(&consumer, settled);
    let cross_rack: Vec<_> =
        cross_rack.iter().filter(|((_, broker), _)| *broker != LOCAL_BROKER).collect();
    ensure!(cross_rack.is_empty(), "cross-rack fetches, by partition and broker: {cross_rack:?}");

    cluster.kill(LOCAL_BROKER)?;
    wait_for_fetches_from(
        "all partitions are fetched from other racks",
        &mut load,
        &consumer,
        |broker| broker != LOCAL_BROKER,
    )
    .with_context(|| cluster.recent_output())?;
    load.send_for(PHASE_DURATION)?;
    cluster.start_broker(LOCAL_BROKER)?;
    cluster.wait_until_ready(LOCAL_BROKER)?;
    cluster.wait_until_in_sync(TOPIC)?;
    wait_for_fetches_from(
        "all partitions are fetched from the local rack again",
        &mut load,
        &consumer,
        |broker| broker == LOCAL_BROKER,
    )
    .with_context(|| cluster.recent_output())?;

    let sent = load.sent();
    let count = load.finish().with_context(|| cluster.recent_output())?;
    let is_complete = || Ok((records(&consumer).len() >= sent).then_some(()));
    wait_until("all records are consumed", TIMEOUT, is_complete)
        .with_context(|| consumer.recent_output())?;
    std::thread::sleep(DUPLICATE_WAIT);
    let consumed = records(&consumer);
    ensure!(consumed.len() == sent, "{} of {sent} were read", consumed.len());
    checks::partitions_are_contiguous(&consumed).map_err(|error| anyhow!(error))?;
    let same_rack: usize = consumer.with_events(|events| {
        let same_rack = events.iter().filter_map(|entry| match entry.event {
            Event::Fetched { broker: LOCAL_BROKER, records, .. } => Some(records),
            _ => None,
        });
        same_rack.sum()
    });
    println!(
        "{count} orders, {same_rack} of them from the local rack, none lost, duplicated or reordered"
    );
    consumer.stop().map(drop)
}
