//! Reads the groups of one partition of `__consumer_offsets` back from its log.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use config::BrokerConfig;
use engine::Offset;
use engine::group::{EncodedRecord, GroupConfig, Groups};
use engine::log::LogConfig;
use storage::{Read, ReadError, ReadRequest};
use wire::record::{Batches, HEADER_LEN, Limits};
use world::tasks::{Pool, Turns, blocking};

use crate::ids::PartitionId;
use crate::replica_manager::ReplicaManager;
use crate::tier::Tiers;

/// Bytes of log read at a time.
const CHUNK_BYTES: usize = 1 << 20;

/// The groups of a partition whose log is empty; `None` if there is something to read.
pub(super) fn empty(replicas: &Rc<ReplicaManager>, id: PartitionId) -> Option<Groups> {
    let partition = replicas.partition(id).ok()?;
    let partition = partition.borrow();
    let config = group_config(&replicas.node.state().settings.broker, &partition.settings.log);
    (partition.log.state().end() == 0).then(|| Groups::new(config))
}

/// Replays the whole log; says where it ends. A record that does not decode is reported and passed over: losing one is
/// better than losing the coordinator.
pub(super) async fn groups(
    replicas: &Rc<ReplicaManager>,
    tiers: &Arc<Tiers>,
    id: PartitionId,
) -> Result<(Groups, Offset), String> {
    let partition = replicas.partition(id).map_err(|missing| missing.to_string())?;
    let log = Arc::clone(&partition.borrow().settings.log);
    let mut groups = Groups::new(group_config(&replicas.node.state().settings.broker, &log));
    let mut from = partition.borrow().log.state().start();
    // What is in memory is read without a pause, and all else on the shard would wait for the whole log.
    let mut turns = Turns::after_each(1);
    let told = |error: ReadError| {
        // Whoever asked tells it, and tries again.
        replicas.read_failed(id, &error);
        error.to_string()
    };
    loop {
        let read = {
            let mut partition = partition.borrow_mut();
            let limit = partition.log.state().end();
            if from >= limit {
                return Ok((groups, limit));
            }
            let request = ReadRequest { from, limit, max_bytes: CHUNK_BYTES, at_least_one: true };
            partition.log.read(request).map_err(told)?
        };
        let chunks = match read {
            Read::Memory(chunks) => chunks,
            Read::Bucket => {
                let Some(tier) = partition.borrow().settings.tier else {
                    return Err(format!("offset {from} is in neither local nor remote storage"));
                };
                let request = ReadRequest {
                    from,
                    limit: tier.end,
                    max_bytes: CHUNK_BYTES,
                    at_least_one: true,
                };
                let found = tiers.read(id, tier, request).await;
                found.map_err(|error| error.to_string())?.pieces
            }
            Read::File(file) => match file.try_now() {
                Err(ReadError::WouldBlock) => {
                    let tasks = &*replicas.node.world.tasks;
                    let read = blocking(tasks, Pool::Read, move || file.run()).await;
                    read.map_err(told)?
                }
                read => read.map_err(told)?,
            },
        };
        let before = from;
        for chunk in chunks {
            from = replay(&mut groups, &chunk)?.max(from);
        }
        if from == before {
            return Err(format!("nothing to read at offset {from}"));
        }
        turns.step().await;
    }
}

/// Applies the records of whole batches; returns the offset behind the last one.
fn replay(groups: &mut Groups, chunk: &[u8]) -> Result<i64, String> {
    let mut next = 0;
    for batch in Batches::new(chunk) {
        let batch = batch.map_err(|error| error.to_string())?;
        next = batch.header().next_offset();
        if batch.header().is_control() {
            continue;
        }
        let records = batch.records(Limits::default()).map_err(|error| error.to_string())?;
        for record in &records {
            let record = record.map_err(|error| error.to_string())?;
            let Some(encoded) = EncodedRecord::read(&record) else { continue };
            if let Err(error) = groups.apply(&encoded) {
                tracing::warn!(%error, offset = record.offset, "skipping an invalid group record");
            }
        }
    }
    Ok(next)
}

fn group_config(broker: &BrokerConfig, log: &LogConfig) -> GroupConfig {
    let millis = |value: i32| Duration::from_millis(u64::from(value.unsigned_abs()));
    let minutes = u64::from(broker.offsets_retention_minutes.unsigned_abs());
    // No log takes a batch that is larger than a segment.
    let batch_bytes = log.max_message_bytes.min(log.segment_bytes) as usize;
    GroupConfig {
        min_session_timeout: millis(broker.group_min_session_timeout_ms),
        max_session_timeout: millis(broker.group_max_session_timeout_ms),
        initial_rebalance_delay: millis(broker.group_initial_rebalance_delay_ms),
        max_size: usize::try_from(broker.group_max_size).unwrap_or(usize::MAX),
        offset_metadata_max_bytes: usize::try_from(broker.offset_metadata_max_bytes).unwrap_or(0),
        offsets_retention: Duration::from_secs(minutes * 60),
        max_batch_bytes: batch_bytes.saturating_sub(HEADER_LEN),
        ..GroupConfig::default()
    }
}
