//! Fuzzes a real broker with mutated request frames. The broker must keep running, stay within its
//! memory bound and serve later clients.
//!
//! `KLAMM_E2E_FRAMES` sets the number of frames (20,000 by default) and `KLAMM_E2E_SEED` the seed.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]
#![allow(
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "end-to-end tests use real processes, time and files"
)]

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use e2e::frames::broker::{Broker, RequestCounts};
use e2e::frames::captured::CapturedFrames;
use e2e::frames::mutate::Mutator;
use e2e::frames::{Frame, samples, send};
use wire::create_partitions::request::CreatePartitionsTopic;
use wire::create_topics::request::CreatableTopic;
use wire::fetch::request::{FetchPartition, FetchTopic};
use wire::produce::request::{PartitionProduceData, TopicProduceData};
use wire::record::{BatchBuilder, Batches, Codec, Limits, NewRecord};
use wire::{
    ApiKey, ApiVersionsRequest, CreatePartitionsRequest, CreateTopicsRequest, ErrorCode,
    FetchRequest, ProduceRequest, Str, Uuid,
};

/// Defaults, except for the initial rebalance delay, with which most JoinGroup requests would only
/// wait.
const SETTINGS: [&str; 1] = ["group.initial.rebalance.delay.ms=0"];
/// How far the broker's peak memory may exceed its memory at startup.
const MEMORY_GROWTH_MAX: u64 = 64 << 20;
/// The percentage of each API's frames whose body must be fully decoded.
const DECODED_PERCENT_MIN: u64 = 30;

#[test]
fn mutated_frames_do_not_crash_a_broker_or_exhaust_its_memory() -> Result<()> {
    let count = env_number("KLAMM_E2E_FRAMES", 20_000);
    let seed = env_number("KLAMM_E2E_SEED", 1);
    let mut broker = Broker::start(None, &SETTINGS)?;
    let id = broker.create_topic("orders", 3)?;
    let probe_topic = broker.create_topic("witness", 1)?;
    let mut frames = CapturedFrames::load()?.with_topic_id(id);
    frames.extend(samples::all(id)?);
    check_version_coverage(&broker, &frames)?;
    check_round_trip(&broker, probe_topic, 0)?;
    let before = broker.request_counts()?;
    let memory = broker.memory_bytes("VmRSS")?;
    let (start, port) = (Instant::now(), broker.port());
    let mut descriptors = 0;
    let mutator = Mutator::new(seed, &frames);
    let sent = send::send_all(port, &mutator, count, |_| {
        ensure!(broker.is_running()?, "the broker exited");
        descriptors = descriptors.max(broker.descriptors()?);
        Ok(())
    });
    let sent = sent.with_context(|| broker.log())?;
    let elapsed = start.elapsed();
    check_round_trip(&broker, probe_topic, 1)?;
    check_partition_limit(&broker)?;
    let peak = broker.memory_bytes("VmHWM")?;
    let mut counts = broker.request_counts()?;
    // There are no frames for inter-broker APIs.
    counts.retain(|key, _| frames.iter().any(|frame| frame.key == *key));
    println!(
        "{count} frames (seed {seed}) from {} valid ones in {elapsed:.0?}: {} got a response, {} closed the connection, {} got no response; at most {descriptors} file descriptors",
        frames.len(),
        sent.responded,
        sent.closed,
        sent.timed_out
    );
    println!("memory: {} KiB at startup, {} KiB peak", memory >> 10, peak >> 10);
    let undertested = print_table(&sent, &before, &counts);
    let log = broker.log();

    let panics: Vec<&str> = log.lines().filter(|line| line.contains("panicked")).collect();
    ensure!(panics.is_empty(), "{} panics:\n{}", panics.len(), panics.join("\n"));
    ensure!(
        undertested.is_empty(),
        "less than {DECODED_PERCENT_MIN} % of frames were decoded: {undertested:?}"
    );
    ensure!(peak <= memory + MEMORY_GROWTH_MAX, "memory grew by {} MiB", (peak - memory) >> 20);
    broker.stop()
}

fn env_number(variable: &str, default: u64) -> u64 {
    std::env::var(variable).map_or(default, |text| text.parse().unwrap())
}

/// Checks that there is a frame for every version that ApiVersions advertises, except Produce below
/// v3, which current brokers do not accept.
fn check_version_coverage(broker: &Broker, frames: &[Frame]) -> Result<()> {
    let covered: BTreeSet<(i16, i16)> =
        frames.iter().map(|frame| (frame.key.number(), frame.version)).collect();
    let response = broker.send(&ApiVersionsRequest {
        client_software_name: "frames".into(),
        client_software_version: "1".into(),
        ..Default::default()
    })?;
    ensure!(!response.api_keys.is_empty(), "ApiVersions lists no APIs");
    for api in &response.api_keys {
        let is_old_produce = |version: &i16| api.api_key == 0 && *version < 3;
        for version in (api.min_version..=api.max_version).filter(|it| !is_old_produce(it)) {
            ensure!(
                covered.contains(&(api.api_key, version)),
                "no frame for {} v{version}",
                api.api_key
            );
        }
    }
    Ok(())
}

/// Prints a row per API, and returns the APIs for which too few frames were decoded.
fn print_table(
    sent: &send::SendStats,
    before: &BTreeMap<ApiKey, RequestCounts>,
    after: &BTreeMap<ApiKey, RequestCounts>,
) -> Vec<&'static str> {
    let mut undertested = Vec::new();
    println!("| API | sent | supported version | header decoded | body decoded | % of sent |");
    println!("| --- | --- | --- | --- | --- | --- |");
    for (key, after) in after {
        let before = before.get(key).copied().unwrap_or_default();
        let count_sent = |is_counted: &dyn Fn(i16) -> bool| -> u64 {
            let by_version = sent.by_api_version.iter();
            let matching =
                by_version.filter(|((api, v), _)| *api == key.number() && is_counted(*v));
            matching.map(|(_, count)| count).sum()
        };
        let (total, served) =
            (count_sent(&|_| true), count_sent(&|version| key.versions().contains(&version)));
        let (headers, bodies) = (after.headers - before.headers, after.bodies - before.bodies);
        let percent = 100 * bodies / total.max(1);
        println!("| {key} | {total} | {served} | {headers} | {bodies} | {percent} |");
        if percent < DECODED_PERCENT_MIN {
            undertested.push(key.name());
        }
    }
    let is_known = |api: &i16| after.keys().any(|key| key.number() == *api);
    let other: u64 =
        sent.by_api_version.iter().filter(|((api, _), _)| !is_known(api)).map(|(_, n)| n).sum();
    println!("| unknown API | {other} | | | | |");
    undertested
}

/// Checks that a request for 2^31-1 partitions is rejected immediately, with an error message.
fn check_partition_limit(broker: &Broker) -> Result<()> {
    let check_rejected = |code: i16, message: Option<Str>| {
        ensure!(code == ErrorCode::PolicyViolation.number(), "{code} {message:?}");
        let message = message.context("no error message")?;
        ensure!(message.contains("partitions exceed the limit"), "{message}");
        Ok(())
    };
    let topic = CreatableTopic {
        name: "absurd".into(),
        num_partitions: i32::MAX,
        replication_factor: 1,
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    let response = broker.send(&request)?.topics.remove(0);
    check_rejected(response.error_code, response.error_message)?;
    let topic = CreatePartitionsTopic {
        name: "witness".into(),
        count: i32::MAX,
        assignments: None,
        ..Default::default()
    };
    let request = CreatePartitionsRequest { topics: vec![topic], ..Default::default() };
    let response = broker.send(&request)?.results.remove(0);
    check_rejected(response.error_code, response.error_message)
}

/// Produces a record and checks that it is fetched unchanged.
fn check_round_trip(broker: &Broker, topic_id: Uuid, offset: i64) -> Result<()> {
    let value = Bytes::from(format!("order {offset}"));
    let mut batch = BatchBuilder::new(Codec::None);
    batch.push(&NewRecord::new("key", value.clone(), 1_700_000_000_000));
    let partition = PartitionProduceData {
        records: Some(batch.finish().freeze().into()),
        ..Default::default()
    };
    let topic =
        TopicProduceData { topic_id, partition_data: vec![partition], ..Default::default() };
    let request = ProduceRequest {
        acks: -1,
        timeout_ms: 5000,
        topic_data: vec![topic],
        ..Default::default()
    };
    let response = broker.send(&request)?;
    let produced = &response.responses[0].partition_responses[0];
    ensure!((produced.error_code, produced.base_offset) == (0, offset), "{produced:?}");
    let partition =
        FetchPartition { fetch_offset: offset, partition_max_bytes: 1 << 20, ..Default::default() };
    let topic = FetchTopic { topic_id, partitions: vec![partition], ..Default::default() };
    let request = FetchRequest { max_wait_ms: 5000, topics: vec![topic], ..Default::default() };
    let response = broker.send(&request)?;
    let fetched = &response.responses[0].partitions[0];
    ensure!(fetched.error_code == 0, "{fetched:?}");
    let bytes = fetched.records.clone().context("no records")?.into_bytes();
    let batch = Batches::new(&bytes).next().context("no batch")??;
    let records = batch.records(Limits::default())?;
    let record = records.iter().next().context("no record")??;
    ensure!(record.value == Some(&*value) && record.offset == offset, "{record:?}");
    Ok(())
}
