//! Consumers without a group: one that follows each topic, one that also keeps rediscovering the
//! leaders, and one that reads everything at the end.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use client::admin::OffsetSpec;
use client::{Admin, ConsumedRecord, Consumer, ConsumerOptions, Error, Isolation, TopicPartition};
use world::World;
use world::tasks::spawn_local;

use super::{
    ClientContext, GROUPS, RETRY_BACKOFF, TOPICS, draw, group, partition, partitions,
    topic_partition,
};
use crate::history::{Event, Partition};

/// How long each request of the final read is retried.
const RETRY_TIME: Duration = Duration::from_secs(60);

pub(super) fn options() -> ConsumerOptions {
    ConsumerOptions {
        isolation: Isolation::Uncommitted,
        // If a log was truncated, continue from its new end.
        on_out_of_range: Some(OffsetSpec::Latest),
        ..ConsumerOptions::default()
    }
}

/// Consumes each topic from its beginning as it grows.
pub(super) async fn follow(world: World, ctx: Rc<ClientContext>) {
    for (topic, _) in TOPICS {
        spawn_local(follow_topic(world.clone(), Rc::clone(&ctx), topic, false));
    }
}

/// Like [`follow`], but occasionally switches to a new client with no cached metadata.
pub(super) async fn follow_with_new_clients(world: World, ctx: Rc<ClientContext>) {
    for (topic, _) in TOPICS {
        spawn_local(follow_topic(world.clone(), Rc::clone(&ctx), topic, true));
    }
}

async fn follow_topic(
    world: World,
    ctx: Rc<ClientContext>,
    topic: &'static str,
    recreates_client: bool,
) {
    let mut cluster = ctx.cluster(&world, Duration::ZERO);
    let mut consumer = Consumer::new(cluster.clone(), options());
    let topic_partitions = partitions(topic);
    let mut positions =
        topic_partitions.iter().map(|partition| (topic_partition(partition), 0)).collect();
    loop {
        if recreates_client && draw(&world, "wander", 8) == 0 {
            cluster = ctx.cluster(&world, Duration::ZERO);
            consumer = Consumer::new(cluster.clone(), options());
        }
        // Reassign, so that the high watermark of an earlier response is not attributed to this
        // one.
        consumer.assign(positions);
        let requested_at = ctx.history.borrow().now();
        let polled = consumer.poll().await;
        positions = consumer.positions();
        match polled {
            Ok(records) => {
                ctx.record_reads(&records);
                for partition in &topic_partitions {
                    if let Some(offset) = consumer.end_offset(&topic_partition(partition)) {
                        let partition = partition.clone();
                        ctx.record(Event::Watermark { partition, requested_at, offset });
                    }
                }
            }
            Err(error) => {
                ctx.record_corruption(&error);
                cluster.invalidate_cache();
                world.clock.sleep(RETRY_BACKOFF).await;
            }
        }
    }
}

/// Reads all records of all partitions, and the committed offsets of all groups.
pub(super) async fn read_all(world: &World, ctx: &ClientContext) {
    let admin = Admin::new(ctx.cluster(world, RETRY_TIME));
    for group in GROUPS {
        while group::fetch_offsets(&admin, ctx, group).await.is_err() {
            world.clock.sleep(RETRY_BACKOFF).await;
        }
    }
    for (topic, _) in TOPICS {
        for partition in partitions(topic) {
            while let Err(error) = record_final_log(&admin, ctx, &partition).await {
                if ctx.record_corruption(&error) {
                    // Retrying cannot fix corruption. The checks report the missing records.
                    break;
                }
                world.clock.sleep(RETRY_BACKOFF).await;
            }
        }
    }
}

/// Reads a partition that no client consumes, such as one of `__consumer_offsets`, so that its
/// leader detects any corruption.
pub(super) async fn scan(world: &World, ctx: &ClientContext, target: &Partition) {
    let admin = Admin::new(ctx.cluster(world, RETRY_TIME));
    while let Err(error) = for_each_record(&admin, target, |_| {}).await {
        if ctx.record_corruption(&error) {
            break;
        }
        world.clock.sleep(RETRY_BACKOFF).await;
    }
}

async fn record_final_log(
    admin: &Admin,
    ctx: &ClientContext,
    target: &Partition,
) -> Result<(), Error> {
    let mut records = Vec::new();
    let start =
        for_each_record(admin, target, |record| records.extend(ctx.decode_record(record))).await?;
    let partition = partition(&target.topic, target.index);
    ctx.record(Event::Final { partition, start, records });
    Ok(())
}

/// Visits all records up to the current end, and returns the log start offset.
async fn for_each_record(
    admin: &Admin,
    target: &Partition,
    mut visit: impl FnMut(&ConsumedRecord),
) -> Result<i64, Error> {
    let key = topic_partition(target);
    let start = list_offset(admin, OffsetSpec::Earliest, &key).await?;
    let end = list_offset(admin, OffsetSpec::Latest, &key).await?;
    let mut consumer = Consumer::new(admin.cluster().clone(), options());
    consumer.assign(BTreeMap::from([(key.clone(), start)]));
    while consumer.positions()[&key] < end {
        consumer.poll().await?.iter().for_each(&mut visit);
    }
    Ok(start)
}

async fn list_offset(
    admin: &Admin,
    spec: OffsetSpec,
    target: &TopicPartition,
) -> Result<i64, Error> {
    let key = BTreeSet::from([target.clone()]);
    let offsets = admin.list_offsets(spec, &key, Isolation::Uncommitted).await?;
    let listed = offsets.get(target).map(|listed| listed.offset);
    // A missing topic reads as empty, and the checks then report its missing records.
    Ok(listed.unwrap_or(0))
}
