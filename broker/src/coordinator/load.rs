//! Rebuilds a coordinator's state from its partition's log.
//!
//! The outcome of a transaction comes from the transaction index and the producer state, not from its marker: a log
//! that was restored from the bucket may end before the marker.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use engine::Offset;
use engine::log::compact::{Aborted, Aborts};
use storage::{Read, ReadError, ReadRequest};
use wire::record::{Batches, Limits};
use world::tasks::{Pool, Turns, blocking};

use super::state_machine::CoordinatorShard;
use crate::ids::PartitionId;
use crate::replica_manager::ReplicaManager;
use crate::tier::Tiers;

/// Bytes of log read at a time.
const CHUNK_BYTES: usize = 1 << 20;

/// The state of a partition whose log is empty; `None` if there is something to read.
pub(super) fn empty<S: CoordinatorShard>(
    replicas: &Rc<ReplicaManager>,
    id: PartitionId,
) -> Option<S> {
    let partition = replicas.partition(id).ok()?;
    let partition = partition.borrow();
    let broker = &replicas.node.state().settings.broker;
    (partition.log.state().end() == 0).then(|| S::empty(broker, &partition.settings.log))
}

/// Replays the whole log; says where it ends. A record that does not decode is reported and passed over: losing one is
/// better than losing the coordinator.
pub(super) async fn replay_log<S: CoordinatorShard>(
    replicas: &Rc<ReplicaManager>,
    tiers: &Arc<Tiers>,
    id: PartitionId,
) -> Result<(S, Offset), String> {
    let partition = replicas.partition(id).map_err(|missing| missing.to_string())?;
    let log = Arc::clone(&partition.borrow().settings.log);
    let mut state = S::empty(&replicas.node.state().settings.broker, &log);
    let mut from = partition.borrow().log.state().start();
    // No marker is appended during the load.
    let open: BTreeMap<i64, Offset> = partition
        .borrow()
        .log
        .producers()
        .open_transactions()
        .map(|(first, id)| (id, first))
        .collect();
    let tasks = &*replicas.node.world.tasks;
    // What is in memory is read without a pause, and all else on the shard would wait for the whole log.
    let mut turns = Turns::after_each(1);
    let told = |error: ReadError| {
        // Whoever asked tells it, and tries again.
        replicas.read_failed(id, &error);
        error.to_string()
    };
    loop {
        let (read, mut search) = {
            let mut partition = partition.borrow_mut();
            let limit = partition.log.state().end();
            if from >= limit {
                return Ok((state, limit));
            }
            let request = ReadRequest { from, limit, max_bytes: CHUNK_BYTES, at_least_one: true };
            (partition.log.read(request).map_err(told)?, partition.log.search_aborted(from, limit))
        };
        let mut aborted = Vec::new();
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
                let found = found.map_err(|error| error.to_string())?;
                (aborted, search) = (found.aborted, None);
                found.pieces
            }
            Read::File(file) => match file.try_now() {
                Err(ReadError::WouldBlock) => {
                    let read = blocking(tasks, Pool::Read, move || file.run()).await;
                    read.map_err(told)?
                }
                read => read.map_err(told)?,
            },
        };
        if let Some(search) = search {
            let last = chunks.last().and_then(|chunk| Batches::new(chunk).last()?.ok());
            let search = search.up_to(last.map_or(Offset::MAX, |it| it.header().next_offset()));
            aborted = blocking(tasks, Pool::Read, move || search.run()).await.map_err(told)?;
        }
        let aborted: Aborts = aborted
            .iter()
            .map(|it| Aborted {
                producer_id: it.producer_id,
                first: it.first_offset,
                last: it.last_offset,
            })
            .collect();
        let before = from;
        for chunk in chunks {
            from = replay(&mut state, &chunk, &aborted, &open)?.max(from);
        }
        if from == before {
            return Err(format!("nothing to read at offset {from}"));
        }
        turns.step().await;
    }
}

/// Applies the records of whole batches; returns the offset behind the last one.
fn replay<S: CoordinatorShard>(
    state: &mut S,
    chunk: &[u8],
    aborted: &Aborts,
    open: &BTreeMap<i64, Offset>,
) -> Result<i64, String> {
    let mut next = 0;
    for batch in Batches::new(chunk) {
        let batch = batch.map_err(|error| error.to_string())?;
        let header = batch.header();
        next = header.next_offset();
        if header.is_control() || aborted.hold(header) {
            continue;
        }
        let is_open = open.get(&header.producer_id).is_some_and(|first| *first < next);
        let pending = is_open.then_some(header.producer_id);
        let records = batch.records(Limits::default()).map_err(|error| error.to_string())?;
        for record in &records {
            let record = record.map_err(|error| error.to_string())?;
            if let Err(error) = state.replay(&record, pending) {
                tracing::warn!(%error, offset = record.offset, "skipping an invalid {} record", S::NOUN);
            }
        }
    }
    Ok(next)
}
