//! The producers and consumers of the recovery workload.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use client::admin::OffsetSpec;
use client::share::{Ack, ShareConsumer, ShareOptions};
use client::{
    Cluster, ConsumedRecord, Consumer, ConsumerOptions, GroupConsumer, GroupOptions, TopicPartition,
};
use wire::ProduceRequest;
use wire::produce::request::{PartitionProduceData, TopicProduceData};
use wire::record::BatchBuilder;
use world::World;

use super::TOPICS;
use crate::checks::recovery::{READERS, RecoveryEvent};
use crate::history::{Event, RecordId};
use crate::klamm::{
    ClientContext, RETRY_BACKOFF, draw, draw_millis, encode_value, parse_value, partition, read,
};

pub(super) const CLASSIC_GROUP: &str = "readers";
pub(super) const SHARE_GROUP: &str = "workers";

/// The clients' progress so far.
pub(super) struct Progress {
    pub(super) ctx: ClientContext,
    /// The number of acknowledged batches, by topic.
    pub(super) batches: RefCell<BTreeMap<&'static str, u64>>,
    /// The records that each reader has received.
    pub(super) read: RefCell<BTreeSet<(&'static str, RecordId)>>,
    /// Set at the end, when the readers no longer stall.
    pub(super) is_catching_up: Cell<bool>,
}

impl Progress {
    fn record_reads<'a>(
        &self,
        reader: &'static str,
        records: impl IntoIterator<Item = &'a ConsumedRecord>,
    ) {
        for record in records.into_iter().map(record_id) {
            self.read.borrow_mut().insert((reader, record));
            self.ctx.record(Event::Recovery(RecoveryEvent::Read(reader, record)));
        }
    }
}

pub(in crate::klamm) fn record_id(record: &ConsumedRecord) -> RecordId {
    parse_value(record.value.clone().unwrap_or_default()).expect("only intact records are served")
}

/// Sends one batch once, so that no record is ever stored twice. Returns its offset.
pub(in crate::klamm) async fn send(
    cluster: &Cluster,
    topic: &str,
    records: &[RecordId],
) -> Option<i64> {
    let (metadata, mut batch) = (cluster.topic(topic, false).await.ok()?, BatchBuilder::default());
    for record in records {
        batch.push_parts(cluster.world().clock.wall_ms(), None, Some(&encode_value(*record)), []);
    }
    let records = Some(batch.finish().freeze().into());
    let data = TopicProduceData {
        name: topic.into(),
        topic_id: metadata.id,
        partition_data: vec![PartitionProduceData { records, ..Default::default() }],
        ..Default::default()
    };
    let request =
        ProduceRequest { acks: -1, timeout_ms: 2000, topic_data: vec![data], ..Default::default() };
    let leader = cluster.broker(metadata.partitions.get(&0)?.leader?).await.ok()?;
    let response = leader.send_with_version(&request, 12, Duration::from_secs(3)).await.ok()?;
    let result = response.responses.first()?.partition_responses.first()?;
    (result.error_code == 0).then_some(result.base_offset)
}

pub(super) async fn produce(world: World, progress: Rc<Progress>, topic: &'static str) {
    let ctx = &progress.ctx;
    let (mut cluster, producer) = (ctx.cluster(&world, Duration::ZERO), ctx.next_producer());
    let mut sequences = 0..;
    loop {
        world.clock.sleep(draw_millis(&world, "pace", 700)).await;
        let sequences = sequences.by_ref().take(1 + draw(&world, "count", 8) as usize);
        let records: Vec<_> = sequences.map(|sequence| RecordId { producer, sequence }).collect();
        let Some(base) = send(&cluster, topic, &records).await else {
            cluster = ctx.cluster(&world, Duration::ZERO);
            continue;
        };
        *progress.batches.borrow_mut().entry(topic).or_default() += 1;
        for (offset, record) in (base..).zip(records) {
            let (partition, at) = (partition(topic, 0), world.clock.tick());
            ctx.record(Event::Acked { partition, record, offset, at });
        }
    }
}

/// Simulates processing, and sometimes stalls long enough for a truncated log to grow past the
/// reader's position.
async fn process(world: &World, progress: &Progress) {
    let stalls = draw(world, "stall", 6) == 0 && !progress.is_catching_up.get();
    let longest_ms = if stalls { 20_000 } else { 800 };
    world.clock.sleep(draw_millis(world, "work", longest_ms)).await;
}

/// Runs successive members of a classic group, with a client that does not compare leader epochs.
pub(super) async fn consume_in_group(world: World, progress: Rc<Progress>) {
    loop {
        let cluster = progress.ctx.cluster(&world, Duration::ZERO);
        let options = GroupOptions {
            session_timeout: Duration::from_secs(30),
            rebalance_timeout: Duration::from_secs(30),
            commit_interval: Some(Duration::from_secs(1)),
            start: OffsetSpec::Earliest,
            ..GroupOptions::new(CLASSIC_GROUP, TOPICS.map(String::from).into())
        };
        let consumer_options = ConsumerOptions { detects_truncation: false, ..read::options() };
        let mut member = GroupConsumer::new(cluster.clone(), options, consumer_options);
        while draw(&world, "lifetime", 40) != 0 {
            match member.poll().await {
                Ok(records) => progress.record_reads(READERS[0], &records),
                Err(_) => cluster.invalidate_cache(),
            }
            process(&world, &progress).await;
        }
        let _ = member.leave().await;
        world.clock.sleep(draw_millis(&world, "absence", 20_000)).await;
    }
}

pub(super) async fn consume_as_worker(world: World, progress: Rc<Progress>) {
    let cluster = progress.ctx.cluster(&world, Duration::ZERO);
    let options = ShareOptions::new(SHARE_GROUP, TOPICS.map(String::from).into());
    let mut worker = ShareConsumer::new(cluster.clone(), options);
    loop {
        progress.record_reads(READERS[1], &accept_next(&mut worker, &cluster).await);
        process(&world, &progress).await;
    }
}

/// Polls once, and accepts and returns all records.
pub(super) async fn accept_next(
    worker: &mut ShareConsumer,
    cluster: &Cluster,
) -> Vec<ConsumedRecord> {
    let Ok(polled) = worker.poll().await else {
        cluster.invalidate_cache();
        cluster.world().clock.sleep(RETRY_BACKOFF).await;
        return Vec::new();
    };
    let mut all = Vec::new();
    for delivery in &polled.deliveries {
        for (record, _) in worker.records(delivery).expect("the batches are intact") {
            worker.acknowledge(delivery, record.offset..=record.offset, Ack::Accept);
            all.push(record);
        }
    }
    let _ = worker.commit().await;
    all
}

/// Runs a consumer without a group, which detects truncation only through leader epochs.
pub(super) async fn consume_without_group(
    world: World,
    progress: Rc<Progress>,
    topic: &'static str,
) {
    let cluster = progress.ctx.cluster(&world, Duration::ZERO);
    let mut consumer = Consumer::new(cluster.clone(), read::options());
    consumer.seek(TopicPartition::new(topic, 0), 0);
    loop {
        match consumer.poll().await {
            Ok(records) => progress.record_reads(READERS[2], &records),
            Err(_) => cluster.invalidate_cache(),
        }
        process(&world, &progress).await;
    }
}
