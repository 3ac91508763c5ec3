//! Handles ShareFetch (API key 78): applies acknowledgements, acquires records, and responds once
//! the acknowledgements are stored. Like Fetch, it authorizes each partition itself and charges its
//! response to the fetch memory budget.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use broker_base::memory::Reservation;
use broker_base::net::Reply;
use broker_coordinators::share::ShareRead;
use broker_replicas::partition::FetchWait;
use engine::security::QuotaKind;
use engine::share::{
    Acknowledgements, AcquireLimits, Acquired, CLOSE_EPOCH, Ending, OPEN_EPOCH, PartitionKey,
    SessionKey, ShareError,
};
use tokio::sync::oneshot;
use wire::queue::CachedBatch;
use wire::share_fetch::request::FetchPartition;
use wire::share_fetch::response::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchableTopicResponse,
};
use wire::{ErrorCode, Message, Reader, ShareFetchRequest, ShareFetchResponse, Tag};
use world::tasks::{PeriodicYield, spawn_local};

use super::into_response_fields;
use super::session::{self, ByPartition, SessionOwner};
use crate::api::Body;
use crate::api::context::RequestContext;
use crate::api::data::leader_hint::LeaderHints;
use crate::shard::Shard;

/// The acquire mode in which `max_records` is never exceeded.
const RECORD_LIMIT: i8 = 1;

pub(crate) async fn handle(ctx: RequestContext, body: Body) -> Reply {
    let mut reader = Reader::new(body.frame.freeze().split_off(body.body_start));
    let request = match ShareFetchRequest::decode(&mut reader, ctx.version) {
        Ok(request) => request,
        Err(error) => {
            return ctx.reject(format!("cannot read ShareFetchRequest v{}: {error}", ctx.version));
        }
    };
    let mut fetch =
        Fetch { ctx: &ctx, request: &request, waited: Duration::ZERO, reservation: None };
    let (response, error_code, error_message) = into_response_fields(fetch.run().await);
    if error_code == ErrorCode::ShareSessionLimitReached.number() {
        // Delay the response, because clients retry this error without a backoff.
        fetch.wait(&FetchWait::new(1)).await;
    }
    let throttle_time_ms = ctx.throttle_time_ms();
    let response = ShareFetchResponse { throttle_time_ms, error_code, error_message, ..response };
    let mut reply = ctx.encode_response(&response, fetch.waited);
    if let (Reply::Send(pieces), Some(reservation)) = (&mut reply, fetch.reservation)
        && let Some(last) = pieces.last_mut()
    {
        *last = reservation.attach(std::mem::take(last));
    }
    reply
}

/// A ShareFetch request in progress.
struct Fetch<'a> {
    ctx: &'a RequestContext,
    request: &'a ShareFetchRequest,
    waited: Duration,
    /// The memory of the acquired batches.
    reservation: Option<Reservation>,
}

impl Fetch<'_> {
    async fn run(&mut self) -> Result<ShareFetchResponse, ShareError> {
        let (ctx, request) = (self.ctx, self.request);
        let key = session::validate_and_authorize(
            ctx,
            request.group_id.as_ref(),
            request.member_id.as_ref(),
        )?;
        let cached = request.unknown.read(Tag::CachedBatches, CachedBatch::read_all)?;
        let partitions = self.update_session(&key)?;
        let acks = self.requested().map(|(key, partition)| {
            let batches = partition
                .acknowledgement_batches
                .iter()
                .map(|it| (it.first_offset, it.last_offset, &it.acknowledge_types[..]));
            (key, Acknowledgements::parse(batches, request.is_renew_ack))
        });
        let applied = session::acknowledge(ctx, &key, acks).await;
        if request.share_session_epoch == CLOSE_EPOCH {
            session::close(ctx, &key, Ending::Closed);
        }
        let acquired = match request.is_renew_ack || partitions.is_empty() {
            true => ByPartition::new(),
            false => self.poll(&key, partitions, cached.map(Arc::from)).await,
        };
        let response = self.response(acquired, session::wait_until_stored(ctx, applied).await);
        Ok(ShareFetchResponse {
            acquisition_lock_timeout_ms: session::lock_timeout_ms(ctx, &key),
            ..response
        })
    }

    fn requested(&self) -> impl Iterator<Item = (PartitionKey, &FetchPartition)> {
        let topics = self.request.topics.iter();
        topics.flat_map(|topic| {
            topic.partitions.iter().map(|it| ((topic.topic_id, it.partition_index), it))
        })
    }

    /// Opens or advances the share session. Returns its partitions, each with whether it was just
    /// added.
    fn update_session(&self, key: &SessionKey) -> Result<Vec<(PartitionKey, bool)>, ShareError> {
        let (ctx, request) = (self.ctx, self.request);
        if !(0..=RECORD_LIMIT).contains(&request.share_acquire_mode) {
            return Err(ShareError::invalid("the acquire mode must be 0 or 1"));
        }
        let connection = SessionOwner::for_request(ctx).connection;
        let mut sessions = ctx.context.apis.share_sessions();
        if request.share_session_epoch != OPEN_EPOCH {
            sessions.advance(key, request.share_session_epoch)?;
        } else if self.requested().all(|(_, it)| it.acknowledgement_batches.is_empty()) {
            sessions.open(
                key,
                connection,
                ctx.state().settings.groups.share_max_sessions as usize,
                ctx.now().tick,
            )?;
        } else {
            return Err(ShareError::invalid(
                "a request that opens a session cannot acknowledge records",
            ));
        }
        let forgotten = request
            .forgotten_topics_data
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_id, *index)));
        sessions.update(key, self.requested().map(|(key, _)| key), forgotten)
    }

    fn deadline(&self) -> Duration {
        self.ctx.received_at
            + Duration::from_millis(self.request.max_wait_ms.try_into().unwrap_or(0))
    }

    async fn wait(&mut self, wait: &FetchWait) {
        let clock = &self.ctx.node().world.clock;
        let (since, _waiting) =
            (clock.tick(), self.ctx.replicas().counters().waiting_fetches.enter());
        // Yield first. After a read that only skipped aborted records, `wait` is already ready, and
        // the fetch loop would otherwise monopolize the shard.
        PeriodicYield::every(1).step().await;
        tokio::select! {
            biased;
            () = wait.ready() => {}
            () = self.ctx.context.next_request.closed() => {}
            () = clock.sleep_until(self.deadline()) => {}
        }
        self.waited += clock.tick().saturating_sub(since);
    }

    /// Tries all partitions until one has records or an error, or the time is up.
    async fn poll(
        &mut self,
        key: &SessionKey,
        mut partitions: Vec<(PartitionKey, bool)>,
        cached: Option<Arc<[CachedBatch]>>,
    ) -> ByPartition<Acquired> {
        let (ctx, request) = (self.ctx, self.request);
        let max_bytes =
            request.max_bytes.clamp(0, ctx.state().settings.broker.fetch_max_bytes) as usize;
        let sessions = || ctx.context.apis.share_sessions();
        loop {
            // Acquire nothing if the consumer is gone, because that would still use up a delivery
            // attempt.
            if ctx.context.next_request.is_closed() {
                return ByPartition::new();
            }
            let Some(size) = sessions().fetch_size(key).copied() else {
                return ByPartition::new();
            };
            let is_final_read = ctx.now().tick >= self.deadline() || request.max_records <= 0;
            let (mut reservation, wait) =
                (ctx.context.apis.fetch_memory.reserve(max_bytes), FetchWait::new(1));
            let demand = AcquireLimits {
                member: Arc::clone(&key.member),
                records: request.max_records.into(),
                bytes: reservation.bytes(),
                is_strict: request.share_acquire_mode == RECORD_LIMIT,
                size,
                acquired: 0,
            };
            let min_bytes = if is_final_read {
                0
            } else {
                request.min_bytes.max(0) as usize / partitions.len()
            };
            let mut read = ShareRead {
                group: Arc::clone(&key.group),
                demand,
                min_bytes,
                wait: Arc::clone(&wait),
                memory: ctx.context.apis.fetch_memory.clone(),
                cached: cached.clone(),
            };
            let acquired = acquire(ctx, &mut read, &partitions).await;
            if read.demand.acquired > 0 {
                read.demand.size.fetched(ctx.now().tick);
                // A worker is silent while it runs a job, and its locks would end with its connection.
                ctx.context.next_request.allow_silence(session::lock_duration(ctx, key));
            } else if request.max_records > 0 {
                read.demand.size.found_nothing(ctx.now().tick);
            }
            if let Some(size) = sessions().fetch_size(key) {
                *size = read.demand.size;
            }
            if !acquired.is_empty() && !sessions().is_open(key) {
                // The session closed during the read, possibly before these records were locked, so
                // release its locks again.
                session::close(ctx, key, Ending::Closed);
                return ByPartition::new();
            }
            if is_final_read || !acquired.is_empty() {
                reservation.resize(acquired.values().flatten().map(|it| it.records.len()).sum());
                ctx.record_usage(QuotaKind::Fetch, reservation.bytes() as f64);
                self.reservation = Some(reservation);
                return acquired;
            }
            drop(reservation);
            partitions.iter_mut().for_each(|(_, is_new)| *is_new = false);
            self.wait(&wait).await;
        }
    }

    fn response(
        &self,
        mut acquired: ByPartition<Acquired>,
        mut acks: ByPartition<()>,
    ) -> ShareFetchResponse {
        let (mut response, mut leaders) = (ShareFetchResponse::default(), LeaderHints::default());
        let keys: BTreeSet<_> =
            self.requested().map(|(key, _)| key).chain(acquired.keys().copied()).collect();
        for key @ (topic_id, partition_index) in keys {
            let (partition_data, error_code, error_message) =
                acquired.remove(&key).map(into_response_fields).unwrap_or_default();
            let ((), acknowledge_error_code, acknowledge_error_message) =
                acks.remove(&key).map(into_response_fields).unwrap_or_default();
            let mut codes = [error_code, acknowledge_error_code].into_iter();
            let hint = codes
                .find_map(|code| leaders.hint(self.ctx, ("", topic_id, partition_index), code));
            let (leader_id, leader_epoch) = hint.map_or((-1, -1), |it| (it.leader, it.epoch));
            let partition = PartitionData {
                partition_index,
                error_code,
                error_message,
                acknowledge_error_code,
                acknowledge_error_message,
                current_leader: LeaderIdAndEpoch { leader_id, leader_epoch, ..Default::default() },
                records: Some(partition_data.records),
                acquired_records: partition_data.ranges,
                ..Default::default()
            };
            match response.responses.last_mut().filter(|it| it.topic_id == topic_id) {
                Some(topic) => topic.partitions.push(partition),
                None => response.responses.push(ShareFetchableTopicResponse {
                    topic_id,
                    partitions: vec![partition],
                    ..Default::default()
                }),
            }
        }
        response.node_endpoints = leaders
            .endpoints()
            .map(|(node_id, host, port)| NodeEndpoint { node_id, host, port, ..Default::default() })
            .collect();
        response
    }
}

/// Acquires records on each shard in turn, starting with the shard of the first partition. Returns
/// the partitions with records or errors.
async fn acquire(
    ctx: &RequestContext,
    read: &mut ShareRead,
    partitions: &[(PartitionKey, bool)],
) -> ByPartition<Acquired> {
    let (local_shard, mut acquired, mut remaining) = (ctx.shard(), ByPartition::new(), Vec::new());
    for &(key, is_new) in partitions {
        match session::resolve(ctx, key) {
            Ok(id) => remaining.push((id, is_new)),
            Err(code) => _ = acquired.insert(key, Err(code.into())),
        }
    }
    while let Some(owner) = remaining.first().map(|(id, _)| id.shard(local_shard.router.len())) {
        let owned = remaining
            .extract_if(.., |(id, _)| id.shard(local_shard.router.len()) == owner)
            .collect();
        if owner == local_shard.replicas.index {
            acquired.extend(acquire_on(local_shard, read, owned).await);
            continue;
        }
        let ((mut sender, receiver), mut moved) = (oneshot::channel(), read.clone());
        local_shard.router.shard(owner).send(Box::new(move |shard| {
            let shard = Rc::clone(shard);
            // Ends with the request.
            spawn_local(async move {
                let shard_acquired = tokio::select! {
                    biased;
                    // Nothing is locked for a client that has disconnected.
                    () = sender.closed() => return,
                    shard_acquired = acquire_on(&shard, &mut moved, owned) => shard_acquired,
                };
                let _ = sender.send((moved.demand, shard_acquired));
            });
        }));
        let Ok((demand, shard_acquired)) = receiver.await else { break };
        read.demand = demand;
        acquired.extend(shard_acquired);
        // Once the fetch limits are reached, visit only partitions that are new to the session, so
        // that their state starts to load.
        remaining.retain(|(_, is_new)| *is_new || !read.demand.is_met());
    }
    acquired
}

async fn acquire_on(
    shard: &Rc<Shard>,
    read: &mut ShareRead,
    partitions: Vec<(PartitionId, bool)>,
) -> ByPartition<Acquired> {
    let mut acquired = ByPartition::new();
    for (id, is_new) in partitions {
        let result = read.acquire(&shard.share, id, is_new).await;
        if !result.as_ref().is_ok_and(|it| it.ranges.is_empty()) {
            acquired.insert((id.topic, id.index), result);
        }
    }
    acquired
}
