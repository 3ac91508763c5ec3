//! Fetches a mirror's partitions from one broker of the source, and appends the responses.
//!
//! It reads like a `read_uncommitted` consumer. A `read_committed` one could get a transaction's
//! records without its commit marker, and a failover would then abort it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use client::connection::Connection;
use engine::fetch_session::PartitionFetch;
use engine::log::admit::Origin;
use engine::mirror::{CopyState, Fetched, NextStep};
use engine::{Offset, TopicId};
use storage::AppendError;
use wire::fetch::response::PartitionData;
use wire::mirror::StopReason;
use wire::ownership::{Change, ObjectKind};
use wire::record::Header;
use wire::{ErrorCode, FetchRequest, FetchResponse, Records, Str};
use world::tasks::{PeriodicYield, TaskHandle};

use super::copier::{Copier, Entry};
use super::{lock, source};
use crate::ids::PartitionId;
use crate::log_reader::{LogReader, Reader};
use crate::partition::{Acks, FetchIsolation, MirrorRole, PartitionRef};
use crate::replica_manager::{FetchedWrites, WRITES_PER_YIELD};
use crate::replication::{FetchSessionClient, partition_id};

/// The first version of Fetch that identifies topics by ID.
const IDS_SINCE: i16 = 13;
/// How long the source may hold a fetch.
const WAIT: Duration = Duration::from_millis(500);
/// The same while a partition waits for its followers.
const SHORT_WAIT: Duration = Duration::from_millis(10);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
const BACKOFF: Duration = Duration::from_millis(250);
/// The memory for responses that all fetchers of a broker share, and the bounds for one of them.
const BROKER_BYTES: usize = 32 << 20;
const RESPONSE_BYTES: (usize, usize) = (256 << 10, 8 << 20);
const PARTITION_BYTES: i32 = 1 << 20;
/// How many empty batches at the end of a log are skipped to find one that can be compared.
const EMPTY_BATCHES_MAX: usize = 8;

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
        entry.source_leader.is_some_and(|(leader, _)| leader == self.leader)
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
        let (world, source) =
            (&self.copier.replicas.node.world, self.copier.source.borrow().clone());
        let Some((cluster, broker)) =
            source.and_then(|(cluster, mut it)| Some((cluster, it.remove(&self.leader)?)))
        else {
            self.copier.refresh_due.notify_one();
            world.clock.sleep(BACKOFF).await;
            return Ok(());
        };
        let (host, options) = (&broker.host, cluster.options());
        let connection =
            Connection::open_with(world, host, broker.port, &options.client_id, &options.security);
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
            self.process_response(&response).await;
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
        let limit = (BROKER_BYTES / fetchers).clamp(RESPONSE_BYTES.0, RESPONSE_BYTES.1) as u64;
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
        let (mut changes, mut yielder) = (BTreeMap::new(), PeriodicYield::every(WRITES_PER_YIELD));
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

    /// Returns the partition if the mirror may append to it now.
    fn writable(&self, id: PartitionId) -> Result<PartitionRef, Option<String>> {
        let Copier { replicas, name, .. } = self.copier;
        let partition = replicas.partition(id).map_err(|error| error.to_string())?;
        // The controller counts on this once the partition has been reported as no longer copying.
        let is_copying =
            replicas.node.state().image.mirror(name).is_some_and(|it| it.state.is_copying());
        if !is_copying
            || !matches!(partition.borrow().mirror_role(), MirrorRole::ReadOnly(it) if it == name)
            || self.with_entry(id, |it| it.epoch) != Some(partition.borrow().leader_epoch())
            || replicas.must_wait_for_space(id)
        {
            return Err(None);
        }
        replicas
            .check_writable(id, Origin::Client, Acks::All)
            .map_err(|error| error.to_string())?;
        Ok(partition)
    }

    /// Keeps the partition dirty while it waits for something that no response will report.
    fn next_fetch(&mut self, id: PartitionId) -> Option<PartitionFetch> {
        let (writable, now) = (self.writable(id), self.copier.replicas.now());
        let (mut is_waiting, mut is_behind) = (true, false);
        let next = self.with_entry(id, |entry| {
            entry.write_error = writable.as_ref().err().cloned().flatten();
            let partition = writable.ok()?;
            let offsets = partition.borrow().offsets();
            is_waiting = entry.start > offsets.start;
            if entry.start.min(offsets.high_watermark) > offsets.start {
                let removal =
                    partition.borrow_mut().advance_start(entry.start.min(offsets.high_watermark));
                removal
                    .into_iter()
                    .for_each(|job| self.copier.replicas.remove_files(&partition, job));
            }
            // One response may be uncommitted while the next is fetched.
            is_behind = offsets.high_watermark < entry.awaited_offset.min(offsets.end);
            match entry.state.next_step(partition.borrow().next_offset()) {
                NextStep::Stop(_) => None,
                NextStep::Fetch(fetch_offset) if !is_behind && now.tick >= entry.retry_at => {
                    Some(PartitionFetch {
                        fetch_offset,
                        max_bytes: PARTITION_BYTES,
                        current_leader_epoch: entry.source_leader?.1,
                        last_fetched_epoch: -1,
                        log_start_offset: -1,
                    })
                }
                NextStep::Fetch(_) | NextStep::FindLastBatch | NextStep::FindSourceStart => {
                    is_waiting = true;
                    None
                }
            }
        })?;
        if is_waiting {
            self.dirty.insert(id);
            self.wait = self.wait.min(if is_behind { SHORT_WAIT } else { BACKOFF / 2 });
        }
        next
    }

    /// Reads the local batch that contains `offset`, or the next one.
    async fn read_local(&self, id: PartitionId, offset: Offset) -> Result<Records, ErrorCode> {
        let reader = Reader::Loader { view: FetchIsolation::Replay, leader_epoch: -1 };
        let reader = LogReader {
            replicas: &self.copier.replicas,
            tiers: &self.copier.tiers,
            reader: &reader,
        };
        let result = Box::pin(reader.read_partition(id, offset, 1)).await;
        result.check().map(|()| result.records)
    }

    async fn find_last_batch(&self, id: PartitionId) {
        let Ok(partition) = self.writable(id) else { return };
        let (offsets, epoch) = (partition.borrow().offsets(), partition.borrow().leader_epoch());
        let (mut end, mut found) = (offsets.end, None);
        for _ in 0..EMPTY_BATCHES_MAX {
            if end <= offsets.start {
                break;
            }
            let records = match self.read_local(id, end - 1).await {
                Ok(records) => records,
                Err(code) => {
                    return self.fail(id, format!("cannot read the last batch: {}", code.name()));
                }
            };
            let Some(Ok(header)) = records.chunks().next().map(|it| Header::parse(it)) else {
                break;
            };
            if header.record_count > 0 && header.base_offset < end {
                found = Some(header.base_offset.max(offsets.start));
                break;
            }
            end = header.base_offset.min(end - 1);
        }
        if partition.borrow().next_offset() == offsets.end {
            self.with_entry(id, |entry| {
                if entry.state == CopyState::Unchecked && entry.epoch == epoch {
                    entry.state.on_last_batch(found);
                }
            });
        }
    }

    fn fail(&self, id: PartitionId, cause: String) {
        self.with_entry(id, |entry| {
            entry.state.reset();
            (entry.error, entry.retry_at) =
                (Some(cause), self.copier.replicas.now().after(BACKOFF));
        });
    }

    fn use_local_ids(&self, response: &mut FetchResponse) {
        let current = self.assigned.iter().map(|it| it.topic).collect::<BTreeSet<_>>();
        let (mut by_name, mut by_id) = (BTreeMap::new(), BTreeMap::new());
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

    async fn process_response(&mut self, response: &FetchResponse) {
        let Copier { replicas, shared, name, spec, .. } = self.copier;
        let partitions = response.responses.iter().flat_map(|it| &it.partitions);
        let bytes = partitions.filter_map(|it| it.records.as_ref()).map(|it| it.len() as u64).sum();
        {
            let mut traffic = lock(&shared.traffic);
            let traffic = traffic.entry(Arc::clone(name)).or_default();
            traffic.bytes += bytes;
            spec.rate_limit.inspect(|rate| traffic.throttle.record(bytes, *rate, replicas.now()));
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
    }

    /// Returns the write, if it runs in the pool.
    async fn process_partition(
        &self,
        id: PartitionId,
        request: &PartitionFetch,
        data: &PartitionData,
    ) -> Option<TaskHandle> {
        let state = self.with_entry(id, |it| it.state)?;
        let batches =
            data.records.as_ref().and_then(|it| it.chunks().next()).map_or(&[][..], |it| &it[..]);
        let local = match state {
            CopyState::Comparing(offset) if !batches.is_empty() => {
                match self.read_local(id, offset).await {
                    Ok(records) => records,
                    Err(code) => {
                        self.fail(id, format!("cannot read the last batch: {}", code.name()));
                        return None;
                    }
                }
            }
            _ => Records::EMPTY,
        };
        let (replicas, partition) = (&self.copier.replicas, self.writable(id).ok()?);
        let (end, now) = (partition.borrow().next_offset(), replicas.now());
        let is_current = |it: &mut Entry| {
            it.state == state
                && state.next_step(end) == NextStep::Fetch(request.fetch_offset)
                && it.source_leader == Some((self.leader, request.current_leader_epoch))
        };
        self.with_entry(id, is_current).filter(|it| *it)?;
        if data.error_code != 0 {
            match ErrorCode::from_number(data.error_code) {
                Some(ErrorCode::OffsetOutOfRange) => {
                    self.with_entry(id, |it| {
                        it.state = CopyState::OutOfRange(request.fetch_offset);
                    });
                }
                _ => self.fail(
                    id,
                    format!("the source returned {}", source::error_name(data.error_code)),
                ),
            }
            self.copier.refresh_due.notify_one();
            return None;
        }
        let config = Arc::clone(partition.borrow().log_config());
        let cluster = replicas.node.state();
        let topic = cluster.image.topic_by_id(id.topic)?;
        let link = topic.active_link()?;
        let follows_start = self.copier.spec.follow_log_start
            && cluster
                .image
                .mirror(&link.mirror)?
                .check_change(&cluster.image, ObjectKind::Topic, &topic.name, Change::Trim)
                .is_ok();
        let behind_ms = now.wall_ms - link.complete_as_of_ms.unwrap_or(link.since_ms);
        let fetched = Fetched {
            batches,
            high_watermark: data.high_watermark,
            end,
            local: local.chunks().next().map_or(&[][..], |it| &it[..]),
            is_compacted: config.compact,
            may_miss_tombstones: config.compact && behind_ms > config.tombstone_retention_ms,
        };
        let end_min = self.with_entry(id, |entry| {
            entry.error = None;
            let end_min = entry.state.on_fetched(&fetched)?;
            if follows_start || matches!(state, CopyState::Starting(_)) {
                entry.start = entry.start.max(data.log_start_offset);
            }
            entry.awaited_offset = end;
            Some(end_min)
        })??;
        let appended = partition.borrow_mut().append_mirrored(batches, end_min, now);
        match appended {
            Ok(()) => {}
            Err(AppendError::NotContiguous { .. }) => {
                self.with_entry(id, |it| it.state = CopyState::Stopped(StopReason::Diverged));
            }
            Err(error) => self.fail(id, error.to_string()),
        }
        let has_queued = partition.borrow().has_queued();
        has_queued.then(|| replicas.start_write(&partition))?
    }
}
