//! Reads and appends to the registry's partition on its leader, and connects to that leader from other brokers.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::connection::Connection;
use engine::log::admit::Origin;
use engine::metadata::SCHEMA_REGISTRY;
use engine::{BrokerId, Offset, TopicId};
use schemas::registry::Record;
use storage::{Read, ReadRequest};
use wire::record::{BatchBuilder, Codec, NewRecord};
use world::tasks::{Pool, blocking};

use super::Available;
use crate::ids::PartitionId;
use crate::log_reader::refusal;
use crate::node::Node;
use crate::partition::{Acks, FetchWait, PartitionRef};
use crate::peer::Purpose;
use crate::replica_manager::ReplicaManager;
use crate::tier::Tiers;

pub(super) const STOPPING: &str = "the broker is stopping";
const CHUNK_BYTES: usize = 1 << 20;
/// How long a read waits for records that are written but not committed.
const COMMIT_WAIT: Duration = Duration::from_secs(2);
const PEER_TIMEOUT: Duration = Duration::from_secs(5);

/// An offset in the log of one leader. A leader never truncates, so this identifies all earlier records.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Position {
    pub(crate) topic: TopicId,
    pub(crate) epoch: i32,
    pub(crate) offset: Offset,
}

impl Position {
    fn partition(self) -> PartitionId {
        PartitionId { topic: self.topic, index: 0 }
    }

    fn on_leader(self, replicas: &Rc<ReplicaManager>) -> Available<PartitionRef> {
        let partition = replicas.partition(self.partition()).map_err(|error| error.to_string())?;
        let is_leader = &*partition.borrow().name().topic == SCHEMA_REGISTRY
            && refusal(replicas, &partition.borrow(), self.epoch).is_none();
        if is_leader { Ok(partition) } else { Err("its leader is changing".to_owned()) }
    }
}

/// The current leader, and the start of its log.
pub(super) fn leader(node: &Node) -> Available<(BrokerId, Position)> {
    let state = node.state();
    let found = state.image.topic(SCHEMA_REGISTRY).and_then(|topic| {
        let partition = topic.partition(0)?;
        Some((
            partition.leader?,
            Position { topic: topic.id, epoch: partition.leader_epoch.0, offset: 0 },
        ))
    });
    found.ok_or_else(|| format!("{SCHEMA_REGISTRY} has no leader"))
}

/// The local replica, from any shard.
pub(crate) struct Log {
    pub(crate) replicas: Rc<ReplicaManager>,
    pub(crate) tiers: Arc<Tiers>,
}

impl Log {
    /// Returns committed batches and the end of the log. A new leader's high watermark may be below acknowledged
    /// records, so a reader is current only at the end.
    pub(crate) async fn read(&self, from: Position) -> Available<(Bytes, Offset)> {
        let (id, world) = (from.partition(), &self.replicas.node.world);
        let deadline = world.clock.tick() + COMMIT_WAIT;
        let (read, request, tier, end) = loop {
            let wait = FetchWait::new(1);
            let watcher = Arc::clone(&wait);
            let attempt = self.replicas.on_owner(id, move |replicas| -> Available<_> {
                let partition = from.on_leader(replicas)?;
                let mut partition = partition.borrow_mut();
                let (limit, end) =
                    (partition.log.state().high_watermark(), partition.log.state().end());
                let from = from.offset.max(partition.log.state().start());
                let request =
                    ReadRequest { from, limit, max_bytes: CHUNK_BYTES, at_least_one: true };
                if (limit..end).contains(&from) {
                    partition.readers.watch(&watcher);
                    return Ok(None);
                }
                let read = if from < end {
                    partition.log.read(request)
                } else {
                    Ok(Read::Memory(Vec::new()))
                };
                Ok(Some((read, request, partition.settings.tier, end)))
            });
            if let Some(found) = attempt.await.ok_or(STOPPING)?? {
                break found;
            }
            tokio::select! {
                biased;
                () = world.clock.sleep_until(deadline) => return Err("its last change is not replicated yet".to_owned()),
                () = wait.ready() => {}
            }
        };
        let pieces = match read {
            Ok(Read::Memory(pieces)) => Ok(pieces),
            Ok(Read::File(file)) => blocking(&*world.tasks, Pool::Read, move || file.run()).await,
            Ok(Read::Bucket) => {
                let tier = tier.ok_or("its log is in neither local nor remote storage")?;
                let found =
                    self.tiers.read(id, tier, ReadRequest { limit: tier.end, ..request }).await;
                Ok(found.map_err(|error| error.to_string())?.pieces)
            }
            Err(error) => Err(error),
        };
        let pieces = pieces.inspect_err(|error| _ = self.replicas.read_failed(id, error));
        Ok((pieces.map_err(|error| error.to_string())?.concat().into(), end))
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
            if end.on_leader(replicas)?.borrow().log.queued_end() != end.offset {
                return Err("another change came first".to_owned());
            }
            Ok(replicas.route_append(id, batch, Origin::Coordinator, Acks::All))
        });
        let outcome = started.await.ok_or(STOPPING)??.await.map_err(|_| STOPPING)?;
        outcome.map(drop).map_err(|error| error.to_string())
    }
}

/// A connection that is reopened after an error or a change of leader.
#[derive(Default)]
pub(super) struct LeaderConnection(Option<(BrokerId, Connection)>);

impl LeaderConnection {
    pub(super) async fn ask<R: wire::Request>(
        &mut self,
        node: &Node,
        leader: BrokerId,
        request: &R,
    ) -> Available<R::Response> {
        let failed = |error: client::Error| format!("broker {leader}: {error}");
        let connection = match self.0.take() {
            Some((broker, connection)) if broker == leader && !connection.is_closed() => connection,
            _ => {
                let (host, port) = node.address_of(leader).ok_or("its leader has no address")?;
                node.peers.connect(&host, port, Purpose::SchemaRegistry).await.map_err(failed)?
            }
        };
        let response = connection.ask(request, PEER_TIMEOUT).await.map_err(failed)?;
        self.0 = Some((leader, connection));
        Ok(response)
    }
}
