//! Reads and appends to the registry's partition on its leader, and connects to that leader from other brokers.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use broker_base::peer::Purpose;
use broker_cluster::node::Node;
use broker_cluster::peer_connections::{ConnectionKey, PeerConnections};
use broker_replicas::partition::FetchIsolation;
use broker_replicas::partition::{FetchWait, PartitionRef};
use broker_replicas::replica_manager::ReplicaManager;
use broker_tier::TieredStorage;
use broker_transfer::log_reader::check_leader_read;
use broker_transfer::log_reader::{LogReader, Reader};
use bytes::Bytes;
use engine::LeaderEpoch;
use engine::metadata::epochs_between;
use engine::metadata::{Image, SCHEMA_REGISTRY};
use engine::{BrokerId, Offset, TopicId};
use schemas::registry::Record;
use wire::record::{BatchBuilder, Codec, NewRecord};

use super::Available;
use super::Unavailable;

const CHUNK_BYTES: usize = 1 << 20;
/// How long a read waits for records that are written but not committed.
const COMMIT_WAIT: Duration = Duration::from_secs(2);
const PEER_TIMEOUT: Duration = Duration::from_secs(5);

/// An offset in the log of one leader epoch. A leader never truncates, so equal positions imply
/// identical earlier records.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Position {
    pub topic: TopicId,
    pub epoch: i32,
    pub offset: Offset,
}

impl Position {
    fn partition(self) -> PartitionId {
        PartitionId { topic: self.topic, index: 0 }
    }

    fn on_leader(self, replicas: &Rc<ReplicaManager>) -> Available<PartitionRef> {
        let partition = replicas.partition(self.partition()).map_err(Unavailable::replica)?;
        let is_leader = &*partition.borrow().name().topic == SCHEMA_REGISTRY
            && check_leader_read(replicas, &partition.borrow(), self.epoch).is_none();
        if is_leader { Ok(partition) } else { Err(Unavailable::LeaderChanging) }
    }
}

/// The current leader, and the start of its log.
pub(super) fn leader(node: &Node) -> Available<(BrokerId, Position)> {
    let state = node.state();
    let result = state.image.topic(SCHEMA_REGISTRY).and_then(|topic| {
        let partition = topic.partition(0)?;
        Some((
            partition.leader?,
            Position { topic: topic.id, epoch: partition.leader_epoch.0, offset: 0 },
        ))
    });
    result.ok_or(Unavailable::NoLeader)
}

/// Tells a state that has read the whole log, in `epoch`, what that log may have lost.
pub(super) fn reach_end(state: &mut schemas::registry::State, epoch: i32, image: &Image) {
    let stored_in = LeaderEpoch(state.stored_epoch());
    let lost_from =
        image.partition(SCHEMA_REGISTRY, 0).and_then(|it| it.truncated_since(Some(stored_in)));
    state.reach_end(epochs_between(stored_in, LeaderEpoch(epoch)), lost_from.is_some());
}

/// Reads and appends to this broker's replica of the registry's partition. Usable on any shard.
pub struct Log {
    pub replicas: Rc<ReplicaManager>,
    pub tiers: Arc<TieredStorage>,
}

impl Log {
    /// Returns committed batches and the log end offset. The caller is up to date only once it
    /// reaches that offset, because a new leader's high watermark may be below acknowledged
    /// records.
    pub async fn read(&self, from: Position) -> Available<(Bytes, Offset)> {
        let (id, clock) = (from.partition(), &self.replicas.node.world.clock);
        let deadline = clock.tick() + COMMIT_WAIT;
        let (start, end) = loop {
            let wait = FetchWait::new(1);
            let watcher = Arc::clone(&wait);
            let attempt = self.replicas.on_owner(id, move |replicas| -> Available<_> {
                let partition = from.on_leader(replicas)?;
                let mut partition = partition.borrow_mut();
                let offsets = partition.offsets();
                let start = from.offset.max(offsets.start);
                if (offsets.high_watermark..offsets.end).contains(&start) {
                    partition.readers_mut().watch(FetchIsolation::HighWatermark, &watcher, 0);
                    return Ok(None);
                }
                Ok(Some((start, offsets.end)))
            });
            if let Some(range) = attempt.await.ok_or(Unavailable::Stopping)?? {
                break range;
            }
            tokio::select! {
                biased;
                () = clock.sleep_until(deadline) => return Err(Unavailable::NotReplicated),
                () = wait.ready() => {}
            }
        };
        if start >= end && from.offset < end {
            // A repair has given up all records.
            return Ok((
                wire::record::filter::gap_batch(end - 1, 1, from.epoch).to_vec().into(),
                end,
            ));
        }
        if start >= end {
            return Ok((Bytes::new(), end));
        }
        let reader =
            Reader::Loader { view: FetchIsolation::HighWatermark, leader_epoch: from.epoch };
        let reader = LogReader { replicas: &self.replicas, tiers: &self.tiers, reader: &reader };
        let result = reader.read_partition(id, start, CHUNK_BYTES).await;
        result.check().map_err(|code| Unavailable::Unreadable(code.name().to_owned()))?;
        Ok((
            result.records.chunks().map(|chunk| &chunk[..]).collect::<Vec<_>>().concat().into(),
            end,
        ))
    }

    /// Appends the records as one batch if the log still ends at `end`, and waits until they are committed.
    pub(super) async fn append(&self, end: Position, records: Vec<Record>) -> Available<()> {
        let (mut builder, timestamp) =
            (BatchBuilder::new(Codec::None), self.replicas.now().wall_ms);
        for Record { key, value } in records {
            builder.push(&NewRecord {
                timestamp,
                key: Some(key.into()),
                value: value.map(Bytes::from),
                headers: Vec::new(),
            });
        }
        let (id, batch) = (end.partition(), builder.finish());
        let started = self.replicas.on_owner(id, move |replicas| {
            if end.on_leader(replicas)?.borrow().log().queued_end() != end.offset {
                return Err(Unavailable::Conflict);
            }
            Ok(replicas.append_internal(id, batch))
        });
        let outcome = started
            .await
            .ok_or(Unavailable::Stopping)??
            .await
            .map_err(|_| Unavailable::Stopping)?;
        outcome.map_err(Unavailable::replica)?;
        // If the only replica loses this batch, its checkpoint must show that, or the schema's ID would be reused.
        let state = self.replicas.node.state();
        let partition = state.image.topic_by_id(id.topic).and_then(|it| it.partition(id.index));
        if partition.is_some_and(|it| it.replicas.len() == 1) {
            self.replicas.checkpoints.write().await.map_err(Unavailable::replica)?;
        }
        Ok(())
    }
}

/// Sends a request to the leader of the registry's partition, and closes the connections to earlier leaders.
pub(super) async fn send_to_leader<R: wire::Request>(
    connections: &PeerConnections,
    leader: BrokerId,
    request: &R,
) -> Available<R::Response> {
    connections.retain(|key| key.broker == leader);
    let key = ConnectionKey::new(leader, Purpose::SchemaRegistry);
    connections
        .send(key, request, PEER_TIMEOUT)
        .await
        .map_err(|error| Unavailable::LeaderUnreachable { leader, cause: error.to_string() })
}
