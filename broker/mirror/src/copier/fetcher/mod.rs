//! Fetches a mirror's partitions from one broker of the source, and appends the responses.
//!
//! It reads like a `read_uncommitted` consumer. A `read_committed` one could get a transaction's
//! records without its commit marker, and a failover would then abort it.

mod partition;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use broker_replicas::replica_manager::{FetchedWrites, WRITES_PER_YIELD};
use broker_transfer::replication::{FetchSessionClient, partition_id};
use client::connection::Connection;
use engine::TopicId;
use engine::mirror::CopyState;
use wire::{FetchRequest, FetchResponse, Str};
use world::tasks::PeriodicYield;

use super::{Copier, Entry};
use crate::lock;

/// The first version of Fetch that identifies topics by ID.
const IDS_SINCE: i16 = 13;
/// How long the source may hold a fetch.
const WAIT: Duration = Duration::from_millis(500);
/// The same while a partition waits for its followers.
const SHORT_WAIT: Duration = Duration::from_millis(10);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
const BACKOFF: Duration = Duration::from_millis(250);
/// The memory for responses that all fetchers of a broker share. The busy ones share as much again.
const BROKER_BYTES: usize = 24 << 20;
/// The bounds for one response. One partition may fill it, because each takes a round trip.
const RESPONSE_BYTES_MIN: usize = 256 << 10;
const RESPONSE_BYTES_MAX: usize = 12 << 20;

/// Fetches until the source's broker `leader` has none of the partitions, and returns it.
pub(super) async fn run(copier: &Copier, leader: i32) -> i32 {
    loop {
        let mut fetcher = Fetcher {
            copier,
            leader,
            session: FetchSessionClient::default(),
            topics: BTreeMap::new(),
            assigned: BTreeSet::new(),
            dirty: BTreeSet::new(),
            generation: None,
            wait: WAIT,
            busy: None,
        };
        fetcher.update_assignment();
        if fetcher.assigned.is_empty() {
            return leader;
        }
        // A source that restarts may lose records without a new leader epoch.
        fetcher.for_each_entry(|entry| entry.state.reset());
        if let Err(cause) = Box::pin(fetcher.fetch_on_connection()).await {
            fetcher.for_each_entry(|entry| {
                entry.state.reset();
                entry.error = Some(cause.clone());
                entry.compaction = None;
            });
            // The credentials may have changed.
            copier.source.take();
            copier.refresh_due.notify_one();
            copier.replicas.node.world.clock.sleep(2 * BACKOFF).await;
        }
    }
}

struct Fetcher<'a> {
    copier: &'a Copier,
    leader: i32,
    /// It identifies topics by their local IDs.
    session: FetchSessionClient,
    /// The source's name and ID of each local topic that the session has had.
    topics: BTreeMap<TopicId, (Str, TopicId)>,
    assigned: BTreeSet<PartitionId>,
    /// The partitions whose next fetch may differ from the last.
    dirty: BTreeSet<PartitionId>,
    generation: Option<u64>,
    /// How long the next fetch may wait.
    wait: Duration,
    /// Set while the responses are full.
    busy: Option<Arc<()>>,
}

impl Fetcher<'_> {
    fn update_assignment(&mut self) {
        let generation = Some(self.copier.generation.get());
        if std::mem::replace(&mut self.generation, generation) == generation
            && !self.session.is_new()
        {
            return;
        }
        self.dirty.append(&mut self.assigned);
        for (id, entry) in self
            .copier
            .entries
            .borrow()
            .iter()
            .filter(|(_, it)| self.is_assigned(it))
            .collect::<Vec<_>>()
        {
            self.topics.insert(id.topic, (entry.topic.clone(), entry.source_id));
            self.assigned.insert(*id);
        }
        self.dirty.extend(&self.assigned);
    }

    fn is_assigned(&self, entry: &Entry) -> bool {
        entry.source_leader.is_some_and(|leader| leader.broker == self.leader)
    }

    fn with_entry<T>(&self, id: PartitionId, change: impl FnOnce(&mut Entry) -> T) -> Option<T> {
        self.copier.entries.borrow_mut().get_mut(&id).filter(|it| self.is_assigned(it)).map(change)
    }

    fn for_each_entry(&self, change: impl Fn(&mut Entry)) {
        self.copier
            .entries
            .borrow_mut()
            .values_mut()
            .filter(|it| self.is_assigned(it))
            .for_each(change);
    }

    async fn fetch_on_connection(&mut self) -> Result<(), String> {
        let world = &self.copier.replicas.node.world;
        let source = self.copier.source.borrow().clone();
        let Some((source, broker)) =
            source.and_then(|(source, mut brokers)| Some((source, brokers.remove(&self.leader)?)))
        else {
            self.copier.refresh_due.notify_one();
            world.clock.sleep(BACKOFF).await;
            return Ok(());
        };
        let options = source.cluster().options();
        let connection = Connection::open_with(
            world,
            &broker.host,
            broker.port,
            &options.client_id,
            &options.security,
        );
        let connection = connection.await.map_err(|error| error.to_string())?;
        // With IDs, the source itself rejects a fetch from a topic that was created again.
        let has_ids = self.topics.values().all(|(_, id)| !id.is_zero());
        let version = connection.version::<FetchRequest>(IDS_SINCE - i16::from(!has_ids));
        let version = version.map_err(|error| error.to_string())?;
        while !self.assigned.is_empty() && !connection.is_closed() {
            let max_bytes = self.wait_for_quota().await;
            self.update_assignment();
            let Some(request) = self.build_request(max_bytes, version).await else {
                world.clock.sleep(self.wait.min(BACKOFF)).await;
                continue;
            };
            let mut response = tokio::select! {
                biased;
                response = connection.send_with_version(&request, version, RESPONSE_TIMEOUT) => {
                    response.map_err(|error| error.to_string())?
                }
                () = self.leader_replaced() => return Ok(()),
            };
            self.use_local_ids(&mut response);
            let bytes = self.process_response(&response).await;
            self.busy = (bytes > u64::from(max_bytes.unsigned_abs()) / 2)
                .then(|| Arc::clone(&self.copier.shared.busy_fetchers));
            if response.throttle_time_ms > 0 {
                // The source reads nothing from this connection meanwhile, so a fetch could time out.
                world
                    .clock
                    .sleep(Duration::from_millis(response.throttle_time_ms.unsigned_abs().into()))
                    .await;
            }
            self.session.on_response(&response);
            if response.error_code != 0 {
                self.copier.refresh_due.notify_one();
                world.clock.sleep(BACKOFF).await;
            }
        }
        Ok(())
    }

    /// Completes if the broker is slow, and the source has moved one of its partitions.
    async fn leader_replaced(&self) {
        loop {
            self.copier.replicas.node.world.clock.sleep(4 * WAIT).await;
            if self.assigned.iter().any(|id| self.with_entry(*id, |_| ()).is_none()) {
                return;
            }
            self.copier.refresh_due.notify_one();
        }
    }

    /// Returns the size limit of the next response, once the rate limit allows one.
    async fn wait_for_quota(&self) -> i32 {
        let Copier { replicas, shared, name, spec, fetcher_count, .. } = self.copier;
        let mirrors =
            replicas.node.state().image.mirrors().filter(|(_, it)| it.state.is_copying()).count();
        let fetchers = (replicas.router.len() * mirrors * fetcher_count.get()).max(1);
        let sharing = self.busy.as_ref().map_or(fetchers, |busy| Arc::strong_count(busy) - 1);
        let limit = (BROKER_BYTES / sharing).clamp(RESPONSE_BYTES_MIN, RESPONSE_BYTES_MAX) as u64;
        loop {
            let available = spec.rate_limit.map_or(Ok(limit), |rate| {
                lock(&shared.traffic)
                    .entry(Arc::clone(name))
                    .or_default()
                    .throttle
                    .available(rate, replicas.now())
            });
            match available {
                Ok(bytes) => return bytes.min(limit) as i32,
                Err(at) => replicas.node.world.clock.sleep_until(at).await,
            }
        }
    }

    /// Returns `None` if no partition can be fetched now.
    async fn build_request(&mut self, max_bytes: i32, version: i16) -> Option<FetchRequest> {
        self.wait = WAIT;
        let mut changes = BTreeMap::new();
        let mut yielder = PeriodicYield::every(WRITES_PER_YIELD);
        for id in std::mem::take(&mut self.dirty) {
            if self.with_entry(id, |it| it.state == CopyState::Unchecked) == Some(true) {
                self.find_last_batch(id).await;
                yielder.step().await;
            }
            changes.insert(id, self.next_fetch(id));
        }
        if !self.session.has_partitions_after(&changes) {
            // The next request has to remove them from the session.
            self.dirty.extend(changes.keys().filter(|id| self.session.params(**id).is_some()));
            return None;
        }
        let mut update = self.session.update(changes);
        let names = update.topics.iter_mut().map(|it| (&mut it.topic, &mut it.topic_id));
        for (name, id) in
            names.chain(update.forgotten.iter_mut().map(|it| (&mut it.topic, &mut it.topic_id)))
        {
            let (source_name, source_id) = self.topics[id].clone();
            (*name, *id) = if version < IDS_SINCE {
                (source_name, TopicId::ZERO)
            } else {
                (Str::EMPTY, source_id)
            };
        }
        Some(FetchRequest {
            max_wait_ms: self.wait.as_millis() as i32,
            min_bytes: 1,
            max_bytes,
            isolation_level: 0,
            session_id: update.session_id,
            session_epoch: update.session_epoch,
            topics: update.topics,
            forgotten_topics_data: update.forgotten,
            ..Default::default()
        })
    }

    fn use_local_ids(&self, response: &mut FetchResponse) {
        let current = self.assigned.iter().map(|it| it.topic).collect::<BTreeSet<_>>();
        let mut by_name = BTreeMap::new();
        let mut by_id = BTreeMap::new();
        for (local, (name, id)) in current.into_iter().map(|it| (it, &self.topics[&it])) {
            by_name.insert(&**name, local);
            by_id.insert(*id, local);
        }
        for topic in &mut response.responses {
            let local = if topic.topic.is_empty() {
                by_id.get(&topic.topic_id)
            } else {
                by_name.get(&*topic.topic)
            };
            topic.topic_id = local.copied().unwrap_or_default();
        }
    }

    /// Returns the size of its batches.
    async fn process_response(&mut self, response: &FetchResponse) -> u64 {
        let Copier { replicas, shared, name, spec, .. } = self.copier;
        let partitions = response.responses.iter().flat_map(|it| &it.partitions);
        let bytes = partitions.filter_map(|it| it.records.as_ref()).map(|it| it.len() as u64).sum();
        {
            let mut traffic = lock(&shared.traffic);
            let traffic = traffic.entry(Arc::clone(name)).or_default();
            traffic.bytes += bytes;
            if let Some(rate) = spec.rate_limit {
                traffic.throttle.record(bytes, rate, replicas.now());
            }
        }
        let mut writes = FetchedWrites::default();
        let mut yielder = PeriodicYield::every(WRITES_PER_YIELD);
        for topic in &response.responses {
            for data in &topic.partitions {
                let id = partition_id(topic.topic_id, data.partition_index);
                let Some(params) = self.session.params(id).copied() else { continue };
                self.dirty.insert(id);
                if let Some(task) = self.process_partition(id, &params, data).await
                    && let Ok(partition) = replicas.partition(id)
                {
                    writes.add(task, &partition).await;
                }
                yielder.step().await;
            }
        }
        writes.finish().await;
        replicas.trim_tails();
        bytes
    }
}
