//! Replays the schema registry's log into this broker's in-memory [`Snapshot`]: once a second, and
//! whenever a request needs the latest state.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_cluster::controller_client::ControllerChannel;
use broker_cluster::peer_connections::PeerConnections;
use bytes::Bytes;
use engine::metadata::SCHEMA_REGISTRY;
use engine::metadata::recovery_count;
use engine::{BrokerId, Offset};
use schemas::registry::State;
use tokio::sync::mpsc;
use wire::FetchSchemasRequest;
use wire::record::{Batches, Limits};
use world::tasks::{Pool, blocking, spawn_local};

use super::log::{self, Log, Position};
use super::{Available, QUEUE_MAX, Registry, Snapshot, SyncRequest, Unavailable};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A snapshot that was last updated longer ago than this is rebuilt from the start of the log,
/// because compaction may have removed tombstones that it has not seen.
const SNAPSHOT_AGE_MAX: Duration = Duration::from_secs(3600);

pub(super) async fn run(
    registry: &Arc<Registry>,
    log: &Rc<Log>,
    controller: &ControllerChannel,
    requests: &mut mpsc::Receiver<SyncRequest>,
) {
    let node = Arc::clone(&registry.node);
    let connections = PeerConnections::new(&registry.node);
    let mut follower = Follower {
        registry: Arc::clone(registry),
        log: Rc::clone(log),
        controller,
        connections,
        synced_at: Duration::ZERO,
    };
    loop {
        let mut waiting = Vec::new();
        node.world.clock.timeout(POLL_INTERVAL, requests.recv_many(&mut waiting, QUEUE_MAX)).await;
        let result = follower.catch_up(!waiting.is_empty()).await;
        for reply in waiting {
            let _ = reply.send(result.clone());
        }
    }
}

struct Follower<'a> {
    registry: Arc<Registry>,
    log: Rc<Log>,
    controller: &'a ControllerChannel,
    connections: PeerConnections,
    synced_at: Duration,
}

impl Follower<'_> {
    /// Reads the log to its end. If a request is waiting, also creates the topic if it is missing.
    async fn catch_up(&mut self, is_requested: bool) -> Available<()> {
        let node = Arc::clone(&self.registry.node);
        if !node.lifecycle.is_serving() {
            return Err(Unavailable::Starting);
        }
        if node.state().image.topic(SCHEMA_REGISTRY).is_none() {
            self.publish(Snapshot::default());
            if !is_requested || node.state().image.is_read_only_copy() {
                return Ok(());
            }
            let mut failed =
                self.controller.create_topics(&node.state(), [SCHEMA_REGISTRY.to_owned()]).await;
            if let Some((_, (_, reason))) = failed.pop_first() {
                return Err(Unavailable::NotCreated(reason.to_string()));
            }
        }
        let ((leader, start), current, now) =
            (log::leader(&node)?, self.registry.snapshot(), node.now().tick);
        // Continue from the last position only within the same leader epoch. After an unclean
        // election the log may differ, so a new leader's log is read from the start.
        let (mut state, mut position) = match current.position {
            Some(last_position)
                if start == (Position { offset: 0, ..last_position })
                    && now < self.synced_at + SNAPSHOT_AGE_MAX =>
            {
                (current.state.clone(), last_position)
            }
            _ => (State::default(), start),
        };
        let (mut batches, end) = self.fetch(leader, position).await?;
        while position.offset < end {
            let apply = move || {
                replay(&mut state, position.offset, &batches)
                    .map(|next| (state, next))
                    .map_err(|error| Unavailable::Unreadable(error.to_string()))
            };
            (state, position.offset) = blocking(&*node.world.tasks, Pool::Read, apply).await?;
            batches = if position.offset < end {
                self.fetch(leader, position).await?.0
            } else {
                Bytes::new()
            };
        }
        log::reach_end(&mut state, position.epoch, &node.state().image);
        if leader == node.id {
            self.store_gap(&state, position);
        }
        self.publish(Snapshot { state, position: Some(position) });
        self.synced_at = now;
        Ok(())
    }

    /// Stores the IDs that are skipped for a gap in the log. If that fails, the next poll repeats it.
    fn store_gap(&self, state: &State, end: Position) {
        let restores = recovery_count(&self.registry.node.state().image);
        if let Some(record) = state.record_for_gap(restores)
            && self.registry.check_writable().is_ok()
        {
            let log = Rc::clone(&self.log);
            // Ends with the append.
            spawn_local(async move {
                if log.append(end, vec![record]).await.is_ok() {
                    tracing::warn!(
                        "the schema registry may have lost records, and skips their ids"
                    );
                }
            });
        }
    }

    async fn fetch(&mut self, leader: BrokerId, from: Position) -> Available<(Bytes, Offset)> {
        let node = &self.registry.node;
        if leader == node.id {
            return self.log.read(from).await;
        }
        let request = FetchSchemasRequest {
            topic_id: from.topic,
            leader_epoch: from.epoch,
            offset: from.offset,
            ..Default::default()
        };
        let response = log::send_to_leader(&self.connections, leader, &request).await?;
        match response.error_code {
            0 => Ok((response.batches, response.end_offset)),
            code => {
                let response = format!("error {code}: {}", response.error_message);
                Err(Unavailable::LeaderFailed { leader, response })
            }
        }
    }

    fn publish(&self, snapshot: Snapshot) {
        *self.registry.snapshot.lock().expect("the lock is not poisoned") = Arc::new(snapshot);
    }
}

/// Applies `batches` to `state` and returns the next offset. An unreadable record is an error: if
/// it were skipped, its schema ID could be assigned again.
fn replay(
    state: &mut State,
    from: Offset,
    batches: &[u8],
) -> Result<Offset, Box<dyn std::error::Error>> {
    let mut next = None;
    for batch in Batches::new(batches) {
        let batch = batch?;
        let header = batch.header();
        // A repair replaces records with an empty batch without a timestamp, or moves the log start.
        let is_repaired = header.record_count == 0 && header.max_timestamp < 0;
        let lacks_start = next.unwrap_or(from) == 0 && header.base_offset > 0;
        state.begin_batch(header.leader_epoch, is_repaired || lacks_start);
        for record in &batch.records(Limits::default())? {
            let record = record?;
            state
                .apply(record.key.unwrap_or_default(), record.value)
                .map_err(|error| format!("offset {}: {error}", record.offset))?;
        }
        next = Some(header.next_offset());
    }
    Ok(next.ok_or("records are missing")?)
}
