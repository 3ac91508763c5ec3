//! Producers. Each writes to all partitions, with one task per partition, and records its
//! acknowledgements.

use std::rc::Rc;
use std::time::Duration;

use client::{Acks, Producer, ProducerOptions, ProducerRecord};
use wire::record::Codec;
use world::World;
use world::tasks::spawn_local;

use super::{ClientContext, RETRY_BACKOFF, TOPICS, draw, draw_millis, encode_value, partitions};
use crate::history::{Event, Partition, RecordId};

/// The maximum interval between two sends to a partition, in milliseconds.
const MAX_INTERVAL_MS: u64 = 500;
/// Longer than any fault lasts.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(120);

/// Runs an idempotent producer, whose records must be stored exactly once and in order under any
/// fault.
pub(super) async fn idempotent(world: World, ctx: Rc<ClientContext>) {
    let codecs = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];
    let codec = codecs[usize::try_from(draw(&world, "codec", 5)).expect("the index is below 5")];
    let options =
        ProducerOptions { codec, delivery_timeout: DELIVERY_TIMEOUT, ..Default::default() };
    run(world, ctx, options).await;
}

/// Runs a producer that never retries. It uses `acks=1` only with a single broker, because
/// otherwise a leader change could lose acknowledged records.
pub(super) async fn plain(world: World, ctx: Rc<ClientContext>) {
    let options = ProducerOptions {
        acks: if ctx.brokers == 1 { Acks::Leader } else { Acks::All },
        idempotent: false,
        delivery_timeout: Duration::ZERO,
        ..Default::default()
    };
    run(world, ctx, options).await;
}

async fn run(world: World, ctx: Rc<ClientContext>, options: ProducerOptions) {
    let cluster = ctx.cluster(&world, Duration::ZERO);
    let producer = Producer::new(
        cluster.clone(),
        ProducerOptions { may_create_topics: false, ..options.clone() },
    );
    for (topic, _) in TOPICS {
        while cluster.topic(topic, false).await.is_err() {
            world.clock.sleep(RETRY_BACKOFF).await;
        }
        for partition in partitions(topic) {
            let writer = PartitionWriter {
                world: world.clone(),
                ctx: Rc::clone(&ctx),
                producer: producer.clone(),
                idempotent: options.idempotent,
                partition,
            };
            spawn_local(writer.run());
        }
    }
}

/// One producer's writes to one partition.
struct PartitionWriter {
    world: World,
    ctx: Rc<ClientContext>,
    producer: Producer,
    idempotent: bool,
    partition: Partition,
}

impl PartitionWriter {
    async fn run(self) {
        let mut next = RecordId { producer: self.ctx.next_producer(), sequence: 0 };
        loop {
            self.world.clock.sleep(draw_millis(&self.world, "pace", MAX_INTERVAL_MS)).await;
            // Without idempotence, order is guaranteed only with one record in flight.
            let count = if self.idempotent { 1 + draw(&self.world, "count", 4) } else { 1 };
            if !self.send(&mut next, count).await {
                // A failed record may still be appended later, so continue under a new producer
                // number.
                next = RecordId { producer: self.ctx.next_producer(), sequence: 0 };
                self.world.clock.sleep(RETRY_BACKOFF).await;
            }
        }
    }

    /// Sends `count` records and waits for the results. Returns `false` if any failed.
    async fn send(&self, next: &mut RecordId, count: u64) -> bool {
        let mut deliveries = Vec::new();
        for _ in 0..count {
            let (record, partition) = (*next, self.partition.clone());
            next.sequence += 1;
            self.ctx.record(Event::Sent { partition, record, idempotent: self.idempotent });
            let sent = self.producer.send(ProducerRecord {
                topic: self.partition.topic.clone(),
                partition: Some(self.partition.index),
                value: Some(encode_value(record)),
                ..Default::default()
            });
            match sent.await {
                Ok(delivery) => deliveries.push((record, delivery)),
                Err(_) => return false,
            }
        }
        let mut all_delivered = true;
        for (record, delivery) in deliveries {
            match delivery.wait().await {
                Ok(delivered) => {
                    // The record was stored, but its offset is unknown.
                    let Some(offset) = delivered.offset else { continue };
                    let (partition, at) = (self.partition.clone(), self.world.clock.tick());
                    self.ctx.record(Event::Acked { partition, record, offset, at });
                }
                Err(_) => all_delivered = false,
            }
        }
        all_delivered
    }
}
