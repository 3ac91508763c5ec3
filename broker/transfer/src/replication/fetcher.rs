//! The loop of one replica fetcher: send a Fetch to the leader, append the response, and repeat.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};
use std::time::Duration;

use broker_base::ids::PartitionId;
use broker_base::peer::{PeerError, Purpose};
use broker_replicas::partition::{
    FetchOutcome, FetcherKey, FetcherKind, PartitionRef, SyncedFollowers,
};
use broker_replicas::replica_manager::{
    FetchedWrites, ReplicaManager, WRITES_PER_YIELD, truncate_logs, write_checkpoints,
};
use broker_tier::{RemoteLogManager, reset_to_remote_end};
use engine::disk::Work;
use engine::fetch_session::PartitionFetch;
use engine::metadata::is_internal;
use wire::fetch::request::ReplicaState;
use wire::{FetchRequest, FetchResponse, Tag, TaggedFields};
use world::tasks::PeriodicYield;

use super::session::{FetchSessionClient, partition_id};
use super::sync_reports::SyncReporter;

/// A leader that exceeds the requested wait time by this much is considered down or unreachable.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The lower bound of the adaptive response size limit.
const RESPONSE_BYTES_MIN: i32 = 64 << 10;
/// The delay after a failure. It doubles each time, up to the maximum.
const BACKOFF_MIN: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_secs(1);
/// How long to wait for the response to an interrupted Fetch before reconnecting.
const INTERRUPT_TIMEOUT: Duration = Duration::from_millis(100);
/// The longest wait of a Fetch without a controller, when the leader needs fetches to go on.
const CONFIRMATION_WAIT_MS: i32 = 250;

/// Replicates a set of partitions from one leader.
pub(super) struct Fetcher {
    key: FetcherKey,
    replicas: Weak<ReplicaManager>,
    remote_log: Rc<RemoteLogManager>,
    partitions: RefCell<BTreeMap<PartitionId, PartitionRef>>,
    /// The partitions whose fetch parameters may differ from those in the session. Idle partitions,
    /// of which there may be thousands, cost nothing.
    dirty: RefCell<BTreeSet<PartitionId>>,
    /// The partitions that are temporarily not fetched, with the monotonic time at which they
    /// resume, if known.
    paused: RefCell<BTreeMap<PartitionId, Option<Duration>>>,
    /// Counts the changes that interrupt a Fetch in flight.
    generation: Cell<u64>,
    /// The adaptive limit on the size of a response, so that it arrives within the timeout.
    response_bytes_max: Cell<i32>,
    /// Signals a change of `partitions` or `dirty`.
    changed: tokio::sync::Notify,
    synced: Rc<SyncedFollowers>,
    stopped: Cell<bool>,
}

/// The reason why a connection is abandoned.
enum Disconnect {
    /// The partitions have changed and the leader may hold the old Fetch for long, or the
    /// connection is expiring or no longer needed.
    Reconnect,
    Failed(PeerError),
}

fn max_wait(request: &FetchRequest) -> Duration {
    Duration::from_millis(u64::from(request.max_wait_ms.unsigned_abs()))
}

/// Returns the next response size limit: half after a timeout, and double after a large response
/// that arrived quickly. On a slow or shared link, a response of the configured maximum size would
/// never arrive in time.
fn next_response_limit(limit: i32, response: Option<(usize, Duration)>) -> i32 {
    let is_full = |bytes: usize| i32::try_from(bytes).map_or(true, |bytes| bytes >= limit / 2);
    let next = match response {
        None => limit / 2,
        Some((bytes, elapsed)) if elapsed < RESPONSE_TIMEOUT / 2 && is_full(bytes) => {
            limit.saturating_mul(2)
        }
        Some(_) => limit,
    };
    next.max(RESPONSE_BYTES_MIN)
}

/// Returns one fetcher's share of the memory for responses. It is never so small that round trips
/// limit the throughput.
fn response_share(budget: usize, fetchers: usize) -> i32 {
    i32::try_from(budget / fetchers).unwrap_or(i32::MAX).max(1 << 20)
}

fn record_bytes(response: &FetchResponse) -> usize {
    let entries = response.responses.iter().flat_map(|topic| &topic.partitions);
    entries.filter_map(|data| data.records.as_ref()).map(wire::Records::len).sum()
}

impl Fetcher {
    pub(super) fn start(
        replicas: &Rc<ReplicaManager>,
        remote_log: &Rc<RemoteLogManager>,
        key: FetcherKey,
    ) -> Rc<Self> {
        let fetcher = Rc::new(Self {
            key,
            replicas: Rc::downgrade(replicas),
            remote_log: Rc::clone(remote_log),
            partitions: RefCell::default(),
            dirty: RefCell::default(),
            paused: RefCell::default(),
            generation: Cell::new(0),
            response_bytes_max: Cell::new(i32::MAX),
            changed: tokio::sync::Notify::new(),
            synced: Rc::default(),
            stopped: Cell::new(false),
        });
        replicas.node.supervisor.spawn_essential("replica-fetcher", Rc::clone(&fetcher).run());
        replicas.node.supervisor.spawn_essential(
            "sync-reports",
            Rc::clone(&fetcher).report_syncs(SyncReporter::new(replicas, key.leader)),
        );
        fetcher
    }

    pub(super) fn add(&self, id: PartitionId, partition: PartitionRef) {
        partition.borrow_mut().announce_syncs_to(Some(Rc::clone(&self.synced)));
        self.partitions.borrow_mut().insert(id, partition);
        self.refetch(id);
    }

    pub(super) fn remove(&self, id: PartitionId) {
        if let Some(partition) = self.partitions.borrow_mut().remove(&id) {
            partition.borrow_mut().announce_syncs_to(None);
        }
        self.refetch(id);
    }

    /// Marks a partition dirty and interrupts the Fetch in flight, which the leader may hold for
    /// long.
    pub(super) fn refetch(&self, id: PartitionId) {
        self.mark_dirty(id);
        self.bump_generation();
    }

    /// Marks a partition whose fetch parameters, such as its leader epoch, may have changed.
    pub(super) fn mark_dirty(&self, id: PartitionId) {
        self.dirty.borrow_mut().insert(id);
        self.changed.notify_one();
    }

    pub(super) fn stop(&self) {
        self.stopped.set(true);
        self.partitions.borrow_mut().clear();
        self.synced.changed.notify_one();
        self.bump_generation();
    }

    fn bump_generation(&self) {
        self.generation.set(self.generation.get() + 1);
        self.changed.notify_one();
    }

    async fn run(self: Rc<Self>) {
        let mut backoff = BACKOFF_MIN;
        while !self.stopped.get() {
            if self.partitions.borrow().is_empty() {
                self.changed.notified().await;
                continue;
            }
            let Some(replicas) = self.replicas.upgrade() else { return };
            match self.fetch_on_connection(&replicas, &mut backoff).await {
                Disconnect::Reconnect => {}
                Disconnect::Failed(error) => {
                    tracing::debug!(
                        leader = self.key.leader.0,
                        %error,
                        "cannot fetch from the leader; retrying"
                    );
                    replicas.node.world.clock.sleep(backoff).await;
                    backoff = (backoff * 2).min(BACKOFF_MAX);
                }
            }
        }
    }

    /// Tells the leader of each sync at once, while it holds the Fetch. The next Fetch repeats what a report has said.
    async fn report_syncs(self: Rc<Self>, reporter: SyncReporter) {
        while !self.stopped.get() {
            self.synced.changed.notified().await;
            let mut reports = Vec::new();
            for id in self.synced.take() {
                let Some(partition) = self.partitions.borrow().get(&id).cloned() else { continue };
                reports.extend(partition.borrow().sync_report());
                self.mark_dirty(id);
                if self.paused.borrow().contains_key(&id) {
                    self.bump_generation();
                }
            }
            if !reports.is_empty() && !reporter.send(reports).await {
                self.bump_generation();
            }
        }
    }

    /// Fetches over one connection until it must be abandoned.
    async fn fetch_on_connection(
        &self,
        replicas: &Rc<ReplicaManager>,
        backoff: &mut Duration,
    ) -> Disconnect {
        let connection = match replicas.node.connect(self.key.leader, Purpose::Replication).await {
            Ok(connection) => connection,
            Err(error) => return Disconnect::Failed(error),
        };
        let mut session = FetchSessionClient::default();
        let mut catch_up = super::catch_up::CatchUpMeter::default();

        loop {
            if self.stopped.get() || self.partitions.borrow().is_empty() || connection.is_expiring()
            {
                return Disconnect::Reconnect;
            }
            // This Fetch covers all partitions that were added or removed so far.
            let generation = self.generation.get();
            let Some(request) = self.build_request(replicas, &mut session) else {
                // Every partition is backing off, throttled, awaiting a sync or truncation, or out
                // of disk space.
                self.wait_for_work(replicas).await;
                continue;
            };
            let sent_at = replicas.node.now().tick;
            let response = tokio::select! {
                biased;
                response = connection.send(&request, RESPONSE_TIMEOUT + max_wait(&request)) => response,
                () = self.interrupt(replicas, generation, &connection) => return Disconnect::Reconnect,
            };
            let mut response = match response {
                Ok(response) => response,
                Err(error) => {
                    if matches!(error, client::Error::TimedOut { .. }) {
                        self.response_bytes_max.set(next_response_limit(request.max_bytes, None));
                    }
                    replicas.node.peers.reachability.on_failure(self.key.leader);
                    return Disconnect::Failed(error.into());
                }
            };
            let received =
                (record_bytes(&response), replicas.node.now().tick.saturating_sub(sent_at));
            self.response_bytes_max.set(next_response_limit(request.max_bytes, Some(received)));
            if response.error_code == 0 {
                *backoff = BACKOFF_MIN;
                if self.key.kind == FetcherKind::ViaBucket {
                    let has_other_shards = replicas.router.len() > 1;
                    let shared_bytes_max =
                        if has_other_shards { replicas.logs.shared_download_budget } else { 0 };
                    Box::pin(super::download::fill_in(
                        &self.remote_log.tiers,
                        &session,
                        &mut response,
                        shared_bytes_max,
                    ))
                    .await;
                }
                self.process_response(replicas, &session, &response).await;
                if self.key.kind == FetcherKind::CatchUp {
                    let bytes = catch_up.backlog_bytes(&response);
                    replicas.logs.scheduler.admit(Work::CatchUp, bytes).await;
                }
            } else {
                replicas.node.world.clock.sleep(BACKOFF_MIN).await;
            }
            session.on_response(&response);
        }
    }

    /// When the set of partitions changes, ends the leader's long poll by sending another request. That keeps the
    /// connection and the session. Completes if the connection has to be replaced instead.
    async fn interrupt(
        &self,
        replicas: &ReplicaManager,
        generation: u64,
        connection: &client::connection::Connection,
    ) {
        while self.generation.get() == generation {
            self.changed.notified().await;
        }
        if !self.partitions.borrow().is_empty() {
            let request = wire::ApiVersionsRequest::default();
            replicas
                .node
                .world
                .clock
                .timeout(
                    INTERRUPT_TIMEOUT,
                    connection.send_with_version(&request, 0, RESPONSE_TIMEOUT),
                )
                .await;
        }
    }

    /// Waits until a partition changes or a paused one resumes.
    async fn wait_for_work(&self, replicas: &ReplicaManager) {
        let next_resume = self.resumes_at();
        let resumed = async {
            match next_resume {
                Some(at) => replicas.node.world.clock.sleep_until(at).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = self.changed.notified() => {}
            () = resumed => {}
        }
    }

    /// Returns when the first paused partition resumes.
    fn resumes_at(&self) -> Option<Duration> {
        self.paused.borrow().values().flatten().min().copied()
    }

    /// Builds the next Fetch, or returns `None` if there is nothing to fetch.
    fn build_request(
        &self,
        replicas: &ReplicaManager,
        session: &mut FetchSessionClient,
    ) -> Option<FetchRequest> {
        let state = replicas.node.state();
        let broker = &state.settings.broker;
        let params = self.fetch_params(replicas, session.is_new());
        if !session.has_partitions_after(&params) {
            return None;
        }
        // Clear this only when a request is sent. Otherwise the leader would keep sending removed
        // partitions, and count them at their old offsets.
        self.dirty.borrow_mut().clear();
        let now = replicas.node.now().tick;
        // Limit the wait, so that paused partitions resume on time.
        let resumes_in_ms = self.resumes_at().map_or(i32::MAX, |at| {
            i32::try_from(at.saturating_sub(now).as_millis() + 1).unwrap_or(i32::MAX)
        });
        let mut max_wait_ms = broker.replica_fetch_wait_max_ms.min(resumes_in_ms);
        let mut unknown = TaggedFields::EMPTY;
        if !replicas.membership.has_controller_contact(now) {
            unknown =
                TaggedFields::with(Tag::NoController, |it| it.i64(state.version.cast_signed()));
            max_wait_ms = max_wait_ms.min(CONFIRMATION_WAIT_MS);
        }
        let leaders = state.image.live_brokers().count().saturating_sub(1).max(1);
        let share = response_share(replicas.logs.follower_budget, leaders * replicas.router.len());
        let update = session.update(params);
        // Naming its rack is how a follower asks for object ranges instead of records.
        let accepts_downloads = self.key.kind == FetcherKind::ViaBucket
            && self.remote_log.tiers.replication.accepts_downloads();
        let own_rack = state.image.broker(replicas.node.id).and_then(|it| it.rack.as_deref());
        let rack = if accepts_downloads { own_rack } else { None };
        Some(FetchRequest {
            rack_id: rack.map(wire::Str::from).unwrap_or_default(),
            replica_state: ReplicaState {
                replica_id: replicas.node.id.0,
                replica_epoch: replicas.membership.epoch(),
                ..Default::default()
            },
            max_wait_ms,
            min_bytes: 1,
            max_bytes: broker
                .replica_fetch_response_max_bytes
                .min(self.response_bytes_max.get())
                .min(share),
            session_id: update.session_id,
            session_epoch: update.session_epoch,
            topics: update.topics,
            forgotten_topics_data: update.forgotten,
            unknown,
            ..Default::default()
        })
    }

    /// Returns the partitions whose fetch parameters may have changed, or all of them for a full
    /// fetch.
    fn candidates(&self, is_full_fetch: bool) -> BTreeSet<PartitionId> {
        if is_full_fetch {
            return self.partitions.borrow().keys().copied().collect();
        }
        let (dirty, paused) = (self.dirty.borrow(), self.paused.borrow());
        dirty.iter().chain(paused.keys()).copied().collect()
    }

    /// Returns the fetch parameters of each candidate partition, with `None` for those that should
    /// not be fetched.
    fn fetch_params(
        &self,
        replicas: &ReplicaManager,
        is_full_fetch: bool,
    ) -> BTreeMap<PartitionId, Option<PartitionFetch>> {
        let (now, is_low_on_space) = (replicas.node.now(), replicas.is_low_on_space());
        // A limit of 0 would replicate nothing. With any positive limit, the leader sends at least
        // one batch (KIP-74).
        let max_bytes = replicas.node.state().settings.broker.replica_fetch_max_bytes.max(1);
        let candidates = self.candidates(is_full_fetch);
        let partitions = self.partitions.borrow();
        let mut paused = self.paused.borrow_mut();
        let previously_paused = std::mem::take(&mut *paused);
        let next = |id: PartitionId| {
            // A partition that is no longer assigned is removed from the session.
            let Some(partition) = partitions.get(&id) else { return (id, None) };
            if partition.borrow().must_sync_before_fetch() {
                replicas.sync_if_due(partition);
            }
            let mut partition = partition.borrow_mut();
            if is_low_on_space && !is_internal(&partition.name().topic) {
                // Periodically fetch zero bytes, because a higher log start on the leader may free
                // space.
                let probe_at =
                    previously_paused.get(&id).copied().flatten().filter(|at| *at > now.tick);
                let next = if probe_at.is_none() { partition.next_fetch(now, 0) } else { None };
                paused.insert(id, probe_at.or(Some(now.after(BACKOFF_MAX))));
                return (id, next);
            }
            let throttle = partition
                .settings()
                .is_follower_throttled()
                .then(|| replicas.throttles.follower.available(&replicas.node));
            let max_bytes = match throttle {
                None => Ok(max_bytes),
                Some(Ok(bytes)) => {
                    Ok(i32::try_from(bytes).map_or(max_bytes, |it| it.min(max_bytes)))
                }
                // Check again soon, because the rate may be raised.
                Some(Err(at)) => Err(at.min(now.after(BACKOFF_MAX))),
            };
            let (next, resumes_at) = match max_bytes {
                Ok(max_bytes) => {
                    (partition.next_fetch(now, max_bytes), partition.fetch_backoff_until(now))
                }
                Err(at) => (None, Some(at)),
            };
            if next.is_none() {
                paused.insert(id, resumes_at);
            }
            (id, next)
        };
        candidates.into_iter().map(next).collect()
    }

    /// Appends the records of a response, partition by partition.
    async fn process_response(
        &self,
        replicas: &Rc<ReplicaManager>,
        session: &FetchSessionClient,
        response: &FetchResponse,
    ) {
        let now = replicas.now();
        let (mut to_truncate, mut start_advanced) = (Vec::new(), false);
        let mut yielder = PeriodicYield::every(WRITES_PER_YIELD);
        let mut writes = FetchedWrites::default();
        let mut written = Vec::new();
        for topic in &response.responses {
            for data in &topic.partitions {
                let id = partition_id(topic.topic_id, data.partition_index);
                let Some(partition) = self.partitions.borrow().get(&id).cloned() else { continue };
                let Some(params) = session.params(id) else { continue };
                self.mark_dirty(id);
                let bytes = data.records.as_ref().map_or(0, wire::Records::len);
                if bytes > 0 && partition.borrow().settings().is_follower_throttled() {
                    replicas.throttles.follower.record(&replicas.node, bytes);
                }
                let outcome = super::pieces::append(replicas, &partition, params, data, now).await;
                if let Some(error) = partition.borrow().log().failure() {
                    replicas.logs.disk_failure.report(error);
                }
                match outcome {
                    FetchOutcome::NoRecords => {}
                    FetchOutcome::Records => {
                        let task = replicas.start_write(&partition);
                        yielder.step().await;
                        if let Some(task) = task {
                            writes.add(task, &partition).await;
                            written.push(partition);
                            continue;
                        }
                    }
                    FetchOutcome::Truncate => {
                        to_truncate.push(partition);
                        continue;
                    }
                    FetchOutcome::ResetToRemoteEnd => {
                        reset_to_remote_end(&self.remote_log, &partition);
                        continue;
                    }
                }
                start_advanced |= replicas.follow_leader_start(&partition);
            }
        }
        writes.finish().await;
        for partition in written {
            start_advanced |= replicas.follow_leader_start(&partition);
        }
        replicas.trim_tails();
        if start_advanced {
            // The next Fetch reports the new log start, so checkpoint it first: deleted records
            // must not reappear after a restart.
            write_checkpoints(replicas).await;
        }
        truncate_logs(replicas, to_truncate);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{RESPONSE_BYTES_MIN, RESPONSE_TIMEOUT, next_response_limit};

    #[test]
    fn response_limit_adapts_to_what_arrives_in_time() {
        const LIMIT: i32 = 10 << 20;
        let (full, fast) = (10 << 20, Duration::from_millis(100));
        assert_eq!(next_response_limit(LIMIT, None), LIMIT / 2);
        assert_eq!(next_response_limit(LIMIT, Some((full, RESPONSE_TIMEOUT))), LIMIT);
        assert_eq!(next_response_limit(LIMIT, Some((full, fast))), LIMIT * 2);
        assert_eq!(
            next_response_limit(LIMIT, Some((1000, fast))),
            LIMIT,
            "a small response does not change the limit"
        );
        assert_eq!(next_response_limit(RESPONSE_BYTES_MIN, None), RESPONSE_BYTES_MIN);
        assert_eq!(next_response_limit(0, Some((0, fast))), RESPONSE_BYTES_MIN);
        assert_eq!(next_response_limit(i32::MAX, Some((usize::MAX, fast))), i32::MAX);
    }
}
