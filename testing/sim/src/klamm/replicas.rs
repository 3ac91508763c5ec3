//! Records the final state of the replicas: the ISR, and the log on each disk.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use client::metadata::ClusterMetadata;
use storage::journal::JournalView;
use wire::record::{Batches, Limits};
use world::World;
use world::simulated::{HostId, Simulation};

use super::{ClientContext, RETRY_BACKOFF, TOPICS, moves, partition, read};
use crate::history::{Event, Partition};

/// How long replicas may take to get in sync after all faults have ended.
const IN_SYNC_TIMEOUT: Duration = Duration::from_secs(20);
/// How long logs may take to become identical after clients have stopped. A group writes once more
/// when its last member expires.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(15);

/// Records the ISR and the replicas' logs for each partition of the selected topics.
pub(super) async fn compare(
    world: &World,
    ctx: &ClientContext,
    simulation: &Simulation,
    hosts: &[HostId],
    is_selected: fn(&str) -> bool,
) {
    let mut states = wait_until_in_sync(world, ctx).await;
    states.retain(|(partition, ..)| is_selected(&partition.topic));
    for (partition, replicas, in_sync) in &states {
        let (partition, replicas) = (partition.clone(), replicas.clone());
        let in_sync = in_sync.clone();
        ctx.record(Event::ReplicaState { partition, replicas, in_sync });
    }
    let deadline = world.clock.tick() + CONVERGENCE_TIMEOUT;
    for (partition, replicas, _) in states {
        let logs = loop {
            let read_replica = |id: &i32| {
                let index = usize::try_from(*id).expect("brokers are numbered from 0");
                (*id, read_log(simulation, hosts[index], &partition))
            };
            let mut logs: Vec<(i32, Bytes)> = replicas.iter().map(read_replica).collect();
            if ctx.has_bucket {
                // Replicas delete local segments independently, so compare only the common suffix.
                // All end at the same record.
                let shortest = logs.iter().map(|(_, log)| log.len()).min().unwrap_or(0);
                logs.iter_mut().for_each(|(_, log)| drop(log.split_to(log.len() - shortest)));
            }
            if logs.iter().all(|(_, log)| *log == logs[0].1) || world.clock.tick() >= deadline {
                break logs;
            }
            world.clock.sleep(RETRY_BACKOFF).await;
        };
        for (broker, log) in logs {
            ctx.record(Event::ReplicaLog { partition: partition.clone(), broker, log });
        }
    }
}

/// Makes `broker` the leader of all its partitions and reads them, so that corruption on its disk
/// is detected.
pub(super) async fn read_from_broker(world: &World, ctx: &ClientContext, broker: i32) {
    for (partition, mut replicas, _) in wait_until_in_sync(world, ctx).await {
        let Some(index) = replicas.iter().position(|id| *id == broker) else { continue };
        replicas.swap(0, index);
        moves::assign_replicas(world, ctx, &partition, &replicas).await;
    }
    for (partition, ..) in wait_until_in_sync(world, ctx).await {
        if TOPICS.iter().all(|(topic, _)| **topic != *partition.topic) {
            read::scan(world, ctx, &partition).await;
        }
    }
    read::read_all(world, ctx).await;
}

type ReplicaStates = Vec<(Partition, Vec<i32>, Vec<i32>)>;

/// Polls the metadata until all replicas are in sync or the timeout expires.
async fn wait_until_in_sync(world: &World, ctx: &ClientContext) -> ReplicaStates {
    let deadline = world.clock.tick() + IN_SYNC_TIMEOUT;
    loop {
        // Use a new client each time, in case one broker has stale metadata.
        let response = ctx.cluster(world, Duration::ZERO).metadata(None).await;
        if let Ok(metadata) = response {
            let states = replica_states(&metadata);
            let all_in_sync =
                states.iter().all(|(_, replicas, in_sync)| replicas.len() == in_sync.len());
            if all_in_sync || world.clock.tick() >= deadline {
                return states;
            }
        }
        world.clock.sleep(RETRY_BACKOFF).await;
    }
}

fn replica_states(metadata: &ClusterMetadata) -> ReplicaStates {
    let by_topic = metadata.topics.iter().flat_map(|(name, topic)| {
        let states = topic.partitions.iter();
        states.map(|(index, it)| (partition(name, *index), it.replicas.clone(), it.isr.clone()))
    });
    by_topic.collect()
}

/// Returns a replica's log bytes. For a compacted partition it returns the latest values instead,
/// because each broker compacts independently.
fn read_log(simulation: &Simulation, host: HostId, partition: &Partition) -> Bytes {
    let (disk, dir) = (simulation.disk(host), Path::new("/data").join(partition.to_string()));
    // After a full disk, the end of a closed segment can stay in the journal for minutes.
    let view = JournalView::read(&simulation.world(host).disk, &dir).ok();
    let mut bytes = Vec::new();
    for (path, _) in disk.files() {
        let is_log = path.extension().is_some_and(|kind| kind == "log");
        if is_log && path.parent() == Some(dir.as_path()) {
            let replayed =
                view.as_ref().filter(|it| it.bytes > 0).and_then(|it| it.disk.read(&path).ok());
            bytes
                .extend(replayed.unwrap_or_else(|| disk.read(&path).expect("the file was listed")));
        }
    }
    // The last segment may end in the padding of a direct write: zeros and an end marker.
    let batches = Batches::new(&bytes).map_while(Result::ok);
    let batch_bytes: usize = batches.map(|batch| batch.bytes().len()).sum();
    let padding: Vec<u8> = bytes[batch_bytes..].iter().copied().filter(|it| *it != 0).collect();
    if padding.is_empty() || padding == b"KEND" {
        bytes.truncate(batch_bytes);
    }
    let is_compacted = TOPICS.iter().all(|(topic, _)| **topic != *partition.topic);
    let compacted = is_compacted.then(|| latest_values(&bytes)).flatten();
    compacted.unwrap_or_else(|| bytes.into())
}

/// Encodes the log end offset and the latest value of each key. Returns `None` if the log cannot be
/// read completely.
fn latest_values(log: &[u8]) -> Option<Bytes> {
    let (mut end, mut latest) = (0, BTreeMap::new());
    for batch in Batches::new(log) {
        let batch = batch.ok()?;
        batch.verify().ok()?;
        end = end.max(batch.header().next_offset());
        for record in &batch.records(Limits::default()).ok()? {
            let record = record.ok()?;
            let value = record.value.map(<[u8]>::to_vec);
            latest.insert(record.key?.to_vec(), (record.offset, value));
        }
    }
    // Some replicas may have already removed a tombstone.
    latest.retain(|_, (_, value)| value.is_some());
    Some(format!("{end} {latest:?}").into())
}
